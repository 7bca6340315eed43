//! Why an import stops before it appends.

use std::fmt::Display;
use std::io;

use scribe_proof::readable::show_key;

/// A node keeps idempotency keys for 24 hours. One hour is left for the repeated upload.
pub const RESUME_HOURS: u64 = 23;

#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The node is not responding, or has rejected a request.
    #[error(transparent)]
    Client(#[from] scribe_client::Error),
    /// The conversion's opening entry cannot be looked up. The token may lack the permission for its prefix.
    #[error(transparent)]
    OpeningEntry(scribe_client::Error),
    /// The token may not read the keys of the file.
    #[error(
        "an import reads its keys, so that it doubles no record and hides no newer one: {detail}"
    )]
    Forbidden { detail: String },
    /// An earlier import stopped so long ago that its lines would be appended again.
    #[error("an unfinished import can be resumed only within {RESUME_HOURS} hours")]
    Expired { started_ms: u64, index: u64 },
    /// The ledger has a record with a later time than the file's last one for this key.
    #[error(
        "an import must not make an older record the latest, found `{}` in the ledger with the later time {time}",
        show_key(key)
    )]
    LaterRecord { key: Vec<u8>, time: String },
    /// The ledger has versions above the file's last record for this key, which may be newer.
    #[error(
        "an import must not make an older record the latest, found later versions of `{}` in the ledger",
        show_key(key)
    )]
    LaterVersions { key: Vec<u8> },
    /// A record is not newer than the erased versions of its key.
    #[error(
        "an import must not bring an erased value back, found a record of `{}` that may be one",
        show_key(key)
    )]
    MayBeErased { key: Vec<u8> },
    /// The same snapshot was imported before, and one of its keys has changed since. Only the user knows which is newer.
    #[error(
        "these entries were imported before as {closing}, but `{}` {} after that, at index {index}",
        show_key(key),
        if *is_deleted { "was deleted" } else { "got another version" }
    )]
    ChangedKey { closing: String, key: Vec<u8>, is_deleted: bool, index: u64 },
    /// A temporary file cannot be used.
    #[error("cannot copy the input to a temporary file: {0}")]
    Temporary(io::Error),
    /// Any other failure, such as a malformed response.
    #[error("{0}")]
    Unexpected(String),
}

impl ImportError {
    pub(super) fn unexpected(message: impl Display) -> Self {
        Self::Unexpected(message.to_string())
    }
}
