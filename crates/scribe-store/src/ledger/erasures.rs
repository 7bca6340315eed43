//! All erasure entries of a ledger, folded in order: which puts are erased, and which rules are in force.
//!
//! `docs/format-erasure.md` has the rules. The leader and the audit both use this one copy of them.

mod closed;
pub mod compact;
mod entries;
mod reach;
mod retention;
#[cfg(test)]
mod tests;
mod validation;

use std::collections::BTreeSet;
use std::ops::Range;

use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::Leaf;

use self::closed::Closed;
use self::entries::Entries;
pub use self::entries::Logged;
use self::reach::Reach;
pub use self::validation::{Broken, EntryContext};

/// The entry that repeats a later erasure in a ledger of this size.
/// Returns `None` if `later` erases nothing among the first `size` entries.
pub fn again(later: &Erasure, size: TreeSize) -> Option<Erasure> {
    let Action::Erase { ground, below, only_last } = later.action else { return None };
    // A loss must not pass for an erasure.
    let ground = if ground == Ground::Lost { ground } else { Ground::Again };
    let action = Action::Erase { ground, below: below.min(size), only_last };
    let mut again = Erasure::new(action, later.keys.clone());
    again.reference.clone_from(&later.reference);
    (later.erases() && !(only_last && below > size) && again.check().is_ok()).then_some(again)
}

/// What has become of an erasure entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// A request that waits.
    Requested,
    /// A request that another entry has confirmed.
    Confirmed,
    /// A request, hold, rule or permission that has ended.
    Ended,
    /// It holds. Of an erasure: no node that has applied it serves the values.
    InForce,
    /// An erasure that the ledger has reported as carried out.
    Done,
}

/// The fold.
#[derive(Debug, Clone, Default)]
pub struct Erasures {
    entries: Entries,
    /// The entries that erase, ascending.
    erases: Vec<LeafIndex>,
    /// Erasures of one version: that version, and the entry.
    versions: BTreeSet<(LeafIndex, LeafIndex)>,
    ranges: Reach,
    /// Apart from `ranges`: a daily step over a wide range would be copied into each narrow one.
    retention: Reach,
    /// The ranges of the entries that record a loss of more than one version.
    lost_ranges: Vec<Keys>,
    /// Holds, rules of retention and permissions that are in force.
    rules: BTreeSet<LeafIndex>,
    guard: Option<LeafIndex>,
    closed: Closed,
    /// What each done entry reaches, and that entry; both ascending.
    dones: Vec<(TreeSize, LeafIndex)>,
    /// The done entries that reach no further, ascending. From format level 6 on, these are sweeps.
    sweeps: Vec<LeafIndex>,
}

impl Erasures {
    /// Adds the next leaf. Only a well-formed erasure entry changes anything.
    pub fn fold(&mut self, index: LeafIndex, leaf: &Leaf<'_>) {
        let is_next = self.entries.last_index().is_none_or(|last| last < index);
        let (true, Ok(erasure)) = (is_next, Erasure::of_leaf(leaf, index)) else { return };
        let is_request =
            |basis: &LeafIndex| self.head(*basis).is_some_and(|it| it.erasure.requested);
        if let Some(request) = erasure.basis.filter(is_request) {
            self.close(request, index);
        }
        let newly = if erasure.requested { 0..0 } else { self.obey(index, &erasure) };
        let first = index.get().saturating_sub(leaf.transaction_position.into());
        self.entries.push(Logged {
            index,
            timestamp_ms: leaf.timestamp_ms,
            author: leaf.author.into(),
            transaction: LeafIndex::new(first),
            erasure,
            newly,
        });
    }

    fn obey(&mut self, index: LeafIndex, erasure: &Erasure) -> Range<u64> {
        match erasure.action {
            Action::Erase { below, only_last: true, .. } => {
                self.erases.push(index);
                self.versions.extend(below.last_index().map(|version| (version, index)));
                return below.get() - 1..below.get();
            }
            Action::Erase { below, ground, .. } => {
                self.erases.push(index);
                self.lost_ranges.extend((ground == Ground::Lost).then(|| erasure.keys.clone()));
                let reach = match ground {
                    Ground::Retention => &mut self.retention,
                    _ => &mut self.ranges,
                };
                return reach.raise(&erasure.keys, below, index).min(below).get()..below.get();
            }
            Action::Retain { .. } => {
                let same = self.retentions().find(|(rule, _)| rule.erasure.keys == erasure.keys);
                if let Some(replaced) = same.map(|(rule, _)| rule.index) {
                    self.close(replaced, index);
                }
                self.rules.insert(index);
            }
            Action::Hold { .. } | Action::Allow { .. } => drop(self.rules.insert(index)),
            Action::Guard { .. } => {
                if let Some(replaced) = self.guard.replace(index) {
                    self.close(replaced, index);
                }
            }
            Action::End { of } if self.can_end(of).is_some() => self.close(of, index),
            Action::Done { below, .. } if below > self.done() => self.dones.push((below, index)),
            Action::Done { .. } => self.sweeps.push(index),
            _ => {}
        }
        0..0
    }

    fn close(&mut self, entry: LeafIndex, by: LeafIndex) {
        self.rules.remove(&entry);
        self.closed.insert(entry, by);
    }

    /// The request that waits, or the rule in force, at this index.
    fn can_end(&self, index: LeafIndex) -> Option<&Logged> {
        let waits = |entry: &Logged| entry.erasure.requested && self.closed.by(index).is_none();
        self.head(index).filter(|entry| waits(entry) || self.rules.contains(&index))
    }

    /// The entry at this index, or the first of its run. They differ only in index, version, key and basis.
    fn head(&self, index: LeafIndex) -> Option<&Logged> {
        self.entries.find(index).map(|found| found.head)
    }

    pub(crate) fn time_of(&self, index: LeafIndex) -> Option<u64> {
        self.head(index).map(|head| head.timestamp_ms)
    }

    /// The first entry that is not older than a time.
    pub(crate) fn first_since(&self, since_ms: u64) -> Option<LeafIndex> {
        let heads = self.entries.heads_from(LeafIndex::FIRST);
        heads.get(heads.partition_point(|head| head.timestamp_ms < since_ms)).map(|head| head.index)
    }

    /// Whether an erase entry behind leaf `after`, and among the first `size` leaves, has this key in its range.
    pub(crate) fn erases_key(&self, key: &[u8], after: LeafIndex, size: TreeSize) -> bool {
        let heads = self.entries.heads_from(after).iter().take_while(|it| size.contains(it.index));
        heads.filter(|head| head.erasure.erases()).any(|head| self.entries.run_has(head, key))
    }

    /// The newest erase entry among the first `size` leaves that has all these keys, or the first of its transaction.
    pub(crate) fn newest_erase_of(&self, keys: &Keys, size: TreeSize) -> Option<LeafIndex> {
        let heads = self.entries.heads_from(LeafIndex::FIRST);
        let mut before = heads[..heads.partition_point(|head| size.contains(head.index))].iter();
        let has_all = |head: &&Logged| head.erasure.erases() && head.erasure.keys.contains(keys);
        before.rfind(has_all).map(|head| head.index)
    }

    /// The newest erase entry or sweep among the first `below` leaves, but not among the first `from`.
    pub(crate) fn newest_sweeping(&self, from: TreeSize, below: TreeSize) -> Option<LeafIndex> {
        let sweeps = &self.sweeps[..self.sweeps.partition_point(|sweep| below.contains(*sweep))];
        let sweep = sweeps.last().filter(|sweep| !from.contains(**sweep));
        sweep.max(self.erases_between(from, below).last()).copied()
    }

    /// The first entry that covers a put of `key` at `index`.
    pub fn erased_by(&self, key: &[u8], index: LeafIndex) -> Option<LeafIndex> {
        let covers = |by: &LeafIndex| self.entries.find(*by).is_some_and(|by| by.has(key));
        let of_version = self.versions.range((index, index)..(index.next(), index));
        let of_version = of_version.map(|(_, by)| *by).find(covers);
        let found = [of_version, self.ranges.by(key, index), self.retention.by(key, index)];
        found.into_iter().flatten().min()
    }

    /// The erasure entry at this index.
    pub fn get(&self, index: LeafIndex) -> Option<&Logged> {
        match self.head(index)? {
            head if head.index == index => Some(head),
            _ => self.since(index).first(),
        }
    }

    /// The erasure entries from this index on, oldest first.
    pub fn since(&self, index: LeafIndex) -> &[Logged] {
        let all = self.entries.whole();
        &all[all.partition_point(|entry| entry.index < index)..]
    }

    /// The state of an erasure entry, and the entry that confirmed it, ended it or reported it done.
    pub fn state(&self, index: LeafIndex) -> Option<(State, Option<LeafIndex>)> {
        let erasure = &self.head(index)?.erasure;
        if erasure.erases() {
            let done = self.dones.partition_point(|(below, _)| !below.contains(index));
            let by = self.dones.get(done).map(|(_, by)| *by);
            return Some((if by.is_some() { State::Done } else { State::InForce }, by));
        }
        let by = self.closed.by(index);
        let state = match by.and_then(|by| self.entries.find(by)) {
            Some(by) if by.logged().erasure.basis == Some(index) => State::Confirmed,
            Some(_) => State::Ended,
            None if erasure.requested => State::Requested,
            None => State::InForce,
        };
        Some((state, by))
    }

    /// The newest entry that erases.
    pub fn newest_erase(&self) -> Option<LeafIndex> {
        self.erases.last().copied()
    }

    /// The entries that erase, among the first `below` leaves but not among the first `from`.
    pub fn erases_between(&self, from: TreeSize, below: TreeSize) -> &[LeafIndex] {
        let count = |size: TreeSize| self.erases.partition_point(|index| size.contains(*index));
        &self.erases[count(from.min(below))..count(below)]
    }

    /// All erasures among so many entries are reported done.
    pub fn done(&self) -> TreeSize {
        self.dones.last().map_or(TreeSize::EMPTY, |(below, _)| *below)
    }

    /// The oldest erasure that is not reported done. A done entry never ends within a transaction.
    pub fn oldest_pending(&self) -> Option<&Logged> {
        self.head(*self.erases_between(self.done(), TreeSize::new(u64::MAX)).first()?)
    }

    /// The holds, rules of retention and permissions that are in force, oldest first.
    pub fn rules(&self) -> impl Iterator<Item = &Logged> {
        self.rules.iter().filter_map(|index| self.get(*index))
    }

    /// The newest entry that grants or ends a permission to erase.
    pub fn newest_permission_change(&self) -> Option<LeafIndex> {
        let heads = self.entries.heads_from(LeafIndex::FIRST).iter();
        let grants = heads.filter(|head| matches!(head.erasure.action, Action::Allow { .. }));
        grants.map(|grant| self.closed.by(grant.index).unwrap_or(grant.index)).max()
    }

    /// The holds in force, each with its age.
    pub fn holds(&self) -> impl Iterator<Item = (&Logged, u64)> {
        self.rules().filter_map(|rule| match rule.erasure.action {
            Action::Hold { age_ms } => Some((rule, age_ms)),
            _ => None,
        })
    }

    /// The rules of retention in force, each with its age.
    pub fn retentions(&self) -> impl Iterator<Item = (&Logged, u64)> {
        self.rules().filter_map(|rule| match rule.erasure.action {
            Action::Retain { age_ms } => Some((rule, age_ms)),
            _ => None,
        })
    }

    /// A principal's permissions to erase.
    pub fn permissions_of(&self, principal: u64) -> impl Iterator<Item = &Logged> {
        self.rules().filter(move |rule| rule.erasure.action == Action::Allow { principal })
    }

    /// Whether one permission of the principal has all these keys.
    pub fn may_erase(&self, principal: u64, keys: &Keys) -> bool {
        self.permissions_of(principal).any(|permission| permission.erasure.keys.contains(keys))
    }

    /// The guard in force: its delay, and whether it demands a second author.
    pub fn guard(&self) -> Option<(u64, bool)> {
        match self.get(self.guard?)?.erasure.action {
            Action::Guard { delay_ms, second_author } if delay_ms > 0 || second_author => {
                Some((delay_ms, second_author))
            }
            _ => None,
        }
    }
}
