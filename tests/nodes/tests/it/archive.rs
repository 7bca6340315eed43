//! The archive of whole nodes: upload, restore, and who goes on afterwards.

use std::sync::Arc;
use std::time::Duration;

use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use object_store::{ObjectStore, ObjectStoreExt as _};
use scribe_node::node::options::{FollowOptions, NodeOptions, StartError};
use scribe_node::node::repair::{Trusted, new_keys, trust_checkpoint};
use scribe_node::node::restore::{RestoreError, Until, follow};
use scribe_node::node::{ArchiveError, Node};
use scribe_proof::SignedCheckpoint;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::tile::{Tile, TilePath};
use scribe_scale::scaled;
use scribe_store::archive::Bucket;
use scribe_store::archive::bucket::Owner;
use scribe_store::archive::cursor::Place;
use scribe_store::archive::progress::ArchiveOptions;

use crate::archive_support::{archive, check, fill, restore, store};
use crate::files::copy_dir;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, check_log, options, policy, put};
use scribe_store::ledger::level::FormatLevel;

/// Checks that the archive has every tile and bundle of its checkpoint. Returns the checkpoint's size.
async fn check_static_log(ledger: &TestLedger, bucket: &Bucket) -> TreeSize {
    let Some(note) = bucket.read("checkpoint").await.unwrap() else { return TreeSize::EMPTY };
    let signed = SignedCheckpoint::parse(std::str::from_utf8(&note).unwrap()).unwrap();
    let (size, newest) = (signed.checkpoint().size, ledger.node.checkpoint().unwrap());
    assert_eq!(signed.checkpoint().root, ledger.node.base().root_at(size).unwrap());
    for tile in Tile::all(size) {
        for path in [Some(tile.path()), tile.entries_path()].into_iter().flatten() {
            let wanted = ledger.node.tile(&TilePath::parse(&path).unwrap(), &newest).unwrap();
            assert!(bucket.read(&path).await.unwrap() == Some(wanted.bytes), "{path}");
        }
    }
    size
}

/// Restores into `directory`, with a copy of the ledger's keys as they were when it was lost.
pub async fn restored(ledger: &TestLedger, directory: &std::path::Path) -> NodeOptions {
    let new = NodeOptions { archive: ledger.options.archive.clone(), ..options(directory) };
    copy_dir(&ledger.options.key_dir, &new.key_dir);
    let bucket = &new.archive.as_ref().unwrap().bucket;
    restore(&new, bucket, Until::END, |_, _| {}).await.unwrap();
    new
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_ledger_comes_back_from_its_archive() {
    let store = store();
    let ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    fill(&ledger, 0..300).await;
    let size = ledger.node.base().applied_size();
    let published = ledger.node.base().publish(size).await.unwrap();
    let entry = ledger.node.entry(LeafIndex::new(17)).unwrap().unwrap();
    let receipt = ledger.node.components().reading.receipt(&entry, &published).unwrap();
    let policy = policy(&ledger.node);
    ledger.node.components().archiving.wait_archived(size).await.unwrap();
    assert_eq!(ledger.node.components().archiving.archived_size(), Some(size));
    assert!(ledger.node.sealed_segments() > 2);
    ledger.node.shutdown().await;

    let owner = ledger.options.archive.as_ref().unwrap().bucket.owner().await.unwrap().unwrap();
    let bucket = Bucket::in_store(Arc::clone(&store));
    let checked = check(&bucket, &owner, |_, _| {}).await.unwrap();
    assert_eq!((checked.size, checked.root), (size, published.root));

    let place = tempfile::tempdir().unwrap();
    let new = restored(&ledger, place.path()).await;
    trust_checkpoint(&new, Trusted::Data).unwrap();
    let node = Node::start(new.clone()).await.unwrap();
    assert_eq!(node.base().root_at(size).unwrap(), published.root);
    assert_eq!(node.entry(LeafIndex::new(17)).unwrap().unwrap(), entry);
    receipt.verify(&policy).unwrap();
    // The ledger goes on: one entry names the new node's key.
    node.append(put("after", "the loss")).await.unwrap();
    check_log(&node, size.get() + 2).await;
    node.components().archiving.wait_archived(node.base().applied_size()).await.unwrap();
    node.shutdown().await;
    let checked = check(&bucket, &owner, |_, _| {}).await.unwrap();
    assert_eq!(checked.size, TreeSize::new(size.get() + 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forgotten_node_and_restored_one_cannot_both_go_on() {
    let store = store();
    let mut ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    fill(&ledger, 0..10).await;
    ledger
        .node
        .components()
        .archiving
        .wait_archived(ledger.node.base().applied_size())
        .await
        .unwrap();
    let place = tempfile::tempdir().unwrap();
    let new = restored(&ledger, place.path()).await;
    trust_checkpoint(&new, Trusted::Data).unwrap();

    // The old node goes on after the restore, so the restored one may not.
    ledger.put("still", "alive").await;
    ledger
        .node
        .components()
        .archiving
        .wait_archived(ledger.node.base().applied_size())
        .await
        .unwrap();
    match Node::start(new.clone()).await {
        Err(StartError::Identity { rule, .. }) => {
            assert!(rule.contains("another node has written"), "{rule}");
        }
        other => panic!("{other:?}"),
    }
    // The same restore again fetches the rest, and begins first.
    ledger.node.shutdown().await;
    let bucket = Bucket::in_store(Arc::clone(&store));
    restore(&new, &bucket, Until::END, |_, _| {}).await.unwrap();
    trust_checkpoint(&new, Trusted::Data).unwrap();
    let node = Node::start(new.clone()).await.unwrap();
    assert!(node.latest(b"still", node.base().applied_size()).unwrap().is_some());

    // Now the old one is the copy. It takes writes, and says that they are in no archive.
    ledger.options.http_addr = "127.0.0.1:1".to_owned();
    ledger.restart().await;
    let lost = ledger.put("too", "late").await;
    let late = tokio::time::timeout(
        Duration::from_secs(1),
        ledger.node.components().archiving.wait_archived(lost.tree_size),
    );
    assert!(
        late.await.is_err() || ledger.node.components().archiving.archive_status().unwrap().taken
    );
    eventually("the old node notices", async || {
        ledger.node.components().archiving.archive_status().unwrap().taken
    })
    .await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_refuses_what_it_would_harm_and_goes_on_after_a_crash() {
    let store = store();
    let ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    fill(&ledger, 0..200).await;
    let size = ledger.node.base().applied_size();
    ledger.node.components().archiving.wait_archived(size).await.unwrap();
    let root = ledger.node.base().root_at(size).unwrap();
    ledger.node.shutdown().await;
    let bucket = Bucket::in_store(Arc::clone(&store));

    // A directory in use, and a place without an archive.
    let used = restore(&ledger.options, &bucket, Until::END, |_, _| {}).await;
    assert!(matches!(used, Err(RestoreError::NotEmpty { .. })), "{used:?}");
    let place = tempfile::tempdir().unwrap();
    let new = NodeOptions { archive: archive(&store), ..options(place.path()) };
    let nothing = Bucket::in_store(Arc::new(InMemory::new()));
    let none = restore(&new, &nothing, Until::END, |_, _| {}).await;
    assert!(matches!(none, Err(RestoreError::NoArchive { .. })), "{none:?}");

    // One object is missing: everything before it is kept, and no node starts on half a ledger.
    let pieces = bucket.pieces("log").await.unwrap();
    let name = pieces[pieces.len() - 2].0.name();
    let kept = bucket.read(&name).await.unwrap().unwrap();
    let path = object_store::path::Path::from(name.as_str());
    object_store::ObjectStoreExt::delete(&store, &path).await.unwrap();
    let error = restore(&new, &bucket, Until::END, |_, _| {}).await.unwrap_err().to_string();
    assert!(error.contains(&name), "{error}");
    // With one bit flipped, too.
    let mut changed = kept.to_vec();
    changed[100] ^= 4;
    bucket.create(&name, changed.into()).await.unwrap();
    restore(&new, &bucket, Until::END, |_, _| {}).await.unwrap_err();
    let half = Node::start(new.clone()).await.unwrap_err();
    assert!(half.hint().unwrap().contains("scribe restore"), "{half}");
    bucket.replace(&name, kept).await.unwrap();
    let found = restore(&new, &bucket, Until::END, |_, _| {}).await.unwrap();
    assert_eq!((found.size, found.root), (size, root));

    // Without the archive it does not start either: nothing would keep a forgotten node out.
    copy_dir(&ledger.options.key_dir, &new.key_dir);
    let alone = Node::start(NodeOptions { archive: None, ..new }).await.unwrap_err();
    assert!(alone.to_string().contains("the setting `archive` is missing"), "{alone}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn archive_of_another_ledger_is_left_alone() {
    let store = store();
    let other = Owner { origin: "example.com/other".to_owned(), cluster_id: [9; 16] };
    Bucket::in_store(Arc::clone(&store)).claim(&other, FormatLevel::BASE).await.unwrap();
    // Only a ledger that already exists starts there.
    let mut ledger = TestLedger::start().await;
    ledger.options.archive = archive(&store);
    ledger.restart().await;
    ledger.put("key", "value").await;
    eventually("the node says why", async || {
        let status = ledger.node.components().archiving.archive_status().unwrap();
        status.problem.is_some_and(|problem| problem.contains("example.com/other"))
    })
    .await;
    assert_eq!(ledger.node.components().archiving.archived_size(), Some(TreeSize::EMPTY));
    ledger.node.shutdown().await;
    let without = TestLedger::start().await;
    assert_eq!(
        without.node.components().archiving.wait_archived(TreeSize::new(1)).await,
        Err(ArchiveError::None)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_archive_first_nothing_is_signed_that_the_archive_lacks() {
    let store = store();
    let ledger = TestLedger::start_with(|options| {
        options.archive = archive(&store).map(|archive| ArchiveOptions { first: true, ..archive });
    })
    .await;
    let bucket = Bucket::in_store(Arc::clone(&store));
    for key in 0..5 {
        let appended = ledger.put(&format!("key/{key}"), "value").await;
        let published = ledger.node.base().publish(appended.tree_size).await.unwrap();
        let owner = bucket.owner().await.unwrap().unwrap();
        let held = check(&bucket, &owner, |_, _| {}).await.unwrap();
        assert!(held.size >= published.size, "{held:?} {published:?}");
    }
}

/// A state entry is no reason for a checkpoint. Only the caller who waits is, and the archive has the entry later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_archive_first_and_a_short_publish_interval_answers_are_proved() {
    let store = store();
    let ledger = TestLedger::start_with(|options| {
        options.publish_interval_ms = 5;
        options.archive = archive(&store).map(|archive| ArchiveOptions { first: true, ..archive });
    })
    .await;
    let size = ledger.put("key", "value").await.tree_size;
    ledger.node.base().publish(size).await.unwrap();
    let answer = ledger
        .node
        .components()
        .proofs
        .answer(scribe_proof::Question::latest(b"key"), None, size)
        .await;
    assert_eq!(answer.unwrap().found.versions.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evicted_entries_are_read_from_the_archive_and_come_back_when_used() {
    let store = store();
    let mut ledger = TestLedger::start_with(|options| {
        options.archive = archive(&store)
            .map(|archive| ArchiveOptions { keep_bytes: Some(4 * 64 * 1_024), ..archive });
        // Compressed, all of them would fit.
        options.pack_files = Some(false);
    })
    .await;
    fill(&ledger, 0..600).await;
    let size = ledger.node.base().applied_size();
    let root = ledger.node.base().root_at(size).unwrap();
    ledger.node.components().archiving.wait_archived(size).await.unwrap();
    let evicted = |ledger: &TestLedger| ledger.node.components().archiving.evicted().unwrap().0;
    eventually("old segments are evicted", async || {
        evicted(&ledger) + 4 >= ledger.node.sealed_segments()
    })
    .await;
    assert!(evicted(&ledger) > 4);
    let files = || std::fs::read_dir(ledger.options.data_dir.join("log")).unwrap().flatten();
    let bytes = || files().flat_map(|file| file.metadata()).map(|about| about.len()).sum::<u64>();
    // Beside them: the open segment, and the next one. A segment counts as evicted before its file is gone.
    eventually("their files are gone", async || bytes() <= 7 * 64 * 1_024).await;

    // The files say what is evicted, also without a MANIFEST. With this bound, no segment goes and none comes back.
    let bounded = ledger.options.archive.clone();
    for manifest in [true, false] {
        ledger.node.shutdown().await;
        let (all, sealed) = (evicted(&ledger), ledger.node.sealed_list());
        let here: u64 = sealed[all..].iter().map(|segment| segment.file_length).sum();
        ledger.options.archive.as_mut().unwrap().keep_bytes = Some(here + 96 * 1_024);
        if !manifest {
            std::fs::remove_file(ledger.options.data_dir.join("MANIFEST")).unwrap();
        }
        ledger.restart().await;
        assert_eq!(evicted(&ledger), all);
        let entry = ledger.node.base().read_entry(LeafIndex::new(9)).await.unwrap().unwrap();
        assert_eq!(entry.index.get(), 9);
        assert_eq!(ledger.value("key/0").unwrap(), "v".repeat(1_000));
        assert_eq!(ledger.node.check(|_, _| {}).unwrap().evicted, all as u64);
        assert_eq!(ledger.node.base().root_at(size).unwrap(), root);
    }

    // Read often, a segment is fetched whole, and another one is evicted.
    ledger.options.archive = bounded;
    ledger.restart().await;
    let reads = || {
        ledger
            .node
            .components()
            .archiving
            .evicted()
            .unwrap()
            .1
            .reads
            .load(std::sync::atomic::Ordering::Relaxed)
    };
    let mut unread = 10..50;
    eventually("the segment is here again", async || {
        let before = reads();
        let index = unread.next().unwrap_or_else(|| panic!("{before} reads did not bring it back"));
        ledger.node.base().read_entry(LeafIndex::new(index)).await.unwrap();
        if reads() == before {
            return true;
        }
        // Enough to be wanted: give the node time.
        if index > 30 {
            tokio::time::sleep(Duration::from_millis(100 * (index - 30))).await;
        }
        false
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_segment_of_a_node_alone_is_repaired_from_the_archive() {
    let store = store();
    let mut ledger = TestLedger::start_with(|options| {
        (options.archive, options.pack_files) = (archive(&store), Some(false))
    })
    .await;
    fill(&ledger, 0..300).await;
    let size = ledger.node.base().applied_size();
    ledger.node.components().archiving.wait_archived(size).await.unwrap();
    ledger.node.shutdown().await;
    let log = ledger.options.data_dir.join("log");
    let mut names: Vec<_> = std::fs::read_dir(&log).unwrap().flatten().map(|f| f.path()).collect();
    names.sort();
    let mut bytes = std::fs::read(&names[1]).unwrap();
    bytes[20_000] ^= 1;
    std::fs::write(&names[1], bytes).unwrap();
    ledger.restart().await;
    let damaged = ledger.node.check(|_, _| {});
    assert!(damaged.is_err());
    eventually("it is repaired", async || ledger.node.check(|_, _| {}).is_ok()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_reads_the_archive_and_its_tiles_are_a_static_log() {
    let store = store();
    let ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    fill(&ledger, 0..300).await;
    let size = ledger.node.base().applied_size();
    ledger.node.components().archiving.wait_archived(size).await.unwrap();
    let published = ledger.node.base().publish(size).await.unwrap();
    ledger.node.components().archiving.mirror(&published).await.unwrap();

    let bucket = Bucket::in_store(Arc::clone(&store));
    assert_eq!(bucket.read("checkpoint").await.unwrap().unwrap(), published.note.as_bytes());
    check_static_log(&ledger, &bucket).await;

    let place = tempfile::tempdir().unwrap();
    let mut options = options(place.path());
    options.key_dir = options.data_dir.join("follower");
    let cursor = follow(&options, &bucket, |_, _| {}).await.unwrap();
    assert!(Node::start(options.clone()).await.unwrap_err().to_string().contains("follows"));
    options.follow = Some(FollowOptions { bucket: bucket.clone(), cursor, interval_ms: 20 });
    let follower = Node::start(options.clone()).await.unwrap();
    let (first_named, vkey) =
        (follower.ledger().verifier_keys, &ledger.node.ledger().verifier_keys[0]);
    assert!(first_named.first().is_none_or(|named| named == vkey), "it names a key of its own");
    eventually("it has all", async || follower.base().applied_size() == size).await;
    assert_eq!(&follower.ledger().verifier_keys[0], vkey);
    eventually("it shows the checkpoint", async || follower.checkpoint().is_some()).await;
    assert_eq!(follower.checkpoint().unwrap().root, published.root);

    // What is archived later comes, too, over the end of a segment.
    fill(&ledger, 300..400).await;
    let size = ledger.node.base().applied_size();
    ledger.node.components().archiving.wait_archived(size).await.unwrap();
    let published = ledger.node.base().publish(size).await.unwrap();
    ledger.node.components().archiving.mirror(&published).await.unwrap();
    eventually("it has the rest", async || {
        follower.checkpoint().is_some_and(|shown| shown.size == published.size)
    })
    .await;
    assert_eq!(follower.base().barrier().await.unwrap(), size);
    assert_eq!(follower.base().root_at(size).unwrap(), published.root);
    let entry = follower.base().read_entry(LeafIndex::new(350)).await.unwrap().unwrap();
    follower
        .components()
        .reading
        .receipt(&entry, &follower.checkpoint().unwrap())
        .unwrap()
        .verify(&policy(&ledger.node))
        .unwrap();
    follower.ready().unwrap();
    let refused = follower.append(put("key", "value")).await.unwrap_err().to_string();
    assert!(refused.contains("follows an archive"), "{refused}");
    follower.shutdown().await;

    // It goes on where it was.
    fill(&ledger, 400..410).await;
    let size = ledger.node.base().applied_size();
    ledger.node.components().archiving.wait_archived(size).await.unwrap();
    let cursor = follow(&options, &bucket, |_, _| {}).await.unwrap();
    options.follow = Some(FollowOptions { bucket, cursor, interval_ms: 20 });
    let follower = Node::start(options).await.unwrap();
    eventually("it has all again", async || follower.base().applied_size() == size).await;
    follower.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ledger_is_restored_to_a_point_and_goes_on_elsewhere() {
    let store = store();
    let ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    fill(&ledger, 0..200).await;
    let size = ledger.node.base().applied_size();
    ledger.node.components().archiving.wait_archived(size).await.unwrap();
    let bucket = Bucket::in_store(Arc::clone(&store));
    let entry = ledger.node.entry(LeafIndex::new(149)).unwrap().unwrap();
    let time_ms = entry.parsed().unwrap().timestamp_ms;
    let by_size = Until { size: TreeSize::new(150), ..Until::END };
    for until in [by_size, Until { time_ms, ..Until::END }] {
        let place = tempfile::tempdir().unwrap();
        let mut new = options(place.path());
        let found = restore(&new, &bucket, until, |_, _| {}).await.unwrap();
        // Other entries may have the same time.
        assert!(found.size.get() >= 150 && found.size < size, "{found:?}");
        assert_eq!(found.root, ledger.node.base().root_at(found.size).unwrap());
        new_keys(&new).unwrap();
        new.archive = archive(&store);
        let refused = Node::start(new.clone()).await.unwrap_err();
        assert!(refused.to_string().contains("ends before the archive"), "{refused}");
        let empty: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        new.archive = archive(&empty);
        let node = Node::start(new).await.unwrap();
        node.append(put("another", "history")).await.unwrap();
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_object_is_named_and_comes_back_after_it_is_deleted() {
    let store = store();
    let mut ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    fill(&ledger, 0..150).await;
    ledger
        .node
        .components()
        .archiving
        .wait_archived(ledger.node.base().applied_size())
        .await
        .unwrap();
    ledger.node.shutdown().await;
    let bucket = Bucket::in_store(Arc::clone(&store));
    let owner = bucket.owner().await.unwrap().unwrap();
    let check = async || check(&bucket, &owner, |_, _| {}).await;
    let pieces = bucket.pieces("log").await.unwrap();
    for (place, _) in &pieces {
        let good = bucket.read(&place.name()).await.unwrap().unwrap();
        for at in (0..good.len()).step_by(scaled(9_973, 997)).chain([good.len() - 1]) {
            let mut flipped = good.to_vec();
            flipped[at] ^= 1;
            bucket.replace(&place.name(), flipped.into()).await.unwrap();
            let error = check().await.expect_err("a flipped bit passed").to_string();
            assert!(error.contains(&place.name()), "byte {at}: {error}");
        }
        bucket.replace(&place.name(), good).await.unwrap();
    }
    store.delete(&pieces[0].0.name().into()).await.unwrap();
    check().await.unwrap_err();
    ledger.restart().await;
    eventually("the archive is whole", async || check().await.is_ok()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn segment_with_a_damaged_object_stays_and_the_others_are_evicted() {
    let store = store();
    let mut ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    fill(&ledger, 0..600).await;
    ledger
        .node
        .components()
        .archiving
        .wait_archived(ledger.node.base().applied_size())
        .await
        .unwrap();
    let bucket = Bucket::in_store(Arc::clone(&store));
    for (place, length) in bucket.pieces("log").await.unwrap() {
        if place.segment < 2 {
            bucket.replace(&place.name(), vec![0; length as usize].into()).await.unwrap();
        }
    }
    ledger.options.archive.as_mut().unwrap().keep_bytes = Some(0);
    ledger.restart().await;
    eventually("others are evicted", async || {
        ledger.node.components().archiving.evicted().unwrap().0 >= 3
    })
    .await;
    assert_eq!(ledger.value("key/0").unwrap(), "v".repeat(1_000));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_node_evicts_without_sealing_another_segment() {
    let store = store();
    let ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    fill(&ledger, 0..400).await;
    ledger
        .node
        .components()
        .archiving
        .wait_archived(ledger.node.base().applied_size())
        .await
        .unwrap();
    ledger.node.shutdown().await;
    let place = tempfile::tempdir().unwrap();
    let mut new = restored(&ledger, place.path()).await;
    trust_checkpoint(&new, Trusted::Data).unwrap();
    new.archive.as_mut().unwrap().keep_bytes = Some(0);
    let node = Node::start(new).await.unwrap();
    eventually("old segments are evicted", async || {
        node.components().archiving.evicted().unwrap().0 >= 3
    })
    .await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_checkpoint_in_the_archive_has_its_tiles() {
    let store = store();
    let mut ledger = TestLedger::start_with(|options| {
        options.archive = archive(&store).map(|archive| ArchiveOptions {
            tiles: Some(true),
            interval_ms: 20,
            ..archive
        });
    })
    .await;
    let bucket = Bucket::in_store(Arc::clone(&store));
    for round in 0..scaled(3, 4) {
        fill(&ledger, 0..200).await;
        let size =
            ledger.node.base().publish(ledger.node.base().applied_size()).await.unwrap().size;
        eventually("it is shown", async || check_static_log(&ledger, &bucket).await >= size).await;
        if round == 1 {
            ledger.restart().await;
        }
    }
}

/// The archive is so if leaves were private for a while, or if a leader stopped while it sent older bundles.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bundles_behind_the_first_are_sent_if_they_are_missing() {
    let store = store();
    let ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    let mirror = async |keys| {
        fill(&ledger, keys).await;
        let published =
            ledger.node.base().publish(ledger.node.base().applied_size()).await.unwrap();
        ledger.node.components().archiving.mirror(&published).await.unwrap();
        published.size
    };
    for path in Tile::all(mirror(0..520).await).filter_map(|tile| tile.entries_path()).skip(1) {
        store.delete(&path.into()).await.unwrap();
    }
    let size = mirror(0..1).await;
    assert_eq!(check_static_log(&ledger, &Bucket::in_store(store)).await, size);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_learn_that_the_archive_is_taken() {
    let store = store();
    let first = Place { segment: 0, offset: 0 }.name();
    store.put(&first.as_str().into(), "foreign".into()).await.unwrap();
    let cluster = TestCluster::with(3, |options| options.archive = archive(&store)).await;
    let is_taken = |id| cluster.node(id).components().archiving.archive_status().unwrap().taken;
    eventually("no node may evict", async || cluster.ids().into_iter().all(is_taken)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tile_that_is_lost_before_its_checkpoint_is_sent_again() {
    let store = store();
    let ledger = TestLedger::start_with(|options| {
        options.archive = archive(&store).map(|archive| ArchiveOptions {
            tiles: Some(true),
            interval_ms: 500,
            ..archive
        });
    })
    .await;
    let bucket = Bucket::in_store(Arc::clone(&store));
    let grow = async |keys| {
        fill(&ledger, keys).await;
        ledger.node.base().publish(ledger.node.base().applied_size()).await.unwrap().size
    };
    // The next checkpoint is due ten intervals after this one. The few writes that fill the tile take much less.
    let size = grow(0..250).await;
    eventually("a checkpoint", async || check_static_log(&ledger, &bucket).await >= size).await;
    let first = bucket.read("checkpoint").await.unwrap().unwrap();
    grow(0..10).await;
    eventually("the full bundle", async || bucket.has("tile/entries/000").await.unwrap()).await;
    // The store goes back.
    bucket.replace("checkpoint", first).await.unwrap();
    store.delete(&"tile/0/000".into()).await.unwrap();
    let size = grow(0..1).await;
    eventually("it is shown", async || check_static_log(&ledger, &bucket).await >= size).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_upload_is_no_problem_and_its_checkpoint_follows() {
    let slow = Arc::new(ThrottledStore::new(store(), ThrottleConfig::default()));
    let store: Arc<dyn ObjectStore> = slow.clone();
    let with_tiles = |archive| ArchiveOptions { tiles: Some(true), interval_ms: 50, ..archive };
    let ledger =
        TestLedger::start_with(|options| options.archive = archive(&store).map(with_tiles)).await;
    let (node, bucket) = (&ledger.node, Bucket::in_store(store));
    let size = crate::test_ledger::publish(node, "first").await.size;
    eventually("a checkpoint", async || check_static_log(&ledger, &bucket).await >= size).await;
    // Longer than anybody waits for the archive.
    let delay = Duration::from_millis(scribe_store::limits::ARCHIVE_WAIT_MS + 2_000);
    slow.config_mut(|config| config.wait_put_per_call = delay);
    ledger.put("second", "value").await;
    let size = node.base().publish(node.base().applied_size()).await.unwrap().size;
    eventually("it is archived", async || {
        let status = node.components().archiving.archive_status().unwrap();
        assert_eq!(status.problem, None);
        if status.behind_ms > 3_000 {
            slow.config_mut(|config| config.wait_put_per_call = Duration::ZERO);
        }
        status.size >= size
    })
    .await;
    eventually("it is shown", async || check_static_log(&ledger, &bucket).await >= size).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_node_offers_even_its_only_sealed_segment_as_a_file() {
    let store = store();
    let ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    let size = crate::test_ledger::publish(&ledger.node, "last").await.size;
    // Only this long frame ends the first segment, and the restore leaves it out.
    ledger.put("long", &"v".repeat(200_000)).await;
    ledger
        .node
        .components()
        .archiving
        .wait_archived(ledger.node.base().applied_size())
        .await
        .unwrap();
    let place = tempfile::tempdir().unwrap();
    let mut new = options(place.path());
    restore(&new, &Bucket::in_store(store), Until { size, ..Until::END }, |_, _| {}).await.unwrap();
    new_keys(&new).unwrap();
    new.archive = archive(&self::store());
    let node = Node::start(new).await.unwrap();
    assert_eq!(node.sealed_segments(), 1);
    assert!(node.consensus().metrics().purged.is_some());
    node.shutdown().await;
}
