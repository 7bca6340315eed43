//! Who asks about an order.

use std::sync::Arc;

use parking_lot::Mutex;
use scribe_proof::erasure::Erasure;
use scribe_protocol::wire::QueryProgress;

use crate::access::rules::Writer;
use crate::ledger::erasures::Erasures;

/// What a caller may be told.
pub trait Visibility: Send + Sync {
    /// Whether it may see this erasure entry.
    fn sees_entry(&self, all: &Erasures, entry: &Erasure) -> bool;
    /// Whether it may see the name of this key.
    fn sees_key(&self, key: &[u8]) -> bool;
}

/// One request about an order.
#[derive(Clone)]
pub struct OrderCaller {
    /// The author of its entries.
    pub writer: Writer,
    /// What it may be told.
    pub visibility: Arc<dyn Visibility>,
    /// How far its work is.
    pub progress: Arc<Mutex<QueryProgress>>,
}

impl OrderCaller {
    pub(super) fn report(&self, done: u64, total: u64) {
        let mut progress = self.progress.lock();
        progress.done = done;
        progress.total = total;
    }
}

impl std::fmt::Debug for OrderCaller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OrderCaller").finish_non_exhaustive()
    }
}
