//! How far a pass of erasure has come, so that a restart or a new leader goes on from there.

use std::io;

use scribe_proof::index::TreeSize;

use super::Store;
use super::paths::PASS_NAME;
use crate::world::disk::Open;

/// `u64 from ‖ u64 below ‖ u32 next ‖ u32 CRC`.
const LENGTH: usize = 24;

/// The erasures among the first `from` leaves are carried out. So are those among the first `below` leaves, in the
/// segments before `next`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Pass {
    /// Where the erasures of the pass begin.
    pub from: TreeSize,
    /// Where they end.
    pub below: TreeSize,
    /// The first segment that may have work left.
    pub next: u32,
}

impl Pass {
    /// The state between two passes.
    pub fn behind(erased: TreeSize) -> Pass {
        Pass { from: erased, below: erased, next: 0 }
    }

    /// The segments that are left for the erasures among the first `below` leaves, ascending. Blocks.
    ///
    /// # Errors
    /// What the key index cannot read.
    pub fn left(&self, store: &Store, below: TreeSize) -> io::Result<Vec<u32>> {
        let mut left = store.segments_to_erase(self.from, below)?;
        if self.next > 0 && self.below <= below {
            let newer = match self.below < below {
                true => store.segments_to_erase(self.below, below)?,
                false => Vec::new(),
            };
            left.retain(|number| *number >= self.next || newer.binary_search(number).is_ok());
        }
        Ok(left)
    }

    /// How far the pass over this node's files is. Without a good record, it begins anew. Blocks.
    pub fn of_files(store: &Store) -> Pass {
        let (from, _) = store.carried_out();
        let (mut bytes, path) = ([0; LENGTH], store.directory().join(PASS_NAME));
        let file = store.log().disk().open(&path, Open::READ);
        let read = file.and_then(|file| file.read_exact_at(&mut bytes, 0));
        let found = read.ok().and_then(|_| Pass::parse(&bytes));
        found.filter(|found| found.from == from).unwrap_or(Pass::behind(from))
    }

    /// Records it for this node's files. After a crash in here, some segments are read again. Blocks.
    ///
    /// # Errors
    /// The disk refuses.
    pub fn save(&self, store: &Store) -> io::Result<()> {
        store.note_pass(&self.encode())
    }

    fn encode(&self) -> [u8; LENGTH] {
        let mut bytes = [0; LENGTH];
        bytes[..8].copy_from_slice(&self.from.get().to_be_bytes());
        bytes[8..16].copy_from_slice(&self.below.get().to_be_bytes());
        bytes[16..20].copy_from_slice(&self.next.to_be_bytes());
        let crc = crc32c::crc32c(&bytes[..20]);
        bytes[20..].copy_from_slice(&crc.to_be_bytes());
        bytes
    }

    pub(crate) fn parse(bytes: &[u8]) -> Option<Pass> {
        let size =
            |at: usize| Some(TreeSize::new(u64::from_be_bytes(*bytes.get(at..)?.first_chunk()?)));
        let next = u32::from_be_bytes(*bytes.get(16..)?.first_chunk()?);
        Some(Pass { from: size(0)?, below: size(8)?, next }).filter(|pass| pass.encode() == bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_has_its_byte_map_and_notices_each_flipped_bit() {
        let pass = Pass { from: TreeSize::new(2), below: TreeSize::new(0x0304), next: 5 };
        let bytes = pass.encode();
        assert_eq!(crate::codec::hex(&bytes[..20]), "0000000000000002000000000000030400000005");
        assert_eq!(Pass::parse(&bytes), Some(pass));
        for bit in 0..8 * LENGTH {
            let mut flipped = bytes;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((Pass::parse(&flipped), Pass::parse(&bytes[..bit / 8])), (None, None));
        }
    }
}
