//! Restored or copied directories: a node must not sign what contradicts its earlier signatures.

use std::path::Path;

use scribe_node::node::options::NodeOptions;
use scribe_node::node::repair::{TrustError, Trusted, new_keys, trust_checkpoint};
use scribe_node::node::{AppendError, Node, PublishError};
use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use scribe_proof::key::SigningKey;
use scribe_proof::{Checkpoint, SignedCheckpoint};
use scribe_store::keys::{LAST_SIGNED_FILE, LastSigned};

use scribe_client::{Client, Wait};

use crate::files::copy_dir;
use crate::processes::{NodeProcess, command, impatient, outcome, patient};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, check_log, publish, put, start_again};

const HINT: &str = "scribe repair --trust-checkpoint";

fn forget(options: &NodeOptions) {
    std::fs::remove_file(options.key_dir.join(LAST_SIGNED_FILE)).unwrap();
}

/// Checks that a node serves reads, signs and writes nothing, and gives the hint.
async fn check_withheld(node: &Node, key: &str) {
    let size = node.base().applied_size();
    assert!(node.latest(key.as_bytes(), size).unwrap().is_some());
    assert!(node.ready().unwrap_err().contains(HINT));
    let mut refused = node.append(put("new", "value")).await;
    // A follower repeats the write until its deadline, which may fall into the last attempt.
    if refused == Err(AppendError::UnknownOutcome) {
        refused = node.append(put("new", "value")).await;
    }
    match refused {
        Err(AppendError::Unavailable(reason)) => assert!(reason.contains(HINT), "{reason}"),
        other => panic!("{other:?}"),
    }
    match node.base().publish(size).await {
        Err(PublishError::Unavailable(reason)) => assert!(reason.contains(HINT), "{reason}"),
        other => panic!("{other:?}"),
    }
    assert!(node.checkpoint().is_none());
}

fn refusal(options: &NodeOptions, note: &str) -> String {
    match trust_checkpoint(options, Trusted::Note(note)).unwrap_err() {
        TrustError::Refused(rule) => rule,
        TrustError::Start(error) => panic!("{error}"),
    }
}

fn ledger_key(dir: &Path) -> SigningKey {
    let text = std::fs::read_to_string(dir.join("ledger.key")).unwrap();
    SigningKey::parse(text.trim_end()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_without_last_signed_sign_nothing() {
    let mut ledger = TestLedger::start().await;
    let early = publish(&ledger.node, "key").await;
    ledger.node.shutdown().await;
    let options = ledger.options.clone();
    let copy = ledger.directory.path().join("copy");
    copy_dir(&options.data_dir, &copy);
    ledger.node = start_again(&options).await;
    let newest = publish(&ledger.node, "key").await;
    let size = ledger.node.base().applied_size();
    ledger.node.shutdown().await;

    forget(&options);
    let node = Node::start(options.clone()).await.unwrap();
    check_withheld(&node, "key").await;
    assert_eq!(node.base().applied_size(), size, "nothing was written at start");
    node.shutdown().await;

    // Another key, a divergent history, and a tree that is too large.
    let key = ledger_key(&options.key_dir);
    let signed = |key: &SigningKey, size, root| {
        let head = Checkpoint::new(key.name(), size, root);
        SignedCheckpoint::sign(head, &[key]).unwrap().to_text()
    };
    let stranger = SigningKey::from_seed(key.name(), &[9; 32]).unwrap();
    for (note, expected) in [
        (signed(&stranger, newest.size, newest.root), "is not signed by a key of this ledger"),
        (signed(&key, newest.size, Hash([7; 32])), "the history differs"),
        (signed(&key, newest.size.grown_by(1), Hash([7; 32])), "entries are missing"),
        ("nonsense".to_owned(), "no checkpoint"),
    ] {
        let refused = refusal(&options, &note);
        assert!(refused.contains(expected), "{refused}");
        assert_eq!(LastSigned::load(&options.key_dir).unwrap(), None);
    }
    trust_checkpoint(&options, Trusted::Note(&newest.note)).unwrap();
    let last = LastSigned::load(&options.key_dir).unwrap().unwrap();
    assert_eq!((last.size, last.root), (newest.size, newest.root));
    // An earlier checkpoint changes nothing.
    trust_checkpoint(&options, Trusted::Note(&early.note)).unwrap();
    assert_eq!(LastSigned::load(&options.key_dir).unwrap(), Some(last));
    ledger.node = start_again(&options).await;
    ledger.put("key", "3").await;
    check_log(&ledger.node, ledger.node.base().applied_size().get()).await;
    ledger.node.shutdown().await;

    // The data lacks signed entries, so the newest checkpoint is refused.
    std::fs::remove_dir_all(&options.data_dir).unwrap();
    std::fs::rename(&copy, &options.data_dir).unwrap();
    forget(&options);
    let refused = refusal(&options, &newest.note);
    assert!(refused.contains("entries are missing"), "{refused}");
    let node = Node::start(options.clone()).await.unwrap();
    check_withheld(&node, "key").await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_start_no_second_ledger_in_an_empty_directory() {
    let ledger = TestLedger::start().await;
    let newest = publish(&ledger.node, "key").await;
    ledger.node.shutdown().await;
    let options = ledger.options.clone();
    std::fs::remove_dir_all(&options.data_dir).unwrap();
    // With `last-signed`, the node does not start. Without it, as from a backup, the node writes and signs nothing.
    let refused = Node::start(options.clone()).await.unwrap_err().to_string();
    assert!(refused.contains("holds 0 leaves"), "{refused}");
    forget(&options);
    let node = Node::start(options.clone()).await.unwrap();
    assert_eq!(node.base().applied_size(), TreeSize::EMPTY);
    assert!(node.append(put("new", "value")).await.is_err());
    assert!(node.base().publish(TreeSize::new(1)).await.is_err());
    node.shutdown().await;
    let refused = refusal(&options, &newest.note);
    assert!(refused.contains("entries are missing"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_last_signed_is_repaired_from_a_checkpoint() {
    let mut ledger = TestLedger::start().await;
    let newest = publish(&ledger.node, "key").await;
    ledger.node.shutdown().await;
    let path = ledger.options.key_dir.join(LAST_SIGNED_FILE);
    std::fs::write(&path, "torn").unwrap();
    let refused = Node::start(ledger.options.clone()).await.unwrap_err();
    assert!(refused.hint().unwrap().contains(HINT), "{refused}");
    trust_checkpoint(&ledger.options, Trusted::Note(&newest.note)).unwrap();
    ledger.node = start_again(&ledger.options).await;
    ledger.put("key", "2").await;
    check_log(&ledger.node, ledger.node.base().applied_size().get()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_without_last_signed_does_not_cosign() {
    let mut cluster = TestCluster::new(3).await;
    let id = cluster.leader().await;
    publish(cluster.node(id), "key").await;
    cluster.stop(id).await;
    std::fs::remove_file(cluster.key_dir(id).join(LAST_SIGNED_FILE)).unwrap();
    cluster.start(id).await;
    let other = cluster.all_but(id)[0];
    let published = publish(cluster.node(other), "key").await;
    eventually("the node follows", async || {
        cluster.node(id).base().applied_size() >= published.size
    })
    .await;
    assert!(cluster.node(id).ready().unwrap_err().contains(HINT));
    assert_eq!(LastSigned::load(&cluster.key_dir(id)).unwrap(), None);
    let name = format!("/node/{id} ");
    assert!(!published.note.contains(&name), "{}", published.note);

    cluster.stop(id).await;
    let options = cluster.options(id).clone();
    trust_checkpoint(&options, Trusted::Note(&published.note)).unwrap();
    cluster.start(id).await;
    let size = publish(cluster.node(id), "key").await.size;
    eventually("the node cosigns again", async || {
        let shown = cluster.node(other).checkpoint().unwrap();
        shown.size >= size && shown.note.contains(&name)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_from_backups_signs_only_after_trust_checkpoint() {
    let mut cluster = TestCluster::new(3).await;
    let id = cluster.leader().await;
    let newest = publish(cluster.node(id), "key").await;
    let ids = cluster.ids();
    for id in &ids {
        cluster.stop(*id).await;
    }
    for id in &ids {
        // docs/keys.md: back up the keys, and not `last-signed`.
        std::fs::remove_file(cluster.key_dir(*id).join(LAST_SIGNED_FILE)).unwrap();
        cluster.start(*id).await;
    }
    for id in &ids {
        eventually("the entry is served", async || {
            let node = cluster.node(*id);
            node.latest(b"key", node.base().applied_size()).unwrap().is_some()
        })
        .await;
    }
    // Each follower repeats its write until the deadline, so the nodes are asked at the same time.
    futures::future::join_all(ids.iter().map(|id| check_withheld(cluster.node(*id), "key"))).await;
    for id in &ids {
        cluster.stop(*id).await;
        trust_checkpoint(cluster.options(*id), Trusted::Note(&newest.note)).unwrap();
    }
    for id in &ids {
        cluster.start(*id).await;
    }
    let leader = cluster.leader().await;
    assert!(publish(cluster.node(leader), "key").await.size > newest.size);
    cluster.same_everywhere().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn trust_checkpoint_command_needs_a_stopped_node() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = NodeProcess::new(directory.path().join("node"));
    node.start(&["--publish-interval", "1h"]);
    let client = Client::builder(node.url()).retry(patient()).build().unwrap();
    let publish = async |key: &str| {
        let put = client.put(key, "value").wait(Wait::Published);
        put.send().await.unwrap();
        client.checkpoint().await.unwrap().to_text()
    };
    let newest = publish("key").await;
    node.terminate().await;
    let (dir, keys) = (node.data_dir(), node.key_dir());
    let file = directory.path().join("newest.txt");
    let repair = |note: &str| {
        std::fs::write(&file, note).unwrap();
        let mut command = command(directory.path(), &["repair", "--trust-checkpoint"]);
        command.arg(&file).arg("--data-dir").arg(&dir).arg("--key-dir").arg(&keys);
        let (code, _, said) = outcome(&mut command);
        (code, said)
    };
    std::fs::remove_file(keys.join(LAST_SIGNED_FILE)).unwrap();
    node.start(&[]);
    let impatient = Client::builder(node.url()).retry(impatient()).build().unwrap();
    let found = client.get("key").send().await.unwrap().unwrap();
    assert_eq!(found.bytes, "value");
    let refused = impatient.put("key", "2").send().await.unwrap_err();
    assert!(refused.to_string().contains(HINT), "{refused}");
    let health = client.health().await.unwrap();
    assert!(health.reason.unwrap().contains(HINT));
    assert!(impatient.checkpoint().await.is_err());
    let (code, said) = repair(&newest);
    assert_eq!(code, 2, "the node runs: {said}");
    node.terminate().await;

    let (code, said) = repair(&newest.replacen('\n', "\n9", 1));
    assert_eq!(code, 3, "{said}");
    let (code, said) = repair(&newest);
    assert_eq!(code, 0, "{said}");
    node.start(&[]);
    publish("key").await;
    node.terminate().await;
}

/// A key made in advance, and a copy of the data, are a new ledger.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_of_the_data_signs_under_new_keys_after_repair() {
    let ledger = TestLedger::start().await;
    ledger.put("key", "1").await;
    ledger.node.shutdown().await;
    let options =
        NodeOptions { key_dir: ledger.directory.path().join("new-keys"), ..ledger.options.clone() };
    std::fs::create_dir(&options.key_dir).unwrap();
    let key = scribe_store::keys::new_ledger_key(Some("example.com/again")).unwrap();
    scribe_store::keys::write_new_key(&options.key_dir.join("ledger.key"), &key).unwrap();
    let refused = Node::start(options.clone()).await.unwrap_err();
    assert!(refused.hint().unwrap().contains("--new-keys"), "{refused}");
    new_keys(&options).unwrap();
    let node = Node::start(options).await.unwrap();
    check_log(&node, node.base().applied_size().get()).await;
    node.shutdown().await;
}
