//! Why a restore fails.

use scribe_proof::index::TreeSize;

use crate::archive::BucketError;
use crate::archive::fetch::FetchError;
use crate::node::options::StartError;
use crate::store::error::StoreError;

/// Why a ledger cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The archive cannot be read, or is damaged.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// An object is missing or damaged. The entries before it can be restored.
    #[error("{error}")]
    Partly {
        /// What is wrong.
        error: Box<FetchError>,
        /// Entries before the object.
        size: TreeSize,
    },
    /// The directory holds a restore that this one cannot continue.
    #[error("`{path}` holds another restore: {reason}")]
    OtherRestore {
        /// The directory.
        path: String,
        /// How it differs.
        reason: String,
    },
    /// There is no archive at this place.
    #[error("{url} holds no archive")]
    NoArchive {
        /// The place.
        url: String,
    },
    /// The data directory is in use.
    #[error("`{path}` is not empty")]
    NotEmpty {
        /// The directory.
        path: String,
    },
    /// The directory cannot be written.
    #[error(transparent)]
    Start(#[from] StartError),
}

impl From<StoreError> for RestoreError {
    fn from(error: StoreError) -> Self {
        Self::Start(error.into())
    }
}

impl From<std::io::Error> for RestoreError {
    fn from(error: std::io::Error) -> Self {
        StoreError::io("write to", "the data directory".as_ref(), error).into()
    }
}

impl From<BucketError> for RestoreError {
    fn from(error: BucketError) -> Self {
        Self::Fetch(error.into())
    }
}
