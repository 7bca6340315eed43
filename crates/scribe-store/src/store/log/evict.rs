//! Deletes the files of sealed segments that can be read from elsewhere: see [`super::evicted`].

use std::io;
use std::sync::Arc;

use super::Log;
use super::evicted::Elsewhere;
use super::shared::Shared;
use crate::store::damage::invalid;
use crate::store::paths::{evicted_path, file_path};
use crate::store::segment::format::SealedSegment;
use crate::world::disk::{DiskFile, Open};

impl Log {
    /// Says where the frames of evicted segments are. Call it before anything reads them.
    pub fn set_elsewhere(&self, elsewhere: Arc<dyn Elsewhere>) {
        self.inner.evicted.lock().elsewhere = Some(elsewhere);
    }

    /// Where an evicted segment is.
    pub(crate) fn elsewhere(&self, segment: u32) -> io::Result<Arc<dyn Elsewhere>> {
        self.inner.evicted.lock().elsewhere.clone().ok_or_else(|| no_archive(segment))
    }

    /// Whether the frames of a sealed segment are elsewhere.
    pub fn is_evicted(&self, segment: u32) -> bool {
        self.inner.evicted.lock().segments.contains(&segment)
    }

    /// Number of evicted segments.
    pub fn evicted_segments(&self) -> usize {
        self.inner.evicted.lock().segments.len()
    }

    /// Bytes on the disk of the sealed segments whose frames are here.
    pub fn sealed_bytes_here(&self) -> u64 {
        let sealed = self.sealed();
        let here = sealed.iter().filter(|segment| !self.is_evicted(segment.number));
        here.map(|segment| self.stored_length(segment)).sum()
    }

    /// The sealed segments that may be evicted, least recently read first: all whose frames are here, but for those that
    /// are also served as log entries.
    pub fn evictable(&self) -> Vec<SealedSegment> {
        let purged = self.purged().map(|purged| purged.index);
        let evicted = self.inner.evicted.lock().segments.clone();
        let mut found: Vec<_> = self
            .sealed()
            .iter()
            .filter(|segment| Some(segment.last_log_id.index) <= purged)
            .filter(|segment| !evicted.contains(&segment.number) && !segment.sparse.is_empty())
            .cloned()
            .collect();
        let files = self.inner.files.lock();
        found.sort_by_key(|segment| files.last_read(segment.number));
        found
    }

    /// Deletes the file of a sealed segment. The caller has read all of it back from elsewhere.
    ///
    /// # Errors
    /// Kind `InvalidInput` if it cannot be read from elsewhere, or is not among [`Log::evictable`]; what the disk refuses.
    /// The segment is here or evicted then.
    pub fn evict(&self, number: u32) -> io::Result<()> {
        let inner = &self.inner;
        let segment = self.evictable().into_iter().find(|segment| segment.number == number);
        let segment =
            segment.ok_or_else(|| invalid(format!("segment {number} cannot be evicted")))?;
        if inner.evicted.lock().elsewhere.is_none() {
            return Err(invalid("no segment can be read from elsewhere".to_owned()));
        }
        let left = evicted_path(&inner.log_dir, segment.first_log_index);
        let file = inner.disk.open(&left, Open::CREATE)?;
        file.set_len(0)?;
        file.write_all_at(&segment.encode_footer(), 0)?;
        file.sync_all()?;
        inner.disk.sync_dir(&inner.log_dir)?;
        // Before the file is gone: a reader would take it for damage.
        inner.evicted.lock().segments.insert(number);
        inner.files.lock().forget(number);
        // Crash here: both files. The one with the frames counts.
        inner.disk.remove(&file_path(&inner.log_dir, segment.first_log_index))?;
        inner.disk.sync_dir(&inner.log_dir)
    }

    /// The file of a segment has all its frames again.
    pub(super) fn is_back(&self, segment: &SealedSegment) {
        let inner = &self.inner;
        if inner.evicted.lock().segments.remove(&segment.number) {
            // A footer that is left behind does no harm: the file with the frames counts.
            let _ = inner.disk.remove(&evicted_path(&inner.log_dir, segment.first_log_index));
        }
    }
}

impl Shared {
    /// The file of an evicted segment; `None` if its frames are here.
    pub(crate) fn evicted_file(&self, number: u32) -> io::Result<Option<Arc<dyn DiskFile>>> {
        let elsewhere = {
            let evicted = self.evicted.lock();
            if !evicted.segments.contains(&number) {
                return Ok(None);
            }
            evicted.elsewhere.clone()
        };
        let segment = self.state.lock().sealed_segment(number).cloned();
        match (elsewhere, segment) {
            (Some(elsewhere), Some(segment)) => Ok(Some(elsewhere.open(&segment))),
            _ => Err(no_archive(number)),
        }
    }
}

fn no_archive(number: u32) -> io::Error {
    io::Error::new(
        io::ErrorKind::HostUnreachable,
        format!("segment {number} is only in the archive, and the setting `archive` names none"),
    )
}
