//! Stopping members: leadership goes to a voter that stays, without a wait for nodes that do not.

use scribe_node::node::HandedOver;

use crate::archive_support::{archive, store};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::put;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_handed_to_a_voter_that_stays() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let others = cluster.all_but(leader);
    let (leaving, staying) = (others[0], others[1]);
    assert_eq!(cluster.node(staying).hand_over().await, HandedOver::NotLeading);
    // The node still answers, but is about to stop.
    cluster.node(leaving).leave().await;
    assert_eq!(cluster.node(leader).hand_over().await, HandedOver::To(staying));
    eventually("the voter that stays leads", async || cluster.node(staying).health().is_leader)
        .await;
    // A new leader serves only after its first entry is applied.
    cluster.node(staying).append(put("k", "v")).await.unwrap();
    // The other two leave at once.
    cluster.node(leader).leave().await;
    assert_eq!(cluster.node(staying).hand_over().await, HandedOver::NoVoter);
    // A stopped voter that answered a moment ago causes no wait either.
    cluster.stop(leaving).await;
    cluster.stop(leader).await;
    assert_eq!(cluster.node(staying).hand_over().await, HandedOver::NoVoter);
    assert!(cluster.node(staying).health().is_leader);
}

/// No successor has the time to upload anything if the whole cluster stops.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_archives_its_entries_before_it_hands_leadership_over() {
    let store = store();
    let cluster = TestCluster::with(3, |options| options.archive = archive(&store)).await;
    let leader = cluster.node(cluster.leader().await);
    leader.append(put("k", "v")).await.unwrap();
    let size = leader.base().applied_size();
    assert!(leader.components().archiving.archived_size() < Some(size));
    leader.leave().await;
    assert!(!leader.health().is_leader);
    assert!(leader.components().archiving.archived_size() >= Some(size));
}
