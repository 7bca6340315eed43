//! What the tests of erasure share: orders, markers, and a search of every file.

use std::path::{Path, PathBuf};

use scribe_node::node::{ErasureOrder, Node, Order, OrderError, Ordered, Writer};
use scribe_oracle::compressed;
use scribe_proof::erasure::{Action, Ground, Keys};
use scribe_proof::index::LeafIndex;
use scribe_store::ledger::batch::Batch;
use scribe_store::store::segment::frame;

use crate::test_cluster::eventually;

/// An operator's order.
pub async fn order(node: &Node, what: Order) -> Result<Ordered, OrderError> {
    let writer = Writer::Operator(node.health().node_id);
    node.order_erasure(ErasureOrder::new(what, writer)).await
}

pub fn erasure_of(keys: Keys) -> Order {
    Order::Erase { keys, indexes: None, ground: Ground::Request, below: None, tombstones: true }
}

/// Sets a rule for a prefix, and returns its entry.
pub async fn set_rule(node: &Node, action: Action, prefix: &str) -> LeafIndex {
    order(node, Order::Rule(action, Keys::prefix(prefix.as_bytes()))).await.unwrap().entries[0]
}

/// Erases all under a prefix, and returns the entry.
pub async fn erase(node: &Node, prefix: &str) -> LeafIndex {
    order(node, erasure_of(Keys::prefix(prefix.as_bytes()))).await.unwrap().entries[0]
}

pub async fn wait_done(node: &Node, erasure: LeafIndex) {
    let is_done =
        async || node.base().with_erasures(|all| all.done().contains(erasure)).unwrap_or(false);
    eventually("the erasure is done", is_done).await;
}

pub fn files_in(directory: &Path) -> Vec<PathBuf> {
    let paths =
        std::fs::read_dir(directory).into_iter().flatten().flatten().map(|file| file.path());
    paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

/// The plain bytes of a file or piece that may be compressed. Empty if it is gone.
pub fn read_plain(path: &Path) -> Vec<u8> {
    let read = || Some(compressed::plain(&std::fs::read(path).unwrap_or_default())?.into_owned());
    // A node frees a file that it has replaced, also during this read.
    read().or_else(read).unwrap_or_else(|| panic!("{} does not unpack", path.display()))
}

/// The files below a directory that have one of these byte strings, plain or compressed.
pub fn files_with(directory: &Path, secrets: &[Vec<u8>]) -> Vec<PathBuf> {
    let has = |path: &PathBuf| {
        // A node may remove a file meanwhile.
        let bytes = std::fs::read(path).unwrap_or_default();
        // Allocated files end with megabytes of zeros.
        let used = bytes.chunks(4_096).rposition(|page| page != &[0; 4_096][..page.len()]);
        let bytes = &bytes[..bytes.len().min(used.map_or(0, |page| (page + 2) * 4_096))];
        let bytes = compressed::searchable(bytes);
        secrets.iter().any(|secret| memchr::memmem::find(&bytes, secret).is_some())
    };
    files_in(directory).into_iter().filter(has).collect()
}

/// Salts and fingerprints in the segments of a data directory: of each write whose value has `marker`, and of each refusal.
pub fn salts_and_fingerprints(data_dir: &Path, marker: &str) -> Vec<Vec<u8>> {
    let mut found = Vec::new();
    for path in files_in(&data_dir.join("log"))
        .iter()
        .filter(|path| path.extension().is_some_and(|end| end == "seg"))
    {
        let (bytes, mut at) = (bytes::Bytes::from(read_plain(path)), 64);
        while let Some(Ok(parsed)) = (at < bytes.len()).then(|| frame::parse(&bytes.slice(at..))) {
            at += parsed.length;
            let frame = parsed.frame;
            let Ok(batch) = Batch::parse(frame.count as usize, frame.public, frame.private.clone())
            else {
                let refusals =
                    scribe_store::ledger::batch::parse_refusals(&frame.private).unwrap_or_default();
                found.extend(refusals.iter().map(|refusal| refusal.fingerprint.to_vec()));
                continue;
            };
            for (slot, opening) in
                (0..batch.count()).filter_map(|slot| Some((slot as u16, batch.opening(slot)?)))
            {
                if memchr::memmem::find(opening.value, marker.as_bytes()).is_some() {
                    found.push(opening.salt.to_vec());
                    let of_write = batch
                        .digests()
                        .filter(|it| (it.first..it.first + it.count).contains(&slot));
                    found.extend(of_write.map(|digest| digest.fingerprint.to_vec()));
                }
            }
        }
    }
    found.retain(|secret| secret != &[0; 16]);
    found
}
