//! The filter: the one function that removes erased bytes from the private part of a frame.
//!
//! No length changes. It can be repeated, in any order of erasures, and gives the same bytes on every node.

use std::ops::Range;

use bytes::Bytes;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{Leaf, LeafKind};

pub use super::batch::is_mark;
use super::batch::{Batch, DIGEST_LENGTH, IdempotencyDigest, MARK, ZEROS};
use super::erasures::Erasures;
use crate::limits::IDEMPOTENCY_WINDOW_MS;

/// Ends the fingerprint of a write whose idempotency key is derived from its values.
pub const DERIVED: [u8; 4] = *b"drvd";
/// The same, where the key is derived from the values of other writes to its stream, too. Nothing names those, so each
/// erasure in that stream removes the key. Before format level 6, each erasure at all does.
pub const SHARED: [u8; 4] = *b"shrd";

/// Whether the hash of a write's idempotency key confirms a guess of values.
pub fn is_derived(fingerprint: &[u8; 16]) -> bool {
    fingerprint.ends_with(&DERIVED) || fingerprint.ends_with(&SHARED)
}

/// Which erasures to carry out, as at format level 5.
#[derive(Debug, Clone, Copy)]
pub struct Filter<'a> {
    /// All that are known.
    pub erasures: &'a Erasures,
    /// Only the erase entries among so many leaves count.
    pub size: TreeSize,
    /// Whether void frames, refusals and [`SHARED`] keys lose what they have, too. They name no version, so any of them may be of
    /// an erased value.
    pub strays: bool,
}

/// A [`Filter`], with what format level 6 adds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FullFilter<'a> {
    pub erasures: &'a Erasures,
    pub size: TreeSize,
    pub strays: bool,
    /// Writes among so many leaves lose a [`SHARED`] key to any erasure, as before format level 6.
    pub shared_below: TreeSize,
    /// The time of the newest erase entry or sweep of format level 6; 0 without one.
    pub swept_ms: u64,
}

/// Whether an erasure also removes the hash of a write's idempotency key. The hash lets a retry find its outcome, but
/// it also confirms a guess if the key is made from the value.
pub(crate) fn forgets_key(fingerprint: &[u8; 16], written_ms: u64, erased_ms: u64) -> bool {
    is_derived(fingerprint) || erased_ms.saturating_sub(written_ms) > IDEMPOTENCY_WINDOW_MS
}

impl Filter<'_> {
    /// The new private part of a frame whose leaves the tree took from `first` on; `None` if nothing changes.
    pub fn entries(&self, batch: &Batch, first: LeafIndex) -> Option<Bytes> {
        self.full().entries(batch, first)
    }

    /// The same for a frame of refusals.
    pub fn refusals(&self, private: &[u8], digests: &[IdempotencyDigest]) -> Option<Bytes> {
        self.full().refusals(private, digests)
    }

    pub(crate) fn full(&self) -> FullFilter<'_> {
        let Filter { erasures, size, strays } = *self;
        FullFilter { erasures, size, strays, shared_below: TreeSize::new(u64::MAX), swept_ms: 0 }
    }
}

impl<'a> FullFilter<'a> {
    /// Removes all that these erasures may remove at any level, now or later.
    pub(crate) fn widest(erasures: &'a Erasures) -> Self {
        let all = TreeSize::new(u64::MAX);
        Self { erasures, size: all, strays: true, shared_below: all, swept_ms: u64::MAX }
    }

    pub(crate) fn entries(&self, batch: &Batch, first: LeafIndex) -> Option<Bytes> {
        let mut part = Part { old: batch.private_part(), new: None };
        for (place, digest) in batch.digests().enumerate() {
            let is_shared = self.strays && digest.fingerprint.ends_with(&SHARED);
            if is_shared
                && (self.shared_below.contains(first) || self.erases_stream(batch, first, &digest))
            {
                part.clear_digest(place, true);
            }
        }
        // For each covered slot: the times of its leaf and of its erasure or a later sweep.
        let mut covered = Vec::new();
        for slot in 0..batch.count() {
            let leaf = batch.leaf_bytes(slot).and_then(|leaf| Leaf::parse(leaf).ok());
            let Some(leaf) = leaf.filter(|leaf| leaf.kind == LeafKind::Put) else { continue };
            let by = self.erasures.erased_by(leaf.key, LeafIndex::new(first.get() + slot as u64));
            let by = by.filter(|by| self.size.contains(*by));
            if let Some(erased_ms) = by.and_then(|by| self.erasures.time_of(by)) {
                part.mark(batch.record_range(slot).unwrap_or_default());
                covered.push((slot, leaf.timestamp_ms, erased_ms.max(self.swept_ms)));
            }
        }
        for (place, digest) in batch.digests().enumerate().filter(|_| !covered.is_empty()) {
            let before = |end: usize| covered.partition_point(|(slot, ..)| *slot < end);
            let IdempotencyDigest { first, count, fingerprint, .. } = digest;
            let (first, count) = (usize::from(first), usize::from(count));
            for (_, written_ms, erased_ms) in &covered[before(first)..before(first + count)] {
                part.clear_digest(place, forgets_key(&fingerprint, *written_ms, *erased_ms));
            }
        }
        part.finish()
    }

    fn erases_stream(&self, batch: &Batch, first: LeafIndex, write: &IdempotencyDigest) -> bool {
        let leaf = batch.leaf_bytes(write.first.into()).and_then(|leaf| Leaf::parse(leaf).ok());
        leaf.is_some_and(|leaf| self.erasures.erases_key(leaf.key, first, self.size))
    }

    pub(crate) fn void(&self, batch: &Batch) -> Option<Bytes> {
        let mut part = Part { old: batch.private_part(), new: None };
        if self.strays {
            (0..batch.count())
                .filter_map(|slot| batch.record_range(slot))
                .for_each(|record| part.mark(record));
            (0..batch.digests().count()).for_each(|place| part.clear_digest(place, true));
        }
        part.finish()
    }

    pub(crate) fn refusals(&self, private: &[u8], digests: &[IdempotencyDigest]) -> Option<Bytes> {
        let mut part = Part { old: private, new: None };
        for (place, digest) in digests.iter().enumerate().filter(|_| self.strays) {
            part.clear_digest(place, digest.fingerprint.ends_with(&DERIVED));
        }
        part.finish()
    }
}

/// A private part, copied at its first change.
struct Part<'a> {
    old: &'a [u8],
    new: Option<Vec<u8>>,
}

impl Part<'_> {
    fn mark(&mut self, record: Range<usize>) {
        if record.len() >= MARK.len() && !is_mark(&self.old[record.clone()]) {
            let record = &mut self.new.get_or_insert_with(|| self.old.to_vec())[record];
            record.fill(0);
            record[..MARK.len()].copy_from_slice(&MARK);
        }
    }

    fn clear_digest(&mut self, place: usize, with_key: bool) {
        let end = 4 + (place + 1) * DIGEST_LENGTH;
        let range = end - ZEROS.len() * (1 + usize::from(with_key))..end;
        if self.old[range.clone()].iter().any(|byte| *byte != 0) {
            self.new.get_or_insert_with(|| self.old.to_vec())[range].fill(0);
        }
    }

    fn finish(self) -> Option<Bytes> {
        self.new.map(Bytes::from)
    }
}
