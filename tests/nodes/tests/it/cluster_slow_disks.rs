//! Clusters whose syncs all take longer than an election timeout. Their timeouts are 500 ms and 1 s.

use std::sync::Arc;

use crate::slow_disk::SlowDisk;
use crate::test_cluster::{TestCluster, eventually, short_lease};
use crate::test_ledger::put;

async fn cluster_on(disk: &SlowDisk) -> TestCluster {
    let mut cluster = TestCluster::with(3, short_lease).await;
    cluster.disk = Arc::new(disk.clone());
    for id in cluster.ids() {
        cluster.stop(id).await;
        cluster.start(id).await;
    }
    cluster.node(cluster.leader().await).append(put("before", "value")).await.unwrap();
    cluster.same_everywhere().await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_keeps_its_lease_while_syncs_take_longer() {
    let disk = SlowDisk::default();
    let cluster = cluster_on(&disk).await;
    let leader = cluster.node(cluster.leader().await);
    let term = leader.health().current_term;
    disk.set_sync_delay_ms(2_500);

    // A read needs a majority to respond to a heartbeat, and fails if that takes longer than the lease.
    let mut write = std::pin::pin!(leader.append(put("during", "value")));
    loop {
        tokio::select! {
            written = &mut write => {
                written.unwrap();
                break;
            }
            read = leader.consensus().read_barrier() => read.unwrap(),
        }
    }
    disk.set_sync_delay_ms(0);
    for id in cluster.ids() {
        assert_eq!(cluster.node(id).health().current_term, term);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_elect_a_leader_although_each_sync_outlasts_the_election_timeout() {
    let disk = SlowDisk::default();
    let mut cluster = cluster_on(&disk).await;
    let leader = cluster.leader().await;
    disk.set_sync_delay_ms(600);
    // Without the hand-over of an orderly shutdown.
    cluster.node(leader).consensus().shutdown().await.unwrap();
    cluster.stop(leader).await;

    let node = cluster.node(cluster.ids()[0]);
    eventually("a write succeeds", async || node.append(put("after", "value")).await.is_ok()).await;
    disk.set_sync_delay_ms(0);
}
