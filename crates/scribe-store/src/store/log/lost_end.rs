//! Resync: a log that lost acknowledged frames at its end is cut there, and the other nodes send the rest again.
//!
//! The other nodes count on what this node acknowledged. So before the cut the directory gets the mark `restoring`:
//! with it this node neither votes nor stands for election until its log has everything again (decision 20). Until
//! then `damaged/` keeps the cut segments, which may hold the only other copy of an entry.
//!
//! A resync needs a good vote file, because no node can give a vote back; a majority without this node, which can
//! elect a leader; and files that are no older copy of the directory, whose vote would be older, too.

use std::path::Path;

use scribe_proof::index::{LeafIndex, TreeSize};

use super::sealed_list::own_segments;
use crate::store::error::{IoContext, StoreError};
use crate::store::paths::{DAMAGED_DIR, RESTORING_NAME, file_path};
use crate::store::segment::format::SEGMENT_HEADER_LENGTH;
use crate::store::segment::frame::{FrameHeader, FrameKind, LogIndex};
use crate::store::segment::reader::Scanner;
use crate::store::segment::torn_end::{Later, find_frame};
use crate::world::disk::{Disk, Open, read_around};

/// Bytes read at once while searching for frames behind the damage.
const SEARCH_LENGTH: usize = 64 * 1024;
const PIECE_LENGTH: usize = crate::limits::MIB;
const MARK_FIRST_LINE: &str = "scribe-restoring/v1";
/// Bytes read of the mark: its first two lines.
const MARK_READ_LENGTH: usize = 64;

/// The last membership in the undamaged part of the log.
#[derive(Debug, Clone, Copy)]
pub enum KnownMembership<'a> {
    /// From a footer.
    Stored(&'a [u8]),
    /// From a membership frame.
    Frame(&'a [u8]),
}

/// When a node may resync.
#[derive(Debug, Clone, Copy)]
pub struct RestoreRule {
    /// The largest tree size that this node signed. A log that never reached it is an older copy.
    pub signed: TreeSize,
    /// Whether the voters of a membership can elect a leader without this node, which has this id.
    pub others_can_lead: fn(KnownMembership<'_>, u64) -> bool,
}

/// What to do when acknowledged frames at the end of the log are damaged.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Loss<'a> {
    Refuse,
    /// Cut the log there: the operator accepted the loss.
    Accept,
    /// Cut the log there and resync, if the rule allows it.
    Restore(&'a RestoreRule),
}

/// Tree size after a frame of `count` leaves from `first` on.
pub(crate) fn frame_end(first: LeafIndex, count: u32) -> TreeSize {
    TreeSize::new(first.get().saturating_add(u64::from(count)))
}

/// Tree size after the frame, going by its header.
fn leaves_after(header: &FrameHeader) -> TreeSize {
    match header.kind {
        FrameKind::Entries => frame_end(header.first_leaf, header.count),
        _ => TreeSize::EMPTY,
    }
}

/// The tree size that the log once reached, going by frames behind the damage: from byte `offset` of the segment
/// `first` on, where the frame `missing` was to start, and in all later segments. Only the chain CRC of these frames
/// is checked: nothing is read from them, they only show what the files held.
pub(crate) fn reach_behind(
    disk: &dyn Disk,
    log_dir: &Path,
    first: LogIndex,
    offset: u64,
    missing: LogIndex,
) -> Result<TreeSize, StoreError> {
    let mut reach = TreeSize::EMPTY;
    for segment in segments_from(disk, log_dir, first)? {
        let path = file_path(log_dir, segment);
        let file = disk.open(&path, Open::READ).context("open", &path)?;
        let length = file.len().context("read", &path)?.min(u64::from(u32::MAX));
        // Small reads: frames mostly follow each other, so each search ends at once.
        let mut scanner = Scanner::with_read_length(&file, length, SEARCH_LENGTH);
        let (mut from, mut before, start) = if segment == first {
            (offset, missing, offset)
        } else {
            let header = SEGMENT_HEADER_LENGTH as u64;
            (header, LogIndex(segment.0.saturating_sub(1)), 0)
        };
        // The header of the damaged frame counts, too, if it is whole.
        if let Ok(header) = scanner.header(from).context("read", &path)?
            && header.log_id.index == missing
        {
            reach = reach.max(leaves_after(&header));
        }
        loop {
            let found =
                match find_frame(&mut scanner, from, before, start).context("read", &path)? {
                    Later::Nothing => break,
                    Later::Frame(found) => found,
                    Later::Unclear => {
                        let reason = "cannot tell where the log ended: too many possible frames \
                                      after the damage";
                        return Err(StoreError::damaged(&path, from, reason));
                    }
                };
            let Ok(header) = scanner.header(found).context("read", &path)? else {
                break;
            };
            reach = reach.max(leaves_after(&header));
            before = header.log_id.index;
            from = found + header.total_length() as u64;
        }
    }
    Ok(reach)
}

/// Copies the segments from `first` on into `damaged/`, durably. If the log was cut before (`marked`), the files may
/// hold less than the earlier copies: those stay, and the new copies get other names.
pub(crate) fn copy_to_damaged(
    disk: &dyn Disk,
    dir: &Path,
    log_dir: &Path,
    first: LogIndex,
    marked: bool,
) -> Result<(), StoreError> {
    let aside = dir.join(DAMAGED_DIR);
    disk.create_dir_all(&aside).context("create", &aside)?;
    for segment in segments_from(disk, log_dir, first)? {
        let (from, mut to) = (file_path(log_dir, segment), file_path(&aside, segment));
        let mut copies = 1;
        while marked && disk.exists(&to).context("look for", &to)? {
            copies += 1;
            to = file_path(&aside, segment).with_extension(format!("seg.{copies}"));
        }
        let source = disk.open(&from, Open::READ).context("open", &from)?;
        let length = source.len().context("read", &from)?;
        // Without the zeros of the allocated end.
        let end = Scanner::new(&source, length).content_end(0).context("read", &from)?;
        let copy = disk.open(&to, Open::CREATE).context("create", &to)?;
        copy.set_len(0).context("cut", &to)?;
        let mut at = 0;
        while at < end {
            let mut bytes = vec![0; PIECE_LENGTH.min((end - at) as usize)];
            // Unreadable bytes are damaged in the copy, too.
            read_around(&*source, &mut bytes, at, &mut Vec::new()).context("read", &from)?;
            // Crash here: part of a copy, and the log as it was. The next start copies again.
            copy.write_all_at(&bytes, at).context("write", &to)?;
            at += bytes.len() as u64;
        }
        copy.sync_all().context("sync", &to)?;
    }
    disk.sync_dir(&aside).context("sync", &aside)?;
    disk.sync_dir(dir).context("sync", dir)
}

/// Marks the directory, durably. The mark has the largest tree size that this node has signed so far.
pub(crate) fn mark(
    disk: &dyn Disk,
    dir: &Path,
    signed: TreeSize,
    reason: &str,
) -> Result<(), StoreError> {
    let path = dir.join(RESTORING_NAME);
    let file = disk.open(&path, Open::CREATE).context("create", &path)?;
    let text = format!("{MARK_FIRST_LINE}\nsigned {signed}\n{reason}\n");
    // Crash here: the whole mark, part of it, or none. The log is not cut yet.
    file.write_all_at(text.as_bytes(), 0).context("write", &path)?;
    file.set_len(text.len() as u64).context("cut", &path)?;
    file.sync_all().context("sync", &path)?;
    disk.sync_dir(dir).context("sync", dir)
}

pub(crate) fn is_marked(disk: &dyn Disk, dir: &Path) -> Result<bool, StoreError> {
    let path = dir.join(RESTORING_NAME);
    disk.exists(&path).context("look for", &path)
}

/// The size in the mark, see [`mark`]; `None` if there is no mark, or a torn one.
pub(crate) fn marked_size(disk: &dyn Disk, dir: &Path) -> Result<Option<TreeSize>, StoreError> {
    let path = dir.join(RESTORING_NAME);
    if !disk.exists(&path).context("look for", &path)? {
        return Ok(None);
    }
    let mut bytes = [0; MARK_READ_LENGTH];
    let file = disk.open(&path, Open::READ).context("open", &path)?;
    let read = read_around(&*file, &mut bytes, 0, &mut Vec::new()).context("read", &path)?;
    let text = String::from_utf8_lossy(&bytes[..read]);
    let mut lines = text.lines();
    let known = lines.next() == Some(MARK_FIRST_LINE);
    let signed = lines.next().and_then(|line| line.strip_prefix("signed "));
    let size = signed.filter(|_| known).and_then(|size| size.parse().ok());
    Ok(size.map(TreeSize::new))
}

fn segments_from(
    disk: &dyn Disk,
    log_dir: &Path,
    first: LogIndex,
) -> Result<Vec<LogIndex>, StoreError> {
    let mut segments = own_segments(disk, log_dir)?;
    segments.retain(|segment| *segment >= first);
    Ok(segments)
}
