//! Shortens a list of versions, so that its erasure needs as few entries as an order that finds the same versions.

use std::io;

use futures::future::BoxFuture;
use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_protocol::wire::{ERASURE_LIST_MAX, ErasureRuns, ErasureRunsRequest};

use super::Erasing;
use super::order::{OrderError, invalid};
use super::plan::{HoldsAround, plan_order};
use super::survey::puts_by_key;
use super::value_set::ValueSet;
use crate::node::{ReadError, Writer};
use crate::store::Store;
use crate::world::blocking;

impl Erasing {
    /// Finds the listed versions that can stand for all older values of their key. It writes nothing.
    ///
    /// The result stays true, because no value can appear before a listed one.
    pub fn find_runs(
        &self,
        request: ErasureRunsRequest,
        writer: Writer,
    ) -> BoxFuture<'_, Result<ErasureRuns, OrderError>> {
        Box::pin(async move {
            let keys = request.keys().map_err(|rule| invalid(rule, None))?.unwrap_or_default();
            if request.indexes.len() > ERASURE_LIST_MAX {
                return Err(invalid(
                    format!("`indexes` is limited to {ERASURE_LIST_MAX} numbers"),
                    None,
                ));
            }
            let size = self.base.barrier().await?;
            let below = TreeSize::new(u64::MAX);
            let action = Action::Erase { ground: Ground::Request, below, only_last: false };
            self.expect_allowed(&Erasure::new(action, keys.clone()), &writer)?;
            let store = self.base.store.clone();
            let found = blocking::io(move || runs_of(&store, &keys, request.indexes, size));
            found.await.map_err(ReadError::from)?
        })
    }
}

/// Blocks.
fn runs_of(
    store: &Store,
    keys: &Keys,
    indexes: Vec<u64>,
    size: TreeSize,
) -> io::Result<Result<ErasureRuns, OrderError>> {
    let versions = match puts_by_key(store, keys, indexes.into_iter().map(LeafIndex::new), size)? {
        Ok(versions) => versions,
        Err(error) => return Ok(Err(error)),
    };
    let plan = plan_order(store, &HoldsAround::default(), ValueSet::new(&[], size, versions))?;
    let mut runs = ErasureRuns::default();
    runs.through = plan.ranges.iter().map(|range| range.below.get() - 1).collect();
    runs.indexes = plan.versions.into_values().flatten().collect();
    Ok(Ok(runs))
}
