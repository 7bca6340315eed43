//! Ages, such as that of a hold or of the end of a period, in words.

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

/// Reads an age such as `18mo` or `18 months`, in milliseconds. `m` and `min` mean minutes. An overlong age becomes `u64::MAX`.
pub fn parse_age(text: &str) -> Option<u64> {
    let text = text.trim();
    let (digits, unit) = text.split_at(text.find(|it: char| !it.is_ascii_digit() && it != '_')?);
    let unit = unit.trim_start();
    let symbols = ["y", "mo", "d", "h", "m", "s", "ms"];
    let mut units = UNITS.iter().zip(symbols).map(|((name, ms), symbol)| (*name, symbol, *ms));
    let found = units.find(|it| unit == it.1 || unit.strip_suffix('s').unwrap_or(unit) == it.0);
    let unit_ms = found.map(|it| it.2).or(match unit {
        "w" => Some(7 * 86_400_000),
        "min" => Some(60_000),
        _ => None,
    })?;
    let count = digits.replace('_', "").parse::<u64>().ok().filter(|_| !digits.starts_with('_'))?;
    Some(count.saturating_mul(unit_ms))
}

/// In the longest unit that is exact, such as `18 months`.
pub fn show_age(age_ms: u64) -> String {
    let fits = |(_, unit_ms): &(&str, u64)| age_ms > 0 && age_ms.is_multiple_of(*unit_ms);
    let (name, unit_ms) = UNITS.iter().copied().find(fits).unwrap_or(("second", 1_000));
    counted(age_ms / unit_ms, name)
}
