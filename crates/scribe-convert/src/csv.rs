//! Reads CSV with a header, one row at a time.
//!
//! `csv_core` accepts any bytes. A stray quote would join rows without a message, so this file checks the quotes.

use std::collections::BTreeSet;
use std::io::{BufRead, Cursor, Read as _};

use csv_core::ReadFieldResult;

use crate::error::{Error, Result};
use crate::text::{self, RECORD_LENGTH_MAX, shown};

/// The width of a spreadsheet.
const COLUMNS_MAX: usize = 16_384;
/// Bytes in which the delimiter is searched.
const START_LENGTH: u64 = 1 << 16;

pub(crate) struct Table<'a> {
    input: Box<dyn BufRead + 'a>,
    parser: csv_core::Reader,
    /// The line of the next byte.
    line: u64,
    previous_byte: u8,
    pub(crate) names: Vec<String>,
}

pub(crate) struct Row {
    pub(crate) line: u64,
    pub(crate) cells: Vec<String>,
}

impl<'a> Table<'a> {
    pub(crate) fn open(input: &'a mut dyn BufRead, delimiter: Option<u8>) -> Result<Table<'a>> {
        let mut input = text::open(input)?;
        let mut start = Vec::new();
        input.by_ref().take(START_LENGTH).read_to_end(&mut start).map_err(Error::read)?;
        // Excel's way to name the delimiter.
        let named = match start[..] {
            [b's', b'e', b'p', b'=', named, b'\r' | b'\n', ..] => {
                start.drain(..5);
                Some(named)
            }
            _ => None,
        };
        let delimiter = delimiter.or(named).map_or_else(|| find_delimiter(&start), Ok)?;
        let mut table = Table {
            input: Box::new(Cursor::new(start).chain(input)),
            parser: csv_core::ReaderBuilder::new().delimiter(delimiter).build(),
            line: 1,
            previous_byte: 0,
            names: Vec::new(),
        };
        let header = table.read_filled()?.ok_or_else(|| {
            Error::input("CSV begins with the names of the columns, found an empty input")
        })?;
        table.names = header.cells.iter().map(|name| name.trim().to_owned()).collect();
        let mut seen = BTreeSet::new();
        if let Some(name) = table.names.iter().find(|name| !name.is_empty() && !seen.insert(*name))
        {
            return Err(Error::input(format!(
                "each column has its own name, found {} twice",
                shown(name)
            ))
            .line(header.line)
            .hint("the first row must name the columns"));
        }
        Ok(table)
    }

    /// The next row. It has one cell for each name.
    pub(crate) fn read(&mut self) -> Result<Option<Row>> {
        let Some(row) = self.read_filled()? else {
            return Ok(None);
        };
        let (allowed, found) = (self.names.len(), row.cells.len());
        let unnamed = |(name, cell): &(&String, &String)| name.is_empty() && !cell.is_empty();
        let error = if found != allowed {
            Error::input(format!(
                "a row has as many fields as the header: found {found}, allowed {allowed}"
            ))
            .hint("remove titles and totals; put a field that contains the delimiter in quotes")
        } else if let Some((_, cell)) = self.names.iter().zip(&row.cells).find(unnamed) {
            Error::input(format!(
                "a column with values needs a name, found none above {}",
                shown(cell)
            ))
            .hint("the first row must name the columns")
        } else if row.cells == self.names {
            Error::input("a file has one header, found it again").hint("remove this line")
        } else {
            return Ok(Some(row));
        };
        Err(error.line(row.line))
    }

    pub(crate) fn cell<'r>(&self, row: &'r Row, name: &str) -> Result<&'r str> {
        let found = self.names.iter().zip(&row.cells).find(|(column, _)| *column == name);
        found.map(|(_, cell)| cell.as_str()).ok_or_else(|| text::no_field(name, self.names.iter()))
    }

    /// Skips the empty rows that spreadsheets write.
    fn read_filled(&mut self) -> Result<Option<Row>> {
        loop {
            let mut line = None;
            let cells = self.read_cells(&mut line);
            let line = line.unwrap_or(self.line);
            match cells.map_err(|error| error.line(line))? {
                Some(cells) if cells.iter().all(|cell| cell.trim().is_empty()) => {}
                cells => return Ok(cells.map(|cells| Row { line, cells })),
            }
        }
    }

    fn read_cells(&mut self, first_line: &mut Option<u64>) -> Result<Option<Vec<String>>> {
        let (mut cells, mut cell, mut raw) = (Vec::new(), Vec::new(), Vec::new());
        let (mut buffer, mut length) = ([0; 1_024], 0);
        loop {
            let input = self.input.fill_buf().map_err(Error::read)?;
            let (result, read, written) = self.parser.read_field(input, &mut buffer);
            length += read;
            if length > RECORD_LENGTH_MAX {
                return Err(text::record_too_long());
            }
            for &byte in &input[..read] {
                if first_line.is_some() || !matches!(byte, b'\r' | b'\n') {
                    first_line.get_or_insert(self.line);
                    raw.push(byte);
                }
                self.line +=
                    u64::from(byte == b'\r' || byte == b'\n' && self.previous_byte != b'\r');
                self.previous_byte = byte;
            }
            self.input.consume(read);
            cell.extend_from_slice(&buffer[..written]);
            match result {
                ReadFieldResult::InputEmpty | ReadFieldResult::OutputFull => {}
                ReadFieldResult::End => return Ok(None),
                ReadFieldResult::Field { record_end } => {
                    // The last byte read is the delimiter or the line end.
                    if read > 0 {
                        raw.pop();
                    }
                    check_quotes(&raw, &cell)?;
                    raw.clear();
                    if cells.len() == COLUMNS_MAX {
                        return Err(Error::input(format!(
                            "a row has at most {COLUMNS_MAX} fields, found more"
                        )));
                    }
                    cells.push(text::utf8(std::mem::take(&mut cell))?);
                    if record_end {
                        return Ok(Some(cells));
                    }
                }
            }
        }
    }
}

fn check_quotes(raw: &[u8], cell: &[u8]) -> Result<()> {
    let quotes = cell.iter().filter(|byte| **byte == b'"').count();
    if !raw.starts_with(b"\"") || raw.ends_with(b"\"") && raw.len() == cell.len() + quotes + 2 {
        return Ok(());
    }
    let found = shown(&String::from_utf8_lossy(raw));
    Err(Error::input(format!("a field in quotes ends at its closing quote, found {found}"))
        .hint("close the quote, and write a quote inside the field twice"))
}

/// The most frequent delimiter in the header, outside quotes.
fn find_delimiter(start: &[u8]) -> Result<u8> {
    let outside = start.trim_ascii_start().split(|byte| *byte == b'"').step_by(2).flatten();
    let header = outside.take_while(|byte| !matches!(byte, b'\r' | b'\n'));
    let mut counts = b",;\t|"
        .map(|delimiter| (header.clone().filter(|byte| **byte == delimiter).count(), delimiter));
    counts.sort_unstable();
    match counts {
        [.., (0, _)] => Ok(b','),
        [.., (fewer, _), (most, delimiter)] if fewer < most => Ok(delimiter),
        [.., (_, one), (_, other)] => {
            let (one, other) = (char::from(one), char::from(other));
            Err(Error::input(format!(
                "the header has one delimiter, found {one:?} as often as {other:?}"
            ))
            .line(1)
            .hint("--delimiter chooses"))
        }
    }
}
