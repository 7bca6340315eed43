//! One row of a CSV file, and its form as a JSON object.

use std::ops::Range;

use crate::text::json_string;

/// Separates the cells in [`Row::text`]. So the text is UTF-8, or blank, only if each cell is.
pub(crate) const CELL_END: u8 = b' ';

/// The cells share one string, because an allocation for each would cost more than parsing it.
pub(crate) struct Row {
    pub(crate) line: u64,
    pub(crate) text: String,
    pub(crate) places: Vec<Range<usize>>,
}

impl Row {
    pub(crate) fn width(&self) -> usize {
        self.places.len()
    }

    pub(crate) fn cell(&self, column: usize) -> &str {
        &self.text[self.places[column].clone()]
    }

    pub(crate) fn cells(&self) -> impl Iterator<Item = &str> {
        self.places.iter().map(|place| &self.text[place.clone()])
    }
}

/// Writes rows as JSON objects of strings.
#[derive(Default)]
pub(crate) struct ObjectWriter {
    /// Each column that has a name, with the JSON between the previous value and its own.
    members: Vec<(usize, String)>,
    /// The length of an object without its values.
    frame_length: usize,
}

impl ObjectWriter {
    pub(crate) fn new(names: &[String]) -> ObjectWriter {
        let mut members = Vec::new();
        for (column, name) in names.iter().enumerate().filter(|(_, name)| !name.is_empty()) {
            let before = if members.is_empty() { "{" } else { "\"," };
            members.push((column, format!("{before}{}:\"", json_string(name))));
        }
        let frame_length = members.iter().map(|(_, start)| start.len()).sum::<usize>() + 2;
        ObjectWriter { members, frame_length }
    }

    /// The row must have a cell for each name.
    pub(crate) fn object(&self, row: &Row) -> String {
        let text = row.text.as_bytes();
        // Without an early exit, the compiler uses vector instructions.
        let has_controls = text.iter().fold(false, |found, byte| found | (*byte < b' '));
        let mut escapes = memchr::memchr2_iter(b'"', b'\\', text).peekable();
        let mut json = String::with_capacity(self.frame_length + text.len() * 9 / 8);
        for (column, start) in &self.members {
            let Range { start: mut from, end } = row.places[*column];
            json.push_str(start);
            let cell = &row.text[from..end];
            if has_controls && cell.bytes().any(|byte| byte < b' ') {
                let quoted = json_string(cell);
                json.push_str(&quoted[1..quoted.len() - 1]);
                continue;
            }
            while let Some(at) = escapes.next_if(|at| *at < end) {
                if at >= from {
                    json.push_str(&row.text[from..at]);
                    json.push('\\');
                    from = at;
                }
            }
            json.push_str(&row.text[from..end]);
        }
        json.push_str(if self.members.is_empty() { "{}" } else { "\"}" });
        json
    }
}

#[cfg(test)]
mod tests {
    use serde::Serializer as _;

    use super::*;

    /// A source recognizes its stored rows by their bytes, which earlier releases took from `serde_json`.
    #[test]
    fn an_object_has_the_bytes_that_serde_json_writes() {
        let texts = ["", "a", "\"", "\\\"\\", "é\"/\u{7f}\u{2028}", "\0", "a\r\n\t\u{1f}\"", " "];
        let triples = || (0..512).map(|number| [1, 8, 64].map(|unit| texts[number / unit % 8]));
        for names in triples().step_by(5) {
            let writer = ObjectWriter::new(&names.map(str::to_owned));
            for cells in triples() {
                let mut row = Row { line: 1, text: String::new(), places: Vec::new() };
                for cell in cells {
                    row.places.push(row.text.len()..row.text.len() + cell.len());
                    row.text.extend([cell, " "]);
                }
                let mut expected = serde_json::Serializer::new(Vec::new());
                let named = names.iter().zip(cells).filter(|(name, _)| !name.is_empty());
                expected.collect_map(named).unwrap();
                assert_eq!(writer.object(&row).as_bytes(), expected.into_inner());
            }
        }
    }
}
