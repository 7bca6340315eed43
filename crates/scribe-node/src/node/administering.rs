//! Carries out an operator's request on the leader: checks that a majority follows, and hands the request to its component.

use std::time::Duration;

use super::{Inner, Node};
use crate::cluster::messages::{AdminAnswer, AdminRequest, admin};
use crate::consensus::{ConsensusError, Leadership, NodeId};

/// Longest time for a majority to confirm the leader before a change.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(3);
const ROUND_PAUSE: Duration = Duration::from_millis(50);

impl Node {
    /// Carries out a request if this node leads.
    pub(super) async fn administer_here(
        &self,
        sender: NodeId,
        request: AdminRequest,
    ) -> AdminAnswer {
        let Inner { base, members, reading, archiving, proofs, rotation, .. } = &*self.inner;
        let consensus = &base.consensus;
        let own = consensus.node_id();
        let id = request.node_id;
        if request.action == admin::SET_ADDRESS {
            // First: this node may need the moved node for its majority, or to have a leader.
            match members.update_address(sender, id, request.address()).await {
                Ok(()) if sender == id => {}
                Ok(()) => return AdminAnswer::default(),
                Err(text) => return AdminAnswer::refused(text),
            }
        }
        let deposed = || AdminAnswer::unavailable("this node does not lead".to_owned());
        let Leadership::Leading { term } = *self.base().leadership.borrow() else {
            return deposed();
        };
        if request.action == admin::MARK_TIME {
            return reading.mark_time_here(request.time_ms, term).await;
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
            return AdminAnswer {
                outcome: admin::REFUSED,
                text: format!(
                    "a majority of the voters must be reachable to change the cluster; not reachable: {silent:?}"
                ),
                hint: Some(
                    "start them again; if they are permanently lost, see docs/cluster.md, A majority is lost".to_owned(),
                ),
                ..AdminAnswer::default()
            };
        }
        let done = match request.action {
            admin::PROMOTE => members.promote(id, request.by_itself).await,
            // A leader cannot remove itself: the next leader does it.
            admin::REMOVE | admin::REPLACE if id == own && consensus.voters().len() > 1 => {
                self.hand_over().await;
                return AdminAnswer::unavailable("leadership is being handed over".to_owned());
            }
            admin::REPLACE if id == own => {
                let by = request.by;
                return AdminAnswer {
                    hint: Some(format!(
                        "`scribe cluster promote {by}`, then `scribe cluster remove {id}`"
                    )),
                    ..AdminAnswer::refused(
                        "the only voter cannot be replaced in one step: no other node can lead"
                            .to_owned(),
                    )
                };
            }
            admin::REMOVE => consensus.remove(id, &members.caught_up_members().await.1).await,
            admin::REPLACE => {
                let answering = members.caught_up_members().await.1;
                consensus.replace(id, request.by, &answering).await
            }
            admin::TRANSFER if id == own => Ok(()),
            admin::TRANSFER => members.transfer(id).await,
            admin::SET_ADDRESS => consensus.set_address(id, request.address()).await,
            admin::ADMIT => match members.admit_member(request.address(), request.level).await {
                Ok(node_id) => {
                    return AdminAnswer { node_id, ..AdminAnswer::default() };
                }
                Err(error) => Err(error),
            },
            admin::ROTATE_KEY => return rotation.rotate_here().await,
            admin::RECORD_ARCHIVE => return archiving.record_archive_here().await,
            admin::DECLARE_INDEX => return proofs.declare_here(sender, &request).await,
            admin::LIST_SIGNERS => return self.list_signers_here(sender, &request).await,
            admin::RAISE_LEVEL => return members.raise_here(&request).await,
            other => Err(ConsensusError::Refused(format!("unknown request {other}"))),
        };
        match done {
            Ok(()) => {
                let change = admin::name(request.action);
                tracing::info!(change, node = id, "cluster changed");
                AdminAnswer::default()
            }
            Err(ConsensusError::Refused(text)) => AdminAnswer::refused(text),
            Err(error) => {
                AdminAnswer { begun: true, ..AdminAnswer::unavailable(error.to_string()) }
            }
        }
    }
}
