//! The last cosigned checkpoint of each log, on disk.
//!
//! ```text
//! <state dir>/LOCK                 one process at a time
//!             <64 hex>.state       per log, named after SHA-256 of its origin
//!             <64 hex>.tmp         left by a crash, ignored
//! ```
//!
//! A state is the last cosigned note: the checkpoint, the log's signatures, and this witness's own, which proves the
//! content. A new log gets a file without a note, so that a missing file always means a loss.
//!
//! Invariant: the state on disk is never older than a cosignature that left the process.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use scribe_proof::checkpoint::SignedCheckpoint;
use scribe_proof::cosignature;
use scribe_proof::key::VerifierKey;
use scribe_proof::note::NOTE_LENGTH_MAX;

use super::decide::Remembered;
use super::logs::FollowedLog;
use crate::store::damage::corrupt;
use crate::world::disk::{Disk, Open};

/// First line of a state file, with the version.
const STATE_MAGIC: &str = "scribe-ledger/witness-state/v1";
/// Longest state file: the note, and two lines above it.
const STATE_LENGTH_MAX: u64 = NOTE_LENGTH_MAX as u64 + 8 * 1_024;

/// The directory with the states. Its user holds the lock.
#[derive(Debug, Clone)]
pub(crate) struct StateDir {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum State {
    /// There is no file.
    Missing,
    /// Nothing was cosigned yet.
    Fresh,
    /// The last cosigned note.
    Cosigned { head: Remembered, note: String },
}

#[derive(Debug)]
pub(crate) struct PutError {
    /// Whether the old state is certainly still on disk, so that the witness can go on.
    pub harmless: bool,
    pub text: String,
}

impl StateDir {
    /// Makes the directory if it does not exist.
    pub(crate) fn create(disk: Arc<dyn Disk>, dir: &Path) -> io::Result<StateDir> {
        if !disk.exists(dir)? {
            disk.create_dir_all(dir)?;
            if let Some(parent) = dir.parent().filter(|path| !path.as_os_str().is_empty()) {
                disk.sync_dir(parent)?;
            }
        }
        // A killed process may have renamed a state without a sync. The floors beside the key must not get ahead of it.
        disk.sync_dir(dir)?;
        Ok(StateDir { disk, dir: dir.to_path_buf() })
    }

    pub(crate) fn path(&self, log: &FollowedLog) -> PathBuf {
        self.dir.join(format!("{}.state", log.id()))
    }

    /// Reads the state of a log. Fails if the file cannot be read, or this witness did not write it.
    pub(crate) fn load(&self, log: &FollowedLog, key: &VerifierKey) -> Result<State, String> {
        let path = self.path(log);
        let Some(text) = self
            .read(&path)
            .map_err(|error| format!("cannot read `{}`: {error}", path.display()))?
        else {
            return Ok(State::Missing);
        };
        parse(&text, log, key).map_err(|rule| format!("`{}` is damaged: {rule}", path.display()))
    }

    fn read(&self, path: &Path) -> io::Result<Option<String>> {
        let file = match self.disk.open(path, Open::READ) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let length = file.len()?;
        if length > STATE_LENGTH_MAX {
            return Err(corrupt(format!(
                "it is {length} bytes long, at most {STATE_LENGTH_MAX} are allowed"
            )));
        }
        let mut bytes = vec![0; usize::try_from(length).unwrap_or_default()];
        file.read_exact_at(&mut bytes, 0)?;
        String::from_utf8(bytes)
            .map(Some)
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8"))
    }

    /// Replaces the state of a log: a note with this witness's cosignature, or nothing cosigned yet. Durable when it
    /// returns. After an error the disk has the old or the new state. Both are safe: the cosignature has not left the
    /// process.
    pub(crate) fn put(&self, log: &FollowedLog, note: Option<&str>) -> Result<(), PutError> {
        let path = self.path(log);
        let temporary = path.with_extension("tmp");
        let failed = |harmless: bool, what: &str, error: io::Error| PutError {
            harmless,
            text: format!("cannot {what} the state `{}`: {error}", path.display()),
        };
        match self.disk.remove(&temporary) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(failed(true, "replace", error));
            }
            _ => {}
        }
        // Crash here: the old state, and perhaps a temporary file, which the next attempt replaces. The log has no
        // cosignature and asks again.
        let file = self
            .disk
            .open(&temporary, Open::CREATE_NEW)
            .map_err(|error| failed(true, "create", error))?;
        file.write_all_at(render(&log.origin, note).as_bytes(), 0)
            .map_err(|error| failed(true, "write", error))?;
        // After a failed sync the disk's content is unknown: the process must stop, and not try again.
        file.sync_all().map_err(|error| failed(false, "sync", error))?;
        // Crash here: the old or the new state. With the new one, the log is told its size (409) and extends that tree.
        self.disk.rename(&temporary, &path).map_err(|error| failed(false, "rename", error))?;
        self.disk.sync_dir(&self.dir).map_err(|error| failed(false, "sync the directory of", error))
    }
}

pub(crate) fn render(origin: &str, note: Option<&str>) -> String {
    format!("{STATE_MAGIC}\n{origin}\n\n{}", note.unwrap_or_default())
}

/// Parses the text of a state file. The error names the broken rule.
pub(crate) fn parse(text: &str, log: &FollowedLog, key: &VerifierKey) -> Result<State, String> {
    let rest = text
        .strip_prefix(STATE_MAGIC)
        .and_then(|rest| rest.strip_prefix('\n'))
        .ok_or_else(|| format!("its first line must be {STATE_MAGIC}"))?;
    let (origin, note) =
        rest.split_once("\n\n").ok_or("its second line must be an origin, its third empty")?;
    if origin != log.origin {
        return Err(format!("it is of origin {origin:?}, expected {:?}", log.origin));
    }
    if note.is_empty() {
        return Ok(State::Fresh);
    }
    let signed = SignedCheckpoint::parse(note).map_err(|error| error.to_string())?;
    let checkpoint = signed.checkpoint();
    if checkpoint.origin != log.origin {
        return Err(format!(
            "its checkpoint is of origin {:?}, expected {:?}",
            checkpoint.origin, log.origin
        ));
    }
    // The witness's own signature proves the content. A changed byte, or the state of another key, fails here.
    let timestamp_s = cosignature::find(signed.note(), key)
        .map_err(|error| error.to_string())?
        .ok_or_else(|| {
            format!(
                "it is not cosigned by {}+{:08x}: it is the state of another key",
                key.name(),
                key.key_id()
            )
        })?;
    Ok(State::Cosigned {
        head: Remembered { size: checkpoint.size, root: checkpoint.root, timestamp_s },
        note: note.to_owned(),
    })
}
