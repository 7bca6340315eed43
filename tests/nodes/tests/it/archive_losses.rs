//! A store that is unreachable, has lost objects, or is another one; and members whose archive settings differ.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use object_store::ObjectStoreExt as _;
use scribe_client::wire::{AccessChange, AccessRequest, Public};
use scribe_node::node::options::{FollowOptions, NodeOptions, StartError};
use scribe_node::node::repair::{Repair, Trusted, new_keys, repair, trust_checkpoint};
use scribe_node::node::restore::{Until, follow};
use scribe_node::node::{Change, Node};
use scribe_proof::index::LeafIndex;
use scribe_store::archive::Bucket;
use scribe_store::archive::progress::ArchiveOptions;
use scribe_store::world::World;
use tempfile::TempDir;

use crate::archive_support::{archive, archived, check, fill, restore, store};
use crate::files::{copy_dir, files, flip, segment_files};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, options, publish, put, start_again};

const SEGMENT_BYTES: u64 = 64 * 1_024;

fn in_directory(directory: &Path, keep_bytes: Option<u64>) -> Option<ArchiveOptions> {
    let url = format!("file://{}", directory.display());
    let bucket = Bucket::open(&url, None, &World::real()).unwrap();
    archive(&store()).map(|archive| ArchiveOptions { bucket, keep_bytes, ..archive })
}

fn evicted(node: &Node) -> usize {
    node.components().archiving.evicted().unwrap().0
}

/// A ledger that has evicted all that it can, and the directory of its archive.
async fn evicting() -> (TestLedger, PathBuf, TempDir) {
    let share = tempfile::tempdir().unwrap();
    let directory = share.path().join("ledger");
    std::fs::create_dir(&directory).unwrap();
    let ledger =
        TestLedger::start_with(|options| options.archive = in_directory(&directory, Some(0))).await;
    fill(&ledger, 0..300).await;
    let node = &ledger.node;
    node.components().archiving.wait_archived(node.base().applied_size()).await.unwrap();
    eventually("it evicts", async || {
        evicted(node) > 1 && evicted(node) + 2 == node.sealed_segments()
    })
    .await;
    (ledger, directory, share)
}

/// Others may go before it: the order is that of the last reads.
fn has_evicted_first(cluster: &TestCluster, id: u64) -> bool {
    let names = files(&cluster.data_dir(id).join("log"));
    names.iter().min().is_some_and(|first| first.ends_with(".evicted"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_ledger_is_created_without_knowing_that_its_archive_is_free() {
    let (share, home) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (used, missing) = (share.path(), &share.path().join("missing"));
    let old = TestLedger::start_with(|options| options.archive = in_directory(used, None)).await;
    // A leader uploads its last entries when it stops.
    old.node.shutdown().await;
    let rejection = async |directory: &Path| {
        let new = NodeOptions { archive: in_directory(directory, None), ..options(home.path()) };
        let error = Node::start(new).await.unwrap_err();
        assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 0, "{error}");
        error
    };
    assert!(matches!(rejection(missing).await, StartError::NotNow { .. }));
    assert!(matches!(rejection(used).await, StartError::OtherLedger { origin: Some(_), .. }));
    std::fs::remove_file(used.join("ledger")).unwrap();
    assert!(matches!(rejection(used).await, StartError::OtherLedger { origin: None, .. }));

    // As after a crash in the first start, before the log has begun.
    std::fs::create_dir_all(home.path().join("data/log")).unwrap();
    let again = NodeOptions { archive: in_directory(used, None), ..options(home.path()) };
    assert!(matches!(Node::start(again).await, Err(StartError::OtherLedger { .. })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn founder_needs_its_own_clusters_archive_and_a_joining_member_needs_none() {
    let (own, other) = (store(), store());
    archived(&other, 0).await.node.shutdown().await;
    let unused_keys = tempfile::tempdir().unwrap();
    let mut cluster = TestCluster::with(1, |options| {
        options.archive = archive(&own);
        copy_dir(&options.key_dir, &unused_keys.path().join("keys"));
    })
    .await;
    let node = cluster.node(1);
    node.components().archiving.wait_archived(node.base().applied_size()).await.unwrap();
    let missing = unused_keys.path().join("missing");
    cluster.join_with(1, |options| options.archive = in_directory(&missing, None)).await;

    // The founder as it would start late: with its keys from `cluster init`, and without data.
    let late = cluster.options_for(unused_keys.path().to_owned(), "127.0.0.1:0");
    let start = |store| Node::start(NodeOptions { archive: archive(store), ..late.clone() });
    assert!(matches!(start(&other).await, Err(StartError::OtherLedger { .. })));
    assert!(!late.data_dir.exists());
    own.delete(&"ledger".into()).await.unwrap();
    start(&own).await.unwrap().shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_of_access_through_a_follower_returns_once_it_is_archived() {
    let close = async |node: &Node| {
        let changes = vec![AccessChange::Ledger { closed: true, public: Public::Nothing }];
        node.change_access(AccessRequest { if_epoch: 0, changes, keep_open: false }, 0)
            .await
            .unwrap()
    };
    assert_eq!(close(&TestLedger::start().await.node).await.archived, None);

    let store = store();
    let cluster = TestCluster::with(3, |options| options.archive = archive(&store)).await;
    let changed = close(cluster.node(cluster.follower().await)).await;
    let bucket = Bucket::in_store(store);
    let owner = bucket.owner().await.unwrap().unwrap();
    assert!(check(&bucket, &owner, |_, _| {}).await.unwrap().size.get() >= changed.epoch);
    assert_eq!(changed.archived, Some(true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_starts_and_signs_while_its_store_is_away() {
    let (mut ledger, directory, share) = evicting().await;
    let (away, copy) =
        (share.path().join("away"), ledger.options.data_dir.join("system/0000000000"));
    let good = std::fs::read(&copy).unwrap();
    // A damaged copy is rebuilt; so is a missing one, as in a directory of an earlier release.
    flip(&copy, good.len() - 1);
    ledger.restart().await;
    assert_eq!(std::fs::read(&copy).unwrap(), good);
    std::fs::remove_file(&copy).unwrap();
    ledger.restart().await;
    ledger.node.shutdown().await;

    std::fs::rename(&directory, &away).unwrap();
    ledger.restart().await;
    ledger.node.ready().unwrap();
    let size = publish(&ledger.node, "new").await.size;
    ledger.node.base().read_entry(LeafIndex::new(9)).await.unwrap_err();
    let mut refused = crate::test_ledger::put("new", "again");
    (refused.condition, refused.idempotency_key) =
        (scribe_node::node::Condition::Absent, Some("retried".into()));
    for _ in 0..2 {
        let error = ledger.node.append(refused.clone()).await.unwrap_err();
        assert!(matches!(error, scribe_node::node::AppendError::ConditionFailed { .. }), "{error}");
    }
    eventually("it says so", async || {
        ledger.node.components().archiving.archive_status().unwrap().problem.is_some()
    })
    .await;
    assert!(!directory.exists(), "the node has made the folder on its own disk");
    std::fs::rename(&away, &directory).unwrap();
    eventually("the archive goes on", async || {
        ledger.node.components().archiving.wait_archived(size).await.is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_checks_and_checkpoints_read_no_old_system_entry_again() {
    let mut ledger = TestLedger::start_with(|options| options.entry_cache_bytes = 0).await;
    fill(&ledger, 0..100).await;
    ledger.restart().await;
    let before = ledger.node.ledger();
    // From here on, no system entry can be read from the disk.
    let first = &segment_files(&ledger.options.data_dir)[0];
    std::fs::File::options().write(true).open(first).unwrap().set_len(0).unwrap();
    publish(&ledger.node, "new").await;
    assert_eq!(ledger.node.ledger(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_on_a_stopped_node_know_of_evicted_segments() {
    let (ledger, _, _share) = evicting().await;
    ledger.node.shutdown().await;
    let options = &ledger.options;
    let checked = repair(options, Repair::Check, &mut |_, _| {}).unwrap();
    assert!(checked.summary.contains("segments that were evicted to file://"), "{checked:?}");
    repair(options, Repair::RebuildIndex, &mut |_, _| {}).unwrap();
    let key_dir = ledger.directory.path().join("new-keys");
    new_keys(&NodeOptions { key_dir, ..options.clone() }).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_archive_must_have_the_evicted_segments() {
    let (mut ledger, directory, share) = evicting().await;
    ledger.node.shutdown().await;
    let new = share.path().join("new");
    std::fs::create_dir(&new).unwrap();
    for archive in [None, in_directory(&new, Some(0))] {
        let refused = Node::start(NodeOptions { archive, ..ledger.options.clone() }).await;
        let refused = refused.unwrap_err().to_string();
        assert!(
            refused.contains(&format!("evicted to file://{}", directory.display())),
            "{refused}"
        );
    }
    std::fs::rename(&directory, &new).unwrap();
    ledger.options.archive = in_directory(&new, None);
    ledger.restart().await;
    eventually("`all` fetches them back", async || evicted(&ledger.node) == 0).await;
    (ledger.options.archive, ledger.options.ends_archive) = (None, true);
    ledger.restart().await;
    ledger.check_log(ledger.node.base().applied_size().get()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gap_stops_eviction_and_no_later_entry_counts_as_archived() {
    let (mut ledger, directory, _share) = evicting().await;
    ledger.node.shutdown().await;
    std::fs::remove_dir_all(directory.join("log/0000000000")).unwrap();
    ledger.restart().await;
    let node = &ledger.node;
    eventually("it notices", async || {
        node.components().archiving.archive_status().unwrap().incomplete
    })
    .await;
    let before = (evicted(node), node.components().archiving.archived_size());
    fill(&ledger, 0..150).await;
    let newest = format!("log/{:010}", node.sealed_segments() - 1);
    eventually("uploads go on", async || directory.join(&newest).exists()).await;
    // This takes longer than several rounds of the eviction.
    node.components().archiving.wait_archived(node.base().applied_size()).await.unwrap_err();
    assert_eq!((evicted(node), node.components().archiving.archived_size()), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loss_that_a_read_finds_is_a_gap_without_a_restart() {
    let (mut ledger, directory, _share) = evicting().await;
    ledger.restart().await;
    let node = &ledger.node;
    eventually("it has listed the archive", async || {
        node.components().archiving.archive_bytes().is_some()
    })
    .await;
    std::fs::remove_dir_all(directory.join("log/0000000000")).unwrap();
    node.base().read_entry(LeafIndex::new(9)).await.unwrap_err();
    eventually("it notices", async || {
        node.components().archiving.archive_status().unwrap().incomplete
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_fills_a_gap_from_a_member_that_has_the_segment() {
    let store = store();
    let cluster = TestCluster::with(3, |options| {
        let keep_bytes = options.data_dir.parent().unwrap().ends_with("node-2").then_some(0);
        options.archive = archive(&store).map(|archive| ArchiveOptions { keep_bytes, ..archive });
    })
    .await;
    cluster.make_leader(1).await;
    for key in 0..10 {
        cluster.node(1).append(put(&key.to_string(), &"v".repeat(40_000))).await.unwrap();
    }
    let size = cluster.node(2).base().barrier().await.unwrap();
    cluster.node(2).components().archiving.wait_archived(size).await.unwrap();
    eventually("node 2 evicts", async || has_evicted_first(&cluster, 2)).await;
    let (bucket, lost) = (Bucket::in_store(Arc::clone(&store)), "log/0000000000/0000000000");
    store.delete(&lost.into()).await.unwrap();
    cluster.make_leader(2).await;
    let owner = bucket.owner().await.unwrap().unwrap();
    eventually("it is whole", async || check(&bucket, &owner, |_, _| {}).await.is_ok()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_that_cannot_read_its_newest_segment_hands_over() {
    let store = store();
    let cluster = TestCluster::with(3, |options| options.archive = archive(&store)).await;
    cluster.make_leader(1).await;
    let value = "the byte that flips";
    let size = cluster.node(1).append(put("key", value)).await.unwrap().tree_size;
    let newest = segment_files(&cluster.data_dir(1)).pop().unwrap();
    let mut offset = None;
    eventually("the leader has written it", async || {
        let bytes = std::fs::read(&newest).unwrap();
        offset = bytes.windows(value.len()).position(|bytes| bytes == value.as_bytes());
        offset.is_some()
    })
    .await;
    flip(&newest, offset.unwrap());
    eventually("it is archived", async || {
        cluster.node(2).components().archiving.wait_archived(size).await.is_ok()
    })
    .await;
    assert_ne!(cluster.leader().await, 1);
}

/// The store loses an object of this segment. Then a member leads whose first segment has a flipped bit.
async fn check_gap_is_filled_beside_a_damaged_leader(lost_segment: u32) {
    let store = store();
    let cluster = TestCluster::with(3, |options| {
        options.archive = archive(&store);
        options.pack_files = Some(false);
    })
    .await;
    cluster.make_leader(1).await;
    for key in 0..10 {
        cluster.node(1).append(put(&key.to_string(), &"v".repeat(40_000))).await.unwrap();
    }
    let size = cluster.node(2).base().barrier().await.unwrap();
    cluster.node(2).components().archiving.wait_archived(size).await.unwrap();
    cluster.same_sealed().await;
    let first = &segment_files(&cluster.data_dir(2))[0];
    flip(first, std::fs::metadata(first).unwrap().len() as usize / 2);
    store.delete(&format!("log/{lost_segment:010}/0000000000").into()).await.unwrap();

    cluster.make_leader(2).await;
    let bucket = Bucket::in_store(store);
    let owner = bucket.owner().await.unwrap().unwrap();
    eventually("it is whole", async || check(&bucket, &owner, |_, _| {}).await.is_ok()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gap_is_filled_although_the_leader_has_its_segment_damaged() {
    check_gap_is_filled_beside_a_damaged_leader(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gap_is_filled_although_the_leader_has_the_segment_before_it_damaged() {
    check_gap_is_filled_beside_a_damaged_leader(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_fills_a_gap_when_the_member_with_the_segment_is_back() {
    let store = store();
    let mut cluster = TestCluster::with(3, |options| {
        let keep_bytes = (!options.data_dir.parent().unwrap().ends_with("node-1")).then_some(0);
        options.archive = archive(&store).map(|archive| ArchiveOptions { keep_bytes, ..archive });
    })
    .await;
    cluster.make_leader(3).await;
    for key in 0..10 {
        cluster.node(3).append(put(&key.to_string(), &"v".repeat(40_000))).await.unwrap();
    }
    for id in [2, 3] {
        let size = cluster.node(id).base().barrier().await.unwrap();
        cluster.node(id).components().archiving.wait_archived(size).await.unwrap();
        eventually("it evicts", async || has_evicted_first(&cluster, id)).await;
    }
    cluster.same_sealed().await;
    cluster.stop(1).await;
    store.delete(&"log/0000000000/0000000000".into()).await.unwrap();
    cluster.make_leader(2).await;
    let leader = cluster.node(2);
    eventually("it notices", async || {
        leader.components().archiving.archive_status().unwrap().incomplete
    })
    .await;
    // This takes longer than the first attempt to fetch the segment.
    let size = leader.append(put("later", "v")).await.unwrap().tree_size;
    leader.components().archiving.wait_archived(size).await.unwrap_err();
    cluster.start(1).await;
    eventually("the archive goes on", async || {
        cluster.node(2).components().archiving.wait_archived(size).await.is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entry_in_a_store_that_was_emptied_is_archived_only_with_all_before_it() {
    let store = store();
    let ledger = archived(&store, 2).await;
    let bucket = Bucket::in_store(Arc::clone(&store));
    for (place, _) in bucket.pieces("log").await.unwrap() {
        store.delete(&place.name().into()).await.unwrap();
    }
    let size = ledger.put("after", "the loss").await.tree_size;
    eventually("it is archived", async || {
        ledger.node.components().archiving.wait_archived(size).await.is_ok()
    })
    .await;
    let owner = bucket.owner().await.unwrap().unwrap();
    assert_eq!(check(&bucket, &owner, |_, _| {}).await.unwrap().size, size);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clean_stop_archives_the_rest() {
    let store = store();
    let ledger = archived(&store, 1).await;
    let size = ledger.put("last", "minute").await.tree_size;
    ledger.node.shutdown().await;
    let bucket = Bucket::in_store(store);
    let owner = bucket.owner().await.unwrap().unwrap();
    assert_eq!(check(&bucket, &owner, |_, _| {}).await.unwrap().size, size);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_replica_is_not_ready_while_its_next_object_is_lost() {
    let store = store();
    let ledger = archived(&store, 1).await;
    let bucket = Bucket::in_store(Arc::clone(&store));
    let place = tempfile::tempdir().unwrap();
    let mut options = options(place.path());
    let cursor = follow(&options, &bucket, |_, _| {}).await.unwrap();
    for key in ["lost", "later"] {
        ledger
            .node
            .components()
            .archiving
            .wait_archived(ledger.put(key, "value").await.tree_size)
            .await
            .unwrap();
    }
    ledger.node.shutdown().await;
    let name = cursor.place.name();
    let lost = bucket.read(&name).await.unwrap().unwrap();
    store.delete(&name.as_str().into()).await.unwrap();
    options.follow = Some(FollowOptions { bucket: bucket.clone(), cursor, interval_ms: 20 });
    let copy = start_again(&options).await;
    eventually("it names it", async || copy.ready().is_err_and(|why| why.contains(&name))).await;
    bucket.create(&name, lost).await.unwrap();
    eventually("it goes on", async || copy.ready().is_ok()).await;
    store.delete(&"ledger".into()).await.unwrap();
    eventually("it misses the archive", async || copy.ready().is_err()).await;
    copy.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_and_reads_stay_within_archive_keep() {
    let store = store();
    let ledger = archived(&store, 600).await;
    ledger.node.shutdown().await;
    let place = tempfile::tempdir().unwrap();
    let keep_bytes = Some(4 * SEGMENT_BYTES);
    let archive = archive(&store).map(|archive| ArchiveOptions { keep_bytes, ..archive });
    let new = NodeOptions { archive, pack_files: Some(false), ..options(place.path()) };
    let segments = || {
        files(&new.data_dir)
            .iter()
            .filter(|name| name.starts_with("log/0") && name.ends_with(".seg"))
            .count()
    };
    let mut most = 0;
    let bucket = Bucket::in_store(store);
    restore(&new, &bucket, Until::END, |_, _| most = most.max(segments())).await.unwrap();
    assert!(most <= 5 && ledger.node.sealed_segments() > 8, "{most} segments");

    copy_dir(&ledger.options.key_dir, &new.key_dir);
    trust_checkpoint(&new, Trusted::Data).unwrap();
    let node = start_again(&new).await;
    node.components().archiving.wait_archived(node.base().applied_size()).await.unwrap();
    let (least, received) = (evicted(&node), || {
        node.components().archiving.archive_stats().unwrap().gets.load(Relaxed)
    });
    let before = received();
    for index in 0..node.base().applied_size().get() {
        node.base().read_entry(LeafIndex::new(index)).await.unwrap().unwrap();
        assert!(evicted(&node) + 1 >= least, "{} of {least} are evicted", evicted(&node));
    }
    assert!(received() > before);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_without_the_archive_hands_over_and_gets_no_cosignature_beyond_it() {
    let store = store();
    let cluster = TestCluster::with(3, |options| {
        if !options.data_dir.parent().unwrap().ends_with("node-3") {
            options.archive =
                archive(&store).map(|archive| ArchiveOptions { first: true, ..archive });
        }
    })
    .await;
    eventually("another node leads", async || cluster.leader().await != 3).await;
    let term = cluster.node(3).health().current_term;
    // Node 3 may have handed over again before the answer.
    let _ = cluster.node(1).components().members.administer(Change::Transfer(3)).await;
    eventually("it was elected", async || cluster.node(3).health().current_term > term).await;
    let mut size = None;
    eventually("a write", async || {
        size = cluster.node(3).append(put("key", "value")).await.ok().map(|done| done.tree_size);
        size.is_some()
    })
    .await;
    eventually("a checkpoint", async || {
        cluster.node(1).base().publish(size.unwrap()).await.is_ok()
    })
    .await;
    let bucket = Bucket::in_store(store);
    let owner = bucket.owner().await.unwrap().unwrap();
    assert!(Some(check(&bucket, &owner, |_, _| {}).await.unwrap().size) >= size);
    assert_ne!(cluster.leader().await, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_leaves_if_it_alone_has_lost_the_share() {
    let home = tempfile::tempdir().unwrap();
    let share = home.path().join("share");
    std::fs::create_dir(&share).unwrap();
    // Each node has the same URL, and reaches the share through a link of its own.
    let link_of =
        |data_dir: &Path| home.path().join(data_dir.parent().unwrap().file_name().unwrap());
    let cluster = TestCluster::with(3, |options| {
        let link = link_of(&options.data_dir);
        std::os::unix::fs::symlink(&share, &link).unwrap();
        let files = object_store::prefix::PrefixStore::new(
            object_store::local::LocalFileSystem::new(),
            link.to_str().unwrap(),
        );
        options.archive = archive(&(Arc::new(files) as Arc<dyn object_store::ObjectStore>));
    })
    .await;
    let leader = cluster.leader().await;
    let other = cluster.node(cluster.all_but(leader)[0]);
    other.components().archiving.wait_archived(publish(other, "before").await.size).await.unwrap();
    let link = link_of(&cluster.data_dir(leader));
    std::fs::remove_file(&link).unwrap();
    std::fs::write(&link, "no folder").unwrap();
    let size = other.append(put("after", "v")).await.unwrap().index.tree_size();
    eventually("the archive goes on", async || {
        other.components().archiving.wait_archived(size).await.is_ok()
    })
    .await;
    assert_ne!(cluster.leader().await, leader);
}
