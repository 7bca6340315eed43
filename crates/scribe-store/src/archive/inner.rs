//! What a node needs of a bucket, and no release promises.

use super::bucket::listing::PieceRun;
use super::bucket::{Bucket, BucketError, Owner};
use super::cursor::Place;
use super::fetch::Pieces;
use crate::ledger::level::FormatLevel;

/// The format level that the archive names.
///
/// # Errors
/// As [`Bucket::owner`].
pub async fn archive_level(bucket: &Bucket) -> Result<Option<FormatLevel>, BucketError> {
    Ok(bucket.owner_and_level().await?.map(|(_, level)| level))
}

/// As [`Bucket::claim`]. A new archive begins at this format level.
///
/// # Errors
/// As that function.
pub async fn claim_at(
    bucket: &Bucket,
    owner: &Owner,
    level: FormatLevel,
) -> Result<(), BucketError> {
    bucket.claim_at(owner, level).await
}

/// The same place, with the setting `archive_pack`.
pub fn with_packing(mut bucket: Bucket, pack: Option<bool>) -> Bucket {
    bucket.pack = pack;
    bucket
}

/// Where the pieces of a folder begin, in order. Unlike [`Bucket::pieces`], it only lists.
///
/// # Errors
/// The store refuses, or does not answer.
pub async fn places(
    bucket: &Bucket,
    folder: &str,
    after: Option<Place>,
) -> Result<Vec<Place>, BucketError> {
    bucket.places(folder, after).await
}

/// The whole log as runs of pieces, in order.
///
/// # Errors
/// The store refuses, or does not answer.
pub async fn piece_runs(bucket: &Bucket) -> Result<Vec<PieceRun>, BucketError> {
    bucket.runs().await
}

/// How many bytes of a segment the listed pieces cover before the first gap.
///
/// # Errors
/// The object store rejects the request, or is unreachable.
pub async fn listed_length(bucket: &Bucket, segment: u32) -> Result<u64, BucketError> {
    let pieces = Pieces::cover(&bucket.pieces(&Place::folder(segment)).await?, segment).0;
    Ok(pieces.bytes_from(segment))
}

/// Whether two URLs name different buckets, but the endpoint sends the requests for both to the same one.
pub fn is_bucket_ignored(one: &Bucket, other: &Bucket) -> bool {
    let [first, second] = [one, other].map(|bucket| bucket.url().split('/').nth(2));
    one.ignores_bucket_name && other.ignores_bucket_name && first != second
}

/// The objects that a restore reads, in order.
pub fn object_places(pieces: &Pieces) -> Vec<Place> {
    pieces.parts().map(|part| part.object()).collect()
}

/// Stored and plain bytes of the pieces that this bucket has listed or read; `None` if it has missed some.
pub fn known_bytes(bucket: &Bucket) -> Option<(u64, u64)> {
    bucket.table().bytes()
}

/// Lists the segments that keep [`known_bytes`] from a result.
///
/// # Errors
/// The store refuses, or does not answer.
pub async fn complete_table(bucket: &Bucket) -> Result<(), BucketError> {
    let incomplete = bucket.table().incomplete();
    for segment in incomplete {
        bucket.pieces(&Place::folder(segment)).await?;
    }
    Ok(())
}

/// The table of pieces, for [`load_table`] after a restart; `None` with fewer pieces than `pieces_min`.
pub fn encode_table(bucket: &Bucket, pieces_min: u64) -> Option<Vec<u8>> {
    bucket.table().encode(pieces_min)
}

/// Takes an encoded table, unless it is damaged.
pub fn load_table(bucket: &Bucket, bytes: &[u8]) {
    bucket.table().load(bytes);
}

/// What is left of a piece that does not unpack. The caller must check each frame.
///
/// # Errors
/// The store refuses, or does not answer.
pub async fn salvage(bucket: &Bucket, place: Place) -> Result<Option<bytes::Bytes>, BucketError> {
    bucket.salvage(&place.name()).await
}
