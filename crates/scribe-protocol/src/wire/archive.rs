//! What a ledger has recorded about its archive.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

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
    /// The archive record of a ledger with an archive.
    pub fn new(url: &str, first: bool) -> Self {
        Self { url: Some(url.to_owned()), first }
    }
}
