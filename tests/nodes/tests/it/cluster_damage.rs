//! Sealed log entries that the leader cannot read, and a follower that needs them.

use std::os::unix::fs::FileExt as _;
use std::path::Path;

use crate::files::segment_files;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{append_all, check_log, put, uncompressed};

/// Flips bits in the frames of a segment. A second call repairs them.
fn flip(path: &Path) {
    let file = std::fs::File::options().read(true).write(true).open(path).unwrap();
    // Many bytes: a single one may lie where no reader looks.
    let mut bytes = [0; 512];
    let at = 24 * 1_024;
    file.read_exact_at(&mut bytes, at).unwrap();
    for byte in &mut bytes {
        *byte ^= 0x20;
    }
    file.write_all_at(&bytes, at).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_sealed_entry_is_sent_as_segment() {
    let mut cluster = TestCluster::with(3, uncompressed).await;
    let away = cluster.follower().await;
    cluster.stop(away).await;
    let through = cluster.leader().await;
    // Two sealed segments: old enough that a start does not check them, too new to be sent as files. The loop counts
    // bytes because sealing takes time.
    let bytes = cluster.options(through).segment_bytes_max * 5 / 2;
    let mut round = 0;
    while cluster.node(through).log_stats().bytes_written < bytes {
        let write = |n: usize| put(&format!("key {n}"), &format!("{round} {}", "x".repeat(100)));
        append_all(cluster.node(through), (0..50).map(write)).await;
        round += 1;
    }
    eventually("both have sealed", async || {
        cluster.ids().iter().all(|id| cluster.node(*id).sealed_segments() == 2)
    })
    .await;
    assert_eq!(cluster.node(through).consensus().metrics().purged, None);
    // The restart empties the cache of log entries.
    let present = cluster.ids();
    for id in &present {
        cluster.stop(*id).await;
    }
    for id in &present {
        flip(&segment_files(&cluster.data_dir(*id))[0]);
        cluster.start(*id).await;
    }
    let leader = cluster.leader().await;
    cluster.start(away).await;
    // When the stream ends, Raft purges the unreadable entries and sends a snapshot.
    eventually("the leader purges its log entries", async || {
        cluster.node(leader).consensus().metrics().purged.is_some()
    })
    .await;
    // The file is damaged as well, so no follower accepts it. Repair it.
    for id in &present {
        flip(&segment_files(&cluster.data_dir(*id))[0]);
    }
    let (size, _) = cluster.same_everywhere().await;
    check_log(cluster.node(away), size.get()).await;
    let (fetched, _) = cluster.node(away).consensus().catch_up().bytes();
    assert!(fetched > 0, "the node caught up by entries alone");
}
