//! What root makes in the directory of another user belongs to that user: the node could not read it otherwise.
//!
//! That user may change the directory meanwhile. So owners are changed through open files only, and no link is followed.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::Path;
use std::time::SystemTime;

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, openat, statat};

/// A data directory has four levels.
const DEPTH_MAX: usize = 8;

/// The open directory and its metadata, if this process is root and the directory is another user's.
fn foreign(dir: &Path) -> Option<(File, Metadata)> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let dir = File::from(rustix::fs::open(dir, flags, Mode::empty()).ok()?);
    let owner = dir.metadata().ok().filter(|found| found.uid() != 0)?;
    Some((dir, owner))
}

/// Device, inode and creation time. The time distinguishes a new file from a deleted one whose inode it reuses.
type FileId = (u64, u64, Option<SystemTime>);

/// Names a file, whatever its path: the user may rename it.
fn id_of(file: &File) -> Option<FileId> {
    file.metadata().ok().map(|found| (found.dev(), found.ino(), found.created().ok()))
}

fn give(file: &File, path: &Path, owner: &Metadata) {
    // Root may lack this permission, as in a container. The work itself is done then, too.
    if let Err(error) = fchown(file, Some(owner.uid()), Some(owner.gid())) {
        tracing::warn!(path = %path.display(), %error, "cannot give a file to the directory's owner");
    }
}

/// Gives a new file to the owner of its directory, if root made it.
pub(crate) fn give_to_owner(file: &File, dir: &Path) {
    if let Some((_, owner)) = foreign(dir) {
        give(file, dir, &owner);
    }
}

/// Root's work in the directory of another user. When it is dropped, that user gets all that root has made there.
#[derive(Debug)]
pub struct Visit {
    dir: File,
    owner: Metadata,
    /// What was root's before stays root's.
    before: BTreeSet<FileId>,
}

impl Visit {
    /// `None` unless this process is root and the directory is another user's.
    pub fn begin(dir: &Path) -> Option<Visit> {
        let (dir, owner) = foreign(dir)?;
        // Only `.` and `..`.
        let is_empty = |file: &File| Dir::read_from(file).is_ok_and(|all| all.count() <= 2);
        let mut before = BTreeSet::new();
        files_of_root(&dir, Path::new(""), &mut |file, path| {
            // A store makes this directory before it takes the lock.
            if path != Path::new("log") || !is_empty(file) {
                before.extend(id_of(file));
            }
        })
        .ok()?;
        Some(Visit { dir, owner, before })
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        // Crash here: files of root are left. The node's next start names one, and the command that mends them.
        let given = files_of_root(&self.dir, Path::new(""), &mut |file, path| {
            if id_of(file).is_some_and(|id| !self.before.contains(&id)) {
                give(file, path, &self.owner);
            }
        });
        if let Err(error) = given {
            tracing::warn!(%error, "cannot give new files to the directory's owner");
        }
    }
}

/// Calls `found` for each directory and plain file of root below `dir`.
fn files_of_root(dir: &File, below: &Path, found: &mut dyn FnMut(&File, &Path)) -> io::Result<()> {
    if below.iter().count() >= DEPTH_MAX {
        return Ok(());
    }
    for entry in Dir::read_from(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let kind = statat(dir, name, AtFlags::SYMLINK_NOFOLLOW)
            .map(|stat| FileType::from_raw_mode(stat.st_mode));
        if name == c"." || name == c".." || !kind.is_ok_and(|kind| kind.is_dir() || kind.is_file())
        {
            continue;
        }
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        // A file may be gone by now.
        let Ok(file) = openat(dir, name, flags, Mode::empty()).map(File::from) else { continue };
        let (metadata, path) = (file.metadata()?, below.join(OsStr::from_bytes(name.to_bytes())));
        if metadata.is_dir() {
            files_of_root(&file, &path, found)?;
        }
        // A second name may be that of a file elsewhere.
        if metadata.uid() == 0 && (metadata.is_dir() || metadata.is_file() && metadata.nlink() == 1)
        {
            found(&file, &path);
        }
    }
    Ok(())
}
