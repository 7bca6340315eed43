//! Counts what a person needs to see a mistake in a conversion or an import.

use std::cmp::Ordering;
use std::fmt::{self, Display};
use std::io;

use scribe_proof::readable;

use crate::key_table::KeyTable;
use crate::time::Time;

/// What some records do to their keys.
#[derive(Default)]
pub struct Summary {
    /// Versions and deletions.
    pub records: u64,
    /// Different keys.
    pub keys: u64,
    /// Keys that have more than one record.
    pub keys_with_versions: u64,
    /// Records that delete their key.
    pub deletions: u64,
    /// For each key: its records, and the last one's origin and time.
    seen: KeyTable<7>,
    /// The first and the last time, for each reading of a date.
    spans: [Option<[(Time, String); 2]>; 2],
    /// Whether a date was impossible in that reading.
    impossible: [bool; 2],
}

impl Summary {
    /// Counts a record. `time` is its time in the source, or empty.
    ///
    /// # Errors
    /// A temporary file failed.
    pub fn add(&mut self, key: &[u8], deleted: bool, time: &str) -> io::Result<()> {
        self.add_from(key, deleted, time, 0).map(drop)
    }

    /// As [`Summary::add`]. Returns the `origin` of the key's previous record.
    pub(crate) fn add_from(
        &mut self,
        key: &[u8],
        deleted: bool,
        time: &str,
        origin: u64,
    ) -> io::Result<Option<u64>> {
        let parsed = Time::parse(time);
        let earlier = self.seen.update(key, |earlier| {
            let [form, a, b, c, d] = parsed.map(Time::to_numbers).unwrap_or_default();
            [earlier.map_or(1, |[records, ..]| records + 1), origin, form, a, b, c, d]
        })?;
        self.records += 1;
        self.deletions += u64::from(deleted);
        self.keys += u64::from(earlier.is_none());
        self.keys_with_versions += u64::from(matches!(earlier, Some([1, ..])));
        if let Some(parsed) = parsed {
            for (reading, span) in self.spans.iter_mut().enumerate() {
                self.impossible[reading] |= parsed.readings[reading].is_none();
                let span = span.get_or_insert_with(|| [(); 2].map(|()| (parsed, time.to_owned())));
                for (end, beyond) in span.iter_mut().zip([Ordering::Less, Ordering::Greater]) {
                    if parsed.compare(&end.0, reading) == Some(beyond) {
                        end.0 = parsed;
                        time.clone_into(&mut end.1);
                    }
                }
            }
        }
        Ok(earlier.map(|[_, origin, ..]| origin))
    }

    /// Whether the key's last record is older than `time`, however a date such as 01/02/2024 is read.
    ///
    /// # Errors
    /// A temporary file failed.
    pub fn is_older(&mut self, key: &[u8], time: &str) -> io::Result<bool> {
        Ok(self.compare_last(key, time)?.into_iter().flatten().max() == Some(Ordering::Less))
    }

    /// Whether the key's last record is newer than `time`, however a date is read.
    ///
    /// # Errors
    /// A temporary file failed.
    pub fn is_newer(&mut self, key: &[u8], time: &str) -> io::Result<bool> {
        Ok(self.compare_last(key, time)?.into_iter().min() == Some(Some(Ordering::Greater)))
    }

    /// How the key's last record compares with `time`, in each possible reading. Empty if either has no time.
    fn compare_last(&mut self, key: &[u8], time: &str) -> io::Result<Vec<Option<Ordering>>> {
        let last = self.seen.get(key)?.and_then(|[_, _, last @ ..]| Time::from_numbers(last));
        let Some((last, time)) = last.zip(Time::parse(time)) else { return Ok(Vec::new()) };
        let possible = (0..2).filter(|reading| !self.impossible[*reading]);
        Ok(possible.map(|reading| last.compare(&time, reading)).collect())
    }

    /// How many records the key has.
    ///
    /// # Errors
    /// A temporary file failed.
    pub fn records_of(&mut self, key: &[u8]) -> io::Result<u64> {
        Ok(self.seen.get(key)?.map_or(0, |[records, ..]| records))
    }

    /// Whether all records are newer than `time`, however a date is read.
    pub fn begins_after(&self, time: &str) -> bool {
        let Some(time) = Time::parse(time) else { return false };
        let orders = (0..2).filter(|reading| !self.impossible[*reading]).map(|reading| {
            self.spans[reading].as_ref().and_then(|[first, _]| first.0.compare(&time, reading))
        });
        orders.min() == Some(Some(Ordering::Greater))
    }

    /// The earliest and the latest time, as the source wrote them.
    pub fn times(&self) -> Option<(&str, &str)> {
        let [first, last] = self.spans[usize::from(self.impossible[0])].as_ref()?;
        Some((&first.1, &last.1))
    }
}

impl Display for Summary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} records, {} keys, {} keys with several versions, {} deletions",
            self.records, self.keys, self.keys_with_versions, self.deletions
        )?;
        self.times().map_or(Ok(()), |(first, last)| {
            write!(formatter, "; from {} to {}", readable::line(first), readable::line(last))
        })
    }
}
