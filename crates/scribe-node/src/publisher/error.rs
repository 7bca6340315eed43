//! Why there is no checkpoint, no cosignature or no state entry.

use std::fmt::Display;
use std::io;

use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use scribe_protocol::wire::NotReady;

use crate::cluster::peer::CallError;
use crate::consensus::{NodeId, Restriction};
use crate::keys::KeyError;
use crate::store::damage::is_damage;

/// Why there is no checkpoint that covers what was asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// Not within the time allowed. It will be published later.
    #[error("no checkpoint covers it yet")]
    NotPublished,
    /// Publishing is not possible now.
    #[error("publishing is not possible now: {0}")]
    Unavailable(String),
}

/// Why nothing may be signed. The node stops, unless [`SignError::may_pass`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum SignError {
    #[error("the tree can no longer be read: {0}")]
    Read(#[from] io::Error),
    #[error(
        "the root hash at tree size {size} is {found}, but {signed} was signed for it; hint: restart the node once, which \
         rebuilds a damaged tree. If the error returns, this data directory is not the one the keys signed for"
    )]
    Contradiction { size: TreeSize, found: Hash, signed: Hash },
    #[error(
        "the ledger has {found} leaves, but a checkpoint of {signed} was signed: entries are missing"
    )]
    Behind { found: TreeSize, signed: TreeSize },
    #[error("{0}")]
    Keys(String),
    /// The record of the last signed tree head cannot be read or written now.
    #[error("{0}")]
    Record(KeyError),
    #[error(
        "this node cosigned a tree of {signed} leaves and remembers none larger than {remembered}: its key directory is \
         an older copy, or a copy of this node runs elsewhere; put a new node in its place (`scribe cluster replace`)"
    )]
    Forgotten { signed: TreeSize, remembered: TreeSize },
    #[error(
        "this node's root hash at tree size {size} is {found}, voters {by:?} agree on {root}: this node's data is \
         damaged"
    )]
    Outvoted { size: TreeSize, found: Hash, root: Hash, by: Vec<NodeId> },
    #[error(
        "this node's stored tree has the root hash {found} at tree size {size}, which the applied entries do not \
         confirm, so it was not signed; hint: restart the node to rebuild the tree, and check its memory and disk"
    )]
    DamagedTree { size: TreeSize, found: Hash },
}

impl SignError {
    /// Whether a later attempt may succeed: the disk was full, too many files were open, or tree files are being
    /// rebuilt.
    pub(super) fn may_pass(&self) -> bool {
        match self {
            Self::Record(_) => true,
            // Unreachable: an earlier release has evicted system entries, and the archive is unreachable.
            Self::Read(error) => is_damage(error) || error.kind() == io::ErrorKind::HostUnreachable,
            _ => false,
        }
    }
}

impl From<KeyError> for SignError {
    fn from(error: KeyError) -> Self {
        match error {
            KeyError::Io { .. } => Self::Record(error),
            _ => Self::Keys(error.to_string()),
        }
    }
}

/// This node is behind the node that asked it. A later request may succeed.
#[derive(Debug, thiserror::Error)]
#[error("tree size {0} is not applied on this node yet")]
pub(crate) struct NotApplied(pub(super) TreeSize);

/// Why this node does not cosign a tree head, or does not show another node's checkpoint.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TreeHeadError {
    #[error(transparent)]
    NotApplied(#[from] NotApplied),
    #[error(transparent)]
    Restricted(#[from] Restriction),
    #[error("tree size {0} ends with a state entry that this node has not computed")]
    OtherState(TreeSize),
    #[error("the request is late: this node has recorded a larger tree head")]
    Overtaken,
    #[error("the checkpoint is of `{found}`, this ledger is `{own}`")]
    OtherOrigin { found: String, own: String },
    #[error("this node's root at tree size {size} is {own}, the checkpoint's {found}")]
    OtherRoot { size: TreeSize, own: Hash, found: Hash },
    /// The checkpoint is malformed, or no current ledger key has signed it.
    #[error("{0}")]
    Invalid(String),
    #[error("the leader has no checkpoint yet")]
    NoCheckpoint,
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error(transparent)]
    Sign(#[from] SignError),
}

/// Why this node has no state of the keys or of a field index.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StateEntryError {
    /// This node or too many voters are still sorting, or a read has to wait. Retry later. `message` includes the words of `work`.
    #[error("{message}")]
    NotReady { work: NotReady, message: String },
    /// Retrying does not help.
    #[error("the index that entry {declared} declared is dropped")]
    IndexDropped { declared: u64 },
    /// This node has discarded its sorted runs, so a retry sorts again.
    #[error("the voters {by:?} agree on another state than this node")]
    Outvoted { by: Vec<NodeId> },
    #[error(transparent)]
    NotApplied(#[from] NotApplied),
    #[error(transparent)]
    Publish(#[from] PublishError),
    /// Any other cause. Callers only report it.
    #[error("{0}")]
    Failed(String),
}

impl StateEntryError {
    pub(crate) fn failed(cause: impl Display) -> Self {
        Self::Failed(cause.to_string())
    }

    /// The error of a request for a state. Members exchange only its message.
    pub(super) fn from_leader(error: &CallError) -> Self {
        let message = error.to_string();
        Self::new(NotReady::in_reason(&message), message)
    }

    pub(super) fn new(work: Option<NotReady>, message: String) -> Self {
        match work {
            Some(work) => Self::NotReady { work, message },
            None => Self::Failed(message),
        }
    }

    /// The same cause, worded as the reason why a request that has stopped retrying gets no checkpoint.
    pub(crate) fn into_unpublished(self) -> Self {
        let unavailable = PublishError::Unavailable(self.to_string());
        match self {
            Self::NotReady { work, .. } => {
                Self::NotReady { work, message: unavailable.to_string() }
            }
            _ => Self::Publish(unavailable),
        }
    }
}
