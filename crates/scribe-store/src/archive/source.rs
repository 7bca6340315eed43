//! The log that is archived: committed bytes of segment files.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::cursor::{Cursor, Place};
use crate::ledger::filter::FullFilter;
use crate::store::Store;
use crate::store::damage::corrupt;
use crate::store::segment::erased::filtered_piece;
use crate::store::segment::format::SealedSegment;

/// How much of a segment file is committed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Committed {
    /// Bytes from the start of the file.
    pub length: u64,
    /// Whether that is the whole file, with its footer.
    pub whole: bool,
}

/// A log that can be archived. Its methods wait for the disk.
pub trait ArchivableLog: Clone + Send + Sync + 'static {
    /// Id of the ledger, in each segment.
    fn cluster_id(&self) -> [u8; 16];

    /// The sealed segments, oldest first. Evicted ones may lack their sparse tables.
    fn sealed(&self) -> Arc<Vec<SealedSegment>>;

    /// How much of a segment can be archived now. The length never shrinks, and only an erasure changes committed bytes.
    /// The footer belongs to a segment once it is sealed.
    fn committed(&self, segment: u32) -> Committed;

    /// Bytes of a segment file.
    ///
    /// # Errors
    /// What the disk refuses.
    fn read(&self, segment: u32, offset: u64, length: u64) -> io::Result<Bytes>;

    /// A piece that begins at `from`, without what the erasures of sealed segments cover; `None` if it stays.
    ///
    /// # Errors
    /// The erasures are not known, or a frame is damaged.
    fn filter(&self, _from: &Cursor, _piece: &Bytes) -> io::Result<Option<Bytes>> {
        Ok(None)
    }

    /// Whether two copies of a piece differ only in what erasures remove. Either may have passed more of them.
    ///
    /// # Errors
    /// The erasures are not known.
    fn is_same(&self, _from: &Cursor, one: &Bytes, other: &Bytes) -> io::Result<bool> {
        Ok(one == other)
    }
}

impl ArchivableLog for Store {
    fn cluster_id(&self) -> [u8; 16] {
        self.log().identity().cluster_id
    }

    fn sealed(&self) -> Arc<Vec<SealedSegment>> {
        self.log().sealed_records()
    }

    fn committed(&self, segment: u32) -> Committed {
        // What is applied is committed.
        let applied = self.applied().last_log_id;
        let unsealed = applied.and_then(|last| self.log().unsealed_end(segment, last.index));
        // In this order, because the sealer may finish between the two looks.
        match self.log().sealed_records().get(segment as usize) {
            Some(sealed) => Committed { length: sealed.file_length, whole: true },
            None => Committed { length: unsealed.map_or(0, u64::from), whole: false },
        }
    }

    fn read(&self, segment: u32, offset: u64, length: u64) -> io::Result<Bytes> {
        let beyond = |_| io::Error::other("a segment file has at most 4 GiB");
        let (offset, length) =
            (offset.try_into().map_err(beyond)?, length.try_into().map_err(beyond)?);
        self.log().read_raw(segment, offset, length)
    }

    fn filter(&self, from: &Cursor, piece: &Bytes) -> io::Result<Option<Bytes>> {
        let Place { segment, offset } = from.place;
        let filter = |filter: &FullFilter<'_>| {
            filtered_piece(piece, offset, from.tree_size, filter).transpose()
        };
        self.0.with_filter(segment, self.sealed_erasures()?, filter)?.transpose().map_err(corrupt)
    }

    fn is_same(&self, from: &Cursor, one: &Bytes, other: &Bytes) -> io::Result<bool> {
        if one == other {
            return Ok(true);
        }
        self.with_erasures(|erasures| {
            // The other side may have sealed an erasure that is only applied here.
            let filter = FullFilter::widest(erasures);
            let filtered = |piece: &Bytes| {
                let new = filtered_piece(piece, from.place.offset, from.tree_size, &filter).ok()?;
                Some(new.unwrap_or_else(|| piece.clone()))
            };
            erasures.newest_erase().is_some()
                && filtered(one).is_some_and(|one| Some(one) == filtered(other))
        })
    }
}
