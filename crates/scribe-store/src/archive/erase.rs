//! Carries erasures out in the archive: replaces pieces by their filtered bytes. Names and plain lengths stay.

use std::io;
use std::path::Path;

use bytes::Bytes;
use scribe_proof::erasure::InArchive;

use super::bucket::{Bucket, BucketError};
use super::cursor::{Cursor, Place};
use super::fetch::FetchError;
use super::objects::SegmentObjects;
use crate::store::segment::format::SealedSegment;
use crate::world::blocking;
use crate::world::disk::Disk as _;
use crate::world::disk::real::RealDisk;

/// Who replaces pieces.
pub trait Eraser: Clone + Send + Sync + 'static {
    /// The piece that begins at `from`, after the filter; `None` if it stays. May block.
    ///
    /// # Errors
    /// The erasures are not known.
    fn filter(&self, from: &Cursor, piece: &Bytes) -> io::Result<Option<Bytes>>;

    /// Called before each replacement. A former leader finds out here that it must stop.
    fn may_replace(&self) -> impl Future<Output = Result<(), String>> + Send;

    /// Called after each piece, with its length and whether it was replaced. May wait, to set the pace.
    fn passed(&self, length: u64, replaced: bool) -> impl Future<Output = ()> + Send;
}

/// Filters all pieces of the sealed segment behind `previous`, and reads each new one back.
///
/// # Errors
/// A piece is missing or damaged, or the store refuses. Pieces before it may be replaced; a repetition does no harm.
pub async fn erase_segment(
    bucket: &Bucket,
    previous: Option<&SealedSegment>,
    cluster_id: [u8; 16],
    eraser: &impl Eraser,
) -> Result<InArchive, FetchError> {
    let start = Cursor::behind(previous, cluster_id);
    let (segment, mut outcome) = (start.place.segment, InArchive::Replaced);
    let mut objects = SegmentObjects::list(bucket, start).await?;
    while let Some((from, found)) = objects.next().await? {
        if found.may_keep_versions {
            outcome = InArchive::MayKeepVersions;
        }
        let (name, piece, filtering) = (from.place.name(), found.bytes.clone(), eraser.clone());
        let filtered = blocking::io(move || filtering.filter(&from, &piece));
        let new = filtered.await.map_err(|error| stopped(from.place, &error))?;
        if let Some(new) = &new {
            eraser.may_replace().await.map_err(|reason| stopped(from.place, &reason))?;
            if bucket.rewrite(&name, &found, new.clone()).await? {
                outcome = InArchive::MayKeepVersions;
            }
            if !bucket.holds(&name, new.clone()).await? {
                return Err(stopped(from.place, &"the store gives other bytes back"));
            }
        }
        let length = found.bytes.len() as u64;
        let replaced = new.is_some();
        drop((found, new));
        eraser.passed(length, replaced).await;
    }
    if objects.end.place.segment == segment {
        return Err(FetchError::missing(objects.end.place));
    }
    if let Some(directory) =
        bucket.directory.as_ref().map(|root| root.join(Place::directory(segment)))
    {
        let removed = blocking::io(move || remove_leftovers(&directory)).await;
        removed.map_err(|error| stopped(Place { segment, offset: 0 }, &error))?;
    }
    Ok(outcome)
}

/// In a directory, an object is first written as `NAME#1`. A writer that is killed leaves that file, and no list shows it.
fn remove_leftovers(directory: &Path) -> io::Result<()> {
    for name in RealDisk.list(directory)?.iter().filter(|name| name.contains('#')) {
        RealDisk.remove(&directory.join(name))?;
    }
    RealDisk.sync_dir(directory)
}

fn stopped(place: Place, reason: &dyn std::fmt::Display) -> FetchError {
    BucketError::new(format!("cannot erase in `{}`: {reason}", place.name())).into()
}
