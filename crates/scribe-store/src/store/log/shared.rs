//! The state that the handles to the log, its writer and its allocator share.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use quick_cache::sync::Cache;

use super::evicted::Evicted;
use super::files::manifest::ManifestFile;
use super::local_files::LocalFiles;
use super::next_segment::NextSegment;
use super::open_files::OpenFiles;
use super::options::{LogIdentity, LogOptions, LogStats};
use super::queue::Queue;
use super::state::{Cut, LogState};
use crate::compress::file::Blocks;
use crate::store::damage::Suspects;
use crate::store::lock::DirLock;
use crate::store::segment::format::SparseEntry;
use crate::store::segment::frame::LogId;
use crate::world::disk::Disk;
use crate::world::worker::Condition;

/// **Order of locks**: `order`, `manifest`, `state`, then `files`, `queue`, `evicted` or `local`. Only the first two are held
/// over I/O.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) log_dir: PathBuf,
    pub(crate) identity: LogIdentity,
    pub(crate) options: LogOptions,
    /// Held while a write gets its place in the queue.
    pub(crate) order: Mutex<Order>,
    pub(crate) state: Mutex<LogState>,
    pub(crate) flushed_changed: Condition,
    pub(crate) queue: Queue,
    pub(crate) files: Mutex<OpenFiles>,
    pub(crate) evicted: Mutex<Evicted>,
    pub(crate) local: Mutex<LocalFiles>,
    /// Of the evicted segments that were read last, by their numbers.
    pub(crate) sparse_tables: Cache<u32, Arc<[SparseEntry]>>,
    pub(crate) blocks: Arc<Blocks>,
    pub(crate) suspects: Suspects,
    /// Sealing and installing use it, one at a time.
    pub(crate) manifest: Mutex<ManifestFile>,
    pub(crate) next: Option<NextSegment>,
    pub(crate) counters: Counters,
    pub(crate) lock: Mutex<Option<DirLock>>,
}

#[derive(Debug)]
pub(crate) struct Order {
    /// Term of the last vote enqueued.
    pub(crate) vote_term: u64,
    /// End of the fetched segments that wait to be installed; `None` until all are checked.
    pub(crate) staged: Option<LogId>,
    /// Cuts made in memory that the writer has not got yet: see [`Log::truncate_after`].
    pub(crate) deferred: Vec<Cut>,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) bytes_written: AtomicU64,
    pub(crate) frames_written: AtomicU64,
    syncs: AtomicU64,
    sync_us_total: AtomicU64,
    sync_us_buckets: [AtomicU64; 32],
}

impl Counters {
    pub(crate) fn synced(&self, us: u64) {
        self.syncs.fetch_add(1, Ordering::Relaxed);
        self.sync_us_total.fetch_add(us, Ordering::Relaxed);
        let bucket = (u64::BITS - us.leading_zeros()).min(31) as usize;
        self.sync_us_buckets[bucket].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn read(&self) -> LogStats {
        LogStats {
            bytes_written: self.bytes_written.load(Ordering::Relaxed),
            frames_written: self.frames_written.load(Ordering::Relaxed),
            syncs: self.syncs.load(Ordering::Relaxed),
            sync_us_total: self.sync_us_total.load(Ordering::Relaxed),
            sync_us_buckets: std::array::from_fn(|i| {
                self.sync_us_buckets[i].load(Ordering::Relaxed)
            }),
        }
    }
}
