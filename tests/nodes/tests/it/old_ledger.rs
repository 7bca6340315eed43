//! An old ledger with many evicted segments: a start, a join and a first erasure read only what they need, and its archive
//! can be checked by itself.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use object_store::{ObjectStore, ObjectStoreExt as _};
use scribe_node::node::options::NodeOptions;
use scribe_node::node::{Condition, Node, Write};
use scribe_proof::index::LeafIndex;
use scribe_proof::order::Record;
use scribe_store::archive::Bucket;
use scribe_store::archive::progress::ArchiveOptions;
use scribe_store::store::order::Leaves as _;

use crate::archive_erasure_support::{SECRET, archive_all, erase, holds, pieces};
use crate::archive_support::{archive, fill, store};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, put};

fn evicting(store: &Arc<dyn ObjectStore>) -> Option<ArchiveOptions> {
    archive(store).map(|archive| ArchiveOptions { keep_bytes: Some(0), ..archive })
}

async fn evict_all(node: &Node) {
    archive_all(node).await;
    eventually("it evicts", async || {
        node.components().archiving.evicted().unwrap().0 + 2 >= node.sealed_segments()
    })
    .await;
}

async fn evicted_ledger(store: &Arc<dyn ObjectStore>) -> TestLedger {
    let ledger = TestLedger::start_with(|options| options.archive = evicting(store)).await;
    fill(&ledger, 0..400).await;
    evict_all(&ledger.node).await;
    ledger
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn footer_of_an_evicted_segment_is_read_when_it_is_needed() {
    let mut ledger = evicted_ledger(&store()).await;
    ledger.restart().await;
    let (records, whole) = (ledger.node.store().log().sealed_records(), ledger.node.sealed_list());
    assert!(records[1].sparse.is_empty() && whole.iter().all(|segment| !segment.sparse.is_empty()));
    let name = format!("log/{:016x}.evicted", whole[1].first_log_index.0);
    std::fs::write(ledger.options.data_dir.join(name), "damaged").unwrap();
    ledger.restart().await;
    let index = LeafIndex::new(whole[1].footer.end_size.get() - 1);
    assert!(ledger.node.base().read_entry(index).await.unwrap().unwrap().private.is_some());
    eventually("it is repaired", async || ledger.node.sealed_list()[1] == whole[1]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: `.ci/run large` runs it"]
async fn list_of_many_segments_comes_in_pages() {
    let store = store();
    let small = |options: &mut NodeOptions| {
        (options.segment_bytes_max, options.archive) = (4_096, archive(&store))
    };
    let mut cluster = TestCluster::with(1, small).await;
    let grow_to = async |leader: &Node, count| {
        while leader.sealed_segments() < count {
            leader.append(put("key", &"v".repeat(3_000))).await.unwrap();
        }
        archive_all(leader).await;
        let due = leader.store().log().purge_due().map(|id| id.index.0);
        eventually("it has purged", async || leader.consensus().metrics().purged >= due).await;
    };
    grow_to(cluster.node(1), 10).await;
    let lagging = cluster.join_with(1, small).await;
    eventually("it has a part", async || cluster.node(lagging).sealed_segments() >= 10).await;
    cluster.stop_and_release(lagging).await;
    grow_to(cluster.node(1), 150).await;
    // No segment has the leader's address.
    cluster.stop_and_release(1).await;
    cluster.start_elsewhere(1).await;
    cluster.leader().await;
    cluster.start(lagging).await;
    let new = cluster
        .join_with(1, |options| {
            small(options);
            options.archive = evicting(&store);
        })
        .await;
    for id in [lagging, new] {
        let node = cluster.node(id);
        eventually("it has all", async || node.sealed_segments() >= 150).await;
        assert_eq!(node.sealed_list()[..150], cluster.node(1).sealed_list()[..150]);
    }
    cluster.node(lagging).check(|_, _| {}).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_erasure_skips_the_segments_in_which_it_would_change_nothing() {
    let store = store();
    let mut ledger = TestLedger::start_with(|options| options.archive = evicting(&store)).await;
    ledger.put("person", SECRET).await;
    fill(&ledger, 0..300).await;
    // A refusal names no version, so each erasure removes its fingerprint.
    let refused = Write {
        condition: Condition::Absent,
        idempotency_key: Some("k".into()),
        ..put("person", SECRET)
    };
    ledger.node.append(refused).await.unwrap_err();
    fill(&ledger, 300..900).await;
    evict_all(&ledger.node).await;
    let bucket = Bucket::in_store(Arc::clone(&store));
    let before = pieces(&bucket).await;
    erase(&ledger.node, "person").await;
    let after = pieces(&bucket).await;
    let changed = before.iter().filter(|(place, bytes)| after[place] != **bytes);
    let changed = Vec::from_iter(changed.map(|(place, _)| place.segment));
    assert!(changed.len() == 2 && !holds(&bucket, SECRET).await, "{changed:?}");
    let needed = |ledger: &TestLedger| {
        let store = ledger.node.store();
        let all =
            store.segments_to_erase(Default::default(), store.sealed_erasures().unwrap()).unwrap();
        Vec::from_iter(all.into_iter().filter(|number| *number < 12))
    };
    assert_eq!(needed(&ledger), changed);
    // A record of another segment says nothing.
    let path = ledger.options.data_dir.join("stray-free");
    std::fs::write(&path, &std::fs::read(&path).unwrap()[8..]).unwrap();
    ledger.restart().await;
    assert_eq!(needed(&ledger), Vec::from_iter(0..12));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn size_of_the_sorted_runs_is_known_without_the_archive() {
    let ledger = evicted_ledger(&store()).await;
    let store = ledger.node.store().clone();
    let sealed = store.log().sealed_records().last().unwrap().footer.end_size.get();
    let reads = || ledger.node.components().archiving.evicted().unwrap().1.reads.load(Relaxed);
    let (before, estimate) = (reads(), store.evicted_record_bytes(0..sealed));
    assert_eq!(reads(), before);
    let mut bytes = Vec::new();
    for index in (0..sealed).map(LeafIndex::new) {
        let entry = ledger.node.base().read_entry(index).await.unwrap().unwrap();
        Record::of_leaf(&entry.parsed().unwrap(), index).encode_into(&mut bytes);
    }
    assert_eq!(estimate, bytes.len() as u64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scrub_reports_damage_until_it_is_gone_and_makes_missing_summaries() {
    let store = store();
    let mut ledger = evicted_ledger(&store).await;
    erase(&ledger.node, "key/70").await;
    let summary = ledger.options.data_dir.join("summaries/0000000001");
    assert!(!summary.exists());
    let name = "log/0000000002/0000000000".into();
    let good = store.get(&name).await.unwrap().bytes().await.unwrap();
    let mut bytes = good.to_vec();
    bytes[good.len() / 2] ^= 1;
    store.put(&name, bytes.into()).await.unwrap();
    let problem = |node: &Node| {
        node.components().archiving.archive_status().unwrap().problem.unwrap_or_default()
    };
    // After a restart it begins at the damage, however long the period is.
    for period_ms in [500, 86_400_000, 500] {
        ledger.options.archive_scrub_ms = period_ms;
        ledger.restart().await;
        archive_all(&ledger.node).await;
        let is_found = async || {
            problem(&ledger.node).contains("damage in 1 of its segments, first in segment 2")
        };
        eventually("it finds the damage", is_found).await;
    }
    assert!(summary.exists());
    store.put(&name, good.into()).await.unwrap();
    eventually("the damage is gone", async || problem(&ledger.node).is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scrub_reports_an_object_that_was_put_back_with_an_erased_value() {
    let store = store();
    let mut ledger = evicted_ledger(&store).await;
    let name = "log/0000000001/0000000000".into();
    let old = store.get(&name).await.unwrap().bytes().await.unwrap();
    erase(&ledger.node, "key/70").await;
    store.put(&name, old.into()).await.unwrap();
    ledger.options.archive_scrub_ms = 500;
    ledger.restart().await;
    let problem =
        || ledger.node.components().archiving.archive_status().unwrap().problem.unwrap_or_default();
    eventually("it finds the value", async || {
        problem().contains("`scribe archive erase` removes it")
    })
    .await;
}
