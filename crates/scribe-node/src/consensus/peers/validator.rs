//! Checks a peer's Raft message before the Raft core gets it.
//!
//! openraft trusts such messages: a huge term, a gap in an append or a snapshot of a later term would stop nodes for
//! good. So a node may speak only for itself, in a plausible term, with entries that follow each other.

use std::sync::Arc;

use openraft::entry::RaftEntry as _;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};
use openraft::type_config::alias::{LogIdOf, VoteOf};
use parking_lot::Mutex;

use crate::cluster::messages::MalformedMessage;
use crate::consensus::{NodeId, TypeConfig};
use crate::store::segment::format::SealedSegment;

/// How far a term may lie above this node's. Each election adds one.
const TERM_STEP_MAX: u64 = 1 << 20;
/// Highest term: space for further elections must remain.
const TERM_MAX: u64 = 1 << 62;

#[derive(Debug, Clone, Copy)]
pub(crate) struct MessageValidator {
    /// The sender, by its certificate.
    pub sender: NodeId,
    /// This node.
    pub own: NodeId,
    /// This node's term.
    pub term: u64,
}

/// Why a message is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a Raft message is refused: {0}")]
pub struct RefusedMessage(String);

/// The last hand-over of leadership that this node knows: its term, and the new leader.
///
/// A vote request after a hand-over is granted although the leader's lease still runs. Without this check, a removed
/// node could end every term by claiming a hand-over.
#[derive(Debug, Clone, Default)]
pub(crate) struct HandOver(Arc<Mutex<Option<(u64, NodeId)>>>);

impl HandOver {
    pub(crate) fn note(&self, term: u64, to: NodeId) {
        *self.0.lock() = Some((term, to));
    }

    /// Whether this term's leader handed leadership to the sender, and the sender asks for the next term.
    pub(crate) fn allows(
        &self,
        validator: &MessageValidator,
        request: &VoteRequest<TypeConfig>,
    ) -> bool {
        *self.0.lock() == Some((validator.term, validator.sender))
            && validator.term.checked_add(1) == Some(request.vote.leader_id.term)
    }
}

type Validation = Result<(), RefusedMessage>;

fn refuse(why: String) -> Validation {
    Err(RefusedMessage(why))
}

/// Whether a cluster can have reached `term`, as far as a node in term `known` can tell.
pub(crate) fn is_plausible_term(term: u64, known: u64) -> bool {
    // A node that is new has no term to compare with.
    term <= TERM_MAX && (known == 0 || term <= known.saturating_add(TERM_STEP_MAX))
}

/// Refuses an append whose commit has a later term than its vote.
///
/// A follower commits all that it has from the sender, up to the commit. That is right only if the commit is in the log
/// that the sender had in that term. If the leader of term 1 is elected again in term 3, and sent the vote of term 1 with a
/// commit of term 3, a follower that is still in term 1 would apply entries that term 2 has overwritten.
///
/// A term has one leader, and a log id names only the term. So it is enough to compare terms.
fn check_commit(request: &AppendEntriesRequest<TypeConfig>) -> Validation {
    let term = request.vote.leader_id.term;
    match request.leader_commit {
        Some(commit) if commit.leader_id.term > term => {
            refuse(format!("its commit has term {}, its leader {term}", commit.leader_id.term))
        }
        _ => Ok(()),
    }
}

impl MessageValidator {
    fn vote(&self, vote: &VoteOf<TypeConfig>) -> Validation {
        let (term, node_id) = (vote.leader_id.term, vote.leader_id.voted_for);
        if node_id != self.sender || node_id == self.own {
            return refuse(format!(
                "it speaks for node {node_id}, its sender is node {}",
                self.sender
            ));
        }
        if !is_plausible_term(term, self.term) {
            return refuse(format!("its term is {term}, this node is in term {}", self.term));
        }
        Ok(())
    }

    fn not_beyond(
        &self,
        id: Option<&LogIdOf<TypeConfig>>,
        vote: &VoteOf<TypeConfig>,
    ) -> Validation {
        match id {
            Some(id) if id.leader_id.term > vote.leader_id.term => refuse(format!(
                "a log id has term {}, its vote {}",
                id.leader_id.term, vote.leader_id.term
            )),
            _ => Ok(()),
        }
    }

    pub(crate) fn vote_request(&self, request: &VoteRequest<TypeConfig>) -> Validation {
        self.vote(&request.vote)?;
        self.not_beyond(request.last_log_id.as_ref(), &request.vote)
    }

    pub(crate) fn transfer(&self, request: &TransferLeaderRequest<TypeConfig>) -> Validation {
        self.vote(request.from_leader())?;
        self.not_beyond(request.last_log_id(), request.from_leader())
    }

    pub(crate) fn append(&self, request: &AppendEntriesRequest<TypeConfig>) -> Validation {
        self.leader(&request.vote)?;
        check_commit(request)?;
        self.not_beyond(request.prev_log_id.as_ref(), &request.vote)?;
        let mut next = request.prev_log_id.map_or(0, |id| id.index.saturating_add(1));
        let mut term = request.prev_log_id.map_or(0, |id| id.leader_id.term);
        for entry in &request.entries {
            let id = entry.log_id();
            if id.index != next || id.leader_id.term < term {
                return refuse(format!(
                    "entry {}-{} follows {term}-{}",
                    id.leader_id.term,
                    id.index,
                    next.wrapping_sub(1)
                ));
            }
            (next, term) = (id.index.saturating_add(1), id.leader_id.term);
        }
        if term > request.vote.leader_id.term {
            return refuse(format!(
                "an entry has term {term}, its leader {}",
                request.vote.leader_id.term
            ));
        }
        Ok(())
    }

    /// Checks a leader's snapshot, for a node that has committed up to `committed`.
    pub(crate) fn snapshot(
        &self,
        vote: &VoteOf<TypeConfig>,
        segments: &[SealedSegment],
        committed: Option<LogIdOf<TypeConfig>>,
    ) -> Validation {
        self.leader(vote)?;
        let Some(last) = segments.last().map(|segment| segment.last_log_id) else {
            return refuse("a snapshot has no segments".to_owned());
        };
        if last.term > vote.leader_id.term {
            return refuse(format!(
                "the snapshot ends with {last}, its leader is in term {}",
                vote.leader_id.term
            ));
        }
        // Committed entries are the same on every node, so a snapshot must not contradict them.
        if let Some(committed) = committed {
            let same_place = committed.index == last.index.0;
            let differs = same_place && committed.leader_id.term != last.term;
            let earlier = last.index.0 < committed.index && last.term > committed.leader_id.term;
            if differs || earlier {
                return refuse(format!(
                    "the snapshot ends with {last}, this node has committed {}-{}",
                    committed.leader_id.term, committed.index
                ));
            }
        }
        Ok(())
    }

    pub(super) fn leader(&self, vote: &VoteOf<TypeConfig>) -> Validation {
        self.vote(vote)?;
        if !vote.committed {
            return refuse("its sender was not elected".to_owned());
        }
        Ok(())
    }
}

/// Why a peer's message gets no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AnswerError {
    /// The bytes are malformed.
    #[error(transparent)]
    Malformed(#[from] MalformedMessage),
    /// The message breaks a rule of Raft.
    #[error(transparent)]
    Refused(#[from] RefusedMessage),
    /// The message kind is unknown.
    #[error("message kind 0x{0:02x} is not known")]
    UnknownKind(u8),
    /// This node cannot answer now, or never.
    #[error("{0}")]
    Failed(String),
}

pub(super) fn failed(error: impl std::fmt::Display) -> AnswerError {
    AnswerError::Failed(error.to_string())
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;
    use openraft::type_config::alias::EntryOf;

    use super::*;
    use crate::consensus::raft::log_store::to_raft_id;
    use crate::store::segment::frame::LogId;

    const VALIDATOR: MessageValidator = MessageValidator { sender: 2, own: 1, term: 5 };

    fn id(term: u64, index: u64) -> LogIdOf<TypeConfig> {
        to_raft_id(LogId::new(term, index))
    }

    fn append(vote: VoteOf<TypeConfig>, prev: (u64, u64), ids: &[(u64, u64)]) -> Validation {
        let entries = ids
            .iter()
            .map(|(term, index)| EntryOf::<TypeConfig>::new(id(*term, *index), EntryPayload::Blank))
            .collect();
        VALIDATOR.append(&AppendEntriesRequest {
            vote,
            prev_log_id: Some(id(prev.0, prev.1)),
            entries,
            leader_commit: None,
        })
    }

    fn elected(term: u64, node_id: u64) -> VoteOf<TypeConfig> {
        VoteOf::<TypeConfig>::new_committed(term, node_id)
    }

    #[test]
    fn vote_request_names_its_sender_and_a_plausible_term() {
        let request = |term, node_id| {
            VALIDATOR.vote_request(&VoteRequest::new(
                VoteOf::<TypeConfig>::new(term, node_id),
                Some(id(5, 9)),
            ))
        };
        request(6, 2).unwrap();
        request(u64::MAX, 2).unwrap_err();
        request(5 + TERM_STEP_MAX + 1, 2).unwrap_err();
        request(6, 3).unwrap_err();
        request(6, 1).unwrap_err();
        // The candidate's log has a later term than its vote.
        request(4, 2).unwrap_err();
    }

    #[test]
    fn lease_is_skipped_only_after_hand_over_to_sender_in_this_term() {
        let asks = |term| VoteRequest::new(VoteOf::<TypeConfig>::new(term, 2), Some(id(5, 9)));
        let hand_over = HandOver::default();
        assert!(!hand_over.allows(&VALIDATOR, &asks(6)), "no hand-over");
        hand_over.note(5, 3);
        assert!(!hand_over.allows(&VALIDATOR, &asks(6)), "to another node");
        hand_over.note(5, 2);
        assert!(hand_over.allows(&VALIDATOR, &asks(6)));
        assert!(!hand_over.allows(&VALIDATOR, &asks(7)), "not the next term");
        let later = MessageValidator { term: 6, ..VALIDATOR };
        assert!(!hand_over.allows(&later, &asks(7)), "another leader's term");
    }

    #[test]
    fn commit_may_have_any_term_up_to_that_of_its_leader() {
        let heartbeat = |leader_commit| {
            VALIDATOR.append(&AppendEntriesRequest {
                vote: elected(5, 2),
                prev_log_id: Some(id(4, 9)),
                entries: Vec::new(),
                leader_commit,
            })
        };
        heartbeat(None).unwrap();
        heartbeat(Some(id(4, 9))).unwrap();
        // A follower that lags hears of commits after the end of its log.
        heartbeat(Some(id(5, 100))).unwrap();
        heartbeat(Some(id(6, 3))).unwrap_err();
    }

    #[test]
    fn append_needs_consecutive_entries_of_an_elected_leader() {
        append(elected(5, 2), (4, 9), &[(4, 10), (5, 11)]).unwrap();
        append(elected(5, 2), (4, 9), &[]).unwrap();
        append(elected(5, 2), (4, 9), &[(4, 11)]).unwrap_err();
        append(elected(5, 2), (4, 9), &[(4, 10), (4, 12)]).unwrap_err();
        append(elected(5, 2), (4, 9), &[(3, 10)]).unwrap_err();
        append(elected(5, 2), (4, 9), &[(6, 10)]).unwrap_err();
        append(elected(5, 2), (6, 9), &[]).unwrap_err();
        append(elected(5, 1), (4, 9), &[]).unwrap_err();
        append(VoteOf::<TypeConfig>::new(5, 2), (4, 9), &[]).unwrap_err();
    }
}
