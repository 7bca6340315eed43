//! The ledger's leaves sorted by key, in a few runs: see [`scribe_proof::order`].
//!
//! Nothing is sorted before a caller asks for a state. Then the runs are made from those of the state before and the
//! leaves since: merged, not sorted again. Small runs stay in memory, large ones are files in `order/`. All of them are
//! derived: a missing or damaged file is made again.
//!
//! From the first state on, the node keeps up with the ledger, and merges large runs before they are due (`ahead`).
//! An erasure changes records of a field index (`erase`). Finished runs are compressed later (`compression`).

mod ahead;
pub(crate) mod compression;
mod erase;
mod file;
mod matches;
mod memory;
pub(crate) mod record;
mod run;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};
use scribe_proof::hash::Hash;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::Leaf;
use scribe_proof::order::{Record, State, runs};

pub use self::ahead::Merge;
use self::ahead::{Ahead, Coming, coming};
pub use self::erase::{Erasing, Superseded};
use self::file::{FileRun, Purpose, RunWriter};
use self::memory::MemoryWriter;
use self::record::Encoded;
pub use self::run::Run;
use self::run::{Scan, name, parse_name};
use crate::limits;
use crate::world::disk::Disk;

/// Leaves asked for at once, and records merged between two looks whether to go on.
const PAGE_LEAVES: u64 = 4_096;

/// Takes a leaf. The leaf is only lent: its bytes lie in a buffer with values, which may be large.
pub type TakeLeaf<'a> = &'a mut dyn FnMut(LeafIndex, &[u8]) -> io::Result<()>;

type Runs = Vec<Arc<Run>>;

/// Where leaves come from.
pub trait Leaves {
    /// Passes the leaves with these indexes to `take`, in order.
    ///
    /// # Errors
    /// They cannot be read, `take` fails, or the node is stopping.
    fn scan_leaves(&self, leaves: Range<u64>, take: TakeLeaf<'_>) -> io::Result<()>;

    /// Lets a long merge end early.
    ///
    /// # Errors
    /// The node is stopping.
    fn go_on(&self) -> io::Result<()> {
        Ok(())
    }

    /// Appends the records of the first of these leaves, at most one for each. Returns the index after the last leaf read.
    /// A [field index](super::fields) has other records than these.
    ///
    /// # Errors
    /// As [`Leaves::scan_leaves`].
    fn scan_records(&self, leaves: Range<u64>, out: &mut Vec<u8>) -> io::Result<u64> {
        let end = leaves.end.min(leaves.start + PAGE_LEAVES);
        self.scan_leaves(leaves.start..end, &mut |index, leaf| {
            let leaf = Leaf::parse(leaf).map_err(io::Error::other)?;
            Record::of_leaf(&leaf, index).encode_into(out);
            Ok(())
        })?;
        Ok(end)
    }

    /// If the records of these leaves must come from the archive: how many bytes they have at least. Else 0. Asks no archive.
    fn evicted_record_bytes(&self, _leaves: Range<u64>) -> u64 {
        0
    }

    /// `None` if no erasure changes its records.
    fn erasing(&self) -> Option<&dyn Erasing> {
        None
    }
}

/// The runs of a state, oldest first.
#[derive(Debug, Clone)]
pub struct Sorted {
    /// What the state entry says.
    pub state: State,
    /// Its runs.
    pub runs: Vec<Arc<Run>>,
}

/// Makes states. One at a time: callers wait for each other, but not for a merge of a run that they do not need.
#[derive(Debug)]
pub struct Sorter {
    disk: Arc<dyn Disk>,
    location: RunLocation,
    /// Most leaves of a part.
    sorted_at_once: u64,
    /// Bytes of records in the largest run that stays in memory.
    in_memory_bytes: u64,
    /// Leaves of the smallest run that is kept over a restart.
    durable_min: u64,
    /// Records of the smallest run that is merged ahead.
    ahead_min: u64,
    /// Bytes of the disk that its files must leave free.
    reserve_bytes: u64,
    kept: Mutex<Kept>,
    /// Changed only while `kept` is locked, and never locked for long.
    ahead: Mutex<Vec<Arc<Ahead>>>,
    /// The state that a caller got last, while its runs are kept. Locked as `ahead`.
    last_asked: Mutex<Option<Sorted>>,
    /// The run whose compressed copy is being written. Locked as `ahead`.
    compression: Mutex<Option<Arc<Run>>>,
    /// Where the newest runs end.
    sorted_size: AtomicU64,
    /// See [`Sorter::kept_from`].
    kept_from: AtomicU64,
    /// A state of fewer leaves is [`Superseded`]: runs may reflect erase entries up to here.
    computable_from: AtomicU64,
    /// Shared by the merges that run while `kept` is not locked.
    merging: RwLock<()>,
    /// Whether a caller has ever asked for a state. Until then, writers pay nothing.
    is_used: AtomicBool,
}

/// Where the runs of one sorter are: the files of a directory whose names begin with a prefix.
#[derive(Debug)]
struct RunLocation {
    directory: PathBuf,
    prefix: String,
}

impl RunLocation {
    fn path(&self, name: &str) -> PathBuf {
        self.directory.join([&self.prefix, name].concat())
    }

    /// The names without the prefix.
    fn list(&self, disk: &dyn Disk) -> io::Result<Vec<String>> {
        Ok(disk
            .list(&self.directory)?
            .iter()
            .filter_map(|name| name.strip_prefix(&self.prefix))
            .map(str::to_owned)
            .collect())
    }
}

#[derive(Debug, Default)]
struct Kept {
    /// The newest runs, which adjoin from leaf 0 on.
    newest: Vec<Arc<Run>>,
    /// The runs of an earlier state that callers may still ask for.
    earlier: Vec<Arc<Run>>,
    /// Places for coming runs so far.
    aheads: u64,
    /// No run has an earlier edition.
    edition: u64,
}

impl Kept {
    fn all(&self) -> Vec<Arc<Run>> {
        [&self.newest[..], &self.earlier].concat()
    }
}

fn end_of(runs: &[Arc<Run>]) -> u64 {
    runs.last().map_or(0, |run| run.leaves.end)
}

impl Sorter {
    /// Takes the runs in a data directory, if they can be read.
    pub fn open(disk: Arc<dyn Disk>, data_dir: &Path) -> Sorter {
        Sorter::open_in(
            disk,
            RunLocation { directory: data_dir.join("order"), prefix: String::new() },
        )
    }

    /// Another sorter, on the same disk. It owns the files of `directory` whose names begin with `prefix`.
    pub(super) fn beside(&self, directory: PathBuf, prefix: String, reserve_bytes: u64) -> Sorter {
        Sorter {
            reserve_bytes,
            ..Sorter::open_in(Arc::clone(&self.disk), RunLocation { directory, prefix })
        }
    }

    fn open_in(disk: Arc<dyn Disk>, location: RunLocation) -> Sorter {
        let (newest, others) = find_runs(&disk, &location).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the sorted runs; they are made again when needed");
            Default::default()
        });
        // They differ after a crash during an erasure.
        let editions = newest.iter().map(|run| run.edition());
        let (edition, latest) = (editions.clone().min().unwrap_or(0), editions.max().unwrap_or(0));
        let ahead = others.into_iter().filter(|run| (run.edition(), latest) == (edition, edition));
        let ahead = ahead.map(|run| Ahead::new(run.leaves.clone(), edition, 0, Some(run)));
        Sorter {
            is_used: AtomicBool::new(!newest.is_empty()),
            kept_from: AtomicU64::new(0),
            computable_from: AtomicU64::new(latest),
            merging: RwLock::default(),
            disk,
            location,
            sorted_at_once: limits::SORTED_AT_ONCE,
            in_memory_bytes: limits::RUN_IN_MEMORY_BYTES,
            durable_min: limits::RUN_DURABLE_MIN,
            ahead_min: limits::RUN_AHEAD_MIN,
            reserve_bytes: 0,
            sorted_size: AtomicU64::new(end_of(&newest)),
            kept: Mutex::new(Kept { newest, edition, ..Kept::default() }),
            ahead: Mutex::new(ahead.collect()),
            last_asked: Mutex::default(),
            compression: Mutex::default(),
        }
    }

    /// The state of the first `covered` leaves, which are at least one. Takes as long as it takes to merge what changed:
    /// never call it from an async task.
    ///
    /// # Errors
    /// Leaves cannot be read, a run cannot be written, or the state is [`Superseded`].
    pub fn at(&self, covered: TreeSize, source: &dyn Leaves) -> io::Result<Sorted> {
        self.is_used.store(true, Ordering::Relaxed);
        self.advance(&mut self.kept.lock(), covered, source, false)
    }

    /// The state of the first `covered` leaves, if a caller has just made it. Does not block.
    pub fn kept_at(&self, covered: TreeSize) -> Option<Sorted> {
        self.last_asked.lock().clone().filter(|sorted| sorted.state.covered == covered)
    }

    /// As [`Sorter::kept_at`], for a state of at least `size` leaves.
    pub fn kept_covering(&self, size: TreeSize) -> Option<Sorted> {
        self.last_asked.lock().clone().filter(|sorted| sorted.state.covered >= size)
    }

    /// Where the newest runs end. Does not block.
    pub fn sorted_size(&self) -> TreeSize {
        TreeSize::new(self.sorted_size.load(Ordering::Relaxed))
    }

    /// Whether [`Sorter::catch_up`] has work in a ledger of this size. Does not block.
    pub fn is_behind(&self, size: TreeSize) -> bool {
        let whole = size.get() / self.ahead_min * self.ahead_min;
        let lacks = |run: &Coming| self.ahead_of(&run.leaves).is_none();
        self.is_used.load(Ordering::Relaxed)
            && (self.sorted_size.load(Ordering::Relaxed) < whole
                || coming(size.get(), self.ahead_min).iter().any(lacks))
    }

    /// The large runs of a state that covers fewer leaves are gone, or it is [`Superseded`]. Does not block.
    pub fn kept_from(&self) -> TreeSize {
        let computable = self.computable_from.load(Ordering::Relaxed);
        TreeSize::new(self.kept_from.load(Ordering::Relaxed).max(computable))
    }

    /// Whether the ledger has grown so fast that a state may have to wait for a large merge. Does not block.
    pub fn is_outrun(&self, size: TreeSize) -> bool {
        coming(size.get(), self.ahead_min).iter().any(|run| {
            let merged = self.ahead_of(&run.leaves).map_or(0, |ahead| ahead.merged());
            size.get() > run.size_allowed(merged)
        })
    }

    /// Sorts the first `size` leaves, so that the next state has little to do. Returns the merges of the coming runs:
    /// give each to [`Sorter::merge_ahead`] on a thread of its own, because a short one may be due before a long one.
    ///
    /// # Errors
    /// As [`Sorter::at`].
    pub fn catch_up(&self, size: TreeSize, source: &dyn Leaves) -> io::Result<Vec<Merge>> {
        let mut kept = self.kept.lock();
        let size = size.max(TreeSize::new(end_of(&kept.newest)));
        let from = self.advance(&mut kept, size, source, true)?.runs;
        let mut merges = Vec::new();
        for Coming { leaves, .. } in coming(size.get(), self.ahead_min) {
            if self.ahead_of(&leaves).is_none() {
                kept.aheads += 1;
                let ahead = Ahead::new(leaves, kept.edition, kept.aheads, None);
                self.ahead.lock().push(Arc::clone(&ahead));
                merges.push(Merge { ahead, from: from.clone() });
            }
        }
        Ok(merges)
    }

    /// Merges a coming run. After an error, the state that needs the run merges it.
    ///
    /// # Errors
    /// A run cannot be read or written. Kind `Interrupted` if the run is not needed any more.
    pub fn merge_ahead(&self, merge: &Merge, source: &dyn Leaves) -> io::Result<()> {
        let _merging = self.merging.read();
        self.run_of(&merge.ahead, &merge.from, source).map(drop)
    }

    fn run_of(
        &self,
        ahead: &Ahead,
        from: &[Arc<Run>],
        source: &dyn Leaves,
    ) -> io::Result<Arc<Run>> {
        ahead.run_or(|| {
            let reached = |merged| ahead.reached(merged).and_then(|()| source.go_on());
            let (leaves, name) = (ahead.leaves.clone(), &ahead.temporary);
            self.merge(leaves, from, Purpose::DurableState, name, &reached).inspect_err(|_| {
                // The disk may be full, and the log needs it.
                let _ = self.disk.remove(&self.location.path(name));
            })
        })
    }

    fn ahead_of(&self, leaves: &Range<u64>) -> Option<Arc<Ahead>> {
        self.ahead.lock().iter().find(|ahead| ahead.leaves == *leaves).cloned()
    }

    /// Makes the runs of a state, and keeps those that later states need. No client waits for a state that is `unasked`.
    fn advance(
        &self,
        kept: &mut Kept,
        covered: TreeSize,
        source: &dyn Leaves,
        unasked: bool,
    ) -> io::Result<Sorted> {
        let _open = self.hold_open(kept);
        let made = match self.make(kept, covered, source) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(%error, "a sorted run is damaged; all of them are made again");
                self.clear(kept);
                self.make(kept, covered, source)
            }
            made => made,
        };
        if let Ok(sorted @ Sorted { runs, .. }) = &made {
            // Not longer: a state that no client asks for again would keep the files of its runs.
            *self.last_asked.lock() = (!unasked).then(|| sorted.clone());
            if covered.get() < end_of(&kept.newest) {
                kept.earlier.clone_from(runs);
            } else {
                let is_newer = covered.get() > end_of(&kept.newest);
                let before = std::mem::replace(&mut kept.newest, runs.clone());
                if is_newer {
                    // A caller may have chosen its size just before an unasked state overtook it.
                    let is_near = covered.get() - end_of(&before) < 2 * self.ahead_min;
                    if unasked {
                        let from = if is_near { end_of(&before) } else { covered.get() };
                        self.kept_from.store(from, Ordering::Relaxed);
                    }
                    kept.earlier = if unasked && is_near { before } else { Vec::new() };
                }
                self.sorted_size.store(covered.get(), Ordering::Relaxed);
                self.keep_ahead(&coming(covered.get(), self.ahead_min));
            }
        }
        // Also after an error: the disk may be full, and the log needs it.
        self.remove_all_but(&kept.all());
        made
    }

    /// [`io::ErrorKind::InvalidData`] means that a run cannot be read.
    fn make(&self, kept: &mut Kept, covered: TreeSize, source: &dyn Leaves) -> io::Result<Sorted> {
        self.expect_computable(covered, source)?;
        self.renew(kept, covered, source)?;
        let go_on = |_| source.go_on();
        let mut have = kept.newest.clone();
        if covered.get() > end_of(&have) + self.sorted_at_once {
            // To find out later would cost hours of reading, and its price.
            self.expect_space_for_sort(source.evicted_record_bytes(end_of(&have)..covered.get()))?;
        }
        while end_of(&have) < covered.get() {
            have.push(Arc::new(self.sort(end_of(&have)..covered.get(), kept.edition, source)?));
            if have.len() > limits::RUNS_MERGED_MAX {
                // The shortest neighbours: a long part is not written again and again.
                let count = limits::RUNS_MERGED_MAX / 2;
                let span =
                    |first: usize| have[first].leaves.start..have[first + count - 1].leaves.end;
                let shortest = (0..=have.len() - count).min_by_key(|first| span(*first).count());
                let first = shortest.unwrap_or_default();
                let merged = self.merge(span(first), &have, Purpose::Part, NEW_NAME, &go_on)?;
                let _open: Runs = have.splice(first..first + count, [Arc::new(merged)]).collect();
                self.remove_all_but(&[kept.all(), have.clone()].concat());
            }
        }
        if let Err(superseded) = self.expect_computable(covered, source) {
            // The next state takes the parts. Else each erasure would begin a long build again.
            self.sorted_size.store(end_of(&have), Ordering::Relaxed);
            kept.newest = have;
            return Err(superseded);
        }
        let mut made: Vec<Arc<Run>> = Vec::new();
        for leaves in runs(covered) {
            let mut known = kept.newest.iter().chain(&kept.earlier).chain(&have);
            let is_large = leaves.end - leaves.start >= self.durable_min;
            let found = known.find(|run| {
                run.leaves == leaves && run.root.is_some() && (run.is_file() || !is_large)
            });
            let purpose = if is_large { Purpose::DurableState } else { Purpose::State };
            made.push(match (found, self.ahead_of(&leaves)) {
                (Some(run), _) => Arc::clone(run),
                (None, Some(ahead)) => self.run_of(&ahead, &have, source)?,
                (None, None) => Arc::new(self.merge(leaves, &have, purpose, NEW_NAME, &go_on)?),
            });
        }
        let state = State { covered, roots: made.iter().filter_map(|run| run.root).collect() };
        Ok(Sorted { state, runs: made })
    }

    /// Forgets all runs, because one of them was wrong.
    pub fn forget(&self) {
        self.clear(&mut self.kept.lock());
    }

    /// Keeps all runs open until their files are removed: else the removal would free a large file at once.
    fn hold_open(&self, kept: &Kept) -> (Runs, Vec<Arc<Ahead>>) {
        (kept.all(), self.ahead.lock().clone())
    }

    fn clear(&self, kept: &mut Kept) {
        let _open = self.hold_open(kept);
        (kept.newest, kept.earlier) = Default::default();
        *self.last_asked.lock() = None;
        self.sorted_size.store(0, Ordering::Relaxed);
        self.keep_ahead(&[]);
        self.remove_all_but(&[]);
    }

    /// As [`Sorter::forget`], for a dropped index: no merge that has begun leaves a file afterwards.
    pub(super) fn close(&self) {
        let mut kept = self.kept.lock();
        self.end_merges();
        self.clear(&mut kept);
    }

    /// Gives all coming runs up, and waits until their merges write no file any more.
    fn end_merges(&self) {
        self.keep_ahead(&[]);
        drop(self.merging.write());
    }

    fn keep_ahead(&self, coming: &[Coming]) {
        let is_over = |ahead: &mut Arc<Ahead>| coming.iter().all(|run| run.leaves != ahead.leaves);
        self.ahead.lock().extract_if(.., is_over).for_each(|ahead| ahead.give_up());
    }

    /// Removes the files of all other runs, except coming ones. Answers that still read such a file have it open.
    fn remove_all_but(&self, kept: &[Arc<Run>]) {
        // The next call removes a file that stays.
        let _ = self.try_remove_all_but(kept);
    }

    /// Tries each file, and returns the first error.
    fn try_remove_all_but(&self, kept: &[Arc<Run>]) -> io::Result<()> {
        let files = kept.iter().filter(|run| run.is_file());
        let mut names: Vec<String> = files.map(|run| run.name()).collect();
        names.extend(self.keep_compressed(kept));
        for ahead in self.ahead.lock().iter() {
            names.extend([name(&ahead.leaves, ahead.edition), ahead.temporary.clone()]);
        }
        let mut removed = Ok(());
        for found in self.location.list(&*self.disk)?.iter().filter(|found| !names.contains(found))
        {
            removed = removed.and(self.disk.remove(&self.location.path(found)));
        }
        removed
    }

    /// Sorts the first of these leaves: as many as the memory for it allows.
    fn sort(&self, leaves: Range<u64>, edition: u64, source: &dyn Leaves) -> io::Result<Run> {
        // Address space, not memory. Growing would leave a trail of shorter buffers.
        let (mut bytes, mut end) = (Vec::with_capacity(limits::SORTED_AT_ONCE_BYTES), leaves.start);
        let end_max = leaves.end.min(leaves.start + self.sorted_at_once);
        while end < end_max && bytes.len() < limits::SORTED_AT_ONCE_BYTES {
            end = source.scan_records(end..end_max, &mut bytes).map_err(io::Error::other)?;
        }
        let mut records = Vec::with_capacity((end - leaves.start) as usize);
        records.extend(Encoded::all(&bytes));
        records.sort_unstable_by(|one, other| {
            one.start().cmp(&other.start()).then_with(|| one.order(*other))
        });
        let mut writer =
            self.begin(leaves.start..end, bytes.len() as u64, Purpose::Part, NEW_NAME)?;
        for record in records {
            writer.push(record, None)?;
        }
        self.finish(writer, edition, NEW_NAME)
    }

    /// Merges runs, and keeps the records of these leaves. Tells `reached` how many it has, and ends if that fails.
    fn merge(
        &self,
        leaves: Range<u64>,
        from: &[Arc<Run>],
        purpose: Purpose,
        temporary: &str,
        reached: &dyn Fn(u64) -> io::Result<()>,
    ) -> io::Result<Run> {
        let (mut scans, mut bytes) = (BinaryHeap::new(), 0);
        let edition = from.iter().map(|run| run.edition()).min().unwrap_or(0);
        for run in from {
            let Range { start, end } = run.leaves;
            let shared = end.min(leaves.end).saturating_sub(start.max(leaves.start));
            let shared = shared.min(run.length());
            if shared > 0 {
                scans.push(Reverse(Box::new(Scan::new(run)?)));
                bytes += run.bytes / run.length() * shared;
            }
        }
        reached(0)?;
        let (mut writer, mut count) = (self.begin(leaves.clone(), bytes, purpose, temporary)?, 0);
        while let Some(mut least) = scans.peek_mut() {
            let record = least.0.record();
            if leaves.contains(&record.index()) {
                writer.push(record, least.0.leaf_hash())?;
                count += 1;
                if count % PAGE_LEAVES == 0 {
                    // One less: the run is not ready before it is synced.
                    reached(count - 1)?;
                }
            }
            let advanced = least.0.advance();
            if !matches!(advanced, Ok(true)) {
                // Also after an error: the heap would compare a record that is gone.
                PeekMut::pop(least);
                advanced?;
            }
        }
        writer.earlier = from.iter().find(|run| run.leaves.start == leaves.start).cloned();
        self.finish(writer, edition, temporary)
    }

    /// Begins a run whose records have about so many bytes.
    fn begin(
        &self,
        leaves: Range<u64>,
        bytes: u64,
        purpose: Purpose,
        temporary: &str,
    ) -> io::Result<Writer> {
        // A field index may have few records for many leaves. A restart must not read all these leaves again.
        let sink = if bytes <= self.in_memory_bytes && purpose != Purpose::DurableState {
            Sink::Memory(MemoryWriter::default())
        } else {
            self.disk.create_dir_all(&self.location.directory)?;
            self.expect_space(bytes)?;
            let path = self.location.path(temporary);
            Sink::File(Box::new(RunWriter::create(&*self.disk, &path, leaves.clone(), purpose)?))
        };
        Ok(Writer { leaves, purpose, bytes: 0, sink, earlier: None })
    }

    /// Records of so many bytes are on the disk twice: in the parts, and in the merged runs.
    fn expect_space_for_sort(&self, bytes: u64) -> io::Result<()> {
        let Some(data_dir) = self.location.directory.parent().filter(|_| bytes > 0) else {
            return Ok(());
        };
        let needed = 2 * bytes + self.reserve_bytes;
        let free = self.disk.free_bytes(data_dir)?;
        if free >= needed {
            return Ok(());
        }
        let reason = format!(
            "its sorted runs need at least {needed} free bytes in `{}`, found {free}, so the archive was not read; \
             hint: enlarge that disk or lower `archive_keep`, or ask with `scribe query`, which needs no sorted runs",
            data_dir.display()
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, reason))
    }

    fn expect_space(&self, bytes: u64) -> io::Result<()> {
        let reserve = self.reserve_bytes;
        // The hashes take less than the records.
        let needed = 2 * bytes;
        if reserve > 0
            && self.disk.free_bytes(&self.location.directory)? < reserve.saturating_add(needed)
        {
            let reason =
                format!("the disk has no {needed} bytes free above its reserve of {reserve}");
            return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
        }
        Ok(())
    }

    fn finish(&self, writer: Writer, edition: u64, temporary: &str) -> io::Result<Run> {
        let Writer { leaves, purpose, bytes, sink, earlier } = writer;
        let run = match sink {
            Sink::Memory(run) => {
                let run = run.finish(earlier.as_deref().and_then(Run::memory));
                return Run::in_memory(leaves, run, bytes, edition);
            }
            Sink::File(run) => run.finish()?,
        };
        // Crash here: the file has no name of a run, and the next start removes it.
        self.disk
            .rename(&self.location.path(temporary), &self.location.path(&name(&leaves, edition)))?;
        if purpose == Purpose::DurableState {
            self.disk.sync_dir(&self.location.directory)?;
        }
        Run::in_file(leaves, run, purpose, edition)
    }
}

/// The runs in a directory that adjoin from leaf 0 on, and the other complete ones. Removes all other files there.
fn find_runs(disk: &Arc<dyn Disk>, location: &RunLocation) -> io::Result<(Runs, Runs)> {
    let (mut runs, mut others) = (Runs::new(), Runs::new());
    if !disk.exists(&location.directory)? {
        return Ok((runs, others));
    }
    let names = location.list(&**disk)?;
    let mut found: Vec<((Range<u64>, u64), &String)> =
        names.iter().filter_map(|name| Some((parse_name(name)?, name))).collect();
    // Of several that begin at one leaf, the shortest: a longer one may not be due yet.
    found.sort_by_key(|((leaves, edition), _)| (leaves.start, leaves.end, Reverse(*edition)));
    found.dedup_by_key(|((leaves, _), _)| leaves.clone());
    let mut kept = Vec::new();
    for ((leaves, edition), name) in found {
        if let Some(run) = FileRun::open(&**disk, &location.path(name), &leaves)? {
            let list = if leaves.start == end_of(&runs) { &mut runs } else { &mut others };
            list.push(Arc::new(Run::in_file(leaves, run, Purpose::DurableState, edition)?));
            kept.push(name);
        }
    }
    for name in names.iter().filter(|name| !kept.contains(name)) {
        disk.remove(&location.path(name))?;
    }
    Ok((runs, others))
}

/// A run that is being written.
const NEW_NAME: &str = "new";

struct Writer {
    leaves: Range<u64>,
    purpose: Purpose,
    bytes: u64,
    sink: Sink,
    /// A run that may begin with the same records.
    earlier: Option<Arc<Run>>,
}

enum Sink {
    Memory(MemoryWriter),
    File(Box<RunWriter>),
}

impl Writer {
    #[inline]
    fn push(&mut self, record: Encoded<'_>, hash: Option<Hash>) -> io::Result<()> {
        self.bytes += record.0.len() as u64;
        match &mut self.sink {
            Sink::Memory(run) => run.push(record, hash),
            Sink::File(run) => run.push(record),
        }
    }
}
