//! What "damaged" means: bytes on disk that are wrong, cut, unreadable or gone; and which segments are.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::world::disk::{Unreadable, is_unreadable};

/// Bytes on disk that are not what was written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{} is damaged at byte {offset}: {reason}", path.display())]
pub struct Damage {
    /// The file, relative to the data directory.
    pub path: PathBuf,
    /// The first damaged byte, as exactly as it is known.
    pub offset: u64,
    /// The rule, the value found, the value allowed.
    pub reason: String,
}

impl Damage {
    /// Damage of `path` at byte `offset`.
    pub(crate) fn new(path: &Path, offset: u64, reason: impl Into<String>) -> Self {
        Self { path: path.to_owned(), offset, reason: reason.into() }
    }
}

/// Why a check of the store's files ended.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The first damaged place.
    #[error(transparent)]
    Damage(#[from] Damage),
    /// The operating system refused a read: the bytes may be good or damaged.
    #[error("cannot read the store: {0}")]
    Io(io::Error),
}

impl From<io::Error> for CheckError {
    fn from(error: io::Error) -> Self {
        match Unreadable::of(&error) {
            Some(gone) => {
                let reason = format!("it cannot be read: {}", gone.source);
                Self::Damage(Damage::new(&gone.path, gone.offset, reason))
            }
            None => Self::Io(error),
        }
    }
}

impl From<CheckError> for io::Error {
    fn from(error: CheckError) -> Self {
        match error {
            CheckError::Damage(damage) => io::Error::new(io::ErrorKind::InvalidData, damage),
            CheckError::Io(error) => error,
        }
    }
}

/// Segments that wait for a check, and segments that are damaged.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    pub(crate) waiting: watch::Sender<BTreeSet<u32>>,
    pub(crate) damaged: Mutex<BTreeMap<u32, String>>,
    /// The numbers of the segments that are being fetched. An evicted segment is fetched without being damaged.
    fetched: Mutex<Vec<Weak<u32>>>,
}

impl Suspects {
    /// Queues segment `number` for a check, unless it is known to be damaged.
    pub(crate) fn add(&self, number: u32) {
        if self.damaged.lock().contains_key(&number) {
            return;
        }
        self.waiting.send_if_modified(|waiting| waiting.insert(number));
    }

    /// Whether segment `number` is damaged or waits for a check.
    pub(crate) fn has(&self, number: u32) -> bool {
        self.damaged.lock().contains_key(&number) || self.waiting.borrow().contains(&number)
    }

    /// The segment counts as being fetched while the result exists.
    pub(crate) fn note_fetch(&self, number: u32) -> Arc<u32> {
        let (number, mut fetched) = (Arc::new(number), self.fetched.lock());
        fetched.retain(|earlier| earlier.strong_count() > 0);
        fetched.push(Arc::downgrade(&number));
        number
    }

    /// The segments whose part files must stay: those that are damaged, wait for a check, or are being fetched.
    pub(crate) fn with_needed_parts(&self) -> BTreeSet<u32> {
        let mut all = self.waiting.borrow().clone();
        all.extend(self.damaged.lock().keys());
        all.extend(self.fetched.lock().iter().filter_map(Weak::upgrade).map(|number| *number));
        all
    }

    /// Why segment `number` is damaged, if it is known to be.
    pub(crate) fn damage_of(&self, number: u32) -> Option<String> {
        self.damaged.lock().get(&number).cloned()
    }
}

/// Whether an error means damage: bytes that are wrong, missing, or on a sector that cannot be read.
pub fn is_damage(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound
    ) || is_unreadable(error)
}

/// An error for damaged bytes.
pub fn corrupt(reason: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_string())
}

/// A call that breaks a rule; nothing was changed.
pub(crate) fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, message)
}
