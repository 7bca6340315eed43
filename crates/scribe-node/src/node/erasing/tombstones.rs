//! Deletes the keys whose current values an erasure has taken, so that programs see an ordinary delete.
//!
//! That follows the erase entry. So a refused erasure changes nothing, and the same order again deletes what is left.

use std::time::Duration;

use bytes::Bytes;
use scribe_proof::erasure::Erasure;
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::LeafKind;

use super::Erasing;
use super::order::OrderError;
use crate::limits;
use crate::node::{AppendError, Condition, Operation, ReadError, Transaction, Writer};
use crate::store::ScanRange;
use crate::world::blocking;
use crate::world::task::spawn;

/// The keys are deleted also if no checkpoint comes, so the response waits no longer for one.
const CHECKPOINT_WAIT: Duration = Duration::from_secs(5);

impl Erasing {
    /// Deletes each key whose newest version is among what `covers` names, and returns how many. The erasure `entry` has
    /// taken those values.
    pub(super) async fn delete_erased(
        &self,
        covers: Vec<Erasure>,
        entry: LeafIndex,
        writer: Writer,
    ) -> Result<u64, OrderError> {
        let erasing = self.clone();
        // A task of its own goes on if the caller stops waiting.
        let deleting = spawn(async move {
            let mut deleted = 0;
            let outcome = erasing.delete_current(&covers, writer, &mut deleted).await;
            (deleted, outcome)
        });
        let stopped = |error| (0, Err(AppendError::Unavailable(format!("{error}")).into()));
        match deleting.await.unwrap_or_else(stopped) {
            (deleted, Ok(())) => {
                // A client reads on from the erase entry's index, and must find the tombstones behind it.
                let _ = tokio::time::timeout(CHECKPOINT_WAIT, self.announce()).await;
                Ok(deleted)
            }
            (deleted, Err(cause)) => {
                tracing::warn!(%entry, deleted, %cause, "an erasure is in force, but has not deleted all its keys");
                Err(OrderError::Unfinished { entry, deleted, cause: Box::new(cause) })
            }
        }
    }

    /// Puts all that is committed below a checkpoint, and into the archive.
    async fn announce(&self) {
        let Some(size) = self.base.barrier().await.ok().filter(|_| !self.base.options.importing)
        else {
            return;
        };
        self.archiving.ask_for(size);
        let _ = self.base.publish_soon(size).await;
    }

    async fn delete_current(
        &self,
        covers: &[Erasure],
        writer: Writer,
        deleted: &mut u64,
    ) -> Result<(), OrderError> {
        let mut waiting = Vec::new();
        for erasure in covers {
            let mut start = Some(erasure.keys.start.clone());
            while let Some(from) = start {
                let (store, range) = (
                    self.base.store.clone(),
                    ScanRange { start: from, end: erasure.keys.end.clone() },
                );
                let most = limits::ERASURES_AT_ONCE_MAX;
                let page = blocking::io(move || {
                    store.scan_steps(&range, store.applied_size(), most, most)
                });
                let page = page.await.map_err(ReadError::from)?;
                start = page.next;
                for (key, version) in page.keys {
                    if version.kind == LeafKind::Put && erasure.covers_put(&key, version.index) {
                        waiting.push((key, version.index));
                    }
                    if waiting.len() == limits::TRANSACTION_OPERATIONS_MAX {
                        *deleted +=
                            self.delete_versions(std::mem::take(&mut waiting), writer).await?;
                    }
                }
            }
        }
        *deleted += self.delete_versions(waiting, writer).await?;
        Ok(())
    }

    /// A key that has got a newer version meanwhile stays.
    async fn delete_versions(
        &self,
        mut versions: Vec<(Bytes, LeafIndex)>,
        writer: Writer,
    ) -> Result<u64, OrderError> {
        while !versions.is_empty() {
            let delete = |(key, index): &(Bytes, LeafIndex)| {
                Operation::delete(key.clone()).only_if(Condition::Version(*index))
            };
            let (operations, idempotency_key) =
                (versions.iter().map(delete).collect(), Some(self.base.random_key()));
            match self
                .writing
                .append_transaction(Transaction { operations, idempotency_key, writer })
                .await
            {
                Ok(_) => break,
                Err(AppendError::ConditionFailed { operation, .. })
                    if operation < versions.len() =>
                {
                    versions.remove(operation);
                    // A repetition of the order may have deleted all the others, too.
                    let store = self.base.store.clone();
                    let unchanged = blocking::io(move || {
                        let (size, mut unchanged) = (store.applied_size(), Vec::new());
                        for (key, index) in versions {
                            if store.latest(&key, size)?.is_some_and(|newest| newest.index == index)
                            {
                                unchanged.push((key, index));
                            }
                        }
                        Ok(unchanged)
                    });
                    versions = unchanged.await.map_err(ReadError::from)?;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(versions.len() as u64)
    }
}
