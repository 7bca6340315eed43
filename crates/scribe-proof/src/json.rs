//! A strict reader of JSON (RFC 8259). Signed root hashes depend on what it accepts, so it never changes with a library.

use alloc::borrow::Cow;
use alloc::string::String;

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

/// Reads one JSON text. Each method returns `None` if the text is no JSON.
pub(crate) struct Scanner<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
}

impl<'a> Scanner<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Option<Self> {
        Some(Scanner { text: str::from_utf8(bytes).ok()?, at: 0, depth: 0 })
    }

    /// Reads a value. `part` reads each of its members or elements, by one call of `value` or `skip`.
    pub(crate) fn value(
        &mut self,
        part: &mut dyn FnMut(&mut Self, Name<'a>) -> Option<()>,
    ) -> Option<Token<'a>> {
        let close = match self.peek()? {
            b'"' => return self.string().map(Token::Text),
            b'{' => b'}',
            b'[' => b']',
            _ => return self.word(),
        };
        (self.at, self.depth) = (self.at + 1, self.depth + 1);
        if self.depth > DEPTH_MAX {
            return None;
        }
        let mut count = 0;
        while !self.eat(close) {
            if count > 0 && !self.eat(b',') {
                return None;
            }
            let name = match close {
                b']' => Name::Element(count),
                _ => Name::Member(self.string().filter(|_| self.eat(b':'))?),
            };
            part(self, name)?;
            count += 1;
        }
        self.depth -= 1;
        Some(Token::Nested)
    }

    /// Reads a value, and passes over its parts.
    pub(crate) fn skip(&mut self) -> Option<Token<'a>> {
        self.value(&mut |scanner, _| scanner.skip().map(drop))
    }

    /// Reads a value, and returns it as it is written.
    pub(crate) fn raw(&mut self) -> Option<&'a str> {
        let start = self.at;
        self.skip()?;
        self.text.get(start..self.at).map(str::trim_ascii)
    }

    /// Whether only white space is left.
    pub(crate) fn is_at_end(&mut self) -> bool {
        self.peek().is_none()
    }

    fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.at..]
    }

    /// The next byte after white space.
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.rest().first()? {
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    fn eat(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    fn string(&mut self) -> Option<&'a str> {
        if !self.eat(b'"') {
            return None;
        }
        let start = self.at;
        loop {
            self.at += plain_length(self.rest());
            self.at += match self.rest() {
                [b'"', ..] => break,
                [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 2,
                [b'\\', b'u', digits @ ..] => code_unit(digits).map(|_| 6)?,
                _ => return None,
            };
        }
        self.at += 1;
        self.text.get(start..self.at - 1)
    }

    fn word(&mut self) -> Option<Token<'a>> {
        let rest = self.rest();
        let named =
            ["null", "true", "false"].into_iter().find(|word| rest.starts_with(word.as_bytes()));
        let length = named.map(str::len).or_else(|| number_length(rest))?;
        let word = self.text.get(self.at..self.at + length)?;
        self.at += length;
        Some(if word == "null" { Token::Null } else { Token::Word(word) })
    }
}

/// Bytes before the first quote, backslash or control character. Most of a value is such bytes, so it looks at eight at once.
fn plain_length(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES * 0x80);
    let (words, tail) = bytes.as_chunks::<8>();
    for (number, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let found =
            below(word ^ (ONES * 0x22), 1) | below(word ^ (ONES * 0x5c), 1) | below(word, 0x20);
        if found != 0 {
            return 8 * number + found.trailing_zeros() as usize / 8;
        }
    }
    8 * words.len() + tail.iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | ..0x20)).count()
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

/// Decodes the escapes of a string that a [`Scanner`] has read. A lone surrogate becomes U+FFFD.
pub(crate) fn decode(mut raw: &str) -> Cow<'_, str> {
    if plain_length(raw.as_bytes()) == raw.len() {
        return Cow::Borrowed(raw);
    }
    let unit_of = |text: &str| code_unit(text.strip_prefix("\\u")?.as_bytes());
    let mut text = String::with_capacity(raw.len());
    while let Some(at) = raw.find('\\') {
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
    Cow::Owned(text)
}

/// Appends text as a JSON string.
pub(crate) fn push_string(out: &mut String, mut text: &str) {
    out.push('"');
    loop {
        let (plain, rest) = text.split_at(plain_length(text.as_bytes()));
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
