//! The object `ledger`: whose archive a place holds, and at which format level.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::{Bucket, BucketError, Form, OWNER_NAME, Owner};
use crate::archive::cursor::Place;
use crate::archive::note_text::{ERASED_NAME, ErasedNote};
use crate::codec::{hex, parse_hex};
use crate::ledger::level::{Feature, FormatLevel, NEWER_HINT};
use crate::store::segment::format::SegmentHeader;

/// Name of the object with which an empty place is tried.
const PROBE_NAME: &str = "probe";
/// Begins the first line of `ledger`. The version follows.
const OWNER_FORMAT: &str = "scribe-archive/v";
/// Its fourth line, in an encrypted archive.
const ENCRYPTION: &str = "encryption cobblestone-256";

/// The ledger whose objects a location holds, as far as that is known without the archive's keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Occupant {
    /// `None` if the store has lost the object `ledger`.
    pub origin: Option<String>,
    /// `None` if it has also lost the beginning of the log.
    pub cluster_id: Option<[u8; 16]>,
    /// Whether the log is encrypted.
    pub is_encrypted: bool,
}

impl Owner {
    fn to_text(&self, level: FormatLevel, encrypted: bool) -> String {
        let (version, cluster) = (level.version(), hex(&self.cluster_id));
        let fourth = if encrypted { format!("{ENCRYPTION}\n") } else { String::new() };
        format!("{OWNER_FORMAT}{version}\norigin {}\ncluster {cluster}\n{fourth}", self.origin)
    }

    fn version(text: &[u8]) -> Option<u32> {
        let first = text.split(|byte| *byte == b'\n').next()?;
        std::str::from_utf8(first).ok()?.trim_end().strip_prefix(OWNER_FORMAT)?.parse().ok()
    }

    fn parse(text: &[u8]) -> Option<(Self, Form)> {
        Self::version(text)?;
        let mut lines = std::str::from_utf8(text).ok()?.lines().skip(1);
        let origin = lines.next()?.strip_prefix("origin ")?.to_owned();
        let cluster_id = parse_hex(lines.next()?.strip_prefix("cluster ")?)?;
        let encrypted = lines.next() == Some(ENCRYPTION);
        let form = if encrypted { Form::Encrypted(cluster_id) } else { Form::Plain };
        Some((Self { origin, cluster_id }, form))
    }
}

impl Bucket {
    /// The ledger that owns this archive; `None` if the place has no archive.
    ///
    /// # Errors
    /// The store does not answer, the place is used for something else, or the archive needs a newer version.
    pub async fn owner(&self) -> Result<Option<Owner>, BucketError> {
        Ok(self.owner_and_level().await?.map(|(owner, _)| owner))
    }

    /// As [`Bucket::owner`], but whatever keys this bucket has, and also if only the log is left. Writes nothing.
    ///
    /// # Errors
    /// As [`Bucket::owner`].
    pub async fn occupant(&self) -> Result<Option<Occupant>, BucketError> {
        if let Some((Owner { origin, cluster_id }, _, form)) = self.read_owner().await? {
            let is_encrypted = form != Form::Plain;
            return Ok(Some(Occupant {
                origin: Some(origin),
                cluster_id: Some(cluster_id),
                is_encrypted,
            }));
        }
        let Some(form) = self.form_of_pieces().await? else { return Ok(None) };
        let cluster_id = match form {
            Form::Encrypted(cluster_id) => Some(cluster_id),
            Form::Plain => {
                let first = Place { segment: 0, offset: 0 }.name();
                let piece = match self.with_keys(None).read(&first).await {
                    Err(error) if error.is_damage() => None,
                    read => read?,
                };
                piece.and_then(|piece| Some(SegmentHeader::parse(&piece).ok()?.cluster_id))
            }
        };
        Ok(Some(Occupant { origin: None, cluster_id, is_encrypted: form != Form::Plain }))
    }

    /// Makes older programs refuse the archive. Call it before frames of this level are sent.
    ///
    /// # Errors
    /// As [`Bucket::owner`], or the store refuses to replace an object.
    pub async fn raise(&self, level: FormatLevel) -> Result<(), BucketError> {
        match self.owner_and_level().await? {
            Some((owner, found)) if found < level => {
                if level >= FormatLevel::SWEEPS {
                    self.create_erased_note().await?;
                }
                self.replace(OWNER_NAME, owner.to_text(level, self.keys.is_some()).into()).await?;
                self.known.may_compress.fetch_or(level >= FormatLevel::COMPRESSION, Relaxed);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Each backup needs a note, which replaces a later one if the backup is copied over the archive.
    async fn create_erased_note(&self) -> Result<(), BucketError> {
        self.create(ERASED_NAME, ErasedNote::default().to_text().into()).await.map(drop)
    }

    pub(in crate::archive) async fn owner_and_level(
        &self,
    ) -> Result<Option<(Owner, FormatLevel)>, BucketError> {
        let Some((owner, level, form)) = self.read_owner().await? else { return Ok(None) };
        self.accept(form)?;
        self.known.may_compress.fetch_or(level >= FormatLevel::COMPRESSION, Relaxed);
        Ok(Some((owner, level)))
    }

    pub(super) async fn read_owner(
        &self,
    ) -> Result<Option<(Owner, FormatLevel, Form)>, BucketError> {
        let Some(text) = self.get_stored(OWNER_NAME, None).await? else {
            return Ok(None);
        };
        let level = FormatLevel::of_version(Owner::version(&text).unwrap_or(1));
        let level = level.map_err(|newer| {
            BucketError::new(format!("the archive {} {newer}", self.url)).with_hint(NEWER_HINT)
        })?;
        let (owner, form) = Owner::parse(&text).ok_or_else(|| {
            BucketError::new(format!(
                "`{OWNER_NAME}` in {} is not the archive of a ledger",
                self.url
            ))
            .with_hint("choose a folder of its own")
        })?;
        Ok(Some((owner, level, form)))
    }

    /// Claims the place for a ledger, and checks that the store can hold an archive: creating an object again must fail.
    /// A new archive begins at `level`, because a write-once store refuses [`Bucket::raise`]. In a directory, it also removes
    /// other users' permissions from `log/`.
    ///
    /// # Errors
    /// The place is another ledger's, the store ignores the condition, refuses, or does not answer.
    pub async fn claim(&self, owner: &Owner, level: FormatLevel) -> Result<(), BucketError> {
        let (encrypted, has_note) = (self.keys.is_some(), level >= FormatLevel::SWEEPS);
        let level = if encrypted { level.max(Feature::ARCHIVE_ENCRYPTION.level) } else { level };
        let text = Bytes::from(owner.to_text(level, encrypted));
        let found = self.owner_and_level().await?;
        let described = match &found {
            Some((found, _)) if found.cluster_id != owner.cluster_id => {
                return Err(BucketError::new(format!(
                    "{} is the archive of another ledger, `{}`",
                    self.url, found.origin
                ))
                .with_hint("each ledger has a folder of its own"));
            }
            // The same bytes again: they change nothing if the store ignores the condition.
            Some((found, level)) => found.to_text(*level, encrypted).into(),
            None => {
                self.form_of_pieces().await?.map(|form| self.accept(form)).transpose()?;
                if has_note {
                    self.create_erased_note().await?;
                }
                self.create(OWNER_NAME, text.clone()).await?;
                text
            }
        };
        self.make_log_private().await;
        // The place may have been another ledger's when this bucket first read it.
        self.take_form_of(owner);
        self.known
            .may_compress
            .store(found.is_some_and(|(_, level)| level >= FormatLevel::COMPRESSION), Relaxed);
        self.expect_not_replaced(OWNER_NAME, described).await
    }

    /// Checks that the store can hold an archive, at an empty place. Leaves one small object there.
    ///
    /// # Errors
    /// As [`Bucket::claim`].
    pub async fn probe(&self) -> Result<(), BucketError> {
        let text = Bytes::from_static(b"scribe archive check\n");
        self.create(PROBE_NAME, text.clone()).await?;
        self.expect_not_replaced(PROBE_NAME, text).await
    }

    /// Creates an object that already exists, which the store must reject.
    async fn expect_not_replaced(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        if !self.create(name, bytes).await? {
            return Ok(());
        }
        let message = format!(
            "{} cannot hold an archive: the store replaces an object when it is asked to create it (it ignores \
             If-None-Match), so two nodes could overwrite each other",
            self.url
        );
        let hint =
            "docs/archive.md lists stores that work; Ceph ignores it in buckets with versions";
        Err(BucketError::new(message).with_hint(hint))
    }

    /// The format level that the archive names.
    ///
    /// # Errors
    /// As [`Bucket::owner`].
    pub async fn archive_level(&self) -> Result<Option<FormatLevel>, BucketError> {
        Ok(self.owner_and_level().await?.map(|(_, level)| level))
    }
}
