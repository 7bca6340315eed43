//! `vote` and `watermarks`: files of two slots, with zeros between them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::store::error::{IoContext, StoreError};
use crate::world::disk::{Disk, DiskFile, Open, read_around, read_full_at};

/// Reads both slots of a file, and says whether all bytes are readable. No check accepts an unreadable slot.
pub(crate) fn read_slots<const N: usize>(
    file: &dyn DiskFile,
    slot_length: usize,
) -> io::Result<([[u8; N]; 2], bool)> {
    let mut bytes = vec![0; slot_length + N];
    let mut gone = Vec::new();
    read_around(file, &mut bytes, 0, &mut gone)?;
    let mut slots = [[0; N]; 2];
    for (slot, found) in slots.iter_mut().zip(bytes.chunks(slot_length)) {
        slot.copy_from_slice(&found[..N]);
    }
    Ok((slots, gone.is_empty()))
}

/// Replaces a partly unreadable file. Writing to it could fail: the system first reads the sector.
pub(crate) fn replace<const N: usize>(
    disk: &dyn Disk,
    path: &Path,
    slot_length: usize,
    slots: [[u8; N]; 2],
) -> Result<Arc<dyn DiskFile>, StoreError> {
    let new = path.with_extension("new");
    let file = disk.open(&new, Open::CREATE).context("create", &new)?;
    file.set_len(0).context("cut", &new)?;
    let mut bytes = vec![0; slot_length];
    bytes[..N].copy_from_slice(&slots[0]);
    bytes.extend_from_slice(&slots[1]);
    file.write_all_at(&bytes, 0).context("write", &new)?;
    file.sync_all().context("sync", &new)?;
    // Crash here: the old file, which is as readable as before, or the new one.
    disk.rename(&new, path).context("rename", &new)?;
    let dir = path.parent().unwrap_or(path);
    disk.sync_dir(dir).context("sync", dir)?;
    Ok(file)
}

/// Zeroes damage between the two slots and cuts it behind them, so that the audit accepts the file. These bytes are
/// never read. Crash here: the damage is still there, or part of it.
pub(crate) fn clear_around(
    file: &dyn DiskFile,
    slot_length: usize,
    record_length: usize,
) -> io::Result<()> {
    let end = (slot_length + record_length) as u64;
    let mut between = vec![0; slot_length - record_length];
    read_full_at(file, &mut between, record_length as u64)?;
    let (blank, longer) = (between.iter().all(|byte| *byte == 0), file.len()? > end);
    if blank && !longer {
        return Ok(());
    }
    if longer {
        file.set_len(end)?;
    }
    if !blank {
        between.fill(0);
        file.write_all_at(&between, record_length as u64)?;
    }
    file.sync_all()
}
