//! The Raft log, which is the ledger: `log/`, `vote`, `watermarks` and `MANIFEST`.
//!
//! A write waits in a queue until the writer thread has carried it out, in order; then its callback is called.
//! Appended frames can be read at once. A frame gets its position when it is appended. The position follows from the
//! frames of the log alone, so sealed segments are the same on every node.
//!
//! The first failed write or sync stops the store, and every later call fails with that error. Nothing is tried
//! again: after a failed sync, the next one may report success without having written anything.

pub(crate) mod compressed;
mod evict;
pub mod evicted;
pub mod files;
pub mod history;
mod install;
mod local_files;
pub(crate) mod lost_end;
mod next_segment;
mod open_files;
pub mod options;
pub(crate) mod queue;
mod read;
pub mod recovery;
mod seal;
pub(crate) mod sealed_list;
pub(crate) mod shared;
pub(crate) mod state;
#[doc(hidden)]
pub mod test_segments;
#[cfg(test)]
mod tests;
mod threads;
pub(crate) mod writer;

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use scribe_proof::index::TreeSize;

use self::evicted::Evicted;
use self::files::manifest::ManifestRecord;
use self::lost_end::{Loss, RestoreRule};
use self::next_segment::NextSegment;
use self::open_files::OpenFiles;
pub use self::options::{LogIdentity, LogOptions, LogStats, LogTail, RecoveredLog, SealedDamage};
use self::queue::{Item, Queue, poisoned};
use self::recovery::{Recovered, recover};
use self::shared::{Counters, Order, Shared};
use self::state::{FrameMeta, LogState, at_most, show};
use self::threads::Threads;
use self::writer::Writer;
use super::damage::{Suspects, corrupt, invalid, is_damage};
use super::error::StoreError;
use super::paths::LOG_DIR;
use super::segment::erased::is_filtered;
use super::segment::format::{FooterState, SEGMENT_HEADER_LENGTH, SealedSegment, sealed_path};
use super::segment::frame::{
    self, FRAME_LENGTH_MAX, Frame, FramePosition, LogId, LogIndex, Vote, private_crc,
};
use super::segment::reader::Frames;
use crate::compress::file::Blocks;
use crate::world::disk::{Disk, DiskFile};
use crate::world::worker::Condition;

pub use self::queue::Flushed;

/// Offsets in a segment are 32-bit numbers, and the last frame may begin right below the limit.
const SEGMENT_BYTES_CEILING: u64 = 1 << 31;

/// Decompressed blocks of sealed files that stay in memory: 16 MiB.
const CACHED_BLOCKS: usize = 256;
/// Sparse tables of evicted segments that stay in memory: about 6 MiB.
const CACHED_SPARSE_TABLES: usize = 1_024;

/// A test ledger's own size wins over the options.
fn segment_bytes_max(options: &LogOptions, identity: LogIdentity) -> u64 {
    let own = test_segments::TestSegments::bytes_of(identity.cluster_id);
    own.unwrap_or(options.segment_bytes_max.min(SEGMENT_BYTES_CEILING))
}

/// The Raft log of this node. Clone = another handle. Dropping the last handle stops the threads.
#[derive(Debug, Clone)]
pub struct Log {
    pub(super) inner: Arc<Shared>,
    threads: Arc<Threads>,
}

impl Log {
    /// Queues the sealed segment that has this log index for a check.
    pub fn suspect_at(&self, index: LogIndex) {
        let state = self.inner.state.lock();
        let number = state.sealed_segment_of(index).map(|sealed| sealed.number);
        drop(state);
        if let Some(number) = number {
            self.suspects().add(number);
        }
    }

    /// Drops the frames of sealed segments from memory: they may have values that the files have lost.
    pub(crate) fn uncache_sealed(&self) {
        self.inner.blocks.clear();
        let mut state = self.inner.state.lock();
        let last = state.sealed.last().map(|sealed| sealed.last_log_id);
        state.cache.shrink(0, last);
    }

    /// Whether followers must get this frame in its segment's file: as a log entry, it would make them seal other
    /// bytes than all others have sealed. Then [`Log::purge_due`] reaches the end of that segment.
    pub fn travels_as_file(&self, frame: &Frame) -> bool {
        let end =
            self.inner.state.lock().sealed_segment_of(frame.log_id.index).map(|it| it.last_log_id);
        let is_file = end.is_some() && is_filtered(frame);
        if is_file {
            let mut state = self.inner.state.lock();
            state.unreadable = state.unreadable.max(end);
        }
        is_file
    }

    pub(crate) fn suspects(&self) -> &Suspects {
        &self.inner.suspects
    }

    /// Opens the file of a sealed segment anew, because another file took its place, and keeps its sparse table.
    pub(crate) fn replaced(&self, segment: &SealedSegment) {
        let inner = &self.inner;
        let mut state = inner.state.lock();
        let sealed = Arc::make_mut(&mut state.sealed);
        if let Some(known) =
            sealed.get_mut(segment.number as usize).filter(|known| known.is_same(segment))
        {
            known.sparse = segment.sparse.clone();
        }
        inner.files.lock().forget(segment.number);
        drop(state);
        self.measure(segment);
        self.is_back(segment);
    }

    /// Opens or creates the log in `dir` and cuts a torn end.
    ///
    /// # Errors
    /// [`StoreError::Locked`], [`StoreError::OtherCluster`], [`StoreError::OtherNode`], [`StoreError::NewerFormat`],
    /// [`StoreError::Damaged`], or what the operating system refuses.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        identity: LogIdentity,
        mut options: LogOptions,
    ) -> Result<(Self, RecoveredLog), StoreError> {
        options.segment_bytes_max = segment_bytes_max(&options, identity);
        let recovered = recover(&disk, dir, Some(identity), &options, Loss::Refuse)?;
        Self::start(disk, dir, options, recovered)
    }

    /// As [`Log::open`], but if acknowledged frames at the end are damaged and `rule` allows it, cuts the log there.
    /// Then the directory is marked, and this node must not vote: see [`super::log::lost_end`].
    ///
    /// # Errors
    /// As [`Log::open`].
    pub(crate) fn open_or_restore(
        disk: Arc<dyn Disk>,
        dir: &Path,
        identity: LogIdentity,
        mut options: LogOptions,
        rule: &RestoreRule,
    ) -> Result<(Self, RecoveredLog), StoreError> {
        options.segment_bytes_max = segment_bytes_max(&options, identity);
        let recovered = recover(&disk, dir, Some(identity), &options, Loss::Restore(rule))?;
        Self::start(disk, dir, options, recovered)
    }

    fn start(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: LogOptions,
        recovered: Recovered,
    ) -> Result<(Self, RecoveredLog), StoreError> {
        let Recovered { sealed, open, last, chain, .. } = recovered;
        let mut files = OpenFiles::new(options.files_open_max);
        let current = recovered.newest;
        if let Some((number, file)) = &current {
            files.keep(*number, file.clone());
        }
        let marks = recovered.marks.marks();
        let mut state = LogState::new(sealed, open, last, chain);
        state.committed = at_most(marks.committed, last);
        state.purged = marks.purged;
        state.vote = recovered.vote.vote();
        let sealed_last = state.sealed.last().map(|sealed| sealed.last_log_id);
        let report = RecoveredLog {
            sealed: state.sealed.clone(),
            first_unsealed: state.open.front().map_or_else(
                || sealed_last.map_or(LogIndex(0), |last| last.index.next()),
                |open| open.first,
            ),
            last,
            cut_bytes: recovered.cut_bytes,
            sealed_damage: recovered.sealed_damage,
            lost: recovered.accepted_damage,
            warnings: recovered.warnings,
        };
        let vote_term = state.vote.map_or(0, |vote| vote.term);
        let inner = Arc::new(Shared {
            disk,
            dir: dir.to_path_buf(),
            log_dir: dir.join(LOG_DIR),
            identity: recovered.identity,
            next: options.preallocate.then(NextSegment::new),
            options,
            order: Mutex::new(Order { vote_term, staged: None, deferred: Vec::new() }),
            state: Mutex::new(state),
            flushed_changed: Condition::new(),
            queue: Queue::default(),
            files: Mutex::new(files),
            evicted: Mutex::new(Evicted { segments: recovered.evicted, elsewhere: None }),
            local: Mutex::default(),
            sparse_tables: Cache::new(CACHED_SPARSE_TABLES),
            blocks: Blocks::new(CACHED_BLOCKS),
            suspects: Suspects::default(),
            manifest: Mutex::new(recovered.manifest),
            counters: Counters::default(),
            lock: Mutex::new(Some(recovered.lock)),
        });
        for damage in &report.sealed_damage {
            inner.suspects.add(damage.segment);
        }
        let writer = Writer::new(inner.clone(), current, recovered.vote, recovered.marks);
        let threads = Arc::new(Threads::start(inner.clone(), writer)?);
        let log = Self { inner, threads };
        let here = report.sealed.iter().filter(|segment| !log.is_evicted(segment.number));
        here.for_each(|segment| log.measure(segment));
        Ok((log, report))
    }

    /// Appends frames. They can be read when this returns; `done` is called when they are on disk.
    ///
    /// Log indexes must be consecutive, and terms must not decrease.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidInput`] if a rule is broken: nothing was changed. Otherwise the store has stopped.
    /// `done` gets the error, too.
    pub fn append(&self, frames: Vec<Frame>, done: Flushed) -> io::Result<()> {
        let inner = &self.inner;
        if let Err(error) = inner.queue.check() {
            return refuse(done, error);
        }
        let private: Vec<u32> = frames.iter().map(|frame| private_crc(&frame.private)).collect();
        let mut order = inner.order.lock();
        let mut cursor = inner.state.lock().cursor();
        if let Err(error) = check_order(cursor.last, &frames) {
            drop(order);
            return refuse(done, error);
        }
        if let Err(error) = inner.push_deferred(&mut order) {
            drop(order);
            return refuse(done, error);
        }
        // Encoded without the lock that readers take: the end of the log cannot move while `order` is held.
        let cluster_id = inner.identity.cluster_id;
        let placed: Vec<_> = frames
            .into_iter()
            .zip(private)
            .map(|(frame, crc)| cursor.place(frame, crc, &inner.options, cluster_id))
            .collect();
        inner.state.lock().commit(&placed, &cursor, order.vote_term);
        let pushed = inner.queue.push(Item::Append(placed.into(), done));
        drop(order);
        pushed
    }

    /// Removes all frames behind `keep` (`None`: all), in order with appends. They cannot be read when this returns;
    /// `done` is called when no crash can bring them back.
    ///
    /// While checked segments that reach beyond `keep` wait to be installed, the frames stay on disk: until the
    /// segments replace them, or until the next append. openraft cuts before it installs, and the cut frames may be
    /// acknowledged entries that a majority needs: they must stay until the installed segments count. Crash here: the
    /// log is as before the cut, like that of a node that never received the cut.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidInput`] if the log does not have `keep`, or frames behind it are sealed or committed.
    pub fn truncate_after(&self, keep: Option<LogId>, done: Flushed) -> io::Result<()> {
        let inner = &self.inner;
        if let Err(error) = inner.queue.check() {
            return refuse(done, error);
        }
        let mut order = inner.order.lock();
        let cut = inner.state.lock().cut(keep);
        let cut = match cut {
            Ok(cut) => cut,
            Err(error) => {
                drop(order);
                return refuse(done, error);
            }
        };
        if order.staged.map(|staged| staged.index) > keep.map(|keep| keep.index) {
            order.deferred.push(cut);
            drop(order);
            done.complete(Ok(()));
            return Ok(());
        }
        if let Err(error) = inner.push_deferred(&mut order) {
            drop(order);
            return refuse(done, error);
        }
        let pushed = inner.queue.push(Item::Cut(cut, done));
        drop(order);
        pushed
    }

    /// Saves a vote, in order with appends: frames appended before are on disk before the vote is.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidInput`] if its term is lower than that of the last vote.
    pub fn save_vote(&self, vote: Vote, done: Flushed) -> io::Result<()> {
        let inner = &self.inner;
        if let Err(error) = inner.queue.check() {
            return refuse(done, error);
        }
        let mut order = inner.order.lock();
        if vote.term < order.vote_term {
            let message =
                format!("vote has term {}, allowed {} or later", vote.term, order.vote_term);
            drop(order);
            return refuse(done, invalid(message));
        }
        order.vote_term = vote.term;
        let pushed = inner.queue.push(Item::Vote(vote, done));
        drop(order);
        pushed
    }

    /// The last vote that is on disk.
    pub fn vote(&self) -> Option<Vote> {
        self.inner.state.lock().vote
    }

    /// Remembers the last committed frame. Not synced: after a crash it may be an earlier one.
    pub fn save_committed(&self, id: Option<LogId>) {
        let mut state = self.inner.state.lock();
        let id = at_most(id, state.flushed);
        if id.map(|id| id.index) > state.committed.map(|id| id.index) {
            state.committed = id;
        }
    }

    /// The last frame known to be committed; after a restart it may be an earlier one.
    pub fn committed(&self) -> Option<LogId> {
        self.inner.state.lock().committed
    }

    /// Moves the purge watermark. Changes no segment: the frames can still be read.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidInput`] beyond the last sealed frame.
    pub fn purge(&self, id: LogId) -> io::Result<()> {
        let inner = &self.inner;
        {
            let mut state = inner.state.lock();
            let sealed_last = state.sealed.last().map(|sealed| sealed.last_log_id);
            if Some(id.index) > sealed_last.map(|last| last.index) {
                return Err(invalid(format!(
                    "purge is asked up to {id}, allowed up to {}, the last sealed",
                    show(sealed_last)
                )));
            }
            if Some(id.index) <= state.purged.map(|purged| purged.index) {
                return Ok(());
            }
            state.purged = Some(id);
        }
        inner.queue.push(Item::Marks)
    }

    /// The purge watermark.
    pub fn purged(&self) -> Option<LogId> {
        self.inner.state.lock().purged
    }

    /// Log index of the first frame; `None` for an empty log.
    pub fn first(&self) -> Option<LogIndex> {
        let state = self.inner.state.lock();
        let sealed = state.sealed.first().map(|sealed| sealed.first_log_index);
        sealed.or_else(|| state.open.front().map(|open| open.first))
    }

    /// The last frame, on disk or still in memory.
    pub fn last(&self) -> Option<LogId> {
        self.inner.state.lock().last
    }

    /// The last frame that is on disk.
    pub fn flushed(&self) -> Option<LogId> {
        self.inner.state.lock().flushed
    }

    /// The size at which this log seals a segment. A test ledger has its own.
    pub fn segment_bytes_max(&self) -> u64 {
        self.inner.options.segment_bytes_max
    }

    /// Whose data this is.
    pub fn identity(&self) -> LogIdentity {
        self.inner.identity
    }

    /// Frames of a range of log indexes, from memory where possible.
    ///
    /// Ends at a gap, at the end of the log, or before it exceeds `bytes_max`, but has at least one frame.
    pub fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Frame>> {
        self.inner.read(range, bytes_max, true)
    }

    /// The first frames of a range, as far as they are in memory; at most `bytes_max` bytes, but at least one frame.
    pub fn read_cached(&self, range: Range<u64>, bytes_max: usize) -> Vec<Frame> {
        self.inner.read_cached(range, bytes_max)
    }

    /// As [`Log::read`], but from disk only; ends before the first frame that is not on disk yet.
    #[cfg(any(test, feature = "fuzzing"))]
    pub(crate) fn read_from_disk(
        &self,
        range: Range<u64>,
        bytes_max: usize,
    ) -> io::Result<Vec<Frame>> {
        self.inner.read(range, bytes_max, false)
    }

    /// Position of a frame; `None` if the log does not have it. For a sealed segment this reads headers from disk.
    pub fn position(&self, index: LogIndex) -> Option<FramePosition> {
        if let Some(position) = self.inner.state.lock().position(index) {
            return Some(position);
        }
        self.inner.sealed_position(index).ok().flatten()
    }

    /// Where the frames up to `last` end in a segment that is not sealed; `None` if it has none of them.
    pub(crate) fn unsealed_end(&self, segment: u32, last: LogIndex) -> Option<u32> {
        let state = self.inner.state.lock();
        let open = state.open_segment(segment)?;
        let count = last.0.checked_sub(open.first.0)? + 1;
        open.frames.iter().take(count as usize).next_back().map(FrameMeta::end)
    }

    /// The frame at a position from [`Log::position`], with all its CRCs checked.
    pub(crate) fn frame_at(&self, position: FramePosition) -> io::Result<Frame> {
        let inner = &self.inner;
        {
            let state = inner.state.lock();
            let cached = state
                .open_segment(position.segment)
                .and_then(|open| open.index_at(position.offset))
                .and_then(|index| state.cache.get(index));
            if let Some(cached) = cached {
                return Ok(cached.frame.clone());
            }
        }
        if position.length as usize > FRAME_LENGTH_MAX {
            return Err(invalid(format!(
                "frame at {position:?} is longer than a frame may be, {FRAME_LENGTH_MAX} bytes"
            )));
        }
        let file = inner.segment_file(position.segment)?;
        let mut bytes = vec![0; position.length as usize];
        file.read_exact_at(&mut bytes, u64::from(position.offset))?;
        let parsed = frame::parse(&bytes.into())
            .map_err(|error| corrupt(format!("frame at {position:?}: {error}")))?;
        Ok(parsed.frame)
    }

    /// The frame at a position, if it is in memory.
    pub fn cached(&self, position: FramePosition) -> Option<Frame> {
        let state = self.inner.state.lock();
        let open = state.open_segment(position.segment)?;
        let cached = state.cache.get(open.index_at(position.offset)?)?;
        Some(cached.frame.clone())
    }

    /// Bytes of a segment file, unchecked. Bytes that are not on disk yet come from memory.
    pub(crate) fn read_raw(&self, segment: u32, offset: u32, length: u32) -> io::Result<Bytes> {
        let inner = &self.inner;
        let end = u64::from(offset) + u64::from(length);
        let (mut at, mut parts) = (offset, Vec::new());
        {
            let state = inner.state.lock();
            while u64::from(at) < end
                && let Some(open) = state.open_segment(segment)
                && let Some(index) = open.index_at(at)
                && let (Some(meta), Some(cached)) = (open.meta(index), state.cache.get(index))
            {
                let step = (end.min(u64::from(meta.end())) - u64::from(at)) as usize;
                parts.push((cached.clone(), (at - meta.offset) as usize, step));
                at += step as u32;
            }
        }
        // Every write needs that lock, so the bytes are copied without it.
        let mut out = Vec::with_capacity((at - offset) as usize);
        for (frame, start, length) in parts {
            if frame.slice(start, length, &mut out).is_none() {
                break;
            }
        }
        let cached = out.len();
        if cached == length as usize {
            return Ok(out.into());
        }
        let file = inner.segment_file(segment)?;
        // Checked before memory is reserved: `length` may come from a damaged index.
        let found = file.len()?;
        if end > found {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                format!("segment {segment} has {found} bytes, asked for {offset} to {end}"),
            ));
        }
        out.resize(length as usize, 0);
        file.read_exact_at(&mut out[cached..], u64::from(offset) + cached as u64)?;
        Ok(out.into())
    }

    /// The file of a segment.
    pub fn segment_file(&self, segment: u32) -> io::Result<Arc<dyn DiskFile>> {
        self.inner.segment_file(segment)
    }

    /// The frames of a sealed segment, from byte `offset` on, where the tree has `tree_size` leaves.
    pub(crate) fn frames(
        &self,
        sealed: &SealedSegment,
        offset: u64,
        tree_size: TreeSize,
    ) -> io::Result<Frames<'_>> {
        let suspects = &self.inner.suspects;
        let file = self.segment_file(sealed.number).inspect_err(|error| {
            if is_damage(error) {
                suspects.add(sealed.number);
            }
        })?;
        let (path, range) = (sealed_path(sealed), offset..sealed.body_length);
        Ok(Frames::new(&file, sealed.number, &path, range, tree_size).reporting_to(suspects))
    }

    pub(crate) fn frames_of(&self, sealed: &SealedSegment) -> io::Result<Frames<'_>> {
        let start = SEGMENT_HEADER_LENGTH as u64;
        self.frames(sealed, start, sealed.footer.start_size)
    }

    /// The end of the log, where the next frame goes if it fits.
    pub fn tail(&self) -> LogTail {
        let state = self.inner.state.lock();
        let open = state.open.back();
        let sealed = state.sealed.last();
        LogTail {
            segment: open.map(|o| o.number).or(sealed.map(|s| s.number)).unwrap_or(0),
            offset: open.map_or_else(|| sealed.map_or(0, |s| s.body_length as u32), |o| o.end()),
            last: state.last,
        }
    }

    /// Bytes of the log up to the end of this frame, the same on every node. `None` if only the disk could tell.
    pub fn length_through(&self, index: LogIndex) -> Option<u64> {
        let state = self.inner.state.lock();
        let sealed = state.sealed_body_bytes;
        if state.sealed.last().is_some_and(|last| last.last_log_id.index == index) {
            return Some(sealed);
        }
        let frame = state.position(index)?;
        let before = state.open.iter().filter(|open| open.number < frame.segment);
        let open = before.map(|open| open.end()).chain([frame.offset, frame.length]);
        Some(sealed + open.map(u64::from).sum::<u64>())
    }

    /// The sealed segments, oldest first. Reads the footer of each evicted one: [`Log::sealed_records`] reads nothing.
    pub fn sealed(&self) -> Arc<Vec<SealedSegment>> {
        let records = self.sealed_records();
        if self.evicted_segments() == 0 {
            return records;
        }
        Arc::new(records.iter().map(|record| self.with_sparse_table(record)).collect())
    }

    /// As [`Log::sealed`], but the evicted segments lack their sparse tables. A seal or an eviction copies the list if a
    /// caller still holds it.
    pub fn sealed_records(&self) -> Arc<Vec<SealedSegment>> {
        self.inner.state.lock().sealed.clone()
    }

    /// One of [`Log::sealed_records`].
    pub(crate) fn sealed_record(&self, number: u32) -> Option<SealedSegment> {
        self.inner.state.lock().sealed_segment(number).cloned()
    }

    /// Writes and syncs the footer of the oldest unsealed segment. Blocks.
    ///
    /// Call it when the **first frame of the next segment is committed**, not earlier: until then a shorter frame may
    /// replace it and still fit into this segment. The segment is sealed after [`Log::manifest_append`] of its
    /// [`ManifestRecord::Sealed`]; until then this call may be repeated, with the same result.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidInput`] if the segment is not the next one, not full, or does not match `footer`.
    pub(crate) fn seal_segment(
        &self,
        segment: u32,
        footer: FooterState,
    ) -> io::Result<SealedSegment> {
        self.inner.seal_segment(segment, footer)
    }

    /// Appends a record to the MANIFEST and syncs it. Blocks.
    pub(crate) fn manifest_append(&self, record: ManifestRecord) -> io::Result<()> {
        let inner = &self.inner;
        inner.queue.check()?;
        let mut manifest = inner.manifest.lock();
        if let ManifestRecord::Sealed(sealed) = &record {
            let state = inner.state.lock();
            let next = state.open.front().filter(|_| state.open.len() > 1).map(|open| open.number);
            if next != Some(sealed.number) {
                return Err(invalid(format!(
                    "segment {} is recorded as sealed, allowed {next:?}",
                    sealed.number
                )));
            }
        }
        if let Err(error) = manifest.append(&record) {
            return Err(poisoned(&inner.poison(&error.to_string())));
        }
        if let ManifestRecord::Sealed(sealed) = record {
            let mut state = inner.state.lock();
            inner.local.lock().insert(&sealed, None);
            state.push_sealed(*sealed);
            state.open.pop_front();
        }
        Ok(())
    }

    /// Free bytes of the disk; 0 if the disk does not say.
    pub fn free_bytes(&self) -> u64 {
        self.inner.disk.free_bytes(&self.inner.dir).unwrap_or(0)
    }

    /// The first error, if the store has stopped.
    pub fn poisoned(&self) -> Option<String> {
        self.inner.queue.first_error()
    }

    /// Stops the store because of an error outside the log, in tree files or index. Every later call fails with it.
    pub(crate) fn poison(&self, error: &str) {
        self.inner.poison(error);
    }

    /// Writes what is queued, stops the threads and unlocks the directory. Later calls fail.
    pub fn shutdown(&self) {
        self.threads.stop();
    }

    /// Counters since the log was opened.
    pub fn stats(&self) -> LogStats {
        self.inner.counters.read()
    }
}

fn refuse(done: Flushed, error: io::Error) -> io::Result<()> {
    done.complete(Err(io::Error::new(error.kind(), error.to_string())));
    Err(error)
}

fn check_order(mut last: Option<LogId>, frames: &[Frame]) -> io::Result<()> {
    for frame in frames {
        frame.check().map_err(|error| invalid(format!("frame {}: {error}", frame.log_id)))?;
        if let Some(last) = last
            && (frame.log_id.index != last.index.next() || frame.log_id.term < last.term)
        {
            return Err(invalid(format!("frame {} is appended behind {last}", frame.log_id)));
        }
        last = Some(frame.log_id);
    }
    Ok(())
}
