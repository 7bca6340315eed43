//! The advice for entries that no node and no archive can supply.

pub(crate) const PAST_GAPS_HINT: &str =
    "if no copy is left, `scribe export --past-gaps --out rest.ndjson` saves all other entries";
