//! Lists pieces. The store names their stored lengths, and only the plain ones show whether a piece is lost.

use std::sync::atomic::Ordering::Relaxed;

use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{Bucket, BucketError};
use crate::archive::cursor::{LOG_PREFIX, Place};
use crate::archive::table::Stored;
use crate::limits;

impl Bucket {
    /// All pieces whose names begin with `folder`, in order, with their plain lengths in bytes. Other objects are left out.
    /// Reads the head of each packed piece that it does not know yet. A truncated piece counts as shorter.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub async fn pieces(&self, folder: &str) -> Result<Vec<(Place, u64)>, BucketError> {
        self.list(folder, None, limits::ARCHIVE_REQUESTS_AT_ONCE).await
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
    pub async fn pieces_after(&self, place: Place) -> Result<Vec<(Place, u64)>, BucketError> {
        self.list(LOG_PREFIX, Some(place), limits::ARCHIVE_REQUESTS_AT_ONCE).await
    }

    /// Where the pieces of a folder begin, in order. Reads no head.
    pub(crate) async fn places(
        &self,
        folder: &str,
        after: Option<Place>,
    ) -> Result<Vec<Place>, BucketError> {
        Ok(self.list_stored(folder, after).await?.iter().map(|piece| piece.place).collect())
    }

    async fn list(
        &self,
        folder: &str,
        after: Option<Place>,
        at_once: usize,
    ) -> Result<Vec<(Place, u64)>, BucketError> {
        let before = self.table().clone();
        let listed = self.list_stored(folder, after).await?;
        if !listed.is_empty() {
            self.form().await?;
        }
        let (mut pieces, mut unknown) = (Vec::with_capacity(listed.len()), Vec::new());
        for segment in listed.chunk_by(Stored::is_beside) {
            let mut known = before.lengths(segment).into_iter();
            for (at, piece) in segment.iter().enumerate() {
                let (known, length) = (known.next(), self.decrypted_length(piece.length));
                // A packed piece is shorter than its place.
                let is_plain = segment
                    .get(at + 1)
                    .is_some_and(|next| next.place.offset - piece.place.offset == length);
                if known.is_none() && !is_plain && self.may_be_packed(piece.length) {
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
                table.listed(&before, segment, sure.map(|at| pieces[at].1));
            }
            first += segment.len();
        }
        if folder == LOG_PREFIX && after.is_none() {
            table.keep_listed(&before, &listed);
        }
        Ok(pieces)
    }

    pub(in crate::archive) async fn list_stored(
        &self,
        folder: &str,
        after: Option<Place>,
    ) -> Result<Vec<Stored>, BucketError> {
        let piece = |name: String, length, e_tag: Option<&str>| {
            Some(Stored::new(Place::parse(&name)?, length, e_tag))
        };
        let mut pieces = self.objects(folder, after, piece).await?;
        pieces.sort_unstable_by_key(|piece| piece.place);
        Ok(pieces)
    }

    /// What `keep` makes of the name, the stored length and the ETag of each object in a folder.
    pub(in crate::archive) async fn objects<T>(
        &self,
        folder: &str,
        after: Option<Place>,
        keep: impl Fn(String, u64, Option<&str>) -> Option<T>,
    ) -> Result<Vec<T>, BucketError> {
        self.expect_folder().await?;
        self.stats.lists.fetch_add(1, Relaxed);
        let path = self.path(folder);
        let listed = match after {
            Some(after) => self.store.list_with_offset(Some(&path), &self.path(&after.name())),
            None => self.store.list(Some(&path)),
        };
        let listed = listed.map_ok(|found| {
            let name = found.location.prefix_match(&self.prefix).map(|parts| {
                parts.map(|part| part.as_ref().to_owned()).collect::<Vec<_>>().join("/")
            });
            keep(name?, found.size, found.e_tag.as_deref())
        });
        let kept = listed.try_collect::<Vec<_>>().await;
        Ok(kept
            .map_err(|error| self.failed("list", folder, &error))?
            .into_iter()
            .flatten()
            .collect())
    }
}
