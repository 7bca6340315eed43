//! Finds the rows of a CSV file that are no data: a second header, a line of dashes, a total.

use std::collections::BTreeSet;

use crate::csv::Row;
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
    /// The place and the name of each column of the key.
    key_columns: Vec<(usize, String)>,
    first: bool,
    /// The error if the row before turns out to be the last.
    total: Option<Error>,
}

impl Strays {
    pub(super) fn new(names: &[String], key_fields: &[&str]) -> Strays {
        let columns = names.iter().cloned().enumerate();
        Strays {
            names: names.iter().map(|name| cleaned(name)).collect(),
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
        let filled = || row.cells.iter().map(|cell| cell.trim()).filter(|cell| !cell.is_empty());
        if filled().all(|cell| cell.chars().all(|character| "-=".contains(character))) {
            return match first {
                true => Ok(false),
                false => Err(refused(
                    "expected data, found a line of dashes".to_owned(),
                    "remove this line",
                )),
            };
        }
        // A header of years or of 1, 2, 3 has names that data can have, too.
        let named: BTreeSet<_> = (filled().filter(|cell| cell.contains(char::is_alphabetic)))
            .map(cleaned)
            .filter(|cell| self.names.contains(cell))
            .collect();
        if without_mark(row.cells[0].as_bytes()).len() < row.cells[0].len()
            || 2 * named.len() > filled().count()
            || self.key_columns.iter().any(|(place, name)| row.cells[*place].trim() == name)
        {
            return Err(refused(
                "a file has one header, found another".to_owned(),
                "if files were joined, read each separately: their columns may differ",
            ));
        }
        let mut keys = self.key_columns.iter().map(|(place, _)| &row.cells[*place]);
        if let Some(cell) = keys.clone().find(|cell| NO_VALUES.contains(&cell.as_str())) {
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
        match self.total.take_if(|_| filled().count() < self.names.len()) {
            Some(error) => Err(error),
            None => Ok(true),
        }
    }

    pub(super) fn finish(self) -> Result<()> {
        self.total.map_or(Ok(()), Err)
    }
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
