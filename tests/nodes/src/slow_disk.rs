//! `SlowDisk`: the real disk, with syncs that take as long as a test says.

use std::any::Any;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use scribe_store::world::disk::real::RealDisk;
use scribe_store::world::disk::{Disk, DiskFile, Open};

/// Clones share the delay.
#[derive(Debug, Clone, Default)]
pub struct SlowDisk {
    sync_delay_ms: Arc<AtomicU64>,
}

impl SlowDisk {
    pub fn set_sync_delay_ms(&self, delay_ms: u64) {
        self.sync_delay_ms.store(delay_ms, Ordering::Relaxed);
    }

    fn delay_sync(&self) {
        std::thread::sleep(Duration::from_millis(self.sync_delay_ms.load(Ordering::Relaxed)));
    }
}

impl Disk for SlowDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(SlowFile { file: RealDisk.open(path, how)?, disk: self.clone() }))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.delay_sync();
        RealDisk.sync_dir(dir)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(path)
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        RealDisk.free_bytes(path)
    }

    fn try_lock(&self, path: &Path) -> io::Result<Box<dyn Any + Send>> {
        RealDisk.try_lock(path)
    }
}

#[derive(Debug)]
struct SlowFile {
    file: Arc<dyn DiskFile>,
    disk: SlowDisk,
}

impl DiskFile for SlowFile {
    fn sync_data(&self) -> io::Result<()> {
        self.disk.delay_sync();
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.disk.delay_sync();
        self.file.sync_all()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.file.write_all_vectored_at(slices, offset)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn allocate(&self, offset: u64, length: u64) -> io::Result<()> {
        self.file.allocate(offset, length)
    }

    fn zero_range(&self, offset: u64, length: u64) -> io::Result<()> {
        self.file.zero_range(offset, length)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}
