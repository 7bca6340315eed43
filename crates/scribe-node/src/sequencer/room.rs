//! Whether there is disk space for writes.

use std::sync::atomic::{AtomicU64, Ordering};

use super::error::AppendError;

/// Free disk space at the last check, and the part of it that writes may not use.
#[derive(Debug)]
pub struct DiskRoom {
    free_bytes: AtomicU64,
    reserve_bytes: u64,
}

impl DiskRoom {
    /// Not full, until `set_free` is called.
    pub fn new(reserve_bytes: u64) -> Self {
        Self { free_bytes: AtomicU64::new(u64::MAX), reserve_bytes }
    }

    /// Notes how much is free.
    pub(crate) fn set_free(&self, bytes: u64) {
        self.free_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Whether writes are refused.
    pub fn is_full(&self) -> bool {
        self.free_bytes.load(Ordering::Relaxed) < self.reserve_bytes
    }

    /// Whether half of the reserve is left. The tombstones of an erasure may use the other half.
    pub(super) fn has_half(&self) -> bool {
        self.free_bytes.load(Ordering::Relaxed) >= self.reserve_bytes / 2
    }

    /// The error for a refused write.
    pub fn refusal(&self) -> AppendError {
        AppendError::DiskFull {
            free_bytes: self.free_bytes.load(Ordering::Relaxed),
            reserve_bytes: self.reserve_bytes,
        }
    }
}
