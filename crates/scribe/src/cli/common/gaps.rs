//! The last line of an export that lacks entries. `docs/format-export.md` has its format.

use serde::{Deserialize, Serialize};

pub(crate) const PAST_GAPS_HINT: &str =
    "if no copy is left, `scribe export --past-gaps --out rest.ndjson` saves all other entries";

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct EndWithGaps {
    /// With the missing entries.
    pub(crate) tree_size: u64,
    pub(crate) gaps: Vec<MissingEntries>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) later_erasures: Vec<String>,
}

/// The indexes of the first and the last of consecutive entries.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct MissingEntries {
    pub(crate) first: u64,
    pub(crate) last: u64,
}
