//! An archive with many small pieces: no reader waits for each in turn, and the list is not held whole.

use std::time::Duration;

use object_store::throttle::{ThrottleConfig, ThrottledStore};
use scribe_proof::erasure::InArchive;
use tokio::time::Instant;

use super::*;
use crate::archive::bucket::Owner;
use crate::archive::erase::{Eraser, erase_segment};
use crate::archive::remote::Remote;

const ROUND_TRIP: Duration = Duration::from_millis(25);

#[derive(Clone)]
struct KeepsAll;

impl Eraser for KeepsAll {
    fn filter(&self, _: &Cursor, _: &Bytes) -> io::Result<Option<Bytes>> {
        Ok(None)
    }

    async fn may_replace(&self) -> Result<(), String> {
        Ok(())
    }

    async fn passed(&self, _: u64, _: bool) {}
}

/// The clock is simulated, so it counts the round trips.
#[tokio::test(start_paused = true)]
async fn eviction_and_erasure_wait_for_fewer_round_trips_than_a_segment_has_pieces() {
    let config = ThrottleConfig { wait_get_per_call: ROUND_TRIP, ..ThrottleConfig::default() };
    let bucket = Bucket::in_store(Arc::new(ThrottledStore::new(InMemory::new(), config)));
    bucket
        .claim(&Owner { origin: "example.com/log".into(), cluster_id: CLUSTER }, FormatLevel::BASE)
        .await
        .unwrap();
    let (log, pieces) = archived(&bucket).await;
    assert!(pieces.iter().filter(|(place, _)| place.segment == 0).count() >= 8);

    let began = Instant::now();
    let erased = erase_segment(&bucket, None, CLUSTER, &KeepsAll).await;
    assert_eq!(erased, Ok(InArchive::Replaced));
    assert!(began.elapsed() < 3 * ROUND_TRIP, "{:?}", began.elapsed());

    let began = Instant::now();
    Remote::start(bucket).unwrap().confirm(&log.sealed()[0]).await.unwrap();
    assert!(began.elapsed() < 4 * ROUND_TRIP, "{:?}", began.elapsed());
}

#[tokio::test]
async fn runs_end_at_each_gap_in_whatever_order_the_store_lists() {
    for seed in 0..scaled(30, 60) {
        let store = Arc::new(Faulty::new(seed));
        store.faults.store(0, Ordering::Relaxed);
        let bucket = Bucket::in_store(Arc::clone(&store) as Arc<dyn ObjectStore>);
        let (_, mut pieces) = archived(&bucket).await;
        for _ in 0..seed % 10 {
            let (lost, _) = pieces.remove(store.chance.lock().random_range(0..pieces.len()));
            store.inner.delete(&lost.name().into()).await.unwrap();
        }
        let end_of =
            |(place, length): (Place, u64)| Place { offset: place.offset + length, ..place };
        let expected: Vec<_> = pieces
            .chunk_by(|one, next| end_of(*one) == next.0)
            .map(|run| (run[0].0, run[run.len() - 1].0, end_of(run[run.len() - 1])))
            .collect();
        let orders: [ListOrder; 3] = [
            |_, _| std::cmp::Ordering::Equal,
            |one, other| other.cmp(one),
            |one, other| one.as_ref().rsplit('/').cmp(other.as_ref().rsplit('/')),
        ];
        *store.list_order.lock() = Some(orders[seed as usize % 3]);
        let runs = bucket.runs().await.unwrap();
        assert_eq!(Vec::from_iter(runs.iter().map(|run| (run.first, run.last, run.end))), expected);
    }
}
