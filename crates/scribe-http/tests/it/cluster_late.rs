//! A write that arrives after its client has given up must not undo later writes. The status tells of what stops writes.

use std::time::Duration;

use scribe_client::Client;
use scribe_node::cluster::messages::{kind, parts};
use scribe_node::cluster::peer::{Lane, Wait};
use scribe_node::consensus::PeerAddress;
use scribe_node::sequencer::job::{ForwardAnswer, ForwardRequest, Job, JobMessage};

use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually, free_address};
use crate::test_ledger::put;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_refuses_a_forwarded_write_that_has_expired() {
    let cluster = TestCluster::new(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.node(cluster.follower().await));
    let forward = async |sent_ms| {
        let jobs = vec![JobMessage::new(&Job::Write(put("order", "pending"))).unwrap()];
        let request =
            parts(&ForwardRequest { jobs, sent_ms, lifetime_ms: 20_000, ..Default::default() });
        let wait = Wait::Deadline(Duration::from_secs(30));
        let body = follower.consensus().call(leader, Lane::Forward, kind::FORWARD, request, wait);
        ForwardAnswer::read(body.await.unwrap(), 1).unwrap()
    };
    let now_ms = forward(u64::MAX).await.steady_ms;
    assert!(forward(now_ms.wrapping_sub(20_001)).await.expired);
    assert!(follower.get("order").await.unwrap().is_none());
    assert!(!forward(now_ms).await.expired);
    assert!(follower.get("order").await.unwrap().is_some());
}

pub async fn expect_not_ready(cluster: &TestCluster, id: u64, reason: &str) {
    let server = TestServer::over(cluster.node(cluster.leader().await)).await;
    let client = Client::new(format!("http://{}", server.addr)).unwrap();
    eventually(reason, async || {
        let status = client.cluster().await.unwrap();
        let member = status.members.iter().find(|member| member.node_id == id).unwrap();
        status.failures_tolerated == 0
            && member.not_ready.as_ref().is_some_and(|said| said.contains(reason))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_shows_a_broken_link_between_two_followers() {
    let cluster = TestCluster::new(3).await;
    cluster.make_leader(1).await;
    let nowhere = PeerAddress { raft_addr: free_address(), http_addr: free_address() };
    cluster.node(2).consensus().register_peer(3, nowhere);
    cluster.node(2).consensus().close_peer(3);
    expect_not_ready(&cluster, 2, "cannot reach node 3").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_shows_a_leader_without_free_space() {
    let mut cluster = TestCluster::new(3).await;
    for id in [1, 2] {
        cluster.stop_and_release(id).await;
        cluster.change(id, |options| options.disk_reserve_bytes = u64::MAX / 4);
        cluster.start(id).await;
        cluster.make_leader(1).await;
        if id == 1 {
            let write = async || cluster.node(1).append(crate::test_ledger::put("key", "v")).await;
            eventually("the two others take writes", async || write().await.is_ok()).await;
        }
    }
    expect_not_ready(&cluster, 1, "nearly full").await;
}
