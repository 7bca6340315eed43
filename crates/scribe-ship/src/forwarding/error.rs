//! Why forwarding ends, by what the user does next.

use std::path::PathBuf;

use scribe_client::wire::HexHash;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("stopped by a signal")]
    Stopped,
    #[error(transparent)]
    Ledger(#[from] scribe_client::Error),
    /// The ledger was restored or forked, or it is another ledger.
    #[error("the last event was entry {index} with the leaf hash {leaf_hash}, but {found}")]
    DivergentHistory { index: u64, leaf_hash: HexHash, found: String },
    #[error("--from is at most the ledger's size, {size}, found {from}")]
    FromBeyondEnd { from: u64, size: u64 },
    #[error("the receiver takes no events: {0}")]
    ReceiverAway(String),
    #[error("the receiver refuses the event at index {index}: {response}")]
    EventRefused { index: u64, response: String },
    #[error("the receiver refuses the request with the events from index {index} on: {response}")]
    RequestRefused { index: u64, response: String },
    /// A wrong argument, or a wrong file.
    #[error("{rule}")]
    Input { rule: String, hint: String },
    #[error("cannot {action} `{}`: {error}", path.display())]
    File { action: &'static str, path: PathBuf, error: std::io::Error },
}

impl Error {
    pub(super) fn input(rule: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Input { rule: rule.into(), hint: hint.into() }
    }
}
