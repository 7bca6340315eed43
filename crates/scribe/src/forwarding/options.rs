//! What to forward, and for how long.

use std::time::Duration;

use super::record::RecordFormat;

pub(crate) struct Options {
    pub(crate) prefix: String,
    /// The first index, if the state file is new.
    pub(crate) from: Option<u64>,
    /// Ends at the entries that the ledger has at the start.
    pub(crate) until_now: bool,
    /// `None` means no limit.
    pub(crate) retry_for: Option<Duration>,
    /// A token that the ledger refuses may still be replaced.
    pub(crate) has_token_file: bool,
    pub(crate) batch_bytes: usize,
    pub(crate) format: RecordFormat,
    /// Gets each line for the user.
    pub(crate) say: fn(&str),
}
