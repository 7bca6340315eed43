//! Writes an order's entries, or confirms or cancels its requests. All transactions are validated before the first is written.

use std::collections::BTreeSet;
use std::io;

use futures::future::BoxFuture;
use scribe_proof::erasure::{Erasure, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_protocol::wire::{
    ERASURE_INDEXES_MAX, ORDER_ENTRIES_MAX, OrderAction, OrderPart, OrderRequest, OrderStatus,
};

use super::caller::OrderCaller;
use super::held::partial_for_caller;
use super::selection::whole_entry;
use super::status::{OrderEntry, count_values, order_entries, view_of};
use crate::ledger::erasures::State;
use crate::node::erasing::Erasing;
use crate::node::erasing::matching::Found;
use crate::node::erasing::order::{ErasureOrder, Order, OrderError, Scope, invalid};
use crate::node::erasing::plan::{HoldsAround, Plan, Planner, entry};
use crate::node::erasing::survey::key_of_put;
use crate::node::erasing::view::RequestedPuts;
use crate::node::{AppendError, Writer};
use crate::store::Store;
use crate::world::task::spawn;

/// Why an order has failed, and whether it had written anything by then.
#[derive(Debug)]
pub struct OrderFailure {
    /// What has stopped it.
    pub cause: OrderError,
    /// If so, the same request finishes it.
    pub has_written: bool,
}

/// One call that writes.
struct OrderRun {
    erasing: Erasing,
    caller: OrderCaller,
    reference: String,
    dry_run: bool,
    has_written: bool,
}

impl Erasing {
    /// Erases the parts of a plan, or confirms or cancels an order's requests.
    pub fn send_order<'a>(
        &'a self,
        request: OrderRequest,
        caller: &'a OrderCaller,
    ) -> BoxFuture<'a, Result<OrderStatus, OrderFailure>> {
        Box::pin(async move {
            let OrderRequest { action, reference, parts, below, dry_run, .. } = request;
            let mut run = OrderRun {
                erasing: self.clone(),
                caller: caller.clone(),
                reference,
                dry_run,
                has_written: false,
            };
            // A task of its own continues if the caller stops waiting.
            let running = spawn(async move {
                let status = run.act(action, parts, below.map(TreeSize::new)).await;
                status.map_err(|cause| OrderFailure { cause, has_written: run.has_written })
            });
            running.await.unwrap_or_else(|error| {
                Err(OrderFailure {
                    cause: AppendError::Unavailable(error.to_string()).into(),
                    has_written: true,
                })
            })
        })
    }
}

impl OrderRun {
    async fn act(
        &mut self,
        action: OrderAction,
        parts: Vec<OrderPart>,
        below: Option<TreeSize>,
    ) -> Result<OrderStatus, OrderError> {
        let erasing = self.erasing.clone();
        let _turn = erasing.state.ordering.lock().await;
        let size = erasing.begin(&self.reference).await?;
        match (&action, below.filter(|_| parts.is_empty())) {
            (OrderAction::Erase, _) if below.is_none() => self.erase(parts, size).await?,
            (OrderAction::Confirm, Some(below)) => self.confirm(below).await?,
            (OrderAction::Cancel, Some(below)) => self.cancel(below).await?,
            _ => {
                return Err(invalid(
                    "an order has the action erase with `parts`, or confirm or cancel with `below`",
                    None,
                ));
            }
        }
        let status = erasing.order_status(&self.reference, &self.caller).await?;
        if action != OrderAction::Erase && status.began_ms.is_none() {
            return Err(invalid(
                format!("there is no order {} that you may see", self.reference),
                None,
            ));
        }
        Ok(status)
    }

    async fn erase(&mut self, parts: Vec<OrderPart>, size: TreeSize) -> Result<(), OrderError> {
        let (erasing, reference, writer) =
            (self.erasing.clone(), self.reference.clone(), self.caller.writer);
        let planned = self.erasing.read_store(move |store| {
            plan_again(&erasing, store, (&reference, &writer), parts, size)
        });
        let plan = planned.await??;
        let mut template = whole_entry(&self.reference, Keys::default());
        template.requested = self.erasing.base.with_erasures(|all| all.guard().is_some())?;
        let mut count = 0;
        let mut last_entry = None;
        for entries in plan.transactions(&template) {
            count += 1;
            last_entry = entries.last().cloned();
            self.erasing.validate_planned(&writer, &self.erasing.with_times(entries).await?)?;
            tokio::task::yield_now().await;
        }
        if self.dry_run {
            return Ok(());
        }
        // The last entry is first written as a request, which waits and raises an alert until the order is finished.
        let mut marker = None;
        if let Some(mut last) = last_entry.filter(|_| count > 1 && !template.requested) {
            last.requested = true;
            marker = self.append(vec![last]).await?;
        }
        for (number, mut entries) in (1..).zip(plan.transactions(&template)) {
            if let Some(last) = entries.last_mut().filter(|_| number == count) {
                last.basis = marker;
            }
            // Crash here: the marker waits, and a rerun plans what is not erased.
            self.append(entries).await?;
            self.caller.report(number, count);
        }
        // Crash here: all values are erased, and a rerun deletes their keys.
        self.erasing.base.barrier().await?;
        let deleting = plan.ranges.iter().filter(|part| part.deletes);
        let covers = Vec::from_iter(deleting.map(|part| {
            entry(&whole_entry("", Keys::default()), part.keys.clone(), part.below, false)
        }));
        // A range may have values that are only requested. Their confirmation deletes the keys.
        let waits = template.requested
            && (count > 0 || !self.waiting_transactions(size).await?.0.is_empty());
        if let Some(newest) = self
            .erasing
            .base
            .with_erasures(|all| all.newest_erase())?
            .filter(|_| !covers.is_empty() && !waits)
        {
            self.erasing.delete_erased(covers, newest, writer).await?;
        }
        if template.requested { Ok(()) } else { self.end_earlier_markers(size).await }
    }

    /// Returns the index of the last entry.
    async fn append(&mut self, entries: Vec<Erasure>) -> Result<Option<LeafIndex>, OrderError> {
        let planned = self.erasing.with_times(entries).await?;
        let mut written = self.erasing.append_erasures(planned, self.caller.writer, None).await?;
        self.has_written = true;
        Ok(written.pop())
    }

    /// Ends the requests of earlier runs whose values are erased or held by now. One with other values stays: that run had
    /// other places, and is not finished.
    async fn end_earlier_markers(&mut self, below: TreeSize) -> Result<(), OrderError> {
        for first in self.waiting_transactions(below).await?.0 {
            let requests = self.erasing.requests_with(first)?;
            let left = self.erasing.read_store(move |store| {
                requests
                    .iter()
                    .map(|request| count_values(store, request, &RequestedPuts::default()))
                    .sum::<io::Result<u64>>()
            });
            let left = left.await?;
            let is_obsolete =
                match self.send(Order::Confirm { request: first, tombstones: false }, true).await {
                    Ok(()) => left == 0,
                    Err(error) => matches!(error, OrderError::Append(AppendError::Held { .. })),
                };
            if is_obsolete {
                self.send(Order::End(first), false).await?;
            }
        }
        Ok(())
    }

    async fn confirm(&mut self, below: TreeSize) -> Result<(), OrderError> {
        if self.erasing.base.with_erasures(|all| all.guard().is_none())?
            && !self.waiting_transactions(below).await?.0.is_empty()
        {
            let rule = "the ledger has no guard, so a request that waits marks an order that was interrupted, and covers only a part of it";
            return Err(invalid(
                rule,
                Some("repeat the order's `scribe forget`, which finishes it"),
            ));
        }
        self.close_requests(below, |request| Order::Confirm { request, tombstones: true }).await
    }

    /// Cancels the requests that wait, and gives up the values that holds have kept.
    async fn cancel(&mut self, below: TreeSize) -> Result<(), OrderError> {
        let record = self.erasing.record_to_discard(&self.reference, below, &self.caller).await?;
        self.close_requests(below, Order::End).await?;
        match record.filter(|_| !self.dry_run) {
            Some(record) => self.erasing.discard_record(&self.reference, record).await,
            None => Ok(()),
        }
    }

    /// Gives one order for each transaction of requests that waits.
    async fn close_requests(
        &mut self,
        below: TreeSize,
        order: fn(LeafIndex) -> Order,
    ) -> Result<(), OrderError> {
        let (waiting, is_partial) = self.waiting_transactions(below).await?;
        if is_partial {
            return Err(partial_for_caller(&self.reference, "requests for keys"));
        }
        for first in &waiting {
            self.send(order(*first), true).await?;
        }
        if self.dry_run {
            return Ok(());
        }
        for (number, first) in (1..).zip(&waiting) {
            self.send(order(*first), false).await?;
            self.caller.report(number, waiting.len() as u64);
        }
        Ok(())
    }

    async fn send(&mut self, what: Order, dry_run: bool) -> Result<(), OrderError> {
        let order = ErasureOrder {
            reference: self.reference.clone(),
            dry_run,
            ..ErasureOrder::new(what, self.caller.writer)
        };
        self.has_written |=
            Box::pin(self.erasing.order_within(order, Scope::default())).await?.written;
        Ok(())
    }

    /// The first leaf of each, and whether the caller may not see one of their requests.
    async fn waiting_transactions(
        &self,
        below: TreeSize,
    ) -> Result<(BTreeSet<LeafIndex>, bool), OrderError> {
        let (reference, visibility) = (self.reference.clone(), self.caller.visibility.clone());
        let found = self.erasing.read_store(move |store| {
            let mut waiting = BTreeSet::new();
            let mut is_partial = false;
            for entry in order_entries(store, &reference, LeafIndex::FIRST)? {
                let OrderEntry { logged, state, .. } = entry?;
                if state == State::Requested && below.contains(logged.index) {
                    waiting.insert(logged.transaction);
                    is_partial |=
                        !store.with_erasures(|all| visibility.sees_entry(all, &logged.erasure))?;
                }
            }
            Ok((waiting, is_partial))
        });
        found.await
    }
}

/// Checks the parts of a plan, and leaves out what is erased or requested since. It goes around no hold, so a new one refuses
/// the order. Blocks.
fn plan_again(
    erasing: &Erasing,
    store: &Store,
    (reference, writer): (&str, &Writer),
    parts: Vec<OrderPart>,
    size: TreeSize,
) -> io::Result<Result<Plan, OrderError>> {
    let refuse = |rule: String| {
        Ok(Err(invalid(
            rule,
            Some("send the parts of a plan unchanged, to the ledger that made it"),
        )))
    };
    if parts.iter().map(|part| part.indexes.as_ref().map_or(1, Vec::len)).sum::<usize>()
        > ORDER_ENTRIES_MAX
    {
        return refuse(format!(
            "an order writes at most {ORDER_ENTRIES_MAX} entries at once, found more"
        ));
    }
    let (view, around) = (view_of(store, reference)?, HoldsAround::default());
    let mut planner = Planner::new(&view, &around, true);
    let mut versions = Found::new();
    for part in parts {
        let keys = match part.keys() {
            Ok(keys) => keys.unwrap_or_default(),
            Err(rule) => return refuse(rule),
        };
        if let Err(error) = erasing.expect_allowed(&whole_entry(reference, keys.clone()), writer) {
            return Ok(Err(error));
        }
        match (part.below, part.indexes, keys.as_one()) {
            (Some(below), None, _) if below <= size.get() => {
                planner.add_range(&keys, TreeSize::new(below))?
            }
            (None, Some(indexes), Some(key))
                if (1..=ERASURE_INDEXES_MAX).contains(&indexes.len()) =>
            {
                for index in &indexes {
                    if *index >= size.get()
                        || key_of_put(store, &keys, LeafIndex::new(*index))?.is_none()
                    {
                        return refuse(format!("entry {index} is no value of {keys}"));
                    }
                }
                versions.entry(key.to_vec()).or_default().extend(indexes);
            }
            _ => {
                return refuse(format!(
                    "a part has `below` of at most {size}, or `key` and 1 to {ERASURE_INDEXES_MAX} `indexes`"
                ));
            }
        }
    }
    for (key, mut indexes) in versions {
        indexes.sort_unstable();
        indexes.dedup();
        planner.add_versions(&key, &indexes)?;
    }
    Ok(Ok(planner.plan))
}
