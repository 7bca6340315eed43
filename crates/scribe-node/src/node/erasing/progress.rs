//! How far erasures are carried out: here, on the other members, and in the archive.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::Mutex;
use scribe_proof::erasure::InArchive;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_store::internal::ErasedNote;
use tokio::time::Instant;

use crate::cluster::messages::StatusAnswer;
use crate::consensus::NodeId;
use crate::node::Node;

/// The names of the duties whose problems a member reports.
pub(super) const IN_FILES: &str = "erase in files";
pub(super) const IN_ARCHIVE: &str = "erase in archive";

/// What the duties of erasure tell the rest of the node.
#[derive(Debug, Default)]
pub(in crate::node) struct Erasing {
    pub(super) stats: ErasureStats,
    /// Only while this node leads.
    pub(super) archive: Mutex<Option<ArchiveState>>,
    pub(super) in_files: Mutex<Finished>,
    pub(super) in_archive: Mutex<Finished>,
    pub(super) retention_problem: Mutex<Option<String>>,
    /// Held for a whole pass over the files, and while a segment is packed: a copy from before an erasure must not
    /// replace the erased file.
    pub(super) copying: Arc<tokio::sync::Mutex<()>>,
    /// Held while a rule of retention runs on this node.
    pub(super) retaining: tokio::sync::Mutex<()>,
}

/// What the leader of a term knows about erasures in the archive.
#[derive(Debug, Clone, Copy)]
pub(in crate::node) struct ArchiveState {
    pub(super) term: u64,
    pub(super) note: ErasedNote,
    /// What the archive has. It is older if the leader may not overwrite it.
    pub(super) stored: ErasedNote,
    pub(super) read_at: Instant,
}

/// The segments that a pass has finished, so that its next attempt does not read them again.
#[derive(Debug, Default)]
pub(in crate::node) struct Finished {
    /// The tree sizes between which its erasures are.
    pub(super) erasures: (TreeSize, TreeSize),
    pub(super) segments: BTreeMap<u32, InArchive>,
    /// How many segments the running attempt still has to read.
    pub(super) left: usize,
    /// When the pass ended, if `erase_interval` counts from then.
    pub(super) ended: Option<Instant>,
}

/// Counters since the start.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ErasureStats {
    /// Bytes of the segment files that this node has replaced.
    pub rewritten_bytes: AtomicU64,
    /// Bytes of the archive's objects that it has replaced.
    pub archive_rewritten_bytes: AtomicU64,
}

/// Who still has the bytes of an erasure.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ErasureProgress {
    /// Each member, learners too.
    pub nodes: Vec<Holder>,
    /// The archive, if the ledger has one. Its id is the leader's, or 0 without a leader.
    pub archive: Option<Holder>,
    /// What the erasure waits for, unless it is done or a holder has a problem. It names no file.
    pub reason: Option<String>,
}

/// One holder of the bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// The node.
    pub node_id: NodeId,
    /// Whether it has applied the erasure, and serves the values no more.
    pub in_force: bool,
    /// Whether the bytes are gone.
    pub done: bool,
    /// Why not, if something is in the way.
    pub problem: Option<String>,
}

impl Node {
    /// Asks each member how far it is with the erasure at `index`.
    pub async fn erasure_progress(&self, index: LeafIndex) -> ErasureProgress {
        let is_done = self.with_erasures(|all| all.done().contains(index)).unwrap_or(false);
        let holder = |node_id, in_force: bool, reached: u64, problem: Option<String>| {
            let done = is_done || reached > index.get();
            Holder { node_id, in_force: in_force || done, done, problem: problem.filter(|_| !done) }
        };
        let members = self.cluster_status().await;
        let leader = self.health().current_leader;
        let mut archive = holder(0, true, 0, Some("no leader answers".to_owned()));
        let mut nodes = Vec::new();
        for member in members {
            let id = member.member.node_id;
            nodes.push(match member.status {
                Ok(said) => {
                    if leader == Some(id) {
                        archive = holder(id, true, said.archive_erased, said.archive_erase_problem);
                    }
                    holder(id, said.tree_size > index.get(), said.erased, said.erase_problem)
                }
                Err(error) => holder(
                    id,
                    false,
                    0,
                    Some(format!("it does not answer ({error}): start or remove it")),
                ),
            });
        }
        let archive = self.has_archive().then_some(archive);
        let is_held_up = nodes.iter().chain(&archive).any(|holder| holder.problem.is_some());
        let reason = match self.roll_wait().ok().flatten() {
            _ if is_done || is_held_up => None,
            Some(wait)
                if !wait.is_zero() && !self.inner.store.open_segment_start().contains(index) =>
            {
                Some(super::rolls::roll_reason(wait))
            }
            _ if nodes.iter().chain(&archive).all(|holder| holder.done) => None,
            _ => Some(self.pass_reason()),
        };
        ErasureProgress { nodes, archive, reason }
    }

    /// How long `erase_interval` still holds the next pass back.
    pub(super) fn rest_after(&self, pass: &Mutex<Finished>) -> Option<Duration> {
        let interval = Duration::from_millis(self.inner.options.erase_interval_ms);
        interval.checked_sub(pass.lock().ended?.elapsed()).filter(|rest| !rest.is_zero())
    }

    /// How much this node still has to rewrite.
    fn pass_reason(&self) -> String {
        let (erasing, own) = (&self.inner.erasing, self.health().node_id);
        if let Some(rest) =
            self.rest_after(&erasing.in_files).max(self.rest_after(&erasing.in_archive))
        {
            let minutes = rest.as_secs() / 60 + 1;
            return format!("`erase_interval` holds the rewrite back for up to {minutes} min more");
        }
        let (on_disk, in_archive) = (erasing.in_files.lock().left, erasing.in_archive.lock().left);
        let mut reason = "the segments are being rewritten, at the pace of `erase_rate`".to_owned();
        reason.extend((on_disk > 1).then(|| format!("; node {own} has {on_disk} left")));
        reason.extend((in_archive > 1).then(|| format!("; the archive has {in_archive} left")));
        reason
    }

    /// How long the oldest erasure that is not done has waited; zero if there is none.
    pub fn erasure_pending(&self) -> Duration {
        let since =
            self.with_erasures(|all| Some(all.oldest_pending()?.timestamp_ms)).ok().flatten();
        Duration::from_millis(
            since.map_or(0, |since| self.later_time_ms().saturating_sub(since).max(1)),
        )
    }

    /// Why retention has stopped, if this node leads and it has.
    pub fn retention_problem(&self) -> Option<String> {
        self.inner.erasing.retention_problem.lock().clone()
    }

    /// The same by the leader's word, at any member. A read replica runs no retention, and says nothing.
    pub(crate) async fn leaders_retention_problem(&self) -> Option<String> {
        let health = self.health();
        let has_rules =
            self.with_erasures(|all| all.retentions().next().is_some()).unwrap_or(false);
        if health.is_leader || !has_rules || self.follows_archive() {
            return self.retention_problem();
        }
        let Some(leader) = health.current_leader else {
            return Some("there is no leader".to_owned());
        };
        match self.ask_status(leader).await {
            Ok(said) => said.retention_problem.filter(|problem| !problem.is_empty()),
            Err(error) => {
                Some(format!("it may have: node {leader} leads, and does not answer ({error})"))
            }
        }
    }

    /// Counters of erasures.
    pub fn erasure_stats(&self) -> &ErasureStats {
        &self.inner.erasing.stats
    }

    /// Whether the settings or the ledger name an archive. This node may not keep it now.
    pub(in crate::node) fn has_archive(&self) -> bool {
        self.inner.options.archive.is_some() || self.inner.store.applied().archive.is_some()
    }

    /// Adds what this node tells other members about erasures.
    pub(in crate::node) fn with_erasure_status(&self, status: StatusAnswer) -> StatusAnswer {
        let (files, index) = self.inner.store.carried_out();
        StatusAnswer {
            erased: files.min(index).get(),
            erase_problem: self.inner.tasks.problem(IN_FILES),
            archive_erased: self.erased_in_archive().map_or(0, |(size, _)| size.get()),
            archive_erase_problem: self.inner.tasks.problem(IN_ARCHIVE),
            retention_problem: Some(self.retention_problem().unwrap_or_default()),
            ..status
        }
    }
}
