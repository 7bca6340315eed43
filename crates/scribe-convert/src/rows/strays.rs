//! Finds the rows of a CSV file that are no data: a second header, a line of dashes, a total.

use std::collections::BTreeSet;

use crate::csv_row::Row;
use crate::error::{Error, Result};
use crate::input::without_mark;
use crate::text::shown;

const TOTALS: [&str; 10] = [
    "total",
    "totals",
    "grand total",
    "subtotal",
    "sum",
    "summe",
    "gesamt",
    "gesamtergebnis",
    "totale",
    "totaal",
];

/// What database tools and spreadsheets write where a cell has no value. All such rows would share a key.
const NO_VALUES: [&str; 9] =
    ["NULL", "\\N", "[NULL]", "(null)", "#N/A", "#REF!", "#VALUE!", "#NAME?", "#DIV/0!"];

pub(super) struct Strays {
    /// In lower case.
    names: BTreeSet<String>,
    /// For each first byte of a name, a bit for its length. Most cells are ruled out by these, without a copy in lower case.
    lengths: [u64; 256],
    /// The place and the name of each column of the key.
    key_columns: Vec<(usize, String)>,
    first: bool,
    /// The error if the row before turns out to be the last.
    total: Option<Error>,
}

impl Strays {
    pub(super) fn new(names: &[String], key_fields: &[&str]) -> Strays {
        let columns = names.iter().cloned().enumerate();
        let names = BTreeSet::from_iter(names.iter().map(|name| cleaned(name)));
        let mut lengths = [0; 256];
        for (initial, bit) in names.iter().map(|name| outline(name)) {
            lengths[initial] |= bit;
        }
        Strays {
            names,
            lengths,
            key_columns: columns.filter(|(_, name)| key_fields.contains(&name.as_str())).collect(),
            first: true,
            total: None,
        }
    }

    /// `false` for the line of dashes that SQL tools print below the header.
    pub(super) fn is_data(&mut self, row: &Row) -> Result<bool> {
        let first = std::mem::take(&mut self.first);
        let refused = |rule: String, hint: &str| {
            Error::input(rule)
                .line(row.line)
                .hint(format!("{hint}; if the row is data: --all-rows"))
        };
        let filled = || row.cells().map(str::trim).filter(|cell| !cell.is_empty());
        if filled().all(|cell| cell.chars().all(|character| "-=".contains(character))) {
            return match first {
                true => Ok(false),
                false => Err(refused(
                    "expected data, found a line of dashes".to_owned(),
                    "remove this line",
                )),
            };
        }
        if without_mark(row.cell(0).as_bytes()).len() < row.cell(0).len()
            || self.is_mostly_names(row)
            || self.key_columns.iter().any(|(place, name)| row.cell(*place).trim() == name)
        {
            return Err(refused(
                "a file has one header, found another".to_owned(),
                "if files were joined, read each separately: their columns may differ",
            ));
        }
        let mut keys = self.key_columns.iter().map(|(place, _)| row.cell(*place));
        if let Some(cell) = keys.clone().find(|cell| NO_VALUES.contains(cell)) {
            return Err(refused(
                format!("a key needs a value, found {}, which stands for none", shown(cell)),
                "correct the row, or choose other fields with --key",
            ));
        }
        if let Some(cell) = keys.find(|cell| is_rounded(cell)) {
            return Err(refused(
                format!(
                    "a key needs all its digits, found {}, which a spreadsheet has rounded",
                    shown(cell)
                ),
                "format the column as text, and export it again",
            ));
        }
        let label =
            filled().next().filter(|cell| TOTALS.contains(&cleaned(cell).trim_end_matches(':')));
        self.total = label.map(|label| {
            refused(
                format!("expected data, found a row of totals: {}", shown(label)),
                "remove this line",
            )
        });
        self.total.take_if(|_| filled().count() < self.names.len()).map_or(Ok(true), Err)
    }

    /// Whether more than half of the filled cells are distinct names of columns.
    fn is_mostly_names(&self, row: &Row) -> bool {
        let (mut filled, mut candidates) = (0, 0);
        for cell in row.cells() {
            // Such a cell needs no trimming.
            let is_bare = |byte: Option<u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric());
            if is_bare(cell.bytes().next()) && is_bare(cell.bytes().next_back()) {
                let (initial, bit) = outline(cell);
                filled += 1;
                candidates += usize::from(self.lengths[initial] & bit != 0 || !cell.is_ascii());
            } else if !cell.trim_start().is_empty() {
                filled += 1;
                candidates += 1;
            }
        }
        // A header of years or of 1, 2, 3 has names that data can have, too.
        let words = row.cells().filter(|cell| cell.contains(char::is_alphabetic));
        let named = words.map(cleaned).filter(|cell| self.names.contains(cell));
        2 * candidates > filled && 2 * BTreeSet::from_iter(named).len() > filled
    }

    pub(super) fn finish(self) -> Result<()> {
        self.total.map_or(Ok(()), Err)
    }
}

/// The first byte in lower case, and a bit for the length. ASCII text has the same outline in any case.
fn outline(text: &str) -> (usize, u64) {
    let initial = text.bytes().next().unwrap_or(0).to_ascii_lowercase();
    (usize::from(initial), 1 << (text.len() % 64))
}

fn cleaned(cell: &str) -> String {
    cell.trim_matches(|character: char| character.is_whitespace() || character == '"')
        .to_lowercase()
}

/// Whether the cell is a number such as `1.23457E+11`.
pub fn is_rounded(cell: &str) -> bool {
    cell.split_once("E+").is_some_and(|(digits, exponent)| {
        exponent.len() == 2
            && exponent.parse::<u8>().is_ok()
            && digits.replace(',', ".").parse::<f64>().is_ok()
    })
}
