//! Reads the footer at the end of a segment file.

use std::path::Path;

use super::format::{SEGMENT_FORMAT, SealedSegment, SegmentError, TRAILER_LENGTH, parse_trailer};
use crate::compress::file::open_plain;
use crate::store::error::{IoContext, StoreError};
use crate::world::disk::Disk;

/// Reads the footer of a segment file. The inner error says why it is damaged.
pub(crate) fn read_footer(
    disk: &dyn Disk,
    path: &Path,
) -> Result<Result<SealedSegment, String>, StoreError> {
    match find_footer(disk, path) {
        Err(StoreError::Damaged { reason, .. }) => Ok(Err(reason)),
        found => found,
    }
}

fn find_footer(disk: &dyn Disk, path: &Path) -> Result<Result<SealedSegment, String>, StoreError> {
    if !disk.exists(path).context("look for", path)? {
        return Ok(Err("the file is missing".into()));
    }
    let file = open_plain(disk, path).context("open", path)?;
    let length = file.len().context("read", path)?;
    let mut trailer = [0; TRAILER_LENGTH];
    let Some(trailer_at) = length.checked_sub(TRAILER_LENGTH as u64) else {
        return Ok(Err(format!("the file has {length} bytes")));
    };
    file.read_exact_at(&mut trailer, trailer_at).context("read", path)?;
    let footer_length = match parse_trailer(&trailer) {
        Ok(footer_length) => footer_length,
        Err(error) => return newer_or(path, error),
    };
    let Some(start) = length.checked_sub(footer_length as u64) else {
        return Ok(Err(format!(
            "the footer declares {footer_length} bytes, the file has {length}"
        )));
    };
    let mut footer = vec![0; footer_length];
    file.read_exact_at(&mut footer, start).context("read", path)?;
    match SealedSegment::parse_footer(&footer) {
        Ok(sealed) if sealed.file_length == length => Ok(Ok(sealed)),
        Ok(sealed) => {
            Ok(Err(format!("the file has {length} bytes, its footer says {}", sealed.file_length)))
        }
        Err(error) => newer_or(path, error),
    }
}

fn newer_or<T>(path: &Path, error: SegmentError) -> Result<Result<T, String>, StoreError> {
    match error {
        SegmentError::Newer { found } => Err(StoreError::NewerFormat {
            path: path.to_path_buf(),
            found,
            supported: SEGMENT_FORMAT,
        }),
        other => Ok(Err(other.to_string())),
    }
}
