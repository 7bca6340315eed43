//! The row keys of one file, as its survey finds them. Nothing here depends on the ledger.

use std::collections::HashSet;

use scribe_convert::rows::is_rounded;
use scribe_events::input::InputFormat;
use scribe_events::review::excerpt;

use super::error::{Error, FileProblem, ProblemKind};
use super::files::reading::Event;
use super::files::spool::Spool;
use super::private_hash::private_hash;
use super::row_keys::{KEYS_MAX, KeyHash, fields_of, hash_of};

/// Repeated keys are searched in so many passes, each of which sorts a part of the keys.
const SORT_PASSES: u8 = 8;

/// The place of a row in its file, from 0.
pub(crate) type RowIndex = usize;

#[derive(Default)]
pub(crate) struct FileKeys {
    /// A [`SurveyedRow`] for each row. Sending takes the key from here, because finding it costs more than the rest of that work.
    rows: Spool<25>,
    /// The keys that have several rows.
    pub(super) repeated: HashSet<KeyHash>,
    /// The rows with their vendor's event ID that have the bytes of an earlier row.
    pub(super) duplicates: HashSet<RowIndex>,
    /// The rows with a key field such as `1.23457E+11`.
    pub(super) rounded: Vec<RowIndex>,
    /// That field in the first of those rows.
    pub(super) first_rounded: String,
    /// Each [other spelling](super::spellings) of a key: its hash, and the index of the row.
    other_spellings: Spool<20>,
    problem: Option<FileProblem>,
}

struct SurveyedRow {
    key: KeyHash,
    private_hash: u64,
    /// Whether it has its vendor's event ID.
    has_id: bool,
}

impl SurveyedRow {
    fn encode(&self) -> [u8; 25] {
        let mut record = [u8::from(self.has_id); 25];
        record[..16].copy_from_slice(&self.key);
        record[16..24].copy_from_slice(&self.private_hash.to_le_bytes());
        record
    }

    fn decode(record: &[u8; 25]) -> SurveyedRow {
        let private_hash = u64::from_le_bytes(bytes_at(record, 16));
        SurveyedRow { key: bytes_at(record, 0), private_hash, has_id: record[24] == 1 }
    }
}

fn bytes_at<const N: usize>(record: &[u8], start: usize) -> [u8; N] {
    std::array::from_fn(|at| record[start + at])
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
            Some(fields) if self.len() < KEYS_MAX => {
                if let Some(field) = fields.iter().find(|field| is_rounded(field)) {
                    if self.rounded.is_empty() {
                        self.first_rounded = excerpt(field.as_bytes());
                    }
                    self.rounded.push(self.len());
                }
                if fields.iter().any(|field| whole_number_in(field).is_some()) {
                    self.add_other_spellings(&fields);
                }
                let has_id = format.vendor.is_some_and(|vendor| vendor.has_event_id(row));
                let row =
                    SurveyedRow { key: hash_of(&fields), private_hash: private_hash(row), has_id };
                return self.rows.push(row.encode());
            }
            Some(_) => (
                format!("it has too many rows: a source with --row-key is limited to {KEYS_MAX}"),
                "split the export among several sources",
            ),
            None => (
                format!(
                    "row {} has no value for --row-key {}: {}",
                    self.len() + 1,
                    names.join(","),
                    excerpt(row)
                ),
                "check the field names, which are case-sensitive, or add a field that every row has; a CSV file needs --csv",
            ),
        };
        self.problem = Some(FileProblem::new(ProblemKind::Unfit, rule, hint));
    }

    fn add_other_spellings(&mut self, fields: &[String]) {
        for fraction in FRACTIONS {
            let respell = |field: &String| match whole_number_in(field) {
                Some(number) => [number, fraction].concat(),
                None => field.clone(),
            };
            let other = Vec::from_iter(fields.iter().map(respell));
            if other != fields {
                let mut record = [0; 20];
                record[..16].copy_from_slice(&hash_of(&other));
                record[16..].copy_from_slice(&(self.len() as u32).to_le_bytes());
                self.other_spellings.push(record);
            }
        }
    }

    /// Finds the repeated keys and the duplicates. Returns the problem of a row that has no key.
    ///
    /// # Errors
    /// As [`Spool::get`], like all methods below.
    pub(super) fn finish(&mut self) -> Result<Option<FileProblem>, Error> {
        let (mut repeated, mut part) = (HashSet::new(), Vec::new());
        for pass in 0..SORT_PASSES {
            part.clear();
            self.for_each(|_, key| {
                if key[0] % SORT_PASSES == pass {
                    part.push(u128::from_be_bytes(key));
                }
            })?;
            part.sort_unstable();
            let groups = part.chunk_by(u128::eq).filter(|group| group.len() > 1);
            repeated.extend(groups.map(|group| group[0].to_be_bytes()));
        }
        let (mut seen, mut index) = (HashSet::new(), 0);
        self.rows.try_for_each(|record| {
            let SurveyedRow { key, private_hash, has_id } = SurveyedRow::decode(record);
            if has_id && repeated.contains(&key) && !seen.insert((key, private_hash)) {
                self.duplicates.insert(index);
            }
            index += 1;
            Ok(())
        })?;
        self.repeated = repeated;
        Ok(self.problem.clone())
    }

    /// The number of rows.
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Visits the key of each row, in order.
    pub(super) fn for_each(&self, mut visit: impl FnMut(RowIndex, KeyHash)) -> Result<(), Error> {
        let mut index = 0;
        self.rows.try_for_each(|record| {
            visit(index, SurveyedRow::decode(record).key);
            index += 1;
            Ok(())
        })
    }

    /// The first row whose key is known only in another spelling.
    pub(super) fn first_respelled(
        &self,
        is_known: impl Fn(&KeyHash) -> bool,
    ) -> Result<Option<RowIndex>, Error> {
        let mut first = None;
        self.other_spellings.try_for_each(|record| {
            let index = u32::from_le_bytes(bytes_at(record, 16)) as RowIndex;
            if first.is_none() && is_known(&bytes_at(record, 0)) && !is_known(&self.row(index)?.key)
            {
                first = Some(index);
            }
            Ok(())
        })?;
        Ok(first)
    }

    /// # Errors
    /// Also if the survey has seen another row in this place.
    pub(super) fn key_of(&self, row: &Event) -> Result<KeyHash, Error> {
        let surveyed = self.row(index_of(row))?;
        let is_same = surveyed.private_hash == private_hash(&row.bytes[..]);
        if is_same { Ok(surveyed.key) } else { Err(Error::FileChanged) }
    }

    fn row(&self, index: RowIndex) -> Result<SurveyedRow, Error> {
        self.rows.get(index)?.as_ref().map(SurveyedRow::decode).ok_or(Error::FileChanged)
    }
}
