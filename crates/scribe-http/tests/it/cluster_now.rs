//! No response about "now" rests on what one node has applied, or on a clock.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::future::join_all;
use scribe_client::Client;
use scribe_client::wire::WatchEvent;
use scribe_node::node::{AppendError, At, Change, Condition, Node, Write};

use crate::clocks::{MINUTE, Off, world};
use crate::peer_support::{Link, Proxy};
use crate::publishing::on_demand;
use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually, free_address};
use crate::test_ledger::{TestLedger, publish, put};

/// The routes that tell of one node, or of what never changes. docs/reliability.md lists them.
const WITHOUT_BARRIER: [&str; 14] = [
    "/checkpoint",
    "/health/live",
    "/metrics",
    "/openapi.json",
    "/tile/{level}/{place}",
    "/v1/access/self",
    "/v1/cluster",
    "/v1/cluster/leader",
    "/v1/cluster/members",
    "/v1/ledger",
    "/v1/proofs/consistency",
    "/v1/proofs/inclusion",
    "/v1/sign-in",
    "/v1/witnesses",
];

fn target_of(path: &str) -> String {
    let query = match path {
        "/v1/proofs/consistency" => "?old=1",
        "/v1/proofs/inclusion" => "?index=0",
        _ => "",
    };
    let parts = [("{key}", "switch"), ("{index}", "0"), ("{level}", "0"), ("{place}", "000.p/1")];
    parts.iter().fold(path.to_owned(), |path, (name, text)| path.replace(name, text)) + query
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_a_majority_says_nothing_about_now() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let server = TestServer::over(cluster.node(leader)).await;
    server.must_put("switch", b"on").await;
    assert_eq!(server.put("/v1/keys/switch", b"on").await.json()["replayed"], true);
    assert_eq!(server.send("DELETE", "/v1/keys/gone", &[], None).await.status, 201);
    publish(&server.node, "last").await;
    for other in cluster.all_but(leader) {
        cluster.stop(other).await;
    }
    eventually("it knows that it is cut off", async || server.node.connected().is_err()).await;

    let document = server.get("/openapi.json").await.json();
    let paths = document["paths"].as_object().unwrap().iter();
    let reads = paths.filter(|(_, methods)| methods.get("get").is_some());
    let (put, delete, ledger, future, reads) = tokio::join!(
        server.put("/v1/keys/switch", b"on"),
        server.send("DELETE", "/v1/keys/gone", &[], None),
        server.get("/v1/ledger?consistency=linearizable"),
        server.get("/v1/keys/switch?at=2200-01-01T00:00:00Z"),
        join_all(reads.map(async |(path, _)| (path, server.get(&target_of(path)).await.status))),
    );
    for refused in [put, delete, ledger, future] {
        assert!(matches!(refused.status, 503 | 504), "{}", refused.text());
    }
    let served = reads.iter().filter(|(_, status)| *status != 503).map(|(path, _)| path.as_str());
    assert_eq!(served.collect::<BTreeSet<_>>(), BTreeSet::from(WITHOUT_BARRIER));
    assert!(server.get("/v1/cluster/leader").await.json()["node_id"].is_null());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn equal_writes_in_flight_are_one_version() {
    let ledger = TestLedger::start().await;
    let write = Write { condition: Condition::Changes, ..put("switch", "on") };
    let outcomes = join_all((0..20).map(|_| ledger.node.append(write.clone()))).await;
    let outcomes: Vec<_> = outcomes.into_iter().map(Result::unwrap).collect();
    assert_eq!(outcomes.iter().filter(|outcome| !outcome.replayed).count(), 1);
    let first = (outcomes[0].index, outcomes[0].leaf_hash);
    assert!(outcomes.iter().all(|outcome| (outcome.index, outcome.leaf_hash) == first));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_page_of_a_history_skips_no_version_at_a_node_that_lags() {
    let mut cluster = TestCluster::new(3).await;
    let (leader, behind) = (cluster.leader().await, cluster.follower().await);
    cluster.stop_and_release(behind).await;
    let server = TestServer::over(cluster.node(leader)).await;
    server.must_put("switch", b"on").await;
    server.must_put("switch", b"off").await;
    let first = "/v1/keys/switch/history?consistency=stale&limit=1";
    let page = server.get(first).await.json();
    let second = format!("{first}&cursor={}", page["next"].as_str().unwrap());
    assert_eq!(server.get(&second).await.json()["versions"][0]["value_length"], 2);
    for other in cluster.all_but(behind) {
        cluster.stop(other).await;
    }
    cluster.start(behind).await;
    let server = TestServer::over(cluster.node(behind)).await;
    server.get(&second).await.problem(503, "not_applied");
}

async fn balance_at(node: &Node, timestamp_ms: u64) -> bytes::Bytes {
    let entry = node.get_at("balance", At::Time { timestamp_ms }).await.unwrap();
    entry.unwrap().private.unwrap().value
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_at_a_time_stays_the_same_under_a_leader_whose_clock_is_behind() {
    let clock = Arc::new(Off::default());
    let mut cluster = TestCluster::with(3, |options| {
        on_demand(options);
        options.world = world(&clock);
    })
    .await;
    let node = cluster.node(cluster.follower().await);
    let written = node.append(put("balance", "100")).await.unwrap();
    let point_ms = written.timestamp_ms + 5;
    assert_eq!(balance_at(node, point_ms).await, "100");
    assert_eq!(node.base().applied_size(), written.tree_size, "a read adds no entry");
    // The next leader must find the mark before other frames without leaves.
    for attempt in 0..20 {
        let idempotency_key = Some(format!("attempt-{attempt}"));
        let write = Write { condition: Condition::Absent, idempotency_key, ..put("balance", "0") };
        assert!(matches!(node.append(write).await, Err(AppendError::ConditionFailed { .. })));
    }
    for id in 1..=3 {
        cluster.stop_and_release(id).await;
    }
    clock.set(-5 * MINUTE);
    for id in 1..=3 {
        cluster.start(id).await;
    }
    let node = cluster.node(cluster.leader().await);
    assert!(node.append(put("balance", "40")).await.unwrap().timestamp_ms > point_ms);
    assert_eq!(balance_at(node, point_ms).await, "100");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_time_mark_serves_all_earlier_times() {
    let ledger = TestLedger::start_with(on_demand).await;
    let written = ledger.put("balance", "100").await;
    ledger.node.base().publish(written.tree_size).await.unwrap();
    balance_at(&ledger.node, written.timestamp_ms + 50).await;
    let last = ledger.node.watch_applied().borrow().last_log_id;
    for later_ms in 0..=50 {
        assert_eq!(balance_at(&ledger.node, written.timestamp_ms + later_ms).await, "100");
    }
    assert_eq!(ledger.node.watch_applied().borrow().last_log_id, last);
}

/// Three voters, of which the returned one lacks a few log entries of 512 KiB, and fetches them over a thin link.
async fn with_lagging_voter(values: usize) -> (TestCluster, u64) {
    let mut cluster = TestCluster::with(3, |options| options.segment_bytes_max = 64 << 20).await;
    let back = cluster.follower().await;
    cluster.stop_and_release(back).await;
    let leader = cluster.node(cluster.leader().await);
    for number in 0..values {
        leader.put(format!("jobs/old-{number}"), vec![7; 512 << 10]).await.unwrap();
    }
    let listen = free_address();
    let proxy = Proxy::start(&listen, Link::Slow(200)).await;
    cluster.change(back, |options| {
        (options.raft_addr, options.raft_listen) = (proxy.address(), listen);
    });
    cluster.start(back).await;
    (cluster, back)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: `.ci/run large` runs it"]
async fn voter_that_lacks_a_few_large_entries_has_not_caught_up() {
    let (cluster, back) = with_lagging_voter(40).await;
    let leader = cluster.leader().await;
    let server = TestServer::over(cluster.node(leader)).await;
    let client = Client::new(format!("http://{}", server.addr)).unwrap();
    eventually("the voter answers, and does not count", async || {
        let status = client.cluster().await.unwrap();
        let member = status.members.iter().find(|member| member.node_id == back).unwrap();
        assert_eq!(status.failures_tolerated, 0);
        member.not_ready.as_ref().is_some_and(|reason| reason.contains("has not caught up"))
    })
    .await;
    assert!(cluster.node(back).ready().is_err());
    let third = 1 + 2 + 3 - leader - back;
    for change in [Change::Remove(third), Change::Transfer(back)] {
        let refusal =
            server.node.components().members.administer(change).await.unwrap_err().to_string();
        assert!(refusal.contains("caught up"), "{refusal}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_from_now_at_a_voter_that_lags_repeats_nothing() {
    let (cluster, back) = with_lagging_voter(0).await;
    eventually("the voter is ready", async || cluster.node(back).ready().is_ok()).await;
    let server = TestServer::over(cluster.node(back)).await;
    let client = Client::new(format!("http://{}", server.addr)).unwrap();
    let leader = cluster.node(cluster.leader().await);
    leader.put("jobs/old", vec![7; 256 << 10]).await.unwrap();
    let mut events = client.watch().prefix("jobs/").open().await.unwrap();
    let new = leader.put("jobs/new", "1").await.unwrap();
    loop {
        if let WatchEvent::Entry(entry) = events.next().await.unwrap().unwrap() {
            return assert_eq!(entry.index, new.index.get());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_evidence_file_reaches_what_the_client_knows_or_is_refused() {
    let server = TestServer::start().await;
    let size = server.must_put("a", b"1").await + 1;
    let target =
        |known| format!("/v1/evidence?proves=history&key=a&consistency=stale&known={known}");
    assert_eq!(server.get(&target(size)).await.status, 200);
    server.get(&target(size + 100)).await.problem(503, "not_applied");
}
