//! A set of values, as an order selects them or a hold keeps them. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use scribe_proof::erasure::Keys;
use scribe_proof::index::{LeafIndex, TreeSize};

use super::matching::Found;

/// Ranges and single versions, which may overlap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ValueSet {
    /// All versions of these keys among so many entries.
    pub(super) ranges: BTreeMap<Keys, TreeSize>,
    /// Single puts, ascending.
    pub(super) versions: Found,
}

impl ValueSet {
    /// All versions of some keys among the first `size` entries, and further single versions.
    pub(super) fn new(ranges: &[Keys], size: TreeSize, versions: Found) -> ValueSet {
        ValueSet { ranges: ranges.iter().map(|keys| (keys.clone(), size)).collect(), versions }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty() && self.versions.is_empty()
    }

    pub(super) fn has(&self, key: &[u8], index: LeafIndex) -> bool {
        self.ranges.iter().any(|(keys, below)| keys.has(key) && below.contains(index))
            || self.versions.get(key).is_some_and(|all| all.binary_search(&index.get()).is_ok())
    }

    /// The keys of each range, and each key with single versions.
    pub(super) fn places(&self) -> impl Iterator<Item = Keys> {
        self.ranges.keys().cloned().chain(self.versions.keys().map(|key| Keys::one(key)))
    }

    /// Removes the ranges and single versions whose keys fail the test. Returns whether there were any.
    pub(super) fn restrict(&mut self, mut test: impl FnMut(Keys) -> bool) -> bool {
        let count = self.ranges.len() + self.versions.len();
        self.ranges.retain(|keys, _| test(keys.clone()));
        self.versions.retain(|key, _| test(Keys::one(key)));
        self.ranges.len() + self.versions.len() < count
    }

    pub(super) fn add_range(&mut self, keys: Keys, below: TreeSize) {
        if !self.ranges.iter().any(|(other, size)| other.contains(&keys) && *size >= below) {
            self.ranges.insert(keys, below);
        }
    }

    pub(super) fn add_versions(&mut self, key: &[u8], more: Vec<u64>) {
        if !more.is_empty() {
            let indexes = self.versions.entry(key.to_vec()).or_default();
            indexes.extend(more);
            indexes.sort_unstable();
            indexes.dedup();
        }
    }

    pub(super) fn add(&mut self, other: ValueSet) {
        other.ranges.into_iter().for_each(|(keys, below)| self.add_range(keys, below));
        other.versions.into_iter().for_each(|(key, indexes)| self.add_versions(&key, indexes));
    }

    /// The same values, each of them in exactly one range or single version.
    pub(super) fn disjoint(self) -> ValueSet {
        let mut given = Vec::from_iter(self.ranges);
        // A range that reaches further, or a wider one, stays whole.
        given.sort_by_key(|(Keys { start, end, .. }, below)| {
            (Reverse(*below), start.clone(), end.is_some(), Reverse(end.clone()))
        });
        let mut ranges = BTreeMap::<Keys, TreeSize>::new();
        for (keys, below) in given {
            let mut parts = vec![keys.clone()];
            for other in ranges.keys().filter(|other| other.overlaps(&keys)) {
                parts = parts.into_iter().flat_map(|part| outside(part, other)).collect();
            }
            ranges.extend(parts.into_iter().map(|part| (part, below)));
        }
        let mut versions = self.versions;
        versions.retain(|key, indexes| {
            if let Some((_, below)) = ranges.iter().find(|(keys, _)| keys.has(key)) {
                indexes.retain(|index| *index >= below.get());
            }
            !indexes.is_empty()
        });
        ValueSet { ranges, versions }
    }
}

/// The parts of a range before and after another one.
fn outside(keys: Keys, other: &Keys) -> Vec<Keys> {
    if !keys.overlaps(other) {
        return vec![keys];
    }
    let before = (keys.start < other.start).then(|| Keys::between(&keys.start, Some(&other.start)));
    let after = other.end.as_ref().filter(|end| keys.has(end));
    before.into_iter().chain(after.map(|end| Keys::between(end, keys.end.as_deref()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disjoint_set_has_each_value_exactly_once() {
        let names = ["a/", "a/b", "a/b/", "a/b/c", "b"];
        let keys = ["a", "a/", "a/a", "a/b", "a/b/a", "a/b/c", "a/b/d", "a/c", "b"];
        // Each digit in base 4 is the size of one range, and 0 omits it.
        for sizes in 0..4_u64.pow(5) {
            let mut given = ValueSet::default();
            for (place, name) in (0..).zip(names) {
                let size = sizes / 4_u64.pow(place) % 4;
                given.ranges.extend((size > 0).then(|| (Keys::of_name(name), TreeSize::new(size))));
            }
            given.add_versions(b"a/b/c", vec![3, 1]);
            let found = given.clone().disjoint();
            for (key, index) in keys.iter().flat_map(|key| (0..4).map(|at| (key.as_bytes(), at))) {
                let ranges = found.ranges.iter();
                let count = ranges
                    .filter(|(keys, size)| keys.has(key) && index < size.get())
                    .count()
                    + usize::from(found.versions.get(key).is_some_and(|all| all.contains(&index)));
                assert_eq!(count, usize::from(given.has(key, LeafIndex::new(index))), "{given:?}");
            }
        }
    }
}
