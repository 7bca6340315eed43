//! Finds the erasure entries, tombstones and access entries that an archive has after the end of a restore.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use scribe_proof::erasure::Erasure;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{Leaf, LeafKind};

use super::revocations::changes_access;
use crate::archive::cursor::{Cursor, Place};
use crate::archive::fetch::{FetchError, Pieces};
use crate::archive::{Bucket, BucketError};
use crate::ledger::batch::Batch;
use crate::store::Store;
use crate::store::segment::format::{SEGMENT_HEADER_LENGTH, is_footer};
use crate::store::segment::frame::{self, Frame};
use crate::world::blocking;

/// What was found.
#[derive(Debug, Default)]
pub(super) struct Later {
    /// The leaves of the erasure entries, ascending.
    pub(super) leaves: Vec<(LeafIndex, Bytes)>,
    /// The leaves of the access and sign-in entries that were not restored, ascending.
    pub(super) access: Vec<(LeafIndex, Bytes)>,
    /// The keys that have a value in the restored entries, each with its entry, and a tombstone after them.
    pub(super) deleted: BTreeMap<Bytes, LeafIndex>,
    /// The objects that are missing or damaged. They may have had more.
    pub(super) unread: Vec<String>,
    /// Where the next piece must begin.
    next: Option<Place>,
    /// Leaves before the next frame; `None` after bytes that cannot be read.
    size: Option<TreeSize>,
}

/// Reads from the segment of `end` to the archive's end. Goes on after a lost object, which is a usual reason for `--at`.
/// `progress` gets the bytes done and the bytes in all.
pub(super) async fn find(
    store: &Store,
    bucket: &Bucket,
    end: &Cursor,
    mut progress: impl FnMut(u64, u64),
) -> Result<Later, BucketError> {
    let start = Place { offset: 0, ..end.place };
    let pieces = Pieces::list_with_gaps(bucket, start.segment).await?;
    let (mut later, mut done, total) =
        (Later { next: Some(start), ..Later::default() }, 0, pieces.bytes_from(0));
    let mut read = pieces.read(bucket, 0);
    for place in pieces.places().collect::<Vec<_>>() {
        if let Some(missing) = later.next.filter(|next| *next < place) {
            later.skip(missing);
        }
        let found = match read.recv().await {
            Some(Ok((_, bytes))) => Some(bytes),
            Some(Err(FetchError::Bucket(error))) => return Err(error),
            _ => {
                read =
                    pieces.starting_at(Place { offset: place.offset + 1, ..place }).read(bucket, 0);
                bucket.salvage(place).await?
            }
        };
        let Some(bytes) = found else {
            later.skip(place);
            continue;
        };
        done += bytes.len() as u64;
        let store = store.clone();
        let scanned = blocking::io(move || later.piece(&store, place, &bytes)).await;
        later = scanned.map_err(|error| BucketError::new(error.to_string()))?;
        progress(done, total);
    }
    Ok(later)
}

impl Later {
    fn skip(&mut self, place: Place) {
        self.unread.push(place.name());
        (self.next, self.size) = (None, None);
    }

    fn piece(mut self, store: &Store, place: Place, bytes: &Bytes) -> io::Result<Self> {
        let end = Place { offset: place.offset + bytes.len() as u64, ..place };
        let mut at = match self.next.filter(|next| *next > place) {
            // An earlier object overlaps this one.
            Some(next) if next >= end => return Ok(self),
            Some(next) => (next.offset - place.offset) as usize,
            None if place.offset == 0 => SEGMENT_HEADER_LENGTH,
            None => 0,
        };
        self.next = Some(end);
        while at < bytes.len() {
            if is_footer(&bytes[at..]) {
                self.next = Some(Place { segment: place.segment + 1, offset: 0 });
                break;
            }
            let Ok(found) = frame::parse(&bytes.slice(at..)) else {
                self.skip(place);
                break;
            };
            self.frame(store, &found.frame)?;
            at += found.length;
        }
        Ok(self)
    }

    fn frame(&mut self, store: &Store, frame: &Frame) -> io::Result<()> {
        // After a gap, only the frame itself can tell where its leaves stand.
        let size = self.size.unwrap_or(TreeSize::new(frame.first_leaf.get()));
        if frame.count == 0 || !frame.takes_leaves(size) {
            return Ok(());
        }
        self.size = Some(size.grown_by(frame.count.into()));
        let batch = Batch::parse(frame.count as usize, frame.public.clone(), frame.private.clone());
        let Ok(batch) = batch else { return Ok(()) };
        let restored = store.applied_size();
        for slot in 0..batch.count() {
            let (index, bytes) = (
                size.grown_by(slot as u64).next_index(),
                batch.leaf_bytes(slot).unwrap_or_default(),
            );
            let Ok(leaf) = Leaf::parse(bytes) else { continue };
            if Erasure::of_leaf(&leaf, index).is_ok() {
                self.leaves.push((index, Bytes::copy_from_slice(bytes)));
            } else if changes_access(&leaf) && !restored.contains(index) {
                self.access.push((index, Bytes::copy_from_slice(bytes)));
            } else if leaf.kind == LeafKind::Delete
                && !restored.contains(index)
                && let Some(version) = store.latest(leaf.key, restored)?
                && version.kind == LeafKind::Put
            {
                self.deleted.insert(Bytes::copy_from_slice(leaf.key), version.index);
            }
        }
        Ok(())
    }
}
