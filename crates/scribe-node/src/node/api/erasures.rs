//! Erasures, their rules, and how far they are carried out.

use std::time::Duration;

use scribe_proof::erasure::Erasure;
use scribe_proof::index::LeafIndex;

use crate::ledger::erasures::Erasures;
use crate::node::erasing::order::Scope;
use crate::node::{
    ErasureOrder, ErasureProgress, ErasureStats, Node, OrderError, Ordered, ReadError,
};

impl Node {
    /// Reads the erasure entries that this node has applied. `read` must be short, and must not call the node.
    ///
    /// # Errors
    /// The key index is being rebuilt.
    pub fn with_erasures<T>(&self, read: impl FnOnce(&Erasures) -> T) -> Result<T, ReadError> {
        self.base().with_erasures(read)
    }

    /// Erases values, or changes a rule for that. When this returns, the entries are written and applied here. Under a
    /// guard they are requests. [`Node::erasure_progress`] tells when the bytes are gone.
    ///
    /// # Errors
    /// The order breaks a rule, a member is too old for erasure, or there is no leader. Nothing has changed then,
    /// unless the outcome is unknown, or the error is [`OrderError::Unfinished`].
    pub async fn order_erasure(&self, order: ErasureOrder) -> Result<Ordered, OrderError> {
        self.inner.erasing.order_within(order, Scope::default()).await
    }

    /// Writes entries with the ledger as their author: holds and erasures that a restore or an import has to repeat.
    /// Returns their leaf indexes.
    ///
    /// # Errors
    /// As [`Node::order_erasure`]. The entries before the failed one are written.
    pub async fn append_as_ledger(
        &self,
        entries: Vec<Erasure>,
    ) -> Result<Vec<LeafIndex>, OrderError> {
        self.inner.erasing.append_as_ledger(entries).await
    }

    /// Asks each member how far it is with the erasure at `index`.
    pub async fn erasure_progress(&self, index: LeafIndex) -> ErasureProgress {
        self.inner.erasing.erasure_progress(index).await
    }

    /// How long the oldest erasure that is not done has waited; zero if there is none.
    pub fn erasure_pending(&self) -> Duration {
        self.inner.erasing.erasure_pending()
    }

    /// Why retention has stopped, if this node leads and it has.
    pub fn retention_problem(&self) -> Option<String> {
        self.inner.erasing.retention_problem()
    }

    /// Counters of erasures.
    pub fn erasure_stats(&self) -> &ErasureStats {
        self.inner.erasing.erasure_stats()
    }
}
