//! `--row-key`: the keys of a source's rows, and where the ledger has the rows of each key.
//!
//! Each transaction that has rows begins with a version of `sources/NAME/keys`, which holds the hashes of their keys.
//! That version is conditional on the previous one, so a sender that does not know all stored keys cannot append a row.
//! The hashes are not erased with their rows, which is why an erased row is never sent again.
//!
//! A CSV export that was cut off in its last column looks like a complete one that has no final line end. Such a row is
//! therefore recorded as *unterminated*, and a later row that continues its bytes is tied to it by a gap.

use std::collections::HashMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use scribe_client::wire::{MEDIA_JSON, event_content_type};
use scribe_events::envelope::value_at_any;
pub use scribe_proof::query::records::KeylessRows;
pub(super) use scribe_proof::query::records::{KeyHash, KeyRecord};

use super::error::Error;
use super::key_map::KeyMap;
use super::ledger::{History, Ledger, Order, StoredEvent};
use super::position::{Batch, ENTRIES_MAX, Header, Span, fits_before, foreign};

/// The maximum number of rows of a source, and of one of its files. A sender holds all keys in memory.
pub(super) const KEYS_MAX: usize = if cfg!(test) { 5_000 } else { 50_000_000 };
/// Stands for the index of a row that `--from-end` has skipped.
const NO_ENTRY: u64 = u64::MAX;

/// The bytes that follow the last field of a CSV row in its JSON.
const ROW_END: &[u8] = b"\"}";

/// The texts of a row's key. Returns `None` if the row is not a JSON object, lacks a field, or has only empty or null ones.
pub(super) fn fields_of(row: &[u8], names: &[String]) -> Option<Vec<String>> {
    let text_of = |name: &String| match value_at_any(row.trim_ascii(), name)? {
        [b'{' | b'[', ..] => None,
        b"null" => Some(String::new()),
        string @ [b'"', ..] => super::equality::text_of(string),
        scalar => Some(str::from_utf8(scalar).ok()?.to_owned()),
    };
    let fields: Vec<String> = names.iter().map(text_of).collect::<Option<_>>()?;
    let has_value = fields.iter().any(|field| !field.is_empty());
    (has_value && event_content_type(row) == MEDIA_JSON).then_some(fields)
}

fn truncated_hash(input: &[u8]) -> KeyHash {
    let hash = scribe_proof::sha256(input).0;
    std::array::from_fn(|at| hash[at])
}

pub(super) fn hash_of(fields: &[String]) -> KeyHash {
    let mut input = Vec::with_capacity(128);
    input.extend(b"scribe/row-key/v1\n");
    for field in fields {
        input.extend((field.len() as u64).to_be_bytes());
        input.extend(field.as_bytes());
    }
    truncated_hash(&input)
}

pub(super) fn key_of(row: &[u8], names: &[String]) -> Option<KeyHash> {
    fields_of(row, names).map(|fields| hash_of(&fields))
}

/// The hash for an occurrence of a key, counted from 1.
pub(super) fn numbered(key: KeyHash, number: usize) -> KeyHash {
    if number == 1 {
        return key;
    }
    truncated_hash(
        &[b"scribe/row-key-repeat/v1\n", &key[..], &(number as u64).to_be_bytes()].concat(),
    )
}

/// Whether the last field of a CSV row is a part of its key, so that a cut in this field changes the key.
pub(super) fn ends_in_key(row: &[u8], names: &[String]) -> bool {
    let longer = row.strip_suffix(ROW_END).map(|start| [start, b"x", ROW_END].concat());
    longer.is_some_and(|longer| key_of(&longer, names) != key_of(row, names))
}

/// All keys of a source.
#[derive(Default)]
pub(crate) struct KnownKeys {
    /// The index of each row's first entry.
    indexes: KeyMap,
    /// The few rows that are stored in pieces, by that index.
    pieces: HashMap<u64, Batch>,
    /// The length of each stored row that had no line end in its file, by its index.
    unterminated: HashMap<u64, usize>,
    /// Releases up to 0.1.5 recorded a row that continues an unterminated one under the same hash. These are the shorter rows.
    superseded: HashMap<KeyHash, Vec<Span>>,
    /// The index of the newest record.
    pub(super) newest: Option<u64>,
    /// The index of the first record that is not partial. Only later positions were written by key.
    pub(super) complete_at: Option<u64>,
    pub(super) keyless_rows: Option<KeylessRows>,
}

impl KnownKeys {
    /// Reads all records, unless the newest one is already known.
    pub(super) fn load(&mut self, ledger: &dyn Ledger, header: &Header) -> Result<(), Error> {
        let key = header.keys_key();
        let mut newest = ledger.latest(std::slice::from_ref(&key))?.pop().flatten();
        let index = newest.as_ref().map(|version| version.index);
        if index == self.newest {
            return Ok(());
        }
        *self = KnownKeys::default();
        let mut earlier = History::new(ledger, &key, 0..index.unwrap_or(0), Order::OldestFirst);
        while let Some(version) = earlier.read()?.or_else(|| newest.take()) {
            let record = header.decode(&key, version.value.as_deref())?;
            let added = self.add(version.index, &record);
            added.ok_or_else(|| foreign(&key, "its numbers contradict each other"))?;
        }
        Ok(())
    }

    /// Adds the record at `index`. Returns `None` if it is malformed.
    pub(super) fn add(&mut self, index: u64, record: &KeyRecord) -> Option<()> {
        let bytes = BASE64_STANDARD.decode(&record.keys).ok()?;
        let (keys, []) = bytes.as_chunks() else { return None };
        let own = record.batch.map(|batch| Span { index: index + 1, batch });
        let spans = || own.iter().chain(&record.known).copied();
        spans().all(|span| fits_before(span, index + 1 + ENTRIES_MAX as u64)).then_some(())?;
        let mut places = spans().flat_map(Span::places);
        let mut last = None;
        for key in keys {
            let place = *last.insert(places.next()?);
            match self.place_of(key) {
                Some(stored) if self.unterminated.contains_key(&stored.index) => {
                    self.superseded.entry(*key).or_default().push(stored);
                }
                Some(_) => continue,
                None => {}
            }
            self.set(*key, place);
        }
        self.unterminated.extend(last.map(|place| place.index).zip(record.unterminated));
        self.newest = Some(index);
        self.complete_at = self.complete_at.or((!record.partial).then_some(index));
        self.keyless_rows = self.keyless_rows.or(record.keyless_rows);
        places.next().is_none().then_some(())
    }

    /// Returns whether the key is new.
    pub(super) fn insert(&mut self, key: KeyHash, place: Span) -> bool {
        let is_new = self.indexes.get(&key).is_none();
        if is_new {
            self.set(key, place);
        }
        is_new
    }

    fn set(&mut self, key: KeyHash, place: Span) {
        self.indexes.insert(key, place.indexes().next().unwrap_or(NO_ENTRY));
        if let Batch::Pieces { .. } = place.batch {
            self.pieces.insert(place.index, place.batch);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.indexes.len() == 0
    }

    /// Where the ledger has the row with this key.
    pub(super) fn place_of(&self, key: &KeyHash) -> Option<Span> {
        Some(match self.indexes.get(key)? {
            NO_ENTRY => Span { index: 0, batch: Batch::Skipped(1) },
            index => Span { index, batch: *self.pieces.get(&index).unwrap_or(&Batch::Events(1)) },
        })
    }

    /// How many occurrences of this key are numbered.
    pub(super) fn count_of(&self, key: KeyHash) -> usize {
        (1..).map_while(|number| self.place_of(&numbered(key, number))).count()
    }

    /// Where the ledger has all rows with this key.
    pub(super) fn places_of(&self, key: KeyHash) -> impl Iterator<Item = Span> {
        let of_occurrence = move |number| {
            let hash = numbered(key, number);
            let shorter = self.superseded.get(&hash).into_iter().flatten().copied();
            Some(shorter.chain([self.place_of(&hash)?]))
        };
        (1..).map_while(of_occurrence).flatten()
    }

    /// Whether a stored row is unterminated, and is `row` with a shorter last field.
    pub(super) fn is_continued_by(&self, stored: &StoredEvent, row: &[u8]) -> bool {
        let length = self.unterminated.get(&stored.place.index);
        length.filter(|length| **length < row.len()).is_some_and(|length| {
            stored.is_of(&[&row[..length.saturating_sub(ROW_END.len())], ROW_END].concat())
        })
    }

    /// # Errors
    /// The source would exceed its limit with so many more keys.
    pub(super) fn expect_capacity_for(&self, more: usize) -> Result<(), Error> {
        if self.indexes.len() + more <= KEYS_MAX {
            return Ok(());
        }
        Err(Error::refused(
            format!(
                "the source is full: it has {} rows, and is limited to {KEYS_MAX}",
                self.indexes.len()
            ),
            "continue with a new --source, and with exports that contain only the rows that were not sent",
        ))
    }
}
