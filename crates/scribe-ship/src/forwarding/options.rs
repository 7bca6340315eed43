//! What to forward, and for how long.

use std::time::Duration;

use super::record::RecordFormat;

pub struct Options {
    pub prefix: String,
    /// The first index, if the state file is new.
    pub from: Option<u64>,
    /// Ends at the entries that the ledger has at the start.
    pub until_now: bool,
    /// `None` means no limit.
    pub retry_for: Option<Duration>,
    /// A token that the ledger refuses may still be replaced.
    pub has_token_file: bool,
    pub batch_bytes: usize,
    pub format: RecordFormat,
    /// Gets each line for the user.
    pub say: fn(&str),
}
