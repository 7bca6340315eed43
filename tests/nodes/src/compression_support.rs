//! Ledgers whose older segments are compressed.

use std::fs;
use std::path::{Path, PathBuf};

use scribe_node::node::Node;
use scribe_oracle::compressed::is_compressed;
use scribe_proof::sha256;

use crate::archive_support::{archive, store};
use crate::files::segment_files;
use crate::test_cluster::eventually;
use crate::test_ledger::{TestLedger, append_all, put};

pub const SEALED: usize = 4;

/// The newest two stay plain.
pub const COMPRESSED: usize = SEALED - 2;

/// It repeats itself, so no compressed file has it as it is.
pub fn secret() -> String {
    "secret ".repeat(100)
}

/// Seals [`SEALED`] segments, and waits until an archive has them.
pub async fn fill(node: &Node) {
    let mut round = 0;
    while node.sealed_segments() < SEALED {
        round += 1;
        let keys = (0..10).map(|n| format!("{}/{round}/{n}", ["ada", "bob"][n % 2]));
        let write = |key: String| {
            let text = if key.starts_with("ada") { secret() } else { "public ".repeat(100) };
            put(&key, &format!("{} {text}", sha256(key.as_bytes())))
        };
        append_all(node, keys.map(write)).await;
    }
    if node.components().archiving.archive_status().is_some() {
        node.components().archiving.wait_archived(node.base().applied_size()).await.unwrap();
    }
}

pub fn compressed_files(data_dir: &Path) -> Vec<PathBuf> {
    let mut files = segment_files(data_dir);
    files.retain(|path| fs::read(path).is_ok_and(|file| is_compressed(&file)));
    files
}

/// Waits until the first segments are compressed, and returns the first.
pub async fn first_compressed(data_dir: &Path) -> PathBuf {
    let is_done = async || {
        let all = segment_files(data_dir);
        all.get(..COMPRESSED).is_some_and(|first| compressed_files(data_dir).starts_with(first))
    };
    eventually("the older segments are packed", is_done).await;
    segment_files(data_dir).swap_remove(0)
}

pub async fn compressed_ledger() -> (TestLedger, PathBuf) {
    let ledger = TestLedger::start_with(|options| options.archive = archive(&store())).await;
    fill(&ledger.node).await;
    let first = first_compressed(&ledger.options.data_dir).await;
    (ledger, first)
}

pub fn length(path: &Path) -> u64 {
    fs::metadata(path).unwrap().len()
}
