//! One root hash per tree size, in all states of all nodes.
//!
//! States are compared with each other, with checkpoints of the same size, and with the tree over the entries, as in
//! [`checkpoints`](super::checkpoints). After two roots that differ, the next checkpoint would be a fork.

use crate::event::{Moment, NodeId, NodeState};
use crate::heads::{Heads, Holder, Shown};

use super::Check;
use super::checkpoints::forked;

pub(crate) fn state(at: Moment, heads: &mut Heads, node: NodeId, state: &NodeState) -> Check {
    let Some(root) = state.root_hash else {
        return Ok(());
    };
    let shown = Shown { root, holder: Holder::Node(node), at, signed: false };
    heads.show(state.tree_size.get(), shown).map_err(|fork| forked(at, &fork))
}
