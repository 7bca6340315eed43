//! Compressed pieces: callers see plain bytes, and each loss or change is found.

use super::*;
use crate::archive::BucketError;
use crate::archive::bucket::Owner;
use crate::archive::fetch::Pieces;
use crate::archive::keyring::{ArchiveKey, HEAD_LENGTH, Keyring};
use crate::compress::format::is_compressed;

const NAME: &str = "log/0000000000/0000000000";

fn owner() -> Owner {
    Owner { origin: "example.com/log".to_owned(), cluster_id: CLUSTER }
}

pub(super) async fn begin(bucket: &Bucket) -> Result<(), BucketError> {
    bucket.claim(&owner(), FormatLevel::BASE).await?;
    bucket.raise(FormatLevel::COMPRESSION).await
}

async fn in_memory(keys: Option<Keyring>) -> Bucket {
    let bucket = Bucket::in_store(Arc::new(InMemory::new())).with_keys(keys);
    begin(&bucket).await.unwrap();
    bucket
}

fn keys() -> Option<Keyring> {
    Keyring::parse(&ArchiveKey::new([1; 32]).to_line(), &World::real()).ok()
}

/// The same place in another process.
fn anew(bucket: &Bucket) -> Bucket {
    bucket.with_keys(bucket.keys().cloned())
}

fn text(first: u32, length: usize) -> Bytes {
    (first..)
        .flat_map(|number| format!("event number {number}\n").into_bytes())
        .take(length)
        .collect()
}

async fn stored(bucket: &Bucket, name: &str) -> Bytes {
    bucket.store.get(&name.into()).await.unwrap().bytes().await.unwrap()
}

#[tokio::test]
async fn piece_is_compressed_only_at_its_level_if_wanted_and_worth_it() {
    let put = async |bucket: &Bucket, compress: Option<bool>, bytes: &Bytes| {
        bucket.clone().with_compression(compress).replace(NAME, bytes.clone()).await.unwrap();
        stored(bucket, NAME).await
    };
    let (bucket, plain) = (Bucket::in_store(Arc::new(InMemory::new())), text(0, 200_000));
    bucket.claim(&owner(), FormatLevel::BASE).await.unwrap();
    bucket.raise(FormatLevel::new(5)).await.unwrap();
    assert!(put(&bucket, Some(true), &plain).await == plain);
    bucket.raise(FormatLevel::COMPRESSION).await.unwrap();
    let compressed = put(&bucket, None, &plain).await;
    assert!(compressed.len() < 50_000 && zstd::decode_all(&compressed[..]).unwrap() == plain);
    assert!(put(&bucket, Some(false), &plain).await == plain);
    let noise: Bytes = SmallRng::seed_from_u64(1).random_iter::<u8>().take(9_000).collect();
    assert!(put(&bucket, None, &noise).await == noise);

    let bucket = in_memory(keys()).await;
    assert!(put(&bucket, None, &plain).await.len() > plain.len());
    let chunks = put(&bucket, Some(true), &plain).await.len() - HEAD_LENGTH;
    let padded = crate::archive::cipher::plain_length(chunks as u64).unwrap();
    assert!(padded < 50_000 && padded.is_multiple_of(4_096), "{padded}");
    // An erasure keeps it compressed, also without the setting.
    let old = bucket.read_to_rewrite(NAME).await.unwrap().unwrap();
    bucket.rewrite(NAME, &old, text(1, 200_000)).await.unwrap();
    assert!(stored(&bucket, NAME).await.len() < 51_000);
}

#[tokio::test]
async fn reader_with_the_head_of_a_replaced_piece_gets_the_new_bytes() {
    let directory = tempfile::tempdir().unwrap();
    let in_directory =
        Bucket::open(&format!("file://{}", directory.path().display()), None, &World::real())
            .unwrap();
    begin(&in_directory).await.unwrap();
    for mut writer in [in_memory(None).await, in_memory(keys()).await, in_directory] {
        let reader = anew(&writer);
        // With the shortest blocks, the head takes a second read.
        for (round, block_length) in
            (0..).zip([None, Some(1 << 16), Some(1 << 10), Some(1 << 16), None])
        {
            (writer.compress, writer.compression.block_length) =
                (Some(block_length.is_some()), block_length.unwrap_or(0));
            let plain = text(round, 600_000);
            writer.replace(NAME, plain.clone()).await.unwrap();
            for range in [599_000..700_000, 0..1, 65_000..140_000, 600_000..600_001, 9..99] {
                let wanted = plain.slice(range.start as usize..plain.len().min(range.end as usize));
                assert!(reader.read_range(NAME, range).await.unwrap() == Some(wanted));
            }
            assert_eq!(reader.pieces(LOG_PREFIX).await.unwrap()[0].1, 600_000);
            assert!(reader.read(NAME).await.unwrap() == Some(plain.clone()));
            assert!(reader.holds(NAME, plain.clone()).await.unwrap());
            assert!(!reader.holds(NAME, [&plain[..599_999], b"?"].concat().into()).await.unwrap());
        }
        assert_eq!(reader.stats().failures.load(Ordering::Relaxed), 0);
    }
}

#[tokio::test]
async fn each_changed_byte_and_each_cut_is_damage_of_that_piece() {
    let (bucket, plain) = (in_memory(None).await, text(0, 2_000));
    for offset in [0, 2_000] {
        bucket.create(&Place { segment: 0, offset }.name(), plain.clone()).await.unwrap();
    }
    let good = stored(&bucket, NAME).await;
    let flipped =
        (0..good.len()).map(|at| [&good[..at], &[good[at] ^ 1], &good[at + 1..]].concat());
    for wrong in flipped.chain((16..good.len()).map(|at| good[..at].to_vec())) {
        let is_cut = wrong.len() < good.len();
        bucket.store.put(&NAME.into(), wrong.into()).await.unwrap();
        assert!(bucket.read(NAME).await.unwrap_err().is_damage());
        assert!(bucket.read_range(NAME, 0..4).await.unwrap_err().is_damage());
        assert_eq!(bucket.holds(NAME, plain.clone()).await, Ok(false));
        match Pieces::list(&bucket).await {
            Ok(_) => assert!(!is_cut),
            Err(error) => assert!(error.to_string().contains(NAME), "{error}"),
        }
    }
}

#[tokio::test]
async fn each_lost_piece_is_found_by_the_leader_after_its_restart_and_by_a_new_one() {
    let (bucket, log) = (in_memory(None).await, Copy(Arc::new(Mutex::new(History::new()))));
    let mut uploader = Uploader::find(log.clone(), bucket.clone()).await.unwrap();
    for _ in 0..9 {
        log.0.lock().append(1, &[7; 500]);
        while uploader.step(true).await.unwrap() {}
    }
    let (gets, end) = (|| bucket.stats().gets.load(Ordering::Relaxed), uploader.archived().place);
    let (table, before) = (bucket.encode_table(0).unwrap(), gets());
    let restarted = || {
        let restarted = anew(&bucket);
        restarted.load_table(&table);
        restarted
    };
    let pieces = bucket.pieces(LOG_PREFIX).await.unwrap();
    assert_eq!(restarted().pieces(LOG_PREFIX).await.unwrap(), pieces);
    assert_eq!(gets() - before, 1, "only `ledger` is read");
    assert!(is_compressed(&stored(&bucket, &pieces[1].0.name()).await));
    for (place, _) in &pieces[..pieces.len() - 1] {
        for leader in [restarted(), anew(&bucket), bucket.clone()] {
            leader.claim(&owner(), FormatLevel::BASE).await.unwrap();
            bucket.store.delete(&place.name().into()).await.unwrap();
            Uploader::fill_gaps(log.clone(), leader.clone(), end).await.unwrap();
            assert_eq!(leader.pieces(LOG_PREFIX).await.unwrap(), pieces);
            assert_eq!(leader.known_bytes().unwrap().1, log.0.lock().bytes().len() as u64);
        }
    }
}
