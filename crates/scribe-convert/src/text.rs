//! Rules for text that all sources share: encoding, the length of a record, quoting.

use std::io::{BufRead, BufReader};

use base64::prelude::{BASE64_STANDARD, Engine as _};

use crate::error::{Error, Result};
use crate::input::{self, Text};

/// Longest row, line or block in bytes. An audit row holds two values of the largest size, with escapes.
pub(crate) const RECORD_LENGTH_MAX: usize = 32 << 20;

pub(crate) fn record_too_long() -> Error {
    Error::input(format!("a record has at most {RECORD_LENGTH_MAX} bytes, found more"))
        .hint("check for a quote that is not closed")
}

pub(crate) fn open(input: &mut dyn BufRead) -> Result<impl BufRead> {
    Text::open(input, None).map(BufReader::new).map_err(Error::read)
}

/// Whether `byte` adds a line, with LF, CRLF or CR as line ends.
pub(crate) fn ends_line(previous: u8, byte: u8) -> bool {
    byte == b'\r' || byte == b'\n' && previous != b'\r'
}

pub(crate) fn utf8(bytes: Vec<u8>) -> Result<String> {
    String::from_utf8(bytes).or_else(|error| input::utf8(error.as_bytes()).map(str::to_owned))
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
    serde_json::to_string(text).unwrap_or_default()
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
