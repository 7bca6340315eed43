//! An encrypted archive: what its store sees, new keys, and wrong keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use object_store::{ObjectStore, ObjectStoreExt as _};
use scribe_node::node::restore::{RestoreError, Until};
use scribe_node::node::{Feature, Node};
use scribe_store::archive::Bucket;
use scribe_store::archive::keyring::{ArchiveKey, KeyId, Keyring};
use scribe_store::archive::progress::ArchiveOptions;
use scribe_store::world::World;

use crate::archive_erasure_support::{
    NEIGHBOUR, SECRET, archive_all, checked, erase, has, holds, pieces,
};
use crate::archive_support::{archive, fill, restore, store};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, options, put};

const KEY_NAME: &str = "customers/marker-of-a-name";

fn id(key: u8) -> KeyId {
    ArchiveKey::new([key; 32]).id()
}

fn key_file(keys: &[u8]) -> String {
    keys.iter().map(|key| ArchiveKey::new([*key; 32]).to_line()).collect()
}

fn bucket(store: &Arc<dyn ObjectStore>, keys: &[u8]) -> Bucket {
    Bucket::in_store(Arc::clone(store))
        .with_keys(Keyring::parse(&key_file(keys), &World::real()).ok())
}

fn encrypted(store: &Arc<dyn ObjectStore>, keys: &[u8]) -> Option<ArchiveOptions> {
    archive(store).map(|archive| ArchiveOptions { bucket: bucket(store, keys), ..archive })
}

async fn stored(store: &Arc<dyn ObjectStore>, name: &str) -> bytes::Bytes {
    store.get(&name.into()).await.unwrap().bytes().await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_sees_no_value_and_no_name_and_a_restore_needs_every_key_and_each_object_in_its_place()
 {
    let store = store();
    let ledger = TestLedger::start_with(|options| {
        options.archive =
            encrypted(&store, &[1]).map(|archive| ArchiveOptions { first: true, ..archive });
    })
    .await;
    let keyring = ledger.options.archive.as_ref().unwrap().bucket.keys().unwrap();
    ledger.put(KEY_NAME, NEIGHBOUR).await;
    for keys in [&[1][..], &[2, 1], &[3, 2, 1]] {
        keyring.reload(&key_file(keys)).unwrap();
        eventually("the new key is in use", async || keyring.chosen() == Some(id(keys[0]))).await;
        fill(&ledger, 0..70).await;
        archive_all(&ledger.node).await;
    }
    assert!(ledger.node.base().format_level() >= Feature::ARCHIVE_ENCRYPTION.level);
    let size = ledger.node.base().applied_size();
    let root = ledger.node.base().root_at(size).unwrap();
    ledger.node.shutdown().await;

    let all = bucket(&store, &[3, 2, 1]);
    assert!(holds(&all, KEY_NAME).await && holds(&all, NEIGHBOUR).await);
    let names: Vec<_> = pieces(&all).await.keys().map(|place| place.name()).collect();
    for name in &names {
        let bytes = stored(&store, name).await;
        assert!(
            ![KEY_NAME, NEIGHBOUR, "key/1", "vvvvvvvv"].iter().any(|text| has(&bytes, text)),
            "{name}"
        );
    }
    assert_eq!(all.keys_used(), BTreeSet::from([1, 2, 3].map(id)));

    let home = tempfile::tempdir().unwrap();
    let new = options(home.path());
    for keys in [&[][..], &[9], &[3, 1]] {
        let error = restore(&new, &bucket(&store, keys), Until::END, |_, _| {}).await.unwrap_err();
        assert!(matches!(error, RestoreError::Fetch(_)), "no loss: {error}");
        assert!(error.to_string().contains("`archive_key_file`"), "{error}");
    }
    let found = restore(&new, &all, Until::END, |_, _| {}).await.unwrap();
    assert_eq!((found.size, found.root), (size, root));

    let [one, other] = [&names[names.len() - 2], &names[names.len() - 1]];
    let (ones, others) = (stored(&store, one).await, stored(&store, other).await);
    store.put(&one.as_str().into(), others.into()).await.unwrap();
    store.put(&other.as_str().into(), ones.into()).await.unwrap();
    checked(&all).await.unwrap_err();
    assert!(all.read(one).await.unwrap_err().is_damage());
    let home = tempfile::tempdir().unwrap();
    let error = restore(&options(home.path()), &all, Until::END, |_, _| {}).await.unwrap_err();
    assert!(matches!(&error, RestoreError::Partly { size: part, .. } if *part < size), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evicted_values_are_erased_and_a_missing_key_loses_nothing() {
    let store = store();
    let with = |keys| {
        encrypted(&store, keys).map(|archive| ArchiveOptions { keep_bytes: Some(1), ..archive })
    };
    let mut ledger = TestLedger::start_with(|options| options.archive = with(&[1])).await;
    ledger.put("person", SECRET).await;
    let neighbour = ledger.put("neighbour", NEIGHBOUR).await.tree_size.last_index().unwrap();
    fill(&ledger, 0..300).await;
    archive_all(&ledger.node).await;
    eventually("it is evicted", async || {
        ledger.node.components().archiving.evicted().unwrap().0 >= 2
    })
    .await;
    let read = async |node: &Node, index| {
        node.base().read_entry(index).await.map(|entry| entry.unwrap().value())
    };
    ledger.options.entry_cache_bytes = 0;
    ledger.restart().await;
    // The node now knows the head of the object, which the erasure replaces.
    assert_eq!(read(&ledger.node, neighbour).await.unwrap(), NEIGHBOUR);
    erase(&ledger.node, "person").await;
    let own = bucket(&store, &[1]);
    assert!(!holds(&own, SECRET).await);
    assert_eq!(checked(&own).await.unwrap().gone, 1);
    assert_eq!(read(&ledger.node, neighbour).await.unwrap(), NEIGHBOUR);

    ledger.node.shutdown().await;
    let before = pieces(&own).await;
    for keys in [&[][..], &[2]] {
        ledger.options.archive = with(keys);
        ledger.restart().await;
        ledger.put("while", "the key is away").await;
        let error = read(&ledger.node, neighbour).await.unwrap_err().to_string();
        assert!(error.contains("`archive_key_file`") && !error.contains("damage"), "{error}");
        let status = || ledger.node.components().archiving.archive_status().unwrap();
        eventually("it says why", async || {
            status().problem.is_some_and(|problem| problem.contains("`archive_key_file`"))
        })
        .await;
        assert!(!status().taken && !status().incomplete);
    }
    assert!(pieces(&own).await == before);
    ledger.options.archive = with(&[1]);
    ledger.restart().await;
    archive_all(&ledger.node).await;
    assert_eq!(read(&ledger.node, neighbour).await.unwrap(), NEIGHBOUR);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_uses_a_new_key_only_when_every_member_has_it() {
    let store = store();
    let cluster = TestCluster::with(3, |options| options.archive = encrypted(&store, &[1])).await;
    let keyring = |node| cluster.options(node).archive.as_ref().unwrap().bucket.keys().unwrap();
    let newest_key = async |leader| {
        cluster.node(leader).append(put("key", "value")).await.unwrap();
        let size = cluster.node(leader).base().applied_size();
        eventually("it is archived", async || {
            cluster.node(leader).components().archiving.wait_archived(size).await.is_ok()
        })
        .await;
        bucket(&store, &[1]).newest_key().await.unwrap().unwrap()
    };
    let first = cluster.leader().await;
    assert_eq!(newest_key(first).await, id(1));
    let [next, late] = cluster.all_but(first)[..] else { panic!("three nodes") };
    for node in [first, next] {
        keyring(node).reload(&key_file(&[2, 1])).unwrap();
    }
    // A new leader chooses before its first upload.
    cluster.make_leader(next).await;
    assert_eq!(newest_key(next).await, id(1));
    let warnings = cluster
        .node(next)
        .components()
        .archiving
        .archive_warnings(&cluster.node(next).components().members.cluster_status().await);
    assert!(
        warnings.concat().contains(&format!("node {late} lacks the archive's key {}", id(2))),
        "{warnings:?}"
    );
    keyring(late).reload(&key_file(&[2, 1])).unwrap();
    eventually("the new key is in use", async || newest_key(cluster.leader().await).await == id(2))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_a_wrong_key_lets_another_member_lead() {
    let store = store();
    let mut cluster =
        TestCluster::with(3, |options| options.archive = encrypted(&store, &[1])).await;
    let first = cluster.leader().await;
    archive_all(cluster.node(first)).await;
    let wrong = cluster.all_but(first)[0];
    cluster.stop(wrong).await;
    cluster.change(wrong, |options| options.archive = encrypted(&store, &[9]));
    cluster.start(wrong).await;
    cluster.same_everywhere().await;
    let leader = cluster.node(cluster.leader().await);
    let term = leader.health().current_term;
    // It may have handed over again before this returns.
    let _ =
        leader.components().members.administer(scribe_node::node::Change::Transfer(wrong)).await;
    eventually("it has led, and another member leads", async || {
        let leader = cluster.leader().await;
        leader != wrong && cluster.node(leader).health().current_term >= term + 2
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_voters_with_different_faults_do_not_pass_leadership_back_and_forth() {
    let store = store();
    let mut cluster = TestCluster::with(3, |options| {
        options.archive = encrypted(&store, &[1]);
        // A busy machine must not cause an election.
        options.consensus = Default::default();
    })
    .await;
    let healthy = cluster.leader().await;
    archive_all(cluster.node(healthy)).await;
    let [wrong_key, no_record] = cluster.all_but(healthy)[..] else { panic!("three nodes") };
    cluster.stop(wrong_key).await;
    cluster.change(wrong_key, |options| options.archive = encrypted(&store, &[9]));
    cluster.start(wrong_key).await;
    cluster.stop(no_record).await;
    std::fs::remove_file(cluster.key_dir(no_record).join("last-signed")).unwrap();
    cluster.start(no_record).await;
    cluster.same_everywhere().await;
    cluster.stop(healthy).await;

    // The lesser fault: this node archives nothing, but it takes writes.
    let node = cluster.node(wrong_key).clone();
    eventually("it leads, and has found its fault", async || {
        cluster.leader().await == wrong_key
            && node.components().archiving.archive_status().unwrap().problem.is_some()
    })
    .await;
    let term = node.health().current_term;
    // Time is what is tested: a faulty leader looks for a successor about once a second.
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    assert_eq!(node.health().current_term, term);
    node.append(put("key", "value")).await.unwrap();

    cluster.start(healthy).await;
    eventually("the healthy node leads", async || cluster.leader().await == healthy).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn emptied_place_of_another_ledger_is_used_and_a_lost_old_key_is_reported() {
    let store = store();
    let other = TestLedger::start_with(|options| options.archive = encrypted(&store, &[1])).await;
    archive_all(&other.node).await;
    other.node.shutdown().await;
    // Only a ledger that already exists starts there.
    let mut ledger = TestLedger::start().await;
    ledger.options.archive = encrypted(&store, &[1]);
    ledger.restart().await;
    let says = async |node: &Node, text: &str| {
        let problem =
            || node.components().archiving.archive_status().unwrap().problem.unwrap_or_default();
        eventually(text, async || problem().contains(text)).await;
    };
    says(&ledger.node, "another ledger").await;
    let names = pieces(&bucket(&store, &[1])).await.into_keys().map(|place| place.name());
    for name in names.chain(["ledger".to_owned()]) {
        store.delete(&name.as_str().into()).await.unwrap();
    }
    let size = ledger.put("key", "value").await.tree_size;
    eventually("it is archived", async || {
        ledger.node.components().archiving.wait_archived(size).await.is_ok()
    })
    .await;
    checked(&bucket(&store, &[1])).await.unwrap();

    ledger.options.archive = encrypted(&store, &[2, 1]);
    ledger.restart().await;
    // Also the newest objects, which a start reads, have the new key.
    fill(&ledger, 0..280).await;
    archive_all(&ledger.node).await;
    ledger.options.archive = encrypted(&store, &[2]);
    ledger.restart().await;
    says(&ledger.node, &id(1).to_string()).await;
}
