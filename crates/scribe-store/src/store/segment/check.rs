//! The one check of a segment file: for sealing, fetching, scrubbing, repairing and `Store::check`.

use std::path::Path;
use std::sync::Arc;

use scribe_proof::hash::{Hash, leaf_hash};
use scribe_proof::index::TreeSize;
use scribe_proof::tree::TreeBuilder;

use super::erased::{check_records, is_filtered};
use super::format::{SealedSegment, SegmentHeader, SparseBuilder, SparseEntry};
use super::frame::LogId;
use super::reader::{Expected, Frames, PlacedFrame};
use crate::bulk_hash::BulkHasher;
use crate::store::damage::{CheckError, Damage};
use crate::world::disk::DiskFile;

/// What the frames of a segment add up to.
#[derive(Debug)]
pub(crate) struct Body {
    pub sha256: Hash,
    /// Log id and chain CRC of the last frame; `None` without frames.
    pub last: Option<(LogId, u32)>,
    pub frame_count: u32,
    pub end_size: TreeSize,
    pub sparse: Arc<[SparseEntry]>,
}

impl Body {
    /// Reads and checks all frames of a segment. The file must begin with `header`, each frame must follow the frame
    /// before, and the first frame has `term` or a later one. `visit` gets each frame.
    ///
    /// # Errors
    /// The first damaged place; the first error of `visit`; what the disk refuses.
    pub(crate) fn read(
        mut frames: Frames<'_>,
        header: &SegmentHeader,
        term: u64,
        mut visit: impl FnMut(&PlacedFrame) -> Result<(), CheckError>,
    ) -> Result<Self, CheckError> {
        let start = frames.header_bytes()?;
        if start[..] != header.encode() {
            let reason = format!("the segment header is not {header:?}");
            return Err(Damage::new(&frames.path, 0, reason).into());
        }
        frames.expected =
            Some(Expected { index: header.first_log_index, term, chain: header.previous_chain });
        let mut sha256 = BulkHasher::default();
        sha256.update(&start);
        let mut sparse = SparseBuilder::new(frames.tree_size);
        let (mut last, mut frame_count) = (None, 0);
        while let Some(placed) = frames.next_frame()? {
            sha256.update(&placed.raw);
            sparse.push(&placed.frame, placed.position.offset);
            last = Some((placed.frame.log_id, placed.chain));
            frame_count += 1;
            visit(&placed)?;
        }
        let (end_size, sparse) = sparse.finish();
        Ok(Self { sha256: sha256.finish(), last, frame_count, end_size, sparse })
    }
}

/// The header of a segment's file. It follows from the record and the segment before.
pub(crate) fn header_of(
    segment: &SealedSegment,
    previous: Option<&SealedSegment>,
) -> SegmentHeader {
    SegmentHeader {
        number: segment.number,
        first_log_index: segment.first_log_index,
        cluster_id: segment.cluster_id,
        previous_chain: previous.map_or(0, |previous| previous.last_chain),
    }
}

/// Checks a segment without its footer against its record. Returns the record with the sparse table.
///
/// After an erasure the segment's hash no longer fits, and its content is checked instead. `edge` then gives the tree before
/// the segment, unless the caller compares the root itself. The caller checks whether erasures cover the marks.
///
/// # Errors
/// As for [`Body::read`].
pub(crate) fn check_frames(
    frames: Frames<'_>,
    wanted: &SealedSegment,
    previous: Option<&SealedSegment>,
    edge: &dyn Fn() -> Option<TreeBuilder>,
    visit: impl FnMut(&PlacedFrame) -> Result<(), CheckError>,
) -> Result<SealedSegment, CheckError> {
    let header = header_of(wanted, previous);
    let term = previous.map_or(0, |previous| previous.last_log_id.term);
    let (path, again) = (frames.path.clone(), frames.twin());
    let body = Body::read(frames, &header, term, visit)?;
    let same = body.last == Some((wanted.last_log_id, wanted.last_chain))
        && body.frame_count == wanted.frame_count
        && body.end_size == wanted.footer.end_size
        && (body.sha256 == wanted.body_sha256 || has_content(again, wanted, edge())?);
    if !same {
        return Err(Damage::new(&path, 0, "the frames are not those of the segment").into());
    }
    Ok(SealedSegment { sparse: body.sparse, ..wanted.clone() })
}

/// Whether the frames are those of the segment after an erasure.
fn has_content(
    mut frames: Frames<'_>,
    wanted: &SealedSegment,
    mut tree: Option<TreeBuilder>,
) -> Result<bool, CheckError> {
    let mut was_filtered = false;
    while let Some(placed) = frames.next_frame()? {
        was_filtered = was_filtered || is_filtered(&placed.frame);
        if check_records(&placed.frame, placed.tree_size, |_, _| Ok(())).is_err() {
            return Ok(false);
        }
        if let (Some(tree), Some(batch)) = (&mut tree, placed.entries()?) {
            for leaf in (0..batch.count()).filter_map(|slot| batch.leaf_bytes(slot)) {
                tree.append(leaf_hash(leaf), |_, _| {});
            }
        }
    }
    Ok(was_filtered && tree.is_none_or(|tree| tree.root() == wanted.footer.end_root))
}

/// Checks length and footer of a segment file. The footer must follow from `whole`, byte for byte.
///
/// # Errors
/// The first damaged place; what the disk refuses.
pub(crate) fn check_footer(
    file: &Arc<dyn DiskFile>,
    whole: &SealedSegment,
    path: &Path,
) -> Result<(), CheckError> {
    let length = file.len()?;
    if length != whole.file_length {
        let reason = format!("it has {length} bytes, allowed {}", whole.file_length);
        return Err(Damage::new(path, length, reason).into());
    }
    let mut found = vec![0; whole.file_length.saturating_sub(whole.body_length) as usize];
    file.read_exact_at(&mut found, whole.body_length)?;
    if found != whole.encode_footer() {
        let reason = "the footer is not that of the segment";
        return Err(Damage::new(path, whole.body_length, reason).into());
    }
    Ok(())
}
