//! Reads the pieces of an archive back, in order, some ahead of the reader.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;

use super::ahead::ReadAhead;
use super::bucket::{Bucket, BucketError};
use super::cursor::{Misfit, Place};
use crate::limits;

/// Why an archive cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    /// The store refused or did not answer.
    #[error(transparent)]
    Bucket(BucketError),
    /// An encrypted object is not what its key has encrypted, or a compressed one does not decompress.
    #[error(transparent)]
    NotAuthentic(BucketError),
    /// An object is missing, or does not have the length that the store's list says.
    #[error("the archive is incomplete: `{name}` {reason}")]
    Incomplete {
        /// The object.
        name: String,
        /// What is wrong with it.
        reason: String,
    },
    /// Bytes that no log can have there.
    #[error("the archive is damaged: {0}")]
    Damaged(#[from] Misfit),
}

impl From<BucketError> for FetchError {
    fn from(error: BucketError) -> Self {
        if error.is_damage() { Self::NotAuthentic(error) } else { Self::Bucket(error) }
    }
}

impl FetchError {
    pub(crate) fn incomplete(name: String, reason: impl ToString) -> Self {
        Self::Incomplete { name, reason: reason.to_string() }
    }

    /// An object that is missing, or has no bytes.
    pub fn missing(place: Place) -> Self {
        Self::Incomplete { name: place.name(), reason: "is missing or empty".to_owned() }
    }
}

/// The bytes that a reader takes from one object. That is all of it, unless an earlier object overlaps its beginning.
#[derive(Debug, Clone, Copy)]
pub(super) struct Part {
    pub(super) place: Place,
    pub(super) length: u64,
    /// The number of bytes that the object has before `place`.
    skipped: u64,
}

impl Part {
    pub(super) fn object(&self) -> Place {
        Place { offset: self.place.offset - self.skipped, ..self.place }
    }
}

/// The pieces that an archive holds, in order.
#[derive(Debug, Clone)]
pub struct Pieces {
    parts: Arc<[Part]>,
    /// The segments in which objects overlap.
    pub(super) overlapping: BTreeSet<u32>,
}

impl Pieces {
    /// Lists the pieces of an archive.
    ///
    /// # Errors
    /// The store does not answer, or a piece before the last one is missing.
    pub async fn list(bucket: &Bucket) -> Result<Self, FetchError> {
        match Self::list_to_gap(bucket, 0).await? {
            (pieces, None) => Ok(pieces),
            (pieces, Some(gap)) => {
                // A compressed piece with a damaged head looks like a short one.
                if let Some(last) = pieces.parts.last() {
                    bucket.read(&last.object().name()).await?;
                }
                Err(FetchError::missing(gap))
            }
        }
    }

    /// Lists the pieces from a segment on, up to the first missing one. Also returns the place of that one.
    pub async fn list_to_gap(
        bucket: &Bucket,
        segment: u32,
    ) -> Result<(Self, Option<Place>), BucketError> {
        Ok(Self::cover(&list_to_end(bucket, segment).await?, segment))
    }

    /// Chooses the parts that contain each byte once, from the start of `segment` up to the first gap, which it also returns.
    ///
    /// Objects overlap if the leader has replaced lost ones with other boundaries, and the lost ones have come back. At
    /// each step, the choice is the object that reaches furthest among those that begin within the bytes covered so far.
    /// Of 0..300, 200..500 and 300..400, the parts are thus 0..300 and the last 200 bytes of the second object. The
    /// chosen objects ascend in both their starts and their ends. An empty object covers nothing, so it can be the gap.
    pub(super) fn cover(mut listed: &[(Place, u64)], segment: u32) -> (Self, Option<Place>) {
        let (mut parts, mut overlapping) = (Vec::new(), BTreeSet::new());
        let mut next = Place { segment, offset: 0 };
        let gap = loop {
            let Some((first, _)) = listed.first() else { break None };
            // Only the footer of a segment says where it ends: the reader checks that.
            if first.segment > next.segment && next.offset > 0 {
                next = Place { segment: next.segment + 1, offset: 0 };
            }
            let candidates;
            (candidates, listed) =
                listed.split_at(listed.partition_point(|(place, _)| *place <= next));
            if candidates.iter().any(|(place, length)| *place < next && *length > 0) {
                overlapping.insert(next.segment);
            }
            match candidates.iter().max_by_key(|(place, length)| place.offset + length) {
                Some((object, length)) if object.offset + length > next.offset => {
                    let skipped = next.offset - object.offset;
                    parts.push(Part { place: next, length: length - skipped, skipped });
                    next.offset = object.offset + length;
                }
                Some((object, _)) if *object < next => {}
                _ => break Some(next),
            }
        };
        (Self { parts: parts.into(), overlapping }, gap)
    }

    /// Lists the objects starting at a segment, including those after a missing one. They may overlap.
    pub async fn list_with_gaps(bucket: &Bucket, segment: u32) -> Result<Self, BucketError> {
        let listed = list_to_end(bucket, segment).await?.into_iter();
        let parts = listed.map(|(place, length)| Part { place, length, skipped: 0 }).collect();
        Ok(Self { parts, overlapping: BTreeSet::new() })
    }

    /// Those that begin at this place or later.
    #[must_use]
    pub fn starting_at(&self, start: Place) -> Self {
        let first = self.parts.partition_point(|part| part.place < start);
        Self { parts: self.parts[first..].into(), overlapping: self.overlapping.clone() }
    }

    /// The length of the piece that begins at a place.
    pub(crate) fn length_at(&self, place: Place) -> Option<u64> {
        Some(self.parts[self.parts.binary_search_by_key(&place, |part| part.place).ok()?].length)
    }

    /// The object from which a reader takes the byte at `place`.
    pub(super) fn object_at(&self, place: Place) -> Option<Place> {
        self.parts[..self.parts.partition_point(|part| part.place <= place)]
            .last()
            .map(Part::object)
    }

    /// Bytes from a segment on.
    pub fn bytes_from(&self, segment: u32) -> u64 {
        self.parts.iter().filter(|part| part.place.segment >= segment).map(|part| part.length).sum()
    }

    /// All places, in order.
    pub fn places(&self) -> impl Iterator<Item = Place> {
        self.parts.iter().map(|part| part.place)
    }

    pub(super) fn parts(&self) -> impl Iterator<Item = Part> + use<> {
        let all = Arc::clone(&self.parts);
        (0..all.len()).map(move |at| all[at])
    }

    /// Reads all pieces from a segment on, in order. Ends with the first error, and when the receiver is dropped.
    pub fn read(
        &self,
        bucket: &Bucket,
        segment: u32,
    ) -> mpsc::Receiver<Result<(Place, Bytes), FetchError>> {
        let bucket = bucket.clone();
        let requests = self
            .parts()
            .skip_while(move |part| part.place.segment < segment)
            .map(move |part| (part.skipped + part.length, read(bucket.clone(), part)));
        let mut reads = ReadAhead::new(limits::ARCHIVE_READ_AHEAD_BYTES, requests);
        let (sender, receiver) = mpsc::channel(1);
        crate::world::task::spawn(async move {
            while let Some(read) = reads.next().await.transpose() {
                let read = read.unwrap_or_else(|stopped| Err(stopped.into()));
                let failed = read.is_err();
                if sender.send(read).await.is_err() || failed {
                    return;
                }
            }
        });
        receiver
    }

    /// The objects that a restore reads, in order.
    pub fn object_places(&self) -> Vec<Place> {
        self.parts().map(|part| part.object()).collect()
    }
}

/// A store may answer a page of a list with status 200 and an error, which looks like the list's end. So a list counts
/// only if no object has a name that could follow its last one.
async fn list_to_end(bucket: &Bucket, segment: u32) -> Result<Vec<(Place, u64)>, BucketError> {
    let mut pieces = bucket.pieces_from(segment).await?;
    loop {
        let last = pieces.last().copied();
        let next_places = match last {
            Some((place, length)) => vec![
                Place { offset: place.offset + length.max(1), ..place },
                Place { segment: place.segment.saturating_add(1), offset: 0 },
            ],
            None => vec![Place { segment, offset: 0 }],
        };
        let mut next = None;
        for place in next_places {
            if next.is_none() && bucket.has(&place.name()).await? {
                next = Some(place);
            }
        }
        let Some(next) = next else { return Ok(pieces) };
        // A ledger that runs may also have created it since.
        let mut more = match last {
            Some((place, _)) => bucket.pieces_after(place).await?,
            None => bucket.pieces_from(segment).await?,
        };
        // It may even have finished the last segment between the two probes.
        more.retain(|(place, _)| last.is_none_or(|(last, _)| last < *place));
        if more.last().is_none_or(|(place, _)| *place < next) {
            return Err(BucketError::new(format!(
                "the list of {} ends before `{}`, which exists",
                bucket.url(),
                next.name()
            ))
            .with_hint("the store has answered with a part of the list: try again"));
        }
        pieces.extend(more);
    }
}

async fn read(bucket: Bucket, part: Part) -> Result<(Place, Bytes), FetchError> {
    let (name, length) = (part.object().name(), part.skipped + part.length);
    let bytes = bucket.read(&name).await?.ok_or_else(|| FetchError::missing(part.object()))?;
    if bytes.len() as u64 != length {
        let reason = format!("has {} bytes, the store's list says {length}", bytes.len());
        return Err(FetchError::Incomplete { name, reason });
    }
    Ok((part.place, bytes.slice(part.skipped as usize..)))
}
