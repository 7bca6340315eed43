//! Each node of a cluster proves its answers about keys at a given tree size, also during writes and over HTTP.

use std::collections::BTreeMap;
use std::fs;

use scribe_client::{Client, MemoryPin, VerifyingClient};
use scribe_node::node::Node;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{LeafKind, SystemKind};
use scribe_proof::policy::Policy;
use scribe_proof::{Answer, Question};

use crate::sorting_support::when_sorted;
use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, append_all, delete, put};

#[tokio::test(flavor = "multi_thread")]
async fn all_pages_of_proved_keys_speak_of_the_same_entries() {
    let server = TestServer::start().await;
    let writes = (0..2_100).map(|n| put(&format!("k/{n:04}"), "v"));
    append_all(&server.node, writes).await;
    let policy = Policy::parse(&server.node.ledger().policy).unwrap();
    let client = Client::new(format!("http://{}", server.addr)).unwrap();
    let client = VerifyingClient::new(client, policy, MemoryPin::default()).unwrap();
    let keys = client.keys("k/", None).await.unwrap();
    assert_eq!(keys.len(), 2_100);
    let at = keys.at();
    append_all(&server.node, std::iter::once(put("k/new", "v"))).await;
    let again = client.keys("k/", Some(at.get())).await.unwrap();
    assert_eq!((again.at(), again.get()), (at, keys.get()));
    assert_eq!(client.keys("k/", None).await.unwrap().len(), 2_101);
}

/// What the versions in the store say, without any proof.
fn expected(node: &Node, at: TreeSize) -> BTreeMap<Vec<u8>, (LeafIndex, LeafKind)> {
    let keys = node.scan_steps(b"", None, at, 1_000, usize::MAX).unwrap().0;
    keys.into_iter().map(|(key, version)| (key.to_vec(), (version.index, version.kind))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_proves_the_same_under_a_majority() {
    let cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    for round in 0..2 {
        let writes = (0..60).map(|n| match n % 7 {
            3 => delete(&format!("k{}", n % 20)),
            _ => put(&format!("k{}", n % 20 + 10 * round), "v"),
        });
        append_all(cluster.node(leader), writes).await;
        let policy = Policy::parse(&cluster.node(leader).ledger().policy).unwrap();
        for id in cluster.ids() {
            let node = cluster.node(id);
            let covers = node.base().barrier().await.unwrap();
            let all = Question::list(b"", None);
            let answered =
                when_sorted(|| node.components().proofs.answer(all.clone(), None, covers)).await;
            let answer = Answer::parse(&answered.text).unwrap();
            let found = answer.verify(&policy, &all, None).unwrap();
            let listed: BTreeMap<_, _> = found
                .versions
                .iter()
                .map(|found| (found.key.clone(), (found.index, found.kind)))
                .collect();
            assert_eq!(listed, expected(node, found.at()), "node {id}");
            // An earlier size, under the same checkpoint.
            let at = TreeSize::new(30);
            let question = Question::latest(b"k4");
            let answered =
                when_sorted(|| node.components().proofs.answer(question.clone(), Some(at), covers))
                    .await;
            let answer = Answer::parse(&answered.text).unwrap();
            let found = answer.verify(&policy, &question, Some(at)).unwrap();
            let index = found.versions.first().map(|found| found.index);
            assert_eq!(index, expected(node, at).get(&b"k4"[..]).map(|found| found.0));
        }
    }
    // Nothing new: the last state entry serves all of them.
    let size = cluster.node(leader).base().applied_size();
    let question = Question::latest(b"k4");
    let covers = cluster.node(leader).base().barrier().await.unwrap();
    cluster.node(leader).components().proofs.answer(question, None, covers).await.unwrap();
    assert_eq!(cluster.node(leader).base().applied_size(), size);
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_that_cannot_sort_hands_over() {
    let cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    // These keys need a run on the disk, and the leader cannot make its directory.
    fs::write(cluster.data_dir(leader).join("order"), "").unwrap();
    append_all(cluster.node(leader), (0..1_000).map(|n| put(&format!("{n:0900}"), "v"))).await;
    let covers = cluster.node(leader).base().applied_size();
    let asked = cluster.node(cluster.all_but(leader)[0]);
    eventually("another node answers", async || {
        asked.components().proofs.answer(Question::latest(b"k"), None, covers).await.is_ok()
    })
    .await;
    assert_ne!(cluster.leader().await, leader);

    // It remembers its fault, so it steps down again before any question fails.
    let term = asked.health().current_term;
    let _ =
        asked.components().members.administer(scribe_node::node::Change::Transfer(leader)).await;
    eventually("it has led, and another node leads", async || {
        asked.health().current_term >= term + 2 && cluster.leader().await != leader
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn state_ends_its_checkpoint_also_beside_writers() {
    let ledger = TestLedger::start_with(|options| options.publish_interval_ms = 5).await;
    // So many that their entries follow the state entry in its frame.
    let mut writers = tokio::task::JoinSet::new();
    for writer in 0..32 {
        let node = ledger.node.clone();
        writers.spawn(async move {
            for n in 0..100_000 {
                if node.append(put(&format!("k{writer}"), &n.to_string())).await.is_err() {
                    return;
                }
            }
        });
    }
    for _ in 0..4 {
        let size = ledger.put("mine", "v").await.tree_size;
        let question = Question::latest(b"mine");
        let answered = ledger.node.components().proofs.answer(question, None, size).await.unwrap();
        assert!(answered.found.at() >= size);
        let entry = answered.found.entry.as_ref().unwrap();
        assert_eq!(entry.index().tree_size(), size);
    }
    writers.shutdown().await;
    let all = (0..ledger.node.base().applied_size().get())
        .map(|index| ledger.node.entry(LeafIndex::new(index)).unwrap().unwrap());
    let states =
        all.filter(|entry| entry.parsed().unwrap().system_kind() == Some(SystemKind::State));
    assert_eq!(states.count(), 4, "a state entry got no checkpoint, and was written again");
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_over_http_name_what_is_wrong() {
    let server = TestServer::start().await;
    server.must_put("k", b"v").await;
    let reply = server.get("/v1/answer?proves=latest&key=k").await;
    assert_eq!(reply.status, 200, "{}", reply.text());
    let answer = Answer::parse(&reply.text()).unwrap();
    assert_eq!(reply.header("scribe-tree-size").unwrap(), answer.at().to_string());
    assert!(reply.header("scribe-index").is_some());
    for wrong in [
        "",
        "?proves=all",
        "?proves=latest",
        "?proves=latest&key=k&prefix=k",
        "?proves=history&key=k&end=l",
        "?proves=list&key=k",
        "?proves=list&prefix=k&start=a",
        "?proves=list&start=b&end=a",
    ] {
        server.get(&format!("/v1/answer{wrong}")).await.problem(400, "invalid_argument");
    }
    server.get("/v1/answer?proves=latest&key=").await.problem(400, "invalid_key");
    server.get("/v1/answer?proves=latest&key=k&at=9999").await.problem(400, "future");
}

/// Each checkpoint and each start reads the history of the empty key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: `.ci/run large` runs it"]
async fn large_run_is_merged_before_it_is_due_and_without_a_question() {
    let ledger = TestLedger::start_with(|options| options.segment_bytes_max = 64 << 20).await;
    let node = &ledger.node;
    ledger.put("first", "value").await;
    when_sorted(|| {
        node.components().proofs.answer(
            Question::latest(b"first"),
            None,
            node.base().applied_size(),
        )
    })
    .await;
    for part in 0..263 {
        append_all(node, (0..1_000).map(|key| put(&format!("{key}/{part}"), ""))).await;
    }
    let run = ledger.options.data_dir.join("order/0-262144.run");
    eventually("the run is merged", async || run.exists()).await;
    append_all(node, (0..8_000).map(|key| put(&format!("{key}/last"), ""))).await;
    // The node verifies each answer. This one is from that run.
    node.components()
        .proofs
        .answer(Question::latest(b"7/7"), None, node.base().applied_size())
        .await
        .unwrap();
}
