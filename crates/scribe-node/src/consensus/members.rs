//! Changes of the membership: one at a time, by joint consensus.
//!
//! A change that would leave no reachable majority is refused before it begins, because it could not be undone.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref as _;
use std::sync::Arc;
use std::time::Duration;

use openraft::raft::Precondition;
use openraft::type_config::alias::LogIdOf;
use openraft::{ChangeMembers, Instant as _, RaftMetrics, ServerState};

use super::raft::network::is_confirmed_leader;
use super::raft::type_config::leader_of;
use super::standing::{FirstLook, OlderCopyState};
use super::{ConsensusError, ConsensusNode, NodeId, PeerAddress, TypeConfig, stopped, write_error};
use crate::cluster::peer::FloorExchange;
use crate::limits;
use crate::store::segment::frame::LogIndex;
use crate::world::task::spawn;

/// Why the leader does not make the only learner of a one-voter cluster a voter.
const WAITS_FOR_SECOND: &str = "a second voter is never added automatically: this node becomes a voter together with the next \
                                node that joins";

pub(super) const NO_COMMIT_YET: &str = "the leader has not committed an entry of its term yet";

/// How long a change of the membership waits for a new leader to commit the first entry of its term.
const FIRST_COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// A member, by the replicated membership and, on a leader, by replication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its id.
    pub node_id: NodeId,
    /// Its address.
    pub address: PeerAddress,
    /// Whether it votes.
    pub voter: bool,
    /// Last log index known to be on its disk. `None` on a node that does not lead, or if not known.
    pub matched: Option<LogIndex>,
    /// Time since it last acknowledged anything to this leader.
    pub last_seen: Option<Duration>,
}

impl ConsensusNode {
    /// This node.
    pub fn node_id(&self) -> NodeId {
        self.node_id
    }
}

#[doc(hidden)]
impl ConsensusNode {
    /// Whether this node runs alone and has no peers.
    pub fn is_alone(&self) -> bool {
        self.transport.pool.is_none()
    }

    /// Why this node is not a member any more, once a leader has said so.
    pub fn removed(&self) -> Option<String> {
        self.transport.removed().filter(|_| !self.is_leader())
    }

    pub(crate) fn standing(&self) -> &OlderCopyState {
        &self.transport.standing
    }

    /// See [`OlderCopyState`]. A node that has received new leaves need not wait: their leader has waited already. The
    /// entries of its own start have waited for nothing, so they do not count.
    pub(crate) fn first_look(&self) -> FirstLook {
        match self.standing().first_look() {
            FirstLook::Running { has_start_entries: false }
                if self.store.log().has_new_leaves() =>
            {
                FirstLook::Ended
            }
            progress => progress,
        }
    }

    pub(crate) fn floor_exchange(&self) -> Option<Arc<dyn FloorExchange>> {
        self.transport.pool.as_ref()?.floors()
    }

    /// Ends the pause before the next attempt to connect to a peer.
    pub fn retry_now(&self, id: NodeId) {
        if let Some(pool) = &self.transport.pool {
            pool.retry_now(id);
        }
    }

    /// Closes the connections to a removed peer.
    pub fn close_peer(&self, id: NodeId) {
        if let Some(pool) = &self.transport.pool {
            pool.forget(id);
        }
    }

    /// All voters, of both configurations during a change.
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.core_metrics().membership_config.voter_ids().collect()
    }

    /// Every member but this node.
    pub(crate) fn other_members(&self) -> Vec<NodeId> {
        let metrics = self.core_metrics();
        metrics
            .membership_config
            .nodes()
            .map(|(id, _)| *id)
            .filter(|id| *id != self.node_id)
            .collect()
    }

    /// Whether `id` may connect. This node refuses an id that it saw leave. Only a leader that a majority has just
    /// confirmed refuses an unknown id: a follower may lag, and a leader that was cut off may have been replaced.
    pub(crate) fn may_connect(&self, id: NodeId) -> bool {
        if self.departed.contains(id) {
            return false;
        }
        let metrics = self.core_metrics();
        !is_confirmed_leader(&metrics)
            || metrics.membership_config.get_node(&id).is_some()
            // A removal that is not committed may still be lost.
            || *metrics.membership_config.log_id() > metrics.local_committed
    }

    /// Whether `id` is a member, as far as this node knows. Without a membership, every node is.
    pub fn knows(&self, id: NodeId) -> bool {
        let metrics = self.core_metrics();
        let membership = &metrics.membership_config;
        membership.nodes().next().is_none()
            || membership.get_node(&id).is_some()
            || self.addresses.of_sender(id).is_some()
    }

    /// Every member, with what this node knows of it.
    pub fn members(&self) -> Vec<Member> {
        let metrics = self.core_metrics();
        // During a change: the voters after it.
        let voters: BTreeSet<NodeId> = metrics
            .membership_config
            .membership()
            .get_joint_config()
            .last()
            .cloned()
            .unwrap_or_default();
        metrics
            .membership_config
            .nodes()
            .map(|(id, address)| {
                let own = *id == self.node_id;
                let matched = match &metrics.replication {
                    Some(replication) if !own => {
                        replication.get(id).and_then(Option::as_ref).map(|id| LogIndex(id.index))
                    }
                    _ if own => metrics.last_log_index.map(LogIndex),
                    _ => None,
                };
                let last_seen = metrics
                    .heartbeat
                    .as_ref()
                    .and_then(|heartbeat| heartbeat.get(id))
                    .and_then(Option::as_ref)
                    .map(|instant| instant.deref().elapsed());
                Member {
                    node_id: *id,
                    address: address.clone(),
                    voter: voters.contains(id),
                    matched,
                    last_seen: if own { Some(Duration::ZERO) } else { last_seen },
                }
            })
            .collect()
    }

    /// A new node id: the log index of a committed blank entry, which is never used twice.
    pub(crate) async fn allocate_node_id(&self) -> Result<NodeId, ConsensusError> {
        loop {
            let written = self.raft.write_blank().await.map_err(write_error)?;
            let id = written.log_id.index;
            // The first nodes of a cluster have small ids that no log index may repeat.
            if id > limits::BOOTSTRAP_MEMBERS_MAX as u64 {
                return Ok(id);
            }
        }
    }

    /// Makes learners voters in one change. `answering` are the nodes that have caught up. With `by_itself`, no operator
    /// asked: then a single voter never gets just a second one, because the ledger would stop if either fails.
    ///
    /// # Errors
    /// A node is not a member or lags, or too few voters answer.
    pub async fn promote(
        &self,
        ids: &BTreeSet<NodeId>,
        answering: &BTreeSet<NodeId>,
        by_itself: bool,
    ) -> Result<(), ConsensusError> {
        let observed = self.observed();
        let mut coming = BTreeSet::new();
        for id in ids {
            let member = find(&observed.members, *id)?;
            if !member.voter {
                expect_caught_up(*id, answering.contains(id))?;
                coming.insert(*id);
            }
        }
        if coming.is_empty() && observed.settled {
            return Ok(());
        }
        if coming.is_empty() {
            return Err(ConsensusError::Unavailable(
                "a change of the membership is under way".to_owned(),
            ));
        }
        let voters = observed.members.iter().filter(|member| member.voter).count();
        if by_itself && voters == 1 && coming.len() == 1 {
            return Err(ConsensusError::Unavailable(WAITS_FOR_SECOND.to_owned()));
        }
        check_majority(&observed.members, answering, &BTreeSet::new(), &coming)?;
        self.change(observed, ChangeMembers::AddVoterIds(coming), true).await
    }

    /// Removes a member for good. `answering` are the nodes that have caught up.
    ///
    /// # Errors
    /// The node is not a member or is the last voter, or too few of the remaining voters answer.
    pub async fn remove(
        &self,
        id: NodeId,
        answering: &BTreeSet<NodeId>,
    ) -> Result<(), ConsensusError> {
        let observed = self.observed();
        let members = &observed.members;
        if !find(members, id)?.voter {
            let change = ChangeMembers::RemoveNodes(BTreeSet::from([id]));
            return self.change(observed, change, false).await;
        }
        if members.iter().filter(|member| member.voter).count() == 1 {
            return Err(ConsensusError::Refused(format!(
                "a ledger needs at least one voter, node {id} is the last"
            )));
        }
        let leaving = BTreeSet::from([id]);
        check_majority(members, answering, &leaving, &BTreeSet::new())?;
        let change = ChangeMembers::RemoveVoters(leaving);
        self.change(observed, change, false).await
    }

    /// Replaces the voter `old` by the learner `by` in one change.
    ///
    /// # Errors
    /// As [`Self::promote`] and [`Self::remove`].
    pub async fn replace(
        &self,
        old: NodeId,
        by: NodeId,
        answering: &BTreeSet<NodeId>,
    ) -> Result<(), ConsensusError> {
        let observed = self.observed();
        let members = &observed.members;
        if !find(members, old)?.voter {
            return Err(ConsensusError::Refused(format!(
                "only a voter is replaced, node {old} is a learner"
            )));
        }
        let member = find(members, by)?;
        if member.voter {
            return Err(ConsensusError::Refused(format!(
                "node {by} is a voter already; remove node {old} instead"
            )));
        }
        expect_caught_up(by, answering.contains(&by))?;
        let (leaving, coming) = (BTreeSet::from([old]), BTreeSet::from([by]));
        check_majority(members, answering, &leaving, &coming)?;
        // One change, so that the number of voters never falls in between.
        let change = ChangeMembers::Batch(vec![
            ChangeMembers::AddVoterIds(coming),
            ChangeMembers::RemoveVoters(leaving),
        ]);
        self.change(observed, change, false).await
    }

    /// Replicates a new address of a member.
    ///
    /// # Errors
    /// The node is not a member, or a change is under way: a node that is being removed must not be listed again.
    pub(crate) async fn set_address(
        &self,
        id: NodeId,
        address: PeerAddress,
    ) -> Result<(), ConsensusError> {
        let observed = self.observed();
        if find(&observed.members, id)?.address == address {
            return Ok(());
        }
        let change = ChangeMembers::SetNodes(BTreeMap::from([(id, address)]));
        self.change(observed, change, true).await
    }

    /// Finishes a joint change that a lost leader left half done.
    pub(crate) async fn finish_change(&self) -> Result<(), ConsensusError> {
        let observed = self.observed();
        if !observed.joint {
            return Ok(());
        }
        tracing::info!("finishing a half-done change of the membership");
        let change = ChangeMembers::AddVoterIds(BTreeSet::new());
        self.change(observed, change, false).await
    }

    /// The members as they are now. A change based on them fails if the membership has changed since.
    fn observed(&self) -> MembershipSnapshot {
        let metrics = self.core_metrics();
        let membership = &metrics.membership_config;
        let joint = membership.membership().get_joint_config().len() > 1;
        MembershipSnapshot {
            members: self.members(),
            joint,
            settled: !joint && *membership.log_id() <= metrics.local_committed,
            log_id: *membership.log_id(),
        }
    }

    /// Makes a change, if the membership is still the observed one. Finishes it even if the caller is gone.
    async fn change(
        &self,
        observed: MembershipSnapshot,
        change: ChangeMembers<NodeId, PeerAddress>,
        retain: bool,
    ) -> Result<(), ConsensusError> {
        let node = self.clone();
        let changing = spawn(async move {
            let changed = node.change_once(observed, change, retain).await;
            if changed.is_err() && node.observed().joint {
                spawn(node.finish_later());
            }
            changed
        });
        changing.await.unwrap_or_else(|error| Err(ConsensusError::Unavailable(error.to_string())))
    }

    async fn change_once(
        &self,
        observed: MembershipSnapshot,
        change: ChangeMembers<NodeId, PeerAddress>,
        retain: bool,
    ) -> Result<(), ConsensusError> {
        let unchanged =
            Precondition::LastMembershipLogId { last_membership_log_id: observed.log_id };
        self.propose_change(change, retain, Some(unchanged)).await
    }

    /// Gives a change to the Raft core, once this leader has committed an entry of its term. Every change passes here.
    ///
    /// Before that commit, an earlier leader's change that this node never saw can still win. Say the joint membership of
    /// the voters A and B is committed, and a lost leader has appended B alone. If this leader commits A alone, a
    /// majority of B can elect the lost leader again, and overwrite it. openraft rejects such an early change instead of waiting.
    pub(super) async fn propose_change(
        &self,
        change: ChangeMembers<NodeId, PeerAddress>,
        retain: bool,
        condition: Option<Precondition<TypeConfig>>,
    ) -> Result<(), ConsensusError> {
        let is_decided = |metrics: &RaftMetrics<TypeConfig>| {
            let committed_term = metrics.local_committed.map(|id| id.leader_id.term);
            metrics.state != ServerState::Leader || committed_term == Some(metrics.current_term)
        };
        let waiting = self.raft.wait(Some(FIRST_COMMIT_TIMEOUT));
        let Ok(metrics) = waiting.metrics(is_decided, "the first commit of a term").await else {
            return Err(ConsensusError::Unavailable(NO_COMMIT_YET.to_owned()));
        };
        metrics.running_state.as_ref().map_err(stopped)?;
        if metrics.state != ServerState::Leader {
            return Err(ConsensusError::NotLeader { leader: metrics.current_leader });
        }
        // The core checks the term again: this node may be elected anew before the change arrives there.
        let committed_leader_id = leader_of(metrics.current_term);
        let mut conditions = vec![Precondition::CommittedLeaderId { committed_leader_id }];
        conditions.extend(condition);
        let changed = self.raft.change_membership_if(change, retain, conditions).await;
        changed.map(drop).map_err(write_error)
    }

    /// The second step of a change can fail while this node stays the leader. Then no new leader finishes it.
    async fn finish_later(self) {
        loop {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            let observed = self.observed();
            if !observed.joint || !self.is_leader() {
                return;
            }
            let rest = ChangeMembers::AddVoterIds(BTreeSet::new());
            if let Err(error) = self.change_once(observed, rest, false).await {
                tracing::debug!(%error, "cannot finish a half-done change of the membership yet");
            }
        }
    }
}

struct MembershipSnapshot {
    members: Vec<Member>,
    /// Whether a joint change is half done.
    joint: bool,
    /// Whether the newest membership is committed and not joint.
    settled: bool,
    log_id: Option<LogIdOf<TypeConfig>>,
}

fn expect_caught_up(id: NodeId, has_caught_up: bool) -> Result<(), ConsensusError> {
    has_caught_up.then_some(()).ok_or_else(|| {
        ConsensusError::Refused(format!(
            "a learner becomes a voter when it has caught up, but node {id} is lagging or not responding"
        ))
    })
}

fn find(members: &[Member], id: NodeId) -> Result<&Member, ConsensusError> {
    members.iter().find(|member| member.node_id == id).ok_or_else(|| {
        let known: Vec<NodeId> = members.iter().map(|member| member.node_id).collect();
        ConsensusError::Refused(format!("node {id} is not a member; members are {known:?}"))
    })
}

/// Refuses a change after which no majority of the voters answers. Old heartbeats do not count.
fn check_majority(
    members: &[Member],
    answering: &BTreeSet<NodeId>,
    leaving: &BTreeSet<NodeId>,
    coming: &BTreeSet<NodeId>,
) -> Result<(), ConsensusError> {
    let after: BTreeMap<NodeId, bool> = members
        .iter()
        .filter(|member| {
            coming.contains(&member.node_id) || member.voter && !leaving.contains(&member.node_id)
        })
        .map(|member| (member.node_id, answering.contains(&member.node_id)))
        .collect();
    let majority = after.len() / 2 + 1;
    let reachable = after.values().filter(|reachable| **reachable).count();
    if reachable < majority {
        let missing: Vec<NodeId> =
            after.iter().filter(|(_, reachable)| !**reachable).map(|(id, _)| *id).collect();
        return Err(ConsensusError::Refused(format!(
            "a majority of the voters must be reachable after the change: {reachable} of {} are, needed are \
             {majority}; not reachable: {missing:?} (a node that has not caught up does not count)",
            after.len()
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(node_id: NodeId, voter: bool) -> Member {
        Member {
            node_id,
            address: PeerAddress::default(),
            voter,
            matched: None,
            // Seen a moment ago, and perhaps dead since.
            last_seen: Some(Duration::ZERO),
        }
    }

    #[test]
    fn a_change_must_leave_a_majority_that_can_be_reached() {
        let members = [member(1, true), member(2, true), member(3, true), member(4, false)];
        let check = |leaving: &[NodeId], coming: &[NodeId]| {
            let set = |ids: &[NodeId]| ids.iter().copied().collect();
            check_majority(&members, &set(&[1, 2, 4]), &set(leaving), &set(coming))
        };
        // Node 3 is dead. Without it, or with node 4 in its place, all voters answer.
        check(&[3], &[]).unwrap();
        check(&[3], &[4]).unwrap();
        check(&[], &[4]).unwrap();
        // Without node 2, one of two voters answers.
        let error = check(&[2], &[]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "a majority of the voters must be reachable after the change: 1 of 2 are, needed are 2; not reachable: [3] \
             (a node that has not caught up does not count)"
        );
    }

    #[test]
    fn unknown_member_is_refused_with_the_list_of_members() {
        let members = [member(1, true)];
        assert_eq!(
            find(&members, 7).unwrap_err().to_string(),
            "node 7 is not a member; members are [1]"
        );
    }
}
