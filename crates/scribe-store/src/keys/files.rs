//! Reads and writes private files, which only their owner may read.
//!
//! A file appears under its name complete and durable, or not at all. A file that others may read is refused.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::{Path, PathBuf};

pub use scribe_convert::files::parent_of;
use scribe_convert::input::Document;
use scribe_proof::key::{KeyType, SigningKey};

use super::error::KeyError;
use crate::world::owners::give_to_owner;

/// Longest key or `last-signed` file in bytes: a key name may have 1,024.
pub(super) const FILE_LENGTH_MAX: u64 = 4_096;
const SHARED_BITS: u32 = 0o077;
const OTHERS_BITS: u32 = 0o007;
const SETGID_BIT: u32 = 0o2000;

/// Writes a private file, or replaces it. It is durable when this returns. Crash before that: the old file is left.
///
/// # Errors
/// The system refused.
pub fn put_private(path: &Path, bytes: &[u8]) -> Result<(), KeyError> {
    let temporary = temporary_name(path);
    write_durably(&temporary, bytes)?;
    fs::rename(&temporary, path).map_err(KeyError::io("replace", path))?;
    sync_parent(path)
}

/// The text of a private file; `None` if it is missing.
///
/// # Errors
/// A file that others may read, a file longer than `length_max`, or a system error.
pub fn read_private(path: &Path, length_max: u64) -> Result<Option<String>, KeyError> {
    read_unless_shared(path, length_max, |_| false)
}

/// As [`read_private`], for a file that the operator delivers. It may also be a mounted secret.
pub(super) fn read_delivered(path: &Path, length_max: u64) -> Result<Option<String>, KeyError> {
    read_unless_shared(path, length_max, |found| is_mounted_secret(found.uid(), found.mode()))
}

/// Container platforms mount a secret as a read-only file of root. The node can read it only through its group.
fn is_mounted_secret(owner: u32, mode: u32) -> bool {
    owner == 0 && mode & 0o7777 == 0o440
}

fn read_unless_shared(
    path: &Path,
    length_max: u64,
    is_excused: fn(&Metadata) -> bool,
) -> Result<Option<String>, KeyError> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(KeyError::io("open", path)(error)),
    };
    if !file.metadata().is_ok_and(|found| is_excused(&found)) {
        refuse_shared(&file, path)?;
    }
    read_text(file, path, length_max).map(Some)
}

/// Creates a directory that only its owner may read, if it is missing.
pub fn create_dir(path: &Path) -> Result<(), KeyError> {
    if path.is_dir() {
        return Ok(());
    }
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(KeyError::io("create directory", path))?;
    path.canonicalize().ok().as_deref().and_then(Path::parent).map_or(Ok(()), sync_dir)
}

pub(super) fn read_key(path: &Path, expected: KeyType) -> Result<Option<SigningKey>, KeyError> {
    let Some(text) = read_private(path, FILE_LENGTH_MAX)? else {
        return Ok(None);
    };
    let malformed = |error| KeyError::Malformed { path: path.to_path_buf(), error };
    let key = SigningKey::parse(text.trim()).map_err(malformed)?;
    let found = key.verifier_key().key_type();
    if found != expected {
        return Err(KeyError::WrongType {
            path: path.to_path_buf(),
            found: found as u8,
            expected: expected as u8,
        });
    }
    Ok(Some(key))
}

/// Refuses a file that others may read. Checks the open file, which cannot be swapped before the read.
fn refuse_shared(file: &File, path: &Path) -> Result<(), KeyError> {
    let found = file.metadata().map_err(KeyError::io("read", path))?;
    let mode = found.mode() & 0o7777;
    if mode & SHARED_BITS == 0 || (mode & OTHERS_BITS == 0 && close_to_group(file, &found, path)) {
        return Ok(());
    }
    Err(KeyError::Permissions { path: path.to_path_buf(), mode })
}

/// At each mount, Kubernetes gives the files of a volume to the pod's group (`fsGroup`) and sets the setgid bit of
/// the directories. This removes the group's access. A file of root, from a secret or an init container, cannot be
/// changed and is accepted: the node can read it only through that group.
fn close_to_group(file: &File, found: &Metadata, path: &Path) -> bool {
    let volume = fs::metadata(parent_of(path))
        .is_ok_and(|dir| dir.mode() & SETGID_BIT != 0 && dir.gid() == found.gid());
    if !volume {
        return false;
    }
    let closed = file.set_permissions(Permissions::from_mode(found.mode() & 0o700));
    if closed.is_ok() {
        tracing::info!(path = %path.display(), "removed group access to a private file");
    }
    closed.is_ok() || found.uid() == 0
}

pub(super) fn read_text(file: File, path: &Path, length_max: u64) -> Result<String, KeyError> {
    Document::read(file, length_max).and_then(Document::into_string).map_err(|error| {
        match error.kind() {
            io::ErrorKind::FileTooLarge => KeyError::TooLong {
                path: path.to_path_buf(),
                found: length_max + 1,
                allowed: length_max,
            },
            _ => KeyError::io("read", path)(error),
        }
    })
}

/// Writes a key file; `false` if there is one already. The file appears under its name complete and durable.
pub(super) fn write_key(path: &Path, key: &SigningKey) -> Result<bool, KeyError> {
    create_private(path, (key.to_text() + "\n").as_bytes())
}

/// As [`write_key`], for any secret.
pub(super) fn create_private(path: &Path, bytes: &[u8]) -> Result<bool, KeyError> {
    let temporary = temporary_name(path);
    write_durably(&temporary, bytes)?;
    // A link fails if the name is taken, so no key is ever overwritten. Crash here: a private temporary file is left,
    // which the next start removes.
    let linked = match fs::hard_link(&temporary, path) {
        Ok(()) => true,
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => false,
        Err(error) => return Err(KeyError::io("create", path)(error)),
    };
    fs::remove_file(&temporary).map_err(KeyError::io("remove", &temporary))?;
    sync_parent(path)?;
    Ok(linked)
}

/// A name beside `path` that no other process uses.
pub(super) fn temporary_name(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{}.tmp", std::process::id()));
    path.with_file_name(name)
}

/// Writes and syncs a private file. Replaces a leftover of the same name.
pub(super) fn write_durably(path: &Path, bytes: &[u8]) -> Result<(), KeyError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(KeyError::io("remove", path)(error));
        }
        _ => {}
    }
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
        .map_err(KeyError::io("create", path))?;
    give_to_owner(&file, parent_of(path));
    file.write_all(bytes).map_err(KeyError::io("write", path))?;
    file.sync_all().map_err(KeyError::io("sync", path))
}

/// Removes temporary files that a crash left, because they may hold secrets. The directory is locked, so no other
/// node uses them.
pub fn remove_leftovers(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let process = name.to_str().and_then(|name| {
            let (_, process) = name.strip_suffix(".tmp")?.rsplit_once('.')?;
            process.parse::<u32>().ok()
        });
        if process.is_some()
            && let Err(error) = fs::remove_file(entry.path())
        {
            tracing::warn!(path = %entry.path().display(), %error, "cannot remove a temporary file");
        }
    }
}

fn sync_parent(path: &Path) -> Result<(), KeyError> {
    sync_dir(parent_of(path))
}

pub(super) fn sync_dir(dir: &Path) -> Result<(), KeyError> {
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(KeyError::io("sync directory", dir))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_read_only_file_of_root_and_its_group_is_a_mounted_secret() {
        assert!(is_mounted_secret(0, 0o100_440));
        for (owner, mode) in [(10_001, 0o440), (0, 0o444), (0, 0o460), (0, 0o640)] {
            assert!(!is_mounted_secret(owner, mode), "{owner} {mode:o}");
        }
    }
}
