//! A file as it was at one moment.
//!
//! A file can be cut and filled again between two reads, as by `copytruncate`. The reader would then join the halves of
//! two different lines, and skip all before them. So a snapshot remembers the last bytes that the file had, and each read
//! is followed by a check that they are still there.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, SystemTime};

use super::listing::{ListedFile, nanoseconds, stamp_of};
use crate::sources::error::{Error, FileProblem, ProblemKind};
use crate::sources::position::Stamp;
use crate::sources::private_hash::private_hash;

const ANCHOR_LENGTH: usize = 1_024;
/// A file that has not changed for so long is no longer being written.
const QUIET_AFTER: Duration = Duration::from_secs(5 * 60);

#[derive(Debug, Clone)]
pub(crate) struct Snapshot {
    /// Its stamp is newer than that of the listing. No byte after its size is read.
    pub(crate) file: ListedFile,
    anchor: u64,
}

impl Snapshot {
    /// # Errors
    /// The file is no longer the listed one, or cannot be read.
    pub(crate) fn take(listed: &ListedFile) -> Result<Snapshot, Error> {
        let (opened, stamp) = open(listed)?;
        let anchor = anchor(&opened, stamp.size).map_err(failed)?;
        let snapshot = Snapshot { file: ListedFile { path: listed.path.clone(), stamp }, anchor };
        // After a power cut, the file must not lack lines that the ledger has: it would differ, and be sent again whole.
        // A file system that cannot sync a file for its reader loses nothing by that.
        if !snapshot.is_quiet() {
            let _ = opened.sync_data();
        }
        Ok(snapshot)
    }

    /// The time since the last change. A change in the far future is of another clock, and not recent.
    pub(crate) fn age(&self) -> Duration {
        Duration::from_nanos(nanoseconds(SystemTime::now()).abs_diff(self.file.stamp.modified_ns))
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.age() >= QUIET_AFTER
    }

    pub(crate) fn time_until_quiet(&self) -> Duration {
        QUIET_AFTER.saturating_sub(self.age())
    }

    /// Reads the bytes from `offset` on.
    ///
    /// # Errors
    /// As [`Snapshot::take`].
    pub(crate) fn read_from(&self, offset: u64) -> Result<SnapshotReader, Error> {
        let (file, _) = open(&self.file)?;
        Ok(SnapshotReader { file, offset, size: self.file.stamp.size, anchor: self.anchor })
    }

    /// What a failed read means. A decoder hides the cause, and calls a file damaged that has changed under it.
    pub(crate) fn explain(&self, problem: FileProblem) -> Error {
        match open(&self.file)
            .and_then(|(file, _)| anchor(&file, self.file.stamp.size).map_err(failed))
        {
            Ok(anchor) if anchor != self.anchor => Error::FileChanged,
            Ok(_) if problem.kind == ProblemKind::Incomplete && self.is_quiet() => {
                Error::File(FileProblem { kind: ProblemKind::Unfit, ..problem })
            }
            Ok(_) => Error::File(problem),
            Err(error) => error,
        }
    }
}

fn open(listed: &ListedFile) -> Result<(File, Stamp), Error> {
    let file = File::open(&listed.path).map_err(failed)?;
    let stamp = stamp_of(&file.metadata().map_err(failed)?);
    let is_same = (stamp.inode, stamp.born_ns) == (listed.stamp.inode, listed.stamp.born_ns);
    if is_same && stamp.size >= listed.stamp.size {
        Ok((file, stamp))
    } else {
        Err(Error::FileChanged)
    }
}

fn failed(error: io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => Error::FileChanged,
        _ => Error::File(FileProblem::of_io(&error)),
    }
}

/// A hash of the bytes before `size`.
fn anchor(file: &File, size: u64) -> io::Result<u64> {
    let mut buffer = [0; ANCHOR_LENGTH];
    let bytes = &mut buffer[..size.min(ANCHOR_LENGTH as u64) as usize];
    file.read_exact_at(bytes, size - bytes.len() as u64)?;
    Ok(private_hash(&*bytes))
}

pub(crate) struct SnapshotReader {
    file: File,
    offset: u64,
    size: u64,
    anchor: u64,
}

impl SnapshotReader {
    /// Passes over a hole without reading it, and returns the new offset.
    pub(crate) fn skip_hole(&mut self) -> u64 {
        #[cfg(any(target_os = "linux", target_vendor = "apple"))]
        if let Ok(data) = rustix::fs::seek(&self.file, rustix::fs::SeekFrom::Data(self.offset)) {
            self.offset = data.min(self.size);
        }
        self.offset
    }

    /// The offset of the next hole. A download in parallel parts has holes where its bytes have not arrived yet.
    pub(crate) fn next_hole(&self) -> Option<u64> {
        #[cfg(any(target_os = "linux", target_vendor = "apple"))]
        if let Ok(hole) = rustix::fs::seek(&self.file, rustix::fs::SeekFrom::Hole(self.offset)) {
            return (hole < self.size).then_some(hole);
        }
        None
    }
}

impl Read for SnapshotReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.size.saturating_sub(self.offset).min(buffer.len() as u64) as usize;
        if length == 0 {
            return Ok(0);
        }
        self.file.read_exact_at(&mut buffer[..length], self.offset)?;
        if anchor(&self.file, self.size)? != self.anchor {
            return Err(io::Error::other("it has changed while it was read"));
        }
        self.offset += length as u64;
        Ok(length)
    }
}
