//! Fetches sealed segments from another node into `incoming/`, where they do not count yet.
//!
//! A segment is fetched into `<first>.part`, front to back, in pieces of any size. An interrupted fetch goes on where it
//! ended, also after a restart. [`Staging::finish`] syncs the file, reads it back and checks all of it (SHA-256, frame
//! chain, roots), writes its hashes into the tree files and its versions into the key index, and renames it to
//! `<first>.seg`: that name stands for a checked file. Readers do not see hashes and versions beyond the sealed segments.
//! [`Store::install`](crate::store::view::Store::install) makes the segments count.
//!
//! The caller brings the bytes: nothing here knows another node.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use scribe_proof::tree::TreeBuilder;

use super::list::not_sealed;
use crate::store::damage::{CheckError, corrupt, invalid, is_damage};
use crate::store::log::history::DivergentSegment;
use crate::store::paths::{INCOMING_DIR, file_name, file_path};
use crate::store::segment::check::check_footer;
use crate::store::segment::footer::read_footer;
use crate::store::segment::format::SealedSegment;
use crate::store::segment::reader::Frames;
use crate::store::segment::transfer::{Transfer, Transfers, part_name, part_path, resume};
use crate::store::view::open_segment::OpenSegment;
use crate::store::view::rebuild::{Root, load};
use crate::store::view::{Store, View};
use crate::world::disk::{Disk, DiskFile, read_around};

/// A segment to fetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missing {
    /// The segment.
    pub segment: SealedSegment,
    /// Bytes of its file.
    pub file_length: u64,
    /// Bytes fetched so far: where to go on.
    pub have: u64,
}

/// The segments that this node fetches from another one. Its calls block, and wait for each other.
#[derive(Debug, Clone)]
pub struct Staging(Arc<View>);

impl Store {
    /// The segments that this node fetches from another one.
    pub fn staging(&self) -> Staging {
        Staging(self.0.clone())
    }

    /// Bytes of a sealed segment's file from `offset` on, at most `length_max`; none at or after its end. The file is the
    /// same on every node. The receiver checks the bytes.
    ///
    /// # Errors
    /// Kind `NotFound` if there is no such sealed segment here; kind `InvalidData` if it is damaged; what the disk refuses.
    pub fn segment_bytes(&self, number: u32, offset: u64, length_max: usize) -> io::Result<Bytes> {
        if let Some(reason) = self.0.log.suspects().damage_of(number) {
            return Err(corrupt(format!("segment {number} is damaged here: {reason}")));
        }
        self.read_segment(number, offset, length_max, true)
    }

    /// The same of a copy that may be damaged or cut: a repair checks each frame, and combines several copies.
    ///
    /// # Errors
    /// Kind `NotFound` if there is no such sealed segment here, or no file of it; what the disk refuses.
    pub fn damaged_bytes(&self, number: u32, offset: u64, length_max: usize) -> io::Result<Bytes> {
        self.read_segment(number, offset, length_max, false)
    }

    fn read_segment(
        &self,
        number: u32,
        offset: u64,
        length_max: usize,
        whole: bool,
    ) -> io::Result<Bytes> {
        let Some(segment) = self.0.log.sealed_record(number) else {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                format!("there is no sealed segment {number}"),
            ));
        };
        let read = || {
            let file = self.0.log.segment_file(number)?;
            let (found, wanted) = (file.len()?, segment.file_length);
            if whole && found != wanted {
                let reason =
                    format!("segment {number} has {found} bytes on disk, allowed {wanted}");
                return Err(corrupt(reason));
            }
            let left = wanted.min(found).saturating_sub(offset);
            let mut bytes = vec![0; left.min(length_max as u64) as usize];
            if whole {
                file.read_exact_at(&mut bytes, offset)?;
            } else {
                read_around(&*file, &mut bytes, offset, &mut Vec::new())?;
            }
            Ok(Bytes::from(bytes))
        };
        read().inspect_err(|error| {
            if is_damage(error) {
                self.suspect(number);
            }
        })
    }
}

impl Staging {
    /// Takes the list of another node's sealed segments, oldest first, and returns those to fetch; none when
    /// [`Store::install`] can be called. Removes files in `incoming/` that are not wanted any more.
    ///
    /// Call it before the first [`Staging::write`], and again when the list changes.
    ///
    /// # Errors
    /// Kind `InvalidData` if the list contradicts this node's own sealed segments, or itself; what the disk refuses.
    pub fn missing(&self, wanted: &[SealedSegment]) -> io::Result<Vec<Missing>> {
        let inner = &*self.0;
        let rest = not_sealed(&inner.log, wanted)?;
        let disk = inner.log.disk();
        let mut transfers = inner.staging.lock();
        let directory = if rest.is_empty() { inner.incoming() } else { inner.make_incoming()? };
        inner.remove_all_parts_but(rest)?;
        let mut arriving = std::mem::take(&mut transfers.arriving);
        transfers.clear();
        transfers.wanted = rest.to_vec();
        let mut missing = Vec::new();
        for segment in rest {
            let done = file_path(&directory, segment.first_log_index);
            if read_footer(disk, &done)?.is_ok_and(|found| found.is_same(segment)) {
                transfers.verified.insert(segment.number);
                continue;
            }
            if disk.exists(&done)? {
                disk.remove(&done)?;
            }
            let known = arriving.remove(&segment.number);
            let transfer = match known.filter(|known| known.segment.is_same(segment)) {
                Some(known) => known,
                None => resume(disk, &directory, segment)?,
            };
            missing.push(Missing {
                segment: segment.clone(),
                file_length: segment.file_length,
                have: transfer.have,
            });
            transfers.arriving.insert(segment.number, transfer);
        }
        inner.log.set_staged(transfers.complete());
        Ok(missing)
    }

    /// Appends the next bytes of a segment.
    ///
    /// # Errors
    /// Kind `InvalidInput`, and nothing is changed, for a segment that [`Staging::missing`] did not name, bytes that do not
    /// begin where the last ones ended, or bytes after the segment's end; what the disk refuses.
    pub fn write(&self, number: u32, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let inner = &*self.0;
        let mut transfers = inner.staging.lock();
        let Some(transfer) = transfers.arriving.get_mut(&number) else {
            return Err(invalid(format!("segment {number} is not wanted")));
        };
        let end = offset.saturating_add(bytes.len() as u64);
        if offset != transfer.have || end > transfer.segment.file_length {
            return Err(invalid(format!(
                "bytes {offset} to {end} of segment {number} were sent, allowed from {} and up to {}",
                transfer.have, transfer.segment.file_length
            )));
        }
        transfer.append(inner.log.disk(), &inner.incoming(), bytes)
    }

    /// Checks a segment whose bytes are all fetched. Blocks for a few tenths of a second for a full segment; `progress`
    /// gets the bytes done and the bytes in all. Segments are finished in order.
    ///
    /// # Errors
    /// Kind `InvalidData` if the bytes are not the segment's: they are deleted, and the fetch begins again. Kind
    /// `InvalidInput` if bytes are missing, or an earlier segment is not finished. What the disk refuses.
    pub fn finish(
        &self,
        segment: &SealedSegment,
        mut progress: impl FnMut(u64, u64),
    ) -> io::Result<()> {
        let inner = &*self.0;
        let number = segment.number;
        let mut transfers = inner.staging.lock();
        if transfers.verified.contains(&number) {
            return Ok(());
        }
        let Transfers { wanted, verified, arriving } = &mut *transfers;
        let before = &wanted[..wanted.partition_point(|wanted| wanted.number < number)];
        let unverified = before.iter().find(|before| !verified.contains(&before.number));
        if let Some(first) = unverified {
            return Err(invalid(format!(
                "segment {number} is finished before segment {}",
                first.number
            )));
        }
        let Some(transfer) = arriving.get_mut(&number) else {
            return Err(invalid(format!("segment {number} is not wanted")));
        };
        if transfer.have != transfer.segment.file_length {
            return Err(invalid(format!(
                "segment {number} has {} of {} bytes",
                transfer.have, transfer.segment.file_length
            )));
        }
        inner.verify(transfer, before, &mut progress)?;
        transfers.arriving.remove(&number);
        transfers.verified.insert(number);
        inner.log.set_staged(transfers.complete());
        Ok(())
    }
}

impl View {
    pub(crate) fn incoming(&self) -> PathBuf {
        self.directory.join(INCOMING_DIR)
    }

    /// Creates `incoming/` if it does not exist.
    pub(crate) fn make_incoming(&self) -> io::Result<PathBuf> {
        let (disk, directory) = (self.log.disk(), self.incoming());
        if !disk.exists(&directory)? {
            // Crash here: there is no directory, or an empty one.
            disk.create_dir_all(&directory)?;
            disk.sync_dir(&self.directory)?;
        }
        Ok(directory)
    }

    /// Checks a complete part file, adds it to tree files and index, and renames it to a checked segment. `before` are the
    /// checked segments before it.
    fn verify(
        &self,
        transfer: &mut Transfer,
        before: &[SealedSegment],
        progress: &mut dyn FnMut(u64, u64),
    ) -> io::Result<()> {
        let disk = self.log.disk();
        let directory = self.incoming();
        let segment = transfer.segment.clone();
        let path = part_path(&directory, &segment);
        let file = transfer.sync(disk, &directory)?;

        let _one_at_a_time = self.sealing.lock();
        let sealed = self.log.sealed_records();
        if sealed.len() > segment.number as usize {
            // This node sealed it meanwhile. The repair task removes the part file, too.
            if disk.exists(&path)? {
                disk.remove(&path)?;
            }
            return Ok(());
        }
        let footer = &segment.footer;
        if !self.tree.agrees(footer.start_size, &footer.start_root)? {
            // An earlier process checked them, and the start of this one cut the tree files.
            let staged = self.staged(before, &sealed)?;
            self.derive(&sealed, &staged)?;
        }
        let previous = before.last().or(sealed.last());
        let name = Path::new(INCOMING_DIR).join(path.file_name().unwrap_or_default());
        let mut builder = self.builder_at(&segment)?;
        let checked = check_staged(&file, &segment, previous, &mut builder, &name, progress);
        let loaded = match checked {
            Ok(loaded) => loaded,
            Err(error) => {
                if matches!(error, CheckError::Damage(_)) {
                    transfer.begin_again(disk, &directory);
                }
                return Err(error.into());
            }
        };
        self.expect_own_commit(&file, &segment, &name)?;
        self.take_in(&segment, &loaded)?;
        // Crash here: the old name may be back. The segment is checked again.
        disk.rename(&path, &file_path(&directory, segment.first_log_index))?;
        disk.sync_dir(&directory)
    }

    /// Rejects an intact segment that would replace a committed frame of this log by another frame.
    fn expect_own_commit(
        &self,
        file: &Arc<dyn DiskFile>,
        segment: &SealedSegment,
        name: &Path,
    ) -> io::Result<()> {
        let own = self.log.committed_mark(segment.last_log_id.index);
        let Some((own, chain)) = own.filter(|(own, _)| segment.contains(own.index)) else {
            return Ok(());
        };
        let mut frames = Frames::of(file, segment, name);
        while let Some((_, header)) = frames.next_header()? {
            if header.log_id.index == own.index {
                return match (header.log_id, header.chain) == (own, chain) {
                    true => Ok(()),
                    false => Err(io::Error::other(DivergentSegment(own))),
                };
            }
        }
        Err(corrupt(format!("segment {} does not have log index {}", segment.number, own.index)))
    }

    /// The right edge of the tree before a segment, which is in the tree files.
    pub(crate) fn builder_at(&self, segment: &SealedSegment) -> io::Result<TreeBuilder> {
        TreeBuilder::from_reader(&self.tree, segment.footer.start_size)
    }
}

/// Removes every file in `incoming/` that belongs to none of these segments.
pub(crate) fn remove_all_but<'a>(
    disk: &dyn Disk,
    directory: &Path,
    wanted: impl Iterator<Item = &'a SealedSegment>,
) -> io::Result<()> {
    if !disk.exists(directory)? {
        return Ok(());
    }
    let names: BTreeSet<String> = wanted
        .flat_map(|segment| [part_name(segment), file_name(segment.first_log_index)])
        .collect();
    // Crash here: some files are left. The next call removes them.
    for name in disk.list(directory)? {
        if !names.contains(&name) {
            disk.remove(&directory.join(name))?;
        }
    }
    Ok(())
}

/// Checks every byte of a sealed segment, and reads what tree files and index need of it. `builder` is the tree before it.
pub(crate) fn check_staged(
    file: &Arc<dyn DiskFile>,
    wanted: &SealedSegment,
    previous: Option<&SealedSegment>,
    builder: &mut TreeBuilder,
    path: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<OpenSegment, CheckError> {
    let frames = Frames::of(file, wanted, path);
    let (loaded, whole) = load(frames, wanted, previous, Root::Built(builder), progress)?;
    check_footer(file, &whole, path)?;
    progress(wanted.file_length, wanted.file_length);
    Ok(loaded)
}
