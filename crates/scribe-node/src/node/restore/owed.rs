//! What an older copy of a ledger owes to the erasure entries that came after it. Pure.
//!
//! A restore, an import, a repair and `scribe erase --again` all plan with this code.

use std::cmp::Reverse;

use bytes::Bytes;
use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::Leaf;

use crate::ledger::erasures::{Erasures, State, again};
use crate::node::erasing::pause::{CHANGED, UNCHECKED, is_stop};

/// An erasure entry, and its leaf index.
pub type Numbered = (LeafIndex, Erasure);

/// The erasure entries of the newer ledger, from the copy's size on.
#[derive(Debug)]
pub struct LaterEntries {
    size: TreeSize,
    entries: Vec<Numbered>,
    fold: Erasures,
    is_listed: bool,
    /// The copy's own holds and rules of retention, as far as the leaves have them.
    earlier_rules: Vec<LeafIndex>,
    /// The keys of the rules of retention that the copy has ended since it was made.
    given_up: Vec<Keys>,
}

/// The entries that the copy lacks. Their order is that of the fields.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Owed {
    /// Erasures, on the ground *again* or *lost*.
    pub erasures: Vec<Erasure>,
    /// Holds that are in force in the newer ledger, and one for each rule that has changed and cannot follow,
    /// or that takes more than the copy's rules.
    pub holds: Vec<Erasure>,
    /// Rules of retention, and ends of rules and holds. Only an operator may write them. At no point between two of them
    /// does retention take more than the old or the new rules allow.
    pub rules: Vec<Erasure>,
    /// Later entries that still count in the newer ledger, and that are not repeated.
    pub left: Vec<Numbered>,
    /// Signs that the list or the size is not the right one, in words.
    pub doubts: Vec<String>,
    /// Whether a hold will stop a rule of retention until an operator ends it.
    pub is_stopped: bool,
}

impl LaterEntries {
    /// The leaves that a restore has found in the archive, ascending. Its first start has no operator, so it changes no rule.
    pub(super) fn archived(leaves: &[(LeafIndex, Bytes)], size: TreeSize) -> Self {
        let (mut entries, mut fold) = (Vec::new(), Erasures::default());
        for (index, leaf) in leaves.iter().filter(|(index, _)| !size.contains(*index)) {
            let Ok(leaf) = Leaf::parse(leaf) else { continue };
            fold.fold(*index, &leaf);
            entries.extend(Erasure::of_leaf(&leaf, *index).map(|erasure| (*index, erasure)));
        }
        let is_rule = |(index, leaf): &&(LeafIndex, Bytes)| {
            let entry =
                Leaf::parse(leaf).ok().and_then(|leaf| Erasure::of_leaf(&leaf, *index).ok());
            entry.is_some_and(|it| {
                !it.requested && matches!(it.action, Action::Hold { .. } | Action::Retain { .. })
            })
        };
        let earlier = leaves.iter().take_while(|(index, _)| size.contains(*index));
        let earlier_rules = earlier.filter(is_rule).map(|(index, _)| *index).collect();
        Self { size, entries, fold, is_listed: false, earlier_rules, given_up: Vec::new() }
    }

    /// The leaves of a list that an operator has named, ascending, for a copy of `size` entries.
    pub fn listed(leaves: &[(LeafIndex, Bytes)], size: TreeSize) -> Self {
        Self { is_listed: true, ..Self::archived(leaves, size) }
    }

    /// Names the keys of the rules of retention that the copy has ended since it was made. The list does not undo that.
    #[must_use]
    pub(crate) fn without_rules_of(self, given_up: Vec<Keys>) -> Self {
        Self { given_up, ..self }
    }

    pub(super) fn entries(&self) -> &[Numbered] {
        &self.entries
    }

    pub(super) fn covers(&self, key: &[u8], index: LeafIndex) -> bool {
        self.fold.erased_by(key, index).is_some()
    }

    pub(super) fn is_hold_in_force(&self, index: LeafIndex) -> bool {
        self.fold.holds().any(|(hold, _)| hold.index == index)
    }

    /// Plans for a copy that has these holds, rules of retention and guard in force. What it has already is left out.
    pub fn owed(&self, own: &[Numbered]) -> Owed {
        let is_guarded = own.iter().any(|(_, rule)| is_guard(rule));
        let holds = self.fold.holds().map(|(hold, _)| hold.erasure.clone());
        let mut owed = Owed { holds: holds.collect(), ..Owed::default() };
        // A copy may have the value that the newer ledger has lost. An archive has the mark of that loss.
        let is_loss =
            |it: &Erasure| matches!(it.action, Action::Erase { ground: Ground::Lost, .. });
        let erasures = self.entries.iter().filter(|(_, it)| !(self.is_listed && is_loss(it)));
        owed.erasures = erasures.filter_map(|(_, later)| again(later, self.size)).collect();

        let (given_up, lacking): (Vec<_>, Vec<_>) =
            self.lacking_rules(own).into_iter().partition(|(_, rule)| self.is_given_up(rule, own));
        let ended = own.iter().filter_map(|rule| Some((rule, self.end_of(rule)?)));
        if self.is_listed && !is_guarded {
            // The newer ledger may have taken such a rule back since the list was written.
            let doubtful = lacking.iter().filter(|(_, rule)| takes_more(rule, own));
            owed.holds.extend(doubtful.filter_map(|rule| pause(rule, own)));
            owed.rules = lacking.into_iter().map(|(_, rule)| rule).collect();
            // The requests that they have confirmed are not in the copy.
            owed.rules.iter_mut().for_each(|rule| rule.basis = None);
            owed.rules.extend(ended.map(|((index, _), (_, later))| end(*index, &later.reference)));
        } else {
            // Such a rule would erase what the newer ledger has kept.
            let changed = own.iter().filter(|rule| self.changes(rule));
            owed.holds.extend(changed.map(|(index, rule)| stop(*index, &rule.keys)));
            owed.left = lacking.into_iter().chain(ended.map(|(_, later)| later.clone())).collect();
        }
        owed.left.extend(given_up);
        // After a restore, a list may end a hold of the copy, and be too old to know that the same was set again.
        let stands = |(index, set): &&Numbered| {
            self.is_listed || is_stop(&set.reference) || !self.size.contains(*index)
        };
        owed.holds.retain(|hold| !own.iter().filter(stands).any(|(_, set)| set == hold));
        owed.is_stopped =
            own.iter().map(|(_, own)| own).chain(&owed.holds).any(|hold| is_stop(&hold.reference));
        let is_open = |(index, it): &&Numbered| match self.fold.state(*index) {
            Some((State::Requested, _)) => true,
            Some((State::InForce, _)) if matches!(it.action, Action::Guard { .. }) => {
                (is_guard(it) || is_guarded) && !own.iter().any(|(_, set)| set.action == it.action)
            }
            Some((State::InForce, _)) => matches!(it.action, Action::Allow { .. }),
            _ => false,
        };
        owed.left.extend(self.entries.iter().filter(is_open).cloned());
        owed.left.extend(self.withdrawals(own));
        owed.left.sort_by_key(|(index, _)| *index);
        owed
    }

    /// The later entries that cancel a request of the copy, or end one of its permissions. One stands for a transaction.
    fn withdrawals(&self, own: &[Numbered]) -> Vec<Numbered> {
        let ended = |(_, entry): &Numbered| match entry.action {
            Action::End { of } if !entry.requested && self.size.contains(of) => Some(of),
            _ => None,
        };
        let is_rule =
            |of| self.earlier_rules.contains(&of) || own.iter().any(|(index, _)| *index == of);
        let is_next = |one: &Numbered, next: &Numbered| {
            one.0.next() == next.0
                && ended(one).is_some_and(|of| !is_rule(of) && Some(of.next()) == ended(next))
        };
        let firsts = self.entries.chunk_by(is_next).map(|together| &together[0]);
        firsts.filter(|first| ended(first).is_some_and(|of| !is_rule(of))).cloned().collect()
    }

    /// The later rules of retention in force that the copy lacks. A narrow one comes before the wide one that it restrains.
    fn lacking_rules(&self, own: &[Numbered]) -> Vec<Numbered> {
        let is_there = |keys: &Keys, later_ms: u64| {
            own.iter().any(|(index, rule)| match rule.action {
                // A rule that the copy has set since is its own decision. It is never shortened.
                Action::Retain { age_ms } if rule.keys == *keys => {
                    age_ms == later_ms || age_ms > later_ms && !self.size.contains(*index)
                }
                _ => false,
            })
        };
        let rules = self.fold.retentions().filter(|(rule, ms)| !is_there(&rule.erasure.keys, *ms));
        let mut rules: Vec<_> = rules.map(|(rule, _)| (rule.index, rule.erasure.clone())).collect();
        rules.sort_by_key(|(_, Erasure { keys, .. })| {
            (Reverse(keys.start.clone()), keys.end.is_none(), keys.end.clone())
        });
        rules
    }

    /// The later entry that has ended a hold or a rule of the copy, unless the same is in force again.
    fn end_of(&self, (index, own): &Numbered) -> Option<&Numbered> {
        let is_same = |it: &Erasure| match (own.action, it.action) {
            (Action::Retain { .. }, Action::Retain { .. }) => it.keys == own.keys,
            _ => it == own,
        };
        if !self.size.contains(*index) || self.fold.rules().any(|rule| is_same(&rule.erasure)) {
            return None;
        }
        // A later rule of the same keys replaces the copy's, and may have ended itself.
        let replaced = |it: &Erasure| matches!(it.action, Action::Retain { .. }) && is_same(it);
        let last = self.entries.iter().rfind(|(_, it)| !it.requested && replaced(it));
        let of = last.map_or(*index, |(last, _)| *last);
        self.entries.iter().find(|(_, it)| !it.requested && it.action == Action::End { of })
    }

    /// Whether a later entry ends a rule of retention of the copy, or gives some of its keys another age.
    fn changes(&self, rule: &Numbered) -> bool {
        self.size.contains(rule.0) && self.entries.iter().any(|(_, later)| changes(later, rule))
    }

    /// Whether the copy has ended such a rule, and no wider one would take its values sooner.
    fn is_given_up(&self, rule: &Erasure, own: &[Numbered]) -> bool {
        let later = self.fold.retentions().map(|(later, _)| &later.erasure);
        let restrains = |other: &Erasure| match (other.action, rule.action) {
            (Action::Retain { age_ms: other_ms }, Action::Retain { age_ms }) => {
                other_ms < age_ms && other.keys.contains(&rule.keys)
            }
            _ => false,
        };
        self.given_up.contains(&rule.keys)
            && !own.iter().map(|(_, own)| own).chain(later).any(restrains)
    }
}

/// Whether `later` ends this rule of retention, or gives some of its keys another age.
fn changes(later: &Erasure, (index, rule): &Numbered) -> bool {
    matches!(rule.action, Action::Retain { .. })
        && !later.requested
        && match later.action {
            Action::End { of } => of == *index,
            Action::Retain { .. } => rule.keys.contains(&later.keys),
            _ => false,
        }
}

/// Whether the entry demands requests. A guard without delay and second author is none.
pub(crate) fn is_guard(entry: &Erasure) -> bool {
    matches!(entry.action, Action::Guard { delay_ms, second_author } if delay_ms > 0 || second_author)
}

fn end(of: LeafIndex, reference: &str) -> Erasure {
    let mut end = Erasure::new(Action::End { of }, Keys::default());
    reference.clone_into(&mut end.reference);
    end
}

/// The hold that stops a rule of retention until an operator has corrected it.
fn stop(rule: LeafIndex, keys: &Keys) -> Erasure {
    let mut hold = Erasure::new(Action::Hold { age_ms: 0 }, keys.clone());
    hold.reference = format!("rule-{rule}{CHANGED}");
    hold
}

/// A hold for each rule of retention that none stops yet, for a copy that may lack later holds.
pub(super) fn pauses(own: &[Numbered]) -> Vec<Erasure> {
    own.iter().filter_map(|rule| pause(rule, own)).collect()
}

fn pause((index, rule): &Numbered, own: &[Numbered]) -> Option<Erasure> {
    let is_stopped = own.iter().any(|(_, it)| is_stop(&it.reference) && it.keys == rule.keys);
    let mut hold = stop(*index, &rule.keys);
    hold.reference = format!("rule-{index}{UNCHECKED}");
    (age_of(rule).is_some() && !is_stopped).then_some(hold)
}

fn age_of(rule: &Erasure) -> Option<u64> {
    if let Action::Retain { age_ms } = rule.action { Some(age_ms) } else { None }
}

/// Whether a rule of retention would erase values that the copy's own rules keep. Of these, the narrowest counts.
fn takes_more(rule: &Erasure, own: &[Numbered]) -> bool {
    let around = own
        .iter()
        .map(|(_, own)| own)
        .filter(|it| age_of(it).is_some() && it.keys.contains(&rule.keys));
    let narrowest =
        around.reduce(|one, next| if one.keys.contains(&next.keys) { next } else { one });
    narrowest.is_none_or(|own| age_of(own) > age_of(rule))
}

#[cfg(test)]
mod tests {
    use scribe_proof::leaf::{LeafKind, SystemKind};

    use super::*;

    const SIZE: u64 = 10;

    fn rule(prefix: &str, age_ms: u64) -> Erasure {
        Erasure::new(Action::Retain { age_ms }, Keys::prefix(prefix.as_bytes()))
    }

    fn hold(prefix: &str) -> Erasure {
        Erasure::new(Action::Hold { age_ms: 0 }, Keys::prefix(prefix.as_bytes()))
    }

    fn ends(index: u64) -> Erasure {
        end(LeafIndex::new(index), "")
    }

    fn guard() -> Erasure {
        Erasure::new(Action::Guard { delay_ms: 5, second_author: false }, Keys::default())
    }

    fn numbered(first: u64, entries: &[Erasure]) -> Vec<Numbered> {
        (first..).map(LeafIndex::new).zip(entries.iter().cloned()).collect()
    }

    fn listed(later: &[Erasure]) -> LaterEntries {
        let leaf = |(index, entry): Numbered| {
            let (kind, subtype) = (LeafKind::System, SystemKind::Erasure as u16);
            let (key, body) = (&entry.keys.start, &entry.to_body());
            (index, Leaf { kind, subtype, key, body, ..Leaf::PUT }.encode().unwrap().into())
        };
        let leaves: Vec<_> = numbered(SIZE, later).into_iter().map(leaf).collect();
        LaterEntries::listed(&leaves, TreeSize::new(SIZE))
    }

    #[test]
    fn narrow_rules_come_first_and_ends_last() {
        let own = numbered(1, &[rule("a/", 1), rule("b/", 1), hold("c/"), hold("d/")]);
        let later = [rule("e/", 2), rule("e/1/", 9), rule("b/", 7), ends(12), ends(3), ends(4)];
        let later = [&later[..], &[hold("d/"), rule("a/", 9), guard()]].concat();
        let owed = listed(&later).owed(&own);
        assert_eq!(owed.rules, [rule("e/1/", 9), rule("e/", 2), rule("a/", 9), ends(2), ends(3)]);
        assert_eq!(owed.left, numbered(18, &[guard()]));
        let holds: Vec<_> = owed.holds.iter().map(|hold| hold.reference.as_str()).collect();
        assert_eq!(holds, ["rule-11-needs-review", "rule-10-needs-review"]);
    }

    #[test]
    fn rule_that_is_shorter_than_the_narrowest_of_the_copy_is_stopped() {
        let own = numbered(1, &[rule("a/1/", 9), rule("a/", 1)]);
        let is_stopped = |prefix| listed(&[rule(prefix, 5)]).owed(&own).is_stopped;
        assert_eq!(["a/", "a/2/", "a/1/", "a/1/x/"].map(is_stopped), [false, false, true, true]);
    }

    #[test]
    fn under_a_guard_a_hold_stops_the_rule_and_no_list_ends_it() {
        let later = listed(&[rule("a/1/", 9)]);
        let owed = later.owed(&numbered(1, &[rule("a/", 1), guard()]));
        let stop = stop(LeafIndex::new(1), &Keys::prefix(b"a/"));
        assert_eq!((&owed.holds[..], owed.rules), (std::slice::from_ref(&stop), vec![]));
        assert_eq!(owed.left, numbered(SIZE, &[rule("a/1/", 9)]));
        let own = [numbered(1, &[rule("a/", 1)]), numbered(20, &[stop])].concat();
        assert_eq!(later.owed(&own).rules, [rule("a/1/", 9)]);
    }

    #[test]
    fn cancelled_request_and_ended_permission_of_the_copy_are_named() {
        let owed = listed(&[ends(3), ends(4), ends(1), ends(7)]).owed(&numbered(1, &[hold("c/")]));
        assert_eq!(owed.left, [numbered(SIZE, &[ends(3)]), numbered(13, &[ends(7)])].concat());
    }

    #[test]
    fn own_entries_of_the_copy_are_neither_ended_nor_shortened() {
        let later = listed(&[hold("x/"), ends(SIZE), rule("a/", 2)]);
        assert_eq!(later.owed(&numbered(SIZE, &[hold("own/"), rule("a/", 5)])), Owed::default());
    }
}
