//! How far erasures are carried out: here, on the other members, and in the archive.

use std::time::Duration;

use parking_lot::Mutex;
use scribe_proof::index::LeafIndex;

use super::Erasing;
use super::{ErasureStats, Finished};
use crate::archive::settings::Settings;
use crate::cluster::messages::StatusAnswer;
use crate::consensus::NodeId;
use crate::ledger::erasures::State;
use crate::ledger::erasures::compact::CompactErasures as _;

/// The names of the duties whose problems a member reports.
pub(super) const IN_FILES: &str = "erase in files";
pub(super) const IN_ARCHIVE: &str = "erase in archive";

pub(super) const LEADER_LACKS_ARCHIVE: &str =
    "the leader lacks the setting `archive`, which another member has: give each member the same";

pub(super) fn has_archive(member: &StatusAnswer) -> bool {
    member.archive_place.is_some_and(|place| place != Settings::NONE.place)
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

impl Erasing {
    /// Asks each member how far it is with the erasure at `index`.
    pub async fn erasure_progress(&self, index: LeafIndex) -> ErasureProgress {
        let is_done = self.base.with_erasures(|all| all.done().contains(index)).unwrap_or(false);
        let holder = |node_id, in_force: bool, reached: u64, problem: Option<String>| {
            let done = is_done || reached > index.get();
            Holder { node_id, in_force: in_force || done, done, problem: problem.filter(|_| !done) }
        };
        let members = self.members.cluster_status().await;
        let leader = self.base.consensus.health_check().current_leader;
        let mut archive = holder(0, true, 0, Some("no leader answers".to_owned()));
        let any_has_archive = self.archiving.has_archive()
            || members.iter().any(|member| member.status.as_ref().is_ok_and(has_archive));
        let mut nodes = Vec::new();
        for member in members {
            let id = member.member.node_id;
            nodes.push(match member.status {
                Ok(said) => {
                    if leader == Some(id) {
                        archive = match has_archive(&said) {
                            true => {
                                holder(id, true, said.archive_erased, said.archive_erase_problem)
                            }
                            false => holder(id, true, 0, Some(LEADER_LACKS_ARCHIVE.to_owned())),
                        };
                    }
                    holder(id, said.tree_size > index.get(), said.erased, said.erase_problem)
                }
                Err(error) => holder(
                    id,
                    false,
                    0,
                    Some(format!("it is not responding ({error}): start or remove it")),
                ),
            });
        }
        let archive = any_has_archive.then_some(archive);
        let is_held_up = nodes.iter().chain(&archive).any(|holder| holder.problem.is_some());
        let reason = match self.roll_wait().ok().flatten() {
            _ if is_done || is_held_up => None,
            Some(wait)
                if !wait.is_zero() && !self.base.store.open_segment_start().contains(index) =>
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
        let interval = Duration::from_millis(self.base.options.erase_interval_ms);
        interval.checked_sub(pass.lock().ended?.elapsed()).filter(|rest| !rest.is_zero())
    }

    /// How much this node still has to rewrite.
    fn pass_reason(&self) -> String {
        let (erasing, own) = (&self.state, self.base.consensus.health_check().node_id);
        if let Some(rest) =
            self.rest_after(&erasing.in_files).max(self.rest_after(&erasing.in_archive))
        {
            let minutes = rest.as_secs() / 60 + 1;
            return format!("`erase_interval` holds the rewrite back for up to {minutes} min more");
        }
        let (on_disk, in_archive) = (erasing.in_files.lock().left, erasing.in_archive.lock().left);
        let mut reason = "rewriting data files without the erased values (the server setting `erase_rate` limits the speed)".to_owned();
        reason.extend((on_disk > 1).then(|| format!("; node {own} has {on_disk} left")));
        reason.extend((in_archive > 1).then(|| format!("; the archive has {in_archive} left")));
        reason
    }

    /// How long the oldest erasure that is not done has waited; zero if there is none.
    pub(crate) fn erasure_pending(&self) -> Duration {
        let since =
            self.base.with_erasures(|all| Some(all.oldest_pending()?.timestamp_ms)).ok().flatten();
        Duration::from_millis(
            since.map_or(0, |since| self.base.later_time_ms().saturating_sub(since).max(1)),
        )
    }

    /// For how long the oldest request that waits could have been confirmed.
    pub(crate) fn request_waiting(&self) -> Duration {
        let ready_ms = self.base.with_erasures(|all| {
            let mut requests =
                all.orders_from(LeafIndex::FIRST).iter().filter(|it| it.erasure.requested);
            let oldest =
                requests.find(|it| all.state(it.index) == Some((State::Requested, None)))?;
            Some(oldest.timestamp_ms.saturating_add(all.guard().unwrap_or_default().0))
        });
        let ready_ms = ready_ms.ok().flatten().unwrap_or(u64::MAX);
        Duration::from_millis(self.base.later_time_ms().saturating_sub(ready_ms))
    }

    /// Why retention has stopped, if this node leads and it has.
    pub fn retention_problem(&self) -> Option<String> {
        self.state.retention_problem.lock().clone()
    }

    /// The same by the leader's word, at any member. A read replica runs no retention, and says nothing.
    pub async fn leaders_retention_problem(&self) -> Option<String> {
        let health = self.base.consensus.health_check();
        let has_rules =
            self.base.with_erasures(|all| all.retentions().next().is_some()).unwrap_or(false);
        if health.is_leader || !has_rules || self.base.is_read_replica() {
            return self.retention_problem();
        }
        let Some(leader) = health.current_leader else {
            return Some("there is no leader".to_owned());
        };
        match self.members.ask_status(leader).await {
            Ok(said) => said.retention_problem.filter(|problem| !problem.is_empty()),
            Err(error) => {
                Some(format!("it may have: node {leader} leads, and is not responding ({error})"))
            }
        }
    }

    /// Counters of erasures.
    pub(crate) fn erasure_stats(&self) -> &ErasureStats {
        &self.state.stats
    }

    /// Adds what this node tells other members about erasures.
    pub(crate) fn with_erasure_status(&self, status: StatusAnswer) -> StatusAnswer {
        let (files, index) = self.base.store.carried_out();
        StatusAnswer {
            erased: files.min(index).get(),
            erase_problem: self.base.tasks.problem(IN_FILES),
            archive_erased: self.erased_in_archive().map_or(0, |(size, _)| size.get()),
            archive_erase_problem: self.base.tasks.problem(IN_ARCHIVE),
            retention_problem: Some(self.retention_problem().unwrap_or_default()),
            ..status
        }
    }
}
