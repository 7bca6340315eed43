//! Two small objects beside `log/`: how far erasures are carried out in this archive, and where it has moved.
//! `docs/format-erasure.md` has both. Programs that do not know them never read them.

use scribe_proof::erasure::InArchive;
use scribe_proof::index::TreeSize;

use super::bucket::{Bucket, BucketError};
use crate::store::pass::Pass;

const ERASED_NAME: &str = "erased";
const ERASED_FORMAT: &str = "scribe-erased/v1";
const MOVED_NAME: &str = "moved";
const MOVED_FORMAT: &str = "scribe-moved/v1";

/// How far erasures are carried out in an archive. The archive holds it, so an older copy of it says less.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ErasedNote {
    /// The pass.
    pub pass: Pass,
    /// Whether the store may keep older versions of what the newest pass has read.
    pub may_keep_versions: bool,
}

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

    /// Writes the note of an archive without erasures, unless there is one. A backup from before the first erasure then
    /// has a note, which replaces a later one when the backup is copied over the archive.
    pub(super) async fn begin(bucket: &Bucket) -> Result<(), BucketError> {
        bucket.create(ERASED_NAME, Self::default().to_text().into()).await.map(drop)
    }

    /// What a done entry says of the archive.
    pub fn outcome(&self) -> InArchive {
        if self.may_keep_versions { InArchive::MayKeepVersions } else { InArchive::Replaced }
    }

    fn to_text(self) -> String {
        let (Pass { from, below, next }, keeps) = (self.pass, u8::from(self.may_keep_versions));
        let lines = format!("{ERASED_FORMAT}\n{from} {below} {next} {keeps}\n");
        format!("{lines}{:08x}\n", crc32c::crc32c(lines.as_bytes()))
    }

    pub(super) fn parse(text: &[u8]) -> Option<ErasedNote> {
        let mut numbers = str::from_utf8(text).ok()?.lines().nth(1)?.split(' ');
        let mut number = || numbers.next()?.parse::<u64>().ok();
        let (from, below) = (TreeSize::new(number()?), TreeSize::new(number()?));
        let pass = Pass { from, below, next: number()?.try_into().ok()? };
        let note = ErasedNote { pass, may_keep_versions: number()? == 1 };
        (note.to_text().as_bytes() == text).then_some(note)
    }
}

/// Tells the read replicas of `old` that the ledger goes on at `url`, behind its first `size` entries.
///
/// # Errors
/// The store refuses, or does not answer.
pub async fn mark_moved(old: &Bucket, size: TreeSize, url: &str) -> Result<(), BucketError> {
    old.replace(MOVED_NAME, format!("{MOVED_FORMAT}\n{size}\n{url}\n").into()).await
}

/// Where the archive has moved, for a reader that has all its `size` entries. If it has grown since, the move was given up.
///
/// # Errors
/// The store refuses, or does not answer.
pub async fn moved_to(bucket: &Bucket, size: TreeSize) -> Result<Option<String>, BucketError> {
    let found = bucket.read(MOVED_NAME).await?.and_then(|text| parse_moved(&text));
    Ok(found.filter(|(end, _)| size <= *end).map(|(_, url)| url))
}

pub(super) fn parse_moved(text: &[u8]) -> Option<(TreeSize, String)> {
    let mut lines =
        str::from_utf8(text).ok()?.strip_prefix(MOVED_FORMAT)?.strip_prefix('\n')?.lines();
    Some((TreeSize::new(lines.next()?.parse().ok()?), scribe_proof::readable::line(lines.next()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn note_has_one_spelling_and_notices_each_flipped_bit() {
        let pass = Pass { from: TreeSize::new(70), below: TreeSize::new(4712), next: 3 };
        let note = ErasedNote { pass, may_keep_versions: true };
        let text = note.to_text().into_bytes();
        assert!(text.starts_with(b"scribe-erased/v1\n70 4712 3 1\n"));
        assert_eq!(ErasedNote::parse(&text), Some(note));
        for bit in 0..8 * text.len() {
            let mut flipped = text.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(ErasedNote::parse(&flipped), None);
            assert_eq!(ErasedNote::parse(&text[..bit / 8]), None);
        }
    }
}
