//! Members that are started from an older copy of their directories, and what the other members do then.

use scribe_node::node::{Change, Node};
use scribe_scale::scaled;

use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{publish, put};

fn has(node: &Node, key: &str) -> bool {
    node.latest(key.as_bytes(), node.base().applied_size()).unwrap().is_some()
}

async fn assert_unready(node: &Node, words: &str) {
    let says = async || node.ready().is_err_and(|reason| reason.contains(words));
    eventually(&format!("readiness says `{words}`"), says).await;
}

/// The copy says what it is and takes no write, while the other members keep their leader's work.
async fn assert_stands_aside(cluster: &TestCluster, copy: u64) {
    let node = cluster.node(copy);
    assert_unready(node, "started from an older copy").await;
    let refusal = node.append(put("second history", "value")).await.unwrap_err().to_string();
    assert!(refusal.contains("scribe cluster replace"), "{refusal}");
    assert!(!node.health().is_leader && !has(node, "after the copy"));
    for id in cluster.all_but(copy) {
        let other = cluster.node(id);
        eventually("another member writes", async || other.append(put("later", "v")).await.is_ok())
            .await;
        publish(other, "signed").await;
        assert!(has(other, "after the copy") && other.consensus().may_join_raft().is_ok());
        eventually("another member is ready", async || other.ready().is_ok()).await;
    }
}

async fn write_after_the_copy(cluster: &TestCluster, copy: u64) {
    let before = cluster.node(copy).health().last_log_index.unwrap().0;
    // A member acknowledges a write together with the commit of the one before, which raises its floor.
    for id in cluster.ids() {
        publish(cluster.node(id), "after the copy").await;
        cluster.same_everywhere().await;
    }
    // A follower learns the others' floors from their cosignatures, once a second.
    let knows = |id| cluster.saved_floors(id).get(&copy).is_some_and(|floor| *floor > before);
    eventually("the other members have a floor for it", async || {
        publish(cluster.node(copy), "after the copy").await;
        cluster.all_but(copy).into_iter().all(knows)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_member_stands_aside_until_it_is_replaced() {
    let mut cluster = TestCluster::new(3).await;
    let copy = cluster.follower().await;
    cluster.take_snapshot(copy).await;
    cluster.start(copy).await;
    write_after_the_copy(&cluster, copy).await;
    cluster.restore_snapshot(copy).await;
    cluster.start(copy).await;
    assert_stands_aside(&cluster, copy).await;

    let through = cluster.all_but(copy)[0];
    let by = cluster.join_with(through, |options| options.stay_learner = true).await;
    let replace = async || {
        cluster
            .node(through)
            .components()
            .members
            .administer(Change::Replace { old: copy, by })
            .await
    };
    eventually("the copy is replaced", async || replace().await.is_ok()).await;
    cluster.stop(copy).await;
    cluster.stop(through).await;
    eventually("the new member is part of a majority", async || {
        cluster.node(by).append(put("replaced", "value")).await.is_ok()
    })
    .await;
}

/// The first node is copied while it is the only voter, and knows so many learners.
async fn restore_the_first_node(known_learners: usize) {
    let mut cluster = TestCluster::new(1).await;
    for joined in 0..2 {
        if joined == known_learners {
            cluster.take_snapshot(1).await;
            cluster.start(1).await;
            cluster.leader().await;
        }
        cluster.join(1).await;
    }
    eventually("three nodes vote", async || {
        let voters = |id| cluster.node(id).members().iter().filter(|member| member.voter).count();
        cluster.ids().into_iter().all(|id| voters(id) == 3)
    })
    .await;
    write_after_the_copy(&cluster, 1).await;
    cluster.restore_snapshot(1).await;
    cluster.leader().await;
    cluster.start(1).await;
    assert_stands_aside(&cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_sole_voter_that_knows_no_member_stands_aside() {
    restore_the_first_node(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_sole_voter_that_knows_a_learner_stands_aside() {
    restore_the_first_node(1).await;
}

#[derive(PartialEq)]
enum Meeting {
    /// The divergent history has a later term in the place of the payments.
    LaterTerm,
    /// Both histories have the same log ids there.
    ReusedTerm,
    /// The other leader has purged that part of its log.
    Snapshot,
}

/// Transfers the leadership of a cluster with two running members.
async fn begin_next_term(cluster: &TestCluster) {
    cluster.make_leader(cluster.follower().await).await;
}

/// One member was stopped and another is restored, so they elect a leader that lacks the third member's payments.
async fn meet_a_divergent_leader(meeting: Meeting) {
    let mut cluster = TestCluster::new(3).await;
    let good = cluster.leader().await;
    let (copy, lagging) = (cluster.all_but(good)[0], cluster.all_but(good)[1]);
    cluster.same_everywhere().await;
    cluster.take_snapshot(copy).await;
    cluster.stop(lagging).await;
    cluster.start(copy).await;
    cluster.leader().await;
    if meeting == Meeting::ReusedTerm {
        begin_next_term(&cluster).await;
        begin_next_term(&cluster).await;
    }
    let term = |cluster: &TestCluster| cluster.node(copy).health().current_term;
    let term_of_payments = term(&cluster);
    let count: u64 = scaled(4, 10);
    let payments = Vec::from_iter((0..count).map(|number| format!("payment {number}")));
    for payment in &payments {
        publish(cluster.node(good), payment).await;
    }
    cluster.stop(good).await;
    cluster.restore_snapshot(copy).await;
    cluster.start(copy).await;
    cluster.start(lagging).await;
    cluster.leader().await;
    while term(&cluster) < term_of_payments {
        begin_next_term(&cluster).await;
    }
    // A copy whose log is shorter than its floor would stand aside, and leave the divergent history without a majority.
    for _ in 0..4 * count {
        publish(cluster.node(copy), "second history").await;
    }
    begin_next_term(&cluster).await;
    // The copy's hello would show the divergence. Nothing is expected of the member that only lags.
    cluster.make_leader(lagging).await;
    let leader = cluster.node(lagging).clone();
    let is_purged =
        || leader.consensus().metrics().purged.is_some_and(|last| last > 30 + 3 * count);
    while meeting == Meeting::Snapshot && !is_purged() {
        leader.append(put("large", &"v".repeat(15_000))).await.unwrap();
    }
    for _ in 0..2 {
        cluster.start(good).await;
        let node = cluster.node(good);
        assert_unready(node, "does not follow").await;
        // One node's proof does not stop the others.
        publish(&leader, "later").await;
        assert!(payments.iter().all(|key| has(node, key)) && !has(node, "second history"));
        cluster.stop(good).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_keeps_its_committed_entries_against_appends() {
    meet_a_divergent_leader(Meeting::LaterTerm).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_keeps_its_committed_entries_against_the_same_log_ids() {
    meet_a_divergent_leader(Meeting::ReusedTerm).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_keeps_its_committed_entries_against_a_snapshot() {
    meet_a_divergent_leader(Meeting::Snapshot).await;
}
