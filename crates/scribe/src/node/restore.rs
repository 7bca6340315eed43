//! Makes a ledger from its archive, in an empty data directory.
//!
//! Sealed segments are fetched, checked and installed as those of another node are, and the frames behind them are
//! appended. Behind the last frame goes a membership with one new node, in a higher term. The archive is only read: the
//! first start appends that frame to it, see `take_over_archive`. If another node has written there since, the start is
//! refused. So a forgotten node of the old cluster and the restored one cannot both go on.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use scribe_proof::leaf::Leaf;

use super::options::{NodeOptions, StartError};
use super::store_options;
use crate::archive::bucket::{Bucket, Owner};
use crate::archive::cursor::{Cursor, Place, Unit, find_footer};
use crate::archive::fetch::{FetchError, Pieces};
use crate::archive::upload::{UploadError, Uploader};
use crate::consensus::{self, ConsensusError, NodeId, PeerAddress};
use crate::keys::{KeyDir, put_private};
use crate::ledger::batch::Batch;
use crate::sequencer::current_rules::CurrentRules;
use crate::store::Store;
use crate::store::error::StoreError;
use crate::store::log::files::vote::{give_to, read_identity};
use crate::store::log::options::LogIdentity;
use crate::store::log::{Flushed, Log};
use crate::store::segment::format::SealedSegment;
use crate::store::segment::frame::{Frame, LogId, LogIndex, Vote};
use crate::store::view::index::IndexKind;
use crate::world::blocking;
use crate::world::disk::real::RealDisk;

/// File in a data directory that was made from an archive, until the first start has appended to the archive.
pub const RESTORED_FILE: &str = "RESTORED";
/// Its text while the restore is not finished.
const UNFINISHED: &str = "unfinished\n";
/// Its text in the directory of a node that follows an archive.
const FOLLOWS: &str = "follows\n";
/// Begins its text when the restore is finished. The log index of the new node's membership follows.
const BEGINS: &str = "begins ";
/// The same, if the ledger was restored to a point: the archive goes on behind it.
const CUT: &str = "cut, begins ";
/// Id of a node that is no member. No member has it.
const FOLLOWER: NodeId = 0;
/// Frames appended at once.
const APPEND_BYTES: usize = 4 * crate::limits::MIB;

/// How far a ledger is restored. It ends between two frames: entries that were written together are never parted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Until {
    /// Most entries.
    pub size: TreeSize,
    /// Time of the newest entry at most, milliseconds since 1970.
    pub time_ms: u64,
}

impl Until {
    /// All of the archive.
    pub const END: Self = Self { size: TreeSize::new(u64::MAX), time_ms: u64::MAX };

    /// Whether a frame at this tree size is still to be restored.
    fn allows(self, frame: &Frame, size: TreeSize) -> Result<bool, String> {
        if self == Self::END || frame.count == 0 || !frame.takes_leaves(size) {
            return Ok(true);
        }
        let (count, public, private) = (frame.count, frame.public.clone(), frame.private.clone());
        let batch =
            Batch::parse(count as usize, public, private).map_err(|error| error.to_string())?;
        let last = batch.leaf_bytes(batch.count() - 1).unwrap_or_default();
        let last = Leaf::parse(last).map_err(|error| error.to_string())?;
        Ok(size.grown_by(u64::from(count)) <= self.size && last.timestamp_ms <= self.time_ms)
    }
}

/// What was restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// Name of the ledger when its archive was begun.
    pub origin: String,
    /// Number of entries.
    pub size: TreeSize,
    /// Root hash over them.
    pub root: Hash,
    /// Time of the newest entry, milliseconds since 1970.
    pub newest_ms: u64,
    /// Id of the new node.
    pub node_id: NodeId,
    /// Names of those who have rights by the last access entry.
    pub principals: Vec<String>,
}

/// Why a ledger cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The archive cannot be read, or is damaged.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// There is no archive at this place.
    #[error("{url} holds no archive")]
    NoArchive {
        /// The place.
        url: String,
    },
    /// The data directory is in use.
    #[error("`{path}` is not empty")]
    NotEmpty {
        /// The directory.
        path: String,
    },
    /// The directory cannot be written.
    #[error(transparent)]
    Start(#[from] StartError),
}

impl From<StoreError> for RestoreError {
    fn from(error: StoreError) -> Self {
        Self::Start(error.into())
    }
}

impl From<io::Error> for RestoreError {
    fn from(error: io::Error) -> Self {
        Self::Start(ConsensusError::Stopped(error.to_string()).into())
    }
}

impl From<crate::archive::BucketError> for RestoreError {
    fn from(error: crate::archive::BucketError) -> Self {
        Self::Fetch(error.into())
    }
}

/// Restores a ledger into the data directory of `options`. An interrupted restore goes on where it stopped. `progress` gets
/// the bytes done and the bytes in all.
///
/// # Errors
/// See [`RestoreError`]. The archive is never changed.
pub async fn restore(
    options: &NodeOptions,
    bucket: &Bucket,
    until: Until,
    mut progress: impl FnMut(u64, u64),
) -> Result<Restored, RestoreError> {
    let data_dir = &options.data_dir;
    let (owner, store, fetched) =
        open_and_fetch(options, bucket, until, UNFINISHED, &mut progress).await?;
    let finished = match fetched {
        Ok(_) => {
            let (store, address) = (
                store.clone(),
                PeerAddress {
                    raft_addr: options.raft_addr.clone(),
                    http_addr: options.http_addr.clone(),
                },
            );
            blocking::io(move || finish(&store, address)).await.map_err(RestoreError::from)
        }
        Err(error) => Err(error),
    };
    let rules = match finished {
        Ok(_) => CurrentRules::new(store.clone()).get().await.map(Some),
        Err(_) => Ok(None),
    };
    blocking::run(move || store.shutdown()).await.map_err(io::Error::other)?;
    let End { size, root, newest_ms, node_id, term } = finished?;
    // Crash here: the directory is of no node. The next restore fetches the end again.
    give_to(&RealDisk, data_dir, node_id, Vote { term, node_id, committed: true })?;
    let begins = if until == Until::END { BEGINS } else { CUT };
    mark(data_dir, &format!("{begins}{node_id}\n"))?;
    let principals = rules?.map(|rules| rules.to_wire().principals).unwrap_or_default();
    let principals = principals.into_iter().map(|known| known.principal.name).collect();
    Ok(Restored { origin: owner.origin, size, root, newest_ms, node_id, principals })
}

/// Fills the data directory of a node that follows an archive. Returns the place behind what it has.
///
/// # Errors
/// See [`RestoreError`].
pub async fn follow(
    options: &NodeOptions,
    bucket: &Bucket,
    mut progress: impl FnMut(u64, u64),
) -> Result<Cursor, RestoreError> {
    let (owner, store, fetched) =
        open_and_fetch(options, bucket, Until::END, FOLLOWS, &mut progress).await?;
    blocking::run(move || store.shutdown()).await.map_err(io::Error::other)?;
    // Keys of its own: it shows what the ledger's keys signed, and signs nothing that leaves it.
    KeyDir::open_or_create(&options.key_dir, Some(&owner.origin), FOLLOWER)
        .map_err(StartError::from)?;
    fetched
}

/// Opens the store of an archive's copy, and fetches what it lacks.
async fn open_and_fetch(
    options: &NodeOptions,
    bucket: &Bucket,
    until: Until,
    state: &str,
    progress: &mut impl FnMut(u64, u64),
) -> Result<(Owner, Store, Result<Cursor, RestoreError>), RestoreError> {
    let owner = bucket.owner().await?;
    let owner = owner.ok_or_else(|| RestoreError::NoArchive { url: bucket.url().to_owned() })?;
    let pieces = Pieces::list(bucket).await?;
    let identity = begin(&options.data_dir, &owner, state)?;
    let settings = store_options(options, IndexKind::Fjall);
    let directory = options.data_dir.clone();
    let opened =
        blocking::run(move || Store::open(Arc::new(RealDisk), &directory, identity, settings));
    let (store, _) = opened.await.map_err(io::Error::other)??;
    let fetched = fetch(&store, bucket, &pieces, until, progress).await;
    Ok((owner, store, fetched))
}

fn mark(data_dir: &Path, text: &str) -> Result<(), StartError> {
    Ok(put_private(&data_dir.join(RESTORED_FILE), text.as_bytes())?)
}

/// Prepares an empty directory, or one whose restore is to go on.
fn begin(data_dir: &Path, owner: &Owner, state: &str) -> Result<LogIdentity, RestoreError> {
    let new = LogIdentity { cluster_id: owner.cluster_id, node_id: FOLLOWER };
    let found = std::fs::read_to_string(data_dir.join(RESTORED_FILE));
    // A directory that follows is not restored into, and the other way round.
    if found.is_ok_and(|found| (found == FOLLOWS) == (state == FOLLOWS)) {
        mark(data_dir, state)?;
        return Ok(read_identity(&RealDisk, data_dir)?.unwrap_or(new));
    }
    std::fs::create_dir_all(data_dir)?;
    if std::fs::read_dir(data_dir)?.next().is_some() {
        return Err(RestoreError::NotEmpty { path: data_dir.display().to_string() });
    }
    mark(data_dir, state)?;
    Ok(new)
}

/// Fetches everything that the store lacks.
async fn fetch(
    store: &Store,
    bucket: &Bucket,
    pieces: &Pieces,
    until: Until,
    progress: &mut impl FnMut(u64, u64),
) -> Result<Cursor, RestoreError> {
    // Frames behind the sealed segments may be those of an earlier restore, which the archive does not have.
    let log = store.log().clone();
    blocking::io(move || cut_open(&log)).await?;
    let first = store.log().sealed().len() as u32;
    let total = pieces.bytes_from(0);
    let mut done = total - pieces.bytes_from(first);
    progress(done, total);
    let mut read = pieces.read(bucket, first);
    let mut segment: Vec<(Place, Bytes)> = Vec::new();
    let cluster_id = store.log().identity().cluster_id;
    let mut cursor = Cursor::behind(store.log().sealed().last(), cluster_id);
    loop {
        let next = read.recv().await.transpose()?;
        let number = segment.last().map(|(place, _)| place.segment);
        if let Some(number) = number
            && next.as_ref().map(|(place, _)| place.segment) != Some(number)
        {
            let newest = next.is_none();
            let length: u64 = segment.iter().map(|(_, bytes)| bytes.len() as u64).sum();
            let (store, whole) = (store.clone(), std::mem::take(&mut segment));
            let taken = blocking::run(move || take_segment(&store, &whole, newest, until));
            let (end, cut) = taken.await.map_err(io::Error::other)??;
            cursor = end;
            if cut {
                return Ok(cursor);
            }
            done += length;
            progress(done, total);
        }
        match next {
            Some(piece) => segment.push(piece),
            None => return Ok(cursor),
        }
    }
}

fn cut_open(log: &Log) -> io::Result<()> {
    let sealed = log.sealed().last().map(|sealed| sealed.last_log_id);
    if log.last() == sealed {
        return Ok(());
    }
    let (sender, receiver) = std::sync::mpsc::channel();
    log.truncate_after(sealed, Flushed::new(move |outcome| drop(sender.send(outcome))))?;
    receiver.recv().map_err(io::Error::other)?
}

/// Takes in the pieces of one segment. Only the `newest` may end without a footer. Returns the place behind them, and
/// whether the restore ends there.
fn take_segment(
    store: &Store,
    pieces: &[(Place, Bytes)],
    newest: bool,
    until: Until,
) -> Result<(Cursor, bool), RestoreError> {
    let footer = pieces.last().and_then(|(place, bytes)| find_footer(bytes, place.offset));
    match footer {
        Some(footer)
            if footer.footer.end_size > until.size
                || footer.footer.last_timestamp_ms > until.time_ms =>
        {
            append_all(store, pieces, until)
        }
        Some(footer) => {
            install(store, &footer, pieces)?;
            Ok((Cursor::behind(Some(&footer), footer.cluster_id), false))
        }
        None if newest => append_all(store, pieces, until),
        None => {
            let end = pieces.last().map_or(0, |(place, bytes)| place.offset + bytes.len() as u64);
            let segment = pieces.first().map_or(0, |(place, _)| place.segment);
            Err(FetchError::missing(Place { segment, offset: end }).into())
        }
    }
}

/// Installs a sealed segment as a node does that is far behind: every byte is checked on the way.
fn install(store: &Store, footer: &SealedSegment, pieces: &[(Place, Bytes)]) -> io::Result<()> {
    let staging = store.staging();
    let mut list = store.log().sealed().to_vec();
    list.push(footer.clone());
    for missing in staging.missing(&list)? {
        for (place, bytes) in pieces {
            let end = place.offset + bytes.len() as u64;
            if end > missing.have {
                let known = missing.have.saturating_sub(place.offset) as usize;
                staging.write(footer.number, place.offset.max(missing.have), &bytes[known..])?;
            }
        }
        staging.finish(&missing.segment, |_, _| {})?;
    }
    store.install(&list)
}

/// Appends the frames of the segment that was not sealed yet.
fn append_all(
    store: &Store,
    pieces: &[(Place, Bytes)],
    until: Until,
) -> Result<(Cursor, bool), RestoreError> {
    let log = store.log();
    let sealed = log.sealed();
    let mut cursor = Cursor::behind(sealed.last(), log.identity().cluster_id);
    let mut frames = Vec::new();
    let (mut waiting, mut cut) = (0, false);
    for (place, bytes) in pieces {
        if cursor.place != *place {
            return Err(FetchError::missing(cursor.place).into());
        }
        let mut appended = Ok(());
        cursor
            .advance(bytes, false, |before, _, unit| {
                if let Unit::Frame(found) = unit {
                    cut = cut || !until.allows(&found.frame, before.tree_size)?;
                    if cut {
                        return Ok(());
                    }
                    waiting += found.length;
                    frames.push(found.frame.clone());
                }
                if waiting >= APPEND_BYTES && appended.is_ok() {
                    waiting = 0;
                    appended = append(log, std::mem::take(&mut frames));
                }
                Ok(())
            })
            .map_err(FetchError::from)?;
        appended?;
    }
    append(log, frames)?;
    // The place of a frame follows from the frames before it. With other limits for segments it would be another one.
    let tail = log.tail();
    if cut {
        return Ok((cursor, true));
    }
    if (tail.segment, u64::from(tail.offset)) != (cursor.place.segment, cursor.place.offset) {
        return Err(io::Error::other(format!(
            "the log ends in segment {} at byte {}, the archive at byte {} of segment {}",
            tail.segment, tail.offset, cursor.place.offset, cursor.place.segment
        ))
        .into());
    }
    Ok((cursor, false))
}

/// Appends frames durably.
fn append(log: &Log, frames: Vec<Frame>) -> io::Result<()> {
    let Some(last) = frames.last().map(|frame| frame.log_id) else {
        return Ok(());
    };
    log.append(frames, Flushed::ignore())?;
    log.wait_flushed(last)
}

struct End {
    size: TreeSize,
    root: Hash,
    newest_ms: u64,
    node_id: NodeId,
    term: u64,
}

/// Applies the rest of the log, and makes a new node its only member.
fn finish(store: &Store, address: PeerAddress) -> io::Result<End> {
    consensus::replay(store)?;
    let applied = store.applied();
    let root = store.root_at(applied.tree_size)?;
    let last = store.log().last();
    let voted = store.log().vote().map_or(0, |vote| vote.term);
    let term = last.map_or(0, |last: LogId| last.term).max(voted) + 1;
    let (node_id, frames) = consensus::only_member(last, term, address)?;
    append(store.log(), frames)?;
    Ok(End { size: applied.tree_size, root, newest_ms: applied.last_timestamp_ms, node_id, term })
}

/// Refuses to start on half a restore, or as a member on the copy of a node that follows.
pub(super) fn refuse_unfinished(options: &NodeOptions) -> Result<(), StartError> {
    let data_dir = options.data_dir.display();
    let (rule, hint) = match std::fs::read_to_string(options.data_dir.join(RESTORED_FILE)) {
        Ok(text) if text == UNFINISHED => (
            format!("the restore into `{data_dir}` is not finished"),
            "run the same `scribe restore` again, it goes on where it stopped",
        ),
        Ok(text) if text == FOLLOWS && options.follow.is_none() => (
            format!("`{data_dir}` follows an archive"),
            "start it with --follow; `scribe restore` makes a ledger that takes writes",
        ),
        _ => return Ok(()),
    };
    Err(StartError::Identity { rule, hint: hint.to_owned() })
}

/// At the first start after a restore: appends this node's membership to the archive. From then on, no other copy of the
/// ledger can append there.
///
/// # Errors
/// There is no `archive` setting, the store does not answer, or another node has written to the archive since.
pub(super) async fn take_over_archive(
    options: &NodeOptions,
    store: &Store,
    owner: &Owner,
) -> Result<(), StartError> {
    let path = options.data_dir.join(RESTORED_FILE);
    let Ok(text) = std::fs::read_to_string(&path) else {
        return Ok(());
    };
    let cut = text.starts_with(CUT);
    let begins = text
        .strip_prefix(if cut { CUT } else { BEGINS })
        .and_then(|index| index.trim().parse().ok());
    let begins = LogIndex(begins.unwrap_or(u64::MAX));
    let Some(archive) = &options.archive else {
        return Err(StartError::Identity {
            rule: format!(
                "`{}` was restored from an archive, and does not go on there: the setting `archive` is missing",
                options.data_dir.display()
            ),
            hint:
                "set `archive` to the place it was restored from; for a drill, to an empty folder"
                    .to_owned(),
        });
    };
    let url = archive.bucket.url();
    let failed = |error: UploadError| {
        let foreign = matches!(error, UploadError::Taken { .. } | UploadError::Ahead { .. });
        let (rule, hint) = match error {
            _ if foreign && cut => (
                format!("this ledger ends before the archive in {url} does"),
                "a ledger that was restored to a point has another history from there on: set \
                 `archive` to an empty folder",
            ),
            error if foreign => (
                format!("another node has written to {url} since the restore: {error}"),
                "a node of the old cluster is alive: use that one, or stop it for good and run \
                 `scribe restore` again, which fetches the rest",
            ),
            UploadError::Bucket(error) => (
                format!("the first start after a restore needs the archive: {error}"),
                error.hint.unwrap_or("try again when the store answers"),
            ),
            error => (
                format!("the first start after a restore needs the archive: {error}"),
                "docs/archive.md says what it checks",
            ),
        };
        StartError::Identity { rule, hint: hint.to_owned() }
    };
    let bucket = archive.bucket.clone();
    bucket.claim(owner).await.map_err(|error| failed(error.into()))?;
    let mut uploader = Uploader::find(store.clone(), bucket).await.map_err(failed)?;
    // An empty place has no other writer to keep out.
    while uploader.archived().last.is_some_and(|(last, _)| last.index < begins) {
        uploader.step(true).await.map_err(failed)?;
    }
    // Crash here: the file is still there, and the next start finds its own frames in the archive.
    std::fs::remove_file(&path).map_err(|error| ConsensusError::Stopped(error.to_string()))?;
    Ok(())
}
