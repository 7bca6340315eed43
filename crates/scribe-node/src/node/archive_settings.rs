//! Members compare their archive settings, because only the leader keeps the archive. Once the ledger has recorded them,
//! [`super::archive_facts`] decides who leads.
//!
//! Each follower with an archive tells the leader its settings when it asks how far the archive is. A leader whose
//! settings differ hands over. Until then, a voter with `archive_first` cosigns nothing that the archive lacks.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message as _;
use scribe_proof::index::TreeSize;

use super::Node;
use crate::archive::settings::Settings;
use crate::cluster::messages::{ArchiveMessage, kind, parts};
use crate::cluster::peer::{Lane, Wait};
use crate::consensus::{Leadership, NodeId};
use crate::limits;

/// A term, and the settings that each member has told last in it.
pub(super) type Told = Mutex<(u64, BTreeMap<NodeId, Settings>)>;

/// Whether a leader must leave leadership to a voter with an archive and these settings, which `alike` of all `voters`
/// have. A leader without an archive does not wait for a majority: it cannot tell a member that is away from one like itself.
fn must_hand_over(own: Settings, theirs: Option<Settings>, alike: usize, voters: usize) -> bool {
    own == Settings::NONE || theirs.is_some_and(|theirs| theirs != own && alike > voters / 2)
}

impl Node {
    /// This node's own settings.
    pub(super) fn archive_settings(&self) -> Settings {
        self.inner.archive.as_ref().map_or(Settings::NONE, |archive| Settings::of(&archive.options))
    }

    fn settings_in_force(&self) -> Settings {
        self.archive_settings().in_force(self.archive_facts().as_deref())
    }

    /// As the leader: tells a follower how far the archive is.
    pub(super) async fn answer_archive(
        &self,
        sender: NodeId,
        request: ArchiveMessage,
    ) -> Result<ArchiveMessage, String> {
        if !matches!(*self.inner.leadership.borrow(), Leadership::Leading { .. }) {
            return Err("this node does not keep the archive now".to_owned());
        }
        let theirs = request.place.map(|place| Settings { place, first: request.first });
        if self.archive_facts().is_none() {
            self.compare_settings(sender, theirs).await;
        }
        let own = self.settings_in_force();
        let mut answer = ArchiveMessage {
            place: Some(own.place),
            first: own.first,
            ..ArchiveMessage::default()
        };
        if let Some(archive) = &self.inner.archive {
            // Late: the answer says how far it is.
            let wait = Duration::from_millis(limits::ARCHIVE_WAIT_MS / 2);
            let _ = archive.wait(TreeSize::new(request.size), wait).await;
            (answer.size, answer.taken, answer.gap) =
                (archive.size().get(), archive.is_taken(), archive.has_gap());
        }
        Ok(answer)
    }

    async fn compare_settings(&self, sender: NodeId, theirs: Option<Settings>) {
        let consensus = &self.inner.consensus;
        let voters = consensus.voters();
        let alike = {
            let term = self.health().current_term;
            let (told_in, told) = &mut *self.inner.told_settings.lock();
            if std::mem::replace(told_in, term) != term {
                told.clear();
            }
            told.extend(theirs.map(|theirs| (sender, theirs)));
            told.retain(|id, _| voters.contains(id));
            told.values().filter(|told| Some(**told) == theirs).count()
        };
        if !voters.contains(&sender)
            || !must_hand_over(self.archive_settings(), theirs, alike, voters.len())
        {
            return;
        }
        // A node that is not ready would hand leadership back.
        if self.ask_status(sender).await.is_ok_and(|status| status.not_ready.is_none()) {
            tracing::warn!(
                to = sender,
                hint = "give each member the same `archive` and `archive_first`",
                "this node hands leadership over: its archive settings differ from those of other voters"
            );
            // After a failure, the follower's next question is the next attempt.
            let _ = consensus.transfer_leader(sender).await;
        }
    }

    /// Before a cosignature: with `archive_first`, checks that the archive holds `size` leaves.
    pub(super) async fn expect_archived_first(
        &self,
        leader: NodeId,
        size: TreeSize,
    ) -> Result<(), String> {
        let (archive, own) = (self.inner.archive.as_ref(), self.settings_in_force());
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
            self.inner.consensus.call(leader, Lane::Control, kind::ARCHIVE, parts(&request), wait);
        let mut held = archive.size();
        if let Ok(Ok(answer)) = answer.await.map(ArchiveMessage::decode) {
            let (place, size) = (answer.place.unwrap_or(own.place), TreeSize::new(answer.size));
            if place == own.place {
                archive.reached(size);
            }
            // During a move, the recorded place still counts.
            let recorded = self.archive_facts().map(|facts| Settings::recorded(&facts).place);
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
        assert!(must_hand_over(Settings::NONE, Some(one), 1, 3));
        assert!(must_hand_over(Settings::NONE, None, 0, 3), "an older version");
        assert!(!must_hand_over(one, None, 0, 3));
        assert!(!must_hand_over(one, Some(one), 2, 3));
        assert!(!must_hand_over(one, Some(other), 1, 3));
        assert!(must_hand_over(one, Some(other), 2, 3));
        assert!(must_hand_over(one, Some(Settings { first: true, ..one }), 2, 3));
    }
}
