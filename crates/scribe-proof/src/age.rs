//! The age of a hold or a rule, in words.

use alloc::string::String;

use crate::query::counted;

/// Each unit with its milliseconds, the longest first. A year has 365.25 days, and a month is a twelfth of that.
pub const UNITS: &[(&str, u64)] = &[
    ("year", 31_557_600_000),
    ("month", 2_629_800_000),
    ("day", 86_400_000),
    ("hour", 3_600_000),
    ("minute", 60_000),
    ("second", 1_000),
    ("millisecond", 1),
];

/// In the longest unit that is exact, such as `18 months`.
pub fn show_age(age_ms: u64) -> String {
    let fits = |(_, unit_ms): &(&str, u64)| age_ms > 0 && age_ms.is_multiple_of(*unit_ms);
    let (name, unit_ms) = UNITS.iter().copied().find(fits).unwrap_or(("second", 1_000));
    counted(age_ms / unit_ms, name)
}
