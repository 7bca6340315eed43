//! One page of a query: evaluates the versions that the store selects, and counts them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use scribe_proof::erasure::{Action, Ground};
use scribe_proof::evidence::signed::{ErasedCounts, code_of};
use scribe_proof::filter::{Content, DAY_MS, Field, Version};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{LeafKind, Metadata};
use scribe_proof::query::{
    EvaluatedVersion, Evaluator, Groups, Opener, Outcome, Query, Question, Tally, TooManyValues,
    Undecided,
};
use scribe_protocol::names::OPERATION;
use tokio::time::Instant;

use super::carry::CarryError;
use super::stream_gaps::StreamGaps;
use super::{Reading, has_no_version};
use crate::ledger::batch::PrivateRecord;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::limits;
use crate::node::error::unavailable;
use crate::node::{Entry, ReadError};
use crate::store::Store;
use crate::store::view::selecting::columns::decision::ColumnCounts;
use crate::store::view::selecting::page::{ColumnsDisagree, Selected, Selection, Visitor};
use crate::store::view::selecting::picker::Stretch;

/// The lengths of a chart's bars. Each divides the next, so a client can add pages with different ones.
const STEPS_MS: [u64; 6] = [1_000, 10_000, 60_000, 600_000, 3_600_000, DAY_MS];
/// With more bars, a chart takes the next length.
const BARS_MAX: usize = 500;
/// Longest rest after a page. Its client waits meanwhile.
const REST_MAX: Duration = Duration::from_secs(1);

/// Which versions a page lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListedVersions {
    /// The results.
    Results,
    /// The undecided versions.
    Undecided,
    /// The results, and the undecided versions that have a value: all that an erasure must look at.
    Erasable,
    /// None, but it notes the events that open sessions.
    Openers,
}

/// What one page asks for.
#[derive(Debug, Clone)]
pub struct PageWanted {
    /// The keys, the conditions and the order.
    pub question: Arc<Question>,
    /// Most versions to list. With 0, the page only counts.
    pub limit: usize,
    /// Which ones.
    pub listing: ListedVersions,
    /// Whether it counts the results by time.
    pub has_chart: bool,
    /// See [`Selection::may_read_all`].
    pub may_read_all: bool,
}

impl PageWanted {
    /// Lists at most `limit` of the versions that the question asks for.
    pub fn new(question: impl Into<Arc<Question>>, limit: usize) -> Self {
        let question = question.into();
        let listing =
            if question.undecided { ListedVersions::Undecided } else { ListedVersions::Results };
        PageWanted { question, limit, listing, has_chart: false, may_read_all: false }
    }

    fn query(&self) -> &Query {
        &self.question.query
    }

    fn lists(&self, outcome: Outcome) -> bool {
        match outcome {
            _ if self.limit == 0 => false,
            Outcome::Result => self.listing != ListedVersions::Undecided,
            Outcome::Undecided(Undecided::Lost | Undecided::Erased) => {
                self.listing == ListedVersions::Undecided
            }
            outcome => self.listing != ListedVersions::Results && outcome != Outcome::LeftOut,
        }
    }

    /// Stands for each erased version in the leaves of the period that has the description at this position.
    fn any_erased(
        &self,
        stream: Option<usize>,
        content: Content<'static>,
        is_early: bool,
    ) -> Version<'_> {
        let key = stream.map_or("", |at| self.query().streams[at].keys());
        Version::new(
            key.as_bytes(),
            b"",
            self.query().from_ms.filter(|_| !is_early).unwrap_or(0),
            content,
        )
    }

    /// Whether anything of an erased version's leaf can matter. Retention may have erased most of the archive.
    fn reads_erased(&self) -> bool {
        let mut fields = self.query().filter.fields().iter().chain(&self.query().time);
        let outcome = Evaluator::new(self.query())
            .evaluate(&self.any_erased(None, Content::Erased, false))
            .outcome;
        fields.any(|field| matches!(field, Field::Key | Field::Author))
            || outcome == Outcome::Result
            || self.lists(outcome)
    }
}

/// Where a page begins.
#[derive(Debug, Clone)]
pub enum Start {
    /// At the first page, which narrows the leaves of the whole query by the ledger's time.
    First(Range<u64>),
    /// At [`Page::left`] of the page before.
    Later(Range<u64>),
}

/// What a page has found and counted.
#[derive(Debug, Default)]
pub struct Page {
    /// The versions that it lists, each with its [code](code_of).
    pub listed: Vec<(Entry, EvaluatedVersion, u8)>,
    /// Results and undecided versions.
    pub tally: Tally,
    /// Why some of them are erased.
    pub erased: ErasedCounts,
    /// The results by the field `count_by`.
    pub groups: Groups,
    /// The results by time.
    pub bars: Bars,
    /// Of a first page: whether the prefix has no version at all.
    pub is_empty: bool,
    /// The number of leaves that were left before this page.
    pub leaves_before: u64,
    /// The leaves that are left after it.
    pub left: Range<u64>,
    /// With [`ListedVersions::Openers`]: those events, each after its leaf index.
    pub(super) openers: Vec<(u64, Opener)>,
    pub(crate) stream_gaps: StreamGaps,
    /// In a query of the whole ledger: the connectors whose rows the page has read.
    pub(crate) connector_names: BTreeSet<String>,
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
            self.lengthen(self.step + 1);
        }
    }

    fn lengthen(&mut self, step: usize) {
        self.step = step;
        std::mem::take(&mut self.counts).into_iter().for_each(|(ms, count)| self.add(ms, count));
    }

    fn add_all(&mut self, other: Bars) {
        self.lengthen(self.step.max(other.step));
        other.counts.into_iter().for_each(|(ms, count)| self.add(ms, count));
    }
}

/// Why a page has no counts.
#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    /// An entry or the key index cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// One result has too many values in the field `count_by`.
    #[error(transparent)]
    TooManyValues(#[from] TooManyValues),
    /// The totals of the earlier pages cannot be used.
    #[error(transparent)]
    Carry(#[from] CarryError),
}

impl Reading {
    /// Scans one page of a plain query in its [turn](super::turns). `held` is kept as long as the work lasts.
    pub(super) async fn in_plain_turn<T: Send + 'static>(
        &self,
        held: impl Send + 'static,
        work: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        let turn = Arc::new(self.turns.plain().await);
        self.giving_way(Box::new((held, Arc::clone(&turn))), 1, work).await
    }

    /// Works with less priority than writers. A low priority alone leaves a scan most of a core, so it also rests
    /// afterwards, the longer the more was written meanwhile.
    pub(crate) async fn giving_way<T: Send + 'static>(
        &self,
        turn: Box<dyn Send>,
        rest_factor: u32,
        work: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        let (began, size) = (Instant::now(), self.base.applied_size());
        let read = self.base.slowly(move |store| {
            let _turn = turn;
            Ok(work(store))
        });
        let read = read.await;
        let written = self.base.applied_size().get().saturating_sub(size.get());
        let rest = (rest_factor * rest_after(began.elapsed(), written)).min(REST_MAX);
        if !rest.is_zero() {
            tokio::time::sleep(rest).await;
        }
        read.map_err(unavailable)
    }
}

/// The number of entries that were appended before this time. Blocks.
pub(crate) fn size_before(store: &Store, ms: u64) -> io::Result<u64> {
    ms.checked_sub(1).map_or(Ok(0), |last_ms| store.size_at_time(last_ms).map(TreeSize::get))
}

/// Those of these leaves that can have a result, by the ledger's time. Blocks.
fn leaves_of(
    store: &Store,
    Question { query, appended_since_ms, .. }: &Question,
    mut leaves: Range<u64>,
) -> Result<Range<u64>, ReadError> {
    let before = |ms| size_before(store, ms);
    // An event may arrive at any time, so the ledger's time says nothing of a time field.
    let own = |ms: Option<u64>| ms.filter(|_| query.time.is_none());
    if let Some(from_ms) = own(query.from_ms).max(*appended_since_ms) {
        leaves.start = leaves.start.max(before(from_ms)?);
    }
    if let Some(until_ms) = own(query.until_ms) {
        leaves.end = leaves.end.min(before(until_ms)?);
    }
    Ok(leaves.start.min(leaves.end)..leaves.end)
}

/// Blocks.
pub(crate) fn page(store: &Store, wanted: &PageWanted, start: Start) -> Result<Page, QueryError> {
    let (question, mut is_empty) = (&wanted.question, false);
    let leaves = match start {
        Start::Later(leaves) => leaves,
        Start::First(leaves) => {
            is_empty = has_no_version(store, wanted.question.keys(), store.applied_size())
                .map_err(ReadError::from)?;
            if is_empty { 0..0 } else { leaves_of(store, question, leaves)? }
        }
    };
    // An erasure trusts one node, so it must not depend on that node's cache.
    let uses_columns = wanted.listing != ListedVersions::Erasable;
    let (builder, left) = match evaluate_leaves(store, wanted, leaves.clone(), uses_columns) {
        Err(error) if ColumnsDisagree::is_cause_of(&error) => {
            evaluate_leaves(store, wanted, leaves.clone(), false)
        }
        evaluated => evaluated,
    }
    .map_err(ReadError::from)?;
    let PageBuilder { mut page, evaluator, refusal, .. } = builder;
    page.tally.add(evaluator.tally());
    let page = Page { is_empty, leaves_before: leaves.end - leaves.start, left, ..page };
    refusal.map_or(Ok(page), |refusal| Err(refusal.into()))
}

/// One page of these leaves, without the retry that hides wrong columns. Blocks.
///
/// # Errors
/// An entry cannot be read, or is evaluated differently than its columns say.
#[cfg(feature = "simulation")]
pub fn simulated_page(
    store: &Store,
    wanted: &PageWanted,
    leaves: Range<u64>,
    uses_columns: bool,
) -> io::Result<Page> {
    let (PageBuilder { mut page, evaluator, .. }, left) =
        evaluate_leaves(store, wanted, leaves, uses_columns)?;
    page.tally.add(evaluator.tally());
    Ok(Page { left, ..page })
}

/// Evaluates one page's versions from these leaves. Also returns the leaves that are left.
fn evaluate_leaves<'a>(
    store: &'a Store,
    wanted: &'a PageWanted,
    leaves: Range<u64>,
    uses_columns: bool,
) -> io::Result<(PageBuilder<'a>, Range<u64>)> {
    let mut left = Stretch { leaves, newest_first: !wanted.question.oldest_first };
    let mut builder = PageBuilder::new(store, wanted);
    let selection = Selection {
        keys: &wanted.question.keys(),
        query: wanted.query(),
        expected: if wanted.limit == 0 { usize::MAX } else { wanted.limit },
        reads_erased: wanted.reads_erased(),
        uses_columns,
        may_read_all: wanted.may_read_all,
        lists: &|outcome| wanted.lists(outcome),
        wants_times: wanted.has_chart,
        noted_metadata: wanted.question.prefix.is_empty().then_some(OPERATION),
    };
    store.select(&selection, &mut left, &mut builder)?;
    Ok((builder, left.leaves))
}

/// A page while its versions are evaluated.
struct PageBuilder<'a> {
    store: &'a Store,
    wanted: &'a PageWanted,
    /// Its tally has only what forks and columns have counted.
    page: Page,
    evaluator: Evaluator,
    refusal: Option<TooManyValues>,
    listed_bytes: usize,
    /// The events of a stream mostly have the same metadata.
    metadata: (Bytes, Metadata),
    /// The search by time may ask the archive, so it waits for the first erased version.
    early_end: Option<u64>,
}

impl<'a> PageBuilder<'a> {
    fn new(store: &'a Store, wanted: &'a PageWanted) -> Self {
        let evaluator = Evaluator::new(wanted.query());
        Self {
            store,
            wanted,
            page: Page::default(),
            evaluator,
            refusal: None,
            listed_bytes: 0,
            metadata: Default::default(),
            early_end: None,
        }
    }

    /// Whether the page has capacity for more, after so many more listed versions with so many bytes, and these groups.
    fn has_capacity_after(&self, count: usize, bytes: usize, groups: &Groups) -> bool {
        let (values, value_bytes) = self.page.groups.size_with(groups);
        self.page.listed.len() + count < self.wanted.limit.max(1)
            && self.listed_bytes + bytes < limits::PAGE_BYTES_MAX
            && !limits::groups_fill_page(values, value_bytes)
    }

    fn continues(&self) -> bool {
        self.refusal.is_none() && self.has_capacity_after(0, 0, &Groups::default())
    }
}

impl Visitor for PageBuilder<'_> {
    fn visit(&mut self, selected: Selected) -> io::Result<bool> {
        let PageBuilder { store, wanted, page, evaluator, metadata, early_end, .. } = self;
        let query = wanted.query();
        let ground_of = |by: LeafIndex| {
            store.with_erasures(|all| match all.entry(by).map(|entry| entry.erasure.action) {
                Some(Action::Erase { ground, .. }) => ground,
                _ => Ground::Request,
            })
        };
        let gone = |ground| if ground == Ground::Lost { Content::Lost } else { Content::Erased };
        let (entry, by_columns) = match selected {
            Selected::Entry(entry, by_columns) => (entry.with_value()?, by_columns),
            Selected::Erased { index, by, stream, ledger_ms } => {
                let is_early = match (ledger_ms, *early_end) {
                    (Some(ms), _) => ms < query.early_before_ms(),
                    (None, Some(end)) => index.get() < end,
                    (None, None) => {
                        index.get()
                            < *early_end.insert(size_before(store, query.early_before_ms())?)
                    }
                };
                let ground = ground_of(by)?;
                let evaluated =
                    evaluator.evaluate(&wanted.any_erased(stream, gone(ground), is_early));
                page.erased.count(ground, (evaluated.outcome != Outcome::LeftOut).into());
                return Ok(true);
            }
        };
        let leaf = entry.parsed()?;
        let ground = entry.erased_by.map(ground_of).transpose()?;
        let content = match (&entry.private, ground) {
            (_, Some(ground)) => gone(ground),
            (Some(private), _) if leaf.kind == LeafKind::Put => {
                if metadata.0 != private.metadata {
                    // A slice would keep the reader from using its memory again.
                    *metadata = (Bytes::copy_from_slice(&private.metadata), entry.metadata()?);
                }
                Content::Value(&private.value, &metadata.1)
            }
            _ => Content::Delete,
        };
        let version = Version::of(&leaf, content).at(entry.index.get());
        let evaluated = evaluator.evaluate(&version);
        if ground.is_none() && by_columns.is_some_and(|outcome| outcome != evaluated.outcome) {
            return Err(io::Error::other(ColumnsDisagree(entry.index)));
        }
        if query.is_described() {
            page.stream_gaps.add(&query.streams, version.key, &evaluated);
        }
        if evaluated.is_opener && wanted.listing == ListedVersions::Openers {
            page.openers.extend(evaluator.opener(&version).map(|it| (entry.index.get(), it)));
        }
        if wanted.question.prefix.is_empty()
            && let Some(name) =
                connector_of(&version).filter(|name| !page.connector_names.contains(*name))
        {
            page.connector_names.insert(name.to_owned());
        }
        if let Some(ground) = ground.filter(|_| evaluated.outcome != Outcome::LeftOut) {
            page.erased.count(ground, 1);
        }
        if evaluated.outcome == Outcome::Result {
            let count = |field: &Field| page.groups.count(query.group_texts(field, &version)).err();
            self.refusal = query.count_by.as_ref().and_then(count);
            if let Some(event_ms) = evaluated.event_ms.filter(|_| wanted.has_chart) {
                page.bars.add(event_ms, 1);
            }
        }
        if wanted.lists(evaluated.outcome) {
            page.listed.push((copy_of(&entry), evaluated, code_of(&content, evaluated.outcome)));
            self.listed_bytes += entry.byte_length();
        }
        Ok(self.continues())
    }

    fn add_counts(&mut self, counted: ColumnCounts) -> bool {
        let page = &mut self.page;
        page.tally.add(&counted.tally);
        page.groups.without += counted.without_group;
        let added =
            counted.groups.into_iter().try_for_each(|(value, count)| page.groups.add(value, count));
        self.refusal = self.refusal.take().or(added.err());
        counted.result_times.into_iter().for_each(|ms| page.bars.add(ms, 1));
        for (key, evaluated) in &counted.gaps {
            page.stream_gaps.add(&self.wanted.query().streams, key, evaluated);
        }
        page.connector_names.extend(
            counted
                .keys_with_metadata
                .iter()
                .filter_map(|key| connector_in(key))
                .map(str::to_owned),
        );
        self.continues()
    }

    fn fork(&self) -> Self {
        Self { early_end: self.early_end, ..Self::new(self.store, self.wanted) }
    }

    fn join(&mut self, fork: Self) -> bool {
        let later = fork.page;
        if !self.has_capacity_after(later.listed.len(), fork.listed_bytes, &later.groups) {
            return false;
        }
        self.page.groups.add_all(later.groups).expect("a page has fewer values than a query may");
        self.page.listed.extend(later.listed);
        self.page.openers.extend(later.openers);
        self.page.tally.add(fork.evaluator.tally());
        self.page.erased.add(later.erased);
        self.page.bars.add_all(later.bars);
        self.page.stream_gaps.add_all(later.stream_gaps);
        self.page.connector_names.extend(later.connector_names);
        self.listed_bytes += fork.listed_bytes;
        true
    }
}

/// The name of the connector that has written this version, if it is a row of a followed table.
fn connector_of<'a>(version: &Version<'a>) -> Option<&'a str> {
    let Content::Value(_, metadata) = version.content else { return None };
    metadata.get(OPERATION)?;
    connector_in(version.key)
}

/// The connector's name in the key of a row.
fn connector_in(key: &[u8]) -> Option<&str> {
    Some(str::from_utf8(key).ok()?.split_once('/')?.0)
}

/// An entry from the store holds its neighbours in memory, and a copy does not.
fn copy_of(entry: &Entry) -> Entry {
    let private = entry.private.as_ref().map(|private| PrivateRecord {
        salt: private.salt,
        metadata: Bytes::copy_from_slice(&private.metadata),
        value: Bytes::copy_from_slice(&private.value),
    });
    Entry { leaf: Bytes::copy_from_slice(&entry.leaf), private, ..*entry }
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
