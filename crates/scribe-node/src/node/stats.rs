//! Counters of scrubbing and repairs.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counters of the scrubber.
#[derive(Debug, Default)]
pub struct ScrubStats {
    /// Bytes of sealed segments checked.
    pub bytes: AtomicU64,
    /// Times a segment was found damaged.
    pub damaged: AtomicU64,
    /// Times the operating system refused a read.
    pub unreadable: AtomicU64,
}

/// Counters of damage and repairs since the start.
#[derive(Debug, Default)]
pub struct RepairStats {
    /// Sealed segments found damaged or missing.
    pub segments_damaged: AtomicU64,
    /// Sealed segments repaired.
    pub segments_repaired: AtomicU64,
    /// Bytes of repaired segments.
    pub repaired_bytes: AtomicU64,
    /// Segments whose tree hashes were rebuilt.
    pub tree_segments_rebuilt: AtomicU64,
    /// Failed attempts at a repair.
    pub failures: AtomicU64,
    /// Times the key index was completed or rebuilt.
    pub indexes_repaired: AtomicU64,
    pub(crate) done_bytes: AtomicU64,
    pub(crate) total_bytes: AtomicU64,
}

impl RepairStats {
    /// Bytes repaired and bytes in all of the segments that are damaged now. Both are 0 without damage.
    pub fn progress(&self) -> (u64, u64) {
        (self.done_bytes.load(Ordering::Relaxed), self.total_bytes.load(Ordering::Relaxed))
    }
}
