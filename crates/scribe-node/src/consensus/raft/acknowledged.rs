//! What each peer has acknowledged. A peer whose log is shorter than that has lost data.
//!
//! Its directories are an older copy then. openraft takes such an answer for a bug and may stop the *leader*. So the
//! core never gets the answer: the follower counts as unreachable. It cannot come back, because it also forgot its
//! votes. A follower that knows its loss resyncs ([`crate::consensus::peers::resync`]).
//!
//! A later leader may cut entries that were not committed, so those count only within their term. A peer's *floor* is the
//! last committed entry that it has acknowledged or cosigned. It outlives terms and restarts. A peer below its floor
//! gets no vote and no entries, and its own vote does not count.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::raft::AppendEntriesRequest;
use openraft::type_config::alias::LogIdOf;
use parking_lot::Mutex;

use super::log_store::to_store_id;
use super::type_config::TypeConfig;
use crate::consensus::peers::messages::{AppendRange, AppendResponse};
use crate::ledger::system::NodeId;
use crate::store::floors_file::Floors;
use crate::store::segment::frame::LogId;

/// What this node knows of the log of each peer.
#[derive(Debug, Clone, Default)]
pub(crate) struct Acknowledged(Arc<Mutex<BTreeMap<NodeId, Progress>>>);

#[derive(Debug, Clone, Copy, Default)]
struct Progress {
    /// The last term that this node has led.
    term: u64,
    /// Last log index that was acknowledged in that term, plus one; 0 if none.
    end: u64,
    floor: Option<LogId>,
    /// It has lacked its floor at the last check.
    is_rolled_back: bool,
    /// It has asked this leader for a resync, and may be below its floor.
    resyncs: bool,
    /// Whether the loss was logged.
    logged: bool,
}

impl Progress {
    fn in_term(self, term: u64) -> Self {
        match self.term == term {
            true => self,
            false => Self { term, end: 0, resyncs: false, logged: false, ..self },
        }
    }

    fn raise_floor(&mut self, floor: LogId) {
        if self.floor.is_none_or(|known| known.index < floor.index) {
            self.floor = Some(floor);
        }
    }

    fn has_acknowledged_floor(&self) -> bool {
        self.floor.is_none_or(|floor| floor.index.0 < self.end)
    }

    fn report_loss(&mut self, node: NodeId, index: u64) -> String {
        let text = format!("node {node} {}", lost_entry(index));
        if !std::mem::replace(&mut self.logged, true) {
            tracing::error!(node, "{text}");
        }
        text
    }
}

/// How an operator ends the state of a member that is an older copy.
pub(crate) const WAYS_OUT: &str = "if the other voters have a leader, put a new node in its place (`scribe cluster replace`); \
                                   otherwise a majority is lost; see docs/cluster.md#restored-snapshots";

/// What is wrong with a member that lacks this log entry, after its name.
pub(crate) fn lost_entry(index: u64) -> String {
    format!(
        "has lost log entry {index}, which it had acknowledged: its directories are an older copy; {WAYS_OUT}"
    )
}

impl Acknowledged {
    /// Notes the answer of `target`.
    ///
    /// # Errors
    /// `target` lost an entry that it acknowledged in this term. An earlier term's entries may have been cut.
    pub(crate) fn validate(
        &self,
        target: NodeId,
        request: &AppendEntriesRequest<TypeConfig>,
        response: &AppendResponse,
    ) -> Result<(), String> {
        let term = request.vote.leader_id.term;
        let before = request.prev_log_id.map_or(0, |id| id.index + 1);
        let mut all = self.0.lock();
        let progress = all.entry(target).or_default();
        *progress = progress.in_term(term);
        let last = match response {
            AppendResponse::Success => AppendRange::of(request).last,
            AppendResponse::PartialSuccess(matching) => *matching,
            AppendResponse::Conflict if before > 0 && before <= progress.end => {
                return Err(progress.report_loss(target, before - 1));
            }
            AppendResponse::Conflict | AppendResponse::HigherVote(_) => None,
        };
        if let Some(last) = last {
            progress.end = progress.end.max(last.index + 1);
            if let Some(committed) = request.leader_commit {
                progress.raise_floor(to_store_id(&committed.min(last)));
            }
            if progress.has_acknowledged_floor() {
                (progress.is_rolled_back, progress.resyncs) = (false, false);
            }
        }
        Ok(())
    }

    /// The floor that `target` must show before it gets the entries after `previous`. Entries that follow the floor need
    /// no check, because a log without the floor rejects them.
    pub(crate) fn floor_before_sending(
        &self,
        target: NodeId,
        term: u64,
        previous: Option<LogIdOf<TypeConfig>>,
    ) -> Option<LogId> {
        let progress = self.0.lock().get(&target)?.in_term(term);
        let is_in_doubt = !progress.resyncs && !progress.has_acknowledged_floor();
        missed_floor(progress.floor, previous).filter(|_| is_in_doubt)
    }

    /// The floor that `target` must show before its answer to an append counts.
    pub(crate) fn floor_to_check(&self, target: NodeId, is_conflict: bool) -> Option<LogId> {
        let progress = *self.0.lock().get(&target)?;
        let is_in_doubt =
            progress.is_rolled_back || is_conflict && !progress.has_acknowledged_floor();
        progress.floor.filter(|_| is_in_doubt && !progress.resyncs)
    }

    /// Notes that `target` lacks its floor. Returns the text of the error.
    pub(crate) fn note_rollback(&self, target: NodeId, floor: LogId) -> String {
        let mut all = self.0.lock();
        let progress = all.entry(target).or_default();
        progress.is_rolled_back = true;
        progress.report_loss(target, floor.index.0)
    }

    /// Take it before a call: an honest answer may be older than a later floor.
    pub(crate) fn floor(&self, target: NodeId) -> Option<LogId> {
        self.0.lock().get(&target)?.floor
    }

    pub(crate) fn floors(&self) -> Floors {
        self.0.lock().iter().filter_map(|(id, progress)| Some((*id, progress.floor?))).collect()
    }

    pub(crate) fn raise_floor(&self, target: NodeId, floor: LogId) {
        self.0.lock().entry(target).or_default().raise_floor(floor);
    }

    /// Forgets what `target` acknowledged in this term: it resyncs, and does not vote meanwhile.
    pub(crate) fn forget(&self, target: NodeId) {
        let mut all = self.0.lock();
        let progress = all.entry(target).or_default();
        *progress = Progress { end: 0, resyncs: true, is_rolled_back: false, ..*progress };
    }
}

/// The floor, if a log that ends with `last` lacks it.
pub(crate) fn missed_floor(
    floor: Option<LogId>,
    last: Option<LogIdOf<TypeConfig>>,
) -> Option<LogId> {
    let last = last.as_ref().map(to_store_id);
    floor.filter(|floor| last.is_none_or(|last| last.term < floor.term || last.index < floor.index))
}

#[cfg(test)]
pub(super) mod tests {
    use openraft::EntryPayload;
    use openraft::entry::RaftEntry as _;
    use openraft::type_config::alias::{EntryOf, VoteOf};

    use super::*;
    use crate::consensus::raft::log_store::to_raft_id;

    pub(crate) fn request(term: u64, prev: u64, count: u64) -> AppendEntriesRequest<TypeConfig> {
        let entry = |index| {
            EntryOf::<TypeConfig>::new(to_raft_id(LogId::new(1, index)), EntryPayload::Blank)
        };
        AppendEntriesRequest {
            vote: VoteOf::<TypeConfig>::new_committed(term, 1),
            prev_log_id: Some(to_raft_id(LogId::new(1, prev))),
            entries: (prev + 1..=prev + count).map(entry).collect(),
            leader_commit: None,
        }
    }

    #[test]
    fn follower_may_lack_only_entries_it_never_acknowledged() {
        let acknowledged = Acknowledged::default();
        let conflict = |term, prev| {
            acknowledged.validate(2, &request(term, prev, 0), &AppendResponse::Conflict)
        };
        conflict(3, 9).unwrap();
        acknowledged.validate(2, &request(3, 4, 3), &AppendResponse::Success).unwrap();
        conflict(3, 8).unwrap();
        let lost = conflict(3, 7).unwrap_err();
        assert!(lost.contains("node 2 has lost log entry 7"), "{lost}");
        conflict(3, 2).unwrap_err();
        // Each follower counts for itself.
        acknowledged.validate(3, &request(3, 7, 0), &AppendResponse::Conflict).unwrap();
        // Another leader may have cut uncommitted entries in between.
        conflict(5, 7).unwrap();
        let part = AppendResponse::PartialSuccess(Some(to_raft_id(LogId::new(1, 5))));
        acknowledged.validate(2, &request(5, 4, 9), &part).unwrap();
        conflict(5, 6).unwrap();
        conflict(5, 5).unwrap_err();
    }

    #[test]
    fn floor_is_what_was_both_acknowledged_and_committed_and_a_resync_may_be_below_it() {
        let (acknowledged, id) = (Acknowledged::default(), |index| LogId::new(1, index));
        let succeed = |term, prev, committed| {
            let request = AppendEntriesRequest {
                leader_commit: Some(to_raft_id(id(committed))),
                ..request(term, prev, 2)
            };
            acknowledged.validate(2, &request, &AppendResponse::Success).unwrap();
            acknowledged.floor(2)
        };
        assert_eq!([succeed(3, 4, 5), succeed(3, 6, 20)], [Some(id(5)), Some(id(8))]);
        assert_eq!((succeed(4, 0, 20), acknowledged.floor_to_check(2, false)), (Some(id(8)), None));
        assert_eq!(acknowledged.floor_to_check(2, true), Some(id(8)));
        acknowledged.note_rollback(2, id(8));
        assert_eq!(acknowledged.floor_to_check(2, false), Some(id(8)));
        acknowledged.forget(2);
        assert_eq!(acknowledged.floor_to_check(2, true), None);
    }
}
