//! Merges tables of the key index, and drops expired idempotency keys on the way.

use std::io;
use std::panic::{AssertUnwindSafe, RefUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};

use fjall::compaction::filter::{
    CompactionFilter, CompactionFilterResult, Context, Factory, ItemAccessor, Verdict,
};
use fjall::{AbstractTree as _, Database, Keyspace, LsmError};
use scribe_proof::index::TreeSize;

use super::options::{IndexOptions, index_error};
use crate::limits;
use crate::store::view::index::parse_remembered;
use crate::world::disk::Disk as _;
use crate::world::disk::real::RealDisk;

/// The thread that merges tables after each batch.
pub(crate) struct Merger {
    wake: Option<mpsc::SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
    /// Set when the thread has ended after an error.
    pub(crate) failed: Arc<AtomicBool>,
}

impl Merger {
    pub(crate) fn start(
        database: &Database,
        keyspaces: [Keyspace; 2],
        directory: &Path,
        options: &IndexOptions,
    ) -> io::Result<Self> {
        let (wake, woken) = mpsc::sync_channel(1);
        let failed = Arc::new(AtomicBool::new(false));
        let thread = thread::Builder::new().name("index-merge".into()).spawn({
            let supervisor = database.supervisor.clone();
            let (directory, options) = (directory.to_owned(), options.clone());
            let failed = Arc::clone(&failed);
            move || {
                let merge = |keyspace: &Keyspace| {
                    let unused = supervisor.snapshot_tracker.get_seqno_safe_to_gc();
                    let strategy = keyspace.config.compaction_strategy.clone();
                    // The database can panic on damage.
                    catch_unwind(AssertUnwindSafe(|| keyspace.tree.compact(strategy, unused)))
                        .unwrap_or(Err(LsmError::Unrecoverable))
                        .map_err(|error| index_error(error.into()))
                };
                while woken.recv().is_ok() {
                    let mut with_room =
                        keyspaces.iter().filter(|k| has_room(k, &directory, &options));
                    if let Err(error) = with_room.try_for_each(&merge) {
                        tracing::warn!(%error, "cannot merge tables of the key index");
                        options.notice(&error);
                        failed.store(true, Ordering::Release);
                        return;
                    }
                }
            }
        })?;
        Ok(Self { wake: Some(wake), thread: Some(thread), failed })
    }

    pub(crate) fn wake(&self) {
        // An error says that the thread is awake, or has ended.
        let _ = self.wake.as_ref().map(|wake| wake.try_send(()));
    }
}

impl Drop for Merger {
    fn drop(&mut self) {
        drop(self.wake.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Whether tables can be merged without using the reserve: new tables are written before the old ones go.
fn has_room(keyspace: &Keyspace, directory: &Path, options: &IndexOptions) -> bool {
    let needed = keyspace.disk_space().min(limits::INDEX_MERGE_BYTES_MAX);
    let free = RealDisk.free_bytes(directory).unwrap_or(0);
    free >= options.disk_reserve_bytes.saturating_add(needed)
}

pub(crate) struct Forget {
    pub(crate) expired: Arc<AtomicU64>,
}

impl RefUnwindSafe for Forget {}

impl Factory for Forget {
    fn name(&self) -> &str {
        "forget idempotency keys"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        let expired = TreeSize::new(self.expired.load(Ordering::Relaxed));
        Box::new(ForgetBelow(expired))
    }
}

struct ForgetBelow(TreeSize);

impl CompactionFilter for ForgetBelow {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> CompactionFilterResult {
        let value = item.value()?;
        Ok(match parse_remembered(&value) {
            Some(remembered) if self.0.contains(remembered.first) => Verdict::Remove,
            _ => Verdict::Keep,
        })
    }
}
