//! The names at the root of the crate, as a program that embeds a node uses them.

use std::time::Duration;

use scribe::{
    AppendError, At, Condition, LeafIndex, Node, NodeOptions, Operation, ReadError, TreeSize,
    Write, init_cluster,
};
use scribe_client::wire::{AccessChange, Public};

use crate::access_support::change;
use crate::test_cluster::{TestCluster, free_address};
use crate::test_ledger::TestLedger;

async fn value_at(node: &Node, key: &str, size: u64) -> Option<String> {
    let entry = node.get_at(key, At::Size(TreeSize::new(size))).await.unwrap()?;
    Some(String::from_utf8(entry.value().to_vec()).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_read_sees_half_of_a_transaction() {
    let ledger = TestLedger::start().await;
    let node = &ledger.node;
    let both = |value| [Operation::put("debit", value), Operation::put("credit", value)];
    let first = node.transact(both("1")).await.unwrap();
    let last = node.transact(both("2")).await.unwrap();
    for size in 0..=last.tree_size.get() {
        let (debit, credit) =
            (value_at(node, "debit", size).await, value_at(node, "credit", size).await);
        assert_eq!(debit, credit, "at {size}");
    }
    assert_eq!(value_at(node, "debit", last.tree_size.get() - 1).await.unwrap(), "1");

    let stale = Condition::Version(first.entries[0].index);
    let refused =
        node.transact([Operation::delete("credit"), Operation::delete("debit").only_if(stale)]);
    assert!(matches!(refused.await, Err(AppendError::ConditionFailed { operation: 1, .. })));
    assert_eq!(node.get("credit").await.unwrap().unwrap().value(), "2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_gives_no_tombstone_no_system_entry_and_no_future() {
    let ledger = TestLedger::start().await;
    let node = &ledger.node;
    node.put("key", "value").await.unwrap();
    let deleted = node.delete("key").await.unwrap();
    assert_eq!(node.get("key").await, Ok(None));
    assert!(matches!(node.get("").await, Err(ReadError::Invalid(_))));
    let receipt = node.prove(deleted.index).await.unwrap();
    receipt.verify(&node.verifier_key().await.unwrap()).unwrap().check_key(b"key").unwrap();

    let later = deleted.tree_size.grown_by(100);
    assert!(matches!(node.get_at("key", At::Size(later)).await, Err(ReadError::BeyondTree { .. })));
    assert!(matches!(node.prove(later.next_index()).await, Err(ReadError::BeyondTree { .. })));
    let tomorrow = At::Time { timestamp_ms: deleted.timestamp_ms + 86_400_000 };
    assert!(matches!(node.get_at("key", tomorrow).await, Err(ReadError::Invalid(_))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_gives_each_entry_of_its_prefix_once_and_ends_with_its_node() {
    let ledger = TestLedger::start().await;
    let node = &ledger.node;
    // More than a page, and more than a segment.
    let writes = (0..700).map(|at| Write::put(format!("{}/{at}", at % 2), "value")).collect();
    let written = node.append_many(writes).await;
    let mut watch = node.watch("1/", LeafIndex::new(0));
    for appended in written.into_iter().skip(1).step_by(2) {
        assert_eq!(watch.next_entry().await.unwrap().index, appended.unwrap().index);
    }
    tokio::time::timeout(Duration::from_millis(10), watch.next_entry()).await.unwrap_err();
    let (entry, deleted) = tokio::join!(watch.next_entry(), node.delete("1/1"));
    assert_eq!(entry.unwrap().index, deleted.unwrap().index);

    let first = node.watch("", LeafIndex::new(0)).next_entry().await.unwrap();
    assert_eq!(first.parsed().unwrap().key, b"0/0", "system entries are left out");
    let (ended, ()) = tokio::join!(watch.next_entry(), node.shutdown());
    assert!(matches!(ended, Err(ReadError::Unavailable(_))), "{ended:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_of_a_ledger_with_authentication_writes_reads_and_proves() {
    let cluster = TestCluster::new(3).await;
    let close = AccessChange::Ledger { closed: true, public: Public::Nothing };
    change(cluster.node(1), vec![close]).await;
    assert!(cluster.node(1).append(Write::put("key", "without a token")).await.is_err());
    for id in 1..=3 {
        let (writer, other) = (cluster.node(id), cluster.node(id % 3 + 1));
        let value = format!("by node {id}");
        let written = writer.put("key", value.clone()).await.unwrap();
        let proved = other
            .prove(written.index)
            .await
            .unwrap()
            .verify(&writer.verifier_key().await.unwrap())
            .unwrap();
        proved.check_value(value.as_bytes()).unwrap();
        assert_eq!(proved.author, format!("n{id}").as_bytes());
        assert_eq!(other.get("key").await.unwrap().unwrap().value(), value);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_newest_key_verifies_a_receipt_of_an_older_entry() {
    let cluster = TestCluster::with(3, |options| options.publish_interval_ms = 3_600_000).await;
    let node = cluster.node(1);
    let written = node.put("key", "value").await.unwrap();
    node.prove(written.index).await.unwrap();
    let rotated = node.components().rotation.rotate_ledger_key().await.unwrap();
    for node in [2, 3, 1].map(|id| cluster.node(id)) {
        let (receipt, key) = (node.prove(written.index).await, node.verifier_key().await.unwrap());
        assert_eq!(key.to_text(), rotated.verifier_key);
        receipt.unwrap().verify(&key).unwrap();
    }
}

#[test]
fn a_cluster_is_made_once_and_never_from_a_part_of_another() {
    let directory = tempfile::tempdir().unwrap();
    let node = |name| NodeOptions {
        raft_addr: free_address(),
        ..NodeOptions::in_directory(directory.path().join(name))
    };
    let [a, b, c] = ["a", "b", "c"].map(node);
    let refusal = |nodes: &[&NodeOptions]| {
        let nodes: Vec<_> = nodes.iter().copied().cloned().collect();
        init_cluster(&nodes).unwrap_err().to_string()
    };
    let at = |address: &str| NodeOptions { raft_addr: address.to_owned(), ..b.clone() };
    assert!(refusal(&[]).contains("found 0"));
    assert!(refusal(&[&a, &at("127.0.0.1:0")]).contains("found `127.0.0.1:0`"));
    assert!(refusal(&[&a, &at(&a.raft_addr)]).contains("two nodes have the raft_addr"));
    assert!(refusal(&[&b, &at(&a.raft_addr)]).contains("two nodes have the key_dir"));
    assert_eq!(directory.path().read_dir().unwrap().count(), 0, "a refusal writes nothing");

    init_cluster(&[a.clone(), b.clone()]).unwrap();
    let key = || std::fs::read(a.key_dir.join("ledger.key")).unwrap();
    let first = key();
    init_cluster(&[a.clone(), b.clone()]).unwrap();
    assert_eq!(key(), first);
    assert!(refusal(&[&c, &a]).contains("1 of 2 are members"));
    assert!(!c.key_dir.exists());

    std::fs::remove_file(b.key_dir.join("cluster.toml")).unwrap();
    assert!(refusal(&[&c, &b]).contains("a node that ran alone"));
    assert!(!c.key_dir.exists());
}
