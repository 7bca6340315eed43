//! What the ledger has under a reference.

use std::io;

use futures::future::BoxFuture;
use scribe_proof::erasure::{Action, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_protocol::order_file::add_place;
use scribe_protocol::wire::{OrderState, OrderStatus, WaitingRequests};

use super::caller::{OrderCaller, Visibility};
use super::held::{RecordState, StoredRecord, count_held, has_lapsed, lasting_holds, sees_pending};
use super::selection::expect_reference;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::ledger::erasures::{Erasures, Logged, State};
use crate::node::ReadError;
use crate::node::erasing::Erasing;
use crate::node::erasing::held_record::record_key;
use crate::node::erasing::order::{OrderError, invalid};
use crate::node::erasing::view::{LedgerView, RequestedPuts, WithRequests};
use crate::store::{Put, Store};
use crate::world::blocking;

pub(super) struct OrderEntry {
    pub(super) logged: Logged,
    pub(super) state: State,
    /// The entry that has confirmed it, ended it or reported it done.
    pub(super) closed_by: Option<LeafIndex>,
}

/// The entries of an order from a leaf on, oldest first. The node applies nothing while its erasures are read, so this
/// reads at most one transaction at a time.
pub(super) fn order_entries<'a>(
    store: &'a Store,
    reference: &str,
    from: LeafIndex,
) -> io::Result<impl Iterator<Item = io::Result<OrderEntry>> + use<'a>> {
    let is_own = |head: &Logged| {
        head.erasure.reference == reference
            && matches!(
                head.erasure.action,
                Action::Erase { ground: Ground::Request | Ground::Again, .. }
            )
    };
    let heads: Vec<LeafIndex> = store.with_erasures(|all| {
        all.orders_from(from).iter().filter(|head| is_own(head)).map(|head| head.index).collect()
    })?;
    let run_of = move |all: &Erasures, head: LeafIndex| -> Vec<_> {
        let end = all.orders_from(head).get(1).map(|next| next.index);
        let run = all.entries_from(head.max(from)).take_while(|entry| Some(entry.index) != end);
        run.filter_map(|entry| {
            let (state, closed_by) = all.state(entry.index)?;
            Some(Ok(OrderEntry { logged: entry.into_owned(), state, closed_by }))
        })
        .collect()
    };
    Ok(heads.into_iter().flat_map(move |head| {
        store.with_erasures(|all| run_of(all, head)).unwrap_or_else(|error| vec![Err(error)])
    }))
}

/// The ledger as an order's next run sees it. Without a guard no one confirms a request, so the run plans its values again.
pub(super) fn view_of(store: &Store, reference: &str) -> io::Result<WithRequests<Store>> {
    let mut requested = RequestedPuts::default();
    if store.with_erasures(|all| all.guard().is_some())? {
        for entry in order_entries(store, reference, LeafIndex::FIRST)? {
            if let OrderEntry { logged, state: State::Requested, .. } = entry? {
                requested.add(&logged);
            }
        }
    }
    Ok(WithRequests(store.clone(), requested))
}

/// Folds the puts that an entry has erased first, or that a request covers and nothing has erased.
pub(super) fn fold_values<T: Default>(
    store: &Store,
    entry: &Logged,
    mut add: impl FnMut(&mut T, &[u8], LeafIndex),
) -> io::Result<T> {
    let Logged { index, erasure, newly, .. } = entry;
    let Action::Erase { below, only_last, .. } = erasure.action else { return Ok(T::default()) };
    let mut take = |sum: &mut T, put: Put<'_>| {
        if store.with_erasures(|all| all.erased_by(put.key, put.index))?
            == erasure.erases().then_some(*index)
        {
            add(sum, put.key, put.index);
        }
        Ok(())
    };
    if let Some(index) = below.last_index().filter(|_| only_last) {
        let mut sum = T::default();
        return take(&mut sum, Put { key: &erasure.keys.start, index, is_current: false })
            .map(|()| sum);
    }
    LedgerView::fold_puts(store, &erasure.keys, newly.start..below.get(), false, take)
}

/// Counts the values of an entry that none of these requests covers.
pub(super) fn count_values(
    store: &Store,
    entry: &Logged,
    counted: &RequestedPuts,
) -> io::Result<u64> {
    fold_values(store, entry, |sum: &mut u64, key, index| {
        *sum += u64::from(!counted.has(key, index))
    })
}

/// Blocks.
pub(super) fn status_of(
    store: &Store,
    reference: &str,
    (size, now_ms): (TreeSize, u64),
    visibility: &dyn Visibility,
) -> io::Result<OrderStatus> {
    let mut status = OrderStatus::default();
    reference.clone_into(&mut status.reference);
    status.tree_size = size.get();
    let guard = store.with_erasures(Erasures::guard)?;
    let [none, mut waiting, mut waiting_or_ended] = <[RequestedPuts; 3]>::default();
    let mut unerased = 0;
    let mut is_done = false;
    // A plan after a cancellation is its correction.
    let mut newest_end = None;
    let mut newest_plan = None;
    for entry in order_entries(store, reference, LeafIndex::FIRST)? {
        let OrderEntry { logged, state, closed_by } = entry?;
        // A later request is left to a later status: a confirmation takes those below `tree_size`.
        if state == State::Requested && !size.contains(logged.index) {
            continue;
        }
        if !store.with_erasures(|all| visibility.sees_entry(all, &logged.erasure))? {
            status.partial = true;
            continue;
        }
        status.began_ms.get_or_insert(logged.timestamp_ms);
        if logged.erasure.erases() {
            status.values += count_values(store, &logged, &none)?;
            status.newest = Some(logged.index.get());
            add_place(&mut status.places, &logged.erasure.keys);
            newest_plan = newest_plan.max(logged.erasure.basis.or(Some(logged.index)));
            is_done = state == State::Done;
        } else if state != State::Confirmed {
            unerased += count_values(store, &logged, &waiting_or_ended)?;
            waiting_or_ended.add(&logged);
            newest_end = newest_end.max(closed_by);
        }
        if state == State::Requested {
            let of_author = requests_of(&mut status.waiting, &logged);
            of_author.values += count_values(store, &logged, &waiting)?;
            of_author.ready_ms = logged.timestamp_ms.saturating_add(guard.unwrap_or_default().0);
            add_place(&mut of_author.places, &logged.erasure.keys);
            waiting.add(&logged);
        }
    }
    status.cancelled_values =
        unerased.saturating_sub(status.waiting.iter().map(|it| it.values).sum());
    let StoredRecord { state: record, version, .. } =
        StoredRecord::read(store, &record_key(reference))?;
    let sees =
        |keys| store.with_erasures(|all| sees_pending(all, visibility, keys)).unwrap_or(false);
    let around = store.with_erasures(|all| lasting_holds(all, now_ms))?;
    let mut is_open = false;
    let is_recorded = match record {
        RecordState::Absent => false,
        RecordState::Unreadable(_) => {
            is_open = status.began_ms.is_some() || sees(Keys::one(&record_key(reference)));
            is_open
        }
        RecordState::Current(mut record) => {
            status.partial |= record.values.restrict(sees);
            let is_visible = !record.values.is_empty();
            let counts = count_held(&view_of(store, reference)?, &around, record.values)?;
            (status.held_values, status.released_values) = (counts.held, counts.released);
            is_open = counts.released > 0
                && store.with_erasures(|all| has_lapsed(all, &record.holds, now_ms))?;
            is_visible
        }
        RecordState::Discarded(mut record) => {
            record.values.restrict(sees);
            let is_visible = !record.values.is_empty() || sees(Keys::one(&record_key(reference)));
            let view = WithRequests(store.clone(), waiting_or_ended);
            let counts = count_held(&view, &around, record.values)?;
            if counts.held + counts.released > 0 {
                status.cancelled_values += counts.held + counts.released;
                newest_end = newest_end.max(version.map(|(index, _)| index));
            }
            is_visible
        }
    };
    // An order whose values were all held has only its record.
    if is_recorded {
        status.began_ms = status.began_ms.or(version.map(|(_, time_ms)| time_ms));
    }
    let is_only_recorded =
        status.newest.is_none() && status.held_values + status.released_values > 0;
    let states = [
        (!status.waiting.is_empty() && guard.is_some(), OrderState::Requested),
        (!status.waiting.is_empty(), OrderState::Unfinished),
        (is_open, OrderState::Open),
        (status.cancelled_values > 0 && newest_end > newest_plan, OrderState::Cancelled),
        (is_done || is_only_recorded, OrderState::Done),
        (status.newest.is_some(), OrderState::InForce),
    ];
    status.state = states
        .into_iter()
        .find(|(applies, _)| *applies)
        .map_or(OrderState::None, |(_, state)| state);
    Ok(status)
}

fn requests_of<'a>(all: &'a mut Vec<WaitingRequests>, request: &Logged) -> &'a mut WaitingRequests {
    let author = String::from_utf8_lossy(&request.author);
    let place = all.iter().position(|it| it.author == author).unwrap_or_else(|| {
        let mut new = WaitingRequests::default();
        new.author = author.into_owned();
        new.first = request.index.get();
        all.push(new);
        all.len() - 1
    });
    &mut all[place]
}

impl Erasing {
    /// What the ledger has under a reference.
    pub fn order_status<'a>(
        &'a self,
        reference: &'a str,
        caller: &'a OrderCaller,
    ) -> BoxFuture<'a, Result<OrderStatus, OrderError>> {
        Box::pin(async move {
            let size = self.begin(reference).await?;
            let (reference, visibility) = (reference.to_owned(), caller.visibility.clone());
            let moment = (size, self.base.ledger_time_ms());
            self.read_store(move |store| status_of(store, &reference, moment, &*visibility)).await
        })
    }

    /// Checks a reference, and waits until this node has all that the ledger has acknowledged.
    pub(super) async fn begin(&self, reference: &str) -> Result<TreeSize, OrderError> {
        expect_reference(reference)?;
        if self.base.is_read_replica() {
            let rule = "this node is a read replica, which lags, so it cannot speak for an order";
            return Err(invalid(rule, Some("ask a member of the cluster")));
        }
        Ok(self.base.barrier().await?)
    }

    pub(super) async fn read_store<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Store) -> io::Result<T> + Send + 'static,
    ) -> Result<T, OrderError> {
        let store = self.base.store.clone();
        Ok(blocking::io(move || read(&store)).await.map_err(ReadError::from)?)
    }
}
