//! Nodes with wrong clocks: entries get right times, and idempotency and reads still work.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use scribe_node::node::options::NodeOptions;
use scribe_node::node::{AppendError, Change, Write};
use scribe_proof::checkpoint::SignedCheckpoint;
use scribe_scale::scaled;
use scribe_store::world::{Clock as _, SystemClock};

use crate::clocks::{MINUTE, Off, world};
use crate::publishing::on_demand;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, policy, put};

const YEAR: i64 = 365 * 24 * 60 * MINUTE;

/// Whether a time is close to the true one.
fn is_now(time_ms: u64) -> bool {
    time_ms.abs_diff(SystemClock.now_ms()) < MINUTE as u64
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_started_with_a_wrong_clock_writes_nothing() {
    let clock = Arc::new(Off::default());
    let mut ledger = TestLedger::start_with(|options| options.world = world(&clock)).await;
    ledger.put("a", "before").await;

    // A running node does not follow a jump of the clock.
    clock.set(YEAR);
    assert!(is_now(ledger.put("a", "during").await.timestamp_ms));

    ledger.restart().await;
    let refused = ledger.node.append(put("a", "wrong")).await.unwrap_err();
    let AppendError::Unavailable(reason) = refused else {
        panic!("{refused}");
    };
    assert!(reason.contains("--clock-is-right"), "{reason}");
    assert_eq!(ledger.node.ready(), Err(reason));
    assert_eq!(ledger.value("a").unwrap(), "during");

    clock.set(3 * 24 * 60 * MINUTE);
    ledger.restart().await;
    ledger.node.ready().unwrap();
    clock.set(0);
    ledger.restart().await;
    assert!(is_now(ledger.put("a", "after").await.timestamp_ms));

    clock.set(YEAR);
    ledger.options.clock_is_right = true;
    ledger.restart().await;
    assert!(!is_now(ledger.put("a", "a year later").await.timestamp_ms));
    // `--clock-is-right` is needed for one start only.
    ledger.options.clock_is_right = false;
    ledger.restart().await;
    ledger.put("a", "the next start").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idempotency_key_survives_a_jump_of_the_clock() {
    let clock = Arc::new(Off::default());
    let mut ledger = TestLedger::start_with(|options| {
        options.world = world(&clock);
        options.clock_is_right = true;
    })
    .await;
    let keyed = || Write { idempotency_key: Some("order-17".to_owned()), ..put("payment", "100") };
    let first = ledger.node.append(keyed()).await.unwrap();
    clock.set(10 * YEAR);
    ledger.restart().await;
    assert!(!is_now(ledger.put("other", "x").await.timestamp_ms));
    clock.set(0);
    for _ in 0..2 {
        let again = ledger.node.append(keyed()).await.unwrap();
        assert_eq!((again.index, again.replayed), (first.index, true));
        ledger.restart().await;
    }
    // After a day of ledger time, in steps of an hour, the node forgets the key.
    for hour in 1..=25 {
        clock.set(10 * YEAR + hour * 61 * MINUTE);
        ledger.restart().await;
        ledger.put("other", "x").await;
    }
    assert!(!ledger.node.append(keyed()).await.unwrap().replayed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_a_wrong_clock_writes_right_times() {
    let next = AtomicU64::new(1);
    let cluster = TestCluster::with(3, |options: &mut NodeOptions| {
        on_demand(options);
        if next.fetch_add(1, Ordering::Relaxed) == 1 {
            let clock = Off::default();
            clock.set(YEAR);
            options.world = world(&Arc::new(clock));
        }
    })
    .await;
    eventually("the node with the wrong clock leads", async || {
        let leader = cluster.leader().await;
        if leader != 1 {
            let _ = cluster.node(leader).components().members.administer(Change::Transfer(1)).await;
        }
        leader == 1
    })
    .await;
    let written = cluster.node(1).append(put("a", "b")).await.unwrap();
    assert!(is_now(written.timestamp_ms));
    let published = cluster.node(1).base().publish(written.tree_size).await.unwrap();
    let signed = SignedCheckpoint::parse(&published.note).unwrap();
    for cosigner in policy(cluster.node(1)).evaluate(&signed).unwrap().cosigners {
        assert!(is_now(cosigner.timestamp_s * 1_000), "{cosigner:?}");
    }
    assert!(cluster.node(1).clock_ahead_ms() > YEAR - MINUTE);
    assert!(cluster.node(2).clock_ahead_ms().abs() < MINUTE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_as_of_a_time_stays_the_same() {
    let ledger = TestLedger::start().await;
    let node = ledger.node.clone();
    let writing = tokio::spawn(async move { while node.append(put("a", "x")).await.is_ok() {} });
    for _ in 0..scaled(10, 50) {
        let now_ms = ledger.node.ledger_time_ms();
        ledger.node.components().reading.wait_time(now_ms).await.unwrap();
        let size = ledger.node.size_at_time(now_ms).unwrap();
        for _ in 0..3 {
            ledger.put("b", "y").await;
        }
        assert_eq!(ledger.node.size_at_time(now_ms).unwrap(), size);
    }
    let far_ms = ledger.node.ledger_time_ms() + MINUTE as u64;
    assert!(ledger.node.components().reading.wait_time(far_ms).await.unwrap_err() > 50_000);
    writing.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_slow_clock_does_not_set_the_time_of_a_restarted_node() {
    let mut cluster = TestCluster::new(3).await;
    let slow = Arc::new(Off::default());
    slow.set(-60 * MINUTE);
    cluster.change(3, |options| options.world = world(&slow));
    cluster.stop_and_release(2).await;
    cluster.stop_and_release(3).await;
    // Of two clocks that differ, either may be the right one.
    cluster.start(3).await;
    cluster.node(1).append(put("a", "1")).await.unwrap();
    cluster.start(2).await;
    eventually("the third clock decides", async || {
        cluster.ids().into_iter().all(|id| is_now(cluster.node(id).ledger_time_ms()))
    })
    .await;
}
