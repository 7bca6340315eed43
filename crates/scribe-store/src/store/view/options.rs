//! Options of a store, and what its opening reports.

use std::sync::Arc;

use super::index::IndexKind;
use super::reading::cache::CacheSizes;
use crate::store::log::evicted::Elsewhere;
use crate::store::log::lost_end::RestoreRule;
use crate::store::log::options::{LogOptions, RecoveredLog};

/// Options of a store.
#[derive(Debug, Clone, Default)]
pub struct StoreOptions {
    /// Options of the log.
    pub log: LogOptions,
    /// Kind of the key index.
    pub index: IndexKind,
    /// Whether a new key index is compressed, once the format level allows it.
    pub compresses_index: bool,
    /// Sizes of the caches.
    pub caches: CacheSizes,
    /// Free space that merging tables of the key index must leave, bytes.
    pub disk_reserve_bytes: u64,
    /// Where the frames of evicted segments are.
    pub elsewhere: Option<Arc<dyn Elsewhere>>,
    /// When a node with damaged acknowledged frames may resync; `None`: never.
    pub restore: Option<RestoreRule>,
}

/// What the opening of a store found and did.
#[derive(Debug, Default)]
pub struct OpenReport {
    /// Report of the log.
    pub log: RecoveredLog,
    /// Segments whose tree hashes were rebuilt.
    pub tree_segments_rebuilt: usize,
    /// Segments added to the key index, because it was new, behind, or deleted.
    pub index_segments_ingested: usize,
    /// Why the key index was deleted, if it was.
    pub index_deleted: Option<String>,
    /// The damage that keeps the key index incomplete: see [`Store::repair_index`](crate::store::Store::repair_index).
    pub index_incomplete: Option<String>,
}
