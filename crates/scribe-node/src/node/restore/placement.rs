//! Keeps a restore within its disk: it evicts to the archive in which the ledger goes on.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use scribe_proof::hash::sha256;

use super::erasures::Marks;
use super::error::RestoreError;
use crate::archive::Bucket;
use crate::archive::ahead::{ReadAhead, SegmentPieces};
use crate::archive::bucket::Owner;
use crate::archive::cursor::{Cursor, Place, Unit};
use crate::archive::fetch::FetchError;
use crate::ledger::level::FormatLevel;
use crate::limits;
use crate::node::archiving::evicted_to;
use crate::node::options::{NodeOptions, StartError};
use crate::store::Store;
use crate::store::segment::erased::{check_records, is_filtered};
use crate::store::segment::format::SealedSegment;
use crate::world::blocking;

/// Where the older segments of a restore stay. The default keeps all on the disk.
#[derive(Debug, Clone, Default)]
pub(super) struct SegmentPlacement {
    /// `archive_keep`, and the URL of the archive that has the rest.
    keep: Option<(u64, String)>,
    /// An archive that gets a copy of each sealed segment.
    new_archive: Option<(Bucket, Owner)>,
}

impl SegmentPlacement {
    /// For a ledger that goes on in the archive that is read.
    pub(super) fn in_archive(options: &NodeOptions, bucket: &Bucket) -> Self {
        let keep_bytes = options.archive_at(bucket).and_then(|own| own.keep_bytes);
        Self { keep: keep_bytes.map(|bytes| (bytes, bucket.url().to_owned())), new_archive: None }
    }

    /// For a ledger that goes on in an archive that is not known yet.
    pub(super) fn on_disk(store: &Store) -> Result<Self, RestoreError> {
        let (path, count) = (store.directory().display(), store.log().evicted_segments());
        if count == 0 {
            return Ok(Self::default());
        }
        let rule = format!(
            "{count} segments of `{path}` are evicted, and --at needs another archive for them"
        );
        let hint = "repeat this command with --new-archive URL, an empty place".to_owned();
        Err(StartError::Identity { rule, hint }.into())
    }

    /// For a ledger that goes on in another place, which must hold no more than this restore has copied there. Copies the
    /// segments that an earlier run has fetched.
    pub(super) async fn in_new_archive(
        options: &NodeOptions,
        store: &Store,
        old: &Bucket,
        new: &Bucket,
        owner: &Owner,
    ) -> Result<Self, RestoreError> {
        let (sealed, mut copied) = (store.log().sealed_records(), BTreeMap::<u32, u64>::new());
        for (place, length) in new.pieces_from(0).await? {
            *copied.entry(place.segment).or_default() += length;
        }
        // An interrupted restore may have copied one segment more.
        if copied.keys().any(|number| *number as usize > sealed.len()) {
            return Err(not_empty(new));
        }
        if new.owner().await?.is_some() {
            new.claim(owner, FormatLevel::BASE).await?;
        }
        let placement = Self {
            new_archive: Some((new.clone(), owner.clone())),
            ..Self::in_archive(options, new)
        };
        for segment in sealed.iter() {
            if copied.get(&segment.number) != Some(&segment.file_length) {
                placement.copy(segment, &read_again(old, store, segment, &sealed).await?).await?;
            }
        }
        Ok(placement)
    }

    pub(super) fn evicts(&self) -> bool {
        self.keep.is_some()
    }

    /// Refuses to go on if the disk has no space for `bytes` more.
    pub(super) fn expect_free(&self, store: &Store, bytes: u64) -> Result<(), RestoreError> {
        let free = store.log().free_bytes();
        if free >= bytes {
            return Ok(());
        }
        let hint = match self.evicts() {
            true => "free some space or lower `archive_keep`, then repeat this command",
            false => {
                "with the settings `archive` and `archive_keep`, older segments stay in the archive; --at also needs \
                 --new-archive then. Repeat this command: it goes on where it stopped"
            }
        };
        let path = store.directory().display();
        let rule = format!("the restore needs {bytes} more bytes in `{path}`, {free} are free");
        Err(StartError::Identity { rule, hint: hint.to_owned() }.into())
    }

    /// Creates the pieces of a sealed segment in the new archive, if there is one, and reads them back.
    pub(super) async fn copy(
        &self,
        segment: &SealedSegment,
        pieces: &[(Place, Bytes)],
    ) -> Result<(), RestoreError> {
        let Some((new, owner)) = &self.new_archive else { return Ok(()) };
        // A write-once store keeps the level at which it is claimed, and only a segment's footer has that.
        if segment.number == 0 {
            new.claim(owner, segment.footer.level).await?;
        }
        // Not by the old archive's level: the restore may end before the frame that raised it.
        if segment.footer.level >= FormatLevel::COMPRESSION {
            new.raise(segment.footer.level).await?;
        }
        let bucket = new.clone();
        let creations = Vec::from(pieces).into_iter().map(move |(place, bytes)| {
            let new = bucket.clone();
            (bytes.len() as u64, async move {
                new.create(&place.name(), bytes.clone()).await?;
                new.holds(&place.name(), bytes).await
            })
        });
        // Crash here: the segment has gaps in the new archive, so the next run copies it again.
        let mut creations = ReadAhead::new(limits::ARCHIVE_PIECE_LENGTH, creations);
        while let Some(is_there) = creations.next().await? {
            if !is_there? {
                return Err(not_empty(new));
            }
        }
        Ok(())
    }

    /// Evicts the oldest segments. They were read from the archive and checked. Blocks.
    pub(super) fn evict(&self, store: &Store) -> io::Result<()> {
        let Some((keep_bytes, url)) = &self.keep else { return Ok(()) };
        let log = store.log();
        if let Some(due) = log.purge_due() {
            log.purge(due)?;
        }
        let mut bytes = log.sealed_bytes_here();
        for segment in log.evictable() {
            if bytes <= *keep_bytes {
                break;
            }
            bytes = bytes.saturating_sub(log.stored_length(&segment));
            evicted_to::evict(store, url, segment.number)?;
        }
        Ok(())
    }
}

fn not_empty(new: &Bucket) -> RestoreError {
    let rule = format!("{} holds other objects than this restore has put there", new.url());
    StartError::Identity { rule, hint: "--new-archive names an empty place".to_owned() }.into()
}

/// The pieces of a segment that the directory has already, compared with its record.
async fn read_again(
    bucket: &Bucket,
    store: &Store,
    segment: &SealedSegment,
    sealed: &[SealedSegment],
) -> Result<Vec<(Place, Bytes)>, FetchError> {
    let (name, mut pieces, mut file) = (Place::directory(segment.number), Vec::new(), Vec::new());
    let mut listed = SegmentPieces::list(bucket, segment.number).await?;
    while let Some(place) = listed.next_place() {
        let bytes = listed.read(place).await?.ok_or_else(|| FetchError::missing(place))?.bytes;
        // An earlier object may overlap this one.
        let offset = place.offset.max(file.len() as u64);
        let bytes = bytes.slice(bytes.len().min((offset - place.offset) as usize)..);
        file.extend_from_slice(&bytes);
        pieces.extend((!bytes.is_empty()).then_some((Place { offset, ..place }, bytes)));
    }
    let (file, segment) = (Bytes::from(file), segment.clone());
    let start = Cursor::behind(segment.before(sealed), segment.cluster_id);
    let store = store.clone();
    let is_same =
        blocking::run(move || match file.split_at_checked(segment.body_length as usize) {
            Some((body, footer))
                if footer == store.log().with_sparse_table(&segment).encode_footer() =>
            {
                sha256(body) == segment.body_sha256 || has_content(&store, start, &file)
            }
            _ => false,
        });
    match is_same.await {
        Ok(true) => Ok(pieces),
        _ => Err(FetchError::Incomplete {
            name,
            reason: "has changed since it was restored".to_owned(),
        }),
    }
}

/// The content check, for a segment file after an erasure. Blocks.
fn has_content(store: &Store, mut cursor: Cursor, file: &Bytes) -> bool {
    let (mut marks, mut was_filtered) = (Marks::default(), false);
    let read = cursor.advance(file, false, |before, _, unit| {
        let Unit::Frame(found) = unit else { return Ok(()) };
        was_filtered |= is_filtered(&found.frame);
        marks.note(&found.frame, before.tree_size);
        check_records(&found.frame, before.tree_size, |_, _| Ok(()))
    });
    // These objects take the place of evicted segments, and may have more marks than those had.
    read.is_ok() && was_filtered && marks.store(store.directory()).is_ok()
}
