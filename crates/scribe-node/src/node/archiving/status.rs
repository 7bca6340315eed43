//! How far the archive is, for clients and operators. [`super::upload`] does the work.

use std::time::Duration;

use scribe_proof::index::TreeSize;

use super::Archiving;
use crate::archive::bucket::BucketStats;
use crate::archive::progress::ArchiveError;
use crate::archive::remote::RemoteStats;
use crate::consensus::Leadership;
use crate::limits;

/// The state of the archive as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchiveStatus {
    /// Its URL.
    pub url: String,
    /// Leaves that it holds. All of them were read back.
    pub size: TreeSize,
    /// How long the oldest entry has waited for it, in milliseconds.
    pub behind_ms: u64,
    /// What keeps it from going on, if something does.
    pub problem: Option<String>,
    /// Whether a divergent history has its next name: it does not go on before an operator has decided.
    pub taken: bool,
    /// Whether it lacks objects that cannot be created again now. A restore would end at the first one.
    pub incomplete: bool,
}

impl Archiving {
    /// Leaves that the archive holds; `None` without an archive.
    pub fn archived_size(&self) -> Option<TreeSize> {
        Some(self.state.archive.as_ref()?.size())
    }

    /// The state of the archive; `None` without one.
    pub fn archive_status(&self) -> Option<ArchiveStatus> {
        let differs = self.differs_from_record();
        let Some(archive) = &self.state.archive else {
            return Some(ArchiveStatus {
                url: self.archive_record()?.url.clone(),
                size: TreeSize::EMPTY,
                behind_ms: 0,
                problem: Some(differs?),
                taken: false,
                incomplete: false,
            });
        };
        let waits = archive.waits_since().map_or(Duration::ZERO, |since| since.elapsed());
        Some(ArchiveStatus {
            url: archive.options.bucket.url().to_owned(),
            size: archive.size(),
            behind_ms: waits.as_millis() as u64,
            problem: differs
                .or_else(|| archive.problem())
                .or_else(|| self.damage_in_archive())
                .or_else(|| self.state.scrub.problem())
                .or_else(|| {
                    (self.failures_to_reach() > 0)
                        .then(|| "this node cannot reach the object store".to_owned())
                }),
            taken: archive.is_taken(),
            incomplete: archive.has_gap(),
        })
    }

    /// What reads of evicted segments have found, and no member could repair yet.
    fn damage_in_archive(&self) -> Option<String> {
        let store = &self.base.store;
        let damaged = store.damaged_segments();
        let first = damaged.iter().find(|segment| store.log().is_evicted(segment.number))?;
        Some(format!(
            "it does not give segment {} back, which this node has evicted; run `scribe archive check`",
            first.number
        ))
    }

    /// How many reports of damage in the archive this node has, from its reads and its scrub.
    pub(super) fn damage_reports(&self) -> usize {
        let store = &self.base.store;
        let damaged = store.damaged_segments();
        let evicted = damaged.iter().filter(|segment| store.log().is_evicted(segment.number));
        evicted.count() + self.state.scrub.damaged.lock().len()
    }

    /// Stored and plain bytes of the archive's pieces. Only a leader that has listed them knows.
    pub fn archive_bytes(&self) -> Option<(u64, u64)> {
        let archive = self.state.archive.as_ref()?;
        let leads = matches!(*self.base.leadership.borrow(), Leadership::Leading { .. });
        let is_listed = archive.listed.lock().is_some();
        archive.options.bucket.known_bytes().filter(|_| leads && is_listed && !archive.has_gap())
    }

    /// The most that building columns reads from the archive.
    pub fn column_evicted_bytes(&self) -> u64 {
        self.base.store.evicted_bytes_for_columns()
    }

    /// Counters of this node's requests to the archive; `None` without one.
    pub fn archive_stats(&self) -> Option<&BucketStats> {
        Some(self.state.archive.as_ref()?.options.bucket.stats())
    }

    /// Segments whose frames are in the archive alone, and counters of their reads; `None` without an archive.
    pub fn evicted(&self) -> Option<(usize, &RemoteStats)> {
        let remote = self.state.remote.as_ref()?;
        Some((self.base.store.log().evicted_segments(), &remote.stats))
    }

    /// Before a stop: has the archive take the last entries, because this machine may never start again.
    pub(crate) async fn archive_the_rest(&self) {
        let Some(archive) = &self.state.archive else { return };
        if *self.base.leadership.borrow() == Leadership::Stopped {
            return;
        }
        let size = self.base.applied_size();
        self.hurry_archive(size).await;
        let entries = size.get().saturating_sub(archive.size().get());
        if entries > 0 {
            let reason = archive.problem();
            tracing::warn!(
                entries,
                reason,
                "this node stops, and has not seen its last entries reach the archive"
            );
        }
    }

    /// Asks for an upload of the first `size` entries, and waits briefly, unless no upload can succeed now.
    pub(crate) async fn hurry_archive(&self, size: TreeSize) {
        let Some(archive) = &self.state.archive else { return };
        let mut leadership = self.base.leadership.clone();
        let wait_ms = if archive.is_stuck() || self.differs_from_record().is_some() {
            0
        } else {
            limits::ARCHIVE_STOP_WAIT_MS
        };
        let no_leader = |now: &Leadership| {
            matches!(now, Leadership::Waiting { leader: None } | Leadership::Stopped)
        };
        tokio::select! {
            _ = archive.wait(size, Duration::from_millis(wait_ms)) => {}
            _ = leadership.wait_for(no_leader) => {}
        }
    }

    /// For a change that is already in force: waits as [`Self::wait_archived`] does, and returns whether the archive holds
    /// the first `size` leaves. `None` if the ledger has no archive.
    pub async fn confirm_archived(&self, size: TreeSize) -> Option<bool> {
        if self.base.is_read_replica() {
            // All of its entries came from the archive.
            return Some(true);
        }
        if !self.has_archive() {
            return None;
        }
        Some(self.wait_archived(size).await.is_ok())
    }

    /// Waits until the archive holds the first `size` leaves.
    ///
    /// # Errors
    /// There is no archive, or not in time.
    pub async fn wait_archived(&self, size: TreeSize) -> Result<(), ArchiveError> {
        let archive = self.state.archive.as_ref().ok_or(ArchiveError::None)?;
        let waited = archive.wait(size, Duration::from_millis(limits::ARCHIVE_WAIT_MS)).await;
        waited.map_err(|error| match self.differs_from_record() {
            None => error,
            reason => ArchiveError::NotArchived { reason },
        })
    }
}
