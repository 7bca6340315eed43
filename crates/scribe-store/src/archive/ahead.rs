//! Sends the requests for the next objects while a reader works on the present one. A quiet ledger has an object for each
//! minute, so a reader that waits for each response in turn needs hours for a year.

use std::collections::VecDeque;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio_util::task::AbortOnDropHandle;

use super::bucket::{Bucket, BucketError, Rewritable};
use super::cursor::Place;
use crate::limits;
use crate::world::task;

/// A request that has not begun, with the bytes that its response will hold.
type Request<T> = (u64, BoxFuture<'static, T>);

/// The responses to a series of requests, in its order. Dropping it ends the requests that are under way.
pub struct ReadAhead<T> {
    waiting: std::iter::Peekable<Box<dyn Iterator<Item = Request<T>> + Send>>,
    /// Each request is a task, so that it continues while the reader is busy.
    under_way: VecDeque<(u64, AbortOnDropHandle<T>)>,
    bytes_max: u64,
}

impl<T> std::fmt::Debug for ReadAhead<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReadAhead").field("under_way", &self.under_way.len()).finish()
    }
}

impl<T: Send + 'static> ReadAhead<T> {
    /// Each request comes with the bytes that it holds. Those under way hold at most `bytes_max`, or else only one is.
    pub fn new<F: Future<Output = T> + Send + 'static>(
        bytes_max: u64,
        requests: impl Iterator<Item = (u64, F)> + Send + 'static,
    ) -> Self {
        let waiting: Box<dyn Iterator<Item = Request<T>> + Send> =
            Box::new(requests.map(|(bytes, request)| (bytes, request.boxed())));
        Self { waiting: waiting.peekable(), under_way: VecDeque::new(), bytes_max }
    }

    /// The next response; `None` after the last one.
    ///
    /// # Errors
    /// The request's task has stopped.
    pub async fn next(&mut self) -> Result<Option<T>, BucketError> {
        let mut held: u64 = self.under_way.iter().map(|(bytes, _)| bytes).sum();
        while (self.under_way.len() as u64) < limits::ARCHIVE_READ_AHEAD_MAX
            && let Some((bytes, request)) = self.waiting.next_if(|(bytes, _)| {
                self.under_way.is_empty() || held.saturating_add(*bytes) <= self.bytes_max
            })
        {
            held = held.saturating_add(bytes);
            self.under_way.push_back((bytes, AbortOnDropHandle::new(task::spawn(request))));
        }
        let Some((_, oldest)) = self.under_way.pop_front() else { return Ok(None) };
        oldest
            .await
            .map(Some)
            .map_err(|error| BucketError::new(format!("a request to the archive stopped: {error}")))
    }
}

/// Reads the pieces of one segment. The store's list only says what to ask for early: a piece that it lacks is read when
/// the caller names it.
#[derive(Debug)]
pub struct SegmentPieces {
    bucket: Bucket,
    /// The places whose responses are still to come.
    pub(super) places: VecDeque<Place>,
    reads: ReadAhead<Result<Option<Rewritable>, BucketError>>,
}

impl SegmentPieces {
    /// Lists the segment.
    ///
    /// # Errors
    /// The store refuses, or does not answer.
    pub async fn list(bucket: &Bucket, segment: u32) -> Result<Self, BucketError> {
        let places = bucket.places(&Place::directory(segment), None).await?;
        // A list has no plain lengths, so the last piece counts as a full one.
        let lengths: Vec<u64> = places
            .windows(2)
            .map(|pair| pair[1].offset - pair[0].offset)
            .chain([limits::ARCHIVE_PIECE_LENGTH])
            .collect();
        let reader = bucket.clone();
        let requests = places.clone().into_iter().zip(lengths).map(move |(place, length)| {
            let bucket = reader.clone();
            (length, async move { bucket.read_to_rewrite(&place.name()).await })
        });
        // A running node reads so, and its budget for memory has capacity for one full piece.
        let reads = ReadAhead::new(limits::ARCHIVE_PIECE_LENGTH, requests);
        Ok(Self { bucket: bucket.clone(), places: places.into(), reads })
    }

    /// The next listed place.
    pub fn next_place(&self) -> Option<Place> {
        self.places.front().copied()
    }

    /// The piece that begins at `place`; `None` if the store has none.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub async fn read(&mut self, place: Place) -> Result<Option<Rewritable>, BucketError> {
        while let Some(listed) = self.next_place().filter(|listed| *listed <= place) {
            self.places.pop_front();
            let response = self.reads.next().await?;
            if let Some(response) = response.filter(|_| listed == place) {
                let found = response?;
                found.iter().for_each(|found| self.bucket.note_in_order(place, found));
                return Ok(found);
            }
        }
        self.bucket.read_to_rewrite(&place.name()).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

    use object_store::memory::InMemory;

    use super::*;

    /// The most requests that had begun and were not taken yet.
    async fn most_ahead(bytes_max: u64, bytes: u64) -> u64 {
        let begun = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&begun);
        let requests = (0..200_u64).map(move |number| {
            let begun = Arc::clone(&counter);
            (bytes, async move {
                begun.fetch_add(1, SeqCst);
                // Later requests end sooner.
                for _ in number..200 {
                    tokio::task::yield_now().await;
                }
                number
            })
        });
        let mut reads = ReadAhead::new(bytes_max, requests);
        let mut most = 0;
        for taken in 0..200 {
            assert_eq!(reads.next().await, Ok(Some(taken)));
            most = most.max(begun.load(SeqCst) - taken);
        }
        assert_eq!(reads.next().await, Ok(None));
        most
    }

    #[tokio::test]
    async fn responses_keep_their_order_within_both_limits() {
        assert_eq!(most_ahead(1_000, 1).await, limits::ARCHIVE_READ_AHEAD_MAX);
        assert_eq!(most_ahead(1_000, 300).await, 3);
        assert_eq!(most_ahead(1_000, 5_000).await, 1);
    }

    #[tokio::test]
    async fn piece_that_the_list_lacks_is_read_too() {
        let bucket = Bucket::in_store(Arc::new(InMemory::new()));
        let place = |offset| Place { segment: 0, offset };
        let create = async |offset: u64| {
            bucket.create(&place(offset).name(), vec![offset as u8].into()).await.unwrap();
        };
        for offset in [0, 2, 3, 4] {
            create(offset).await;
        }
        let mut pieces = SegmentPieces::list(&bucket, 0).await.unwrap();
        create(1).await;
        for offset in [0, 1, 2, 4] {
            assert_eq!(
                pieces.read(place(offset)).await.unwrap().unwrap().bytes[..],
                [offset as u8]
            );
        }
        assert!(pieces.read(place(5)).await.unwrap().is_none());
    }
}
