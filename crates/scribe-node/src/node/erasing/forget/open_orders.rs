//! Finds the orders that are open: a hold has lapsed, and values that it kept from the order are still there.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::BoxFuture;
use scribe_proof::erasure::{Action, Keys};
use scribe_proof::index::LeafIndex;
use scribe_protocol::wire::OpenOrders;
use tokio::time::Instant;

use super::caller::OrderCaller;
use super::held::{RecordState, StoredRecord, count_held, has_lapsed, lasting_holds, sees_pending};
use super::status::view_of;
use crate::ledger::erasures::Erasures;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::limits::PAGE_LIMIT_MAX;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::node::erasing::Erasing;
use crate::node::erasing::held_record::{
    HoldEnds, RecordWatch, directory, nameless_reference, record_key,
};
use crate::node::erasing::order::OrderError;
use crate::node::erasing::plan::{HoldsAround, plan_values};
use crate::node::erasing::view::fold_entry;
use crate::store::{ScanRange, Store};

/// A record that another member wrote, and a change of the clock, show in the metric after this time at the latest.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(60);
/// The duty rests so many times as long as it has worked, because each rerun of many open orders wakes it.
const REST_FACTOR: u32 = 10;

struct OpenOrder {
    reference: String,
    /// Where its recorded values are. All keys if its record is unreadable.
    places: Vec<Keys>,
}

/// One look at all records.
struct RecordScan<'a> {
    store: &'a Store,
    watches: &'a mut BTreeMap<Vec<u8>, RecordWatch>,
    around: HoldsAround,
    /// A hold that counts as ended already.
    ending: Option<LeafIndex>,
}

impl RecordScan<'_> {
    /// Blocks.
    fn run(&mut self) -> io::Result<Vec<OpenOrder>> {
        let Keys { start, end, .. } = directory();
        let (mut range, mut open) = (ScanRange { start, end }, Vec::new());
        loop {
            let page = self.store.scan(&range, self.store.applied_size(), PAGE_LIMIT_MAX)?;
            for (key, newest) in &page {
                if self.may_be_open(key, newest.index)? {
                    open.extend(self.examine(key)?);
                }
            }
            let Some((last, _)) = page.get(PAGE_LIMIT_MAX - 1) else { return Ok(open) };
            range.start = [last, &[0][..]].concat();
        }
    }

    fn has_lapsed(&self, all: &Erasures, holds: &HoldEnds) -> bool {
        self.ending.is_some_and(|hold| holds.contains_key(&hold))
            || has_lapsed(all, holds, self.around.now_ms)
    }

    fn may_be_open(&self, key: &[u8], newest: LeafIndex) -> io::Result<bool> {
        let Some(watch) = self.watches.get(key).filter(|it| it.newest == newest) else {
            return Ok(true);
        };
        self.store.with_erasures(|all| {
            watch.version.is_some_and(|version| all.erased_by(key, version).is_some())
                || self.has_lapsed(all, &watch.holds)
        })
    }

    fn examine(&mut self, key: &[u8]) -> io::Result<Option<OpenOrder>> {
        let (store, stored) = (self.store, StoredRecord::read(self.store, key)?);
        let newest = stored.newest.unwrap_or_default();
        let mut watch = RecordWatch { newest, version: None, holds: HoldEnds::new() };
        let mut open = None;
        match stored.state {
            RecordState::Absent | RecordState::Discarded(_) => {}
            RecordState::Unreadable(_) => {
                self.watches.remove(key);
                let reference = store.with_erasures(|all| reference_of(all, key))?;
                let order = OpenOrder { reference, places: vec![Keys::default()] };
                // Someone has stored a value under a key that no reference leads to.
                return Ok((record_key(&order.reference) == key).then_some(order));
            }
            RecordState::Current(record) => {
                watch.version = stored.version.map(|(index, _)| index);
                let has_lapsed = store.with_erasures(|all| self.has_lapsed(all, &record.holds))?;
                watch.holds = record.holds;
                if has_lapsed {
                    let view = view_of(store, &record.reference)?;
                    if count_held(&view, &self.around, record.values.clone())?.released > 0 {
                        let places = record.values.places().collect();
                        open = Some(OpenOrder { reference: record.reference, places });
                    } else if plan_values(store, &HoldsAround::default(), record.values)?
                        .found
                        .values
                        == 0
                    {
                        // Retention or another order has erased the values.
                        watch.holds.clear();
                    }
                }
            }
        }
        self.watches.insert(key.to_vec(), watch);
        Ok(open)
    }
}

/// The reference of the order whose record has this key. An order whose values were all held has no entry that names it.
fn reference_of(all: &Erasures, key: &[u8]) -> String {
    let mut references = all.orders_from(LeafIndex::FIRST).iter().map(|it| &it.erasure.reference);
    let named = references.find(|reference| !reference.is_empty() && record_key(reference) == key);
    named.cloned().unwrap_or_else(|| nameless_reference(key))
}

impl Erasing {
    /// The open orders that the caller may see.
    pub fn open_orders<'a>(
        &'a self,
        caller: &'a OrderCaller,
    ) -> BoxFuture<'a, Result<OpenOrders, OrderError>> {
        Box::pin(async move {
            self.base.barrier().await?;
            let mut orders = self.scan_records(None).await?;
            self.base.with_erasures(|all| {
                let sees = |keys: &Keys| sees_pending(all, &*caller.visibility, keys.clone());
                orders.retain(|order| order.places.iter().any(sees));
            })?;
            Ok(listed(orders))
        })
    }

    /// The orders with values in this hold's keys that are open once it has ended.
    pub(in crate::node::erasing) async fn orders_opened_by(
        &self,
        hold: LeafIndex,
        keys: &Keys,
    ) -> Result<OpenOrders, OrderError> {
        let mut orders = self.scan_records(Some(hold)).await?;
        orders.retain(|order| order.places.iter().any(|place| place.overlaps(keys)));
        Ok(listed(orders))
    }

    async fn scan_records(&self, ending: Option<LeafIndex>) -> Result<Vec<OpenOrder>, OrderError> {
        let mut watches = self.state.record_watches.clone().lock_owned().await;
        let (state, now_ms) = (self.state.clone(), self.base.ledger_time_ms());
        self.read_store(move |store| {
            let mut around = store.with_erasures(|all| lasting_holds(all, now_ms))?;
            let holds = std::mem::take(&mut around.holds);
            for (hold, _) in holds.holds().filter(|(hold, _)| Some(hold.index) != ending) {
                fold_entry(&mut around.holds, hold.index, hold.index, &hold.erasure);
            }
            let open = RecordScan { store, watches: &mut watches, around, ending }.run()?;
            if ending.is_none() {
                state.stats.open_orders.store(open.len() as u64, Relaxed);
            }
            Ok(open)
        })
        .await
    }
}

fn listed(orders: Vec<OpenOrder>) -> OpenOrders {
    let mut list = OpenOrders::default();
    list.count = orders.len() as u64;
    list.references = orders.into_iter().map(|order| order.reference).collect();
    list.references.sort_unstable();
    list.references.truncate(PAGE_LIMIT_MAX);
    list
}

/// Keeps the metric of open orders current.
pub(crate) struct CountOpenOrders;

impl Duty<Erasing> for CountOpenOrders {
    const NAME: &'static str = "count open orders";

    async fn step(&mut self, erasing: &Erasing) -> Step {
        let mut changes = erasing.base.store.watch_erasures();
        changes.mark_unchanged();
        // The store keeps the sender.
        let changed = Wake::when(async move { changes.changed().await.unwrap_or(()) });
        let had_hold = |all: &Erasures| {
            let mut entries = all.orders_from(LeafIndex::FIRST).iter();
            entries.any(|it| matches!(it.erasure.action, Action::Hold { .. }))
        };
        match erasing.base.with_erasures(had_hold) {
            Ok(true) => {}
            Ok(false) => return Ok(changed),
            // The key index is being rebuilt.
            Err(_) => return Ok(changed.or(Wake::after(RECOUNT_INTERVAL))),
        }
        let began = Instant::now();
        erasing.scan_records(None).await?;
        let rest = began.elapsed() * REST_FACTOR;
        let (state, now_ms) = (erasing.state.clone(), erasing.base.ledger_time_ms());
        let watches = state.record_watches.lock().await;
        let ends = watches.values().flat_map(|watch| watch.holds.values().flatten());
        let expiry =
            ends.filter(|until_ms| **until_ms > now_ms).map(|until_ms| until_ms - now_ms).min();
        drop(watches);
        let pause = expiry.map_or(RECOUNT_INTERVAL, Duration::from_millis).min(RECOUNT_INTERVAL);
        let written = Wake::when(async move { state.record_written.notified().await });
        let event = changed.or(written).or(Wake::after(pause));
        Ok(Wake::when(async move {
            tokio::time::sleep(rest).await;
            event.0.await;
        }))
    }
}
