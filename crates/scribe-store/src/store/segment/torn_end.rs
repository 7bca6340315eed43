//! Classifies the end of the last segment: a torn write after a power cut, or damage.

use std::io;

use super::format::SEGMENT_HEADER_LENGTH;
use super::frame::{self, FrameHeader, HEADER_LENGTH, LogIndex};
use super::reader::{Expected, Scanner};
use crate::limits;
use crate::world::disk::SECTOR_LENGTH;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Later {
    Nothing,
    /// A whole frame starts at this byte.
    Frame(u64),
    /// Too many possible frames to check them all.
    Unclear,
}

/// Searches from byte `from` on for a whole frame that may follow the frame `missing`, which was to start at byte
/// `missing_at`: its log index is greater, by no more than the number of frames that fit in between.
///
/// A value can be full of headers that each claim a long frame, and each claim costs a checksum over that length:
/// after [`limits::TORN_SEARCH_BYTES_MAX`] the search ends with [`Later::Unclear`].
pub(crate) fn find_frame(
    scanner: &mut Scanner,
    from: u64,
    missing: LogIndex,
    missing_at: u64,
) -> io::Result<Later> {
    let mut offset = from.next_multiple_of(8);
    let mut left = limits::TORN_SEARCH_BYTES_MAX;
    while offset + HEADER_LENGTH as u64 <= scanner.end {
        let piece = scanner.bytes(offset, scanner.read_length)?;
        if piece.len() < HEADER_LENGTH {
            break;
        }
        for at in (0..=piece.len() - HEADER_LENGTH).step_by(8) {
            let Ok(header) = FrameHeader::parse(&piece[at..at + HEADER_LENGTH]) else {
                continue;
            };
            let start = offset + at as u64;
            let fits = start + header.total_length() as u64 <= scanner.end;
            let distance = start.saturating_sub(missing_at) / HEADER_LENGTH as u64;
            let most = LogIndex(missing.0.saturating_add(distance));
            if !fits || header.log_id.index <= missing || header.log_id.index > most {
                continue;
            }
            let Some(rest) = left.checked_sub(header.private_start()) else {
                return Ok(Later::Unclear);
            };
            left = rest;
            let covered = scanner.bytes(start, header.private_start())?;
            if frame::check_chain(&header, &covered).is_ok() {
                return Ok(Later::Frame(start));
            }
        }
        offset += (piece.len() - HEADER_LENGTH) as u64 / 8 * 8 + 8;
    }
    Ok(Later::Nothing)
}

/// How the frames of the last segment end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum End {
    /// Zeros to the end of the file.
    Clean,
    /// A group that a power cut interrupted. It was never acknowledged.
    Torn,
    Damaged(String),
}

/// Classifies the end of the log, where the frame `expected` at byte `offset` is missing or damaged. `problem` says why.
///
/// The writer writes a group with one call and acknowledges it after a sync. So a power cut leaves at most one
/// incomplete group, and the sectors it loses read as zero. The end is torn if some sector under the damaged part of
/// the first damaged frame is zero, and no whole frame starts `group_bytes_max` or more behind the start of that
/// frame. (A frame that is longer was a group of its own: then no whole frame starts behind its end.)
///
/// A frame without a header counts as short: then the start may fail because of a value that looks like a frame, but
/// no acknowledged frame behind a damaged header is cut. The caller asks the watermarks whether the damaged frame was
/// acknowledged.
pub(crate) fn classify_end(
    scanner: &mut Scanner,
    offset: u64,
    expected: Expected,
    problem: &str,
    group_bytes_max: usize,
) -> io::Result<End> {
    if scanner.content_end(offset)? == offset {
        return Ok(End::Clean);
    }
    let header = scanner.header(offset)?.ok().filter(|header| expected.may_be(header));
    // The chain CRC does not cover bytes 56 to 64 and the private part. If it is right, the damage is there.
    let (damaged, frame_length) = match header {
        None => {
            let header = offset..offset + HEADER_LENGTH as u64;
            ([header, 0..0], 0)
        }
        Some(header) => {
            let private_start = offset + header.private_start() as u64;
            let private_end = private_start + u64::from(header.private_length);
            let covered = scanner.bytes(offset, header.private_start())?;
            let whole = covered.len() == header.private_start();
            let ranges = if whole && frame::check_chain(&header, &covered).is_ok() {
                [offset + 56..offset + HEADER_LENGTH as u64, private_start..private_end]
            } else {
                [offset..private_start, 0..0]
            };
            (ranges, header.total_length() as u64)
        }
    };
    let mut missing = false;
    for range in damaged {
        missing = missing || has_missing_sector(scanner, range)?;
    }
    if !missing {
        return Ok(End::Damaged(format!("{problem}, and no sector of it is missing")));
    }
    let window = frame_length.max(group_bytes_max as u64);
    let frames_from = offset.max(SEGMENT_HEADER_LENGTH as u64);
    Ok(match find_frame(scanner, frames_from + window, expected.index, offset)? {
        Later::Nothing => End::Torn,
        Later::Frame(later) => {
            End::Damaged(format!("{problem}, and a whole frame follows at byte {later}"))
        }
        // Cutting here could lose acknowledged frames.
        Later::Unclear => End::Damaged(format!(
            "{problem}, and too many possible frames follow to check them all"
        )),
    })
}

/// Whether some sector is all zero within `range`, or the file ends inside it: its length may not be synced.
fn has_missing_sector(scanner: &mut Scanner, range: std::ops::Range<u64>) -> io::Result<bool> {
    if !range.is_empty() && range.end > scanner.end {
        return Ok(true);
    }
    let mut at = range.start;
    while at < range.end {
        let sector_end = (at / SECTOR_LENGTH as u64 + 1) * SECTOR_LENGTH as u64;
        let end = sector_end.min(range.end);
        let bytes = scanner.bytes(at, (end - at) as usize)?;
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok(true);
        }
        at = end;
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use crate::store::segment::frame::LogId;
    use crate::store::segment::torn_end::End;
    use crate::store::segment::torn_end::classify_end;
    use crate::world::disk::SECTOR_LENGTH;
    use std::path::Path;

    use super::*;
    use crate::store::segment::frame::{Frame, FrameKind, encode_header};
    use crate::world::disk::simulated::SimDisk;
    use crate::world::disk::{Disk, Open};
    use scribe_proof::index::LeafIndex;

    const BAD_AT: usize = 4_096;
    const LATER_AT: usize = BAD_AT + 10_000 / 8 * 8;
    const GROUP: usize = 4_096;
    const EXPECTED: Expected = Expected { index: LogIndex(7), term: 1, chain: 99 };

    fn encode(index: u64, public_length: usize, previous_chain: u32) -> Vec<u8> {
        let frame = Frame {
            log_id: LogId::new(1, index),
            kind: FrameKind::Entries,
            sequencing_term: 1,
            first_leaf: LeafIndex::new(0),
            count: 1,
            public: vec![5; public_length].into(),
            private: vec![6; 40].into(),
        };
        let (header, _) = encode_header(&frame, previous_chain);
        let mut bytes = [&header[..], &frame.public, &frame.private].concat();
        bytes.resize(frame.length(), 0);
        bytes
    }

    /// Classifies a file: one sector of the frame at `BAD_AT` is zero, and another frame follows.
    fn classify(missing_sector: usize, later_index: u64) -> End {
        let mut bytes = vec![1; BAD_AT];
        bytes.extend(encode(7, 3_000, EXPECTED.chain));
        bytes.resize(LATER_AT, 2);
        bytes.extend(encode(later_index, 100, 1));
        let missing = BAD_AT + missing_sector * SECTOR_LENGTH;
        bytes[missing..missing + SECTOR_LENGTH].fill(0);
        let disk = SimDisk::new();
        let file = disk.open(Path::new("/f"), Open::CREATE_NEW).unwrap();
        file.write_all_at(&bytes, 0).unwrap();
        let mut scanner = Scanner::new(&file, bytes.len() as u64);
        classify_end(&mut scanner, BAD_AT as u64, EXPECTED, "bad", GROUP).unwrap()
    }

    #[test]
    fn damage_before_a_later_group_is_not_torn() {
        let damaged = |end| matches!(end, End::Damaged(reason) if reason.contains("follows"));
        let most = 7 + (LATER_AT - BAD_AT) as u64 / 64;
        assert!(damaged(classify(2, 8)));
        assert!(damaged(classify(2, most)));
    }

    #[test]
    fn impossible_log_index_is_no_later_frame() {
        let most = 7 + (LATER_AT - BAD_AT) as u64 / 64;
        for index in [0, 7, most + 1, 1_000_000, u64::MAX] {
            assert_eq!(classify(2, index), End::Torn, "log index {index}");
        }
    }

    #[test]
    fn search_in_a_value_full_of_headers_ends() {
        // Half a mebibyte of headers. Each claims all the bytes behind it: checksums over 2 GiB in all.
        const HEADERS: usize = 8_192;
        let end = BAD_AT + GROUP + HEADERS * HEADER_LENGTH;
        let mut bytes = vec![1; BAD_AT];
        bytes.resize(BAD_AT + GROUP, 0);
        while bytes.len() < end {
            let mut header = encode(8, 0, 1)[..HEADER_LENGTH].to_vec();
            let claimed = (end - bytes.len() - HEADER_LENGTH) as u32;
            header[48..52].copy_from_slice(&claimed.to_be_bytes());
            header[60..].fill(0);
            bytes.extend(header);
        }
        let disk = SimDisk::new();
        let file = disk.open(Path::new("/f"), Open::CREATE_NEW).unwrap();
        file.write_all_at(&bytes, 0).unwrap();
        let mut scanner = Scanner::new(&file, bytes.len() as u64);
        let end = classify_end(&mut scanner, BAD_AT as u64, EXPECTED, "bad", GROUP).unwrap();
        assert!(matches!(end, End::Damaged(reason) if reason.contains("too many possible frames")));
    }

    #[test]
    fn missing_header_before_a_later_frame_is_not_torn() {
        assert!(matches!(classify(0, 8), End::Damaged(reason) if reason.contains("follows")));
        assert_eq!(classify(0, u64::MAX), End::Torn, "but one that cannot follow is none");
    }
}
