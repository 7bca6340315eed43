//! Reads one page of a query: the versions of some keys, in the order of the ledger. The picker names them, the summaries
//! rule out those of other days, and [`PageReader`] reads the rest.

use std::io;

use scribe_proof::index::LeafIndex;
use scribe_proof::query::Query;

use super::page::{Candidate, PageReader, Selection, Used, Visitor};
use super::picker::{Picked, Picker, Stretch};
use super::summaries::Sieved;
use super::summary::PathTag;
use crate::store::segment::format::SealedSegment;
use crate::store::view::Store;

/// Most entries that are asked for at once.
const BATCH_MAX: usize = 8_192;
/// A query makes the missing summary of a segment if it wants one of so many entries there.
const DENSE: u64 = 8;

/// Asks the summary of one segment after the other.
struct Sieve<'a> {
    store: &'a Store,
    query: &'a Query,
    /// `None` if summaries cannot help.
    tag: Option<PathTag>,
    last: Option<(SealedSegment, Sieved)>,
}

impl Sieve<'_> {
    fn of(&mut self, index: u64) -> Option<&(SealedSegment, Sieved)> {
        let tag = self.tag?;
        if self.last.as_ref().is_none_or(|(segment, _)| !leaves_of(segment).contains(&index)) {
            let misses =
                |first_ms, last_ms| self.query.period_has(first_ms, last_ms) == Some(false);
            self.last = self.store.0.sealed_segment_of(LeafIndex::new(index)).map(|segment| {
                let sieved = self.store.sieve(&segment, tag, misses);
                (segment, sieved)
            });
        }
        self.last.as_ref()
    }

    fn rules_out(&mut self, index: LeafIndex) -> bool {
        matches!(self.of(index.get()), Some((_, Sieved::Outside(set))) if set.contains(index.get()))
    }

    /// Passes the next segments while they are wholly outside the period.
    fn trim(&mut self, stretch: &mut Stretch) {
        while let Some((segment, Sieved::Outside(set))) = stretch.front().and_then(|at| self.of(at))
            && set.is_whole_segment()
        {
            stretch.pass(leaves_of(segment));
        }
    }

    /// Makes the summary for the first of these leaves, if it is missing and most of its segment is read anyway. Returns
    /// whether that has read the segment.
    fn complete(&mut self, next: &std::collections::VecDeque<Picked>) -> bool {
        let Some(first) = next.front().map(|first| first.index.get()) else { return false };
        let store = self.store;
        let Some((segment, Sieved::Missing)) = self.of(first) else { return false };
        let leaves = leaves_of(segment);
        let sample = ((leaves.end - leaves.start) / (2 * DENSE)).clamp(1, 64);
        let later = next.get(sample as usize);
        let is_dense =
            later.is_some_and(|later| later.index.get().abs_diff(first) <= sample * DENSE);
        let has_read = is_dense && store.try_summary(segment);
        if has_read {
            self.last = None;
        }
        has_read
    }
}

fn leaves_of(segment: &SealedSegment) -> std::ops::Range<u64> {
    segment.footer.start_size.get()..segment.footer.end_size.get()
}

/// Visits the next versions of some keys, from the front of `left`, and takes their leaves off. Ends when the visitor
/// says so, or after one page's work; that takes at least one leaf off. Blocks.
///
/// # Errors
/// What the key index, the disk or the archive cannot read; the first error of the visitor.
pub fn select(
    store: &Store,
    selection: &Selection<'_>,
    left: &mut Stretch,
    visitor: &mut impl Visitor,
) -> io::Result<()> {
    let Selection { keys, query, expected, .. } = *selection;
    let reader = PageReader::new(store, selection);
    let _own_core = store.0.scan_cores.take_one();
    let tag = query.time.as_ref().filter(|_| query.has_period()).and_then(PathTag::of);
    let tag = tag.filter(|_| store.drop_stale_summaries().is_ok());
    let mut sieve = Sieve { store, query, tag, last: None };
    let (mut picker, mut used) = (Picker::new(store, keys, left.clone()), Used::default());
    let mut count = expected.clamp(128, BATCH_MAX);
    loop {
        if picker.found.is_empty() {
            sieve.trim(&mut picker.unsearched);
            left.clone_from(&picker.unsearched);
            if left.leaves.is_empty() {
                return Ok(());
            }
            picker.search(count as u64)?;
            continue;
        }
        let (mut batch, mut has_summarized) = (Vec::new(), false);
        while let Some(next) = picker.found.front().copied().filter(|_| batch.len() < count) {
            if has_summarized && matches!(sieve.of(next.index.get()), Some((_, Sieved::Missing))) {
                break;
            }
            has_summarized |= sieve.complete(&picker.found);
            batch.push(Candidate { picked: next, is_ruled_out: sieve.rules_out(next.index) });
            picker.found.pop_front();
        }
        let visited = reader.visit_in_parallel(&batch, used, visitor)?;
        used = visited.used;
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
