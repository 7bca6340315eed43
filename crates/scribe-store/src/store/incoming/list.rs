//! Comparing another node's list of sealed segments with this node's own.

use std::io;

use crate::store::damage::corrupt;
use crate::store::log::Log;
use crate::store::segment::format::{FOOTER_LENGTH_MAX, SEGMENT_HEADER_LENGTH, SealedSegment};

/// The segments of another node's list that are not sealed here. Compares the others with this node's own. The list may begin
/// at any segment up to the first missing one: its root hashes cover all earlier entries.
pub(crate) fn not_sealed<'a>(
    log: &Log,
    wanted: &'a [SealedSegment],
) -> io::Result<&'a [SealedSegment]> {
    let own = log.sealed_records();
    let first = wanted.first().map_or(0, |first| first.number as usize).min(own.len());
    let previous = std::iter::once(own[..first].last()).chain(wanted.iter().map(Some));
    for ((place, segment), previous) in (first..).zip(wanted).zip(previous) {
        let cluster_id = log.identity().cluster_id;
        if segment.cluster_id != cluster_id || segment.number as usize != place {
            return Err(contradiction(segment, "is not of this ledger's list"));
        }
        if let Some(own) = own.get(place)
            && !same_content(own, segment)
        {
            return Err(corrupt(format!(
                "segment {place} ends at {} with root {}, the other node's ends at {} with root {}: one of the two \
                     has diverged\nhint: compare both with a third node; the one that differs is replaced under a new id",
                own.last_log_id, own.footer.end_root, segment.last_log_id, segment.footer.end_root
            )));
        }
        check_listed(segment, previous).map_err(|rule| contradiction(segment, &rule))?;
    }
    Ok(wanted.get(own.len() - first..).unwrap_or_default())
}

fn contradiction(segment: &SealedSegment, rule: &str) -> io::Error {
    corrupt(format!("the other node's list contradicts itself: segment {} {rule}", segment.number))
}

/// Whether both hold the same frames. An erasure changes nothing of this.
fn same_content(own: &SealedSegment, other: &SealedSegment) -> bool {
    own.number == other.number
        && own.first_log_index == other.first_log_index
        && own.last_log_id == other.last_log_id
        && own.last_chain == other.last_chain
        && own.footer.end_size == other.footer.end_size
        && own.footer.end_root == other.footer.end_root
        && (own.generation != other.generation || own.body_sha256 == other.body_sha256)
}

/// Checks what a list says of a segment against the segment before it.
pub(crate) fn check_listed(
    segment: &SealedSegment,
    previous: Option<&SealedSegment>,
) -> Result<(), String> {
    let footer = segment.file_length.checked_sub(segment.body_length);
    if segment.body_length < SEGMENT_HEADER_LENGTH as u64
        || segment.body_length > u64::from(u32::MAX)
        || footer.is_none_or(|footer| footer > FOOTER_LENGTH_MAX as u64)
    {
        return Err(format!(
            "has {} bytes of frames in a file of {}",
            segment.body_length, segment.file_length
        ));
    }
    let Some(previous) = previous else {
        return Ok(());
    };
    let follows = segment.first_log_index == previous.last_log_id.index.next()
        && segment.last_log_id.index >= segment.first_log_index
        && segment.last_log_id.term >= previous.last_log_id.term
        && segment.footer.start_size == previous.footer.end_size
        && segment.footer.start_root == previous.footer.end_root;
    if follows { Ok(()) } else { Err("does not follow the one before it".to_owned()) }
}
