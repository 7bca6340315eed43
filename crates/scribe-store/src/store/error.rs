//! Errors of the local store: one variant for each thing that an operator can do.

use std::io;
use std::path::{Path, PathBuf};

use crate::codec::split_hint;
use crate::ledger::level::{FormatLevel, NewerLevel};
use crate::world::disk::Unreadable;

/// An error of the store.
///
/// Every variant but [`StoreError::Io`] describes the data directory: a retry alone does not help.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The operating system refused something.
    #[error("{action} {}: {source}", path.display())]
    Io {
        /// The call that failed: `open`, `sync` …
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// Another process has the data directory open.
    #[error(
        "{} is locked by another process\nhint: stop the other `scribe`, or name another --data-dir",
        path.display()
    )]
    Locked {
        /// The lock file.
        path: PathBuf,
    },
    /// The directory belongs to another cluster.
    #[error(
        "{} belongs to cluster {found}, this node is configured for {expected}\nhint: name the data directory of this \
         cluster, or an empty one",
        path.display()
    )]
    OtherCluster {
        /// The data directory or file.
        path: PathBuf,
        /// Cluster id found, in hex.
        found: String,
        /// Cluster id expected, in hex.
        expected: String,
    },
    /// The directory belongs to another node of the cluster.
    #[error(
        "{} belongs to node {found}, this node is {expected}\nhint: node ids are never reused: a copied or wiped \
         directory joins under a new id",
        path.display()
    )]
    OtherNode {
        /// The data directory or file.
        path: PathBuf,
        /// Node id found.
        found: u64,
        /// Node id expected.
        expected: u64,
    },
    /// The files were written by a later release.
    #[error(
        "{} needs a newer version of scribe: it has format {found}, this version reads up to {supported}\nhint: start \
         it with the version that wrote it, or a later one",
        path.display()
    )]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// Version found.
        found: u32,
        /// Newest version this release reads.
        supported: u32,
    },
    /// Acknowledged bytes are damaged. Nothing was changed on disk.
    #[error(
        "{} is damaged at byte {offset}: {reason}\nhint: replace this node under a new id (`scribe cluster`); only a \
         node without peers may cut its log there with `scribe repair --accept-loss`",
        path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where in the file.
        offset: u64,
        /// The rule, the value found, the value allowed.
        reason: String,
    },
    /// An earlier write or sync failed. The store writes nothing any more.
    #[error("the store stopped after an earlier failure: {first}")]
    Poisoned {
        /// The first error, as text.
        first: String,
    },
}

impl StoreError {
    /// An operating-system error with its context.
    pub fn io(action: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Io { action, path: path.to_path_buf(), source }
    }

    /// The message without its hint.
    pub fn rule(&self) -> String {
        split_hint(&self.to_string()).0.to_owned()
    }

    /// The next step for the operator, if there is one.
    pub fn hint(&self) -> Option<String> {
        split_hint(&self.to_string()).1.map(str::to_owned)
    }

    /// Whether a file is damaged: wrong, cut, unreadable or gone.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            Self::Damaged { .. } => true,
            Self::Io { source, .. } => super::damage::is_damage(source),
            _ => false,
        }
    }

    /// A file of a format level that this program does not know.
    pub(crate) fn newer(path: &Path, newer: NewerLevel) -> Self {
        let (found, supported) = (newer.level().get(), FormatLevel::KNOWN.get());
        Self::NewerFormat { path: path.to_path_buf(), found, supported }
    }

    /// Damage at byte `offset` of a file.
    pub fn damaged(path: &Path, offset: u64, reason: impl Into<String>) -> Self {
        Self::Damaged { path: path.to_path_buf(), offset, reason: reason.into() }
    }
}

impl From<StoreError> for io::Error {
    fn from(error: StoreError) -> Self {
        let kind = match &error {
            StoreError::Io { source, .. } => source.kind(),
            StoreError::Damaged { .. } | StoreError::NewerFormat { .. } => {
                io::ErrorKind::InvalidData
            }
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, error)
    }
}

/// Adds the action and the file to an [`io::Result`].
pub trait IoContext<T> {
    /// Adds the call that failed, and its file.
    fn context(self, action: &'static str, path: &Path) -> Result<T, StoreError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, action: &'static str, path: &Path) -> Result<T, StoreError> {
        self.map_err(|source| match Unreadable::of(&source) {
            Some(unreadable) => {
                let reason = format!("it cannot be read: {}", unreadable.source);
                StoreError::damaged(path, unreadable.offset, reason)
            }
            None => StoreError::io(action, path, source),
        })
    }
}
