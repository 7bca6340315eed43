//! The timestamps of all entries so far. An index state names the time of an entry that may be long before it.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;

use crate::observers::audit::scratch::Scratch;
use crate::observers::audit::sorter::Sizes;

/// The newest are in memory, all others in a temporary file.
pub(crate) struct Times {
    newest: Vec<[u8; 8]>,
    newest_max: usize,
    file: Option<File>,
    in_file: u64,
    scratch: Scratch,
}

impl Times {
    pub(crate) fn new(sizes: Sizes, scratch: Scratch) -> Times {
        // Without a disk, as many entries fit here as into a sorter.
        Times {
            newest: Vec::new(),
            newest_max: sizes.memory_bytes / 4,
            file: None,
            in_file: 0,
            scratch,
        }
    }

    pub(crate) fn push(&mut self, timestamp_ms: u64) -> io::Result<()> {
        // Inverted, so that zeros which a disk invents are no possible time.
        self.newest.push((!timestamp_ms).to_be_bytes());
        if self.newest.len() > self.newest_max {
            let file = match &mut self.file {
                Some(file) => file,
                none => none.insert(self.scratch.file()?),
            };
            file.write_all(self.newest.as_flattened())?;
            self.in_file += self.newest.len() as u64;
            self.newest.clear();
        }
        Ok(())
    }

    /// The time of an entry that was pushed.
    pub(crate) fn of(&self, index: u64) -> io::Result<u64> {
        let mut bytes = [0; 8];
        match &self.file {
            Some(file) if index < self.in_file => {
                file.read_exact_at(&mut bytes, 8 * index)?;
                if bytes == [0; 8] {
                    return Err(io::Error::other("it has zeros where a time was written"));
                }
            }
            _ => bytes = self.newest[(index - self.in_file) as usize],
        }
        Ok(!u64::from_be_bytes(bytes))
    }
}
