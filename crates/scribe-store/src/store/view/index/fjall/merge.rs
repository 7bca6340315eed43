//! Merges tables of the key index, and drops expired idempotency keys on the way.

use std::io;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, RefUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use fjall::compaction::filter::{
    CompactionFilter, CompactionFilterResult, Context, Factory, ItemAccessor, Verdict,
};
use fjall::{AbstractTree as _, Database, Keyspace, LsmError};
use parking_lot::Mutex;
use scribe_proof::index::TreeSize;

use super::options::{IndexOptions, index_error};
use crate::limits;
use crate::store::view::index::{Forgotten, encode_remembered, parse_remembered};
use crate::world::disk::Disk as _;
use crate::world::disk::real::RealDisk;

/// Size of the tables that a merge of all tables writes.
const TABLE_BYTES: u64 = 64_000_000;
/// The database merges new tables from the first count on, and rewrites up to 256 MiB of older ones for it. Up to the second
/// count, and up to so many bytes, versions wait for more tables to share that cost.
const GATHERED_TABLES: Range<usize> = 4..16;
const GATHERED_BYTES_MAX: u64 = 192 << 20;
/// A search reads each new table. After so many searches, the tables wait no longer.
pub(super) const SEARCHES_MAX: u64 = if cfg!(test) { 100 } else { 20_000 };

/// The thread that merges tables after each batch.
pub(crate) struct Merger {
    /// Searches of versions since their new tables were last merged.
    searches: Arc<AtomicU64>,
    wake: Option<mpsc::SyncSender<()>>,
    thread: Option<JoinHandle<()>>,
    /// Set when the thread has ended after an error.
    pub(crate) failed: Arc<AtomicBool>,
}

impl Merger {
    pub(crate) fn start(
        database: &Database,
        [versions, remembered]: [Keyspace; 2],
        directory: &Path,
        options: &IndexOptions,
    ) -> io::Result<Self> {
        let (wake, woken) = mpsc::sync_channel(1);
        let failed = Arc::new(AtomicBool::new(false));
        let searches = Arc::new(AtomicU64::new(0));
        let thread = thread::Builder::new().name("index-merge".into()).spawn({
            let supervisor = database.supervisor.clone();
            let (directory, options) = (directory.to_owned(), options.clone());
            let (failed, searches) = (Arc::clone(&failed), Arc::clone(&searches));
            move || {
                crate::world::background::give_way();
                let merge = |keyspace: &Keyspace| {
                    let unused = supervisor.snapshot_tracker.get_seqno_safe_to_gc();
                    let strategy = keyspace.config.compaction_strategy.clone();
                    // The database can panic on damage.
                    catch_unwind(AssertUnwindSafe(|| keyspace.tree.compact(strategy, unused)))
                        .unwrap_or(Err(LsmError::Unrecoverable))
                        .map_err(|error| index_error(error.into()))
                };
                while woken.recv().is_ok() {
                    let (tables, bytes) = new_tables(&versions);
                    let waits = gathers(tables, bytes, searches.load(Ordering::Relaxed));
                    if !waits && tables >= GATHERED_TABLES.start {
                        searches.store(0, Ordering::Relaxed);
                    }
                    let due = (!waits).then_some(&versions).into_iter().chain([&remembered]);
                    let mut with_room = due.filter(|k| has_room(k, &directory, &options));
                    if let Err(error) = with_room.try_for_each(&merge) {
                        tracing::warn!(%error, "cannot merge tables of the key index");
                        options.notice(&error);
                        failed.store(true, Ordering::Release);
                        return;
                    }
                }
            }
        })?;
        Ok(Self { searches, wake: Some(wake), thread: Some(thread), failed })
    }

    /// Counts a search of versions.
    pub(crate) fn searched(&self) {
        if self.searches.fetch_add(1, Ordering::Relaxed) + 1 == SEARCHES_MAX {
            self.wake();
        }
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

/// The number and the bytes of the tables that no merge has read.
fn new_tables(keyspace: &Keyspace) -> (usize, u64) {
    let version = keyspace.tree.current_version();
    (version.l0().table_count(), version.l0().size())
}

fn gathers(tables: usize, bytes: u64, searches: u64) -> bool {
    GATHERED_TABLES.contains(&tables) && bytes < GATHERED_BYTES_MAX && searches < SEARCHES_MAX
}

/// Whether tables can be merged without using the reserve: new tables are written before the old ones go.
fn has_room(keyspace: &Keyspace, directory: &Path, options: &IndexOptions) -> bool {
    let needed = keyspace.disk_space().min(limits::INDEX_MERGE_BYTES_MAX);
    let free = RealDisk.free_bytes(directory).unwrap_or(0);
    free >= options.disk_reserve_bytes.saturating_add(needed)
}

/// What a merge of idempotency keys leaves out.
#[derive(Debug, Default)]
pub(crate) struct Forget {
    /// Idempotency keys of leaves below this leaf index have expired.
    pub(crate) expired: AtomicU64,
    /// Set while an erasure is carried out.
    pub(crate) erased: Mutex<Option<Arc<Forgotten>>>,
}

/// Merges all tables of a keyspace, and waits until the files of the old ones are gone.
pub(super) fn merge_all(
    keyspace: &Keyspace,
    directory: &Path,
    options: &IndexOptions,
) -> io::Result<()> {
    let (free, needed) = (RealDisk.free_bytes(directory)?, keyspace.disk_space());
    if free < needed.saturating_add(limits::REPAIR_RESERVE_BYTES) {
        let reason =
            format!("new idempotency keys need {needed} bytes, and the disk has {free} free");
        return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
    }
    let tables = keyspace.path().join("tables");
    // No reader of this keyspace has a snapshot, so all older versions may go.
    catch_unwind(AssertUnwindSafe(|| keyspace.tree.major_compact(TABLE_BYTES, u64::MAX)))
        .unwrap_or(Err(LsmError::Unrecoverable))
        .map_err(|error| index_error(error.into()))
        .inspect_err(|error| options.notice(error))?;
    // A reader keeps an old table until its read ends.
    for _ in 0..1_000 {
        let names = RealDisk.list(&tables)?;
        let version = keyspace.tree.current_version();
        if names
            .iter()
            .all(|name| version.iter_tables().any(|table| table.id().to_string() == *name))
        {
            return RealDisk.sync_dir(&tables);
        }
        drop(version);
        thread::sleep(Duration::from_millis(10));
    }
    Err(io::Error::other(format!(
        "`{}` keeps an old table; a restart removes it",
        tables.display()
    )))
}

impl RefUnwindSafe for Forget {}

impl Factory for Forget {
    fn name(&self) -> &str {
        "forget idempotency keys"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        let expired = TreeSize::new(self.expired.load(Ordering::Relaxed));
        Box::new(ForgetBelow(expired, self.erased.lock().clone()))
    }
}

struct ForgetBelow(TreeSize, Option<Arc<Forgotten>>);

impl CompactionFilter for ForgetBelow {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> CompactionFilterResult {
        let value = item.value()?;
        let Some(write) = parse_remembered(&value) else { return Ok(Verdict::Keep) };
        Ok(match self.1.as_ref().map_or(Some(write), |forgotten| forgotten.leaves(write)) {
            // Without a tombstone, which would have the key's hash.
            None => Verdict::Destroy,
            Some(_) if self.0.contains(write.first) => Verdict::Remove,
            Some(left) if left != write => Verdict::ReplaceValue(encode_remembered(&left).into()),
            Some(_) => Verdict::Keep,
        })
    }
}
