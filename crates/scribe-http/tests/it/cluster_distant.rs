//! Nodes that are far apart.

use std::time::Duration;

use scribe_node::consensus::PeerAddress;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep_until};

use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::put;

async fn pass_late(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    delay: Duration,
    length_max: usize,
) {
    let (sender, mut under_way) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut buffer = vec![0; 65_536];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            if count > length_max {
                std::future::pending::<()>().await;
            }
            let _ = sender.send((Instant::now() + delay, buffer[..count].to_vec()));
        }
    });
    to.as_ref().set_nodelay(true).unwrap();
    while let Some((due, bytes)) = under_way.recv().await {
        sleep_until(due).await;
        let _ = to.write_all(&bytes).await;
    }
}

/// Three nodes with the default timers.
async fn apart(round_trip: Duration) -> TestCluster {
    linked(round_trip, usize::MAX).await
}

/// A connection hangs when more than `length_max` bytes come at once.
async fn linked(round_trip: Duration, length_max: usize) -> TestCluster {
    let cluster = TestCluster::with(3, |options| options.consensus = Default::default()).await;
    for id in cluster.ids() {
        put_behind_relay(&cluster, id, round_trip, length_max).await;
    }
    cluster
}

async fn put_behind_relay(cluster: &TestCluster, id: u64, round_trip: Duration, length_max: usize) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let raft_addr = listener.local_addr().unwrap().to_string();
    let target = cluster.raft_addr(id);
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let Ok(far) = TcpStream::connect(&target).await else { continue };
            let (near, far) = (near.into_split(), far.into_split());
            tokio::spawn(pass_late(near.0, far.1, round_trip / 2, length_max));
            tokio::spawn(pass_late(far.0, near.1, round_trip / 2, length_max));
        }
    });
    let relay = PeerAddress { raft_addr, http_addr: "127.0.0.1:1".to_owned() };
    for other in cluster.all_but(id) {
        cluster.node(other).consensus().register_peer(id, relay.clone());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_leader_confirms_reads_at_a_round_trip_of_300_ms() {
    let round_trip = Duration::from_millis(300);
    let cluster = apart(round_trip).await;
    eventually("five reads in a row cross the slow links", async || {
        let leader = cluster.node(cluster.leader().await).consensus();
        for _ in 0..5 {
            let began = Instant::now();
            if leader.read_barrier().await.is_err() || began.elapsed() < round_trip {
                return false;
            }
        }
        true
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_of_several_frames_keep_their_order_at_leader_and_follower() {
    let cluster = apart(Duration::from_millis(40)).await;
    for id in [cluster.leader().await, cluster.follower().await] {
        let writes = (0..2_100).map(|number| put(&format!("{id}/{number}"), "v")).collect();
        let results = cluster.node(id).append_many(writes).await.into_iter();
        let indexes: Vec<_> = results.map(|result| result.unwrap().index).collect();
        assert!(indexes.len() == 2_100 && indexes.is_sorted_by(|a, b| a < b));
    }
    cluster.same_everywhere().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_line_and_no_part_overtakes_a_refused_one_at_leader_or_follower() {
    let cluster = TestCluster::new(3).await;
    for id in [cluster.leader().await, cluster.follower().await] {
        let (node, server) = (cluster.node(id), TestServer::over(cluster.node(id)).await);
        let post = async |path: &str, header, body: String| {
            server.send("POST", path, &[header], Some(body.as_bytes())).await
        };
        // Only the leader refuses the second line of the first upload. The node itself refuses that of the second.
        for (name, second) in [("leader", "other"), ("node", "")] {
            let line = |key: &str, number| {
                format!(r#"{{"key":"{key}","value":"v","idempotency_key":"{id}{name}{number}"}}"#)
                    + "\n"
            };
            let later: String = (1..1_100).map(|number| line("later", number)).collect();
            let body = line("first", 0) + &line(second, 0) + &later;
            let results = post("/v1/entries", ("Scribe-In-Order", "1"), body).await.lines();
            assert_eq!(results[1_101]["failed"], 1_100);
            assert_eq!(
                results[1_100]["error"]["code"].as_str().unwrap(),
                results[1]["error"]["code"]
            );
            assert!(node.get("later").await.unwrap().is_none());
        }

        let (path, name) = (format!("/v1/streams/s{id}"), ("Idempotency-Key", "batch"));
        assert_eq!(post(&path, name, "earlier\n".to_owned()).await.status, 200);
        assert_eq!(post(&path, name, "later\n".repeat(2_100)).await.status, 422);
        assert_eq!(node.get(format!("s{id}")).await.unwrap().unwrap().value(), "earlier");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_tells_the_leader_with_a_write_that_it_needs_a_checkpoint() {
    let cluster = TestCluster::with(3, |options| options.publish_interval_ms = 3_600_000).await;
    let follower = cluster.node(cluster.follower().await);
    let _wish = follower.components().writing.wish_checkpoint();
    for key in ["a", "b", "c"] {
        let size = follower.append(put(key, "v")).await.unwrap().tree_size;
        eventually("it comes unasked", async || follower.checkpoint_covering(size).is_some()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_shows_round_trip_and_lag_in_bytes() {
    // With the long lease of test clusters, because the lag is that behind one leader.
    let cluster = TestCluster::new(3).await;
    for id in cluster.ids() {
        put_behind_relay(&cluster, id, Duration::from_millis(40), usize::MAX).await;
    }
    let (leader, far) = (cluster.node(cluster.leader().await), cluster.follower().await);
    cluster.same_everywhere().await;
    let mut before = Vec::new();
    eventually("each member answers through its relay", async || {
        before = leader.components().members.cluster_status().await;
        before.iter().all(|one| one.status.is_ok())
    })
    .await;
    // Over the end of a segment.
    for number in 0..4 {
        leader.append(put(&number.to_string(), &"v".repeat(30_000))).await.unwrap();
    }
    eventually("a member that stood still lacks the four values", async || {
        let mut members = leader.components().members.cluster_status().await;
        members.retain(|one| one.member.node_id != far);
        members.extend(before.iter().filter(|one| one.member.node_id == far).cloned());
        let link = leader.components().members.links(&members).await.pop().unwrap();
        link.lag_bytes.is_some_and(|lag| (120_000..130_000).contains(&lag))
    })
    .await;
    let server = TestServer::over(leader).await;
    eventually("the route shows them", async || {
        let link = server.get("/v1/cluster").await.json()["links"][far as usize - 1].take();
        link["lag_bytes"] == 0 && link["round_trip_us"].as_u64() >= Some(40_000)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_leaves_over_links_that_pass_heartbeats_but_no_entries() {
    let cluster = linked(Duration::ZERO, 8_000).await;
    let id = cluster.leader().await;
    let leader = cluster.node(id).clone();
    let writing =
        tokio::spawn(async move { leader.append(put("long", &"v".repeat(40_000))).await });
    let is_stuck = |reason: String| reason.contains("no majority takes them");
    eventually("it is not ready", async || cluster.node(id).ready().is_err_and(is_stuck)).await;
    writing.abort();
    let other = cluster.node(cluster.all_but(id)[0]);
    eventually("short writes work", async || other.append(put("short", "v")).await.is_ok()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stuck_leader_leaves_although_it_keeps_a_follower_from_catching_up() {
    let cluster = TestCluster::with(3, |options| options.consensus = Default::default()).await;
    let id = cluster.leader().await;
    let [behind, current] = cluster.all_but(id)[..] else { unreachable!() };
    let long = || put("long", &"v".repeat(40_000));
    put_behind_relay(&cluster, behind, Duration::ZERO, 8_000).await;
    // Only the leader's links are broken.
    cluster.node(current).consensus().unregister_peers();
    cluster.node(id).append(long()).await.unwrap();
    eventually("one follower is not ready", async || cluster.node(behind).ready().is_err()).await;
    put_behind_relay(&cluster, current, Duration::ZERO, 8_000).await;
    let (leader, write) = (cluster.node(id).clone(), long());
    let writing = tokio::spawn(async move { leader.append(write).await });
    eventually("the other one leads", async || cluster.node(current).health().is_leader).await;
    writing.abort();
    eventually("writes work", async || cluster.node(current).append(long()).await.is_ok()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_leader_does_not_send_entries_again_that_its_followers_have() {
    let cluster = linked(Duration::ZERO, 14_000).await;
    for number in 0..10 {
        let leader = cluster.node(cluster.leader().await);
        leader.append(put(&number.to_string(), &"v".repeat(6_000))).await.unwrap();
        cluster.same_everywhere().await;
    }
    let next = cluster.follower().await;
    cluster.make_leader(next).await;
    cluster.node(next).append(put("after", "v")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upload_of_long_lines_does_not_wait_for_its_own_memory() {
    let cluster = TestCluster::new(3).await;
    let server = TestServer::over(cluster.node(cluster.leader().await)).await;
    let body = [r#"{"key":"k","value":"v"}"#, &" ".repeat(2 << 20), "\n"].concat().repeat(32);
    let results = server.send("POST", "/v1/entries", &[], Some(body.as_bytes())).await.lines();
    let done = results.last().unwrap();
    assert!(done["lines"] == 32 && done["failed"] == 0, "{results:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_of_an_idle_ledger_tries_each_disk() {
    let cluster = TestCluster::new(3).await;
    let id = cluster.follower().await;
    // Only the probe opens this file again.
    let lock = cluster.data_dir(id).join("LOCK");
    std::fs::remove_file(&lock).unwrap();
    std::fs::create_dir(&lock).unwrap();
    crate::cluster_late::expect_not_ready(&cluster, id, "its disk refuses a write").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn distant_voter_is_awaited_after_a_replacement() {
    let mut cluster = TestCluster::with(3, |options| options.consensus = Default::default()).await;
    cluster.make_leader(1).await;
    let by = cluster.join_with(1, |options| options.stay_learner = true).await;
    let replace = async || {
        cluster
            .node(1)
            .components()
            .members
            .administer(scribe_node::node::Change::Replace { old: 2, by })
            .await
            .is_ok()
    };
    eventually("node 2 is replaced", replace).await;
    cluster.stop(2).await;
    put_behind_relay(&cluster, 3, Duration::from_millis(200), usize::MAX).await;
    eventually("five checkpoints in a row have both nodes of the first policy", async || {
        for _ in 0..5 {
            if !crate::test_ledger::publish(cluster.node(1), "key").await.note.contains("/node/3 ")
            {
                return false;
            }
        }
        true
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_whose_writes_do_not_reach_the_leader_is_not_ready_until_they_would() {
    let cluster = TestCluster::with(3, |options| options.consensus = Default::default()).await;
    let (leader, follower) = (cluster.leader().await, cluster.node(cluster.follower().await));
    follower.append(put("before", "v")).await.unwrap();
    let lead_to = |raft_addr: String| {
        let address = PeerAddress { raft_addr, http_addr: "127.0.0.1:1".to_owned() };
        follower.consensus().register_peer(leader, address);
    };
    let closing = TcpListener::bind("127.0.0.1:0").await.unwrap();
    lead_to(closing.local_addr().unwrap().to_string());
    tokio::spawn(async move { while closing.accept().await.is_ok() {} });
    let is_unready = async || follower.ready().is_err_and(|why| why.contains("do not arrive"));
    tokio::select! {
        () = async { while follower.append(put("lost", "v")).await.is_err() {} } => panic!("a write has arrived"),
        () = eventually("the follower is not ready", is_unready) => {}
    }
    lead_to(cluster.raft_addr(leader));
    eventually("it is ready without a write", async || follower.ready().is_ok()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_that_can_send_only_short_writes_is_not_ready() {
    // With the default lease, a busy machine elects a leader that is not behind the relay.
    let cluster = TestCluster::new(3).await;
    let next = cluster.follower().await;
    put_behind_relay(&cluster, next, Duration::ZERO, 8_000).await;
    cluster.make_leader(next).await;
    let follower = cluster.node(cluster.follower().await);
    eventually("a short write works", async || follower.append(put("short", "v")).await.is_ok())
        .await;
    let is_unready = async || follower.ready().is_err_and(|why| why.contains("do not arrive"));
    eventually("the follower is not ready", is_unready).await;
}
