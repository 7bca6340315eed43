//! Whether there is disk space for writes.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::error::AppendError;
use super::submission::{Admission, Unit};
use crate::consensus::NodeId;
use crate::store::Store;

/// Free disk space at the last check, and the part of it that writes may not use.
#[derive(Debug)]
pub struct DiskSpace {
    free_bytes: AtomicU64,
    reserve_bytes: u64,
    /// On the leader: the voters whose disks are full, if no majority has space without them.
    full_voters: Mutex<Vec<NodeId>>,
}

impl DiskSpace {
    /// Not full, until `set_free` is called.
    pub fn new(reserve_bytes: u64) -> Self {
        Self { free_bytes: AtomicU64::new(u64::MAX), reserve_bytes, full_voters: Mutex::default() }
    }

    /// Notes how much is free.
    pub(crate) fn set_free(&self, bytes: u64) {
        self.free_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Notes the voters that keep a majority from having space. Returns whether that is news.
    pub(crate) fn set_full_voters(&self, voters: &[NodeId]) -> bool {
        std::mem::replace(&mut *self.full_voters.lock(), voters.to_vec()) != voters
    }

    /// Whether this node's disk is too full for writes.
    pub fn is_full(&self) -> bool {
        self.free_bytes.load(Ordering::Relaxed) < self.reserve_bytes
    }

    /// Why the leader or a majority has no space for a unit, if so.
    pub(super) fn refusal_of(&self, unit: &Unit, store: &Store) -> Option<AppendError> {
        let free_bytes = self.free_bytes.load(Ordering::Relaxed);
        let later_bytes = if let Admission::With(bytes) = unit.admission { bytes } else { 0 };
        let has_space = free_bytes >= self.reserve_bytes.saturating_add(later_bytes);
        if has_space && self.full_voters.lock().is_empty() || unit.changes_rules() {
            return None;
        }
        // The rest of an admitted request, and the tombstones of an erasure, may use half of the reserve.
        let may_use_half = unit.admission == Admission::Granted || unit.deletes_erased(store);
        (!may_use_half || free_bytes < self.reserve_bytes / 2).then(|| self.refusal())
    }

    /// The error for a refused write.
    pub fn refusal(&self) -> AppendError {
        AppendError::DiskFull {
            free_bytes: self.free_bytes.load(Ordering::Relaxed),
            reserve_bytes: self.reserve_bytes,
            full_voters: match self.is_full() {
                true => String::new(),
                false => self
                    .full_voters
                    .lock()
                    .iter()
                    .map(NodeId::to_string)
                    .collect::<Vec<_>>()
                    .join(", "),
            },
        }
    }
}
