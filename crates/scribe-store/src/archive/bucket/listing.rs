//! Lists pieces. The store names their stored lengths, and only the plain ones show whether a piece is lost.

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::atomic::Ordering::Relaxed;

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{Bucket, BucketError};
use crate::archive::cursor::{LOG_PREFIX, Place};
use crate::archive::fetch::Pieces;
use crate::archive::table::{Stored, Table};
use crate::limits;

/// A list of the whole log is worked off after so many pieces, at the end of a segment.
const BATCH_LENGTH: usize = if cfg!(test) { 4 } else { 4_096 };

/// Pieces of one segment that follow or overlap each other without a gap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PieceRun {
    /// Where its first piece begins.
    pub first: Place,
    /// Where the piece that ends last begins.
    pub last: Place,
    /// The place after its last plain byte.
    pub end: Place,
}

fn extend_runs(runs: &mut Vec<PieceRun>, pieces: Vec<(Place, u64)>) {
    for (place, length) in pieces.into_iter().filter(|(_, length)| *length > 0) {
        let end = Place { offset: place.offset + length, ..place };
        // Segments may come in any order.
        match runs.last_mut().filter(|run| run.first.segment == place.segment) {
            Some(run) if run.end >= end => {}
            Some(run) if run.end >= place => *run = PieceRun { last: place, end, ..*run },
            _ => runs.push(PieceRun { first: place, last: place, end }),
        }
    }
}

fn stored_piece(name: String, length: u64, e_tag: Option<&str>) -> Option<Stored> {
    Some(Stored::new(Place::parse(&name)?, length, e_tag))
}

impl Bucket {
    /// All pieces whose names begin with `directory`, in order, with their plain lengths in bytes. Other objects are
    /// left out. Reads the head of each compressed piece that it does not know yet. A truncated piece counts as shorter.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub async fn pieces(&self, directory: &str) -> Result<Vec<(Place, u64)>, BucketError> {
        self.list(directory, None, limits::ARCHIVE_REQUESTS_AT_ONCE).await
    }

    /// As [`Bucket::pieces`]: those of this segment and of all later ones.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub async fn pieces_from(&self, segment: u32) -> Result<Vec<(Place, u64)>, BucketError> {
        // Its callers go on to read all pieces, as many at once.
        self.list(LOG_PREFIX, Place::before(segment), limits::ARCHIVE_READ_AHEAD_MAX as usize).await
    }

    /// As [`Bucket::pieces`]: those that begin after this place.
    pub(crate) async fn pieces_after(
        &self,
        place: Place,
    ) -> Result<Vec<(Place, u64)>, BucketError> {
        self.list(LOG_PREFIX, Some(place), limits::ARCHIVE_REQUESTS_AT_ONCE).await
    }

    /// Where the pieces of a directory begin, in order, without the empty ones. Reads no head.
    pub async fn places(
        &self,
        directory: &str,
        after: Option<Place>,
    ) -> Result<Vec<Place>, BucketError> {
        let listed = self.list_stored(directory, after).await?;
        Ok(listed.iter().filter(|piece| piece.length > 0).map(|piece| piece.place).collect())
    }

    /// The whole log as runs, in order. Its memory follows the segments and gaps, and not the pieces.
    pub async fn runs(&self) -> Result<Vec<PieceRun>, BucketError> {
        let before = self.table().clone();
        let mut listed = self.each_object(LOG_PREFIX, None, stored_piece).await?;
        let mut runs = Vec::new();
        let mut segments = BTreeSet::new();
        let mut batch = Vec::<Stored>::new();
        loop {
            let next = listed.try_next().await?;
            if next.is_none_or(|next| batch.last().is_none_or(|last| !last.is_beside(&next))) {
                if next.is_some_and(|next| !segments.insert(next.place.segment)) {
                    // This store mixes the segments, as a directory bucket of S3 does. Only its whole list can be sorted.
                    runs.clear();
                    extend_runs(&mut runs, self.pieces(LOG_PREFIX).await?);
                    return Ok(runs);
                }
                if next.is_none() || batch.len() >= BATCH_LENGTH {
                    batch.sort_unstable_by_key(|piece| piece.place);
                    let at_once = limits::ARCHIVE_REQUESTS_AT_ONCE;
                    extend_runs(
                        &mut runs,
                        self.plain_lengths(&before, &batch, None, at_once).await?,
                    );
                    batch.clear();
                }
            }
            let Some(next) = next else { break };
            batch.push(next);
        }
        self.table().keep_listed(&before, &segments);
        runs.sort_unstable_by_key(|run| run.first);
        Ok(runs)
    }

    async fn list(
        &self,
        directory: &str,
        after: Option<Place>,
        at_once: usize,
    ) -> Result<Vec<(Place, u64)>, BucketError> {
        let before = self.table().clone();
        let listed = self.list_stored(directory, after).await?;
        let pieces = self.plain_lengths(&before, &listed, after, at_once).await?;
        if directory == LOG_PREFIX && after.is_none() {
            let segments = listed.iter().map(|piece| piece.place.segment).collect();
            self.table().keep_listed(&before, &segments);
        }
        Ok(pieces)
    }

    /// `listed` is sorted, and has all pieces of its segments after `after`. The table was `before` when the list began.
    async fn plain_lengths(
        &self,
        before: &Table,
        listed: &[Stored],
        after: Option<Place>,
        at_once: usize,
    ) -> Result<Vec<(Place, u64)>, BucketError> {
        if !listed.is_empty() {
            self.form().await?;
        }
        let (mut pieces, mut unknown) = (Vec::with_capacity(listed.len()), Vec::new());
        for segment in listed.chunk_by(Stored::is_beside) {
            let mut known = before.lengths(segment).into_iter();
            for (at, piece) in segment.iter().enumerate() {
                let (known, length) = (known.next(), self.decrypted_length(piece.length));
                // A compressed piece is shorter than its place.
                let is_plain = segment
                    .get(at + 1)
                    .is_some_and(|next| next.place.offset - piece.place.offset == length);
                if known.is_none() && !is_plain && self.may_be_compressed(piece.length) {
                    unknown.push((pieces.len(), piece.place));
                }
                pieces.push((piece.place, known.unwrap_or(length)));
            }
        }
        let heads = stream::iter(unknown).map(|(at, place)| async move {
            self.read_length(&place.name()).await.map(|length| (at, length))
        });
        let (mut heads, mut doubtful) = (heads.buffered(at_once), Vec::new());
        while let Some((at, length)) = heads.try_next().await? {
            match length {
                Some(length) => pieces[at].1 = length,
                None => doubtful.push(at),
            }
        }
        let (mut table, mut first) = (self.table(), 0);
        for segment in listed.chunk_by(Stored::is_beside) {
            if after.is_none_or(|after| after.segment < segment[0].place.segment) {
                let sure = (first..first + segment.len())
                    .take_while(|at| doubtful.binary_search(at).is_err());
                table.listed(before, segment, sure.map(|at| pieces[at].1));
            }
            first += segment.len();
        }
        Ok(pieces)
    }

    async fn list_stored(
        &self,
        directory: &str,
        after: Option<Place>,
    ) -> Result<Vec<Stored>, BucketError> {
        let mut pieces = self.objects(directory, after, stored_piece).await?;
        pieces.sort_unstable_by_key(|piece| piece.place);
        Ok(pieces)
    }

    /// What `keep` makes of the name, the stored length and the ETag of each object in a directory.
    pub(in crate::archive) async fn objects<T: Send + 'static>(
        &self,
        directory: &str,
        after: Option<Place>,
        keep: fn(String, u64, Option<&str>) -> Option<T>,
    ) -> Result<Vec<T>, BucketError> {
        self.each_object(directory, after, keep).await?.try_collect().await
    }

    /// As [`Bucket::objects`], as the pages of the list arrive.
    pub(super) async fn each_object<'a, T: Send + 'static>(
        &'a self,
        directory: &'a str,
        after: Option<Place>,
        keep: fn(String, u64, Option<&str>) -> Option<T>,
    ) -> Result<BoxStream<'a, Result<T, BucketError>>, BucketError> {
        self.expect_directory().await?;
        self.stats.lists.fetch_add(1, Relaxed);
        let path = self.path(directory);
        let listed = match after {
            Some(after) => self.store.list_with_offset(Some(&path), &self.path(&after.name())),
            None => self.store.list(Some(&path)),
        };
        let kept = listed.try_filter_map(move |found| {
            let name = found.location.prefix_match(&self.prefix).map(|parts| {
                parts.map(|part| part.as_ref().to_owned()).collect::<Vec<_>>().join("/")
            });
            ready(Ok(name.and_then(|name| keep(name, found.size, found.e_tag.as_deref()))))
        });
        Ok(kept.map_err(move |error| self.failed("list", directory, &error)).boxed())
    }

    /// How many bytes of a segment the listed pieces cover before the first gap.
    ///
    /// # Errors
    /// The object store rejects the request, or is unreachable.
    pub async fn listed_length(&self, segment: u32) -> Result<u64, BucketError> {
        let pieces = Pieces::cover(&self.pieces(&Place::directory(segment)).await?, segment).0;
        Ok(pieces.bytes_from(segment))
    }

    /// Stored and plain bytes of the pieces that this bucket has listed or read; `None` if it has missed some.
    pub fn known_bytes(&self) -> Option<(u64, u64)> {
        self.table().bytes()
    }

    /// Lists the segments that keep [`Self::known_bytes`] from a result.
    ///
    /// # Errors
    /// The store refuses, or does not answer.
    pub async fn complete_table(&self) -> Result<(), BucketError> {
        let incomplete = self.table().incomplete();
        for segment in incomplete {
            self.pieces(&Place::directory(segment)).await?;
        }
        Ok(())
    }

    /// The table of pieces, for [`Self::load_table`] after a restart; `None` with fewer pieces than `pieces_min`.
    pub fn encode_table(&self, pieces_min: u64) -> Option<Vec<u8>> {
        self.table().encode(pieces_min)
    }

    /// Takes an encoded table, unless it is damaged.
    pub fn load_table(&self, bytes: &[u8]) {
        self.table().load(bytes);
    }
}
