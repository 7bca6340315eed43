//! A strict reader of JSON (RFC 8259). Signed root hashes depend on what it accepts, so it never changes with a library.

use alloc::borrow::Cow;
use alloc::string::String;
use core::ops::Range;

/// Most arrays and objects inside each other.
const DEPTH_MAX: usize = 128;

/// A value, without the parts of an array or object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Token<'a> {
    /// A string, with its escapes and without its quotes.
    Text(&'a str),
    /// A number, `true` or `false`.
    Word(&'a str),
    Null,
    Nested,
}

/// What a part of an object or array is called.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Name<'a> {
    /// As [`Token::Text`].
    Member(&'a str),
    Element(usize),
}

/// The bytes with which the wanted names begin. It may also let other names pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Initials(u64);

impl Initials {
    pub(crate) const ALL: Initials = Initials(u64::MAX);
    /// An escape may stand for any byte, and an empty name has only its closing quote.
    pub(crate) const NONE: Initials = Initials(0).with(b'\\').with(b'"');

    pub(crate) const fn with(self, byte: u8) -> Initials {
        Initials(self.0 | 1 << (byte % 64))
    }

    pub(crate) fn has(self, byte: u8) -> bool {
        self.0 >> (byte % 64) & 1 == 1
    }
}

/// Reads one JSON text. Each method returns `None` if the text is no JSON.
pub(crate) struct Scanner<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
}

impl<'a> Scanner<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Option<Self> {
        str::from_utf8(bytes).ok().map(Scanner::of_text)
    }

    pub(crate) fn of_text(text: &'a str) -> Self {
        Scanner { text, at: 0, depth: 0 }
    }

    /// Reads a value. `part` reads each of its members or elements, by one call of `value` or `skip`.
    pub(crate) fn value(
        &mut self,
        part: &mut impl FnMut(&mut Self, Name<'a>) -> Option<()>,
    ) -> Option<Token<'a>> {
        self.value_by_initials(Initials::ALL, part)
    }

    /// As [`Self::value`], but it skips the members whose names have other initials.
    #[inline]
    pub(crate) fn value_by_initials(
        &mut self,
        initials: Initials,
        part: &mut impl FnMut(&mut Self, Name<'a>) -> Option<()>,
    ) -> Option<Token<'a>> {
        let (bytes, mut at) = (self.text.as_bytes(), self.at);
        let close = match next_byte(bytes, &mut at)? {
            b'{' => b'}',
            b'[' => b']',
            _ => return self.skip(),
        };
        self.depth += 1;
        let depth_left = DEPTH_MAX.checked_sub(self.depth)?;
        at += 1;
        let mut count = 0;
        loop {
            match next_byte(bytes, &mut at)? {
                byte if byte == close => break,
                b',' if count > 0 => at += 1,
                _ if count > 0 => return None,
                _ => {}
            }
            count += 1;
            let name = if close == b']' {
                Name::Element(count - 1)
            } else {
                let name = member_name(bytes, &mut at)?;
                if !initials.has(*bytes.get(name.start)?) {
                    at = value_end(bytes, at, depth_left)?;
                    continue;
                }
                Name::Member(self.text.get(name)?)
            };
            self.at = at;
            part(self, name)?;
            at = self.at;
        }
        self.at = at + 1;
        self.depth -= 1;
        Some(Token::Nested)
    }

    /// Reads a value, and passes over its parts.
    pub(crate) fn skip(&mut self) -> Option<Token<'a>> {
        let (bytes, mut start) = (self.text.as_bytes(), self.at);
        let first = next_byte(bytes, &mut start)?;
        self.at = value_end(bytes, start, DEPTH_MAX - self.depth)?;
        match first {
            b'"' => self.text.get(start + 1..self.at - 1).map(Token::Text),
            b'{' | b'[' => Some(Token::Nested),
            b'n' => Some(Token::Null),
            _ => self.text.get(start..self.at).map(Token::Word),
        }
    }

    /// Reads a value, and returns it as it is written.
    pub(crate) fn raw(&mut self) -> Option<&'a str> {
        self.token_and_raw().map(|(_, raw)| raw)
    }

    /// The results of both [`Self::skip`] and [`Self::raw`].
    pub(crate) fn token_and_raw(&mut self) -> Option<(Token<'a>, &'a str)> {
        let start = self.at;
        Some((self.skip()?, self.text.get(start..self.at)?.trim_ascii()))
    }

    /// If an array or object is next: how an empty one of its kind is written.
    pub(crate) fn empty_container(&mut self) -> Option<&'static str> {
        match next_byte(self.text.as_bytes(), &mut self.at)? {
            b'{' => Some("{}"),
            b'[' => Some("[]"),
            _ => None,
        }
    }

    /// Whether only white space is left.
    pub(crate) fn is_at_end(&mut self) -> bool {
        next_byte(self.text.as_bytes(), &mut self.at).is_none()
    }
}

/// Moves `at` over white space, and returns the byte there.
#[inline(always)]
fn next_byte(bytes: &[u8], at: &mut usize) -> Option<u8> {
    loop {
        let byte = *bytes.get(*at)?;
        if byte > b' ' || !matches!(byte, b' ' | b'\t' | b'\n' | b'\r') {
            return Some(byte);
        }
        *at += 1;
    }
}

/// Moves `at` over a name and its colon. Returns where the name's text is.
#[inline(always)]
fn member_name(bytes: &[u8], at: &mut usize) -> Option<Range<usize>> {
    (next_byte(bytes, at)? == b'"').then_some(())?;
    let start = *at + 1;
    *at = string_end(bytes, start)?;
    let name = start..*at - 1;
    (next_byte(bytes, at)? == b':').then_some(())?;
    *at += 1;
    Some(name)
}

/// The end of the next value, which may have `depth_max` arrays and objects inside each other.
#[inline(always)]
fn value_end(bytes: &[u8], mut at: usize, depth_max: usize) -> Option<usize> {
    match next_byte(bytes, &mut at)? {
        b'"' => string_end(bytes, at + 1),
        b'{' | b'[' => nested_end(bytes, at, depth_max),
        _ => word_end(bytes, at),
    }
}

/// The end of the array or object that begins at `at`. It accepts what [`Scanner::value`] accepts. A query passes over most
/// of each event, so this is one loop, with no call for a member.
#[inline(never)]
fn nested_end(bytes: &[u8], mut at: usize, depth_max: usize) -> Option<usize> {
    // One bit for each open value, the innermost lowest: 1 for an object.
    let mut objects = 0_u128;
    let mut depth = 0;
    let mut has_name = false;
    loop {
        if has_name {
            member_name(bytes, &mut at)?;
        }
        match next_byte(bytes, &mut at)? {
            b'"' => at = string_end(bytes, at + 1)?,
            open @ (b'{' | b'[') => {
                if depth == depth_max {
                    return None;
                }
                has_name = open == b'{';
                objects = objects << 1 | u128::from(has_name);
                depth += 1;
                at += 1;
                if !matches!(next_byte(bytes, &mut at)?, b'}' | b']') {
                    continue;
                }
            }
            _ => at = word_end(bytes, at)?,
        }
        loop {
            has_name = objects & 1 == 1;
            let byte = next_byte(bytes, &mut at)?;
            at += 1;
            if byte == b',' {
                break;
            }
            if byte != if has_name { b'}' } else { b']' } {
                return None;
            }
            objects >>= 1;
            depth -= 1;
            if depth == 0 {
                return Some(at);
            }
        }
    }
}

/// The place after the closing quote of a string whose text begins at `at`.
#[inline(always)]
fn string_end(bytes: &[u8], at: usize) -> Option<usize> {
    let at = plain_end(bytes, at);
    if *bytes.get(at)? == b'"' { Some(at + 1) } else { escaped_string_end(bytes, at) }
}

fn escaped_string_end(bytes: &[u8], mut at: usize) -> Option<usize> {
    loop {
        at += match bytes.get(at..)? {
            [b'"', ..] => return Some(at + 1),
            [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 2,
            [b'\\', b'u', digits @ ..] => code_unit(digits).map(|_| 6)?,
            _ => return None,
        };
        at = plain_end(bytes, at);
    }
}

/// The end of the number, `true`, `false` or `null` that begins at `at`.
fn word_end(bytes: &[u8], at: usize) -> Option<usize> {
    let length = match bytes.get(at..)? {
        [b'n', b'u', b'l', b'l', ..] | [b't', b'r', b'u', b'e', ..] => 4,
        [b'f', b'a', b'l', b's', b'e', ..] => 5,
        rest => number_length(rest)?,
    };
    Some(at + length)
}

/// The place of the first quote, backslash or control character from `at` on, or else the end. Most of a value is other
/// bytes, so it looks at eight at once.
#[inline(always)]
fn plain_end(bytes: &[u8], mut at: usize) -> usize {
    const ONES: u64 = u64::MAX / 255;
    while let Some(word) = bytes.get(at..at + 8).and_then(<[u8]>::first_chunk) {
        let word = u64::from_le_bytes(*word);
        // With bit 1 flipped, the quote is 0x20, so one subtraction finds it and the control characters. A borrow can
        // mark a wrong byte, but only after a true match. So the first mark is always right.
        let below = (word ^ (ONES * 0x02)).wrapping_sub(ONES * 0x21);
        let backslash = (word ^ (ONES * 0x5c)).wrapping_sub(ONES);
        let found = (below | backslash) & !word & (ONES * 0x80);
        if found != 0 {
            return at + found.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    at + bytes.iter().skip(at).take_while(|byte| !matches!(byte, b'"' | b'\\' | ..0x20)).count()
}

pub(crate) fn number_length(bytes: &[u8]) -> Option<usize> {
    let digits_from = |at: usize| {
        let count = bytes.get(at..)?.iter().take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then_some(at + count)
    };
    let sign = usize::from(bytes.first() == Some(&b'-'));
    let mut end = if bytes.get(sign) == Some(&b'0') { sign + 1 } else { digits_from(sign)? };
    if bytes.get(end) == Some(&b'.') {
        end = digits_from(end + 1)?;
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        end = digits_from(end + 1 + usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-'))))?;
    }
    Some(end)
}

/// The four hex digits that `bytes` begin with.
fn code_unit(bytes: &[u8]) -> Option<u32> {
    let mut digits = bytes.first_chunk::<4>()?.iter();
    digits.try_fold(0, |unit, digit| Some(unit * 16 + char::from(*digit).to_digit(16)?))
}

/// Decodes the escapes of a string whose syntax has been checked. A lone surrogate becomes U+FFFD.
#[inline]
pub fn decode(raw: &str) -> Cow<'_, str> {
    if plain_end(raw.as_bytes(), 0) == raw.len() { raw.into() } else { without_escapes(raw).into() }
}

fn without_escapes(mut raw: &str) -> String {
    let unit_of = |text: &str| code_unit(text.strip_prefix("\\u")?.as_bytes());
    let mut text = String::with_capacity(raw.len());
    // Escapes come close together, so `find` would spend its time on starting.
    while let Some(at) = raw.bytes().position(|byte| byte == b'\\') {
        text.push_str(&raw[..at]);
        raw = &raw[at..];
        let (code, length) = match (unit_of(raw), raw.get(6..).and_then(unit_of)) {
            (Some(high @ 0xd800..0xdc00), Some(low @ 0xdc00..0xe000)) => {
                (0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00), 12)
            }
            (Some(unit), _) => (unit, 6),
            (None, _) => match raw.as_bytes().get(1) {
                Some(b'b') => (8, 2),
                Some(b'f') => (12, 2),
                Some(b'n') => (10, 2),
                Some(b'r') => (13, 2),
                Some(b't') => (9, 2),
                other => (other.copied().map_or(0, u32::from), 2),
            },
        };
        text.push(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER));
        raw = raw.get(length..).unwrap_or_default();
    }
    text.push_str(raw);
    text
}

/// Appends text as a JSON string.
pub(crate) fn push_string(out: &mut String, mut text: &str) {
    out.push('"');
    loop {
        let (plain, rest) = text.split_at(plain_end(text.as_bytes(), 0));
        out.push_str(plain);
        match rest.as_bytes().first() {
            None => break,
            Some(b'"') => out.push_str("\\\""),
            Some(b'\\') => out.push_str("\\\\"),
            Some(b'\n') => out.push_str("\\n"),
            Some(byte) => out.push_str(&alloc::format!("\\u{byte:04x}")),
        }
        text = &rest[1..];
    }
    out.push('"');
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn each_part(scanner: &mut Scanner<'_>) -> Option<()> {
        scanner.value(&mut |scanner, _| each_part(scanner)).map(drop)
    }

    /// Where the first value ends. All ways to read must agree.
    fn end_of(text: &str) -> Option<usize> {
        let [mut skipping, mut reading, mut choosing] =
            [0; 3].map(|_| Scanner::new(text.as_bytes()).unwrap());
        let end = skipping.skip().map(|_| skipping.at);
        assert_eq!(end, each_part(&mut reading).map(|()| reading.at), "{text}");
        let only_a = Initials::NONE.with(b'a');
        let chosen = choosing.value_by_initials(only_a, &mut |scanner, _| each_part(scanner));
        assert_eq!(end, chosen.map(|_| choosing.at), "{text}");
        end
    }

    #[test]
    fn skipping_accepts_what_reading_accepts() {
        let parts = ["{", "}", "[", "]", ",", ":", " ", r#""a""#, r#""b":"#, "-1"];
        let mut valid = 0;
        for count in 1..=5 {
            for number in 0..parts.len().pow(count) {
                let part = |place| parts[number / parts.len().pow(place) % parts.len()];
                let middle: String = (0..count).map(part).collect();
                for text in [alloc::format!("[{middle}]"), alloc::format!("{{{middle}}}")] {
                    valid += usize::from(end_of(&text) == Some(text.len()));
                }
            }
        }
        // Python's `json` accepts as many of these texts.
        assert_eq!(valid, 406);
    }

    #[test]
    fn depth_counts_the_values_around_a_skipped_one() {
        for (depth, is_allowed) in [(DEPTH_MAX, true), (DEPTH_MAX + 1, false)] {
            let text =
                alloc::format!(r#"{{"a":{}{}}}"#, "[".repeat(depth - 1), "]".repeat(depth - 1));
            assert_eq!(end_of(&text).is_some(), is_allowed);
            let mut scanner = Scanner::new(text.as_bytes()).unwrap();
            let read = scanner.value(&mut |scanner, _| scanner.skip().map(drop));
            assert_eq!(read.is_some(), is_allowed);
        }
    }

    #[test]
    fn each_pair_of_bytes_is_plain_or_not_at_each_place() {
        let is_special = |byte: &u8| matches!(byte, b'"' | b'\\' | ..0x20);
        for [first, second] in (0..=u16::MAX).map(u16::to_be_bytes) {
            for at in [0, 3, 7, 15, 17] {
                let mut bytes: Vec<u8> = alloc::vec![b'a'; 19];
                (bytes[at], bytes[at + 1]) = (first, second);
                assert_eq!(plain_end(&bytes, 0), bytes.iter().position(is_special).unwrap_or(19));
            }
        }
    }
}
