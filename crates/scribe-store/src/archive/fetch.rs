//! Reads the pieces of an archive back, in order, some ahead of the reader.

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
    /// An encrypted object is not what its key has encrypted, or a packed one does not unpack.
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
    /// An object that is missing.
    pub fn missing(place: Place) -> Self {
        Self::Incomplete { name: place.name(), reason: "is missing".to_owned() }
    }
}

/// The pieces that an archive holds, in order.
#[derive(Debug, Clone)]
pub struct Pieces(Arc<Vec<(Place, u64)>>);

impl Pieces {
    /// Lists the pieces of an archive.
    ///
    /// # Errors
    /// The store does not answer, or a piece before the last one is missing.
    pub async fn list(bucket: &Bucket) -> Result<Self, FetchError> {
        match Self::list_to_gap(bucket, 0).await? {
            (pieces, None) => Ok(pieces),
            (pieces, Some(gap)) => {
                // A packed piece with a damaged head looks like a short one.
                if let Some((last, _)) = pieces.0.last() {
                    bucket.read(&last.name()).await?;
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
        let mut pieces = list_to_end(bucket, segment).await?;
        let mut next = Place { segment, offset: 0 };
        let mut gap = None;
        for (count, (place, length)) in pieces.iter().enumerate() {
            // Only the footer of a segment says where it ends: the reader checks that.
            let new_segment = Place { segment: next.segment + 1, offset: 0 };
            if *place != next && (*place != new_segment || next.offset == 0) {
                let within = place.segment == next.segment || next.offset == 0;
                gap = Some(if within { next } else { new_segment });
                pieces.truncate(count);
                break;
            }
            next = Place { segment: place.segment, offset: place.offset + length };
        }
        Ok((Self(Arc::new(pieces)), gap))
    }

    /// Lists the pieces from a segment on, also those after a missing one.
    pub async fn list_with_gaps(bucket: &Bucket, segment: u32) -> Result<Self, BucketError> {
        Ok(Self(Arc::new(list_to_end(bucket, segment).await?)))
    }

    /// Those that begin at this place or later.
    #[must_use]
    pub fn starting_at(&self, start: Place) -> Self {
        Self(Arc::new(self.0[self.0.partition_point(|(place, _)| *place < start)..].to_vec()))
    }

    /// The length of the piece that begins at a place.
    pub fn length_at(&self, place: Place) -> Option<u64> {
        Some(self.0[self.0.binary_search_by_key(&place, |(place, _)| *place).ok()?].1)
    }

    /// Bytes from a segment on.
    pub fn bytes_from(&self, segment: u32) -> u64 {
        self.from(segment).iter().map(|(_, length)| length).sum()
    }

    /// The newest segment with a piece; `None` if the archive is empty.
    pub fn newest_segment(&self) -> Option<u32> {
        self.0.last().map(|(place, _)| place.segment)
    }

    /// All places, in order.
    pub fn places(&self) -> impl Iterator<Item = Place> {
        self.0.iter().map(|(place, _)| *place)
    }

    /// All places in order, each with its piece's length.
    pub(super) fn with_lengths(&self) -> impl Iterator<Item = (Place, u64)> + use<> {
        let all = Arc::clone(&self.0);
        (0..all.len()).map(move |at| all[at])
    }

    fn from(&self, segment: u32) -> &[(Place, u64)] {
        let start = self.0.partition_point(|(place, _)| place.segment < segment);
        &self.0[start..]
    }

    /// Reads all pieces from a segment on, in order. Ends with the first error, and when the receiver is dropped.
    pub fn read(
        &self,
        bucket: &Bucket,
        segment: u32,
    ) -> mpsc::Receiver<Result<(Place, Bytes), FetchError>> {
        let bucket = bucket.clone();
        let requests = self
            .with_lengths()
            .skip_while(move |(place, _)| place.segment < segment)
            .map(move |(place, length)| (length, read(bucket.clone(), place, length)));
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
        more.retain(|(place, _)| *place >= next);
        if more.is_empty() {
            return Err(BucketError {
                message: format!(
                    "the list of {} ends before `{}`, which exists",
                    bucket.url(),
                    next.name()
                ),
                hint: Some("the store has answered with a part of the list: try again"),
            });
        }
        pieces.extend(more);
    }
}

async fn read(bucket: Bucket, place: Place, length: u64) -> Result<(Place, Bytes), FetchError> {
    let name = place.name();
    let bytes = bucket.read(&name).await?.ok_or_else(|| FetchError::missing(place))?;
    if bytes.len() as u64 != length {
        let reason = format!("has {} bytes, the store's list says {length}", bytes.len());
        return Err(FetchError::Incomplete { name, reason });
    }
    Ok((place, bytes))
}
