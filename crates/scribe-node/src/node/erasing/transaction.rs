//! What one request to `POST /v1/erasures` writes: a plan that fits into one transaction.

use std::io;

use scribe_proof::erasure::{Action, Erasure, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};

use super::Erasing;
use super::borders::PermissionBorders;
use super::order::{Kept, OrderError, Scope, invalid};
use super::plan::{HoldsAround, Planner, entry, holds_since, version_entries};
use super::survey::{Survey, counts_lost, has_other_value, key_of_put, puts_by_key};
use crate::ledger::erasures::Erasures;
use crate::limits;
use crate::node::error::ReadError;
use crate::store::Store;
use crate::world::blocking;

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
        let Terms { ref scope, below, is_counted, .. } = terms;
        let most = limits::ERASURES_AT_ONCE_MAX;
        if let Some(found) = indexes
            .as_ref()
            .map(|some| some.len() + scope.through.len())
            .filter(|found| !(1..=most).contains(found))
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
    let listed = puts_by_key(store, keys, indexes.iter().flatten().copied(), below)?;
    let run_ends = puts_by_key(store, keys, terms.scope.through.iter().copied(), below)?;
    let (mut versions, run_ends) = match (listed, run_ends) {
        (Ok(listed), Ok(run_ends)) => (listed, run_ends),
        (Err(error), _) | (_, Err(error)) => return Ok(Err(error)),
    };
    for key in run_ends.keys() {
        versions.entry(key.clone()).or_default();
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
        let from = run_ends.get(key).and_then(|ends| ends.last()).map_or(0, |end| end + 1);
        if from > 0 {
            planner.add_range(&Keys::one(key), TreeSize::new(from))?;
            going.retain(|index| *index >= from);
        }
        going.truncate(planner.add_versions(key, going)?);
        if !going.is_empty() && has_other_value(store, key, TreeSize::new(from), going)? {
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
        if !terms.tombstones && plan.found.deletable > 0 && plan.versions.is_empty() {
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
