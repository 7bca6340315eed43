//! Rejects a leader whose log contradicts a frame that this node has committed.
//!
//! Raft elects no such leader, unless a voter was started from an older copy. This node may then hold the only copy of
//! signed entries, and openraft would cut them. The node keeps running, and does not adopt that leader: if it stopped, one
//! copy could stop a healthy majority.

use std::time::Instant;

use openraft::raft::AppendEntriesRequest;

use super::validator::{AnswerError, failed};
use crate::consensus::raft::chain::find_chain;
use crate::consensus::raft::log_store::{frame_of, to_store_id};
use crate::consensus::standing::{MANUAL, RejectedLeader};
use crate::consensus::{ConsensusNode, NodeId, TypeConfig};
use crate::store::log::history::{FrameMatch, can_share_log};
use crate::store::segment::frame::LogId;

impl ConsensusNode {
    /// An entry can be applied before it is on this node's disk, and a start applies what is committed only later.
    pub(super) fn last_committed(&self) -> Option<LogId> {
        let both = [self.store.log().committed(), self.store.applied().last_log_id];
        both.into_iter().flatten().max_by_key(|id| id.index)
    }

    /// Copies have forgotten their votes, so they often elect a leader for a term that has had one. Both histories then have
    /// the same log ids, and only chain CRCs tell them apart: that of the previous frame, and those of the frames that both have.
    pub(super) async fn expect_append_of_same_history(
        &self,
        leader: NodeId,
        request: &AppendEntriesRequest<TypeConfig>,
        prev_chain: Option<u32>,
    ) -> Result<(), AnswerError> {
        let (term, previous) = (request.vote.leader_id.term, request.prev_log_id.as_ref());
        let ids = request.entries.iter().map(|entry| &entry.log_id);
        let ids = ids.chain(previous).chain(&request.leader_commit);
        self.expect_same_history(leader, term, ids.map(to_store_id))?;
        let log = self.store.log();
        let own_chain = match previous.map(to_store_id) {
            Some(id) if prev_chain.is_some() => find_chain(log, id).await,
            Some(id) => log.chain_of(id),
            None => Some(0),
        };
        let differs = prev_chain.zip(own_chain).is_some_and(|(theirs, own)| theirs != own)
            || log
                .has_other_content(prev_chain.or(own_chain), request.entries.iter().map(frame_of));
        match self.last_committed().filter(|_| differs) {
            Some(committed) => Err(self.reject_leader(leader, term, committed)),
            None => Ok(()),
        }
    }

    /// Checks the log ids in a message from the leader of `term`.
    pub(super) fn expect_same_history(
        &self,
        leader: NodeId,
        term: u64,
        mut ids: impl Iterator<Item = LogId>,
    ) -> Result<(), AnswerError> {
        let Some(committed) = self.last_committed() else { return Ok(()) };
        // A deposed leader may contradict what its successor has committed, and the Raft core tells it the later term.
        // The vote is read last, because it is saved before anything of its term is committed.
        let vote = self.store.log().vote();
        if vote.is_some_and(|vote| term < vote.term) {
            return Ok(());
        }
        // Not every message of a leader shows where its log diverges.
        if let Some(known) = self.standing().rejected_leader().as_mut()
            && (known.leader, known.term) == (leader, term)
        {
            known.heard = Instant::now();
            return Err(failed(&known.reason));
        }
        let contradicts = |id: LogId| {
            !can_share_log(id, committed)
                || id.index < committed.index
                    && self.store.log().compare_frame(id, None) == FrameMatch::Different
        };
        let is_second_leader =
            vote.is_some_and(|vote| vote.committed && vote.term == term && vote.node_id != leader);
        match is_second_leader || ids.any(contradicts) {
            true => Err(self.reject_leader(leader, term, committed)),
            false => Ok(()),
        }
    }

    /// Notes that the log of this leader contradicts the frame `committed`.
    pub(super) fn reject_leader(&self, leader: NodeId, term: u64, committed: LogId) -> AnswerError {
        let (own, index) = (self.node_id, committed.index);
        let reason = format!(
            "node {own} does not follow node {leader}, whose history is not the one that node {own} has committed up to \
             log index {index}: a voter was started from an older copy of its directories; keep the directories of node {own}, \
             which may hold the only copy of those entries, and see {MANUAL}"
        );
        self.standing().alarm(&format!("leader {leader}"), &reason);
        let error = failed(&reason);
        *self.standing().rejected_leader() =
            Some(RejectedLeader { leader, term, reason, heard: Instant::now() });
        error
    }

    /// Why this node has no leader, if the only one that it hears is divergent.
    pub(crate) fn divergence(&self) -> Option<String> {
        let RejectedLeader { leader, term, reason, heard } =
            self.standing().rejected_leader().clone()?;
        let health = self.health_check();
        // The first messages of that leader may have passed.
        let follows_it = (health.current_leader, health.current_term) == (Some(leader), term);
        let hears_no_other = self.contact.is_silent_since(heard)
            && (!self.has_heard_leader() || self.in_touch().is_err());
        (!health.is_leader && (follows_it || hears_no_other)).then_some(reason)
    }
}
