//! Compresses the files of sealed segments. The caller paces it, and lets it take turns with erasures: see `rewrite`.

use std::io;

use super::damage::is_damage;
use super::segment::format::SealedSegment;
use super::view::Store;
use crate::compress::format::{Compression, compress, saves_enough};
use crate::ledger::level::FormatLevel;
use crate::limits;

/// Blocks from all over a file that tell whether it is worth compressing.
const SAMPLES: u64 = 16;

impl Store {
    /// The newest segment that waits to be compressed, among the first `count`. Eviction begins at the other end. Reads no file.
    pub fn next_to_compress(&self, count: usize) -> Option<u32> {
        (self.applied().level >= FormatLevel::COMPRESSION).then(|| waiting(self, count))?
    }

    /// Whether so many more bytes of plain segments, with their derived files, may leave less than `free_min` on the disk.
    pub fn is_tight(&self, plain_bytes: u64, free_min: u64) -> bool {
        self.log().free_bytes() < plain_bytes.saturating_mul(2).saturating_add(free_min)
    }

    /// Compresses all that waits, during a restore or a catch-up. The ledger has the level of compression, but its
    /// frame may be in a segment that is still to come.
    ///
    /// # Errors
    /// As [`Self::compress_segment`].
    pub fn compress_ahead(&self) -> io::Result<()> {
        while let Some(number) = waiting(self, usize::MAX) {
            self.0.working().and_then(|_held| self.log().allow_compression())?;
            self.compress_segment(number)?;
        }
        Ok(())
    }
}

fn waiting(store: &Store, count: usize) -> Option<u32> {
    let log = store.log();
    // Followers and most readers want the newest ones.
    let count = count.min(log.sealed_records().len().saturating_sub(limits::SEGMENTS_KEPT_AS_LOG));
    std::iter::successors(log.newest_uncompressed(count as u32), |number| {
        log.newest_uncompressed(*number)
    })
    .find(|number| !log.suspects().has(*number))
}

impl Store {
    /// Compresses the segment from [`Self::next_to_compress`], unless that would save little. Returns the plain bytes
    /// that it has read.
    ///
    /// # Errors
    /// Kind `InvalidData` if the segment is damaged; it is queued for its repair. Kind `StorageFull` if the copy does not fit.
    pub fn compress_segment(&self, number: u32) -> io::Result<u64> {
        self.log().unnoticed(number, || compress_if_worth_it(self, number))
    }
}

fn compress_if_worth_it(store: &Store, number: u32) -> io::Result<u64> {
    let (log, sealed) = (store.log(), store.log().sealed_records());
    let Some(segment) = sealed.get(number as usize).filter(|_| !log.is_evicted(number)) else {
        return Ok(0);
    };
    let sample = sample(store, segment).inspect_err(|error| {
        if is_damage(error) && !log.is_evicted(number) {
            store.suspect(number);
        }
    })?;
    if !saves_enough(sample.len() as u64, compress(&sample, Compression::LOG)?.len() as u64) {
        log.leave_plain(number);
        return Ok(sample.len() as u64);
    }
    store.0.rewrite(
        segment,
        Some(Compression::LOG),
        |frames| Ok(frames.next_frame()?.map(|placed| (placed, None))),
        // Marks are not checked: a node that catches up gets them before their erase entry.
        |_| Ok(()),
    )?;
    Ok(segment.file_length)
}

fn sample(store: &Store, segment: &SealedSegment) -> io::Result<Vec<u8>> {
    let (file, block) = (store.log().segment_file(segment.number)?, Compression::LOG.block_length);
    let mut sample = vec![0; segment.file_length.min(SAMPLES * u64::from(block)) as usize];
    let step = (segment.file_length / SAMPLES).max(block.into());
    for (number, part) in (0..).zip(sample.chunks_mut(block as usize)) {
        file.read_exact_at(part, number * step)?;
    }
    Ok(sample)
}
