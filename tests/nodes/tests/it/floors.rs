//! What a node remembers of the other members' logs when it stops.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::publishing::on_demand;
use crate::test_cluster::TestCluster;
use crate::test_ledger::publish;

const BLOCKING_THREADS: usize = 32;
/// Longer than the interval at which a node updates its floors.
const PAUSE: Duration = Duration::from_millis(1_200);

#[test]
fn follower_that_stops_while_it_reads_a_floor_still_saves_it() {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.worker_threads(2).max_blocking_threads(BLOCKING_THREADS).enable_all();
    runtime.build().unwrap().block_on(async {
        let mut cluster = TestCluster::with(3, on_demand).await;
        let follower = cluster.follower().await;
        let before = cluster.node(follower).health().last_applied.unwrap().0;
        publish(cluster.node(follower), "key").await;
        // As with a slow disk, no read ends until the shutdown has cancelled the duties.
        let released = Arc::new(OnceLock::<()>::new());
        for released in vec![released.clone(); BLOCKING_THREADS] {
            tokio::task::spawn_blocking(move || *released.wait());
        }
        tokio::time::sleep(PAUSE).await;
        tokio::join!(cluster.stop(follower), async {
            tokio::time::sleep(PAUSE).await;
            released.set(()).unwrap();
        });
        let file = std::fs::read(cluster.data_dir(follower).join("floors")).unwrap();
        let rows = file[16..].as_chunks::<24>().0.iter();
        let highest = rows.map(|row| u64::from_be_bytes(*row.last_chunk().unwrap())).max();
        assert!(highest > Some(before), "{highest:?} after {before}");
    });
}
