//! Which rows of a file the ledger has. A row is skipped only for an equal row with its key, or for an erased one.
//!
//! Each stored row of a key is an *occurrence*, with a number and a hash of its own. An occurrence stands for one row of a
//! file, so equal rows are stored as often as any one file has them, unless they have a vendor's event ID. The run, `--dry-run` and `--check` all ask
//! [`Source::match_rows`].
//!
//! Receipts show which rows have the stored bytes. Only the other rows are compared with the stored values, which needs
//! the permission to read the stream. Nothing of a comparison is stored, so nothing confirms a guess after an erasure.

use std::collections::{HashMap, VecDeque};

use scribe_client::ErrorCode;
use scribe_client::wire::RECEIPTS_MAX;
use scribe_convert::shell_word;

use super::equality::{RowDigest, digest_of};
use super::error::Error;
use super::file_keys::{FileKeys, RowIndex, index_of};
use super::files::reading::{Event, Events, Progress};
use super::files::survey::{SurveyedFile, WholeFile};
use super::ledger::{PENDING_LENGTH_MAX, StoredEvent};
use super::position::Batch;
use super::row_keys::{KeyHash, numbered};
use super::source::Source;

/// What becomes of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Fate {
    New,
    /// The ledger has an equal row.
    Stored,
    /// A row with its key is erased, and cannot be compared. This may be that row, or a later form of it.
    Erased,
    /// `--from-end` has left out a row with its key.
    Skipped,
    /// It repeats an earlier row of its file, with the same event ID.
    Duplicate,
}

/// What the ledger has of one file's rows.
#[derive(Default)]
pub(crate) struct RowMatches {
    pub(super) fates: Vec<Fate>,
    /// The hashes of the new rows that are not the first occurrence of their key.
    later: HashMap<RowIndex, KeyHash>,
    /// The rows that continue a stored row without a line end, each with the index of that row.
    pub(super) continuations: HashMap<RowIndex, u64>,
    /// The hash for the row that is waiting for its line end.
    pub(super) waiting_key: Option<KeyHash>,
}

impl RowMatches {
    /// The row's fate, and the hash under which it is stored if it is new.
    ///
    /// # Errors
    /// The file was rewritten after its survey.
    pub(super) fn of(&self, file: &SurveyedFile, row: &Event) -> Result<(Fate, KeyHash), Error> {
        let key = file.whole.as_ref().ok_or(Error::FileChanged)?.keys.key_of(row)?;
        let row = index_of(row);
        Ok((self.fates[row], self.later.get(&row).copied().unwrap_or(key)))
    }
}

/// The stored rows of one key that no row of the file has claimed, and the rows that have found none.
#[derive(Default)]
struct Occurrences {
    unclaimed: VecDeque<StoredEvent>,
    /// How many rows `--from-end` has left out.
    skipped: usize,
    has_erased: bool,
    unmatched: Vec<(RowIndex, RowDigest)>,
}

impl Occurrences {
    fn add(&mut self, stored: StoredEvent) {
        match stored.place.batch {
            Batch::Skipped(_) => self.skipped += 1,
            _ if stored.has_erased_part() => self.has_erased = true,
            _ => self.unclaimed.push_back(stored),
        }
    }
}

struct Matcher<'m, 'a> {
    source: &'m Source<'a>,
    keys: &'m FileKeys,
    /// The keys that have further rows in the file, or unmatched ones.
    open: HashMap<KeyHash, Occurrences>,
    found: RowMatches,
}

impl Source<'_> {
    /// This process has already found or sent the first `settled` rows.
    ///
    /// # Errors
    /// Also if it cannot be determined whether a row is new.
    pub(super) fn match_rows(
        &self,
        file: &SurveyedFile,
        whole: &WholeFile,
        settled: usize,
    ) -> Result<RowMatches, Error> {
        let keys = &whole.keys;
        let (mut has_known_key, mut waiting_count) = (false, 0);
        keys.for_each(|_, key| {
            has_known_key = has_known_key || self.keys.place_of(&key).is_some();
            waiting_count += usize::from(Some(key) == whole.waiting_key);
        })?;
        let found = RowMatches {
            fates: vec![Fate::New; keys.len()],
            waiting_key: whole.waiting_key.map(|key| numbered(key, waiting_count + 1)),
            ..RowMatches::default()
        };
        let mut matcher = Matcher { source: self, keys, open: HashMap::new(), found };
        keys.duplicates.iter().for_each(|row| matcher.found.fates[*row] = Fate::Duplicate);
        if has_known_key {
            matcher.match_bytes(file, settled)?;
            matcher.match_values()?;
            matcher.settle_the_rest(whole.unterminated_row.map(|row| row as usize - 1))?;
        }
        matcher.number_new_rows()
    }
}

impl Matcher<'_, '_> {
    fn match_bytes(&mut self, file: &SurveyedFile, settled: usize) -> Result<(), Error> {
        let mut events = Events::open(&file.snapshot, self.source.format(), Progress::default())?;
        let (mut rows, mut length) = (Vec::new(), 0);
        while let Some(row) = events.read()?.filter(|row| !file.is_unfinished(row)) {
            let key = self.keys.key_of(&row)?;
            if self.source.keys.place_of(&key).is_none()
                || self.keys.duplicates.contains(&index_of(&row))
            {
                continue;
            }
            // The rows of a repeated key must claim their occurrences again, or a later one would.
            if index_of(&row) < settled && !self.keys.repeated.contains(&key) {
                self.found.fates[index_of(&row)] = Fate::Stored;
                continue;
            }
            length += row.bytes.len();
            rows.push((key, row));
            if rows.len() == 2 * RECEIPTS_MAX || length >= PENDING_LENGTH_MAX {
                self.claim(&std::mem::take(&mut rows))?;
                length = 0;
            }
        }
        self.claim(&rows)
    }

    /// Gives each row a stored one that has its bytes.
    fn claim(&mut self, rows: &[(KeyHash, Event)]) -> Result<(), Error> {
        let Source { keys: known, ledger, .. } = self.source;
        let mut wanted = Vec::new();
        for (key, _) in rows {
            self.open.entry(*key).or_insert_with(|| {
                wanted.extend(known.places_of(*key).map(|place| (*key, place)));
                Occurrences::default()
            });
        }
        for part in wanted.chunks(2 * RECEIPTS_MAX) {
            let stored = StoredEvent::fetch(*ledger, &Vec::from_iter(part.iter().map(|it| it.1)))?;
            for ((key, _), stored) in part.iter().zip(stored) {
                self.open.entry(*key).or_default().add(stored);
            }
        }
        for (key, row) in rows {
            let Occurrences { unclaimed, unmatched, .. } = self.open.entry(*key).or_default();
            if let Some(place) = unclaimed.iter().position(|stored| stored.is_of(&row.bytes)) {
                unclaimed.remove(place);
                self.found.fates[index_of(row)] = Fate::Stored;
                if !self.keys.repeated.contains(key) {
                    self.open.remove(key);
                }
                continue;
            }
            unmatched.push((index_of(row), digest_of(&row.bytes)));
            let shorter = unclaimed.iter().find(|it| known.is_continued_by(it, &row.bytes));
            self.found.continuations.extend(shorter.map(|it| (index_of(row), it.place.index)));
        }
        Ok(())
    }

    /// Gives each remaining row a stored one that is equal although its bytes differ.
    fn match_values(&mut self) -> Result<(), Error> {
        let Source { ledger, catalog, .. } = self.source;
        let stream = &self.source.header().stream;
        self.open.retain(|_, it| !it.unmatched.is_empty());
        // The rows of an erased key are skipped whether they are equal or not.
        let mut open = Vec::from_iter(self.open.values_mut().filter(|it| !it.has_erased));
        open.retain(|it| !it.unclaimed.is_empty());
        let Some(first) = open.iter().map(|it| it.unmatched[0].0).min() else { return Ok(()) };
        let mut stored = Vec::from_iter(open.iter().flat_map(|it| &it.unclaimed));
        stored.sort_by_key(|it| it.place.index);
        // A position ends each transaction that has rows.
        let size = catalog.newest_index().map_or(0, |index| index + 1);
        let digests = match ledger.digests(stream, &stored, size) {
            Err(Error::Ledger(error)) if error.code() == Some(ErrorCode::Forbidden) => {
                return Err(Error::unfit(
                    format!(
                        "row {} has a known --row-key and other bytes, and this token may not read {stream} to compare the two",
                        first + 1
                    ),
                    &format!(
                        "add --read {} to this principal with `scribe access change`",
                        shell_word(stream)
                    ),
                ));
            }
            digests => digests?,
        };
        let digests: HashMap<u64, RowDigest> =
            stored.iter().map(|it| it.place.index).zip(digests).collect();
        for Occurrences { unclaimed, unmatched, .. } in open {
            unmatched.retain(|(row, digest)| {
                let equal = unclaimed.iter().position(|it| digests[&it.place.index] == *digest);
                if let Some(place) = equal {
                    unclaimed.remove(place);
                    self.found.fates[*row] = Fate::Stored;
                }
                equal.is_none()
            });
        }
        Ok(())
    }

    /// Decides about the rows that equal no stored row. `unterminated` is the file's last row, if it has no line end.
    fn settle_the_rest(&mut self, unterminated: Option<RowIndex>) -> Result<(), Error> {
        for Occurrences { unclaimed, skipped, has_erased, unmatched } in self.open.values() {
            for (place, (row, _)) in unmatched.iter().enumerate() {
                if *has_erased {
                    self.found.fates[*row] = Fate::Erased;
                } else if place < *skipped {
                    self.found.fates[*row] = Fate::Skipped;
                } else if Some(*row) == unterminated
                    && !unclaimed.is_empty()
                    && !self.found.continuations.contains_key(row)
                {
                    return Err(Error::unfit(
                        "its last row has no line end, and differs from the stored row with its --row-key, so it may be cut off",
                        super::files::survey::LINE_END_HINT,
                    ));
                }
            }
        }
        Ok(())
    }

    /// The rows are sent in their order, so an interrupted run leaves no hole among the numbers of a key.
    fn number_new_rows(mut self) -> Result<RowMatches, Error> {
        let mut counts = HashMap::new();
        self.keys.for_each(|row, key| {
            let is_first =
                || !self.keys.repeated.contains(&key) && self.source.keys.place_of(&key).is_none();
            if self.found.fates[row] == Fate::New && !is_first() {
                let count = counts.entry(key).or_insert_with(|| self.source.keys.count_of(key));
                *count += 1;
                self.found.later.insert(row, numbered(key, *count));
            }
        })?;
        Ok(self.found)
    }
}
