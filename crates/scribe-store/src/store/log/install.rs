//! Installs sealed segments from another node: they replace this node's unsealed frames. The log's part of a
//! snapshot; [`crate::store::incoming::fetch`] fetches and checks the files in `incoming/`.
//!
//! One synced record in the MANIFEST decides. Before it, the old log counts; after it, the new log counts, and files
//! still in `incoming/` only need their names in `log/`. So no old frame, which a majority may need, is removed
//! before the segment with the same entry counts.

use std::io;

use super::Log;
use super::files::manifest::ManifestRecord;
use super::queue::{Flushed, Item, poisoned};
use super::sealed_list::{name_installed, own_segments};
use super::shared::{Order, Shared};
use super::state::show;
use super::writer::Writer;
use crate::store::damage::invalid;
use crate::store::error::{IoContext, StoreError};
use crate::store::paths::file_path;
use crate::store::segment::format::SealedSegment;
use crate::store::segment::frame::{LogId, LogIndex};
use crate::world::disk::Disk;

impl Log {
    /// The log id of an unsealed frame, or of the last sealed frame; `None` for others.
    pub fn id_at(&self, index: LogIndex) -> Option<LogId> {
        self.inner.state.lock().id_at(index)
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.inner.disk
    }

    /// Waits until the frame is on disk. Blocks.
    ///
    /// # Errors
    /// Kind `InvalidInput` if the log does not have the frame; otherwise the store has stopped.
    pub fn wait_flushed(&self, id: LogId) -> io::Result<()> {
        let inner = &self.inner;
        let mut state = inner.state.lock();
        loop {
            if let Some(first) = inner.queue.first_error() {
                return Err(poisoned(&first));
            }
            if state.flushed.is_some_and(|flushed| id.index <= flushed.index) {
                return Ok(());
            }
            if state.id_at(id.index) != Some(id) {
                return Err(invalid(format!("frame {id} is not in the log")));
            }
            inner.flushed_changed.wait(&mut state);
        }
    }

    /// Sets the end of the checked segments in `incoming/`; `None` while some are missing.
    pub(crate) fn set_staged(&self, last: Option<LogId>) {
        self.inner.order.lock().staged = last;
        self.inner.state.lock().awaits_install = last.is_some();
    }

    /// Replaces every unsealed frame by checked segments, durably. Blocks, and appends, cuts and votes wait.
    ///
    /// # Errors
    /// Kind `InvalidInput`, and nothing was changed, if the segments do not follow the sealed ones, or if the log has
    /// the last frame of the segments and more behind it. Any other error has stopped the store.
    pub(crate) fn install(&self, segments: Vec<SealedSegment>) -> io::Result<()> {
        let inner = &self.inner;
        let (Some(first), Some(last)) = (segments.first(), segments.last()) else {
            return Ok(());
        };
        inner.queue.check()?;
        // Held to the end: later appends go behind the last segment.
        let mut order = inner.order.lock();
        {
            let mut state = inner.state.lock();
            let next = state
                .sealed
                .last()
                .map_or((0, first.first_log_index), |s| (s.number + 1, s.last_log_id.index.next()));
            if next != (first.number, first.first_log_index) {
                return Err(invalid(format!(
                    "segment {} from log index {} is installed, allowed segment {} from {}",
                    first.number, first.first_log_index, next.0, next.1
                )));
            }
            if state.last.map(|end| end.index) > Some(last.last_log_id.index) {
                let own = state.id_at(last.last_log_id.index);
                if own == Some(last.last_log_id) {
                    return Err(invalid(format!(
                        "the log continues past {} up to {}: those frames are applied, not replaced",
                        last.last_log_id,
                        show(state.last)
                    )));
                }
                // The segments are committed, so frames that differ never were. The writer cuts them from the files.
                state.cut(own)?;
            }
        }
        order.deferred.clear();
        order.staged = None;
        let last = last.number;
        inner.queue.push(Item::Install(segments, Flushed::ignore()))?;
        let mut state = inner.state.lock();
        while state.sealed.last().map(|sealed| sealed.number) < Some(last) {
            if let Some(first) = inner.queue.first_error() {
                return Err(poisoned(&first));
            }
            inner.flushed_changed.wait(&mut state);
        }
        Ok(())
    }

    /// Up to here the log is served as sealed segments only, not as entries: all but the last two sealed segments, so
    /// that a follower that is a little behind catches up by entries. More if one of those two is damaged.
    pub fn purge_due(&self) -> Option<LogId> {
        let state = self.inner.state.lock();
        let kept = crate::limits::SEGMENTS_KEPT_AS_LOG;
        let behind = state.sealed.len().checked_sub(kept + 1);
        let due = behind.and_then(|at| state.sealed.get(at));
        due.map(|sealed| sealed.last_log_id).max(state.unreadable)
    }

    /// Marks a frame of a sealed segment as unreadable: see [`Log::purge_due`]. `false` if it is not sealed.
    pub fn mark_unreadable(&self, index: LogIndex) -> bool {
        let mut state = self.inner.state.lock();
        let Some(last) = state.sealed_segment_of(index).map(|s| s.last_log_id) else {
            return false;
        };
        state.unreadable = state.unreadable.max(Some(last));
        drop(state);
        self.suspect_at(index);
        true
    }

    /// Whether the frame is in the newest segment with an unreadable frame, or before it.
    pub fn is_unreadable(&self, index: LogIndex) -> bool {
        let unreadable = self.inner.state.lock().unreadable;
        unreadable.is_some_and(|last| index <= last.index)
    }
}

impl Shared {
    /// Queues the deferred cuts. Call it before anything replaces the frames that they remove.
    pub(crate) fn push_deferred(&self, order: &mut Order) -> io::Result<()> {
        order
            .deferred
            .drain(..)
            .try_for_each(|cut| self.queue.push(Item::Cut(cut, Flushed::ignore())))
    }

    /// Switches to the installed segments in memory, after the switch on disk.
    pub(crate) fn switch_to_installed(&self, segments: Vec<SealedSegment>) {
        let mut state = self.state.lock();
        let sealed = state.sealed.len();
        segments.iter().for_each(|segment| self.local.lock().insert(segment, None));
        state.install(segments);
        // Closes the replaced files. A reader that still has one gets old frames, notices the cut and reads again.
        let kept = state.sealed.get(sealed).map_or(0, |first| first.number);
        self.files.lock().forget_from(kept);
        drop(state);
        self.flushed_changed.notify_all();
    }
}

impl Writer {
    /// Switches to the fetched segments. Their files in `incoming/` are complete, checked and synced.
    pub(crate) fn install(&mut self, segments: &[SealedSegment]) -> Result<(), StoreError> {
        let inner = self.inner.clone();
        let disk = &*inner.disk;
        let (Some(first), Some(last)) = (segments.first(), segments.last()) else {
            return Ok(());
        };
        let end = last.last_log_id.index;
        // The log must not be shorter than the watermarks say. They are synced even if they were lowered before,
        // because that write may not be on disk. Crash here: the old log, with lower watermarks.
        self.write_marks()?;
        self.marks.sync()?;
        // The directory has a name for each segment, and a catch-up may install them one by one.
        let own = if std::mem::take(&mut self.may_have_unsealed) {
            own_segments(disk, &inner.log_dir)?
        } else {
            Vec::new()
        };
        for beyond in own.iter().rev().filter(|first| **first > end) {
            // These frames were never committed. Crash here: the old log, shorter, without a hole.
            let path = file_path(&inner.log_dir, *beyond);
            disk.remove(&path).context("remove", &path)?;
            disk.sync_dir(&inner.log_dir).context("sync", &inner.log_dir)?;
        }
        // Crash before the record is synced: the old log. Crash after it: the new log; the next start does the rest.
        let record = ManifestRecord::Installed(segments.to_vec());
        inner.manifest.lock().append(&record)?;
        self.current = None;
        // Crash here: some files have their names in `log/` and some are still in `incoming/`, beside old files.
        let range = (first.first_log_index, end);
        name_installed(disk, &inner.dir, segments, &[range], &own)
    }
}
