//! Uses what a vote says about the voter's log, so that a new leader's first append reaches a voter that lags.
//!
//! openraft's first append has only the leader's blank entry. A voter that lags rejects it, and the search for the end of its
//! log takes three round trips, during which nothing can be committed.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;

use super::log_store::{entry_of, to_raft_id, to_store_id};
use super::type_config::TypeConfig;
use crate::ledger::system::NodeId;
use crate::limits;
use crate::store::log::Log;
use crate::store::segment::frame::LogId;

/// The last entry of each voter, when it last voted for this node.
#[derive(Debug, Clone, Default)]
pub(super) struct VoterLogEnds(Arc<Mutex<BTreeMap<NodeId, LogId>>>);

impl VoterLogEnds {
    pub(super) fn note(&self, voter: NodeId, last: LogId) {
        self.0.lock().insert(voter, last);
    }

    /// Returns `request`, which has so many `bytes`, preceded by the entries that `voter` is missing. It does so once for
    /// each vote, and only if those entries are in memory and fit into the same message.
    pub(super) fn extend(
        &self,
        voter: NodeId,
        log: &Log,
        request: &AppendEntriesRequest<TypeConfig>,
        bytes: usize,
    ) -> Option<AppendEntriesRequest<TypeConfig>> {
        let last = self.0.lock().remove(&voter)?;
        let previous = to_store_id(request.prev_log_id.as_ref()?);
        if last.index >= previous.index || log.id_at(last.index) != Some(last) {
            return None;
        }
        let bytes_max = limits::REPLICATION_BYTES_MAX.checked_sub(bytes)?;
        let missing = log.read_cached(last.index.0 + 1..previous.index.0 + 1, bytes_max);
        // This node may have been deposed meanwhile. A log that still has `previous` also has the same entries before it.
        let is_complete = missing.first()?.log_id.index == last.index.next()
            && missing.last()?.log_id == previous;
        if !is_complete
            || missing.len() + request.entries.len() > limits::APPEND_FRAMES_MAX
            || missing.iter().any(|frame| log.travels_as_file(frame))
        {
            return None;
        }
        let mut entries = missing.iter().map(entry_of).collect::<Result<Vec<_>, _>>().ok()?;
        entries.extend_from_slice(&request.entries);
        Some(AppendEntriesRequest { prev_log_id: Some(to_raft_id(last)), entries, ..*request })
    }
}
