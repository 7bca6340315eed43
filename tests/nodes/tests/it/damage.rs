//! Damaged files of a stopped node, one test per kind of file: what the next start and `check` do. The store's own
//! tests flip every byte.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use scribe_node::node::options::{NodeOptions, StartError};
use scribe_node::node::{AppendError, Condition, Node, ReadError};
use scribe_store::store::view::index::IndexKind;
use scribe_store::world::disk::simulated::SimDisk;

use crate::files::{files, flip, segment_files, wait_for_closed_index};
use crate::test_ledger::{TestLedger, append_all, options, put, wait_until};

/// A stopped ledger with sealed segments and an open one.
async fn stopped() -> TestLedger {
    let ledger = TestLedger::start().await;
    for round in 0..3 {
        let write = |n: usize| put(&format!("key {n}"), &format!("round {round} value {n}"));
        append_all(&ledger.node, (0..400).map(write)).await;
    }
    wait_until(|| ledger.node.sealed_segments() >= 2).await;
    ledger.node.shutdown().await;
    wait_for_closed_index(&ledger.options.data_dir.join("index"));
    ledger
}

async fn start(ledger: &TestLedger) -> Result<Node, StartError> {
    Node::start(ledger.options.clone()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lone_node_with_a_damaged_frame_does_not_start() {
    let ledger = stopped().await;
    let last = segment_files(&ledger.options.data_dir).pop().unwrap();
    flip(&last, 64 + 100);
    let error = start(&ledger).await.unwrap_err();
    assert!(error.to_string().contains("is damaged at byte"), "{error}");
    assert!(error.hint().is_some(), "the error has a hint");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_sealed_segment_is_named_and_the_rest_is_served() {
    // In the middle, and in the first entries, which a start reads.
    for offset in [None, Some(64 + 64 + 10), Some(64 + 400)] {
        check_flip_in_first_segment(offset).await;
    }
}

async fn check_flip_in_first_segment(offset: Option<usize>) {
    let ledger = stopped().await;
    let first = segment_files(&ledger.options.data_dir).remove(0);
    let middle = fs::read(&first).unwrap().len() / 2;
    flip(&first, offset.unwrap_or(middle));
    let node = start(&ledger).await.unwrap();
    let damage = node.check(|_, _| {}).unwrap_err().to_string();
    let name = first.file_name().unwrap().to_string_lossy().into_owned();
    assert!(damage.contains(&name), "{damage} should name {name}");
    // Other segments are served, and writes succeed.
    let size = node.base().applied_size();
    let newest = node.latest(b"key 399", size).unwrap().unwrap();
    assert_eq!(newest.value(), "round 2 value 399");
    node.append(put("still", "works")).await.unwrap();
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_tree_file_is_named_or_rebuilt() {
    let ledger = stopped().await;
    let tree = ledger.options.data_dir.join("tree/L0");
    flip(&tree, 40);
    match start(&ledger).await {
        Ok(node) => {
            // The start has rebuilt the file, or the check names it.
            if let Err(damage) = node.check(|_, _| {}) {
                assert!(damage.to_string().contains("L0"), "{damage}");
            }
            node.shutdown().await;
        }
        // The tree no longer has the root that was signed last.
        Err(error) => assert!(error.to_string().contains("root hash"), "{error}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_index_is_rebuilt() {
    let ledger = stopped().await;
    let index = ledger.options.data_dir.join("index");
    for path in files(&index).iter().map(|name| index.join(name)) {
        let length = fs::metadata(&path).unwrap().len();
        fs::write(&path, vec![0xa5; length as usize]).unwrap();
    }
    let node = start(&ledger).await.unwrap();
    node.check(|_, _| {}).unwrap();
    let size = node.base().applied_size();
    assert_eq!(node.latest(b"key 7", size).unwrap().unwrap().value(), "round 2 value 7");
    assert_eq!(node.history(b"key 7", size, 10).unwrap().len(), 3);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_manifest_is_named_or_rebuilt() {
    let ledger = stopped().await;
    flip(&ledger.options.data_dir.join("MANIFEST"), 30);
    match start(&ledger).await {
        Ok(node) => {
            node.check(|_, _| {}).unwrap();
            node.shutdown().await;
        }
        Err(error) => assert!(error.to_string().contains("MANIFEST"), "{error}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_starts_with_one_damaged_vote_slot_but_not_with_two() {
    let ledger = stopped().await;
    let vote = ledger.options.data_dir.join("vote");
    flip(&vote, 20);
    let node = start(&ledger).await.unwrap();
    node.append(put("still", "works")).await.unwrap();
    node.shutdown().await;
    flip(&vote, 20);
    flip(&vote, 21);
    flip(&vote, 4_096 + 20);
    let error = start(&ledger).await.unwrap_err();
    assert!(error.to_string().contains("vote"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_unreadable_tree_files_still_publishes() {
    let directory = tempfile::tempdir().unwrap();
    let options = NodeOptions {
        data_dir: "/data".into(),
        segment_bytes_max: 8 * 1_024,
        segment_leaves_max: 24,
        ..options(directory.path())
    };
    let disk = SimDisk::new();
    let started = Node::start_on(options, Arc::new(disk.clone()), IndexKind::Memory);
    let node = started.await.unwrap();
    let write = async |round: usize| {
        append_all(&node, (0..20).map(|n| put(&format!("key {n}"), &format!("{round}")))).await;
    };
    for round in 0..10 {
        write(round).await;
    }
    wait_until(|| node.sealed_segments() >= 4).await;
    // Every root hash needs this page, because no tile is full yet.
    assert!(disk.lose(Path::new("/data/tree/L0"), 0));
    write(10).await;
    let published = tokio::select! {
        published = node.base().publish(node.base().applied_size()) => published.unwrap(),
        reason = node.fatal() => panic!("the node ends over derived data: {reason}"),
    };
    assert_eq!(published.root, node.base().root_at(published.size).unwrap());
    node.shutdown().await;
}

/// Damages the first block of each table. Tables may be merged and deleted meanwhile.
fn damage_tables(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            damage_tables(&path);
        } else if directory.ends_with("tables")
            && let Ok(table) = fs::File::options().write(true).open(&path)
        {
            table.write_all_at(&[0xa5; 16], 60).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_key_index_is_rebuilt_while_the_node_runs() {
    let ledger = TestLedger::start_with(|options| options.index_cache_bytes = 0).await;
    append_all(&ledger.node, (0..1_000).map(|n| put(&format!("key {n}"), "value"))).await;
    wait_until(|| ledger.node.sealed_segments() >= 2).await;
    let size = ledger.node.base().applied_size();
    wait_until(|| {
        damage_tables(&ledger.options.data_dir.join("index"));
        // A history comes from no cache, and passes no filter of keys.
        let found = ledger.node.history(b"key 1000", size, 1);
        matches!(found, Err(ReadError::Damaged(_)))
    })
    .await;
    wait_until(|| !ledger.node.index_is_damaged()).await;
    assert_eq!(ledger.node.latest(b"key 1000", size).unwrap().map(drop), None);
    let mut write = put("key 1", "again");
    write.condition = Condition::Absent;
    let refused = ledger.node.append(write).await.unwrap_err();
    assert!(matches!(refused, AppendError::ConditionFailed { .. }), "{refused}");
}
