//! Notes the segments that have no [strays](may_have_strays). An erasure reads such a segment only if it covers a put there, so
//! the first one need not read the whole archive.
//!
//! The file `stray-free` has one record for each segment, at eight times its number. The record is a hash of the segment. A
//! missing, torn or foreign record says nothing, and the erasure then reads the segment. So the file needs no sync.

use std::io;

use scribe_proof::hash::sha256;

use super::paths::STRAY_FREE_NAME;
use super::segment::erased::may_have_strays;
use super::segment::format::SealedSegment;
use super::view::Store;
use crate::world::disk::{Open, read_full_at};

const RECORD_LENGTH: usize = 8;

fn record_of(number: u32, body_sha256: &[u8; 32]) -> [u8; RECORD_LENGTH] {
    let hash = sha256(&[&b"SCRSTRAY1"[..], &number.to_be_bytes(), body_sha256].concat());
    hash.as_bytes().first_chunk().copied().unwrap_or_default()
}

/// The content of the file.
pub(super) struct StrayFreeSegments(Vec<u8>);

impl StrayFreeSegments {
    pub(super) fn has(&self, segment: &SealedSegment) -> bool {
        let record = self.0.as_chunks().0.get(segment.number as usize);
        record == Some(&record_of(segment.number, &segment.body_sha256.0))
    }
}

impl Store {
    /// The notes on the first `count` segments. Blocks.
    pub(super) fn stray_free_segments(&self, count: usize) -> StrayFreeSegments {
        let mut bytes = vec![0; count * RECORD_LENGTH];
        let file = self.log().disk().open(&self.directory().join(STRAY_FREE_NAME), Open::READ);
        let length = file.and_then(|file| read_full_at(&*file, &mut bytes, 0));
        bytes.truncate(length.unwrap_or(0));
        StrayFreeSegments(bytes)
    }

    /// Reads a segment up to its first stray, and notes it if it has none. Blocks.
    pub(super) fn look_for_strays(&self, segment: &SealedSegment) -> io::Result<()> {
        let mut frames = self.log().frames_of(segment)?;
        while let Some(placed) = frames.next_frame()? {
            if may_have_strays(&placed.frame, placed.tree_size) {
                return Ok(());
            }
        }
        self.note_stray_free(segment)
    }

    pub(crate) fn note_stray_free(&self, segment: &SealedSegment) -> io::Result<()> {
        let _held = self.0.working()?;
        let file = self.log().disk().open(&self.directory().join(STRAY_FREE_NAME), Open::CREATE)?;
        let offset = u64::from(segment.number) * RECORD_LENGTH as u64;
        file.write_all_at(&record_of(segment.number, &segment.body_sha256.0), offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_has_its_vector() {
        assert_eq!(crate::codec::hex(&record_of(5, &[7; 32])), "332b4b3d713733d4");
    }
}
