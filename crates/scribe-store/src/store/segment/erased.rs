//! Frames after an erasure: how the [filter](crate::ledger::filter) changes them, and how a reader checks them.

use bytes::Bytes;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{Leaf, LeafKind};

use super::format::{SEGMENT_HEADER_LENGTH, SealedSegment, is_footer};
use super::frame::{self, Frame, FrameError, FrameKind, HEADER_LENGTH, private_crc};
use crate::ledger::batch::{Batch, IdempotencyDigest, ZEROS, parse_refusals};
use crate::ledger::erasures::Erasures;
use crate::ledger::filter::{Filter, FullFilter, SHARED};
use crate::ledger::level::FormatLevel;
use crate::ledger::opening::Opened;

/// Where format level 6 begins for erasures: with the first segment that is sealed at that level.
pub(crate) fn sweeps_from(sealed: &[SealedSegment]) -> TreeSize {
    let first = sealed.partition_point(|segment| segment.footer.level < FormatLevel::SWEEPS);
    sealed.get(first).map_or(TreeSize::new(u64::MAX), |segment| segment.footer.start_size)
}

/// The filter of the sealed segments among the first `size` leaves. Its own size is the end of the newest segment with
/// an erase entry or a sweep. Footers and leaves decide all of it, so it is the same on each member and in the archive.
pub(crate) fn sealed_filter<'a>(
    erasures: &'a Erasures,
    sealed: &[SealedSegment],
    size: TreeSize,
) -> FullFilter<'a> {
    let end_of = |index: Option<LeafIndex>| {
        let place = |index| sealed.partition_point(|it| !it.footer.end_size.contains(index));
        index
            .and_then(|index| sealed.get(place(index)))
            .map_or(TreeSize::EMPTY, |it| it.footer.end_size)
    };
    let from = sweeps_from(sealed).min(size);
    let shared_below = end_of(erasures.erases_between(TreeSize::EMPTY, from).last().copied());
    let newest = erasures.newest_sweeping(from, size);
    let swept_ms = newest.and_then(|newest| erasures.time_of(newest)).unwrap_or(0);
    FullFilter {
        erasures,
        size: end_of(newest).max(shared_below),
        strays: true,
        shared_below,
        swept_ms,
    }
}

fn batch_of(frame: &Frame) -> Option<Batch> {
    let parse = || Batch::parse(frame.count as usize, frame.public.clone(), frame.private.clone());
    (frame.kind == FrameKind::Entries).then(parse)?.ok()
}

fn refusals_of(frame: &Frame) -> Vec<IdempotencyDigest> {
    match frame.kind == FrameKind::Entries && frame.count == 0 {
        true => parse_refusals(&frame.private).unwrap_or_default(),
        false => Vec::new(),
    }
}

/// Whether the frame has a mark or a zero fingerprint.
pub fn is_filtered(frame: &Frame) -> bool {
    let is_cleared = |digest: IdempotencyDigest| digest.fingerprint == ZEROS;
    match batch_of(frame) {
        Some(batch) => {
            batch.digests().any(is_cleared) || (0..batch.count()).any(|slot| batch.is_marked(slot))
        }
        None => refusals_of(frame).into_iter().any(is_cleared),
    }
}

pub(crate) fn filtered_frame(
    frame: &Frame,
    tree_size: TreeSize,
    filter: &FullFilter<'_>,
) -> Option<Bytes> {
    match batch_of(frame) {
        Some(batch) if frame.takes_leaves(tree_size) => filter.entries(&batch, frame.first_leaf),
        Some(batch) => filter.void(&batch),
        None => filter.refusals(&frame.private, &refusals_of(frame)),
    }
}

/// Whether some copy of this frame may have *strays*: bytes that an erasure removes although it covers none of its puts. A zero
/// fingerprint counts, because a copy that has not passed that erasure may have a shared one there.
pub(crate) fn may_have_strays(frame: &Frame, tree_size: TreeSize) -> bool {
    let may_be_shared = |digest: IdempotencyDigest| {
        digest.fingerprint == ZEROS || digest.fingerprint.ends_with(&SHARED)
    };
    match batch_of(frame) {
        Some(batch) if frame.takes_leaves(tree_size) => batch.digests().any(may_be_shared),
        Some(batch) => batch.count() > 0 || batch.digests().next().is_some(),
        None => !refusals_of(frame).is_empty(),
    }
}

/// The first put of a frame whose record is neither its opening nor a mark, and of which `counts` holds.
pub(crate) fn first_damaged(
    frame: &Frame,
    tree_size: TreeSize,
    counts: impl Fn(&[u8], LeafIndex) -> bool,
) -> Option<(Vec<u8>, LeafIndex)> {
    let batch = batch_of(frame).filter(|_| frame.takes_leaves(tree_size))?;
    (0..batch.count()).find_map(|slot| {
        let (leaf, index) = (
            Leaf::parse(batch.leaf_bytes(slot)?).ok()?,
            tree_size.grown_by(slot as u64).next_index(),
        );
        let is_damaged = leaf.kind == LeafKind::Put
            && !batch.is_marked(slot)
            && !batch.record_range(slot)?.is_empty()
            && Opened::of_borrowed(&leaf, batch.opening(slot)).expect_good(index).is_err();
        (is_damaged && counts(leaf.key, index)).then(|| (leaf.key.to_vec(), index))
    })
}

/// Writes a new private part, and its CRC, over the bytes of a frame.
pub(crate) fn overwrite(raw: &mut [u8], frame: &Frame, private: &[u8]) {
    let start = HEADER_LENGTH + frame.public.len();
    raw[start..start + private.len()].copy_from_slice(private);
    raw[56..60].copy_from_slice(&private_crc(private).to_be_bytes());
}

/// Filters whole units of a segment file, which begin at byte `offset` behind `tree_size` leaves. `None` if nothing
/// changes.
///
/// # Errors
/// A frame is damaged. A new CRC would hide that.
pub fn filter_piece(
    piece: &Bytes,
    offset: u64,
    tree_size: TreeSize,
    filter: &Filter<'_>,
) -> Result<Option<Bytes>, FrameError> {
    filtered_piece(piece, offset, tree_size, &filter.full())
}

pub(crate) fn filtered_piece(
    piece: &Bytes,
    offset: u64,
    mut tree_size: TreeSize,
    filter: &FullFilter<'_>,
) -> Result<Option<Bytes>, FrameError> {
    let mut at = if offset == 0 { SEGMENT_HEADER_LENGTH } else { 0 };
    let mut new: Option<Vec<u8>> = None;
    while at < piece.len() && !is_footer(&piece[at..]) {
        let found = frame::parse(&piece.slice(at..))?;
        if let Some(private) = filtered_frame(&found.frame, tree_size, filter) {
            overwrite(&mut new.get_or_insert_with(|| piece.to_vec())[at..], &found.frame, &private);
        }
        if found.frame.takes_leaves(tree_size) {
            tree_size = tree_size.grown_by(found.frame.count.into());
        }
        at += found.length;
    }
    Ok(new.map(Bytes::from))
}

/// Checks that each record of a frame behind `tree_size` leaves opens its commitment. `on_mark` checks each put that has a
/// mark or an empty record.
///
/// # Errors
/// The first record that is wrong.
pub fn check_records(
    frame: &Frame,
    tree_size: TreeSize,
    mut on_mark: impl FnMut(LeafIndex, &Leaf<'_>) -> Result<(), String>,
) -> Result<(), String> {
    if frame.count == 0 || !frame.takes_leaves(tree_size) {
        return Ok(());
    }
    let batch = batch_of(frame).ok_or("the tables of a frame do not fit")?;
    for slot in 0..batch.count() {
        let index = tree_size.grown_by(slot as u64).next_index();
        let leaf = Leaf::parse(batch.leaf_bytes(slot).unwrap_or_default());
        let leaf = leaf.map_err(|error| format!("leaf {index}: {error}"))?;
        let is_empty = batch.record_range(slot).is_some_and(|record| record.is_empty());
        match leaf.kind {
            LeafKind::Put if is_empty || batch.is_marked(slot) => on_mark(index, &leaf)?,
            _ if is_empty => {}
            LeafKind::System => Opened::Unexpected.expect_good(index)?,
            _ => Opened::of_borrowed(&leaf, batch.opening(slot)).expect_good(index)?,
        }
    }
    Ok(())
}
