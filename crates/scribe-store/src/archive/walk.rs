//! Reads an archive from its start, and checks each piece on the way.
//!
//! An erase entry comes after the values that it covers. So a first walk collects the erasures, and a second one checks
//! marks and values by them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use scribe_proof::erasure::{Action, Erasure};
use scribe_proof::hash::{Hash, leaf_hash};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{Leaf, LeafKind};
use scribe_proof::tree::{Frontier, TreeBuilder};
use tokio::sync::mpsc;

use super::bucket::{Bucket, BucketError};
use super::cursor::{Cursor, Place, Unit};
use super::fetch::{FetchError, Pieces};
use crate::bulk_hash::BulkHasher;
use crate::ledger::batch::Batch;
use crate::ledger::erasures::Erasures;
use crate::ledger::filter::FullFilter;
use crate::store::damage::corrupt;
use crate::store::segment::erased::{check_records, filtered_piece, is_filtered, sealed_filter};
use crate::store::segment::format::SealedSegment;
use crate::store::segment::frame::Frame;
use crate::world::blocking;

/// Values that are named. The others are only counted.
const NAMED_MAX: usize = 100;

/// A value that an erasure covers, and that the archive still has.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeftValue {
    /// Its entry.
    pub index: LeafIndex,
    /// The first entry that covers it.
    pub erased_by: LeafIndex,
    /// The object that has it.
    pub piece: Place,
}

/// What erasures have done to an archive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ErasedValues {
    /// Covered values that are gone.
    pub gone: u64,
    /// Covered values that are still there.
    pub left: u64,
    /// Those among them whose erasure the ledger has reported done.
    pub left_after_done: u64,
    /// The first of those that are still there.
    pub named: Vec<LeftValue>,
}

impl ErasedValues {
    pub(super) fn add_remaining(&mut self, value: LeftValue, erasures: &Erasures) {
        self.left += 1;
        self.left_after_done += u64::from(erasures.done().contains(value.erased_by));
        if self.named.len() < NAMED_MAX {
            self.named.push(value);
        }
    }
}

/// The erasures of an archive, as far as it was read.
#[derive(Debug, Clone, Default)]
pub(super) struct Orders {
    pub(super) erasures: Erasures,
    /// The newest sealed segment with an erase entry or a sweep, and the tree size at its end.
    pub(super) sealed: Option<(u32, TreeSize)>,
    /// As in [`FullFilter`], at that segment.
    shared_below: TreeSize,
    swept_ms: u64,
}

impl Orders {
    /// A piece as the nodes filter it; `None` if it stays.
    pub(super) fn filter(&self, from: &Cursor, piece: &Bytes) -> std::io::Result<Option<Bytes>> {
        let Some((_, size)) = self.sealed.filter(|(newest, _)| from.place.segment <= *newest)
        else {
            return Ok(None);
        };
        let Orders { ref erasures, shared_below, swept_ms, .. } = *self;
        let filter = FullFilter { erasures, size, strays: true, shared_below, swept_ms };
        filtered_piece(piece, from.place.offset, from.tree_size, &filter).map_err(corrupt)
    }
}

/// What the pieces so far add up to.
pub(super) struct Seen {
    pub(super) cursor: Cursor,
    pub(super) tree: TreeBuilder,
    /// The root hashes at the sizes that the caller has put here.
    pub(super) roots: BTreeMap<TreeSize, Option<Hash>>,
    pub(super) bytes: u64,
    /// Of a first walk. The footers lack their sparse tables.
    pub(super) orders: Orders,
    pub(super) footers: Vec<SealedSegment>,
    /// The tree at the last footer.
    pub(super) sealed_tree: Frontier,
    /// Whether the walk has left out the first segments. It cannot check an erasure then, and ends at one.
    is_partial: bool,
    /// A done entry that such a walk has met. It may be a sweep, which takes effect when its segment is sealed.
    possible_sweep: Option<LeafIndex>,
    /// Whether a value or a fingerprint is gone.
    pub(super) has_marks: bool,
    /// Of a second walk.
    known_orders: Option<Arc<Orders>>,
    pub(super) values: ErasedValues,
    /// Of the segment that is read.
    body: BulkHasher,
    is_filtered: bool,
}

impl Seen {
    /// The start of a first walk; with `known_orders`, of a second one.
    pub(super) fn new(cluster_id: [u8; 16], known_orders: Option<Arc<Orders>>) -> Box<Self> {
        Box::new(Self {
            cursor: Cursor::behind(None, cluster_id),
            tree: TreeBuilder::new(),
            roots: BTreeMap::new(),
            bytes: 0,
            orders: Orders::default(),
            footers: Vec::new(),
            sealed_tree: Frontier::new(),
            is_partial: false,
            possible_sweep: None,
            has_marks: false,
            known_orders,
            values: ErasedValues::default(),
            body: BulkHasher::default(),
            is_filtered: false,
        })
    }

    /// The same walk, begun after the segment `last`. `tree` and `bytes` are those at its end.
    pub(super) fn after(
        mut self: Box<Self>,
        last: &SealedSegment,
        tree: &Frontier,
        bytes: u64,
    ) -> Box<Self> {
        self.cursor = Cursor::behind(Some(last), last.cluster_id);
        self.tree = tree.clone().into();
        self.sealed_tree = tree.clone();
        self.footers = vec![last.clone()];
        self.bytes = bytes;
        self.is_partial = true;
        self
    }

    fn piece(&mut self, place: Place, bytes: &Bytes) -> Result<(), FetchError> {
        let mut cursor = self.cursor;
        if cursor.place != place {
            return Err(FetchError::missing(cursor.place));
        }
        cursor.advance(bytes, false, |before, raw, unit| {
            match unit {
                Unit::Footer(footer) => return self.footer(footer),
                Unit::Frame(found) => self.frame(place, before.tree_size, &found.frame)?,
                Unit::Header(_) => {}
            }
            self.body.update(raw);
            Ok(())
        })?;
        (self.cursor, self.bytes) = (cursor, self.bytes + bytes.len() as u64);
        Ok(())
    }

    fn footer(&mut self, footer: &SealedSegment) -> Result<(), String> {
        self.possible_sweep.map_or(Ok(()), |index| Err(concerns_earlier(index)))?;
        let has_hash = std::mem::take(&mut self.body).finish() == footer.body_sha256;
        // The second walk checks each record of a filtered segment.
        let is_filtered = std::mem::take(&mut self.is_filtered);
        if !(has_hash || is_filtered) || self.tree.root() != footer.footer.end_root {
            return Err("the segment's hash or root is not the one in its footer".to_owned());
        }
        if self.known_orders.is_none() {
            self.sealed_tree.clone_from(self.tree.frontier());
            self.footers.push(SealedSegment { sparse: Arc::from([]), ..footer.clone() });
            let FullFilter { size, shared_below, swept_ms, .. } =
                sealed_filter(&self.orders.erasures, &self.footers, footer.footer.end_size);
            if size > footer.footer.start_size {
                self.orders.sealed = Some((footer.number, size));
                (self.orders.shared_below, self.orders.swept_ms) = (shared_below, swept_ms);
            }
        }
        Ok(())
    }

    fn frame(&mut self, piece: Place, size: TreeSize, frame: &Frame) -> Result<(), String> {
        self.is_filtered = self.is_filtered || is_filtered(frame);
        self.has_marks |= self.is_filtered;
        if frame.count == 0 || !frame.takes_leaves(size) {
            return Ok(());
        }
        if self.known_orders.is_some() {
            check_records(frame, size, |_, _| Ok(()))?;
        }
        let batch = Batch::parse(frame.count as usize, frame.public.clone(), frame.private.clone());
        let batch = batch.map_err(|error| error.to_string())?;
        for slot in 0..batch.count() {
            let (bytes, index) =
                (batch.leaf_bytes(slot).unwrap_or_default(), self.tree.size().next_index());
            match Leaf::parse(bytes) {
                Ok(leaf) if leaf.kind == LeafKind::Put => {
                    self.put(piece, index, leaf.key, batch.opening(slot).is_some())?;
                }
                Ok(leaf) if self.is_partial => match Erasure::of_leaf(&leaf, index) {
                    Ok(erasure) if erasure.erases() => return Err(concerns_earlier(index)),
                    Ok(Erasure { action: Action::Done { .. }, .. }) => {
                        self.possible_sweep = Some(index)
                    }
                    _ => {}
                },
                Ok(leaf) if self.known_orders.is_none() => self.orders.erasures.fold(index, &leaf),
                _ => {}
            }
            self.tree.append(leaf_hash(bytes), |_, _| {});
            if let Some(root) = self.roots.get_mut(&self.tree.size()) {
                *root = Some(self.tree.root());
            }
        }
        Ok(())
    }

    fn put(
        &mut self,
        piece: Place,
        index: LeafIndex,
        key: &[u8],
        has_value: bool,
    ) -> Result<(), String> {
        self.has_marks |= !has_value;
        let Some(known_orders) = &self.known_orders else { return Ok(()) };
        match (known_orders.erasures.erased_by(key, index), has_value) {
            (None, true) => {}
            (None, false) => {
                return Err(format!(
                    "the value of entry {index} is gone, and no erasure in the archive covers it"
                ));
            }
            (Some(_), false) => self.values.gone += 1,
            (Some(erased_by), true) => {
                self.values
                    .add_remaining(LeftValue { index, erased_by, piece }, &known_orders.erasures);
            }
        }
        Ok(())
    }
}

fn concerns_earlier(index: LeafIndex) -> String {
    format!("entry {index} can concern segments that were not read")
}

/// A walk that is under way.
pub(super) struct Walk {
    pub(super) seen: Box<Seen>,
    read: mpsc::Receiver<Result<(Place, Bytes), FetchError>>,
}

impl Walk {
    /// Reads those of the pieces that were not seen yet.
    pub(super) fn new(bucket: &Bucket, pieces: &Pieces, seen: Box<Seen>) -> Self {
        Self { read: pieces.starting_at(seen.cursor.place).read(bucket, 0), seen }
    }

    /// Checks the next piece, and returns it with the place before it. `None` at the end.
    pub(super) async fn step(mut self) -> Result<(Self, Option<(Cursor, Bytes)>), FetchError> {
        let Some((place, bytes)) = self.read.recv().await.transpose()? else {
            return Ok((self, None));
        };
        let before = self.seen.cursor;
        let checked = blocking::run(move || {
            self.seen.piece(place, &bytes)?;
            Ok((self, Some((before, bytes))))
        });
        checked.await.map_err(|error| stopped(&error))?
    }

    /// Checks all pieces. `progress` gets the bytes that were seen.
    pub(super) async fn finish(
        mut self,
        mut progress: impl FnMut(u64),
    ) -> Result<Box<Seen>, FetchError> {
        loop {
            match self.step().await? {
                (done, None) => return Ok(done.seen),
                (walk, Some(_)) => self = walk,
            }
            progress(self.seen.bytes);
        }
    }
}

pub(super) fn stopped(reason: &dyn std::fmt::Display) -> FetchError {
    BucketError::new(format!("the reading of the archive stopped: {reason}")).into()
}
