//! Repairs damaged sealed segments: a segment is suspected, checked, fetched again, and renamed over the damaged file.
//!
//! ```text
//! read, scrub, check, open -> suspected -> check_segment -> Sound
//!                                             |-> Tree: rebuild_tree (from the entries)
//!                                             `-> Segment: Repair: append … finish
//! ```
//!
//! The MANIFEST has the length, SHA-256, chain and roots of each sealed segment, so no source of bytes is trusted. Frames
//! of several damaged copies may be combined: each frame is checked, and the SHA-256 covers all of them. Header and footer
//! follow from the frames and the record, so damage there is repaired without another copy.
//!
//! Each repair goes through the filter of erasures, so no source brings an erased value back.
//!
//! The damaged file stays in its place until the rename: its good entries are served, the others are errors.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::{Mutex, MutexGuard};
use scribe_proof::hash::Hash;
use scribe_proof::index::{LeafIndex, TreeSize};
use tokio::sync::watch;

use super::fetch::remove_all_but;
use crate::compress::file::plain;
use crate::limits;
use crate::store::damage::{CheckError, invalid, is_damage};
use crate::store::paths::{INCOMING_DIR, LOG_DIR, file_path, parse_file_name};
use crate::store::segment::check::{check_footer, check_frames, header_of};
use crate::store::segment::footer::read_footer;
use crate::store::segment::format::{SEGMENT_HEADER_LENGTH, SealedSegment, sealed_path};
use crate::store::segment::reader::Frames;
use crate::store::segment::transfer::{Transfer, part_name, part_path, resume};
use crate::store::view::{Store, View, rebuild};
use crate::world::disk::Open;

/// The result of a check of one sealed segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SegmentCondition {
    /// The segment and its tree hashes are good, or there is no such segment.
    Sound,
    /// The segment is good, its hashes in the tree files are damaged: [`Store::rebuild_tree`].
    Tree(String),
    /// The segment is damaged: [`Store::repair`].
    Segment(String),
}

/// The result of a repair with all bytes fetched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finished {
    /// The good file is in its place, durably. It has this many bytes.
    Repaired(u64),
    /// The fetched bytes are not the segment's. Good frames are kept: go on at [`Repair::have`] with another source.
    Wrong(String),
}

/// The repair of one segment. A clone is another handle. Its calls block.
#[derive(Debug, Clone)]
pub struct Repair {
    inner: Arc<View>,
    segment: Arc<SealedSegment>,
    transfer: Arc<Mutex<Transfer>>,
    /// Keeps the part file from being removed as a leftover.
    _fetching: Arc<u32>,
}

impl Store {
    /// Queues sealed segment `number` for a check.
    pub fn suspect(&self, number: u32) {
        self.0.log.suspects().add(number);
    }

    /// Follows the segments that are queued for a check.
    pub fn suspects(&self) -> watch::Receiver<BTreeSet<u32>> {
        self.0.log.suspects().waiting.subscribe()
    }

    /// Takes the next segment to check.
    pub fn next_suspect(&self) -> Option<u32> {
        let mut next = None;
        self.0.log.suspects().waiting.send_if_modified(|waiting| {
            next = waiting.pop_first();
            false
        });
        next
    }

    /// The segments known to be damaged.
    pub fn damaged_segments(&self) -> Vec<SealedSegment> {
        let damaged = self.0.log.suspects().damaged.lock();
        let sealed = self.0.log.sealed_records();
        damaged.keys().filter_map(|number| sealed.get(*number as usize)).cloned().collect()
    }

    /// Queues the segments for a check that an earlier process was repairing.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn suspect_half_repaired(&self) -> io::Result<()> {
        for segment in self.0.with_part()? {
            self.suspect(segment.number);
        }
        Ok(())
    }

    /// Reads every byte of a sealed segment and of its tree hashes from the disk. A damaged segment is not sent to other
    /// nodes from then on.
    ///
    /// # Errors
    /// When the disk refuses a read for another reason than damage: the segment may be good or damaged.
    pub fn check_segment(&self, number: u32) -> io::Result<SegmentCondition> {
        let inner = &*self.0;
        let damage_of = |error: CheckError| match error {
            CheckError::Damage(damage) => Ok(damage.to_string()),
            CheckError::Io(error) if is_damage(&error) => Ok(error.to_string()),
            CheckError::Io(error) => Err(error),
        };
        let verdict = match inner.check_file(number) {
            Ok(()) => match inner.scrub_segment(number) {
                Ok(_) => SegmentCondition::Sound,
                Err(error) => SegmentCondition::Tree(damage_of(error)?),
            },
            Err(error) => SegmentCondition::Segment(damage_of(error)?),
        };
        let suspects = inner.log.suspects();
        let mut damaged = suspects.damaged.lock();
        match &verdict {
            SegmentCondition::Segment(reason) => drop(damaged.insert(number, reason.clone())),
            SegmentCondition::Sound | SegmentCondition::Tree(_) => drop(damaged.remove(&number)),
        }
        drop(damaged);
        // Readers may have queued it again during the check.
        suspects.waiting.send_if_modified(|waiting| {
            waiting.remove(&number);
            false
        });
        Ok(verdict)
    }

    /// Rebuilds the tree hashes of a good segment, and those of earlier segments that its right edge needs. Returns the
    /// number of segments read.
    ///
    /// # Errors
    /// Kind `InvalidData` if one of these segments is damaged; it is queued for a check by then.
    pub fn rebuild_tree(&self, number: u32) -> io::Result<u32> {
        let inner = &*self.0;
        let _one_at_a_time = inner.sealing.lock();
        let sealed = inner.log.sealed_records();
        let Some(until) = sealed.get(..=number as usize) else {
            return Ok(0);
        };
        // Go back to a segment whose first root agrees with the tree files: the hashes before it are good.
        let mut from = until.len() - 1;
        while from > 0 && !inner.edge_agrees(&until[from]) {
            from -= 1;
        }
        // Crash here: some hashes are good, some still damaged. The next check finds the damaged ones.
        rebuild::rebuild_tree(&inner.log, &inner.tree, until, from)?;
        Ok((until.len() - from) as u32)
    }

    /// The root at a size whose root was `known` once. If the tree files disagree, their hashes are rebuilt from the
    /// entries first.
    ///
    /// # Errors
    /// As [`Store::root_at`] and [`Store::rebuild_tree`].
    pub fn known_root(&self, size: TreeSize, known: &Hash) -> io::Result<Hash> {
        let found = self.root_at(size);
        let doubtful = match &found {
            Ok(root) => root != known,
            Err(error) => is_damage(error),
        };
        let last = size.get().checked_sub(1).filter(|_| doubtful);
        let segment = last.and_then(|last| self.0.sealed_segment_of(LeafIndex::new(last)));
        match segment {
            Some(segment) => {
                self.rebuild_tree(segment.number)?;
                self.root_at(size)
            }
            None => found,
        }
    }

    /// Begins the repair of a damaged segment, or continues an earlier one, also of an earlier process.
    ///
    /// # Errors
    /// Kind `NotFound` if there is no such sealed segment; kind `StorageFull` if a second file does not fit beside the
    /// damaged one; what the disk refuses.
    pub fn repair(&self, number: u32) -> io::Result<Repair> {
        let inner = &*self.0;
        let sealed = inner.log.sealed_records();
        let Some(segment) = sealed.get(number as usize) else {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                format!("there is no sealed segment {number}"),
            ));
        };
        let fetching = inner.log.suspects().note_fetch(number);
        let transfer = {
            let _held = inner.working()?;
            resume(inner.log.disk(), &inner.make_incoming()?, segment)?
        };
        let needed = segment.file_length - transfer.have;
        let free = self.free_up_space(needed.saturating_add(limits::REPAIR_RESERVE_BYTES));
        if free < needed.saturating_add(limits::REPAIR_RESERVE_BYTES) {
            return Err(io::Error::new(
                io::ErrorKind::StorageFull,
                format!(
                    "segment {number} needs {needed} bytes in addition to the damaged file: {free} are free, {} of them are \
                     kept back\nhint: make room on the disk of `{}`",
                    limits::REPAIR_RESERVE_BYTES,
                    inner.directory.display()
                ),
            ));
        }
        Ok(Repair {
            inner: self.0.clone(),
            segment: Arc::new(segment.clone()),
            _fetching: fetching,
            transfer: Arc::new(Mutex::new(transfer)),
        })
    }

    /// Removes the part files of sealed segments that are not damaged, waiting for a check or being fetched, and each checked
    /// copy of a segment that this node has since sealed itself. Those of unsealed segments stay: this node may go on fetching them.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn remove_old_parts(&self) -> io::Result<()> {
        let inner = &*self.0;
        let _held = inner.working()?;
        let needed = inner.log.suspects().with_needed_parts();
        // Crash here: some files are left. The next call removes them.
        for segment in inner.with_part()? {
            if !needed.contains(&segment.number) {
                inner.log.disk().remove(&part_path(&inner.incoming(), &segment))?;
            }
        }
        // A new leader may send as entries what its predecessor had offered as a file. An install renames its files before
        // their segments count as sealed, so the list is read first.
        let (sealed, disk, directory) =
            (inner.log.sealed_records(), inner.log.disk(), inner.incoming());
        let Some(last) = sealed.last().filter(|_| disk.exists(&directory).unwrap_or(false)) else {
            return Ok(());
        };
        let copies = disk.list(&directory)?.into_iter().filter_map(|name| parse_file_name(&name));
        for first in copies.filter(|first| *first <= last.first_log_index) {
            disk.remove(&file_path(&directory, first))?;
        }
        Ok(())
    }
}

impl View {
    /// Keeps the store from closing while files are written or renamed outside the log's own threads: after the close,
    /// another process may open the directory.
    pub(crate) fn working(&self) -> io::Result<MutexGuard<'_, ()>> {
        let held = self.working.lock();
        if self.stopping.load(Ordering::Acquire) {
            return Err(io::Error::other("the store is closed"));
        }
        Ok(held)
    }

    /// The sealed segments that have a part file.
    fn with_part(&self) -> io::Result<Vec<SealedSegment>> {
        let (disk, directory) = (self.log.disk(), self.incoming());
        if !disk.exists(&directory)? {
            return Ok(Vec::new());
        }
        let names: BTreeSet<String> = disk.list(&directory)?.into_iter().collect();
        let sealed = self.log.sealed_records();
        let segment_of = |name: &String| {
            sealed.get(sealed.binary_search_by(|segment| part_name(segment).cmp(name)).ok()?)
        };
        Ok(names.iter().filter_map(segment_of).cloned().collect())
    }

    /// Removes every file in `incoming/` but those of `wanted` and of segments that may still be repaired or fetched.
    pub(crate) fn remove_all_parts_but(&self, wanted: &[SealedSegment]) -> io::Result<()> {
        let sealed = self.log.sealed_records();
        let kept = self
            .log
            .suspects()
            .with_needed_parts()
            .into_iter()
            .filter_map(|number| sealed.get(number as usize));
        remove_all_but(self.log.disk(), &self.incoming(), wanted.iter().chain(kept))
    }

    /// Whether the tree files have the root that a segment begins with.
    fn edge_agrees(&self, segment: &SealedSegment) -> bool {
        self.tree.edge_of(segment).is_some()
    }

    /// Checks the file of a sealed segment, without the tree files.
    fn check_file(&self, number: u32) -> Result<(), CheckError> {
        let sealed = self.log.sealed_records();
        let Some(segment) = sealed.get(number as usize) else {
            return Ok(());
        };
        // Opened by its name: an operator may have copied a good file there, and the log still has the old one open.
        let path = file_path(&self.directory.join(LOG_DIR), segment.first_log_index);
        let file = self.log.disk().open(&path, Open::READ)?;
        file.drop_cache();
        let name = sealed_path(segment);
        let file = plain(file, &name, None)?;
        let frames = Frames::of(&file, segment, &name);
        let (previous, edge) = (segment.before(&sealed), || self.tree.edge_of(segment));
        let whole =
            check_frames(frames, segment, previous, &edge, |placed| self.check_erased(placed))?;
        check_footer(&file, &whole, &name)?;
        self.log.replaced(&whole);
        Ok(())
    }
}

impl Repair {
    /// The segment.
    pub fn segment(&self) -> &SealedSegment {
        &self.segment
    }

    /// Bytes of header and frames fetched so far: where to go on.
    pub fn have(&self) -> u64 {
        self.transfer.lock().have
    }

    /// Bytes of the segment's header and frames.
    pub fn wanted(&self) -> u64 {
        self.segment.body_length
    }

    /// Appends the next bytes; bytes after the last frame are left out.
    ///
    /// # Errors
    /// Kind `InvalidInput`, and nothing is changed, if `offset` is not [`Repair::have`]; what the disk refuses, and then
    /// the caller goes on at [`Repair::have`].
    pub fn append(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let _held = self.inner.working()?;
        let mut transfer = self.transfer.lock();
        if offset != transfer.have {
            return Err(invalid(format!(
                "bytes of segment {} begin at {offset}, allowed at {}",
                self.segment.number, transfer.have
            )));
        }
        let left = self.wanted().saturating_sub(offset).min(bytes.len() as u64);
        let mut bytes = Cow::Borrowed(&bytes[..left as usize]);
        if offset == 0 && bytes.len() >= SEGMENT_HEADER_LENGTH {
            // The header follows from the record, so a copy with a damaged header will do.
            let header =
                header_of(&self.segment, self.segment.before(&self.inner.log.sealed_records()));
            bytes.to_mut()[..SEGMENT_HEADER_LENGTH].copy_from_slice(&header.encode());
        }
        transfer.append(self.inner.log.disk(), &self.inner.incoming(), &bytes)
    }

    /// Deletes the fetched bytes.
    pub fn clear(&self) {
        self.transfer.lock().begin_again(self.inner.log.disk(), &self.inner.incoming());
    }

    /// Checks the fetched frames against the MANIFEST's record, adds the footer, and renames the file over the damaged
    /// one. Blocks for a few tenths of a second for a full segment.
    ///
    /// # Errors
    /// Kind `InvalidInput` if bytes are missing; what the disk refuses. The damaged file or the good one is in its place.
    pub fn finish(&self) -> io::Result<Finished> {
        let inner = &*self.inner;
        let (disk, directory, segment) = (inner.log.disk(), inner.incoming(), &*self.segment);
        let path = part_path(&directory, segment);
        let _held = inner.working()?;
        let mut transfer = self.transfer.lock();
        if transfer.have != self.wanted() {
            return Err(invalid(format!(
                "segment {} has {} of {} bytes",
                segment.number,
                transfer.have,
                self.wanted()
            )));
        }
        let file = transfer.sync(disk, &directory)?;
        let name = Path::new(INCOMING_DIR).join(part_name(segment));
        let (sealed, edge) = (inner.log.sealed_records(), || inner.tree.edge_of(segment));
        let check = || {
            let (frames, previous) = (Frames::of(&file, segment, &name), segment.before(&sealed));
            check_frames(frames, segment, previous, &edge, |placed| inner.check_marks(placed))
        };
        let mut checked = check();
        // The source may be older than an erasure.
        if checked.is_ok() && inner.filter_copy(&file, segment, &name)? {
            transfer.sync(disk, &directory)?;
            checked = check();
        }
        let whole = match checked {
            Ok(checked) => checked,
            Err(CheckError::Io(error)) => return Err(error),
            Err(CheckError::Damage(damage)) => {
                self.keep_good(&mut transfer, &directory)?;
                return Ok(Finished::Wrong(damage.to_string()));
            }
        };
        // Crash here: the damaged file is in its place. The next process keeps the fetched frames.
        file.write_all_at(&whole.encode_footer(), segment.body_length)?;
        file.set_len(segment.file_length)?;
        transfer.sync(disk, &directory)?;
        if !read_footer(disk, &path)?.is_ok_and(|found| found.is_same(segment)) {
            transfer.begin_again(disk, &directory);
            return Err(io::Error::other("the disk does not give back what was written"));
        }
        // The name must be durable before the rename: a killed process may have created it without a sync.
        disk.sync_dir(&directory)?;
        // Crash here: the name stands for the damaged file or the good one. A damaged one is repaired again.
        disk.rename(&path, &file_path(&inner.directory.join(LOG_DIR), segment.first_log_index))?;
        inner.log.replaced(&whole);
        inner.log.suspects().damaged.lock().remove(&segment.number);
        disk.sync_dir(&inner.directory.join(LOG_DIR))?;
        disk.sync_dir(&directory)?;
        Ok(Finished::Repaired(segment.file_length))
    }

    /// Cuts the part file after its last good frame. If all frames are good, they belong to another segment or are forged:
    /// all are deleted.
    fn keep_good(&self, transfer: &mut Transfer, directory: &Path) -> io::Result<()> {
        let disk = self.inner.log.disk();
        let all = transfer.have;
        // Crash here: the next process makes the same cut.
        *transfer = resume(disk, directory, &self.segment)?;
        if transfer.have >= all {
            transfer.begin_again(disk, directory);
        }
        Ok(())
    }
}
