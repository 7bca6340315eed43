//! How a source splits its files, and which row key and kind it has. `resolve.rs` decides that once for each run.

pub(super) mod recorded;
pub(super) mod resolve;
pub(super) mod splitting;
#[cfg(test)]
mod tests;

use scribe_events::input::InputFormat;
use splitting::Splitting;

use super::position::Header;
use crate::kinds::Kind;

/// How much of a file is read before it is sent, and what its lines must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// A log is only opened.
    Known,
    Whole,
    /// As `Whole`, and each line must be UTF-8.
    Text,
    /// As `Whole`, and each line must be JSON.
    Json,
}

#[derive(Clone)]
pub(crate) struct Settings {
    header: Header,
    format: InputFormat,
    /// That of `--kind`, or else the recorded one.
    kind: Option<&'static Kind>,
    has_unrecorded_kind: bool,
    required_name: Option<&'static str>,
    first_depth: Depth,
}

impl Settings {
    /// Takes `format` as it is, and completes `header` with it.
    pub(crate) fn new(
        header: Header,
        format: InputFormat,
        kind: Option<&'static Kind>,
    ) -> Settings {
        Settings {
            header: Header {
                splitting: Splitting::of(&format).to_string(),
                row_key: format.row_key.clone(),
                log_kind: kind.map(|kind| kind.name.to_owned()),
                ..header
            },
            format: InputFormat {
                keeps_bad_rows: true,
                vendor: kind.map(|kind| kind as _),
                ..format
            },
            kind,
            has_unrecorded_kind: false,
            required_name: None,
            first_depth: Depth::Whole,
        }
    }

    /// Reads files as the source did before it had a row key. Its records keep the key.
    pub(crate) fn without_row_key(&self) -> Settings {
        Settings {
            format: InputFormat { row_key: Vec::new(), ..self.format.clone() },
            ..self.clone()
        }
    }

    pub(crate) fn header(&self) -> &Header {
        &self.header
    }

    pub(crate) fn format(&self) -> &InputFormat {
        &self.format
    }

    pub(crate) fn has_row_key(&self) -> bool {
        !self.format.row_key.is_empty()
    }

    pub(crate) fn kind(&self) -> Option<&'static Kind> {
        self.kind
    }

    /// Whether the first position, which later runs take the kind from, was written without it.
    pub(crate) fn has_unrecorded_kind(&self) -> bool {
        self.has_unrecorded_kind
    }

    /// If the kind does without its row key, a part of the name of each file that cannot overlap another.
    pub(crate) fn required_name(&self) -> Option<&'static str> {
        self.required_name
    }

    /// What the files must be while the source is new.
    pub(crate) fn first_depth(&self) -> Depth {
        self.first_depth
    }
}
