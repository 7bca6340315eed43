//! What a query counts.

use alloc::collections::btree_map::{BTreeMap, Entry};
use alloc::string::String;
use alloc::vec::Vec;

use super::coverage::Coverage;
use super::names::NameCounts;

/// Most different values that a query counts, in all of its pages together.
pub const GROUPS_MAX: usize = 5_000_000;
/// Most bytes of these values together.
pub const GROUP_BYTES_MAX: usize = 256 << 20;
/// Most different values of one result. A page cannot end inside a result, so this bounds a node's memory.
const RESULT_VALUES_MAX: usize = 10_000;

/// Why a version may or may not be a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Undecided {
    /// Its value is recorded as lost.
    Lost,
    /// Its value was erased on purpose.
    Erased,
    /// The filter needs something of its value that cannot be read.
    Unreadable,
    /// It matches the filter, but its time is not known to lie inside or outside the period.
    Untimed,
}

impl Undecided {
    /// Its name in JSON, and in all clients.
    pub const fn name(self) -> &'static str {
        match self {
            Undecided::Lost => "lost",
            Undecided::Erased => "erased",
            Undecided::Unreadable => "unreadable",
            Undecided::Untimed => "untimed",
        }
    }
}

/// The counts of a query, or of one of its pages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tally {
    /// Versions that match, inside the period.
    pub results: u64,
    /// Puts with a value that are not known to lie outside the period.
    pub events: u64,
    /// See [`Undecided::Lost`].
    pub lost: u64,
    /// See [`Undecided::Erased`].
    pub erased: u64,
    /// See [`Undecided::Unreadable`].
    pub unreadable: u64,
    /// See [`Undecided::Untimed`].
    pub untimed: u64,
    /// Those of `events` whose time has no known zone. With rules 1, it counts as UTC.
    pub zoneless: u64,
    /// Those of `events` that would match if a word also looked at their metadata, and at the names and the punctuation of their JSON.
    pub in_names: u64,
    /// Undecided versions that were appended over a day before the period began.
    pub early: u64,
    /// Those of `events` whose time is over a day after their appending, such as a due date.
    pub ahead: u64,
    /// Each field that the query names, except `@key` and `@kind`.
    pub fields: Vec<FieldCount>,
    /// Results whose value is erased or lost. This and the following are counted only by rules 3.
    pub erased_results: u64,
    /// Gaps that sources have recorded for the query's keys.
    pub gaps: u64,
    /// In a described query: what each log holds.
    pub coverage: Coverage,
    /// In a described query: how its names were found.
    pub names: NameCounts,
}

/// How many of the period's events have a field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FieldCount {
    /// The field, as a filter has it.
    pub name: String,
    /// Events with a text there.
    pub events: u64,
    /// Events with an object there: they have texts only below it. For a role: the events that lack it, and could otherwise match.
    pub objects: u64,
}

impl FieldCount {
    /// The counts of a field.
    pub fn new(name: String, events: u64, objects: u64) -> FieldCount {
        FieldCount { name, events, objects }
    }
}

impl Tally {
    /// What to tell the user if [`Tally::in_names`] is above 0.
    pub const IN_NAMES: &'static str = "A word looks only at values. Some other events have it in their metadata, in the name of a field, or across the quotes of their JSON: @meta.NAME:x finds metadata, NAME:* a field, and NAME:x its value.";

    /// Adds the counts of another page of the same query.
    pub fn add(&mut self, page: &Tally) {
        let add = |sum: &mut u64, more: u64| *sum = sum.saturating_add(more);
        add(&mut self.results, page.results);
        add(&mut self.events, page.events);
        add(&mut self.lost, page.lost);
        add(&mut self.erased, page.erased);
        add(&mut self.unreadable, page.unreadable);
        add(&mut self.untimed, page.untimed);
        add(&mut self.zoneless, page.zoneless);
        add(&mut self.in_names, page.in_names);
        add(&mut self.early, page.early);
        add(&mut self.ahead, page.ahead);
        add(&mut self.erased_results, page.erased_results);
        add(&mut self.gaps, page.gaps);
        self.coverage.add(&page.coverage);
        self.names.add(&page.names);
        for (at, field) in page.fields.iter().enumerate() {
            match self.fields.get_mut(at) {
                Some(sum) => {
                    add(&mut sum.events, field.events);
                    add(&mut sum.objects, field.objects);
                }
                None => self.fields.push(field.clone()),
            }
        }
    }

    /// The versions that could be results, too.
    pub fn undecided(&self) -> u64 {
        [self.lost, self.erased, self.unreadable, self.untimed]
            .into_iter()
            .fold(0, u64::saturating_add)
    }

    /// Whether there are undecided versions, but each would need a time over a day ahead to match, and no event of the
    /// period has such a time. Retention leaves this state.
    pub fn has_only_early(&self) -> bool {
        self.early > 0 && self.early == self.undecided() && self.ahead == 0
    }

    /// The fields that no event of the period has. They may be mistyped.
    pub fn missing_fields(&self) -> impl Iterator<Item = &FieldCount> {
        self.fields.iter().filter(|field| field.events == 0)
    }

    pub(crate) fn count_of(&mut self, reason: Undecided) -> &mut u64 {
        match reason {
            Undecided::Lost => &mut self.lost,
            Undecided::Erased => &mut self.erased,
            Undecided::Unreadable => &mut self.unreadable,
            Undecided::Untimed => &mut self.untimed,
        }
    }
}

/// A field has too many values to count them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the field has too many values to count: the limits are {RESULT_VALUES_MAX} in one result, and {GROUPS_MAX} or {} MiB in all results",
    GROUP_BYTES_MAX >> 20
)]
#[non_exhaustive]
pub struct TooManyValues;

impl TooManyValues {
    /// What to do.
    pub const HINT: &'static str =
        "narrow the filter or the period, or count by a field with fewer values";
}

/// How many results have each text of a field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Groups {
    counts: BTreeMap<String, u64>,
    bytes: usize,
    /// Results without a text there.
    pub without: u64,
}

impl Groups {
    /// Counts one result by [its texts](crate::filter::Field::texts). A text that it has twice counts once.
    ///
    /// # Errors
    /// The result has too many values, or there are too many now.
    pub fn count(&mut self, mut texts: Vec<String>) -> Result<(), TooManyValues> {
        self.without += u64::from(texts.is_empty());
        texts.sort_unstable();
        texts.dedup();
        if texts.len() > RESULT_VALUES_MAX {
            return Err(TooManyValues);
        }
        texts.into_iter().try_for_each(|text| self.add(text, 1))
    }

    /// Adds the count of one value.
    ///
    /// # Errors
    /// There are too many values now.
    pub fn add(&mut self, value: String, count: u64) -> Result<(), TooManyValues> {
        let (values, bytes) = (self.counts.len() + 1, self.bytes + value.len());
        match self.counts.entry(value) {
            Entry::Occupied(mut sum) => *sum.get_mut() = sum.get().saturating_add(count),
            Entry::Vacant(_) if values > GROUPS_MAX || bytes > GROUP_BYTES_MAX => {
                return Err(TooManyValues);
            }
            Entry::Vacant(place) => {
                place.insert(count);
                self.bytes = bytes;
            }
        }
        Ok(())
    }

    /// Adds all counts of `other`.
    ///
    /// # Errors
    /// There are too many values now.
    pub fn add_all(&mut self, other: Groups) -> Result<(), TooManyValues> {
        self.without = self.without.saturating_add(other.without);
        other.counts.into_iter().try_for_each(|(value, count)| self.add(value, count))
    }

    /// The number of different values and their bytes, as they would be after [adding](Self::add_all) `other`.
    pub fn size_with(&self, other: &Groups) -> (usize, usize) {
        let added = other.counts.keys().filter(|value| !self.counts.contains_key(*value));
        added.fold((self.counts.len(), self.bytes), |(values, bytes), value| {
            (values + 1, bytes + value.len())
        })
    }

    /// The values with their counts: the largest count first, then in byte order.
    pub fn sorted(&self) -> Vec<(&str, u64)> {
        let mut all: Vec<_> =
            self.counts.iter().map(|(value, count)| (&value[..], *count)).collect();
        all.sort_by_key(|(_, count)| core::cmp::Reverse(*count));
        all
    }
}
