//! Objects that overlap or are empty: each reader gets each byte once, or names the gap.

use super::*;
use crate::archive::fetch::{FetchError, Pieces};
use crate::archive::objects::SegmentObjects;
use crate::archive::remote::Remote;
use crate::store::log::evicted::Elsewhere as _;

/// An archive in which random pieces also contain some of their successors, of which half are then deleted.
async fn overlapping(seed: u64) -> (Bucket, Copy) {
    let mut chance = SmallRng::seed_from_u64(seed);
    let bucket = Bucket::in_store(Arc::new(InMemory::new()));
    let (log, pieces) = archived(&bucket).await;
    for segment in pieces.chunk_by(|one, next| one.0.segment == next.0.segment) {
        let mut covered = 0;
        for (at, (place, length)) in segment.iter().enumerate() {
            if place.offset + length <= covered && chance.random() {
                bucket.store.delete(&place.name().into()).await.unwrap();
            } else if chance.random_ratio(1, 3) {
                let (last, length) = segment[chance.random_range(at..segment.len())];
                covered = covered.max(last.offset + length);
                let bytes =
                    log.read(place.segment, place.offset, last.offset + length - place.offset);
                bucket.replace(&place.name(), bytes.unwrap()).await.unwrap();
            }
        }
    }
    (bucket, log)
}

async fn read_all(bucket: &Bucket) -> Result<Vec<u8>, FetchError> {
    let (mut pieces, mut all) = (Pieces::list(bucket).await?.read(bucket, 0), Vec::new());
    while let Some(piece) = pieces.recv().await {
        all.extend_from_slice(&piece?.1);
    }
    Ok(all)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_reader_gets_each_byte_once() {
    for seed in 0..scaled(10, 300) {
        let (bucket, log) = overlapping(seed).await;
        assert!(read_all(&bucket).await.unwrap() == log.0.lock().bytes(), "seed {seed}");
        assert_eq!(bucket.runs().await.unwrap().len(), log.sealed().len() + 1, "seed {seed}");

        let mut objects =
            SegmentObjects::list(&bucket, Cursor::behind(None, CLUSTER)).await.unwrap();
        let mut visited = Vec::new();
        while let Some((from, _)) = objects.next().await.unwrap() {
            visited.push(from.place);
        }
        assert_eq!(
            visited,
            bucket.places(&Place::directory(0), None).await.unwrap(),
            "seed {seed}"
        );
        assert_eq!(objects.end.place, Place { segment: 1, offset: 0 }, "seed {seed}");

        let (remote, segment) = (Remote::start(bucket.clone()).unwrap(), log.sealed()[0].clone());
        let file = log.read(0, 0, segment.file_length).unwrap();
        let read = tokio::task::spawn_blocking(move || {
            let range = seed * 4..segment.file_length;
            remote.read_ranges(&[(&segment, range)], false)
        });
        assert!(read.await.unwrap().unwrap()[0] == file[seed as usize * 4..], "seed {seed}");

        let mut uploader = Uploader::find(log.clone(), bucket.clone()).await.unwrap();
        log.0.lock().append(1, &[7; 40]);
        while uploader.step(true).await.unwrap() {}
        assert!(read_all(&bucket).await.unwrap() == log.0.lock().bytes(), "seed {seed}");
    }
}

#[tokio::test]
async fn overlapping_object_of_a_divergent_history_is_damage() {
    let bucket = Bucket::in_store(Arc::new(InMemory::new()));
    let (log, pieces) = archived(&bucket).await;
    let whole = log.read(0, 0, log.sealed()[0].file_length).unwrap();
    bucket.replace(&pieces[0].0.name(), whole).await.unwrap();
    let mut other = History::new();
    other.append(1, &[7; 40]);
    other.append(2, &[7; 40]);
    let forked = other.bytes().split_off(pieces[1].0.offset as usize);
    bucket.replace(&pieces[1].0.name(), forked.into()).await.unwrap();

    let mut objects = SegmentObjects::list(&bucket, Cursor::behind(None, CLUSTER)).await.unwrap();
    objects.next().await.unwrap();
    let error = objects.next().await.unwrap_err().to_string();
    assert!(error.contains(&pieces[1].0.name()) && error.contains("different frame"), "{error}");
}

#[tokio::test]
async fn empty_object_is_named_even_as_the_last_and_the_leader_replaces_it() {
    let directory = tempfile::tempdir().unwrap();
    let in_directory =
        Bucket::open(&format!("file://{}", directory.path().display()), None, &World::real());
    for bucket in [Bucket::in_store(Arc::new(InMemory::new())), in_directory.unwrap()] {
        let (log, pieces) = archived(&bucket).await;
        for (place, _) in [pieces[0], pieces[5], pieces[pieces.len() - 1]] {
            bucket.store.put(&place.name().into(), PutPayload::new()).await.unwrap();
            assert_eq!(read_all(&bucket).await, Err(FetchError::missing(place)));

            let mut uploader = Uploader::find(log.clone(), bucket.clone()).await.unwrap();
            Uploader::fill_gaps(log.clone(), bucket.clone(), uploader.archived().place)
                .await
                .unwrap();
            while uploader.step(true).await.unwrap() {}
            assert!(read_all(&bucket).await.unwrap() == log.0.lock().bytes());
        }
    }
}
