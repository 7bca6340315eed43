//! Packs pieces before the cipher, and unpacks them after it. Callers of [`Bucket`] see only plain bytes.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::{Bucket, BucketError, PADDING, Rewritable, compute};
use crate::archive::cursor::Place;
use crate::archive::keyring::KeyId;
use crate::limits;
use crate::pack::format::{Head, PackError, pack, pad, saves_enough, unpack};

/// Whether a piece begins as a container does, but for one byte at most. So a flipped bit in a magic is damage of this
/// piece, and does not look like a short plain piece with a gap after it.
pub(super) fn looks_packed(start: &[u8]) -> bool {
    let magics = start.iter().take(4).chain(start.iter().skip(8));
    magics.zip(b"\x50\x2a\x4d\x18SCRPACK1").filter(|(found, wanted)| found == wanted).count() >= 11
}

impl Bucket {
    fn wants_packed(&self, old: Option<&Rewritable>) -> bool {
        // Packed lengths tell of the content, also through the cipher. An object that is packed was asked for.
        let by_default = self.keys.is_none() || old.is_some_and(|old| old.is_packed);
        self.pack.unwrap_or(by_default) && self.known.may_pack.load(Relaxed)
    }

    /// Whether a rewrite with the same bytes would pack a plain piece, or unpack a packed one.
    pub(in crate::archive) async fn would_repack(
        &self,
        name: &str,
        old: &Rewritable,
    ) -> Result<bool, BucketError> {
        Ok(self.wants_packed(Some(old)) != old.is_packed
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
        let (is_encrypted, packing) = (self.keys.is_some(), self.packing);
        if self.wants_packed(old) && Place::parse(name).is_some() {
            let packed = compute(usize::MAX, move || {
                let mut packed = pack(&bytes, packing)?;
                if is_encrypted {
                    pad(&mut packed, PADDING as usize);
                }
                let saves = saves_enough(bytes.len() as u64, packed.len() as u64);
                std::io::Result::Ok(if saves { packed.into() } else { bytes })
            });
            let failed = |error| BucketError::new(format!("cannot pack `{name}`: {error}"));
            bytes = packed.await?.map_err(failed)?;
        }
        self.encrypted(name, bytes, old.and_then(|old| old.key_id)).await
    }

    /// The plain bytes of a whole stored object, its key if it has one, and whether it is packed.
    pub(super) async fn decoded(
        &self,
        name: &str,
        stored: Bytes,
    ) -> Result<(Bytes, Option<KeyId>, bool), BucketError> {
        let (bytes, key_id) = self.decrypted(name, stored).await?;
        if Place::parse(name).is_none() || !looks_packed(&bytes) {
            return Ok((bytes, key_id, false));
        }
        let length = self.parse_head(name, &bytes)?.plain_length();
        let plain = compute(length as usize, move || unpack(&bytes, length)).await?;
        Ok((plain.map_err(|error| self.badly_packed(name, &error))?.into(), key_id, true))
    }

    /// What is left of a piece that does not unpack. The caller must check each frame. `None` if nothing is left.
    pub async fn salvage(&self, place: Place) -> Result<Option<Bytes>, BucketError> {
        let name = &place.name();
        let Some(stored) = self.get_stored(name, None).await? else { return Ok(None) };
        let Ok((packed, _)) = self.decrypted(name, stored).await else { return Ok(None) };
        let Ok(head) = self.parse_head(name, &packed) else { return Ok(None) };
        compute(usize::MAX, move || Some(head.salvage(&packed).into())).await
    }

    /// Whether a container with this head can have so many bytes. Only the cipher's are padded.
    pub(super) fn fits(&self, head: &Head, length: u64) -> bool {
        length == head.stored_length() || (self.keys.is_some() && length > head.stored_length())
    }

    pub(super) fn parse_head(&self, name: &str, start: &[u8]) -> Result<Head, BucketError> {
        let head = Head::parse(start).map_err(|error| self.badly_packed(name, &error))?;
        let (found, allowed) = (head.plain_length(), limits::ARCHIVE_OBJECT_LENGTH_MAX);
        match found <= allowed {
            true => Ok(head),
            false => Err(self.badly_packed(name, &PackError::TooLong { found, allowed })),
        }
    }

    pub(super) fn badly_packed(&self, name: &str, error: &PackError) -> BucketError {
        let message = format!("the archive is damaged: `{name}` in {}: {error}", self.url);
        BucketError::damaged(message)
    }
}
