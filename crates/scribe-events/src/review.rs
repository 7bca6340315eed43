//! Warnings about an input. The user sees them first, because a stored event cannot be changed.

use std::fmt;

use scribe_convert::input::SHORT_ENCODING_HINT;
use scribe_proof::readable;
use scribe_protocol::wire::MEDIA_JSON;

/// Characters of an event that a dry run shows.
const EXCERPT_LENGTH: usize = 72;

/// Something in the input that may not be stored as its writer meant it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct InputWarning {
    pub rule: String,
    pub hint: Option<String>,
    /// What is stored in place of the right events. Only a fault has it: a file with one is refused if it can be mended.
    pub instead: Option<&'static str>,
    /// It tells what the user has asked for, so only a dry run shows it.
    pub is_for_dry_run: bool,
}

impl InputWarning {
    pub fn new(rule: impl Into<String>) -> InputWarning {
        InputWarning { rule: rule.into(), hint: None, instead: None, is_for_dry_run: false }
    }

    #[must_use]
    pub fn hint(self, hint: impl Into<String>) -> InputWarning {
        InputWarning { hint: Some(hint.into()), ..self }
    }
}

impl fmt::Display for InputWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.instead, &self.hint) {
            (Some(instead), _) => write!(f, "{}; {instead}", self.rule),
            (None, Some(hint)) => write!(f, "{}\nhint: {hint}", self.rule),
            (None, None) => f.write_str(&self.rule),
        }
    }
}

/// Counts the events that a query will find no field in.
#[derive(Debug, Clone, Default, Hash)]
pub struct ContentCounts {
    pub events: u64,
    pub not_json: u64,
    pub not_utf8: u64,
    /// An event begins as a JSON object does, so the input is no log of plain text.
    pub seems_json: bool,
}

impl ContentCounts {
    pub fn add(&mut self, event: &[u8], content_type: &str) {
        self.events += 1;
        self.not_json += u64::from(content_type != MEDIA_JSON);
        self.not_utf8 += u64::from(content_type.is_empty());
        self.seems_json |= seems_json(event);
    }

    pub fn merge(&mut self, other: &ContentCounts) {
        self.events += other.events;
        self.not_json += other.not_json;
        self.not_utf8 += other.not_utf8;
        self.seems_json |= other.seems_json;
    }

    pub fn json_warning(&self) -> Option<InputWarning> {
        let ContentCounts { events, not_json, seems_json, .. } = *self;
        (not_json > 0 && (not_json < events || seems_json)).then(|| {
            InputWarning::new(format!(
                "{not_json} of {events} events are not JSON; they are stored as they are, and have no fields"
            ))
        })
    }

    pub fn encoding_warning(&self) -> Option<InputWarning> {
        (self.not_utf8 > 0).then(|| {
            let rule = format!("{} events are not UTF-8; their bytes are stored", self.not_utf8);
            InputWarning::new(rule).hint(SHORT_ENCODING_HINT)
        })
    }

    pub fn warnings(&self) -> Vec<InputWarning> {
        self.json_warning().into_iter().chain(self.encoding_warning()).collect()
    }
}

pub fn seems_json(event: &[u8]) -> bool {
    matches!(event.trim_ascii_start(), [b'{' | 0x1e, ..])
}

/// The beginning of an event, on one line.
pub fn excerpt(event: &[u8]) -> String {
    let start = String::from_utf8_lossy(&event[..event.len().min(4 * EXCERPT_LENGTH)]);
    let shown: String = start.chars().take(EXCERPT_LENGTH).collect();
    let more = if shown.len() < event.len() { "…" } else { "" };
    format!("{}{more}", readable::line(&shown))
}
