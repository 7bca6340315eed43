//! The changes that a member can ask the leader to make, and their conversion to and from the one message that carries them.

use bytes::Bytes;
use prost::{DecodeError, Message as _};

use super::address::PeerAddress;
use super::messages::{AdminRequest, parts};

// The numbers never change.
const PROMOTE: u32 = 1;
const REMOVE: u32 = 2;
const REPLACE: u32 = 3;
const TRANSFER: u32 = 4;
const SET_ADDRESS: u32 = 5;
const ADMIT: u32 = 6;
const ROTATE_KEY: u32 = 7;
const RAISE_LEVEL: u32 = 8;
const RECORD_ARCHIVE: u32 = 9;
const DECLARE_INDEX: u32 = 10;
const MARK_TIME: u32 = 11;
const LIST_SIGNERS: u32 = 12;

/// A change for the leader to make.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Admin {
    /// Make a learner a voter.
    Promote { node_id: u64, author: Author },
    /// Remove a member.
    Remove { node_id: u64 },
    /// Replace the voter `node_id` with the learner `by`.
    Replace { node_id: u64, by: u64 },
    /// Hand leadership over.
    Transfer { node_id: u64 },
    /// Record that a member has moved.
    SetAddress { node_id: u64, address: PeerAddress },
    /// Give a new node an id, and make it a learner. `level_max` is the highest format level that it knows.
    Admit { address: PeerAddress, level_max: u32 },
    /// Replace the ledger's key.
    RotateKey,
    /// Raise the ledger's format level, because `feature` requires it.
    RaiseLevel { level: u32, feature: String },
    /// Record the voters' archive settings in the ledger.
    RecordArchive,
    /// Add or drop a field index. `declaration` is the body of the entry.
    DeclareIndex { declaration: Bytes },
    /// Commit a time mark later than `time_ms`.
    MarkTime { time_ms: u64 },
    /// Append a signer list. `entry` is the body of the entry.
    ListSigners { entry: Bytes, author: Author },
    /// A change that only a newer member knows. The leader rejects it.
    Unknown { action: u32 },
}

/// Who asked for a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Author {
    /// An operator of the sending node.
    Operator,
    /// The sending node, without an operator.
    Node,
}

impl Admin {
    /// The name of the change in logs.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Promote { .. } => "promote",
            Self::Remove { .. } => "remove",
            Self::Replace { .. } => "replace",
            Self::Transfer { .. } => "transfer",
            Self::SetAddress { .. } => "set address",
            Self::Admit { .. } => "admit",
            Self::RotateKey => "rotate the ledger key",
            Self::RaiseLevel { .. } => "raise the format level",
            Self::RecordArchive => "record the archive",
            Self::DeclareIndex { .. } => "declare an index",
            Self::MarkTime { .. } => "mark the time",
            Self::ListSigners { .. } => "append a signer list",
            Self::Unknown { .. } => "unknown",
        }
    }

    /// The body of the message.
    pub(crate) fn encode(&self) -> Vec<Bytes> {
        let of = |action| AdminRequest { action, ..AdminRequest::default() };
        parts(&match self.clone() {
            Self::Promote { node_id, author } => {
                AdminRequest { node_id, by_itself: author == Author::Node, ..of(PROMOTE) }
            }
            Self::Remove { node_id } => AdminRequest { node_id, ..of(REMOVE) },
            Self::Replace { node_id, by } => AdminRequest { node_id, by, ..of(REPLACE) },
            Self::Transfer { node_id } => AdminRequest { node_id, ..of(TRANSFER) },
            Self::SetAddress { node_id, address: PeerAddress { raft_addr, http_addr } } => {
                AdminRequest { node_id, raft_addr, http_addr, ..of(SET_ADDRESS) }
            }
            Self::Admit { address: PeerAddress { raft_addr, http_addr }, level_max } => {
                AdminRequest { raft_addr, http_addr, level: level_max, ..of(ADMIT) }
            }
            Self::RotateKey => of(ROTATE_KEY),
            Self::RaiseLevel { level, feature } => {
                AdminRequest { level, feature, ..of(RAISE_LEVEL) }
            }
            Self::RecordArchive => of(RECORD_ARCHIVE),
            Self::DeclareIndex { declaration } => AdminRequest { declaration, ..of(DECLARE_INDEX) },
            Self::MarkTime { time_ms } => AdminRequest { time_ms, ..of(MARK_TIME) },
            Self::ListSigners { entry, author } => AdminRequest {
                declaration: entry,
                by_itself: author == Author::Node,
                ..of(LIST_SIGNERS)
            },
            Self::Unknown { action } => of(action),
        })
    }

    /// Reads the body of a message, and ignores the fields that its action does not use.
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let AdminRequest {
            action,
            node_id,
            by,
            raft_addr,
            http_addr,
            by_itself,
            level,
            feature,
            declaration,
            time_ms,
        } = AdminRequest::decode(body)?;
        let address = PeerAddress { raft_addr, http_addr };
        let author = if by_itself { Author::Node } else { Author::Operator };
        Ok(match action {
            PROMOTE => Self::Promote { node_id, author },
            REMOVE => Self::Remove { node_id },
            REPLACE => Self::Replace { node_id, by },
            TRANSFER => Self::Transfer { node_id },
            SET_ADDRESS => Self::SetAddress { node_id, address },
            ADMIT => Self::Admit { address, level_max: level },
            ROTATE_KEY => Self::RotateKey,
            RAISE_LEVEL => Self::RaiseLevel { level, feature },
            RECORD_ARCHIVE => Self::RecordArchive,
            DECLARE_INDEX => Self::DeclareIndex { declaration },
            MARK_TIME => Self::MarkTime { time_ms },
            LIST_SIGNERS => Self::ListSigners { entry: declaration, author },
            action => Self::Unknown { action },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes follow the table in messages.md, which members of other releases rely on.
    #[test]
    fn each_change_keeps_its_bytes() {
        let address = || PeerAddress { raft_addr: "r".to_owned(), http_addr: "h".to_owned() };
        let body = || Bytes::from_static(b"x");
        let changes: [(Admin, &[u8]); 15] = [
            (Admin::Promote { node_id: 3, author: Author::Operator }, b"\x08\x01\x10\x03"),
            (Admin::Promote { node_id: 3, author: Author::Node }, b"\x08\x01\x10\x03\x30\x01"),
            (Admin::Remove { node_id: 3 }, b"\x08\x02\x10\x03"),
            (Admin::Replace { node_id: 3, by: 4 }, b"\x08\x03\x10\x03\x18\x04"),
            (Admin::Transfer { node_id: 3 }, b"\x08\x04\x10\x03"),
            (
                Admin::SetAddress { node_id: 3, address: address() },
                b"\x08\x05\x10\x03\x22\x01r\x2a\x01h",
            ),
            (
                Admin::Admit { address: address(), level_max: 7 },
                b"\x08\x06\x22\x01r\x2a\x01h\x38\x07",
            ),
            (Admin::RotateKey, b"\x08\x07"),
            (Admin::RaiseLevel { level: 5, feature: "x".to_owned() }, b"\x08\x08\x38\x05\x42\x01x"),
            (Admin::RecordArchive, b"\x08\x09"),
            (Admin::DeclareIndex { declaration: body() }, b"\x08\x0a\x4a\x01x"),
            (Admin::MarkTime { time_ms: 9 }, b"\x08\x0b\x50\x09"),
            (Admin::ListSigners { entry: body(), author: Author::Operator }, b"\x08\x0c\x4a\x01x"),
            (
                Admin::ListSigners { entry: body(), author: Author::Node },
                b"\x08\x0c\x30\x01\x4a\x01x",
            ),
            (Admin::Unknown { action: 13 }, b"\x08\x0d"),
        ];
        for (change, bytes) in changes {
            assert_eq!(change.encode().concat(), bytes, "{change:?}");
            assert_eq!(Admin::decode(Bytes::from_static(bytes)), Ok(change));
        }
    }
}
