//! Tells whether a node has begun a second history after older copies were started.

use std::collections::{BTreeMap, BTreeSet};

use scribe_node::node::Node;
use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use scribe_store::store::segment::frame::LogIndex;

use crate::machine::Machine;

#[derive(Default)]
pub(super) struct History {
    /// The first root that a node has shown at each tree size.
    roots: BTreeMap<u64, Hash>,
    /// By machine: the tree size up to which it was compared.
    compared: BTreeMap<u64, u64>,
    /// By machine: the first tree size at which it has another root.
    departures: BTreeMap<u64, u64>,
    /// The chain CRCs of the frames with which the nodes were started.
    inherited: BTreeSet<u32>,
    /// The machines whose frames are among those.
    started: BTreeSet<u64>,
}

impl History {
    /// Notes the unsealed frames of a node when it is first seen, except those that it has just written as a sole voter.
    pub(super) fn note_inherited(&mut self, machine: &Machine) {
        let Some(node) = machine.node().filter(|_| self.started.insert(machine.id)) else { return };
        let (log, health) = (node.store().log(), node.health());
        let indexes = (0..=log.last().map_or(0, |id| id.index.0)).rev();
        let ids = indexes.map_while(|index| log.id_at(LogIndex(index)));
        let earlier = ids.filter(|id| !health.is_leader || id.term < health.current_term);
        self.inherited.extend(earlier.map_while(|id| log.chain_of(id)));
    }

    /// What this node has done that belongs to a second history, if anything.
    pub(super) fn fork_of(&mut self, machine: &Machine) -> Option<String> {
        let node = machine.node()?;
        let departure = self.departure_of(machine.id, &node)?;
        match node.checkpoint().map(|signed| signed.size.get()) {
            Some(signed) if signed >= departure => Some(format!(
                "has signed {signed} entries, which differ from tree size {departure} on"
            )),
            _ if self.has_only_inherited_leaves(&node) => None,
            _ => Some(format!("has a second history from tree size {departure} on")),
        }
    }

    /// The first tree size at which this node has another root. A damaged node may be unable to read its tree.
    fn departure_of(&mut self, machine: u64, node: &Node) -> Option<u64> {
        let size = node.base().applied_size().get();
        let from = self.compared.insert(machine, size).unwrap_or(0);
        let found = self.departures.get(&machine).copied().or_else(|| {
            (from + 1..=size).find(|size| {
                let root = node.base().root_at(TreeSize::new(*size));
                root.is_ok_and(|root| *self.roots.entry(*size).or_insert(root) != root)
            })
        })?;
        self.departures.insert(machine, found);
        Some(found)
    }

    /// A chain CRC covers all earlier frames, so the newest applied frame with leaves decides.
    fn has_only_inherited_leaves(&self, node: &Node) -> bool {
        let (store, log) = (node.store(), node.store().log());
        let indexes = (0..=store.applied().last_log_id.map_or(0, |id| id.index.0)).rev();
        let newest = indexes
            .map_while(|index| log.read(index..index + 1, usize::MAX).ok()?.pop())
            .find(|frame| frame.count > 0);
        let chain = newest.and_then(|frame| log.chain_of(frame.log_id));
        chain.is_some_and(|chain| self.inherited.contains(&chain))
    }
}
