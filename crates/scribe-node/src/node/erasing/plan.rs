//! Turns an order to erase into entries: around holds, if it asks for that.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use scribe_proof::erasure::{Action, Erasure, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{Leaf, LeafKind, SystemKind};
use scribe_store::internal::CompactErasures as _;

use super::Erasing;
use super::borders::RightBorders;
use super::order::{Kept, OrderError, Scope};
use super::survey::{Erased, Survey, Versions, counts_lost, key_of_put, size_at_age};
use crate::ledger::erasures::Erasures;
use crate::limits;
use crate::node::error::ReadError;
use crate::sequencer::error::AppendError;
use crate::store::Store;
use crate::world::blocking;

/// Versions that are read at once, to find a value that stays.
const PAGE: usize = 256;

/// What an order writes.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) entries: Vec<Erasure>,
    pub(super) found: Survey,
    /// What the order covers, also if it is erased already. Its current values get tombstones.
    pub(super) covers: Vec<Erasure>,
    /// Of an order by indexes: the keys that keep other values.
    pub(super) partly: Vec<Vec<u8>>,
    pub(super) held: Vec<Kept>,
}

impl Plan {
    pub(super) fn of(entries: Vec<Erasure>, found: Survey) -> Plan {
        let covers = entries.iter().filter(|entry| entry.erases()).cloned().collect();
        Plan { entries, found, covers, ..Plan::default() }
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

struct Planner {
    store: Store,
    /// The entry that would erase all.
    whole: Erasure,
    below: TreeSize,
    /// Only the holds that the order goes around.
    around: Erasures,
    borders: RightBorders,
    /// The time at which their ages count.
    now_ms: u64,
    is_request: bool,
    tombstones: bool,
    plan: Plan,
    held: BTreeMap<LeafIndex, Survey>,
}

fn refused(rule: String) -> OrderError {
    AppendError::Invalid { rule, hint: None }.into()
}

/// The holds on these keys that are in force, or have ended after the first `since` entries.
fn holds_since(all: &Erasures, keys: &Keys, since: Option<TreeSize>) -> Erasures {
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
            let (kind, subtype) = (LeafKind::System, SystemKind::Erasure as u16);
            let (key, body) = (&hold.keys.start, &hold.to_body());
            holds.fold(entry.index, &Leaf { kind, subtype, key, body, ..Leaf::PUT });
        }
    }
    holds
}

impl Erasing {
    /// The entries that erase what is left of `whole` among the first `below` entries, or of some of its versions.
    pub(super) async fn plan_erasure(
        &self,
        Terms { scope, below, is_counted, tombstones }: Terms,
        whole: Erasure,
        indexes: Option<Vec<LeafIndex>>,
    ) -> Result<Plan, OrderError> {
        let most = limits::ERASURES_AT_ONCE_MAX;
        if let Some(found) =
            indexes.as_ref().map(Vec::len).filter(|found| !(1..=most).contains(found))
        {
            return Err(refused(format!("1 to {most} versions are erased at once, found {found}")));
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
        let is_request = self.base.with_erasures(|all| all.needs_request(&whole))?;
        let (store, (plan, held)) = (self.base.store.clone(), Default::default());
        // An entry that repeats another ledger's keeps its keys.
        let borders =
            if scope.except_held { self.right_borders().await? } else { RightBorders::default() };
        let planner = Planner {
            store,
            borders,
            whole,
            below,
            around,
            now_ms,
            is_request,
            tombstones,
            plan,
            held,
        };
        let planned = blocking::io(move || planner.run(indexes, scope.all_versions));
        let plan = planned.await.map_err(ReadError::from)??;
        match plan.entries.len() {
            parts if parts > most => Err(refused(format!(
                "holds cut the keys into {parts} parts, allowed are {most}: erase a narrower prefix"
            ))),
            _ => Ok(plan),
        }
    }
}

impl Planner {
    fn run(
        mut self,
        indexes: Option<Vec<LeafIndex>>,
        all_versions: bool,
    ) -> io::Result<Result<Plan, OrderError>> {
        let (keys, below) = (self.whole.keys.clone(), self.below);
        let mut versions = Vec::new();
        for index in indexes.iter().flatten().copied().collect::<BTreeSet<_>>() {
            let Some(key) =
                key_of_put(&self.store, &keys, index)?.filter(|_| below.contains(index))
            else {
                return Ok(Err(refused(format!(
                    "entry {index} is no value of {keys} below entry {below}"
                ))));
            };
            versions.push((key, index));
        }
        versions.sort();
        match indexes {
            None => self.add_range(&keys)?,
            Some(_) if all_versions => {
                versions.dedup_by(|one, before| one.0 == before.0);
                versions.iter().try_for_each(|(key, _)| self.add_range(&Keys::one(key)))?;
            }
            Some(_) => self.add_versions(versions)?,
        }
        if self.is_request && !self.tombstones && self.plan.found.deletable > 0 {
            self.keep_keys()?;
        }
        self.plan.found.below = below;
        let held = self.held.into_iter().filter(|(_, found)| found.values > 0);
        self.plan.held = held.map(|(hold, found)| Kept::of(hold, found.shown())).collect();
        Ok(Ok(self.plan))
    }

    /// No field of a request says that its keys stay. But a confirmation that has a single version deletes none, so the
    /// request names one of its versions once more.
    fn keep_keys(&mut self) -> io::Result<()> {
        let has_room = self.plan.entries.len() < limits::ERASURES_AT_ONCE_MAX;
        if let Some(first) = self.plan.entries.first().filter(|_| has_room)
            && let Action::Erase { below, only_last: false, .. } = first.action
            && let Some(newest) = below.last_index()
            && let Some(key) = key_of_put(&self.store, &first.keys, newest)?
        {
            self.plan.entries.push(self.entry(Keys::one(&key), below, true));
        }
        Ok(())
    }

    fn entry(&self, keys: Keys, below: TreeSize, only_last: bool) -> Erasure {
        let mut erasure = self.whole.clone();
        if let Action::Erase { ground, .. } = erasure.action {
            (erasure.action, erasure.keys) = (Action::Erase { ground, below, only_last }, keys);
        }
        erasure
    }

    /// The holds that the order goes around: entry, keys, and from which leaf on they hold.
    fn holds(&self, keys: &Keys) -> io::Result<Vec<(LeafIndex, Keys, TreeSize)>> {
        let holds = self.around.holds().filter(|(hold, _)| hold.erasure.keys.overlaps(keys));
        let holds = holds.map(|(hold, age_ms)| (hold.index, hold.erasure.keys.clone(), age_ms));
        let with_start = |(hold, keys, age_ms)| match age_ms {
            0 => Ok((hold, keys, TreeSize::EMPTY)),
            _ => Ok((hold, keys, size_at_age(&self.store, age_ms, self.now_ms)?)),
        };
        holds.map(with_start).collect()
    }

    fn add_range(&mut self, keys: &Keys) -> io::Result<()> {
        let (mut empty, mut reach) = (Vec::new(), None);
        let unheld = self.around.unheld(keys);
        // An order is one transaction. With more parts than fit into it, the erasure matters more than the names.
        let parts = Some(self.borders.cut_all(unheld.clone()))
            .filter(|parts| parts.len() < limits::ERASURES_AT_ONCE_MAX);
        for (part, age_ms) in parts.unwrap_or(unheld) {
            let below = match age_ms {
                0 => self.below,
                _ => self.below.min(size_at_age(&self.store, age_ms, self.now_ms)?),
            };
            let survey =
                |erased| Survey::of_range(&self.store, &part, (TreeSize::EMPTY, below), erased);
            let mut found = survey(Erased::Current { counts_lost: counts_lost(&self.whole) })?;
            let has_erased = self.store.with_erasures(|all| !all.reached(&part).is_empty())?;
            if found.values == 0 && has_erased {
                // The response names each entry that has done the work: the caller waits for the newest.
                found = survey(Erased::All)?;
            }
            // No further than needed: a hold with an age looks at the last leaf.
            let needed =
                found.span.map(|(_, newest)| self.entry(part.clone(), newest.tree_size(), false));
            reach = reach.max(found.span.map(|(_, newest)| newest.tree_size()));
            empty.extend((needed.is_none() && age_ms == 0).then(|| part.clone()));
            self.plan.entries.extend(needed);
            self.plan.covers.push(self.entry(part, below, false));
            self.plan.found.add(found);
        }
        // A request names all its keys, so that the second author learns of the values that they got meanwhile.
        if let Some(below) = reach.filter(|_| self.is_request) {
            for part in empty {
                self.plan.entries.push(self.entry(part, below, false));
            }
        }
        for (hold, held, from) in self.holds(keys)? {
            let end = [&keys.end, &held.end].into_iter().flatten().min();
            let both = Keys::between((&keys.start).max(&held.start), end.map(Vec::as_slice));
            let found = Survey::of_range(&self.store, &both, (from, self.below), Erased::Skip)?;
            self.held.entry(hold).or_default().add(found);
        }
        Ok(())
    }

    fn add_versions(&mut self, mut versions: Versions) -> io::Result<()> {
        let holds = self.holds(&self.whole.keys)?;
        let keeps = |(_, keys, from): &(_, Keys, TreeSize), (key, index): &(Vec<u8>, LeafIndex)| {
            keys.has(key) && !from.contains(*index)
        };
        for hold in &holds {
            let kept = versions.iter().filter(|version| keeps(hold, version)).cloned().collect();
            self.held.insert(hold.0, Survey::of_versions(&self.store, &kept, false)?.0);
        }
        versions.retain(|version| !holds.iter().any(|hold| keeps(hold, version)));
        let (found, left) = Survey::of_versions(&self.store, &versions, counts_lost(&self.whole))?;
        let entry = |(key, index): &(Vec<u8>, LeafIndex)| {
            self.entry(Keys::one(key), index.tree_size(), true)
        };
        (self.plan.entries, self.plan.covers) =
            (left.iter().map(entry).collect(), versions.iter().map(entry).collect());
        self.plan.found = found;
        for of_key in versions.chunk_by(|one, next| one.0 == next.0) {
            if self.keeps_a_value(of_key)? {
                self.plan.partly.push(of_key[0].0.clone());
            }
        }
        Ok(())
    }

    /// Whether a key has a value that is not erased, beside these sorted versions of it.
    fn keeps_a_value(&self, going: &[(Vec<u8>, LeafIndex)]) -> io::Result<bool> {
        let (key, mut below) = (&going[0].0, self.store.applied_size());
        let reached = self.store.with_erasures(|all| all.reached(&Keys::one(key)))?;
        while below > reached {
            let page = self.store.history(key, below, PAGE)?;
            let puts = page.iter().filter(|version| version.kind == LeafKind::Put);
            let mut others =
                puts.filter(|put| going.binary_search_by_key(&put.index, |it| it.1).is_err());
            if self
                .store
                .with_erasures(|all| others.any(|put| all.erased_by(key, put.index).is_none()))?
            {
                return Ok(true);
            }
            below =
                page.get(PAGE - 1).map_or(TreeSize::EMPTY, |last| TreeSize::new(last.index.get()));
        }
        Ok(false)
    }
}
