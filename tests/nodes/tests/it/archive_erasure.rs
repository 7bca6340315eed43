//! Those who read an archive after erasures: its check, a restore, a read replica, and `archive erase`.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use object_store::{ObjectStore, ObjectStoreExt as _};
use scribe_node::node::options::{FollowOptions, NodeOptions};
use scribe_node::node::repair::{Repair, Trusted, new_keys, repair, trust_checkpoint};
use scribe_node::node::restore::{Carried, LATER_FILE, Until, follow, restore};
use scribe_node::node::{ErasureOrder, Node, Order, ReadError, Write, Writer};
use scribe_proof::erasure::{Action, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_store::archive::cursor::Place;
use scribe_store::archive::progress::ArchiveOptions;
use scribe_store::archive::{Bucket, copy};
use scribe_store::keys::names::LAST_SIGNED_FILE;
use scribe_store::store::segment::format::SEGMENT_HEADER_LENGTH;
use scribe_store::store::segment::frame;
use scribe_store::world::disk::real::RealDisk;

use crate::archive::restored;
use crate::archive_erasure_support::{
    NEIGHBOUR, SECRET, archive_all, checked, erase, has, holds, order, pieces, start_copy,
    wait_done,
};
use crate::archive_support::{archive, fill, store};
use crate::files::{copy_dir, files, flip, segment_files};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, options, put, start_again};
use scribe_store::ledger::level::FormatLevel;

fn is_on_disk(options: &NodeOptions, text: &str) -> bool {
    let log = options.data_dir.join("log");
    let plain = |name: &String| {
        let file = scribe_store::compress::file::open_plain(&RealDisk, &log.join(name))?;
        let mut bytes = vec![0; file.len()? as usize];
        file.read_exact_at(&mut bytes, 0).map(|()| bytes)
    };
    files(&log).iter().any(|name| has(&plain(name).unwrap_or_default(), text))
}

/// A stopped ledger that has erased a value of its first segment.
struct Erased {
    ledger: TestLedger,
    store: Arc<dyn ObjectStore>,
    bucket: Bucket,
    secret: LeafIndex,
    erasure: LeafIndex,
    /// The pieces before the erasure, and the entries in them.
    before: BTreeMap<Place, Bytes>,
    size_before: TreeSize,
}

impl Erased {
    async fn new() -> Self {
        let store = store();
        let ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
        let secret = ledger.put("person", SECRET).await.tree_size.last_index().unwrap();
        ledger.put("neighbour", NEIGHBOUR).await;
        fill(&ledger, 0..150).await;
        archive_all(&ledger.node).await;
        let bucket = Bucket::in_store(Arc::clone(&store));
        let (before, size_before) = (pieces(&bucket).await, ledger.node.base().applied_size());
        fill(&ledger, 150..220).await;
        let erasure = erase(&ledger.node, "person").await;
        let hold = |key: &[u8]| Order::Rule(Action::Hold { age_ms: 0 }, Keys::one(key));
        order(&ledger.node, hold(b"neighbour")).await;
        let ended = order(&ledger.node, hold(b"key/1")).await;
        order(&ledger.node, Order::End(ended)).await;
        ledger.node.shutdown().await;
        assert!(!holds(&bucket, SECRET).await);
        Self { ledger, store, bucket, secret, erasure, before, size_before }
    }

    /// As a store that could not be changed, or that went back to older versions.
    async fn put_old_pieces_back(&self) {
        for (place, piece) in &self.before {
            self.bucket.replace(&place.name(), piece.clone()).await.unwrap();
        }
    }

    async fn lose(&self, lost: impl Fn(&Place) -> bool) {
        for place in pieces(&self.bucket).await.into_keys().filter(lost) {
            self.store.delete(&place.name().as_str().into()).await.unwrap();
        }
    }

    /// Restores so many entries, for a ledger that goes on in an empty archive.
    async fn restore_at(&self, size: TreeSize, home: &tempfile::TempDir) -> (NodeOptions, Carried) {
        let new = NodeOptions { archive: archive(&store()), ..options(home.path()) };
        let (until, to) = (Until { size, ..Until::END }, &new.archive.as_ref().unwrap().bucket);
        let restore = |to| restore(&new, &self.bucket, to, until, TreeSize::EMPTY, |_, _| {});
        // The second run fetches no sealed segment again, and must know their marks all the same.
        restore(None).await.unwrap();
        let (restored, carried) = restore(Some(to)).await.unwrap();
        assert_eq!(restored.size, size);
        (new, carried)
    }

    /// Checks that a restored ledger has the neighbour, and the secret nowhere. Returns the ground of its erasure.
    async fn expect_gone(&self, new: &NodeOptions) -> Ground {
        let node =
            start_again(&NodeOptions { scrub_bytes_per_second: 1 << 30, ..new.clone() }).await;
        let entry = node.entry(self.secret).unwrap().unwrap();
        assert!(entry.private.is_none());
        let neighbour = node.latest(b"neighbour", node.base().applied_size()).unwrap().unwrap();
        assert_eq!(neighbour.value(), NEIGHBOUR);
        wait_done(&node).await;
        assert_eq!(node.scrub_stats().damaged.load(std::sync::atomic::Ordering::Relaxed), 0);
        let action = node
            .base()
            .with_erasures(|all| all.get(entry.erased_by.unwrap()).unwrap().erasure.action);
        node.shutdown().await;
        let bucket = &new.archive.as_ref().unwrap().bucket;
        assert!(!is_on_disk(new, SECRET) && !holds(bucket, SECRET).await);
        assert!(is_on_disk(new, NEIGHBOUR) && !new.data_dir.join(LATER_FILE).exists());
        assert_eq!(checked(bucket).await.unwrap().gone, 1);
        let Action::Erase { ground, .. } = action.unwrap() else { panic!("no erase entry") };
        ground
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn filtered_archive_is_checked_by_its_content_and_restored() {
    let erased = Erased::new().await;
    let (bucket, first) = (&erased.bucket, Place { segment: 0, offset: 0 });
    let values = checked(bucket).await.unwrap();
    assert_eq!((values.gone, values.left), (1, 0));

    // Another value under a right CRC: the segment's hash no longer shows it.
    let (place, good) =
        pieces(bucket).await.into_iter().find(|(_, piece)| has(piece, NEIGHBOUR)).unwrap();
    let (mut changed, mut at) =
        (good.to_vec(), if place == first { SEGMENT_HEADER_LENGTH } else { 0 });
    let mut found = frame::parse(&good.slice(at..)).unwrap();
    while !has(&found.frame.private, NEIGHBOUR) {
        at += found.length;
        found = frame::parse(&good.slice(at..)).unwrap();
    }
    let private = &mut changed[at + frame::HEADER_LENGTH + found.frame.public.len()..]
        [..found.frame.private.len()];
    let value = private.windows(NEIGHBOUR.len()).position(|bytes| bytes == NEIGHBOUR.as_bytes());
    private[value.unwrap()] ^= 1;
    let crc = frame::private_crc(private).to_be_bytes();
    changed[at + 56..at + 60].copy_from_slice(&crc);
    bucket.replace(&place.name(), changed.into()).await.unwrap();
    let error = checked(bucket).await.unwrap_err().to_string();
    assert!(error.contains("commitment"), "{error}");
    bucket.replace(&place.name(), good).await.unwrap();

    let home = tempfile::tempdir().unwrap();
    let new = restored(&erased.ledger, home.path()).await;
    trust_checkpoint(&new, Trusted::Data).unwrap();
    assert_eq!(erased.expect_gone(&new).await, Ground::Request);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_to_a_point_brings_no_erased_value_back() {
    let erased = Erased::new().await;
    for has_value in [false, true] {
        if has_value {
            erased.put_old_pieces_back().await;
            // An object between that point and the erasure is lost, too.
            let next = pieces(&erased.bucket).await.into_keys().nth(erased.before.len()).unwrap();
            erased.lose(|place| *place == next).await;
        }
        let home = tempfile::tempdir().unwrap();
        let (new, carried) = erased.restore_at(erased.size_before, &home).await;
        assert_eq!((carried.erasures, carried.holds, carried.lost), (1, 1, Vec::new()));
        assert_eq!(
            (is_on_disk(&new, SECRET), carried.unread.len()),
            (has_value, usize::from(has_value))
        );

        // With the old keys it may not write, so it must not serve either.
        let old_keys = NodeOptions { key_dir: home.path().join("old"), ..new.clone() };
        copy_dir(&erased.ledger.options.key_dir, &old_keys.key_dir);
        let refused = Node::start(old_keys).await.unwrap_err().to_string();
        assert!(refused.contains("was signed with these keys"), "{refused}");

        new_keys(&new).unwrap();
        assert_eq!(erased.expect_gone(&new).await, Ground::Again);
        let node = start_again(&new).await;
        let held = node.base().with_erasures(|all| {
            all.holds().map(|(hold, _)| hold.erasure.keys.clone()).collect::<Vec<_>>()
        });
        assert_eq!(held.unwrap(), [Keys::one(b"neighbour")]);
        // The repeated erasure ends with the restored entries.
        let index = node.append(put("person", "anew")).await.unwrap().tree_size.last_index();
        assert_eq!(node.entry(index.unwrap()).unwrap().unwrap().value(), "anew");
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_to_the_end_keeps_an_erasure_that_is_uploaded_meanwhile() {
    let (erased, home) = (Erased::new().await, tempfile::tempdir().unwrap());
    let mut late = pieces(&erased.bucket).await;
    late.retain(|place, _| !erased.before.contains_key(place));
    erased.lose(|place| late.contains_key(place)).await;
    // The first call comes after the restore has listed the pieces.
    let upload = |_, _| {
        for (place, piece) in std::mem::take(&mut late) {
            let name = place.name().as_str().into();
            let put = erased.store.put(&name, piece.into());
            tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(put))
                .unwrap();
        }
    };
    let new = NodeOptions { archive: archive(&erased.store), ..options(home.path()) };
    let restore = restore(&new, &erased.bucket, None, Until::END, TreeSize::EMPTY, upload);
    let (restored, carried) = restore.await.unwrap();
    assert_eq!((restored.size, restored.cut), (erased.size_before, false));
    assert_eq!((carried.erasures, carried.lost), (1, Vec::new()));

    // The monthly drill: the erased value is not damage.
    let checked = repair(&new, Repair::Check, &mut |_, _| {}).unwrap();
    assert!(checked.damage.is_empty(), "{checked:?}");

    // These keys may not write, so the node cannot repeat the erasure.
    copy_dir(&erased.ledger.options.key_dir, &new.key_dir);
    std::fs::remove_file(new.key_dir.join(LAST_SIGNED_FILE)).unwrap();
    let refused = Node::start(new).await.unwrap_err().to_string();
    assert!(refused.contains("was restored without 1 later erasures"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_to_a_point_stops_retention_that_was_changed_later() {
    let (old, home) = (store(), tempfile::tempdir().unwrap());
    let ledger = TestLedger::start_with(|options| options.archive = archive(&old)).await;
    let keys = |prefix: &str| Keys::prefix(prefix.as_bytes());
    let retain = |prefix, age_ms| Order::Rule(Action::Retain { age_ms }, keys(prefix));
    let ended = order(&ledger.node, retain("ended/", 1 << 30)).await;
    order(&ledger.node, retain("longer/", 1 << 30)).await;
    order(&ledger.node, retain("same/", 1 << 30)).await;
    let until = Until { size: ledger.node.base().applied_size(), ..Until::END };
    order(&ledger.node, Order::End(ended)).await;
    order(&ledger.node, retain("longer/part/", 1 << 40)).await;
    archive_all(&ledger.node).await;
    ledger.node.shutdown().await;

    let new = NodeOptions { archive: archive(&store()), ..options(home.path()) };
    let (bucket, to) = (Bucket::in_store(old), &new.archive.as_ref().unwrap().bucket);
    let restored = restore(&new, &bucket, Some(to), until, TreeSize::EMPTY, |_, _| {});
    let carried = restored.await.unwrap().1;
    assert_eq!((carried.holds, carried.not_repeated.len()), (2, 2));
    new_keys(&new).unwrap();
    let node = start_again(&new).await;
    let held = node.base().with_erasures(|all| {
        all.holds().map(|(hold, _)| hold.erasure.keys.clone()).collect::<Vec<_>>()
    });
    // The restore has stopped two rules, and the new keys stop the third.
    assert_eq!(held.unwrap(), [keys("ended/"), keys("longer/"), keys("same/")]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_to_a_point_deletes_the_keys_that_later_erasures_have_deleted() {
    let (old, home) = (store(), tempfile::tempdir().unwrap());
    let ledger = TestLedger::start_with(|options| options.archive = archive(&old)).await;
    for key in ["person", "stream", "deleted"] {
        ledger.put(key, SECRET).await;
    }
    let until = Until { size: ledger.node.base().applied_size(), ..Until::END };
    let (keys, ground) = (Keys::one(b"person"), Ground::Request);
    order(
        &ledger.node,
        Order::Erase { keys, indexes: None, ground, below: None, tombstones: true },
    )
    .await;
    ledger.node.append(Write::delete("deleted")).await.unwrap();
    erase(&ledger.node, "stream").await;
    ledger.node.shutdown().await;

    let new = NodeOptions { archive: archive(&store()), ..options(home.path()) };
    let (bucket, to) = (Bucket::in_store(old), &new.archive.as_ref().unwrap().bucket);
    restore(&new, &bucket, Some(to), until, TreeSize::EMPTY, |_, _| {}).await.unwrap();
    new_keys(&new).unwrap();
    let node = start_again(&new).await;
    assert!(node.get("person").await.unwrap().is_none());
    assert!(matches!(node.get("stream").await, Err(ReadError::Erased { .. })));
    assert_eq!(node.get("deleted").await.unwrap().unwrap().value(), SECRET);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_ledger_finishes_an_erasure_that_was_not_done() {
    let (erased, home) = (Erased::new().await, tempfile::tempdir().unwrap());
    erased.put_old_pieces_back().await;
    let (new, carried) = erased.restore_at(TreeSize::new(erased.erasure.get() + 1), &home).await;
    assert!(carried.erasures == 0 && is_on_disk(&new, SECRET));
    new_keys(&new).unwrap();
    assert_eq!(erased.expect_gone(&new).await, Ground::Request);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mark_without_its_erasure_fails_the_check_and_is_restored_as_lost() {
    let (erased, home) = (Erased::new().await, tempfile::tempdir().unwrap());
    erased.lose(|place| !erased.before.contains_key(place)).await;
    let error = checked(&erased.bucket).await.unwrap_err().to_string();
    assert!(error.contains(&format!("value of entry {} is gone", erased.secret)), "{error}");
    let (new, carried) = erased.restore_at(erased.size_before, &home).await;
    assert_eq!((carried.erasures, carried.lost), (0, vec![erased.secret]));
    new_keys(&new).unwrap();
    assert!(!repair(&new, Repair::Check, &mut |_, _| {}).unwrap().damage.is_empty());
    assert_eq!(erased.expect_gone(&new).await, Ground::Lost);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_that_are_still_there_are_named_left_out_of_a_copy_and_erased() {
    let erased = Erased::new().await;
    let (bucket, filtered) = (&erased.bucket, pieces(&erased.bucket).await);
    erased.put_old_pieces_back().await;
    let values = checked(bucket).await.unwrap();
    assert_eq!((values.gone, values.left, values.left_after_done), (0, 1, 1));
    assert_eq!((values.named[0].index, values.named[0].erased_by), (erased.secret, erased.erasure));

    // An earlier run has copied the pieces before the erasure.
    let (owner, to) = (bucket.owner().await.unwrap().unwrap(), Bucket::in_store(store()));
    to.claim(&owner, FormatLevel::BASE).await.unwrap();
    to.raise(erased.ledger.node.base().format_level()).await.unwrap();
    for (place, piece) in &erased.before {
        to.create(&place.name(), piece.clone()).await.unwrap();
    }
    let copied = copy::copy(bucket, &owner, &to, Some(false), |_, _, _| {}).await.unwrap();
    assert_eq!(copied.kept, erased.before.len() as u64 - 1);
    assert!(pieces(&to).await == filtered && holds(bucket, SECRET).await);

    for replaced in [1, 0] {
        assert_eq!(copy::erase(bucket, &owner, |_, _, _| {}).await.unwrap().replaced, replaced);
    }
    assert!(pieces(bucket).await == filtered, "the bytes are the leader's");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_replica_that_has_sealed_filtered_frames_restarts_repairs_and_evicts() {
    let store = store();
    let ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    let (bucket, home) = (Bucket::in_store(Arc::clone(&store)), tempfile::tempdir().unwrap());
    archive_all(&ledger.node).await;
    let mut options = options(home.path());
    options.key_dir = options.data_dir.join("follower");
    // The test compares its files.
    options.pack_files = Some(false);
    // The copy has its cursor, and is slow to take what follows.
    let cursor = follow(&options, &bucket, |_, _| {}).await.unwrap();
    let secret = ledger.put("person", SECRET).await.tree_size.last_index().unwrap();
    let neighbour = ledger.put("neighbour", NEIGHBOUR).await.tree_size.last_index().unwrap();
    erase(&ledger.node, "person").await;
    options.follow = Some(FollowOptions { bucket: bucket.clone(), cursor, interval_ms: 20 });
    let copy = start_again(&options).await;
    let has_all = async |copy: &Node| {
        let (size, sealed) = (ledger.node.base().applied_size(), ledger.node.sealed_segments());
        eventually("it has all", async || {
            copy.base().applied_size() >= size && copy.sealed_segments() >= sealed
        })
        .await;
    };
    has_all(&copy).await;
    copy.shutdown().await;
    let first = |options: &NodeOptions| segment_files(&options.data_dir).remove(0);
    let sealed = std::fs::read(first(&options)).unwrap();
    assert!(sealed != std::fs::read(first(&ledger.options)).unwrap(), "the footers differ");

    let reads = async |copy: &Node| {
        let value = async || {
            copy.base().read_entry(neighbour).await.ok().flatten().map(|entry| entry.value())
        };
        eventually("the neighbour is read", async || {
            value().await.is_some_and(|value| value == NEIGHBOUR)
        })
        .await;
        assert!(copy.base().read_entry(secret).await.unwrap().unwrap().erased_by.is_some());
    };
    let copy = start_copy(&mut options, &bucket).await;
    fill(&ledger, 0..300).await;
    archive_all(&ledger.node).await;
    has_all(&copy).await;
    copy.shutdown().await;

    flip(
        &first(&options),
        sealed.windows(NEIGHBOUR.len()).position(|at| at == NEIGHBOUR.as_bytes()).unwrap(),
    );
    let copy = start_copy(&mut options, &bucket).await;
    reads(&copy).await;
    assert!(std::fs::read(first(&options)).unwrap() == sealed, "it is repaired");
    copy.shutdown().await;

    // The running node evicts: it reads the segment back first.
    let cursor = follow(&options, &bucket, |_, _| {}).await.unwrap();
    options.follow = Some(FollowOptions { bucket: bucket.clone(), cursor, interval_ms: 20 });
    options.archive =
        archive(&store).map(|archive| ArchiveOptions { keep_bytes: Some(1), ..archive });
    let copy = start_again(&options).await;
    eventually("it is evicted", async || !is_on_disk(&options, NEIGHBOUR)).await;
    reads(&copy).await;
    copy.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_the_archive_of_a_member_calls_no_erasure_done() {
    let store = store();
    let mut cluster = TestCluster::new(1).await;
    cluster.node(1).append(put("person", SECRET)).await.unwrap();
    // A learner cannot take over, so the leader stays.
    let with_archive = |options: &mut NodeOptions| {
        (options.archive, options.stay_learner) = (archive(&store), true);
    };
    cluster.join_with(1, with_archive).await;
    let leader = cluster.node(1);
    let (keys, ground) = (Keys::one(b"person"), Ground::Request);
    let what = Order::Erase { keys, indexes: None, ground, below: None, tombstones: false };
    let wanted = ErasureOrder::new(what, Writer::Operator(1));
    // Right after a join, the leader may refuse an order.
    let index = OnceLock::new();
    eventually("the leader takes the order", async || {
        leader.order_erasure(wanted.clone()).await.is_ok_and(|it| index.set(it.entries[0]).is_ok())
    })
    .await;
    let index = index.into_inner().unwrap();
    eventually("each member has erased", async || {
        let members = leader.components().members.cluster_status().await;
        members.iter().all(|it| it.status.as_ref().is_ok_and(|said| said.erased > index.get()))
    })
    .await;
    // The leader looks several times meanwhile.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    assert!(leader.base().with_erasures(|all| all.oldest_pending().is_some()).unwrap());
    let problem =
        leader.components().erasing.erasure_progress(index).await.archive.unwrap().problem.unwrap();
    assert!(problem.contains("the leader lacks the setting `archive`"), "{problem}");

    cluster.stop_and_release(1).await;
    cluster.change(1, |options| options.archive = archive(&store));
    cluster.start(1).await;
    wait_done(cluster.node(cluster.leader().await)).await;
    assert!(!holds(&Bucket::in_store(store), SECRET).await);
}
