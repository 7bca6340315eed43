//! The state of the Raft core, in types that do not name openraft.

use std::collections::BTreeSet;

use openraft::RaftMetrics;

use super::{NodeId, TypeConfig};

/// The state of the Raft core, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsensusMetrics {
    /// This node's current term.
    pub current_term: u64,
    /// The leader, as far as this node knows.
    pub current_leader: Option<NodeId>,
    /// The last index in this node's log.
    pub last_log_index: Option<u64>,
    /// The last log index that this node has applied.
    pub last_applied: Option<u64>,
    /// The last log index that followers receive only as part of a sealed segment.
    pub purged: Option<u64>,
    /// The newest membership in this node's log, which may not be committed yet.
    pub membership_config: MembershipConfig,
}

/// The members of a Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MembershipConfig {
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
}

impl ConsensusMetrics {
    pub(super) fn of(core: &RaftMetrics<TypeConfig>) -> Self {
        let membership = core.membership_config.membership();
        Self {
            current_term: core.current_term,
            current_leader: core.current_leader,
            last_log_index: core.last_log_index,
            last_applied: core.last_applied.map(|id| id.index),
            purged: core.purged.map(|id| id.index),
            membership_config: MembershipConfig {
                voters: membership.voter_ids().collect(),
                learners: membership.non_write_voter_ids().collect(),
            },
        }
    }
}

impl MembershipConfig {
    /// The voters in ascending order. During a change, both the old and the new ones.
    pub fn voter_ids(&self) -> impl Iterator<Item = NodeId> {
        self.voters.iter().copied()
    }

    /// The members that receive the log without voting, in ascending order.
    pub fn learner_ids(&self) -> impl Iterator<Item = NodeId> {
        self.learners.iter().copied()
    }
}
