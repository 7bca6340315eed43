//! The scrubber: finds silent damage in sealed segments and tree files before a reader does.
//!
//! It checks one segment after the other, for ever, at a limited rate, and only reports:
//! `crate::store::incoming::replace` repairs.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use scribe_proof::tree::TreeBuilder;

use super::Checker;
use crate::store::damage::{CheckError, Damage};
use crate::store::segment::format::sealed_path;
use crate::store::view::{Store, View};
use crate::world::worker::{Bell, Step, Worker};

/// Pause while the ledger has no sealed segment.
const EMPTY_PAUSE: Duration = Duration::from_secs(60);

/// How fast and how often to scrub.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScrubOptions {
    /// Bytes of segments read per second.
    pub bytes_per_second: u64,
    /// Least time between the starts of two rounds.
    pub round_interval: Duration,
}

impl Default for ScrubOptions {
    fn default() -> Self {
        Self {
            // About 3 % of a core; a terabyte takes a day and a half.
            bytes_per_second: 8_000_000,
            round_interval: Duration::from_secs(24 * 60 * 60),
        }
    }
}

/// The scrubber's report on one segment.
#[derive(Debug)]
pub enum Scrubbed {
    /// No damage in the segment and its part of the tree.
    Good {
        /// Segment number.
        segment: u32,
        /// Bytes read.
        bytes: u64,
    },
    /// Segment or tree files are damaged.
    Damaged {
        /// Segment number.
        segment: u32,
        /// The first damage.
        damage: Damage,
    },
    /// The operating system refused a read.
    Unreadable {
        /// Segment number.
        segment: u32,
        /// Its error.
        error: io::Error,
    },
}

/// The running scrubber. Dropping it stops the scrubber.
#[derive(Debug)]
pub struct Scrubber(Option<Worker>);

impl Drop for Scrubber {
    fn drop(&mut self) {
        if let Some(worker) = self.0.take() {
            worker.stop();
        }
    }
}

impl Store {
    /// Checks a sealed segment and its part of the tree files. Returns the bytes read; `None` if it is not sealed.
    ///
    /// # Errors
    /// The first damage, or what the disk cannot read.
    pub fn scrub_segment(&self, number: u32) -> Result<Option<u64>, CheckError> {
        self.0.scrub_and_suspect(number)
    }

    /// Starts the scrubber. It calls `report` on its own thread after each segment.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn start_scrubber(
        &self,
        options: ScrubOptions,
        mut report: impl FnMut(Scrubbed) + Send + 'static,
    ) -> io::Result<Scrubber> {
        let mut rounds = Rounds::new(Arc::downgrade(&self.0), options);
        let (disk, bell) = (&self.0.log.inner.disk, Bell::default());
        let step = move || rounds.next(&mut report).map_or(Step::Ended, Step::Rest);
        let worker = Worker::start("scrubber", disk, &bell, Duration::ZERO, step)?;
        Ok(Scrubber(Some(worker)))
    }
}

struct Rounds {
    store: Weak<View>,
    options: ScrubOptions,
    /// The next segment; `None` right after the start.
    next: Option<u32>,
    done: u32,
    round: Instant,
}

impl Rounds {
    fn new(store: Weak<View>, options: ScrubOptions) -> Self {
        Self { store, options, next: None, done: 0, round: Instant::now() }
    }

    /// Checks one segment. Returns how long to rest, `None` if the store was dropped.
    fn next(&mut self, report: &mut impl FnMut(Scrubbed)) -> Option<Duration> {
        let started = Instant::now();
        // Held for one segment only, so that dropping the store ends the scrubber.
        let inner = self.store.upgrade()?;
        if inner.stopping.load(Ordering::Acquire) {
            return None;
        }
        let sealed = inner.log.sealed_records().len() as u32;
        if self.done >= sealed {
            let rest = match sealed {
                0 => EMPTY_PAUSE.min(self.options.round_interval),
                _ => self.options.round_interval,
            };
            let rest = rest.saturating_sub(self.round.elapsed());
            self.done = 0;
            self.round = started + rest;
            return Some(rest);
        }
        let segment = self.next.unwrap_or_else(|| first_segment(&inner)) % sealed;
        self.next = Some(segment + 1);
        self.done += 1;
        let (bytes, scrubbed) = match inner.scrub_and_suspect(segment) {
            // Not in the view yet.
            Ok(None) => return Some(Duration::ZERO),
            Ok(Some(bytes)) => (bytes, Scrubbed::Good { segment, bytes }),
            Err(CheckError::Damage(damage)) => (0, Scrubbed::Damaged { segment, damage }),
            Err(CheckError::Io(error)) => (0, Scrubbed::Unreadable { segment, error }),
        };
        report(scrubbed);
        let due = bytes as f64 / self.options.bytes_per_second.max(1) as f64;
        Some(Duration::from_secs_f64(due).saturating_sub(started.elapsed()))
    }
}

/// The first segment to check. It differs at each start, or a node that restarts often never checks its newest
/// segments. It is derived from the end of the log, which has grown since.
fn first_segment(store: &View) -> u32 {
    let end = store.log.last().map_or(0, |last| last.index.0);
    (end.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 33) as u32
}

impl View {
    /// As [`Self::scrub_segment`]. Queues the segment for a check if anything is wrong.
    fn scrub_and_suspect(&self, number: u32) -> Result<Option<u64>, CheckError> {
        let scrubbed = self.scrub_segment(number);
        if scrubbed.is_err() {
            self.log.suspects().add(number);
        }
        scrubbed
    }

    pub(crate) fn scrub_segment(&self, number: u32) -> Result<Option<u64>, CheckError> {
        let sealed = self.log.sealed_records();
        let last = self.view.read().sealed.last_log_id;
        let found = sealed.get(number as usize);
        let Some(segment) = found.filter(|segment| Some(segment.last_log_id) <= last) else {
            return Ok(None);
        };
        if self.log.is_evicted(number) {
            // Its frames are checked before they are evicted, and at each read.
            let left = self.log.inner.read_left_footer(segment)?;
            return Ok(Some(left.map_or(0, |left| left.file_length - left.body_length)));
        }
        let footer = &segment.footer;
        let builder = TreeBuilder::from_reader(&self.tree, footer.start_size)?;
        if builder.root() != footer.start_root {
            let reason = format!(
                "root at size {} is {}, the footer of {} says {}",
                footer.start_size,
                builder.root(),
                sealed_path(segment).display(),
                footer.start_root
            );
            return Err(Damage::new("tree".as_ref(), 0, reason).into());
        }
        let mut checker = Checker::new(self, builder);
        // The segment's hash covers the values already.
        checker.commitments = false;
        checker.sealed(segment, segment.before(&sealed), |_| Ok(()))?;
        Ok(Some(checker.report.bytes))
    }
}
