//! Gives the leaves of the open segment [columns](super::columns) in memory, as *blocks*, until the segment has its own.
//!
//! A block is built only after a query has had to scan its leaves, so a ledger without queries pays nothing. A new block
//! absorbs those before it that are no longer than it. A query thus meets few blocks, and a leaf is rebuilt a few times at most.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::columns::format;
use super::columns::inventory::ColumnState;
use crate::limits::MIB;
use crate::store::view::Store;
use scribe_proof::index::LeafIndex;

/// The most that all blocks take together.
const BYTES_MAX: usize = 32 * MIB;
/// The most leaves of a block. Building one holds all their distinct tokens in memory.
const LEAVES_MAX: u64 = 32_768;

/// The columns of some leaves, as a file would have them.
#[derive(Debug)]
pub(super) struct Block {
    pub(super) leaves: Range<u64>,
    /// Empty if its values do not suit columns.
    pub(super) bytes: Vec<u8>,
}

#[derive(Debug, Default)]
pub(super) struct Blocks {
    /// Ascending. None has leaves of two segments.
    pub(super) all: Vec<Arc<Block>>,
    /// Whether a query has scanned many leaves after the last block.
    pub(super) is_wanted: bool,
}

impl Blocks {
    /// The block with this leaf, or else the leaves around it that are in none.
    pub(super) fn around(&self, index: u64) -> Result<Arc<Block>, Range<u64>> {
        let (before, rest) =
            self.all.split_at(self.all.partition_point(|it| it.leaves.end <= index));
        match rest.first() {
            Some(block) if block.leaves.contains(&index) => Ok(Arc::clone(block)),
            next => Err(before.last().map_or(0, |it| it.leaves.end)
                ..next.map_or(u64::MAX, |it| it.leaves.start)),
        }
    }

    /// The leaves of the next block, in a segment that has these so far.
    fn next_leaves(&self, open: Range<u64>) -> Range<u64> {
        let first = self.all.last().map_or(0, |it| it.leaves.end).max(open.start);
        let mut leaves = first..open.end.min(first + LEAVES_MAX);
        for Range { start, end } in self.all.iter().rev().map(|it| it.leaves.clone()) {
            if start < open.start
                || end - start > leaves.end.saturating_sub(leaves.start)
                || leaves.end.saturating_sub(start) > LEAVES_MAX
            {
                break;
            }
            leaves.start = start;
        }
        leaves
    }

    pub(super) fn byte_length(&self) -> usize {
        self.all.iter().map(|block| block.bytes.len()).sum()
    }
}

impl Store {
    /// Whether a query has asked for [`Self::build_block`].
    pub fn wants_block(&self) -> bool {
        self.0.summaries.blocks.lock().is_wanted
    }

    /// Builds the columns of the open segment's newest leaves. Blocks.
    ///
    /// # Errors
    /// The leaves cannot be read.
    pub fn build_block(&self) -> io::Result<()> {
        // In this order, a segment that is sealed meanwhile only makes the range empty.
        let began = self.applied_size();
        let open = self.sealed_applied().tree_size.get()..began.get();
        let (leaves, bytes_max) = {
            let mut blocks = self.0.summaries.blocks.lock();
            let leaves = blocks.next_leaves(open.clone());
            blocks.is_wanted = !leaves.is_empty() && leaves.end < open.end;
            (leaves, BYTES_MAX.saturating_sub(blocks.byte_length()))
        };
        if leaves.is_empty() {
            return Ok(());
        }
        let (table, suits_columns) = self.table_of(leaves.clone())?;
        let bytes = suits_columns.then(|| format::encode(&table, &[], u64::MAX)).flatten();
        let bytes = bytes.filter(|bytes| bytes.len() <= bytes_max).unwrap_or_default();
        // An erasure that is applied after this check finds the block, and removes it.
        let _writing = self.0.summaries.writing.lock();
        if !self.covered_among(began, self.applied_size(), leaves.clone())?.any_in(leaves.clone()) {
            let mut blocks = self.0.summaries.blocks.lock();
            blocks.all.retain(|block| block.leaves.end <= leaves.start);
            blocks.all.push(Arc::new(Block { leaves, bytes }));
        }
        Ok(())
    }

    /// Removes the blocks of the segments that have their own columns, or will get none.
    pub(super) fn drop_replaced_blocks(&self) {
        let all = self.0.summaries.blocks.lock().all.clone();
        let is_replaced = |block: &&Arc<Block>| {
            self.0.sealed_segment_of(LeafIndex::new(block.leaves.start)).is_some_and(|segment| {
                self.columns_of(&segment) != ColumnState::Missing
                    || self.log().is_evicted(segment.number)
            })
        };
        let replaced = Vec::from_iter(all.iter().filter(is_replaced));
        self.0
            .summaries
            .blocks
            .lock()
            .all
            .retain(|block| !replaced.iter().any(|it| Arc::ptr_eq(it, block)));
    }
}
