//! Sealed segments whose frames are elsewhere, in the archive.
//!
//! A file `<first>.seg` counts if it is there and good. Without it, `<first>.evicted` says that the segment is no damage:
//! it has the segment's footer, which the first reader loads to find its frames. Reads go to [`Elsewhere`];
//! `evict` deletes files.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use crate::store::error::{IoContext, StoreError};
use crate::store::segment::format::{FOOTER_LENGTH_MAX, SealedSegment};
use crate::world::disk::{Disk, DiskFile, Open};

/// Where the frames of evicted segments are.
pub trait Elsewhere: Send + Sync + std::fmt::Debug {
    /// The file of a segment. Its reads are slow, and may fail for a while: with the kind `HostUnreachable`, which is no
    /// damage.
    fn open(&self, segment: &SealedSegment) -> Arc<dyn DiskFile>;

    /// For each segment, the offsets at which a read needs another request. They ascend, and lie between frames.
    ///
    /// # Errors
    /// As a read of the file.
    fn piece_starts(&self, segments: &[u32]) -> io::Result<Vec<Arc<[u64]>>> {
        Ok(segments.iter().map(|_| Arc::default()).collect())
    }

    /// All bytes of each range, perhaps several at once. A scan is no sign that a segment is read often.
    ///
    /// # Errors
    /// As a read of the file.
    fn read_ranges(
        &self,
        ranges: &[(&SealedSegment, Range<u64>)],
        _is_scan: bool,
    ) -> io::Result<Vec<Bytes>> {
        let read = ranges.iter().map(|(segment, range)| {
            let mut bytes = vec![0; (range.end - range.start) as usize];
            self.open(segment).read_exact_at(&mut bytes, range.start).map(|()| bytes.into())
        });
        read.collect()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Evicted {
    pub(crate) segments: BTreeSet<u32>,
    pub(crate) elsewhere: Option<Arc<dyn Elsewhere>>,
}

/// The footer that an evicted segment left; `None` without a good one.
pub(crate) fn read_evicted(
    disk: &dyn Disk,
    path: &Path,
) -> Result<Option<SealedSegment>, StoreError> {
    if !disk.exists(path).context("look for", path)? {
        return Ok(None);
    }
    let file = disk.open(path, Open::READ).context("open", path)?;
    let length = file.len().context("read", path)?;
    if length > FOOTER_LENGTH_MAX as u64 {
        return Ok(None);
    }
    let mut footer = vec![0; length as usize];
    file.read_exact_at(&mut footer, 0).context("read", path)?;
    Ok(SealedSegment::parse_footer(&footer).ok())
}
