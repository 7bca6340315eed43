//! A reader of the archive finds an erasure that it does not know yet, or real damage.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use object_store::{ObjectStore, ObjectStoreExt as _};
use scribe_node::node::options::FollowOptions;
use scribe_node::node::restore::follow;
use scribe_proof::LeafIndex;
use scribe_store::archive::Bucket;
use scribe_store::archive::progress::ArchiveOptions;

use crate::archive_erasure_support::{SECRET, archive_all, erase};
use crate::archive_support::{archive, fill, store};
use crate::support::TestServer;
use crate::test_cluster::eventually;
use crate::test_ledger::{TestLedger, options, start_again};

fn evicting(store: &Arc<dyn ObjectStore>) -> Option<ArchiveOptions> {
    archive(store).map(|archive| ArchiveOptions { keep_bytes: Some(1), ..archive })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_replica_looks_at_the_archive_before_it_calls_a_mark_damage() {
    let (store, home) = (store(), tempfile::tempdir().unwrap());
    let ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    let secret = ledger.put("person", SECRET).await.tree_size.last_index().unwrap();
    fill(&ledger, 0..200).await;
    archive_all(&ledger.node).await;
    let (mut options, bucket) = (options(home.path()), Bucket::in_store(Arc::clone(&store)));
    (options.key_dir, options.archive) = (options.data_dir.join("follower"), evicting(&store));
    let cursor = follow(&options, &bucket, |_, _| {}).await.unwrap();
    options.follow = Some(FollowOptions { bucket, cursor, interval_ms: 3_600_000 });
    let replica = start_again(&options).await;
    assert!(replica.components().archiving.learn_erasures().await);
    assert!(replica.components().archiving.evicted().unwrap().0 > 0);

    let by = erase(&ledger.node, "person").await;
    let received = || replica.components().archiving.evicted().unwrap().1.reads.load(Relaxed);
    let before = received();
    eventually("the read finds the erasure", async || {
        replica
            .base()
            .read_entry(secret)
            .await
            .is_ok_and(|entry| entry.unwrap().erased_by == Some(by))
    })
    .await;
    assert!(received() > before);
    let page = TestServer::over(&replica).await.get("/v1/query?prefix=person").await.json();
    assert!(page["notes"][0].as_str().unwrap().contains("read replica, which lags"), "{page}");
    assert_eq!(replica.repair_stats().segments_damaged.load(Relaxed), 0);
    replica.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_gets_as_far_as_the_damage_and_the_status_names_it() {
    let store = store();
    let mut ledger = TestLedger::start_with(|options| options.archive = evicting(&store)).await;
    fill(&ledger, 0..260).await;
    archive_all(&ledger.node).await;
    let is_evicted = async || {
        ledger.node.components().archiving.evicted().unwrap().0 + 2 == ledger.node.sealed_segments()
    };
    eventually("the older segments are evicted", is_evicted).await;
    ledger.restart().await;
    let name = "log/0000000001/0000000000".into();
    let mut piece = store.get(&name).await.unwrap().bytes().await.unwrap().to_vec();
    piece[100] ^= 1;
    store.put(&name, piece.into()).await.unwrap();

    let end = ledger.node.sealed_list()[0].footer.end_size.get();
    let mut watch = ledger.node.watch("", LeafIndex::new(end - 5));
    for index in end - 5..end {
        assert_eq!(watch.next_entry().await.unwrap().index.get(), index);
    }
    watch.next_entry().await.unwrap_err();
    let problem =
        || ledger.node.components().archiving.archive_status().unwrap().problem.unwrap_or_default();
    eventually("the status names it", async || problem().contains("segment 1 back")).await;
}
