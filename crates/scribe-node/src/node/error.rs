//! Why a read fails.

use scribe_proof::index::{LeafIndex, TreeSize};

/// Why a read was not answered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The request breaks a rule.
    #[error("{0}")]
    Invalid(String),
    /// The request needs leaves that are not applied yet.
    #[error("tree size {asked} is beyond the ledger's {size}")]
    BeyondTree {
        /// Tree size asked for.
        asked: TreeSize,
        /// Tree size now.
        size: TreeSize,
    },
    /// No answer is possible now. A later attempt may succeed.
    #[error("reads are not possible now: {0}")]
    Unavailable(String),
    /// This node does not lead.
    #[error("this node does not lead")]
    NotLeader {
        /// HTTP address of the leader, if known.
        leader: Option<String>,
    },
    /// The version has no value any more.
    #[error("the value of entry {index} was erased by entry {by}")]
    Erased {
        /// The version.
        index: LeafIndex,
        /// The erasure.
        by: LeafIndex,
    },
    /// Bytes on disk are damaged.
    #[error("stored bytes are damaged: {0}")]
    Damaged(String),
    /// The disk failed to answer.
    #[error("the disk failed: {0}")]
    Io(String),
}

impl From<std::io::Error> for ReadError {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::InvalidData => Self::Damaged(error.to_string()),
            // An evicted entry, and the archive does not answer.
            std::io::ErrorKind::HostUnreachable => Self::Unavailable(error.to_string()),
            _ => Self::Io(error.to_string()),
        }
    }
}

pub(crate) fn unavailable(reason: impl std::fmt::Display) -> ReadError {
    ReadError::Unavailable(reason.to_string())
}
