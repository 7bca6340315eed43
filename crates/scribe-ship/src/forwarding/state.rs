//! The state file: the version after which forwarding continues.

use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use scribe_client::wire::HexHash;
use scribe_convert::files::{is_stream, parent_of, read_text};
use serde::{Deserialize, Serialize};

use super::error::Error;

const VERSION: u32 = 1;
const LENGTH_MAX: u64 = 64 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(super) index: u64,
    pub(super) leaf_hash: HexHash,
}

/// Which events go where. A position means nothing for another route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    pub prefix: String,
    /// Scheme, host and port.
    pub receiver: String,
    /// Of the URL's path and query, which may be secrets.
    pub(crate) path_sha256: HexHash,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct State {
    version: u32,
    #[serde(flatten)]
    route: Route,
    /// The last version that the receiver has accepted, or else the last one before `from`.
    after: Option<Position>,
    /// The value of `--from`, until the receiver has accepted a batch.
    from: Option<u64>,
}

impl State {
    fn next_index(&self) -> u64 {
        self.from.or(self.after.map(|last| last.index.saturating_add(1))).unwrap_or(0)
    }
}

/// Only one process has it at a time.
#[derive(Debug)]
pub struct StateFile {
    path: PathBuf,
    route: Route,
    state: Option<State>,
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
    /// Another process has it, it is of another route, or it cannot be read.
    pub fn open(path: &Path, route: Route, from: Option<u64>) -> Result<Self, Error> {
        let shown = path.display();
        if is_stream(path) || path.is_dir() || path.is_symlink() && !path.exists() {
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
        let state = match read_text(&path, LENGTH_MAX) {
            Ok(text) => parse(&text, &route, from)
                .map_err(|(rule, hint)| Error::input(format!("`{shown}` {rule}"), hint))?,
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(failed("read", &path, error)),
        };
        Ok(Self { path, route, state, _lock: lock })
    }

    pub(super) fn is_new(&self) -> bool {
        self.state.is_none()
    }

    /// The version after which forwarding continues.
    pub(super) fn position(&self) -> Option<Position> {
        self.state.as_ref()?.after
    }

    /// The index at which forwarding continues, if the command's `--from` suggests another start.
    pub(super) fn unexpected_start(&self, from: Option<u64>) -> Option<u64> {
        self.state.as_ref().filter(|state| state.from != from).map(State::next_index)
    }

    pub(super) fn last_accepted(&self) -> Option<Position> {
        self.state.as_ref().filter(|state| state.from.is_none())?.after
    }

    /// With `from`, keeps the version that `--from` stands for. After a restore, the index alone would skip new events.
    pub(super) async fn save(
        &mut self,
        after: Option<Position>,
        from: Option<u64>,
    ) -> Result<(), Error> {
        let state = State { version: VERSION, route: self.route.clone(), after, from };
        let path = self.path.clone();
        let saving = tokio::task::spawn_blocking(move || replace(&path, &state).map(|()| state));
        let saved = saving.await.unwrap_or_else(|error| Err(std::io::Error::other(error)));
        let failed = |error| Error::File { action: "write", path: self.path.clone(), error };
        self.state = Some(saved.map_err(failed)?);
        Ok(())
    }
}

/// `None` if no event was accepted yet, and the command corrects the route or begins earlier.
/// The error has the rule that the file breaks, and a hint.
fn parse(text: &str, route: &Route, from: Option<u64>) -> Result<Option<State>, (String, String)> {
    let state = serde_json::from_str::<State>(text).ok().filter(|state| state.version == VERSION);
    let Some(state) = state else {
        return Err((
            format!("is no state file of `scribe forward`, version {VERSION}"),
            "name a file that does not exist yet; --from INDEX says where to begin".to_owned(),
        ));
    };
    let is_same_route = state.route == *route;
    // A later start would skip the events that have come meanwhile.
    if let (Some(saved), Some(from)) = (state.from, from)
        && (from < saved || from == saved && !is_same_route)
    {
        return Ok(None);
    }
    if is_same_route {
        return Ok(Some(state));
    }
    let Route { prefix, receiver, .. } = &state.route;
    let rule = if (prefix, receiver) == (&route.prefix, &route.receiver) {
        format!("is for another path or query of {receiver}")
    } else {
        format!("is for `{prefix}` to {receiver}, found `{}` to {}", route.prefix, route.receiver)
    };
    let next = state.next_index();
    Err((rule, format!("name a new state file; with --from {next}, it begins where this one ends")))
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
