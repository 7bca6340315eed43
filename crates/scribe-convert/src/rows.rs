//! CSV and JSON lines: one entry for each row, from the fields that the user names.

use std::collections::BTreeMap;
use std::io::{BufRead, Read as _};
use std::str::FromStr;

use serde_json::value::RawValue;

use crate::conversion::{Conversion, Entry, JSON};
use crate::csv::Table;
use crate::error::{Error, Result};
use crate::text::{self, RECORD_LENGTH_MAX, json_object, json_string, shown};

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

/// Converts CSV with a header. Without a `delimiter`, the header shows which it is.
///
/// # Errors
/// The first row that breaks a rule.
pub fn csv(
    input: &mut dyn BufRead,
    delimiter: Option<u8>,
    mapping: &Mapping,
    conversion: &mut Conversion,
) -> Result<()> {
    conversion.record("format", "csv");
    let mut table = Table::open(input, delimiter)?;
    while let Some(row) = table.read()? {
        let named = table.names.iter().zip(&row.cells).filter(|(name, _)| !name.is_empty());
        let whole = json_object(named.map(|(name, cell)| (name.as_str(), json_string(cell))));
        let field = |name: &str| table.cell(&row, name).map(json_string);
        mapping.add(&whole, &field, conversion).map_err(|error| error.line(row.line))?;
    }
    Ok(())
}

/// Converts one JSON object per line. Values keep their bytes, so numbers keep their digits.
///
/// # Errors
/// The first line that breaks a rule.
pub fn jsonl(
    input: &mut dyn BufRead,
    mapping: &Mapping,
    conversion: &mut Conversion,
) -> Result<()> {
    conversion.record("format", "jsonl");
    let mut input = text::open(input)?;
    for number in 1.. {
        let mut line = Vec::new();
        let mut limited = input.by_ref().take(RECORD_LENGTH_MAX as u64 + 1);
        if limited.read_until(b'\n', &mut line).map_err(Error::read)? == 0 {
            break;
        }
        add_line(line, mapping, conversion).map_err(|error| error.line(number))?;
    }
    Ok(())
}

fn add_line(line: Vec<u8>, mapping: &Mapping, conversion: &mut Conversion) -> Result<()> {
    const HINT: &str = "jq -c . FILE puts each object on one line; for an array: jq -c '.[]' FILE";
    if line.len() > RECORD_LENGTH_MAX {
        return Err(text::record_too_long().hint(HINT));
    }
    let line = text::utf8(line)?;
    let line = line.trim();
    if line.is_empty() {
        return Ok(());
    }
    let object = parse_object(line).map_err(|error| error.hint(HINT))?;
    mapping.add(line, &|name| member(&object, name), conversion)
}

impl Mapping {
    /// `json` returns a field of the row as JSON text.
    fn add(
        &self,
        whole: &str,
        json: &dyn Fn(&str) -> Result<String>,
        conversion: &mut Conversion,
    ) -> Result<()> {
        let field = |name: &str| plain(&json(name)?);
        let mut key = self.key.start.clone();
        for (name, after) in &self.key.parts {
            let part = field(name)?;
            if part.is_empty() || part.trim() != part {
                let found = shown(&part);
                return Err(Error::input(format!("`{name}` is in the key, so it needs a value without spaces around it, found {found}"))
                    .hint("correct the row, or choose other fields with --key"));
            }
            key.extend([part.as_str(), after]);
        }
        let (value, content_type) = match self.value.as_deref().map(json).transpose()? {
            None => (whole.into(), JSON),
            Some(value) if self.base64 => (text::from_base64(&plain(&value)?)?, ""),
            Some(value) if value.starts_with('"') => {
                (plain(&value)?.into(), "text/plain; charset=utf-8")
            }
            Some(value) => (value.into(), JSON),
        };
        let deleted = self.deleted.as_deref().map(field).transpose()?.unwrap_or_default();
        let deleted = match deleted.to_lowercase().as_str() {
            "true" | "t" | "1" => true,
            "false" | "f" | "0" | "" => false,
            _ => {
                return Err(Error::input(format!(
                    "the field of --deleted is true, t, 1, false, f, 0 or empty, found {}",
                    shown(&deleted)
                )));
            }
        };
        let values: Vec<_> =
            self.metadata.iter().map(|(_, name)| field(name)).collect::<Result<_>>()?;
        let metadata: Vec<_> = self
            .metadata
            .iter()
            .zip(&values)
            .map(|((name, _), value)| (name.as_str(), value.as_str()))
            .collect();
        if let Some((_, hash)) = metadata.iter().find(|(name, _)| *name == "hash") {
            conversion.record("last_hash", *hash);
            conversion.record("chain_verified", false);
        }
        conversion.add(&Entry {
            key: key.as_bytes(),
            value: &value,
            content_type,
            metadata: &metadata,
            deleted,
        })
    }
}

pub(crate) fn parse_object(json: &str) -> Result<BTreeMap<String, &RawValue>> {
    serde_json::from_str(json).map_err(|error| {
        Error::input(format!(
            "expected one JSON object, found {} with a mistake at byte {}",
            shown(json),
            error.column()
        ))
    })
}

/// A member as JSON text. `user.name` is a member of that name, or else `name` inside `user`.
fn member(object: &BTreeMap<String, &RawValue>, name: &str) -> Result<String> {
    if let Some(value) = object.get(name) {
        return Ok(value.get().to_owned());
    }
    match name.split_once('.').and_then(|(outer, inner)| Some((object.get(outer)?, inner))) {
        Some((outer, inner)) => member(&parse_object(outer.get())?, inner),
        None => Err(text::no_field(name, object.keys())),
    }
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
