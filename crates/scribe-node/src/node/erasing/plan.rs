//! The one plan of an erasure: which entries it needs, and what stays and why. Pure.
//!
//! An entry erases a range of keys up to a leaf, or one version. A plan cuts ranges around holds, leaves out what is erased,
//! and lets a range stand for the oldest versions of a key if all of them go. `scribe forget` and `POST /v1/erasures` both
//! use it.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use scribe_proof::erasure::{Action, Erasure, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};

use super::borders::PermissionBorders;
use super::matching::Found;
use super::survey::{Erased, Survey, size_at_age};
use super::value_set::ValueSet;
use super::view::{LedgerView, fold_entry};
use crate::ledger::erasures::Erasures;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::limits;
use crate::store::Put;

/// Fewer versions in a row are not worth a walk through their key's history.
const RUN_MIN: usize = 4;

/// All versions of some keys among the first leaves. Those keys whose newest version is among them are deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RangePart {
    pub(super) keys: Keys,
    pub(super) below: TreeSize,
    /// How far its entry must reach; `None` if no value is left. It reaches no further, because a hold with an age looks at
    /// the last leaf.
    pub(super) needed: Option<TreeSize>,
    pub(super) deletes: bool,
    /// Whether a hold with an age limits it.
    pub(super) is_limited: bool,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) ranges: Vec<RangePart>,
    /// Single versions that are not erased yet, ascending.
    pub(super) versions: Found,
    /// What goes.
    pub(super) found: Survey,
    /// What each hold keeps.
    pub(super) held: BTreeMap<LeafIndex, Survey>,
    /// What they keep together.
    pub(super) kept: ValueSet,
}

impl Plan {
    /// The entries of the ranges. `template` gives ground and reference.
    pub(super) fn range_entries<'a>(
        &'a self,
        template: &'a Erasure,
    ) -> impl Iterator<Item = Erasure> + Send + 'a {
        self.ranges
            .iter()
            .filter_map(|part| Some(entry(template, part.keys.clone(), part.needed?, false)))
    }

    pub(super) fn entry_count(&self) -> usize {
        self.ranges.iter().filter(|part| part.needed.is_some()).count()
            + self.versions.values().map(Vec::len).sum::<usize>()
    }

    /// The entries in transactions. Ranges and single versions never share one: its confirmation would delete no key.
    pub(super) fn transactions<'a>(
        &'a self,
        template: &'a Erasure,
    ) -> Box<dyn Iterator<Item = Vec<Erasure>> + Send + 'a> {
        Box::new(
            in_transactions(self.range_entries(template))
                .chain(in_transactions(version_entries(template, &self.versions))),
        )
    }
}

fn in_transactions(
    mut entries: impl Iterator<Item = Erasure>,
) -> impl Iterator<Item = Vec<Erasure>> {
    std::iter::from_fn(move || {
        Some(Vec::from_iter(entries.by_ref().take(limits::ERASURES_AT_ONCE_MAX)))
            .filter(|some| !some.is_empty())
    })
}

pub(super) fn version_entries<'a>(
    template: &'a Erasure,
    versions: &'a Found,
) -> impl Iterator<Item = Erasure> + Send + 'a {
    versions.iter().flat_map(move |(key, indexes)| {
        indexes
            .iter()
            .map(move |index| entry(template, Keys::one(key), TreeSize::new(index + 1), true))
    })
}

pub(super) fn entry(template: &Erasure, keys: Keys, below: TreeSize, only_last: bool) -> Erasure {
    let mut erasure = template.clone();
    if let Action::Erase { ground, .. } = erasure.action {
        erasure.action = Action::Erase { ground, below, only_last };
        erasure.keys = keys;
    }
    erasure
}

/// The holds that a plan goes around. With none, a hold refuses the plan's entries later.
#[derive(Debug, Default)]
pub(super) struct HoldsAround {
    pub(super) holds: Erasures,
    /// The time at which their ages count.
    pub(super) now_ms: u64,
    pub(super) borders: PermissionBorders,
}

/// The holds on these keys that are in force, or have ended after the first `since` entries.
pub(super) fn holds_since(all: &Erasures, keys: &Keys, since: Option<TreeSize>) -> Erasures {
    let later = since.map_or(&[][..], |since| all.orders_from(since.next_index()));
    let ended = later.iter().filter_map(|end| match end.erasure.action {
        Action::End { of } => Some(of),
        _ => None,
    });
    let indexes: BTreeSet<_> = all.holds().map(|(hold, _)| hold.index).chain(ended).collect();
    let mut holds = Erasures::default();
    for entry in indexes.into_iter().filter_map(|index| all.entry(index)) {
        let hold = &entry.erasure;
        if matches!(hold.action, Action::Hold { .. }) && hold.keys.overlaps(keys) {
            fold_entry(&mut holds, entry.index, entry.index, hold);
        }
    }
    holds
}

pub(super) struct Planner<'a, V> {
    view: &'a V,
    around: &'a HoldsAround,
    /// Whether a value that is only recorded as lost is erased, too.
    counts_lost: bool,
    /// For each age of a hold: how many entries are that old.
    sizes: BTreeMap<u64, TreeSize>,
    pub(super) plan: Plan,
}

impl<'a, V: LedgerView> Planner<'a, V> {
    pub(super) fn new(view: &'a V, around: &'a HoldsAround, counts_lost: bool) -> Self {
        Self {
            view,
            around,
            counts_lost,
            sizes: BTreeMap::from([(0, TreeSize::EMPTY)]),
            plan: Plan::default(),
        }
    }

    /// From which leaf on a hold with this age keeps values.
    fn held_from(&mut self, age_ms: u64) -> io::Result<TreeSize> {
        let size = match self.sizes.get(&age_ms) {
            Some(size) => *size,
            None => size_at_age(self.view, age_ms, self.around.now_ms)?,
        };
        Ok(*self.sizes.entry(age_ms).or_insert(size))
    }

    /// Adds all versions of these keys among the first `size` leaves.
    pub(super) fn add_range(&mut self, keys: &Keys, size: TreeSize) -> io::Result<()> {
        let HoldsAround { holds, borders, .. } = self.around;
        let unheld = holds.unheld(keys);
        // With more parts than fit into a transaction, the erasure matters more than the names.
        let parts = Some(borders.cut_all(self.view, unheld.clone())?)
            .filter(|parts| parts.len() < limits::ERASURES_AT_ONCE_MAX);
        for (part, age_ms) in parts.unwrap_or(unheld) {
            let is_limited = age_ms > 0;
            let below = if is_limited { size.min(self.held_from(age_ms)?) } else { size };
            let survey =
                |erased| Survey::of_range(self.view, &part, (TreeSize::EMPTY, below), erased);
            let mut found = survey(Erased::Current { counts_lost: self.counts_lost })?;
            if found.values == 0 && self.view.with_erasures(|all| !all.reached(&part).is_empty())? {
                // The response names each entry that has done the work: the caller waits for the newest.
                found = survey(Erased::All)?;
            }
            let needed = found.span.map(|(_, newest)| newest.tree_size());
            self.plan.ranges.push(RangePart {
                keys: part,
                below,
                needed,
                deletes: found.deletable > 0,
                is_limited,
            });
            self.plan.found.add(found);
        }
        for (hold, age_ms) in holds.holds().filter(|(hold, _)| hold.erasure.keys.overlaps(keys)) {
            let held = &hold.erasure.keys;
            let end = [&keys.end, &held.end].into_iter().flatten().min();
            let both = Keys::between((&keys.start).max(&held.start), end.map(Vec::as_slice));
            let found =
                Survey::of_range(self.view, &both, (self.held_from(age_ms)?, size), Erased::Skip)?;
            if let Some((_, newest)) = found.span {
                self.plan.kept.add_range(both, newest.tree_size());
            }
            self.plan.held.entry(hold.index).or_default().add(found);
        }
        Ok(())
    }

    /// Adds some puts of one key, ascending. Returns how many of the first of them no hold keeps.
    pub(super) fn add_versions(&mut self, key: &[u8], indexes: &[u64]) -> io::Result<usize> {
        let mut unheld = indexes.len();
        for (hold, age_ms) in
            self.around.holds.holds().filter(|(hold, _)| hold.erasure.keys.has(key))
        {
            let from = self.held_from(age_ms)?.get();
            let older = indexes.partition_point(|index| *index < from);
            let kept = self.plan.held.entry(hold.index).or_default().count_versions(
                self.view,
                key,
                &indexes[older..],
                false,
            )?;
            self.plan.kept.add_versions(key, kept);
            unheld = unheld.min(older);
        }
        let left =
            self.plan.found.count_versions(self.view, key, &indexes[..unheld], self.counts_lost)?;
        if !left.is_empty() {
            self.plan.versions.entry(key.to_vec()).or_default().extend(left);
        }
        Ok(unheld)
    }

    /// Lets one range stand for the first versions of a key, as far as no other value lies before or between them.
    ///
    /// The range leaves out the last of them. So it never covers the key's newest version, and neither its confirmation nor
    /// a copy that repeats it deletes the key.
    fn join_runs(&mut self) -> io::Result<()> {
        for (key, going) in
            self.plan.versions.iter_mut().filter(|(_, going)| going.len() >= RUN_MIN)
        {
            let keys = Keys::one(key);
            let from = self.view.with_erasures(|all| {
                if all.has_lost_range(&keys) { 0 } else { all.reached(&keys).get() }
            })?;
            // Puts come newest first.
            let note_other = |oldest: &mut Option<u64>, Put { index, .. }: Put<'_>| {
                let is_there = |all: &Erasures| {
                    all.erased_by(key, index).is_none() || all.is_only_lost(key, index)
                };
                if going.binary_search(&index.get()).is_err()
                    && self.view.with_erasures(is_there)?
                {
                    *oldest = Some(index.get());
                }
                Ok(())
            };
            let other =
                self.view.fold_puts(&keys, from..going[going.len() - 1], false, note_other)?;
            let length = going.partition_point(|index| other.is_none_or(|other| *index < other));
            if length >= RUN_MIN {
                let below = TreeSize::new(going[length - 2] + 1);
                self.plan.ranges.push(RangePart {
                    keys,
                    below,
                    needed: Some(below),
                    deletes: false,
                    is_limited: false,
                });
                *going = going.split_off(length - 1);
            }
        }
        Ok(())
    }
}

/// Counts which of these values go and which stay, without the work of joining runs.
pub(super) fn plan_values(
    view: &impl LedgerView,
    around: &HoldsAround,
    values: ValueSet,
) -> io::Result<Plan> {
    Ok(planner_of(view, around, values)?.plan)
}

/// Plans the erasure of these values in the fewest entries.
pub(super) fn plan_order(
    view: &impl LedgerView,
    around: &HoldsAround,
    values: ValueSet,
) -> io::Result<Plan> {
    let mut planner = planner_of(view, around, values)?;
    planner.join_runs()?;
    Ok(planner.plan)
}

fn planner_of<'a, V: LedgerView>(
    view: &'a V,
    around: &'a HoldsAround,
    values: ValueSet,
) -> io::Result<Planner<'a, V>> {
    let mut planner = Planner::new(view, around, true);
    let ValueSet { ranges, versions } = values.disjoint();
    for (keys, below) in ranges {
        planner.add_range(&keys, below)?;
    }
    // A search deletes no key, because nothing tells a stream from a row.
    let deletable = planner.plan.found.deletable;
    for (key, indexes) in versions {
        planner.add_versions(&key, &indexes)?;
    }
    let plan = &mut planner.plan;
    plan.found.deletable = deletable;
    plan.ranges.retain(|part| part.needed.is_some() || part.deletes);
    plan.held.retain(|_, held| held.values > 0);
    Ok(planner)
}
