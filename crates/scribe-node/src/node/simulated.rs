//! The state of a node that only the simulation inspects.

use super::Node;

#[doc(hidden)]
impl Node {
    /// Whether the node resyncs the end of its log. For the simulation.
    pub fn is_restoring(&self) -> bool {
        self.base().consensus.restoring().is_some()
    }

    /// Last log index, counted from 1, that no crash can take from this node; 0 if none. For the simulation.
    pub fn kept_log_index(&self) -> u64 {
        let flushed = self.base().store.log().flushed();
        let applied = self.base().store.applied().last_log_id;
        let index = |id: Option<crate::store::segment::frame::LogId>| id.map_or(0, |id| id.index.0);
        index(flushed).min(index(applied))
    }

    /// A message with which this process has reported an older copy, if any. For the simulation.
    pub fn copy_alarm(&self) -> Option<String> {
        self.base().consensus.standing().any_alarm()
    }

    /// Term of the vote on this node's disk: it may never vote in an earlier one. For the simulation.
    pub fn kept_term(&self) -> u64 {
        self.base().store.log().vote().map_or(0, |vote| vote.term)
    }

    /// The newest committed membership that this node knows, and whether each member votes. For the simulation.
    pub fn committed_members(&self) -> std::collections::BTreeMap<u64, bool> {
        self.base().consensus.committed_members()
    }
}
