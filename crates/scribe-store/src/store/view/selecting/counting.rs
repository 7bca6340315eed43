//! Passes one table of a page through its [columns](super::columns): the visitor reads what it lists or the columns cannot
//! decide, and gets counts for the rest.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use scribe_proof::index::LeafIndex;

use super::columns::cache::{CachedTable, ColumnCache};
use super::columns::decision::UncountedVersion;
use super::columns::evaluate::{Evaluation, Question};
use super::columns::format::{ReadAt, read_from};
use super::columns::inventory::ColumnState;
use super::columns::plan::Plan;
use super::columns::rows::RowBits;
use super::page::{
    BATCH_MAX, Candidate, ColumnsDisagree, PageReader, Selection, Used, VisitProgress, Visitor,
};
use super::picker::{Picked, Stretch};
use super::recent::Block;
use super::summaries::{Sieved, about};
use super::summary::PathTag;
use super::time_tags::TimeTags;
use crate::store::segment::format::SealedSegment;
use crate::store::view::Store;
use crate::store::view::types::Covered;
use crate::world::disk::Open;

/// Where the columns of some leaves are.
pub(super) enum TableSource {
    Segment(Box<SealedSegment>),
    Block(Arc<Block>),
}

impl TableSource {
    pub(super) fn leaves(&self) -> Range<u64> {
        match self {
            TableSource::Segment(segment) => about(segment).leaves,
            TableSource::Block(block) => block.leaves.clone(),
        }
    }
}

/// Counts by columns for one page.
pub(super) struct ColumnCounter<'a> {
    store: &'a Store,
    selection: &'a Selection<'a>,
    tags: &'a TimeTags<'a>,
    stale: &'a Covered,
    cache: Arc<ColumnCache>,
    plan: Plan,
}

/// How far a page has come in a table.
pub(super) struct TableProgress {
    pub(super) leaves: Range<u64>,
    pub(super) used: Used,
    pub(super) has_ended_page: bool,
    /// The number of versions that the query's keys have there.
    pub(super) versions: u64,
}

/// Why a table was not passed.
enum Unusable {
    Damaged,
    /// The erasures are not known.
    Unmasked,
}

impl<'a> ColumnCounter<'a> {
    /// `None` if columns cannot serve this page.
    pub(super) fn new(
        store: &'a Store,
        selection: &'a Selection<'a>,
        tags: &'a TimeTags<'a>,
        stale: &'a Covered,
    ) -> Option<Self> {
        let is_enabled =
            selection.uses_columns && store.0.summaries.inventory.lock().policy.is_enabled;
        let plan = is_enabled.then(|| Plan::new(selection.query))??;
        let cache = Arc::clone(&store.0.summaries.cache.lock());
        Some(ColumnCounter { store, selection, tags, stale, cache, plan })
    }

    /// The table with this leaf, or else the leaves around it that have none. Blocks the first time for each segment.
    pub(super) fn table_of(&self, index: u64) -> Result<TableSource, Range<u64>> {
        let store = self.store;
        let leaves = match store.0.sealed_segment_of(LeafIndex::new(index)) {
            Some(segment)
                if store.may_have_columns(segment.number)
                    && matches!(store.columns_of(&segment), ColumnState::Present { .. }) =>
            {
                return Ok(TableSource::Segment(segment.into()));
            }
            Some(segment) => about(&segment).leaves,
            None => store.sealed_applied().tree_size.get().min(index)..u64::MAX,
        };
        match store.0.summaries.blocks.lock().around(index) {
            Ok(block) if block.bytes.is_empty() => Err(block.leaves.clone()),
            Ok(block) => Ok(TableSource::Block(block)),
            Err(around) => Err(around.start.max(leaves.start)..around.end.min(leaves.end)),
        }
    }

    /// Passes the front of `left` that lies in this table. Returns `None`, and has visited nothing, if its columns are unusable.
    pub(super) fn pass<V: Visitor>(
        &mut self,
        source: &TableSource,
        left: &Stretch,
        page: (&PageReader<'_>, Used, &mut V),
    ) -> io::Result<Option<TableProgress>> {
        let store = self.store;
        let passed = match source {
            TableSource::Block(block) => self.pass_bytes(
                source,
                (&read_from(&block.bytes), block.bytes.len() as u64),
                left,
                page,
            ),
            TableSource::Segment(segment) => {
                // The file may have been removed or truncated since the segment was chosen.
                let file =
                    store.open_summary(segment, Open::READ).filter(|file| file.columns_length > 0);
                let Some(file) = file else {
                    store.0.summaries.inventory.lock().forget(segment.number);
                    return Ok(None);
                };
                self.pass_bytes(source, (&file.read_columns(), file.columns_length), left, page)
            }
        };
        let defect = match &passed {
            Ok(Err(Unusable::Damaged)) => Some("the file is damaged"),
            Err(error) if ColumnsDisagree::is_cause_of(error) => {
                Some("a version is evaluated differently than its columns say")
            }
            _ => None,
        };
        match (defect, source) {
            (None, _) => {}
            (Some(_), TableSource::Block(_)) => store.forget_columns_in_memory(),
            // A file that has just given way is not damaged.
            (Some(defect), TableSource::Segment(segment)) => {
                if matches!(self.table_of(source.leaves().start), Ok(TableSource::Segment(_))) {
                    store.discard_columns(segment, defect);
                }
            }
        }
        passed.map(Result::ok)
    }

    /// The rows that the days of a segment put outside the period, for each field that holds a time.
    fn outside(&self, source: &TableSource) -> (Vec<PathTag>, Vec<RowBits>) {
        let TableSource::Segment(segment) = source else { return Default::default() };
        let misses = |first_ms, last_ms| self.tags.misses(first_ms, last_ms);
        let sieved =
            self.tags.distinct().filter_map(|tag| match self.store.sieve(segment, tag, misses) {
                Sieved::Outside(set) => Some((tag, RowBits::of_bytes(set.bits()))),
                _ => None,
            });
        sieved.unzip()
    }

    fn pass_bytes<V: Visitor>(
        &mut self,
        source: &TableSource,
        bytes: (ReadAt<'_>, u64),
        left: &Stretch,
        (reader, used, visitor): (&PageReader<'_>, Used, &mut V),
    ) -> io::Result<Result<TableProgress, Unusable>> {
        let (store, all) = (self.store, source.leaves());
        let leaves = all.start.max(left.leaves.start)..all.end.min(left.leaves.end);
        let is_stale = self.stale.any_in(all.clone());
        let (tags, outside) = if is_stale { Default::default() } else { self.outside(source) };
        let is_mask_known = std::cell::Cell::new(true);
        let question = Question {
            keys: self.selection.keys,
            query: self.selection.query,
            may_read_all: self.selection.may_read_all,
            first_leaf: all.start,
            leaves: leaves.clone(),
            outside: &outside,
            outside_of_key: &|key| tags.iter().position(|tag| Some(*tag) == self.tags.of_key(key)),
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
        let identity = if let TableSource::Segment(segment) = source {
            about(segment).encode().to_vec()
        } else {
            Vec::new()
        };
        let table = CachedTable::open(&self.cache, bytes, &identity, &all);
        let evaluation =
            table.as_ref().and_then(|table| Evaluation::new(table, &question, &mut self.plan));
        let Some((versions, mut decision)) =
            evaluation.and_then(|it| Some((it.own_rows, it.decide()?)))
        else {
            return Ok(Err(Unusable::Damaged));
        };
        if !is_mask_known.get() {
            return Ok(Err(Unusable::Unmasked));
        }
        let leaves = decision.cut_at_full_page(leaves, left.newest_first);
        let (visited, last) = match left.newest_first {
            true => visit(decision.uncounted().rev(), reader, used, visitor)?,
            false => visit(decision.uncounted(), reader, used, visitor)?,
        };
        let passed = match last.filter(|_| visited.has_ended_page) {
            Some(last) if left.newest_first => last..leaves.end,
            Some(last) => leaves.start..last + 1,
            None => leaves,
        };
        let goes_on = visitor.add_counts(decision.count(passed.clone()));
        let used = visited.used.with_unread(versions);
        let has_ended_page = visited.has_ended_page || !goes_on || used.is_all();
        Ok(Ok(TableProgress { leaves: passed, used, has_ended_page, versions }))
    }
}

/// Visits versions in batches until the page ends. Also returns the leaf index of the last one.
fn visit(
    versions: impl Iterator<Item = UncountedVersion>,
    reader: &PageReader<'_>,
    used: Used,
    visitor: &mut impl Visitor,
) -> io::Result<(VisitProgress, Option<u64>)> {
    let mut candidates = versions.map(|UncountedVersion { index, erased, outcome }| {
        let (erased_by, stream) = (erased.map(|it| it.by), erased.and_then(|it| it.stream));
        let picked =
            Picked { index, version: None, erased_by, stream, time_tag: None, is_ignored: false };
        Candidate { picked, is_ruled_out: false, outcome, ledger_ms: erased.map(|it| it.ledger_ms) }
    });
    let mut all = VisitProgress { count: 0, used, were_wanted: Vec::new(), has_ended_page: false };
    let (mut count, mut last) = (reader.first_batch_length(), None);
    while !all.has_ended_page {
        let batch = Vec::from_iter(candidates.by_ref().take(count));
        if batch.is_empty() {
            break;
        }
        let visited = reader.visit_in_parallel(&batch, all.used, visitor)?;
        last = batch[..visited.count].last().map(|it| it.picked.index.get()).or(last);
        all.append(visited);
        count = (4 * count).min(BATCH_MAX);
    }
    Ok((all, last))
}
