//! A node that lost acknowledged log entries fetches them from its peers, and does not vote before.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use scribe_proof::index::LeafIndex;
use scribe_store::keys::LastSigned;

use crate::files::{flip, segment_files};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{check_log, put};

fn open_segment(cluster: &TestCluster, id: u64) -> PathBuf {
    segment_files(&cluster.data_dir(id)).pop().unwrap()
}

/// Offset of a value in a file.
fn place_of(path: &Path, value: &str) -> usize {
    let bytes = fs::read(path).unwrap();
    let found = bytes.windows(value.len()).position(|bytes| bytes == value.as_bytes());
    found.unwrap()
}

async fn write(cluster: &TestCluster, through: u64, values: &[&str]) -> Vec<LeafIndex> {
    let mut indexes = Vec::new();
    for value in values {
        let written = cluster.node(through).append(put("key", value)).await;
        indexes.push(written.unwrap().index);
    }
    indexes
}

/// Waits until a node votes again, and checks its ledger.
async fn wait_for_resync(cluster: &TestCluster, id: u64) {
    eventually("the node votes again", async || cluster.node(id).consensus().restoring().is_none())
        .await;
    assert!(!cluster.data_dir(id).join("restoring").exists());
    let (size, _) = cluster.same_everywhere().await;
    check_log(cluster.node(id), size.get()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_acknowledged_frame_is_fetched_again() {
    let mut cluster = TestCluster::new(3).await;
    for leads in [false, true] {
        let leader = cluster.leader().await;
        let term = cluster.node(leader).health().current_term;
        let id = if leads { leader } else { cluster.follower().await };
        write(&cluster, leader, &["before", "a value to lose", "after", "and after"]).await;
        cluster.same_everywhere().await;
        cluster.stop_and_release(id).await;
        let path = open_segment(&cluster, id);
        flip(&path, place_of(&path, "a value to lose"));
        cluster.start(id).await;
        assert!(cluster.node(id).open_report().log.lost.is_some());
        wait_for_resync(&cluster, id).await;
        if !leads {
            // The node told the leader about its shorter log. The leader stayed leader.
            assert_eq!(cluster.node(leader).health().current_term, term);
            assert!(cluster.node(leader).health().is_leader);
        }
        cluster.leader().await;
        write(&cluster, id, &["later"]).await;
    }
    // Its vote counts again: without the leader, the other two elect a new one.
    let leader = cluster.leader().await;
    cluster.stop(leader).await;
    cluster.leader().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_lost_entries_votes_only_after_resync() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let followers = cluster.all_but(leader);
    let (damaged, behind) = (followers[0], followers[1]);
    // The leader and one follower commit these entries. The other follower is stopped.
    cluster.stop(behind).await;
    let acknowledged = write(&cluster, leader, &["one", "two to lose", "three", "four"]).await;
    cluster.same_everywhere().await;
    cluster.stop_and_release(damaged).await;
    cluster.stop(leader).await;
    let path = open_segment(&cluster, damaged);
    flip(&path, place_of(&path, "two to lose"));
    // These two are a majority without the acknowledged entries.
    cluster.start(damaged).await;
    cluster.start(behind).await;
    let withheld = || cluster.node(damaged).consensus().votes_withheld().load(Ordering::Relaxed);
    eventually("the node withholds its vote", async || withheld() > 4).await;
    for id in [damaged, behind] {
        assert!(!cluster.node(id).health().is_leader, "node {id} leads");
    }
    assert!(cluster.node(damaged).ready().is_err());
    cluster.start(leader).await;
    wait_for_resync(&cluster, damaged).await;
    for id in cluster.ids() {
        for (index, value) in acknowledged.iter().zip(["one", "two to lose", "three", "four"]) {
            let entry = cluster.node(id).entry(*index).unwrap().unwrap();
            assert_eq!(entry.value(), value, "entry {index} of node {id}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_lost_entries_does_not_start_without_other_majority() {
    let mut cluster = TestCluster::new(2).await;
    let leader = cluster.leader().await;
    let id = cluster.follower().await;
    write(&cluster, leader, &["before", "a value to lose", "after"]).await;
    cluster.same_everywhere().await;
    cluster.stop_and_release(id).await;
    let path = open_segment(&cluster, id);
    let before = fs::read(&path).unwrap();
    let place = place_of(&path, "a value to lose");
    flip(&path, place);
    let error = cluster.try_start(id).await.unwrap_err();
    assert!(error.to_string().contains("is damaged at byte"), "{error}");
    assert!(error.hint().is_some());
    flip(&path, place);
    assert!(fs::read(&path).unwrap() == before, "nothing was cut");
    cluster.start(id).await;
    cluster.same_everywhere().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_signed_more_than_it_holds_does_not_start() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let id = cluster.follower().await;
    write(&cluster, leader, &["before", "a value to lose", "after"]).await;
    let (size, _) = cluster.same_everywhere().await;
    cluster.node(leader).base().publish(size).await.unwrap();
    eventually("the node has signed for the whole tree", async || {
        let last = LastSigned::load(&cluster.key_dir(id)).unwrap();
        last.is_some_and(|last| last.size >= size)
    })
    .await;
    cluster.stop_and_release(id).await;
    // Without frames after the damage, the node cannot know how far its log reached.
    let path = open_segment(&cluster, id);
    let mut bytes = fs::read(&path).unwrap();
    let place = place_of(&path, "a value to lose");
    bytes.truncate(place);
    fs::write(&path, bytes).unwrap();
    cluster.try_start(id).await.unwrap_err();
    assert!(!cluster.data_dir(id).join("restoring").exists());
}
