//! Erasures, their rules, and how far they are carried out.

use crate::node::erasing::order::Scope;
use crate::node::{ErasureOrder, Node, OrderError, Ordered};

#[doc(hidden)]
impl Node {
    /// Erases values, or changes a rule for that. When this returns, the entries are written and applied here. Under a
    /// guard they are requests. [`Node::erasure_progress`] tells when the bytes are gone.
    ///
    /// # Errors
    /// The order breaks a rule, a member is too old for erasure, or there is no leader. Nothing has changed then,
    /// unless the outcome is unknown, or the error is [`OrderError::Unfinished`].
    pub async fn order_erasure(&self, order: ErasureOrder) -> Result<Ordered, OrderError> {
        self.inner.erasing.order_within(order, Scope::default()).await
    }
}
