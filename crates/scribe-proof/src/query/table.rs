//! The text of a CSV table. The commands and the web page all write this.

use alloc::borrow::Cow;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::json::number_length;

/// The first columns of each table. They describe the ledger's entry.
pub const ENTRY_COLUMNS: [&str; 6] =
    ["index", "key", "kind", "event_time", "ledger_time", "author"];

/// A row of RFC 4180, in which no cell is a formula.
pub fn csv_row(cells: impl Iterator<Item = impl AsRef<str>>) -> String {
    let cell = |text: &str| {
        // A spreadsheet would run such a cell as a formula.
        let is_formula = text.starts_with(['\t', '\r'])
            || text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
        let is_number = number_length(text.as_bytes()) == Some(text.len());
        let guard = if is_formula && !is_number { "'" } else { "" };
        // Some spreadsheets also split at a semicolon or a tab.
        match text.contains([',', '"', '\n', '\r', ';', '\t']) {
            true => format!("\"{guard}{}\"", text.replace('"', "\"\"")),
            false => format!("{guard}{text}"),
        }
    };
    cells.map(|text| cell(text.as_ref())).collect::<Vec<_>>().join(",") + "\r\n"
}

/// The cell of a whole value: its text, or else its bytes in base64.
pub fn value_cell(value: &[u8]) -> Cow<'_, str> {
    str::from_utf8(value)
        .map_or_else(|_| format!("base64:{}", STANDARD.encode(value)).into(), Cow::Borrowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_is_a_formula() {
        let cells = ["=1+1", " @SUM(A1)", "-2+3", "-40.00", "+\"x\"", "\tx", "a;=1", "a=b", ""];
        assert_eq!(
            csv_row(cells.into_iter()),
            "'=1+1,' @SUM(A1),'-2+3,-40.00,\"'+\"\"x\"\"\",\"'\tx\",\"a;=1\",a=b,\r\n"
        );
    }
}
