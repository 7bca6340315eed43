//! Whether a node is ready, and the status that it reports to other nodes.

use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::health::{Ability, Assessment, HealthInputs, assess};
use super::{FormatLevel, Node};
use crate::cluster::messages::StatusAnswer;
use crate::consensus::HealthStatus;

/// This node's status, for `scribe cluster status` on any node.
pub(crate) async fn status(node: &Node) -> StatusAnswer {
    let health = node.health();
    let size = node.base().applied_size();
    let root = {
        let node = node.clone();
        crate::world::blocking::run(move || node.base().root_at(size).ok()).await.ok().flatten()
    };
    let (catch_up_done, catch_up_total) = node.base().consensus.catch_up().bytes();
    let (mending_done, mending_total) = node.inner.repaired.progress();
    let assessment = node.assessment();
    node.inner.erasing.with_erasure_status(StatusAnswer {
        state: health.state.to_owned(),
        term: health.current_term,
        // Not from the Raft core's metrics, which may lack an entry that is acknowledged already.
        last_log_index: node.base().store.log().last().map(|id| id.index.0),
        last_applied: health.last_applied.map(|index| index.0),
        tree_size: size.get(),
        root: root.map_or_else(Bytes::new, |root| Bytes::copy_from_slice(root.as_bytes())),
        not_ready: assessment.not_ready().map(str::to_owned),
        cannot_commit: assessment.cannot(Ability::Commit).map(str::to_owned),
        cannot_sign: assessment.cannot(Ability::Sign).map(str::to_owned),
        can_serve: Some(assessment.cannot(Ability::Serve).is_none()),
        can_archive: node
            .inner
            .archiving
            .archive_status()
            .map(|_| assessment.cannot(Ability::Archive).is_none()),
        reaches_archive: node.inner.archiving.reaches_store(),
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
        level_max: FormatLevel::KNOWN.get(),
        archive_place: Some(node.inner.archiving.archive_settings().place),
        archive_first: node.inner.archiving.archive_settings().first,
        archive_keys: node.inner.archiving.archive_key_ids().into_iter().map(|id| id.0).collect(),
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
}

#[doc(hidden)]
impl Node {
    /// Checks that the node should get traffic. The error says why not.
    pub fn ready(&self) -> Result<(), String> {
        self.assessment().not_ready().map_or(Ok(()), |reason| Err(reason.to_owned()))
    }

    pub(super) fn assessment(&self) -> Assessment {
        let mut inputs = self.health_inputs();
        // This may read a system entry, so the disk must work.
        if inputs.leads && inputs.failure.is_none() && !inputs.is_disk_stalled {
            inputs.lacks_signing_keys = self.base().publisher.can_sign().err().map(str::to_owned);
        }
        assess(&inputs)
    }

    /// Reads no file, because the disk may hang, and asks no other node.
    pub(super) fn health_inputs(&self) -> HealthInputs {
        let (inner, base) = (&self.inner, self.base());
        let reading = HealthInputs {
            is_leaving: inner.leaving.load(Ordering::Relaxed),
            failure: base.tasks.fatal(),
            ..self.inputs_of_connection()
        };
        let unless_caught_up =
            |reason: &str| (!base.lease.has_caught_up()).then(|| reason.to_owned());
        if self.base().is_read_replica() {
            let catches_up = unless_caught_up("the archive's entries are not applied yet");
            return HealthInputs { catches_up, leads: false, ..reading };
        }
        let (health, archiving) = (self.health(), &inner.archiving);
        let [last, applied] =
            [health.last_log_index, health.last_applied].map(|at| at.map_or(0, |index| index.0));
        HealthInputs {
            failure: reading.failure.clone().or(health.fatal).or(base.store.log().poisoned()),
            keys_withheld: base.keys.withheld().map(str::to_owned),
            halted: base.consensus.may_read_latest().err().map(|reason| reason.to_string()),
            unsure_of_time: base.time.unsure().map(|reason| reason.to_string()),
            is_disk_stalled: self.disk_stalled(),
            is_disk_full: self.disk_full(),
            resyncs: base.consensus.restoring().map(str::to_owned),
            lacks_key_index: base.store.index_is_incomplete(),
            lacks_leader: health.current_leader.is_none(),
            unapplied_entries: last.saturating_sub(applied),
            unapplied_entries_max: base.options.ready_lag_max,
            catches_up: unless_caught_up("it has not caught up with the leader"),
            behind_for: base.consensus.lag().1,
            is_outvoted: base.publisher.is_outvoted(),
            failures_to_forward: (health.current_leader)
                .map_or(0, |leader| inner.writing.failures_to_forward(leader)),
            failures_to_sign: base.publisher.failures_to_sign(),
            failures_to_show: base.publisher.failures_to_show(),
            rounds_without_majority: base.publisher.rounds_without_majority(),
            slow_records: base.publisher.slow_records(),
            failures_to_sort: base.sorting().failures(),
            failures_to_upload: archiving.failures_to_upload().max(archiving.failures_to_reach()),
            has_other_archive: archiving.has_other_archive(),
            lacks_archive_key: archiving
                .is_archive_key_missing(&self.inner.archiving.archive_key_ids()),
            archive_problem: archiving.archive_status().and_then(|status| status.problem),
            ..reading
        }
    }

    /// The inputs that each watch asks for, each second.
    fn inputs_of_connection(&self) -> HealthInputs {
        let health = self.health();
        HealthInputs {
            leads: health.current_leader == Some(health.node_id),
            removed: self.base().consensus.may_serve().err().map(|reason| reason.to_string()),
            cut_off: self.base().connected().err(),
            stalled_for: *self.inner.stalled_for.lock(),
            ..HealthInputs::default()
        }
    }

    /// Why this node is not ready, or why a learner does not vote yet.
    pub fn waits_for(&self) -> Option<String> {
        let no_vote = || self.inner.no_vote_yet.lock().clone();
        self.ready().err().or_else(no_vote)
    }

    /// Checks that this node gets new entries.
    ///
    /// # Errors
    /// The node was removed from the cluster, is cut off from it, or gets only heartbeats. A read replica cannot read the archive.
    pub fn connected(&self) -> Result<(), String> {
        self.inputs_of_connection().misses_entries().map_or(Ok(()), Err)
    }

    /// Whether the key index is damaged or lacks segments, and is being repaired.
    pub fn index_is_damaged(&self) -> bool {
        *self.base().store.index_trouble().borrow()
    }

    /// Whether writes are refused because the disk is nearly full.
    pub fn disk_full(&self) -> bool {
        self.inner.disk_space.is_full()
    }

    pub(super) fn disk_stalled(&self) -> bool {
        self.inner.is_disk_stalled.load(Ordering::Relaxed)
    }

    /// This machine's clock minus the ledger's time in milliseconds, at the last comparison.
    pub fn clock_ahead_ms(&self) -> i64 {
        self.inner.clock.clock_ahead_ms()
    }

    /// Milliseconds from the ledger's time to a later time of the newest entry. Not 0 if a clock was wrong once.
    pub(crate) fn entries_ahead_ms(&self) -> u64 {
        let newest_ms = self.base().store.applied().last_timestamp_ms;
        newest_ms.saturating_sub(self.ledger_time_ms())
    }

    /// The ledger's time. Before a majority has answered: this machine's time.
    pub fn ledger_time_ms(&self) -> u64 {
        self.base().ledger_time_ms()
    }
}
