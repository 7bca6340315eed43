//! CSV and JSON lines: one entry for each row, from the fields that the user names.

mod objects;
mod order;
mod strays;

use std::io::BufRead;
use std::str::FromStr;

pub use self::objects::CsvObjects;
use self::order::Times;
use self::strays::Strays;
pub use self::strays::is_rounded;
use crate::conversion::{Conversion, Entry, JSON};
use crate::csv::{Dialect, Header, Table};
use crate::error::{Error, Result};
use crate::json::{self, CLOUD_TRAIL, parse_object, plain};
use crate::scratch::{Chain, Link};
use crate::shell::shell_word;
use crate::text::{self, shown};

/// Which fields of a row make an entry.
#[derive(Debug)]
pub struct Mapping {
    /// Makes the key.
    pub key: Template,
    /// The field with the value; `None` is the whole row as JSON.
    pub value: Option<String>,
    /// Whether that field is base64.
    pub base64: bool,
    /// The field that says whether the row is a deletion.
    pub deleted: Option<String>,
    /// Names of metadata, without `source-`, and their fields.
    pub metadata: Vec<(String, String)>,
}

/// A key with fields in braces, such as `{table}/{id}`.
#[derive(Debug, Clone)]
pub struct Template {
    start: String,
    /// Each field, and the text after it.
    parts: Vec<(String, String)>,
}

impl FromStr for Template {
    type Err = Error;

    fn from_str(template: &str) -> Result<Template> {
        let mut pieces = template.split('{');
        let start = pieces.next().unwrap_or_default().to_owned();
        let part = |piece: &str| {
            let (field, after) = piece.split_once('}')?;
            (!field.is_empty() && !after.contains('}'))
                .then(|| (field.to_owned(), after.to_owned()))
        };
        match pieces.map(part).collect::<Option<Vec<_>>>() {
            Some(parts) if !parts.is_empty() && !start.contains('}') => {
                Ok(Template { start, parts })
            }
            _ => {
                Err(Error::input("a key names at least one field in braces, such as 'orders/{id}'"))
            }
        }
    }
}

/// What a user says where a file can be read in two ways.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// In which order the rows are.
    pub order: Order,
    /// CSV: the character between fields; `None` finds it in the header.
    pub delimiter: Option<u8>,
    /// CSV: whether `"` quotes a field; `None` assumes so, and refuses quotes that seem to join rows.
    pub quotes: Option<bool>,
    /// CSV: take every row as data, even if it looks like a header or a total.
    pub all_rows: bool,
    /// JSON: the field that holds the array of records.
    pub records: Option<String>,
}

/// The order of the rows in a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Order {
    /// The metadata `time` of each key must not fall.
    #[default]
    OldestFirst,
    /// The same, from the last row to the first.
    NewestFirst,
    /// The last row of a key is its latest version, whatever its time.
    File,
}

/// Converts CSV with a header. Without a `delimiter` in the options, the header shows which it is.
///
/// # Errors
/// The first row that breaks a rule.
pub fn csv(
    input: &mut dyn BufRead,
    mapping: &Mapping,
    options: &Options,
    conversion: &mut Conversion,
) -> Result<()> {
    conversion.record("format", "csv");
    let key_fields: Vec<_> = mapping.key.parts.iter().map(|(name, _)| name.as_str()).collect();
    let dialect = Dialect { delimiter: options.delimiter, quotes: options.quotes };
    let mut table = Table::open(input, dialect, Header::With(&key_fields))?;
    if table.title_lines > 0 {
        conversion.note(format!("{} lines above the header were left out", table.title_lines));
    }
    let mut strays = (!options.all_rows).then(|| Strays::new(&table.names, &key_fields));
    let mut rows = Rows::new(mapping, options.order, conversion)?;
    while let Some(row) = table.read()? {
        if !strays.as_mut().map_or(Ok(true), |strays| strays.is_data(&row))? {
            continue;
        }
        rows.add(row.line, &table.object(&row))?;
    }
    strays.map_or(Ok(()), Strays::finish)?;
    rows.finish()?;
    table.notes.into_iter().for_each(|note| conversion.note(note));
    Ok(())
}

/// Converts JSON objects: one per line, or in an array. Values keep their bytes, so numbers keep their digits.
///
/// # Errors
/// The first line that breaks a rule.
pub fn jsonl(
    input: &mut dyn BufRead,
    mapping: &Mapping,
    options: &Options,
    conversion: &mut Conversion,
) -> Result<()> {
    conversion.record("format", "jsonl");
    let cloud_trail = !mapping.key.parts.iter().any(|(name, _)| name.starts_with(CLOUD_TRAIL));
    let mut rows = Rows::new(mapping, options.order, conversion)?;
    let inside = options.records.as_deref();
    json::read_records(input, inside, cloud_trail, &mut |line, record| rows.add(line, record))?;
    rows.finish()
}

/// Makes entries from rows, each a JSON object.
struct Rows<'a> {
    mapping: &'a Mapping,
    conversion: &'a mut Conversion,
    times: Option<Times>,
    /// With [`Order::NewestFirst`]: all rows, and the last one.
    held: Option<(Chain, Link)>,
    /// Fields that a row may lack and that no row had so far, each with the error for that.
    unseen: Vec<(&'a str, Option<Error>)>,
}

impl<'a> Rows<'a> {
    fn new(mapping: &'a Mapping, order: Order, conversion: &'a mut Conversion) -> Result<Rows<'a>> {
        let names = mapping.metadata.iter().map(|(name, _)| name.to_ascii_lowercase());
        let mut pairs = Vec::new();
        for name in names.chain(mapping.deleted.iter().map(|_| "deleted".to_owned())) {
            pairs.push((format!("source-{name}"), String::new()));
            scribe_proof::Metadata::new("", pairs.clone()).map_err(|error| {
                Error::input(format!("the options name the metadata {}: {error}", shown(&name)))
            })?;
        }
        let timed = mapping.metadata.iter().any(|(name, _)| name.eq_ignore_ascii_case("time"));
        let optional = mapping.metadata.iter().map(|(_, field)| field).chain(&mapping.deleted);
        Ok(Rows {
            mapping,
            conversion,
            times: (timed && order != Order::File).then(Times::default),
            held: (order == Order::NewestFirst).then(|| (Chain::new(), Link::default())),
            unseen: optional.map(|field| (field.as_str(), None)).collect(),
        })
    }

    fn add(&mut self, line: u64, row: &str) -> Result<()> {
        let Some((chain, last)) = &mut self.held else {
            return self.convert(line, row).map_err(|error| error.line(line));
        };
        *last = chain.push(*last, &[&line.to_string(), row]).map_err(Error::scratch)?;
        Ok(())
    }

    fn finish(mut self) -> Result<()> {
        if let Some((mut chain, mut link)) = self.held.take() {
            while link.length > 0 {
                let (previous, [line, row]) = chain.get(link).map_err(Error::scratch)?;
                self.add(line.parse().unwrap_or_default(), &row)?;
                link = previous;
            }
        }
        if let Some(error) = self.unseen.into_iter().find_map(|(_, error)| error) {
            return Err(error.hint("no record has this field: correct its name in the option"));
        }
        if let Some(warning) = self.times.map_or(Ok(None), Times::finish)? {
            self.conversion.note(warning);
        }
        Ok(())
    }

    fn convert(&mut self, line: u64, whole: &str) -> Result<()> {
        let (mapping, object) = (self.mapping, parse_object(whole)?);
        let optional = |name: &str| json::field(&object, name);
        let missing = |name: &str| text::no_field(name, object.keys());
        self.unseen.retain_mut(|(name, error)| {
            error.get_or_insert_with(|| missing(name).line(line));
            optional(name).is_none()
        });

        let (mut key, mut parts) = (mapping.key.start.clone(), Vec::new());
        for (name, after) in &mapping.key.parts {
            let found = optional(name).ok_or_else(|| {
                let error = missing(name);
                match object.iter().find(|(_, value)| value.get().starts_with("[{")) {
                    Some((list, _)) => error.hint(format!(
                        "if the records are inside the array: --records {}",
                        shell_word(list)
                    )),
                    None => error,
                }
            })?;
            let part = scalar(name, found)?;
            if part.is_empty() || part.trim() != part {
                let found = shown(&part);
                return Err(Error::input(format!("`{name}` is in the key, so it needs a value without spaces around it, found {found}"))
                    .hint("correct the row, or choose other fields with --key"));
            }
            key.extend([part.as_str(), after]);
            parts.push(part);
        }
        let deleted = mapping.deleted.as_deref().and_then(optional).map_or(Ok(false), is_true)?;
        let (value, content_type) = match mapping
            .value
            .as_deref()
            .map(|name| (name, optional(name)))
        {
            None => (whole.into(), JSON),
            Some((_, None)) if deleted => (b"null".into(), JSON),
            Some((name, None)) => return Err(missing(name)),
            Some((name, Some(value))) if mapping.base64 => {
                let encoded = scalar(name, value)?;
                // The digits of a number, and `true`, would pass as base64.
                if !value.starts_with('"') && value != "null" {
                    let rule =
                        format!("with --base64, `{name}` must be a string, found {}", shown(value));
                    return Err(Error::input(rule).hint("correct the row, or leave --base64 out"));
                }
                (text::from_base64(&encoded)?, "")
            }
            Some((_, Some(value))) if value.starts_with('"') => {
                (plain(value)?.into(), "text/plain; charset=utf-8")
            }
            Some((_, Some(value))) => (value.into(), JSON),
        };
        let mut values = Vec::new();
        for (name, field) in &mapping.metadata {
            let (found, is_time) =
                (optional(field).unwrap_or("null"), name.eq_ignore_ascii_case("time"));
            let value = if is_time { scalar(field, found)? } else { plain(found)? };
            if let Some(times) = self.times.as_mut().filter(|_| is_time) {
                times.add(line, &key, &value)?;
            }
            if name == "hash" {
                self.conversion.record("last_hash", value.as_str());
                self.conversion.record("chain_verified", false);
            }
            values.push((name.as_str(), value));
        }
        self.conversion.add(&Entry {
            key: key.as_bytes(),
            origin: &parts.iter().map(String::as_str).collect::<Vec<_>>(),
            value: &value,
            content_type,
            metadata: &values
                .iter()
                .map(|(name, value)| (*name, value.as_str()))
                .collect::<Vec<_>>(),
            deleted,
        })
    }
}

/// The text of a field that must be neither an object nor an array.
fn scalar(name: &str, json: &str) -> Result<String> {
    let (found, inner) = match json.as_bytes().first() {
        Some(b'{') => ("object", parse_object(json)?.into_keys().next().unwrap_or_default()),
        Some(b'[') => ("array", "0".to_owned()),
        _ => return plain(json),
    };
    Err(Error::input(format!(
        "`{name}` must be text or a number, found the {found} {}",
        shown(json)
    ))
    .hint(format!("name a field inside it, such as {}", shown(&format!("{name}.{inner}")))))
}

fn is_true(json: &str) -> Result<bool> {
    let text = plain(json)?;
    match text.trim().to_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "1" => Ok(true),
        "false" | "f" | "no" | "n" | "0" | "" => Ok(false),
        _ => Err(Error::input(format!(
            "the field of --deleted is true, t, yes, y, 1, false, f, no, n, 0 or empty, found {}",
            shown(&text)
        ))),
    }
}
