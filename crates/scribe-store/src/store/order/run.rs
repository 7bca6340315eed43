//! A sorted run, in memory or in a file, and the two ways to read it: an answer searches it, a merge scans it.

use std::cmp::Ordering;
use std::io;
use std::ops::Range;
use std::sync::atomic::{self, AtomicU64};

use scribe_proof::field_index::{FieldRecord, Place, Tag};
use scribe_proof::hash::Hash;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::order::RunReader as _;
use scribe_proof::tree::root_at;
use scribe_proof::{Question, search};

use super::file::{FileRun, Purpose};
use super::memory::RunInMemory;
use super::record::Encoded;
use crate::store::damage::corrupt;
use crate::store::key_start::KeyStart;

/// A sorted run.
#[derive(Debug)]
pub struct Run {
    /// The leaves it is over.
    pub leaves: Range<u64>,
    /// `None` for a part that was not hashed.
    pub(super) root: Option<Hash>,
    /// Length of all its records.
    pub(super) bytes: u64,
    pub(super) purpose: Purpose,
    /// It reflects each erase entry below this leaf index. Always 0 for the runs of the keys.
    edition: AtomicU64,
    data: Data,
}

#[derive(Debug)]
enum Data {
    Memory(RunInMemory),
    File(FileRun),
}

impl Run {
    pub(super) fn in_memory(
        leaves: Range<u64>,
        run: RunInMemory,
        bytes: u64,
        edition: u64,
    ) -> io::Result<Run> {
        let root = Some(root_at(&run, TreeSize::new(run.length()))?);
        let (purpose, edition) = (Purpose::State, edition.into());
        Ok(Run { leaves, root, bytes, purpose, edition, data: Data::Memory(run) })
    }

    pub(super) fn in_file(
        leaves: Range<u64>,
        run: FileRun,
        purpose: Purpose,
        edition: u64,
    ) -> io::Result<Run> {
        let size = TreeSize::new(run.count);
        let root = (purpose != Purpose::Part).then(|| root_at(&run.search(false), size));
        Ok(Run {
            leaves,
            root: root.transpose()?,
            bytes: run.bytes()?,
            purpose,
            edition: edition.into(),
            data: Data::File(run),
        })
    }

    pub(super) fn edition(&self) -> u64 {
        self.edition.load(atomic::Ordering::Relaxed)
    }

    /// The erase entries up to this edition change none of its records.
    pub(super) fn set_edition(&self, edition: u64) {
        self.edition.store(edition, atomic::Ordering::Relaxed);
    }

    /// The name of its file.
    pub(super) fn name(&self) -> String {
        name(&self.leaves, self.edition())
    }

    pub(super) fn is_file(&self) -> bool {
        self.file().is_some()
    }

    pub(super) fn file(&self) -> Option<&FileRun> {
        match &self.data {
            Data::Memory(_) => None,
            Data::File(run) => Some(run),
        }
    }

    pub(super) fn memory(&self) -> Option<&RunInMemory> {
        match &self.data {
            Data::Memory(run) => Some(run),
            Data::File(_) => None,
        }
    }

    #[cfg(test)]
    pub(super) fn memory_mut(&mut self) -> &mut RunInMemory {
        let Data::Memory(run) = &mut self.data else { panic!("the run is a file") };
        run
    }

    /// The number of its records. In a field index, not each leaf has one.
    pub fn length(&self) -> u64 {
        match &self.data {
            Data::Memory(run) => run.length(),
            Data::File(run) => run.count,
        }
    }

    /// The positions of the records with a tag at these places.
    pub(super) fn positions(&self, tag: Tag, places: &Range<Place>) -> io::Result<Range<u64>> {
        let rank = |place| match &self.data {
            Data::Memory(run) => search::rank(run, &FieldRecord::new(tag, place)),
            Data::File(run) => search::rank(&run.search(false), &FieldRecord::new(tag, place)),
        };
        Ok(rank(places.start)?..rank(places.end)?)
    }

    /// Appends the records at these positions of a field index's run.
    pub(super) fn field_records(
        &self,
        mut positions: Range<u64>,
        out: &mut Vec<FieldRecord>,
    ) -> io::Result<()> {
        let mut bytes = Vec::new();
        match &self.data {
            Data::Memory(run) => positions.try_for_each(|at| run.record(at, &mut bytes))?,
            Data::File(run) => {
                let run = run.search(false);
                positions.try_for_each(|at| run.record(at, &mut bytes))?;
            }
        }
        for record in Encoded::all(&bytes) {
            out.push(
                FieldRecord::parse(record.0)
                    .ok_or_else(|| corrupt("a record is not of a field index"))?,
            );
        }
        Ok(())
    }

    pub(super) fn show_search(
        &self,
        bounds: &[FieldRecord; 6],
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        match &self.data {
            Data::Memory(run) => search::show(run, bounds, out),
            Data::File(run) => search::show(&run.search(false), bounds, out),
        }
    }

    /// Appends this run's part of an answer: see [`Question::show`].
    ///
    /// # Errors
    /// The run is damaged. With `memory_only`, kind `WouldBlock` if the disk must be read.
    pub fn show(
        &self,
        question: &Question,
        at: TreeSize,
        memory_only: bool,
        out: &mut Vec<u8>,
    ) -> io::Result<Option<LeafIndex>> {
        match &self.data {
            Data::Memory(run) => question.show(at, run, out),
            Data::File(run) => question.show(at, &run.search(memory_only), out),
        }
    }
}

/// The name of a run's file.
pub(super) fn name(Range { start, end }: &Range<u64>, edition: u64) -> String {
    match edition {
        0 => format!("{start}-{end}.run"),
        _ => format!("{start}-{end}-{edition}.run"),
    }
}

/// The reverse of [`name`].
pub(super) fn parse_name(found: &str) -> Option<(Range<u64>, u64)> {
    let mut numbers = found.strip_suffix(".run")?.split('-').map(|number| number.parse().ok());
    let (leaves, edition) =
        (numbers.next()??..numbers.next()??, numbers.next().unwrap_or(Some(0))?);
    (leaves.start < leaves.end && name(&leaves, edition) == found).then_some((leaves, edition))
}

/// Reads the records of a run in order. Scans are ordered by their current records.
pub(super) struct Scan<'a> {
    run: &'a Run,
    /// Some whole records, and the place of the record behind them.
    bytes: Vec<u8>,
    next_place: u64,
    /// Where the current record is in `bytes`.
    current: Range<usize>,
    /// The number of records up to and including the current one.
    count: usize,
    /// See [`Encoded::start`].
    start: (u16, KeyStart),
}

impl<'a> Scan<'a> {
    /// Begins at the first record. The run is not empty.
    pub(super) fn new(run: &'a Run) -> io::Result<Self> {
        let mut scan = Scan {
            run,
            bytes: Vec::new(),
            next_place: 0,
            current: 0..0,
            count: 0,
            start: Default::default(),
        };
        scan.advance()?;
        Ok(scan)
    }

    pub(super) fn record(&self) -> Encoded<'_> {
        Encoded(&self.bytes[self.current.clone()])
    }

    /// The leaf hash of the current record, if the run is in memory.
    pub(super) fn leaf_hash(&self) -> Option<Hash> {
        self.run.memory()?.leaf_hash(self.count - 1)
    }

    /// Moves to the next record. Returns `false` if there is none. Each error has kind `InvalidData`.
    #[inline]
    pub(super) fn advance(&mut self) -> io::Result<bool> {
        let mut start = self.current.end;
        if start == self.bytes.len() {
            if self.next_place == self.run.length() {
                return Ok(false);
            }
            self.read().map_err(|error| corrupt(error.to_string()))?;
            start = 0;
        }
        let record = Encoded::first(&self.bytes[start..]);
        let record = record.ok_or_else(|| corrupt("a record of a sorted run is cut"))?;
        self.current = start..start + record.0.len();
        self.count += 1;
        self.start = record.start();
        Ok(true)
    }

    fn read(&mut self) -> io::Result<()> {
        match &self.run.data {
            Data::File(run) => self.next_place = run.scan(self.next_place, &mut self.bytes)?,
            Data::Memory(run) => {
                run.checked_records()?.clone_into(&mut self.bytes);
                self.next_place = run.length();
            }
        }
        Ok(())
    }
}

impl Ord for Scan<'_> {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.start.cmp(&other.start).then_with(|| self.record().order(other.record()))
    }
}

impl PartialOrd for Scan<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Scan<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Scan<'_> {}
