//! Entries on their way into one transaction of the ledger. Pure.

use std::collections::BTreeMap;

use scribe_client::names;
use scribe_client::wire::{Operation, PutOperation, TRANSACTION_OPERATIONS_MAX};
use serde::Serialize;

use crate::lsn::Lsn;
use crate::name::Name;
use crate::position::Place;
use crate::row::json_length;
use crate::spelled::{self, Spelled};

/// Two operations are the position, and the tombstone that spells it.
const ENTRIES_MAX: usize = TRANSACTION_OPERATIONS_MAX - 2;
/// With its position, a request stays below 1 MiB, the default limit of nginx. Only a large row goes beyond.
pub(super) const BYTES_MAX: usize = 960 << 10;

/// Characters of `source-migration`. The metadata of an entry has a limit.
const MIGRATION_LENGTH_MAX: usize = 250;

pub(super) type Metadata = BTreeMap<String, String>;

/// A put or a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub key: Vec<u8>,
    pub value: Option<String>,
    pub metadata: Metadata,
}

impl Entry {
    pub(super) fn tombstone(key: impl Into<Vec<u8>>) -> Entry {
        Entry { key: key.into(), value: None, metadata: Metadata::new() }
    }

    /// One of the connector's own values.
    pub(super) fn json(key: String, value: &impl Serialize) -> Entry {
        // These values have only strings as the keys of their maps.
        let value = serde_json::to_string(value).unwrap_or_default();
        Entry { key: key.into_bytes(), value: Some(value), metadata: Metadata::new() }
    }

    /// The position or the schema, after the tombstones that spell it.
    pub(super) fn spelled<T: Spelled>(name: &Name, value: &T) -> Vec<Entry> {
        let tombstones = spelled::keys(value, name).into_iter().map(Entry::tombstone);
        tombstones.chain([Entry::json(name.key(T::KEY), value)]).collect()
    }

    /// Names another key of the same row. Metadata takes no control character, so a key with one gets no link.
    pub(super) fn with_link(mut self, name: &str, key: &str) -> Entry {
        if !key.contains(char::is_control) {
            self.metadata.insert(name.to_owned(), key.to_owned());
        }
        self
    }

    /// Says that a migration has changed these columns.
    pub(super) fn mark_migration(&mut self, columns: &[String]) {
        let names = scribe_proof::readable::line(&columns.join(", "));
        let mut text: String = names.chars().take(MIGRATION_LENGTH_MAX).collect();
        text.extend((text.len() < names.len()).then_some('…'));
        self.metadata.insert(names::MIGRATION.to_owned(), text);
    }

    /// About its bytes in a request.
    fn length(&self) -> usize {
        let pairs = self.metadata.iter().map(|(name, text)| name.len() + text.len() + 6);
        80 + self.key.len() + self.value.as_deref().map_or(0, json_length) + pairs.sum::<usize>()
    }

    pub(super) fn into_operation(self) -> Operation {
        let Entry { key, value, metadata } = self;
        if value.is_none() {
            return Operation::delete(key);
        }
        let (key, key_base64) = scribe_client::wire::bytes::to_members(&key);
        let content_type = Some("application/json".to_owned());
        Operation::Put(PutOperation {
            key,
            key_base64,
            value,
            content_type,
            metadata,
            ..PutOperation::default()
        })
    }
}

/// What one transaction of the ledger gets.
pub(super) struct Cutting {
    pub entries: Vec<Entry>,
    pub parts: Vec<(Lsn, u64)>,
    /// How far the ledger is after it.
    pub place: Place,
}

#[derive(Default)]
pub(super) struct Batch {
    /// Each with its commit and its length.
    entries: Vec<(Entry, Lsn, usize)>,
    bytes: usize,
    /// The place after all entries.
    pub place: Place,
    /// The entries up to the end of the last whole transaction, and the place there.
    whole: Option<(usize, Place)>,
}

impl Batch {
    pub(super) fn new(place: Place) -> Batch {
        Batch { place, ..Batch::default() }
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().map(|(entry, ..)| entry)
    }

    /// An empty batch takes any step.
    pub(super) fn has_capacity(&self, step: &[Entry]) -> bool {
        let bytes = self.bytes + step.iter().map(Entry::length).sum::<usize>();
        self.entries.is_empty()
            || (self.entries.len() + step.len() <= ENTRIES_MAX && bytes <= BYTES_MAX)
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes > BYTES_MAX
    }

    /// Adds entries that must not be parted. They belong to the commit at `place.lsn`.
    pub(super) fn push(&mut self, step: Vec<Entry>, place: Place) {
        for entry in step {
            let length = entry.length();
            self.bytes += length;
            self.entries.push((entry, place.lsn, length));
        }
        self.move_to(place);
    }

    pub(super) fn move_to(&mut self, place: Place) {
        self.place = place;
        if place.done.is_none() {
            self.whole = Some((self.entries.len(), place));
        }
    }

    pub(super) fn has_whole_entries(&self) -> bool {
        self.whole.is_some_and(|(count, _)| count > 0)
    }

    /// Takes the whole transactions. If there is no such entry, it takes all: a part of a large transaction.
    pub(super) fn cut(&mut self) -> Cutting {
        let whole = self.whole.take().filter(|(count, _)| *count > 0);
        let (count, place) = whole.unwrap_or((self.entries.len(), self.place));
        let (mut entries, mut parts) = (Vec::with_capacity(count + 1), Vec::<(Lsn, u64)>::new());
        for (entry, commit, length) in self.entries.drain(..count) {
            self.bytes -= length;
            match parts.last_mut() {
                Some((last, count)) if *last == commit => *count += 1,
                _ => parts.push((commit, 1)),
            }
            entries.push(entry);
        }
        Cutting { entries, parts, place }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_transaction_that_fills_a_batch_alone_is_split() {
        let place = |lsn, done| Place { lsn: Lsn(lsn), done, ..Place::default() };
        let (mut batch, step) = (Batch::default(), || vec![Entry::tombstone("k")]);
        let mut cuts = Vec::new();
        for (commit, steps) in [(10, 600), (20, 400), (30, 100), (40, 1_500)] {
            for done in 1..=steps {
                while !batch.has_capacity(&step()) {
                    cuts.push(batch.cut());
                }
                batch.push(step(), place(commit, Some(done)));
            }
            batch.move_to(place(commit + 1, None));
        }
        cuts.push(batch.cut());
        let cuts: Vec<_> = cuts.into_iter().map(|cut| (cut.parts, cut.place)).collect();
        let expected = [
            (vec![(Lsn(10), 600), (Lsn(20), 400)], place(21, None)),
            (vec![(Lsn(30), 100)], place(31, None)),
            (vec![(Lsn(40), 1_022)], place(40, Some(1_022))),
            (vec![(Lsn(40), 478)], place(41, None)),
        ];
        assert_eq!(cuts, expected);
    }
}
