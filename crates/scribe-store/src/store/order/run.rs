//! A sorted run, in memory or in a file, and the two ways to read it: an answer searches it, a merge scans it.

use std::cmp::Ordering;
use std::io;
use std::ops::Range;

use scribe_proof::Question;
use scribe_proof::hash::Hash;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::order::{MemoryRun, RunReader as _};
use scribe_proof::tree::root_at;

use super::file::{FileRun, Purpose, SCAN_LENGTH};
use super::record::Encoded;
use crate::store::damage::corrupt;

/// A sorted run.
#[derive(Debug)]
pub struct Run {
    /// The leaves it is over.
    pub leaves: Range<u64>,
    /// `None` for a part that was not hashed.
    pub(super) root: Option<Hash>,
    /// Length of all its records.
    pub(super) bytes: u64,
    data: Data,
}

#[derive(Debug)]
enum Data {
    Memory(MemoryRun),
    File(FileRun),
}

impl Run {
    pub(super) fn in_memory(leaves: Range<u64>, run: MemoryRun, bytes: u64) -> Run {
        Run { leaves, root: Some(run.root()), bytes, data: Data::Memory(run) }
    }

    pub(super) fn in_file(leaves: Range<u64>, run: FileRun, purpose: Purpose) -> io::Result<Run> {
        let size = TreeSize::new(leaves.end - leaves.start);
        let root = (purpose != Purpose::Part).then(|| root_at(&run.search(false), size));
        Ok(Run { leaves, root: root.transpose()?, bytes: run.bytes()?, data: Data::File(run) })
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self.data, Data::File(_))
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
            Data::Memory(run) => question.show(at, run, out).map_err(io::Error::other),
            Data::File(run) => question.show(at, &run.search(memory_only), out),
        }
    }
}

/// Reads the records of a run in order. Scans are ordered by their current records.
pub(super) struct Scan<'a> {
    run: &'a Run,
    /// Some whole records, and the place of the record behind them.
    bytes: Vec<u8>,
    next_place: u64,
    /// Where the current record is in `bytes`.
    current: Range<usize>,
}

impl<'a> Scan<'a> {
    /// Begins at the first record. No run is empty.
    pub(super) fn new(run: &'a Run) -> io::Result<Self> {
        let mut scan = Scan { run, bytes: Vec::new(), next_place: 0, current: 0..0 };
        scan.advance()?;
        Ok(scan)
    }

    pub(super) fn record(&self) -> Encoded<'_> {
        Encoded(&self.bytes[self.current.clone()])
    }

    /// Moves to the next record. Returns `false` if there is none. Each error has kind `InvalidData`.
    #[inline]
    pub(super) fn advance(&mut self) -> io::Result<bool> {
        let mut start = self.current.end;
        if start == self.bytes.len() {
            if self.next_place == self.run.leaves.end - self.run.leaves.start {
                return Ok(false);
            }
            self.read().map_err(|error| corrupt(error.to_string()))?;
            start = 0;
        }
        let record = Encoded::first(&self.bytes[start..]);
        let record = record.ok_or_else(|| corrupt("a record of a sorted run is cut"))?;
        self.current = start..start + record.0.len();
        Ok(true)
    }

    fn read(&mut self) -> io::Result<()> {
        match &self.run.data {
            Data::File(run) => self.next_place = run.scan(self.next_place, &mut self.bytes)?,
            Data::Memory(run) => {
                self.bytes.clear();
                while self.next_place < run.length() && self.bytes.len() < SCAN_LENGTH {
                    run.record(self.next_place, &mut self.bytes).map_err(io::Error::other)?;
                    self.next_place += 1;
                }
            }
        }
        Ok(())
    }
}

impl Ord for Scan<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.record().order(other.record())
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
