//! Hands leadership to another voter, so that a planned stop or removal needs no election timeout.

use std::cmp::Reverse;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use super::Node;
use crate::consensus::{Leadership, Member, NodeId};

const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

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

impl Node {
    /// Hands leadership to the voter with the longest log among those that answer and stay, if any.
    pub async fn hand_over(&self) -> HandedOver {
        let consensus = &self.inner.consensus;
        let mut leadership = consensus.leadership();
        if !matches!(*leadership.borrow(), Leadership::Leading { .. }) {
            return HandedOver::NotLeading;
        }
        let deadline = Instant::now() + HAND_OVER_TIMEOUT;
        let candidates = self.able_to_lead().await;
        if candidates.is_empty() {
            return HandedOver::NoVoter;
        }
        for candidate in candidates {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() || consensus.transfer_leader(candidate.node_id).await.is_err() {
                continue;
            }
            let gone =
                leadership.wait_for(|leadership| !matches!(leadership, Leadership::Leading { .. }));
            let taken = tokio::time::timeout(left.min(HAND_OVER_TIMEOUT / 2), gone);
            let taken = tokio::select! {
                taken = taken => taken.is_ok(),
                () = self.stopped_answering(candidate.node_id) => false,
            };
            if taken {
                tracing::info!(to = candidate.node_id, "leadership was handed over");
                return HandedOver::To(candidate.node_id);
            }
        }
        HandedOver::NotTaken
    }

    /// The other voters that answer and stay, longest log first.
    async fn able_to_lead(&self) -> Vec<Member> {
        let consensus = &self.inner.consensus;
        let own = consensus.node_id();
        let others = consensus.members().into_iter();
        let asked = others.filter(|member| member.voter && member.node_id != own).map(
            |member| async move {
                let status = self.ask_status(member.node_id).await;
                status.is_ok_and(|status| !status.leaving).then_some(member)
            },
        );
        let mut able: Vec<Member> = join_all(asked).await.into_iter().flatten().collect();
        able.sort_by_key(|member| Reverse(member.matched));
        able
    }

    /// Resolves once a node does not answer or is about to stop.
    async fn stopped_answering(&self, id: NodeId) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let status = self.ask_status(id).await;
            if status.is_ok_and(|status| !status.leaving) {
                continue;
            }
            return;
        }
    }
}
