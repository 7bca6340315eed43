//! `archive_keep` bounds the disk of a node that joins, and of a read replica.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use object_store::{ObjectStore, ObjectStoreExt as _};
use scribe_node::node::options::{FollowOptions, NodeOptions};
use scribe_node::node::restore::follow;
use scribe_node::node::{Change, Node};
use scribe_proof::index::LeafIndex;
use scribe_store::archive::Bucket;
use scribe_store::archive::progress::ArchiveOptions;

use crate::archive_support::{SEGMENTS_KEPT, archive, archived, fill, segments_in, store};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{check_log, options, put};

const SEGMENT_BYTES: u64 = 64 * 1_024;

fn keeping(store: &Arc<dyn ObjectStore>) -> Option<ArchiveOptions> {
    let keep_bytes = Some(SEGMENTS_KEPT as u64 * SEGMENT_BYTES);
    archive(store).map(|archive| ArchiveOptions { keep_bytes, ..archive })
}

/// The most segment files that a directory holds while `work` runs.
async fn most_segments(data_dir: PathBuf, work: impl Future<Output = ()>) -> usize {
    let seen = Arc::new((AtomicUsize::new(0), AtomicBool::new(false)));
    let shared = Arc::clone(&seen);
    let watcher = tokio::spawn(async move {
        while !shared.1.load(Relaxed) {
            shared.0.fetch_max(segments_in(&data_dir), Relaxed);
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
    });
    work.await;
    seen.1.store(true, Relaxed);
    watcher.await.unwrap();
    seen.0.load(Relaxed)
}

/// A member with 25 segments, which it keeps and has archived.
async fn leader_of_many_segments(store: &Arc<dyn ObjectStore>) -> TestCluster {
    let cluster = TestCluster::with(1, |options| options.archive = archive(store)).await;
    let leader = cluster.node(1);
    while leader.sealed_segments() < 25 {
        leader
            .append(put(&leader.base().applied_size().to_string(), &"v".repeat(30_000)))
            .await
            .unwrap();
    }
    leader.components().archiving.wait_archived(leader.base().applied_size()).await.unwrap();
    let purged = || leader.consensus().metrics().purged.is_some();
    eventually("it sends segments, not entries", async || purged()).await;
    cluster
}

/// Lets a learner join and catch up. Returns its id.
async fn join(cluster: &mut TestCluster, home: &Path, archive: Option<ArchiveOptions>) -> u64 {
    let (data_dir, size) = (home.to_owned(), cluster.node(1).base().applied_size());
    let id = cluster
        .join_with(1, |options| {
            *options = NodeOptions { archive, data_dir, pack_files: Some(false), ..options.clone() }
        })
        .await;
    let is_announced = || cluster.node(id).base().applied_size() > size;
    eventually("it has announced its key", async || is_announced()).await;
    cluster.same_everywhere().await;
    id
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_joins_evicts_on_the_way() {
    let (store, home) = (store(), tempfile::tempdir().unwrap());
    let mut cluster = leader_of_many_segments(&store).await;
    // No segment names the leader as a member.
    let leader = cluster.join_with(1, |options| options.archive = archive(&store)).await;
    let promote = async || {
        cluster.node(1).components().members.administer(Change::Promote(leader)).await.is_ok()
    };
    eventually("it votes", promote).await;
    cluster.make_leader(leader).await;
    let mut id = 0;
    let joins = async {
        let data_dir = home.path().to_owned();
        let settings = |options: &mut NodeOptions| {
            (options.archive, options.data_dir) = (keeping(&store), data_dir);
            options.pack_files = Some(false);
        };
        id = cluster.join_with(leader, settings).await;
        // After the restart it has a membership without the leader, and has forgotten how far the archive is.
        eventually("it has begun", async || cluster.node(id).sealed_segments() > 0).await;
        cluster.stop_and_release(id).await;
        cluster.start(id).await;
        eventually("it has all", async || cluster.node(id).sealed_segments() >= 25).await;
    };
    let most = most_segments(home.path().to_owned(), joins).await;
    // The count is not atomic: a file may be seen before and after its move.
    assert!(most <= SEGMENTS_KEPT + 6, "{most} segments");
    assert!(cluster.node(id).components().archiving.evicted().unwrap().0 > 15);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_joins_takes_from_the_leader_what_the_archive_has_wrong() {
    let (store, home) = (store(), tempfile::tempdir().unwrap());
    let mut cluster = leader_of_many_segments(&store).await;
    let name = "log/0000000002/0000000000".into();
    let mut bytes = store.get(&name).await.unwrap().bytes().await.unwrap().to_vec();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    store.put(&name, bytes.into()).await.unwrap();
    let id = join(&mut cluster, home.path(), keeping(&store)).await;
    let node = cluster.node(id);
    eventually("it evicts the others", async || {
        node.components().archiving.evicted().unwrap().0 > 15
    })
    .await;
    check_log(node, node.base().applied_size().get()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: `.ci/run large` runs it"]
async fn read_replica_evicts_at_its_start_and_later() {
    let (store, home) = (store(), tempfile::tempdir().unwrap());
    let ledger = archived(&store, 700).await;
    let mut options =
        NodeOptions { archive: keeping(&store), pack_files: Some(false), ..options(home.path()) };
    let bucket = Bucket::in_store(store);
    let mut most = 0;
    let seen = |_, _| most = most.max(segments_in(&options.data_dir));
    let cursor = follow(&options, &bucket, seen).await.unwrap();
    assert!(most <= SEGMENTS_KEPT + 3 && ledger.node.sealed_segments() > 10, "{most} segments");

    options.follow = Some(FollowOptions { bucket, cursor, interval_ms: 10 });
    let copy = Node::start(options).await.unwrap();
    let at_start = copy.components().archiving.evicted().unwrap().0;
    fill(&ledger, 0..300).await;
    let size = ledger.node.base().applied_size();
    ledger.node.components().archiving.wait_archived(size).await.unwrap();
    eventually("it has all", async || copy.base().applied_size() == size).await;
    eventually("it evicts", async || {
        copy.components().archiving.evicted().unwrap().0 >= at_start + 3
    })
    .await;
    for index in (0..size.get()).step_by(20).map(LeafIndex::new) {
        let (own, true_one) =
            (copy.base().read_entry(index).await, ledger.node.base().read_entry(index).await);
        assert_eq!(own.unwrap().unwrap().private, true_one.unwrap().unwrap().private);
    }
    copy.shutdown().await;
}
