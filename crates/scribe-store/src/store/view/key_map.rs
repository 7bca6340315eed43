//! The keys of an open segment: a hash table for writers, sorted only when a reader needs their order.
//!
//! A search tree would cost each write several misses of the processor's cache, under the lock that keeps readers out.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::sync::Arc;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use parking_lot::Mutex;

use crate::store::key_start::KeyStart;

/// Longest key that needs no allocation of its own, bytes.
const SHORT_KEY_LENGTH: usize = 38;
/// Keys that one step sorts, and the most that it merges: a few milliseconds.
const STEP_KEYS: usize = if cfg!(test) { 8 } else { 8_192 };
const RUN_KEYS_MAX: usize = 4 * STEP_KEYS;

#[derive(Debug)]
enum Key {
    Short { length: u8, bytes: [u8; SHORT_KEY_LENGTH] },
    Long(Box<[u8]>),
}

impl Key {
    fn new(key: &[u8]) -> Self {
        let mut bytes = [0; SHORT_KEY_LENGTH];
        match bytes.get_mut(..key.len()) {
            Some(start) => {
                start.copy_from_slice(key);
                Self::Short { length: key.len() as u8, bytes }
            }
            None => Self::Long(key.into()),
        }
    }

    fn as_slice(&self) -> &[u8] {
        match self {
            Self::Short { length, bytes } => &bytes[..usize::from(*length)],
            Self::Long(key) => key,
        }
    }
}

/// A map that only grows.
#[derive(Debug)]
pub(super) struct KeyMap<V> {
    /// Oldest first.
    items: Vec<(Key, V)>,
    /// Places in `items`.
    table: HashTable<u32>,
    /// Random, because clients choose the keys.
    hasher: ahash::RandomState,
    /// The places of the oldest items, in runs that are sorted by key.
    runs: Mutex<Vec<Arc<[u32]>>>,
}

impl<V> KeyMap<V> {
    /// Reserves mostly address space. Growing would keep readers out for milliseconds.
    pub(super) fn with_capacity(keys: usize) -> Self {
        Self {
            items: Vec::with_capacity(keys),
            table: HashTable::with_capacity(keys),
            hasher: ahash::RandomState::new(),
            runs: Mutex::default(),
        }
    }

    fn key(&self, place: u32) -> &[u8] {
        self.items[place as usize].0.as_slice()
    }

    fn with_start(&self, place: u32) -> (KeyStart, u32) {
        (KeyStart::of(self.key(place)), place)
    }

    #[inline]
    fn order(&self, one: &(KeyStart, u32), other: &(KeyStart, u32)) -> Ordering {
        one.0.cmp(&other.0).then_with(|| self.key(one.1).cmp(self.key(other.1)))
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&V> {
        let place = self.table.find(self.hasher.hash_one(key), |place| self.key(*place) == key)?;
        Some(&self.items[*place as usize].1)
    }

    /// Adds a new key. Of a known key it returns the value, and changes nothing.
    pub(super) fn add_or_get(&mut self, key: &[u8], value: V) -> Option<&mut V> {
        let Self { items, table, hasher, .. } = self;
        let key_at = |place: &u32| items[*place as usize].0.as_slice();
        let hash_at = |place: &u32| hasher.hash_one(key_at(place));
        match table.entry(hasher.hash_one(key), |place| key_at(place) == key, hash_at) {
            Entry::Occupied(known) => Some(&mut items[*known.get() as usize].1),
            Entry::Vacant(new) => {
                new.insert(items.len() as u32);
                items.push((Key::new(key), value));
                None
            }
        }
    }

    /// Does one step of the work that [`Self::ascending_from`] begins with. Returns whether more is left.
    pub(super) fn sort_some(&self) -> bool {
        let mut runs = self.runs.lock();
        let start: usize = runs.iter().map(|run| run.len()).sum();
        let end = self.items.len().min(start + STEP_KEYS);
        if start < end {
            let mut new: Vec<_> =
                (start as u32..end as u32).map(|place| self.with_start(place)).collect();
            new.sort_unstable_by(|one, other| self.order(one, other));
            while let Some(older) = runs.pop_if(|older| {
                older.len() < 2 * new.len() && older.len() + new.len() <= RUN_KEYS_MAX
            }) {
                new.extend(older.iter().map(|place| self.with_start(*place)));
                // The stable sort finds the two sorted halves, and only merges them.
                new.sort_by(|one, other| self.order(one, other));
            }
            runs.push(new.iter().map(|(_, place)| *place).collect());
        }
        end < self.items.len()
    }

    /// The items from the key `start` on, in the order of their keys.
    pub(super) fn ascending_from<'a>(
        &'a self,
        start: &[u8],
    ) -> impl Iterator<Item = (&'a [u8], &'a V)> + use<'a, V> {
        while self.sort_some() {}
        let runs = self.runs.lock().clone();
        let head = |run: &[u32], number: usize, at: usize| {
            let key = self.key(*run.get(at)?);
            Some(Reverse((KeyStart::of(key), key, number, at)))
        };
        let first = |(number, run): (usize, &Arc<[u32]>)| {
            head(run, number, run.partition_point(|place| self.key(*place) < start))
        };
        let mut heads: BinaryHeap<_> = runs.iter().enumerate().filter_map(first).collect();
        std::iter::from_fn(move || {
            let mut least = heads.peek_mut()?;
            let Reverse((_, key, number, at)) = *least;
            match head(&runs[number], number, at + 1) {
                Some(next) => *least = next,
                None => _ = PeekMut::pop(least),
            }
            Some((key, &self.items[runs[number][at] as usize].1))
        })
    }
}

#[cfg(test)]
mod tests;
