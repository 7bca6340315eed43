//! Archives for tests, in memory or in a directory.

use std::path::Path;
use std::sync::Arc;

use object_store::ObjectStore;
use object_store::memory::InMemory;
use scribe_node::node::Node;
use scribe_node::node::NodeOptions;
use scribe_node::node::restore as restoring;
use scribe_store::archive::Bucket;
use scribe_store::archive::check as checking;
use scribe_store::archive::progress::ArchiveOptions;
use scribe_store::world::World;

use crate::test_ledger::{TestLedger, append_all, put};

pub fn archive(store: &Arc<dyn ObjectStore>) -> Option<ArchiveOptions> {
    let bucket = Bucket::in_store(Arc::clone(store));
    // Tests ask for what they need.
    Some(ArchiveOptions {
        bucket,
        interval_ms: 3_600_000,
        keep_bytes: None,
        tiles: Some(false),
        first: false,
    })
}

pub fn store() -> Arc<dyn ObjectStore> {
    Arc::new(InMemory::new())
}

/// Appends a value of 1,000 bytes to each key. About 54 of them fill a segment.
pub async fn fill(ledger: &TestLedger, keys: std::ops::Range<u32>) {
    let value = "v".repeat(1_000);
    // A frame costs far more than an entry, but longer frames would leave much of each segment unused.
    for frame in Vec::from_iter(keys).chunks(6) {
        append_all(&ledger.node, frame.iter().map(|key| put(&format!("key/{key}"), &value))).await;
    }
}

/// A running ledger with this many entries after its first three, all archived.
pub async fn archived(store: &Arc<dyn ObjectStore>, entries: u32) -> TestLedger {
    let ledger = TestLedger::start_with(|options| options.archive = archive(store)).await;
    fill(&ledger, 0..entries).await;
    ledger
        .node
        .components()
        .archiving
        .wait_archived(ledger.node.base().applied_size())
        .await
        .unwrap();
    ledger
}

pub fn in_directory(directory: &Path, first: bool) -> Option<ArchiveOptions> {
    let bucket = Bucket::open(&url_of(directory), None, &World::real()).unwrap();
    archive(&store()).map(|archive| ArchiveOptions { bucket, first, ..archive })
}

pub fn url_of(directory: &Path) -> String {
    format!("file://{}", directory.display())
}

/// `archive_keep`, in plain segments. So the nodes that use it compress no files.
pub const SEGMENTS_KEPT: usize = 3;

/// Segment files in a data directory, whole or not.
pub fn segments_in(data_dir: &Path) -> usize {
    let names = ["log", "incoming"].map(|directory| std::fs::read_dir(data_dir.join(directory)));
    let files = names.into_iter().flatten().flatten().flatten();
    files
        .filter(|file| file.path().extension().is_some_and(|end| end == "seg" || end == "part"))
        .count()
}

pub fn recorded_archive(node: &Node) -> Option<(String, bool)> {
    node.components()
        .archiving
        .archive_record()
        .map(|recorded_archive| (recorded_archive.url.clone(), recorded_archive.first))
}

/// Restores without a new archive, and without knowing what was signed.
pub async fn restore(
    options: &NodeOptions,
    bucket: &Bucket,
    until: restoring::Until,
    progress: impl FnMut(u64, u64),
) -> Result<restoring::Restored, restoring::RestoreError> {
    let signed = scribe_proof::TreeSize::EMPTY;
    Ok(restoring::restore(options, bucket, None, until, signed, progress).await?.0)
}

/// Checks an archive against its own checkpoint alone.
pub async fn check(
    bucket: &Bucket,
    owner: &scribe_store::archive::bucket::Owner,
    progress: impl FnMut(u64, u64),
) -> Result<checking::CheckedArchive, scribe_store::archive::fetch::FetchError> {
    Ok(checking::check(bucket, owner, Vec::new(), progress).await?.0)
}
