//! Changes of the membership and of addresses.

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::{ADMIN_PAUSE, AdminError, Members};
use crate::cluster::address::is_unspecified;
use crate::cluster::admin::{Admin, Author};
use crate::consensus::{ConsensusError, Leadership, NodeId, PeerAddress};
use crate::node::base::REQUEST_TIMEOUT;

/// A change that an operator asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// Make a learner a voter.
    Promote(NodeId),
    /// Remove a member for good.
    Remove(NodeId),
    /// Replace a voter by a learner.
    Replace {
        /// The voter that leaves.
        old: NodeId,
        /// The learner that takes its place.
        by: NodeId,
    },
    /// Hand leadership to a voter.
    Transfer(NodeId),
}

impl Members {
    /// Has the leader change the cluster.
    ///
    /// # Errors
    /// The change breaks a rule, or no leader answered in time.
    pub async fn administer(&self, change: Change) -> Result<(), AdminError> {
        let request = match change {
            Change::Promote(node_id) => Admin::Promote { node_id, author: Author::Operator },
            Change::Remove(node_id) => Admin::Remove { node_id },
            Change::Replace { old, by } => Admin::Replace { node_id: old, by },
            Change::Transfer(node_id) => Admin::Transfer { node_id },
        };
        self.ask_leader(request).await.map(drop)
    }

    pub(crate) fn wants_vote(&self) -> bool {
        let own = self.base.consensus.node_id();
        let mut members = self.base.consensus.members().into_iter();
        !self.base.options.stay_learner
            && members.any(|member| member.node_id == own && !member.voter)
    }

    /// Makes a learner a voter. If it asked by itself and there is one voter, a second learner must come along.
    pub(crate) async fn promote(&self, id: NodeId, by_itself: bool) -> Result<(), ConsensusError> {
        let consensus = &self.base.consensus;
        let (statuses, caught_up) = self.caught_up_members().await;
        let mut ids = BTreeSet::from([id]);
        if by_itself && consensus.voters().len() == 1 {
            let second = statuses.iter().find(|other| {
                other.member.node_id != id
                    && other.status.as_ref().is_ok_and(|said| said.wants_vote)
                    && caught_up.contains(&other.member.node_id)
            });
            ids.extend(second.map(|other| other.member.node_id));
        }
        consensus.promote(&ids, &caught_up, by_itself).await
    }

    /// Notes a new address of node `id`. The node itself may say so, because its certificate proves who it is. The
    /// word of another node counts only if `id` answers there.
    pub(crate) async fn update_address(
        &self,
        sender: NodeId,
        id: NodeId,
        address: PeerAddress,
    ) -> Result<(), String> {
        let consensus = &self.base.consensus;
        check_address(&address).map_err(|error| error.to_string())?;
        if id == consensus.node_id() || !consensus.knows(id) {
            return Err(format!("node {sender} cannot set the address of node {id}"));
        }
        let known = consensus.peer_address(id);
        if known.as_ref().map(|known| &known.raft_addr) == Some(&address.raft_addr) {
            return Ok(());
        }
        // A node that still answers at its old address has not moved.
        if known.is_some() && self.ask_status(id).await.is_ok() {
            return Err(format!(
                "node {id} still answers at its old address: a copy of its directories is not a new node"
            ));
        }
        consensus.register_peer(id, address.clone());
        if sender != id && self.ask_status(id).await.is_err() {
            if let Some(known) = known {
                consensus.register_peer(id, known);
            }
            return Err(format!("node {id} is not responding at {}", address.raft_addr));
        }
        let (from, to) = (known.unwrap_or_default().raft_addr, address.raft_addr);
        tracing::info!(node = id, from, to, "a node has moved to another address");
        Ok(())
    }

    /// Hands leadership to `id` and waits for the next leader.
    pub(crate) async fn transfer(&self, id: NodeId) -> Result<(), ConsensusError> {
        // The leader takes no write once it has named its successor.
        let is_voter = self.base.consensus.voters().contains(&id);
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        while is_voter && !self.caught_up_members().await.1.contains(&id) {
            if Instant::now() >= deadline {
                return Err(ConsensusError::Refused(format!(
                    "node {id} did not take over leadership: it is not responding, or has not caught up"
                )));
            }
            tokio::time::sleep(ADMIN_PAUSE).await;
        }
        let mut leadership = self.base.consensus.leadership();
        self.base.consensus.transfer_leader(id).await?;
        let taken =
            leadership.wait_for(|now| matches!(now, Leadership::Waiting { leader: Some(_) }));
        let taken = tokio::time::timeout(REQUEST_TIMEOUT / 2, taken).await;
        match taken.ok().and_then(Result::ok).map(|now| *now) {
            Some(Leadership::Waiting { leader: Some(leader) }) if leader == id => Ok(()),
            Some(Leadership::Waiting { leader: Some(leader) }) => Err(ConsensusError::Refused(
                format!("node {id} did not take leadership over, node {leader} leads now"),
            )),
            _ => Err(ConsensusError::Refused(format!(
                "node {id} did not take leadership over in time: it may be unreachable or lag"
            ))),
        }
    }

    pub(crate) async fn admit_member(
        &self,
        address: PeerAddress,
        level_max: u32,
    ) -> Result<NodeId, ConsensusError> {
        check_address(&address).map_err(|error| ConsensusError::Refused(error.to_string()))?;
        let _changing = self.state.changing_level.lock().await;
        let node_id = self.base.consensus.allocate_node_id().await?;
        // Only now: each frame that raises the level and was proposed before is applied.
        self.expect_may_join(level_max)?;
        self.base.consensus.add_learner(node_id, address).await?;
        tracing::info!(node = node_id, "new node admitted");
        Ok(node_id)
    }
}

/// Checks that both addresses are `host:port`. They get replicated, so the leader checks them first.
pub(super) fn check_address(address: &PeerAddress) -> Result<(), AdminError> {
    for text in [&address.raft_addr, &address.http_addr] {
        let port = text.rsplit_once(':').and_then(|(host, port)| {
            let port: u16 = port.parse().ok()?;
            (!host.is_empty() && port > 0).then_some(port)
        });
        let plain = text.chars().all(|c| c.is_ascii_graphic());
        if is_unspecified(text) {
            return Err(AdminError::Refused {
                rule: format!("an address must be reachable for other nodes, found `{text}`"),
                hint: None,
            });
        }
        if port.is_none() || !plain || text.len() > crate::limits::ADDRESS_LENGTH_MAX {
            let shown: String = text.chars().take(200).collect();
            return Err(AdminError::Refused {
                rule: format!(
                    "an address is `host:port` of at most {} visible ASCII characters, found `{}`",
                    crate::limits::ADDRESS_LENGTH_MAX,
                    shown.escape_debug()
                ),
                hint: None,
            });
        }
    }
    Ok(())
}
