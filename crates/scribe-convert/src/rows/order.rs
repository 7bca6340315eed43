//! Checks that the rows of each key come oldest first.

use std::cmp::Ordering;

use crate::error::{Error, Result};
use crate::key_table::KeyTable;
use crate::text::shown;
use crate::time::Time;

const HINT: &str = "sort the rows oldest first; or --order newest-first reads them from the end, and --order file \
                    takes the order as it is";

/// `01/02/2024` has two readings. A later `13/02/2024` can rule one out, so the verdict waits for the end.
#[derive(Default)]
pub(super) struct Times {
    /// For each key: the line of its latest time, and that time.
    latest: KeyTable<6>,
    previous: Option<Time>,
    readings: [Reading; 2],
    /// Rows whose time could not be compared with the one before of their key.
    unchecked: u64,
}

#[derive(Default)]
struct Reading {
    impossible: bool,
    step_back: Option<String>,
    /// Two rows of a key with one time. Only the direction of the whole file tells which is newer.
    tie: Option<String>,
    rises: bool,
    falls: bool,
}

impl Times {
    pub(super) fn add(&mut self, line: u64, key: &str, text: &str) -> Result<()> {
        let time = Time::parse(text);
        let earlier = self.latest.update(key.as_bytes(), |earlier| match time {
            Some(time) => {
                let [form, a, b, c, d] = time.to_numbers();
                [line, form, a, b, c, d]
            }
            None => earlier.unwrap_or_default(),
        });
        let earlier = earlier.map_err(Error::scratch)?;
        let Some(time) = time else {
            self.unchecked += u64::from(earlier.is_some());
            return Ok(());
        };
        let mut compared = earlier.is_none();
        for (number, reading) in self.readings.iter_mut().enumerate() {
            reading.impossible |= time.readings[number].is_none();
            let step = self.previous.and_then(|previous| time.compare(&previous, number));
            reading.rises |= step == Some(Ordering::Greater);
            reading.falls |= step == Some(Ordering::Less);
            let Some([other_line, other @ ..]) = earlier else { continue };
            let order = Time::from_numbers(other).and_then(|other| time.compare(&other, number));
            compared |= order.is_some();
            let (fault, relation) = match order {
                Some(Ordering::Less) => (&mut reading.step_back, "which is before the time"),
                Some(Ordering::Equal) => {
                    (&mut reading.tie, "in a file whose times fall, and the same time")
                }
                _ => continue,
            };
            fault.get_or_insert_with(|| {
                format!(
                    "line {line}: the rows of a key go from old to new, found {} for {}, {relation} in line {other_line}",
                    shown(text),
                    shown(key)
                )
            });
        }
        self.unchecked += u64::from(!compared);
        self.previous = Some(time);
        Ok(())
    }

    /// Returns a warning, if some rows were not checked.
    pub(super) fn finish(self) -> Result<Option<String>> {
        let mixed = self.readings.iter().all(|reading| reading.impossible);
        let faults: Vec<_> = (self.readings.into_iter())
            .filter(|reading| mixed || !reading.impossible)
            .map(|reading| {
                reading.step_back.or(reading.tie.filter(|_| reading.falls && !reading.rises))
            })
            .collect();
        let message = match &faults[..] {
            [Some(fault), None] => format!("{fault}, if the day comes before the month"),
            [None, Some(fault)] => format!("{fault}, if the month comes before the day"),
            [Some(fault), ..] => fault.clone(),
            _ => {
                return Ok((self.unchecked > 0).then(|| {
                    format!(
                        "warning: the order of {} versions was not checked: their times are missing or have an unknown form",
                        self.unchecked
                    )
                }));
            }
        };
        Err(Error::input(message).hint(HINT))
    }
}
