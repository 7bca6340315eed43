//! The lines of an evidence file, as text.

use alloc::borrow::Cow;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::error::Reason;
use crate::hash::Hash;
use crate::index::parse_decimal;
use crate::json::{Name, Scanner, Token, decode, push_string};
use crate::search::Search;

/// Longest line, in bytes.
pub const LINE_LENGTH_MAX: usize = 48 << 20;

const VERSION: u64 = 1;
pub(super) const VERSION_FIELD: &str = "scribe_evidence";
/// The first line of a signed result has the most fields.
const FIELDS_MAX: usize = 17;

/// The question of an evidence file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Asked {
    /// Which versions match a search?
    Find {
        /// The search.
        search: Search,
        /// Also those that a later version has replaced.
        all: bool,
    },
    /// Which keys begin with a prefix, and have a value?
    List {
        /// The prefix.
        prefix: Vec<u8>,
        /// The file has their entries.
        values: bool,
    },
    /// Which versions does a key have?
    History {
        /// The key.
        key: Vec<u8>,
        /// The file has their entries.
        values: bool,
    },
}

/// A line. A proof is a `.tlog-proof` file [without its checkpoint](without_checkpoint).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Line<'a> {
    /// The first line.
    First(Asked),
    /// A signed note, and the consistency proof between it and the largest one before it.
    Checkpoint(Cow<'a, str>, Vec<Hash>),
    /// The proof of one page.
    Answer(Cow<'a, str>),
    /// The proof of the latest version of the next entry's key.
    Latest(Cow<'a, str>),
    /// A receipt, with the value unless it is redacted.
    Entry(Cow<'a, str>, Option<Cow<'a, [u8]>>),
    /// The receipt of a state entry that follows the entries that the file speaks of.
    State(Cow<'a, str>),
    /// The last line.
    End,
}

/// A line as it is read.
pub(super) enum Parsed<'a> {
    Line(Line<'a>),
    /// See [`write_erased`].
    Erased(Cow<'a, str>, Cow<'a, str>),
}

/// Appends the line that stands for the entry of an erased put: its redacted receipt, and the receipt of an erase entry
/// that covers it. Both are [without their checkpoint](without_checkpoint).
pub fn write_erased(erased: &str, erasure: &str, out: &mut String) {
    out.push('{');
    push_text(out, "erased", erased);
    push_text(out, "erasure", erasure);
    end_line(out);
}

pub(super) fn end_line(out: &mut String) {
    // The last comma.
    out.pop();
    out.push_str("}\n");
}

/// Why a line cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unreadable {
    NoObject,
    Fields,
    Version(u64),
}

/// A `.tlog-proof` file up to and including its empty line.
pub fn without_checkpoint(text: &str) -> &str {
    text.find("\n\n").map_or(text, |at| &text[..at + 2])
}

/// The fields of a line that were not taken yet. Each has a name, and a value both as a token and as it is written.
pub(super) struct Fields<'a>(Vec<(Cow<'a, str>, (Token<'a>, &'a str))>);

impl<'a> Fields<'a> {
    pub(super) fn of(bytes: &'a [u8]) -> Result<Fields<'a>, Unreadable> {
        let mut scanner = Scanner::new(bytes).ok_or(Unreadable::NoObject)?;
        let mut fields = Fields(Vec::new());
        let read = scanner.value(&mut |scanner, name| {
            let (Name::Member(name), token) = (name, scanner.token_and_raw()?) else { return None };
            // One more than any line has is enough to refuse it. A later format may have its version after many others.
            let name = decode(name);
            if fields.0.len() <= FIELDS_MAX || name == VERSION_FIELD && !fields.has(VERSION_FIELD) {
                fields.0.push((name, token));
            }
            Some(())
        });
        if read != Some(Token::Nested) || !scanner.is_at_end() {
            return Err(Unreadable::NoObject);
        }
        Ok(fields)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads a field that must be there, and may be `null`.
    pub(super) fn nullable<T>(
        &mut self,
        name: &str,
        read: fn(&mut Self, &str) -> Option<T>,
    ) -> Option<Option<T>> {
        if self.0.iter().any(|(found, (token, _))| found == name && *token == Token::Null) {
            return self.take(name).map(|_| None);
        }
        read(self, name).map(Some)
    }

    fn take(&mut self, name: &str) -> Option<(Token<'a>, &'a str)> {
        let at = self.0.iter().position(|(found, _)| found == name)?;
        Some(self.0.remove(at).1)
    }

    pub(super) fn json(&mut self, name: &str) -> Option<&'a str> {
        self.take(name).map(|(_, raw)| raw)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(found, _)| found == name)
    }

    pub(super) fn text(&mut self, name: &str) -> Option<Cow<'a, str>> {
        if let Token::Text(raw) = self.take(name)?.0 { Some(decode(raw)) } else { None }
    }

    fn word(&mut self, name: &str) -> Option<&'a str> {
        if let Token::Word(word) = self.take(name)?.0 { Some(word) } else { None }
    }

    pub(super) fn number(&mut self, name: &str) -> Option<u64> {
        parse_decimal(self.word(name)?)
    }

    pub(super) fn flag(&mut self, name: &str) -> Option<bool> {
        self.word(name)?.parse().ok()
    }

    pub(super) fn bytes(&mut self, name: &str) -> Option<Vec<u8>> {
        match self.has(name) {
            true => Some(self.text(name)?.into_owned().into_bytes()),
            false => STANDARD.decode(&*self.text(&format!("{name}_base64"))?).ok(),
        }
    }

    fn asked(&mut self) -> Option<Asked> {
        Some(match &*self.text("proves")? {
            "find" => {
                let search =
                    Search::new(self.text("prefix")?, self.text("field")?, self.text("value")?);
                let search =
                    search.between(Some(self.number("from_ms")?), Some(self.number("until_ms")?));
                Asked::Find { search, all: self.flag("all")? }
            }
            "list" => Asked::List { prefix: self.bytes("prefix")?, values: self.flag("values")? },
            "history" => Asked::History { key: self.bytes("key")?, values: self.flag("values")? },
            _ => return None,
        })
    }

    pub(super) fn later_line(&mut self) -> Option<Line<'a>> {
        Some(if self.has("entry") {
            let proof = self.text("entry")?;
            Line::Entry(
                proof,
                if self.0.is_empty() { None } else { Some(self.bytes("value")?.into()) },
            )
        } else if self.has("checkpoint") {
            let bytes = STANDARD.decode(&*self.text("consistency")?).ok()?;
            let (hashes, []) = bytes.as_chunks() else { return None };
            Line::Checkpoint(self.text("checkpoint")?, hashes.iter().copied().map(Hash).collect())
        } else if self.has("answer") {
            Line::Answer(self.text("answer")?)
        } else if self.has("state") {
            Line::State(self.text("state")?)
        } else if self.has("latest") {
            Line::Latest(self.text("latest")?)
        } else {
            self.flag("end")?.then_some(Line::End)?
        })
    }
}

impl<'a> Parsed<'a> {
    pub(super) fn of(bytes: &'a [u8]) -> Result<Parsed<'a>, Unreadable> {
        let mut fields = Fields::of(bytes)?;
        let line = match fields.has(VERSION_FIELD).then(|| fields.number(VERSION_FIELD)) {
            None if fields.has("erased") => {
                let proofs = fields.text("erased").zip(fields.text("erasure"));
                proofs.map(|(erased, erasure)| Parsed::Erased(erased, erasure))
            }
            None => fields.later_line().map(Parsed::Line),
            Some(Some(VERSION)) => fields.asked().map(Line::First).map(Parsed::Line),
            Some(Some(later @ 2..)) => return Err(Unreadable::Version(later)),
            Some(_) => None,
        };
        // A repeated field is left over, too.
        line.filter(|_| fields.0.is_empty()).ok_or(Unreadable::Fields)
    }
}

impl Line<'_> {
    /// Appends the line with its line feed.
    pub fn write(&self, out: &mut String) {
        out.push('{');
        match self {
            Line::First(asked) => {
                push_word(out, VERSION_FIELD, VERSION);
                asked.write(out);
            }
            Line::Checkpoint(note, proof) => {
                push_text(out, "checkpoint", note);
                let hashes: Vec<u8> = proof.iter().flat_map(|hash| hash.0).collect();
                push_text(out, "consistency", &STANDARD.encode(hashes));
            }
            Line::Answer(proof) => push_text(out, "answer", proof),
            Line::State(proof) => push_text(out, "state", proof),
            Line::Latest(proof) => push_text(out, "latest", proof),
            Line::Entry(proof, value) => {
                push_text(out, "entry", proof);
                if let Some(value) = value {
                    push_bytes(out, "value", value);
                }
            }
            Line::End => push_word(out, "end", true),
        }
        end_line(out);
    }
}

impl Asked {
    fn write(&self, out: &mut String) {
        let (proves, name, bytes, values) = match self {
            Asked::List { prefix, values } => ("list", "prefix", prefix, values),
            Asked::History { key, values } => ("history", "key", key, values),
            Asked::Find { search, all } => {
                push_text(out, "proves", "find");
                push_text(out, "prefix", &search.prefix);
                push_text(out, "field", &search.field);
                push_text(out, "value", &search.value);
                push_word(out, "all", all);
                push_word(out, "from_ms", search.from_ms);
                return push_word(out, "until_ms", search.until_ms);
            }
        };
        push_text(out, "proves", proves);
        push_bytes(out, name, bytes);
        push_word(out, "values", values);
    }
}

pub(super) fn push_word(out: &mut String, name: &str, word: impl core::fmt::Display) {
    out.push_str(&format!("\"{name}\":{word},"));
}

pub(super) fn push_text(out: &mut String, name: &str, text: &str) {
    push_string(out, name);
    out.push(':');
    push_string(out, text);
    out.push(',');
}

pub(super) fn push_bytes(out: &mut String, name: &str, bytes: &[u8]) {
    // Escapes take up to six bytes for one. Base64 always fits into a line.
    let fits = |text: &&str| {
        let escaped = |byte| match byte {
            b'"' | b'\\' | b'\n' => 2,
            ..0x20 => 6,
            _ => 1,
        };
        text.len() < LINE_LENGTH_MAX / 8
            || text.bytes().map(escaped).sum::<usize>() < LINE_LENGTH_MAX / 4 * 3
    };
    match str::from_utf8(bytes).ok().filter(fits) {
        Some(text) => push_text(out, name, text),
        None => push_text(out, &format!("{name}_base64"), &STANDARD.encode(bytes)),
    }
}

pub(super) fn without_mark(line: &[u8]) -> &[u8] {
    line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line)
}

/// A line without its end.
pub(super) fn content_of(line: &[u8]) -> Result<&[u8], Reason> {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    if line.len() > LINE_LENGTH_MAX {
        Err(Reason::Line("it is longer than 48 MiB"))
    } else {
        Ok(line)
    }
}

/// For what follows the last line.
pub(super) fn expect_blank(line: &[u8]) -> Result<(), Reason> {
    let is_blank = line.iter().all(|byte| b"\r\n".contains(byte));
    is_blank.then_some(()).ok_or(Reason::Line("it follows the last line"))
}

impl From<Unreadable> for Reason {
    fn from(unreadable: Unreadable) -> Reason {
        Reason::Line(match unreadable {
            Unreadable::NoObject => {
                "it is not a JSON object: the file is cut off here, or was changed"
            }
            Unreadable::Fields | Unreadable::Version(_) => {
                "its fields are not those of a line of an evidence file"
            }
        })
    }
}
