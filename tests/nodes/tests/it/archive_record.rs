//! The archive's place and `archive_first` are recorded in the ledger, not settings of each node.

use scribe_node::node::{Change, FormatLevel};

use crate::archive_support::{archive, in_directory, recorded_archive, store, url_of};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, publish, put};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn archive_first_holds_without_the_setting_and_moves_only_by_the_operator() {
    let [old, new] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut ledger =
        TestLedger::start_with(|options| options.archive = in_directory(old.path(), true)).await;
    ledger.options.archive = in_directory(old.path(), false);
    ledger.restart().await;
    // Only `archive_first` makes it upload: its interval is an hour.
    let size = publish(&ledger.node, "key").await.size;
    assert_eq!(ledger.node.components().archiving.archived_size(), Some(size));

    // This may be a typing error.
    ledger.options.archive = in_directory(new.path(), true);
    ledger.restart().await;
    assert_eq!(recorded_archive(&ledger.node), Some((url_of(old.path()), true)));
    ledger.node.components().archiving.record_archive().await.unwrap();
    publish(&ledger.node, "more").await;
    assert!(new.path().join("log").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_operator_records_the_archive_of_an_older_ledger() {
    let mut ledger = TestLedger::start_with(crate::test_ledger::from_level_2).await;
    assert_eq!(ledger.node.components().archiving.record_archive().await.unwrap(), None);
    ledger.options.archive = archive(&store());
    ledger.restart().await;
    ledger
        .node
        .components()
        .archiving
        .wait_archived(ledger.node.base().applied_size())
        .await
        .unwrap();
    assert_eq!(
        (recorded_archive(&ledger.node), ledger.node.base().format_level()),
        (None, FormatLevel::BASE)
    );
    ledger.node.components().archiving.record_archive().await.unwrap().unwrap();
    assert_eq!(ledger.node.base().format_level(), FormatLevel::RECORDED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn majority_with_another_place_leaves_leadership_to_the_member_with_the_recorded_one() {
    let [old, new] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut cluster =
        TestCluster::with(3, |options| options.archive = in_directory(old.path(), false)).await;
    eventually("it is recorded", async || {
        (1..=3).all(|id| recorded_archive(cluster.node(id)).is_some())
    })
    .await;
    for id in [2, 3] {
        cluster.stop_and_release(id).await;
        cluster.change(id, |options| options.archive = in_directory(new.path(), false));
        cluster.start(id).await;
    }
    eventually("node 1 leads", async || cluster.leader().await == 1).await;
    let first = cluster.node(1);
    let term = first.health().current_term;
    // Node 2 may have handed over again before the answer.
    let _ = first.components().members.administer(Change::Transfer(2)).await;
    eventually("it leads again", async || {
        first.health().current_term > term && cluster.leader().await == 1
    })
    .await;
    eventually("both are named", async || {
        first
            .components()
            .archiving
            .archive_warnings(&first.components().members.cluster_status().await)
            .len()
            == 2
    })
    .await;
    let refused = first.components().archiving.record_archive().await.unwrap_err().to_string();
    assert!(refused.contains("different archive settings"), "{refused}");
    assert!(!new.path().join("log").exists());

    cluster.stop_and_release(1).await;
    cluster.change(1, |options| options.archive = in_directory(new.path(), false));
    cluster.start(1).await;
    let (moved, node) = (Some((url_of(new.path()), false)), cluster.node(1));
    eventually("the move is recorded", async || recorded_archive(node) == moved).await;
    let size = node.append(put("key", "value")).await.unwrap().tree_size;
    eventually("it is archived", async || {
        node.components().archiving.wait_archived(size).await.is_ok()
    })
    .await;
    assert!(new.path().join("log").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_that_is_started_without_the_recorded_archive_stops() {
    let objects = store();
    let mut cluster = TestCluster::with(3, |options| options.archive = archive(&objects)).await;
    eventually("it is recorded", async || recorded_archive(cluster.node(3)).is_some()).await;
    cluster.stop_and_release(3).await;
    cluster.change(3, |options| options.archive = None);
    cluster.start(3).await;
    let stopped = tokio::time::timeout(std::time::Duration::from_secs(60), cluster.node(3).fatal());
    let reason = stopped.await.unwrap();
    assert!(reason.contains("is missing") && reason.contains("`none`"), "{reason}");
}
