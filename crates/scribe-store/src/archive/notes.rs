//! Reads and writes the notes of an archive.

use scribe_proof::index::TreeSize;

use super::bucket::{Bucket, BucketError};
use super::note_text::{ERASED_NAME, ErasedNote, MOVED_FORMAT, MOVED_NAME, parse_moved};

impl ErasedNote {
    /// Reads it. Without a good one, all segments must be checked.
    ///
    /// # Errors
    /// The store refuses, or does not answer.
    pub async fn read(bucket: &Bucket) -> Result<ErasedNote, BucketError> {
        Ok(bucket.read(ERASED_NAME).await?.and_then(|text| Self::parse(&text)).unwrap_or_default())
    }

    /// Writes it.
    ///
    /// # Errors
    /// The store refuses, or does not answer.
    pub async fn write(&self, bucket: &Bucket) -> Result<(), BucketError> {
        bucket.replace(ERASED_NAME, self.to_text().into()).await
    }
}

impl Bucket {
    /// Tells the read replicas of `old` that the ledger goes on at `url`, behind its first `size` entries.
    ///
    /// # Errors
    /// The store refuses, or does not answer.
    pub async fn mark_moved(&self, size: TreeSize, url: &str) -> Result<(), BucketError> {
        self.replace(MOVED_NAME, format!("{MOVED_FORMAT}\n{size}\n{url}\n").into()).await
    }

    /// Where the archive has moved, for a reader that has all its `size` entries. If it has grown since, the move was given up.
    ///
    /// # Errors
    /// The store refuses, or does not answer.
    pub async fn moved_to(&self, size: TreeSize) -> Result<Option<String>, BucketError> {
        let found = self.read(MOVED_NAME).await?.and_then(|text| parse_moved(&text));
        Ok(found.filter(|(end, _)| size <= *end).map(|(_, url)| url))
    }
}
