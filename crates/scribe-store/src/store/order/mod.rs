//! The ledger's leaves sorted by key, in a few runs: see [`scribe_proof::order`].
//!
//! Nothing is sorted before a caller asks for a state. Then the runs are made from those of the state before and the
//! leaves since: merged, not sorted again. Small runs stay in memory, large ones are files in `order/`. All of them are
//! derived: a missing or damaged file is made again.

mod file;
mod record;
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

use parking_lot::Mutex;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::Leaf;
use scribe_proof::order::{MemoryRun, Record, State, runs};

use self::file::{FileRun, Purpose, RunWriter};
use self::record::Encoded;
pub use self::run::Run;
use self::run::Scan;
use crate::limits;
use crate::store::damage::corrupt;
use crate::world::disk::Disk;

/// Leaves asked for at once.
const PAGE_LEAVES: u64 = 4_096;

/// Takes a leaf. The leaf is only lent: its bytes lie in a buffer with values, which may be large.
pub type TakeLeaf<'a> = &'a mut dyn FnMut(LeafIndex, &[u8]) -> io::Result<()>;

/// Where leaves come from.
pub trait Leaves {
    /// Passes the leaves with these indexes to `take`, in order.
    ///
    /// # Errors
    /// They cannot be read, `take` fails, or the node is stopping.
    fn scan_leaves(&self, leaves: Range<u64>, take: TakeLeaf<'_>) -> io::Result<()>;
}

/// The runs of a state, oldest first.
#[derive(Debug, Clone)]
pub struct Sorted {
    /// What the state entry says.
    pub state: State,
    /// Its runs.
    pub runs: Vec<Arc<Run>>,
}

/// Makes states. One at a time: callers wait for each other.
#[derive(Debug)]
pub struct Sorter {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    /// Most leaves of a part.
    sorted_at_once: u64,
    /// Bytes of records in the largest run that stays in memory.
    in_memory_bytes: u64,
    /// Records of the smallest run that is kept over a restart.
    durable_min: u64,
    /// The newest runs, which adjoin from leaf 0 on.
    newest: Mutex<Vec<Arc<Run>>>,
}

impl Sorter {
    /// Takes the runs in a data directory, if they can be read.
    pub fn open(disk: Arc<dyn Disk>, data_dir: &Path) -> Sorter {
        let directory = data_dir.join("order");
        let newest = find_runs(&disk, &directory).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the sorted runs; they are made again when needed");
            Vec::new()
        });
        let newest = Mutex::new(newest);
        Sorter {
            disk,
            directory,
            sorted_at_once: limits::SORTED_AT_ONCE,
            in_memory_bytes: limits::RUN_IN_MEMORY_BYTES,
            durable_min: limits::RUN_DURABLE_MIN,
            newest,
        }
    }

    /// The state of the first `covered` leaves, which are at least one. Takes as long as it takes to merge what changed:
    /// never call it from an async task.
    ///
    /// # Errors
    /// Leaves cannot be read, or a run cannot be written.
    pub fn at(&self, covered: TreeSize, source: &dyn Leaves) -> io::Result<Sorted> {
        let mut newest = self.newest.lock();
        let made = match self.make(&mut newest, covered, source) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(%error, "a sorted run is damaged; all of them are made again");
                newest.clear();
                self.remove_all_but(&newest);
                self.make(&mut newest, covered, source)
            }
            made => made,
        };
        // Also after an error: the disk may be full, and the log needs it.
        self.remove_all_but(&newest);
        made
    }

    /// [`io::ErrorKind::InvalidData`] means that a run cannot be read.
    fn make(
        &self,
        newest: &mut Vec<Arc<Run>>,
        covered: TreeSize,
        source: &dyn Leaves,
    ) -> io::Result<Sorted> {
        let mut have = newest.clone();
        loop {
            let end = have.last().map_or(0, |run| run.leaves.end);
            if end >= covered.get() {
                break;
            }
            have.push(Arc::new(self.sort(end..covered.get(), source)?));
            if have.len() > limits::RUNS_MERGED_MAX {
                // The shortest neighbours: a long part is not written again and again.
                let count = limits::RUNS_MERGED_MAX / 2;
                let span =
                    |first: usize| have[first].leaves.start..have[first + count - 1].leaves.end;
                let shortest = (0..=have.len() - count).min_by_key(|first| span(*first).count());
                let first = shortest.unwrap_or_default();
                let merged = self.merge(span(first), &have, Purpose::Part)?;
                have.splice(first..first + count, [Arc::new(merged)]);
                self.remove_all_but(&[&newest[..], &have].concat());
            }
        }
        let mut made: Vec<Arc<Run>> = Vec::new();
        for leaves in runs(covered) {
            let found =
                newest.iter().chain(&have).find(|run| run.leaves == leaves && run.root.is_some());
            let is_large = leaves.end - leaves.start >= self.durable_min;
            let purpose = if is_large { Purpose::DurableState } else { Purpose::State };
            made.push(match found {
                Some(run) => Arc::clone(run),
                None => Arc::new(self.merge(leaves, &have, purpose)?),
            });
        }
        let state = State { covered, roots: made.iter().filter_map(|run| run.root).collect() };
        // The runs of an older state than the newest are of no use later.
        if newest.last().is_none_or(|run| run.leaves.end <= covered.get()) {
            newest.clone_from(&made);
        }
        Ok(Sorted { state, runs: made })
    }

    /// Forgets all runs, because one of them was wrong.
    pub fn forget(&self) {
        let mut newest = self.newest.lock();
        newest.clear();
        self.remove_all_but(&newest);
    }

    /// Removes the files of all other runs. Answers that still read such a file have it open.
    fn remove_all_but(&self, kept: &[Arc<Run>]) {
        for found in self.disk.list(&self.directory).unwrap_or_default() {
            if !kept.iter().any(|run| run.is_file() && name(&run.leaves) == found) {
                // The next call removes a file that stays.
                let _ = self.disk.remove(&self.directory.join(found));
            }
        }
    }

    /// Sorts the first of these leaves: as many as the memory for it allows.
    fn sort(&self, leaves: Range<u64>, source: &dyn Leaves) -> io::Result<Run> {
        // Address space, not memory. Growing would leave a trail of shorter buffers.
        let (mut bytes, mut end) = (Vec::with_capacity(limits::SORTED_AT_ONCE_BYTES), leaves.start);
        let end_max = leaves.end.min(leaves.start + self.sorted_at_once);
        while end < end_max && bytes.len() < limits::SORTED_AT_ONCE_BYTES {
            let page = end..end_max.min(end + PAGE_LEAVES);
            end = page.end;
            let scanned = source.scan_leaves(page, &mut |index, leaf| {
                let leaf = Leaf::parse(leaf).map_err(io::Error::other)?;
                Record::of_leaf(&leaf, index).encode_into(&mut bytes);
                Ok(())
            });
            scanned.map_err(io::Error::other)?;
        }
        let mut records = Vec::with_capacity((end - leaves.start) as usize);
        records.extend(Encoded::all(&bytes));
        records.sort_unstable_by(|one, other| one.order(*other));
        let mut writer = self.begin(leaves.start..end, bytes.len() as u64, Purpose::Part)?;
        for record in records {
            writer.push(record)?;
        }
        self.finish(writer)
    }

    /// Merges runs, and keeps the records of these leaves.
    fn merge(&self, leaves: Range<u64>, from: &[Arc<Run>], purpose: Purpose) -> io::Result<Run> {
        let (mut scans, mut bytes) = (BinaryHeap::new(), 0);
        for run in from {
            let Range { start, end } = run.leaves;
            let shared = end.min(leaves.end).saturating_sub(start.max(leaves.start));
            if shared > 0 {
                scans.push(Reverse(Box::new(Scan::new(run)?)));
                bytes += run.bytes / (end - start) * shared;
            }
        }
        let mut writer = self.begin(leaves.clone(), bytes, purpose)?;
        while let Some(mut least) = scans.peek_mut() {
            let record = least.0.record();
            if leaves.contains(&record.index()) {
                writer.push(record)?;
            }
            if !least.0.advance()? {
                PeekMut::pop(least);
            }
        }
        self.finish(writer)
    }

    /// Begins a run whose records have about so many bytes.
    fn begin(&self, leaves: Range<u64>, bytes: u64, purpose: Purpose) -> io::Result<Writer> {
        let sink = if bytes <= self.in_memory_bytes {
            Sink::Memory(MemoryRun::default())
        } else {
            self.disk.create_dir_all(&self.directory)?;
            let path = self.directory.join(NEW_NAME);
            Sink::File(Box::new(RunWriter::create(&*self.disk, &path, leaves.clone(), purpose)?))
        };
        Ok(Writer { leaves, purpose, bytes: 0, sink })
    }

    fn finish(&self, writer: Writer) -> io::Result<Run> {
        let Writer { leaves, purpose, bytes, sink } = writer;
        let run = match sink {
            Sink::Memory(run) => return Ok(Run::in_memory(leaves, run, bytes)),
            Sink::File(run) => run.finish()?,
        };
        // Crash here: the file has no name of a run, and the next start removes it.
        self.disk.rename(&self.directory.join(NEW_NAME), &self.directory.join(name(&leaves)))?;
        if purpose == Purpose::DurableState {
            self.disk.sync_dir(&self.directory)?;
        }
        Run::in_file(leaves, run, purpose)
    }
}

/// The runs in `order/` that adjoin from leaf 0 on. Removes all other files there.
fn find_runs(disk: &Arc<dyn Disk>, directory: &Path) -> io::Result<Vec<Arc<Run>>> {
    let mut runs: Vec<Arc<Run>> = Vec::new();
    if !disk.exists(directory)? {
        return Ok(runs);
    }
    let names = disk.list(directory)?;
    let mut found: Vec<(Range<u64>, &String)> =
        names.iter().filter_map(|name| Some((parse_name(name)?, name))).collect();
    // Of several that begin at one leaf, the longest.
    found.sort_by_key(|(leaves, _)| (leaves.start, Reverse(leaves.end)));
    let mut kept = Vec::new();
    for (leaves, name) in found {
        if leaves.start == runs.last().map_or(0, |run| run.leaves.end)
            && let Some(run) = FileRun::open(&**disk, &directory.join(name), &leaves)?
        {
            runs.push(Arc::new(Run::in_file(leaves, run, Purpose::DurableState)?));
            kept.push(name);
        }
    }
    for name in names.iter().filter(|name| !kept.contains(name)) {
        disk.remove(&directory.join(name))?;
    }
    Ok(runs)
}

/// A run that is being written.
const NEW_NAME: &str = "new";

fn name(leaves: &Range<u64>) -> String {
    format!("{}-{}.run", leaves.start, leaves.end)
}

fn parse_name(name: &str) -> Option<Range<u64>> {
    let (start, end) = name.strip_suffix(".run")?.split_once('-')?;
    let leaves = start.parse().ok()?..end.parse().ok()?;
    (leaves.start < leaves.end).then_some(leaves)
}

struct Writer {
    leaves: Range<u64>,
    purpose: Purpose,
    bytes: u64,
    sink: Sink,
}

enum Sink {
    Memory(MemoryRun),
    File(Box<RunWriter>),
}

impl Writer {
    #[inline]
    fn push(&mut self, record: Encoded<'_>) -> io::Result<()> {
        self.bytes += record.0.len() as u64;
        match &mut self.sink {
            Sink::Memory(run) => {
                run.push(&Record::parse(record.0).map_err(|error| corrupt(error.to_string()))?);
                Ok(())
            }
            Sink::File(run) => run.push(record),
        }
    }
}
