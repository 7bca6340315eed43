//! Which members an operator can count on before another one stops.
//!
//! To have caught up is not enough. The others must be able to elect a leader among themselves, and to write.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use prost::Message as _;
use scribe_protocol::wire::{Abilities, MemberLink, RaftRole};
use tokio::time::Instant;

use super::caught_up::CATCH_UP_TIMEOUT;
use super::{MemberStatus, Members};
use crate::cluster::messages::{LinksAnswer, StatusAnswer, kind};
use crate::cluster::peer::{CallError, Lane, Wait};
use crate::consensus::NodeId;
use crate::node::base::duty::{Duty, Step, Wake};

/// As often as Prometheus usually asks.
const COUNT_INTERVAL: Duration = Duration::from_secs(15);

impl Members {
    /// As `Self::cluster_status`, with the number of voters that may still fail. Only a member that writes can count on is shown
    /// as ready.
    pub async fn dependable_members(&self) -> (Vec<MemberStatus>, u64) {
        let (mut members, caught_up) = self.caught_up_members().await;
        let mut others = self.other_voters();
        others.retain(|id| caught_up.contains(id));
        // This node has just tried its own links.
        if others.len() == 1 {
            others.clear();
        }
        let links = others.into_iter().map(|id| async move { (id, self.ask_links(id).await) });
        let mut disks = Vec::new();
        for MemberStatus { member, status, .. } in &mut members {
            if let Ok(said) = status
                && caught_up.contains(&member.node_id)
            {
                disks.push(self.check_disk(member.node_id, said));
            }
        }
        let (unreachable, _) = tokio::join!(join_all(links), join_all(disks));
        let dependable = dependable(&mut members, &caught_up, &BTreeMap::from_iter(unreachable));
        let tolerated = failures_tolerated(&members, &dependable);
        (members, tolerated)
    }

    /// What [`CountToleratedFailures`] has found last. `None` on a node that does not lead.
    pub(crate) fn failures_tolerated(&self) -> Option<u64> {
        *self.state.failures_tolerated.lock()
    }

    /// Calls the members again that have answered: the first call may have had to open a connection.
    pub async fn links(&self, members: &[MemberStatus]) -> Vec<MemberLink> {
        let own = self.base.consensus.node_id();
        let applied = |member: &MemberStatus| member.status.as_ref().ok()?.applied_bytes;
        let (leader, mut asked) = (self.base.consensus.health_check().current_leader, Vec::new());
        let leaders =
            members.iter().find(|one| Some(one.member.node_id) == leader).and_then(applied);
        for member in members.iter().filter(|member| member.status.is_ok()) {
            let id = member.member.node_id;
            let lag = leaders.zip(applied(member)).map(|(all, has)| all.saturating_sub(has));
            let can = member.status.as_ref().ok().and_then(|said| {
                let (commit, sign) = (said.cannot_commit.is_none(), said.cannot_sign.is_none());
                Some(Abilities::new(commit, sign, said.can_serve?, said.can_archive))
            });
            asked.push(async move {
                let began = Instant::now();
                let has_answered = id != own && self.ask_status(id).await.is_ok();
                let mut link = MemberLink::new(
                    id,
                    has_answered.then(|| began.elapsed().as_micros() as u64),
                    lag,
                );
                link.can = can;
                link
            });
        }
        join_all(asked).await
    }

    /// Calls each other voter, and returns those that do not answer.
    pub(crate) async fn unreachable_voters(&self) -> Vec<NodeId> {
        let asked = self.other_voters().into_iter().map(|id| async move {
            self.base.consensus.retry_now(id);
            self.ask_status(id).await.is_err().then_some(id)
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    pub(crate) fn other_voters(&self) -> BTreeSet<NodeId> {
        let mut voters = self.base.consensus.voters();
        voters.remove(&self.base.consensus.node_id());
        voters
    }

    /// Notes in a member's status if writes cannot count on its disk.
    async fn check_disk(&self, id: NodeId, said: &mut StatusAnswer) {
        let (consensus, wait) = (&self.base.consensus, Wait::Deadline(2 * CATCH_UP_TIMEOUT));
        let problem = if id == consensus.node_id() {
            self.disk_problem().await
        } else {
            match consensus.call(id, Lane::Control, kind::DISK, Vec::new(), wait).await {
                Ok(_) => None,
                Err(CallError::Remote { text, .. }) => Some(text),
                Err(error) => Some(format!("it does not say whether its disk works: {error}")),
            }
        };
        said.leaving |= problem.is_some();
        said.not_ready = said.not_ready.take().or(problem);
    }

    /// The voters that a member cannot reach; `None` if it does not answer.
    async fn ask_links(&self, id: NodeId) -> Option<Vec<NodeId>> {
        // The member first waits for each silent voter.
        let wait = Wait::Deadline(2 * CATCH_UP_TIMEOUT);
        let body = self.base.consensus.call(id, Lane::Control, kind::LINKS, Vec::new(), wait);
        Some(LinksAnswer::decode(body.await.ok()?).ok()?.unreachable)
    }
}

/// As leader, makes the checks of `scribe cluster status` for a metric. Nothing else shows that two followers cannot reach each
/// other, or that one of their disks has failed.
pub(crate) struct CountToleratedFailures;

impl Duty<Members> for CountToleratedFailures {
    const NAME: &'static str = "count tolerated failures";

    fn first(&self, _: &Members) -> Wake {
        Wake::after(COUNT_INTERVAL)
    }

    async fn step(&mut self, members: &Members) -> Step {
        let tolerated = match members.base.leading_term() {
            Some(_) => Some(members.dependable_members().await.1),
            None => None,
        };
        *members.state.failures_tolerated.lock() = tolerated;
        Ok(Wake::after(COUNT_INTERVAL))
    }
}

/// How many more voters may fail before the majority is lost. One without entries has lost its data, or has not begun.
fn failures_tolerated(members: &[MemberStatus], dependable: &BTreeSet<NodeId>) -> u64 {
    let voters = || members.iter().filter(|member| member.member.voter);
    let counts = |voter: &&MemberStatus| {
        dependable.contains(&voter.member.node_id)
            && voter.status.as_ref().is_ok_and(|said| said.tree_size > 0)
    };
    voters().filter(counts).count().saturating_sub(voters().count() / 2 + 1) as u64
}

/// The members that writes and receipts can count on. Gives each other member, and a leader that can commit nothing, a reason.
fn dependable(
    members: &mut [MemberStatus],
    caught_up: &BTreeSet<NodeId>,
    unreachable: &BTreeMap<NodeId, Option<Vec<NodeId>>>,
) -> BTreeSet<NodeId> {
    let takes_entries = |member: &MemberStatus| {
        caught_up.contains(&member.member.node_id)
            && member.status.as_ref().is_ok_and(|said| !said.leaving)
    };
    let voters = || members.iter().filter(|member| member.member.voter);
    let (all, writing) = (voters().count(), voters().filter(|voter| takes_entries(voter)).count());
    let (mut dependable, mut is_writable) = (BTreeSet::new(), true);
    for member in members {
        let (id, takes_entries) = (member.member.node_id, takes_entries(member));
        let Ok(said) = &mut member.status else { continue };
        let links = unreachable.get(&id);
        let cut = links.into_iter().flatten().flatten().find(|id| caught_up.contains(id));
        let leads =
            RaftRole::from(said.state.as_str()) == RaftRole::Leader && caught_up.contains(&id);
        // A follower still takes entries, but only until its reserve is used up.
        let full = said.disk_full.then(|| "its disk is nearly full".to_owned());
        let problem = if let Some(reason) = said.cannot_commit.clone().or(full) {
            is_writable &= !leads;
            Some(reason)
        } else if let Some(reason) = &said.cannot_sign {
            Some(reason.clone())
        } else if leads && writing * 2 <= all {
            Some(format!("only {writing} of {all} voters have caught up and take new entries"))
        } else if links == Some(&None) {
            Some("it does not say whether it reaches the other voters".to_owned())
        } else {
            cut.map(|other| format!("it cannot reach node {other}"))
        };
        if takes_entries && problem.is_none() {
            dependable.insert(id);
        }
        said.not_ready = said.not_ready.take().or(problem);
    }
    dependable.retain(|_| is_writable);
    dependable
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::{Member, PeerAddress};

    #[test]
    fn failures_tolerated_leave_a_majority_of_voters_with_entries() {
        for (voters, dependable, empty, tolerated) in [
            (1, 1, 0, 0),
            (2, 2, 0, 0),
            (3, 3, 0, 1),
            (4, 4, 0, 1),
            (7, 7, 0, 3),
            (3, 2, 0, 0),
            (3, 0, 0, 0),
            (5, 4, 0, 1),
            (3, 3, 3, 0),
        ] {
            let status = |node_id| MemberStatus {
                member: Member {
                    node_id,
                    voter: true,
                    address: PeerAddress::default(),
                    matched: None,
                    last_seen: None,
                },
                status: Ok(StatusAnswer {
                    tree_size: u64::from(node_id != empty),
                    ..Default::default()
                }),
            };
            let members = Vec::from_iter((1..=voters).map(status));
            let found = failures_tolerated(&members, &(1..=dependable).collect());
            assert_eq!(found, tolerated, "{dependable} of {voters}");
        }
    }

    #[test]
    fn follower_with_a_full_disk_is_named_and_not_counted() {
        let mut members =
            [(1, "leader"), (2, "follower"), (3, "follower")].map(|(node_id, state)| {
                let said = StatusAnswer {
                    state: state.into(),
                    disk_full: node_id == 3,
                    ..Default::default()
                };
                let member = Member {
                    node_id,
                    voter: true,
                    address: PeerAddress::default(),
                    matched: None,
                    last_seen: None,
                };
                MemberStatus { member, status: Ok(said) }
            });
        let counted = dependable(&mut members, &[1, 2, 3].into(), &BTreeMap::new());
        assert_eq!(counted, [1, 2].into());
        let reason = members[2].status.as_ref().unwrap().not_ready.as_deref();
        assert_eq!(reason, Some("its disk is nearly full"));
    }
}
