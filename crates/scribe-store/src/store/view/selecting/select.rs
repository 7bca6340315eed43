//! Reads one page of a query: the versions of some keys, in the order of the ledger. The picker names them, the summaries
//! rule out those of other days, and [`View::many`](crate::store::view::View::many) reads the rest.

use std::io;

use scribe_proof::erasure::Keys;
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::LeafKind;
use scribe_proof::query::Query;

use super::picker::{Picked, Picker, Stretch};
use super::summaries::Sieved;
use super::summary::PathTag;
use crate::limits::MIB;
use crate::store::damage::corrupt;
use crate::store::segment::format::SealedSegment;
use crate::store::view::Store;
use crate::store::view::types::Entry;

/// A page ends after so many versions of its keys, or so many of their bytes. Other keys do not count, so the end of a
/// page tells nothing of them.
const PAGE_VERSIONS: u64 = if cfg!(any(test, feature = "simulation")) { 24 } else { 32_768 };
const PAGE_BYTES: u64 = 32 * MIB as u64;
/// So many versions that are not read count as one.
const UNREAD_AS_ONE: u64 = 16;
/// Most entries that are asked for at once.
const BATCH_MAX: usize = 8_192;
/// A query makes the missing summary of a segment if it wants one of so many entries there.
const DENSE: u64 = 8;

/// What a page asks for.
#[derive(Debug, Clone)]
pub struct Selection<'a> {
    /// The keys.
    pub keys: &'a Keys,
    /// Versions that lie outside its period, by its time field, may be left out.
    pub query: &'a Query,
    /// How many versions the caller probably takes.
    pub expected: usize,
    /// Whether the caller needs the leaf of an erased version.
    pub reads_erased: bool,
}

/// A version of the keys.
#[derive(Debug)]
pub enum Selected {
    /// It was read.
    Entry(Entry),
    /// It is erased, and was not read.
    Erased {
        /// The version.
        index: LeafIndex,
        /// The entry that erases it.
        by: LeafIndex,
    },
}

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

/// What a page has used of its budget.
#[derive(Default)]
struct Used {
    unread: u64,
    versions: u64,
    bytes: u64,
}

impl Used {
    fn is_all(&self) -> bool {
        self.versions + self.unread / UNREAD_AS_ONE >= PAGE_VERSIONS || self.bytes >= PAGE_BYTES
    }
}

impl Store {
    /// See [`crate::internal::select`].
    pub(crate) fn select(
        &self,
        selection: &Selection<'_>,
        left: &mut Stretch,
        visit: &mut dyn FnMut(Selected) -> io::Result<bool>,
    ) -> io::Result<()> {
        let Selection { keys, query, expected, reads_erased } = *selection;
        let tag = query.time.as_ref().filter(|_| query.has_period()).and_then(PathTag::of);
        let tag = tag.filter(|_| self.drop_stale_summaries().is_ok());
        let mut sieve = Sieve { store: self, query, tag, last: None };
        let (mut picker, mut used) = (Picker::new(self, keys, left.clone()), Used::default());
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
            // Each with whether it is ruled out.
            let (mut batch, mut has_summarized) = (Vec::new(), false);
            while let Some(next) = picker.found.front().copied().filter(|_| batch.len() < count) {
                if has_summarized
                    && matches!(sieve.of(next.index.get()), Some((_, Sieved::Missing)))
                {
                    break;
                }
                has_summarized |= sieve.complete(&picker.found);
                batch.push((next, sieve.rules_out(next.index)));
                picker.found.pop_front();
            }
            let is_read = |(picked, is_out): &(Picked, bool)| {
                !is_out && (reads_erased || picked.erased_by.is_none())
            };
            let wanted =
                batch.iter().filter(|it| is_read(it)).map(|(it, _)| (it.index, it.version));
            let mut entries = self.0.many(wanted).scanning();
            for item @ (picked, is_out) in &batch {
                let selected = match picked.erased_by {
                    _ if is_read(item) => {
                        let entry = entries.next().transpose()?.flatten();
                        let entry = entry
                            .ok_or_else(|| corrupt(format!("leaf {} is gone", picked.index)))?;
                        let leaf = entry.parsed()?;
                        let is_own = leaf.kind != LeafKind::System && keys.has(leaf.key);
                        if picked.version.is_none() {
                            picker.has_read(is_own);
                        }
                        used.versions += u64::from(is_own);
                        used.bytes += if is_own { entry.byte_length() as u64 } else { 0 };
                        is_own.then_some(Selected::Entry(entry))
                    }
                    by => {
                        used.unread += u64::from(picked.version.is_some());
                        by.filter(|_| !is_out)
                            .map(|by| Selected::Erased { index: picked.index, by })
                    }
                };
                left.pass(picked.index.get()..picked.index.get() + 1);
                if !selected.map_or(Ok(true), &mut *visit)? || used.is_all() {
                    return Ok(());
                }
            }
            // That was a page's work.
            if has_summarized {
                return Ok(());
            }
            count = (4 * count).min(BATCH_MAX);
        }
    }
}
