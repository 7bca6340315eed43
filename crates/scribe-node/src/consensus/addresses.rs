//! The addresses of the other nodes.
//!
//! The replicated membership counts. But a node that moved may be needed to replicate its new address, so this node
//! uses an address that it was told until then. A wrong one does no harm: TLS checks the certificate.

use std::collections::BTreeMap;
use std::mem::DropGuard;
use std::sync::{Arc, OnceLock};

use openraft::RaftMetrics;
use openraft::async_runtime::WatchReceiver as _;
use openraft::type_config::alias::WatchReceiverOf;
use parking_lot::RwLock;

use super::raft::type_config::TypeConfig;
use crate::cluster::address::PeerAddress;
use crate::ledger::system::NodeId;

type Metrics = WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>;

/// An address that is not replicated yet.
#[derive(Debug, Clone)]
struct Believed {
    address: PeerAddress,
    /// The replicated address at that time. When it changes, the membership counts again.
    instead_of: Option<PeerAddress>,
}

#[derive(Clone, Default)]
pub(crate) struct Addresses {
    believed: Arc<RwLock<BTreeMap<NodeId, Believed>>>,
    /// Has the newest membership, even before it is committed: a new address is needed to commit it.
    metrics: Arc<OnceLock<Metrics>>,
    /// The leader whose snapshot this node installs. The memberships on the way may be older than that leader, or than its
    /// address.
    sender: Arc<RwLock<Option<(NodeId, PeerAddress)>>>,
}

impl Addresses {
    /// Sets the metrics, which exist only after the network was made.
    pub(super) fn follow(&self, metrics: Metrics) {
        // There is one core, so a second call would set the same.
        let _ = self.metrics.set(metrics);
    }

    /// The address in the newest membership, and whether there is a membership.
    fn replicated(&self, id: NodeId) -> (Option<PeerAddress>, bool) {
        let Some(metrics) = self.metrics.get() else {
            return (None, false);
        };
        let metrics = metrics.borrow_watched();
        let membership = &metrics.membership_config;
        let begun = membership.nodes().next().is_some();
        (membership.get_node(&id).cloned(), begun)
    }

    pub(super) fn get(&self, id: NodeId) -> Option<PeerAddress> {
        let (replicated, begun) = self.replicated(id);
        let believed = self.believed.read().get(&id).cloned();
        self.of_sender(id).or_else(|| choose(believed, replicated, begun))
    }

    /// Knows a leader while this node receives its snapshot, and forgets it when the result is dropped.
    pub(super) fn receive_from(&self, id: NodeId, raft_addr: String) -> impl Drop {
        *self.sender.write() = Some((id, PeerAddress { raft_addr, http_addr: String::new() }));
        DropGuard::new((), move |()| *self.sender.write() = None)
    }

    pub(super) fn of_sender(&self, id: NodeId) -> Option<PeerAddress> {
        self.sender.read().clone().filter(|(sender, _)| *sender == id).map(|(_, address)| address)
    }

    /// Uses an address until the replicated one changes.
    pub(super) fn believe(&self, id: NodeId, address: PeerAddress) {
        let (instead_of, _) = self.replicated(id);
        let mut believed = self.believed.write();
        if instead_of.as_ref() == Some(&address) {
            believed.remove(&id);
        } else {
            let address = Believed { address, instead_of };
            believed.insert(id, address);
        }
    }

    pub(super) fn forget_all(&self) {
        self.believed.write().clear();
    }

    pub(super) fn unreplicated(&self) -> BTreeMap<NodeId, PeerAddress> {
        let ids: Vec<NodeId> = self.believed.read().keys().copied().collect();
        ids.into_iter()
            .filter(|id| self.of_sender(*id).is_none())
            .filter_map(|id| Some((id, self.get(id)?)))
            .filter(|(id, address)| self.replicated(*id).0.as_ref() != Some(address))
            .collect()
    }
}

impl std::fmt::Debug for Addresses {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Addresses").field("believed", &self.believed).finish_non_exhaustive()
    }
}

/// Chooses the address to use. A node that left the membership has none.
fn choose(
    believed: Option<Believed>,
    replicated: Option<PeerAddress>,
    begun: bool,
) -> Option<PeerAddress> {
    match believed {
        Some(believed) if believed.instead_of == replicated && (replicated.is_some() || !begun) => {
            Some(believed.address)
        }
        _ => replicated,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> PeerAddress {
        PeerAddress { raft_addr: format!("n:{port}"), http_addr: "n:1".to_owned() }
    }

    #[test]
    fn told_address_counts_until_the_replicated_one_changes() {
        let believed = || Some(Believed { address: at(2), instead_of: Some(at(1)) });
        assert_eq!(choose(believed(), Some(at(1)), true), Some(at(2)));
        // The told address was replicated; the node moved again; the node was removed.
        assert_eq!(choose(believed(), Some(at(2)), true), Some(at(2)));
        assert_eq!(choose(believed(), Some(at(3)), true), Some(at(3)));
        assert_eq!(choose(believed(), None, true), None);
    }

    #[test]
    fn told_address_counts_before_the_first_membership() {
        let addresses = Addresses::default();
        assert_eq!(addresses.get(2), None);
        addresses.believe(2, at(1));
        addresses.believe(2, at(2));
        assert_eq!(addresses.get(2), Some(at(2)));
        assert_eq!(addresses.unreplicated(), BTreeMap::from([(2, at(2))]));
        let early = addresses.believed.read()[&2].clone();
        assert_eq!(choose(Some(early), None, true), None);
    }
}
