//! A restored directory: which keys may sign for it, and which restore may continue in it.

use std::sync::Arc;

use object_store::ObjectStoreExt as _;
use scribe_node::cluster::files::create_for_one;
use scribe_node::node::options::NodeOptions;
use scribe_node::node::repair::{Trusted, expect_own_keys, new_keys, trust_checkpoint};
use scribe_node::node::restore::{RESTORED_FILE, RestoreError, Until};
use scribe_node::node::{ImportedEntry, Node};
use scribe_proof::index::TreeSize;
use scribe_proof::{Leaf, LeafKind, SigningKey, SystemKind};
use scribe_store::archive::Bucket;
use scribe_store::ledger::system::key_body;
use scribe_store::store::log::files::vote::read_identity;
use scribe_store::world::World;
use scribe_store::world::disk::real::RealDisk;

use crate::archive::restored;
use crate::archive_support::{archive, archived, restore, store};
use crate::files::copy_dir;
use crate::test_cluster::{eventually, free_address};
use crate::test_ledger::{TestLedger, options, publish, put, start_again};

fn at(size: u64) -> Until {
    Until { size: TreeSize::new(size), ..Until::END }
}

/// Starts a node that must neither write nor sign, and must name the way out.
async fn check_signs_nothing(options: &NodeOptions, hint: &str) {
    let node = start_again(options).await;
    assert!(node.ready().unwrap_err().contains(hint));
    node.append(put("another", "history")).await.unwrap_err();
    node.base().publish(node.base().applied_size()).await.unwrap_err();
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_record_of_signatures_does_not_replace_a_trusted_checkpoint() {
    let store = store();
    let ledger = archived(&store, 3).await;
    ledger.node.shutdown().await;
    let place = tempfile::tempdir().unwrap();
    let new = restored(&ledger, place.path()).await;
    let pieces = async || Bucket::in_store(Arc::clone(&store)).pieces("log").await.unwrap();
    let before = pieces().await;
    check_signs_nothing(&new, "--trust-checkpoint").await;
    assert_eq!(pieces().await, before, "a node that may not write leaves the archive alone");
    // Neither `cluster init` nor `--new-keys` with the old keys is a way around it.
    expect_own_keys(&new).unwrap_err();
    new_keys(&new).unwrap_err();
    // The keys of another ledger are not changed.
    let other = TestLedger::start().await;
    other.node.shutdown().await;
    let wrong = NodeOptions { key_dir: other.options.key_dir.clone(), ..new.clone() };
    trust_checkpoint(&wrong, Trusted::Data).unwrap_err();

    trust_checkpoint(&new, Trusted::Data).unwrap();
    let node = start_again(&new).await;
    publish(&node, "after").await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ledger_that_was_cut_signs_only_with_new_keys() {
    let store = store();
    let ledger = archived(&store, 0).await;
    let place = tempfile::tempdir().unwrap();
    let old = NodeOptions { archive: archive(&self::store()), ..options(place.path()) };
    let early = publish(&ledger.node, "early").await;
    copy_dir(&ledger.options.key_dir, &old.key_dir);
    publish(&ledger.node, "late").await;
    ledger.node.shutdown().await;
    let bucket = Bucket::in_store(store);
    assert!(restore(&old, &bucket, at(early.size.get()), |_, _| {}).await.unwrap().cut);
    for trusted in [Trusted::Data, Trusted::Note(&early.note)] {
        let refused = trust_checkpoint(&old, trusted).unwrap_err().to_string();
        assert!(refused.contains("second history"), "{refused}");
    }
    new_keys(&old).unwrap_err();
    let new = NodeOptions { key_dir: place.path().join("new-keys"), ..old.clone() };
    new_keys(&new).unwrap();
    // No entry names the new keys yet, so the old ones still fit the data.
    check_signs_nothing(&old, "--new-keys").await;
    let node = start_again(&new).await;
    publish(&node, "another").await;
    node.shutdown().await;
    Node::start(old).await.unwrap_err();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_signed_more_than_the_archive_holds_are_not_trusted() {
    let store = store();
    let mut ledger = archived(&store, 1).await;
    (ledger.options.archive, ledger.options.ends_archive) = (None, true);
    ledger.restart().await;
    publish(&ledger.node, "lost").await;
    ledger.node.shutdown().await;
    ledger.options.archive = archive(&store);
    let place = tempfile::tempdir().unwrap();
    let new = restored(&ledger, place.path()).await;
    let refused = trust_checkpoint(&new, Trusted::Data).unwrap_err().to_string();
    assert!(refused.contains("entries are lost"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_start_as_a_member_takes_the_archive_over() {
    let store = store();
    let ledger = archived(&store, 1).await;
    let member = async |place: &std::path::Path| {
        let new = NodeOptions { raft_addr: free_address(), ..restored(&ledger, place).await };
        trust_checkpoint(&new, Trusted::Data).unwrap();
        let own = read_identity(&RealDisk, &new.data_dir).unwrap().unwrap();
        create_for_one(&new.key_dir, own.cluster_id, own.node_id, &World::real()).unwrap();
        new
    };
    let places = [(); 2].map(|()| tempfile::tempdir().unwrap());
    ledger.node.base().publish(ledger.node.base().applied_size()).await.unwrap();
    let too_early = member(places[0].path()).await;
    ledger.put("still", "alive").await;
    ledger.node.shutdown().await;
    let refused = Node::start(too_early).await.unwrap_err().to_string();
    assert!(refused.contains("another node has written"), "{refused}");

    let new = member(places[1].path()).await;
    let node = start_again(&new).await;
    assert!(!new.data_dir.join(RESTORED_FILE).exists());
    eventually("it is ready", async || node.ready().is_ok()).await;
    node.shutdown().await;
}

/// An import brings the announcements of an earlier cluster, and its ids come again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_node_with_the_id_of_an_earlier_one_does_not_start_beside_the_old_ledger() {
    let store = store();
    let ledger = archived(&store, 1).await;
    let key = SigningKey::cosigner_from_seed("earlier", &[7; 32]).unwrap();
    let public_key = key.verifier_key().public_key();
    let (subtype, timestamp_ms) = (SystemKind::NodeKey as u16, ledger.node.ledger_time_ms());
    let earlier = (2..200).map(|id| {
        let body = key_body(Some(id), 4, &public_key);
        let leaf = Leaf { kind: LeafKind::System, subtype, body: &body, timestamp_ms, ..Leaf::PUT };
        ImportedEntry { leaf: leaf.encode().unwrap().into(), private: None }
    });
    let size = ledger.node.components().writing.import(earlier.collect()).await.unwrap();
    ledger.node.base().publish(size).await.unwrap();
    ledger.node.components().archiving.wait_archived(size).await.unwrap();
    let place = tempfile::tempdir().unwrap();
    let new = restored(&ledger, place.path()).await;
    trust_checkpoint(&new, Trusted::Data).unwrap();
    assert!(read_identity(&RealDisk, &new.data_dir).unwrap().unwrap().node_id < 200);
    ledger.put("still", "alive").await;
    ledger.node.shutdown().await;
    let refused = Node::start(new).await.unwrap_err().to_string();
    assert!(refused.contains("another node has written"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_continues_only_the_same_job() {
    let (store, other_store) = (store(), store());
    let ledger = archived(&store, 100).await;
    let _other = archived(&other_store, 1).await;
    let (bucket, other) = (Bucket::in_store(store), Bucket::in_store(other_store));
    let place = tempfile::tempdir().unwrap();
    let new = options(place.path());
    std::fs::create_dir_all(new.data_dir.join("lost+found")).unwrap();
    restore(&new, &bucket, Until::END, |_, _| {}).await.unwrap();
    for (bucket, until) in [(&bucket, at(4)), (&other, Until::END)] {
        let again = restore(&new, bucket, until, |_, _| {}).await;
        assert!(matches!(again, Err(RestoreError::OtherRestore { .. })), "{again:?}");
    }
    let again = restore(&new, &bucket, at(1_000), |_, _| {}).await.unwrap();
    assert_eq!((again.size, again.cut), (ledger.node.base().applied_size(), false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_before_a_lost_or_damaged_object_are_restored() {
    let store = store();
    let ledger = archived(&store, 200).await;
    ledger.node.shutdown().await;
    let bucket = Bucket::in_store(Arc::clone(&store));
    store.delete(&"ledger".into()).await.unwrap();
    let pieces = bucket.pieces("log").await.unwrap();
    let name = pieces.iter().find(|(place, _)| place.segment == 2).unwrap().0.name();
    let mut damaged = bucket.read(&name).await.unwrap().unwrap().to_vec();
    let middle = damaged.len() / 2;
    damaged[middle] ^= 1;
    bucket.replace(&name, damaged.into()).await.unwrap();
    for lost in [false, true] {
        if lost {
            store.delete(&name.as_str().into()).await.unwrap();
        }
        let place = tempfile::tempdir().unwrap();
        let new = options(place.path());
        let size = match restore(&new, &bucket, Until::END, |_, _| {}).await {
            Err(RestoreError::Partly { size, .. }) => size,
            other => panic!("{other:?}"),
        };
        assert!(size >= ledger.node.sealed_list()[1].footer.end_size);
        let found = restore(&new, &bucket, at(size.get()), |_, _| {}).await.unwrap();
        assert_eq!((found.size, found.cut), (size, true));
        assert_eq!(found.root, ledger.node.base().root_at(size).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_to_a_point_ends_inside_a_frame_of_many_writes() {
    let store = store();
    let ledger = archived(&store, 0).await;
    crate::test_ledger::append_all(&ledger.node, (0..200).map(|at| put(&at.to_string(), "v")))
        .await;
    ledger
        .node
        .components()
        .archiving
        .wait_archived(ledger.node.base().applied_size())
        .await
        .unwrap();
    for size in [50, 51, 120] {
        let place = tempfile::tempdir().unwrap();
        let mut new = options(place.path());
        let bucket = Bucket::in_store(Arc::clone(&store));
        let found = restore(&new, &bucket, at(size), |_, _| {}).await.unwrap();
        assert_eq!(
            (found.size.get(), found.root),
            (size, ledger.node.base().root_at(found.size).unwrap())
        );
        new_keys(&new).unwrap();
        new.archive = archive(&crate::archive_support::store());
        let node = start_again(&new).await;
        crate::test_ledger::check_log(&node, node.base().applied_size().get()).await;
        node.shutdown().await;
    }
}
