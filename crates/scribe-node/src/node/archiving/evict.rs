//! Bounds the log on the disk: deletes segments that the archive holds, and fetches those again that are read often, that
//! fit again, or that the archive has lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use scribe_proof::index::TreeSize;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::Archiving;
use crate::archive::fetch::FetchError;
use crate::archive::progress::Archive;
use crate::archive::remote::Remote;
use crate::backoff::Backoff;
use crate::consensus::{ConsensusNode, DiskBound, Leadership};
use crate::ledger::level::Feature;
use crate::limits;
use crate::node::archiving::evicted_to;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::node::base::tasks::resume_panic;
use crate::progress_log::ProgressLog;
use crate::publisher::sorting::Sorting;
use crate::store::segment::format::SealedSegment;
use crate::store::{Missing, Repair, Store};
use crate::world::blocking;
use crate::world::task::spawn;

/// How often the size of the log is looked at.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pause after the archive did not answer.
const PAUSE: Duration = Duration::from_secs(60);
/// How long a segment stays on the disk after its copy in the archive was found damaged. Others are evicted meanwhile.
const DAMAGED_PAUSE: Duration = Duration::from_secs(60 * 60);
/// A fetched segment needs space beside the newest two, which always stay. With less it would be evicted again at once.
const SEGMENTS_KEPT_MIN: u64 = 3;
/// With more segments than this beyond `archive_keep`, eviction no longer gives way to writers: they would fill the disk.
const LATE_SEGMENTS: u64 = 2;
/// Segments wait for the field indexes only in the space of so many full ones. So a broken index cannot fill the disk.
const UNINDEXED_SEGMENTS: u64 = 4;
/// A segment that a catch-up has read from the archive this recently is evicted without a second reading.
const JUST_READ: Duration = Duration::from_secs(10 * 60);
/// How long a node that has just started waits to hear how far the archive is.
const FIRST_ANSWER: Duration = Duration::from_secs(3);

/// The eviction of one node. Its own task and a catch-up take turns.
struct Eviction(Mutex<Evictor>);

struct Evictor {
    archive: Arc<Archive>,
    remote: Arc<Remote>,
    store: Store,
    consensus: ConsensusNode,
    sorting: Arc<Sorting>,
    unindexed_bytes_max: u64,
    /// Free bytes below which the node refuses writes. No fetch uses them.
    reserve_bytes: u64,
    /// Segments whose copy in the archive is damaged, and when that was found.
    damaged: BTreeMap<u32, Instant>,
    /// Segments that a catch-up has read whole from the archive, and when.
    just_read: BTreeMap<u32, Instant>,
    /// When the store or the disk failed last.
    failed: Option<Instant>,
    /// Segments that the archive has lost and that could not be fetched, and when to try again.
    unfetched: Option<(BTreeSet<u32>, Instant)>,
    fetch_backoff: Backoff,
}

pub(crate) struct Evict(Arc<Eviction>);

impl Evict {
    /// With `archive_keep`, the eviction also bounds each catch-up.
    pub(crate) fn new(archiving: &Archiving, archive: Arc<Archive>, remote: Arc<Remote>) -> Evict {
        let is_bounded = archive.options.keep_bytes.is_some();
        let segment_bytes = archiving.base.store.log().segment_bytes_max();
        let eviction = Arc::new(Eviction(Mutex::new(Evictor {
            archive,
            remote,
            store: archiving.base.store.clone(),
            consensus: archiving.base.consensus.clone(),
            sorting: Arc::clone(archiving.base.sorting()),
            unindexed_bytes_max: segment_bytes.saturating_mul(UNINDEXED_SEGMENTS),
            reserve_bytes: archiving.base.options.disk_reserve_bytes,
            damaged: BTreeMap::new(),
            just_read: BTreeMap::new(),
            failed: None,
            unfetched: None,
            fetch_backoff: Backoff::new(2 * INTERVAL, PAUSE),
        })));
        if is_bounded {
            archiving.base.consensus.catch_up().bound_by(Arc::<Eviction>::downgrade(&eviction));
        }
        Evict(eviction)
    }
}

impl Duty<Archiving> for Evict {
    const NAME: &'static str = "evict";

    fn first(&self, archiving: &Archiving) -> Wake {
        let Some(remote) = archiving.state.remote.clone() else { return Wake::never() };
        Wake::after(INTERVAL).or(Wake::when(async move { remote.asked.notified().await }))
    }

    async fn step(&mut self, archiving: &Archiving) -> Step {
        let mut evictor = self.0.0.lock().await;
        evictor.damaged.retain(|_, found| found.elapsed() < DAMAGED_PAUSE);
        evictor.just_read.retain(|_, read| read.elapsed() < JUST_READ);
        evictor.fetch_lacking().await;
        evictor.free_up_space(0).await;
        evictor.fetch_one().await;
        Ok(self.first(archiving))
    }
}

#[async_trait::async_trait]
impl DiskBound for Eviction {
    async fn fetch(&self, wanted: &Missing) -> bool {
        let mut evictor = self.0.lock().await;
        if evictor.pauses() || evictor.archive.is_stuck() {
            return false;
        }
        let (remote, staging) = (Arc::clone(&evictor.remote), evictor.store.staging());
        let (number, moved) = (wanted.segment.number, wanted.clone());
        let staged =
            evictor.archive.background.run(async move { remote.stage(staging, moved).await });
        let Ok(staged) = staged.await.map_err(resume_panic) else { return false };
        // Nothing is checked of a segment that this node has sealed meanwhile.
        let is_checked =
            wanted.have == 0 && evictor.store.log().sealed_records().len() <= number as usize;
        match &staged {
            Ok(()) if is_checked => drop(evictor.just_read.insert(number, Instant::now())),
            Ok(()) => {}
            Err(error) => {
                // Usual for the newest segment. A second reading, before the eviction, reports damage.
                tracing::info!(segment = number, %error, "a segment comes from the leader, not from the archive");
                if let FetchError::Bucket(_) = error {
                    evictor.failed = Some(Instant::now());
                }
            }
        }
        staged.is_ok()
    }

    async fn free_space(&self) {
        let mut evictor = self.0.lock().await;
        if !evictor.archive.is_stuck() {
            // If it is late, a later step evicts.
            let _ = evictor.archive.wait(TreeSize::new(1), FIRST_ANSWER).await;
        }
        evictor.free_up_space(0).await;
    }
}

impl Evictor {
    fn pauses(&self) -> bool {
        self.failed.is_some_and(|failed| failed.elapsed() < PAUSE)
    }

    /// Evicts segments until `more_bytes` fit within `archive_keep`. Returns whether they do.
    async fn free_up_space(&mut self, more_bytes: u64) -> bool {
        let Some(keep_bytes) = self.archive.options.keep_bytes else { return true };
        let keep_bytes = keep_bytes.saturating_sub(more_bytes);
        let due = self.without_unindexed(self.due(keep_bytes)).await;
        let (total, mut log) = (due.len() as u64, ProgressLog::begin());
        for (done, segment) in (0..).zip(due) {
            if let Some(seconds_left) = log.due(done, total) {
                tracing::info!(done, total, seconds_left, "evicting segments");
            }
            // An archive that another copy has taken may be replaced by an empty one. One that loses objects gets no more
            // only copies.
            let unsafe_now = self.archive.is_taken() || self.archive.has_gap();
            if unsafe_now || self.pauses() || !self.evict(segment).await {
                break;
            }
        }
        self.store.log().sealed_bytes_here() <= keep_bytes
    }

    /// Leaves out the segments that a field index has not read yet, as far as there is space for them.
    async fn without_unindexed(&self, mut due: Vec<SealedSegment>) -> Vec<SealedSegment> {
        let (log, mut space) = (self.store.log(), self.unindexed_bytes_max);
        // Below twice the reserve, no index is kept up.
        if due.is_empty()
            || log.free_bytes() < self.reserve_bytes.saturating_mul(2).saturating_add(space)
        {
            return due;
        }
        let fields = self.sorting.fields().await.unwrap_or_default();
        let indexed = fields.iter().map(|field| field.sorter(&self.store).sorted_size()).min();
        due.retain(|segment| {
            let length = log.stored_length(segment);
            let waits =
                length <= space && indexed.is_some_and(|size| size < segment.footer.end_size);
            space -= if waits { length } else { 0 };
            !waits
        });
        due
    }

    /// The segments to evict, so that those left have at most `keep_bytes`.
    fn due(&self, keep_bytes: u64) -> Vec<SealedSegment> {
        let log = self.store.log();
        let (mut bytes, mut due) = (log.sealed_bytes_here(), Vec::new());
        // Nearly always: then no segment is copied and sorted below.
        if bytes <= keep_bytes {
            return due;
        }
        let archived = self.archive.size();
        // A snapshot purges the newest ones, too. A start and a new leader read them, also while the store is unreachable.
        let newest = log.sealed_records().len().saturating_sub(limits::SEGMENTS_KEPT_AS_LOG);
        for segment in log.evictable() {
            if bytes <= keep_bytes {
                break;
            }
            let stays =
                segment.number as usize >= newest || self.damaged.contains_key(&segment.number);
            if segment.footer.end_size <= archived && !stays {
                bytes = bytes.saturating_sub(log.stored_length(&segment));
                due.push(segment);
            }
        }
        due
    }

    /// Reads a segment back from the archive, then deletes its file. Returns whether that worked.
    async fn evict(&mut self, segment: SealedSegment) -> bool {
        let (number, remote) = (segment.number, Arc::clone(&self.remote));
        let keep_bytes = self.archive.options.keep_bytes.unwrap_or(u64::MAX);
        let excess = self.store.log().sealed_bytes_here().saturating_sub(keep_bytes);
        let is_late = excess > LATE_SEGMENTS * segment.file_length;
        if self.just_read.remove(&number).is_none() {
            let (store, segment) = (self.store.clone(), segment.clone());
            let confirm = async move {
                match store.applied().level >= Feature::ERASURE.level {
                    true => remote.confirm_own(&segment, store).await,
                    false => remote.confirm(&segment).await,
                }
            };
            let Some(confirmed) = self.run(is_late, confirm).await else { return false };
            if let Err(error) = confirmed {
                tracing::error!(segment = number, %error, "a segment stays on the disk: the archive does not give it back");
                self.pause_after(number, &error);
                return false;
            }
        }
        let store = self.store.clone();
        let summarize = blocking::io(move || store.prepare_eviction(&segment));
        if let Some(Err(error)) = self.run(is_late, summarize).await {
            tracing::warn!(segment = number, %error, "a segment has no summary; the first query makes it from the archive");
        }
        let (store, url) = (self.store.clone(), self.archive.options.bucket.url().to_owned());
        let evicted = blocking::io(move || evicted_to::evict(&store, &url, number)).await;
        match &evicted {
            Ok(()) => tracing::info!(segment = number, "segment evicted: it is in the archive"),
            Err(error) => {
                tracing::error!(segment = number, %error, "cannot evict a segment");
                // Each attempt reads the whole segment from the store.
                self.failed = Some(Instant::now());
            }
        }
        evicted.is_ok()
    }

    /// Runs work that gives way to writers, unless the eviction is late. `None` if the node stops.
    async fn run<T: Send + 'static>(
        &self,
        is_late: bool,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let done = match is_late {
            true => AbortOnDropHandle::new(spawn(work)).await,
            false => self.archive.background.run(work).await,
        };
        done.map_err(resume_panic).ok()
    }

    fn pause_after(&mut self, number: u32, error: &FetchError) {
        match error {
            FetchError::Bucket(_) => self.failed = Some(Instant::now()),
            _ => drop(self.damaged.insert(number, Instant::now())),
        }
    }

    /// Fetches a segment that is read often, after it has made space. Or else the newest one, if `archive_keep` has grown.
    async fn fetch_one(&mut self) {
        let keep_bytes = self.archive.options.keep_bytes.unwrap_or(u64::MAX);
        let (log, wanted) = (self.store.log().clone(), self.remote.next_wanted());
        if log.evicted_segments() == 0 || self.pauses() {
            return;
        }
        let count = log.sealed_records().len() as u32;
        let mut numbers = wanted.map_or(0..count, |wanted| wanted..wanted + 1);
        let found =
            numbers.rfind(|number| log.is_evicted(*number) && !self.damaged.contains_key(number));
        let Some(number) = found else { return };
        let length = log.sealed_records()[number as usize].file_length;
        let fits = match wanted {
            Some(_) => keep_bytes >= SEGMENTS_KEPT_MIN * length && self.free_up_space(length).await,
            // Twice: the next sealed segment must not push it out again.
            None => log.sealed_bytes_here() + 2 * length <= keep_bytes,
        };
        if !fits {
            return;
        }
        let Some(repair) = self.begin_fetch(number).await else { return };
        match self.remote.refill(repair).await {
            Ok(bytes) => tracing::info!(segment = number, bytes, "segment is back on the disk"),
            Err(error) => {
                // Its entries are still read from the archive.
                tracing::warn!(segment = number, %error, "an evicted segment cannot be fetched now");
                self.pause_after(number, &error);
            }
        }
    }

    /// Fetches from other members what the archive has lost, so that this leader can upload it again.
    async fn fetch_lacking(&mut self) {
        let mut lacking = std::mem::take(&mut *self.archive.lacking.lock());
        // A member may have been unreachable, or this disk full. The next list of the archive comes much later.
        let due = self.unfetched.take_if(|(_, at)| !lacking.is_empty() || Instant::now() >= *at);
        let leads = matches!(*self.consensus.leadership().borrow(), Leadership::Leading { .. });
        let again = due.filter(|_| lacking.is_empty() && leads && self.archive.has_gap());
        let is_again = again.is_some();
        if let Some((again, _)) = again {
            lacking = again;
        }
        for &number in &lacking {
            let Some(repair) = self.begin_fetch(number).await else { continue };
            match self.consensus.repair_segment(repair, |_| {}).await {
                Ok(_) => {}
                Err(reasons) => {
                    tracing::error!(
                        segment = number,
                        reasons,
                        "no member has a segment that the archive has lost"
                    );
                    // Thousands may be lost, and each attempt holds up the eviction.
                    if is_again {
                        break;
                    }
                }
            }
        }
        // The repair of damaged segments may have been faster.
        let before = lacking.len();
        lacking.retain(|number| self.store.log().is_evicted(*number));
        let fetched = lacking.len() < before;
        if !lacking.is_empty() {
            self.unfetched = Some((lacking, Instant::now() + self.fetch_backoff.next_pause()));
        }
        if fetched {
            self.fetch_backoff.reset();
            self.archive.fetched.notify_one();
        }
    }

    /// `None` if the segment is here, or if the disk has no space for it and for the next segment of the writers.
    async fn begin_fetch(&self, number: u32) -> Option<Repair> {
        let log = self.store.log();
        let length = log.sealed_records().get(number as usize)?.file_length;
        if !log.is_evicted(number)
            || log.free_bytes() < self.reserve_bytes.saturating_add(2 * length)
        {
            return None;
        }
        let store = self.store.clone();
        let repair = blocking::io(move || store.repair(number)).await;
        repair.inspect_err(|error| tracing::warn!(segment = number, %error, "an evicted segment cannot be fetched now")).ok()
    }
}
