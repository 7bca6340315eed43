//! Reads parts of pieces. That takes a piece's head, and an erasure may replace the piece after the head was read. So each
//! read names the version that it expects, and begins again if the store has another one.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use object_store::Error;

use super::compressed::looks_compressed;
use super::{Bucket, BucketError, Layout, PADDING, compute};
use crate::archive::cipher::{self, CHUNK_LENGTH, SEALED_CHUNK_LENGTH};
use crate::archive::cursor::Place;
use crate::archive::keyring::HEAD_LENGTH;
use crate::compress::format::Head;

const ATTEMPTS: usize = 3;
/// Holds the head of a compressed piece of up to 31 MiB.
const FIRST_READ: u64 = 4_096;

/// Why an attempt has no result.
enum Miss {
    Absent,
    /// A new head may help. If not, this is the error.
    Stale(BucketError),
    Failed(BucketError),
}

impl From<BucketError> for Miss {
    fn from(error: BucketError) -> Self {
        if error.is_damage() { Self::Stale(error) } else { Self::Failed(error) }
    }
}

/// The part of `range` in bytes that begin at `start`.
fn part(bytes: &Bytes, start: u64, range: Range<u64>) -> Bytes {
    let within = |at: u64| (bytes.len() as u64).min(at - start) as usize;
    bytes.slice(within(range.start)..within(range.end))
}

impl Bucket {
    /// Reads a range of an object, up to the object's end. `None` if the object does not exist.
    ///
    /// # Errors
    /// As [`Bucket::read`].
    pub async fn read_range(
        &self,
        name: &str,
        range: Range<u64>,
    ) -> Result<Option<Bytes>, BucketError> {
        if Place::parse(name).is_none() {
            return self.get_stored(name, Some(range)).await;
        }
        // No request would show that a longer piece has taken its place.
        if self.known.heads.get(name).is_some_and(|known| self.length_in(&known) <= range.start) {
            self.known.heads.remove(name);
        }
        self.attempts(name, || self.plain_part(name, range.clone())).await
    }

    /// Reads the head of a piece if it is not known, so that reads which begin together need not each do that.
    pub(in crate::archive) async fn learn_head(&self, name: &str) -> Result<(), BucketError> {
        self.attempts(name, || self.layout(name)).await.map(drop)
    }

    /// The plain length of a piece as it is now; `None` if it is gone, cut, or has a damaged head.
    pub(super) async fn read_length(&self, name: &str) -> Result<Option<u64>, BucketError> {
        let is_whole = |layout: &Layout| {
            layout
                .head
                .as_ref()
                .is_none_or(|head| self.fits(head, self.decrypted_length(layout.stored_length)))
        };
        match self.attempts(name, || self.read_layout(name)).await {
            Err(error) if error.is_damage() => Ok(None),
            found => Ok(found?.filter(is_whole).map(|layout| self.length_in(&layout))),
        }
    }

    /// Whether a piece of this stored length can be a compressed one.
    pub(super) fn may_be_compressed(&self, stored: u64) -> bool {
        stored > 0 && (self.keys.is_none() || self.decrypted_length(stored).is_multiple_of(PADDING))
    }

    fn length_in(&self, layout: &Layout) -> u64 {
        layout.head.as_ref().map_or(self.decrypted_length(layout.stored_length), Head::plain_length)
    }

    async fn attempts<T, F: Future<Output = Result<T, Miss>>>(
        &self,
        name: &str,
        attempt: impl Fn() -> F,
    ) -> Result<Option<T>, BucketError> {
        let mut left = ATTEMPTS;
        loop {
            left -= 1;
            match attempt().await.inspect_err(|_| drop(self.known.heads.remove(name))) {
                Ok(found) => return Ok(Some(found)),
                Err(Miss::Absent) => return Ok(None),
                Err(Miss::Stale(_)) if left > 0 => {}
                Err(Miss::Stale(error) | Miss::Failed(error)) => return Err(error),
            }
        }
    }

    async fn layout(&self, name: &str) -> Result<Arc<Layout>, Miss> {
        if let Some(known) = self.known.heads.get(name) {
            return Ok(known);
        }
        let layout = Arc::new(self.read_layout(name).await?);
        self.known.heads.insert(name.to_owned(), Arc::clone(&layout));
        Ok(layout)
    }

    async fn read_layout(&self, name: &str) -> Result<Layout, Miss> {
        let is_encrypted = self.keys_for(name).await?.is_some();
        let first = if is_encrypted { HEAD_LENGTH as u64 } else { FIRST_READ };
        let (mut start, meta) =
            self.get_with_meta(name, Some(0..first)).await?.ok_or(Miss::Absent)?;
        let mut layout =
            Layout { e_tag: meta.e_tag, stored_length: meta.size, key: None, head: None };
        if is_encrypted {
            layout.key = Some(Arc::new(self.unlock(name, &start)?.0));
            if !self.may_be_compressed(meta.size) {
                return Ok(layout);
            }
            start = self.decrypted_part(name, &layout, 0..FIRST_READ).await?;
        }
        if looks_compressed(&start) {
            let length =
                Head::length_of(&start).map_err(|error| self.badly_compressed(name, &error))?;
            if length > start.len() {
                start = self.decrypted_part(name, &layout, 0..length as u64).await?;
            }
            layout.head = Some(self.parse_head(name, &start)?);
        }
        Ok(layout)
    }

    async fn plain_part(&self, name: &str, range: Range<u64>) -> Result<Bytes, Miss> {
        let layout = self.layout(name).await?;
        let range = range.start..range.end.min(self.length_in(&layout));
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let Some(head) = layout.head.clone() else {
            return self.decrypted_part(name, &layout, range).await;
        };
        let blocks = head.blocks(range.clone());
        let Range { start, end } = head.plain_range(blocks.clone());
        let compressed =
            self.decrypted_part(name, &layout, head.stored_range(blocks.clone())).await?;
        let plain =
            compute((end - start) as usize, move || head.decompress(blocks, &compressed)).await?;
        Ok(part(&plain.map_err(|error| self.badly_compressed(name, &error))?.into(), start, range))
    }

    async fn decrypted_part(
        &self,
        name: &str,
        layout: &Layout,
        range: Range<u64>,
    ) -> Result<Bytes, Miss> {
        let Some(key) = layout.key.clone() else {
            return self.stored_part(name, layout, range).await;
        };
        let Range { start, end } = cipher::chunks_of(&range);
        let offset = |chunk: u64| HEAD_LENGTH as u64 + chunk * SEALED_CHUNK_LENGTH as u64;
        let stored = self.stored_part(name, layout, offset(start)..offset(end)).await?;
        let plain = compute(stored.len(), move || {
            let mut bytes = BytesMut::from(stored);
            let length = key.decrypt(start, &mut bytes, 0).ok()?;
            Some(bytes.freeze().slice(..length))
        });
        Ok(part(
            &plain.await?.ok_or_else(|| self.damaged(name))?,
            start * CHUNK_LENGTH as u64,
            range,
        ))
    }

    async fn stored_part(
        &self,
        name: &str,
        layout: &Layout,
        range: Range<u64>,
    ) -> Result<Bytes, Miss> {
        if range.start >= layout.stored_length {
            return Err(self.damaged(name).into());
        }
        self.expect_directory().await?;
        // A weak ETag, as a proxy may give, matches nothing.
        let if_match = layout.e_tag.clone().filter(|tag| !tag.starts_with("W/"));
        match self.get(name, Some(range), if_match.clone()).await {
            // A store may ignore the condition.
            Ok((bytes, meta))
                if (meta.size, &meta.e_tag) == (layout.stored_length, &layout.e_tag) =>
            {
                Ok(bytes)
            }
            Ok(_) | Err(Error::Precondition { .. }) => {
                let message = format!(
                    "`{name}` in {} was replaced during each of {ATTEMPTS} reads",
                    self.url
                );
                Err(Miss::Stale(BucketError::new(message)))
            }
            Err(Error::NotFound { .. }) => Err(Miss::Absent),
            // The range may lie after the end of a new version.
            Err(error) if if_match.is_none() => Err(Miss::Stale(self.failed("read", name, &error))),
            Err(error) => Err(Miss::Failed(self.failed("read", name, &error))),
        }
    }
}
