//! The ledger's leaves sorted by key, in a few runs: see [`scribe_proof::order`].
//!
//! Nothing is sorted before a caller asks for a state. Then the runs are made from those of the state before and the
//! leaves since: merged, not sorted again. Small runs stay in memory, large ones are files in `order/`. All of them are
//! derived: a missing or damaged file is made again.

mod file;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use scribe_proof::hash::Hash;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{Leaf, LeafKind};
use scribe_proof::order::{MemoryRun, Record, RunReader, State, runs};
use scribe_proof::tree::{HashReader, root_at};

use self::file::{FileRun, Purpose, RunWriter};
use crate::limits;
use crate::store::damage::corrupt;
use crate::world::disk::Disk;

/// Where leaves come from.
pub trait Leaves {
    /// Up to `count` leaves from `from` on, at least one.
    ///
    /// # Errors
    /// They cannot be read, or the node is stopping.
    fn leaves(&self, from: LeafIndex, count: usize) -> io::Result<Vec<Bytes>>;
}

/// A sorted run.
#[derive(Debug)]
pub struct Run {
    /// The leaves it is over.
    pub leaves: Range<u64>,
    purpose: Purpose,
    root: Hash,
    data: Data,
}

#[derive(Debug)]
enum Data {
    Memory(MemoryRun),
    File(FileRun),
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
    /// Records of the largest run that stays in memory.
    in_memory_max: u64,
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
        Sorter { disk, directory, in_memory_max: limits::RUN_IN_MEMORY_MAX, newest }
    }

    /// The state of the first `covered` leaves, which are at least one. Takes as long as it takes to merge what changed:
    /// never call it from an async task.
    ///
    /// # Errors
    /// Leaves cannot be read, or a run cannot be written.
    pub fn at(&self, covered: TreeSize, source: &dyn Leaves) -> io::Result<Sorted> {
        let mut newest = self.newest.lock();
        match self.make(&mut newest, covered, source) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(%error, "a sorted run is damaged; all of them are made again");
                self.remove_all(&mut newest);
                self.make(&mut newest, covered, source)
            }
            made => made,
        }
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
            let chunk = end..covered.get().min(end + limits::SORTED_AT_ONCE);
            have.push(Arc::new(self.sort(chunk, source)?));
            if have.len() > limits::RUNS_MERGED_MAX {
                let parts = have.split_off(have.len() / 2);
                let leaves = parts[0].leaves.start..parts[parts.len() - 1].leaves.end;
                have.push(Arc::new(self.merge(leaves, &parts, Purpose::Part)?));
            }
        }
        let mut made: Vec<Arc<Run>> = Vec::new();
        for leaves in runs(covered) {
            let found =
                have.iter().find(|run| run.leaves == leaves && run.purpose == Purpose::State);
            made.push(match found {
                Some(run) => Arc::clone(run),
                None => Arc::new(self.merge(leaves, &have, Purpose::State)?),
            });
        }
        let state = State { covered, roots: made.iter().map(|run| run.root).collect() };
        // An older state than the newest: its runs are of no use later.
        let is_newest = newest.last().is_none_or(|run| run.leaves.end <= covered.get());
        let kept = if is_newest { made.clone() } else { newest.clone() };
        for run in newest.iter().chain(&have).chain(&made) {
            let is_kept = kept.iter().any(|kept| kept.leaves == run.leaves);
            let path = self.directory.join(name(&run.leaves));
            if matches!(run.data, Data::File(_)) && !is_kept && self.disk.exists(&path)? {
                // Answers that still read it have it open.
                self.disk.remove(&path)?;
            }
        }
        *newest = kept;
        Ok(Sorted { state, runs: made })
    }

    /// Forgets all runs, because one of them was wrong.
    pub fn forget(&self) {
        self.remove_all(&mut self.newest.lock());
    }

    fn remove_all(&self, newest: &mut Vec<Arc<Run>>) {
        newest.clear();
        for name in self.disk.list(&self.directory).unwrap_or_default() {
            // The next start removes a file that stays.
            let _ = self.disk.remove(&self.directory.join(name));
        }
    }

    /// Sorts leaves.
    fn sort(&self, leaves: Range<u64>, source: &dyn Leaves) -> io::Result<Run> {
        let count = (leaves.end - leaves.start) as usize;
        let mut bytes: Vec<Bytes> = Vec::with_capacity(count);
        while bytes.len() < count {
            let from = LeafIndex::new(leaves.start + bytes.len() as u64);
            let found = source.leaves(from, (count - bytes.len()).min(4_096));
            bytes.extend(found.map_err(io::Error::other)?);
        }
        let mut records = Vec::with_capacity(count);
        for (index, leaf) in leaves.clone().zip(&bytes) {
            let leaf = Leaf::parse(leaf).map_err(io::Error::other)?;
            records.push(Record::of_leaf(&leaf, LeafIndex::new(index)));
        }
        records.sort_unstable();
        let mut writer = self.begin(leaves, Purpose::Part)?;
        for record in &records {
            writer.push(record)?;
        }
        self.finish(writer)
    }

    /// Merges runs, and keeps the records of these leaves.
    fn merge(&self, leaves: Range<u64>, from: &[Arc<Run>], purpose: Purpose) -> io::Result<Run> {
        let overlaps =
            |run: &&Arc<Run>| run.leaves.start < leaves.end && leaves.start < run.leaves.end;
        let mut sources: Vec<(&Run, u64)> =
            from.iter().filter(overlaps).map(|run| (&**run, 0)).collect();
        let mut bytes = Vec::new();
        let mut heads = BinaryHeap::with_capacity(sources.len());
        for (source, (run, _)) in sources.iter().enumerate() {
            let mut head = Head { source, ..Head::default() };
            head.read(run, 0, &mut bytes)?;
            heads.push(Reverse(head));
        }
        let mut writer = self.begin(leaves.clone(), purpose)?;
        while let Some(mut least) = heads.peek_mut() {
            let head = &mut least.0;
            if leaves.contains(&head.index) {
                writer.push(&head.record())?;
            }
            let (run, place) = &mut sources[head.source];
            *place += 1;
            if *place < run.length() {
                head.read(run, *place, &mut bytes)?;
            } else {
                PeekMut::pop(least);
            }
        }
        self.finish(writer)
    }

    fn begin(&self, leaves: Range<u64>, purpose: Purpose) -> io::Result<Writer> {
        let sink = if leaves.end - leaves.start <= self.in_memory_max {
            Sink::Memory(MemoryRun::default())
        } else {
            self.disk.create_dir_all(&self.directory)?;
            let path = self.directory.join(NEW_NAME);
            Sink::File(Box::new(RunWriter::create(&*self.disk, &path, leaves.clone(), purpose)?))
        };
        // In memory, hashes cost little: those runs are short.
        let purpose = if matches!(sink, Sink::Memory(_)) { Purpose::State } else { purpose };
        Ok(Writer { leaves, purpose, sink })
    }

    fn finish(&self, writer: Writer) -> io::Result<Run> {
        let Writer { leaves, purpose, sink } = writer;
        let data = match sink {
            Sink::Memory(run) => Data::Memory(run),
            Sink::File(run) => {
                let run = run.finish()?;
                // Crash here: the file has no name of a run, and the next start removes it.
                self.disk
                    .rename(&self.directory.join(NEW_NAME), &self.directory.join(name(&leaves)))?;
                self.disk.sync_dir(&self.directory)?;
                Data::File(run)
            }
        };
        Run::new(leaves, purpose, data)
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
            runs.push(Arc::new(Run::new(leaves, Purpose::State, Data::File(run))?));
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
    sink: Sink,
}

enum Sink {
    Memory(MemoryRun),
    File(Box<RunWriter>),
}

impl Writer {
    fn push(&mut self, record: &Record<'_>) -> io::Result<()> {
        match &mut self.sink {
            Sink::Memory(run) => run.push(record),
            Sink::File(run) => run.push(record)?,
        }
        Ok(())
    }
}

/// The next record of a source. Ordered as records are.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    subtype: u16,
    key: Vec<u8>,
    index: u64,
    kind: LeafKind,
    source: usize,
}

impl Default for Head {
    fn default() -> Self {
        Head { subtype: 0, key: Vec::new(), index: 0, kind: LeafKind::Put, source: 0 }
    }
}

impl Head {
    fn read(&mut self, run: &Run, place: u64, bytes: &mut Vec<u8>) -> io::Result<()> {
        bytes.clear();
        run.record(place, bytes).map_err(|error| corrupt(error.to_string()))?;
        let record = Record::parse(bytes).map_err(|error| corrupt(error.to_string()))?;
        (self.subtype, self.index, self.kind) = (record.subtype, record.index.get(), record.kind);
        self.key.clear();
        self.key.extend_from_slice(record.key);
        Ok(())
    }

    fn record(&self) -> Record<'_> {
        let index = LeafIndex::new(self.index);
        Record { subtype: self.subtype, key: &self.key, index, kind: self.kind }
    }
}

impl Run {
    fn new(leaves: Range<u64>, purpose: Purpose, data: Data) -> io::Result<Run> {
        let mut run = Run { leaves, purpose, root: Hash::default(), data };
        if purpose == Purpose::State {
            run.root = root_at(&run, TreeSize::new(run.length()))?;
        }
        Ok(run)
    }
}

impl HashReader for Run {
    type Error = io::Error;

    fn read(&self, level: u8, start: u64, count: usize, out: &mut Vec<Hash>) -> io::Result<()> {
        match &self.data {
            Data::Memory(run) => run.read(level, start, count, out).map_err(io::Error::other),
            Data::File(run) => run.read(level, start, count, out),
        }
    }

    fn subtree(&self, height: u32, number: u64) -> io::Result<Option<Hash>> {
        match &self.data {
            Data::Memory(run) => run.subtree(height, number).map_err(io::Error::other),
            Data::File(run) => run.subtree(height, number),
        }
    }
}

impl RunReader for Run {
    fn length(&self) -> u64 {
        self.leaves.end - self.leaves.start
    }

    fn record(&self, place: u64, out: &mut Vec<u8>) -> io::Result<()> {
        match &self.data {
            Data::Memory(run) => run.record(place, out).map_err(io::Error::other),
            Data::File(run) => run.record(place, out),
        }
    }
}
