//! Carries erasures out in the files of this node: the steps of one *pass*. The caller orders and paces them.
//!
//! ```text
//! segments_to_erase -> erase_in_segment, for each -> files_erased      erase_in_key_index
//! ```
//!
//! A live file is never written. A copy goes through the [filter](crate::ledger::filter), is checked, and takes its place.
//! Each step can be repeated, and the old and the new file are both valid, so a crash anywhere does no harm.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use scribe_proof::index::TreeSize;

use super::damage::CheckError;
use super::paths::{DAMAGED_DIR, ERASED_NAME, INCOMING_DIR, LOG_DIR, PASS_NAME};
use super::rewrite::Copied;
use super::segment::erased::{
    check_records, filtered_frame, first_damaged, overwrite, sealed_filter,
};
use super::segment::format::SealedSegment;
use super::segment::reader::{Frames, PlacedFrame};
use super::view::index::Forgotten;
use super::view::{Store, View};
use crate::compress::format::Compression;
use crate::ledger::filter::FullFilter;
use crate::limits;
use crate::world::disk::{DiskFile, Open};

impl Store {
    /// The erasures among so many leaves are carried out in segments and field indexes, and in the key index.
    pub fn carried_out(&self) -> (TreeSize, TreeSize) {
        let files = TreeSize::new(self.0.mask.carried_out.load(Ordering::Acquire));
        // A new index is made from segments in the archive, which may still have fingerprints.
        let is_replaced = *self.index_trouble().borrow() || self.index_is_incomplete();
        (files, if is_replaced { TreeSize::EMPTY } else { self.0.index.erased() })
    }

    /// The sealed segments that the erasures from leaf `from` up to `below` may change: those with newly covered puts,
    /// those with idempotency keys that go, and those that neither a pass nor an eviction has read for void frames and
    /// refusals. Both sizes come from [`Store::sealed_erasures`].
    ///
    /// # Errors
    /// What the key index cannot read.
    pub fn segments_to_erase(&self, from: TreeSize, below: TreeSize) -> io::Result<Vec<u32>> {
        let mut covered = self.covered(from, below)?;
        // Without an earlier pass, each segment with a covered put or a shared idempotency key is listed anyway.
        if !from.is_empty() {
            covered.add(&self.of_erased_streams(from, below)?);
            covered.add(&self.swept(from, below)?);
        }
        let number = |size: TreeSize| Some(self.0.sealed_segment_of(size.last_index()?)?.number);
        let (read, last) = (number(from), number(below));
        let sealed = self.log().sealed_records();
        let stray_free = self.stray_free_segments(sealed.len());
        let listed = sealed.iter().filter(|segment @ SealedSegment { number, footer, .. }| {
            let has_covered = || covered.any_in(footer.start_size.get()..footer.end_size.get());
            let may_have_strays = || Some(*number) > read && !stray_free.has(segment);
            Some(*number) <= last && (may_have_strays() || has_covered())
        });
        Ok(listed.map(|segment| segment.number).collect())
    }

    /// Carries out the erasures among the first `below` leaves in one sealed segment. Returns the bytes that it has
    /// read, and whether the file is new. An evicted segment is left to the leader.
    ///
    /// # Errors
    /// Kind `InvalidData` if the segment is damaged; it is queued for its repair. Kind `StorageFull` if the copy does not fit.
    pub fn erase_in_segment(&self, number: u32, below: TreeSize) -> io::Result<(u64, bool)> {
        let inner = &*self.0;
        let sealed = inner.log.sealed_records();
        let segment = {
            // Also waits for a repair that has filtered by older erasures, and is about to bring the file back.
            let _held = inner.working()?;
            sealed.get(number as usize).filter(|_| !inner.log.is_evicted(number))
        };
        let Some(segment) = segment else { return Ok((0, false)) };
        let mut frames = inner.log.frames_of(segment)?;
        while let Some((_, new)) = inner.next_filtered(&mut frames, below)? {
            if new.is_some() {
                drop(frames);
                // A compressed file stays compressed: the plain ones might not fit on the disk.
                let compression = inner.log.is_compressed(number).then_some(Compression::LOG);
                self.free_up_space(inner.log.stored_length(segment) + limits::REPAIR_RESERVE_BYTES);
                let replaced = inner.rewrite(
                    segment,
                    compression,
                    |frames| inner.next_filtered(frames, below),
                    |placed| inner.check_marks(placed),
                );
                return Ok((segment.file_length, replaced?));
            }
        }
        Ok((segment.file_length, false))
    }

    /// Notes that the segments and the field indexes have nothing left of the erasures among the first `below` leaves.
    ///
    /// # Errors
    /// Other files may have such bytes, and the error names one. Or the disk refuses.
    pub fn files_erased(&self, below: TreeSize) -> io::Result<()> {
        let inner = &*self.0;
        inner.remove_copy()?;
        self.remove_old_parts()?;
        self.refresh_summaries()?;
        let _held = inner.working()?;
        let disk = inner.log.disk();
        for directory in [INCOMING_DIR, DAMAGED_DIR] {
            let path = inner.directory.join(directory);
            if disk.exists(&path)? {
                if let Some(name) = disk.list(&path)?.first() {
                    return Err(io::Error::other(format!(
                        "`{directory}/{name}` may have erased values; it goes when its repair or fetch ends, or when you remove it"
                    )));
                }
                // A crash must not bring a removed file back.
                disk.sync_dir(&path)?;
            }
        }
        // The same for the old file of a segment that was evicted, or that a killed process has replaced.
        disk.sync_dir(&inner.directory.join(LOG_DIR))?;
        inner.log.uncache_sealed();
        inner.caches.clear_entries();
        inner.save_carried_out(below)
    }

    /// Removes the fingerprints of refusals and of erased writes from the key index, for the erasures among the first
    /// `below` leaves. Rewrites all idempotency keys.
    ///
    /// # Errors
    /// The index is being repaired, or the disk refuses.
    pub fn erase_in_key_index(&self, below: TreeSize) -> io::Result<()> {
        let inner = &*self.0;
        let busy = || io::Error::other("the key index is being repaired");
        let _not_replaced = inner.indexing.try_lock().ok_or_else(busy)?;
        let index = inner.index()?;
        let from = index.erased();
        let covered = self.covered(from, below)?;
        let erased_ms = self.with_erasures(|all| {
            let newest = all.erases_between(from, below).last();
            newest.and_then(|newest| all.time_of(*newest)).unwrap_or(0)
        })?;
        let (sealed, of_erased_streams) =
            (inner.log.sealed_records(), self.of_erased_streams(from, below)?);
        let (shared_below, swept_ms) = self.with_erasures(|all| {
            let FullFilter { shared_below, swept_ms, .. } = sealed_filter(all, &sealed, below);
            (shared_below, swept_ms)
        })?;
        let erased_ms = erased_ms.max(swept_ms);
        index.erase(Arc::new(Forgotten {
            covered,
            below,
            erased_ms,
            shared_below,
            swept_ms,
            of_erased_streams,
        }))
    }

    /// Writes the record of a [`Pass`](super::pass::Pass).
    pub(super) fn note_pass(&self, record: &[u8]) -> io::Result<()> {
        let (inner, disk) = (&*self.0, self.0.log.disk());
        let _held = inner.working()?;
        // A crash must not bring the old file of a finished segment back.
        disk.sync_dir(&inner.directory.join(LOG_DIR))?;
        disk.open(&inner.directory.join(PASS_NAME), Open::CREATE)?.write_all_at(record, 0)
    }
}

impl View {
    /// The bytes of a frame after the filter; `None` if they stay.
    fn filtered(&self, placed: &PlacedFrame, below: TreeSize) -> io::Result<Option<Vec<u8>>> {
        self.with_filter(placed.position.segment, below, |filter| {
            let private = filtered_frame(&placed.frame, placed.tree_size, filter)?;
            let mut raw = placed.raw.to_vec();
            overwrite(&mut raw, &placed.frame, &private);
            Some(raw)
        })
    }

    /// The next frame. Damage counts as none if it is confined to values that
    /// go anyway: each other record then opens its commitment.
    fn next_filtered(
        &self,
        frames: &mut Frames<'_>,
        below: TreeSize,
    ) -> Result<Option<Copied>, CheckError> {
        let damage = match frames.next_frame() {
            Ok(None) => return Ok(None),
            Ok(Some(placed)) => {
                let new = self.filtered(&placed, below)?;
                return Ok(Some((placed, new)));
            }
            Err(CheckError::Damage(damage)) => damage,
            Err(error) => return Err(error),
        };
        let Some(placed) = frames.next_with_damaged_values()? else { return Err(damage.into()) };
        let (frame, size) = (&placed.frame, placed.tree_size);
        let stays = |key: &[u8], index| {
            let by = self.mask.read(|all| all.erased_by(key, index));
            !by.is_ok_and(|by| by.is_some_and(|by| below.contains(by)))
        };
        if let Some((key, index)) = first_damaged(frame, size, stays) {
            let key = scribe_proof::readable::show_key(&key);
            return Err(placed
                .damage(format!(
                    "the value of entry {index} of the key `{key}` has changed; if no member and no archive has a good \
                     copy, accept its loss: `scribe erase KEY --index {index} --ground lost --no-delete --yes`"
                ))
                .into());
        }
        // Without a damaged value, the damage is in bytes that only the CRC guards.
        let is_explained = first_damaged(frame, size, |_, _| true).is_some();
        let new = self.filtered(&placed, below)?.filter(|new| {
            let parsed = super::segment::frame::parse(&new.clone().into());
            is_explained
                && parsed.is_ok_and(|it| check_records(&it.frame, size, |_, _| Ok(())).is_ok())
        });
        Ok(Some((placed, Some(new.ok_or(damage)?))))
    }

    /// Filters a checked copy of a segment that does not count yet. Returns whether it has changed. The caller holds
    /// `working`.
    pub(crate) fn filter_copy(
        &self,
        file: &Arc<dyn DiskFile>,
        segment: &SealedSegment,
        name: &Path,
    ) -> io::Result<bool> {
        let Ok(below) = self.sealed_erasures() else {
            // The erasures are not known, so the next pass must look at all segments again.
            return self.save_carried_out(TreeSize::EMPTY).map(|()| false);
        };
        let (mut frames, mut changed) = (Frames::of(file, segment, name), false);
        while below >= segment.footer.end_size
            && let Some(placed) = frames.next_frame()?
        {
            if let Some(raw) = self.filtered(&placed, below)? {
                file.write_all_at(&raw, placed.position.offset.into())?;
                changed = true;
            }
        }
        Ok(changed)
    }

    /// The caller holds `working`.
    fn save_carried_out(&self, below: TreeSize) -> io::Result<()> {
        let (disk, pass) = (self.log.disk(), self.directory.join(PASS_NAME));
        // The next step syncs the directory.
        if disk.exists(&pass)? {
            disk.remove(&pass)?;
        }
        super::progress::write(disk, &self.directory.join(ERASED_NAME), below)?;
        self.mask.carried_out.store(below.get(), Ordering::Release);
        Ok(())
    }
}
