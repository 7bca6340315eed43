//! A leader names its successor, which has just died.

use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{publish, put};

/// Stops the successor, and hands over to it as if it had died just after the leader's last check.
async fn hand_over_to_dead_node(cluster: &mut TestCluster, leader: u64, successor: u64) {
    publish(cluster.node(leader), "before").await;
    cluster.same_everywhere().await;
    cluster.stop(successor).await;
    cluster.node(leader).consensus().transfer_leader(successor).await.unwrap();
}

async fn expect_writes(cluster: &TestCluster, id: u64) {
    let node = cluster.node(id);
    eventually("a write succeeds", async || node.append(put("after", "value")).await.is_ok()).await;
    assert!(node.latest(b"before", node.base().applied_size()).unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_voter_takes_over_from_a_dead_successor() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let [successor, other] = cluster.all_but(leader)[..] else { panic!("three voters") };
    let term = cluster.node(leader).health().current_term;
    hand_over_to_dead_node(&mut cluster, leader, successor).await;
    expect_writes(&cluster, other).await;
    assert!(cluster.node(other).health().current_term > term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_leader_resumes_after_a_hand_over_that_no_voter_takes() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let [successor, other] = cluster.all_but(leader)[..] else { panic!("three voters") };
    // With these timers the third node votes, but does not stand while the leader's process is running.
    cluster.stop(other).await;
    cluster.change(other, |options| {
        options.consensus.election_timeout_min_ms = 600_000;
        options.consensus.election_timeout_max_ms = 601_000;
    });
    cluster.start(other).await;
    hand_over_to_dead_node(&mut cluster, leader, successor).await;
    expect_writes(&cluster, leader).await;
    assert!(cluster.node(leader).health().is_leader);
}
