//! `TestLedger`: a whole node in a temporary directory, and a check of all that it holds.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use scribe_node::node::options::{NodeOptions, StartError};
use scribe_node::node::{
    AppendError, Appended, Condition, Node, Published, Write, WriteKind, Writer,
};
use scribe_proof::index::TreeSize;
use scribe_proof::leaf::Metadata;
use scribe_proof::policy::Policy;
use scribe_proof::tree::MemoryTree;
use scribe_store::store::error::StoreError;
use tempfile::TempDir;
use tokio::runtime::Handle;

pub struct TestLedger {
    pub node: Node,
    pub options: NodeOptions,
    pub directory: TempDir,
}

impl Drop for TestLedger {
    fn drop(&mut self) {
        finish(self.node.shutdown());
    }
}

/// Starts a node in directories that were open a moment ago.
pub async fn start_again(options: &NodeOptions) -> Node {
    let mut tries = 0;
    loop {
        match Node::start(options.clone()).await {
            // Another test's new process has a copy of the lock's descriptor until it executes its program.
            Err(StartError::Store(StoreError::Locked { .. })) if tries < 500 => tries += 1,
            started => return started.unwrap(),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits while a test's nodes and servers stop. Not after a failure: they may hang.
pub fn finish(stop: impl Future<Output = ()>) {
    if let Ok(runtime) = Handle::try_current()
        && !std::thread::panicking()
    {
        tokio::task::block_in_place(|| runtime.block_on(stop));
    }
}

/// Options for a node below `directory`. Segments are small, so that a short test seals some.
pub fn options(directory: &Path) -> NodeOptions {
    NodeOptions {
        data_dir: directory.join("data"),
        key_dir: directory.join("keys"),
        publish_interval_ms: 20,
        segment_bytes_max: 64 * 1_024,
        segment_leaves_max: 300,
        // The test machine may be short of space.
        disk_reserve_bytes: 0,
        scrub_bytes_per_second: 0,
        query_columns: Some(false),
        ..NodeOptions::default()
    }
}

/// Begins the ledger as releases up to 0.1.5 did.
pub fn from_level_2(options: &mut NodeOptions) {
    options.first_level = scribe_store::ledger::level::FormatLevel::BASE;
}

/// For a test that edits a sealed segment. One with a second copy would be compressed at any moment.
pub fn uncompressed(options: &mut NodeOptions) {
    options.pack_files = Some(false);
}

impl TestLedger {
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub async fn start_with(change: impl FnOnce(&mut NodeOptions)) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut options = options(directory.path());
        change(&mut options);
        let node = Node::start(options.clone()).await.unwrap();
        Self { node, options, directory }
    }

    pub async fn restart(&mut self) {
        self.node.shutdown().await;
        self.node = start_again(&self.options).await;
    }

    pub async fn put(&self, key: &str, value: &str) -> Appended {
        self.node.append(put(key, value)).await.unwrap()
    }

    pub fn value(&self, key: &str) -> Option<Bytes> {
        let size = self.node.base().applied_size();
        let entry = self.node.latest(key.as_bytes(), size).unwrap()?;
        (entry.parsed().unwrap().kind == scribe_proof::leaf::LeafKind::Put).then(|| entry.value())
    }

    pub async fn check_log(&self, size: u64) {
        check_log(&self.node, size).await;
    }
}

/// Reads every entry, and checks hashes, times, proofs and the files on disk.
pub async fn check_log(node: &Node, size: u64) {
    assert_eq!(node.base().applied_size(), TreeSize::new(size), "tree size");
    let mut tree = MemoryTree::default();
    let mut last_timestamp_ms = 0;
    let mut from = 0;
    while from < size {
        let entries =
            node.entries(scribe_proof::index::LeafIndex::new(from), 1_000, usize::MAX).unwrap();
        assert!(!entries.is_empty(), "entries from {from} on are missing");
        for entry in entries {
            assert_eq!(entry.index.get(), from, "leaf indexes are contiguous");
            let leaf = entry.parsed().unwrap();
            assert!(leaf.timestamp_ms >= last_timestamp_ms, "timestamps never decrease");
            last_timestamp_ms = leaf.timestamp_ms;
            if let Some(private) = &entry.private {
                let found = scribe_proof::leaf::commitment(
                    &private.salt,
                    &private.metadata,
                    &private.value,
                );
                assert_eq!(found, leaf.commitment, "entry {from} opens its commitment");
            }
            tree.append(entry.leaf_hash());
            from += 1;
        }
    }
    assert_eq!(node.base().root_at(TreeSize::new(size)).unwrap(), tree.root(), "root hash");
    let mut report = node.check(|_, _| {}).unwrap();
    while report.tree_size.get() < size {
        // A follower may apply a committed entry before its own copy is on disk.
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        report = node.check(|_, _| {}).unwrap();
    }
    assert_eq!(report.tree_size, TreeSize::new(size), "tree size on disk");
    if size > 0 {
        let published = node.base().publish(TreeSize::new(size)).await.unwrap();
        assert_eq!(published.root, node.base().root_at(published.size).unwrap());
        let policy = policy(node);
        for index in [0, size / 2, size - 1] {
            let entry = node.entry(scribe_proof::index::LeafIndex::new(index)).unwrap().unwrap();
            let receipt = node.components().reading.receipt(&entry, &published).unwrap();
            receipt.verify(&policy).unwrap();
        }
    }
}

pub fn put(key: &str, value: &str) -> Write {
    Write {
        key: Bytes::copy_from_slice(key.as_bytes()),
        kind: WriteKind::Put {
            metadata: Metadata::default(),
            value: Bytes::copy_from_slice(value.as_bytes()),
        },
        condition: Condition::None,
        idempotency_key: None,
        writer: Writer::Anyone,
    }
}

pub fn delete(key: &str) -> Write {
    Write { kind: WriteKind::Delete, ..put(key, "") }
}

pub fn condition_failed(error: AppendError) -> Option<u64> {
    match error {
        AppendError::ConditionFailed { current_index, .. } => {
            current_index.map(scribe_proof::index::LeafIndex::get)
        }
        other => panic!("expected a failed condition, got {other:?}"),
    }
}

pub fn policy(node: &Node) -> Policy {
    Policy::parse(&node.ledger().policy).unwrap()
}

/// Appends in parts, because all writes of one call share the deadline of one request.
pub async fn append_all(node: &Node, writes: impl Iterator<Item = Write>) {
    let mut writes = writes.peekable();
    while writes.peek().is_some() {
        for outcome in node.append_many(writes.by_ref().take(5_000).collect()).await {
            outcome.unwrap();
        }
    }
}

/// Appends an entry, and waits for a checkpoint that covers it.
pub async fn publish(node: &Node, key: &str) -> Arc<Published> {
    let appended = node.append(put(key, "value")).await.unwrap();
    node.base().publish(appended.tree_size).await.unwrap()
}

/// Waits for a condition. The test runner stops a test that waits for ever.
pub async fn wait_until(condition: impl Fn() -> bool) {
    while !condition() {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}
