//! Carries out an operator's request on the leader: checks that a majority follows, and hands the request to its component.

use std::time::Duration;

use super::{Inner, Node};
use crate::cluster::admin::{Admin, Author};
use crate::cluster::messages::AdminAnswer;
use crate::consensus::{ConsensusError, Leadership, NodeId};
use crate::ledger::level::{Feature, FormatLevel};

/// Longest time for a majority to confirm the leader before a change.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(3);
const ROUND_PAUSE: Duration = Duration::from_millis(50);

impl Node {
    /// Carries out a request if this node leads.
    pub(super) async fn administer_here(&self, sender: NodeId, request: Admin) -> AdminAnswer {
        let Inner { base, members, reading, archiving, proofs, rotation, .. } = &*self.inner;
        let consensus = &base.consensus;
        let own = consensus.node_id();
        if let Admin::SetAddress { node_id, address } = &request {
            // First: this node may need the moved node for its majority, or to have a leader.
            match members.update_address(sender, *node_id, address.clone()).await {
                Ok(()) if sender == *node_id => {}
                Ok(()) => return AdminAnswer::default(),
                Err(text) => return AdminAnswer::refused(text),
            }
        }
        let deposed = || AdminAnswer::unavailable("this node does not lead".to_owned());
        let Leadership::Leading { term } = *self.base().leadership.borrow() else {
            return deposed();
        };
        if let Admin::MarkTime { time_ms } = request {
            return reading.mark_time_here(time_ms, term).await;
        }
        // Without a majority, a change could be neither finished nor undone.
        let confirming = async {
            loop {
                match consensus.leader_barrier(term).await {
                    // One round waits only as long as a heartbeat, and a busy voter may miss it.
                    Err(ConsensusError::NoQuorum) => tokio::time::sleep(ROUND_PAUSE).await,
                    outcome => return outcome,
                }
            }
        };
        let confirmed = tokio::time::timeout(MAJORITY_TIMEOUT, confirming).await;
        if !consensus.is_leader() || self.health().current_term != term {
            return deposed();
        }
        if !matches!(confirmed, Ok(Ok(()))) {
            let silent: Vec<NodeId> = consensus
                .members()
                .into_iter()
                .filter(|member| member.voter)
                .filter(|member| member.last_seen.is_none_or(|seen| seen > MAJORITY_TIMEOUT))
                .map(|member| member.node_id)
                .collect();
            return AdminAnswer::refused(format!(
                "a majority of the voters must be reachable to change the cluster; not reachable: {silent:?}"
            ))
            .with_hint("start them again; if they are permanently lost, see docs/cluster.md, A majority is lost");
        }
        let change = request.name();
        let (node, done) = match request {
            Admin::Promote { node_id, author } => {
                (node_id, members.promote(node_id, author == Author::Node).await)
            }
            // A leader cannot remove itself: the next leader does it.
            Admin::Remove { node_id } | Admin::Replace { node_id, .. }
                if node_id == own && consensus.voters().len() > 1 =>
            {
                self.hand_over().await;
                return AdminAnswer::unavailable("leadership is being handed over".to_owned());
            }
            Admin::Replace { node_id, by } if node_id == own => {
                let rule = "the only voter cannot be replaced in one step: no other node can lead";
                return AdminAnswer::refused(rule.to_owned()).with_hint(format!(
                    "`scribe cluster promote {by}`, then `scribe cluster remove {node_id}`"
                ));
            }
            Admin::Remove { node_id } => {
                let answering = members.caught_up_members().await.1;
                (node_id, consensus.remove(node_id, &answering).await)
            }
            Admin::Replace { node_id, by } => {
                let answering = members.caught_up_members().await.1;
                (node_id, consensus.replace(node_id, by, &answering).await)
            }
            Admin::Transfer { node_id } if node_id == own => (node_id, Ok(())),
            Admin::Transfer { node_id } => (node_id, members.transfer(node_id).await),
            Admin::SetAddress { node_id, address } => {
                (node_id, consensus.set_address(node_id, address).await)
            }
            Admin::Admit { address, level_max } => {
                let admitted = members.admit_member(address, level_max).await;
                return admitted.map_or_else(not_done, |node_id| AdminAnswer {
                    node_id,
                    ..AdminAnswer::default()
                });
            }
            Admin::RotateKey => return rotation.rotate_here().await,
            Admin::RecordArchive => return archiving.record_archive_here().await,
            Admin::DeclareIndex { declaration } => {
                return proofs.declare_here(sender, declaration).await;
            }
            Admin::ListSigners { entry, author } => {
                return self.list_signers_here(sender, entry, author).await;
            }
            Admin::RaiseLevel { level, feature } => {
                return members.raise_here(Feature::new(&feature, FormatLevel::new(level))).await;
            }
            Admin::MarkTime { .. } => unreachable!("a time mark has returned above"),
            Admin::Unknown { action } => {
                return AdminAnswer::refused(format!("unknown request {action}"));
            }
        };
        if let Err(error) = done {
            return not_done(error);
        }
        tracing::info!(change, node, "cluster changed");
        AdminAnswer::default()
    }
}

fn not_done(error: ConsensusError) -> AdminAnswer {
    match error {
        ConsensusError::Refused(text) => AdminAnswer::refused(text),
        error => AdminAnswer { begun: true, ..AdminAnswer::unavailable(error.to_string()) },
    }
}
