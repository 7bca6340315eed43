//! The current keys of Consul and etcd.
//!
//! Each export is one JSON document of any size. JSON is Ion text, so the Ion reader takes it one key at a time.

use std::io::BufRead;

use crate::conversion::{Conversion, Entry};
use crate::error::{Error, Result};
use crate::ion::{Reader, Value};

/// Converts the output of `consul kv export`.
///
/// # Errors
/// The first key that breaks a rule.
pub fn consul(input: &mut dyn BufRead, conversion: &mut Conversion) -> Result<()> {
    conversion.record("format", "consul");
    read_document(input, "consul kv export", &mut |reader| {
        reader.sequence(*b"[]", &mut |reader| {
            let pair = reader.read()?;
            add(pair.field("key")?.text()?.as_bytes(), &pair, &[("flags", "flags")], conversion)
        })
    })
}

/// Converts the output of `etcdctl get --write-out json`.
///
/// # Errors
/// The first key that breaks a rule, or an answer that lacks keys.
pub fn etcd(input: &mut dyn BufRead, conversion: &mut Conversion) -> Result<()> {
    const NUMBERS: [(&str, &str); 4] = [
        ("revision", "mod_revision"),
        ("create-revision", "create_revision"),
        ("version", "version"),
        ("lease", "lease"),
    ];
    conversion.record("format", "etcd");
    read_document(input, "etcdctl get '' --prefix --write-out json", &mut |reader| {
        reader.sequence(*b"{}", &mut |reader| {
            let name = reader.field_name()?;
            if name == "kvs" {
                return reader.sequence(*b"[]", &mut |reader| {
                    let pair = reader.read()?;
                    add(&pair.field("key")?.bytes()?, &pair, &NUMBERS, conversion)
                });
            }
            let value = reader.read()?;
            if name == "header" {
                conversion.record("revision", value.field("revision")?.number()?);
            } else if name == "more" && value.to_json() == "true" {
                return Err(Error::input(
                    "the export must have all its keys, found `\"more\":true`",
                )
                .hint("run etcdctl without --limit"));
            }
            Ok(())
        })
    })
}

fn read_document(
    input: &mut dyn BufRead,
    command: &str,
    read: &mut dyn FnMut(&mut Reader<'_>) -> Result<()>,
) -> Result<()> {
    let mut reader = Reader::new(input)?;
    read(&mut reader).and_then(|()| reader.expect_end()).map_err(|mut error| {
        error.hint.get_or_insert_with(|| format!("the input is the output of: {command}"));
        error.line(reader.line())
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
    conversion.add(&Entry {
        key,
        value: &value,
        content_type: "",
        metadata: &metadata,
        deleted: false,
    })
}
