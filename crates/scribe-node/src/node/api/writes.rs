//! Writes.
//!
//! A program that embeds the node has its keys and disk. So the short ways write as the node's operator, whom the rules of
//! access do not bind.

use bytes::Bytes;
use futures::FutureExt as _;

use crate::node::writing::first_entry;
use crate::node::{
    AppendError, Appended, Node, Operation, Transaction, TransactionAppended, Write, Writer,
};
use crate::sequencer::job::Job;
use crate::sequencer::order::Order;

impl Node {
    /// Appends a version of a key. Returns when a majority of the nodes has it on disk. Any node takes it.
    ///
    /// [`Self::append`] takes a [`Write`] with a condition, metadata or an idempotency key.
    ///
    /// # Errors
    /// After [`AppendError::UnknownOutcome`] the entry may be in the ledger. After any other error it is not.
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Appended, AppendError> {
        self.append_own(Write::put(key, value)).await
    }

    /// Appends a tombstone: the key has no value from now on. Its history stays.
    ///
    /// # Errors
    /// As [`Self::put`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<Appended, AppendError> {
        self.append_own(Write::delete(key)).await
    }

    /// Appends all operations, or none.
    ///
    /// # Errors
    /// As [`Self::put`]. [`AppendError::ConditionFailed`] names the operation whose condition is false.
    pub async fn transact(
        &self,
        operations: impl IntoIterator<Item = Operation>,
    ) -> Result<TransactionAppended, AppendError> {
        let operations = operations.into_iter().collect();
        let (idempotency_key, writer) = (self.retry_key(), self.operator());
        self.inner
            .writing
            .append_transaction(Transaction { operations, idempotency_key, writer })
            .await
    }

    /// This node's operator, as the `writer` of a [`Write`] or a [`Transaction`]. A ledger with authentication takes
    /// its writes, too.
    pub fn operator(&self) -> Writer {
        Writer::Operator(self.base().consensus.node_id())
    }

    /// Appends one write. Returns when a majority has it on disk and the leader has applied it.
    pub async fn append(&self, write: Write) -> Result<Appended, AppendError> {
        first_entry(self.inner.writing.append_job(Job::Write(write)).await?)
    }
}

#[doc(hidden)]
impl Node {
    /// As [`Self::append`], for a caller with a cheaper timer. `late` ends
    /// [`REQUEST_TIMEOUT_MS`](crate::limits::REQUEST_TIMEOUT_MS) after its first poll.
    pub fn append_until(
        &self,
        write: Write,
        late: impl Future<Output = ()>,
    ) -> impl Future<Output = Result<Appended, AppendError>> {
        self.inner
            .writing
            .append_job_until(Job::Write(write), late)
            .map(|outcome| first_entry(outcome?))
    }

    /// Appends writes in order, each on its own. The results have the order of the writes.
    ///
    /// A refused write is retried only if no later one was written, so that no entry overtakes an earlier one. If the
    /// order of two calls matters, make them one after another. On a node that runs alone ([`Self::is_alone`]) they
    /// may overlap: it never retries, and takes writes without a condition when the call is first polled.
    pub async fn append_many(&self, writes: Vec<Write>) -> Vec<Result<Appended, AppendError>> {
        self.inner.writing.append_writes(writes, Order::Each).await
    }

    async fn append_own(&self, write: Write) -> Result<Appended, AppendError> {
        let (idempotency_key, writer) = (self.retry_key(), self.operator());
        self.append(Write { idempotency_key, writer, ..write }).await
    }

    /// With an idempotency key, a member repeats a write whose answer was lost with its leader.
    fn retry_key(&self) -> Option<String> {
        (!self.is_alone()).then(|| self.base().random_key())
    }
}
