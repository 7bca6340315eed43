//! The archive's place and `archive_first` are recorded in the ledger. Members with another place do not lead.
//!
//! The leader records by itself what weakens no promise: a first archive, `archive_first`, and without it a place that
//! every voter has moved to. Any other change takes the operator's `scribe archive record`. So does raising the format
//! level of an older ledger.

use std::sync::Arc;
use std::time::Duration;

use super::Archiving;
use crate::archive::settings::Settings;
use crate::cluster::admin::Admin;
use crate::cluster::messages::AdminAnswer;
use crate::consensus::{Leadership, Proposal, ProposalResult};
use crate::node::base::duty::{Duty, Step, Wake};
use crate::node::options::StartError;
use crate::node::{AdminError, ArchiveRecord, Feature, MemberStatus};

const INTERVAL: Duration = Duration::from_secs(1);
const SAME_HINT: &str = "give each member the same `archive` and `archive_first`, and restart it";

#[derive(Default)]
pub(crate) struct KeepArchiveRecord {
    /// The difference that was logged last.
    said: Option<String>,
    /// Whether the node has caught up since its start.
    was_ready: bool,
}

impl Duty<Archiving> for KeepArchiveRecord {
    const NAME: &'static str = "archive facts";

    fn first(&self, _: &Archiving) -> Wake {
        Wake::after(INTERVAL)
    }

    async fn step(&mut self, archiving: &Archiving) -> Step {
        archiving.keep_archive_record().await;
        // A node that catches up passes earlier records.
        let is_ready = archiving.members.is_ready();
        // A member may learn of the record only from its leader. A later one must not stop it: others may be restarting.
        if is_ready
            && !std::mem::replace(&mut self.was_ready, true)
            && let Err(error) = archiving.expect_archive_setting()
        {
            let hint = error.hint().unwrap_or_default();
            archiving.base.tasks.stop_node(format!("{error}; hint: {hint}"));
        }
        let differs = archiving.differs_from_record().filter(|_| is_ready);
        if let Some(problem) = differs.as_ref().filter(|_| differs != self.said) {
            tracing::error!("{problem}");
        }
        self.said = differs;
        Ok(Wake::after(INTERVAL))
    }
}

/// The `archive_first` to record with the leader's own place, if the voters' settings are to be recorded without an operator.
/// A voter that does not say has `None`.
fn due(
    recorded: Option<Settings>,
    own: Settings,
    voters: &[Option<Settings>],
    was_restored: bool,
) -> Option<bool> {
    if own == Settings::NONE {
        return None;
    }
    let Some(recorded) = recorded else {
        let alike = voters.iter().filter(|voter| **voter == Some(own)).count();
        return (alike > voters.len() / 2).then_some(own.first);
    };
    let all =
        |holds: &dyn Fn(Settings) -> bool| voters.iter().all(|voter| voter.is_some_and(holds));
    let first = recorded.first || all(&|voter| voter.first);
    let is_new = Settings { first, ..own } != recorded;
    // The old place would look complete, and a restore from there would sign a second history.
    let may_move = !recorded.first || own.place == recorded.place || was_restored;
    (is_new && may_move && all(&|voter| voter.place == own.place)).then_some(first)
}

/// `None` if the member does not answer.
fn settings_of(member: &MemberStatus) -> Option<Settings> {
    let said = member.status.as_ref().ok()?;
    Some(Settings { place: said.archive_place(), first: said.archive_first })
}

/// The settings of all voters that answer. Fails if they differ.
fn common_settings(members: &[MemberStatus]) -> Result<Settings, AdminError> {
    let voters = members.iter().filter(|member| member.member.voter);
    let mut said = voters.filter_map(|voter| Some((voter.member.node_id, settings_of(voter)?)));
    let (one, settings) = said.next().unwrap_or((0, Settings::NONE));
    match said.find(|(_, other)| *other != settings) {
        None => Ok(settings),
        Some((other, _)) => Err(AdminError::Refused {
            rule: format!("the nodes {one} and {other} have different archive settings"),
            hint: Some(SAME_HINT.to_owned()),
        }),
    }
}

impl Archiving {
    /// What the ledger has recorded about its archive, as of the last frame that this node has applied.
    pub fn archive_record(&self) -> Option<Arc<ArchiveRecord>> {
        self.base.store.applied().archive
    }

    /// Records the voters' `archive` and `archive_first` as recorded in the ledger; `None` if they have no archive.
    /// Raises the format level to 3.
    ///
    /// # Errors
    /// The voters' settings differ, a member does not know the level, or there is no leader.
    pub async fn record_archive(&self) -> Result<Option<Arc<ArchiveRecord>>, AdminError> {
        self.base.barrier().await.map_err(AdminError::unavailable)?;
        // Before the level rises: it never falls.
        let settings = common_settings(&self.members.cluster_status().await)?;
        if settings == Settings::NONE && self.archive_record().is_none() {
            return Ok(None);
        }
        self.members.require_level(Feature::ARCHIVE_RECORD).await?;
        self.members.ask_leader(Admin::RecordArchive).await?;
        self.base.barrier().await.map_err(AdminError::unavailable)?;
        Ok(self.archive_record())
    }

    /// As leader, carries out an operator's [`Self::record_archive`].
    pub(crate) async fn record_archive_here(&self) -> AdminAnswer {
        match common_settings(&self.members.cluster_status().await) {
            Ok(settings) => self.propose_record(settings.first).await,
            Err(error) => AdminAnswer {
                hint: error.hint().map(str::to_owned),
                ..AdminAnswer::refused(error.to_string())
            },
        }
    }

    /// Records this node's own place.
    async fn propose_record(&self, first: bool) -> AdminAnswer {
        let Leadership::Leading { term } = *self.base.leadership.borrow() else {
            return AdminAnswer::unavailable("this node does not lead".to_owned());
        };
        if self.base.format_level() < Feature::ARCHIVE_RECORD.level {
            return AdminAnswer::unavailable("the format level has not risen yet".to_owned());
        }
        let url = self.state.archive.as_ref().map(|archive| archive.options.bucket.url());
        let record = url.map(|url| ArchiveRecord::new(url, first));
        if record.as_ref() == self.archive_record().as_deref() {
            return AdminAnswer::default();
        }
        let mut pending = self.base.consensus.propose(Proposal::Archive(record), term).await;
        match pending.result().await {
            ProposalResult::Applied(_) => {
                tracing::info!(archive = url, first, "the ledger has recorded its archive");
                AdminAnswer::default()
            }
            _ => AdminAnswer::unavailable("leadership moved meanwhile".to_owned()),
        }
    }

    /// As leader: records what is due.
    pub(crate) async fn keep_archive_record(&self) {
        let leads = matches!(*self.base.leadership.borrow(), Leadership::Leading { .. });
        if !leads || self.base.options.importing || self.base.publisher.may_sign().is_err() {
            return;
        }
        let own = self.archive_settings();
        let recorded = self.archive_record().as_deref().map(Settings::recorded);
        let may_record = self.base.format_level().is_recorded();
        let is_settled = match recorded {
            Some(recorded) => own.place == recorded.place && (recorded.first || !own.first),
            None => own == Settings::NONE || !may_record,
        };
        if is_settled {
            return;
        }
        let members = self.members.cluster_status().await;
        let voters = || members.iter().filter(|member| member.member.voter);
        if let Some(first) = due(
            recorded,
            own,
            &voters().map(settings_of).collect::<Vec<_>>(),
            self.state.was_restored,
        ) {
            // After a failure, the next round is the next attempt.
            self.propose_record(first).await;
        }
    }

    /// Refuses to run a ledger that has recorded an archive without one: it would look healthy, and archive nothing.
    pub(crate) fn expect_archive_setting(&self) -> Result<(), StartError> {
        let options = &self.base.options;
        let is_missing = options.bucket().is_none() && !options.ends_archive && !options.importing;
        let Some(record) = self.archive_record().filter(|_| is_missing) else { return Ok(()) };
        Err(StartError::Identity {
            rule: format!("the ledger's archive is {}, but the setting `archive` is missing", record.url),
            hint: "set `archive` to that URL. To stop using the archive, set `archive` to `none` on every node, and then run \
                   `scribe archive record`"
                .to_owned(),
        })
    }

    /// Why this member does not keep the archive that the ledger has recorded, if so.
    pub(crate) fn differs_from_record(&self) -> Option<String> {
        let record = self.archive_record().filter(|_| !self.base.is_read_replica())?;
        let own = self.base.options.bucket().map(|bucket| bucket.url());
        (own != Some(&record.url)).then(|| {
            let signs = if record.first { ", and signs nothing new" } else { "" };
            format!(
                "the ledger's archive is {record}, this node's `archive` is {}: as leader it archives nothing{signs}. \
                 Correct the setting, or make it the ledger's with `scribe archive record`",
                own.unwrap_or("not set")
            )
        })
    }

    /// Warnings about members whose archive settings are not the recorded ones, or else not the leader's.
    pub fn archive_warnings(&self, members: &[MemberStatus]) -> Vec<String> {
        let record = self.archive_record().filter(|_| !self.base.is_read_replica());
        let leader = self.base.consensus.health_check().current_leader;
        let leaders = members.iter().find(|member| Some(member.member.node_id) == leader);
        let warning = |member: &MemberStatus| {
            let (id, own) = (member.member.node_id, settings_of(member)?);
            match &record {
                Some(record) => (own.place != Settings::recorded(record).place).then(|| {
                    format!(
                        "the `archive` of node {id} is not the ledger's, {}: correct it, or see `scribe archive record`",
                        record.url
                    )
                }),
                None => (own != settings_of(leaders?)?).then(|| {
                    format!("node {id} has other archive settings than the leader: {SAME_HINT}")
                }),
            }
        };
        members.iter().filter_map(warning).chain(self.archive_key_warnings(members)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_records_by_itself_only_what_weakens_no_promise() {
        let at = |place, first| Some(Settings { place, first });
        let due = |recorded, voters: [Option<Settings>; 3]| {
            due(recorded, voters[0].unwrap(), &voters, false)
        };
        let none = Some(Settings::NONE);
        assert_eq!(due(None, [at(1, true), at(1, true), none]), Some(true));
        assert_eq!(due(None, [at(1, true), at(1, false), None]), None);
        // A move needs every voter, and with `archive_first` an operator or a restore.
        assert_eq!(due(at(1, false), [at(2, false); 3]), Some(false));
        assert_eq!(due(at(1, false), [at(2, false), at(2, false), None]), None);
        assert_eq!(due(at(1, true), [at(2, true); 3]), None);
        let other = Settings { place: 2, first: false };
        assert_eq!(super::due(at(1, true), other, &[Some(other)], true), Some(true));
        assert_eq!(due(at(1, false), [at(1, true); 3]), Some(true));
        assert_eq!(due(at(1, false), [at(1, true), at(1, true), at(1, false)]), None);
        assert_eq!(due(at(1, true), [at(1, false); 3]), None);
        assert_eq!(due(at(1, false), [none; 3]), None);
    }
}
