//! The final ledger, as a plain list.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use scribe_proof::{Hash, LeafKind};

use super::request::{Change, Step, Write};
use super::{CheckResult, PREFIX};
use crate::event::Condition;

/// One entry.
#[derive(Clone, Debug)]
pub struct Row {
    /// Put, delete, or the ledger's own.
    pub kind: LeafKind,
    /// Its key.
    pub key: String,
    /// Its time, in milliseconds since 1970.
    pub timestamp_ms: u64,
    /// Its leaf hash.
    pub leaf_hash: Hash,
    /// Whether it is in one transaction with the entry before it.
    pub continues: bool,
    /// The value of a put. Only those of the mix are kept.
    pub value: Option<String>,
    /// Its content type, or empty.
    pub content_type: String,
    /// Its metadata `note`, or empty.
    pub note: String,
    /// The entry that has erased its value.
    pub erased_by: Option<u64>,
    /// For an erasure entry: whether its action is `erase`.
    pub erases: Option<bool>,
}

impl Row {
    pub(super) fn is_of_mix(&self) -> bool {
        self.kind != LeafKind::System && self.key.starts_with(PREFIX)
    }

    /// Whether the step appends such an entry. An erased value may have been any.
    pub(super) fn is_of(&self, step: &Step) -> bool {
        self.key == step.key
            && match &step.change {
                Change::Put(_) if self.erased_by.is_some() => self.kind == LeafKind::Put,
                Change::Put(put) => {
                    (self.value.as_ref(), &self.content_type, &self.note)
                        == (Some(&put.value), &put.content_type, &put.note)
                }
                _ => self.kind == LeafKind::Delete,
            }
    }
}

/// All entries, from the first on.
#[derive(Debug, Default)]
pub struct Ledger {
    pub(super) rows: Vec<Row>,
    /// The indexes of each key's versions, ascending.
    pub(super) keys: BTreeMap<String, Vec<u64>>,
    /// The indexes of the erasure entries, ascending.
    pub(super) erasures: Vec<u64>,
}

impl Ledger {
    /// Adds the next entry.
    pub fn push(&mut self, mut row: Row) {
        let index = self.size();
        if row.kind != LeafKind::System {
            self.keys.entry(row.key.clone()).or_default().push(index);
        }
        if !row.is_of_mix() || row.kind != LeafKind::Put {
            row.value = None;
        }
        self.erasures.extend(row.erases.map(|_| index));
        self.rows.push(row);
    }

    /// The number of entries.
    pub fn size(&self) -> u64 {
        self.rows.len() as u64
    }

    pub(super) fn row(&self, index: u64) -> CheckResult<&Row> {
        let lost = || format!("entry {index} is lost: the ledger has {} entries", self.size());
        self.rows.get(index as usize).ok_or_else(lost)
    }

    pub(super) fn is(&self, index: u64, kind: LeafKind) -> bool {
        self.rows.get(index as usize).is_some_and(|row| row.kind == kind)
    }

    /// The versions of a key below a tree size, oldest first.
    pub(super) fn versions(&self, key: &str, size: u64) -> &[u64] {
        let all = self.keys.get(key).map_or(&[][..], Vec::as_slice);
        &all[..all.partition_point(|index| *index < size)]
    }

    pub(super) fn newest(&self, key: &str, size: u64) -> Option<u64> {
        self.versions(key, size).last().copied()
    }

    /// The least of these tree sizes at which `version` is the newest one of the key.
    pub(super) fn when_newest(
        &self,
        key: &str,
        version: Option<u64>,
        sizes: RangeInclusive<u64>,
    ) -> CheckResult<u64> {
        let size = version.map_or(0, |index| index + 1).clamp(*sizes.start(), *sizes.end());
        match self.newest(key, size) {
            newest if newest == version => Ok(size),
            newest => Err(format!(
                "the newest version of `{key}` is given as {version:?}; at tree size {size} it is {newest:?}"
            )),
        }
    }

    /// The largest tree size up to `size` that does not end inside a transaction.
    pub(super) fn whole(&self, mut size: u64) -> u64 {
        while self.rows.get(size as usize).is_some_and(|row| row.continues) {
            size -= 1;
        }
        size
    }

    /// The number of entries of this time or earlier.
    pub(super) fn size_at(&self, time_ms: u64) -> u64 {
        self.rows.partition_point(|row| row.timestamp_ms <= time_ms) as u64
    }

    pub(super) fn is_met(&self, step: &Step, size: u64) -> bool {
        let newest = self.newest(&step.key, size);
        match step.condition {
            Condition::None => true,
            Condition::Absent => newest.is_none_or(|index| self.is(index, LeafKind::Delete)),
            Condition::Index(index) => newest == Some(index.get()),
        }
    }

    /// The entries of the transaction that begins at `first`.
    pub(super) fn transaction(&self, first: u64) -> &[Row] {
        let rest = self.rows.get(first as usize..).unwrap_or_default();
        let length = 1 + rest.iter().skip(1).take_while(|row| row.continues).count();
        rest.get(..length).unwrap_or_default()
    }

    /// Whether the transaction at `first` is this write, and its conditions were true there.
    pub(super) fn has(&self, write: &Write, first: u64) -> bool {
        let rows = self.transaction(first);
        rows.len() == write.entries().count()
            && rows.iter().zip(write.entries()).all(|(row, step)| row.is_of(step))
            && write.steps.iter().all(|step| self.is_met(step, first))
    }
}
