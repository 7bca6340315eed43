//! The current keys of Consul and etcd.
//!
//! Each export is one JSON document of any size. JSON is Ion text, so the Ion reader takes it one key at a time.

use std::io::BufRead;

use crate::conversion::{Conversion, Entry};
use crate::error::{Error, Result};
use crate::ion::{Reader, Value};
use crate::text::shown;

/// What a user says where an export can be read in two ways.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// Consul: put partition and namespace before each key.
    pub namespaces: bool,
    /// etcd: take an export in which no key has a value.
    pub empty_values: bool,
}

/// Converts the output of `consul kv export`.
///
/// # Errors
/// The first key that breaks a rule.
pub fn consul(
    input: &mut dyn BufRead,
    options: Options,
    conversion: &mut Conversion,
) -> Result<()> {
    const DEFAULT_SCOPE: &str = "default/default/";
    conversion.record("format", "consul");
    let mut only_scope = None;
    read_document(input, "consul kv export", &mut |reader| {
        reader.sequence(*b"[]", &mut |reader| {
            let pair = reader.read()?;
            let mut key = pair.field("key")?.text()?.to_owned();
            // Consul writes an empty value, too.
            if !pair.fields().iter().any(|(name, _)| name == "value") {
                pair.field("value")?;
            }
            let mut scope = String::new();
            for name in ["partition", "namespace"] {
                let found = pair.get(name).map(Value::text).transpose()?;
                scope.extend([found.filter(|found| !found.is_empty()).unwrap_or("default"), "/"]);
            }
            if options.namespaces {
                key.insert_str(0, &scope);
            } else if let first = only_scope.get_or_insert_with(|| scope.clone())
                && *first != scope
            {
                return Err(Error::input(format!(
                    "keys of different namespaces must stay apart, found {} and {}",
                    shown(first),
                    shown(&scope)
                ))
                .hint("--namespaces puts PARTITION/NAMESPACE/ before each key"));
            }
            add(key.as_bytes(), &pair, &[("flags", "flags")], conversion)
        })
    })?;
    if let Some(scope) = only_scope.filter(|scope| scope != DEFAULT_SCOPE) {
        conversion.note(format!(
            "warning: the keys do not say that they are from {}; --namespaces or --prefix keeps them apart from others",
            shown(&scope)
        ));
    }
    Ok(())
}

/// Converts the output of `etcdctl get --write-out json`.
///
/// # Errors
/// The first key that breaks a rule, or an answer that lacks keys or values.
pub fn etcd(input: &mut dyn BufRead, options: Options, conversion: &mut Conversion) -> Result<()> {
    const NUMBERS: [(&str, &str); 4] = [
        ("revision", "mod_revision"),
        ("create-revision", "create_revision"),
        ("version", "version"),
        ("lease", "lease"),
    ];
    conversion.record("format", "etcd");
    let (mut has_values, mut count) = (false, 0);
    let before = conversion.summary.records;
    read_document(input, "etcdctl get '' --prefix --write-out json", &mut |reader| {
        reader.sequence(*b"{}", &mut |reader| {
            let name = reader.field_name()?;
            if name == "kvs" {
                return reader.sequence(*b"[]", &mut |reader| {
                    let pair = reader.read()?;
                    has_values |= pair.get("value").is_some();
                    add(&pair.field("key")?.bytes()?, &pair, &NUMBERS, conversion)
                });
            }
            let value = reader.read()?;
            if name == "header" {
                conversion.record("revision", value.field("revision")?.number()?);
            } else if name == "count" {
                count = value.number()?;
            } else if name == "more" && value.to_json() == "true" {
                return Err(Error::input(
                    "the export must have all its keys, found `\"more\":true`",
                )
                .hint("run etcdctl without --limit"));
            }
            Ok(())
        })
    })?;
    let keys = conversion.summary.records - before;
    if keys < count {
        return Err(Error::input(format!(
            "the export must have all its keys, found {keys} of {count}"
        ))
        .hint("export again; if you left keys out on purpose, remove the field `count`"));
    }
    // etcd leaves an empty value out, so only the whole export can show --keys-only.
    if keys > 0 && !has_values && !options.empty_values {
        return Err(Error::input(format!(
            "an export has values, found none for any of its {keys} keys"
        ))
        .hint("run etcdctl without --keys-only; if all values are empty: --empty-values"));
    }
    Ok(())
}

fn read_document(
    input: &mut dyn BufRead,
    command: &str,
    read: &mut dyn FnMut(&mut Reader<'_>) -> Result<()>,
) -> Result<()> {
    let mut reader = Reader::new(input)?;
    read(&mut reader).and_then(|()| reader.expect_end()).map_err(|mut error| {
        error.hint.get_or_insert_with(|| format!("the input is the output of: {command}"));
        error.line(reader.line)
    })
}

/// `numbers` are names of metadata and their fields. Both stores write zero for "none".
fn add(
    key: &[u8],
    pair: &Value,
    numbers: &[(&str, &str)],
    conversion: &mut Conversion,
) -> Result<()> {
    let value = pair.get("value").map(Value::bytes).transpose()?.unwrap_or_default();
    let mut metadata = Vec::new();
    for (name, field) in numbers {
        let number = pair.get(field).map(Value::text).transpose()?;
        metadata.extend(number.filter(|number| *number != "0").map(|number| (*name, number)));
    }
    let keys = conversion.summary.keys;
    conversion.add(&Entry {
        key,
        origin: &[],
        value: &value,
        content_type: "",
        metadata: &metadata,
        deleted: false,
    })?;
    if conversion.summary.keys == keys {
        let key = shown(&String::from_utf8_lossy(key));
        return Err(Error::input(format!("an export has each key once, found {key} again"))
            .hint("if exports were joined, convert each with its own --prefix"));
    }
    Ok(())
}
