//! A list of records that moves to a temporary file when it grows long.
//!
//! The file only saves memory. If it cannot be created or written, as on a read-only system, the records remain in memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use parking_lot::Mutex;

use crate::sources::error::{Error, FileProblem, ProblemKind};

/// Records that are read from the file at once.
const BLOCK_RECORDS: usize = if cfg!(test) { 4 } else { 1 << 12 };
/// Records that are written at once. A shorter list needs no file, so that many short lists hold no descriptors.
const TAIL_RECORDS: usize = if cfg!(test) { 8 } else { 64 * BLOCK_RECORDS };

#[derive(Default)]
pub(crate) struct Spool<const N: usize> {
    file: Option<File>,
    /// How many records the file has.
    written: usize,
    /// The records after those.
    tail: Vec<[u8; N]>,
    /// The number of the block that was read last, and its records.
    block: Mutex<Option<(usize, Vec<[u8; N]>)>>,
}

impl<const N: usize> Spool<N> {
    pub(crate) fn len(&self) -> usize {
        self.written + self.tail.len()
    }

    pub(crate) fn push(&mut self, record: [u8; N]) {
        self.tail.push(record);
        // After a failure the tail is longer, so there is no second attempt.
        if self.tail.len() == TAIL_RECORDS && self.write_tail().is_ok() {
            self.written += TAIL_RECORDS;
            self.tail.clear();
        }
    }

    fn write_tail(&mut self) -> io::Result<()> {
        let file = self.file.take().map_or_else(tempfile::tempfile, Ok)?;
        self.file.insert(file).write_all_at(self.tail.as_flattened(), (self.written * N) as u64)
    }

    /// This is fast for indexes that rise.
    ///
    /// # Errors
    /// The temporary file cannot be read.
    pub(crate) fn get(&self, index: usize) -> Result<Option<[u8; N]>, Error> {
        if let Some(in_tail) = index.checked_sub(self.written) {
            return Ok(self.tail.get(in_tail).copied());
        }
        let (number, mut block) = (index / BLOCK_RECORDS, self.block.lock());
        let records = match block.take() {
            Some((last, records)) if last == number => records,
            _ => self.read_block(number)?,
        };
        Ok(Some(block.insert((number, records)).1[index % BLOCK_RECORDS]))
    }

    /// Visits all records in order.
    ///
    /// # Errors
    /// As [`Spool::get`], or the first error of `visit`.
    pub(crate) fn try_for_each(
        &self,
        mut visit: impl FnMut(&[u8; N]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        for number in 0..self.written / BLOCK_RECORDS {
            self.read_block(number)?.iter().try_for_each(&mut visit)?;
        }
        self.tail.iter().try_for_each(visit)
    }

    fn read_block(&self, number: usize) -> Result<Vec<[u8; N]>, Error> {
        let mut records = vec![[0; N]; BLOCK_RECORDS];
        let offset = (number * BLOCK_RECORDS * N) as u64;
        let file = self.file.as_ref().ok_or_else(|| io::ErrorKind::NotFound.into());
        file.and_then(|file| file.read_exact_at(records.as_flattened_mut(), offset)).map_err(
            |error| {
                Error::File(FileProblem::new(
                    ProblemKind::Unreadable,
                    format!("the temporary file with its row keys cannot be read: {error}"),
                    "check the disk of TMPDIR",
                ))
            },
        )?;
        Ok(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expect_all(spool: &Spool<2>, count: u16) {
        let mut visited = Vec::new();
        let visit = |record: &[u8; 2]| {
            visited.push(u16::from_be_bytes(*record));
            Ok(())
        };
        spool.try_for_each(visit).unwrap();
        assert_eq!(visited, Vec::from_iter(0..count));
        for index in (0..count).chain((0..count).rev()) {
            assert_eq!(spool.get(index.into()).unwrap(), Some(index.to_be_bytes()));
        }
        assert_eq!(spool.get(count.into()).unwrap(), None);
    }

    #[test]
    fn records_leave_the_memory_and_come_back() {
        let mut spool = Spool::default();
        for count in 0..50_u16 {
            expect_all(&spool, count);
            assert!(spool.tail.len() < TAIL_RECORDS);
            spool.push(count.to_be_bytes());
        }
    }

    #[test]
    fn records_remain_in_memory_after_a_write_has_failed() {
        let path = tempfile::NamedTempFile::new().unwrap();
        let mut spool = Spool { file: Some(path.reopen().unwrap()), ..Spool::default() };
        (0..20_u16).for_each(|number| spool.push(number.to_be_bytes()));
        // This descriptor can only read.
        spool.file = Some(File::open(&path).unwrap());
        (20..50_u16).for_each(|number| spool.push(number.to_be_bytes()));
        assert_eq!(spool.written, 16);
        expect_all(&spool, 50);
    }

    #[test]
    fn a_damaged_file_is_an_error() {
        let mut spool = Spool::default();
        (0..20_u16).for_each(|number| spool.push(number.to_be_bytes()));
        spool.file.as_ref().unwrap().set_len(3).unwrap();
        assert!(matches!(spool.get(0), Err(Error::File(_))));
        assert!(matches!(spool.try_for_each(|_| Ok(())), Err(Error::File(_))));
    }
}
