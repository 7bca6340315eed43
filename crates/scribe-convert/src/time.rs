//! Reads a source's time just far enough to compare it with another. The ledger keeps the text as it is.

use std::cmp::Ordering;

const NANOSECONDS: i128 = 1_000_000_000;
const DAY: i128 = 86_400 * NANOSECONDS;
const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// Seconds, milliseconds, a spreadsheet's days: any count that rises with time.
    Number = 1,
    Date,
    Local,
    Zoned,
}

/// A time in two readings: with the day before the month, and after it. Most forms give the same for both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Time {
    pub(crate) form: Form,
    /// Nanoseconds; `None` if there is no such date.
    pub(crate) readings: [Option<i128>; 2],
}

impl Time {
    pub(crate) fn parse(text: &str) -> Option<Time> {
        let text = text.trim();
        if let Some(number) = decimal(text) {
            return Some(Time { form: Form::Number, readings: [Some(number); 2] });
        }
        let (date, clock) = match text.find(':') {
            None => (text, None),
            Some(colon) => {
                let hour = text[..colon].trim_end_matches(|c: char| c.is_ascii_digit()).len();
                // Web servers write 10/Oct/2024:13:55:36.
                let start = if colon - hour == 4 { colon + 1 } else { hour };
                (&text[..start], Some(parse_clock(&text[start..])?))
            }
        };
        let (form, since_midnight) = clock.unwrap_or((Form::Date, 0));
        let readings = parse_date(date)?.map(|days| Some(days? * DAY + since_midnight));
        readings.iter().any(Option::is_some).then_some(Time { form, readings })
    }

    /// `None` if the two cannot be compared without a guess.
    pub(crate) fn compare(&self, other: &Time, reading: usize) -> Option<Ordering> {
        let (one, another) = (self.readings[reading]?, other.readings[reading]?);
        let comparable = self.form == other.form
            || ![self.form, other.form].contains(&Form::Number) && (one - another).abs() >= 2 * DAY;
        comparable.then(|| one.cmp(&another))
    }

    pub(crate) fn to_numbers(self) -> [u64; 5] {
        let [one, other] = self.readings.map(|reading| reading.unwrap_or(i128::MIN));
        [self.form as u64, (one >> 64) as u64, one as u64, (other >> 64) as u64, other as u64]
    }

    pub(crate) fn from_numbers([form, a, b, c, d]: [u64; 5]) -> Option<Time> {
        let forms = [Form::Number, Form::Date, Form::Local, Form::Zoned];
        let reading = |(high, low)| {
            Some(i128::from(high as i64) << 64 | i128::from(low)).filter(|at| *at != i128::MIN)
        };
        let form = forms.into_iter().find(|known| *known as u64 == form)?;
        Some(Time { form, readings: [(a, b), (c, d)].map(reading) })
    }
}

fn digits(text: &str) -> Option<i128> {
    (text.len() <= 20 && text.bytes().all(|byte| byte.is_ascii_digit()))
        .then(|| text.parse().ok())?
}

/// A number with or without a fraction, times 10^9.
fn decimal(text: &str) -> Option<i128> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, "0"));
    Some(
        digits(whole)? * NANOSECONDS
            + digits(fraction)? * NANOSECONDS / 10_i128.pow(fraction.len() as u32),
    )
}

/// Days since 1970 in both readings.
fn parse_date(text: &str) -> Option<[Option<i128>; 2]> {
    let text = text.trim_end_matches(['T', 't']);
    let (mut numbers, mut month) = (Vec::new(), None);
    for word in text.split([' ', '-', '/', '.', ',', ':']).filter(|word| !word.is_empty()) {
        match digits(word) {
            Some(number) => numbers.push((number, word.len())),
            // Any other word is taken as the day of the week.
            None => {
                let start = word.get(..3).unwrap_or_default();
                month = MONTHS.iter().position(|name| name.eq_ignore_ascii_case(start)).or(month);
            }
        }
    }
    let days = |(year, length): (i128, usize), month: i128, day: i128| {
        let year = match (length, year) {
            (4, _) => year,
            (2, ..70) => 2_000 + year,
            (2, _) => 1_900 + year,
            _ => return None,
        };
        let date =
            jiff::civil::Date::new(year as i16, month.try_into().ok()?, day.try_into().ok()?)
                .ok()?;
        Some(i128::from(date.duration_since(jiff::civil::date(1970, 1, 1)).as_hours() / 24))
    };
    Some(match (&numbers[..], month) {
        (&[year @ (_, 4), (day, _)] | &[(day, _), year], Some(month)) => {
            [days(year, month as i128 + 1, day); 2]
        }
        (&[year @ (_, 4), (month, _), (day, _)], None) => [days(year, month, day); 2],
        (&[(day, _), (month, _), year], None) if text.contains('.') => [days(year, month, day); 2],
        (&[(one, _), (other, _), year], None) => [days(year, other, one), days(year, one, other)],
        _ => return None,
    })
}

/// Reads `9:30`, `09:30:00.5 PM` or `09:30:00+01:00`, as nanoseconds since midnight.
fn parse_clock(text: &str) -> Option<(Form, i128)> {
    let end = text.find(|c: char| !c.is_ascii_digit() && !":.,".contains(c)).unwrap_or(text.len());
    let mut parts = text[..end].splitn(3, ':');
    let (mut hour, minute) = (digits(parts.next()?)?, digits(parts.next()?)?);
    let seconds = decimal(parts.next().unwrap_or("0"))?;
    let rest = text[end..].trim().to_ascii_uppercase();
    let mut zone = rest.as_str();
    for (half, start) in [("AM", 0), ("PM", 12)] {
        if let Some(after) = zone.strip_prefix(half) {
            (hour, zone) = (hour % 12 + start, after.trim());
        }
    }
    let local = (hour * 60 + minute) * 60 * NANOSECONDS + seconds;
    let offset = zone.trim_start_matches("UTC").trim_start_matches("GMT");
    let offset = offset.split([' ', '[']).next()?.replace(':', "");
    let sign = match offset.as_bytes().first() {
        None if !zone.is_empty() => return Some((Form::Zoned, local)),
        _ if offset == "Z" => return Some((Form::Zoned, local)),
        Some(b'+') => 1,
        Some(b'-') => -1,
        // A name such as CST has several meanings.
        _ => return Some((Form::Local, local)),
    };
    let number = digits(&offset[1..])?;
    let seconds = match offset.len() - 1 {
        1 | 2 => number * 3_600,
        3 | 4 => number / 100 * 3_600 + number % 100 * 60,
        _ => number / 10_000 * 3_600 + number / 100 % 100 * 60 + number % 100,
    };
    Some((Form::Zoned, local - sign * seconds * NANOSECONDS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_time_are_equal() {
        for spellings in [
            &["2024-03-01T13:30:00Z", "2024-03-01 14:30:00+01", "2024-03-01T08:00:00.000-05:30"][..],
            &[
                "Fri, 01 Mar 2024 13:30:00 GMT",
                "01/Mar/2024:15:30:00 +0200",
                "2024-03-01 13:30 UTC",
            ],
            &["2024-03-01 13:30", "01.03.2024 13:30:00", "March 1, 2024 1:30 PM", "2024/3/1 13:30"],
            &["2024-10-01", "1-Oct-24", "1.10.2024", "2024 Oct 1"],
            &["45352.5", "45352,50"],
        ] {
            let first = Time::parse(spellings[0]).unwrap();
            assert_eq!(Time::from_numbers(first.to_numbers()), Some(first));
            for spelling in spellings {
                assert_eq!(Time::parse(spelling), Some(first), "{spelling}");
            }
        }
        for text in ["", "noon", "12:30", "2024-13-01", "é:1", "2024-03-01 1:1+é", "1.2.3"] {
            assert_eq!(Time::parse(text), None, "{text}");
        }
    }
}
