//! A restarted node must not show a smaller checkpoint than before: clients would see a rollback.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use scribe_node::cluster::messages::{CheckpointMessage, kind};
use scribe_node::cluster::peer::{Lane, Wait};
use scribe_node::node::{Node, Published};
use scribe_store::keys::LastSigned;

use crate::test_cluster::TestCluster;
use crate::test_ledger::{publish, wait_until};

/// Waits until a node shows a checkpoint of at least this size.
async fn shows(node: &Node, published: &Published) -> Arc<Published> {
    wait_until(|| {
        let newest = node.checkpoint();
        newest.is_some_and(|newest| newest.size >= published.size)
    })
    .await;
    node.checkpoint().unwrap()
}

/// One node is a voter that cosigned the checkpoint, the other a learner that only shows it. Each restarts alone and
/// gets an older checkpoint, as from a leader that was cut off.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn restarted_node_shows_no_smaller_checkpoint() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let learner = cluster.join(leader).await;
    let voter = *cluster.ids().iter().find(|id| ![leader, learner].contains(*id)).unwrap();
    let targets = [voter, learner];
    let older = publish(cluster.node(leader), "older").await;
    for id in targets {
        shows(cluster.node(id), &older).await;
    }
    let newer = publish(cluster.node(leader), "newer").await;
    assert!(newer.size > older.size);
    for id in targets {
        let shown = shows(cluster.node(id), &newer).await;
        let recorded = LastSigned::load(&cluster.key_dir(id)).unwrap().unwrap();
        assert!(
            recorded.size >= shown.size,
            "node {id} shows {}, and has {} on disk",
            shown.size,
            recorded.size
        );
    }
    for id in cluster.ids() {
        cluster.stop(id).await;
    }

    let pool = cluster.pool_of(leader);
    let message = CheckpointMessage { note: older.note.clone() };
    for id in targets {
        cluster.start(id).await;
        let node = cluster.node(id);
        assert!(node.base().applied_size() >= older.size, "it could show the older");
        let parts = vec![Bytes::from(message.encode_to_vec())];
        let wait = Wait::Deadline(Duration::from_secs(20));
        let address = cluster.raft_addr(id);
        pool.call(id, &address, Lane::Control, kind::CHECKPOINT, parts, wait).await.unwrap();
        let shown = node.checkpoint().map(|shown| shown.size);
        assert_eq!(shown, None, "node {id} showed {} before", newer.size);
        cluster.stop(id).await;
    }

    for id in [leader, voter, learner] {
        cluster.start(id).await;
    }
    for id in targets {
        shows(cluster.node(id), &newer).await;
    }
}
