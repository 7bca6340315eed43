//! Checks the data directory itself: whether its disk responds, and whether it still exists.

use std::io;

use super::lock::LOCK_NAME;
use super::paths::VOTE_NAME;
use super::view::Store;
use crate::world::disk::Open;

impl Store {
    /// Makes the disk of the log finish one write, and changes no content. Blocks.
    ///
    /// # Errors
    /// What the disk refuses.
    pub fn probe_disk(&self) -> io::Result<()> {
        let lock = self.log().disk().open(&self.directory().join(LOCK_NAME), Open::READ_WRITE)?;
        // The file is empty. This changes its time, so that the sync must reach the device.
        lock.set_len(0)?;
        lock.sync_all()
    }

    /// Whether the data directory was removed, emptied or moved. Open files would still take writes, which no restart finds.
    pub fn is_directory_gone(&self) -> bool {
        matches!(self.log().disk().exists(&self.directory().join(VOTE_NAME)), Ok(false))
    }
}
