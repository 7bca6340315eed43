//! All access to `log/`, `tree/`, `vote`, `watermarks` and `MANIFEST` goes through [`Disk`], so that a simulated disk
//! can lose, tear and refuse whatever a real disk can.
//!
//! Implementations promise this, and no more:
//! - Written bytes are durable once [`DiskFile::sync_data`] or [`DiskFile::sync_all`] returned `Ok`. A later sync
//!   that fails does not change that.
//! - Of a write that was not synced, any subset of its 512-byte sectors may survive. A sector is old or new, never
//!   mixed.
//! - A created, renamed or removed name is durable after [`Disk::sync_dir`] on its directory.
//! - Within the length of a file, bytes that were never written read as zero.
//! - Bytes that the device cannot read give an [`Unreadable`] error until they are written again.

pub mod real;
pub mod simulated;

use std::any::Any;
use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Bytes that survive a power cut together, or not at all.
pub const SECTOR_LENGTH: usize = 512;

/// Bytes that the system reads together: an unreadable sector makes its whole page unreadable.
pub const PAGE_LENGTH: usize = 4_096;

/// Fills unreadable bytes: not zero, which means "never written", and in no magic number.
pub(crate) const GONE: u8 = 0xee;

/// The device cannot read these bytes: they count as damaged. The error around it has the kind `InvalidData`.
#[derive(Debug, thiserror::Error)]
#[error("`{}` cannot be read at byte {offset}: {source}", path.display())]
pub struct Unreadable {
    /// The file.
    pub path: PathBuf,
    /// Where the read began.
    pub offset: u64,
    /// The system's error.
    pub source: io::Error,
}

impl Unreadable {
    /// Wraps the system's error.
    pub fn error(path: PathBuf, offset: u64, source: io::Error) -> io::Error {
        let unreadable = Self { path, offset, source };
        io::Error::new(io::ErrorKind::InvalidData, unreadable)
    }

    /// The [`Unreadable`] inside an error, if there is one.
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

/// `EIO`: the system cannot read a sector. Other errors say nothing about the bytes.
const UNREADABLE_SECTOR: i32 = 5;

/// Whether a read failed because the device cannot read the bytes.
pub fn is_unreadable(error: &io::Error) -> bool {
    error.raw_os_error() == Some(UNREADABLE_SECTOR) || Unreadable::of(error).is_some()
}

/// How to open a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Open {
    /// Readable.
    pub read: bool,
    /// Writable.
    pub write: bool,
    /// Fails if the file exists.
    pub create_new: bool,
    /// Creates the file if it does not exist.
    pub create: bool,
}

impl Open {
    /// An existing file, to read.
    pub const READ: Self = Self { read: true, write: false, create_new: false, create: false };
    /// An existing file, to read and write.
    pub(crate) const READ_WRITE: Self = Self { write: true, ..Self::READ };
    /// A new file; an error if the file exists.
    pub const CREATE_NEW: Self = Self { create_new: true, ..Self::READ_WRITE };
    /// An existing or a new file.
    pub(crate) const CREATE: Self = Self { create: true, ..Self::READ_WRITE };
}

/// A file system.
pub trait Disk: Send + Sync + Debug {
    /// Creates a directory and its parents; names are durable after [`Disk::sync_dir`] on the parent.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Opens a file.
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>>;
    /// Names of the files (not directories) in a directory, sorted.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Renames a file within the file system, replacing the target.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Whether a file or directory of this name exists.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Bytes an unprivileged process may still write.
    fn free_bytes(&self, path: &Path) -> io::Result<u64>;
    /// Locks a file until the guard is dropped; creates the file if needed. The error kind
    /// [`io::ErrorKind::WouldBlock`] means that the file is locked already.
    fn try_lock(&self, path: &Path) -> io::Result<Box<dyn Any + Send>>;
    /// How long the next operation takes. The disk does not wait: workers of the store do, before each step.
    #[cfg(feature = "simulation")]
    fn latency(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }
}

/// An open file. Offsets and lengths are in bytes; there is no shared position.
pub trait DiskFile: Send + Sync + Debug {
    /// Reads up to `buffer.len()` bytes; 0 at or beyond the end.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes all bytes; the file grows if needed.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Writes all slices in a row, with as few system calls as possible.
    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()>;
    /// Makes the content durable, and the length needed to read it.
    fn sync_data(&self) -> io::Result<()>;
    /// Makes content and attributes durable.
    fn sync_all(&self) -> io::Result<()>;
    /// Cuts or extends the file; new bytes are zero.
    fn set_len(&self, length: u64) -> io::Result<()>;
    /// Reserves disk space for later writes; the file grows to the end of the range.
    fn allocate(&self, offset: u64, length: u64) -> io::Result<()>;
    /// Makes a range read as zero, without growing the file.
    fn zero_range(&self, offset: u64, length: u64) -> io::Result<()>;
    /// Length of the file.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Drops clean pages from the system's cache, so that the next read comes from the device. Only advice.
    fn drop_cache(&self) {}
    /// Empties the file in small steps, if it has no name any more. For its last user. May take many seconds.
    ///
    /// The system would free all of it at the close, and each sync on that disk may wait for that.
    fn free_if_removed(&self) -> io::Result<()> {
        Ok(())
    }

    /// Fills the buffer, or fails with [`io::ErrorKind::UnexpectedEof`].
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let read = read_full_at(self, buffer, offset)?;
        if read < buffer.len() {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                format!(
                    "file ends {} bytes before the {} asked for",
                    buffer.len() - read,
                    buffer.len()
                ),
            ));
        }
        Ok(())
    }
}

/// Reads until the buffer is full or the file ends; returns the number of bytes read.
pub(crate) fn read_full_at<F: DiskFile + ?Sized>(
    file: &F,
    buffer: &mut [u8],
    offset: u64,
) -> io::Result<usize> {
    let mut done = 0;
    while done < buffer.len() {
        match file.read_at(&mut buffer[done..], offset + done as u64) {
            Ok(0) => break,
            Ok(n) => done += n,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(done)
}

/// As [`read_full_at`], but reads on behind unreadable bytes: it fills them with bytes that fail every check, and
/// adds their ranges to `gone`. It tries each page twice, because a device may fail once without losing data.
pub(crate) fn read_around<F: DiskFile + ?Sized>(
    file: &F,
    buffer: &mut [u8],
    offset: u64,
    gone: &mut Vec<Range<u64>>,
) -> io::Result<usize> {
    let is_gone = |read: &io::Result<usize>| {
        let error = read.as_ref().err();
        error.is_some_and(|error| Unreadable::of(error).is_some())
    };
    let read = read_full_at(file, buffer, offset);
    if !is_gone(&read) {
        return read;
    }
    let left = file.len()?.saturating_sub(offset);
    let length = left.min(buffer.len() as u64) as usize;
    let mut done = 0;
    while done < length {
        let at = offset + done as u64;
        let step = PAGE_LENGTH - at as usize % PAGE_LENGTH;
        let piece = &mut buffer[done..length.min(done + step)];
        let read = read_full_at(file, piece, at);
        if is_gone(&read) {
            piece.fill(GONE);
            gone.push(at..at + piece.len() as u64);
        } else if read? < piece.len() {
            break;
        }
        done += piece.len();
    }
    Ok(done)
}
