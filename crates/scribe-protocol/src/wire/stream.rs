//! Streams: `POST /v1/streams/{key}` appends each event of its body as a version of one key.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::MEDIA_NOTE;

/// Longest body of a request to a stream, also after it is decompressed.
pub const STREAM_BODY_LENGTH_MAX: usize = 16 * 1_024 * 1_024;

/// Response to `POST /v1/streams/{key}` (200): every event of the request is in the ledger.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct StreamAppended {
    /// Events in the request.
    pub events: u64,
    /// Leaf index of the first event; absent without events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_index: Option<u64>,
    /// Leaf index of the last event; absent without events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_index: Option<u64>,
    /// Events that an earlier attempt of the same request had appended.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub replayed: u64,
    /// Events that are no JSON.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub not_json: u64,
    /// Events that are longer than a value may be. Each is stored in pieces, as several versions.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub split: u64,
    /// Ranges of indexes between the first and the last that other writers got.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<StreamGap>,
    /// Advice if the events may not be stored as the sender intended.
    #[schema(nullable = false)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Entries of other writers between two events of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct StreamGap {
    /// Leaf index of the first such entry.
    pub start: u64,
    /// Leaf index of the request's next event.
    pub end: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl StreamAppended {
    /// Notes that the request's next entries have the indexes from `first` to `last`.
    pub fn extend(&mut self, first: u64, last: u64) {
        let start = self.last_index.map_or(first, |before| before.saturating_add(1));
        if start < first {
            self.gaps.push(StreamGap { start, end: first });
        }
        self.first_index.get_or_insert(first);
        self.last_index = Some(last);
    }

    /// The leaf index of each entry of the request, in order.
    pub fn indexes(&self) -> impl Iterator<Item = u64> + '_ {
        let starts = self.first_index.into_iter().chain(self.gaps.iter().map(|gap| gap.end));
        let after = self.last_index.map(|last| last.saturating_add(1));
        let ends = self.gaps.iter().map(|gap| gap.start).chain(after);
        starts.zip(ends).flat_map(|(start, end)| start..end)
    }
}

/// The content type of an event that is one JSON value.
pub const MEDIA_JSON: &str = "application/json";

/// The content type with which a stream stores this event: JSON, text, or none for bytes that are not UTF-8.
#[must_use]
pub fn event_content_type(event: &[u8]) -> &'static str {
    match std::str::from_utf8(event) {
        // serde_json passes over a value without recursion, so any depth is safe.
        Ok(text) if serde_json::from_str::<IgnoredAny>(text).is_ok() => MEDIA_JSON,
        Ok(_) => MEDIA_NOTE,
        Err(_) => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_leave_out_the_gaps() {
        let mut appended = StreamAppended::default();
        assert_eq!(appended.indexes().count(), 0);
        for (first, last) in [(3, 4), (5, 5), (9, 10), (12, 12)] {
            appended.extend(first, last);
        }
        assert_eq!(appended.gaps.len(), 2);
        assert_eq!(appended.indexes().collect::<Vec<_>>(), [3, 4, 5, 9, 10, 12]);
    }
}
