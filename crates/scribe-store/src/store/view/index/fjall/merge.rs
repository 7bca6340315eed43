//! Merges tables of the key index, and drops expired idempotency keys on the way.

use std::io;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, RefUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use fjall::compaction::filter::{
    CompactionFilter, CompactionFilterResult, Context, Factory, ItemAccessor, Verdict,
};
use fjall::{AbstractTree as _, Keyspace, LsmError};
use parking_lot::Mutex;
use scribe_proof::index::TreeSize;

use super::options::{IndexOptions, index_error};
use crate::limits;
use crate::store::view::index::{Forgotten, encode_remembered, parse_remembered};
use crate::world::disk::Disk as _;
use crate::world::disk::real::RealDisk;

/// Size of the tables that a merge of all tables writes.
const TABLE_BYTES: u64 = 64_000_000;
/// The database's targets: bytes of the first level, and the factor from one level to the next.
const FIRST_LEVEL_BYTES: u64 = 256 << 20;
const LEVEL_FACTOR: u64 = 10;
/// From the first count on, the database would merge new tables, and rewrite the first level for it. Up to the second
/// count, and up to so many bytes, new tables of versions wait for others to share that cost.
const GATHERED_TABLES: Range<usize> = 4..16;
const GATHERED_BYTES_MAX: u64 = 192 << 20;
/// Up to so many new tables also wait while their merge would rewrite so many times their bytes. Small segments would
/// otherwise cost more and more as the ledger grows.
const SMALL_TABLES_MAX: usize = 64;
const REWRITE_FACTOR_MAX: u64 = 32;
/// A search reads each new table. After so many searches, the tables wait no longer.
pub(super) const SEARCHES_MAX: u64 = if cfg!(test) { 100 } else { 20_000 };
/// Most new tables that overlap. The database stores their number in one byte, so with 256 it could not open again.
const NEW_TABLES_MAX: usize = 192;
/// How long a batch waits for a merge of so many.
const MERGE_WAIT: Duration = Duration::from_secs(600);

/// The thread that merges tables. A batch wakes it, and so do many searches.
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
        [versions, remembered]: [Keyspace; 2],
        directory: &Path,
        options: &IndexOptions,
    ) -> io::Result<Self> {
        let (wake, woken) = mpsc::sync_channel(1);
        let failed = Arc::new(AtomicBool::new(false));
        let searches = Arc::new(AtomicU64::new(0));
        let thread = thread::Builder::new().name("index-merge".into()).spawn({
            let (directory, options) = (directory.to_owned(), options.clone());
            let (failed, searches) = (Arc::clone(&failed), Arc::clone(&searches));
            move || {
                crate::world::background::give_way();
                // A full keyspace may use the reserve: the alternative is a new index.
                let fits =
                    |keyspace| is_full(keyspace) || has_space(keyspace, &directory, &options);
                let step = || -> io::Result<bool> {
                    let changed = fits(&versions) && merge_versions(&versions, &searches)?;
                    Ok((fits(&remembered) && merge_remembered(&remembered)?) || changed)
                };
                let mut goes_on = woken.recv().is_ok();
                while goes_on {
                    goes_on = match step() {
                        Ok(true) => woken.try_recv() != Err(mpsc::TryRecvError::Disconnected),
                        Ok(false) => woken.recv().is_ok(),
                        Err(error) => {
                            tracing::warn!(%error, "cannot merge tables of the key index");
                            options.notice(&error);
                            failed.store(true, Ordering::Release);
                            false
                        }
                    };
                }
            }
        })?;
        Ok(Self { searches, wake: Some(wake), thread: Some(thread), failed })
    }

    /// Counts a search of versions.
    pub(crate) fn searched(&self) {
        if (self.searches.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(SEARCHES_MAX) {
            self.wake();
        }
    }

    /// Blocks until the keyspace can take one more table. Merges fall behind on a busy processor and on a full disk.
    pub(crate) fn wait_for_space(&self, keyspace: &Keyspace) -> io::Result<()> {
        let began = Instant::now();
        while is_full(keyspace) {
            if self.failed.load(Ordering::Acquire) || began.elapsed() > MERGE_WAIT {
                let reason = format!("key index: its {NEW_TABLES_MAX} new tables were not merged");
                return Err(io::Error::other(reason));
            }
            self.wake();
            thread::sleep(Duration::from_millis(5));
        }
        Ok(())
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

/// Runs a merge. The database can panic on damage.
fn guarded(merge: impl FnOnce() -> Result<(), LsmError>) -> io::Result<()> {
    catch_unwind(AssertUnwindSafe(merge))
        .unwrap_or(Err(LsmError::Unrecoverable))
        .map_err(|error| index_error(error.into()))
}

/// Does the merge that the database finds most urgent. Returns whether the tables have changed.
fn merge_some(keyspace: &Keyspace) -> io::Result<bool> {
    let before = keyspace.tree.current_version().id();
    let strategy = keyspace.config.compaction_strategy.clone();
    // No reader has a snapshot, so replaced tables may go at once.
    guarded(|| keyspace.tree.compact(strategy, u64::MAX))?;
    Ok(keyspace.tree.current_version().id() != before)
}

/// As [`merge_some`], unless the new tables wait for others.
fn merge_versions(versions: &Keyspace, searches: &AtomicU64) -> io::Result<bool> {
    // Held to the end. Else the database would remove the replaced files under the lock that each search takes.
    let _before = versions.tree.current_version();
    let (new_tables, level_bytes) = sizes_of(versions);
    if gathers(new_tables, &level_bytes, searches.load(Ordering::Relaxed)) {
        return Ok(false);
    }
    let changed = merge_some(versions)?;
    if versions.tree.current_version().l0().table_count() < new_tables {
        searches.store(0, Ordering::Relaxed);
    }
    Ok(changed)
}

/// As [`merge_some`], unless the new tables are small. Filters answer most searches of them.
fn merge_remembered(remembered: &Keyspace) -> io::Result<bool> {
    let (new_tables, level_bytes) = sizes_of(remembered);
    let waits = are_small(new_tables, &level_bytes) && gathers(new_tables, &level_bytes, 0);
    Ok(!waits && merge_some(remembered)?)
}

/// The number of new tables, and the bytes of each level.
fn sizes_of(keyspace: &Keyspace) -> (usize, Vec<u64>) {
    let version = keyspace.tree.current_version();
    (version.l0().table_count(), version.iter_levels().map(|level| level.size()).collect())
}

/// Whether the new tables are too small for a rewrite of the first level that has tables.
fn are_small(new_tables: usize, level_bytes: &[u64]) -> bool {
    let [new_bytes, older @ ..] = level_bytes else { return false };
    let rewritten = older.iter().find(|bytes| **bytes > 0);
    (GATHERED_TABLES.start..SMALL_TABLES_MAX).contains(&new_tables)
        && rewritten.is_some_and(|bytes| bytes / REWRITE_FACTOR_MAX > *new_bytes)
}

/// Whether merges wait for more new tables. Never while a level is too large: its merges would grow beyond their space.
fn gathers(new_tables: usize, level_bytes: &[u64], searches: u64) -> bool {
    // The last level has no target, and the database leaves the first ones empty until it needs them.
    let [new_bytes, between @ .., _] = level_bytes else { return false };
    let targets =
        std::iter::successors(Some(FIRST_LEVEL_BYTES), |bytes| bytes.checked_mul(LEVEL_FACTOR));
    (GATHERED_TABLES.contains(&new_tables) || are_small(new_tables, level_bytes))
        && *new_bytes < GATHERED_BYTES_MAX
        && searches < SEARCHES_MAX
        && between
            .iter()
            .skip_while(|bytes| **bytes == 0)
            .zip(targets)
            .all(|(bytes, target)| *bytes <= target)
}

fn is_full(keyspace: &Keyspace) -> bool {
    keyspace.tree.l0_run_count() >= NEW_TABLES_MAX
}

/// Whether tables can be merged without using the reserve: new tables are written before the old ones go.
fn has_space(keyspace: &Keyspace, directory: &Path, options: &IndexOptions) -> bool {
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
    guarded(|| keyspace.tree.major_compact(TABLE_BYTES, u64::MAX))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_merge_waits_while_a_level_is_too_large() {
        let waits = |mib: [u64; 5]| gathers(8, &mib.map(|mib| mib << 20), 0);
        assert!(waits([191, 0, 256, 2_560, 99_999]));
        assert!(!waits([192, 0, 256, 2_560, 99_999]));
        assert!(!waits([191, 0, 257, 2_560, 99_999]));
        assert!(!waits([191, 0, 256, 2_561, 99_999]));
    }

    #[test]
    fn small_tables_wait_longer_before_a_large_level() {
        let waits = |count, mib: [u64; 3]| gathers(count, &mib.map(|mib| mib << 20), 0);
        assert!(waits(63, [1, 0, 33]));
        assert!(!waits(64, [1, 0, 33]));
        assert!(!waits(16, [1, 0, 32]));
        assert!(!waits(16, [1, 32, 9_999]));
    }
}
