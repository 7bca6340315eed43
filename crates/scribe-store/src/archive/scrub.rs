//! Checks the archive's copy of one sealed segment, and keeps the place of the scrub that does so for each.

use std::io;
use std::path::Path;

use scribe_proof::index::TreeSize;
use scribe_proof::leaf::LeafKind;

use super::cursor::Place;
use crate::store::damage::{CheckError, Damage};
use crate::store::paths::ARCHIVE_SCRUB_NAME;
use crate::store::progress;
use crate::store::segment::check::check_frames;
use crate::store::segment::erased::may_have_strays;
use crate::store::segment::format::SealedSegment;
use crate::store::segment::reader::{Frames, PlacedFrame};
use crate::store::view::Store;

/// Reads every byte of a segment from the archive, and compares it with this node's record. Then makes what an eviction by an
/// earlier release, or an erasure, has left missing: the segment's summary, and its note for the first erasure. Blocks.
///
/// # Errors
/// An error that [is damage](crate::store::damage::is_damage) if the copy is wrong or incomplete; else the archive cannot be read,
/// or the erasures are not known while the key index is rebuilt.
pub fn check_archived(store: &Store, segment: &SealedSegment) -> io::Result<()> {
    let (view, number) = (&*store.0, segment.number);
    let previous = segment.before(&view.log.sealed_records()).cloned();
    let file = view.log.elsewhere(number)?.open(segment);
    let name = Place::folder(number);
    let name = Path::new(&name);
    let mut has_strays = false;
    // Before the read: an erasure that is done meanwhile may replace bytes that were read already.
    let done = store.with_erasures(|all| all.done())?;
    let edge = || view.tree.edge_of(segment);
    let whole = check_frames(
        Frames::of(&file, segment, name),
        segment,
        previous.as_ref(),
        &edge,
        |placed| {
            has_strays = has_strays || may_have_strays(&placed.frame, placed.tree_size);
            view.judge_marks(placed)?;
            expect_erased(store, placed, done)
        },
    )?;
    let mut footer = vec![0; (segment.file_length - segment.body_length) as usize];
    file.read_exact_at(&mut footer, segment.body_length)?;
    // A read replica seals filtered frames with another hash than the archive's footer has.
    let is_own = |found| whole == SealedSegment { body_sha256: whole.body_sha256, ..found };
    if !SealedSegment::parse_footer(&footer).is_ok_and(is_own) {
        let damage =
            Damage::new(name, segment.body_length, "the footer is not that of the segment");
        return Err(CheckError::from(damage).into());
    }
    if view.log.is_evicted(number) {
        let noted = if has_strays { Ok(()) } else { store.note_stray_free(segment) };
        if let Err(error) = noted.and_then(|()| store.ensure_summary(segment)) {
            tracing::warn!(segment = number, %error, "cannot make the derived files of an evicted segment");
        }
    }
    Ok(())
}

/// Refuses a frame with a value whose erasure lies below `done`: an older version of its object was put back.
fn expect_erased(store: &Store, placed: &PlacedFrame, done: TreeSize) -> Result<(), CheckError> {
    if done == TreeSize::EMPTY {
        return Ok(());
    }
    let Some(batch) = placed.entries()? else { return Ok(()) };
    placed.for_each_leaf(|slot, index, _, leaf| {
        let has_value = leaf.kind == LeafKind::Put && batch.opening(slot.into()).is_some();
        let erased_by = || store.with_erasures(|all| all.erased_by(leaf.key, index));
        if has_value && erased_by()?.is_some_and(|by| done.contains(by)) {
            let reason = format!(
                "the erased value of entry {index} is back, and `scribe archive erase` removes it"
            );
            return Err(placed.damage(reason).into());
        }
        Ok(())
    })
}

/// The segment at which the scrub of the archive continues. Blocks.
pub fn scrub_position(store: &Store) -> u32 {
    let size = progress::read(store.log().disk(), &store.directory().join(ARCHIVE_SCRUB_NAME));
    store.log().sealed_records().partition_point(|segment| segment.footer.start_size < size) as u32
}

/// Makes the scrub continue at this segment after a restart. Crash in here: it begins at the first one. Blocks.
///
/// # Errors
/// What the disk refuses.
pub fn save_scrub_position(store: &Store, number: u32) -> io::Result<()> {
    let size = store.log().sealed_record(number).map(|it| it.footer.start_size);
    let _held = store.0.working()?;
    let path = store.directory().join(ARCHIVE_SCRUB_NAME);
    progress::write(store.log().disk(), &path, size.unwrap_or_default())
}
