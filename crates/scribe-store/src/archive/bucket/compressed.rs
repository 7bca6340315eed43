//! Compresses pieces before the cipher, and decompresses them after it. Callers of [`Bucket`] see only plain bytes.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::{Bucket, BucketError, PADDING, Rewritable, compute};
use crate::archive::cursor::Place;
use crate::archive::keyring::KeyId;
use crate::compress::format::{CompressionError, Head, compress, decompress, pad, saves_enough};
use crate::limits;

/// Whether a piece begins as a container does, but for one byte at most. So a flipped bit in a magic is damage of this
/// piece, and does not look like a short plain piece with a gap after it.
pub(super) fn looks_compressed(start: &[u8]) -> bool {
    let magics = start.iter().take(4).chain(start.iter().skip(8));
    magics.zip(b"\x50\x2a\x4d\x18SCRPACK1").filter(|(found, wanted)| found == wanted).count() >= 11
}

impl Bucket {
    fn wants_compressed(&self, old: Option<&Rewritable>) -> bool {
        // Compressed lengths tell of the content, also through the cipher. An object that is compressed was asked for.
        let by_default = self.keys.is_none() || old.is_some_and(|old| old.is_compressed);
        self.compress.unwrap_or(by_default) && self.known.may_compress.load(Relaxed)
    }

    /// Whether a rewrite with the same bytes would compress a plain piece, or decompress a compressed one.
    pub(in crate::archive) async fn would_recompress(
        &self,
        name: &str,
        old: &Rewritable,
    ) -> Result<bool, BucketError> {
        Ok(self.wants_compressed(Some(old)) != old.is_compressed
            && self.encoded(name, old.bytes.clone(), Some(old)).await?.len() as u64
                != old.stored_length)
    }

    /// The bytes to store for an object. If it replaces `old`, it keeps that encryption key.
    pub(super) async fn encoded(
        &self,
        name: &str,
        mut bytes: Bytes,
        old: Option<&Rewritable>,
    ) -> Result<Bytes, BucketError> {
        let (is_encrypted, compression) = (self.keys.is_some(), self.compression);
        if self.wants_compressed(old) && Place::parse(name).is_some() {
            let compressed = compute(usize::MAX, move || {
                let mut compressed = compress(&bytes, compression)?;
                if is_encrypted {
                    pad(&mut compressed, PADDING as usize);
                }
                let saves = saves_enough(bytes.len() as u64, compressed.len() as u64);
                std::io::Result::Ok(if saves { compressed.into() } else { bytes })
            });
            let failed = |error| BucketError::new(format!("cannot pack `{name}`: {error}"));
            bytes = compressed.await?.map_err(failed)?;
        }
        self.encrypted(name, bytes, old.and_then(|old| old.key_id)).await
    }

    /// The plain bytes of a whole stored object, its key if it has one, and whether it is compressed.
    pub(super) async fn decoded(
        &self,
        name: &str,
        stored: Bytes,
    ) -> Result<(Bytes, Option<KeyId>, bool), BucketError> {
        let (bytes, key_id) = self.decrypted(name, stored).await?;
        if Place::parse(name).is_none() || !looks_compressed(&bytes) {
            return Ok((bytes, key_id, false));
        }
        let length = self.parse_head(name, &bytes)?.plain_length();
        let plain = compute(length as usize, move || decompress(&bytes, length)).await?;
        Ok((plain.map_err(|error| self.badly_compressed(name, &error))?.into(), key_id, true))
    }

    /// What is left of a piece that does not decompress. The caller must check each frame. `None` if nothing is left.
    pub async fn salvage(&self, place: Place) -> Result<Option<Bytes>, BucketError> {
        let name = &place.name();
        let Some(stored) = self.get_stored(name, None).await? else { return Ok(None) };
        let Ok((compressed, _)) = self.decrypted(name, stored).await else { return Ok(None) };
        let Ok(head) = self.parse_head(name, &compressed) else { return Ok(None) };
        compute(usize::MAX, move || Some(head.salvage(&compressed).into())).await
    }

    /// Whether a container with this head can have so many bytes. Only the cipher's are padded.
    pub(super) fn fits(&self, head: &Head, length: u64) -> bool {
        length == head.stored_length() || (self.keys.is_some() && length > head.stored_length())
    }

    pub(super) fn parse_head(&self, name: &str, start: &[u8]) -> Result<Head, BucketError> {
        let head = Head::parse(start).map_err(|error| self.badly_compressed(name, &error))?;
        let (found, allowed) = (head.plain_length(), limits::ARCHIVE_OBJECT_LENGTH_MAX);
        match found <= allowed {
            true => Ok(head),
            false => {
                Err(self.badly_compressed(name, &CompressionError::TooLong { found, allowed }))
            }
        }
    }

    pub(super) fn badly_compressed(&self, name: &str, error: &CompressionError) -> BucketError {
        let message = format!("the archive is damaged: `{name}` in {}: {error}", self.url);
        BucketError::damaged(message)
    }
}
