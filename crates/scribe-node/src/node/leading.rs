//! Whether this node should lead, and who takes over.
//!
//! The parts of a node only report their faults, and each member sends its faults in its status. A leader hands over only
//! to a voter whose faults weigh less than its own. So leadership cannot go round in a circle. For that, a part must keep
//! reporting a fault after the node has stepped down, until it sees that the fault is gone.

use std::cmp::Reverse;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use super::Node;
use super::base::duty::{Duty, Step, Wake};
use super::health::{FAILURES_MAX, Fault, assess};
use crate::archive::keyring::KeyId;
use crate::cluster::messages::StatusAnswer;
use crate::consensus::{Leadership, NodeId};

const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a fault may pass by itself, and the pause between two searches for a successor.
const GRACE: Duration = Duration::from_secs(1);
/// A voter with a fault stands so much later than the others.
const FAULTY_VOTER_DELAY: Duration = Duration::from_millis(200);

/// A set of faults. The smaller set belongs to the better leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Faults(u32);

impl Faults {
    fn of(faults: &[Fault]) -> Faults {
        faults.iter().fold(Faults(0), |all, fault| all.and_if(true, *fault))
    }

    fn and_if(self, is_there: bool, fault: Fault) -> Faults {
        Faults(self.0 | (u32::from(is_there) << fault as u32))
    }

    /// Without the faults for which the others must take writes without this node, unless a majority of them can.
    ///
    /// As a follower, a nearly full node uses up its reserve. A stuck one takes no part in a commit.
    fn worth_leaving(self, others: &[Candidate], voters: usize) -> Faults {
        let needing_majority = Faults::of(&[Fault::NotReady, Fault::CannotCommit]);
        let is_able = |other: &&Candidate| other.faults < Faults::of(&[Fault::CannotCommit]);
        let has_majority = others.iter().filter(is_able).count() > voters / 2;
        if has_majority { self } else { Faults(self.0 & !needing_majority.0) }
    }

    /// A voter's faults, as a leader with the faults `own` counts them.
    fn in_status(status: &StatusAnswer, own: Faults) -> Faults {
        // A stuck leader keeps its followers from catching up, so their readiness says nothing against them.
        let is_stuck = own.and_if(true, Fault::CannotCommit) == own;
        Faults(status.faults())
            .and_if(status.not_ready.is_some() && !is_stuck || status.disk_full, Fault::NotReady)
            .and_if(status.leaving, Fault::MustNotLead)
    }
}

#[derive(Debug, Clone, Copy)]
struct Candidate {
    id: NodeId,
    faults: Faults,
    /// The last log index that it has.
    matched: u64,
}

/// The voters that would lead better than a node with the faults `own`: the best first, then by the length of the log.
fn successors(own: Faults, mut others: Vec<Candidate>) -> Vec<NodeId> {
    others.retain(|other| other.faults < own.min(Faults::of(&[Fault::MustNotLead])));
    others.sort_by_key(|other| (other.faults, Reverse(other.matched)));
    others.into_iter().map(|other| other.id).collect()
}

/// The outcome of a hand-over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HandedOver {
    /// This node did not lead.
    NotLeading,
    /// This voter was asked, and this node does not lead any more.
    To(NodeId),
    /// No other voter answers and stays.
    NoVoter,
    /// No voter took leadership in time. When this node stops, they elect a leader.
    NotTaken,
}

/// Makes a leader with a lasting fault step down, if a better voter answers.
#[derive(Default)]
pub(super) struct StepDown {
    faulty_since: Option<Instant>,
}

impl Duty<Node> for StepDown {
    const NAME: &'static str = "step down";

    async fn step(&mut self, node: &Node) -> Step {
        // A new leader may be unable to commit even the first entry of its term, and no change of leadership shows that.
        let is_stuck = || {
            node.base().consensus.is_leader()
                && node.own_faults(FAILURES_MAX).contains(&Fault::CannotCommit)
        };
        let is_established = leads(&node.base().leadership.borrow());
        if !is_established && !is_stuck() {
            self.faulty_since = None;
            return Ok(Wake::once(node.base().leadership.clone(), leads).or(Wake::after(GRACE)));
        }
        let faults = node.own_faults(FAILURES_MAX);
        if faults.is_empty() {
            self.faulty_since = None;
        } else if faults.contains(&Fault::MustNotLead)
            || self.faulty_since.get_or_insert_with(Instant::now).elapsed() >= GRACE
        {
            if let HandedOver::To(to) = node.step_down(Faults::of(&faults)).await {
                let hint = "this node's earlier log lines name the cause";
                tracing::warn!(to, ?faults, hint, "this node has stepped down as leader");
            }
            self.faulty_since = None;
        }
        Ok(Wake::after(POLL_INTERVAL))
    }
}

/// Stands for election when the leader is lost.
pub(super) struct Elect;

impl Duty<Node> for Elect {
    const NAME: &'static str = "elections";

    async fn step(&mut self, node: &Node) -> Step {
        let consensus = &node.base().consensus;
        let delay = if node.reported_faults() == 0 { Duration::ZERO } else { FAULTY_VOTER_DELAY };
        let pause = consensus.watch_leader(delay).await;
        let news = Wake::when(consensus.election_news()).or(node.base().new_leadership());
        Ok(Wake::after(pause).or(news))
    }
}

fn leads(leadership: &Leadership) -> bool {
    matches!(leadership, Leadership::Leading { .. })
}

#[doc(hidden)]
impl Node {
    /// Hands leadership to the best of the voters that answer and stay, if any.
    pub async fn hand_over(&self) -> HandedOver {
        self.step_down(Faults::of(&[Fault::MustNotLead])).await
    }

    /// The faults for this node's status. A successor counts as faulty after one failure.
    pub(super) fn reported_faults(&self) -> u32 {
        Faults::of(&self.own_faults(1)).0
    }

    /// A failure counts as a fault if it has happened `failures` times in a row. Reads no file: the disk may hang.
    fn own_faults(&self, failures: u32) -> Vec<Fault> {
        assess(&self.health_inputs()).faults(failures)
    }

    /// The other voters that answer.
    async fn candidates(&self, own_faults: Faults) -> Vec<Candidate> {
        let own = self.base().consensus.node_id();
        let members = self.base().consensus.members().into_iter();
        let others = members.filter(|member| member.voter && member.node_id != own);
        let asked = others.map(|member| async move {
            let (id, status) =
                (member.node_id, self.inner.members.ask_status(member.node_id).await.ok()?);
            let keys: Vec<_> = status.archive_keys.iter().copied().map(KeyId).collect();
            // A member may find these two faults only when it leads.
            let faults = Faults::in_status(&status, own_faults)
                .and_if(
                    self.inner.archiving.member_has_other_archive(id, &status),
                    Fault::OtherArchive,
                )
                .and_if(self.inner.archiving.is_archive_key_missing(&keys), Fault::LacksArchiveKey)
                .and_if(
                    self.inner.archiving.failures_to_reach() > 0 && !status.reaches_archive,
                    Fault::CannotUpload,
                );
            Some(Candidate { id, faults, matched: member.matched.map_or(0, |index| index.0) })
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    async fn step_down(&self, own: Faults) -> HandedOver {
        let consensus = &self.base().consensus;
        let mut leadership = consensus.leadership();
        if !consensus.is_leader() {
            return HandedOver::NotLeading;
        }
        let deadline = Instant::now() + HAND_OVER_TIMEOUT;
        let others = self.candidates(own).await;
        let successors = successors(own.worth_leaving(&others, consensus.voters().len()), others);
        if successors.is_empty() {
            return HandedOver::NoVoter;
        }
        for id in successors {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() || consensus.transfer_leader(id).await.is_err() {
                continue;
            }
            let gone = leadership.wait_for(|now| !leads(now) && !consensus.is_leader());
            let taken = tokio::time::timeout(left.min(HAND_OVER_TIMEOUT / 2), gone);
            let taken = tokio::select! {
                taken = taken => taken.is_ok(),
                () = self.stopped_answering(id) => false,
            };
            if taken {
                tracing::info!(to = id, "leadership was handed over");
                return HandedOver::To(id);
            }
        }
        HandedOver::NotTaken
    }

    /// Resolves once a node does not answer or is about to stop.
    async fn stopped_answering(&self, id: NodeId) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let status = self.inner.members.ask_status(id).await;
            if !status.is_ok_and(|status| !status.leaving) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::health::Fault::*;

    fn candidate(id: NodeId, faults: &[Fault], matched: u64) -> Candidate {
        Candidate { id, faults: Faults::of(faults), matched }
    }

    #[test]
    fn leadership_moves_at_most_once_whatever_faults_three_voters_have() {
        let one = [CannotSort, OtherArchive, CannotSign, NoKeyIndex, MustNotLead];
        let sets: Vec<Vec<Fault>> = (0..1 << one.len())
            .map(|bits| {
                (0..one.len()).filter(|at| (bits >> at) & 1 == 1).map(|at| one[at]).collect()
            })
            .collect();
        for draw in 0..sets.len().pow(3) {
            let of = |id: NodeId| &sets[draw / sets.len().pow(id as u32) % sets.len()];
            let next = |leader: NodeId| {
                let others = (0..3).filter(|id| *id != leader).map(|id| candidate(id, of(id), id));
                successors(Faults::of(of(leader)), others.collect()).first().copied()
            };
            let leader = next(0).unwrap_or(0);
            assert_eq!(next(leader), None, "{:?}", [of(0), of(1), of(2)]);
            assert_eq!(of(leader).is_empty(), (0..3).any(|id| of(id).is_empty()));
        }
    }

    #[test]
    fn full_or_stuck_leader_leaves_only_to_a_majority_that_can_write() {
        for fault in [NotReady, CannotCommit] {
            let after = |third: &[Fault]| {
                let others = vec![candidate(2, &[], 9), candidate(3, third, 8)];
                successors(Faults::of(&[fault]).worth_leaving(&others, 3), others)
            };
            assert_eq!((after(&[]), after(&[NotReady])), (vec![2, 3], vec![]));
        }
    }

    #[test]
    fn fewer_faults_count_before_a_longer_log() {
        let others = vec![
            candidate(1, &[CannotSort, CannotUpload], 9),
            candidate(2, &[], 7),
            candidate(3, &[], 8),
            candidate(4, &[MustNotLead], 9),
            candidate(5, &[CannotSign], 9),
        ];
        let after = |own: &[Fault]| successors(Faults::of(own), others.clone());
        assert_eq!(after(&[CannotSign]), [3, 2, 1]);
        assert_eq!(after(&[MustNotLead, CannotSort]), [3, 2, 1, 5]);
        assert!(after(&[]).is_empty());
    }
}
