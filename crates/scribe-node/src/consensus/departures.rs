//! Node ids that were removed from the cluster.
//!
//! An id is never used twice, so any node that saw the committed removal can refuse it for ever. After a restart this
//! node knows none of them, and a leader refuses them ([`ConsensusNode::may_connect`]).

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{ConsensusNode, NodeId};

#[derive(Debug, Clone, Default)]
pub(super) struct Departed {
    ids: Arc<Mutex<BTreeSet<NodeId>>>,
    last: Arc<Mutex<Option<Instant>>>,
}

impl Departed {
    pub(super) fn contains(&self, id: NodeId) -> bool {
        self.ids.lock().contains(&id)
    }
}

#[doc(hidden)]
impl ConsensusNode {
    /// No member was removed after this moment, as far as this node knows. `None` if none ever was.
    pub(crate) fn last_departure(&self) -> Option<Instant> {
        *self.departed.last.lock()
    }

    /// Calls `left` for each node that is removed from now on, which may not connect again.
    pub(crate) async fn follow_departures(&self, left: impl Fn(NodeId)) {
        let mut server = self.raft.server_metrics();
        let mut known = BTreeSet::new();
        loop {
            let (members, is_first): (BTreeSet<NodeId>, bool) = {
                let now = server.borrow_and_update();
                let committed = &now.committed_membership_config;
                let is_first = committed.log_id().as_ref().is_none_or(|id| id.index == 0);
                (committed.nodes().map(|(id, _)| *id).collect(), is_first)
            };
            // Empty until the first membership is committed.
            if !members.is_empty() {
                // A node that has just started cannot know how old a change is.
                if !known.is_subset(&members) || (known.is_empty() && !is_first) {
                    *self.departed.last.lock() = Some(Instant::now());
                }
                for id in known.difference(&members).filter(|id| **id != self.node_id) {
                    // First, so that the node cannot connect again while `left` closes its connections.
                    self.departed.ids.lock().insert(*id);
                    left(*id);
                }
                known = members;
            }
            if server.changed().await.is_err() {
                return;
            }
        }
    }
}
