//! The row keys of one file, as its survey finds them. Nothing here depends on the ledger.

use std::collections::HashSet;

use scribe_convert::rows::is_rounded;
use scribe_events::input::InputFormat;
use scribe_events::review::excerpt;

use super::error::{Error, FileProblem, ProblemKind};
use super::listing::private_hash;
use super::reading::Event;
use super::row_keys::{KEYS_MAX, KeyHash, fields_of, hash_of};

/// The place of a row in its file, from 0.
pub(super) type RowIndex = usize;

#[derive(Default)]
pub(super) struct FileKeys {
    /// The key of each row. Sending takes it from here, because finding a key costs more than the rest of that work.
    pub(super) keys: Vec<KeyHash>,
    /// The private hash of each row.
    row_hashes: Vec<u64>,
    /// The keys that have several rows.
    pub(super) repeated: HashSet<KeyHash>,
    /// Whether each row has its vendor's event ID.
    has_ids: Vec<bool>,
    /// The rows with such an ID that have the bytes of an earlier row.
    pub(super) duplicates: HashSet<RowIndex>,
    /// The rows with a key field such as `1.23457E+11`.
    pub(super) rounded: Vec<RowIndex>,
    /// That field in the first of those rows.
    pub(super) first_rounded: String,
    /// Rows whose key has [other spellings](super::spellings), with the hash of each. The row is short, to need no padding.
    pub(super) other_spellings: Vec<(u32, KeyHash)>,
    problem: Option<FileProblem>,
}

pub(super) fn index_of(row: &Event) -> RowIndex {
    row.after.cursor().events as usize - 1
}

/// What may follow a whole number without changing it.
const FRACTIONS: [&str; 2] = ["", ".0"];

/// `101` for both `101` and `101.0`.
fn whole_number_in(field: &str) -> Option<&str> {
    let number = field.strip_suffix(".0").unwrap_or(field);
    let digits = number.strip_prefix('-').unwrap_or(number);
    (!digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())).then_some(number)
}

impl FileKeys {
    pub(super) fn add(&mut self, row: &[u8], format: &InputFormat) {
        let names = &format.row_key;
        if names.is_empty() || self.problem.is_some() {
            return;
        }
        let (rule, hint) = match fields_of(row, names) {
            Some(fields) if self.keys.len() < KEYS_MAX => {
                if let Some(field) = fields.iter().find(|field| is_rounded(field)) {
                    if self.rounded.is_empty() {
                        self.first_rounded = excerpt(field.as_bytes());
                    }
                    self.rounded.push(self.keys.len());
                }
                for fraction in FRACTIONS {
                    let respell = |field: &String| match whole_number_in(field) {
                        Some(number) => [number, fraction].concat(),
                        None => field.clone(),
                    };
                    let other = Vec::from_iter(fields.iter().map(respell));
                    let row = self.keys.len() as u32;
                    self.other_spellings.extend((other != fields).then(|| (row, hash_of(&other))));
                }
                self.keys.push(hash_of(&fields));
                self.has_ids.push(format.vendor.is_some_and(|vendor| vendor.has_event_id(row)));
                return self.row_hashes.push(private_hash(row));
            }
            Some(_) => (
                format!("it has too many rows: a source with --row-key is limited to {KEYS_MAX}"),
                "split the export among several sources",
            ),
            None => (
                format!(
                    "row {} has no value for --row-key {}: {}",
                    self.keys.len() + 1,
                    names.join(","),
                    excerpt(row)
                ),
                "check the field names, which are case-sensitive, or add a field that every row has; a CSV file needs --csv",
            ),
        };
        self.problem = Some(FileProblem::new(ProblemKind::Unfit, rule, hint));
    }

    /// Finds the repeated keys and the duplicates. Returns the problem of a row that has no key.
    pub(super) fn finish(&mut self) -> Option<FileProblem> {
        let mut sorted = Vec::from_iter(self.keys.iter().copied().map(u128::from_be_bytes));
        sorted.sort_unstable();
        let groups = sorted.chunk_by(u128::eq).filter(|group| group.len() > 1);
        self.repeated = groups.map(|group| group[0].to_be_bytes()).collect();
        let mut seen = HashSet::new();
        let is_duplicate = |row: &RowIndex| {
            let key = self.keys[*row];
            self.has_ids[*row]
                && self.repeated.contains(&key)
                && !seen.insert((key, self.row_hashes[*row]))
        };
        self.duplicates = (0..self.keys.len()).filter(is_duplicate).collect();
        self.problem.clone()
    }

    /// # Errors
    /// The survey has seen another row in this place.
    pub(super) fn key_of(&self, row: &Event) -> Result<KeyHash, Error> {
        let is_same = self.row_hashes.get(index_of(row)) == Some(&private_hash(&row.bytes[..]));
        if is_same { Ok(self.keys[index_of(row)]) } else { Err(Error::FileChanged) }
    }
}
