//! Clocks that a test sets.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use scribe_node::node::options::NodeOptions;
use scribe_store::world::{Clock, SystemClock, SystemEntropy, World};

use crate::test_ledger::TestLedger;

pub const MINUTE: i64 = 60_000;

/// A wall clock with an error.
#[derive(Debug, Default)]
pub struct Off(AtomicI64);

impl Clock for Off {
    fn now_ms(&self) -> u64 {
        SystemClock.now_ms().saturating_add_signed(self.0.load(Ordering::Relaxed))
    }
}

impl Off {
    pub fn set(&self, ms: i64) {
        self.0.store(ms, Ordering::Relaxed);
    }
}

pub fn world(clock: &Arc<Off>) -> World {
    World::new(clock.clone(), Arc::new(SystemEntropy))
}

/// The system's clock, plus an offset.
#[derive(Debug, Default)]
pub struct Later(pub AtomicU64);

impl Clock for Later {
    fn now_ms(&self) -> u64 {
        SystemClock.now_ms() + self.0.load(Ordering::Relaxed)
    }

    fn steady_ms(&self) -> u64 {
        SystemClock.steady_ms() + self.0.load(Ordering::Relaxed)
    }
}

pub const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// A ledger whose clock the test moves ahead.
pub async fn with_clock() -> (TestLedger, Arc<Off>) {
    with_clock_and(|_| ()).await
}

pub async fn with_clock_and(change: impl FnOnce(&mut NodeOptions)) -> (TestLedger, Arc<Off>) {
    let ahead = Arc::new(Off::default());
    let set = |options: &mut NodeOptions| {
        options.world = options.world.with_clock(ahead.clone());
        options.clock_is_right = true;
        change(options);
    };
    (TestLedger::start_with(set).await, ahead)
}

pub async fn move_clock(ledger: &mut TestLedger, ahead: &Off, days: u64) {
    ahead.0.fetch_add((days * DAY_MS).cast_signed(), Ordering::Relaxed);
    ledger.restart().await;
}
