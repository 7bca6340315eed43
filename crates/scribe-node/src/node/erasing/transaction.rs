//! What one request to `POST /v1/erasures` writes: a plan that fits into one transaction.

use std::collections::BTreeSet;
use std::io;

use scribe_proof::erasure::{Action, Erasure, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;

use super::Erasing;
use super::borders::PermissionBorders;
use super::matching::Found;
use super::order::{Kept, OrderError, Scope, invalid};
use super::plan::{HoldsAround, Planner, entry, holds_since, version_entries};
use super::survey::{Survey, counts_lost, key_of_put};
use crate::ledger::erasures::Erasures;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::limits;
use crate::node::error::ReadError;
use crate::store::Store;
use crate::world::blocking;

/// Versions that are read at once, to find a value that stays.
const PAGE: usize = 256;

/// What an order writes.
#[derive(Debug, Default)]
pub(super) struct TransactionPlan {
    pub(super) entries: Vec<Erasure>,
    pub(super) found: Survey,
    /// What the order covers, also if it is erased already. Its current values get tombstones.
    pub(super) covers: Vec<Erasure>,
    /// Of an order by indexes: the keys that keep other values.
    pub(super) partly: Vec<Vec<u8>>,
    pub(super) held: Vec<Kept>,
}

impl TransactionPlan {
    pub(super) fn of(entries: Vec<Erasure>, found: Survey) -> TransactionPlan {
        let covers = entries.iter().filter(|entry| entry.erases()).cloned().collect();
        TransactionPlan { entries, found, covers, ..TransactionPlan::default() }
    }
}

/// What an order says beside its keys and versions.
pub(super) struct Terms {
    pub(super) scope: Scope,
    pub(super) below: TreeSize,
    /// Whether a dry run at the size `below` may have shown the order. What a hold kept then must stay.
    pub(super) is_counted: bool,
    pub(super) tombstones: bool,
}

impl Erasing {
    /// The entries that erase what is left of `whole` among the first `below` entries, or of some of its versions.
    pub(super) async fn plan_erasure(
        &self,
        terms: Terms,
        whole: Erasure,
        indexes: Option<Vec<LeafIndex>>,
    ) -> Result<TransactionPlan, OrderError> {
        let Terms { scope, below, is_counted, .. } = terms;
        let most = limits::ERASURES_AT_ONCE_MAX;
        if let Some(found) =
            indexes.as_ref().map(Vec::len).filter(|found| !(1..=most).contains(found))
        {
            return Err(invalid(
                format!("1 to {most} versions are erased at once, found {found}"),
                None,
            ));
        }
        let around = self.base.with_erasures(|all| match scope.except_held {
            true => holds_since(all, &whole.keys, is_counted.then_some(below)),
            false => Erasures::default(),
        })?;
        let has_ages = around.holds().any(|(_, age_ms)| age_ms > 0);
        let now_ms = match below.last_index().filter(|_| is_counted && has_ages) {
            // The earliest time that the dry run can have had.
            Some(last) => self.time_of(last).await?,
            None => self.base.ledger_time_ms(),
        };
        // An entry that repeats another ledger's keeps its keys.
        let borders = if scope.except_held {
            self.permission_borders().await?
        } else {
            PermissionBorders::default()
        };
        let around = HoldsAround { holds: around, now_ms, borders };
        let store = self.base.store.clone();
        let planned = blocking::io(move || plan(&store, &around, &terms, &whole, indexes));
        let plan = planned.await.map_err(ReadError::from)??;
        match plan.entries.len() {
            parts if parts > most => Err(invalid(
                format!(
                    "holds cut the keys into {parts} parts, allowed are {most}: erase a narrower prefix"
                ),
                None,
            )),
            _ => Ok(plan),
        }
    }
}

/// `whole` is the entry that would erase all. Blocks.
fn plan(
    store: &Store,
    around: &HoldsAround,
    terms: &Terms,
    whole: &Erasure,
    indexes: Option<Vec<LeafIndex>>,
) -> io::Result<Result<TransactionPlan, OrderError>> {
    let (keys, below) = (&whole.keys, terms.below);
    let mut versions = Found::new();
    for index in indexes.iter().flatten().copied().collect::<BTreeSet<_>>() {
        let Some(key) = key_of_put(store, keys, index)?.filter(|_| below.contains(index)) else {
            return Ok(Err(invalid(
                format!("entry {index} is no value of {keys} below entry {below}"),
                None,
            )));
        };
        versions.entry(key).or_default().push(index.get());
    }
    let mut planner = Planner::new(store, around, counts_lost(whole));
    if indexes.is_none() {
        planner.add_range(keys, below)?;
    } else if terms.scope.all_versions {
        std::mem::take(&mut versions)
            .keys()
            .try_for_each(|key| planner.add_range(&Keys::one(key), below))?;
    }
    let mut partly = Vec::new();
    for (key, going) in &mut versions {
        going.truncate(planner.add_versions(key, going)?);
        if !going.is_empty() && keeps_a_value(store, key, going)? {
            partly.push(key.clone());
        }
    }
    let mut plan = planner.plan;
    plan.found.below = below;
    let mut entries = Vec::from_iter(plan.transactions(whole).flatten());
    let covers = plan.ranges.iter().map(|part| entry(whole, part.keys.clone(), part.below, false));
    let covers = covers.chain(version_entries(whole, &versions)).collect();
    if store.with_erasures(|all| all.needs_request(whole))? {
        // A request names all its keys, so that the second author learns of the values that they got meanwhile.
        if let Some((_, newest)) = plan.found.span.filter(|_| indexes.is_none()) {
            let empty = plan.ranges.iter().filter(|part| part.needed.is_none() && !part.is_limited);
            entries.extend(
                empty.map(|part| entry(whole, part.keys.clone(), newest.tree_size(), false)),
            );
        }
        if !terms.tombstones && plan.found.deletable > 0 {
            keep_keys(store, &mut entries)?;
        }
    }
    let held = plan.held.into_iter().filter(|(_, found)| found.values > 0);
    let held = held.map(|(hold, found)| Kept::of(hold, found.shown())).collect();
    Ok(Ok(TransactionPlan { entries, found: plan.found, covers, partly, held }))
}

/// No field of a request says that its keys stay. But a confirmation that has a single version deletes none, so the
/// request names one of its versions once more.
fn keep_keys(store: &Store, entries: &mut Vec<Erasure>) -> io::Result<()> {
    if let Some(first) = entries.first().filter(|_| entries.len() < limits::ERASURES_AT_ONCE_MAX)
        && let Action::Erase { below, only_last: false, .. } = first.action
        && let Some(newest) = below.last_index()
        && let Some(key) = key_of_put(store, &first.keys, newest)?
    {
        entries.push(entry(first, Keys::one(&key), below, true));
    }
    Ok(())
}

/// Whether a key has a value that is not erased, beside these sorted versions of it.
fn keeps_a_value(store: &Store, key: &[u8], going: &[u64]) -> io::Result<bool> {
    let mut below = store.applied_size();
    let reached = store.with_erasures(|all| all.reached(&Keys::one(key)))?;
    while below > reached {
        let page = store.history(key, below, PAGE)?;
        let puts = page.iter().filter(|version| version.kind == LeafKind::Put);
        let mut others = puts.filter(|put| going.binary_search(&put.index.get()).is_err());
        if store.with_erasures(|all| others.any(|put| all.erased_by(key, put.index).is_none()))? {
            return Ok(true);
        }
        below = page.get(PAGE - 1).map_or(TreeSize::EMPTY, |last| TreeSize::new(last.index.get()));
    }
    Ok(false)
}
