//! The rules of access are current, or the node says that it does not know them.

use std::sync::Arc;

use scribe_client::Token;
use scribe_client::wire::{AccessChange, Principal};
use scribe_node::node::options::FollowOptions;
use scribe_node::node::restore::follow;
use scribe_node::node::{AdmitError, Node, Purpose, Write, Writer};
use scribe_store::archive::Bucket;
use serde_json::json;

use crate::access::send;
use crate::access_support::{admit, below_orders, change, named};
use crate::archive_support::{archive, store};
use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, append_all, options, put};

/// Each way to the value of `orders/1` at this index that needs no barrier of its own.
fn reads_of(index: u64) -> Vec<String> {
    vec![
        format!("/v1/entries/{index}"),
        format!("/v1/keys/orders%2F1?index={index}"),
        format!("/v1/keys/orders%2F1?at={}", index + 1),
        "/v1/keys/orders%2F1?consistency=stale".to_owned(),
    ]
}

async fn expect_not_known(server: &TestServer, token: Option<&Token>, target: &str) {
    let reply = send(server, token, "GET", target, None).await;
    reply.problem(503, "unavailable");
    assert_eq!(reply.header("connection"), Some("close"), "{target}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_joins_a_ledger_with_authentication_admits_nobody_by_its_empty_log() {
    let mut cluster = TestCluster::new(1).await;
    let leader = cluster.leader().await;
    let value = "v".repeat(1_000);
    append_all(cluster.node(leader), (0..500).map(|n| put(&format!("orders/{n}"), &value))).await;
    let (_, shop) = admit(cluster.node(leader), 1, below_orders("shop")).await;
    let joined = cluster.join(leader).await;
    let node = cluster.node(joined);
    eventually("the new node refuses for good", async || {
        let asked = tokio::join!(
            node.components().access.admit(None, Purpose::Read),
            node.components().access.admit(None, Purpose::StaleRead)
        );
        assert!(asked.0.is_err() && asked.1.is_err(), "{asked:?}");
        matches!(asked.0, Err(AdmitError::Refused(_)))
    })
    .await;
    assert!(
        node.components()
            .access
            .admit(Some(&shop.hash()), Purpose::Read)
            .await
            .unwrap()
            .credential
            .is_some()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_was_away_neither_admits_nor_refuses_by_old_rules() {
    let mut cluster = TestCluster::new(3).await;
    let (leader, away) = (cluster.leader().await, cluster.follower().await);
    let node = cluster.node(leader).clone();
    let index = node.append(put("orders/1", "secret")).await.unwrap().index.get();
    let (id, revoked) = admit(&node, 1, below_orders("old")).await;
    let (_, monitor) = admit(&node, 2, Principal { status: true, ..named("monitor") }).await;
    cluster.same_everywhere().await;
    cluster.stop_and_release(away).await;
    change(&node, vec![AccessChange::Remove { id }]).await;
    drop(node);
    for other in cluster.ids() {
        cluster.stop_and_release(other).await;
    }
    cluster.start(away).await;
    let server = TestServer::over(cluster.node(away)).await;
    let unknown = Token::from_random(&[3; 64]).unwrap();
    eventually("it knows that it is cut off", async || server.node.connected().is_err()).await;
    let targets = reads_of(index);
    let asked = [None, Some(&revoked), Some(&unknown), Some(&monitor)]
        .into_iter()
        .flat_map(|token| targets.iter().map(move |target| (token, target)))
        .map(|(token, target)| expect_not_known(&server, token, target));
    futures::future::join_all(asked).await;
    assert_eq!(server.get("/health/live").await.status, 200);

    cluster.start(leader).await;
    eventually("it refuses the revoked token", async || {
        let status = send(&server, Some(&revoked), "GET", &targets[0], None).await.status;
        assert_ne!(status, 200);
        status == 401
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_that_was_just_removed_admits_no_token_that_was_revoked_since() {
    let mut cluster = TestCluster::new(1).await;
    let leader = cluster.leader().await;
    let (id, shop) = admit(cluster.node(leader), 1, below_orders("shop")).await;
    let removed = cluster.join_with(leader, |options| options.stay_learner = true).await;
    let (leader, token) = (cluster.node(leader), shop.hash());
    let admits = async || {
        cluster.node(removed).components().access.admit(Some(&token), Purpose::Read).await.is_ok()
    };
    eventually("the new node has a lease", admits).await;
    leader
        .components()
        .members
        .administer(scribe_node::node::Change::Remove(removed))
        .await
        .unwrap();
    change(leader, vec![AccessChange::Remove { id }]).await;
    assert!(!admits().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_is_cut_off_refuses_nobody_for_good() {
    let mut cluster = TestCluster::new(3).await;
    let (leader, alone) = (cluster.leader().await, cluster.follower().await);
    let (_, shop) = admit(cluster.node(leader), 1, below_orders("shop")).await;
    let server = TestServer::over(cluster.node(alone)).await;
    let foreign = "/v1/keys/stock%2F1?consistency=stale";
    send(&server, Some(&shop), "GET", foreign, None).await.problem(403, "forbidden");
    server.node.base().publish(server.node.base().applied_size()).await.unwrap();
    for other in cluster.all_but(alone) {
        cluster.stop(other).await;
    }
    eventually("its lease has ended", async || {
        server.node.components().access.admit(Some(&shop.hash()), Purpose::Read).await.is_err()
    })
    .await;
    // The others may have made this token, given this permission, or disabled authentication.
    let new = Token::from_random(&[2; 64]).unwrap();
    expect_not_known(&server, Some(&new), "/v1/keys/orders%2F1").await;
    expect_not_known(&server, Some(&shop), foreign).await;
    expect_not_known(&server, None, foreign).await;
    let write = send(&server, Some(&shop), "PUT", "/v1/keys/stock%2F1", Some("1")).await;
    write.problem(503, "unavailable");
    let own = "/v1/keys/orders%2F1?consistency=stale";
    send(&server, Some(&shop), "GET", own, None).await.problem(404, "not_found");
    for target in [
        "/v1/ledger?",
        "/checkpoint?",
        "/tile/0/000.p/1?",
        "/v1/proofs/inclusion?index=0&tree_size=1&",
        "/v1/proofs/consistency?old=1&new=1&",
    ] {
        expect_not_known(&server, Some(&shop), target.trim_end_matches(['?', '&'])).await;
        let stale = format!("{target}consistency=stale");
        assert_eq!(send(&server, Some(&shop), "GET", &stale, None).await.status, 200, "{stale}");
        expect_not_known(&server, Some(&new), &stale).await;
    }
    // The permission to the names of all keys is missing.
    expect_not_known(&server, Some(&shop), "/tile/entries/000.p/1?consistency=stale").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_member_of_a_ledger_without_authentication_answers_stale_reads_after_a_restart() {
    let mut cluster = TestCluster::new(3).await;
    let (leader, left) = (cluster.leader().await, cluster.follower().await);
    let index = cluster.node(leader).append(put("orders/1", "paid")).await.unwrap().index.get();
    // Seals a segment, which a start applies without a leader.
    for n in 0..4 {
        cluster.node(leader).append(put(&format!("{n}"), &"v".repeat(40_000))).await.unwrap();
    }
    eventually("a segment is sealed", async || cluster.node(left).sealed_segments() > 0).await;
    cluster.stop_and_release(left).await;
    for other in cluster.ids() {
        cluster.stop(other).await;
    }
    cluster.start(left).await;
    let server = TestServer::over(cluster.node(left)).await;
    for target in ["/metrics", "/v1/cluster", "/v1/ledger"] {
        assert_eq!(server.get(target).await.status, 200, "{target}");
    }
    assert_eq!(server.get(&reads_of(index)[3]).await.text(), "paid");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_replica_follows_the_rules_and_says_when_it_is_behind() {
    let store = store();
    let ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    let index = ledger.put("orders/1", "paid").await.index.get();
    let (id, shop) = admit(&ledger.node, 1, below_orders("shop")).await;
    ledger
        .node
        .components()
        .archiving
        .wait_archived(ledger.node.base().applied_size())
        .await
        .unwrap();

    let bucket = Bucket::in_store(Arc::clone(&store));
    let place = tempfile::tempdir().unwrap();
    let mut options = options(place.path());
    options.key_dir = options.data_dir.join("follower");
    options.consensus.heartbeat_interval_ms = 20;
    options.consensus.election_timeout_min_ms = 100;
    options.consensus.election_timeout_max_ms = 200;
    let cursor = follow(&options, &bucket, |_, _| {}).await.unwrap();
    options.follow = Some(FollowOptions { bucket, cursor, interval_ms: 20 });
    let copy = Node::start(options).await.unwrap();
    let first = copy.components().access.admit(None, Purpose::StaleRead).await;
    assert!(matches!(first, Err(AdmitError::Refused(_))), "{first:?}");

    let server = TestServer::over(&copy).await;
    eventually("it has heard no leader", async || copy.consensus().in_touch().is_err()).await;
    for target in reads_of(index).iter().map(String::as_str).chain(["/v1/ledger"]) {
        assert_eq!(send(&server, Some(&shop), "GET", target, None).await.status, 200, "{target}");
        server.get(target).await.problem(401, "unauthorized");
    }

    let write = Write { writer: Writer::Operator(1), ..put("orders/1", "sent") };
    let newer = ledger.node.append(write).await.unwrap().index.get();
    let receipts = json!({ "entries": [{ "key": "orders/1", "index": newer }] }).to_string();
    let receipts = send(&server, Some(&shop), "POST", "/v1/receipts", Some(&receipts)).await;
    receipts.problem(503, "not_applied");
    let mut beyond = reads_of(newer);
    beyond[3] = format!("/v1/proofs/consistency?old=1&new={}", newer + 1);
    beyond.push(format!("/v1/watch?prefix=orders%2F&from={}", newer + 1));
    for target in beyond {
        send(&server, Some(&shop), "GET", &target, None).await.problem(503, "not_applied");
    }

    // The archive's interval is an hour.
    change(&ledger.node, vec![AccessChange::Remove { id }]).await;
    eventually("the copy refuses the token", async || {
        send(&server, Some(&shop), "GET", "/v1/ledger", None).await.status == 401
    })
    .await;
    drop(server);
    copy.shutdown().await;
}
