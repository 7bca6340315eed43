//! Members compare their archive settings, because only the leader keeps the archive. Once the ledger has recorded them,
//! those count ([`super::record`]).
//!
//! Each follower with an archive tells the leader its settings when it asks how far the archive is. A leader whose
//! settings differ hands over. Until then, a voter with `archive_first` cosigns nothing that the archive lacks.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use prost::Message as _;
use scribe_proof::index::TreeSize;

use super::Archiving;
use crate::archive::settings::Settings;
use crate::cluster::messages::{ArchiveMessage, StatusAnswer, kind, parts};
use crate::cluster::peer::{Lane, Wait};
use crate::consensus::{Leadership, NodeId};
use crate::limits;

/// A term, and the settings that each member has told last in it.
pub(super) type Told = Mutex<(u64, BTreeMap<NodeId, Settings>)>;

/// Whether a leader must leave leadership to a voter with an archive and these settings, which `alike` of all `voters`
/// have. A leader without an archive does not wait for a majority: it cannot tell a member that is unreachable from one
/// like itself.
fn must_hand_over(own: Settings, theirs: Settings, alike: usize, voters: usize) -> bool {
    own == Settings::NONE || theirs != own && alike > voters / 2
}

impl Archiving {
    /// This node's own settings.
    pub(crate) fn archive_settings(&self) -> Settings {
        self.archive().map_or(Settings::NONE, |archive| Settings::of(&archive.options))
    }

    fn settings_in_force(&self) -> Settings {
        self.archive_settings().in_force(self.archive_record().as_deref())
    }

    /// As the leader: tells a follower how far the archive is.
    pub(crate) async fn answer_archive(
        &self,
        sender: NodeId,
        request: ArchiveMessage,
    ) -> Result<ArchiveMessage, String> {
        if !matches!(*self.base.leadership.borrow(), Leadership::Leading { .. }) {
            return Err("this node does not keep the archive now".to_owned());
        }
        let theirs = Settings { place: request.place(), first: request.first };
        self.told().insert(sender, theirs);
        let own = self.settings_in_force();
        let mut answer = ArchiveMessage {
            place: Some(own.place),
            first: own.first,
            ..ArchiveMessage::default()
        };
        if let Some(archive) = &self.state.archive {
            // Late: the answer says how far it is.
            let wait = Duration::from_millis(limits::ARCHIVE_WAIT_MS / 2);
            let _ = archive.wait(TreeSize::new(request.size), wait).await;
            (answer.size, answer.taken, answer.gap) =
                (archive.size().get(), archive.is_taken(), archive.has_gap());
            answer.unreached = self.failures_to_reach() > 0;
        }
        Ok(answer)
    }

    /// What members have told this node in the current term.
    fn told(&self) -> MappedMutexGuard<'_, BTreeMap<NodeId, Settings>> {
        let term = self.base.consensus.health_check().current_term;
        MutexGuard::map(self.state.told_settings.lock(), |(told_in, told)| {
            if std::mem::replace(told_in, term) != term {
                told.clear();
            }
            told
        })
    }

    /// While no archive is recorded: the voters whose settings go before this leader's.
    fn voters_with_the_archive(&self) -> Vec<NodeId> {
        let (voters, own) = (self.base.consensus.voters(), self.archive_settings());
        let mut told = self.told();
        told.retain(|id, _| voters.contains(id));
        let goes_before = |theirs: &Settings| {
            let alike = told.values().filter(|other| *other == theirs).count();
            must_hand_over(own, *theirs, alike, voters.len())
        };
        told.iter().filter(|(_, theirs)| goes_before(theirs)).map(|(id, _)| *id).collect()
    }

    /// Whether this node, as leader, would not keep the ledger's archive.
    pub(crate) fn has_other_archive(&self) -> bool {
        match self.archive_record() {
            Some(record) => Settings::recorded(&record).place != self.archive_settings().place,
            None => !self.voters_with_the_archive().is_empty(),
        }
    }

    /// The same for another member, as far as this leader knows.
    pub(crate) fn member_has_other_archive(&self, id: NodeId, said: &StatusAnswer) -> bool {
        if let Some(record) = self.archive_record() {
            return said.archive_place != Some(Settings::recorded(&record).place);
        }
        let theirs = Settings { place: said.archive_place(), first: said.archive_first };
        match self.voters_with_the_archive() {
            none if none.is_empty() => theirs != self.archive_settings(),
            better => !better.contains(&id),
        }
    }

    /// Before a cosignature: with `archive_first`, checks that the archive holds `size` leaves.
    pub(crate) async fn expect_archived_first(
        &self,
        leader: NodeId,
        size: TreeSize,
    ) -> Result<(), String> {
        let (archive, own) = (self.state.archive.as_ref(), self.settings_in_force());
        let Some(archive) = archive.filter(|archive| own.first && archive.size() < size) else {
            return Ok(());
        };
        let request = ArchiveMessage {
            size: size.get(),
            place: Some(own.place),
            first: true,
            ..ArchiveMessage::default()
        };
        let wait = Wait::Deadline(Duration::from_millis(limits::ARCHIVE_WAIT_MS));
        let answer =
            self.base.consensus.call(leader, Lane::Control, kind::ARCHIVE, parts(&request), wait);
        let mut held = archive.size();
        if let Ok(Ok(answer)) = answer.await.map(ArchiveMessage::decode) {
            let (place, size) = (answer.place(), TreeSize::new(answer.size));
            if place == own.place {
                archive.reached(size);
            }
            // During a move, the recorded place still counts.
            let recorded = self.archive_record().map(|record| Settings::recorded(&record).place);
            if place == own.place || Some(place) == recorded {
                held = held.max(size);
            }
        }
        match held {
            held if held >= size => Ok(()),
            held => Err(format!(
                "`archive_first` is set, and the archive holds {held} of {size} entries"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_with_an_archive_yields_only_to_a_majority() {
        let (one, other) =
            (Settings { place: 1, first: false }, Settings { place: 2, first: false });
        assert!(must_hand_over(Settings::NONE, one, 1, 3));
        assert!(!must_hand_over(one, one, 2, 3));
        assert!(!must_hand_over(one, other, 1, 3));
        assert!(must_hand_over(one, other, 2, 3));
        assert!(must_hand_over(one, Settings { first: true, ..one }, 2, 3));
    }
}
