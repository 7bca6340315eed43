//! Which segments have columns, and which may get them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use scribe_proof::filter::Field;

/// What is known of one segment's columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ColumnState {
    /// It has none, and may get them.
    Missing,
    /// Its file records that its values do not suit columns.
    Unsuited,
    /// It has columns of so many bytes. `needs_rebuild` is set if they are damaged, or if a field that must be whole is thinned.
    Present { bytes: u64, needs_rebuild: bool, overflowed_rows: u64 },
}

/// The setting `query_columns`, as it applies to one node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ColumnPolicy {
    /// Whether segments have columns at all.
    pub is_enabled: bool,
    /// Whether they keep them after their eviction.
    pub keeps_evicted: bool,
}

/// The columns of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ColumnStats {
    /// The sealed segments that have columns.
    pub segments: u64,
    /// The size of those columns.
    pub bytes: u64,
    /// The sealed segments that have none yet, although their values may suit them.
    pub missing: u64,
    /// The sealed segments whose values do not suit columns.
    pub unsuited: u64,
    /// The rows that have more members than their segment's columns hold, so that each query reads them.
    pub overflowed_rows: u64,
    /// The size of the columns that are in memory for the open segment.
    pub open_bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Inventory {
    pub(crate) policy: ColumnPolicy,
    /// The segment that is being evicted, and must not get columns meanwhile.
    pub(crate) leaving: Option<u32>,
    /// The segments whose build has failed. They are not tried again before a restart.
    pub(crate) failed: BTreeSet<u32>,
    /// The fields that must not be thinned.
    whole_fields: Vec<Field>,
    /// A segment has no entry until its file has been looked at.
    segments: BTreeMap<u32, ColumnState>,
    /// Counts the changes, so that a look at a file cannot overwrite what a later change has recorded.
    pub(crate) changes: u64,
}

impl Inventory {
    pub(crate) fn get(&self, segment: u32) -> Option<ColumnState> {
        self.segments.get(&segment).copied()
    }

    pub(crate) fn set(&mut self, segment: u32, state: ColumnState) {
        self.segments.insert(segment, state);
        self.changes += 1;
    }

    /// The segment's file has changed, and must be looked at again.
    pub(crate) fn forget(&mut self, segment: u32) {
        self.segments.remove(&segment);
        self.changes += 1;
    }

    pub(crate) fn whole_fields(&self) -> &[Field] {
        &self.whole_fields
    }

    pub(crate) fn set_whole_fields(&mut self, fields: Vec<Field>) {
        if fields != self.whole_fields {
            self.whole_fields = fields;
            self.segments.clear();
            self.changes += 1;
        }
    }

    /// The segments with columns and their bytes, oldest first.
    pub(crate) fn present(&self) -> impl Iterator<Item = (u32, u64)> {
        self.segments.iter().filter_map(|(number, state)| match state {
            ColumnState::Present { bytes, .. } => Some((*number, *bytes)),
            _ => None,
        })
    }

    pub(crate) fn stats(&self) -> ColumnStats {
        let mut stats = ColumnStats::default();
        for state in self.segments.values() {
            match state {
                ColumnState::Missing => stats.missing += 1,
                ColumnState::Unsuited => stats.unsuited += 1,
                ColumnState::Present { bytes, overflowed_rows, .. } => {
                    stats.segments += 1;
                    stats.bytes += bytes;
                    stats.overflowed_rows += overflowed_rows;
                }
            }
        }
        stats
    }
}
