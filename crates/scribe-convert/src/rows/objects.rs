//! The rows of a CSV file as JSON objects, for a stream of events.

use std::io::BufRead;

use super::Options;
use super::strays::Strays;
use crate::csv::{Dialect, Header, Table};
use crate::error::{Error, Result};
use crate::input::without_mark;
use crate::text::shown;

/// Reads CSV with a header. Each row becomes a JSON object of texts, with the names of the header.
///
/// It reads on after a row that seems to be no data, because a running log must lose nothing. The caller refuses any
/// other file that has a [doubt](CsvObjects::take_doubts).
pub struct CsvObjects<'a> {
    table: Table<'a>,
    strays: Option<Strays>,
    /// The user has named the columns, so each row is data.
    takes_all_rows: bool,
    /// Nothing but its place shows that the header is one, and the first row has not been read.
    checks_header: bool,
    doubts: Vec<Error>,
}

impl<'a> CsvObjects<'a> {
    /// Reads the header. Of the options, it uses `delimiter`, `quotes` and `all_rows`. `has_own_header` is false if the
    /// user has supplied the first line.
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
        let header =
            if has_own_header { Header::Including(&row_key) } else { Header::Supplied(&row_key) };
        let mut table = Table::open(input, dialect, header)?;
        if table.title_lines > 0 {
            table.notes.push(format!("{} lines above the header are left out", table.title_lines));
        }
        Ok(CsvObjects {
            strays: Some(Strays::new(&table.names, &[])),
            table,
            takes_all_rows: options.all_rows || !has_own_header,
            checks_header: has_own_header && row_key.is_empty(),
            doubts: Vec::new(),
        })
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
            if std::mem::take(&mut self.checks_header) {
                self.doubts.extend(self.doubt_about_header());
            }
            let is_name = |(cell, name): (&str, &String)| {
                without_mark(cell.as_bytes())
                    .trim_ascii()
                    .iter()
                    .filter(|byte| **byte != b'"')
                    .eq(name.as_bytes())
            };
            if row.width() > 1 && row.cells().zip(&self.table.header).all(is_name) {
                continue;
            }
            match self.strays.as_mut().map_or(Ok(true), |strays| strays.is_data(&row)) {
                Ok(false) => continue,
                Err(doubt) if !self.takes_all_rows => self.doubts.push(doubt),
                _ => {}
            }
            return Ok(Some(self.table.object(&row)));
        }
        if std::mem::take(&mut self.checks_header) {
            self.doubts.extend(self.doubt_about_header());
        }
        let total = self.strays.take().and_then(|strays| strays.finish().err());
        self.doubts.extend(total.filter(|_| !self.takes_all_rows));
        Ok(None)
    }

    /// A summary or a first row of data would give its words to all later rows as names.
    fn doubt_about_header(&self) -> Option<Error> {
        let Table { header, names, .. } = &self.table;
        let is_unnamed = |(own, given): (&String, &String)| own.is_empty() && !given.is_empty();
        let rule = match header.iter().zip(names).position(is_unnamed) {
            Some(place) => {
                format!("a column with values needs a name, found none for column {}", place + 1)
            }
            None => {
                let name = header.iter().find(|name| is_data(name))?;
                format!("the first row names the columns, found the value {}", shown(name))
            }
        };
        Some(Error::input(rule).hint(
            "--source with --row-key finds the header by the key's columns; \
            if the file has no header, name its columns: --header 'time,user,action'",
        ))
    }

    /// Why the file should be refused, as found since the last call.
    pub fn take_doubts(&mut self) -> Vec<Error> {
        std::mem::take(&mut self.doubts)
    }

    /// What the user should know about the columns since the last call.
    pub fn take_notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.table.notes)
    }
}

/// Whether a name of the header is a number, a date or a time, as in a file without a header.
fn is_data(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_digit())
        && 2 * name.chars().filter(char::is_ascii_digit).count() > name.len()
}
