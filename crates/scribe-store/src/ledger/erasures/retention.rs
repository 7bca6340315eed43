//! Where a rule of retention counts.

use std::collections::BTreeSet;

use scribe_proof::erasure::Keys;
use scribe_proof::leaf::KEY_LENGTH_MAX;

use super::Erasures;

impl Erasures {
    /// The ranges of the rules of retention within these keys. The narrowest rule wins.
    pub(super) fn rules_within<'a>(&'a self, keys: &'a Keys) -> impl Iterator<Item = &'a Keys> {
        let all = self.retentions().map(|(rule, _)| &rule.erasure.keys);
        all.filter(move |inner| *inner != keys && keys.contains(inner))
    }

    /// The parts of a rule's range in which it erases, each with the age at which it may. Narrower rules and holds are
    /// cut out. A hold with an age raises the age.
    pub fn retention_ranges(&self, keys: &Keys, age_ms: u64) -> Vec<(Keys, u64)> {
        let holds = self.holds().map(|(hold, held_ms)| (&hold.erasure.keys, held_ms));
        let others: Vec<_> = holds.chain(self.rules_within(keys).map(|inner| (inner, 0))).collect();
        without(keys, age_ms, &others)
    }
}

/// The parts of a range outside the `others` without an age. One with an age raises `age_ms` for its part.
pub(super) fn without(keys: &Keys, age_ms: u64, others: &[(&Keys, u64)]) -> Vec<(Keys, u64)> {
    let ends = others.iter().flat_map(|(other, _)| [Some(&other.start), other.end.as_ref()]);
    let mut cuts: BTreeSet<Vec<u8>> = ends.flatten().filter_map(|cut| first_key(cut)).collect();
    cuts.retain(|cut| keys.has(cut));
    cuts.insert(keys.start.clone());

    let ends = cuts.iter().skip(1).map(|end| Some(&end[..])).chain([keys.end.as_deref()]);
    let mut parts: Vec<(Keys, u64)> = Vec::new();
    for (start, end) in cuts.iter().zip(ends) {
        let part = Keys::between(start, end);
        let mut over = others.iter().filter(|(other, _)| other.overlaps(&part));
        let raise = |age: u64, (_, held_ms): &(_, u64)| (*held_ms > 0).then(|| age.max(*held_ms));
        match (over.try_fold(age_ms, raise), parts.last_mut()) {
            (None, _) => {}
            (Some(age), Some((last, same))) if age == *same && last.end.as_ref() == Some(start) => {
                last.end = part.end;
            }
            (Some(age), _) => parts.push((part, age)),
        }
    }
    parts
}

/// The first possible key from `cut` on. The end of a range may be one byte longer than a key.
fn first_key(cut: &[u8]) -> Option<Vec<u8>> {
    match cut.len() > KEY_LENGTH_MAX {
        true => Keys::prefix(&cut[..KEY_LENGTH_MAX]).end,
        false => Some(cut.to_vec()),
    }
}
