//! The state file: the last version that the receiver has accepted.

use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use scribe_client::wire::HexHash;
use serde::{Deserialize, Serialize};

use super::error::Error;
use crate::keys::parent_of;
use crate::world::{blocking, files};

const VERSION: u32 = 1;
const LENGTH_MAX: u64 = 64 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(super) index: u64,
    pub(super) leaf_hash: HexHash,
}

#[derive(Debug, Serialize, Deserialize)]
struct State {
    version: u32,
    prefix: String,
    /// Scheme, host and port. The rest of the URL may be a secret.
    receiver: String,
    #[serde(flatten)]
    position: Position,
}

/// Only one process has it at a time.
#[derive(Debug)]
pub(crate) struct StateFile {
    path: PathBuf,
    prefix: String,
    receiver: String,
    position: Option<Position>,
    _lock: File,
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

impl StateFile {
    /// Locks and reads the file, which need not exist. Blocks.
    ///
    /// # Errors
    /// Another process has it, it is of another prefix or receiver, or it cannot be read.
    pub(crate) fn open(path: &Path, prefix: &str, receiver: &str) -> Result<Self, Error> {
        let shown = path.display();
        if files::is_stream(path) || path.is_dir() {
            let rule = format!("--state must be a regular file, found `{shown}`");
            return Err(Error::input(
                rule,
                "name a new file on a disk that lasts, such as siem.json",
            ));
        }
        // A rename would replace a symbolic link.
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let lock_path = with_suffix(&path, ".lock");
        let failed =
            |action, path: &Path, error| Error::File { action, path: path.to_owned(), error };
        let lock = File::options().append(true).create(true).open(&lock_path);
        let lock = lock.map_err(|error| failed("create", &lock_path, error))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => Error::input(
                format!("another process forwards with `{shown}`"),
                "each receiver needs one process, and a state file of its own",
            ),
            TryLockError::Error(error) => failed("lock", &lock_path, error),
        })?;
        let position = match files::read_text(&path, LENGTH_MAX) {
            Ok(text) => Some(
                parse(&text, prefix, receiver)
                    .map_err(|(rule, hint)| Error::input(format!("`{shown}` {rule}"), hint))?,
            ),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(failed("read", &path, error)),
        };
        Ok(Self {
            path,
            prefix: prefix.to_owned(),
            receiver: receiver.to_owned(),
            position,
            _lock: lock,
        })
    }

    pub(super) fn position(&self) -> Option<Position> {
        self.position
    }

    pub(super) async fn save(&mut self, position: Position) -> Result<(), Error> {
        let (prefix, receiver) = (self.prefix.clone(), self.receiver.clone());
        let (state, path) =
            (State { version: VERSION, prefix, receiver, position }, self.path.clone());
        let saved = blocking::io(move || replace(&path, &state)).await;
        saved.map_err(|error| Error::File { action: "write", path: self.path.clone(), error })?;
        self.position = Some(position);
        Ok(())
    }
}

/// The error has the rule that the file breaks, and a hint.
fn parse(text: &str, prefix: &str, receiver: &str) -> Result<Position, (String, String)> {
    let state = serde_json::from_str::<State>(text).ok().filter(|state| state.version == VERSION);
    let Some(state) = state else {
        return Err((
            format!("is no state file of `scribe forward`, version {VERSION}"),
            "name a file that does not exist yet; --from INDEX says where to begin".to_owned(),
        ));
    };
    if (state.prefix.as_str(), state.receiver.as_str()) != (prefix, receiver) {
        let next = state.position.index.saturating_add(1);
        return Err((
            format!(
                "is for `{}` to {}, found `{prefix}` to {receiver}",
                state.prefix, state.receiver
            ),
            format!("name a new state file; with --from {next}, it begins where this one ends"),
        ));
    }
    Ok(state.position)
}

fn replace(path: &Path, state: &State) -> io::Result<()> {
    let temporary = with_suffix(path, ".tmp");
    let mut file = File::create(&temporary)?;
    file.write_all(&[serde_json::to_vec(state)?, vec![b'\n']].concat())?;
    file.sync_all()?;
    // Crash here: the older position stays, and the next save replaces the temporary file.
    std::fs::rename(&temporary, path)?;
    File::open(parent_of(path))?.sync_all()
}
