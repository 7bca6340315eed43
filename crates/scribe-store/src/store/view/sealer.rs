//! The sealer: one thread that seals full segments, in log order.
//!
//! For each segment it writes the footer (synced), the tree files (synced), one sorted batch for the key index, and a
//! record in the MANIFEST (synced); then it frees the memory. Each step may be repeated: after a crash the segment is
//! applied and sealed again.
//!
//! Readers wait only while the view switches at the end.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::View;
use super::open_segment::{OpenSegment, SealJob, identity, ingest};
use super::window::expired_by_footers;
use crate::store::log::files::manifest::ManifestRecord;
use crate::store::segment::format::{FooterState, SealedSegment};
use crate::world::worker::{Step, Worker};

/// Starts the sealer. It holds the store only while it seals: dropping the store ends it.
pub(crate) fn start(store: &Arc<View>) -> io::Result<Worker> {
    let weak = Arc::downgrade(store);
    let (disk, bell) = (&store.log.inner.disk, &store.sealer_bell);
    Worker::start("sealer", disk, bell, Duration::ZERO, move || {
        weak.upgrade().map_or(Step::Ended, |store| store.seal_next())
    })
}

impl View {
    fn seal_next(&self) -> Step {
        if self.stopping.load(Ordering::Acquire) {
            return Step::Ended;
        }
        let Some(job) = self.seal_jobs.lock().pop_front() else {
            return Step::Idle;
        };
        // The index database can panic on damage. Without the sealer, apply would wait for space for ever.
        match catch_unwind(AssertUnwindSafe(|| self.run(job))) {
            Ok(true) => Step::Done,
            Ok(false) => Step::Ended,
            Err(_) => {
                self.fail(&"the sealer panicked");
                Step::Ended
            }
        }
    }

    /// Seals one segment. Returns `false` when the sealer must stop.
    fn run(&self, job: SealJob) -> bool {
        // Held until readers see the sealed segment: an install comes before all of this, or after it.
        let one_at_a_time = self.sealing.lock();
        let sealed = self.log.sealed_records().last().map(|last| last.number);
        if sealed >= Some(job.segment.number()) {
            // An install has replaced this segment since it was queued.
            return true;
        }
        if let Err(error) = self.seal(&job) {
            let number = job.segment.number();
            tracing::error!(segment = number, %error, "cannot seal a segment");
            self.fail(&format_args!("seal segment {number}: {error}"));
            return false;
        }
        let SealJob { segment, state, .. } = job;
        let done = {
            let mut view = self.view.write();
            view.sealed = state;
            view.complete.pop_front()
        };
        self.waiting.send_modify(|waiting| *waiting = waiting.saturating_sub(1));
        drop(one_at_a_time);
        // Freeing a full segment takes tens of milliseconds: without the lock.
        drop(segment);
        drop(done);
        true
    }

    /// The caller holds `sealing`.
    fn seal(&self, job: &SealJob) -> io::Result<()> {
        let segment = &job.segment;
        let last_log_id = job
            .state
            .last_log_id
            .ok_or_else(|| io::Error::other("a complete segment without frames"))?;

        let sealed = self.log.seal_segment(
            segment.number(),
            FooterState {
                start_size: segment.start_size(),
                start_root: segment.start_root(),
                end_size: segment.end_size(),
                end_root: job.end_root,
                last_log_id,
                membership: job.state.membership.clone(),
                last_timestamp_ms: job.state.last_timestamp_ms,
                published: job.state.published,
                level: job.state.level,
                archive: job.state.archive.clone(),
            },
        )?;
        // Crash here: a footer, but no record in the MANIFEST. The next start applies and seals the segment again.

        self.tree.write_levels(segment.levels())?;
        self.tree.sync()?;
        // Crash here: tree files longer than the last recorded segment needs. The next open cuts them.

        self.index_compression.reached(self.view.read().applied.level);
        // An index that lacks segments is completed from their files, this segment included.
        if !self.index_rebuilding.load(Ordering::Acquire)
            && let Err(error) = self.seal_index(segment, &sealed)
        {
            self.index_fell_behind(&error);
        }
        // Crash here: the index is ahead. Reads ignore versions beyond the sealed size. The next start seals the
        // segment again, and skips the index if it has this segment.

        // From here on the segment is sealed: the next start begins behind it.
        self.log.manifest_append(ManifestRecord::Sealed(Box::new(sealed)))
    }

    /// Adds the segment to the index, unless it was added before a crash.
    fn seal_index(&self, segment: &OpenSegment, sealed: &SealedSegment) -> io::Result<()> {
        let later = self.indexed_after(sealed.number as usize)?;
        let identity = identity(sealed, segment.version_count());
        if later.as_ref().is_some_and(|later| later.first() == Some(&identity)) {
            return Ok(());
        }
        if later.is_none_or(|later| !later.is_empty()) {
            // The log was cut after a crash (`--accept-loss`) and got other frames than the index.
            tracing::warn!(
                segment = sealed.number,
                "the key index has other segments than the log: rebuilding it"
            );
            self.refill_index(&self.log.sealed_records(), |_, _| {})?;
        }
        let expired = expired_by_footers(&self.log.sealed_records());
        ingest(&*self.index, segment, identity, expired)
    }
}
