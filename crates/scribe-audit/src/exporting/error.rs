//! Why an export fails.

use std::io;
use std::path::{Path, PathBuf};

use scribe_proof::{Checkpoint, PolicyError, TreeSize};

use crate::archive::BucketError;
use crate::archive::fetch::FetchError;
use crate::ledger::level::NewerLevel;
use crate::observers::later::NeedsNewerVersion;

/// Why a ledger cannot be exported.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The node is not responding, or has rejected a request.
    #[error(transparent)]
    Client(#[from] scribe_client::Error),
    /// The object store has failed, or an object cannot be read.
    #[error(transparent)]
    Bucket(#[from] BucketError),
    /// The log in the archive cannot be read.
    #[error(transparent)]
    Archive(#[from] FetchError),
    /// The location has no archive.
    #[error("{url} is no archive: it has no object `ledger`")]
    NoArchive {
        /// The location.
        url: String,
    },
    /// A read has failed, and the node reports that entries are damaged. An export that skips gaps can save the others.
    #[error(transparent)]
    DamagedEntries(Box<ExportError>),
    /// The data directory of a stopped node is damaged.
    #[error("{0}")]
    DamagedStore(String),
    /// Data from the source, or from an earlier export, does not verify.
    #[error("{0}")]
    Mismatch(String),
    /// The ledger has signed the checkpoint, but the trust policy requires more cosignatures.
    #[error(transparent)]
    MissingCosignature(PolicyError),
    /// The receipt of an erasure that was ordered during the export does not verify. A key rotation can cause this.
    #[error("{0}")]
    LaterErasure(String),
    /// The receipts of the erasures that were ordered during the export do not fit in its last line. Retry later.
    #[error("more than {0} erasures came during the export")]
    TooManyErasures(usize),
    /// The source reports a format level that this version does not know.
    #[error("the ledger {0}")]
    NewerLevel(NewerLevel),
    /// Entries do not verify, because they are of a later format.
    #[error(transparent)]
    NewerFormat(NeedsNewerVersion),
    /// The source's checkpoint is older than the directory's, and consistent with it. Retry later, or with another node.
    #[error("`{place}` has tree size {old} already, the newest checkpoint here is of {new}")]
    Lagging {
        /// The directory.
        place: String,
        /// The tree size of its checkpoint.
        old: TreeSize,
        /// The tree size of the source's checkpoint.
        new: TreeSize,
    },
    /// The source's checkpoint contradicts the directory's. Keep both as evidence.
    #[error(
        "the ledger's history was changed: `{place}` has tree size {} with root hash {}, the newest checkpoint is of tree size {} with root hash {} and does not agree with it",
        old.size, old.root, new.size, new.root
    )]
    ChangedHistory {
        /// The directory.
        place: String,
        /// Its checkpoint.
        old: Box<Checkpoint>,
        /// The source's checkpoint.
        new: Box<Checkpoint>,
    },
    /// The directory for tiles is the data directory of a node.
    #[error("`{}` is a data directory", .0.display())]
    DataDirectory(PathBuf),
    /// Another export has locked the directory.
    #[error("another export is at work in `{}`", .0.display())]
    Locked(PathBuf),
    /// An exported bundle of leaves is damaged, so the erased values cannot be found.
    #[error("`{}`: {reason}", path.display())]
    DamagedBundle {
        /// The bundle.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// A file of openings cannot be rewritten without its erased values.
    #[error("cannot take erased values out of `{}`: {error}", path.display())]
    Rewrite {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// Another operation on a file of the export has failed.
    #[error("cannot {action} `{}`: {error}", path.display())]
    File {
        /// The operation, as a verb.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// The temporary file for the keys of missing values cannot be used.
    #[error("cannot use a temporary file: {0}")]
    Temporary(io::Error),
    /// Any other failure. It says nothing about the ledger's integrity.
    #[error("{0}")]
    Unexpected(String),
}

impl ExportError {
    pub(super) fn file(action: &'static str, path: &Path, error: io::Error) -> Self {
        Self::File { action, path: path.to_owned(), error }
    }
}
