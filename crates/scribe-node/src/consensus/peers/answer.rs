//! Answers the Raft messages of peers.
//!
//! Malformed bytes and unknown kinds are errors. `validate` refuses what breaks a rule of Raft, because openraft does
//! not check it. The core decides the rest by vote and lease, also for messages of a removed node.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use openraft::raft::VoteRequest;
use prost::Message as _;

use super::messages::{
    self, AppendRange, AppendResponse, Candidacy, LogIdMessage, ReadIndexAnswer, SegmentRequest,
    kind,
};
use super::resync::Appended;
use super::validator::{AnswerError, MessageValidator, failed};
use crate::cluster::messages::MalformedMessage;
use crate::cluster::peer::{CallError, Lane, ProgressHandle, Wait};
use crate::consensus::raft::acknowledged::missed_floor;
use crate::consensus::raft::log_store::to_store_id;
use crate::consensus::{ConsensusError, ConsensusNode, NodeId, TypeConfig};
use crate::limits;
use crate::store::segment::frame::LogId;

#[doc(hidden)]
impl ConsensusNode {
    /// Whether [`Self::answer`] answers this kind of message.
    pub const fn answers(kind: u8) -> bool {
        matches!(kind, kind::APPEND..=kind::SNAPSHOT_PAGE)
    }

    /// Whether a node that is not a member gets an answer. Never for entries, or for what only a leader may say.
    pub(crate) const fn is_for_non_members(kind: u8) -> bool {
        Self::answers(kind)
            && !matches!(
                kind,
                kind::SEGMENT | kind::SNAPSHOT_PAGE | kind::READ_INDEX | kind::RESTORE
            )
    }

    /// Longest body of a message of this kind. A longer one is refused before memory is reserved.
    pub const fn body_length_max(kind: u8) -> usize {
        match kind {
            // One frame of any size, or one read of the log, which may exceed its target a little.
            kind::APPEND => limits::REPLICATION_BYTES_MAX + 2 * limits::FRAME_PART_LENGTH_MAX,
            kind::SNAPSHOT | kind::SNAPSHOT_END => limits::SNAPSHOT_OFFER_LENGTH_MAX,
            _ => limits::PEER_CONTROL_LENGTH_MAX,
        }
    }

    /// Answers one message.
    ///
    /// # Errors
    /// Malformed bytes, an unknown kind, a broken rule of Raft, or a Raft core that has stopped.
    pub async fn answer(
        &self,
        sender: NodeId,
        kind: u8,
        body: Bytes,
        progress: &ProgressHandle,
    ) -> Result<Vec<Bytes>, AnswerError> {
        let validator =
            MessageValidator { sender, own: self.node_id, term: self.core_metrics().current_term };
        if matches!(kind, kind::VOTE | kind::PRE_VOTE | kind::TRANSFER)
            && let Some(reason) = self.restoring()
        {
            self.votes_withheld.fetch_add(1, Ordering::Relaxed);
            return Err(AnswerError::Failed(reason.to_owned()));
        }
        match kind {
            kind::APPEND => {
                let (request, extras) = messages::decode_append(body)?;
                validator.append(&request)?;
                self.expect_append_of_same_history(sender, &request, extras.prev_chain).await?;
                if request.vote.leader_id.term >= validator.term {
                    self.note_leader_message(sender);
                }
                let (appended, range) = (Appended::of(&request), AppendRange::of(&request));
                let committed = request.leader_commit.as_ref().map_or(0, |id| id.index);
                // Appends that wait together share a sync. Tokio must not pause this one before the core has it.
                progress.let_next_begin();
                let answer = tokio::task::unconstrained(self.raft.append_entries(request)).await;
                let answer = AppendResponse::from_result(answer.map_err(failed)?, range);
                if !matches!(answer, AppendResponse::HigherVote(_)) {
                    self.contact.heard();
                    self.hear_committed(committed);
                    self.transport.heard_leader();
                    self.standing().note_leader(extras.is_halted);
                }
                self.note_acknowledged(appended, &answer);
                let mut parts = messages::encode_append_response(&answer);
                parts.extend(messages::parts(&messages::AppendAbilities { pipelines: true }));
                Ok(parts)
            }
            kind::VOTE | kind::PRE_VOTE => {
                let Candidacy { request, claims_hand_over } = messages::decode_vote_request(&body)?;
                validator.vote_request(&request)?;
                // The request may only be late, so it is no proof of a rollback.
                if let Some(floor) =
                    missed_floor(self.acknowledged.floor(sender), request.last_log_id)
                {
                    return Err(failed(format_args!(
                        "the candidate lacks log entry {floor}, which it has had"
                    )));
                }
                if let Some((last, committed)) =
                    request.last_log_id.as_ref().map(to_store_id).zip(self.last_committed())
                    && last.term > committed.term
                    && last.index <= committed.index
                {
                    // Its later term would win the vote, although its log is too short to have that entry.
                    return Err(failed(format_args!(
                        "the candidate lacks log entry {committed}, which is committed"
                    )));
                }
                let answer = if kind == kind::VOTE {
                    let is_successor = claims_hand_over && self.is_successor(&validator, &request);
                    self.answer_vote(sender, request, is_successor).await
                } else {
                    self.answer_pre_vote(sender, request).await
                };
                Ok(messages::encode_vote_response(&answer.map_err(failed)?))
            }
            kind::TRANSFER => {
                let request = messages::decode_transfer_request(&body)?;
                validator.transfer(&request)?;
                let (term, to) = (request.from_leader().leader_id.term, *request.to_node_id());
                let answer = self.raft.handle_transfer_leader(request).await;
                let answer = answer.map_err(failed)?;
                // The core has checked that the leader of this term sent it.
                if answer.is_ok() {
                    self.hand_over.note(term, to);
                }
                Ok(messages::encode_transfer_response(&answer))
            }
            kind::SNAPSHOT | kind::SNAPSHOT_END => {
                self.receive_snapshot(validator, body, progress).await
            }
            kind::SNAPSHOT_PAGE => Ok(self.snapshot_page(body)?),
            kind::SEGMENT => {
                let request = SegmentRequest::decode(body).map_err(MalformedMessage::from)?;
                self.segment_bytes(sender, request).await
            }
            kind::RESTORE => Ok(messages::parts(&self.answer_resync(sender).await?)),
            kind::READ_INDEX => Ok(messages::parts(&self.answer_read_index().await?)),
            other => Err(AnswerError::UnknownKind(other)),
        }
    }

    /// Whether the sender of a vote request was handed leadership, so that the current lease does not count.
    fn is_successor(
        &self,
        validator: &MessageValidator,
        request: &VoteRequest<TypeConfig>,
    ) -> bool {
        let allowed =
            self.hand_over.allows(validator, request) && self.voters().contains(&validator.sender);
        if !allowed {
            tracing::warn!(
                sender = validator.sender,
                term = request.vote.leader_id.term,
                "vote request after a hand-over that this node does not know: the lease holds"
            );
        }
        allowed
    }

    async fn answer_read_index(&self) -> Result<ReadIndexAnswer, AnswerError> {
        let mut answer = ReadIndexAnswer::default();
        match self.read_index().await {
            Ok(read) => {
                answer.log_id = Some(LogIdMessage { term: read.term, index: read.index.0 });
            }
            Err(ConsensusError::NotLeader { leader }) => {
                answer.other_leader = Some(leader.unwrap_or(0));
            }
            Err(ConsensusError::NoQuorum) => answer.no_quorum = true,
            Err(error) => return Err(failed(error)),
        }
        Ok(answer)
    }

    /// Asks `leader` for the log id that a read that begins now must wait for.
    pub(crate) async fn remote_read_index(&self, leader: NodeId) -> Result<LogId, ConsensusError> {
        let unavailable = |error: &dyn std::fmt::Display| {
            ConsensusError::Unavailable(format!("leader {leader} did not respond: {error}"))
        };
        let call = self.call(
            leader,
            Lane::Control,
            kind::READ_INDEX,
            Vec::new(),
            self.transport.request(),
        );
        let body = tokio::select! {
            answer = call => answer.map_err(|error| unavailable(&error))?,
            // The caller asks the new leader at once.
            () = self.superseded(leader, Duration::ZERO) => {
                return Err(unavailable(&"another node leads"));
            }
        };
        let answer = ReadIndexAnswer::decode(body).map_err(|error| unavailable(&error))?;
        if let Some(other) = answer.other_leader {
            return Err(ConsensusError::NotLeader { leader: Some(other).filter(|id| *id != 0) });
        }
        answer.log_id.map(|read| LogId::new(read.term, read.index)).ok_or(ConsensusError::NoQuorum)
    }

    /// Calls a peer at the address this node uses for it.
    ///
    /// # Errors
    /// As [`crate::cluster::peer::ConnectionPool::call`]. `Unreachable` if this node runs alone or knows no address.
    pub async fn call(
        &self,
        target: NodeId,
        lane: Lane,
        kind: u8,
        parts: Vec<Bytes>,
        wait: Wait,
    ) -> Result<Bytes, CallError> {
        let unreachable = |text: String| CallError::Unreachable { text };
        let Some(pool) = &self.transport.pool else {
            return Err(unreachable("this node runs alone".to_owned()));
        };
        let Some(address) = self.peer_address(target) else {
            return Err(unreachable(format!("no address of node {target} is known")));
        };
        if let Some(reason) = self.transport.abstention(kind) {
            return Err(unreachable(reason));
        }
        pool.call(target, &address.raft_addr, lane, kind, parts, wait)
            .await
            .map_err(|error| self.transport.note_removal(error))
    }
}
