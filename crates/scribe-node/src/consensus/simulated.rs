//! The methods of a consensus node that only the simulation calls.

use std::collections::{BTreeMap, BTreeSet};

use openraft::async_runtime::WatchReceiver as _;
use tokio::time::Instant;

use super::{ConsensusNode, NodeId};

#[doc(hidden)]
impl ConsensusNode {
    /// The newest committed membership that this node knows, and whether each member votes.
    pub fn committed_members(&self) -> BTreeMap<NodeId, bool> {
        let server = self.raft.server_metrics();
        let now = server.borrow_watched();
        let committed = &now.committed_membership_config;
        let voters: BTreeSet<NodeId> = committed.voter_ids().collect();
        let members = committed.nodes();
        members.map(|(id, _)| (*id, voters.contains(id))).collect()
    }

    /// Acts as if a call had found the leader gone. For the simulation.
    pub fn lose_leader(&self) {
        let messages = self.elections.timer().messages();
        self.elections.timer().find_gone(messages, Instant::now());
        self.elections.wake();
    }
}
