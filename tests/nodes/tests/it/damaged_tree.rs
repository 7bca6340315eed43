//! A bit flips in the tree of a running node, in hashes that no signed tree head covers yet.

use std::time::Duration;

use scribe_proof::TreeSize;
use scribe_store::keys::LastSigned;
use tokio::time::timeout;

use crate::files::flip;
use crate::publishing::{damage_tree_of, on_demand};
use crate::test_cluster::TestCluster;
use crate::test_ledger::{TestLedger, append_all, publish, put, wait_until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lone_node_does_not_sign_a_damaged_tree_and_signs_the_true_one_after_a_restart() {
    let mut ledger = TestLedger::start_with(on_demand).await;
    let before = publish(&ledger.node, "before").await;
    for _ in 0..4 {
        append_all(&ledger.node, (0..300).map(|key| put(&key.to_string(), "value"))).await;
    }
    wait_until(|| ledger.node.sealed_segments() >= 2).await;
    let size = ledger.node.base().applied_size();
    let true_root = ledger.node.base().root_at(size).unwrap();
    flip(&ledger.options.data_dir.join("tree/L1"), 5);
    // The node reads a hash from memory until the seal that has written it is complete.
    wait_until(|| ledger.node.base().root_at(size).unwrap() != true_root).await;

    ledger.node.base().publish(size).await.unwrap_err();
    let reason = timeout(Duration::from_secs(60), ledger.node.fatal()).await.unwrap();
    assert!(reason.contains("the applied entries do not confirm"), "{reason}");
    assert_eq!(LastSigned::load(&ledger.options.key_dir).unwrap().unwrap().size, before.size);

    ledger.restart().await;
    assert_eq!(ledger.node.base().publish(size).await.unwrap().root, true_root);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_does_not_cosign_a_damaged_tree() {
    let mut cluster = TestCluster::with(3, on_demand).await;
    let leader = cluster.leader().await;
    let followers = cluster.all_but(leader);
    damage_tree_of(&cluster, followers[0]).await;
    // The leader now needs the damaged follower, so it cannot go on before that one has answered.
    cluster.stop(followers[1]).await;
    cluster
        .node(leader)
        .base()
        .publish(cluster.node(leader).base().applied_size())
        .await
        .unwrap_err();
    let recorded = LastSigned::load(&cluster.key_dir(followers[0])).unwrap().unwrap();
    assert!(recorded.size < TreeSize::new(256), "{recorded:?}");
}
