//! A known row must not become new because a program has rewritten its key.
//!
//! Two rewritings have an exact rule: a whole number gains or loses `.0`, and a long number is rounded. Reformatted dates
//! and stripped zeros have none.

use scribe_events::envelope::value_at;

use super::error::Error;
use super::file_keys::{FRACTIONS, FileKeys, index_of, whole_number_in};
use super::ledger::RowComparer;
use super::reading::{Events, Progress};
use super::repeats::RowNumbers;
use super::row_keys::{KeyHash, key_of};
use super::source::Source;
use super::status::count_of;
use super::survey::SurveyedFile;

pub(super) const DOUBLING: &str = "rows may be doubled, and erased ones may return";
const HINT: &str = "send the vendor's original file, and not one that a spreadsheet or script has saved; to store these rows anyway, append them without --source";

/// The row with each whole number in its key spelled with this fraction. `None` if that changes nothing.
fn respelled(row: &[u8], names: &[String], fraction: &str) -> Option<Vec<u8>> {
    let mut respelled = row.to_vec();
    for name in names {
        let value = value_at(respelled.trim_ascii(), name)?;
        let text = str::from_utf8(value).ok()?.trim_matches('"');
        if let Some(number) = whole_number_in(text) {
            let start = text.as_ptr().addr() - respelled.as_ptr().addr();
            let old_fraction = start + number.len()..start + text.len();
            respelled.splice(old_fraction, fraction.bytes());
        }
    }
    (respelled != row).then_some(respelled)
}

impl Source<'_> {
    /// Returns a warning about rounded keys, as the rest of a sentence about the file.
    ///
    /// # Errors
    /// A rounded number is the whole key of a new row, and therefore identifies none.
    pub(super) fn check_rounded_keys(
        &self,
        keys: &FileKeys,
        numbers: &RowNumbers,
    ) -> Result<Option<String>, Error> {
        let Some(first) = keys.rounded.first() else { return Ok(None) };
        let finding = format!(
            "a --row-key that a spreadsheet has rounded, {} in row {}",
            keys.first_rounded,
            first + 1
        );
        let mut rounded = numbers
            .all(keys)
            .enumerate()
            .filter(|(row, _)| keys.rounded.binary_search(row).is_ok());
        if self.format.row_key.len() == 1
            && rounded.any(|(_, key)| self.keys.place_of(key).is_none())
        {
            return Err(Error::unfit(format!("it has {finding}"), HINT));
        }
        Ok(Some(format!(
            "has {finding}; new rows may pass for known ones, {DOUBLING}\nhint: {HINT}"
        )))
    }

    /// Returns a warning about new keys that are known in another spelling.
    ///
    /// # Errors
    /// The ledger has one of those rows in that spelling, which proves a duplicate.
    pub(super) fn check_respelled_keys(
        &self,
        file: &SurveyedFile,
        keys: &FileKeys,
    ) -> Result<Option<String>, Error> {
        let is_known = |key: &KeyHash| self.keys.place_of(key).is_some();
        let is_respelled =
            |(row, other): &(u32, KeyHash)| !is_known(&keys.keys[*row as usize]) && is_known(other);
        // Only then is the file read again.
        if !keys.other_spellings.iter().any(is_respelled) {
            return Ok(None);
        }
        let names = &self.format.row_key;
        let (mut comparer, mut first) = (RowComparer::new(self.ledger), None);
        let mut events = Events::open(&file.snapshot, &self.format, Progress::default())?;
        while comparer.counts.equal == 0
            && let Some(row) = events.read()?.filter(|row| !file.is_unfinished(row))
        {
            if is_known(&keys.key_of(&row)?) {
                continue;
            }
            for other in FRACTIONS.into_iter().filter_map(|it| respelled(&row.bytes, names, it)) {
                if let Some(place) = key_of(&other, names).and_then(|key| self.keys.place_of(&key))
                {
                    first.get_or_insert(index_of(&row) + 1);
                    comparer.add(other, place)?;
                }
            }
        }
        let (Some(first), counts) = (first, comparer.finish()?) else { return Ok(None) };
        let difference = format!("only in a final `.0`, starting at row {first}");
        if counts.equal > 0 {
            let rule =
                format!("it has rows that were already sent, with keys that differ {difference}");
            return Err(Error::unfit(rule, HINT));
        }
        let rows = count_of(counts.differing + counts.uncompared, "new row");
        Ok(Some(format!(
            "has {rows} with a key that differs from a known one {difference}; {DOUBLING}\nhint: {HINT}"
        )))
    }
}
