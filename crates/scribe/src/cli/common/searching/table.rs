//! The cells and rows of a CSV table. Users' text stays text in a spreadsheet.

use std::borrow::Cow;

use scribe_proof::field::{self, FieldPath};
use scribe_proof::filter::{Content, Version};
use scribe_proof::query::Query;
pub(crate) use scribe_proof::query::{ENTRY_COLUMNS, csv_row as row, value_cell};

/// The cell of a `--column`; `None` if the value lacks the field. A name that is there twice shows both, so that neither
/// hides.
pub(crate) fn cell_of<'a>(path: &FieldPath, value: &'a [u8]) -> Option<Cow<'a, str>> {
    field::read(value, path, None).map(|found| found.text).or_else(|| {
        match &path.texts_in(value)[..] {
            [] => None,
            [one] if one == "null" => Some(Cow::default()),
            texts => Some(texts.join(" | ").into()),
        }
    })
}

/// The cell of a `--column` beside a filter: all texts that the filter sees there, so also those of `targets.id` or
/// `@author`. If it sees none, as in [`cell_of`].
pub(super) fn cell_in<'a>(
    path: &FieldPath,
    version: &Version<'a>,
    query: &Query,
) -> Option<Cow<'a, str>> {
    let texts = query
        .parse_field(path.as_str())
        .map(|field| query.texts(&field, version))
        .unwrap_or_default();
    match version.content {
        Content::Value(value, _) if texts.is_empty() => cell_of(path, value),
        _ => (!texts.is_empty()).then(|| texts.join(" | ").into()),
    }
}
