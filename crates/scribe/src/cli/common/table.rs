//! The cells and rows of a CSV table. Users' text stays text in a spreadsheet.

use std::borrow::Cow;

use scribe_client::wire::bytes::to_base64;
use scribe_proof::field::{self, FieldPath};
use scribe_proof::filter::{Content, Field, Version};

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
pub(crate) fn cell_in<'a>(path: &FieldPath, version: &Version<'a>) -> Option<Cow<'a, str>> {
    let texts = Field::parse(path.as_str()).map(|field| field.texts(version)).unwrap_or_default();
    match version.content {
        Content::Value(value, _) if texts.is_empty() => cell_of(path, value),
        _ => (!texts.is_empty()).then(|| texts.join(" | ").into()),
    }
}

/// The cell of a whole value.
pub(crate) fn value_cell(value: &[u8]) -> Cow<'_, str> {
    str::from_utf8(value)
        .map_or_else(|_| format!("base64:{}", to_base64(value)).into(), Cow::Borrowed)
}

/// A row of RFC 4180.
pub(crate) fn row(cells: impl Iterator<Item = impl AsRef<str>>) -> String {
    let cell = |text: &str| {
        // A spreadsheet would run such a cell as a formula.
        let is_formula = text.starts_with(['\t', '\r'])
            || text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
        let guard = if is_formula { "'" } else { "" };
        // Some spreadsheets also split at a semicolon or a tab.
        match text.contains([',', '"', '\n', '\r', ';', '\t']) {
            true => format!("\"{guard}{}\"", text.replace('"', "\"\"")),
            false => format!("{guard}{text}"),
        }
    };
    cells.map(|text| cell(text.as_ref())).collect::<Vec<_>>().join(",") + "\r\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_is_a_formula() {
        let cells = ["=1+1", " @SUM(A1)", "-2", "+\"x\"", "\tx", "a;=1", "a=b", ""];
        assert_eq!(
            row(cells.into_iter()),
            "'=1+1,' @SUM(A1),'-2,\"'+\"\"x\"\"\",\"'\tx\",\"a;=1\",a=b,\r\n"
        );
    }
}
