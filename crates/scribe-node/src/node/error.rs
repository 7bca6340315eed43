//! Why a read fails.

use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_protocol::wire::NotReady;

use crate::publisher::error::StateEntryError;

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
    /// As [`Self::Unavailable`], but it is known what the read waits for.
    #[error("reads are not possible now: {message}")]
    NotReady {
        /// What the read waits for.
        work: NotReady,
        /// The whole reason.
        message: String,
    },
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
        let message = error.to_string();
        match (error.kind(), crate::not_ready::cause_of(&error)) {
            (std::io::ErrorKind::InvalidData, _) => Self::Damaged(message),
            (_, Some(work)) => Self::NotReady { work, message },
            // An evicted entry, and this node has no archive.
            (std::io::ErrorKind::HostUnreachable, None) => Self::Unavailable(message),
            _ => Self::Io(message),
        }
    }
}

impl From<StateEntryError> for ReadError {
    fn from(error: StateEntryError) -> Self {
        match error {
            StateEntryError::NotReady { work, message } => Self::NotReady { work, message },
            error => unavailable(error),
        }
    }
}

impl From<ReadError> for StateEntryError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NotReady { work, message } => Self::NotReady { work, message },
            error => Self::failed(error),
        }
    }
}

pub(crate) fn unavailable(reason: impl std::fmt::Display) -> ReadError {
    ReadError::Unavailable(reason.to_string())
}
