//! Power cuts at chosen operations of a simulated disk. The next start must find every acknowledged write, unchanged,
//! at its leaf index.

use std::path::PathBuf;

use scribe_node::node::options::NodeOptions;
use scribe_node::node::{AppendError, Appended, Node};
use scribe_proof::index::TreeSize;
use scribe_scale::scaled;
use scribe_store::store::view::index::IndexKind;
use scribe_store::world::disk::Disk;
use scribe_store::world::disk::simulated::SimDisk;
use std::sync::Arc;
use std::time::Duration;

use crate::test_ledger::{check_log, options, put};

fn sim_options(directory: &std::path::Path) -> NodeOptions {
    NodeOptions {
        data_dir: PathBuf::from("/data"),
        segment_bytes_max: 8 * 1_024,
        segment_leaves_max: 24,
        publish_interval_ms: 5,
        ..options(directory)
    }
}

async fn start(options: &NodeOptions, disk: &SimDisk) -> Result<Node, Box<dyn std::error::Error>> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let started = Node::start_on(options.clone(), disk, IndexKind::Memory);
    Ok(tokio::time::timeout(Duration::from_secs(20), started).await??)
}

/// Writes until the power cut. Returns the acknowledged writes.
async fn write_until_cut(node: &Node, disk: &SimDisk, round: u64) -> Vec<(String, Appended)> {
    let mut acknowledged = Vec::new();
    for n in 0..40 {
        let keys: Vec<String> = (0..4).map(|k| format!("{round}/{n}/{k}")).collect();
        let writes = keys.iter().map(|key| put(key, &format!("value of {key}"))).collect();
        let outcomes = tokio::select! {
            outcomes = node.append_many(writes) => outcomes,
            _ = node.fatal() => break,
        };
        for (key, outcome) in keys.into_iter().zip(outcomes) {
            match outcome {
                Ok(appended) => acknowledged.push((key, appended)),
                Err(AppendError::UnknownOutcome | AppendError::Unavailable(_)) => {}
                Err(other) => panic!("a power cut is no reason for `{other}`"),
            }
        }
        if disk.crashed() {
            break;
        }
    }
    acknowledged
}

async fn check_acknowledged(node: &Node, acknowledged: &[(String, Appended)]) {
    let size = node.base().applied_size();
    for (key, appended) in acknowledged {
        let entry = node.version(key.as_bytes(), appended.index).unwrap().unwrap_or_else(|| {
            panic!("acknowledged write {key} at index {} is gone (size {size})", appended.index)
        });
        assert_eq!(entry.value(), format!("value of {key}"));
        assert_eq!(entry.leaf_hash(), appended.leaf_hash, "acknowledged write {key} is unchanged");
    }
}

/// Runs a node until disk operation `cut`, and checks the next start. Returns `false` if the run ended before.
async fn survives_cut_at(cut: u64, seed: u64) -> bool {
    let directory = tempfile::tempdir().unwrap();
    let options = sim_options(directory.path());
    let disk = SimDisk::new();
    disk.crash_at(cut);
    let mut acknowledged = Vec::new();
    if let Ok(node) = start(&options, &disk).await {
        acknowledged = write_until_cut(&node, &disk, 0).await;
        node.shutdown().await;
    }
    let was_cut = disk.crashed();
    let survivor = disk.crash(seed);
    let node = start(&options, &survivor).await.unwrap_or_else(|error| {
        panic!("no start after a cut at operation {cut}, seed {seed}: {error}")
    });
    check_acknowledged(&node, &acknowledged).await;
    check_log(&node, node.base().applied_size().get()).await;
    let after = node.append(put("after", "the cut")).await.unwrap();
    assert!(acknowledged.iter().all(|(_, appended)| appended.index < after.index));
    node.base().publish(after.tree_size).await.unwrap();
    node.shutdown().await;
    was_cut
}

/// Cuts the power at the operations of start, append, sync, seal, tree, manifest, vote and publish.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn power_cut_loses_no_acknowledged_write() {
    let mut cut = 0;
    let mut cuts = 0;
    loop {
        if !survives_cut_at(cut, cut * 31 + 7).await {
            break;
        }
        cuts += 1;
        // A full run takes every operation of the start, then every third: frames and segments repeat the same steps.
        cut += if cut < 60 { scaled(10, 1) } else { scaled(31, 3) };
    }
    println!("{cuts} power cuts survived");
    assert!(cuts > scaled(6, 60), "only {cuts} cuts: the run must be long enough to seal segments");
}

/// Control: the checks must find the writes that a disk without syncs loses.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_that_ignores_syncs_loses_acknowledged_writes() {
    let directory = tempfile::tempdir().unwrap();
    let options = sim_options(directory.path());
    let mut lost = false;
    for seed in 0..10 {
        let disk = SimDisk::new();
        disk.ignore_syncs(true);
        let fresh = tempfile::tempdir().unwrap();
        let options = NodeOptions { key_dir: fresh.path().join("keys"), ..options.clone() };
        let Ok(node) = start(&options, &disk).await else {
            continue;
        };
        let acknowledged = write_until_cut(&node, &disk, seed).await;
        assert!(!acknowledged.is_empty());
        let survivor = disk.crash(seed);
        node.shutdown().await;
        let found = match start(&options, &survivor).await {
            Ok(node) => {
                let size = node.base().applied_size();
                node.shutdown().await;
                size
            }
            Err(_) => TreeSize::EMPTY,
        };
        lost = acknowledged.iter().any(|(_, appended)| !found.contains(appended.index));
        if lost {
            break;
        }
    }
    assert!(
        lost,
        "without syncs, power cuts must lose acknowledged writes, or this test proves nothing"
    );
}
