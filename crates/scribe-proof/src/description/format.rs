//! Stated time formats, such as `%m/%d/%Y %I:%M %p`.

use alloc::string::String;
use alloc::vec::Vec;

use super::error::{DescriptionError, require};
use crate::field::{days_since_1970, number, parse_offset_ms};
use crate::filter::{DAY_MS, EventTime};

const LENGTH_MAX: usize = 64;
const DIRECTIVES: &[u8] = b"YmdbHIMSpz";
const MONTHS: [&[u8; 3]; 12] = [
    b"jan", b"feb", b"mar", b"apr", b"may", b"jun", b"jul", b"aug", b"sep", b"oct", b"nov", b"dec",
];

/// A format with the directives `%Y %m %d %b %H %I %M %S %p %z`, which mean what they do in `strptime`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TimeFormat {
    text: String,
    items: Vec<Item>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Item {
    /// A letter of [`DIRECTIVES`].
    Directive(u8),
    /// One or more spaces.
    Spaces,
    Literal(u8),
}

impl Item {
    fn is_number(&self) -> bool {
        matches!(
            self,
            Item::Directive(b'Y' | b'm' | b'd' | b'H' | b'I' | b'M' | b'S')
                | Item::Literal(b'0'..=b'9')
        )
    }
}

/// What the directives have read so far.
#[derive(Default)]
struct Parts {
    year: u64,
    month: u64,
    day: u64,
    /// Milliseconds since midnight.
    clock_ms: u64,
    offset_ms: Option<i64>,
}

impl TimeFormat {
    /// Reads a format.
    ///
    /// # Errors
    /// It has an unknown directive, or does not determine a date and a time.
    pub fn parse(text: &str) -> Result<TimeFormat, DescriptionError> {
        require(text.len() <= LENGTH_MAX, "a format is limited to 64 bytes")?;
        require(
            text == text.trim_ascii() && !text.contains(char::is_control),
            "a format must not begin or end with a space, or contain a control character",
        )?;
        let (mut items, mut bytes) = (Vec::new(), text.bytes());
        while let Some(byte) = bytes.next() {
            let item = match byte {
                b'%' => Item::Directive(bytes.next().filter(|it| DIRECTIVES.contains(it)).ok_or(
                    DescriptionError(
                        "the format has a directive other than %Y %m %d %b %H %I %M %S %p and %z",
                    ),
                )?),
                b' ' if items.last() == Some(&Item::Spaces) => continue,
                b' ' => Item::Spaces,
                byte => Item::Literal(byte),
            };
            items.push(item);
        }
        let count = |letters: &[u8]| {
            items
                .iter()
                .filter(|item| matches!(item, Item::Directive(it) if letters.contains(it)))
                .count()
        };
        require(
            [count(b"Y"), count(b"mb"), count(b"d")] == [1; 3],
            "a format needs one year (%Y), one month (%m or %b) and one day (%d)",
        )?;
        require(count(b"I") == count(b"p"), "%I and %p must be used together")?;
        require(
            [count(b"S"), count(b"M"), count(b"HI"), 1].is_sorted() && count(b"z") <= 1,
            "%S needs %M, %M needs %H or %I, and no directive may be repeated",
        )?;
        Ok(TimeFormat { text: text.into(), items })
    }

    /// The format as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Reads a time, which must match the whole trimmed text. Without `%z`, it counts as UTC and is marked as zoneless.
    pub fn read(&self, text: &str) -> Option<EventTime> {
        let text = text.trim_ascii().as_bytes();
        self.read_front(text).filter(|(_, length)| *length == text.len()).map(|(time, _)| time)
    }

    /// Reads the time that a text begins with. Also returns its length in bytes.
    pub(super) fn read_front(&self, text: &[u8]) -> Option<(EventTime, usize)> {
        let (mut rest, mut parts) = (text, Parts::default());
        let mut length_ms = DAY_MS;
        for (at, item) in self.items.iter().enumerate() {
            let next = self.items.get(at + 1);
            match *item {
                Item::Literal(byte) => rest = rest.strip_prefix(&[byte])?,
                Item::Spaces => {
                    let count = rest.iter().take_while(|byte| **byte == b' ').count();
                    rest.split_off(..count).filter(|spaces| !spaces.is_empty())?;
                }
                Item::Directive(letter) => {
                    let is_padded =
                        self.items[..at].last().into_iter().chain(next).any(Item::is_number);
                    parts.read(letter, is_padded, &mut rest)?;
                    if letter == b'S' {
                        parts.clock_ms += fraction_ms(&mut rest, next)?;
                    }
                    length_ms = length_ms.min(match letter {
                        b'S' => 1,
                        b'M' => 60_000,
                        b'H' | b'I' => 3_600_000,
                        _ => DAY_MS,
                    });
                }
            }
        }
        let local_ms =
            days_since_1970(parts.year, parts.month, parts.day)? * DAY_MS + parts.clock_ms;
        let first_ms = local_ms.checked_add_signed(-parts.offset_ms.unwrap_or(0))?;
        let last_ms = first_ms + length_ms - 1;
        let time = EventTime { first_ms, last_ms, is_zoneless: parts.offset_ms.is_none() };
        // Programs write the beginning of 1970 when they have no time.
        (first_ms > 0).then_some((time, text.len() - rest.len()))
    }
}

impl Parts {
    /// Takes one directive's text off the front of `rest`. A number that `is_padded` must have its leading zero.
    fn read(&mut self, letter: u8, is_padded: bool, rest: &mut &[u8]) -> Option<()> {
        let mut two_digits = |least: u64, most: u64| {
            let is_long = is_padded || rest.get(1).is_some_and(u8::is_ascii_digit);
            number(rest.split_off(..1 + usize::from(is_long))?)
                .filter(|it| (least..=most).contains(it))
        };
        match letter {
            b'm' => self.month = two_digits(1, 12)?,
            b'd' => self.day = two_digits(1, 31)?,
            b'H' => self.clock_ms += two_digits(0, 23)? * 3_600_000,
            b'I' => self.clock_ms += two_digits(1, 12)? % 12 * 3_600_000,
            b'M' => self.clock_ms += two_digits(0, 59)? * 60_000,
            b'S' => self.clock_ms += two_digits(0, 60)? * 1_000,
            b'Y' => self.year = number(rest.split_off(..4)?)?,
            b'b' => {
                let name = rest.split_off(..3)?;
                self.month =
                    1 + MONTHS.iter().position(|month| name.eq_ignore_ascii_case(*month))? as u64;
            }
            b'p' => match rest.split_off(..2)? {
                [b'a' | b'A', b'm' | b'M'] => {}
                [b'p' | b'P', b'm' | b'M'] => self.clock_ms += 12 * 3_600_000,
                _ => return None,
            },
            _ => {
                // The longest of `+01:00`, `+0100`, `+01` and `Z`.
                let read = |length| Some((length, parse_offset_ms(rest.get(..length)?)?));
                let (length, offset_ms) = [6, 5, 3, 1].into_iter().find_map(read)?;
                *rest = &rest[length..];
                self.offset_ms = Some(offset_ms);
            }
        }
        Some(())
    }
}

/// Takes the fraction of a second off the front of `rest`, unless the format itself continues with its separator.
fn fraction_ms(rest: &mut &[u8], next: Option<&Item>) -> Option<u64> {
    let [separator @ (b'.' | b','), b'0'..=b'9', ..] = **rest else { return Some(0) };
    if next == Some(&Item::Literal(separator)) {
        return Some(0);
    }
    let count = rest[1..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let kept = count.min(3);
    Some(number(&rest.split_off(..=count)?[1..=kept])? * 10_u64.pow(3 - kept as u32))
}
