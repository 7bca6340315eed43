//! Searches a field index: from this node's runs, or with the proof that no result is missing.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use scribe_proof::field::show_time;
use scribe_proof::field_index::{ERASED, FieldRecord, Place, Rule, TIME_END, Tag, UNREADABLE};
use scribe_proof::index::TreeSize;
use scribe_proof::search::{Matches, TEXT_LENGTH_MAX};
use scribe_proof::{Search, SearchAnswer};

use super::Proofs;
use super::answers::{DamageReport, ProvedState, twice};
use crate::limits;
use crate::node::error::unavailable;
use crate::node::{Entry, ReadError};
use crate::publisher::error::StateEntryError;
use crate::publisher::sorting::Subject;
use crate::store::fields::FieldIndex;
use crate::store::order::Sorted;
use crate::world::blocking;

/// How long a search waits for this node's runs. Then it tells the progress.
const BUILD_WAIT: Duration = Duration::from_secs(2);
/// A page ends early after this time: entries in the archive take long.
const PAGE_TIME_MS: u64 = 3_000;
/// Bars of a chart are one of these long, or a number of the last.
const CHART_STEPS_S: [u64; 10] = [1, 5, 15, 60, 300, 900, 3_600, 3 * 3_600, 6 * 3_600, 24 * 3_600];

/// Why a search has no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SearchError {
    /// The ledger has no index of this prefix and field.
    #[error("the ledger has no index of this prefix and field")]
    NoIndex,
    /// The read failed.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl From<StateEntryError> for SearchError {
    fn from(error: StateEntryError) -> Self {
        Self::Read(error.into())
    }
}

impl DamageReport for SearchError {
    fn damage(&self) -> Option<&str> {
        if let Self::Read(error) = self { error.damage() } else { None }
    }
}

/// Which part of a search's results is wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Paging {
    /// Also versions that a later one has replaced.
    pub all: bool,
    /// Most matches that are looked at.
    pub limit: usize,
    /// [`Found::next`] and [`Found::at`] of the page before.
    pub after: Option<(Place, TreeSize)>,
    /// Most bars of a [`Chart`]; 0 for none.
    pub bars: u64,
}

impl Default for Paging {
    fn default() -> Paging {
        Paging { all: false, limit: limits::PAGE_LIMIT_MAX, after: None, bars: 0 }
    }
}

/// One page of results. That none is missing is unverified.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Found {
    /// The index.
    pub rule: Rule,
    /// Each result with its event's time, oldest first.
    pub entries: Vec<(Entry, u64)>,
    /// Where the next page begins.
    pub next: Option<Place>,
    /// Entries from this leaf index on are left out.
    pub at: TreeSize,
    /// Versions of the whole period that ever matched.
    pub matches: u64,
    /// Versions that are not readable, from the period's beginning on.
    pub unreadable: u64,
    /// Versions that are erased, likewise.
    pub erased: u64,
    /// When the matches were.
    pub chart: Option<Chart>,
}

/// Numbers of matches over time.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Chart {
    /// Where the first bar begins, in milliseconds since 1970.
    pub from_ms: u64,
    /// The length of each bar.
    pub step_ms: u64,
    /// The matches in each.
    pub counts: Vec<u64>,
}

/// The matches of one page, with their entries.
pub(super) struct Loaded {
    /// An entry is erased here if the erasure is newer than the runs.
    pub(super) matches: Vec<(FieldRecord, Entry)>,
    /// The places that the page covers.
    pub(super) page: Range<Place>,
}

/// Ends a page when it is large, or has taken long.
pub(super) struct PageBudget<'a> {
    proofs: &'a Proofs,
    ends_ms: u64,
    bytes: usize,
}

impl<'a> PageBudget<'a> {
    pub(super) fn new(proofs: &'a Proofs) -> Self {
        Self { proofs, ends_ms: proofs.base.options.world.steady_ms() + PAGE_TIME_MS, bytes: 0 }
    }

    pub(super) fn spend(&mut self, entry: &Entry) {
        self.bytes += entry.byte_length();
    }

    /// Never before the first entry.
    pub(super) fn is_spent(&self) -> bool {
        self.bytes >= limits::PAGE_BYTES_MAX
            || (self.bytes > 0 && self.proofs.base.options.world.steady_ms() >= self.ends_ms)
    }
}

/// A search with its index, from a place on.
#[derive(Debug, Clone)]
pub(super) struct Searching {
    pub(super) subject: Subject,
    pub(super) index: Arc<FieldIndex>,
    search: Search,
    pub(super) tag: Tag,
    pub(super) places: Range<Place>,
}

impl Searching {
    /// Refuses a cursor from before the index was declared: its place is one in another index.
    fn expect_own_cursor(&self, at: Option<TreeSize>) -> Result<(), ReadError> {
        match at.filter(|at| !at.contains(self.index.declared)) {
            None => Ok(()),
            Some(at) => Err(ReadError::Invalid(format!(
                "the cursor is as of {at} entries, and entry {} has added the index anew: begin again without it",
                self.index.declared
            ))),
        }
    }
}

impl Proofs {
    /// One page of the versions whose field has a text. It sees at least `size` entries, which this node has applied, and
    /// waits for no other node.
    ///
    /// # Errors
    /// There is no such index, it is still being built, or an entry cannot be read.
    pub async fn find(
        &self,
        search: &Search,
        paging: Paging,
        size: TreeSize,
    ) -> Result<Found, SearchError> {
        let searching = self.searching(search, paging.after.map(|(place, _)| place)).await?;
        let at = paging.after.map(|(_, at)| at);
        searching.expect_own_cursor(at)?;
        self.base.within(at.unwrap_or(size))?;
        twice(async || {
            let sorted = self.field_runs(&searching.subject, at.unwrap_or(size)).await?;
            let (proofs, searching) = (self.clone(), searching.clone());
            self.on_disk(move || {
                proofs.find_in(&searching, &sorted, paging, at.unwrap_or(sorted.state.covered))
            })
            .await
            .map_err(SearchError::Read)
        })
        .await
    }

    /// One page of a search with the proof that it is complete, as text: as of the first `at` entries, or else of all that
    /// the newest index state covers. That state covers each put among the first `size` entries.
    ///
    /// # Errors
    /// As [`Self::find`], or no state was made in time.
    pub async fn search_answer(
        &self,
        search: &Search,
        start: Option<Place>,
        at: Option<TreeSize>,
        size: TreeSize,
    ) -> Result<(String, Matches), SearchError> {
        let searching = self.searching(search, start).await?;
        let deadline = Proofs::cosignature_deadline();
        self.base.within(at.unwrap_or(size))?;
        let covers = match at {
            Some(at) if at.is_empty() => {
                return Err(ReadError::Invalid("at must be 1 or more, found 0".to_owned()).into());
            }
            Some(at) => self.provable(&searching.subject, at).await?,
            None => self.before_states(size).await?.0,
        };
        twice(async || {
            let state = self.field_state(&searching.subject, covers).await?;
            let state = self.cosigned(state, deadline).await;
            let (proofs, searching, at) =
                (self.clone(), searching.clone(), at.unwrap_or(state.covered()));
            self.on_disk(move || {
                let (_, page) =
                    proofs.next_records(&searching, &state.sorted, at, limits::PAGE_LIMIT_MAX)?;
                proofs.prove_search(&searching, &state, page, at)
            })
            .await
            .map_err(SearchError::Read)
        })
        .await
    }

    pub(super) async fn searching(
        &self,
        search: &Search,
        start: Option<Place>,
    ) -> Result<Searching, SearchError> {
        let invalid = |rule: String| Err(ReadError::Invalid(rule).into());
        let whole = search.places();
        if search.value.len() > TEXT_LENGTH_MAX {
            return invalid(format!(
                "the value of a search has at most {TEXT_LENGTH_MAX} bytes, found {}",
                search.value.len()
            ));
        }
        if whole.is_empty() || search.until_ms > TIME_END {
            let (from, until) = (show_time(search.from_ms), show_time(search.until_ms));
            return invalid(format!(
                "until must be after from, and is not included; found {from} to {until}"
            ));
        }
        if start.is_some_and(|start| !whole.contains(&start)) {
            return invalid("the cursor is of another search".to_owned());
        }
        let subject =
            self.index_of(&search.prefix, &search.field).await?.ok_or(SearchError::NoIndex)?;
        let index = subject.field.clone().ok_or(SearchError::NoIndex)?;
        let (tag, places) =
            (index.rule.tag(&search.value), start.unwrap_or(whole.start)..whole.end);
        Ok(Searching { subject, index, search: search.clone(), tag, places })
    }

    pub(super) async fn field_runs(
        &self,
        subject: &Subject,
        size: TreeSize,
    ) -> Result<Sorted, SearchError> {
        // The index may be newer than the read barrier. A cursor must not seem older than it.
        let size =
            subject.field.as_ref().map_or(size, |index| size.max(index.declared.tree_size()));
        let size = subject.after_erasures(&self.base.store, size).map_err(ReadError::from)?;
        let sorted =
            tokio::time::timeout(BUILD_WAIT, self.base.sorting().sorted_covering(subject, size))
                .await;
        Ok(sorted.unwrap_or_else(|_| Err(subject.progress(size)))?)
    }

    pub(super) async fn field_state(
        &self,
        subject: &Subject,
        size: TreeSize,
    ) -> Result<Arc<ProvedState>, SearchError> {
        // An older state would show what the field of an erased value was.
        let size = subject.after_erasures(&self.base.store, size).map_err(ReadError::from)?;
        // Else a build would take the time that the caller has for the state.
        if self.base.sorting().expect_near(subject, size).is_err() {
            self.base.publisher.wake_voters(subject);
            self.field_runs(subject, size).await?;
        }
        Ok(self.state_covering(subject, size).await?)
    }

    /// Reads a page beside the async workers. Few requests do this at once, because each holds many values.
    pub(super) async fn on_disk<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let reading = Arc::clone(&self.state.searches).acquire_owned().await;
        // The read goes on if its client has left.
        let read = move || {
            let _reading = reading;
            read()
        };
        blocking::run(read).await.map_err(unavailable)?
    }

    fn find_in(
        &self,
        searching: &Searching,
        sorted: &Sorted,
        paging: Paging,
        at: TreeSize,
    ) -> Result<Found, ReadError> {
        let Searching { subject, index, search, tag, places } = searching;
        let Loaded { matches, page } = self.load_matches(searching, sorted, at, paging.limit)?;
        let (mut entries, mut erased) = (Vec::new(), 0);
        for (record, entry) in matches {
            if entry.erased_by.is_some() {
                erased += 1;
            } else if paging.all
                || self.reading.find_version(entry.parsed()?.key, None, at)? == Some(entry.index)
            {
                entries.push((entry, record.place.time_ms));
            }
        }
        let damaged = |error: std::io::Error| self.sort_again(subject, &error.to_string());
        let later = Place::at(search.from_ms)..Place::at(TIME_END);
        Ok(Found {
            rule: index.rule.clone(),
            entries,
            next: Some(page.end).filter(|end| *end < places.end),
            at,
            matches: sorted.count(*tag, &search.places()).map_err(damaged)?.saturating_sub(erased),
            unreadable: sorted.count(UNREADABLE, &later).map_err(damaged)?,
            erased: sorted.count(ERASED, &later).map_err(damaged)? + erased,
            chart: chart(sorted, *tag, search, paging.bars).map_err(damaged)?,
        })
    }

    /// The next records below `at`, and the places of their page.
    pub(super) fn next_records(
        &self,
        searching: &Searching,
        sorted: &Sorted,
        at: TreeSize,
        limit: usize,
    ) -> Result<(Vec<FieldRecord>, Range<Place>), ReadError> {
        let Searching { subject, tag, places, .. } = searching;
        let mut records = sorted
            .matches(*tag, places, at, limit + 1)
            .map_err(|error| self.sort_again(subject, &error.to_string()))?;
        // One more than fits shows where the page ends.
        let end = records.get(limit).map_or(places.end, |beyond| beyond.place);
        records.retain(|record| record.place < end && at.contains(record.place.index));
        Ok((records, places.start..end))
    }

    pub(super) fn load_matches(
        &self,
        searching: &Searching,
        sorted: &Sorted,
        at: TreeSize,
        limit: usize,
    ) -> Result<Loaded, ReadError> {
        let (records, mut page) = self.next_records(searching, sorted, at, limit)?;
        let (mut matches, mut budget) = (Vec::with_capacity(records.len()), PageBudget::new(self));
        let mut entries =
            self.base.store.read_many(records.iter().map(|record| record.place.index).collect());
        for record in records {
            if budget.is_spent() {
                page.end = record.place;
                break;
            }
            // A run may be wrong, so no match leaves unchecked.
            let is_erased_since = |entry: &Entry| {
                entry.erased_by.is_some_and(|by| !sorted.state.covered.contains(by))
            };
            match entries.next().transpose()?.flatten() {
                Some(entry)
                    if is_erased_since(&entry)
                        || searching.index.record_of(&entry)? == Some(record) =>
                {
                    budget.spend(&entry);
                    matches.push((record, entry));
                }
                _ => {
                    return Err(
                        self.sort_again(&searching.subject, "a record is not that of its entry")
                    );
                }
            }
        }
        Ok(Loaded { matches, page })
    }

    pub(super) fn prove_search(
        &self,
        searching: &Searching,
        state: &ProvedState,
        page: Range<Place>,
        at: TreeSize,
    ) -> Result<(String, Matches), ReadError> {
        let Searching { subject, index, search, places, .. } = searching;
        let failed = |error: &dyn std::fmt::Display| self.sort_again(subject, &error.to_string());
        let shown = state
            .sorted
            .show_search(&search.bounds(&index.rule, &page), at)
            .map_err(|error| failed(&error))?;
        let answer = SearchAnswer::new(state.receipt.clone(), search, page, at, shown);
        // A run may be damaged, so no answer leaves unverified.
        let matches = answer
            .verify(&state.trust(), search, places.start, Some(at))
            .map_err(|error| failed(&error))?;
        Ok((answer.to_text(), matches))
    }
}

fn chart(sorted: &Sorted, tag: Tag, search: &Search, bars: u64) -> std::io::Result<Option<Chart>> {
    let span = if bars == 0 { None } else { sorted.time_span(tag, &search.places())? };
    let Some((first, last)) = span else { return Ok(None) };
    // A period with two ends is shown whole: a week without events says something, too.
    let is_bounded = search.from_ms > 0 && search.until_ms < TIME_END;
    let (first, last) =
        if is_bounded { (search.from_ms, search.until_ms - 1) } else { (first, last) };
    let (from_ms, step_ms) = steps(first, last, bars);
    let count = |start: u64| {
        sorted.count(
            tag,
            &(Place::at(start.max(search.from_ms))
                ..Place::at((start + step_ms).min(search.until_ms))),
        )
    };
    let counts = (from_ms..=last).step_by(step_ms as usize).map(count).collect::<Result<_, _>>()?;
    Ok(Some(Chart { from_ms, step_ms, counts }))
}

/// The beginning and the length of at most `bars` bars that cover two times. They begin at round times in UTC.
fn steps(first: u64, last: u64, bars: u64) -> (u64, u64) {
    const DAY_MS: u64 = 86_400_000;
    let round = CHART_STEPS_S
        .into_iter()
        .map(|step| step * 1_000)
        .find(|step| last / step - first / step < bars);
    match round {
        Some(step) => (first / step * step, step),
        None => {
            (first / DAY_MS * DAY_MS, (last / DAY_MS - first / DAY_MS + 1).div_ceil(bars) * DAY_MS)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_cover_the_times_and_are_few_enough() {
        assert_eq!(steps(86_400_000, 32 * 86_400_000 - 1, 60), (86_400_000, 86_400_000));
        for bars in [1, 2, 60, 500] {
            for (first, last) in
                [(0, 0), (999, 1_000), (1_772_323_200_123, 1_780_000_000_000), (5, TIME_END - 1)]
            {
                let (from, step) = steps(first, last, bars);
                assert!(from <= first && (last - from) / step < bars, "{first} {last} {bars}");
            }
        }
    }
}
