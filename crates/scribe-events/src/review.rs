//! Warnings about an input. The user sees them first, because a stored event cannot be changed.

use std::fmt;
use std::path::Path;

use scribe_client::wire::{MEDIA_JSON, event_content_type};
use scribe_convert::input::ENCODING_HINT;
use scribe_proof::readable;

/// Characters of an event that a dry run shows.
const EXCERPT_LENGTH: usize = 72;
const COLUMN_NAME_LENGTH_MAX: usize = 64;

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
#[derive(Debug, Clone, Default)]
pub struct ContentCounts {
    pub events: u64,
    pub not_json: u64,
    pub not_utf8: u64,
    /// An event begins as a JSON object does, so the input is no log of plain text.
    pub seems_json: bool,
}

impl ContentCounts {
    /// Returns the event's content type.
    pub fn add(&mut self, event: &[u8]) -> &'static str {
        let content_type = event_content_type(event);
        self.events += 1;
        self.not_json += u64::from(content_type != MEDIA_JSON);
        self.not_utf8 += u64::from(content_type.is_empty());
        self.seems_json |= seems_json(event);
        content_type
    }

    pub fn warnings(&self) -> Vec<InputWarning> {
        let ContentCounts { events, not_json, not_utf8, seems_json } = *self;
        let mut warnings = Vec::new();
        if not_json > 0 && (not_json < events || seems_json) {
            warnings.push(InputWarning::new(format!(
                "{not_json} of {events} events are not JSON; they are stored as they are, and have no fields"
            )));
        }
        if not_utf8 > 0 {
            let rule = format!("{not_utf8} events are not UTF-8; their bytes are stored");
            let hint = ENCODING_HINT.split(';').next().unwrap_or_default();
            warnings.push(InputWarning::new(rule).hint(hint));
        }
        warnings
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

/// Warns if a file that is split into lines has the name or the first line of a table.
pub fn csv_warning(path: &Path, first_line: &[u8]) -> Option<InputWarning> {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let name = super::compressed_files::without_ending(name.as_bytes());
    let has_name = name.ends_with(b".csv") || name.ends_with(b".tsv");
    (!seems_json(first_line) && (has_name || is_header(first_line))).then(|| {
        InputWarning::new("the input seems to be CSV, and each of its lines is taken as one event of text")
            .hint("--csv stores each row as a JSON object, also a row of several lines; --lines says that lines are right")
    })
}

fn is_header(line: &[u8]) -> bool {
    let is_name = |name: &[u8], also: &[u8]| {
        name.len() <= COLUMN_NAME_LENGTH_MAX
            && name.first().is_some_and(u8::is_ascii_alphabetic)
            && name.iter().all(|byte| byte.is_ascii_alphanumeric() || also.contains(byte))
    };
    let is_cell = |cell: &[u8]| match cell {
        [b'"', name @ .., b'"'] => is_name(name, b"_-. "),
        name => is_name(name, b"_-."),
    };
    let has_names = |delimiter: &u8| {
        let mut cells = line.split(|byte| byte == delimiter);
        cells.clone().nth(2).is_some() && cells.all(is_cell)
    };
    // The first line of Windows PowerShell's Export-Csv, and Excel's way to name the delimiter.
    line.starts_with(b"#TYPE ")
        || matches!(line, [b's', b'e', b'p', b'=', _])
        || b",;\t".iter().any(has_names)
}
