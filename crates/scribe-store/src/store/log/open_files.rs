//! The open segment files. There may be more segments than a process may have open files.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::world::disk::DiskFile;

#[derive(Debug)]
pub(crate) struct OpenFiles {
    files: BTreeMap<u32, Arc<dyn DiskFile>>,
    open_max: usize,
    /// When each segment was read last, counted in reads.
    read: BTreeMap<u32, u64>,
    reads: u64,
    /// How often a file in `log/` was replaced or removed.
    changes: u64,
}

impl OpenFiles {
    pub(crate) fn new(open_max: usize) -> Self {
        Self { files: BTreeMap::new(), open_max, read: BTreeMap::new(), reads: 0, changes: 0 }
    }

    /// The file, if it is open. Counts as a read of the segment.
    pub(crate) fn get(&mut self, number: u32) -> Option<Arc<dyn DiskFile>> {
        self.reads += 1;
        self.read.insert(number, self.reads);
        self.files.get(&number).cloned()
    }

    /// The larger, the later the segment was read; 0 if it was not read since the start.
    pub(crate) fn last_read(&self, number: u32) -> u64 {
        self.read.get(&number).copied().unwrap_or_default()
    }

    pub(crate) fn set_last_read(&mut self, number: u32, read: u64) {
        self.read.insert(number, read);
    }

    /// Keeps a file open, and closes the oldest others beyond the limit.
    pub(crate) fn keep(&mut self, number: u32, file: Arc<dyn DiskFile>) {
        self.files.insert(number, file);
        while self.files.len() > self.open_max {
            let Some(oldest) = self.files.keys().copied().find(|other| *other != number) else {
                return;
            };
            self.files.remove(&oldest);
        }
    }

    /// Closes the files from segment `from` on, because they were replaced or removed.
    pub(crate) fn forget_from(&mut self, from: u32) {
        self.files.split_off(&from);
        self.changes += 1;
    }

    /// As [`Self::forget_from`], for one segment.
    pub(crate) fn forget(&mut self, number: u32) {
        self.files.remove(&number);
        self.changes += 1;
    }

    /// A file opened before a change may be the replaced one: it must not be kept.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }
}
