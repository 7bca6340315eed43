//! Committed frames that come from an archive, not from a leader.

use openraft::raft::AppendEntriesRequest;
use openraft::type_config::alias::VoteOf;

use crate::consensus::raft::log_store::{entry_of, to_raft_id};
use crate::consensus::raft::type_config::TypeConfig;
use crate::consensus::{ConsensusError, ConsensusNode, NodeId, stopped};
use crate::store::segment::frame::Frame;

/// Stands for the archive where the core wants a leader. No member has this id.
const ARCHIVE: NodeId = u64::MAX;

#[doc(hidden)]
impl ConsensusNode {
    /// Appends frames that are known to be committed, and applies all of the log. The node must be no member.
    ///
    /// # Errors
    /// The frames do not follow this node's log, or the Raft core has stopped.
    pub(crate) async fn take_committed(&self, frames: &[Frame]) -> Result<(), ConsensusError> {
        let last = self.store.log().last();
        let Some(newest) = frames.last().map(|frame| frame.log_id).or(last) else {
            return Ok(());
        };
        let entries = frames.iter().map(entry_of).collect::<Result<Vec<_>, _>>();
        let answer = self.raft.append_entries(AppendEntriesRequest {
            vote: VoteOf::<TypeConfig>::new_committed(newest.term, ARCHIVE),
            prev_log_id: last.map(to_raft_id),
            entries: entries.map_err(stopped)?,
            leader_commit: Some(to_raft_id(newest)),
        });
        answer.await.map_err(stopped)?.map(drop).map_err(|error| {
            ConsensusError::Refused(format!("the frames do not follow the log: {error}"))
        })
    }
}
