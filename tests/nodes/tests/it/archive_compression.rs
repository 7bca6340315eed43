//! A ledger's way from a plain archive to a compressed one, and the bytes that its operator sees.

use std::sync::Arc;

use futures::TryStreamExt as _;
use object_store::ObjectStore;
use scribe_node::node::restore::{Until, restore};
use scribe_proof::TreeSize;
use scribe_store::archive::progress::ArchiveOptions;
use scribe_store::archive::{Bucket, copy};

use crate::archive_erasure_support::{SECRET, archive_all, erase, holds, pieces};
use crate::archive_support::{archive, fill, store};
use crate::test_cluster::eventually;
use crate::test_ledger::{TestLedger, options};

/// Stored and plain bytes, by a look at each object.
async fn bytes(store: &Arc<dyn ObjectStore>) -> (u64, u64) {
    let objects: Vec<_> = store.list(Some(&"log".into())).try_collect().await.unwrap();
    let plain = pieces(&Bucket::in_store(Arc::clone(store))).await;
    (
        objects.iter().map(|object| object.size).sum(),
        plain.values().map(|piece| piece.len() as u64).sum(),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evicted_archive_of_an_older_level_is_compressed_by_a_copy_then_erased_and_restored() {
    let (old, new) = (store(), store());
    let evicting =
        |store| archive(store).map(|archive| ArchiveOptions { keep_bytes: Some(1), ..archive });
    // Without an archive at its first start, a ledger keeps its level.
    let mut ledger = TestLedger::start_with(crate::test_ledger::from_level_2).await;
    ledger.put("person", SECRET).await;
    fill(&ledger, 0..200).await;
    ledger.options.archive = evicting(&old);
    ledger.restart().await;
    archive_all(&ledger.node).await;
    eventually("a segment is evicted", async || {
        ledger.node.components().archiving.evicted().unwrap().0 > 0
    })
    .await;
    let ((stored, plain), before_level) = (bytes(&old).await, ledger.node.base().applied_size());
    assert_eq!(stored, plain);

    ledger.node.components().members.raise_level(6, false).await.unwrap();
    fill(&ledger, 200..210).await;
    ledger.node.shutdown().await;
    let (from, to) = (Bucket::in_store(Arc::clone(&old)), Bucket::in_store(Arc::clone(&new)));
    let owner = from.owner().await.unwrap().unwrap();
    // The second copy mends a first one with the wrong setting.
    let decompressed = to.clone().with_compression(Some(false));
    copy::copy(&from, &owner, &decompressed, Some(false), |_, _, _| {}).await.unwrap();
    copy::copy(&from, &owner, &to, Some(false), |_, _, _| {}).await.unwrap();
    assert!(pieces(&from).await == pieces(&to).await && holds(&to, SECRET).await);

    ledger.options.archive = evicting(&new);
    ledger.restart().await;
    assert_eq!(ledger.value("person").unwrap(), SECRET);
    let is_shown =
        async || ledger.node.components().archiving.archive_bytes() == Some(bytes(&new).await);
    eventually("the leader knows the bytes", is_shown).await;
    erase(&ledger.node, "person").await;
    eventually("it knows them after an erasure", is_shown).await;
    let (stored, plain) = bytes(&new).await;
    assert!(stored < plain / 5 && !holds(&to, SECRET).await, "{stored} of {plain}");
    assert_eq!(ledger.value("key/0").unwrap(), "v".repeat(1_000));

    for (size, is_compressed) in
        [(TreeSize::new(before_level.get() - 1), false), (ledger.node.base().applied_size(), true)]
    {
        let (home, third) = (tempfile::tempdir().unwrap(), store());
        let (options, bucket) = (options(home.path()), Bucket::in_store(Arc::clone(&third)));
        let until = Until { size, ..Until::END };
        let restored = restore(&options, &to, Some(&bucket), until, TreeSize::EMPTY, |_, _| {});
        assert_eq!(restored.await.unwrap().0.root, ledger.node.base().root_at(size).unwrap());
        let (stored, plain) = bytes(&third).await;
        let says_6 =
            bucket.read("ledger").await.unwrap().unwrap().starts_with(b"scribe-archive/v6");
        assert_eq!((stored < plain, says_6), (is_compressed, is_compressed));
    }
}
