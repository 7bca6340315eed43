//! The rows of a CSV file as JSON objects, for a stream of events.

use std::io::BufRead;

use super::Options;
use super::strays::Strays;
use crate::csv::{Dialect, Header, Table};
use crate::error::Result;
use crate::input::without_mark;

/// Reads CSV with a header. Each row becomes a JSON object of texts, with the names of the header.
///
/// An event has no key that a wrong row could overwrite. So a row that only looks like a total is kept, with a note.
pub struct CsvObjects<'a> {
    table: Table<'a>,
    strays: Option<Strays>,
    notes: Vec<String>,
}

impl<'a> CsvObjects<'a> {
    /// Reads the header. Of the options, it uses `delimiter` and `quotes`. `has_own_header` is false if the user has
    /// supplied the first line.
    ///
    /// # Errors
    /// The input is no text, or has no header.
    pub fn open(
        input: &'a mut dyn BufRead,
        options: &Options,
        row_key: &[String],
        has_own_header: bool,
    ) -> Result<CsvObjects<'a>> {
        let dialect = Dialect { delimiter: options.delimiter, quotes: options.quotes };
        let row_key = Vec::from_iter(row_key.iter().map(String::as_str));
        let header = if has_own_header { Header::Including(&row_key) } else { Header::Supplied };
        let table = Table::open(input, dialect, header)?;
        let mut notes = Vec::new();
        if table.title_lines > 0 {
            notes.push(format!("{} lines above the header are left out", table.title_lines));
        }
        if let Some(name) = table.names.iter().find(|name| is_data(name)) {
            let name = crate::text::shown(name);
            notes.push(format!(
                "the first row names the columns and is no event, but {name} looks like data"
            ));
        }
        Ok(CsvObjects { strays: Some(Strays::new(&table.names, &[])), table, notes })
    }

    /// The bytes of the row that [`CsvObjects::read`] has just rejected, if reading can continue with the next row.
    pub fn rejected_row(&self) -> Option<&[u8]> {
        self.table.rejected_row()
    }

    /// The next row; `None` after the last.
    ///
    /// # Errors
    /// The row breaks a rule of CSV.
    pub fn read(&mut self) -> Result<Option<String>> {
        while let Some(row) = self.table.read()? {
            let is_name = |(cell, name): (&String, &String)| {
                without_mark(cell.as_bytes())
                    .trim_ascii()
                    .iter()
                    .filter(|byte| **byte != b'"')
                    .eq(name.as_bytes())
            };
            if row.cells.len() > 1 && row.cells.iter().zip(&self.table.header).all(is_name) {
                self.notes.push(format!("line {} repeats the header, and is left out", row.line));
                continue;
            }
            match self.strays.as_mut().map_or(Ok(true), |strays| strays.is_data(&row)) {
                Ok(false) => continue,
                Ok(true) => {}
                Err(doubt) => self.notes.push(format!("{doubt}; it is stored as a row")),
            }
            return Ok(Some(self.table.object(&row)));
        }
        if let Some(Err(doubt)) = self.strays.take().map(Strays::finish) {
            self.notes.push(format!("{doubt}; it is stored as a row"));
        }
        Ok(None)
    }

    /// What the user should know about the rows since the last call.
    pub fn take_notes(&mut self) -> Vec<String> {
        [std::mem::take(&mut self.notes), std::mem::take(&mut self.table.notes)].concat()
    }
}

/// Whether a name of the header is a number, a date or a time, as in a file without a header.
fn is_data(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_digit())
        && 2 * name.chars().filter(char::is_ascii_digit).count() > name.len()
}
