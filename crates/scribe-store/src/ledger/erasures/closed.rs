//! Requests and rules, each with the entry that confirmed, ended or replaced it.

use std::collections::BTreeMap;

use scribe_proof::index::LeafIndex;

/// One transaction closes the requests of another in their order, so they share an item: the first entry, what has
/// closed it, and how many there are.
#[derive(Debug, Clone, Default)]
pub(super) struct Closed(BTreeMap<u64, (u64, u64)>);

impl Closed {
    pub(super) fn by(&self, entry: LeafIndex) -> Option<LeafIndex> {
        let (first, (by, count)) = self.0.range(..=entry.get()).next_back()?;
        let place = entry.get() - first;
        (place < *count).then(|| LeafIndex::new(by + place))
    }

    /// The first entry that closes another one counts.
    pub(super) fn insert(&mut self, entry: LeafIndex, by: LeafIndex) {
        if self.by(entry).is_some() {
            return;
        }
        let (entry, by) = (entry.get(), by.get());
        match self.0.range_mut(..entry).next_back() {
            Some((first, (first_by, count)))
                if (first + *count, *first_by + *count) == (entry, by) =>
            {
                *count += 1;
            }
            _ => drop(self.0.insert(entry, (by, 1))),
        }
    }
}
