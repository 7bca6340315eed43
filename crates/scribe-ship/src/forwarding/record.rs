//! One version as one line of JSON. `docs/forwarding.md` lists its members.

use std::collections::BTreeMap;

use scribe_client::wire::{EntryView, HexHash, Kind, QueryEntry};
use scribe_proof::field::show_time;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::state::Position;

#[derive(Debug, Clone, Default)]
pub struct RecordFormat {
    /// Wraps each record as Splunk's HTTP Event Collector wants it.
    pub is_hec: bool,
    /// A longer value is left out.
    pub value_length_max: Option<u64>,
    /// The values of these indexes are left out.
    pub skipped_values: Vec<u64>,
}

pub(super) struct Record {
    pub(super) position: Position,
    /// With its line feed.
    pub(super) line: Vec<u8>,
    pub(super) is_value_omitted: bool,
}

#[derive(Serialize)]
struct Members<'a> {
    index: u64,
    leaf_hash: HexHash,
    time: String,
    kind: Kind,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    author: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<&'a str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: &'a BTreeMap<String, String>,
    // Each member has one type, because a receiver with a schema refuses a member that changes its type.
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    erased_by: Option<u64>,
}

#[derive(Serialize)]
struct HecEnvelope<'a> {
    /// Seconds since 1970.
    time: f64,
    event: Members<'a>,
}

impl RecordFormat {
    pub(super) fn record(&self, found: &QueryEntry) -> Record {
        let entry = &found.entry;
        let is_value_omitted = (entry.value.is_some() || entry.value_base64.is_some())
            && (self.value_length_max.is_some_and(|most| entry.value_length > most)
                || self.skipped_values.contains(&entry.index));
        let members = members_of(entry, is_value_omitted);
        let written = if self.is_hec {
            serde_json::to_vec(&HecEnvelope {
                time: entry.timestamp_ms as f64 / 1_000.0,
                event: members,
            })
        } else {
            serde_json::to_vec(&members)
        };
        // Texts and numbers always serialize.
        let mut line = written.unwrap_or_default();
        line.push(b'\n');
        let position = Position { index: entry.index, leaf_hash: entry.leaf_hash };
        Record { position, line, is_value_omitted }
    }
}

fn members_of(entry: &EntryView, is_value_omitted: bool) -> Members<'_> {
    let has_value = entry.kind == Kind::Put && entry.erased_by.is_none() && !is_value_omitted;
    let text = entry.value.as_deref().filter(|_| has_value);
    let event = text.and_then(object_in_one_line);
    Members {
        index: entry.index,
        leaf_hash: entry.leaf_hash,
        time: show_time(entry.timestamp_ms),
        kind: entry.kind,
        key: entry.key.as_deref(),
        key_base64: entry.key_base64.as_deref(),
        author: entry.author.as_deref(),
        content_type: entry.content_type.as_deref(),
        metadata: &entry.metadata,
        value: text.filter(|_| event.is_none()),
        event,
        value_base64: entry.value_base64.as_deref().filter(|_| has_value),
        omitted_bytes: is_value_omitted.then_some(entry.value_length),
        erased_by: entry.erased_by,
    }
}

/// The text with its own spelling of numbers, if it is a JSON object that strict parsers read. One with half a surrogate pair,
/// or with very deep nesting, would make the receiver refuse its whole batch.
fn object_in_one_line(text: &str) -> Option<Box<RawValue>> {
    serde_json::from_str::<Map<String, Value>>(text).ok()?;
    // In valid JSON, a line end is only white space between tokens.
    RawValue::from_string(text.replace(['\n', '\r'], " ")).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn line_of(format: &RecordFormat, members: Value) -> String {
        let mut entry = json!({
            "index": 7, "kind": "put", "key": "t/a", "timestamp_ms": 1_500, "value_length": 9, "leaf_hash": "ab".repeat(32),
        });
        entry.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
        let line = format.record(&serde_json::from_value(entry).unwrap()).line;
        assert_eq!(line.iter().position(|byte| *byte == b'\n'), Some(line.len() - 1));
        serde_json::from_slice::<Value>(&line).unwrap();
        String::from_utf8(line).unwrap()
    }

    #[test]
    fn only_a_sound_object_is_embedded_and_all_else_stays_text() {
        let plain = RecordFormat::default();
        let pretty = line_of(
            &plain,
            json!({ "value": "{\r\n\"id\": 12345678901234567890123, \"x\": 1.10}\n" }),
        );
        assert!(
            pretty.ends_with("\"event\":{  \"id\": 12345678901234567890123, \"x\": 1.10}}\n"),
            "{pretty}"
        );
        let deep = format!("{}1{}", "{\"a\":".repeat(500), "}".repeat(500));
        for text in ["", "plain", "[1]", "7", "{\"a\":\"\\ud800\"}", "{}}\n{\"index\":1", &deep] {
            let record: Value =
                serde_json::from_str(&line_of(&plain, json!({ "value": text }))).unwrap();
            assert_eq!((&record["value"], record.get("event")), (&json!(text), None));
        }
    }

    #[test]
    fn record_without_a_value_says_why() {
        let short = RecordFormat { value_length_max: Some(8), ..RecordFormat::default() };
        let skipping = RecordFormat { skipped_values: vec![7], ..RecordFormat::default() };
        for (format, members, end) in [
            (&short, json!({ "value": "123456789" }), "\"key\":\"t/a\",\"omitted_bytes\":9}\n"),
            (
                &skipping,
                json!({ "value_base64": "/w==" }),
                "\"key\":\"t/a\",\"omitted_bytes\":9}\n",
            ),
            (&short, json!({ "erased_by": 12 }), "\"key\":\"t/a\",\"erased_by\":12}\n"),
            (&short, json!({ "kind": "delete" }), "\"kind\":\"delete\",\"key\":\"t/a\"}\n"),
        ] {
            let line = line_of(format, members);
            assert!(line.ends_with(end), "{line}");
        }
        let hec = line_of(
            &RecordFormat { is_hec: true, ..RecordFormat::default() },
            json!({ "value": "{}" }),
        );
        assert!(hec.starts_with("{\"time\":1.5,\"event\":{\"index\":7,"), "{hec}");
    }
}
