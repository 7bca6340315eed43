//! What a node remembers between the pages of signed results.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;

use crate::consensus::NodeId;

#[derive(Debug, Default)]
pub(in crate::node::proving) struct SigningState {
    /// Voters that took long for their last page, and then did not sign it. Pages wait for them only to get a majority.
    pub(super) late_voters: Mutex<BTreeSet<NodeId>>,
    pub(super) disagreements: AtomicU64,
}
