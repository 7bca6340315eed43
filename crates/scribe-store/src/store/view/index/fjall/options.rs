//! Options and errors of the index database.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fjall::LsmError;
use tokio::sync::watch;

use crate::ledger::level::FormatLevel;
use crate::limits;
use crate::store::damage::is_damage;

/// Options of the index.
#[derive(Debug, Clone)]
pub struct IndexOptions {
    /// Memory for blocks of its tables, bytes.
    pub cache_bytes: u64,
    /// Table files kept open.
    pub files_open_max: usize,
    /// Free space that merging tables must leave, bytes.
    pub disk_reserve_bytes: u64,
    /// Set when damage of the index is found.
    pub trouble: watch::Sender<bool>,
}

impl Default for IndexOptions {
    fn default() -> Self {
        Self {
            cache_bytes: limits::INDEX_CACHE_BYTES,
            files_open_max: limits::INDEX_FILES_OPEN_MAX,
            disk_reserve_bytes: 0,
            trouble: watch::Sender::new(false),
        }
    }
}

impl IndexOptions {
    pub(crate) fn notice(&self, error: &io::Error) {
        if error.kind() == io::ErrorKind::InvalidData && !self.trouble.send_replace(true) {
            tracing::error!(%error, "the key index is damaged");
        }
    }
}

/// Whether a new index compresses its versions. Earlier releases cannot open such an index. Clone = another handle.
#[derive(Debug, Clone, Default)]
pub struct IndexCompression {
    is_wanted: bool,
    has_level: Arc<AtomicBool>,
}

impl IndexCompression {
    pub(crate) fn new(is_wanted: bool) -> Self {
        Self { is_wanted, has_level: Arc::default() }
    }

    /// The ledger has committed this level.
    pub(crate) fn reached(&self, level: FormatLevel) {
        self.has_level.fetch_or(level >= FormatLevel::COMPRESSION, Ordering::Relaxed);
    }

    pub(super) fn is_on(&self) -> bool {
        self.is_wanted && self.has_level.load(Ordering::Relaxed)
    }
}

pub(crate) fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("key index: {what} does not parse"))
}

/// An error of the database. Its kind is `InvalidData` for damage.
pub(crate) fn index_error(error: ::fjall::Error) -> io::Error {
    let kind = match &error {
        ::fjall::Error::Io(error) | ::fjall::Error::Storage(LsmError::Io(error)) => {
            match is_damage(error) {
                true => io::ErrorKind::InvalidData,
                false => error.kind(),
            }
        }
        ::fjall::Error::Storage(_) => io::ErrorKind::InvalidData,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, format!("key index: {error}"))
}
