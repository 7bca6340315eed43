//! The recursion of RFC 6962, 2.1, with a memory.

use std::cell::RefCell;
use std::collections::HashMap;

use scribe_proof::{Hash, empty_root, node_hash};

#[derive(Default)]
pub struct Tree {
    pub leaves: Vec<Hash>,
    nodes: RefCell<HashMap<(u64, u64), Hash>>,
}

fn middle(low: u64, high: u64) -> u64 {
    low + (1 << (high - low - 1).ilog2())
}

impl Tree {
    pub fn of(leaves: Vec<Hash>) -> Tree {
        Tree { leaves, nodes: RefCell::default() }
    }

    pub fn hash(&self, low: u64, high: u64) -> Hash {
        match high - low {
            0 => return empty_root(),
            1 => return self.leaves[low as usize],
            _ => (),
        }
        if let Some(hash) = self.nodes.borrow().get(&(low, high)) {
            return *hash;
        }
        let middle = middle(low, high);
        let hash = node_hash(&self.hash(low, middle), &self.hash(middle, high));
        self.nodes.borrow_mut().insert((low, high), hash);
        hash
    }

    /// The hashes beside these ascending positions, left to right.
    pub fn beside(&self, low: u64, high: u64, positions: &[u64]) -> Vec<Hash> {
        match (positions, high - low) {
            ([], _) => vec![self.hash(low, high)],
            (_, 1) => Vec::new(),
            _ => {
                let middle = middle(low, high);
                let (left, right) =
                    positions.split_at(positions.partition_point(|at| *at < middle));
                [self.beside(low, middle, left), self.beside(middle, high, right)].concat()
            }
        }
    }

    pub fn inclusion(&self, index: u64, size: u64) -> Vec<Hash> {
        let (mut low, mut high, mut proof) = (0, size, Vec::new());
        while high - low > 1 {
            let middle = middle(low, high);
            let sibling = if index < middle { (middle, high) } else { (low, middle) };
            proof.insert(0, self.hash(sibling.0, sibling.1));
            (low, high) = if index < middle { (low, middle) } else { (middle, high) };
        }
        proof
    }

    pub fn consistency(&self, old: u64, new: u64) -> Vec<Hash> {
        let (mut low, mut high, mut proof) = (0, new, Vec::new());
        while old != high {
            let middle = middle(low, high);
            let sibling = if old <= middle { (middle, high) } else { (low, middle) };
            proof.insert(0, self.hash(sibling.0, sibling.1));
            (low, high) = if old <= middle { (low, middle) } else { (middle, high) };
        }
        if low > 0 {
            proof.insert(0, self.hash(low, high));
        }
        proof
    }
}
