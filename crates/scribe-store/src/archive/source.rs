//! The log that is archived: committed bytes of segment files.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::store::Store;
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
pub trait Source: Clone + Send + Sync + 'static {
    /// Id of the ledger, in each segment.
    fn cluster_id(&self) -> [u8; 16];

    /// The sealed segments, oldest first.
    fn sealed(&self) -> Arc<Vec<SealedSegment>>;

    /// How much of a segment can be archived now. Committed bytes never change. Nothing of a full segment until it is
    /// sealed: then its footer belongs to it.
    fn committed(&self, segment: u32) -> Committed;

    /// Bytes of a segment file.
    ///
    /// # Errors
    /// What the disk refuses.
    fn read(&self, segment: u32, offset: u64, length: u64) -> io::Result<Bytes>;
}

impl Source for Store {
    fn cluster_id(&self) -> [u8; 16] {
        self.log().identity().cluster_id
    }

    fn sealed(&self) -> Arc<Vec<SealedSegment>> {
        self.log().sealed()
    }

    fn committed(&self, segment: u32) -> Committed {
        if let Some(sealed) = self.log().sealed().get(segment as usize) {
            return Committed { length: sealed.file_length, whole: true };
        }
        // What is applied is committed.
        let last = self.applied().last_log_id.and_then(|last| self.log().position(last.index));
        match last {
            Some(last) if last.segment == segment => {
                Committed { length: u64::from(last.offset) + u64::from(last.length), whole: false }
            }
            _ => Committed::default(),
        }
    }

    fn read(&self, segment: u32, offset: u64, length: u64) -> io::Result<Bytes> {
        let beyond = |_| io::Error::other("a segment file has at most 4 GiB");
        let (offset, length) =
            (offset.try_into().map_err(beyond)?, length.try_into().map_err(beyond)?);
        self.log().read_raw(segment, offset, length)
    }
}
