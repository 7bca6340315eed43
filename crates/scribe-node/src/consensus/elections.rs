//! Begins elections, and answers requests for votes (decision 43).
//!
//! openraft waits for a dead leader's lease, and then for a timeout. But a dead process shows itself: its connections
//! close, and its port refuses. A voter that has seen this no longer honours the lease. A majority must have seen it,
//! so one broken link deposes no leader. openraft's own timer comes later, and stays as the fallback.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use openraft::ServerState;
use openraft::errors::RaftError;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::type_config::alias::VoteOf;
use prost::Message as _;
use tokio::time::Instant;

use super::peers::messages::{self, ReadIndexAnswer, kind};
use super::raft::acknowledged::missed_floor;
use super::raft::log_store::to_raft_id;
use super::{ConsensusNode, NodeId, TypeConfig};
use crate::cluster::peer::{CallError, Lane, Wait};

impl ConsensusNode {
    /// Notes a leader's message when it arrives: the Raft core may be busy with a sync.
    pub(super) fn note_leader_message(&self, leader: NodeId) {
        if self.elections.timer().hear(leader, Instant::now()) {
            self.elections.wake();
        }
    }

    pub(super) fn note_closed_connection(&self, sender: NodeId) {
        if self.elections.timer().lose_connection(sender) {
            self.elections.wake();
        }
    }

    /// Resolves when [`Self::watch_leader`] should run before its pause has ended.
    pub(crate) fn election_news(&self) -> impl Future<Output = ()> + Send + use<> {
        self.elections.woken()
    }

    /// Stands for election if the leader is lost, and `delay` has passed since. Returns the pause before the next call.
    pub(crate) async fn watch_leader(&self, delay: Duration) -> Duration {
        self.probe_leader().await;
        self.set_fallback_timer();
        let (metrics, now) = (self.core_metrics(), Instant::now());
        let (stands_at, messages, timeout) = {
            let mut timer = self.elections.timer();
            match metrics.state {
                ServerState::Leader => timer.lead(now),
                ServerState::Candidate => timer.stand(metrics.current_term, now),
                _ => {}
            }
            (timer.stands_at(delay), timer.messages(), timer.timeout())
        };
        if now < stands_at {
            return (stands_at - now).min(timeout);
        }
        let may_stand = || self.elections.may_stand() && !self.resync.blocks();
        if !may_stand() || !self.voters().contains(&self.node_id) {
            return timeout;
        }
        let term = metrics.current_term + 1;
        self.elections.timer().begin_asking();
        let voters = metrics.membership_config.membership().get_joint_config();
        let is_granted = self.has_pre_votes(term, voters, timeout).await;
        let now = Instant::now();
        let (pause, is_still_lost) = {
            let mut timer = self.elections.timer();
            (
                timer.end_asking(),
                timer.messages() == messages && timer.stands_at(Duration::ZERO) <= now,
            )
        };
        if is_granted && is_still_lost && may_stand() && self.core_metrics().current_term < term {
            self.elections.timer().stand(term, now);
            // A core that has stopped says so through `fatal`.
            let _ = self.raft.trigger().elect(false).await;
        }
        pause
    }

    /// Calls the leader after one of its connections has closed.
    async fn probe_leader(&self) {
        loop {
            let (leader, messages, wait) = {
                let mut timer = self.elections.timer();
                let Some(leader) = timer.take_probe() else { return };
                (leader, timer.messages(), Wait::Deadline(timer.timeout()))
            };
            let call = || {
                self.retry_now(leader);
                self.call(leader, Lane::Control, kind::READ_INDEX, Vec::new(), wait)
            };
            let answer = match call().await {
                // An old connection says nothing about the process.
                Err(CallError::Lost { .. }) => call().await,
                answer => answer,
            };
            let is_gone = match answer {
                Ok(body) => {
                    ReadIndexAnswer::decode(body).is_ok_and(|said| said.other_leader.is_some())
                }
                Err(error) => {
                    matches!(error, CallError::Unreachable { .. } | CallError::Lost { .. })
                }
            };
            if is_gone {
                self.elections.timer().find_gone(messages, Instant::now());
            }
        }
    }

    /// Whether a majority of each set of voters would vote for this node. openraft does not ask while its lease lasts.
    async fn has_pre_votes(
        &self,
        term: u64,
        voters: &[BTreeSet<NodeId>],
        timeout: Duration,
    ) -> bool {
        let vote = VoteOf::<TypeConfig>::new(term, self.node_id);
        let request = &VoteRequest::new(vote, self.store.log().last().map(to_raft_id));
        let ask = |id: NodeId| async move {
            let (parts, floor) =
                (messages::encode_vote_request(request), self.acknowledged.floor(id));
            let body = self.call(id, Lane::Control, kind::PRE_VOTE, parts, Wait::Deadline(timeout));
            let response = messages::decode_vote_response(&body.await.ok()?).ok()?;
            if let Some(floor) = missed_floor(floor, response.last_log_id) {
                self.acknowledged.note_rollback(id, floor);
                return None;
            }
            response.vote_granted.then_some(id).inspect(|id| self.connect_ahead(*id))
        };
        let mut granted = BTreeSet::from([self.node_id]);
        let others = &voters.iter().flatten().copied().collect::<BTreeSet<_>>() - &granted;
        let mut asked: FuturesUnordered<_> = others.into_iter().map(ask).collect();
        while !voters.iter().all(|set| set.intersection(&granted).count() > set.len() / 2) {
            let Some(answer) = asked.next().await else { return false };
            granted.extend(answer);
        }
        true
    }

    /// This node or that voter will soon lead. A handshake takes three round trips, so it runs beside the election.
    fn connect_ahead(&self, voter: NodeId) {
        if let Some((pool, address)) = self.transport.pool.as_ref().zip(self.peer_address(voter)) {
            for lane in [Lane::Replication, Lane::Forward] {
                pool.connect_ahead(voter, &address.raft_addr, lane);
            }
        }
    }

    /// Whether this node ignores the lease. openraft renews the lease at each start, for the sake of reads that rely on it.
    /// Ours do not, so a cluster that restarts need not wait.
    fn has_lost_leader(&self) -> bool {
        let has_none = {
            let timer = self.elections.timer();
            timer.is_leader_gone() || timer.messages() == 0
        };
        has_none && !self.is_leader()
    }

    pub(super) async fn answer_vote(
        &self,
        sender: NodeId,
        mut request: VoteRequest<TypeConfig>,
        is_successor: bool,
    ) -> Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>> {
        if is_successor || self.has_lost_leader() && self.voters().contains(&sender) {
            // The core then ignores the lease of this vote, and still compares terms and logs. If it has adopted a later vote
            // meanwhile, that vote's lease applies.
            request.leadership_transfer_from = Some(self.core_metrics().vote);
        }
        let began = Instant::now();
        let answer = self.raft.vote(request).await?;
        if answer.vote_granted {
            self.elections.timer().grant_vote(began.elapsed(), Instant::now());
            self.elections.wake();
        }
        Ok(answer)
    }

    pub(super) async fn answer_pre_vote(
        &self,
        sender: NodeId,
        request: VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>> {
        let (term, last) = (request.vote.leader_id.term, request.last_log_id);
        let mut answer = self.raft.pre_vote(request).await?;
        let is_voter = self.voters().contains(&sender);
        answer.vote_granted |= is_voter
            && self.has_lost_leader()
            && term > answer.vote.leader_id.term
            && last >= answer.last_log_id;
        let (mut timer, now) = (self.elections.timer(), Instant::now());
        answer.vote_granted &= !timer.is_electing(now);
        if answer.vote_granted && is_voter {
            timer.grant_pre_vote(term, last > answer.last_log_id || sender < self.node_id, now);
            drop(timer);
            self.connect_ahead(sender);
        }
        Ok(answer)
    }
}
