//! The types that openraft runs with.
//!
//! Standard leader ids (one leader a term) keep a log id at two numbers, so that a segment depends on the committed
//! log alone. No type of openraft is serialized; [`super::membership`] writes the bytes on disk.

use std::fmt;

use openraft::impls::{
    BoxedErrorSource, InlineBatch, OneshotResponder, TokioRuntime, leader_id_std,
};
use openraft::{ChangeMembers, EntryPayload, Membership, OptionalSend, RaftTypeConfig};
use scribe_proof::hash::Hash;
use scribe_proof::index::{LeafIndex, TreeSize};

use crate::cluster::address::PeerAddress;
use crate::ledger::EntriesFrame;
use crate::ledger::archive::ArchiveRecord;
use crate::ledger::level::FormatLevel;
use crate::ledger::system::NodeId;

/// Names every type that openraft needs.
#[derive(Debug, Clone, Copy, Default, Eq, PartialEq, Ord, PartialOrd)]
pub struct TypeConfig;

impl RaftTypeConfig for TypeConfig {
    type D = Proposal;
    type R = AppliedOutcome;
    type NodeId = NodeId;
    type Node = PeerAddress;
    type Term = u64;
    type LeaderId = leader_id_std::LeaderId<u64, NodeId>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = Membership<NodeId, PeerAddress>;
    type MembershipEdit = ChangeMembers<NodeId, PeerAddress>;
    type Payload = Payload;
    type Entry =
        openraft::Entry<<Self::LeaderId as openraft::vote::RaftLeaderId>::Committed, Self::Payload>;
    type AsyncRuntime = TokioRuntime;
    type Responder<T>
        = OneshotResponder<Self, T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// The content of a log entry.
pub(crate) type Payload = EntryPayload<Proposal, Membership<NodeId, PeerAddress>>;

/// What a leader proposes. Cloning counts references; the bytes are encoded once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proposal {
    /// A frame of entries, as its sequencer made it.
    Entries(EntriesFrame),
    /// A tree head that a majority of voters agreed on.
    Publish {
        /// Tree size.
        size: TreeSize,
        /// Root hash at that size.
        root: Hash,
    },
    /// A higher format level. Every member must know it.
    Level(FormatLevel),
    /// The archive record; `None`: the ledger has no archive. Needs format level 3.
    Archive(Option<ArchiveRecord>),
    /// Begins a new segment. Needs format level 5.
    Roll,
}

impl fmt::Display for Proposal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Entries(EntriesFrame { first_leaf, count, sequencing_term, .. }) => write!(
                formatter,
                "entries(first {first_leaf}, count {count}, term {sequencing_term})"
            ),
            Self::Publish { size, .. } => write!(formatter, "publish({size})"),
            Self::Level(level) => write!(formatter, "level({level})"),
            Self::Archive(_) => write!(formatter, "archive"),
            Self::Roll => write!(formatter, "roll"),
        }
    }
}

/// The effect of an applied frame, for its proposer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AppliedOutcome {
    /// A frame without leaves (blank, membership, level).
    Nothing,
    /// The frame took no leaves because it no longer fitted. The sequencer makes a new one.
    Void,
    /// The ledger refuses the frame's writes for good.
    Refused,
    /// The frame's leaves are in the ledger.
    Entries {
        /// Leaf index of the first leaf.
        first: LeafIndex,
        /// The leaf hashes, in order.
        leaf_hashes: Vec<Hash>,
    },
    /// The tree head is agreed and may be signed.
    Published {
        /// Tree size.
        size: TreeSize,
        /// Root hash.
        root: Hash,
    },
}

/// openraft's id of a term's committed leader: the term itself.
type CommittedLeaderId = openraft::type_config::alias::CommittedLeaderIdOf<TypeConfig>;

pub(crate) fn leader_of(term: u64) -> CommittedLeaderId {
    CommittedLeaderId::new(term)
}
