//! Passes one segment of a page through its [columns](super::columns): the visitor reads what it lists or the columns cannot
//! decide, and gets counts for the rest.

use std::io;
use std::ops::Range;

use scribe_proof::query::ColumnEvaluator;

use super::columns::evaluate::{Decision, Evaluation, Question, UncountedVersion};
use super::columns::inventory::ColumnState;
use super::page::{
    BATCH_MAX, Candidate, ColumnsDisagree, PageReader, Selection, Used, VisitProgress, Visitor,
};
use super::picker::{Picked, Stretch};
use super::summaries::{Sieved, about};
use super::time_tags::TimeTags;
use crate::store::segment::format::SealedSegment;
use crate::store::view::Store;
use crate::store::view::types::Covered;
use crate::world::disk::Open;

/// Counts by columns for one page.
pub(super) struct ColumnCounter<'a> {
    store: &'a Store,
    selection: &'a Selection<'a>,
    tags: &'a TimeTags<'a>,
    stale: &'a Covered,
    evaluator: ColumnEvaluator,
}

/// How far a page has come in a segment.
pub(super) struct SegmentProgress {
    pub(super) leaves: Range<u64>,
    pub(super) used: Used,
    pub(super) has_ended_page: bool,
    /// The number of versions that the query's keys have there.
    pub(super) versions: u64,
}

impl<'a> ColumnCounter<'a> {
    /// `None` if columns cannot serve this page.
    pub(super) fn new(
        store: &'a Store,
        selection: &'a Selection<'a>,
        tags: &'a TimeTags<'a>,
        stale: &'a Covered,
    ) -> Option<Self> {
        let evaluator = ColumnEvaluator::new(selection.query).filter(|_| selection.uses_columns)?;
        Some(ColumnCounter { store, selection, tags, stale, evaluator })
    }

    /// Blocks the first time for each segment.
    pub(super) fn serves(&self, segment: &SealedSegment) -> bool {
        self.store.may_have_columns(segment.number)
            && matches!(self.store.columns_of(segment), ColumnState::Present { .. })
    }

    /// Passes the front of `left` that lies in this segment. Returns `None`, and has visited nothing, if its columns are unusable.
    pub(super) fn pass<V: Visitor>(
        &mut self,
        segment: &SealedSegment,
        left: &Stretch,
        reader: &PageReader<'_>,
        used: Used,
        visitor: &mut V,
    ) -> io::Result<Option<SegmentProgress>> {
        let (store, all) = (self.store, about(segment).leaves);
        let leaves = all.start.max(left.leaves.start)..all.end.min(left.leaves.end);
        let is_stale = self.stale.any_in(all.clone());
        let outside =
            Vec::from_iter(self.tags.distinct().filter(|_| !is_stale).filter_map(|tag| {
                match store
                    .sieve(segment, tag, |first_ms, last_ms| self.tags.misses(first_ms, last_ms))
                {
                    Sieved::Outside(set) => Some((tag, set)),
                    _ => None,
                }
            }));
        let is_mask_known = std::cell::Cell::new(true);
        let question = Question {
            keys: self.selection.keys,
            query: self.selection.query,
            first_leaf: all.start,
            leaves: leaves.clone(),
            days_of_key: &|key| {
                outside.iter().position(|(tag, _)| Some(*tag) == self.tags.of_key(key))
            },
            is_outside: &|at, index| outside[at].1.contains(index),
            erased_by: &|key, index| {
                store
                    .with_erasures(|all| all.erased_by(key, index))
                    .inspect_err(|_| is_mask_known.set(false))
                    .ok()?
            },
            is_stale,
            lists: self.selection.lists,
            wants_times: self.selection.wants_times,
            noted_metadata: self.selection.noted_metadata,
        };
        // The file may have been removed or truncated since the segment was chosen.
        let Some(file) =
            store.open_summary(segment, Open::READ).filter(|file| file.columns_length > 0)
        else {
            store.0.summaries.inventory.lock().forget(segment.number);
            return Ok(None);
        };
        let Some(evaluation) =
            file.with_columns(|columns| Evaluation::new(columns, &question, &mut self.evaluator))
        else {
            if self.store.may_have_columns(segment.number)
                && matches!(store.columns_of(segment), ColumnState::Present { .. })
            {
                store.discard_columns(segment, "the file is damaged");
            }
            return Ok(None);
        };
        let versions = evaluation.own_rows;
        let Decision { mut uncounted, countable } = evaluation.decide();
        if !is_mask_known.get() {
            return Ok(None);
        }
        if left.newest_first {
            uncounted.reverse();
        }
        let visited = visit(&uncounted, reader, used, visitor).inspect_err(|error| {
            if ColumnsDisagree::is_cause_of(error) {
                store.discard_columns(
                    segment,
                    "a version is judged differently than its columns say",
                );
            }
        })?;
        let last = uncounted[..visited.count].last().map(|last| last.index.get());
        let passed = match last.filter(|_| visited.has_ended_page) {
            Some(last) if left.newest_first => last..leaves.end,
            Some(last) => leaves.start..last + 1,
            None => leaves,
        };
        let goes_on = visitor.add_counts(countable.count(passed.clone()));
        let used = visited.used.with_unread(versions);
        Ok(Some(SegmentProgress {
            leaves: passed,
            used,
            has_ended_page: visited.has_ended_page || !goes_on || used.is_all(),
            versions,
        }))
    }
}

/// Visits versions in batches until the page ends.
fn visit(
    versions: &[UncountedVersion],
    reader: &PageReader<'_>,
    used: Used,
    visitor: &mut impl Visitor,
) -> io::Result<VisitProgress> {
    let candidate =
        |UncountedVersion { index, erased_by, stream, ledger_ms, outcome }: &UncountedVersion| {
            let picked = Picked {
                index: *index,
                version: None,
                erased_by: *erased_by,
                stream: *stream,
                time_tag: None,
                is_ignored: false,
            };
            Candidate {
                picked,
                is_ruled_out: false,
                outcome: *outcome,
                ledger_ms: Some(*ledger_ms),
            }
        };
    let mut all = VisitProgress { count: 0, used, were_wanted: Vec::new(), has_ended_page: false };
    let mut count = reader.first_batch_length();
    while all.count < versions.len() && !all.has_ended_page {
        let batch = Vec::from_iter(versions[all.count..].iter().take(count).map(candidate));
        all.append(reader.visit_in_parallel(&batch, all.used, visitor)?);
        count = (4 * count).min(BATCH_MAX);
    }
    Ok(all)
}
