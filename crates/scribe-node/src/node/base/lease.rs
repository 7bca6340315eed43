//! For how long a read barrier confirms that this node's rules of access are current.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{AcqRel, Acquire};
use std::time::Duration;

use tokio::time::Instant;

/// How long a barrier confirms the rules, from its beginning.
pub(crate) const LEASE: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Lease {
    started: Instant,
    /// When the lease ends, in milliseconds after `started`. 0 until this node has caught up once.
    end_ms: AtomicU64,
}

impl Lease {
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), end_ms: AtomicU64::new(0) }
    }

    /// Notes that this node has applied all that was committed at `began`.
    pub(crate) fn confirm(&self, began: Instant) {
        let end = began.saturating_duration_since(self.started) + LEASE;
        self.end_ms.fetch_max(end.as_millis() as u64, AcqRel);
    }

    pub(crate) fn has_caught_up(&self) -> bool {
        self.end_ms.load(Acquire) > 0
    }

    pub(crate) fn left(&self) -> Duration {
        Duration::from_millis(self.end_ms.load(Acquire)).saturating_sub(self.started.elapsed())
    }
}
