//! Reads one field, and a time, out of a JSON value. `docs/format-search.md` has the rules.
//!
//! Signed root hashes depend on the result for every input. So these rules never change.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::index::parse_decimal;
use crate::json::{Name, Scanner, Token, decode};

/// Longest path, in bytes.
pub const PATH_LENGTH_MAX: usize = 255;

/// Where a field is in a value: `a.b`, or the JSON Pointer `/a/b`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FieldPath {
    text: String,
    parts: Vec<String>,
}

/// Why a text is no path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PathError {
    /// It is empty or too long.
    #[error("a field has 1 to {PATH_LENGTH_MAX} bytes, found {0}")]
    Length(usize),
    /// A dot is at an end, or after another one.
    #[error("a field is names with a dot between them, such as user.name; found an empty name")]
    EmptyName,
    /// A JSON Pointer has a wrong escape.
    #[error("in a JSON Pointer, `~` is written `~0` and `/` is written `~1`; found another `~`")]
    Escape,
}

impl FieldPath {
    /// Reads a path.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub fn parse(text: &str) -> Result<FieldPath, PathError> {
        (1..=PATH_LENGTH_MAX).contains(&text.len()).ok_or(PathError::Length(text.len()))?;
        let parts: Vec<String> = match text.strip_prefix('/') {
            Some(_) if text.split('~').skip(1).any(|rest| !rest.starts_with(['0', '1'])) => {
                return Err(PathError::Escape);
            }
            Some(rest) => {
                rest.split('/').map(|part| part.replace("~1", "/").replace("~0", "~")).collect()
            }
            None if text.split('.').any(str::is_empty) => return Err(PathError::EmptyName),
            None => text.split('.').map(String::from).collect(),
        };
        Ok(FieldPath { text: text.into(), parts })
    }

    /// The path as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// What a value has at this path, for people: a string decoded, anything else as its JSON. There are several if an
    /// object has a name twice, and none if the value is no JSON. An index goes by [`read`], not by this.
    pub fn texts_in<'a>(&self, value: &'a [u8]) -> Vec<Cow<'a, str>> {
        let mut found = Vec::new();
        let is_json = Scanner::new(value).is_some_and(|mut scanner| {
            collect(&mut scanner, &self.parts, &mut found).is_some() && scanner.is_at_end()
        });
        if is_json { found } else { Vec::new() }
    }

    /// The nanoseconds that an index cuts off the time at this path. `None` if the value has no readable time there.
    /// People see results in the order of millisecond, these nanoseconds, and leaf index.
    pub fn nanoseconds_in(&self, value: &[u8]) -> Option<u64> {
        let text = read(value, self, None)?.text;
        parse_time(&text)?;
        let fraction = text.split_once('.').map_or("", |(_, rest)| rest);
        let digits = fraction.bytes().take_while(u8::is_ascii_digit).chain([b'0'; 9]);
        Some(digits.skip(3).take(6).fold(0, |sum, digit| sum * 10 + u64::from(digit - b'0')))
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// What a readable value says.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fields<'a> {
    /// The field's text.
    pub text: Cow<'a, str>,
    /// The time field in milliseconds since 1970, if it has a time.
    pub time_ms: Option<u64>,
}

/// Reads a field and a time field. `None` if the value is not readable.
pub fn read<'a>(
    value: &'a [u8],
    field: &FieldPath,
    time: Option<&FieldPath>,
) -> Option<Fields<'a>> {
    let (mut scanner, mut found) = (Scanner::new(value)?, [None; 2]);
    walk(&mut scanner, [Some(&field.parts), time.map(|time| &time.parts[..])], &mut found)?;
    let text = match found[0].filter(|_| scanner.is_at_end())? {
        Token::Text(raw) => decode(raw),
        Token::Word(word) => Cow::Borrowed(word),
        Token::Null | Token::Nested => return None,
    };
    let time_ms = match found[1] {
        Some(Token::Text(raw)) => parse_time(&decode(raw)),
        _ => None,
    };
    Some(Fields { text, time_ms })
}

/// Reads a value. `paths` has what is left of each path that leads through it.
fn walk<'a>(
    scanner: &mut Scanner<'a>,
    paths: [Option<&[String]>; 2],
    found: &mut [Option<Token<'a>>; 2],
) -> Option<()> {
    let mut seen = [false; 2];
    let token = scanner.value(&mut |scanner, name| {
        let below = paths.map(|path| {
            let (next, rest) = path?.split_first()?;
            is_named(name, next).then_some(rest)
        });
        if below == [None; 2] {
            return scanner.skip().map(drop);
        }
        for (seen, _) in seen.iter_mut().zip(below).filter(|(_, rest)| rest.is_some()) {
            // Parsers differ in which of the two counts, so a writer could hide behind them.
            if core::mem::replace(seen, true) {
                return None;
            }
        }
        walk(scanner, below, found)
    })?;
    for (found, path) in found.iter_mut().zip(paths) {
        if path.is_some_and(<[String]>::is_empty) {
            *found = Some(token);
        }
    }
    Some(())
}

fn is_named(name: Name<'_>, part: &str) -> bool {
    match name {
        Name::Member(raw) => decode(raw) == part,
        Name::Element(number) => parse_decimal(part) == Some(number as u64),
    }
}

/// Reads a value, and adds all that it has at `path`.
fn collect<'a>(
    scanner: &mut Scanner<'a>,
    path: &[String],
    found: &mut Vec<Cow<'a, str>>,
) -> Option<()> {
    let Some((next, rest)) = path.split_first() else {
        let raw = scanner.raw()?;
        let string = raw.strip_prefix('"').and_then(|raw| raw.strip_suffix('"'));
        found.push(string.map_or(Cow::Borrowed(raw), decode));
        return Some(());
    };
    let token = scanner.value(&mut |scanner, name| match is_named(name, next) {
        true => collect(scanner, rest, found),
        false => scanner.skip().map(drop),
    });
    token.map(drop)
}

/// Milliseconds since 1970 of a time with a zone: RFC 3339, or as PostgreSQL prints it.
pub fn parse_time(text: &str) -> Option<u64> {
    time_in_zone(text, b"")
}

/// As [`parse_time`], but a time without a zone is UTC.
pub(crate) fn parse_time_without_zone(text: &str) -> Option<u64> {
    time_in_zone(text, b"Z")
}

fn time_in_zone(text: &str, default_zone: &[u8]) -> Option<u64> {
    let (head, mut rest) = text.as_bytes().split_first_chunk::<19>()?;
    let [_, _, _, _, b'-', _, _, b'-', _, _, b'T' | b't' | b' ', _, _, b':', _, _, b':', _, _] =
        head
    else {
        return None;
    };
    let days = days_since_1970(number(&head[..4])?, number(&head[5..7])?, number(&head[8..10])?)?;
    let second = number(&head[17..]).filter(|second| *second <= 60)?;
    let mut ms = ((days * 1_440 + minutes(&head[11..13], &head[14..16])?) * 60 + second) * 1_000;
    if let Some(fraction) = rest.strip_prefix(b".") {
        let count = fraction.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let kept = count.min(3);
        ms += number(&fraction[..kept]).filter(|_| count > 0)? * 10_u64.pow(3 - kept as u32);
        rest = &fraction[count..];
    }
    let rest = if rest.is_empty() { default_zone } else { rest };
    ms.checked_add_signed(-parse_offset_ms(rest)?)
}

/// Reads `Z`, `+01`, `+0100` or `+01:00`. Offsets east of Greenwich are positive.
pub(crate) fn parse_offset_ms(text: &[u8]) -> Option<i64> {
    let minutes = match *text {
        [b'Z' | b'z'] => 0,
        [b'+' | b'-', h, hh] => minutes(&[h, hh], b"00")?,
        [b'+' | b'-', h, hh, m, mm] | [b'+' | b'-', h, hh, b':', m, mm] => {
            minutes(&[h, hh], &[m, mm])?
        }
        _ => return None,
    };
    Some(minutes as i64 * if text[0] == b'-' { -60_000 } else { 60_000 })
}

/// As [`parse_time`], for an end of a period that a person names. A day such as `2026-03-01` begins at midnight UTC.
pub fn parse_time_or_day(text: &str) -> Option<u64> {
    parse_time(text).or_else(|| parse_time(&alloc::format!("{text}T00:00:00Z")))
}

/// A time in RFC 3339 and UTC, with milliseconds if it has any.
pub fn show_time(ms: u64) -> String {
    let (year, month, day) = date_of(ms / 86_400_000);
    let (hour, minute, second) = (ms / 3_600_000 % 24, ms / 60_000 % 60, ms / 1_000 % 60);
    let fraction = match ms % 1_000 {
        0 => String::new(),
        part => alloc::format!(".{part:03}"),
    };
    alloc::format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}{fraction}Z")
}

/// The year, month and day that lie so many days after 1 January 1970.
pub(crate) fn date_of(days: u64) -> (u64, u64, u64) {
    // Years begin with March here, so the leap day is the last one. 400 years have 146,097 days.
    let days = days + 719_468;
    let day_of_era = days % 146_097;
    let year_of_era =
        (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let since_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * since_march + 2) / 5 + 1;
    (days / 146_097 * 400 + year_of_era + since_march / 10, (since_march + 2) % 12 + 1, day)
}

pub(crate) fn number(digits: &[u8]) -> Option<u64> {
    digits
        .iter()
        .try_fold(0, |sum, digit| Some(sum * 10 + u64::from(char::from(*digit).to_digit(10)?)))
}

fn minutes(hour: &[u8], minute: &[u8]) -> Option<u64> {
    Some(
        number(hour).filter(|hour| *hour < 24)? * 60
            + number(minute).filter(|minute| *minute < 60)?,
    )
}

pub(crate) fn days_since_1970(year: u64, month: u64, day: u64) -> Option<u64> {
    let years = year.checked_sub(1970)?;
    let leap_days = |year: u64| year / 4 - year / 100 + year / 400;
    let february = 28 + leap_days(year) - leap_days(year - 1);
    let lengths = [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let (length, before) = lengths.get(..month as usize)?.split_last()?;
    let in_year = before.iter().sum::<u64>() + day.checked_sub(1).filter(|day| day < length)?;
    Some(365 * years + leap_days(year - 1) - leap_days(1969) + in_year)
}
