//! Reads one page of a query: the versions of some keys, in the order of the ledger. The picker names them, the summaries
//! rule out those of other days, and [`PageReader`] reads the rest. Where leaves have columns and enough of these versions,
//! [`ColumnCounter`] takes it over.

use std::io;

use scribe_proof::index::LeafIndex;

use super::counting::{ColumnCounter, TableSource};
use super::page::{BATCH_MAX, Candidate, PageReader, Selection, Used, Visitor};
use super::picker::{Picked, Picker, Stretch};
use super::summaries::Sieved;
use super::summary::PathTag;
use super::time_tags::TimeTags;
use crate::store::segment::format::SealedSegment;
use crate::store::view::Store;
use crate::store::view::types::Covered;

/// Columns take over a segment that has so many versions of the keys. Reading fewer is cheaper, unless they are evicted.
const COLUMNS_FROM: usize = if cfg!(any(test, feature = "simulation")) { 2 } else { 256 };
const EVICTED_COLUMNS_FROM: usize = if cfg!(any(test, feature = "simulation")) { 1 } else { 8 };
/// A query makes the missing summary of a segment if it wants one of so many entries there.
const DENSE: u64 = 8;

/// Asks the summary of one segment after the other.
struct Sieve<'a> {
    store: &'a Store,
    tags: &'a TimeTags<'a>,
    stale: &'a Covered,
    /// The last segment, and what its summary says of each field that was asked about.
    segment: Option<SealedSegment>,
    answers: Vec<(PathTag, Sieved)>,
}

impl Sieve<'_> {
    fn of(&mut self, index: u64, tag: Option<PathTag>) -> Option<(&SealedSegment, &Sieved)> {
        let tag = tag?;
        if self.segment.as_ref().is_none_or(|segment| !leaves_of(segment).contains(&index)) {
            self.segment = self.store.0.sealed_segment_of(LeafIndex::new(index));
            self.answers.clear();
        }
        let segment = self.segment.as_ref()?;
        let at = self.answers.iter().position(|(known, _)| *known == tag).unwrap_or_else(|| {
            let misses = |first_ms, last_ms| self.tags.misses(first_ms, last_ms);
            let is_stale = self.stale.any_in(leaves_of(segment));
            self.answers.push((
                tag,
                if is_stale { Sieved::Unknown } else { self.store.sieve(segment, tag, misses) },
            ));
            self.answers.len() - 1
        });
        Some((segment, &self.answers[at].1))
    }

    fn of_picked(&mut self, picked: &Picked) -> Option<(&SealedSegment, &Sieved)> {
        self.of(picked.index.get(), picked.time_tag)
    }

    fn rules_out(&mut self, picked: &Picked) -> bool {
        picked.is_ignored
            || matches!(self.of_picked(picked), Some((_, Sieved::Outside(set))) if set.contains(picked.index.get()))
    }

    /// Passes the next segments while they are wholly outside the period.
    fn trim(&mut self, stretch: &mut Stretch) {
        while let Some((segment, Sieved::Outside(set))) =
            stretch.front().and_then(|at| self.of(at, self.tags.shared))
            && set.is_whole_segment()
        {
            stretch.pass(leaves_of(segment));
        }
    }

    /// Makes the summary for the first of these leaves, if it is missing and most of its segment is read anyway. Returns
    /// whether that has read the segment.
    fn complete(&mut self, next: &std::collections::VecDeque<Picked>) -> bool {
        let Some(picked) = next.front() else { return false };
        let (store, first) = (self.store, picked.index.get());
        let Some((segment, Sieved::Missing)) = self.of_picked(picked) else { return false };
        let leaves = leaves_of(segment);
        let sample = ((leaves.end - leaves.start) / (2 * DENSE)).clamp(1, 64);
        let later = next.get(sample as usize);
        let is_dense =
            later.is_some_and(|later| later.index.get().abs_diff(first) <= sample * DENSE);
        let has_read = is_dense && store.try_summary(segment);
        if has_read {
            self.segment = None;
        }
        has_read
    }
}

fn leaves_of(segment: &SealedSegment) -> std::ops::Range<u64> {
    segment.footer.start_size.get()..segment.footer.end_size.get()
}

/// Decides for each table whether its columns or its entries are read.
struct Switch<'a> {
    store: &'a Store,
    counter: ColumnCounter<'a>,
    /// Whether the last table had many versions of the keys. The next one then needs no search of the key index.
    is_dense: bool,
    /// The first leaf of a table whose columns have proved unusable in this page.
    failed: Option<u64>,
}

enum Choice {
    Columns(TableSource),
    /// It depends on leaves that are not searched yet.
    Search,
    Entries,
}

impl Switch<'_> {
    /// The table of a leaf, if its columns may be used, and how many versions that takes.
    fn served(&self, index: u64) -> Option<(TableSource, usize)> {
        let table = self
            .counter
            .table_of(index)
            .ok()
            .filter(|it| self.failed != Some(it.leaves().start))?;
        let is_evicted =
            matches!(&table, TableSource::Segment(it) if self.store.log().is_evicted(it.number));
        Some((table, if is_evicted { EVICTED_COLUMNS_FROM } else { COLUMNS_FROM }))
    }

    fn choose(&self, picker: &Picker<'_>) -> Choice {
        let Some(front) = picker.found.front() else {
            let next = picker.unsearched.front().filter(|_| self.is_dense);
            return next
                .and_then(|index| self.served(index))
                .map_or(Choice::Search, |it| Choice::Columns(it.0));
        };
        let Some((table, least)) = self.served(front.index.get()) else { return Choice::Entries };
        let is_inside = |index: u64| table.leaves().contains(&index);
        match picker.found.get(least - 1) {
            Some(last) if is_inside(last.index.get()) => Choice::Columns(table),
            None if picker.unsearched.front().is_some_and(is_inside) => Choice::Search,
            _ => Choice::Entries,
        }
    }
}

impl Store {
    /// Visits the next versions of some keys, from the front of `left`, and takes their leaves off. Ends when the visitor
    /// says so, or after one page's work; that takes at least one leaf off. Blocks.
    ///
    /// # Errors
    /// What the key index, the disk or the archive cannot read; the first error of the visitor.
    pub fn select(
        &self,
        selection: &Selection<'_>,
        left: &mut Stretch,
        visitor: &mut impl Visitor,
    ) -> io::Result<()> {
        let Selection { keys, query, .. } = *selection;
        let reader = PageReader::new(self, selection);
        let _own_core = self.0.scan_cores.take_one();
        let stale = self.stale_leaves().ok();
        let tags = if stale.is_some() { TimeTags::new(query, keys) } else { TimeTags::none(query) };
        let no_leaves = Covered::default();
        let mut sieve = Sieve {
            store: self,
            tags: &tags,
            stale: stale.as_deref().unwrap_or(&no_leaves),
            segment: None,
            answers: Vec::new(),
        };
        let counter =
            stale.as_deref().and_then(|stale| ColumnCounter::new(self, selection, &tags, stale));
        let mut switch =
            counter.map(|counter| Switch { store: self, counter, is_dense: false, failed: None });
        let (mut picker, mut used) =
            (Picker::new(self, keys, &tags, left.clone()), Used::default());
        // A long search of the key index is wasted if columns take over.
        let mut count = reader.first_batch_length().min(if switch.is_some() {
            2 * COLUMNS_FROM.max(64)
        } else {
            BATCH_MAX
        });
        let mut open_versions = 0;
        loop {
            if picker.found.is_empty() {
                sieve.trim(&mut picker.unsearched);
                left.clone_from(&picker.unsearched);
                if left.leaves.is_empty() {
                    return Ok(());
                }
            }
            let default = if picker.found.is_empty() { Choice::Search } else { Choice::Entries };
            match (switch.as_ref().map_or(default, |switch| switch.choose(&picker)), &mut switch) {
                (Choice::Search, _) => {
                    picker.search(count as u64)?;
                    continue;
                }
                (Choice::Columns(table), Some(switch)) => {
                    let Some(passed) =
                        switch.counter.pass(&table, left, (&reader, used, visitor))?
                    else {
                        switch.failed = Some(table.leaves().start);
                        continue;
                    };
                    (used, switch.is_dense) = (passed.used, passed.versions >= COLUMNS_FROM as u64);
                    left.pass(passed.leaves.clone());
                    picker.pass(passed.leaves);
                    if passed.has_ended_page {
                        return Ok(());
                    }
                    continue;
                }
                _ => {}
            }
            let (mut batch, mut has_summarized) = (Vec::new(), false);
            let mut table_leaves = 0..0;
            while let Some(next) = picker.found.front().copied().filter(|_| batch.len() < count) {
                if let Some(switch) =
                    switch.as_ref().filter(|_| !table_leaves.contains(&next.index.get()))
                {
                    if !batch.is_empty() && !matches!(switch.choose(&picker), Choice::Entries) {
                        break;
                    }
                    let table = switch.counter.table_of(next.index.get());
                    table_leaves = table.map_or_else(|around| around, |table| table.leaves());
                }
                if has_summarized && matches!(sieve.of_picked(&next), Some((_, Sieved::Missing))) {
                    break;
                }
                has_summarized |= sieve.complete(&picker.found);
                batch.push(Candidate {
                    picked: next,
                    is_ruled_out: sieve.rules_out(&next),
                    outcome: None,
                    ledger_ms: None,
                });
                picker.found.pop_front();
            }
            let visited = reader.visit_in_parallel(&batch, used, visitor)?;
            used = visited.used;
            let sealed = self.sealed_applied().tree_size;
            open_versions += batch[..visited.count]
                .iter()
                .filter(|it| !sealed.contains(it.picked.index))
                .count();
            if switch.is_some() && open_versions >= COLUMNS_FROM {
                self.0.summaries.blocks.lock().is_wanted = true;
            }
            visited.were_wanted.iter().for_each(|was_wanted| picker.has_read(*was_wanted));
            if let Some(last) = batch[..visited.count].last().map(|it| it.picked.index.get()) {
                left.pass(last..last + 1);
            }
            // A summary is a page's work.
            if visited.has_ended_page || has_summarized {
                return Ok(());
            }
            count = (4 * count).min(BATCH_MAX);
        }
    }
}
