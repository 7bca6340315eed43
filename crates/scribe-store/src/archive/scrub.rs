//! Checks the archive's copy of one segment, and keeps the place of the scrub that does so for each.

use std::io;
use std::path::Path;

use bytes::Bytes;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;

use super::bucket::Bucket;
use super::cursor::{Cursor, Place};
use super::fetch::{FetchError, Pieces};
use super::objects::{SegmentObjects, for_each_value};
use super::source::ArchivableLog;
use crate::store::damage::{CheckError, Damage, corrupt};
use crate::store::paths::ARCHIVE_SCRUB_NAME;
use crate::store::progress;
use crate::store::segment::check::check_frames;
use crate::store::segment::erased::may_have_strays;
use crate::store::segment::format::SealedSegment;
use crate::store::segment::reader::{Frames, PlacedFrame};
use crate::store::view::Store;
use crate::world::blocking;

impl Store {
    /// Reads every byte of a segment from the archive, and compares it with this node's record. Then makes what an eviction by an
    /// earlier release, or an erasure, has left missing: the segment's summary, and its note for the first erasure. Blocks.
    ///
    /// # Errors
    /// An error that [is damage](crate::store::damage::is_damage) if the copy is wrong or incomplete; else the archive cannot be read,
    /// or the erasures are not known while the key index is rebuilt.
    pub fn check_archived(&self, segment: &SealedSegment) -> io::Result<()> {
        let (view, number) = (&*self.0, segment.number);
        let previous = segment.before(&view.log.sealed_records()).cloned();
        let file = view.log.elsewhere(number)?.open(segment);
        let name = Place::directory(number);
        let name = Path::new(&name);
        let mut has_strays = false;
        // Before the read: an erasure that is done meanwhile may replace bytes that were read already.
        let done = self.with_erasures(|all| all.done())?;
        let edge = || view.tree.edge_of(segment);
        let whole = check_frames(
            Frames::of(&file, segment, name),
            segment,
            previous.as_ref(),
            &edge,
            |placed| {
                has_strays = has_strays || may_have_strays(&placed.frame, placed.tree_size);
                view.check_marks(placed)?;
                expect_erased(self, placed, done)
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
            let noted = if has_strays { Ok(()) } else { self.note_stray_free(segment) };
            if let Err(error) = noted.and_then(|()| self.ensure_summary(segment)) {
                tracing::warn!(segment = number, %error, "cannot make the derived files of an evicted segment");
            }
        }
        Ok(())
    }

    /// Compares every object of a segment with this node's log, up to tree size `size`. A segment that is archived whole is
    /// skipped unless its objects overlap, because [`Self::check_archived`] reads the same bytes.
    ///
    /// # Errors
    /// As [`Self::check_archived`].
    pub async fn check_objects(
        &self,
        bucket: &Bucket,
        number: u32,
        size: TreeSize,
    ) -> io::Result<()> {
        let failed = |error| match error {
            FetchError::Bucket(error) => io::Error::other(error),
            error => corrupt(error),
        };
        let sealed = self.sealed();
        let is_whole = sealed.get(number as usize).is_some_and(|it| it.footer.end_size < size);
        if is_whole {
            let listed = bucket
                .pieces(&Place::directory(number))
                .await
                .map_err(|error| failed(error.into()))?;
            if Pieces::cover(&listed, number).0.overlapping.is_empty() {
                return Ok(());
            }
        }
        let previous = number.checked_sub(1).and_then(|before| sealed.get(before as usize));
        let start = Cursor::behind(previous, self.cluster_id());
        let done = self.with_erasures(|all| all.done())?;
        let mut objects = SegmentObjects::list(bucket, start).await.map_err(failed)?;
        while let Some((from, found)) = objects.next().await.map_err(failed)? {
            if from.tree_size >= size {
                return Ok(());
            }
            let store = self.clone();
            blocking::io(move || check_object(&store, from, &found.bytes, done)).await?;
        }
        match objects.end.place.segment == number && objects.end.tree_size < size {
            true => Err(corrupt(FetchError::missing(objects.end.place))),
            false => Ok(()),
        }
    }
}

/// Compares one object with the log, and rejects a value whose erasure lies below `done`. Blocks.
fn check_object(store: &Store, from: Cursor, bytes: &Bytes, done: TreeSize) -> io::Result<()> {
    let Place { segment, offset } = from.place;
    // A read replica's footer may differ from the archive's, and a follower may not have the object's last frames yet.
    let sealed = store.log().sealed_record(segment);
    let end = sealed.map_or_else(|| store.committed(segment).length, |it| it.body_length);
    let own = ArchivableLog::read(
        store,
        segment,
        offset.min(end),
        end.saturating_sub(offset).min(bytes.len() as u64),
    )?;
    if !store.is_same(&from, &own, &bytes.slice(..own.len()))? {
        return Err(corrupt(format!("`{}` differs from this node's log", from.place.name())));
    }
    let mut returned = Ok(None);
    let visited = for_each_value(from, bytes, |_, key, index| {
        if matches!(returned, Ok(None)) {
            let by = store.with_erasures(|all| all.erased_by(key, index));
            returned = by.map(|by| by.filter(|by| done.contains(*by)).map(|_| index));
        }
    });
    visited.map_err(corrupt)?;
    returned?.map_or(Ok(()), |index| Err(corrupt(value_is_back(index))))
}

fn value_is_back(index: LeafIndex) -> String {
    format!("the erased value of entry {index} is back, and `scribe archive erase` removes it")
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
            return Err(placed.damage(value_is_back(index)).into());
        }
        Ok(())
    })
}

impl Store {
    /// The segment at which the scrub of the archive continues. Blocks.
    pub fn scrub_position(&self) -> u32 {
        let size = progress::read(self.log().disk(), &self.directory().join(ARCHIVE_SCRUB_NAME));
        self.log().sealed_records().partition_point(|segment| segment.footer.start_size < size)
            as u32
    }

    /// Makes the scrub continue at this segment after a restart. Crash in here: it begins at the first one. Blocks.
    ///
    /// # Errors
    /// What the disk refuses.
    pub fn save_scrub_position(&self, number: u32) -> io::Result<()> {
        let before = number.checked_sub(1).and_then(|before| self.log().sealed_record(before));
        let size = before.map(|it| it.footer.end_size);
        let _held = self.0.working()?;
        let path = self.directory().join(ARCHIVE_SCRUB_NAME);
        progress::write(self.log().disk(), &path, size.unwrap_or_default())
    }
}
