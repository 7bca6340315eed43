//! Deletes the files of sealed segments that can be read from elsewhere: see [`super::evicted`].

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::Log;
use super::evicted::{Elsewhere, read_evicted};
use super::shared::Shared;
use crate::store::damage::{CheckError, Damage, invalid};
use crate::store::paths::{LOG_DIR, evicted_path, file_path};
use crate::store::segment::format::{SealedSegment, SparseEntry};
use crate::world::disk::{DiskFile, Open};

impl Log {
    /// Says where the frames of evicted segments are. Call it before anything reads them.
    pub(crate) fn set_elsewhere(&self, elsewhere: Arc<dyn Elsewhere>) {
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
        self.inner.local.lock().stored_bytes
    }

    /// The sealed segments that may be evicted, least recently read first: all whose frames are here, but for those that
    /// are also served as log entries.
    pub fn evictable(&self) -> Vec<SealedSegment> {
        let numbers = self.inner.local.lock().numbers();
        let mut found = Vec::from_iter(numbers.into_iter().filter_map(|it| self.if_evictable(it)));
        let files = self.inner.files.lock();
        found.sort_by_key(|segment| files.last_read(segment.number));
        found
    }

    fn if_evictable(&self, number: u32) -> Option<SealedSegment> {
        let state = self.inner.state.lock();
        let purged = state.purged.map(|purged| purged.index);
        let segment = state.sealed_segment(number)?;
        // Without its sparse table, a segment is evicted already, or has a damaged footer.
        (Some(segment.last_log_id.index) <= purged && !segment.sparse.is_empty())
            .then(|| segment.clone())
    }

    /// The record with its sparse table. May read a file.
    pub fn with_sparse_table(&self, segment: &SealedSegment) -> SealedSegment {
        SealedSegment { sparse: self.inner.sparse_table(segment), ..segment.clone() }
    }

    /// Deletes the file of a sealed segment. The caller has read all of it back from elsewhere.
    ///
    /// # Errors
    /// Kind `InvalidInput` if it cannot be read from elsewhere, or is not among [`Log::evictable`]; what the disk refuses.
    /// The segment is here or evicted then.
    pub fn evict(&self, number: u32) -> io::Result<()> {
        let inner = &self.inner;
        let segment = self.if_evictable(number);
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
        inner.local.lock().remove(number);
        if let Some(record) = Arc::make_mut(&mut inner.state.lock().sealed).get_mut(number as usize)
        {
            record.sparse = Arc::default();
        }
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
    /// The sparse table of a sealed segment. It is empty if the footer cannot be read: a reader then begins at the first frame.
    pub(crate) fn sparse_table(&self, segment: &SealedSegment) -> Arc<[SparseEntry]> {
        let number = segment.number;
        if !segment.sparse.is_empty() {
            return Arc::clone(&segment.sparse);
        }
        if let Some(table) = self.sparse_tables.get(&number) {
            return table;
        }
        match self.read_left_footer(segment) {
            Ok(Some(left)) => {
                self.sparse_tables.insert(number, Arc::clone(&left.sparse));
                return left.sparse;
            }
            Err(CheckError::Damage(_)) => self.suspects.add(number),
            Ok(None) | Err(CheckError::Io(_)) => {}
        }
        // The segment may have come back since the caller got its record.
        self.state.lock().sealed_segment(number).map(|now| now.sparse.clone()).unwrap_or_default()
    }

    /// The footer that an evicted segment has left; `None` if its frames are here.
    pub(crate) fn read_left_footer(
        &self,
        segment: &SealedSegment,
    ) -> Result<Option<SealedSegment>, CheckError> {
        let is_evicted = || self.evicted.lock().segments.contains(&segment.number);
        if !is_evicted() {
            return Ok(None);
        }
        let left = read_evicted(&*self.disk, &evicted_path(&self.log_dir, segment.first_log_index));
        match left {
            Ok(Some(left)) if left.is_same(segment) => Ok(Some(left)),
            _ if !is_evicted() => Ok(None),
            Err(error) if !error.is_damage() => Err(io::Error::from(error).into()),
            _ => {
                let path = evicted_path(Path::new(LOG_DIR), segment.first_log_index);
                Err(Damage::new(&path, 0, "the footer is not the one in the MANIFEST").into())
            }
        }
    }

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
