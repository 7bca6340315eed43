//! Checkpoints of a test cluster, and a member whose tree is damaged.

use scribe_node::node::options::NodeOptions;
use scribe_proof::checkpoint::SignedCheckpoint;
use scribe_proof::index::TreeSize;

use crate::files::flip;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{append_all, policy, publish, put};

/// Publishes only for requests that wait for it.
pub fn on_demand(options: &mut NodeOptions) {
    options.publish_interval_ms = 3_600_000;
}

/// Seals segments on every node, then flips a byte of a running node's tree.
pub async fn damage_tree_of(cluster: &TestCluster, id: u64) {
    // A node rebuilds its tree if the root that it signed last differs. So it must sign nothing from here on: the damaged
    // hash is not in the tree that is signed now.
    publish(cluster.node(id), "before").await;
    for round in 0..4 {
        let write = |n: usize| put(&format!("key {n}"), &format!("{round}"));
        append_all(cluster.node(id), (0..300).map(write)).await;
    }
    eventually("the first tiles are on disk", async || {
        cluster.ids().iter().all(|id| cluster.node(*id).sealed_segments() >= 2)
    })
    .await;
    flip(&cluster.data_dir(id).join("tree/L1"), 5);
    let other = cluster.all_but(id)[0];
    let size = TreeSize::new(600);
    let true_root = cluster.node(other).base().root_at(size).unwrap();
    eventually("the node reads the hash from its file", async || {
        cluster.node(id).base().root_at(size).unwrap() != true_root
    })
    .await;
}

pub async fn check_publishes(cluster: &TestCluster, healthy: u64) {
    let node = cluster.node(healthy);
    let published = publish(node, "after").await;
    policy(node).evaluate(&SignedCheckpoint::parse(&published.note).unwrap()).unwrap();
}
