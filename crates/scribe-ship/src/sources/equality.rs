//! When two rows are equal: they have the same fields with the same values, in any order and with any spacing.
//!
//! Numbers are compared as they are written, because a parser would round two long IDs to the same number.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::private_hash::private_hash;

/// Deeper values are compared by their bytes, which bounds the recursion.
const DEPTH_MAX: u32 = 64;

/// The same for equal rows. It is a private hash, and means nothing outside this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct RowDigest(u64);

pub(super) fn digest_of(row: &[u8]) -> RowDigest {
    let value = serde_json::from_slice(row).ok();
    RowDigest(value.map_or_else(|| private_hash(row), |value| hash_of(value, DEPTH_MAX)))
}

fn hash_of(value: &RawValue, depth: u32) -> u64 {
    let text = value.get();
    let of_parts = || match text.bytes().next().filter(|_| depth > 0)? {
        b'{' => {
            let Fields(mut fields) = serde_json::from_str(text).ok()?;
            // The sort is stable: of two fields with one name, readers take either the first or the last.
            fields.sort_by(|one, other| one.0.cmp(&other.0));
            let fields = fields.iter().map(|(name, value)| (name, hash_of(value, depth - 1)));
            Some(private_hash((b'{', Vec::from_iter(fields))))
        }
        b'[' => {
            let elements: Vec<&RawValue> = serde_json::from_str(text).ok()?;
            let elements = elements.into_iter().map(|element| hash_of(element, depth - 1));
            Some(private_hash((b'[', Vec::from_iter(elements))))
        }
        b'"' => Some(private_hash((b'"', text_of(text.as_bytes())?))),
        _ => None,
    };
    of_parts().unwrap_or_else(|| private_hash((0_u8, text)))
}

/// The text of a JSON string, with LF for each CRLF: a quoted CSV field has the line ends of its file.
pub(super) fn text_of(string: &[u8]) -> Option<String> {
    Some(serde_json::from_slice::<String>(string).ok()?.replace("\r\n", "\n"))
}

/// The fields of an object in their order, also those whose name repeats.
pub(super) struct Fields<'a>(pub(super) Vec<(String, &'a RawValue)>);

impl<'a> Deserialize<'a> for Fields<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Fields(Vec::new()))
    }
}

impl<'a> Visitor<'a> for Fields<'a> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(mut self, mut map: M) -> Result<Self, M::Error> {
        while let Some(field) = map.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}
