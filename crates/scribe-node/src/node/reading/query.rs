//! One page of a query: judges the versions that the store selects, and counts them.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use scribe_proof::erasure::{Action, Ground, Keys};
use scribe_proof::filter::{Content, DAY_MS, Field, Version};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{LeafKind, Metadata};
use scribe_proof::query::{Groups, Judge, Judged, Outcome, Query, Tally, TooManyValues};
use scribe_store::internal::{CompactErasures as _, Selected, Selection, Stretch, select};
use tokio::time::Instant;

use crate::limits;
use crate::node::{Entry, Node, ReadError};
use crate::store::ScanRange;

/// The lengths of a chart's bars. Each divides the next, so a client can add pages with different ones.
const STEPS_MS: [u64; 6] = [1_000, 10_000, 60_000, 600_000, 3_600_000, DAY_MS];
/// With more bars, a chart takes the next length.
const BARS_MAX: usize = 500;
/// Longest rest after a page. Its client waits meanwhile.
const REST_MAX: Duration = Duration::from_secs(1);

/// What one page asks for.
#[derive(Debug, Clone)]
pub struct PageWanted {
    /// One key, all keys below a name that ends in `/`, or all keys if it is empty.
    pub prefix: String,
    /// Filter and period.
    pub query: Query,
    /// Most versions to list. With 0, the page only counts.
    pub limit: usize,
    /// Whether it lists the undecided versions in place of the results.
    pub lists_undecided: bool,
    /// Whether it counts the results by time.
    pub has_chart: bool,
}

impl PageWanted {
    fn keys(&self) -> Keys {
        match self.prefix.is_empty() || self.prefix.ends_with('/') {
            true => Keys::prefix(self.prefix.as_bytes()),
            false => Keys::one(self.prefix.as_bytes()),
        }
    }

    fn lists(&self, outcome: Outcome) -> bool {
        match outcome {
            _ if self.limit == 0 => false,
            Outcome::Result => !self.lists_undecided,
            outcome => self.lists_undecided && outcome != Outcome::LeftOut,
        }
    }

    /// Stands for each erased version in the leaves of the period.
    fn any_erased(&self, content: Content<'static>) -> Version<'static> {
        Version::new(b"", b"", self.query.from_ms.unwrap_or(0), content)
    }

    /// Whether anything of an erased version's leaf can matter. Retention may have erased most of the archive.
    fn reads_erased(&self) -> bool {
        let mut fields = self.query.filter.fields().iter().chain(&self.query.time);
        let outcome = Judge::new(&self.query).judge(&self.any_erased(Content::Erased)).outcome;
        fields.any(|field| matches!(field, Field::Key | Field::Author))
            || outcome == Outcome::Result
            || self.lists(outcome)
    }
}

/// What a page has counted.
#[derive(Debug, Default)]
pub struct Counted {
    /// Results and undecided versions.
    pub tally: Tally,
    /// The results by the field `count_by`.
    pub groups: Groups,
    /// The results by time.
    pub bars: Bars,
}

/// Numbers of results over time.
#[derive(Debug, Default)]
pub struct Bars {
    /// A place in [`STEPS_MS`].
    step: usize,
    /// By the first millisecond of each bar.
    pub counts: BTreeMap<u64, u64>,
}

impl Bars {
    /// The length of each bar.
    pub fn step_ms(&self) -> u64 {
        STEPS_MS[self.step]
    }

    fn add(&mut self, ms: u64, count: u64) {
        *self.counts.entry(ms - ms % self.step_ms()).or_default() += count;
        if self.counts.len() > BARS_MAX && self.step + 1 < STEPS_MS.len() {
            self.step += 1;
            std::mem::take(&mut self.counts)
                .into_iter()
                .for_each(|(ms, count)| self.add(ms, count));
        }
    }
}

/// Why a page has no counts.
#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    /// An entry or the key index cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The field `count_by` has too many values.
    #[error(transparent)]
    TooManyValues(#[from] TooManyValues),
}

/// Those of these leaves that can have a result, by the ledger's time. Blocks.
///
/// # Errors
/// An entry cannot be read.
pub fn leaves_of(
    node: &Node,
    query: &Query,
    mut leaves: Range<u64>,
    appended_since_ms: Option<u64>,
) -> Result<Range<u64>, ReadError> {
    let before = |ms: u64| match ms.checked_sub(1) {
        Some(last_ms) => node.size_at_time(last_ms).map(TreeSize::get),
        None => Ok(0),
    };
    // An event may arrive at any time, so the ledger's time says nothing of a time field.
    let own = |ms: Option<u64>| ms.filter(|_| query.time.is_none());
    if let Some(from_ms) = own(query.from_ms).max(appended_since_ms) {
        leaves.start = leaves.start.max(before(from_ms)?);
    }
    if let Some(until_ms) = own(query.until_ms) {
        leaves.end = leaves.end.min(before(until_ms)?);
    }
    Ok(leaves.start.min(leaves.end)..leaves.end)
}

/// Whether the prefix has no version at all. Blocks.
///
/// # Errors
/// The key index cannot be read.
pub fn is_empty(node: &Node, wanted: &PageWanted) -> Result<bool, ReadError> {
    let Keys { start, end, .. } = wanted.keys();
    Ok(node.base().store.scan(&ScanRange { start, end }, node.applied_size(), 1)?.is_empty())
}

/// Reads one page from the front of `left`, and takes its leaves off. `list` gets each version that the page lists, and
/// must copy what it keeps: an entry holds its neighbours in memory. Blocks.
///
/// # Errors
/// Damage is an error, never a count.
pub fn page(
    node: &Node,
    wanted: &PageWanted,
    left: &mut Stretch,
    list: &mut dyn FnMut(&Entry, Judged),
) -> Result<Counted, QueryError> {
    let (store, query) = (&node.base().store, &wanted.query);
    let (mut judge, mut counted, mut refusal) = (Judge::new(query), Counted::default(), None);
    let (mut listed, mut listed_bytes) = (0, 0);
    // The events of a stream mostly have the same metadata.
    let mut metadata = (Bytes::new(), Metadata::default());
    let gone = |by: LeafIndex| {
        let action = store.with_erasures(|all| all.entry(by).map(|entry| entry.erasure.action))?;
        let is_lost = matches!(action, Some(Action::Erase { ground: Ground::Lost, .. }));
        io::Result::Ok(if is_lost { Content::Lost } else { Content::Erased })
    };
    let mut visit = |selected| {
        let entry = match selected {
            Selected::Entry(entry) => entry.with_value()?,
            Selected::ErasedBy(by) => {
                judge.judge(&wanted.any_erased(gone(by)?));
                return Ok(true);
            }
        };
        let leaf = entry.parsed()?;
        let content = match (&entry.private, entry.erased_by) {
            (_, Some(by)) => gone(by)?,
            (Some(private), _) if leaf.kind == LeafKind::Put => {
                if metadata.0 != private.metadata {
                    metadata = (private.metadata.clone(), entry.metadata()?);
                }
                Content::Value(&private.value, &metadata.1)
            }
            _ => Content::Delete,
        };
        let version = Version::of(&leaf, content);
        let judged = judge.judge(&version);
        if judged.outcome == Outcome::Result {
            let count = |field: &Field| counted.groups.count(field.texts(&version)).err();
            refusal = query.count_by.as_ref().and_then(count);
            if let Some(event_ms) = judged.event_ms.filter(|_| wanted.has_chart) {
                counted.bars.add(event_ms, 1);
            }
        }
        if wanted.lists(judged.outcome) {
            list(&entry, judged);
            (listed, listed_bytes) = (listed + 1, listed_bytes + entry.byte_length());
        }
        let is_full = listed >= wanted.limit.max(1) || listed_bytes >= limits::PAGE_BYTES_MAX;
        Ok(!is_full && refusal.is_none())
    };
    let expected = if wanted.limit == 0 { usize::MAX } else { wanted.limit };
    let selection =
        Selection { keys: &wanted.keys(), query, expected, reads_erased: wanted.reads_erased() };
    select(store, &selection, left, &mut visit).map_err(ReadError::from)?;
    counted.tally = judge.tally().clone();
    refusal.map_or(Ok(counted), |refusal| Err(refusal.into()))
}

/// Runs work that waits for the disk, with less priority than writers. A low priority alone leaves it most of a core, so
/// it also rests afterwards, the longer the more was written meanwhile.
///
/// # Errors
/// The work has panicked, or the node stops.
pub async fn giving_way<T: Send + 'static>(
    node: &Node,
    work: impl FnOnce(&Node) -> T + Send + 'static,
) -> Result<T, ReadError> {
    let (began, size, moved) = (Instant::now(), node.applied_size(), node.clone());
    let done = node.base().slowly(move |_| Ok(work(&moved))).await;
    let rest = rest_after(began.elapsed(), node.applied_size().get().saturating_sub(size.get()));
    if !rest.is_zero() {
        tokio::time::sleep(rest).await;
    }
    done.map_err(|error| ReadError::Unavailable(error.to_string()))
}

fn rest_after(work: Duration, written: u64) -> Duration {
    // For each 10 entries, 1 ms: from 20,000 writes a second on, a scan works a third of the time.
    Duration::from_millis(written / 10).min(2 * work).min(REST_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scan_rests_only_beside_writers() {
        let rest =
            |work_ms, written| rest_after(Duration::from_millis(work_ms), written).as_millis();
        assert_eq!(
            [rest(100, 9), rest(100, 500), rest(100, 9_000), rest(900, 90_000)],
            [0, 50, 200, 1_000]
        );
    }

    #[test]
    fn bars_grow_longer_and_lose_no_result() {
        let mut bars = Bars::default();
        (0..3_000).for_each(|second| bars.add(DAY_MS + 1_000 * second + 7, 1));
        assert_eq!((bars.step_ms(), bars.counts.len()), (10_000, 300));
        assert!(bars.counts.iter().all(|(ms, count)| ms % 10_000 == 0 && *count == 10));
    }
}
