//! Whether a node is ready, and the status that it reports to other nodes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use scribe_proof::leaf::SystemKind;

use super::members::caught_up;
use super::{FormatLevel, Node};
use crate::cluster::messages::StatusAnswer;
use crate::consensus::HealthStatus;

/// This node's status, for `scribe cluster status` on any node.
pub(crate) async fn status(node: &Node) -> StatusAnswer {
    let health = node.health();
    let size = node.applied_size();
    let root = {
        let node = node.clone();
        crate::world::blocking::run(move || node.root_at(size).ok()).await.ok().flatten()
    };
    let (catch_up_done, catch_up_total) = node.base().consensus.catch_up().bytes();
    let (mending_done, mending_total) = node.inner.repaired.progress();
    node.inner.erasing.with_erasure_status(StatusAnswer {
        state: health.state.to_owned(),
        term: health.current_term,
        last_log_index: health.last_log_index.map(|index| index.0),
        last_applied: health.last_applied.map(|index| index.0),
        tree_size: size.get(),
        root: root.map_or_else(Bytes::new, |root| Bytes::copy_from_slice(root.as_bytes())),
        not_ready: node.ready().err(),
        leaving: node.inner.leaving.load(Ordering::Relaxed)
            || node.disk_stalled()
            || node.base().consensus.restoring().is_some(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        catch_up_done,
        catch_up_total,
        mending_done,
        mending_total,
        disk_full: node.disk_full(),
        faults: Some(node.reported_faults()),
        applied_bytes: health
            .last_applied
            .map_or(Some(0), |index| node.base().store.log().length_through(index)),
        wants_vote: node.inner.members.wants_vote(),
        system_kind_max: SystemKind::Access as u32,
        level_max: FormatLevel::KNOWN.get(),
        archive_place: Some(node.inner.archiving.archive_settings().place),
        archive_first: node.inner.archiving.archive_settings().first,
        archive_keys: node.archive_key_ids().into_iter().map(|id| id.0).collect(),
        // Last, because the answer is sent right after.
        clock_ms: Some(node.base().options.world.now_ms()),
        ..StatusAnswer::default()
    })
}

impl Node {
    /// The state of the node, as it sees itself.
    pub fn health(&self) -> HealthStatus {
        self.base().consensus.health_check()
    }

    /// Checks that the node should get traffic. The error says why not.
    pub fn ready(&self) -> Result<(), String> {
        if self.inner.leaving.load(Ordering::Relaxed) {
            return Err("the node is stopping".to_owned());
        }
        if let Some(reason) = self.base().tasks.panic() {
            return Err(reason);
        }
        if self.follows_archive() {
            self.connected()?;
            return match self.base().lease.has_caught_up() {
                true => Ok(()),
                false => Err("the archive's entries are not applied yet".to_owned()),
            };
        }
        if let Some(reason) = self.base().keys.withheld() {
            return Err(reason.to_owned());
        }
        if let Some(reason) = self.base().time.unsure() {
            return Err(reason.to_string());
        }
        let health = self.health();
        if let Some(fatal) = health.fatal {
            return Err(fatal);
        }
        if let Some(reason) = self.base().store.log().poisoned() {
            return Err(reason);
        }
        if self.disk_stalled() {
            return Err("the disk finishes no write".to_owned());
        }
        if let Some(removed) = self.base().consensus.removed() {
            return Err(removed);
        }
        if let Some(reason) = self.base().consensus.restoring() {
            return Err(reason.to_owned());
        }
        if self.base().store.index_is_incomplete() {
            return Err("the key index lacks segments and is being completed".to_owned());
        }
        if health.current_leader.is_none() {
            return Err("no leader is known".to_owned());
        }
        self.base().consensus.in_touch()?;
        if health.current_leader == Some(health.node_id) {
            self.base().publisher.can_sign()?;
        }
        let last = health.last_log_index.map_or(0, |index| index.0);
        let applied = health.last_applied.map_or(0, |index| index.0);
        let lag = last.saturating_sub(applied);
        if lag > self.base().options.ready_lag_max {
            return Err(format!(
                "{lag} log entries are not applied yet, at most {} are allowed",
                self.base().options.ready_lag_max
            ));
        }
        // This function cannot wait for a majority, so it goes by what the node has heard.
        let is_behind = !self.base().lease.has_caught_up()
            || self.base().consensus.lag().1 > caught_up::CATCH_UP_TIMEOUT;
        if is_behind && health.current_leader != Some(health.node_id) {
            return Err("it has not caught up with the leader".to_owned());
        }
        Ok(())
    }

    /// Why this node is not ready, or why a learner does not vote yet.
    pub fn waits_for(&self) -> Option<String> {
        let no_vote = || self.inner.no_vote_yet.lock().clone();
        self.ready().err().or_else(no_vote)
    }

    /// Checks that this node gets new entries.
    ///
    /// # Errors
    /// The node was removed from the cluster or is cut off from it. A copy for reading cannot read the archive.
    pub fn connected(&self) -> Result<(), String> {
        self.base().connected()
    }

    /// Whether the key index is damaged or lacks segments, and is being repaired.
    pub fn index_is_damaged(&self) -> bool {
        *self.base().store.index_trouble().borrow()
    }

    /// Whether writes are refused because the disk is nearly full.
    pub fn disk_full(&self) -> bool {
        self.inner.disk_room.is_full()
    }

    pub(super) fn disk_stalled(&self) -> bool {
        self.inner.is_disk_stalled.load(Ordering::Relaxed)
    }

    /// This machine's clock minus the ledger's time in milliseconds, at the last comparison.
    pub fn clock_ahead_ms(&self) -> i64 {
        self.inner.clock.clock_ahead_ms()
    }

    /// Milliseconds from the ledger's time to a later time of the newest entry. Not 0 if a clock was wrong once.
    pub fn entries_ahead_ms(&self) -> u64 {
        let newest_ms = self.base().store.applied().last_timestamp_ms;
        newest_ms.saturating_sub(self.ledger_time_ms())
    }

    /// Why writes are refused until the operator has checked this machine's clock, if so.
    pub fn unsure_of_time(&self) -> Option<Arc<str>> {
        self.base().time.unsure()
    }

    /// The ledger's time. Before a majority has answered: this machine's time.
    pub fn ledger_time_ms(&self) -> u64 {
        self.base().ledger_time_ms()
    }
}
