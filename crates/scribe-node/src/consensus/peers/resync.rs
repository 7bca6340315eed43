//! Resync: a node whose log lost acknowledged entries gets them back before it votes again.
//!
//! Raft counts on every voter to keep what it acknowledged. So this node neither votes nor leads until it has
//! acknowledged, to one leader in one term, that leader's whole log. This log has every committed entry, and
//! everything that this node ever acknowledged to the leader. Decision 20 has the proof.
//!
//! The leader must first forget what this node acknowledged ([`ConsensusNode::answer_resync`]). Otherwise it takes
//! the node for an older copy and sends nothing ([`crate::consensus::raft::acknowledged`]).

use std::time::Duration;

use openraft::ServerState;
use openraft::raft::AppendEntriesRequest;
use prost::Message as _;

use super::messages::{AppendResponse, RestoreAnswer, kind};
use super::validator::{AnswerError, failed};
use crate::cluster::peer::Lane;
use crate::consensus::raft::membership::{decode, decode_stored};
use crate::consensus::{ConsensusNode, NodeId, TypeConfig};
use crate::store::KnownMembership;

pub(crate) const RESYNCING: &str =
    "the end of its log was damaged: it does not vote until the resync is done";

/// Pause between two requests to the leader.
const ASK_INTERVAL: Duration = Duration::from_millis(500);

/// Whether the voters can elect a leader without `node_id`. If not, the store must not cut the damaged end of a log.
pub fn others_can_lead(known: KnownMembership<'_>, node_id: NodeId) -> bool {
    let membership = match known {
        KnownMembership::Stored(bytes) => {
            decode_stored(bytes).map(|stored| stored.membership().clone()).ok()
        }
        KnownMembership::Frame(bytes) => decode(bytes).ok(),
    };
    let configs = membership.map(|membership| membership.get_joint_config().clone());
    configs.is_some_and(|configs| {
        let can_lead = |voters: &std::collections::BTreeSet<NodeId>| {
            let others = voters.iter().filter(|id| **id != node_id).count();
            others > voters.len() / 2
        };
        !configs.is_empty() && configs.iter().all(can_lead)
    })
}

#[doc(hidden)]
impl ConsensusNode {
    /// Why this node neither votes nor leads now, if so.
    pub fn restoring(&self) -> Option<&'static str> {
        self.resync.blocks().then_some(RESYNCING)
    }

    /// Resyncs the log if it lost entries. Returns when this node votes again.
    pub async fn resync(&self) {
        if !self.resync.blocks() {
            return;
        }
        tracing::warn!("resync started: this node does not vote until it is done");
        let mut leadership = self.leadership();
        while !self.resync.is_reached() {
            let leader = self.core_metrics().current_leader;
            if let Some(leader) = leader.filter(|id| *id != self.node_id)
                && let Err(error) = self.ask_to_resync(leader).await
            {
                tracing::debug!(leader, %error, "the leader is not ready for a resync yet");
            }
            tokio::select! {
                () = tokio::time::sleep(ASK_INTERVAL) => {}
                changed = leadership.changed() => if changed.is_err() { return },
            }
        }
        loop {
            let store = self.store.clone();
            match crate::world::blocking::run(move || store.restored()).await {
                Ok(Ok(())) => break,
                Ok(Err(error)) if self.store.log().poisoned().is_none() => {
                    tracing::error!(%error, "cannot remove the mark `restoring`, will retry");
                }
                // The log has failed: this node votes after its next start at the earliest.
                Ok(Err(error)) => {
                    return tracing::error!(%error, "cannot remove the mark `restoring`");
                }
                Err(error) => {
                    return tracing::error!(%error, "cannot remove the mark `restoring`");
                }
            }
            tokio::time::sleep(ASK_INTERVAL).await;
        }
        self.resync.done();
        self.stand_for_election(true);
        tracing::info!("resync done: this node votes again");
    }

    async fn ask_to_resync(&self, leader: NodeId) -> Result<(), String> {
        let wait = self.transport.request();
        let call = self.call(leader, Lane::Control, kind::RESTORE, Vec::new(), wait);
        let body = call.await.map_err(|error| error.to_string())?;
        let answer = RestoreAnswer::decode(body).map_err(|error| error.to_string())?;
        // The goal of another term would be out of reach, or too low. An elected leader's log has at least one entry.
        let term = self.core_metrics().current_term;
        if answer.end == 0 || answer.term != term {
            return Err(format!(
                "expected a leader of term {term} with log entries, found {} entries in term {}",
                answer.end, answer.term
            ));
        }
        self.resync.aim(answer.term, answer.end);
        Ok(())
    }

    /// Answers with the end of this leader's log, and forgets what the node acknowledged, to send it all again.
    pub(crate) async fn answer_resync(&self, sender: NodeId) -> Result<RestoreAnswer, AnswerError> {
        let before = self.core_metrics();
        if before.state != ServerState::Leader {
            return Err(failed("this node does not lead"));
        }
        self.acknowledged.forget(sender);
        // The log has an entry before any node is sent it.
        let end = self.store.log().last().map_or(0, |last| last.index.0 + 1);
        let after = self.core_metrics();
        if after.state != ServerState::Leader || after.current_term != before.current_term {
            return Err(failed("leadership has just changed"));
        }
        tracing::warn!(node = sender, end, "a node lost acknowledged log entries and resyncs");
        Ok(RestoreAnswer { term: after.current_term, end })
    }

    pub(crate) fn note_acknowledged(&self, request: Appended, response: &AppendResponse) {
        let end = match response {
            AppendResponse::Success => request.end,
            AppendResponse::PartialSuccess(matching) => matching.map_or(0, |id| id.index + 1),
            AppendResponse::Conflict | AppendResponse::HigherVote(_) => return,
        };
        self.resync.acknowledged(request.term, end);
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Appended {
    term: u64,
    /// Its last log index plus one.
    end: u64,
}

impl Appended {
    pub(crate) fn of(request: &AppendEntriesRequest<TypeConfig>) -> Self {
        let before = request.prev_log_id.map_or(0, |id| id.index + 1);
        Self { term: request.vote.leader_id.term, end: before + request.entries.len() as u64 }
    }
}

#[cfg(test)]
mod tests {
    use crate::consensus::remembered::Resync;
    use std::collections::{BTreeMap, BTreeSet};

    use openraft::Membership;

    use super::*;
    use crate::cluster::address::PeerAddress;
    use crate::consensus::raft::membership::encode;

    #[test]
    fn resync_ends_when_one_leader_has_its_whole_log_acknowledged() {
        let resync = Resync::new(true);
        assert!(resync.blocks());
        // Nothing counts before a leader has set the goal.
        resync.acknowledged(5, 100);
        resync.aim(5, 90);
        assert!(!resync.is_reached());
        resync.acknowledged(5, 89);
        // The other leader's log may differ.
        resync.acknowledged(6, 100);
        assert!(!resync.is_reached());
        // A later leader sets a new goal; an earlier leader's answer is late.
        resync.aim(6, 95);
        resync.aim(5, 1);
        resync.acknowledged(5, 100);
        assert!(!resync.is_reached());
        resync.acknowledged(6, 95);
        assert!(resync.is_reached());
        assert!(resync.blocks(), "until the mark is gone");
        resync.done();
        assert!(!resync.blocks());
        assert!(!Resync::new(false).blocks());
    }

    #[test]
    fn others_can_lead_with_a_majority_of_every_configuration() {
        let others_lead = |configs: &[&[u64]], node_id| {
            let sets: Vec<BTreeSet<u64>> =
                configs.iter().map(|ids| ids.iter().copied().collect()).collect();
            let nodes: BTreeMap<u64, PeerAddress> =
                (1..=5).map(|id| (id, PeerAddress::default())).collect();
            let membership = Membership::new(sets, nodes).unwrap();
            others_can_lead(KnownMembership::Frame(&encode(&membership)), node_id)
        };
        assert!(others_lead(&[&[1, 2, 3]], 1));
        assert!(others_lead(&[&[1, 2, 3, 4]], 1));
        assert!(!others_lead(&[&[1, 2]], 1));
        assert!(!others_lead(&[&[1]], 1));
        // A learner's vote is not needed.
        assert!(others_lead(&[&[1]], 2));
        assert!(others_lead(&[&[1, 2]], 3));
        assert!(!others_lead(&[&[1, 2, 3], &[1, 2]], 1));
        assert!(!others_can_lead(KnownMembership::Frame(b"rot"), 1));
        assert!(!others_can_lead(KnownMembership::Stored(b""), 1));
    }
}
