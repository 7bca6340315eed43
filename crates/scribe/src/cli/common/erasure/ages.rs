//! The age of a hold or a rule. Laws count in months and years, so `m` is not taken for minutes, and each age is spelled out.

pub(crate) use scribe_proof::age::show_age;

use crate::cli::common::searching::filter::parse_moment_or_age;
use crate::cli::settings::units::parse_count;

/// For clap: `18mo`, or as [`show_age`] prints it.
pub(crate) fn parse_age(text: &str) -> Result<u64, String> {
    expect_clear_unit(text)?;
    let zero = parse_count(text).ok().filter(|count| *count == 0);
    let age_ms = scribe_proof::age::parse_age(text).filter(|ms| *ms < u64::MAX).or(zero);
    age_ms.ok_or_else(|| {
        "a time is a whole number with a unit: ms, s, min, h, d, mo (months) or y (365.25 days)"
            .into()
    })
}

/// For clap: an end of the period in which an order erases.
pub(crate) fn parse_period_end(text: &str) -> Result<u64, String> {
    expect_clear_unit(text)?;
    parse_moment_or_age(text).map_err(|error| error.to_string())
}

fn expect_clear_unit(text: &str) -> Result<(), String> {
    match text.trim().strip_suffix('m').map(str::trim_end) {
        Some(count) if parse_count(count).is_ok() => {
            Err(format!("`m` is ambiguous: write {count}mo for months, or {count}min for minutes"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_is_spelled_out_and_parses_to_the_same_number() {
        let ages = [
            ("10y", "10 years"),
            ("18mo", "18 months"),
            ("12mo", "1 year"),
            ("90d", "90 days"),
            ("18min", "18 minutes"),
            ("1ms", "1 millisecond"),
            ("0", "0 seconds"),
        ];
        for (typed, shown) in ages {
            assert_eq!(show_age(parse_age(typed).unwrap()), shown);
            assert_eq!(parse_age(shown), parse_age(typed));
        }
        for wrong in ["", "y", "mo", "90", "1.5y", "3M", "18m", "18 m", "99999999999y"] {
            assert!(parse_age(wrong).is_err(), "{wrong}");
        }
    }
}
