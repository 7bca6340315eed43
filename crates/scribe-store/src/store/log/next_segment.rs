//! Allocates the next segment file ahead: allocating while writing stalled for seconds under load.
//!
//! `next.seg` is allocated and synced, and its name is durable, before the writer gets it and renames it. It is
//! always a new file: no frame of an old segment can come back.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::store::paths::NEXT_NAME;
use crate::world::disk::{Disk, DiskFile, Open};
use crate::world::worker::{Bell, Condition, Step};

/// A segment allocated ahead takes at most one part in this many of the free space.
const ALLOCATED_SHARE: u64 = 32;

#[derive(Debug)]
enum Stage {
    Wanted,
    Making,
    Ready(Arc<dyn DiskFile>),
    /// Taken, or the allocation failed. Nothing happens until a file is wanted again.
    Idle,
    Stopped,
}

#[derive(Debug)]
pub(crate) struct NextSegment {
    stage: Mutex<Stage>,
    /// The writer waits for it.
    pub(crate) changed: Condition,
    pub(crate) bell: Bell,
}

impl NextSegment {
    pub(crate) fn new() -> Self {
        Self { stage: Mutex::new(Stage::Wanted), changed: Condition::new(), bell: Bell::default() }
    }

    /// Takes the file, and waits while it is being allocated; `None` if that failed.
    pub(crate) fn take(&self) -> Option<Arc<dyn DiskFile>> {
        let mut stage = self.stage.lock();
        while matches!(*stage, Stage::Wanted | Stage::Making) {
            self.changed.wait(&mut stage);
        }
        match std::mem::replace(&mut *stage, Stage::Idle) {
            Stage::Ready(file) => Some(file),
            Stage::Stopped => {
                *stage = Stage::Stopped;
                None
            }
            _ => None,
        }
    }

    /// Asks for another file. Call it only after the file taken last has its final name.
    pub(crate) fn want(&self) {
        let mut stage = self.stage.lock();
        if matches!(*stage, Stage::Idle) {
            *stage = Stage::Wanted;
            self.bell.ring();
        }
    }

    pub(crate) fn stop(&self) {
        *self.stage.lock() = Stage::Stopped;
        self.changed.notify_all();
        self.bell.ring();
    }

    /// Allocates a file if one is wanted. Any error but a full disk goes to `poison`: on a full disk the writer
    /// itself fails when it needs space, and the sequencer refuses writes long before.
    pub(crate) fn step(
        &self,
        disk: &dyn Disk,
        log_dir: &Path,
        length: u64,
        poison: impl Fn(io::Error),
    ) -> Step {
        match *self.stage.lock() {
            Stage::Wanted => {}
            Stage::Stopped => return Step::Ended,
            _ => return Step::Idle,
        }
        self.make_one(disk, log_dir, length, &poison);
        Step::Done
    }

    fn make_one(&self, disk: &dyn Disk, log_dir: &Path, length: u64, poison: &dyn Fn(io::Error)) {
        {
            let mut stage = self.stage.lock();
            if !matches!(*stage, Stage::Wanted) {
                return;
            }
            *stage = Stage::Making;
        }
        let made = make(disk, log_dir, length);
        let mut stage = self.stage.lock();
        let mut failed = None;
        if matches!(*stage, Stage::Making) {
            *stage = match made {
                Ok(file) => Stage::Ready(file),
                Err(error) => {
                    failed = Some(error);
                    Stage::Idle
                }
            };
            self.changed.notify_all();
        }
        drop(stage);
        if let Some(error) = failed {
            if is_full(&error) {
                tracing::warn!(%error, "no space to allocate the next segment ahead");
            } else {
                poison(error);
            }
        }
    }
}

fn make(disk: &dyn Disk, log_dir: &Path, length: u64) -> io::Result<Arc<dyn DiskFile>> {
    let path = log_dir.join(NEXT_NAME);
    if disk.exists(&path)? {
        // Left by an allocation that ran out of space.
        disk.remove(&path)?;
    }
    // A small volume needs its space for other files.
    let length = (disk.free_bytes(log_dir)? / ALLOCATED_SHARE).clamp(1, length);
    let file = disk.open(&path, Open::CREATE_NEW)?;
    let prepared = file
        .allocate(0, length)
        .and_then(|()| file.sync_all())
        .and_then(|()| disk.sync_dir(log_dir));
    if let Err(error) = prepared {
        drop(file);
        // The log may need this space. If this fails, the next allocation or start removes the file.
        if let Err(error) = disk.remove(&path) {
            tracing::warn!(%error, path = %path.display(), "cannot remove an unfinished segment file");
        }
        return Err(error);
    }
    Ok(file)
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::disk::simulated::{DiskFault, DiskOperation, SimDisk};

    #[test]
    fn failed_allocation_leaves_no_file() {
        let (dir, path) = (Path::new("/"), Path::new("/next.seg"));
        let disk = SimDisk::new();
        disk.fail(&[DiskOperation::Allocate], 0, DiskFault::Full);
        assert!(is_full(&make(&disk, dir, 4_096).unwrap_err()));
        assert!(!disk.exists(path).unwrap());
        disk.fail(&[DiskOperation::Sync], 0, DiskFault::Full);
        assert!(is_full(&make(&disk, dir, 4_096).unwrap_err()));
        assert!(!disk.exists(path).unwrap());
        assert_eq!(make(&disk, dir, 4_096).unwrap().len().unwrap(), 4_096);
    }

    #[test]
    fn segment_made_ahead_takes_little_of_a_small_volume() {
        let disk = SimDisk::new();
        disk.set_capacity(Some(64_000));
        let file = make(&disk, Path::new("/"), 1 << 26).unwrap();
        assert_eq!(file.len().unwrap(), 2_000);
    }
}
