//! A node retries a write whose outcome it does not know. An erasure between the attempts must not let it append twice.

use std::time::Duration;

use prost::Message as _;
use scribe_node::cluster::messages::{kind, parts};
use scribe_node::cluster::peer::{Lane, Wait};
use scribe_node::consensus::PeerAddress;
use scribe_node::node::{Node, Write};
use scribe_node::sequencer::job::{ForwardAnswer, ForwardRequest, Job, JobMessage};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::erasure_support::{erase, wait_done};
use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::put;

/// A write whose idempotency key has the importer's shape, so that an erasure removes that key.
fn imported(key: &str, number: u32) -> Write {
    Write { idempotency_key: Some(format!("import-{number:032}-0")), ..put(key, "value") }
}

fn puts_of(node: &Node, key: &str) -> usize {
    let versions = node.history(key.as_bytes(), node.base().applied_size(), 10).unwrap();
    versions
        .iter()
        .filter(|version| version.parsed().unwrap().kind == scribe_proof::LeafKind::Put)
        .count()
}

/// Relays connections to `target`. Responses are lost while the switch is on, and turning it off closes the connections.
async fn lossy_relay(target: String) -> (PeerAddress, watch::Sender<bool>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let raft_addr = listener.local_addr().unwrap().to_string();
    let (switch, is_losing) = watch::channel(false);
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let Ok(mut far) = TcpStream::connect(&target).await else { continue };
            let mut is_losing = is_losing.clone();
            tokio::spawn(async move {
                let (mut from_near, mut to_near) = near.split();
                let (mut from_far, mut to_far) = far.split();
                let responses = async {
                    tokio::select! {
                        biased;
                        _ = is_losing.wait_for(|on| *on) => {}
                        _ = tokio::io::copy(&mut from_far, &mut to_near) => {}
                    }
                    let _ = is_losing.wait_for(|on| !on).await;
                };
                tokio::select! {
                    () = responses => {}
                    _ = tokio::io::copy(&mut from_near, &mut to_far) => {}
                }
            });
        }
    });
    (PeerAddress { raft_addr, http_addr: "127.0.0.1:1".to_owned() }, switch)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_that_loses_a_response_does_not_bring_an_erased_write_back() {
    let cluster = TestCluster::with(3, |options| options.consensus = Default::default()).await;
    let leader_id = cluster.leader().await;
    let leader = cluster.node(leader_id);
    let follower = cluster.node(cluster.follower().await);
    let (relay, lose_responses) = lossy_relay(cluster.raft_addr(leader_id)).await;
    follower.consensus().register_peer(leader_id, relay);
    follower.consensus().close_peer(leader_id);
    let server = TestServer::over(follower).await;
    let post = async |path| server.send("POST", path, &[], Some(b"event\n")).await.status;
    // This request opens the connection through the relay.
    assert_eq!(post("/v1/streams/first").await, 200);

    lose_responses.send_replace(true);
    let counts = || ["gone/stream", "gone/line"].map(|key| puts_of(leader, key));
    let erasure = async {
        eventually("the leader has both writes", async || counts() == [1, 1]).await;
        wait_done(leader, erase(leader, "gone/").await).await;
        lose_responses.send_replace(false);
    };
    let line = follower.append(imported("gone/line", 1));
    let (status, line, ()) =
        tokio::join!(post("/v1/streams/gone%2Fstream?keep_repeats=false"), line, erasure);
    leader.base().barrier().await.unwrap();
    assert_eq!(counts(), [1, 1], "{status}, {line:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_appends_a_retry_unless_an_erasure_can_have_covered_its_first_attempt() {
    let cluster = TestCluster::with(3, |options| options.consensus = Default::default()).await;
    let leader_id = cluster.leader().await;
    let leader = cluster.node(leader_id);
    let follower = cluster.node(cluster.follower().await).consensus();
    let before = leader.base().applied_size().get();
    leader.append(imported("gone/a", 1)).await.unwrap();
    wait_done(leader, erase(leader, "gone/").await).await;
    let after = leader.base().applied_size().get();
    let named = Write { idempotency_key: Some("named".to_owned()), ..put("gone/b", "value") };
    for (key, write, first_attempt_size) in [
        ("gone/a", imported("gone/a", 1), before),
        ("gone/b", named, before),
        ("gone/c", imported("gone/c", 2), after),
        ("kept", imported("kept", 3), before),
    ] {
        let mut job = JobMessage::new(&Job::Write(write)).unwrap().encode_to_vec();
        prost::encoding::uint64::encode(13, &first_attempt_size, &mut job);
        let jobs = vec![JobMessage::decode(&job[..]).unwrap()];
        let request = parts(&ForwardRequest { jobs, ..Default::default() });
        let wait = Wait::Deadline(Duration::from_secs(30));
        let body = follower.call(leader_id, Lane::Forward, kind::FORWARD, request, wait).await;
        let answer = ForwardAnswer::read(body.unwrap(), 1).unwrap();
        assert_eq!(puts_of(leader, key), 1, "{key}: {answer:?}");
    }
}
