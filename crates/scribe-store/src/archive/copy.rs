//! Changes an archive without a node: copies it to another place, or carries its erasures out.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use scribe_proof::erasure::InArchive;
use scribe_proof::tile::TilePath;

use super::bucket::{Bucket, BucketError, CHECKPOINT, COPIED_NAME, Owner, PublicFile};
use super::check::{CheckedArchive, expect_same, read_on, survey};
use super::copy_note::{CopyNote, settings_of};
use super::cursor::{Cursor, Place};
use super::erase::{Eraser, erase_segment};
use super::fetch::{FetchError, Pieces};
use super::note_text::ErasedNote;
use super::walk::{Orders, Seen, Walk, stopped};
use crate::ledger::level::{Feature, FormatLevel};
use crate::limits;
use crate::store::pass::Pass;
use crate::world::blocking;

/// Small objects that are copied at once.
const AT_ONCE_MAX: u64 = 16;

/// A part of the work. Each counts bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    /// The archive is read and checked.
    Check,
    /// The log is copied.
    Log,
    /// Tiles are copied.
    Tiles,
    /// Pieces are filtered.
    Erase,
}

/// Why an archive is not copied.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CopyError {
    /// A store fails, or the archive is damaged.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// The new place has an object that no earlier run has put there.
    #[error("{url} is no unfinished copy of this archive: it has another `{name}`")]
    InUse {
        /// The new place.
        url: String,
        /// The object.
        name: String,
    },
}

impl From<BucketError> for CopyError {
    fn from(error: BucketError) -> Self {
        Self::Fetch(error.into())
    }
}

/// What a copy has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Copied {
    /// What the new archive holds.
    pub archive: CheckedArchive,
    /// Objects of the log that this run has written.
    pub written: u64,
    /// Those that an earlier run has left.
    pub kept: u64,
    /// Those of `kept` that were not read again: an earlier run has checked them, and both stores list them unchanged.
    pub unread: u64,
}

/// Copies an archive: checks each piece, removes what its erasures cover, and writes it under the keys of `to`. Tiles and
/// checkpoint follow as the setting `tiles` says. A repetition writes only what is missing, has an erased value, or is
/// not compressed as asked. Unless an erasure came since, it reads only what follows the sealed segments of the last run.
/// `progress` gets the bytes done and the bytes in all.
///
/// # Errors
/// See [`CopyError`]. `from` is only read.
pub async fn copy(
    from: &Bucket,
    owner: &Owner,
    to: &Bucket,
    tiles: Option<bool>,
    mut progress: impl FnMut(Stage, u64, u64),
) -> Result<Copied, CopyError> {
    let public = tiles != Some(false);
    // Before the pieces: a running ledger adds them first.
    let checkpoint = from.read(CHECKPOINT).await?.filter(|_| public);
    let level = from.owner_and_level().await?.map_or(FormatLevel::BASE, |(_, level)| level);
    let settings = settings_of(from, owner, level, to);
    let note = CopyNote::read(settings, [from, to]).await;
    // Before the long part, and before `to` is changed.
    let there = to.pieces_from(0).await?;
    to.owner().await?;
    let pieces = Pieces::list(from).await?;
    expect_part_of(&pieces, &there, to)?;
    to.claim(owner, level).await?;
    let rest = match &note {
        Some(note) => {
            Some(copy_rest(from, owner, to, note, (&pieces, &checkpoint), &mut progress).await)
        }
        None => None,
    };
    // After any failure, the whole copy finds and names the cause.
    let rest = rest.transpose().unwrap_or_else(|error| {
        tracing::warn!(
            "the copy reads every object again, because it cannot rely on its earlier run: {error}"
        );
        None
    });
    let (copied, seen) = match rest {
        Some(done) => done,
        None => copy_whole(from, owner, to, &mut progress).await?,
    };
    // The copy is whole without its note, and a write-once store refuses a second one.
    if to.runs().await.is_ok()
        && let Some(note) = CopyNote::after(settings, &seen, [from, to])
    {
        let _ = to.replace(COPIED_NAME, note.encode().into()).await;
    }
    if public {
        copy_tiles(from, to, to.hides_names(tiles), &mut progress).await?;
    }
    if let Some(checkpoint) = checkpoint {
        to.publish(CHECKPOINT, checkpoint, PublicFile::Checkpoint).await?;
    }
    Ok(copied)
}

async fn copy_whole(
    from: &Bucket,
    owner: &Owner,
    to: &Bucket,
    progress: &mut impl FnMut(Stage, u64, u64),
) -> Result<(Copied, Box<Seen>), CopyError> {
    let start = |known_orders| Seen::new(owner.cluster_id, known_orders);
    let checked =
        survey(from, start(None), Vec::new(), |done, total| progress(Stage::Check, done, total));
    let (mut pieces, mut first) = checked.await?;
    loop {
        if let Some((_, level)) = from.owner_and_level().await? {
            to.raise(level).await?;
        }
        if first.orders.sealed.is_some() {
            to.raise(Feature::ERASURE.level).await?;
        }
        match copy_log(from, to, &pieces, &first, start, progress).await {
            Err(CopyError::Fetch(error)) => (pieces, first) = read_on(from, first, error).await?,
            copied => return Ok((copied?, first)),
        }
    }
}

/// Copies what follows the segments of the note. An erasure covers only earlier entries, so theirs cannot concern the
/// rest. Fails if the rest has an erasure itself.
async fn copy_rest(
    from: &Bucket,
    owner: &Owner,
    to: &Bucket,
    note: &CopyNote,
    (listed, checkpoint): (&Pieces, &Option<Bytes>),
    progress: &mut impl FnMut(Stage, u64, u64),
) -> Result<(Copied, Box<Seen>), CopyError> {
    if !note.is_current([from, to]) {
        return Err(stopped(&"objects have changed since the last copy").into());
    }
    // This run cannot check a checkpoint that ends within the noted segments, so an earlier run must have copied it.
    if checkpoint.is_some()
        && from
            .checkpoint()
            .await?
            .and_then(Result::ok)
            .is_none_or(|shown| shown.checkpoint().size < note.tree.size())
        && to.read(CHECKPOINT).await? != *checkpoint
    {
        return Err(stopped(&"its checkpoint has not been checked yet").into());
    }
    let next = note.last.number + 1;
    let bytes = listed.bytes_from(0) - listed.bytes_from(next);
    let start = |known_orders| {
        Seen::new(owner.cluster_id, known_orders).after(&note.last, &note.tree, bytes)
    };
    let checked =
        survey(from, start(None), Vec::new(), |done, total| progress(Stage::Check, done, total));
    let (pieces, first) = checked.await?;
    // The next note takes its table from these later lists.
    if first.has_marks || !note.is_current([from, to]) {
        return Err(stopped(&"an erasure has changed it").into());
    }
    if let Some((_, level)) = from.owner_and_level().await? {
        to.raise(level).await?;
    }
    let copied = copy_log(from, to, &pieces, &first, start, progress).await?;
    to.add_keys_used(&note.key_ids);
    let unread = listed.places().take_while(|place| place.segment < next).count() as u64;
    Ok((Copied { kept: copied.kept + unread, unread, ..copied }, first))
}

/// Refuses a place to which nodes have written: their pieces end elsewhere, and copied ones would overlap them.
fn expect_part_of(pieces: &Pieces, there: &[(Place, u64)], to: &Bucket) -> Result<(), CopyError> {
    match there.iter().find(|(place, length)| pieces.length_at(*place) != Some(*length)) {
        Some((place, _)) => Err(CopyError::InUse { url: to.url().to_owned(), name: place.name() }),
        None => Ok(()),
    }
}

/// The second walk. `start` makes its beginning, as it made that of the first.
async fn copy_log(
    from: &Bucket,
    to: &Bucket,
    pieces: &Pieces,
    first: &Seen,
    start: impl FnOnce(Option<Arc<Orders>>) -> Box<Seen>,
    progress: &mut impl FnMut(Stage, u64, u64),
) -> Result<Copied, CopyError> {
    let there = to.pieces_from(0).await?;
    expect_part_of(pieces, &there, to)?;
    let orders = Arc::new(first.orders.clone());
    let average = first.bytes / (pieces.places().count() as u64).max(1);
    let at_once = (limits::ARCHIVE_READ_AHEAD_BYTES / average.max(1) / 2).clamp(2, AT_ONCE_MAX);
    let mut walk = Walk::new(from, pieces, start(Some(Arc::clone(&orders))));
    let mut copied = Copied { archive: CheckedArchive::of(first), written: 0, kept: 0, unread: 0 };
    // Crash here: some pieces are there, maybe with gaps. The next run fills them.
    let mut running = tokio::task::JoinSet::new();
    loop {
        let piece;
        (walk, piece) = walk.step().await?;
        let is_end = piece.is_none();
        if let Some((cursor, bytes)) = piece {
            let exists = there.binary_search_by_key(&cursor.place, |(place, _)| *place).is_ok();
            running.spawn(copy_piece(to.clone(), Arc::clone(&orders), cursor, bytes, exists));
        }
        while (is_end || running.len() as u64 >= at_once)
            && let Some(done) = running.join_next().await
        {
            match done.map_err(|error| stopped(&error))?? {
                true => copied.written += 1,
                false => copied.kept += 1,
            }
        }
        progress(Stage::Log, walk.seen.bytes, first.bytes);
        if is_end {
            expect_same(first, &walk.seen)?;
            return Ok(copied);
        }
    }
}

/// Returns whether it has written the piece.
async fn copy_piece(
    to: Bucket,
    orders: Arc<Orders>,
    cursor: Cursor,
    bytes: Bytes,
    exists: bool,
) -> Result<bool, CopyError> {
    let name = cursor.place.name();
    let in_use = || CopyError::InUse { url: to.url().to_owned(), name: name.clone() };
    let filtered = |piece: Bytes| {
        let orders = Arc::clone(&orders);
        blocking::io(move || Ok(orders.filter(&cursor, &piece)?.unwrap_or(piece)))
    };
    let wanted = filtered(bytes).await.map_err(|error| stopped(&error))?;
    if exists || !to.create(&name, wanted.clone()).await? {
        let found = to.read_to_rewrite(&name).await?.ok_or_else(in_use)?;
        if found.bytes == wanted && !to.would_recompress(&name, &found).await? {
            return Ok(false);
        }
        // An earlier run has copied it before an erasure, or with other compression.
        if filtered(found.bytes.clone()).await.ok().as_ref() != Some(&wanted) {
            return Err(in_use());
        }
        to.rewrite(&name, &found, wanted.clone()).await?;
    }
    if to.holds(&name, wanted).await? {
        return Ok(true);
    }
    let message = format!("{} gives other bytes back for `{name}`", to.url());
    Err(BucketError::new(message).into())
}

async fn copy_tiles(
    from: &Bucket,
    to: &Bucket,
    hides_names: bool,
    progress: &mut impl FnMut(Stage, u64, u64),
) -> Result<(), BucketError> {
    let tile = |name: String, length, _: Option<&str>| {
        TilePath::parse(&name).is_ok().then_some((name, length))
    };
    let there: BTreeMap<_, _> = to.objects("tile", None, tile).await?.into_iter().collect();
    let mut tiles = from.objects("tile", None, tile).await?;
    tiles.retain(|(name, _)| {
        !(there.contains_key(name) || hides_names && name.starts_with("tile/entries/"))
    });
    let (mut done, total) = (0, tiles.iter().map(|(_, length)| length).sum());
    let copies = stream::iter(tiles).map(|(name, length)| async move {
        if let Some(bytes) = from.read(&name).await? {
            to.publish(&name, bytes, PublicFile::Tile).await?;
        }
        Ok::<_, BucketError>(length)
    });
    let mut copies = copies.buffer_unordered(AT_ONCE_MAX as usize);
    while let Some(length) = copies.try_next().await? {
        done += length;
        progress(Stage::Tiles, done, total);
    }
    Ok(())
}

/// What [`erase`] has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Erased {
    /// Erase entries that are carried out in the archive.
    pub erasures: usize,
    /// Those whose segment the archive does not hold whole yet. They must wait.
    pub waiting: usize,
    /// Objects that were replaced.
    pub replaced: u64,
    /// Whether the store may keep older versions of the objects.
    pub may_keep_versions: bool,
}

#[derive(Clone)]
struct Offline {
    orders: Arc<Orders>,
    replaced: Arc<AtomicU64>,
}

impl Eraser for Offline {
    fn filter(&self, from: &Cursor, piece: &Bytes) -> io::Result<Option<Bytes>> {
        self.orders.filter(from, piece)
    }

    async fn may_replace(&self) -> Result<(), String> {
        Ok(())
    }

    async fn passed(&self, _: u64, replaced: bool) {
        self.replaced.fetch_add(replaced.into(), Relaxed);
    }
}

/// Carries out the erasures that an archive itself has, as a leader does. Checks the leaves first, because they decide
/// what is destroyed.
///
/// # Errors
/// The archive is damaged, or the store refuses. A repetition does no harm.
pub async fn erase(
    bucket: &Bucket,
    owner: &Owner,
    mut progress: impl FnMut(Stage, u64, u64),
) -> Result<Erased, FetchError> {
    let start = Seen::new(owner.cluster_id, None);
    let checked =
        survey(bucket, start, Vec::new(), |done, total| progress(Stage::Check, done, total));
    let Seen { orders, footers, cursor, .. } = *checked.await?.1;
    let (segments, size) =
        orders.sealed.map_or_else(Default::default, |(newest, size)| (newest as usize + 1, size));
    let erasures = orders.erasures.erases_between(Default::default(), size).len();
    let waiting = orders.erasures.erases_between(size, cursor.tree_size).len();
    let (eraser, footers) =
        (Offline { orders: Arc::new(orders), replaced: Arc::default() }, &footers[..segments]);
    if segments > 0 {
        // Nodes that may not overwrite could not write it.
        bucket.raise(Feature::ERASURE.level).await?;
    }
    let (mut done, total) = (0, footers.iter().map(|footer| footer.file_length).sum());
    let mut may_keep_versions = false;
    for footer in footers {
        let outcome =
            erase_segment(bucket, footer.before(footers), owner.cluster_id, &eraser).await?;
        may_keep_versions |= outcome == InArchive::MayKeepVersions;
        done += footer.file_length;
        progress(Stage::Erase, done, total);
    }
    if segments > 0 {
        // A leader that may not overwrite the note would check all segments again.
        ErasedNote { pass: Pass::behind(size), may_keep_versions }.write(bucket).await?;
    }
    Ok(Erased { erasures, waiting, replaced: eraser.replaced.load(Relaxed), may_keep_versions })
}
