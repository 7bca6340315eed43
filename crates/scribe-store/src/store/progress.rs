//! A file with one tree size: how far some work has come. A missing or damaged file says 0, and the work is repeated.

use std::io;
use std::path::Path;

use scribe_proof::index::TreeSize;

use crate::world::disk::{Disk, Open};

/// `u64 size ‖ u32 CRC`.
const LENGTH: usize = 12;

fn encode(size: TreeSize) -> [u8; LENGTH] {
    let (mut bytes, size) = ([0; LENGTH], size.get().to_be_bytes());
    bytes[..8].copy_from_slice(&size);
    bytes[8..].copy_from_slice(&crc32c::crc32c(&size).to_be_bytes());
    bytes
}

/// The size in the file.
pub fn read(disk: &dyn Disk, path: &Path) -> TreeSize {
    let mut bytes = [0; LENGTH];
    let read = disk.open(path, Open::READ).and_then(|file| file.read_exact_at(&mut bytes, 0));
    let size = TreeSize::new(bytes.first_chunk().copied().map_or(0, u64::from_be_bytes));
    if read.is_ok() && bytes == encode(size) { size } else { TreeSize::EMPTY }
}

/// Crash in here: the old size, the new one, or 0.
pub(crate) fn write(disk: &dyn Disk, path: &Path, size: TreeSize) -> io::Result<()> {
    let file = disk.open(path, Open::CREATE)?;
    file.write_all_at(&encode(size), 0)?;
    file.sync_all()?;
    path.parent().map_or(Ok(()), |directory| disk.sync_dir(directory))
}
