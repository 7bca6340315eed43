//! Erasure over the years: an archive that goes back or moves, the end of a hold, and a full disk.

use std::sync::Arc;

use scribe_node::node::{ErasureOrder, Node, Order, OrderError, ReadError, Writer};
use scribe_proof::erasure::{Action, Keys};
use scribe_store::archive::Bucket;

use crate::archive_erasure_support::{SECRET, archive_all, holds, pieces, start_copy};
use crate::archive_support::{archive, store};
use crate::clocks::{DAY_MS, Off, move_clock, with_clock};
use crate::erasure_support::*;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, options, put};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn archive_that_goes_back_is_erased_again_before_the_next_done_and_after_a_start() {
    let store = store();
    let mut ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    ledger.put("person/1", SECRET).await;
    archive_all(&ledger.node).await;
    let bucket = Bucket::in_store(store);
    let (old, note) = (pieces(&bucket).await, bucket.read("erased").await.unwrap().unwrap());
    // As a backup that is copied over the archive.
    let go_back = async || {
        for (place, piece) in &old {
            bucket.replace(&place.name(), piece.clone()).await.unwrap();
        }
        bucket.replace("erased", note.clone()).await.unwrap();
        assert!(holds(&bucket, SECRET).await);
    };
    wait_done(&ledger.node, erase(&ledger.node, "person/").await).await;
    assert!(!holds(&bucket, SECRET).await);

    go_back().await;
    ledger.put("other/1", "x").await;
    wait_done(&ledger.node, erase(&ledger.node, "other/").await).await;
    assert!(!holds(&bucket, SECRET).await);

    go_back().await;
    ledger.restart().await;
    eventually("the archive heals", async || !holds(&bucket, SECRET).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_replica_of_an_archive_that_has_moved_is_not_ready_unless_the_archive_goes_on() {
    let store = store();
    let ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    ledger.put("a", "1").await;
    ledger.node.base().publish(ledger.node.base().applied_size()).await.unwrap();
    archive_all(&ledger.node).await;
    let (bucket, home) = (Bucket::in_store(store), tempfile::tempdir().unwrap());
    let replica = start_copy(&mut options(home.path()), &bucket).await;
    let size = ledger.node.base().applied_size();
    bucket.mark_moved(size, "s3://new/place").await.unwrap();
    let has_moved = || replica.ready().is_err_and(|why| why.contains("moved to s3://new/place"));
    eventually("the replica reports the move", async || has_moved()).await;

    ledger.put("a", "2").await;
    archive_all(&ledger.node).await;
    eventually("the replica is ready again", async || replica.ready().is_ok()).await;

    // The store goes back behind the replica, so a restored ledger would go on before its place.
    ledger.node.shutdown().await;
    let (place, piece) = pieces(&bucket).await.pop_last().unwrap();
    let has_all = async || {
        replica.base().applied_size() >= ledger.node.components().archiving.archived_size().unwrap()
    };
    eventually("the replica has all", has_all).await;
    bucket.replace(&place.name(), vec![0; piece.len()].into()).await.unwrap();
    eventually("the replica notices", async || {
        replica.ready().is_err_and(|why| why.contains("gone back"))
    })
    .await;
    replica.shutdown().await;
}

async fn is_erased(node: &Node, key: &str) -> bool {
    matches!(node.get(key).await, Err(ReadError::Erased { .. }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn end_of_a_hold_excuses_only_what_it_has_held_from_the_stop_of_retention() {
    for has_overdue in [false, true] {
        let (mut ledger, ahead) = with_clock().await;
        ledger.put("mail/held/1", "x").await;
        if has_overdue {
            ledger.put("mail/free/1", "x").await;
        }
        let hold = set_rule(&ledger.node, Action::Hold { age_ms: 0 }, "mail/held/").await;
        set_rule(&ledger.node, Action::Retain { age_ms: DAY_MS }, "mail/").await;
        move_clock(&mut ledger, &ahead, 30).await;
        order(&ledger.node, Order::End(hold)).await.unwrap();
        move_clock(&mut ledger, &ahead, 1).await;
        let node = &ledger.node;
        let has_run = async || {
            node.components().erasing.retention_problem().is_some()
                || is_erased(node, "mail/held/1").await
        };
        eventually("the rule runs", has_run).await;
        assert_eq!(is_erased(node, "mail/held/1").await, !has_overdue);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erasure_that_cannot_delete_says_what_is_in_force_and_its_repetition_finishes() {
    for idempotency_key in [None, Some("T-17".to_owned())] {
        let mut ledger = TestLedger::start().await;
        ledger.put("c/1", "x").await;
        ledger.put("c/2", "x").await;
        ledger.options.disk_reserve_bytes = u64::MAX;
        ledger.restart().await;
        let asked = ErasureOrder::new(erasure_of(Keys::prefix(b"c/")), Writer::Operator(1));
        let asked = ErasureOrder { idempotency_key, ..asked };
        let error = ledger.node.order_erasure(asked.clone()).await.unwrap_err();
        assert!(matches!(error, OrderError::Unfinished { deleted: 0, .. }), "{error}");
        assert!(is_erased(&ledger.node, "c/1").await);

        // Too full for a put, with over half of the reserve left.
        let free = scribe_store::world::disk::Disk::free_bytes(
            &scribe_store::world::disk::real::RealDisk,
            ledger.directory.path(),
        );
        ledger.options.disk_reserve_bytes = free.unwrap() / 2 * 3;
        ledger.restart().await;
        ledger.node.append(put("other", "x")).await.unwrap_err();
        let again = ledger.node.order_erasure(asked).await.unwrap();
        assert_eq!((again.written, again.deleted), (false, 2));
        assert_eq!(ledger.value("c/1"), None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_member_says_that_retention_has_stopped() {
    let ahead = Arc::new(Off::default());
    let mut cluster = TestCluster::with(3, |options| {
        options.world = options.world.with_clock(ahead.clone());
        options.clock_is_right = true;
    })
    .await;
    let leader = cluster.node(cluster.leader().await).clone();
    leader.append(put("mail/1", "x")).await.unwrap();
    set_rule(&leader, Action::Retain { age_ms: DAY_MS }, "mail/").await;
    drop(leader);
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    ahead.set(30 * DAY_MS.cast_signed());
    for id in 1..=3 {
        cluster.start(id).await;
    }
    for id in 1..=3 {
        let says_so = async || {
            cluster
                .node(id)
                .components()
                .erasing
                .leaders_retention_problem()
                .await
                .is_some_and(|why| why.contains("overdue"))
        };
        eventually("the member says so", says_so).await;
    }
}
