//! What each log of a described query holds in the time range, whatever the filter, and on which days.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::Range;

use crate::field::{date_of, days_since_1970};
use crate::filter::DAY_MS;

/// The maximum number of days, or months, in the calendars of all logs together.
pub const CALENDAR_CELLS_MAX: usize = 100_000;
/// The day after the year 9999, with one more for the offset of a zone.
const DAYS_END: u32 = 2_932_899;

/// What a calendar counts, from 0 in January 1970. Each unit replaces the one before it if that needs too many cells.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum CalendarUnit {
    /// UTC days.
    #[default]
    Day,
    /// UTC months.
    Month,
    /// Nothing, so the calendars are empty.
    None,
}

impl CalendarUnit {
    /// Its name in JSON and in a signed result.
    pub const fn name(self) -> &'static str {
        match self {
            CalendarUnit::Day => "day",
            CalendarUnit::Month => "month",
            CalendarUnit::None => "none",
        }
    }

    /// The unit with this name.
    pub fn parse(name: &str) -> Option<CalendarUnit> {
        [CalendarUnit::Day, CalendarUnit::Month, CalendarUnit::None]
            .into_iter()
            .find(|it| it.name() == name)
    }

    /// The number of the day or month that contains this time.
    pub fn number_of(self, ms: u64) -> Option<u32> {
        let day = (ms / DAY_MS).min(DAYS_END.into());
        match self {
            CalendarUnit::Day => Some(day as u32),
            CalendarUnit::Month => {
                let (year, month, _) = date_of(day);
                Some((12 * (year - 1970) + month - 1) as u32)
            }
            CalendarUnit::None => None,
        }
    }

    /// The first millisecond of the day or month with this number.
    pub fn start_ms(self, number: u32) -> u64 {
        let number = u64::from(number);
        DAY_MS
            * match self {
                CalendarUnit::Day => number,
                _ => days_since_1970(1970 + number / 12, number % 12 + 1, 1).unwrap_or(0),
            }
    }
}

/// The counts of one log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogCounts {
    /// Its results.
    pub results: u64,
    /// Its events whose time is known to lie inside the time range.
    pub events: u64,
    /// Its events whose time is unknown, or crosses an edge of the range.
    pub untimed: u64,
    /// Its erased or lost versions that are not [early](super::Tally::early).
    pub erased: u64,
    /// The gaps that a source has recorded for it.
    pub gaps: u64,
    /// Its events that are left out, but have an asked name in another field.
    pub others: u64,
    /// Its events that lack a role and could otherwise match, in the order of [`Role::ALL`](crate::filter::Role::ALL).
    pub lacking: [u64; 3],
}

impl LogCounts {
    /// The counts, in the order of a signed result.
    pub(crate) fn counts(&mut self) -> [&mut u64; 9] {
        let LogCounts {
            results,
            events,
            untimed,
            erased,
            gaps,
            others,
            lacking: [who, what, object],
        } = self;
        [results, events, untimed, erased, gaps, others, who, what, object]
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct CoveredLog {
    counts: LogCounts,
    calendar: BTreeSet<u32>,
}

/// The counts and calendars of the logs, by the positions of their descriptions. The number of cells only grows, so the unit
/// does not depend on how the versions are split into pages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Coverage {
    unit: CalendarUnit,
    logs: BTreeMap<usize, CoveredLog>,
    cells: usize,
}

impl Coverage {
    /// Has counted nothing yet.
    pub fn new(unit: CalendarUnit) -> Coverage {
        Coverage { unit, ..Coverage::default() }
    }

    /// The unit of its calendars.
    pub fn unit(&self) -> CalendarUnit {
        self.unit
    }

    /// The logs that have a count above 0, ascending.
    pub fn logs(&self) -> impl Iterator<Item = (usize, LogCounts)> {
        self.logs.iter().map(|(position, log)| (*position, log.counts))
    }

    /// The counts of a log.
    pub fn counts(&self, position: usize) -> LogCounts {
        self.logs.get(&position).map(|log| log.counts).unwrap_or_default()
    }

    /// The longest possible runs of days or months in which a log has events, ascending.
    pub fn runs(&self, position: usize) -> Vec<Range<u32>> {
        let mut runs = Vec::<Range<u32>>::new();
        for number in self.logs.get(&position).into_iter().flat_map(|log| &log.calendar) {
            match runs.last_mut() {
                Some(run) if run.end == *number => run.end += 1,
                _ => runs.push(*number..number + 1),
            }
        }
        runs
    }

    /// Adds a log as a page reports it. `None`, before it allocates, if no node would report it so.
    pub fn insert(
        &mut self,
        position: usize,
        counts: LogCounts,
        runs: &[Range<u32>],
    ) -> Option<()> {
        let cells = runs.iter().fold(0_usize, |sum, run| sum.saturating_add(run.len()));
        let end = self.unit.number_of(u64::MAX).unwrap_or(0);
        let is_valid = counts != LogCounts::default()
            && !self.logs.contains_key(&position)
            && runs.iter().all(|run| !run.is_empty() && run.end <= end + 1)
            && runs.is_sorted_by(|one, next| one.end < next.start)
            && cells <= CALENDAR_CELLS_MAX - self.cells
            && cells as u64 <= counts.events
            && (cells > 0) == (counts.events > 0 && self.unit != CalendarUnit::None);
        is_valid.then(|| {
            let calendar = runs.iter().cloned().flatten().collect();
            self.logs.insert(position, CoveredLog { counts, calendar });
            self.cells += cells;
        })
    }

    #[inline]
    pub(crate) fn count(&mut self, position: usize, mut more: LogCounts) {
        if more != LogCounts::default() {
            let sums = self.logs.entry(position).or_default().counts.counts();
            for (sum, more) in sums.into_iter().zip(more.counts()) {
                *sum = sum.saturating_add(*more);
            }
        }
    }

    /// Notes that a log has an event at this time.
    pub(crate) fn add_time(&mut self, position: usize, ms: u64) {
        let Some(number) = self.unit.number_of(ms) else { return };
        self.cells += usize::from(self.logs.entry(position).or_default().calendar.insert(number));
        if self.cells > CALENDAR_CELLS_MAX {
            let coarser = if self.unit == CalendarUnit::Day {
                CalendarUnit::Month
            } else {
                CalendarUnit::None
            };
            self.coarsen(coarser);
        }
    }

    fn coarsen(&mut self, unit: CalendarUnit) {
        let finer = core::mem::replace(self, Coverage::new(unit));
        self.add(&finer);
    }

    /// Adds the counts and calendars of another page.
    pub fn add(&mut self, page: &Coverage) {
        if page.unit > self.unit {
            self.coarsen(page.unit);
        }
        for (position, log) in &page.logs {
            self.count(*position, log.counts);
            log.calendar
                .iter()
                .for_each(|number| self.add_time(*position, page.unit.start_ms(*number)));
        }
    }

    /// Whether each log has an event wherever it has one in `part`.
    pub(crate) fn has_days_of(&self, part: &Coverage) -> bool {
        let mut both = self.clone();
        both.add(part);
        (both.unit, both.cells) == (self.unit, self.cells)
    }
}
