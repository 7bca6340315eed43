//! Deleted objects come back after the leader has replaced them: check, copy, scrub, erasure and restore agree.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use object_store::{ObjectStore, ObjectStoreExt as _};
use scribe_node::node::Node;
use scribe_node::node::options::FollowOptions;
use scribe_node::node::restore::{Until, follow, restore};
use scribe_proof::index::TreeSize;
use scribe_store::archive::cursor::Place;
use scribe_store::archive::progress::ArchiveOptions;
use scribe_store::archive::{Bucket, copy};

use crate::archive_erasure_support::{SECRET, archive_all, checked, erase, holds, pieces};
use crate::archive_support::{archive, archived, fill, store};
use crate::test_cluster::{eventually, eventually_within};
use crate::test_ledger::{TestLedger, options, start_again};

/// A ledger whose leader has sent its whole log again, in larger objects than the deleted ones.
struct Replaced {
    ledger: TestLedger,
    store: Arc<dyn ObjectStore>,
    bucket: Bucket,
    deleted: BTreeMap<Place, Bytes>,
}

impl Replaced {
    async fn new() -> Self {
        let store = store();
        let ledger = archived(&store, 1).await;
        ledger.put("person", SECRET).await;
        archive_all(&ledger.node).await;
        fill(&ledger, 0..100).await;
        archive_all(&ledger.node).await;
        let bucket = Bucket::in_store(Arc::clone(&store));
        let mut this = Self { ledger, store, bucket, deleted: BTreeMap::new() };
        this.replace_all().await;
        this
    }

    async fn replace_all(&mut self) {
        self.ledger.node.shutdown().await;
        self.deleted = pieces(&self.bucket).await;
        for place in self.deleted.keys() {
            self.store.delete(&place.name().into()).await.unwrap();
        }
        self.ledger.restart().await;
        self.ledger.put("later", "value").await;
        archive_all(&self.ledger.node).await;
    }

    async fn undelete(&self) {
        let mut count = 0;
        for (place, bytes) in &self.deleted {
            count += u32::from(self.bucket.create(&place.name(), bytes.clone()).await.unwrap());
        }
        assert!(count > 0, "no object overlaps another");
    }
}

fn scrubbed(node: &Node) -> u64 {
    let metrics = scribe_node::node::metrics::scrape(node).into_text();
    let count = metrics
        .lines()
        .find_map(|line| line.strip_prefix("scribe_archive_scrubbed_segments_total "));
    count.unwrap().parse().unwrap()
}

async fn scrub_finds(ledger: &mut TestLedger, text: &str) {
    ledger.options.archive_scrub_ms = 100;
    ledger.restart().await;
    let node = &ledger.node;
    let problem =
        || node.components().archiving.archive_status().unwrap().problem.unwrap_or_default();
    eventually("the scrub reports it", async || problem().contains(text)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn archive_with_undeleted_objects_is_continued_copied_restored_and_erased() {
    let mut replaced = Replaced::new().await;
    replaced.undelete().await;
    replaced.ledger.options.archive_scrub_ms = 100;
    replaced.ledger.restart().await;
    let Replaced { ledger, bucket, .. } = &replaced;
    ledger.put("last", "value").await;
    archive_all(&ledger.node).await;
    let size = ledger.node.components().archiving.archived_size().unwrap();
    checked(bucket).await.unwrap();
    eventually("each segment is scrubbed", async || scrubbed(&ledger.node) > 3).await;
    assert_eq!(ledger.node.components().archiving.archive_status().unwrap().problem, None);

    let (owner, to) = (bucket.owner().await.unwrap().unwrap(), Bucket::in_store(store()));
    assert!(
        copy::copy(bucket, &owner, &to, Some(false), |_, _, _| {}).await.unwrap().archive.size
            >= size
    );
    checked(&to).await.unwrap();
    for until in [Until::END, Until { size: TreeSize::new(20), ..Until::END }] {
        let home = tempfile::tempdir().unwrap();
        let new = options(home.path());
        let restore = restore(&new, bucket, None, until, TreeSize::EMPTY, |_, _| {});
        let (restored, carried) = restore.await.unwrap();
        assert!(restored.size >= size.min(until.size) && carried.unread.is_empty(), "{carried:?}");
    }

    erase(&ledger.node, "person").await;
    assert!(!holds(bucket, SECRET).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erased_value_in_a_redundant_object_is_found_by_check_and_scrub() {
    let mut replaced = Replaced::new().await;
    let Replaced { ledger, bucket, .. } = &replaced;
    erase(&ledger.node, "person").await;
    replaced.undelete().await;
    assert!(holds(bucket, SECRET).await);
    assert_eq!(checked(bucket).await.unwrap().left_after_done, 1);
    scrub_finds(&mut replaced.ledger, "is back").await;
    let bucket = &replaced.bucket;

    let owner = bucket.owner().await.unwrap().unwrap();
    copy::erase(bucket, &owner, |_, _, _| {}).await.unwrap();
    assert!(!holds(bucket, SECRET).await);
    assert_eq!(checked(bucket).await.unwrap().left, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_replica_continues_in_the_middle_of_an_object() {
    let (mut replaced, home) = (Replaced::new().await, tempfile::tempdir().unwrap());
    let (mut options, bucket) = (options(home.path()), replaced.bucket.clone());
    let cursor = follow(&options, &bucket, |_, _| {}).await.unwrap();
    replaced.replace_all().await;
    assert!(!bucket.has(&cursor.place.name()).await.unwrap());
    let size = replaced.ledger.node.components().archiving.archived_size().unwrap();
    options.follow = Some(FollowOptions { bucket, cursor, interval_ms: 20 });
    let replica = start_again(&options).await;
    eventually("it has the later entry", async || replica.base().applied_size() >= size).await;
    replica.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scrub_compares_the_open_segment_with_the_log() {
    let store = store();
    let mut ledger = archived(&store, 2).await;
    let bucket = Bucket::in_store(store);
    let (place, bytes) = pieces(&bucket).await.pop_first().unwrap();
    let mut changed = bytes.to_vec();
    changed[bytes.len() / 2] ^= 1;
    bucket.replace(&place.name(), changed.into()).await.unwrap();
    scrub_finds(&mut ledger, &place.name()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: waits for 60 intervals of a second"]
async fn leader_replaces_a_lost_object_of_the_open_segment_without_a_restart() {
    let store = store();
    let each_second =
        archive(&store).map(|archive| ArchiveOptions { interval_ms: 1_000, ..archive });
    let ledger = TestLedger::start_with(|options| options.archive = each_second).await;
    for key in ["a", "b", "c", "d"] {
        ledger
            .node
            .components()
            .archiving
            .wait_archived(ledger.put(key, "value").await.tree_size)
            .await
            .unwrap();
    }
    let bucket = Bucket::in_store(Arc::clone(&store));
    let lost = pieces(&bucket).await.into_keys().nth(1).unwrap().name();
    store.delete(&lost.as_str().into()).await.unwrap();
    let is_whole = async || checked(&bucket).await.is_ok();
    eventually_within(Duration::from_secs(300), "the object is back", is_whole).await;
}
