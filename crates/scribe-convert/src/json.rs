//! JSON as logs have it: objects one after the other, in an array, or in an array inside an object.
//!
//! The scanner only finds where a record ends. `serde_json` checks the record.

use std::collections::BTreeMap;
use std::io::{BufRead, Cursor, Read as _};

use serde_json::value::RawValue;

use crate::error::{Error, Result};
use crate::text::{self, RECORD_LENGTH_MAX, json_string, shown};

pub(crate) type Object<'a> = BTreeMap<String, &'a RawValue>;
type Each<'a> = &'a mut dyn FnMut(u64, &str) -> Result<()>;

/// Holds the events in a file of AWS CloudTrail.
pub(crate) const CLOUD_TRAIL: &str = "Records";

/// Calls `each` with the line and the text of each record.
///
/// `inside` names the field that holds the records. Without it, `cloud_trail` allows to recognize [`CLOUD_TRAIL`].
pub(crate) fn read_records(
    input: &mut dyn BufRead,
    inside: Option<&str>,
    cloud_trail: bool,
    each: Each<'_>,
) -> Result<()> {
    let mut input = text::open(input)?;
    let mut start = Vec::new();
    input.by_ref().take(128).read_to_end(&mut start).map_err(Error::read)?;
    let bare: Vec<_> = start.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
    let found = cloud_trail && bare.starts_with(format!("{{\"{CLOUD_TRAIL}\":[").as_bytes());
    let inside = inside.or(found.then_some(CLOUD_TRAIL));
    let mut scanner = Scanner { input: &mut Cursor::new(start).chain(input), line: 1, previous: 0 };
    while let Some(first) = scanner.skip_space()? {
        match (first, inside) {
            (_, Some(name)) => scanner.wrapper(name, each)?,
            (b'[', _) => scanner.list(*b"[]", &mut |scanner| scanner.record(each))?,
            _ => scanner.record(each)?,
        }
    }
    Ok(())
}

struct Scanner<'a> {
    input: &'a mut dyn BufRead,
    line: u64,
    previous: u8,
}

impl Scanner<'_> {
    fn record(&mut self, each: Each<'_>) -> Result<()> {
        self.skip_space()?;
        let line = self.line;
        each(line, &self.value().map_err(|error| error.line(line))?)
    }

    fn wrapper(&mut self, name: &str, each: Each<'_>) -> Result<()> {
        let (line, wanted, mut found) = (self.line, json_string(name), false);
        self.list(*b"{}", &mut |scanner| {
            let field = scanner.value()?;
            scanner.expect(b':')?;
            if field != wanted {
                return scanner.value().map(drop);
            }
            found = true;
            scanner.list(*b"[]", &mut |scanner| scanner.record(each))
        })?;
        match found {
            true => Ok(()),
            false => Err(Error::input(format!(
                "expected the records in {}, found no such field",
                shown(name)
            ))
            .line(line)),
        }
    }

    fn list(
        &mut self,
        [open, close]: [u8; 2],
        item: &mut dyn FnMut(&mut Self) -> Result<()>,
    ) -> Result<()> {
        self.expect(open)?;
        while self.skip_space()?.is_some_and(|byte| byte != close) {
            item(self)?;
            if self.skip_space()?.is_some_and(|byte| byte != close) {
                self.expect(b',')?;
            }
        }
        self.expect(close)
    }

    fn expect(&mut self, wanted: u8) -> Result<()> {
        let found = match self.skip_space()? {
            Some(byte) if byte == wanted => {
                self.input.consume(1);
                return Ok(());
            }
            Some(byte) => format!("`{}`", byte.escape_ascii()),
            None => "the end of the input".to_owned(),
        };
        Err(Error::input(format!("expected `{}`, found {found}", char::from(wanted)))
            .line(self.line))
    }

    /// Also skips the byte order marks of files that were joined.
    fn skip_space(&mut self) -> Result<Option<u8>> {
        loop {
            match self.input.fill_buf().map_err(Error::read)?.first().copied() {
                Some(byte)
                    if byte.is_ascii_whitespace()
                        || matches!(
                            (self.previous, byte),
                            (_, 0xef) | (0xef, 0xbb) | (0xbb, 0xbf)
                        ) =>
                {
                    self.line += u64::from(text::ends_line(self.previous, byte));
                    self.previous = byte;
                    self.input.consume(1);
                }
                other => {
                    self.previous = 0;
                    return Ok(other);
                }
            }
        }
    }

    /// The text of the next value. Line ends inside it are left out, with the indentation after them.
    fn value(&mut self) -> Result<String> {
        self.skip_space()?;
        let (mut value, mut length) = (Vec::new(), 0);
        let (mut depth, mut quoted, mut escaped, mut indent, mut ended) =
            (0_usize, false, false, false, false);
        while !ended {
            let input = self.input.fill_buf().map_err(Error::read)?;
            let mut used = 0;
            ended = input.is_empty();
            for &byte in input {
                let line_end = matches!(byte, b'\r' | b'\n');
                let after_word =
                    depth == 0 && !quoted && !value.is_empty() && b",]}".contains(&byte);
                if after_word || line_end && (quoted || depth == 0) {
                    ended = true;
                    break;
                }
                used += 1;
                self.line += u64::from(text::ends_line(self.previous, byte));
                self.previous = byte;
                // Two words must not become one.
                if line_end && !indent && value.last().is_some_and(u8::is_ascii_alphanumeric) {
                    value.push(b' ');
                }
                indent = line_end || indent && matches!(byte, b' ' | b'\t');
                if indent {
                    continue;
                }
                value.push(byte);
                match byte {
                    _ if escaped => escaped = false,
                    b'\\' if quoted => escaped = true,
                    b'"' => quoted = !quoted,
                    b'{' | b'[' if !quoted => depth += 1,
                    b'}' | b']' if !quoted => depth = depth.saturating_sub(1),
                    _ => {}
                }
                if depth == 0 && !quoted && matches!(byte, b'"' | b'}' | b']') {
                    ended = true;
                    break;
                }
            }
            self.input.consume(used);
            length += used;
            if length > RECORD_LENGTH_MAX {
                return Err(text::record_too_long()
                    .hint("check for a line that is cut; if a field holds all records, name it with --records"));
            }
        }
        text::utf8(value)
    }
}

pub(crate) fn parse_object(json: &str) -> Result<Object<'_>> {
    serde_json::from_str(json).map_err(|error| {
        let (start, column) = (shown(json), error.column());
        let message =
            format!("expected one JSON object, found {start} with a mistake at byte {column}");
        // The start of a long record does not show the mistake.
        let near = (column.saturating_sub(20)..column).find_map(|at| json.get(at..));
        Error::input(match near.filter(|_| column > 50) {
            Some(near) => format!("{message}, in {}", shown(near)),
            None => message,
        })
    })
}

/// A field as JSON text. `user.name` is a field of that name, or else `name` inside `user`; `items.0` is the first item.
pub(crate) fn field<'a>(object: &Object<'a>, path: &str) -> Option<&'a str> {
    if let Some(value) = object.get(path) {
        return Some(value.get());
    }
    path.match_indices('.').find_map(|(dot, _)| {
        let outer = object.get(&path[..dot])?.get();
        let inner = match outer.starts_with('[') {
            false => parse_object(outer).ok()?,
            true => {
                let items: Vec<&RawValue> = serde_json::from_str(outer).ok()?;
                (0_usize..).map(|place| place.to_string()).zip(items).collect()
            }
        };
        field(&inner, &path[dot + 1..])
    })
}

/// A JSON value as text: a string without its quotes, `null` as nothing.
pub(crate) fn plain(json: &str) -> Result<String> {
    match json {
        "null" => Ok(String::new()),
        _ if json.starts_with('"') => serde_json::from_str(json)
            .map_err(|_| Error::input(format!("a string must be Unicode, found {}", shown(json)))),
        _ => Ok(json.to_owned()),
    }
}
