//! The members of the cluster, the format level that all of them know, and who may do what.

use std::sync::Arc;

use scribe_protocol::wire::{AccessChanged, AccessRequest};

use crate::access::rules::Rules;
use crate::cluster::peer::{Server, ServerStats};
use crate::codec::hex;
use crate::consensus::Member;
use crate::node::{AccessError, Node};

#[doc(hidden)]
impl Node {
    /// Whether this node runs alone: it has no peers, and no node can join it.
    pub fn is_alone(&self) -> bool {
        self.base().is_alone
    }

    /// The cluster this node is a member of, in hexadecimal; `None` on a node that runs alone.
    pub fn cluster_id(&self) -> Option<String> {
        let files = self.inner.members.files()?;
        Some(hex(&files.cluster_id))
    }

    /// This node's address for other nodes, with the port that the system chose.
    pub fn raft_addr(&self) -> &str {
        &self.base().options.raft_addr
    }

    /// Every member that this node knows. Empty before a new node has heard from its cluster.
    pub fn members(&self) -> Vec<Member> {
        self.base().consensus.members()
    }

    /// Counters of the connections from other nodes; `None` on a node that runs alone.
    pub(crate) fn peer_server_stats(&self) -> Option<ServerStats> {
        self.inner.raft_server.lock().as_ref().map(Server::stats)
    }

    /// As [`Self::access`], if no entry must be read for it.
    pub fn access_in_memory(&self) -> Option<Arc<Rules>> {
        self.base().rules.in_memory()
    }

    /// Changes who may do what, for the operator of this machine with the user id `uid`. The first principal enables
    /// authentication, unless the request says otherwise. If the ledger has an archive, the call then waits up to 9 seconds
    /// for it, and reports the outcome in [`AccessChanged::archived`].
    ///
    /// # Errors
    /// A change breaks a rule, another change came first, or a member's version does not know access entries.
    pub async fn change_access(
        &self,
        request: AccessRequest,
        uid: u32,
    ) -> Result<AccessChanged, AccessError> {
        self.inner.access.change_access(request, Vec::new(), uid).await
    }
}
