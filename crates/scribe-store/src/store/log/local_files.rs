//! The sealed segments whose files are on this disk. Duties ask for their bytes each second, so the sums are kept. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::store::segment::format::SealedSegment;

#[derive(Debug, Clone, Copy)]
struct FileLengths {
    plain: u64,
    /// `None` if the file is plain.
    compressed: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct LocalFiles {
    lengths: BTreeMap<u32, FileLengths>,
    /// The plain files that this process has not tried to compress.
    pub(super) decompressed: BTreeSet<u32>,
    pub(super) plain_bytes: u64,
    pub(super) stored_bytes: u64,
}

impl LocalFiles {
    /// Notes the file of a segment, in place of an earlier one. `compressed` is its length if it is compressed.
    pub(super) fn insert(&mut self, segment: &SealedSegment, compressed: Option<u64>) {
        let plain = segment.file_length;
        self.remove(segment.number);
        self.lengths.insert(segment.number, FileLengths { plain, compressed });
        self.decompressed.extend(compressed.is_none().then_some(segment.number));
        self.plain_bytes += plain;
        self.stored_bytes += compressed.unwrap_or(plain);
    }

    pub(super) fn remove(&mut self, number: u32) {
        if let Some(FileLengths { plain, compressed }) = self.lengths.remove(&number) {
            self.decompressed.remove(&number);
            self.plain_bytes -= plain;
            self.stored_bytes -= compressed.unwrap_or(plain);
        }
    }

    pub(super) fn numbers(&self) -> Vec<u32> {
        self.lengths.keys().copied().collect()
    }

    /// `None` unless the file is here, and compressed.
    pub(super) fn compressed_length(&self, number: u32) -> Option<u64> {
        self.lengths.get(&number)?.compressed
    }
}
