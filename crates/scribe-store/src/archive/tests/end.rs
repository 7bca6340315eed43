//! What counts as the end of an archive, when a node asks whether it is an older copy.

use super::*;
use crate::archive::bucket::Owner;
use crate::archive::fetch::Pieces;

#[tokio::test]
async fn only_frames_that_were_read_count() {
    let store = Arc::new(Faulty::new(1));
    store.faults.store(0, Ordering::Relaxed);
    let bucket = Bucket::in_store(Arc::clone(&store) as _);
    let owner = Owner { origin: "example.com/ledger".to_owned(), cluster_id: CLUSTER };
    bucket.claim(&owner, FormatLevel::BASE).await.unwrap();
    let mut history = History::new();
    history.append(1, b"first");
    let cut = history.bytes().len();
    history.append(1, b"second");
    let (bytes, name) = (history.bytes(), |offset| Place { segment: 0, offset }.name());
    let newest = Path::from(name(cut as u64));
    store.put(&Path::from(name(0)), bytes[..cut].to_vec().into()).await.unwrap();
    store.put(&newest, bytes[cut..].to_vec().into()).await.unwrap();
    let size = async || bucket.archive_end(&owner, 0).await.unwrap().unwrap().size.get();
    assert_eq!(size().await, 2);

    *store.only_listed.lock() = Some(newest.clone());
    assert_eq!(size().await, 1);

    *store.only_listed.lock() = None;
    let mut damaged = bytes[cut..].to_vec();
    damaged[20] ^= 1;
    store.put(&newest, damaged.into()).await.unwrap();
    assert_eq!(size().await, 1);
}

#[tokio::test]
async fn list_has_the_end_of_a_segment_that_was_finished_meanwhile() {
    let store = Arc::new(Faulty::new(1));
    store.faults.store(0, Ordering::Relaxed);
    // The second piece is not where the probe looks, as if it had not existed then.
    let places = [(0, 0), (0, 50), (1, 0)].map(|(segment, offset)| Place { segment, offset });
    for place in places {
        store.put(&Path::from(place.name()), vec![0; 100].into()).await.unwrap();
    }
    *store.listed_max.lock() = Some(1);
    let listed = Pieces::list_with_gaps(&Bucket::in_store(store), 0).await.unwrap();
    assert_eq!(Vec::from_iter(listed.places()), places);
}
