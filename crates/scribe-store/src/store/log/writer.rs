//! The only thread that writes frames, `vote` and `watermarks`.
//!
//! It takes the queued frames as one group: one write and one sync for each segment, then the callbacks. The next
//! group forms while this one syncs, without a timer. Votes and cuts end a group.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;

use super::files::vote::VoteFile;
use super::files::watermarks::{Watermarks, WatermarksFile};
use super::queue::{Flushed, Group, Work, poisoned};
use super::shared::Shared;
use super::state::{Cut, Placed};
use crate::store::error::StoreError;
use crate::store::paths::{NEXT_NAME, file_path};
use crate::store::segment::format::SegmentHeader;
use crate::store::segment::frame::LogId;
use crate::world::disk::{DiskFile, Open};
use crate::world::worker::Step;

/// Parts of a frame up to this many bytes are copied into one buffer; longer parts are written from where they are.
const COPY_LENGTH_MAX: usize = 16 * 1_024;

#[derive(Debug)]
pub(crate) struct Writer {
    pub(crate) inner: Arc<Shared>,
    pub(crate) current: Option<(u32, Arc<dyn DiskFile>)>,
    vote: VoteFile,
    pub(crate) marks: WatermarksFile,
    /// Reused between groups.
    pool: Vec<u8>,
    /// Whether the last group had exactly one entry. With many clients, polling would only take the processor from them.
    /// After a tree head, the client first gets its receipt, which takes longer than the polling lasts.
    serves_one: bool,
    /// False from an install until the next append: `log/` then has only sealed segments.
    pub(crate) may_have_unsealed: bool,
}

/// Turns a panic of the writer into an error for all waiting callers.
struct PoisonOnPanic(Arc<Shared>);

impl Drop for PoisonOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.poison("the writer thread panicked");
        }
    }
}

impl Shared {
    /// Stops the store. Returns the first error, which may be an earlier one.
    pub(crate) fn poison(&self, error: &str) -> String {
        let first = self.queue.set_poison(error);
        // Waiters check for poison under this lock before they sleep. So no waiter misses the wake-up.
        drop(self.state.lock());
        self.flushed_changed.notify_all();
        if let Some(next) = &self.next {
            next.stop();
        }
        first
    }
}

impl Writer {
    pub(crate) fn new(
        inner: Arc<Shared>,
        current: Option<(u32, Arc<dyn DiskFile>)>,
        vote: VoteFile,
        marks: WatermarksFile,
    ) -> Self {
        Self {
            inner,
            current,
            vote,
            marks,
            pool: Vec::new(),
            serves_one: false,
            may_have_unsealed: true,
        }
    }

    pub(crate) fn step(&mut self) -> Step {
        let _guard = PoisonOnPanic(self.inner.clone());
        let Some(work) = self.inner.queue.take(self.inner.options.group_bytes_max) else {
            return if self.serves_one { Step::Expecting } else { Step::Idle };
        };
        let outcome = match work {
            Work::Append(group) => self.append(group),
            Work::Cut(cut, done) => {
                let outcome = self.cut(&cut);
                self.finish(outcome, done, |inner| inner.state.lock().cut_done())
            }
            Work::Vote(vote, done) => {
                let outcome = self.vote.save(vote);
                self.finish(outcome, done, |inner| inner.state.lock().vote = Some(vote))
            }
            Work::Install(segments, done) => {
                let outcome = self.install(&segments);
                let outcome =
                    self.finish(outcome, done, |inner| inner.switch_to_installed(segments));
                outcome.and_then(|()| self.write_marks())
            }
            Work::Marks => self.write_marks(),
            Work::Stop => {
                self.end();
                return Step::Ended;
            }
        };
        if let Err(error) = outcome {
            self.inner.poison(&error.to_string());
            return Step::Ended;
        }
        Step::Done
    }

    fn end(&mut self) {
        if self.inner.queue.first_error().is_none() {
            let outcome = self.write_marks().and_then(|()| self.marks.sync());
            if let Err(error) = outcome {
                self.inner.poison(&error.to_string());
            }
        }
    }

    /// Calls `done` with the outcome. After an error the store is poisoned first.
    fn finish(
        &self,
        outcome: Result<(), StoreError>,
        done: Flushed,
        commit: impl FnOnce(&Shared),
    ) -> Result<(), StoreError> {
        match outcome {
            Ok(()) => {
                commit(&self.inner);
                done.complete(Ok(()));
                Ok(())
            }
            Err(error) => {
                let first = self.inner.poison(&error.to_string());
                done.complete(Err(poisoned(&first)));
                Err(error)
            }
        }
    }

    fn append(&mut self, group: Group) -> Result<(), StoreError> {
        self.may_have_unsealed = true;
        let Group { frames, done, .. } = group;
        self.serves_one = frames.iter().map(|placed| placed.frame.count).sum::<u32>() == 1;
        let last = frames.last().map(|placed| placed.frame.log_id);
        if let Err(error) = self.write_group(&frames) {
            let first = self.inner.poison(&error.to_string());
            done.into_iter().for_each(|done| done.complete(Err(poisoned(&first))));
            return Err(error);
        }
        if let Some(last) = last {
            self.inner.appended(Some(last));
        }
        done.into_iter().for_each(|done| done.complete(Ok(())));
        self.write_marks()
    }

    /// Writes and syncs a group. No frame is acknowledged before the whole group is on disk.
    fn write_group(&mut self, frames: &[Placed]) -> Result<(), StoreError> {
        if let Some(level) = frames.iter().filter_map(|placed| placed.frame.level()).max() {
            // Crash after this: older programs refuse a directory that they could still read. Never the reverse.
            self.inner.manifest.lock().raise(level)?;
        }
        for run in frames.chunk_by(|a, b| a.segment == b.segment) {
            // Crash here: any sectors of this run are on disk, and all runs before it. File n is synced before the
            // first write to file n + 1, so only the last file can be torn.
            let started = run[0].starts.as_ref();
            if let Some(header) = started {
                let file = self.start_segment(header)?;
                self.current = Some((header.number, file));
            }
            let file = match &self.current {
                Some((number, file)) if *number == run[0].segment => file.clone(),
                _ => return Err(self.error("find", io::ErrorKind::NotFound.into())),
            };
            self.write_run(&*file, run).map_err(|error| self.error("write", error))?;
            let begun = Instant::now();
            file.sync_data().map_err(|error| self.error("sync", error))?;
            self.inner.counters.synced(begun.elapsed().as_micros() as u64);
        }
        // An open file still takes writes after its directory is removed, but no restart would find them.
        if matches!(self.inner.disk.exists(&self.inner.log_dir), Ok(false)) {
            let reason = "the data directory was removed, emptied or moved while the node ran";
            return Err(self.error("find", io::Error::new(io::ErrorKind::NotFound, reason)));
        }
        Ok(())
    }

    fn write_run(&mut self, file: &dyn DiskFile, run: &[Placed]) -> io::Result<()> {
        enum Piece<'a> {
            Pooled(usize),
            Shared(&'a Bytes),
        }
        let mut pieces: Vec<Piece<'_>> = Vec::new();
        let pool = &mut self.pool;
        pool.clear();
        let mut pooled_from = 0;
        let mut offset = u64::from(run[0].offset);
        if let Some(header) = &run[0].starts {
            pool.extend_from_slice(&header.encode());
            offset = 0;
        }
        let mut bytes = 0;
        for placed in run {
            pool.extend_from_slice(&placed.header);
            for part in [&placed.frame.public, &placed.frame.private] {
                if part.len() <= COPY_LENGTH_MAX {
                    pool.extend_from_slice(part);
                } else {
                    pieces.push(Piece::Pooled(pool.len() - pooled_from));
                    pooled_from = pool.len();
                    pieces.push(Piece::Shared(part));
                }
            }
            let length = placed.frame.length();
            let content =
                placed.header.len() + placed.frame.public.len() + placed.frame.private.len();
            pool.resize(pool.len() + length - content, 0);
            bytes += length as u64;
        }
        pieces.push(Piece::Pooled(pool.len() - pooled_from));
        let mut rest = &pool[..];
        let slices: Vec<IoSlice<'_>> = pieces
            .iter()
            .map(|piece| match piece {
                Piece::Pooled(length) => {
                    let (head, tail) = rest.split_at(*length);
                    rest = tail;
                    IoSlice::new(head)
                }
                Piece::Shared(part) => IoSlice::new(part),
            })
            .collect();
        file.write_all_vectored_at(&slices, offset)?;
        let counters = &self.inner.counters;
        counters.bytes_written.fetch_add(bytes, Ordering::Relaxed);
        counters.frames_written.fetch_add(run.len() as u64, Ordering::Relaxed);
        Ok(())
    }

    /// Creates the file of the next segment, with a durable name. Its header is written with the first group.
    fn start_segment(&self, header: &SegmentHeader) -> Result<Arc<dyn DiskFile>, StoreError> {
        let inner = &self.inner;
        let disk = &*inner.disk;
        let path = file_path(&inner.log_dir, header.first_log_index);
        let io_error = |action, error| StoreError::io(action, &path, error);
        let ready = inner.next.as_ref().and_then(super::next_segment::NextSegment::take);
        // Crash here: `next.seg`, or a segment without a header. The next start removes both: they have no frame.
        let file = match ready {
            Some(file) => {
                if disk.exists(&path).map_err(|e| io_error("look for", e))? {
                    return Err(io_error("create", io::ErrorKind::AlreadyExists.into()));
                }
                let next = inner.log_dir.join(NEXT_NAME);
                disk.rename(&next, &path).map_err(|e| io_error("rename", e))?;
                file
            }
            None => disk.open(&path, Open::CREATE_NEW).map_err(|e| io_error("create", e))?,
        };
        disk.sync_dir(&inner.log_dir).map_err(|e| io_error("sync", e))?;
        inner.files.lock().keep(header.number, file.clone());
        if let Some(next) = &inner.next {
            next.want();
        }
        Ok(file)
    }

    fn cut(&mut self, cut: &Cut) -> Result<(), StoreError> {
        let inner = self.inner.clone();
        let disk = &*inner.disk;
        // The watermarks first: after a crash below, the log must not be shorter than they say.
        self.write_marks()?;
        self.marks.sync()?;
        for (number, first) in cut.remove.iter().rev() {
            let path = file_path(&inner.log_dir, *first);
            self.current = None;
            // Crash here: the log is longer than asked, but without a hole, because the last segment goes first.
            disk.remove(&path).map_err(|e| StoreError::io("remove", &path, e))?;
            disk.sync_dir(&inner.log_dir).map_err(|e| StoreError::io("sync", &inner.log_dir, e))?;
            inner.files.lock().forget(*number);
        }
        self.current = match cut.tail {
            None => None,
            Some((number, first)) => {
                let file = inner.file(number, first);
                Some((number, file.map_err(|error| self.error("open", error))?))
            }
        };
        if let (Some((_, starts, end)), Some((_, file))) = (&cut.zero, &self.current) {
            let mut end = *end;
            // Up to the end of the file: an unfinished footer may follow the frames.
            let mut zero_end = file.len().map_err(|error| self.error("read", error))?;
            let mut rest = &starts[..];
            while let Some(newest) = rest.last() {
                // Crash here: it looks like a torn group, and is cut. So at most one group at once, the last first.
                let mut from = *newest;
                while let Some(start) = rest.last()
                    && (end - start) as usize
                        <= inner.options.group_bytes_max.max((end - newest) as usize)
                {
                    from = *start;
                    rest = &rest[..rest.len() - 1];
                }
                let zero = |file: &Arc<dyn DiskFile>| {
                    file.zero_range(u64::from(from), zero_end - u64::from(from))?;
                    file.sync_all()
                };
                zero(file).map_err(|error| self.error("cut", error))?;
                end = from;
                zero_end = u64::from(from);
            }
        }
        Ok(())
    }

    pub(crate) fn write_marks(&mut self) -> Result<(), StoreError> {
        let marks = self.inner.watermarks();
        self.marks.write(marks)
    }

    fn error(&self, action: &'static str, source: io::Error) -> StoreError {
        StoreError::io(action, &self.inner.log_dir, source)
    }
}

impl Shared {
    fn appended(&self, last: Option<LogId>) {
        self.state.lock().appended(last, &self.options);
        self.flushed_changed.notify_all();
    }

    fn watermarks(&self) -> Watermarks {
        let state = self.state.lock();
        Watermarks { flushed: state.flushed, committed: state.committed, purged: state.purged }
    }
}
