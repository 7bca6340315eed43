//! What a ledger has recorded about its archive.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::ArchiveState;

/// The archive's facts. Answer to `POST /v1/archive/record`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ArchiveRecord {
    /// The archive's place; `null` if the ledger has recorded none.
    pub url: Option<String>,
    /// Whether the ledger signs only what the archive holds.
    pub first: bool,
}

impl ArchiveRecord {
    /// The facts of a ledger with an archive.
    pub fn new(url: &str, first: bool) -> Self {
        Self { url: Some(url.to_owned()), first }
    }
}

/// The whole answer to `GET /v1/archive`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ArchiveReport {
    /// All other fields.
    #[serde(flatten)]
    pub state: ArchiveState,
    /// The archive's facts.
    #[serde(default)]
    pub recorded: ArchiveRecord,
    /// Bytes that the log takes in the store. Only the leader knows them, once it has listed the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<u64>,
    /// Bytes of the same objects before packing and encryption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plain_bytes: Option<u64>,
}

impl ArchiveReport {
    /// Adds the field `recorded` to the archive's state.
    pub fn new(state: ArchiveState, recorded: ArchiveRecord) -> Self {
        Self { state, recorded, stored_bytes: None, plain_bytes: None }
    }
}
