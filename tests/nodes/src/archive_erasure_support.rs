//! Erases in a ledger that has an archive, and searches the pieces.

use std::collections::BTreeMap;

use bytes::Bytes;
use scribe_node::node::options::{FollowOptions, NodeOptions};
use scribe_node::node::restore::follow;
use scribe_node::node::{ErasureOrder, Node, Order, Writer};
use scribe_proof::erasure::{Ground, Keys};
use scribe_proof::index::LeafIndex;
use scribe_store::archive::Bucket;
use scribe_store::archive::check::{ErasedValues, check};
use scribe_store::archive::cursor::Place;
use scribe_store::archive::fetch::FetchError;

use crate::test_cluster::eventually;
use crate::test_ledger::start_again;

pub const SECRET: &str = "marker-of-an-erased-value";

pub const NEIGHBOUR: &str = "marker-of-its-neighbour";

pub fn has(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

/// The plain text of all pieces.
pub async fn pieces(bucket: &Bucket) -> BTreeMap<Place, Bytes> {
    let mut all = BTreeMap::new();
    for (place, _) in bucket.pieces("log").await.unwrap() {
        all.insert(place, bucket.read(&place.name()).await.unwrap().unwrap());
    }
    all
}

pub async fn holds(bucket: &Bucket, text: &str) -> bool {
    pieces(bucket).await.values().any(|piece| has(piece, text))
}

pub async fn order(node: &Node, what: Order) -> LeafIndex {
    node.order_erasure(ErasureOrder::new(what, Writer::Operator(1))).await.unwrap().entries[0]
}

pub async fn archive_all(node: &Node) {
    node.components().archiving.wait_archived(node.base().applied_size()).await.unwrap();
}

pub async fn wait_done(node: &Node) {
    let is_done = async || node.base().with_erasures(|all| all.oldest_pending().is_none()).unwrap();
    eventually("the erasures are done", is_done).await;
    archive_all(node).await;
}

/// Erases a key, and waits until the archive has the done entry.
pub async fn erase(node: &Node, key: &str) -> LeafIndex {
    let keys = Keys::one(key.as_bytes());
    let what = Order::Erase {
        keys,
        indexes: None,
        ground: Ground::Request,
        below: None,
        tombstones: false,
    };
    let index = order(node, what).await;
    wait_done(node).await;
    index
}

pub async fn checked(bucket: &Bucket) -> Result<ErasedValues, FetchError> {
    let owner = bucket.owner().await?.unwrap();
    Ok(check(bucket, &owner, Vec::new(), |_, _| {}).await?.1)
}

pub async fn start_copy(options: &mut NodeOptions, bucket: &Bucket) -> Node {
    let cursor = follow(options, bucket, |_, _| {}).await.unwrap();
    options.follow = Some(FollowOptions { bucket: bucket.clone(), cursor, interval_ms: 20 });
    start_again(options).await
}
