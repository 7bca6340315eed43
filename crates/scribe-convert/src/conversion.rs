//! The output of a conversion: an opening entry, the source's entries, a closing entry. All are plain bulk lines.
//!
//! Entries wait in a temporary file until the source has ended, so a failed conversion prints nothing. The hash of
//! all entries is the conversion's id. Each line begins with an idempotency key made of the id and the line's place,
//! so a repeated upload appends nothing twice, and the importer can notice a cut or a change.

use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{BufRead as _, BufReader, BufWriter, Seek as _, Write};

use data_encoding::HEXLOWER;
use scribe_proof::{KEY_LENGTH_MAX, Metadata};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use crate::error::{Error, Result};
use crate::summary::Summary;
use crate::text::{RECORD_LENGTH_MAX, json_object, json_string, shown, to_base64};

/// Longest value in bytes: what a node takes by default.
pub const VALUE_LENGTH_MAX: usize = 8 << 20;
/// Begins the keys of opening and closing entries.
pub const IMPORT_PREFIX: &str = "import/";

pub(crate) const JSON: &str = "application/json";
const LINE_START: &str = r#"{"idempotency_key":"convert-"#;
/// Hex digits in an id.
const ID_LENGTH: usize = 24;

/// One change in the source.
pub(crate) struct Entry<'a> {
    pub(crate) key: &'a [u8],
    /// What the source made the key from. Entries with one key must agree in it.
    pub(crate) origin: &'a [&'a str],
    pub(crate) value: &'a [u8],
    pub(crate) content_type: &'a str,
    /// Each name gets `source-` in front. Spaces around a value are left out, as in an HTTP header; so are empty values.
    pub(crate) metadata: &'a [(&'a str, &'a str)],
    /// A tombstone has no metadata, so a deletion is two entries: this version, then the tombstone.
    pub(crate) deleted: bool,
}

/// Collects the entries of one source.
pub struct Conversion {
    prefix: String,
    source: Option<String>,
    spool: BufWriter<File>,
    hasher: Sha256,
    entries: u64,
    facts: Map<String, Value>,
    notes: Vec<String>,
    pub(crate) summary: Summary,
    origins: RandomState,
}

impl Conversion {
    /// Puts `prefix` before each key, and `source` into each entry's metadata.
    ///
    /// # Errors
    /// No temporary file can be made.
    pub fn new(prefix: String, source: Option<String>) -> Result<Conversion> {
        Ok(Conversion {
            facts: source.iter().map(|name| ("source".to_owned(), json!(name))).collect(),
            prefix,
            source,
            spool: BufWriter::new(tempfile::tempfile().map_err(Error::scratch)?),
            hasher: Sha256::new(),
            entries: 0,
            notes: Vec::new(),
            summary: Summary::default(),
            origins: RandomState::new(),
        })
    }

    /// Sets a member of the closing entry.
    pub fn record(&mut self, name: &str, value: impl Into<Value>) {
        self.facts.insert(name.to_owned(), value.into());
    }

    pub(crate) fn note(&mut self, note: String) {
        self.notes.push(note);
    }

    pub(crate) fn add(&mut self, entry: &Entry<'_>) -> Result<()> {
        let key = [self.prefix.as_bytes(), entry.key].concat();
        if !(1..=KEY_LENGTH_MAX).contains(&key.len()) {
            return Err(Error::input(format!(
                "a key has 1 to {KEY_LENGTH_MAX} bytes, found {}",
                key.len()
            )));
        }
        if entry.value.len() > VALUE_LENGTH_MAX {
            let found = entry.value.len();
            return Err(Error::input(format!(
                "a value has at most {VALUE_LENGTH_MAX} bytes, found {found}"
            ))
            .hint("keep a large value elsewhere, and import its hash"));
        }
        let metadata = self.metadata(entry)?;
        let time =
            entry.metadata.iter().find(|(name, _)| *name == "time").map_or("", |pair| pair.1);
        let origin = self.origins.hash_one(entry.origin);
        let earlier =
            self.summary.add_from(&key, entry.deleted, time, origin).map_err(Error::scratch)?;
        if earlier.is_some_and(|earlier| earlier != origin) {
            let parts: Vec<_> = entry.origin.iter().map(|part| shown(part)).collect();
            return Err(Error::input(format!(
                "different records need different keys, found {} from {} here and from other parts before",
                shown(&String::from_utf8_lossy(&key)),
                parts.join(" and ")
            ))
            .hint("put a character between the parts that none of them holds; for CSV and JSON, in --key"));
        }
        let key = member("key", &key);
        let mut members = format!("{key},{}", member("value", entry.value));
        if !entry.content_type.is_empty() {
            members += &format!(",\"content_type\":{}", json_string(entry.content_type));
        }
        if !metadata.pairs.is_empty() {
            let pairs =
                metadata.pairs.iter().map(|(name, value)| (name.as_str(), json_string(value)));
            members += &format!(",\"metadata\":{}", json_object(pairs));
        }
        self.push(members)?;
        if entry.deleted {
            self.push(format!("{key},\"delete\":true"))?;
        }
        Ok(())
    }

    fn metadata(&self, entry: &Entry<'_>) -> Result<Metadata> {
        let deleted = entry.deleted.then_some(("deleted", "true"));
        let pairs: Vec<_> = (entry.metadata.iter().chain(&deleted))
            .map(|(name, value)| (name.to_ascii_lowercase(), value.trim_matches(' ')))
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| (format!("source-{name}"), value.to_owned()))
            .chain(
                self.source
                    .iter()
                    .map(|name| ("source".to_owned(), name.trim_matches(' ').to_owned())),
            )
            .collect();
        if let Some((name, value)) =
            pairs.iter().find(|(_, value)| value.contains(char::is_control))
        {
            return Err(Error::input(format!(
                "metadata has no control characters, found {} for `{name}`",
                shown(value)
            )));
        }
        Metadata::new(entry.content_type, pairs).map_err(|error| Error::input(error.to_string()))
    }

    fn push(&mut self, members: String) -> Result<()> {
        let rest = members + "}\n";
        self.hasher.update(&rest);
        self.entries += 1;
        self.spool.write_all(rest.as_bytes()).map_err(Error::scratch)
    }

    /// Prints all lines; `date` goes into the closing entry's key. Returns what to tell the user.
    ///
    /// # Errors
    /// The source had no entries, or a file failed.
    pub fn print(mut self, date: &str, output: &mut dyn Write) -> Result<Vec<String>> {
        if self.entries == 0 {
            return Err(Error::input("the input must have at least one record, found none"));
        }
        self.record("entries", self.entries);
        let id = id_of(self.hasher);
        let mut spool =
            self.spool.into_inner().map_err(|error| Error::scratch(error.into_error()))?;
        spool.rewind().map_err(Error::scratch)?;
        let failed = |error| Error::io("write the output", &error);
        let mut output = BufWriter::with_capacity(1 << 16, output);
        let mut print = |place: &str, rest: &str| {
            writeln!(output, "{}{rest}", line_start(&id, place)).map_err(failed)
        };
        let own = |key: &str, value: Value| {
            format!(
                r#""key":"{key}","value":{},"content_type":"{JSON}"}}"#,
                json_string(&value.to_string())
            )
        };
        // The opening line depends on the entries alone, so that the node recognizes it on another date.
        print("first", &own(&opening_key(&id), json!({"entries": self.entries})))?;
        for (place, rest) in (1_u64..).zip(BufReader::new(spool).lines()) {
            print(&place.to_string(), &rest.map_err(Error::scratch)?)?;
        }
        let closing = format!("{IMPORT_PREFIX}{date}/{id}");
        print("last", &own(&closing, self.facts.into()))?;
        output.flush().map_err(failed)?;
        self.notes.push(self.summary.to_string());
        self.notes
            .push(format!("{} entries converted; the closing entry is {closing}", self.entries));
        Ok(self.notes)
    }
}

/// Checks that lines are the whole output of one conversion. It notices accidents; it is no signature.
pub struct Checker {
    id: String,
    hasher: Sha256,
    lines: u64,
    closed: bool,
}

impl Checker {
    /// A checker, if this is the first line of a conversion. [`Checker::add`] takes that line, too.
    pub fn recognize(line: &[u8]) -> Option<Checker> {
        let id =
            str::from_utf8(line.strip_prefix(LINE_START.as_bytes())?.get(..ID_LENGTH)?).ok()?;
        line.starts_with(line_start(id, "first").as_bytes()).then(|| Checker {
            id: id.to_owned(),
            hasher: Sha256::new(),
            lines: 0,
            closed: false,
        })
    }

    /// The key of the opening entry.
    pub fn opening_key(&self) -> String {
        opening_key(&self.id)
    }

    /// Whether this is the key of the conversion's closing entry, of any date.
    pub fn is_closing_key(&self, key: &str) -> bool {
        key.starts_with(IMPORT_PREFIX) && key.ends_with(&self.id) && key != self.opening_key()
    }

    /// Takes the next line, without its line end. Returns whether its entry comes from the source.
    ///
    /// # Errors
    /// The line is out of place.
    pub fn add(&mut self, line: &[u8]) -> Result<bool> {
        let place = self.lines;
        self.lines += 1;
        if place == 0 || self.closed && line.is_empty() {
            return Ok(false);
        }
        if self.closed {
            return Err(changed("a line after the closing entry").line(self.lines));
        }
        if let Some(rest) = line.strip_prefix(line_start(&self.id, &place.to_string()).as_bytes()) {
            self.hasher.update(rest);
            self.hasher.update("\n");
            return Ok(true);
        }
        self.closed =
            line.starts_with(line_start(&self.id, "last").as_bytes()) && line.ends_with(b"json\"}");
        match self.closed {
            true => Ok(false),
            false => Err(changed("a line that is cut or out of place").line(self.lines)),
        }
    }

    /// Ends the check.
    ///
    /// # Errors
    /// Lines are missing or changed.
    pub fn finish(&self) -> Result<()> {
        self.closed.ok_or_else(|| changed("no closing entry").line(self.lines))?;
        (id_of(self.hasher.clone()) == self.id).ok_or_else(|| changed("entries with another hash"))
    }
}

fn changed(found: &str) -> Error {
    Error::input(format!(
        "the output of `scribe convert` must be complete and unchanged, found {found}"
    ))
    .hint("nothing was written; convert again, and make any changes in the source")
}

fn id_of(hasher: Sha256) -> String {
    HEXLOWER.encode(&hasher.finalize()[..ID_LENGTH / 2])
}

fn opening_key(id: &str) -> String {
    format!("{IMPORT_PREFIX}started/{id}")
}

fn line_start(id: &str, place: &str) -> String {
    format!("{LINE_START}{id}-{place}\",")
}

fn member(name: &str, bytes: &[u8]) -> String {
    // A control character takes six bytes in a JSON string. Too many make a line that no node takes.
    let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    match text.map(json_string).filter(|json| json.len() <= RECORD_LENGTH_MAX) {
        Some(json) => format!("\"{name}\":{json}"),
        None => format!("\"{name}_base64\":\"{}\"", to_base64(bytes)),
    }
}
