//! Reads one page of a query: the versions of some keys, in the order of the ledger. The picker names them, the summaries
//! rule out those of other days, and [`PageReader`] reads the rest.

use std::io;

use scribe_proof::index::LeafIndex;

use super::page::{Candidate, PageReader, Selection, Used, Visitor};
use super::picker::{Picked, Picker, Stretch};
use super::summaries::Sieved;
use super::summary::PathTag;
use super::time_tags::TimeTags;
use crate::store::segment::format::SealedSegment;
use crate::store::view::Store;

/// Most entries that are asked for at once.
const BATCH_MAX: usize = 8_192;
/// A query makes the missing summary of a segment if it wants one of so many entries there.
const DENSE: u64 = 8;

/// Asks the summary of one segment after the other.
struct Sieve<'a> {
    store: &'a Store,
    tags: &'a TimeTags<'a>,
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
            self.answers.push((tag, self.store.sieve(segment, tag, misses)));
            self.answers.len() - 1
        });
        Some((segment, &self.answers[at].1))
    }

    fn of_picked(&mut self, picked: &Picked) -> Option<(&SealedSegment, &Sieved)> {
        self.of(picked.index.get(), picked.time_tag)
    }

    fn rules_out(&mut self, picked: &Picked) -> bool {
        matches!(self.of_picked(picked), Some((_, Sieved::Outside(set))) if set.contains(picked.index.get()))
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
    let mut tags = TimeTags::new(query, keys);
    if !tags.is_empty() && store.drop_stale_summaries().is_err() {
        tags = TimeTags::none(query);
    }
    let mut sieve = Sieve { store, tags: &tags, segment: None, answers: Vec::new() };
    let (mut picker, mut used) = (Picker::new(store, keys, &tags, left.clone()), Used::default());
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
            if has_summarized && matches!(sieve.of_picked(&next), Some((_, Sieved::Missing))) {
                break;
            }
            has_summarized |= sieve.complete(&picker.found);
            batch.push(Candidate { picked: next, is_ruled_out: sieve.rules_out(&next) });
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
