//! Encrypts and decrypts the objects below `log/`. Callers of [`Bucket`] see only plain text and its lengths.
//!
//! A bucket with keys takes only an encrypted archive, and one without only a plain one. So the holder of the store cannot
//! make a node upload plain text, and a missing key never looks like damage.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{Bucket, BucketError, Form, compute};
use crate::archive::cipher::{self, CHUNK_LENGTH, MessageKey, SEALED_CHUNK_LENGTH};
use crate::archive::cursor::Place;
use crate::archive::keyring::{HEAD_LENGTH, Head, KeyId, Keyring, Locked, show_ids};
use crate::limits;

/// Heads that are asked for at once.
const HEADS_AT_ONCE: usize = 16;

impl Bucket {
    /// The same place, for an archive that is encrypted under these keys; with `None`, for a plain one.
    #[must_use]
    pub fn with_keys(&self, keys: Option<Keyring>) -> Self {
        Self { keys, known: Arc::default(), ..self.clone() }
    }

    /// Whether this archive gets only the tiles of hashes under the setting `archive_tiles`. Tiles are not encrypted.
    pub fn hides_names(&self, tiles: Option<bool>) -> bool {
        tiles.is_none() && self.keys().is_some()
    }

    /// Its keys, if it is for an encrypted archive.
    pub fn keys(&self) -> Option<&Keyring> {
        self.keys.as_ref()
    }

    /// The same place, without keys if its archive is plain. For a caller that only reads.
    ///
    /// # Errors
    /// The store does not answer.
    pub async fn as_found(&self) -> Result<Self, BucketError> {
        Ok(match self.find_form().await? {
            Some(Form::Plain) => self.with_keys(None),
            _ => self.clone(),
        })
    }

    /// The keys of the objects that were read so far.
    pub fn keys_used(&self) -> BTreeSet<KeyId> {
        self.known.keys_used.lock().clone()
    }

    /// Adds the keys of objects that an earlier run has read.
    pub(in crate::archive) fn add_keys_used(&self, ids: &BTreeSet<KeyId>) {
        self.known.keys_used.lock().extend(ids);
    }

    /// The keys that all pieces need. Needs none itself. One request for each piece.
    ///
    /// # Errors
    /// The store does not answer.
    pub async fn keys_needed(&self) -> Result<BTreeSet<KeyId>, BucketError> {
        let places: Vec<Place> = self.pieces_with_heads().await?.try_collect().await?;
        let heads = stream::iter(places).map(|place| self.head_at(place));
        let heads: Vec<_> = heads.buffer_unordered(HEADS_AT_ONCE).try_collect().await?;
        Ok(heads.into_iter().flatten().map(|head| head.key_id).collect())
    }

    /// The key of the newest piece; `None` if there is none.
    ///
    /// # Errors
    /// The store does not answer.
    pub async fn newest_key(&self) -> Result<Option<KeyId>, BucketError> {
        let mut places = self.pieces_with_heads().await?;
        let mut newest = None;
        while let Some(place) = places.try_next().await? {
            newest = newest.max(Some(place));
        }
        let Some(place) = newest else { return Ok(None) };
        Ok(self.head_at(place).await?.map(|head| head.key_id))
    }

    /// The pieces that are long enough for a head, whatever the archive's form is. They come in the store's order.
    async fn pieces_with_heads(
        &self,
    ) -> Result<BoxStream<'_, Result<Place, BucketError>>, BucketError> {
        let with_head = |name: String, length, _: Option<&str>| {
            Place::parse(&name).filter(|_| length >= HEAD_LENGTH as u64)
        };
        self.each_object(crate::archive::cursor::LOG_PREFIX, None, with_head).await
    }

    async fn head_at(&self, place: Place) -> Result<Option<Head>, BucketError> {
        let start = self.get_stored(&place.name(), Some(0..HEAD_LENGTH as u64)).await?;
        Ok(start.and_then(|start| Head::parse(&start)))
    }

    /// The form that the archive has; `None` at an empty place.
    async fn find_form(&self) -> Result<Option<Form>, BucketError> {
        match self.read_owner().await? {
            Some((_, _, form)) => Ok(Some(form)),
            None => self.form_of_pieces().await,
        }
    }

    /// For an archive that has lost `ledger`.
    pub(super) async fn form_of_pieces(&self) -> Result<Option<Form>, BucketError> {
        let places: Vec<Place> = self.pieces_with_heads().await?.try_collect().await?;
        let Some(first) = places.into_iter().min() else { return Ok(None) };
        let head = self.head_at(first).await?;
        Ok(Some(head.map_or(Form::Plain, |head| Form::Encrypted(head.cluster_id))))
    }

    /// Refuses an archive that does not fit this bucket's keys.
    pub(super) fn accept(&self, form: Form) -> Result<(), BucketError> {
        match (form, &self.keys) {
            (Form::Plain, Some(_)) => {
                let message = format!(
                    "the archive {} is not encrypted, and `archive_key_file` is set",
                    self.url
                );
                let hint = "remove the setting, or encrypt the archive with `scribe archive copy` (docs/archive.md)";
                Err(BucketError::new(message).with_hint(hint))
            }
            (Form::Encrypted(_), None) => Err(BucketError::missing_key(format!(
                "the archive {} is encrypted, and the setting `archive_key_file` is missing",
                self.url
            ))),
            _ => {
                self.known.form.lock().get_or_insert(form);
                Ok(())
            }
        }
    }

    /// From now on, new objects are this ledger's.
    pub(super) fn take_form_of(&self, owner: &super::Owner) {
        let form =
            if self.keys.is_some() { Form::Encrypted(owner.cluster_id) } else { Form::Plain };
        *self.known.form.lock() = Some(form);
    }

    /// The archive's form, which fits this bucket. Asks the store once. `None` while an encrypted archive is not begun.
    pub(super) async fn form(&self) -> Result<Option<Form>, BucketError> {
        if self.known.form.lock().is_none() {
            let found = self.find_form().await?.or(self.keys.is_none().then_some(Form::Plain));
            found.map(|form| self.accept(form)).transpose()?;
        }
        Ok(*self.known.form.lock())
    }

    /// The keys for an object, if it is an encrypted one.
    pub(super) async fn keys_for(&self, name: &str) -> Result<Option<&Keyring>, BucketError> {
        if Place::parse(name).is_none() && name != super::COPIED_NAME {
            return Ok(None);
        }
        self.form().await?;
        Ok(self.keys.as_ref())
    }

    /// The length before the cipher of a piece that the store lists with this one. A cut piece counts as shorter.
    pub(super) fn decrypted_length(&self, stored: u64) -> u64 {
        if self.keys.is_none() {
            return stored;
        }
        let chunks = stored.saturating_sub(HEAD_LENGTH as u64);
        let full = chunks / SEALED_CHUNK_LENGTH as u64 * CHUNK_LENGTH as u64;
        cipher::plain_length(chunks).unwrap_or(full)
    }

    /// The bytes to store for an object. `key_id` names the key, if not the one for new objects.
    pub(super) async fn encrypted(
        &self,
        name: &str,
        plain: Bytes,
        key_id: Option<KeyId>,
    ) -> Result<Bytes, BucketError> {
        let Some(keys) = self.keys_for(name).await?.cloned() else { return Ok(plain) };
        let Some(Form::Encrypted(cluster_id)) = self.form().await? else {
            return Err(BucketError::new(format!("{} holds no archive", self.url)));
        };
        let (name, known) = (name.to_owned(), Arc::clone(&self.known));
        compute(plain.len(), move || {
            // New pages take longer to get than to fill. The store has dropped the last object by now.
            let last = std::mem::take(&mut *known.last_sent.lock());
            let mut out = last.try_into_mut().map(Vec::from).unwrap_or_default();
            keys.encrypt(key_id, cluster_id, &name, &plain, &mut out);
            let out = Bytes::from(out);
            if plain.len() as u64 <= limits::ARCHIVE_PIECE_LENGTH {
                *known.last_sent.lock() = out.clone();
            }
            out
        })
        .await
    }

    /// The plain text of a whole stored object, and its key if it has one.
    pub(super) async fn decrypted(
        &self,
        name: &str,
        stored: Bytes,
    ) -> Result<(Bytes, Option<KeyId>), BucketError> {
        if self.keys_for(name).await?.is_none() {
            return Ok((stored, None));
        }
        let (key, key_id) = self.unlock(name, &stored)?;
        let plain = compute(stored.len(), move || {
            let mut bytes = BytesMut::from(stored);
            let length = key.decrypt_all(&mut bytes, HEAD_LENGTH).ok()?;
            Some(bytes.freeze().slice(..length))
        });
        Ok((plain.await?.ok_or_else(|| self.damaged(name))?, Some(key_id)))
    }

    /// The key of the object that begins with these bytes.
    pub(super) fn unlock(
        &self,
        name: &str,
        start: &[u8],
    ) -> Result<(MessageKey, KeyId), BucketError> {
        let form = *self.known.form.lock();
        let head = Head::parse(start).filter(|head| form == Some(Form::Encrypted(head.cluster_id)));
        let (head, keys) = head.zip(self.keys()).ok_or_else(|| self.damaged(name))?;
        match keys.unlock(name, &head) {
            Ok(key) => {
                self.known.keys_used.lock().insert(head.key_id);
                Ok((key, head.key_id))
            }
            Err(Locked::Damaged) => Err(self.damaged(name)),
            Err(Locked::NeedsKey(id)) => Err(BucketError::missing_key(format!(
                "`{name}` in {} needs the key {id}, `archive_key_file` has {}",
                self.url,
                show_ids(keys.ids())
            ))),
        }
    }

    pub(super) fn damaged(&self, name: &str) -> BucketError {
        let message = format!(
            "the archive is damaged: `{name}` in {} is changed, cut, or a copy of another object",
            self.url
        );
        BucketError::damaged(message)
    }
}

#[cfg(test)]
mod tests {
    use object_store::chunked::ChunkedStore;
    use object_store::memory::InMemory;
    use object_store::{ObjectStoreExt as _, path::Path};

    use super::*;
    use crate::archive::bucket::{OWNER_NAME, Owner};
    use crate::archive::keyring::ArchiveKey;
    use crate::ledger::level::FormatLevel;
    use crate::world::World;

    const NAME: &str = "log/0000000000/0000000000";

    fn keys(byte: u8) -> Option<Keyring> {
        Some(Keyring::parse(&ArchiveKey::new([byte; 32]).to_line(), &World::real()).unwrap())
    }

    fn owner(id: u8) -> Owner {
        Owner { origin: "example.com/one".to_owned(), cluster_id: [id; 16] }
    }

    fn text(length: usize) -> Bytes {
        (0..length).map(|at| (at % 251) as u8).collect()
    }

    async fn claimed(bucket: Bucket, id: u8) -> Bucket {
        let bucket = bucket.with_keys(keys(1));
        bucket.claim(&owner(id), FormatLevel::BASE).await.unwrap();
        bucket
    }

    fn in_memory() -> Bucket {
        Bucket::in_store(Arc::new(ChunkedStore::new(Arc::new(InMemory::new()), 1_000)))
    }

    #[tokio::test]
    async fn callers_see_plain_text_also_after_a_replacement() {
        let directory = tempfile::tempdir().unwrap();
        let url = format!("file://{}", directory.path().display());
        for place in [in_memory(), Bucket::open(&url, None, &World::real()).unwrap()] {
            let bucket = claimed(place, 1).await;
            for length in [9, CHUNK_LENGTH, 10 * CHUNK_LENGTH + 1] {
                let (plain, end) = (text(length), length as u64);
                // Another process replaces it, so the head that this one knows is old.
                bucket.with_keys(keys(1)).replace(NAME, plain.clone()).await.unwrap();
                assert_eq!(bucket.pieces("log").await.unwrap()[0].1, end);
                assert_eq!(bucket.read(NAME).await.unwrap().unwrap(), plain);
                for range in [0..1, 0..end, end / 2..end - 1, end - 2..end, end - 1..end + 20_000] {
                    let wanted = plain.slice(range.start as usize..length.min(range.end as usize));
                    assert_eq!(bucket.read_range(NAME, range).await.unwrap().unwrap(), wanted);
                }
                assert!(bucket.holds(NAME, plain.clone()).await.unwrap());
                assert!(!bucket.holds(NAME, plain.slice(1..)).await.unwrap());
                for at in [0, length - 1] {
                    let mut other = plain.to_vec();
                    other[at] ^= 1;
                    assert!(!bucket.holds(NAME, other.into()).await.unwrap());
                }
            }
        }
    }

    #[tokio::test]
    async fn each_changed_byte_and_each_moved_object_is_damage() {
        let (bucket, other) = (claimed(in_memory(), 1).await, claimed(in_memory(), 2).await);
        let good = bucket.encrypted(NAME, text(9), None).await.unwrap().to_vec();
        let mut wrong = vec![
            text(200).to_vec(),
            good[..HEAD_LENGTH].to_vec(),
            other.encrypted(NAME, text(9), None).await.unwrap().to_vec(),
            bucket.encrypted("log/0000000001/0000000000", text(9), None).await.unwrap().to_vec(),
        ];
        wrong.extend((0..good.len()).map(|at| {
            let mut flipped = good.clone();
            flipped[at] ^= 1;
            flipped
        }));
        for stored in wrong {
            bucket.store.put(&Path::from(NAME), stored.into()).await.unwrap();
            assert!(bucket.read(NAME).await.unwrap_err().is_damage());
            bucket.read_range(NAME, 0..4).await.unwrap_err();
            assert_eq!(bucket.holds(NAME, text(9)).await, Ok(false));
        }
    }

    #[tokio::test]
    async fn missing_or_wrong_key_is_no_damage_also_without_the_owner() {
        let bucket = claimed(in_memory(), 1).await;
        bucket.create(NAME, text(200)).await.unwrap();
        for _ in 0..2 {
            for other in [bucket.with_keys(None), bucket.with_keys(keys(2))] {
                let read = other.read(NAME).await.unwrap_err();
                assert!(read.lacks_key() && !read.is_damage(), "{read}");
                assert!(other.read_range(NAME, 0..4).await.unwrap_err().lacks_key());
                assert!(other.holds(NAME, text(200)).await.unwrap_err().lacks_key());
                assert_eq!(
                    other.keys_needed().await.unwrap(),
                    bucket.keys().unwrap().ids().into_iter().collect()
                );
            }
            assert!(
                bucket
                    .with_keys(None)
                    .claim(&owner(1), FormatLevel::BASE)
                    .await
                    .unwrap_err()
                    .lacks_key()
            );
            assert_eq!(bucket.with_keys(keys(1)).read(NAME).await, Ok(Some(text(200))));
            bucket.store.delete(&Path::from(OWNER_NAME)).await.unwrap();
        }
    }

    #[tokio::test]
    async fn plain_archive_gets_no_encrypted_object_and_a_store_cannot_ask_for_plain_text() {
        let plain = in_memory();
        plain.claim(&owner(1), FormatLevel::BASE).await.unwrap();
        let keyed = plain.with_keys(keys(1));
        assert!(
            keyed
                .claim(&owner(1), FormatLevel::BASE)
                .await
                .unwrap_err()
                .message
                .contains("is not encrypted")
        );
        keyed.create(NAME, text(9)).await.unwrap_err();
        assert!(!plain.has(NAME).await.unwrap());
        assert!(keyed.as_found().await.unwrap().keys().is_none());
    }
}
