//! A segment that is being fetched: its bytes are appended to a part file, front to back.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::format::{SEGMENT_HEADER_LENGTH, SealedSegment, SegmentHeader};
use super::reader::{Expected, Scanner};
use crate::limits;
use crate::world::disk::{Disk, DiskFile, Open};

/// The segments that this node lacks and fetches.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    pub(crate) wanted: Vec<SealedSegment>,
    /// Numbers of the segments that are complete and checked.
    pub(crate) verified: BTreeSet<u32>,
    pub(crate) arriving: BTreeMap<u32, Transfer>,
}

/// One segment that is being fetched.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) segment: SealedSegment,
    pub(crate) file: Option<Arc<dyn DiskFile>>,
    /// Bytes in the part file.
    pub(crate) have: u64,
    synced: u64,
}

impl Transfers {
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// The last log id of the checked segments, if none is missing.
    pub(crate) fn complete(&self) -> Option<crate::store::segment::frame::LogId> {
        let complete = self.verified.len() == self.wanted.len();
        let last = self.wanted.last().filter(|_| complete);
        last.map(|segment| segment.last_log_id)
    }
}

impl Transfer {
    /// Appends the next bytes to the part file in `directory`, and syncs it now and then.
    ///
    /// # Errors
    /// What the disk refuses. The same bytes may then be written again, unless [`Transfer::have`] says 0: after a failed
    /// sync the fetch begins again, because what is on disk is not known.
    pub(crate) fn append(
        &mut self,
        disk: &dyn Disk,
        directory: &Path,
        bytes: &[u8],
    ) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file.clone(),
            None => {
                let file = disk.open(&part_path(directory, &self.segment), Open::CREATE)?;
                // The next process continues this file, also after a power cut.
                disk.sync_dir(directory)?;
                file
            }
        };
        // Crash here: any sectors of these bytes are in the file. The next process keeps the whole frames.
        file.write_all_at(bytes, self.have)?;
        self.file = Some(file);
        self.have += bytes.len() as u64;
        if self.have - self.synced >= limits::FETCH_SYNC_BYTES {
            self.sync(disk, directory)?;
        }
        Ok(())
    }

    /// Syncs the part file. Later reads of the returned file come from the device, not from the page cache.
    ///
    /// # Errors
    /// What the disk refuses; the fetch begins again then.
    pub(crate) fn sync(
        &mut self,
        disk: &dyn Disk,
        directory: &Path,
    ) -> io::Result<Arc<dyn DiskFile>> {
        let file = match &self.file {
            Some(file) => file.clone(),
            None => disk.open(&part_path(directory, &self.segment), Open::READ_WRITE)?,
        };
        if let Err(error) = file.sync_all() {
            self.begin_again(disk, directory);
            return Err(error);
        }
        file.drop_cache();
        self.synced = self.have;
        self.file = Some(file.clone());
        Ok(file)
    }

    /// Deletes the fetched bytes.
    pub(crate) fn begin_again(&mut self, disk: &dyn Disk, directory: &Path) {
        self.file = None;
        (self.have, self.synced) = (0, 0);
        let path = part_path(directory, &self.segment);
        if let Err(error) = disk.remove(&path)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(%error, path = %path.display(), "cannot remove a fetched segment that is damaged");
        }
    }
}

pub(crate) fn part_path(directory: &Path, segment: &SealedSegment) -> PathBuf {
    directory.join(part_name(segment))
}

pub(crate) fn part_name(segment: &SealedSegment) -> String {
    format!("{:016x}.part", segment.first_log_index.0)
}

/// Continues the part file of an earlier process: keeps its whole frames and cuts the rest. A power cut may have lost any
/// sector that was not synced, so the length of the file says nothing.
pub(crate) fn resume(
    disk: &dyn Disk,
    directory: &Path,
    segment: &SealedSegment,
) -> io::Result<Transfer> {
    let mut transfer = Transfer { segment: segment.clone(), file: None, have: 0, synced: 0 };
    let path = part_path(directory, segment);
    if !disk.exists(&path)? {
        return Ok(transfer);
    }
    let file = disk.open(&path, Open::READ_WRITE)?;
    let length = file.len()?.min(segment.body_length);
    let mut scanner = Scanner::new(&file, length);
    let header = SegmentHeader::parse(&scanner.bytes(0, SEGMENT_HEADER_LENGTH)?);
    if let Ok(header) = header
        && header.first_log_index == segment.first_log_index
    {
        let mut expected =
            Expected { index: header.first_log_index, term: 0, chain: header.previous_chain };
        transfer.have = SEGMENT_HEADER_LENGTH as u64;
        while transfer.have < length
            && let Ok(found) = scanner.frame(transfer.have)?
            && expected.check(&found).is_ok()
        {
            transfer.have += found.length as u64;
            expected = Expected::after(found.frame.log_id, found.chain);
        }
    }
    file.set_len(transfer.have)?;
    transfer.file = Some(file);
    Ok(transfer)
}
