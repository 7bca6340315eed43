//! Reads Ion text one record at a time, within limits on length, depth and the number of values.

use std::io::BufRead;

use super::scalar::{NUMBER_LENGTH_MAX, Scalar, Type};
use super::value::{Content, Value};
use crate::error::{Error, Result};
use crate::text::{self, RECORD_LENGTH_MAX, shown};

/// Bounds the stack: reading, hashing and printing are recursive.
const DEPTH_MAX: usize = 200;
/// Bounds memory: a value of two bytes takes over a hundred once it is read.
const VALUES_MAX: usize = 1 << 21;
const OPERATORS: &[u8] = b"!#%&*+-./;<=>?@^`|~";

pub(crate) struct Reader<'a> {
    input: Box<dyn BufRead + 'a>,
    pub(crate) line: u64,
    /// The text of the current record.
    record: Vec<u8>,
    values: usize,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(input: &'a mut dyn BufRead) -> Result<Reader<'a>> {
        Ok(Reader { input: Box::new(text::open(input)?), line: 1, record: Vec::new(), values: 0 })
    }

    /// Reads one value as a new record.
    pub(crate) fn read(&mut self) -> Result<Value> {
        self.record.clear();
        self.values = 0;
        self.value(0, false)
    }

    /// Reads the next value at the top of a file, with its first line. Skips version markers and symbol tables.
    pub(crate) fn read_top(&mut self) -> Result<Option<(u64, Value)>> {
        while self.skip_space()?.is_some() {
            let line = self.line;
            let value = self.read().map_err(|error| error.line(self.line))?;
            if self.source(&value) != b"$ion_1_0" && value.annotations != ["$ion_symbol_table"] {
                return Ok(Some((line, value)));
            }
        }
        Ok(None)
    }

    /// The text of a value in the current record.
    pub(crate) fn source(&self, value: &Value) -> &[u8] {
        self.record.get(value.span.clone()).unwrap_or_default().trim_ascii()
    }

    /// Calls `item` for each item between two brackets.
    pub(crate) fn sequence(
        &mut self,
        [open, close]: [u8; 2],
        item: &mut dyn FnMut(&mut Self) -> Result<()>,
    ) -> Result<()> {
        self.expect(open)?;
        self.items(close, item)
    }

    /// Reads a name and its colon.
    pub(crate) fn field_name(&mut self) -> Result<String> {
        let name = match self.skip_space()? {
            Some(quote @ (b'"' | b'\'')) => self.quoted(quote)?,
            Some(byte) if is_name(byte) => symbol(self.take_while(is_name)?)?,
            _ => return self.unexpected("the name of a field"),
        };
        self.expect(b':')?;
        Ok(name)
    }

    pub(crate) fn expect_end(&mut self) -> Result<()> {
        match self.skip_space()? {
            None => Ok(()),
            Some(_) => self.unexpected("the end of the input"),
        }
    }

    fn items(&mut self, close: u8, item: &mut dyn FnMut(&mut Self) -> Result<()>) -> Result<()> {
        while self.skip_space()? != Some(close) {
            item(self)?;
            if close != b')' && self.skip_space()? != Some(close) {
                self.expect(b',')?;
            }
        }
        self.expect(close)
    }

    fn value(&mut self, depth: usize, in_expression: bool) -> Result<Value> {
        if depth > DEPTH_MAX {
            return Err(Error::input(format!("values nest at most {DEPTH_MAX} deep, found more")));
        }
        let (start, mut annotations) = (self.record.len(), Vec::new());
        loop {
            self.values += 1;
            if self.values > VALUES_MAX {
                return Err(Error::input(format!(
                    "a record has at most {VALUES_MAX} values, found more"
                )));
            }
            let content = match self.skip_space()? {
                Some(b'{') => self.braces(depth)?,
                Some(b'[') => self.list(Type::List, *b"[]", depth)?,
                Some(b'(') => self.list(Type::Expression, *b"()", depth)?,
                _ => self.scalar(in_expression)?,
            };
            match content {
                Content::Scalar(Scalar { kind: Type::Symbol, text, .. })
                    if self.skip_space()? == Some(b':') =>
                {
                    self.expect(b':')?;
                    self.expect(b':')?;
                    annotations.push(text);
                }
                content => {
                    return Ok(Value { annotations, content, span: start..self.record.len() });
                }
            }
        }
    }

    fn list(&mut self, kind: Type, brackets: [u8; 2], depth: usize) -> Result<Content> {
        let mut items = Vec::new();
        self.sequence(brackets, &mut |reader| {
            items.push(reader.value(depth + 1, matches!(kind, Type::Expression))?);
            Ok(())
        })?;
        Ok(Content::Sequence(kind, items))
    }

    fn braces(&mut self, depth: usize) -> Result<Content> {
        self.take()?;
        if self.peek()? == Some(b'{') {
            return self.blob_or_clob().map(Content::Scalar);
        }
        let mut fields = Vec::new();
        self.items(b'}', &mut |reader| {
            fields.push((reader.field_name()?, reader.value(depth + 1, false)?));
            Ok(())
        })?;
        Ok(Content::Struct(fields))
    }

    fn blob_or_clob(&mut self) -> Result<Scalar> {
        self.take()?;
        let scalar = if self.skip_space()? == Some(b'"') {
            let text = self.quoted(b'"')?;
            let binary: Option<_> =
                text.chars().map(|character| u8::try_from(character).ok()).collect();
            let binary = binary.ok_or_else(|| {
                Error::input(format!("a clob holds bytes, found {}", shown(&text)))
            })?;
            Scalar { kind: Type::Clob, text, binary }
        } else {
            let text: String =
                self.take_while(|byte| byte != b'}')?.split_ascii_whitespace().collect();
            Scalar { kind: Type::Blob, binary: text::from_base64(&text)?, text }
        };
        self.expect(b'}')?;
        self.expect(b'}')?;
        Ok(scalar)
    }

    fn scalar(&mut self, in_expression: bool) -> Result<Content> {
        let of_text = |kind, text| Ok(Content::Scalar(Scalar::of_text(kind, text)));
        let word = match self.peek()? {
            Some(b'"') => return of_text(Type::String, self.quoted(b'"')?),
            Some(b'\'') => return of_text(Type::Symbol, self.quoted(b'\'')?),
            Some(b'0'..=b'9') => self.take_while(|byte| is_word(byte) || byte == b':')?,
            Some(byte) if is_word(byte) => self.take_while(is_word)?,
            _ => return self.unexpected("a value"),
        };
        if let Some(kind) = Type::of_null(&word) {
            Ok(Content::Null(kind))
        } else if let Ok(value) = word.parse() {
            Ok(Content::Bool(value))
        } else if let Some(scalar) = Scalar::parse(&word) {
            Ok(Content::Scalar(scalar))
        } else if in_expression && word.bytes().all(|byte| OPERATORS.contains(&byte)) {
            of_text(Type::Symbol, word)
        } else {
            of_text(Type::Symbol, symbol(word)?)
        }
    }

    fn quoted(&mut self, quote: u8) -> Result<String> {
        self.take()?;
        let mut bytes = Vec::new();
        loop {
            match self.take()? {
                b'\\' => bytes.extend(self.escape()?.encode_utf8(&mut [0; 4]).bytes()),
                byte if byte != quote => bytes.push(byte),
                _ if self.peek()? == Some(quote) => return self.unexpected("one closing quote"),
                _ => return text::utf8(bytes),
            }
        }
    }

    fn escape(&mut self) -> Result<char> {
        let code = match self.take()? {
            b'0' => 0,
            b'a' => 7,
            b'b' => 8,
            b't' => 9,
            b'n' => 10,
            b'v' => 11,
            b'f' => 12,
            b'r' => 13,
            byte @ (b'"' | b'\'' | b'?' | b'/' | b'\\') => byte.into(),
            b'x' => self.hex(2)?,
            b'U' => self.hex(8)?,
            b'u' => match self.hex(4)? {
                high @ 0xd800..0xdc00 => match (self.take()?, self.take()?, self.hex(4)?) {
                    (b'\\', b'u', low @ 0xdc00..0xe000) => {
                        0x10000 + ((high & 0x3ff) << 10) + (low & 0x3ff)
                    }
                    _ => high,
                },
                code => code,
            },
            byte => {
                return Err(Error::input(format!(
                    "expected an escape, found `\\{}`",
                    byte.escape_ascii()
                )));
            }
        };
        char::from_u32(code).ok_or_else(|| {
            Error::input(format!("an escape names a Unicode character, found {code:#x}"))
        })
    }

    fn hex(&mut self, digits: usize) -> Result<u32> {
        let mut code = 0;
        for _ in 0..digits {
            let Some(digit) = self.peek()?.and_then(|byte| char::from(byte).to_digit(16)) else {
                return self.unexpected("a hex digit");
            };
            self.take()?;
            code = code * 16 + digit;
        }
        Ok(code)
    }

    fn expect(&mut self, byte: u8) -> Result<()> {
        match self.skip_space()? == Some(byte) {
            true => self.take().map(drop),
            false => self.unexpected(&format!("`{}`", char::from(byte))),
        }
    }

    fn unexpected<T>(&mut self, expected: &str) -> Result<T> {
        Err(Error::input(match self.peek()? {
            Some(byte) => format!("expected {expected}, found `{}`", byte.escape_ascii()),
            None => format!("expected {expected}, found the end of the input"),
        }))
    }

    /// Returns the first byte after the space, without taking it.
    fn skip_space(&mut self) -> Result<Option<u8>> {
        self.take_while(|byte| byte.is_ascii_whitespace())?;
        self.peek()
    }

    fn take_while(&mut self, wanted: fn(u8) -> bool) -> Result<String> {
        let start = self.record.len();
        while self.peek()?.is_some_and(wanted) {
            self.take()?;
        }
        text::utf8(self.record[start..].to_vec())
    }

    fn take(&mut self) -> Result<u8> {
        let Some(byte) = self.peek()? else {
            return self.unexpected("the rest of a value");
        };
        if self.record.len() == RECORD_LENGTH_MAX {
            return Err(text::record_too_long());
        }
        self.input.consume(1);
        self.line += u64::from(text::ends_line(self.record.last().copied().unwrap_or(0), byte));
        self.record.push(byte);
        Ok(byte)
    }

    fn peek(&mut self) -> Result<Option<u8>> {
        Ok(self.input.fill_buf().map_err(Error::read)?.first().copied())
    }
}

fn is_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$')
}

fn is_word(byte: u8) -> bool {
    is_name(byte) || OPERATORS.contains(&byte)
}

fn symbol(word: String) -> Result<String> {
    let is_id = word.strip_prefix('$').is_some_and(|id| id.parse::<u64>().is_ok());
    if is_id || word.starts_with(|first: char| first.is_ascii_digit()) || !word.bytes().all(is_name)
    {
        return Err(Error::input(format!(
            "expected a name, a time or a number of up to {NUMBER_LENGTH_MAX} digits, found {}",
            shown(&word)
        )));
    }
    Ok(word)
}
