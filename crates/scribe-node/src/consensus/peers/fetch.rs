//! Fetches the sealed segments that this node lacks, when a leader offers a snapshot.
//!
//! A snapshot is a list of sealed segments ([`crate::consensus::SnapshotManifest`]). The leader offers its last
//! page, and the receiver asks for the pages back to the end of its own list. It compares the two, fetches the missing files piece by piece, checks each, and only then lets the Raft core install the
//! list. An interrupted fetch goes on where it ended, also after a restart. The store writes and checks the files
//! ([`crate::store::incoming`]). A node with `archive_keep` installs each segment by itself, and evicts in between.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use tokio::time::Instant;

use super::messages::{self, SegmentRequest, SnapshotPageRequest, kind};
use super::validator::{AnswerError, MessageValidator, failed};
use crate::cluster::messages::MalformedMessage;
use crate::cluster::peer::{Lane, ProgressHandle};
use crate::consensus::{ConsensusNode, NodeId, SnapshotManifest};
use crate::limits;
use crate::progress_log::ProgressLog;
use crate::store::Missing;
use crate::store::log::history::DivergentSegment;
use crate::store::segment::format::SealedSegment;

/// Pieces asked for at once: they keep a long link full while one is written.
pub(crate) const PIECES_IN_FLIGHT: usize = 8;
/// Interval at which the leader learns that this node is still working.
const TICK: Duration = Duration::from_secs(1);
/// Most segments of one install. Their footers are in memory together, and in one record of the MANIFEST.
const INSTALLED_AT_ONCE: usize = if cfg!(feature = "simulation") { 5 } else { 4_096 };

/// Keeps the disk within `archive_keep`, or within its size, while this node catches up.
#[async_trait::async_trait]
pub(crate) trait DiskBound: Send + Sync {
    /// Whether it bounds the fetch of so many bytes, for a snapshot that ends with this segment.
    fn applies(&self, _bytes: u64, _last: &SealedSegment) -> bool {
        true
    }

    /// Fetches and checks a segment from the archive. After `false` the leader sends what is still missing.
    async fn fetch(&self, wanted: &Missing) -> bool;

    /// Evicts or compresses what it may.
    async fn free_space(&self);
}

/// The fetch of one snapshot.
struct Fetching<'a> {
    leader: NodeId,
    term: u64,
    address: String,
    progress: &'a ProgressHandle,
    started: Instant,
    log: ProgressLog,
    total: u64,
    /// Only these bytes are paced: the limit protects the leader.
    from_leader: u64,
}

impl<'a> Fetching<'a> {
    fn new(leader: NodeId, term: u64, address: String, progress: &'a ProgressHandle) -> Self {
        let log = ProgressLog::begin();
        Self {
            leader,
            term,
            address,
            progress,
            started: Instant::now(),
            log,
            total: 0,
            from_leader: 0,
        }
    }
}

fn bytes_left(missing: &[Missing]) -> u64 {
    missing.iter().map(|piece| piece.file_length.saturating_sub(piece.have)).sum()
}

/// Tells the leader that this node is still working, until `work` is done.
async fn ticking<T>(progress: &ProgressHandle, work: impl Future<Output = T>) -> T {
    tokio::pin!(work);
    let mut tick = tokio::time::interval(TICK);
    loop {
        tokio::select! {
            done = &mut work => return done,
            _ = tick.tick() => progress.tick(),
        }
    }
}

impl ConsensusNode {
    /// Takes a snapshot that a leader offers.
    pub(crate) async fn receive_snapshot(
        &self,
        validator: MessageValidator,
        body: Bytes,
        progress: &ProgressHandle,
    ) -> Result<Vec<Bytes>, AnswerError> {
        let sender = validator.sender;
        let (vote, address, segments) = messages::decode_snapshot_offer(body)?;
        let (metrics, term) = (self.core_metrics(), vote.leader_id.term);
        validator.leader(&vote)?;
        self.expect_same_history(sender, term, segments.iter().map(|segment| segment.last_log_id))?;
        validator.snapshot(&vote, &segments, metrics.local_committed)?;
        let own = metrics.vote;
        if own > vote {
            // The sender does not lead any more: tell it before a byte is fetched.
            return Ok(messages::encode_snapshot_answer(&own));
        }
        // One at a time: a leader that timed out and offers again waits here for its first offer.
        let _receiving = self.receiving.lock().await;
        let _known = self.addresses.receive_from(sender, address.clone());
        let mut fetching = Fetching::new(sender, term, address, progress);
        let segments = self.with_earlier_pages(&fetching, segments).await?;
        // Also compares the list with this node's own segments, so it is called even if nothing is missing.
        let missing = self.missing(&segments).await?;
        if !self.has_end_of(&segments) {
            fetching.total = bytes_left(&missing);
        }
        if fetching.total > 0 {
            self.catch_up.begin(fetching.total);
            tracing::info!(
                leader = sender,
                segments = missing.len(),
                bytes = fetching.total,
                "fetching the segments this node lacks"
            );
        }
        let bound = self.catch_up.bound.get().and_then(Weak::upgrade);
        let bound = bound.filter(|bound| {
            segments.last().is_some_and(|last| bound.applies(fetching.total, last))
        });
        // Each beginning of the list is a snapshot, too. So a node with a bound installs one segment after the other.
        let step = if bound.is_some() { 1 } else { INSTALLED_AT_ONCE };
        let place_of = |number: usize| segments.partition_point(|it| (it.number as usize) < number);
        let first_end = missing
            .first()
            .map_or(segments.len(), |first| place_of(first.segment.number as usize + step));
        drop(missing);
        if bound.is_none() {
            self.expect_space(fetching.total).await?;
        }
        if let Some(last) = segments.last().filter(|_| first_end < segments.len()) {
            self.store.await_erasures(last.footer.end_size);
        }
        let mut answer = own;
        for end in (first_end..segments.len()).step_by(step).chain([segments.len()]) {
            // A step must not work on all segments before it.
            let list = &segments[place_of(self.newest_sealed() as usize).min(end - 1)..end];
            if !self.has_end_of(list) {
                self.fetch_segments(&mut fetching, list, bound.as_deref()).await?;
            } else if end < segments.len() {
                continue;
            }
            // More may have been committed during the fetch, and openraft stops the node for a snapshot older than that.
            validator.snapshot(&vote, list, self.core_metrics().local_committed)?;
            let manifest = SnapshotManifest { segments: Arc::new(list.to_vec()) };
            let snapshot =
                openraft::Snapshot { meta: manifest.meta().map_err(failed)?, snapshot: manifest };
            // Building tree files and key index of many segments takes minutes.
            let installed = ticking(progress, self.raft.install_full_snapshot(vote, snapshot));
            answer = installed.await.map_err(failed)?.vote;
            if answer != vote {
                break;
            }
            if let Some(bound) = &bound {
                ticking(progress, bound.free_space()).await;
            }
        }
        if fetching.total > 0 && answer == vote {
            self.catch_up.end();
            tracing::info!(
                leader = sender,
                bytes = fetching.total,
                seconds = fetching.started.elapsed().as_secs_f64(),
                "segments fetched and checked"
            );
        }
        Ok(messages::encode_snapshot_answer(&answer))
    }

    /// The number of this node's last sealed segment; also 0 without one.
    fn newest_sealed(&self) -> u32 {
        self.store.log().sealed_records().last().map_or(0, |last| last.number)
    }

    /// The leader's list from this node's last sealed segment on. That segment's root hash shows whether they have diverged.
    async fn with_earlier_pages(
        &self,
        fetching: &Fetching<'_>,
        offered: Vec<SealedSegment>,
    ) -> Result<Vec<SealedSegment>, AnswerError> {
        let (mut list, mut first) = (Vec::new(), self.newest_sealed());
        let end = offered.first().map_or(0, |segment| segment.number);
        while first < end {
            let request = messages::parts(&SnapshotPageRequest { first });
            let body = self
                .call_leader(fetching.leader, &fetching.address, kind::SNAPSHOT_PAGE, request)
                .await?;
            let page = messages::decode_snapshot_page(body)?;
            let before = list.len();
            list.extend(
                page.into_iter()
                    .zip(first..end)
                    .map_while(|(it, number)| (it.number == number).then_some(it)),
            );
            if list.len() == before {
                return Err(failed(format!(
                    "node {} does not list its segment {first}",
                    fetching.leader
                )));
            }
            first += (list.len() - before) as u32;
            fetching.progress.tick();
        }
        list.extend(offered);
        Ok(list)
    }

    /// Answers a request for a page of the list of sealed segments.
    pub(crate) fn snapshot_page(&self, body: Bytes) -> Result<Vec<Bytes>, MalformedMessage> {
        let first = SnapshotPageRequest::decode(body)?.first as usize;
        let sealed = self.store.log().sealed_records();
        let rest = sealed.get(first..).unwrap_or_default();
        Ok(messages::encode_snapshot_page(
            &rest[..rest.len().min(messages::SNAPSHOT_PAGE_SEGMENTS)],
        ))
    }

    /// A log that has the last entry of a snapshot has everything before it.
    fn has_end_of(&self, list: &[SealedSegment]) -> bool {
        let last = list.last().map(|segment| segment.last_log_id);
        last.is_none_or(|last| self.store.log().id_at(last.index) == Some(last))
    }

    async fn missing(&self, list: &[SealedSegment]) -> Result<Vec<Missing>, AnswerError> {
        let (staging, list) = (self.store.staging(), list.to_vec());
        blocking(move || staging.missing(&list)).await
    }

    async fn expect_space(&self, needed: u64) -> Result<(), AnswerError> {
        let (store, wanted) =
            (self.store.clone(), needed.saturating_add(limits::DISK_RESERVE_BYTES));
        if needed == 0 || store.log().free_bytes() >= wanted {
            return Ok(());
        }
        let free = blocking(move || Ok(store.free_up_space(wanted))).await?;
        if free >= wanted {
            return Ok(());
        }
        // Deletes what was fetched before: the log needs the space.
        self.missing(&[]).await?;
        Err(failed(format!(
            "{needed} bytes of segments do not fit: {free} are free, {} of them are kept back",
            limits::DISK_RESERVE_BYTES
        )))
    }

    /// Fetches and checks every missing segment of a list: from the archive what it gives, the rest from the leader.
    async fn fetch_segments(
        &self,
        fetching: &mut Fetching<'_>,
        list: &[SealedSegment],
        bound: Option<&dyn DiskBound>,
    ) -> Result<(), AnswerError> {
        let mut missing = self.missing(list).await?;
        let needed = bytes_left(&missing);
        self.expect_space(needed).await?;
        if let Some(bound) = bound {
            for wanted in &missing {
                if !ticking(fetching.progress, bound.fetch(wanted)).await {
                    break;
                }
            }
            missing = self.missing(list).await?;
            self.note_fetched(fetching, needed.saturating_sub(bytes_left(&missing)));
        }
        for wanted in missing {
            self.fetch_from_leader(fetching, wanted).await?;
        }
        Ok(())
    }

    async fn fetch_from_leader(
        &self,
        fetching: &mut Fetching<'_>,
        wanted: Missing,
    ) -> Result<(), AnswerError> {
        let (staging, number) = (self.store.staging(), wanted.segment.number);
        let (leader, address) = (fetching.leader, fetching.address.clone());
        let offsets = (wanted.have..wanted.file_length).step_by(limits::SEGMENT_PIECE_LENGTH);
        let mut pieces = stream::iter(offsets)
            .map(|offset| self.fetch_piece(leader, &address, number, offset, false))
            .buffered(PIECES_IN_FLIGHT);
        while let Some(piece) = pieces.next().await {
            let (offset, bytes) = piece?;
            let (staging, length) = (staging.clone(), bytes.len() as u64);
            blocking(move || staging.write(number, offset, &bytes)).await?;
            self.note_fetched(fetching, length);
            fetching.from_leader += length;
            self.pace(fetching.started, fetching.from_leader).await;
        }
        drop(pieces);
        let (progress, segment) = (fetching.progress.clone(), wanted.segment);
        let finish = move || staging.finish(&segment, |_, _| progress.tick());
        let Err(error) = crate::world::blocking::io(finish).await else { return Ok(()) };
        if let Some(DivergentSegment(committed)) =
            error.get_ref().and_then(|cause| cause.downcast_ref())
        {
            return Err(self.reject_leader(leader, fetching.term, *committed));
        }
        // The leader may not know that its copy is damaged, and would offer it for ever.
        self.report_damaged(leader, number).await;
        Err(failed(error))
    }

    fn note_fetched(&self, fetching: &mut Fetching<'_>, bytes: u64) {
        self.catch_up.fetched(bytes);
        fetching.progress.tick();
        let (done, total) = self.catch_up.bytes();
        if let Some(seconds_left) = fetching.log.due(done, total) {
            tracing::info!(
                leader = fetching.leader,
                done,
                total,
                seconds_left,
                "fetching segments"
            );
        }
    }

    async fn call_leader(
        &self,
        leader: NodeId,
        address: &str,
        kind: u8,
        parts: Vec<Bytes>,
    ) -> Result<Bytes, AnswerError> {
        let pool = self.transport.pool.as_ref().ok_or_else(|| failed("this node runs alone"))?;
        pool.call(leader, address, Lane::Bulk, kind, parts, self.transport.progress())
            .await
            .map_err(failed)
    }

    pub(crate) async fn fetch_piece(
        &self,
        leader: NodeId,
        address: &str,
        number: u32,
        offset: u64,
        any_copy: bool,
    ) -> Result<(u64, Bytes), AnswerError> {
        let request = SegmentRequest {
            number,
            offset,
            length_max: limits::SEGMENT_PIECE_LENGTH as u64,
            doubted: false,
            any_copy,
        };
        let bytes =
            self.call_leader(leader, address, kind::SEGMENT, messages::parts(&request)).await?;
        if bytes.is_empty() {
            return Err(failed(format!("segment {number} ends at byte {offset} on node {leader}")));
        }
        Ok((offset, bytes))
    }

    /// Sleeps until `bytes` since `started` are within the configured rate.
    pub(crate) async fn pace(&self, started: Instant, bytes: u64) {
        let rate = self.catch_up.bytes_per_second;
        if rate > 0 {
            let due = Duration::from_secs_f64(bytes as f64 / rate as f64);
            tokio::time::sleep(due.saturating_sub(started.elapsed())).await;
        }
    }

    /// Answers a request for bytes of a sealed segment.
    pub(crate) async fn segment_bytes(
        &self,
        sender: NodeId,
        request: SegmentRequest,
    ) -> Result<Vec<Bytes>, AnswerError> {
        if request.doubted {
            self.check_doubted(sender, request.number);
        }
        let length = request.length_max.min(limits::SEGMENT_PIECE_LENGTH as u64) as usize;
        let store = self.store.clone();
        let read = move || match request.any_copy {
            true => store.damaged_bytes(request.number, request.offset, length),
            false => store.segment_bytes(request.number, request.offset, length),
        };
        let bytes = blocking(read).await?;
        Ok(vec![bytes])
    }
}

/// Runs file work on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Result<T, AnswerError> {
    crate::world::blocking::io(work).await.map_err(failed)
}

/// Progress of the fetch of missing segments, for status and metrics.
#[derive(Debug, Default)]
pub struct CatchUp {
    /// Bytes a second at most; 0 means no limit.
    pub bytes_per_second: u64,
    total: AtomicU64,
    done: AtomicU64,
    bound: OnceLock<Weak<dyn DiskBound>>,
}

impl CatchUp {
    /// With a limit of bytes a second; 0 means no limit.
    pub fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, ..Self::default() }
    }

    /// Call it before the node listens to its peers.
    pub(crate) fn bound_by(&self, bound: Weak<dyn DiskBound>) {
        self.bound.get_or_init(|| bound);
    }

    fn end(&self) {
        self.done.store(self.total.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    fn begin(&self, total: u64) {
        self.done.store(0, Ordering::Relaxed);
        self.total.store(total, Ordering::Relaxed);
    }

    fn fetched(&self, bytes: u64) {
        self.done.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Bytes fetched and bytes to fetch of the last or current transfer.
    pub fn bytes(&self) -> (u64, u64) {
        (self.done.load(Ordering::Relaxed), self.total.load(Ordering::Relaxed))
    }
}
