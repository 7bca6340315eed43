//! Keys that repeat within a file. With `--keep-repeats`, a key is stored as often as any one file has it.
//!
//! Each occurrence of a key then has a number, and with it a hash of its own. The run, `--dry-run` and `--check` all take
//! the numbers from [`Source::number_repeats`].

use std::collections::{BTreeMap, HashMap, HashSet};

use scribe_client::wire::RECEIPTS_MAX;

use super::error::{Error, FileProblem, ProblemKind};
use super::file_keys::{FileKeys, RowIndex, index_of};
use super::ledger::StoredEvent;
use super::position::Batch;
use super::reading::{Event, Events, Progress};
use super::row_keys::{KeyHash, numbered};
use super::source::Source;
use super::status::count_of;
use super::survey::{SurveyedFile, WholeFile};

/// The hashes under which the rows of one file are stored.
#[derive(Default)]
pub(super) struct RowNumbers {
    /// Only the rows that are not the first occurrence of their key.
    later: HashMap<RowIndex, KeyHash>,
    /// The hash for the row that is waiting for its line end.
    pub(super) waiting_key: Option<KeyHash>,
    /// What the file has that is not sent, as the rest of a sentence about the file.
    pub(super) warning: Option<String>,
}

impl RowNumbers {
    /// # Errors
    /// The file was rewritten after its survey.
    pub(super) fn key_of(&self, file: &SurveyedFile, row: &Event) -> Result<KeyHash, Error> {
        let key = file.whole.as_ref().ok_or(Error::FileChanged)?.keys.key_of(row)?;
        Ok(self.later.get(&index_of(row)).copied().unwrap_or(key))
    }

    /// The hashes for all rows, in their order.
    pub(super) fn all<'a>(&'a self, keys: &'a FileKeys) -> impl Iterator<Item = &'a KeyHash> {
        keys.keys.iter().enumerate().map(|(row, key)| self.later.get(&row).unwrap_or(key))
    }
}

/// The occurrences of one key in a file and in the ledger.
#[derive(Default)]
struct Occurrences {
    rows: Vec<RowIndex>,
    /// The stored rows, in the order of their numbers.
    stored: Vec<StoredEvent>,
    /// The rows that have taken the number of a stored row, by that number.
    taken: BTreeMap<usize, RowIndex>,
}

impl Source<'_> {
    /// Why a file's repeated keys hold it back.
    pub(super) fn objection_to_repeats(&self, file: &SurveyedFile) -> Option<FileProblem> {
        let keys = file.whole.as_ref().filter(|_| !self.keeps_repeats).map(|whole| &whole.keys)?;
        Some(FileProblem::new(
            ProblemKind::Unfit,
            format!("{} differ, but have the same --row-key", keys.first_differing_repeat()?),
            "--keep-repeats stores both; a new source can instead have more fields in its key, such as id,updated_at",
        ))
    }

    pub(super) fn number_repeats(
        &self,
        file: &SurveyedFile,
        WholeFile { keys, waiting_key, .. }: &WholeFile,
    ) -> Result<RowNumbers, Error> {
        // Also without the flag: a waiting repeat has not arrived just because its first occurrence has.
        let count = |key: KeyHash| keys.keys.iter().filter(|own| **own == key).count();
        let waiting_key = waiting_key.map(|key| numbered(key, count(key) + 1));
        let mut numbers = RowNumbers { waiting_key, ..RowNumbers::default() };
        if !self.keeps_repeats {
            numbers.warning = keys.repeats().min().map(|first| format!(
                "has {} equal to an earlier row, as in {first}; only one row of each --row-key is stored\n\
                 hint: if these are separate events, such as two equal charges, run the command again with --keep-repeats",
                count_of(keys.repeats().count() as u64, "row")
            ));
            return Ok(numbers);
        }
        let mut withheld = 0;
        for (key, Occurrences { rows, stored, taken }) in self.match_with_stored(file, keys)? {
            let matched: HashSet<RowIndex> = taken.values().copied().collect();
            let free = (1..).filter(|number| !taken.contains_key(number));
            let others = free.zip(rows.into_iter().filter(|row| !matched.contains(row)));
            // An erased row cannot be compared, so any further row may be that one.
            let has_erased = stored
                .iter()
                .any(|row| row.is_erased() && !matches!(row.place.batch, Batch::Skipped(_)));
            for (number, row) in taken.iter().map(|(number, row)| (*number, *row)).chain(others) {
                if has_erased && number > stored.len() {
                    withheld += 1;
                } else if number > 1 {
                    numbers.later.insert(row, numbered(key, number));
                }
            }
        }
        numbers.warning = (withheld > 0).then(|| format!(
            "has {} with the --row-key of an erased row; such a repeat is not sent, because it may be the erased row\n\
             hint: if it is a new event, append it without --source",
            count_of(withheld, "further row")
        ));
        Ok(numbers)
    }

    /// Finds the keys that repeat in the file or in the ledger, and gives each row that is stored the number that it has there.
    fn match_with_stored(
        &self,
        file: &SurveyedFile,
        keys: &FileKeys,
    ) -> Result<HashMap<KeyHash, Occurrences>, Error> {
        let place = |key: KeyHash, number: usize| self.keys.place_of(&numbered(key, number));
        let mut all = HashMap::<KeyHash, Occurrences>::new();
        for (row, key) in keys.keys.iter().enumerate() {
            if keys.repeated.contains_key(key)
                || place(*key, 1).and_then(|_| place(*key, 2)).is_some()
            {
                all.entry(*key).or_default().rows.push(row);
            }
        }
        let places_of = |key: KeyHash| (1..).map_while(move |number| place(key, number));
        let places = Vec::from_iter(all.keys().copied().flat_map(places_of));
        if places.is_empty() {
            return Ok(all);
        }
        let fetched = places.chunks(RECEIPTS_MAX).map(|part| StoredEvent::fetch(self.ledger, part));
        let mut stored = fetched.collect::<Result<Vec<_>, _>>()?.into_iter().flatten();
        for (key, occurrences) in &mut all {
            occurrences.stored.extend(stored.by_ref().take(places_of(*key).count()));
        }
        // A row that continues an unterminated one gets its number only if no equal row claims it.
        let mut continuations = Vec::new();
        let mut events = Events::open(&file.snapshot, &self.format, Progress::default())?;
        while let Some(row) = events.read()?.filter(|row| !file.is_unfinished(row)) {
            let key = keys.key_of(&row)?;
            let Some(Occurrences { stored, taken, .. }) = all.get_mut(&key) else { continue };
            let free = (1..=stored.len()).filter(|number| !taken.contains_key(number));
            let is_equal =
                |row: &[u8], stored: &StoredEvent| !stored.is_erased() && stored.is_of(row);
            if let Some(number) = free.clone().find(|it| is_equal(&row.bytes, &stored[it - 1])) {
                taken.insert(number, index_of(&row));
                continue;
            }
            for number in free {
                if self.keys.is_completed_by(self.ledger, &numbered(key, number), &row.bytes)? {
                    continuations.push((key, number, index_of(&row)));
                    break;
                }
            }
        }
        for (key, number, row) in continuations {
            all.entry(key).or_default().taken.entry(number).or_insert(row);
        }
        Ok(all)
    }
}
