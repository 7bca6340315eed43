//! A copy that is repeated reads only what is new, unless an older object can have changed.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use object_store::memory::InMemory;
use object_store::{ObjectStore, ObjectStoreExt as _};
use scribe_store::archive::Bucket;
use scribe_store::archive::copy::{Copied, CopyError, copy};
use scribe_store::archive::keyring::{ArchiveKey, Keyring};
use scribe_store::world::World;

use crate::archive_erasure_support::{SECRET, archive_all, erase, holds, pieces};
use crate::archive_support::{archive, fill};
use crate::test_ledger::TestLedger;

/// A ledger with a secret in its first segment, and a place for an encrypted copy.
struct Move {
    ledger: TestLedger,
    old: Arc<InMemory>,
    new: Arc<InMemory>,
}

impl Move {
    async fn new() -> Self {
        let old = Arc::new(InMemory::new());
        let store: Arc<dyn ObjectStore> = old.clone();
        let ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
        ledger.put("person", SECRET).await;
        let this = Self { ledger, old, new: Arc::default() };
        this.grow(0..280).await;
        this
    }

    async fn grow(&self, keys: std::ops::Range<u32>) {
        fill(&self.ledger, keys).await;
        archive_all(&self.ledger.node).await;
    }

    /// As a new process has them.
    fn buckets(&self) -> (Bucket, Bucket) {
        let keys = Keyring::parse(&ArchiveKey::new([1; 32]).to_line(), &World::real()).ok();
        let [from, to] = [&self.old, &self.new].map(|store| Bucket::in_store(store.clone()));
        (from, to.with_keys(keys))
    }

    /// Also returns the bytes that it has read of the source.
    async fn copy(&self) -> Result<(Copied, u64), CopyError> {
        let (from, to) = self.buckets();
        let owner = from.owner().await.unwrap().unwrap();
        let copied = copy(&from, &owner, &to, Some(false), |_, _, _| {}).await?;
        assert_eq!(to.keys_used().len(), 1);
        Ok((copied, from.stats().received_bytes.load(Relaxed)))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_copy_begins_after_the_sealed_segments_until_an_erasure_comes() {
    let moving = Move::new().await;
    let (first, first_bytes) = moving.copy().await.unwrap();
    assert_eq!(first.unread, 0);
    let (again, bytes) = moving.copy().await.unwrap();
    assert_eq!((again.archive, again.written, again.kept), (first.archive, 0, first.written));
    assert!(again.unread > 0 && bytes < first_bytes / 2, "{again:?}: {bytes} of {first_bytes}");

    moving.grow(280..400).await;
    let (grown, _) = moving.copy().await.unwrap();
    assert_eq!(grown.unread, again.unread);
    assert_eq!(grown.archive.root, moving.ledger.node.base().root_at(grown.archive.size).unwrap());
    let (from, to) = moving.buckets();
    assert!(pieces(&from).await == pieces(&to).await);
    assert!(moving.copy().await.unwrap().0.unread > again.unread);

    // The twin is a source whose leader has not replaced the objects yet. Only the erase entry shows that they are out of date.
    let twin = Move { ledger: moving.ledger, old: Arc::new(moving.old.fork()), new: moving.new };
    let live = moving.old;
    erase(&twin.ledger.node, "person").await;
    for place in pieces(&from).await.keys() {
        let name = place.name().into();
        if twin.old.head(&name).await.is_err() {
            let bytes = live.get(&name).await.unwrap().bytes().await.unwrap();
            twin.old.put(&name, bytes.into()).await.unwrap();
        }
    }
    assert!(holds(&twin.buckets().0, SECRET).await);
    assert_eq!(twin.copy().await.unwrap().0.unread, 0);
    assert!(!holds(&to, SECRET).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn done_entry_and_old_checkpoint_do_not_make_a_copy_read_everything_again() {
    let moving = Move::new().await;
    let node = &moving.ledger.node;
    let old = node.base().publish(node.base().applied_size()).await.unwrap().note.to_string();
    erase(node, "person").await;
    moving.buckets().0.replace("checkpoint", old.into()).await.unwrap();
    assert_eq!(moving.copy().await.unwrap().0.unread, 0);
    assert!(moving.copy().await.unwrap().0.unread > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_object_in_either_place_or_a_damaged_note_is_read_again() {
    let moving = Move::new().await;
    moving.copy().await.unwrap();
    let note = moving.new.get(&"copied".into()).await.unwrap().bytes().await.unwrap();
    assert!(note.starts_with(b"SCRCRYP1"));
    moving.new.put(&"copied".into(), note.slice(..note.len() - 1).into()).await.unwrap();
    assert_eq!(moving.copy().await.unwrap().0.unread, 0);

    let name = "log/0000000001/0000000000".into();
    moving.new.delete(&name).await.unwrap();
    assert_eq!(moving.copy().await.unwrap().0.written, 1);
    for store in [&moving.old, &moving.new] {
        assert!(moving.copy().await.unwrap().0.unread > 0);
        let good = store.get(&name).await.unwrap().bytes().await.unwrap();
        let mut damaged = good.to_vec();
        damaged[good.len() / 2] ^= 1;
        store.put(&name, damaged.into()).await.unwrap();
        assert!(moving.copy().await.is_err());
        store.put(&name, good.into()).await.unwrap();
        assert_eq!(moving.copy().await.unwrap().0.unread, 0);
    }
}
