//! [`Disk`] on the real file system. Never `mmap`: an I/O error must be an error, not a signal.

use std::any::Any;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, IoSlice};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Disk, DiskFile, Open, Unreadable, is_unreadable};

/// Slices in one `pwritev` (`IOV_MAX` on all known systems).
const SLICES_MAX: usize = 1_024;
/// Size of one write of zeros, where the file system cannot zero a range.
const ZERO_LENGTH: usize = 64 * 1_024;
/// Bytes of a removed file that are freed at once, and the shortest pause after that.
const FREED_LENGTH: u64 = 8 << 20;
const FREED_PAUSE_MIN: Duration = Duration::from_millis(10);
/// A disk with less space, beside a few such files, needs the space at once.
const FREED_SPACE_MIN: u64 = 2 << 30;

/// The file system of the machine.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

/// A locked file. To close it is not enough: a child process shares the lock until it executes its program.
struct Locked(File);

impl Drop for Locked {
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

#[derive(Debug)]
struct RealFile(File);

impl RealFile {
    fn link(&self) -> String {
        format!("/proc/self/fd/{}", self.0.as_raw_fd())
    }

    /// The current name, if the system tells it: files are renamed while they are open.
    fn path(&self) -> PathBuf {
        #[cfg(target_os = "macos")]
        let path = rustix::fs::getpath(&self.0).map(|path| PathBuf::from(&*path.to_string_lossy()));
        #[cfg(not(target_os = "macos"))]
        let path = fs::read_link(self.link());
        path.unwrap_or_else(|_| "a file of the data directory".into())
    }
}

impl Disk for RealDisk {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new()
            .read(how.read)
            .write(how.write)
            .create(how.create)
            .create_new(how.create_new)
            .open(path)?;
        Ok(Arc::new(RealFile(file)))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_type()?.is_file()
                && let Ok(name) = entry.file_name().into_string()
            {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        fs::exists(path)
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn try_lock(&self, path: &Path) -> io::Result<Box<dyn Any + Send>> {
        // Each command that writes into a data or key directory holds its lock. The visit ends before the lock does.
        let visit = path.parent().and_then(crate::world::owners::Visit::begin);
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        if visit.is_some() {
            // Root must not create a file where that user's link points.
            options.custom_flags(rustix::fs::OFlags::NOFOLLOW.bits().cast_signed());
        }
        let file = options.open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Box::new((visit, Locked(file)))),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

impl DiskFile for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset).map_err(|error| match is_unreadable(&error) {
            true => Unreadable::error(self.path(), offset, error),
            false => error,
        })
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        let mut slices = slices.to_vec();
        let mut rest = &mut slices[..];
        IoSlice::advance_slices(&mut rest, 0); // drops empty slices in front
        while !rest.is_empty() {
            let most = rest.len().min(SLICES_MAX);
            match rustix::io::pwritev(&self.0, &rest[..most], offset) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    offset += written as u64;
                    IoSlice::advance_slices(&mut rest, written);
                }
                Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn allocate(&self, offset: u64, length: u64) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        {
            use rustix::fs::{FallocateFlags, fallocate};
            use rustix::io::Errno;
            let done = rustix::io::retry_on_intr(|| {
                fallocate(&self.0, FallocateFlags::empty(), offset, length)
            });
            match done {
                Ok(()) => return Ok(()),
                Err(Errno::OPNOTSUPP | Errno::NOSYS) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if self.0.metadata()?.len() < offset + length {
            self.0.set_len(offset + length)?;
        }
        Ok(())
    }

    fn zero_range(&self, offset: u64, length: u64) -> io::Result<()> {
        let end = (offset + length).min(self.0.metadata()?.len());
        if end <= offset {
            return Ok(());
        }
        #[cfg(target_os = "linux")]
        {
            use rustix::fs::{FallocateFlags, fallocate};
            use rustix::io::Errno;
            let flags = FallocateFlags::ZERO_RANGE | FallocateFlags::KEEP_SIZE;
            let done =
                rustix::io::retry_on_intr(|| fallocate(&self.0, flags, offset, end - offset));
            match done {
                Ok(()) => return Ok(()),
                Err(Errno::OPNOTSUPP | Errno::NOSYS) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let zeros = [0; ZERO_LENGTH];
        let mut at = offset;
        while at < end {
            let step = (end - at).min(ZERO_LENGTH as u64);
            self.0.write_all_at(&zeros[..step as usize], at)?;
            at += step;
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn free_if_removed(&self) -> io::Result<()> {
        let metadata = self.0.metadata()?;
        // Only Linux can open a removed file again. Other systems free it at the close.
        if metadata.nlink() > 0 || !cfg!(target_os = "linux") {
            return Ok(());
        }
        // It may be open only for reading.
        let reopened = OpenOptions::new().write(true).open(self.link());
        let file = reopened.as_ref().unwrap_or(&self.0);
        for step in (0..metadata.len().div_ceil(FREED_LENGTH)).rev() {
            let space = rustix::fs::fstatvfs(file)?;
            if space.f_bavail.saturating_mul(space.f_frsize) < FREED_SPACE_MIN + 4 * metadata.len()
            {
                return file.set_len(0);
            }
            let began = Instant::now();
            file.set_len(step * FREED_LENGTH)?;
            std::thread::sleep(FREED_PAUSE_MIN.max(2 * began.elapsed()));
        }
        Ok(())
    }

    fn drop_cache(&self) {
        #[cfg(target_os = "linux")]
        {
            // If the file system ignores it, the next check may only see the cache.
            let _ = rustix::fs::fadvise(&self.0, 0, None, rustix::fs::Advice::DontNeed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_slices_are_written_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk.open(&dir.path().join("f"), Open::CREATE_NEW).unwrap();
        let pieces: Vec<Vec<u8>> = (0..3_000_usize).map(|i| vec![i as u8; i % 5]).collect();
        let slices: Vec<IoSlice<'_>> = pieces.iter().map(|piece| IoSlice::new(piece)).collect();
        file.write_all_vectored_at(&slices, 10).unwrap();
        let expected: Vec<u8> = pieces.concat();
        let mut found = vec![0; expected.len()];
        file.read_exact_at(&mut found, 10).unwrap();
        assert_eq!(found, expected);
        assert_eq!(file.len().unwrap(), 10 + expected.len() as u64);
    }

    #[test]
    fn zeroing_and_allocating_keep_other_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk.open(&dir.path().join("f"), Open::CREATE_NEW).unwrap();
        file.write_all_at(&[7; 3_000], 0).unwrap();
        file.allocate(0, 8_192).unwrap();
        assert_eq!(file.len().unwrap(), 8_192);
        file.zero_range(1_000, 1_000_000).unwrap();
        assert_eq!(file.len().unwrap(), 8_192);
        let mut found = vec![1; 8_192];
        file.read_exact_at(&mut found, 0).unwrap();
        assert!(found[..1_000].iter().all(|byte| *byte == 7));
        assert!(found[1_000..].iter().all(|byte| *byte == 0));
        assert_eq!(file.read_at(&mut found, 9_000).unwrap(), 0);
        let error = file.read_exact_at(&mut [0; 2], 8_191).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_file_is_freed_only_when_its_last_name_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        let (path, backup) = (dir.path().join("f"), dir.path().join("backup"));
        File::create(&path).unwrap().set_len(FREED_LENGTH + 1).unwrap();
        fs::hard_link(&path, &backup).unwrap();
        let file = RealDisk.open(&path, Open::READ).unwrap();
        for (name, left) in [(path, FREED_LENGTH + 1), (backup, 0)] {
            RealDisk.remove(&name).unwrap();
            file.free_if_removed().unwrap();
            assert_eq!(file.len().unwrap(), left);
        }
    }

    #[test]
    fn an_open_file_knows_its_current_name() {
        let dir = tempfile::tempdir().unwrap();
        let (old, new) = (dir.path().join("old"), dir.path().join("new"));
        let file = RealFile(File::create(&old).unwrap());
        fs::rename(old, &new).unwrap();
        assert_eq!(file.path(), new.canonicalize().unwrap());
    }

    #[test]
    fn a_lock_has_one_holder() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("LOCK");
        let guard = RealDisk.try_lock(&path).unwrap();
        assert_eq!(RealDisk.try_lock(&path).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        // As a child process has it, which another thread is starting.
        let (_, locked): &(Option<crate::world::owners::Visit>, Locked) =
            guard.downcast_ref().unwrap();
        let _inherited = locked.0.try_clone().unwrap();
        drop(guard);
        RealDisk.try_lock(&path).unwrap();
    }
}
