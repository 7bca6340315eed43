//! A sorted run in memory. Unlike [`scribe_proof::order::MemoryRun`], it takes over the hashes of the runs that it is
//! merged from, so it has checksums that show whether those can be trusted.

use std::io;

use scribe_proof::hash::{Hash, leaf_hash};
use scribe_proof::order::{Record, RunReader};
use scribe_proof::tree::HashReader;

use super::record::Encoded;
use crate::store::damage::corrupt;
use crate::store::subtree_roots::SubtreeRoots;

#[derive(Debug, Default)]
pub(super) struct MemoryWriter {
    bytes: Vec<u8>,
    ends: Vec<usize>,
    hashes: Vec<Hash>,
}

impl MemoryWriter {
    /// Appends the next record. `hash` is its leaf hash, if an intact run has that.
    pub(super) fn push(&mut self, record: Encoded<'_>, hash: Option<Hash>) -> io::Result<()> {
        if hash.is_none() {
            Record::parse(record.0).map_err(|error| corrupt(error.to_string()))?;
        }
        self.hashes.push(hash.unwrap_or_else(|| leaf_hash(record.0)));
        self.bytes.extend_from_slice(record.0);
        self.ends.push(self.bytes.len());
        Ok(())
    }

    /// Copies the subtrees over the first records from `earlier`, as far as both runs are equal.
    pub(super) fn finish(self, earlier: Option<&RunInMemory>) -> RunInMemory {
        let checksum = crc32c::crc32c(&self.bytes);
        let roots = SubtreeRoots::over(&self.hashes, earlier.map(|run| &run.roots));
        RunInMemory { bytes: self.bytes, checksum, ends: self.ends, roots }
    }
}

#[derive(Debug)]
pub(super) struct RunInMemory {
    bytes: Vec<u8>,
    /// The CRC32C of `bytes`.
    checksum: u32,
    /// Where each record ends. Only answers use these offsets, and the node verifies each answer.
    ends: Vec<usize>,
    roots: SubtreeRoots,
}

impl RunInMemory {
    /// All records, for a merge. The error has kind `InvalidData`, and means that a record or a hash has changed.
    pub(super) fn checked_records(&self) -> io::Result<&[u8]> {
        if crc32c::crc32c(&self.bytes) != self.checksum || !self.roots.is_intact() {
            return Err(corrupt("a sorted run in memory does not match its checksum"));
        }
        Ok(&self.bytes)
    }

    pub(super) fn leaf_hash(&self, place: usize) -> Option<Hash> {
        self.roots.node(0, place)
    }

    #[cfg(test)]
    pub(super) fn parts_mut(&mut self) -> (&mut [u8], &mut SubtreeRoots) {
        (&mut self.bytes, &mut self.roots)
    }
}

fn beyond_the_end() -> io::Error {
    io::Error::other("a read goes beyond the end of a sorted run")
}

impl HashReader for RunInMemory {
    type Error = io::Error;

    fn read(&self, level: u8, start: u64, count: usize, out: &mut Vec<Hash>) -> io::Result<()> {
        for number in (start..).take(count) {
            out.push(self.subtree(8 * u32::from(level), number)?.ok_or_else(beyond_the_end)?);
        }
        Ok(())
    }

    fn subtree(&self, height: u32, number: u64) -> io::Result<Option<Hash>> {
        Ok(self.roots.node(height as usize, number as usize))
    }
}

impl RunReader for RunInMemory {
    fn length(&self) -> u64 {
        self.ends.len() as u64
    }

    fn record(&self, place: u64, out: &mut Vec<u8>) -> io::Result<()> {
        let end = *self.ends.get(place as usize).ok_or_else(beyond_the_end)?;
        let start = place.checked_sub(1).map_or(0, |before| self.ends[before as usize]);
        out.extend_from_slice(self.bytes.get(start..end).ok_or_else(beyond_the_end)?);
        Ok(())
    }
}
