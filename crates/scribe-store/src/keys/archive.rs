//! The file with the keys of an encrypted archive. It may be anywhere, such as in a mounted secret.

use std::io;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::Path;

use super::error::KeyError;
use super::files::{create_private, put_private, read_delivered};
use crate::archive::keyring::{ArchiveKey, KeyId, Keyring};
use crate::world::World;

/// Space for the most keys, each with a comment.
const FILE_LENGTH_MAX: u64 = 256 * 1_024;

fn text_of(path: &Path) -> Result<String, KeyError> {
    let missing = io::Error::new(io::ErrorKind::NotFound, "there is no such file");
    read_delivered(path, FILE_LENGTH_MAX)?.ok_or_else(|| KeyError::io(READ, path)(missing))
}

const READ: &str = "read the archive's keys in";

fn malformed(path: &Path) -> impl FnOnce(String) -> KeyError {
    move |rule| KeyError::io(READ, path)(io::Error::new(io::ErrorKind::InvalidInput, rule))
}

/// Reads a key file.
///
/// # Errors
/// It is missing, others may read it, or a line is no key.
pub fn read(path: &Path, world: &World) -> Result<Keyring, KeyError> {
    Keyring::parse(&text_of(path)?, world).map_err(malformed(path))
}

/// Reads a key file again. After an error, the keyring stays as it is.
///
/// # Errors
/// As [`read`], or the file lacks a key that it had.
pub fn reload(path: &Path, keyring: &Keyring) -> Result<(), KeyError> {
    keyring.reload(&text_of(path)?).map_err(malformed(path))
}

/// Creates a key file with this key.
///
/// # Errors
/// The file exists, or the system refuses.
pub fn create(path: &Path, key: &ArchiveKey) -> Result<(), KeyError> {
    let exists = io::Error::new(io::ErrorKind::AlreadyExists, "a key file is never overwritten");
    match create_private(path, key.to_line().as_bytes())? {
        true => Ok(()),
        false => Err(KeyError::io("create", path)(exists)),
    }
}

/// Puts a key before those of a file. Returns all ids. Crash here: the file has the old keys, or all.
///
/// # Errors
/// As [`read`], or the system refuses.
pub fn put_first(path: &Path, key: &ArchiveKey) -> Result<Vec<KeyId>, KeyError> {
    let old = text_of(path)?;
    let text = key.to_line() + &old;
    let keys = ArchiveKey::parse_all(&old).and_then(|_| ArchiveKey::parse_all(&text));
    let keys = keys.map_err(malformed(path))?;
    // Else a link would be replaced, and its target would lack the key.
    let real = path.canonicalize().map_err(KeyError::io("find", path))?;
    let before = real.metadata().map_err(KeyError::io("find", path))?;
    put_private(&real, text.as_bytes())?;
    // After `sudo`, the node's user must still read it. Only root can do this, and only root needs to.
    let _ = lchown(&real, Some(before.uid()), Some(before.gid()));
    Ok(keys.iter().map(ArchiveKey::id).collect())
}
