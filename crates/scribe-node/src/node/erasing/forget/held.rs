//! An order remembers the values that holds have kept from it, so that it is not called done once those holds are over.
//!
//! The record is an ordinary key, which needs no format level. Only versions that a node wrote as an operator count,
//! because the next run erases whatever the record lists.

use std::io;

use scribe_proof::author::Author;
use scribe_proof::erasure::{Action, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;
use scribe_proof::query::grouped;
use scribe_protocol::wire::HeldPart;

use super::caller::{OrderCaller, Visibility};
use super::selection::whole_entry;
use crate::access::rules::NotAllowed;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::ledger::erasures::{Erasures, State};
use crate::limits::PAGE_LIMIT_MAX;
use crate::node::erasing::Erasing;
use crate::node::erasing::held_record::{HeldRecord, HoldEnds, VERSIONS_MAX, record_key};
use crate::node::erasing::order::{OrderError, invalid};
use crate::node::erasing::pause::without_pauses;
use crate::node::erasing::plan::{HoldsAround, plan_values};
use crate::node::erasing::value_set::ValueSet;
use crate::node::erasing::view::LedgerView;
use crate::node::{AppendError, Condition, Operation, ReadError, Transaction, Writer};
use crate::store::{Entry, Store};

#[derive(Debug, Clone, Default)]
pub(super) enum RecordState {
    #[default]
    Absent,
    Current(HeldRecord),
    /// It is erased or malformed since this entry, so the ledger does not know what the holds kept.
    Unreadable(LeafIndex),
    /// The order was finished or cancelled. The values that are still there were given up.
    Discarded(HeldRecord),
}

/// The record of an order, as the ledger has it.
#[derive(Debug, Clone, Default)]
pub(super) struct StoredRecord {
    pub(super) state: RecordState,
    /// The version that determines the state, and its time. `None` if the record is absent.
    pub(super) version: Option<(LeafIndex, u64)>,
    /// The key's newest version, by any author.
    pub(super) newest: Option<LeafIndex>,
}

/// The recorded values that are neither erased nor requested.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct HeldCounts {
    pub(super) held: u64,
    /// No hold keeps these.
    pub(super) released: u64,
}

impl StoredRecord {
    /// Blocks.
    pub(super) fn read(store: &Store, key: &[u8]) -> io::Result<StoredRecord> {
        let (mut stored, mut below) = (StoredRecord::default(), store.applied_size());
        let mut tombstone = None;
        loop {
            let page = store.history(key, below, PAGE_LIMIT_MAX)?;
            for version in &page {
                stored.newest.get_or_insert(version.index);
                let entry = store.entry_of(version)?;
                let leaf = entry.parsed()?;
                let written = Some((version.index, leaf.timestamp_ms));
                if !Author::of(leaf.author).is_operator() {
                    continue;
                } else if version.kind != LeafKind::Put {
                    tombstone = written;
                    continue;
                }
                // An erasure deletes the keys whose values it has taken, and that must not close an order.
                let tombstone =
                    tombstone.filter(|(at, _)| entry.erased_by.is_none_or(|by| by > *at));
                stored.version = tombstone.or(written);
                let since = entry.erased_by.unwrap_or(version.index);
                stored.state = match (decode(store, key, entry)?, tombstone) {
                    (record, Some(_)) => RecordState::Discarded(record.unwrap_or_default()),
                    (Some(record), None) => RecordState::Current(record),
                    (None, None) => RecordState::Unreadable(since),
                };
                return Ok(stored);
            }
            let Some(oldest) = page.get(PAGE_LIMIT_MAX - 1) else { return Ok(stored) };
            below = TreeSize::new(oldest.index.get());
        }
    }

    /// The values that the next run takes.
    pub(super) fn values(&self) -> ValueSet {
        match &self.state {
            RecordState::Current(record) => record.values.clone(),
            _ => ValueSet::default(),
        }
    }

    /// Whether a run needs no keys and filters, because the record says what is left to erase.
    pub(super) fn is_sufficient(&self) -> bool {
        match &self.state {
            RecordState::Current(record) => !record.holds.is_empty(),
            RecordState::Discarded(record) => !record.holds.is_empty() && record.values.is_empty(),
            RecordState::Absent | RecordState::Unreadable(_) => false,
        }
    }
}

/// Blocks.
fn decode(store: &Store, key: &[u8], entry: Entry) -> io::Result<Option<HeldRecord>> {
    let index = entry.index;
    let Some(record) = HeldRecord::decode(&entry.with_value()?.value()) else { return Ok(None) };
    // The indexes in a record that was copied from another ledger belong to other people's values.
    let is_own = store.with_erasures(|all| {
        let is_hold =
            |at| all.entry(at).is_some_and(|it| matches!(it.erasure.action, Action::Hold { .. }));
        record.holds.keys().all(|hold| *hold < index && is_hold(*hold))
    })?;
    Ok((is_own && record_key(&record.reference) == key).then_some(record))
}

/// Whether one of these holds has ended, or all the values that it kept have outgrown it.
pub(super) fn has_lapsed(all: &Erasures, holds: &HoldEnds, now_ms: u64) -> bool {
    holds.iter().any(|(hold, until_ms)| {
        all.state(*hold).is_none_or(|(state, _)| state != State::InForce)
            || until_ms.is_some_and(|until_ms| until_ms <= now_ms)
    })
}

/// The holds that give a value a reason to remain. The pause of retention after a recovery does not.
pub(super) fn lasting_holds(all: &Erasures, now_ms: u64) -> HoldsAround {
    HoldsAround { holds: without_pauses(all), now_ms, ..HoldsAround::default() }
}

/// Blocks.
pub(super) fn count_held(
    view: &impl LedgerView,
    around: &HoldsAround,
    values: ValueSet,
) -> io::Result<HeldCounts> {
    // Several holds may keep the same value, so their counts do not add up.
    let all = plan_values(view, &HoldsAround::default(), values.clone())?.found.values;
    let released = if all == 0 { 0 } else { plan_values(view, around, values)?.found.values };
    Ok(HeldCounts { held: all.saturating_sub(released), released })
}

/// Whether a caller may learn what an order has yet to erase in these keys, which is like seeing a request.
pub(super) fn sees_pending(all: &Erasures, visibility: &dyn Visibility, keys: Keys) -> bool {
    let mut request = whole_entry("", keys);
    request.requested = true;
    visibility.sees_entry(all, &request)
}

pub(super) fn partial_for_caller(reference: &str, what: &str) -> OrderError {
    let rule =
        format!("order {reference} is partial for you: it has {what} outside your permissions");
    let hint = Some("ask an operator, or a principal who may erase all its keys".to_owned());
    AppendError::from(NotAllowed { hint, ..NotAllowed::forbidden(rule) }).into()
}

impl Erasing {
    pub(super) async fn stored_record(&self, reference: &str) -> Result<StoredRecord, OrderError> {
        let key = record_key(reference);
        self.read_store(move |store| StoredRecord::read(store, &key)).await
    }

    /// The recorded values that this caller may erase, and whether the record has others.
    pub(super) fn erasable_values(
        &self,
        stored: &StoredRecord,
        caller: &OrderCaller,
    ) -> (ValueSet, bool) {
        let mut values = stored.values();
        let has_others = values
            .restrict(|keys| self.expect_allowed(&whole_entry("", keys), &caller.writer).is_ok());
        (values, has_others)
    }

    /// Rejects a plan whose held values could not be recorded afterwards.
    pub(super) async fn expect_recordable(
        &self,
        reference: &str,
        stored: &StoredRecord,
        (kept, held): (ValueSet, &[HeldPart]),
    ) -> Result<(), OrderError> {
        let (reference, mut values) = (reference.to_owned(), stored.values());
        let (holds, length_max) = (hold_ends(held), self.base.options.value_length_max);
        let fits = self.read_store(move |_| {
            values.add(kept);
            let count: usize = values.versions.values().map(Vec::len).sum();
            let record = HeldRecord { reference, holds, values };
            Ok(count as u64 <= VERSIONS_MAX && record.encode().len() <= length_max)
        });
        if held.is_empty() || fits.await? {
            return Ok(());
        }
        let rule = format!(
            "nothing was erased: holds keep more values than one order can record, which is limited to {} versions and {} bytes",
            grouped(VERSIONS_MAX),
            grouped(length_max as u64)
        );
        Err(invalid(
            rule,
            Some("divide the keys or the period among orders with different references"),
        ))
    }

    /// Adds what holds have `kept` from a run to the order's record, and discards a record whose values are all erased.
    pub(super) async fn record_held(
        &self,
        reference: &str,
        mut stored: StoredRecord,
        (kept, held): (ValueSet, &[HeldPart]),
    ) -> Result<(), OrderError> {
        let earlier = match &stored.state {
            RecordState::Absent | RecordState::Discarded(_) if kept.is_empty() => return Ok(()),
            // A run that has found nothing may be mistyped, and is no evidence that the values are gone.
            RecordState::Unreadable(since)
                if kept.is_empty() && !self.has_erased_after(reference, *since)? =>
            {
                return Ok(());
            }
            RecordState::Current(record) => Some(record.clone()),
            _ => None,
        };
        let mut record = earlier.clone().unwrap_or_default();
        reference.clone_into(&mut record.reference);
        record.values.add(kept);
        record.holds.extend(hold_ends(held));
        let (values, now_ms) = (record.values.clone(), self.base.ledger_time_ms());
        let plan = self
            .read_store(move |store| {
                plan_values(store, &store.with_erasures(|all| lasting_holds(all, now_ms))?, values)
            })
            .await?;
        let holds = hold_ends(&self.held_parts(&plan).await?);
        if plan.found.values > 0 {
            // The holds that have lapsed keep the order open.
            record.holds.extend(holds);
        } else {
            // Only erased values leave the record. A finished one still names its holds, unlike one that was given up.
            record.values = plan.kept;
            record.holds = if holds.is_empty() { record.holds } else { holds };
        }
        if earlier.as_ref() != Some(&record) {
            let put = Operation::put(record_key(reference), record.encode());
            // Crash here: the client has no file yet, and its rerun writes the record.
            self.append_version(&mut stored, put).await?;
        }
        if record.values.is_empty() {
            return self
                .append_version(&mut stored, Operation::delete(record_key(reference)))
                .await;
        }
        let size = stored.newest.map_or(TreeSize::EMPTY, LeafIndex::tree_size);
        match self.archiving.confirm_archived(size).await {
            Some(false) => Err(ReadError::Unavailable(format!(
                "the archive does not have the record of the values that holds keep from order {reference} yet"
            ))
            .into()),
            _ => Ok(()),
        }
    }

    fn has_erased_after(&self, reference: &str, index: LeafIndex) -> Result<bool, ReadError> {
        self.base.with_erasures(|all| {
            let mut later = all.orders_from(index).iter().filter(|it| it.index > index);
            later.any(|it| {
                it.erasure.reference == reference
                    && matches!(it.erasure.action, Action::Erase { .. })
            })
        })
    }

    /// The record that a cancellation of the first `below` entries discards, if the caller may do that.
    pub(super) async fn record_to_discard(
        &self,
        reference: &str,
        below: TreeSize,
        caller: &OrderCaller,
    ) -> Result<Option<StoredRecord>, OrderError> {
        let stored = self.stored_record(reference).await?;
        let is_partial = match stored.state {
            _ if stored.version.is_none_or(|(index, _)| !below.contains(index)) => return Ok(None),
            RecordState::Current(_) => self.erasable_values(&stored, caller).1,
            RecordState::Unreadable(_) => !matches!(caller.writer, Writer::Operator(_)),
            RecordState::Absent | RecordState::Discarded(_) => return Ok(None),
        };
        match is_partial {
            true => Err(partial_for_caller(reference, "held values")),
            false => Ok(Some(stored)),
        }
    }

    pub(super) async fn discard_record(
        &self,
        reference: &str,
        mut stored: StoredRecord,
    ) -> Result<(), OrderError> {
        let key = record_key(reference);
        // A tombstone directly after an erased version would pass for that of the erasure.
        if let RecordState::Unreadable(_) = stored.state {
            let empty = HeldRecord { reference: reference.to_owned(), ..HeldRecord::default() };
            self.append_version(&mut stored, Operation::put(key.clone(), empty.encode())).await?;
        }
        self.append_version(&mut stored, Operation::delete(key)).await
    }

    /// Fails if the key has changed since it was read, so that two runs cannot shorten each other's record.
    async fn append_version(
        &self,
        stored: &mut StoredRecord,
        operation: Operation,
    ) -> Result<(), OrderError> {
        let condition = stored.newest.map_or(Condition::Absent, Condition::Version);
        let transaction = Transaction {
            operations: vec![operation.only_if(condition)],
            idempotency_key: Some(self.base.random_key()),
            writer: Writer::Operator(self.base.consensus.node_id()),
        };
        let size = match self.writing.append_transaction(transaction).await {
            Err(AppendError::ConditionFailed { .. }) => {
                let reason = "another run has changed the order's record of held values".to_owned();
                return Err(ReadError::Unavailable(reason).into());
            }
            appended => appended?.tree_size,
        };
        stored.newest = size.last_index();
        self.base.barrier().await?;
        self.state.record_written.notify_one();
        Ok(())
    }
}

fn hold_ends(held: &[HeldPart]) -> HoldEnds {
    held.iter().map(|part| (LeafIndex::new(part.hold), part.until_ms)).collect()
}
