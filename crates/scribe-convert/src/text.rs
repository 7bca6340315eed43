//! Rules for text that all sources share: encoding, the length of a record, quoting.

use std::io::{BufRead, Cursor, Read as _};

use base64::prelude::{BASE64_STANDARD, Engine as _};

use crate::error::{Error, Result};

/// Longest row, line or block in bytes. An audit row holds two values of the largest size, with escapes.
pub(crate) const RECORD_LENGTH_MAX: usize = 32 << 20;

pub(crate) fn record_too_long() -> Error {
    Error::input(format!("a record has at most {RECORD_LENGTH_MAX} bytes, found more"))
        .hint("check for a quote that is not closed")
}

/// Skips a byte order mark. Refuses files that are plainly not UTF-8.
pub(crate) fn open(input: &mut dyn BufRead) -> Result<impl BufRead> {
    let mut start = Vec::new();
    input.take(4).read_to_end(&mut start).map_err(Error::read)?;
    let (found, hint) = match start[..] {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [_, 0, _, 0] | [0, _, 0, _] => {
            ("UTF-16", "iconv -f UTF-16 -t UTF-8 FILE converts it")
        }
        [b'P', b'K', 3, 4] => ("a workbook or a ZIP file", "save the sheet as \"CSV UTF-8\""),
        [0x1f, 0x8b, ..] => ("gzip", "gunzip FILE unpacks it"),
        [0xe0, 1, 0, 0xea] => ("binary Ion", "docs/from-qldb.md shows how to turn it into text"),
        _ => {
            let start = start.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&start).to_vec();
            return Ok(Cursor::new(start).chain(input));
        }
    };
    Err(Error::input(format!("the input must be UTF-8 text, found {found}")).hint(hint))
}

pub(crate) fn utf8(bytes: Vec<u8>) -> Result<String> {
    String::from_utf8(bytes).map_err(|error| {
        let byte = error.as_bytes()[error.utf8_error().valid_up_to()];
        Error::input(format!("text must be UTF-8, found the byte {byte:#04x}"))
            .hint("save the file as UTF-8, or convert it: iconv -f WINDOWS-1252 -t UTF-8 FILE")
    })
}

pub(crate) fn from_base64(text: &str) -> Result<Vec<u8>> {
    BASE64_STANDARD
        .decode(text)
        .map_err(|_| Error::input(format!("expected base64, found {}", shown(text))))
}

pub(crate) fn to_base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

pub(crate) fn json_string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// A JSON object of names and JSON texts, in the order given.
pub(crate) fn json_object<'a>(members: impl Iterator<Item = (&'a str, String)>) -> String {
    let members: Vec<_> =
        members.map(|(name, json)| format!("{}:{json}", json_string(name))).collect();
    format!("{{{}}}", members.join(","))
}

/// The start of a text from the input, quoted for a message.
pub(crate) fn shown(text: &str) -> String {
    let start: String = text.chars().take(60).collect();
    let more = if start.len() < text.len() { "…" } else { "" };
    format!("`{}{more}`", scribe_proof::readable::line(&start))
}

pub(crate) fn no_field<'a>(name: &str, names: impl Iterator<Item = &'a String>) -> Error {
    let names: Vec<_> = names.take(30).map(|name| shown(name)).collect();
    Error::input(format!("expected the field {}, found {}", shown(name), names.join(", ")))
}
