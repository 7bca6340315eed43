//! Erasures, from the order to the last rewritten file. `retain.rs` orders those of retention.
//!
//! 1. An order specifies keys, entries or searches. `forget/` runs the searches, `matching.rs` selects versions from the
//!    results, and `plan.rs` builds the *erase entries*, which `ordering.rs` writes. The leader validates each against
//!    permissions, legal holds and the guard. The node then deletes the keys whose current values were erased.
//! 2. Each node that applies the entry *masks* the values, so that the store no longer returns them. The erasure is now in
//!    effect.
//! 3. Only sealed segments are rewritten, so the leader proposes a *roll*, which seals the segment that contains the entry.
//! 4. Each node runs a *pass* (`erase.rs`) that copies segments through the erasure filter (`ledger/filter.rs`), verifies each
//!    copy, and renames it over the original. It then rewrites field indexes and idempotency keys, and removes the segments'
//!    summaries. The leader does the same for the archive. Old and new files are both valid, so a pass resumes after a crash.
//! 5. When the pass has finished on every member and in the archive, the leader appends a *done entry* (`finish.rs`).
//! 6. Since format level 6, a *sweep* one day later removes the idempotency keys that were kept for retries (decision 38).
//!
//! Repairs and uploads also apply the erasure filter, so an old copy cannot bring an erased value back (decision 34).

mod borders;
pub(super) mod erase;
pub(super) mod finish;
pub mod forget;
mod held_record;
mod matching;
mod names;
pub mod order;
mod ordering;
mod owners;
pub mod pause;
mod pieces;
mod plan;
pub(super) mod progress;
pub(super) mod retain;
mod rolls;
mod runs;
mod strictness;
mod survey;
mod tombstones;
mod transaction;
mod value_set;
mod view;

#[cfg(feature = "fuzzing")]
pub use self::held_record::fuzz_held_record;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use crate::archive::note_text::ErasedNote;
use parking_lot::Mutex;
use scribe_proof::erasure::InArchive;
use scribe_proof::index::TreeSize;
use tokio::time::Instant;

use self::held_record::RecordWatch;
use super::archiving::Archiving;
use super::base::Base;
use super::compression::Compression;
use super::members::Members;
use super::proving::Proofs;
use super::reading::Reading;
use super::writing::Writing;

/// Orders erasures, and carries them out.
#[derive(Debug, Clone)]
pub struct Erasing {
    base: Arc<Base>,
    members: Members,
    reading: Reading,
    writing: Writing,
    archiving: Archiving,
    proofs: Proofs,
    compression: Compression,
    state: Arc<State>,
}

#[derive(Debug, Default)]
struct State {
    stats: ErasureStats,
    /// Only while this node leads.
    archive: Mutex<Option<ArchiveState>>,
    in_files: Mutex<Finished>,
    in_archive: Mutex<Finished>,
    retention_problem: Mutex<Option<String>>,
    /// Held while a rule of retention runs on this node.
    retaining: tokio::sync::Mutex<()>,
    /// Held while this node searches for a plan, which bounds their memory.
    searching: tokio::sync::Mutex<()>,
    /// Held while this node writes an order, so that its retry finds all entries.
    ordering: tokio::sync::Mutex<()>,
    /// A cache of the orders' records of held values, by key.
    record_watches: Arc<tokio::sync::Mutex<BTreeMap<Vec<u8>, RecordWatch>>>,
    /// This node has changed such a record.
    record_written: tokio::sync::Notify,
}

impl Erasing {
    pub(crate) fn new(
        base: Arc<Base>,
        members: Members,
        reading: Reading,
        writing: Writing,
        archiving: Archiving,
        proofs: Proofs,
        compression: Compression,
    ) -> Self {
        Self {
            base,
            members,
            reading,
            writing,
            archiving,
            proofs,
            compression,
            state: Arc::default(),
        }
    }
}

/// What the leader of a term knows about erasures in the archive.
#[derive(Debug, Clone, Copy)]
struct ArchiveState {
    term: u64,
    note: ErasedNote,
    /// What the archive has. It is older if the leader may not overwrite it.
    stored: ErasedNote,
    read_at: Instant,
}

/// The segments that a pass has finished, so that its next attempt does not read them again.
#[derive(Debug, Default)]
struct Finished {
    /// The tree sizes between which its erasures are.
    erasures: (TreeSize, TreeSize),
    segments: BTreeMap<u32, InArchive>,
    /// How many segments the running attempt still has to read.
    left: usize,
    /// When the pass ended, if `erase_interval` counts from then.
    ended: Option<Instant>,
}

/// Counters since the start, and a gauge.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ErasureStats {
    /// Bytes of the segment files that this node has replaced.
    pub rewritten_bytes: AtomicU64,
    /// Bytes of the archive's objects that it has replaced.
    pub archive_rewritten_bytes: AtomicU64,
    /// The orders that were open at the last count.
    pub open_orders: AtomicU64,
}
