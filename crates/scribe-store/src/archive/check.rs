//! Checks a whole archive: every byte, without a node and without a data directory.

use std::sync::Arc;

use scribe_proof::Checkpoint;
use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;

use super::bucket::{Bucket, CHECKPOINT, Owner};
use super::cursor::Cursor;
use super::fetch::{FetchError, Pieces};
use super::objects::{SegmentObjects, for_each_value};
pub use super::walk::{ErasedValues, LeftValue};
use super::walk::{Seen, Walk, stopped};
use crate::world::blocking;

/// What a good archive holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CheckedArchive {
    /// Entries.
    pub size: TreeSize,
    /// Root hash over them.
    pub root: Hash,
    /// Bytes of its log.
    pub bytes: u64,
}

impl CheckedArchive {
    pub(super) fn of(seen: &Seen) -> Self {
        Self { size: seen.cursor.tree_size, root: seen.tree.root(), bytes: seen.bytes }
    }
}

/// Reads all pieces, and compares checksums, the chain of frames, each segment's hash, and the root hash behind each
/// segment and of the archive's checkpoint. After an erasure it reads them again: each value must open its commitment, or
/// be erased. `heads` are further checkpoints to compare, each with its name. `progress` gets the bytes done and the bytes
/// in all. Also says which erased values are gone.
///
/// # Errors
/// The first object that is missing or damaged; the store does not answer.
pub async fn check(
    bucket: &Bucket,
    owner: &Owner,
    heads: Vec<(String, Checkpoint)>,
    mut progress: impl FnMut(u64, u64),
) -> Result<(CheckedArchive, ErasedValues), FetchError> {
    let (mut pieces, mut first) =
        survey(bucket, Seen::new(owner.cluster_id, None), heads, &mut progress).await?;
    if !first.has_marks && first.orders.erasures.newest_erase().is_none() {
        return check_overlaps(bucket, &pieces, &first, ErasedValues::default()).await;
    }
    loop {
        let second = Seen::new(owner.cluster_id, Some(Arc::new(first.orders.clone())));
        let total = first.bytes;
        match Walk::new(bucket, &pieces, second)
            .finish(|done| progress(total + done, 2 * total))
            .await
        {
            Ok(second) => {
                expect_same(&first, &second)?;
                return check_overlaps(bucket, &pieces, &first, second.values).await;
            }
            Err(error) => (pieces, first) = read_on(bucket, first, error).await?,
        }
    }
}

/// Checks the bytes that the walks have skipped because another object has them, too. Adds their erased values to `values`.
async fn check_overlaps(
    bucket: &Bucket,
    pieces: &Pieces,
    seen: &Seen,
    mut values: ErasedValues,
) -> Result<(CheckedArchive, ErasedValues), FetchError> {
    let known = Arc::new((pieces.clone(), seen.orders.erasures.clone()));
    for segment in &pieces.overlapping {
        let previous = segment.checked_sub(1).and_then(|number| seen.footers.get(number as usize));
        let mut objects =
            SegmentObjects::list(bucket, Cursor::behind(previous, seen.cursor.cluster_id)).await?;
        while let Some((from, found)) = objects.next().await?
            && from.place < seen.cursor.place
        {
            let known = Arc::clone(&known);
            let checked = blocking::run(move || {
                let (piece, (pieces, erasures)) = (from.place, &*known);
                let visited = for_each_value(from, &found.bytes, |place, key, index| {
                    let is_skipped = pieces.object_at(place) != Some(piece);
                    if let Some(erased_by) = erasures.erased_by(key, index).filter(|_| is_skipped) {
                        values.add_remaining(LeftValue { index, erased_by, piece }, erasures);
                    }
                });
                visited.map(|()| values)
            });
            values = checked.await.map_err(|error| stopped(&error))??;
        }
    }
    Ok((CheckedArchive::of(seen), values))
}

/// The first walk, from `seen` on. It leaves the values of filtered segments unchecked.
pub(super) async fn survey(
    bucket: &Bucket,
    mut seen: Box<Seen>,
    mut heads: Vec<(String, Checkpoint)>,
    mut progress: impl FnMut(u64, u64),
) -> Result<(Pieces, Box<Seen>), FetchError> {
    if let Some(shown) = bucket.checkpoint().await? {
        let name = CHECKPOINT.to_owned();
        let shown = shown.map_err(|reason| FetchError::Incomplete {
            name: name.clone(),
            reason: format!("is damaged: {reason}"),
        })?;
        heads.push((name, shown.checkpoint().clone()));
    }
    // A walk that leaves out the first segments cannot compute their root hashes.
    heads.retain(|(_, head)| head.size >= seen.tree.size());
    let pieces = Pieces::list(bucket).await?;
    let total = pieces.bytes_from(0);
    seen.roots.extend(heads.iter().map(|(_, head)| (head.size, None)));
    seen.roots.insert(seen.tree.size(), Some(seen.tree.root()));
    let seen = Walk::new(bucket, &pieces, seen).finish(|done| progress(done, total)).await?;
    for (name, head) in heads {
        let reason = match seen.roots.get(&head.size).copied().flatten() {
            Some(root) if root == head.root => continue,
            Some(root) => format!(
                "has root hash {} at tree size {}, the archive's entries have {root}",
                head.root, head.size
            ),
            None => format!(
                "covers {} entries, the archive holds {}: `{}` is missing",
                head.size,
                seen.cursor.tree_size,
                seen.cursor.place.name()
            ),
        };
        return Err(FetchError::Incomplete { name, reason });
    }
    Ok((pieces, seen))
}

/// After a second walk has failed: a running ledger may have erased more since the first. Continues the first walk, and
/// returns `error` unless it finds another erasure.
pub(super) async fn read_on(
    bucket: &Bucket,
    first: Box<Seen>,
    error: FetchError,
) -> Result<(Pieces, Box<Seen>), FetchError> {
    let FetchError::Damaged(_) = error else { return Err(error) };
    let (known, pieces) = (first.orders.erasures.newest_erase(), Pieces::list(bucket).await?);
    let first = Walk::new(bucket, &pieces, first).finish(|_| {}).await?;
    if first.orders.erasures.newest_erase() == known { Err(error) } else { Ok((pieces, first)) }
}

/// Refuses a store that gave the second walk other entries than the first.
pub(super) fn expect_same(first: &Seen, second: &Seen) -> Result<CheckedArchive, FetchError> {
    let checked = CheckedArchive::of(first);
    if checked == CheckedArchive::of(second) {
        return Ok(checked);
    }
    let reason = "had other entries at the second reading".to_owned();
    Err(FetchError::Incomplete { name: "log/".to_owned(), reason })
}
