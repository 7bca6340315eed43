//! Replaces the file of a sealed segment by a copy: to erase values, or to compress it.
//!
//! A live file is never written. The old and the new file are both valid, so a crash anywhere does no harm. **The caller
//! makes one copy at a time:** a second one could rename a copy from before an erasure over the erased file.

use std::io;
use std::path::Path;

use super::damage::CheckError;
use super::paths::{ERASING_NAME, LOG_DIR, file_path};
use super::segment::check::{check_footer, check_frames, header_of};
use super::segment::format::{SealedSegment, SparseBuilder};
use super::segment::reader::{Frames, PlacedFrame};
use super::view::View;
use crate::compress::file::{Writer, plain};
use crate::compress::format::Compression;
use crate::limits;
use crate::world::disk::Open;

/// A frame, and its new bytes if it changes.
pub(super) type Copied = (PlacedFrame, Option<Vec<u8>>);

impl View {
    /// Copies the frames that `next` gives, checks the copy, also by `check_frame`, and puts it in the file's place.
    /// Returns `false` if the segment was evicted meanwhile.
    ///
    /// # Errors
    /// Kind `InvalidData` if the segment is damaged; it is queued for its repair. Kind `StorageFull` if the copy does not fit.
    pub(super) fn rewrite(
        &self,
        segment: &SealedSegment,
        compression: Option<Compression>,
        next: impl Fn(&mut Frames<'_>) -> Result<Option<Copied>, CheckError>,
        check_frame: impl Fn(&PlacedFrame) -> Result<(), CheckError>,
    ) -> io::Result<bool> {
        self.remove_copy()?;
        let (free, needed) = (self.log.free_bytes(), self.log.stored_length(segment));
        if free < needed.saturating_add(limits::REPAIR_RESERVE_BYTES) {
            let reason = format!(
                "a copy of segment {} needs {needed} bytes above a reserve of {}, and the disk has {free} free",
                segment.number,
                limits::REPAIR_RESERVE_BYTES
            );
            return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
        }
        let copied = self.write_copy(segment, compression, next, check_frame);
        if let Err(CheckError::Damage(_)) = &copied {
            self.log.suspects().add(segment.number);
        }
        let replaced = copied.map_err(io::Error::from).and_then(|whole| self.rename_copy(&whole));
        self.remove_copy()?;
        replaced
    }

    /// Returns the segment with its sparse table.
    fn write_copy(
        &self,
        segment: &SealedSegment,
        compression: Option<Compression>,
        next: impl Fn(&mut Frames<'_>) -> Result<Option<Copied>, CheckError>,
        check_frame: impl Fn(&PlacedFrame) -> Result<(), CheckError>,
    ) -> Result<SealedSegment, CheckError> {
        let (sealed, name) = (self.log.sealed_records(), Path::new(ERASING_NAME));
        let (previous, path) = (segment.before(&sealed), self.directory.join(name));
        let file = self.working().and_then(|_held| self.log.disk().open(&path, Open::CREATE))?;
        let mut writer = Writer::new(&*file, segment.file_length, compression)?;
        writer.append(&header_of(segment, previous).encode())?;
        let mut frames = self.log.frames_of(segment)?;
        let mut sparse = SparseBuilder::new(segment.footer.start_size);
        while let Some((placed, new)) = next(&mut frames)? {
            sparse.push(&placed.frame, placed.position.offset);
            writer.append(new.as_deref().unwrap_or(&placed.raw))?;
        }
        let whole = SealedSegment { sparse: sparse.finish().1, ..segment.clone() };
        writer.append(&whole.encode_footer())?;
        writer.finish()?;
        // The check reads what the device has.
        file.drop_cache();
        let file = plain(file, name, None)?;
        let (frames, edge) = (Frames::of(&file, segment, name), || self.tree.edge_of(segment));
        let whole = check_frames(frames, segment, previous, &edge, check_frame)?;
        check_footer(&file, &whole, name)?;
        Ok(whole)
    }

    fn rename_copy(&self, segment: &SealedSegment) -> io::Result<bool> {
        let _held = self.working()?;
        if self.log.is_evicted(segment.number) {
            return Ok(false);
        }
        let (disk, log_dir) = (self.log.disk(), self.directory.join(LOG_DIR));
        disk.sync_dir(&self.directory)?;
        // Crash here: the name stands for the old file or the new one. The next pass looks at it again.
        let path = file_path(&log_dir, segment.first_log_index);
        disk.rename(&self.directory.join(ERASING_NAME), &path)?;
        self.log.replaced(segment);
        disk.sync_dir(&log_dir)?;
        disk.sync_dir(&self.directory)?;
        Ok(true)
    }

    pub(super) fn remove_copy(&self) -> io::Result<()> {
        let _held = self.working()?;
        let (disk, path) = (self.log.disk(), self.directory.join(ERASING_NAME));
        if disk.exists(&path)? {
            disk.remove(&path)?;
            disk.sync_dir(&self.directory)?;
        }
        Ok(())
    }
}
