//! The ledger's leaves sorted by key, and what a state entry says about them.
//!
//! Each leaf has one [`Record`]: subtype, key, leaf index and kind. The records of consecutive leaves, sorted, are a
//! *run*: an RFC 6962 tree of its own. A [`State`] lists the root hashes of the runs over all leaves below its
//! *covered size*. Between two neighbours of a run there is nothing, which is how an [`Answer`](crate::Answer) proves
//! that a version is the latest, or that a key is absent.
//!
//! Everything here follows from the leaves alone: anyone can sort them and compare.

use alloc::vec::Vec;
use core::ops::Range;

use crate::hash::{Hash, empty_root, leaf_hash, node_hash};
use crate::index::{LeafIndex, TreeSize};
use crate::leaf::{Cursor, KEY_LENGTH_MAX, Leaf, LeafError, LeafKind};
use crate::tree::{HashReader, OutOfRange};

/// The first byte of a record. A leaf begins with another one, so neither passes for the other.
const RECORD_VERSION: u8 = 2;
const STATE_VERSION: u8 = 1;

/// What a run says about a leaf. Records are ordered by subtype, then key, then leaf index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record<'a> {
    /// 0 for put and delete, a [`SystemKind`](crate::SystemKind) for system leaves.
    pub subtype: u16,
    /// The leaf's key.
    pub key: &'a [u8],
    /// The leaf's index.
    pub index: LeafIndex,
    /// Put, delete or system.
    pub kind: LeafKind,
}

impl<'a> Record<'a> {
    /// The record of a leaf.
    pub const fn of_leaf(leaf: &Leaf<'a>, index: LeafIndex) -> Record<'a> {
        Record { subtype: leaf.subtype, key: leaf.key, index, kind: leaf.kind }
    }

    /// Appends the record's bytes. The key is at most [`KEY_LENGTH_MAX`] bytes long, as in every leaf.
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        out.push(RECORD_VERSION);
        out.extend_from_slice(&self.subtype.to_be_bytes());
        out.extend_from_slice(&(self.key.len() as u16).to_be_bytes());
        out.extend_from_slice(self.key);
        out.extend_from_slice(&self.index.get().to_be_bytes());
        out.push(self.kind as u8);
    }

    /// Reads a record. Nothing may follow it.
    ///
    /// # Errors
    /// Bytes that no leaf has as its record.
    pub fn parse(bytes: &'a [u8]) -> Result<Record<'a>, LeafError> {
        let mut cursor = Cursor { bytes };
        let record = Record::read(&mut cursor)?;
        cursor.end()?;
        Ok(record)
    }

    /// Reads a record from the front.
    pub(crate) fn read(cursor: &mut Cursor<'a>) -> Result<Record<'a>, LeafError> {
        let version = cursor.u8("record version")?;
        if version != RECORD_VERSION {
            return Err(LeafError::UnknownVersion(version));
        }
        let subtype = cursor.u16("subtype")?;
        let length = usize::from(cursor.u16("key length")?);
        let key = cursor.take("key", length)?;
        let index = LeafIndex::new(cursor.u64("leaf index")?);
        let byte = cursor.u8("kind")?;
        let kind = LeafKind::from_byte(byte).ok_or(LeafError::UnknownKind(byte))?;
        if (kind == LeafKind::System) != (subtype != 0) {
            return Err(LeafError::UnknownSubtype { kind: byte, subtype });
        }
        let min = usize::from(subtype == 0);
        if !(min..=KEY_LENGTH_MAX).contains(&length) {
            return Err(LeafError::KeyLength { found: length, min });
        }
        Ok(Record { subtype, key, index, kind })
    }
}

/// The runs that cover the first `covered` leaves, as ranges of leaf indexes, oldest first.
///
/// They end at multiples of powers of eight, from 4,096 on. A run of `8^k` leaves is due when a quarter of as many more
/// have followed: the time to merge it. There are never more than 18.
pub fn runs(covered: TreeSize) -> Vec<Range<u64>> {
    let covered = covered.get();
    let ends = (4..=20).map(|power| {
        let width = 1_u64 << (3 * power);
        covered.saturating_sub(width / 4) / width * width
    });
    let mut cuts: Vec<u64> = ends.chain([0, covered]).collect();
    cuts.sort_unstable();
    cuts.dedup();
    cuts.windows(2).map(|pair| pair[0]..pair[1]).collect()
}

/// The body of a state entry: the root hashes of all runs at a covered size.
///
/// The same leaves give the same state on every node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    /// The state is of the leaves below this size.
    pub covered: TreeSize,
    /// The root hash of each of the [`runs`], oldest first.
    pub roots: Vec<Hash>,
}

/// Why the body of a state entry is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    /// Cut short, or bytes follow.
    #[error("state entry is malformed: {0}")]
    Malformed(#[from] LeafError),
    /// A later version of the format.
    #[error(
        "state entry has version {0}, this software knows version 1; it needs a newer version of scribe"
    )]
    UnknownVersion(u8),
    /// It covers nothing, or itself.
    #[error("state entry at leaf index {index} covers {covered} leaves, allowed are 1 to {index}")]
    Covered {
        /// The covered size found.
        covered: TreeSize,
        /// Where the entry is.
        index: LeafIndex,
    },
}

impl State {
    /// The body of the system leaf.
    pub fn to_body(&self) -> Vec<u8> {
        let mut body = Vec::with_capacity(9 + Hash::LENGTH * self.roots.len());
        body.push(STATE_VERSION);
        body.extend_from_slice(&self.covered.get().to_be_bytes());
        self.roots.iter().for_each(|root| body.extend_from_slice(&root.0));
        body
    }

    /// Reads the body of the state entry at `index`.
    ///
    /// # Errors
    /// The first rule that it breaks. The number of root hashes is that of [`runs`].
    pub fn parse(body: &[u8], index: LeafIndex) -> Result<State, StateError> {
        let mut cursor = Cursor { bytes: body };
        let version = cursor.u8("version")?;
        if version != STATE_VERSION {
            return Err(StateError::UnknownVersion(version));
        }
        let covered = TreeSize::new(cursor.u64("covered size")?);
        if covered.is_empty() || covered.get() > index.get() {
            return Err(StateError::Covered { covered, index });
        }
        let roots = runs(covered).into_iter().map(|_| cursor.array("root hash").map(Hash));
        let roots = roots.collect::<Result<_, _>>()?;
        cursor.end()?;
        Ok(State { covered, roots })
    }
}

/// Reads a run: its records, and the hashes of the tree over them.
pub trait RunReader: HashReader {
    /// Number of records, at least 1.
    fn length(&self) -> u64;

    /// Appends the bytes of the record at `place`, which is below [`RunReader::length`].
    ///
    /// # Errors
    /// If the record cannot be read.
    fn record(&self, place: u64, out: &mut Vec<u8>) -> Result<(), Self::Error>;
}

/// A run in memory.
#[derive(Clone, Debug, Default)]
pub struct MemoryRun {
    bytes: Vec<u8>,
    ends: Vec<usize>,
    /// The roots of all full subtrees, by height: a proof needs no hashing.
    rows: Vec<Vec<Hash>>,
}

impl MemoryRun {
    /// The run of these records, in any order.
    pub fn of(mut records: Vec<Record<'_>>) -> MemoryRun {
        records.sort_unstable();
        let mut run = MemoryRun::default();
        records.iter().for_each(|record| run.push(record));
        run
    }

    /// Appends the next record. The caller keeps the order.
    pub fn push(&mut self, record: &Record<'_>) {
        let start = self.bytes.len();
        record.encode_into(&mut self.bytes);
        self.ends.push(self.bytes.len());
        self.rows.resize_with(self.ends.len().ilog2() as usize + 1, Vec::new);
        let mut hash = leaf_hash(&self.bytes[start..]);
        for row in &mut self.rows {
            row.push(hash);
            if row.len() % 2 == 1 {
                break;
            }
            hash = node_hash(&row[row.len() - 2], &hash);
        }
    }

    /// The root hash over all records.
    pub fn root(&self) -> Hash {
        let peaks = self.rows.iter().filter(|row| row.len() % 2 == 1).filter_map(|row| row.last());
        peaks.copied().reduce(|right, left| node_hash(&left, &right)).unwrap_or_else(empty_root)
    }
}

impl HashReader for MemoryRun {
    type Error = OutOfRange;

    fn read(
        &self,
        level: u8,
        start: u64,
        count: usize,
        out: &mut Vec<Hash>,
    ) -> Result<(), OutOfRange> {
        let row = self.rows.get(8 * usize::from(level));
        let hashes = row.and_then(|row| row.get(usize::try_from(start).ok()?..)?.get(..count));
        out.extend_from_slice(hashes.ok_or(OutOfRange { level, start, count })?);
        Ok(())
    }

    fn subtree(&self, height: u32, number: u64) -> Result<Option<Hash>, OutOfRange> {
        let row = self.rows.get(height as usize);
        Ok(row.and_then(|row| row.get(usize::try_from(number).ok()?)).copied())
    }
}

impl RunReader for MemoryRun {
    fn length(&self) -> u64 {
        self.ends.len() as u64
    }

    fn record(&self, place: u64, out: &mut Vec<u8>) -> Result<(), OutOfRange> {
        let place = place as usize;
        let end =
            self.ends.get(place).ok_or(OutOfRange { level: 0, start: place as u64, count: 1 })?;
        let start = place.checked_sub(1).map_or(0, |before| self.ends[before]);
        out.extend_from_slice(&self.bytes[start..*end]);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ends(covered: u64) -> Vec<u64> {
        runs(TreeSize::new(covered)).iter().map(|run| run.end).collect()
    }

    #[test]
    fn runs_end_at_powers_of_eight_when_a_quarter_has_followed() {
        assert_eq!(ends(0), []);
        assert_eq!(ends(1), [1]);
        assert_eq!(ends(5_119), [5_119]);
        assert_eq!(ends(5_120), [4_096, 5_120]);
        assert_eq!(ends(42_000), [32_768, 40_960, 42_000]);
        assert_eq!(ends(10_000_000).len(), 5);
        assert!(ends(u64::MAX).len() <= 18);
    }

    #[test]
    fn state_of_four_leaves() {
        let record =
            |subtype, key, index, kind| Record { subtype, key, index: LeafIndex::new(index), kind };
        let records = [
            record(1, &b""[..], 0, LeafKind::System),
            record(0, b"a", 1, LeafKind::Put),
            record(0, b"b", 2, LeafKind::Put),
            record(0, b"a", 3, LeafKind::Delete),
        ];
        let run = MemoryRun::of(records.to_vec());
        let state = State { covered: TreeSize::new(4), roots: alloc::vec![run.root()] };
        // The vector of the format's description.
        let expected = "010000000000000004\
                        6f056e5320750d7d710179d6544ae79249981838edec9ab99e40e3cb44285b7a";
        assert_eq!(data_encoding::HEXLOWER.encode(&state.to_body()), expected);
        assert_eq!(State::parse(&state.to_body(), LeafIndex::new(4)), Ok(state.clone()));
        assert!(matches!(
            State::parse(&state.to_body(), LeafIndex::new(3)),
            Err(StateError::Covered { .. })
        ));
        let mut long = state.to_body();
        long.push(0);
        assert!(State::parse(&long, LeafIndex::new(4)).is_err());
        let mut first = Vec::new();
        run.record(0, &mut first).unwrap();
        assert_eq!(Record::parse(&first), Ok(records[1]));
    }
}
