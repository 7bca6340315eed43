//! A map from the whole hash of a row key to an entry's index, in about 21 bytes a key.
//!
//! A B-tree leaves a third of its nodes empty, and a hash table triples its memory to resize. So the keys are in sorted
//! arrays, one for each first byte, and only the newest wait in a B-tree. A key has the number of its insertion instead of
//! the index, because that is shorter, and the indexes of a transaction's rows are consecutive.

use std::collections::BTreeMap;

use scribe_proof::query::records::KeyHash;

/// The newest keys are merged when they exceed this fraction of all keys, and this number.
const RECENT_SHARE: usize = 32;
const RECENT_MIN: usize = if cfg!(test) { 4 } else { 1 << 12 };

#[derive(Default)]
pub(super) struct KeyMap {
    /// Empty until the first merge.
    shards: Vec<Vec<(KeyHash, u32)>>,
    /// Keys that no shard has. Numbers compare faster than arrays.
    recent: BTreeMap<u128, u32>,
    len: usize,
    /// The first insertion of each run of consecutive indexes, and its index.
    runs: Vec<(u32, u64)>,
    insertions: u32,
}

impl KeyMap {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: &KeyHash) -> Option<u64> {
        let insertion = match self.place_in_shard(key) {
            Some(place) => self.shards[usize::from(key[0])][place].1,
            None => *self.recent.get(&u128::from_be_bytes(*key))?,
        };
        let (first, index) = self.runs[self.runs.partition_point(|run| run.0 <= insertion) - 1];
        Some(index + u64::from(insertion - first))
    }

    /// Replaces the index of a known key.
    ///
    /// # Panics
    /// After 2^32 insertions, which is 85 times the limit of a source.
    pub(super) fn insert(&mut self, key: KeyHash, index: u64) {
        let insertion = self.insertions;
        self.insertions = insertion.strict_add(1);
        let next = |(first, start): &(u32, u64)| start.checked_add(u64::from(insertion - first));
        if self.runs.last().and_then(next) != Some(index) {
            self.runs.push((insertion, index));
        }
        match self.place_in_shard(&key) {
            Some(place) => self.shards[usize::from(key[0])][place].1 = insertion,
            None => {
                let replaced = self.recent.insert(u128::from_be_bytes(key), insertion);
                self.len += usize::from(replaced.is_none());
            }
        }
        if self.recent.len() > RECENT_MIN.max(self.len / RECENT_SHARE) {
            self.merge();
        }
    }

    fn place_in_shard(&self, key: &KeyHash) -> Option<usize> {
        let shard = self.shards.get(usize::from(key[0]))?;
        shard.binary_search_by_key(&u128::from_be_bytes(*key), number_of).ok()
    }

    /// Only one shard at a time exists twice.
    fn merge(&mut self) {
        self.shards.resize(256, Vec::new());
        let mut recent = std::mem::take(&mut self.recent).into_iter().peekable();
        for (first_byte, shard) in (0..).zip(&mut self.shards) {
            let own = std::iter::from_fn(|| recent.next_if(|(key, _)| key >> 120 == first_byte));
            let own = Vec::from_iter(own.map(|(key, insertion)| (key.to_be_bytes(), insertion)));
            shard.reserve_exact(own.len());
            shard.extend(own);
            // This sort finds the two sorted parts, and merges them.
            shard.sort_by_key(number_of);
        }
    }
}

fn number_of(entry: &(KeyHash, u32)) -> u128 {
    u128::from_be_bytes(entry.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys differ in one byte, at every place, so a map that dropped any part of a hash would confuse some.
    #[test]
    fn it_answers_as_a_plain_map_does() {
        let key_of = |number: u64| {
            let mut key = [0xff; 16];
            key[(number % 16) as usize] = (number / 16) as u8;
            key
        };
        let (mut map, mut model) = (KeyMap::default(), BTreeMap::new());
        for step in 0..6_000_u64 {
            let key = key_of(step * step % 4_093);
            let index = if step % 50 < 3 { u64::MAX } else { step + step / 7 * (1 << 40) };
            assert_eq!(map.get(&key), model.get(&key).copied());
            map.insert(key, index);
            model.insert(key, index);
            assert_eq!(map.len(), model.len());
        }
        for key in (0..4_096).map(key_of) {
            assert_eq!(map.get(&key), model.get(&key).copied());
        }
    }
}
