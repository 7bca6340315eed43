//! Reads the whole archive again in each period, so that damage shows while a member, a backup or a version of the store may
//! still have the bytes. It only reports.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use scribe_proof::index::TreeSize;
use tokio::time::Instant;

use super::Archiving;
use crate::backoff::Backoff;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::store::damage::is_damage;

/// The scrub waits this long if the archive has no entry yet. It also waits this long before it confirms damage.
const SHORT_PAUSE: Duration = Duration::from_secs(5);
/// How often a damaged segment is read again, unless the period is shorter.
const DAMAGED_PAUSE: Duration = Duration::from_secs(60 * 60);
/// A shorter round ends too often for the log.
const LOGGED_PERIOD_MIN: Duration = Duration::from_secs(60);

/// What the scrub has found since the start.
#[derive(Debug, Default)]
pub(crate) struct ScrubFindings {
    pub(crate) good_segments: AtomicU64,
    /// By segment number: what is wrong.
    pub(crate) damaged: Mutex<BTreeMap<u32, String>>,
    /// Why the store refuses the next segment, as it does in a cold storage class.
    refusal: Mutex<Option<String>>,
}

impl ScrubFindings {
    pub(super) fn problem(&self) -> Option<String> {
        let damaged = self.damaged.lock();
        let Some((first, reason)) = damaged.first_key_value() else {
            return self.refusal.lock().clone();
        };
        Some(format!(
            "the scrub has found damage in {} of its segments, first in segment {first}: {reason}; run `scribe archive check`",
            damaged.len()
        ))
    }
}

pub(crate) struct ScrubArchive {
    period: Duration,
    /// `None` until the saved position is read.
    next: Option<u32>,
    next_at: Instant,
    /// When the damaged segments are read again.
    again_at: Instant,
}

impl ScrubArchive {
    pub(crate) fn new(period: Duration) -> ScrubArchive {
        ScrubArchive { period, next: None, next_at: Instant::now(), again_at: Instant::now() }
    }

    /// Checks the next segment, and those that were damaged, if that is due.
    async fn check_due(&mut self, archiving: &Archiving, count: u32) -> std::io::Result<()> {
        let damaged = &archiving.state.scrub.damaged;
        let mut next = match self.next {
            Some(next) => next,
            None => archiving.base.slowly(|store| Ok(store.scrub_position())).await?,
        };
        if self.next_at <= Instant::now() {
            let began = Instant::now();
            let number = if next < count { next } else { 0 };
            archiving.scrub_segment(number).await?;
            next = number + 1;
            if next == count && self.period >= LOGGED_PERIOD_MIN {
                tracing::info!(segments = count, "the scrub has reached the end of the archive");
            }
            self.next_at = began + self.period / count;
        }
        self.next = Some(next);
        if self.again_at <= Instant::now() {
            let numbers = Vec::from_iter(damaged.lock().keys().copied());
            for number in numbers {
                // One damaged segment keeps the alert on. So the scrub stops there, and does not read thousands more.
                if !archiving.scrub_segment(number).await? {
                    break;
                }
            }
            self.again_at = Instant::now() + DAMAGED_PAUSE.min(self.period);
        }
        // A restart must not forget the damage, so the scrub then begins there.
        let position = damaged.lock().keys().next().copied().unwrap_or(next);
        archiving.base.slowly(move |store| store.save_scrub_position(position)).await
    }
}

impl Duty<Archiving> for ScrubArchive {
    const NAME: &'static str = "archive scrub";
    const BACKOFF: Backoff = Backoff::new(SHORT_PAUSE, Duration::from_secs(10 * 60));

    async fn step(&mut self, archiving: &Archiving) -> Step {
        let count = archiving.segments_to_scrub();
        if count == 0 {
            return Ok(Wake::after(SHORT_PAUSE.min(self.period)));
        }
        let checked = self.check_due(archiving, count).await;
        *archiving.state.scrub.refusal.lock() =
            checked.as_ref().err().map(|error| format!("its scrub does not continue: {error}"));
        checked?;
        Ok(Wake::when(tokio::time::sleep_until(self.next_at.min(self.again_at))))
    }
}

impl Archiving {
    pub(crate) fn scrub_findings(&self) -> &ScrubFindings {
        &self.state.scrub
    }

    /// The number of entries that the archive is known to have.
    fn size_to_scrub(&self) -> TreeSize {
        let followed = self.base.is_read_replica().then(|| self.base.applied_size());
        self.archived_size().or(followed).unwrap_or_default().min(self.base.applied_size())
    }

    /// The number of segments that have those entries. The archive has all but the last with their footers.
    fn segments_to_scrub(&self) -> u32 {
        let size = self.size_to_scrub();
        let whole =
            self.base.store.log().sealed_records().partition_point(|it| it.footer.end_size < size);
        whole as u32 + u32::from(size > TreeSize::EMPTY)
    }

    async fn check_segment(&self, number: u32) -> std::io::Result<()> {
        let (store, size) = (&self.base.store, self.size_to_scrub());
        if let Some(segment) = store
            .log()
            .sealed_records()
            .get(number as usize)
            .filter(|it| it.footer.end_size < size)
            .cloned()
        {
            self.base.slowly(move |store| store.check_archived(&segment)).await?;
        }
        let Some(bucket) = self.base.options.bucket() else { return Ok(()) };
        store.check_objects(bucket, number, size).await
    }

    /// Returns whether the archive's copy is good.
    async fn scrub_segment(&self, number: u32) -> std::io::Result<bool> {
        let findings = &self.state.scrub;
        let mut checked = self.check_segment(number).await;
        if checked.as_ref().is_err_and(is_damage) && !findings.damaged.lock().contains_key(&number)
        {
            // The leader may be replacing its objects for an erasure that this node has not applied yet.
            tokio::time::sleep(SHORT_PAUSE).await;
            checked = self.check_segment(number).await;
        }
        match checked {
            Ok(()) => {
                findings.good_segments.fetch_add(1, Relaxed);
                findings.damaged.lock().remove(&number);
                Ok(true)
            }
            Err(error) if is_damage(&error) => {
                let hint = "`scribe archive check` names the object; docs/archive.md says how to bring it back";
                tracing::error!(segment = number, %error, hint, "the archive's copy of a segment is damaged");
                findings.damaged.lock().insert(number, error.to_string());
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }
}
