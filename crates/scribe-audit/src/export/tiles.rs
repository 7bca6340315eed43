//! The export as static files: what it has besides the files of <https://c2sp.org/tlog-tiles>.

use std::io::{self, BufReader, Read};

use bytes::Bytes;
use scribe_proof::{Leaf, LeafIndex, SALT_LENGTH, Tile};

use super::missing::MissingValues;
use crate::ledger::batch::PrivateRecord;
use crate::ledger::opening::ImportedEntry;
use crate::limits;

/// File with the ledger's format level as a decimal line. A ledger that records no level has none.
pub const LEVEL_FILE: &str = "format-level";
/// Longest opening: salt, the longest metadata after its length, and the longest value.
const OPENING_LENGTH_MAX: u64 =
    (SALT_LENGTH + 2 + limits::METADATA_LENGTH_MAX + limits::VALUE_LENGTH_CEILING) as u64;

/// `openings/<N>[.p/<W>]`, beside `tile/entries/<N>[.p/<W>]`.
pub fn openings_path(tile: &Tile) -> Option<String> {
    let path = tile.entries_path()?;
    let place = path.strip_prefix("tile/entries/")?;
    Some(format!("openings/{place}"))
}

/// `u32 length ‖ record`; the record is empty, or salt, length of metadata, metadata, value.
pub fn write_opening(out: &mut impl io::Write, private: Option<&PrivateRecord>) -> io::Result<()> {
    let Some(private) = private else {
        return out.write_all(&0_u32.to_be_bytes());
    };
    let too_long = || io::Error::other("an opening is longer than its format allows");
    let length = SALT_LENGTH + 2 + private.metadata.len() + private.value.len();
    let length = u32::try_from(length).map_err(|_| too_long())?;
    let metadata = u16::try_from(private.metadata.len()).map_err(|_| too_long())?;
    out.write_all(&length.to_be_bytes())?;
    out.write_all(&private.salt)?;
    out.write_all(&metadata.to_be_bytes())?;
    out.write_all(&private.metadata)?;
    out.write_all(&private.value)
}

/// Reads a file of openings one by one: 256 of the longest values do not fit into memory.
#[derive(Debug)]
pub(crate) struct Openings<R> {
    reader: BufReader<R>,
    file_length: u64,
    offset: u64,
}

/// Why a file of openings cannot be read at [`Openings::offset`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpeningsError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{0}")]
    Malformed(String),
}

impl<R: Read> Openings<R> {
    pub(crate) fn new(file: R, file_length: u64) -> Self {
        Self { reader: BufReader::with_capacity(1 << 18, file), file_length, offset: 0 }
    }

    /// Where the next opening begins.
    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    /// The next record. It is empty for an entry without an opening.
    pub(crate) fn record(&mut self) -> Result<Vec<u8>, OpeningsError> {
        let Some(left) = (self.file_length - self.offset).checked_sub(4) else {
            return Err(OpeningsError::Malformed("the file ends before its openings do".into()));
        };
        let mut length = [0; 4];
        self.reader.read_exact(&mut length)?;
        let length = u64::from(u32::from_be_bytes(length));
        if length > OPENING_LENGTH_MAX.min(left) {
            return Err(OpeningsError::Malformed(format!(
                "an opening declares {length} bytes, allowed {OPENING_LENGTH_MAX}, and {left} are left"
            )));
        }
        let mut record = vec![0; length as usize];
        self.reader.read_exact(&mut record)?;
        self.offset += 4 + length;
        Ok(record)
    }

    /// Checks that the file ends here.
    pub(crate) fn expect_end(&self) -> Result<(), String> {
        match self.file_length - self.offset {
            0 => Ok(()),
            left => Err(format!("{left} bytes follow the last opening")),
        }
    }
}

/// Checks each opening of a file against its leaf. Returns how many are missing.
///
/// # Errors
/// The file cannot be read, is malformed, or does not open these leaves.
pub fn check_openings(
    file: impl Read,
    file_length: u64,
    tile: &Tile,
    leaves: &[&[u8]],
) -> Result<u64, String> {
    let mut openings = Openings::new(file, file_length);
    let mut missing = MissingValues::default();
    for (index, leaf) in (tile.start()..).zip(leaves) {
        let record = Bytes::from(openings.record().map_err(|error| error.to_string())?);
        let private = PrivateRecord::parse(&record);
        if !record.is_empty() && private.is_none() {
            return Err("an opening is too short".to_owned());
        }
        let entry = ImportedEntry { leaf: Bytes::copy_from_slice(leaf), private };
        check_opening(index, leaf, &entry, &mut missing)?;
    }
    openings.expect_end().map(|()| missing.count)
}

/// Copies a file of openings, and empties the record of each slot that `is_erased`. Returns how many were not empty.
///
/// # Errors
/// The file is malformed, or cannot be read or written.
pub fn erase_openings(
    file: impl Read,
    file_length: u64,
    is_erased: &[bool],
    out: &mut impl io::Write,
) -> io::Result<u64> {
    let (mut openings, mut is_erased) = (Openings::new(file, file_length), is_erased.iter());
    let mut erased = 0;
    while openings.expect_end().is_err() {
        let mut record = openings.record().map_err(io::Error::other)?;
        if is_erased.next() == Some(&true) {
            erased += u64::from(!record.is_empty());
            record.clear();
        }
        out.write_all(&(record.len() as u32).to_be_bytes())?;
        out.write_all(&record)?;
    }
    Ok(erased)
}

/// Checks that `entry` has the tree's leaf and opens it, or counts it as missing.
///
/// # Errors
/// The rule that the entry breaks.
pub fn check_opening(
    index: u64,
    leaf: &[u8],
    entry: &ImportedEntry,
    missing: &mut MissingValues,
) -> Result<(), String> {
    if entry.leaf != leaf {
        return Err(format!(
            "entry {index}: the leaf sent with its value is not the leaf of the tree"
        ));
    }
    let parsed = Leaf::parse(leaf).map_err(|error| format!("entry {index}: {error}"))?;
    missing.check(LeafIndex::new(index), &parsed, entry)
}
