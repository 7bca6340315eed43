//! `LOCK`: one process at a time has a data directory open.

use std::any::Any;
use std::io;
use std::path::Path;

use super::error::StoreError;
use crate::world::disk::Disk;

/// The lock file. It is always empty; that it exists says nothing.
pub const LOCK_NAME: &str = "LOCK";

/// Held while a data directory is open. The operating system releases it when the process ends or is killed.
pub struct DirLock {
    _guard: Box<dyn Any + Send>,
}

impl std::fmt::Debug for DirLock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DirLock")
    }
}

impl DirLock {
    /// Locks a data directory. [`StoreError::Locked`] if another process has it open.
    pub fn take(disk: &dyn Disk, dir: &Path) -> Result<Self, StoreError> {
        let path = dir.join(LOCK_NAME);
        match disk.try_lock(&path) {
            Ok(guard) => Ok(Self { _guard: guard }),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(StoreError::Locked { path })
            }
            Err(error) => Err(StoreError::io("lock", &path, error)),
        }
    }
}
