//! Floors: what a node remembers of the other members' logs, and how it treats a member whose log is shorter.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::publishing::on_demand;
use crate::test_cluster::TestCluster;
use crate::test_ledger::{publish, put};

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
        let highest = cluster.saved_floors(follower).into_values().max();
        assert!(highest > Some(before), "{highest:?} after {before}");
    });
}

/// Rolls a follower back to a copy that has most of the log, and lets the leader begin a new term while it is stopped.
/// The leader's first append in that term then matches the copy's log. Returns the follower's ID.
async fn roll_back_a_follower(cluster: &mut TestCluster) -> u64 {
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    for number in 0..50 {
        cluster.node(leader).append(put("before the copy", &number.to_string())).await.unwrap();
    }
    cluster.same_everywhere().await;
    cluster.take_snapshot(follower).await;
    cluster.start(follower).await;
    // The follower acknowledges the later writes together with the commit of the earlier ones, which raises its floor.
    for number in 0..5 {
        cluster.node(leader).append(put("after the copy", &number.to_string())).await.unwrap();
        cluster.same_everywhere().await;
    }
    cluster.restore_snapshot(follower).await;
    cluster.make_leader(cluster.all_but(leader)[0]).await;
    cluster.make_leader(leader).await;
    follower
}

async fn assert_is_not_refilled(cluster: &mut TestCluster, follower: u64) {
    cluster.start(follower).await;
    // No event marks a refill that does not happen, so the leader gets the time for several retries.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let node = cluster.node(follower);
    assert!(node.latest(b"before the copy", node.base().applied_size()).unwrap().is_some());
    assert!(node.latest(b"after the copy", node.base().applied_size()).unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_copy_with_most_of_the_log_gets_no_entries() {
    let mut cluster = TestCluster::new(3).await;
    let follower = roll_back_a_follower(&mut cluster).await;
    assert_is_not_refilled(&mut cluster, follower).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_copy_gets_no_snapshot() {
    let mut cluster = TestCluster::new(3).await;
    let follower = roll_back_a_follower(&mut cluster).await;
    let leader = cluster.node(cluster.leader().await);
    let term_start = leader.health().last_log_index.unwrap().0;
    while leader.consensus().metrics().purged.is_none_or(|purged| purged <= term_start) {
        leader.append(put("large", &"v".repeat(15_000))).await.unwrap();
    }
    assert_is_not_refilled(&mut cluster, follower).await;
}
