//! Files whose reads are requests to the archive.
//!
//! The store reads on threads that may block. The requests run on a thread of their own, so that no worker of the node can
//! wait for itself. The simulated world has one thread: there, the store answers such a request at once or not at all.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant};

use super::ahead::SegmentPieces;
use super::bucket::{Bucket, BucketError};
use super::cursor::{Cursor, Place, Unit};
use super::fetch::FetchError;
use super::source::ArchivableLog;
use crate::bulk_hash::BulkHasher;
use crate::limits;
use crate::not_ready::{self, Cause};
use crate::store::damage::corrupt;
use crate::store::log::evicted::Elsewhere;
use crate::store::segment::format::SealedSegment;
use crate::store::{Finished, Missing, Repair, Staging};
use crate::world::blocking;
use crate::world::disk::DiskFile;

/// A piece of up to so many bytes is read whole: its head would take a request, too.
const SMALL_LENGTH: u64 = 64 * 1_024;

/// Where a segment's pieces begin.
type Places = Arc<[u64]>;

/// What a fetch does with a compressed piece that has a damaged block.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Damaged {
    Refuse,
    /// Takes its other blocks: another copy may have the damaged frames.
    Salvage,
}

/// Bytes of one piece.
struct Part {
    piece: Place,
    within: Range<u64>,
    reads_whole: bool,
}

impl Part {
    /// The parts of a range of a segment. Each piece seems to reach the next one: a short read shows a gap.
    fn all(segment: &SealedSegment, starts: &[u64], range: &Range<u64>) -> Vec<Part> {
        let (mut parts, mut at) = (Vec::new(), range.start);
        while at < range.end {
            let after = starts.partition_point(|start| *start <= at);
            let start = starts[..after].last().copied().unwrap_or(0);
            let end = starts.get(after).copied().unwrap_or(segment.file_length.max(range.end));
            let within = at - start..end.min(range.end) - start;
            let reads_whole = end - start <= SMALL_LENGTH.max(within.end - within.start);
            parts.push(Part {
                piece: Place { segment: segment.number, offset: start },
                within,
                reads_whole,
            });
            at = end;
        }
        parts
    }

    async fn read(self, bucket: Bucket) -> Result<Bytes, BucketError> {
        let name = self.piece.name();
        if !self.reads_whole {
            return Ok(bucket.read_range(&name, self.within).await?.unwrap_or_default());
        }
        let whole = bucket.read(&name).await?.unwrap_or_default();
        let within = |at: u64| whole.len().min(at as usize);
        Ok(whole.slice(within(self.within.start)..within(self.within.end)))
    }
}

/// The archive as a source of segment files.
#[derive(Debug)]
pub struct Remote {
    this: Weak<Self>,
    bucket: Bucket,
    requests: Handle,
    /// Of each segment that was read or evicted since the start: then a read needs no list.
    pieces: Mutex<BTreeMap<u32, Places>>,
    reads: Mutex<BTreeMap<u32, (Instant, u32)>>,
    /// Segments that are read often, and should be here again.
    wanted: Mutex<BTreeSet<u32>>,
    /// Rung for each of them.
    pub asked: Notify,
    /// Counters since the start.
    pub stats: RemoteStats,
}

/// Counters of reads of evicted segments.
#[derive(Debug, Default)]
pub struct RemoteStats {
    /// Reads.
    pub reads: AtomicU64,
    /// Time they took, microseconds.
    pub reads_us: AtomicU64,
}

impl Remote {
    /// Starts the thread for the requests.
    ///
    /// # Errors
    /// The system starts no thread.
    #[cfg(not(feature = "simulation"))]
    pub fn start(bucket: Bucket) -> io::Result<Arc<Self>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let remote = Self::new(bucket, runtime.handle().clone());
        let this = Arc::downgrade(&remote);
        std::thread::Builder::new().name("archive".to_owned()).spawn(move || {
            runtime.block_on(async {
                // Ends with the node.
                while this.strong_count() > 0 {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            });
        })?;
        Ok(remote)
    }

    /// Uses the runtime of the simulated machine.
    ///
    /// # Errors
    /// None.
    #[cfg(feature = "simulation")]
    pub fn start(bucket: Bucket) -> io::Result<Arc<Self>> {
        Ok(Self::new(bucket, Handle::current()))
    }

    fn new(bucket: Bucket, requests: Handle) -> Arc<Self> {
        Arc::new_cyclic(|this: &Weak<Self>| Self {
            this: this.clone(),
            bucket,
            requests,
            pieces: Mutex::default(),
            reads: Mutex::default(),
            wanted: Mutex::default(),
            asked: Notify::new(),
            stats: RemoteStats::default(),
        })
    }

    /// Takes a segment that should be here again.
    pub fn next_wanted(&self) -> Option<u32> {
        self.wanted.lock().pop_first()
    }

    /// Runs a request for each item on the thread for requests, several at once, and waits for all.
    fn each<I: Send + 'static, T: Send + 'static, F>(
        &self,
        items: Vec<I>,
        request: fn(I, Bucket) -> F,
    ) -> io::Result<Vec<T>>
    where
        F: Future<Output = Result<T, BucketError>> + Send + 'static,
    {
        if items.is_empty() {
            return Ok(Vec::new());
        }
        if !super::local_reads::may_wait() {
            return Err(unreachable_archive(&"this read must not wait for it"));
        }
        let bucket = self.bucket.clone();
        let requests = stream::iter(items).map(move |item| request(item, bucket.clone()));
        let all = requests.buffered(limits::ARCHIVE_REQUESTS_AT_ONCE).try_collect::<Vec<T>>();
        let answer = blocking::wait(&self.requests, all);
        let answer = answer.ok_or_else(|| unreachable_archive(&"the node is stopping"))?;
        answer.map_err(|error| match error.is_damage() {
            true => corrupt(error),
            false => unreachable_archive(&error),
        })
    }

    /// The bytes of each range. Those that the archive lacks are left out.
    fn read_listed(&self, ranges: &[(&SealedSegment, Range<u64>)]) -> io::Result<Vec<Bytes>> {
        let numbers: Vec<u32> = ranges.iter().map(|(segment, _)| segment.number).collect();
        let (mut parts, mut counts) = (Vec::new(), Vec::new());
        for ((segment, range), starts) in ranges.iter().zip(self.piece_starts(&numbers)?) {
            let own = Part::all(segment, &starts, range);
            counts.push(own.len());
            parts.extend(own);
        }
        let shared = parts.chunk_by(|one, next| one.piece == next.piece);
        let shared =
            shared.filter(|same| same.len() > 1 && !same[0].reads_whole).map(|same| same[0].piece);
        self.each(shared.collect(), |piece: Place, bucket| async move {
            bucket.learn_head(&piece.name()).await
        })?;
        let mut found = self.each(parts, Part::read)?.into_iter();
        let joined = counts.into_iter().map(|count| match count {
            1 => found.next().unwrap_or_default(),
            _ => found.by_ref().take(count).collect::<Vec<_>>().concat().into(),
        });
        Ok(joined.collect())
    }

    fn count(&self, segment: u32, began: Instant) {
        let mut reads = self.reads.lock();
        let (since, count) = reads.entry(segment).or_insert((began, 0));
        if since.elapsed() > Duration::from_millis(limits::EVICTED_READS_MS) {
            (*since, *count) = (began, 0);
        }
        *count += 1;
        if *count == limits::EVICTED_READS_MAX {
            self.wanted.lock().insert(segment);
            self.asked.notify_one();
        }
    }

    /// All bytes of a segment file, piece after piece. `take` adds each to `into`, on a thread that may block.
    async fn fetch<T: Send + 'static>(
        &self,
        segment: &SealedSegment,
        damaged: Damaged,
        mut into: T,
        take: fn(&mut T, u64, &Bytes) -> io::Result<()>,
    ) -> Result<T, FetchError> {
        let (mut end, mut places) = (0, Vec::new());
        let mut pieces = SegmentPieces::list(&self.bucket, segment.number).await?;
        while let Some(place) = pieces.next_place().filter(|place| place.offset <= end) {
            let bytes = match pieces.read(place).await {
                Err(error) if error.is_damage() && damaged == Damaged::Salvage => {
                    Some(self.bucket.salvage(place).await?.ok_or(error)?)
                }
                read => read?.map(|found| found.bytes),
            };
            let bytes = bytes.ok_or_else(|| FetchError::missing(place))?;
            let bytes = bytes.slice(bytes.len().min((end - place.offset) as usize)..);
            if bytes.is_empty() {
                continue;
            }
            let length = bytes.len() as u64;
            let taken = blocking::io(move || take(&mut into, end, &bytes).map(|()| into));
            into = taken.await.map_err(|error| FetchError::incomplete(place.name(), error))?;
            places.push(place.offset);
            end += length;
        }
        if end != segment.file_length {
            return Err(FetchError::missing(Place { segment: segment.number, offset: end }));
        }
        self.pieces.lock().insert(segment.number, places.into());
        Ok(into)
    }

    /// Reads a whole segment back, and compares it with the own record. Only then may the own file be deleted.
    ///
    /// # Errors
    /// The store does not answer, a piece is missing, or has other bytes.
    pub async fn confirm(&self, segment: &SealedSegment) -> Result<(), FetchError> {
        self.expect_owner(segment).await?;
        let parts = (BulkHasher::default(), Vec::new(), segment.body_length);
        let read = self.fetch(
            segment,
            Damaged::Refuse,
            parts,
            |(body, footer, body_length), offset, bytes| {
                let left = body_length.saturating_sub(offset) as usize;
                let (frames, behind) = bytes.split_at(left.min(bytes.len()));
                body.update(frames);
                footer.extend_from_slice(behind);
                Ok(())
            },
        );
        let (body, footer, _) = read.await?;
        if body.finish() == segment.body_sha256 && footer == segment.encode_footer() {
            return Ok(());
        }
        let reason = "is not the segment that this node has".to_owned();
        Err(FetchError::Incomplete { name: Place::directory(segment.number), reason })
    }

    /// As [`Remote::confirm`], also after erasures, which change the segment's hash. Then the archive is compared with the
    /// own file.
    ///
    /// # Errors
    /// As [`Remote::confirm`].
    pub async fn confirm_own(
        &self,
        segment: &SealedSegment,
        own: impl ArchivableLog,
    ) -> Result<(), FetchError> {
        self.expect_owner(segment).await?;
        let cursor = Cursor::behind(segment.before(&own.sealed()), segment.cluster_id);
        let read =
            self.fetch(segment, Damaged::Refuse, (own, cursor), |(own, cursor), offset, bytes| {
                let from = *cursor;
                let segment = own.sealed()[from.place.segment as usize].clone();
                let checked = cursor.advance(bytes, false, |_, _, unit| match unit {
                    // A read replica may have got filtered frames, and then has sealed them with another hash.
                    Unit::Footer(found)
                        if !segment.is_same(&SealedSegment {
                            body_sha256: segment.body_sha256,
                            ..found.clone()
                        }) =>
                    {
                        Err("it is not the footer that this node has".to_owned())
                    }
                    _ => Ok(()),
                });
                checked.map_err(corrupt)?;
                let length = segment.body_length.saturating_sub(offset).min(bytes.len() as u64);
                let ours = own.read(segment.number, offset, length)?;
                match own.is_same(&from, &ours, &bytes.slice(..ours.len()))? {
                    true => Ok(()),
                    false => Err(corrupt("is not the segment that this node has")),
                }
            });
        read.await.map(drop)
    }

    async fn expect_owner(&self, segment: &SealedSegment) -> Result<(), FetchError> {
        if self.bucket.owner().await?.is_none_or(|owner| owner.cluster_id != segment.cluster_id) {
            let message = format!("{} is not this ledger's archive now", self.bucket.url());
            return Err(BucketError::new(message).into());
        }
        Ok(())
    }

    /// Fetches a segment that this node lacks, and checks it against the leader's record of it.
    pub async fn stage(&self, staging: Staging, wanted: Missing) -> Result<(), FetchError> {
        let segment = wanted.segment.clone();
        let filled = self.fetch(
            &segment,
            Damaged::Refuse,
            (staging, wanted),
            |(staging, wanted), offset, bytes| {
                let known = wanted.have.saturating_sub(offset);
                match bytes.get(known as usize..) {
                    None | Some([]) => Ok(()),
                    Some(new) => staging.write(wanted.segment.number, offset + known, new),
                }
            },
        );
        let (staging, wanted) = filled.await?;
        let finished = blocking::io(move || staging.finish(&wanted.segment, |_, _| {})).await;
        finished.map_err(|error| FetchError::incomplete(Place::directory(segment.number), error))
    }

    /// Fills a repair from the archive. Returns the bytes of the file that is in its place then.
    ///
    /// # Errors
    /// The store does not answer, a piece is missing, or has other bytes.
    pub async fn refill(&self, repair: Repair) -> Result<u64, FetchError> {
        let before = repair.have();
        let mut finished = self.fill_rest(repair.clone()).await?;
        // No progress: the bytes from other copies may be the wrong ones.
        if matches!(finished, Finished::Wrong(_)) && before > 0 && repair.have() <= before {
            let part = repair.clone();
            let _ = blocking::run(move || part.clear()).await;
            finished = self.fill_rest(repair.clone()).await?;
        }
        match finished {
            Finished::Repaired(bytes) => Ok(bytes),
            Finished::Wrong(reason) => Err(FetchError::Incomplete {
                name: Place::directory(repair.segment().number),
                reason,
            }),
        }
    }

    async fn fill_rest(&self, repair: Repair) -> Result<Finished, FetchError> {
        let segment = repair.segment().clone();
        let (part, before) = (repair.clone(), repair.have());
        let filled = self.fetch(&segment, Damaged::Salvage, repair, |repair, offset, bytes| {
            // It goes on after the frames that other copies gave. The repair makes the footer itself.
            let have = repair.have();
            match bytes.get(have.saturating_sub(offset) as usize..) {
                Some(new) if !new.is_empty() && have < repair.wanted() => {
                    repair.append(have.max(offset), new)
                }
                _ => Ok(()),
            }
        });
        let filled = filled.await;
        if filled.is_err() && part.have() != before {
            // The next attempt begins anew, and these pieces may be older than an erasure.
            let _ = blocking::run(move || part.clear()).await;
        }
        let repair = filled?;
        let finished = blocking::io(move || repair.finish()).await;
        self.reads.lock().remove(&segment.number);
        finished.map_err(|error| FetchError::incomplete(Place::directory(segment.number), error))
    }
}

impl Elsewhere for Remote {
    fn open(&self, segment: &SealedSegment) -> Arc<dyn DiskFile> {
        Arc::new(RemoteFile {
            remote: self.this.clone(),
            segment: segment.clone(),
            read_end: AtomicU64::new(0),
        })
    }

    fn piece_starts(&self, segments: &[u32]) -> io::Result<Vec<Places>> {
        let known = |number: &u32| Some((*number, self.pieces.lock().get(number)?.clone()));
        let mut all: BTreeMap<u32, Places> = segments.iter().filter_map(known).collect();
        let unknown: BTreeSet<u32> =
            segments.iter().copied().filter(|number| !all.contains_key(number)).collect();
        let listed = self.each(Vec::from_iter(unknown), |number, bucket| async move {
            let places = bucket.places(&Place::directory(number), None).await?;
            Ok((number, places.iter().map(|place| place.offset).collect::<Places>()))
        })?;
        self.pieces.lock().extend(listed.iter().cloned());
        all.extend(listed);
        Ok(segments.iter().map(|number| Arc::clone(&all[number])).collect())
    }

    fn read_ranges(
        &self,
        ranges: &[(&SealedSegment, Range<u64>)],
        is_scan: bool,
    ) -> io::Result<Vec<Bytes>> {
        let (began, mut is_listed_anew) = (Instant::now(), false);
        let found = loop {
            let found = self.read_listed(ranges)?;
            let mut pairs = ranges.iter().zip(&found);
            let short =
                pairs.find(|((_, range), bytes)| bytes.len() as u64 != range.end - range.start);
            let Some(((segment, Range { start, end }), _)) = short else { break found };
            let numbers = BTreeSet::from_iter(ranges.iter().map(|(segment, _)| segment.number));
            numbers.iter().for_each(|number| drop(self.pieces.lock().remove(number)));
            if std::mem::replace(&mut is_listed_anew, true) {
                let number = segment.number;
                return Err(corrupt(format!(
                    "the archive lacks bytes between {start} and {end} of segment {number}"
                )));
            }
            // The leader may create a lost object again with another length, and only the lengths show an overlap.
            let listed = self.each(Vec::from_iter(numbers), |number, bucket| async move {
                Ok((number, useful_starts(&bucket.pieces(&Place::directory(number)).await?)))
            })?;
            self.pieces.lock().extend(listed);
        };
        self.stats.reads.fetch_add(1, Ordering::Relaxed);
        self.stats.reads_us.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
        if !is_scan {
            ranges.iter().for_each(|(segment, _)| self.count(segment.number, began));
        }
        Ok(found)
    }
}

/// Where those pieces of a segment begin that end after all pieces before them.
fn useful_starts(pieces: &[(Place, u64)]) -> Places {
    let mut end = 0;
    let useful = pieces.iter().filter(|(place, length)| {
        let before = end;
        end = end.max(place.offset + length);
        *length > 0 && end > before
    });
    useful.map(|(place, _)| place.offset).collect()
}

/// The file of one evicted segment.
#[derive(Debug)]
struct RemoteFile {
    remote: Weak<Remote>,
    segment: SealedSegment,
    /// Where the last read has ended. A long read that begins there is a scan.
    read_end: AtomicU64,
}

/// No damage: the bytes are there, and cannot be asked for now.
fn unreachable_archive(reason: &dyn std::fmt::Display) -> io::Error {
    not_ready::error(Cause::ArchiveUnreachable, &format!(": {reason}"))
}

fn read_only() -> io::Error {
    io::Error::new(io::ErrorKind::ReadOnlyFilesystem, "an evicted segment is only read")
}

impl DiskFile for RemoteFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if offset >= self.segment.file_length || buffer.is_empty() {
            return Ok(0);
        }
        let remote = self.remote.upgrade();
        let remote = remote.ok_or_else(|| unreachable_archive(&"the node is stopping"))?;
        let end = self.segment.file_length.min(offset + buffer.len() as u64);
        let is_scan =
            self.read_end.swap(end, Ordering::Relaxed) == offset && end - offset >= SMALL_LENGTH;
        let found =
            remote.read_ranges(&[(&self.segment, offset..end)], is_scan)?.pop().unwrap_or_default();
        buffer[..found.len()].copy_from_slice(&found);
        Ok(found.len())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.segment.file_length)
    }

    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(read_only())
    }

    fn write_all_vectored_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
        Err(read_only())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(read_only())
    }

    fn sync_all(&self) -> io::Result<()> {
        Err(read_only())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(read_only())
    }

    fn allocate(&self, _: u64, _: u64) -> io::Result<()> {
        Err(read_only())
    }

    fn zero_range(&self, _: u64, _: u64) -> io::Result<()> {
        Err(read_only())
    }
}
