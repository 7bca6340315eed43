//! A row of an audited table: read from hstore or JSON, and compared with another.

use std::collections::BTreeMap;

use crate::error::{Error, Result};
use crate::json::{parse_object, plain};
use crate::text::{json_object, json_string, shown};
use crate::time::{Form, Time};

/// JSON texts by column.
pub(super) type Record = BTreeMap<String, String>;

pub(super) fn to_json(row: &Record) -> String {
    json_object(row.iter().map(|(name, json)| (name.as_str(), json.clone())))
}

/// The first column that both rows have, with different values. `ALTER TABLE` adds and drops columns without an event.
pub(super) fn difference<'a>(one: &'a Record, other: &Record) -> Option<&'a str> {
    let differs = |(name, json): &(&String, &String)| {
        other.get(*name).is_some_and(|found| !is_same(json, found))
    };
    one.iter().find(differs).map(|(name, _)| name.as_str())
}

/// A trigger writes a value as its session shows it, and as the column's type is at that time.
fn is_same(one: &str, other: &str) -> bool {
    let text = |json| plain(json).ok().filter(|_| json != "null");
    let tree = |text: &str| {
        serde_json::from_str::<serde_json::Value>(text).ok().filter(|tree| tree.is_object())
    };
    one == other
        || text(one).zip(text(other)).is_some_and(|(one, other)| {
            canonical(&one) == canonical(&other)
                || tree(&one).is_some_and(|one| Some(one) == tree(&other))
        })
}

/// One spelling for a time in any zone.
pub(super) fn canonical(text: &str) -> String {
    let is_iso = text.as_bytes().get(4) == Some(&b'-') && text.len() <= 35;
    match is_iso.then(|| Time::parse(text)).flatten() {
        Some(Time { form: Form::Zoned, readings: [Some(at), _] }) => format!("\0{at}"),
        _ => text.to_owned(),
    }
}

pub(super) fn parse_record(text: &str) -> Result<Record> {
    if text.starts_with('{') {
        return Ok(parse_object(text)?
            .into_iter()
            .map(|(name, value)| (name, value.get().to_owned()))
            .collect());
    }
    parse_hstore(text).ok_or_else(|| {
        Error::input(format!("a row is hstore or a JSON object, found {}", shown(text)))
    })
}

/// Reads `"a"=>"1", "b"=>NULL`.
fn parse_hstore(mut text: &str) -> Option<Record> {
    let mut record = Record::new();
    while !text.is_empty() {
        let (name, rest) = split_quoted(text)?;
        let rest = rest.strip_prefix("=>")?;
        let (value, rest) = match rest.strip_prefix("NULL") {
            Some(rest) => ("null".to_owned(), rest),
            None => split_quoted(rest).map(|(value, rest)| (json_string(&value), rest))?,
        };
        record.insert(name, value);
        text = if rest.is_empty() { rest } else { rest.strip_prefix(", ")? };
    }
    Some(record)
}

fn split_quoted(text: &str) -> Option<(String, &str)> {
    let mut characters = text.strip_prefix('"')?.chars();
    let mut inside = String::new();
    loop {
        match characters.next()? {
            '"' => return Some((inside, characters.as_str())),
            '\\' => inside.push(characters.next()?),
            other => inside.push(other),
        }
    }
}
