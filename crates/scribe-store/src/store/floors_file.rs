//! `floors`: how far each other member's log is known to reach. Byte map in `docs/format-log.md`.
//!
//! The file only helps to notice a member that was put back to an older copy. So a damaged one counts as empty.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use scribe_proof::index::LeafIndex;

use super::Store;
use super::paths::FLOORS_NAME;
use super::segment::frame::LogId;
use crate::world::disk::{Disk, Open};

const MAGIC: &[u8; 8] = b"SCRFLOR1";
/// Far more than the floors of any cluster take.
const LENGTH_MAX: u64 = 64 * 1_024;

/// For each node id: a committed log entry that this node has had on its disk.
pub type Floors = BTreeMap<u64, LogId>;

impl Store {
    /// The floors that this node has saved. Blocks.
    pub fn load_floors(&self) -> Floors {
        let read = || {
            let file = self.log().disk().open(&self.directory().join(FLOORS_NAME), Open::READ)?;
            let mut bytes = vec![0; file.len()?.min(LENGTH_MAX) as usize];
            file.read_exact_at(&mut bytes, 0).map(|()| bytes)
        };
        let found = read().ok().and_then(|bytes| parse(&bytes));
        let own = found.filter(|(owner, _)| *owner == self.log().identity().node_id);
        own.map(|(_, floors)| floors).unwrap_or_default()
    }
}

/// Whether the node of this data directory has had peers. Blocks.
///
/// # Errors
/// The disk refuses.
pub fn has_floors(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    disk.exists(&directory.join(FLOORS_NAME))
}

/// Forgets the peers of this data directory. Blocks.
///
/// # Errors
/// The disk refuses.
pub fn remove_floors(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    if has_floors(disk, directory)? { disk.remove(&directory.join(FLOORS_NAME)) } else { Ok(()) }
}

impl Store {
    /// Without `syncs`, a power cut may leave earlier floors, or none. Blocks.
    ///
    /// # Errors
    /// The disk refuses.
    pub fn save_floors(&self, floors: &Floors, syncs: bool) -> io::Result<()> {
        let (disk, bytes) = (self.log().disk(), encode(self.log().identity().node_id, floors));
        let file = disk.open(&self.directory().join(FLOORS_NAME), Open::CREATE)?;
        file.write_all_at(&bytes, 0)?;
        if file.len()? > bytes.len() as u64 {
            file.set_len(bytes.len() as u64)?;
        }
        if syncs { file.sync_all().and_then(|()| disk.sync_dir(self.directory())) } else { Ok(()) }
    }

    /// The log entry that has a leaf; `None` if it cannot be read. Blocks.
    pub fn log_id_of(&self, index: LeafIndex) -> Option<LogId> {
        let (position, _) = self.0.locate(index).ok()??;
        Some(self.log().frame_at(position).ok()?.log_id)
    }
}

fn encode(owner: u64, floors: &Floors) -> Vec<u8> {
    let numbers = floors.iter().flat_map(|(node, floor)| [*node, floor.term, floor.index.0]);
    let mut bytes = MAGIC.to_vec();
    bytes.extend([owner].into_iter().chain(numbers).flat_map(u64::to_be_bytes));
    bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
    bytes
}

/// The id of the node that has saved the floors, and the floors.
pub(crate) fn parse(bytes: &[u8]) -> Option<(u64, Floors)> {
    let numbers = bytes.strip_prefix(MAGIC)?.as_chunks().0.iter().copied().map(u64::from_be_bytes);
    let numbers = Vec::from_iter(numbers);
    let (owner, rows) = numbers.split_first()?;
    let rows = rows.as_chunks().0.iter();
    let floors = rows.map(|[node, term, index]| (*node, LogId::new(*term, *index))).collect();
    (encode(*owner, &floors) == bytes).then_some((*owner, floors))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_has_its_byte_map_and_notices_each_flipped_bit() {
        let floors = Floors::from([(2, LogId::new(3, 0x0405))]);
        let bytes = encode(1, &floors);
        assert_eq!(
            crate::codec::hex(&bytes[..40]),
            "534352464c4f52310000000000000001000000000000000200000000000000030000000000000405"
        );
        assert_eq!(parse(&bytes), Some((1, floors)));
        for bit in 0..8 * bytes.len() {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((parse(&flipped), parse(&bytes[..bit / 8])), (None, None));
        }
    }
}
