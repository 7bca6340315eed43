//! The entries without a value. An erasure comes after the puts that it covers, so they are kept until the end.

use std::io::{self, BufReader, BufWriter, Read as _, Seek as _, SeekFrom, Write as _};

use scribe_proof::erasure::{Action, Ground};
use scribe_proof::{Leaf, LeafIndex, LeafKind};
use tempfile::SpooledTempFile;

use crate::ledger::erasures::Erasures;
use crate::ledger::opening::{ImportedEntry, Opened};

/// More than this goes into a temporary file.
const MEMORY_BYTES: usize = 1 << 20;

/// Notes the entries without a value. A transfer goes on after one: it may be the only way to save the others.
#[derive(Debug, Default)]
pub struct MissingValues {
    /// How many there are, erased or not.
    pub count: u64,
    /// The first of them.
    pub first: Option<LeafIndex>,
    /// `u64 index ‖ u8 kind ‖ u16 length, key` of each.
    noted: Option<BufWriter<SpooledTempFile>>,
    /// Reported at the end, where it is not mistaken for a fault of an entry.
    failure: Option<io::Error>,
}

/// The entries without a value that no erasure covers.
#[derive(Debug, Default, Clone, Copy)]
pub struct Lost {
    /// How many there are.
    pub count: u64,
    /// Not among them: the covered entries whose erase entry records a loss.
    pub recorded: u64,
    first: Option<LeafIndex>,
}

/// Whether the erase entry `by` records a loss, and no order to erase.
pub(crate) fn is_loss(erasures: &Erasures, by: LeafIndex) -> bool {
    let action = crate::ledger::erasures::compact::CompactErasures::entry(erasures, by)
        .map(|entry| entry.erasure.action);
    matches!(action, Some(Action::Erase { ground: Ground::Lost, .. }))
}

impl MissingValues {
    /// Checks the opening of an entry, or notes it as missing.
    pub fn check(
        &mut self,
        index: LeafIndex,
        leaf: &Leaf<'_>,
        entry: &ImportedEntry,
    ) -> Result<(), String> {
        match Opened::of(leaf, entry.private.as_ref()) {
            Opened::Missing => self.note(index, leaf),
            opened => opened.expect_good(index)?,
        }
        Ok(())
    }

    /// Notes an entry without a value.
    pub fn note(&mut self, index: LeafIndex, leaf: &Leaf<'_>) {
        self.count += 1;
        self.first = Some(self.first.map_or(index, |first| first.min(index)));
        let new = || BufWriter::new(SpooledTempFile::new(MEMORY_BYTES));
        let noted = self.noted.get_or_insert_with(new);
        let length = (leaf.key.len() as u16).to_be_bytes();
        let parts = [&index.get().to_be_bytes()[..], &[leaf.kind as u8], &length, leaf.key];
        if let Err(error) = parts.iter().try_for_each(|part| noted.write_all(part)) {
            self.failure = Some(error);
        }
    }

    /// Counts those that `erasures` do not cover. `on_put` gets index and key of each such put.
    ///
    /// # Errors
    /// The temporary file failed.
    pub fn lost(
        &mut self,
        erasures: &Erasures,
        mut on_put: impl FnMut(LeafIndex, &[u8]),
    ) -> io::Result<Lost> {
        if let Some(error) = &self.failure {
            return Err(io::Error::new(error.kind(), error.to_string()));
        }
        let (mut lost, mut key) = (Lost::default(), Vec::new());
        let Some(noted) = &mut self.noted else { return Ok(lost) };
        noted.rewind()?;
        let mut reader = BufReader::new(noted.get_mut());
        for _ in 0..self.count {
            let mut head = [0; 11];
            reader.read_exact(&mut head)?;
            let [index @ .., kind, high, low] = head;
            key.resize(u16::from_be_bytes([high, low]).into(), 0);
            reader.read_exact(&mut key)?;
            let index = LeafIndex::new(u64::from_be_bytes(index));
            if kind == LeafKind::Put as u8 {
                if let Some(by) = erasures.erased_by(&key, index) {
                    lost.recorded += u64::from(is_loss(erasures, by));
                    continue;
                }
                on_put(index, &key);
            }
            lost.count += 1;
            lost.first.get_or_insert(index);
        }
        noted.seek(SeekFrom::End(0))?;
        Ok(lost)
    }
}

impl Lost {
    /// The error counts them, and names the first.
    pub fn expect_none(self) -> Result<(), String> {
        let Some(first) = self.first else { return Ok(()) };
        Err(format!(
            "each entry needs its salt and value, or an erasure that covers it; found {} without either, the first is entry {first}",
            self.count
        ))
    }
}

#[cfg(test)]
mod tests {
    use scribe_proof::TreeSize;
    use scribe_proof::erasure::{Erasure, Keys};
    use scribe_proof::leaf::SystemKind;

    use super::*;

    #[test]
    fn only_covered_puts_are_erased_also_beyond_memory() {
        let (mut missing, count) = (MissingValues::default(), 100_000);
        for index in 1..=count {
            let kind = if index == 7 { LeafKind::Delete } else { LeafKind::Put };
            let key: &[u8] = if index == 9 { b"other" } else { b"gone/1" };
            missing.note(LeafIndex::new(index), &Leaf { kind, key, ..Leaf::PUT });
        }
        assert!(missing.noted.as_ref().unwrap().get_ref().is_rolled());
        let action = Action::Erase {
            ground: Ground::Request,
            below: TreeSize::new(count),
            only_last: false,
        };
        let body = Erasure::new(action, Keys::prefix(b"gone/")).to_body();
        let (kind, subtype) = (LeafKind::System, SystemKind::Erasure as u16);
        let mut erasures = Erasures::default();
        let leaf = Leaf { kind, subtype, key: b"gone/", body: &body, ..Leaf::PUT };
        erasures.fold(LeafIndex::new(count + 1), &leaf);
        let mut puts = Vec::new();
        let lost = missing.lost(&erasures, |index, _| puts.push(index.get())).unwrap();
        assert_eq!((lost.count, puts), (3, vec![9, count]));
        assert!(lost.expect_none().unwrap_err().ends_with("entry 7"));
    }
}
