//! Reads CSV with a header, one row at a time.
//!
//! `csv_core` accepts any bytes. A stray quote would join rows without a message, so this file checks the quotes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Cursor, Read};
use std::ops::Range;

use csv_core::ReadRecordResult;

use crate::csv_row::{CELL_END, ObjectWriter, Row};
use crate::error::{Error, Result};
use crate::input;
use crate::text::{self, RECORD_LENGTH_MAX, shown};

/// The width of a spreadsheet.
const COLUMNS_MAX: usize = 16_384;
/// Bytes in which the delimiter is searched.
const START_LENGTH: u64 = 1 << 16;
const BUFFER_LENGTH: usize = 1 << 15;

/// Lines in which the header is searched.
const TITLE_LINES_MAX: usize = 30;
const QUOTES_HINT: &str = "if the file never puts fields in quotes: --quotes no";

/// What the user says about a file; `None` is found out.
#[derive(Clone, Copy)]
pub(crate) struct Dialect {
    pub(crate) delimiter: Option<u8>,
    pub(crate) quotes: Option<bool>,
}

/// Which line names the columns.
#[derive(Clone, Copy)]
pub(crate) enum Header<'a> {
    /// The first row, or the row below a title that has these names.
    With(&'a [&'a str]),
    /// The first row that has several names and as many fields as the next. If that lacks one of these, as `With`.
    Including(&'a [&'a str]),
    /// The first line, which the user has typed. It is not adapted to the rows. If the file has a header with these
    /// names, its title is left out.
    Supplied(&'a [&'a str]),
}

pub(crate) struct Table<'a> {
    pub(crate) delimiter: u8,
    /// `None` until a field shows that the file uses quotes.
    quotes: Option<bool>,
    /// Whether the header has a space after each delimiter. Such spaces are then no part of a field.
    spaced: bool,
    /// Lines above the header, unless all are empty.
    pub(crate) title_lines: u64,
    input: BufReader<Box<dyn Read + 'a>>,
    parser: csv_core::Reader,
    /// Where the parser writes the cells of a row.
    output: Vec<u8>,
    /// The line of the next byte.
    line: u64,
    previous_byte: u8,
    /// The names as the file has them.
    pub(crate) header: Vec<String>,
    /// The names in the objects. A column without one must stay empty.
    pub(crate) names: Vec<String>,
    writer: ObjectWriter,
    /// Whether the next row is the first, and may still adapt `names`.
    adapts_names: bool,
    /// The columns that have other names than in the file.
    pub(crate) notes: Vec<String>,
    /// The bytes of the row that was read last, and whether they reach its line end.
    raw_row: Vec<u8>,
    has_line_end: bool,
}

/// Makes names such as `Type_2` that no column has.
struct UnusedNames {
    used: BTreeSet<String>,
    /// For each stem, the number after the last one that was taken.
    next: BTreeMap<String, usize>,
}

impl UnusedNames {
    fn new(used: &[String]) -> UnusedNames {
        UnusedNames { used: used.iter().cloned().collect(), next: BTreeMap::new() }
    }

    fn take(&mut self, stem: &str, number_min: usize) -> String {
        let next = self.next.entry(stem.to_owned()).or_default();
        *next = number_min.max(*next);
        loop {
            let name = format!("{stem}_{next}");
            *next += 1;
            if self.used.insert(name.clone()) {
                return name;
            }
        }
    }
}

impl<'a> Table<'a> {
    pub(crate) fn open(
        input: &'a mut dyn BufRead,
        dialect: Dialect,
        header: Header<'_>,
    ) -> Result<Table<'a>> {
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
        let delimiter = dialect.delimiter.or(named);
        let adapts_names = !matches!(header, Header::Supplied(_));
        let title: Vec<_> = start.drain(title_of(&start, delimiter, header)).collect();
        let lines = (0..title.len())
            .filter(|at| text::ends_line(title[..*at].last().copied().unwrap_or(0), title[*at]))
            .count() as u64;
        let delimiter = delimiter.map_or_else(|| find_delimiter(&start), Ok)?;
        let header = start.trim_ascii_start().split(|byte| matches!(byte, b'\r' | b'\n')).next();
        let mut later_names =
            header.unwrap_or_default().split(|byte| *byte == delimiter).skip(1).peekable();
        let spaced = later_names.peek().is_some() && later_names.all(|name| name.starts_with(b" "));
        let quoting = dialect.quotes != Some(false);
        let mut table = Table {
            delimiter,
            quotes: dialect.quotes,
            spaced,
            title_lines: if title.trim_ascii().is_empty() { 0 } else { lines },
            input: BufReader::with_capacity(
                BUFFER_LENGTH,
                Box::new(Cursor::new(start).chain(input)),
            ),
            parser: csv_core::ReaderBuilder::new().delimiter(delimiter).quoting(quoting).build(),
            output: Vec::new(),
            line: 1 + lines,
            previous_byte: 0,
            header: Vec::new(),
            names: Vec::new(),
            writer: ObjectWriter::default(),
            adapts_names,
            notes: Vec::new(),
            raw_row: Vec::new(),
            has_line_end: false,
        };
        let header = table.read_filled()?.ok_or_else(|| {
            Error::input("CSV begins with the names of the columns, found an empty input")
        })?;
        table.header = header.cells().map(|name| name.trim().to_owned()).collect();
        table.names.clone_from(&table.header);
        let (mut seen, mut unused) = (BTreeSet::new(), UnusedNames::new(&table.header));
        for (place, name) in table.header.iter().enumerate() {
            if name.is_empty() || seen.insert(name) {
                continue;
            }
            let rule = format!("each column has its own name, found {} twice", shown(name));
            if !adapts_names {
                return Err(Error::input(rule).line(header.line));
            }
            table.names[place] = unused.take(name, 2);
            let new = shown(&table.names[place]);
            table.notes.push(format!(
                "the header repeats {}; column {} is stored as {new}",
                shown(name),
                place + 1
            ));
        }
        table.writer = ObjectWriter::new(&table.names);
        Ok(table)
    }

    /// The header and the first row together fix the columns. Empty fields at the end of either need no counterpart.
    fn adapt_names(&mut self, first: &Row) {
        // The Event Viewer of Windows gives its last column no name.
        let is_event_viewer = self.names.last().is_some_and(|name| name == "Task Category");
        if is_event_viewer && first.width() == self.names.len() + 1 {
            self.names.push("Message".to_owned());
        }
        let common = self.names.len().min(first.width());
        if self.names[common..].iter().all(String::is_empty)
            && first.cells().skip(common).all(str::is_empty)
        {
            self.names.resize(first.width(), String::new());
        }
        if self.names.len() != first.width() {
            return;
        }
        let mut unused = UnusedNames::new(&self.names);
        for (place, cell) in first.cells().enumerate() {
            if self.names[place].is_empty() && !cell.is_empty() {
                self.names[place] = unused.take("column", place + 1);
                let new = shown(&self.names[place]);
                self.notes
                    .push(format!("column {} has no name, and is stored as {new}", place + 1));
            }
        }
    }

    /// The next row. It has one cell for each name.
    pub(crate) fn read(&mut self) -> Result<Option<Row>> {
        let Some(row) = self.read_filled()? else {
            return Ok(None);
        };
        if std::mem::take(&mut self.adapts_names) {
            self.adapt_names(&row);
            self.writer = ObjectWriter::new(&self.names);
        }
        let (allowed, found) = (self.names.len(), row.width());
        let unnamed =
            |column: &usize| self.names[*column].is_empty() && !row.cell(*column).is_empty();
        let error = if found != allowed {
            Error::input(format!(
                "a row has as many fields as the header: found {found}, allowed {allowed}"
            ))
            .hint("give each column a name, remove titles and totals, and put a field that contains the delimiter in quotes")
        } else if let Some(column) = (0..found).find(unnamed) {
            Error::input(format!(
                "a column with values needs a name, found none above {}",
                shown(row.cell(column))
            ))
            .hint("the first row must name the columns")
        } else if self.quotes.is_none() && self.joins_rows(&row) {
            Error::input("a field in quotes holds what looks like further rows")
                .hint(format!("{QUOTES_HINT}; if it is one field: --quotes yes"))
        } else {
            return Ok(Some(row));
        };
        Err(error.line(row.line))
    }

    /// The bytes of the row that [`Table::read`] has just rejected, if reading can continue with the next row.
    pub(crate) fn rejected_row(&self) -> Option<&[u8]> {
        let start = self.raw_row.iter().position(|byte| !is_line_end(*byte))?;
        self.has_line_end.then(|| &self.raw_row[start..self.raw_row.len() - 1])
    }

    /// Whether the row has several lines, and each would be a whole row if quotes meant nothing.
    fn joins_rows(&self, row: &Row) -> bool {
        if self.names.len() < 2 || memchr::memchr2(b'\r', b'\n', row.text.as_bytes()).is_none() {
            return false;
        }
        let delimiter = char::from(self.delimiter);
        let text = Vec::from_iter(row.cells()).join(&delimiter.to_string());
        let lines: Vec<_> = text.split(['\r', '\n']).filter(|line| !line.is_empty()).collect();
        lines.len() > 1
            && lines.iter().all(|line| line.split(delimiter).count() == self.names.len())
    }

    /// A row as a JSON object of texts.
    pub(crate) fn object(&self, row: &Row) -> String {
        self.writer.object(row)
    }

    pub(crate) fn cell<'r>(&self, row: &'r Row, name: &str) -> Result<&'r str> {
        self.find(row, name).ok_or_else(|| text::no_field(name, self.names.iter()))
    }

    pub(crate) fn find<'r>(&self, row: &'r Row, name: &str) -> Option<&'r str> {
        self.names.iter().position(|column| column == name).map(|place| row.cell(place))
    }

    /// Skips the empty rows that spreadsheets write.
    fn read_filled(&mut self) -> Result<Option<Row>> {
        loop {
            let cells = self.read_cells();
            let line = self.count_lines();
            let Some(places) = cells.map_err(|error| error.line(line))? else { return Ok(None) };
            let length = places.last().map_or(0, |last| last.end);
            let text = input::utf8(&self.output[..length]).map_err(|error| error.line(line))?;
            if !text.trim_start().is_empty() {
                return Ok(Some(Row { line, text: text.to_owned(), places }));
            }
        }
    }

    /// Moves past the line ends in `raw_row`. Returns the line in which the row begins.
    fn count_lines(&mut self) -> u64 {
        let (raw, mut first_line) = (&self.raw_row, None);
        for (count, at) in memchr::memchr2_iter(b'\r', b'\n', raw).enumerate() {
            if at > count {
                first_line.get_or_insert(self.line);
            }
            let previous = raw[..at].last().unwrap_or(&self.previous_byte);
            self.line += u64::from(text::ends_line(*previous, raw[at]));
        }
        self.previous_byte = raw.last().copied().unwrap_or(self.previous_byte);
        first_line.unwrap_or(self.line)
    }

    /// Parses a row into `output`, and returns the places of its cells there.
    fn read_cells(&mut self) -> Result<Option<Vec<Range<usize>>>> {
        let mut places = Vec::with_capacity(self.names.len());
        // The current field, in `output` and in `raw_row`.
        let (mut cell, mut raw_start) = (0..0, 0);
        let mut length = 0;
        self.raw_row.clear();
        self.has_line_end = false;
        loop {
            let input = self.input.fill_buf().map_err(Error::read)?;
            if self.spaced
                && raw_start == self.raw_row.len()
                && !places.is_empty()
                && input.starts_with(b" ")
                && length < RECORD_LENGTH_MAX
            {
                self.input.consume(1);
                length += 1;
                continue;
            }
            // A cell is never longer than its input.
            if self.output.len() <= cell.end + input.len() {
                self.output.resize(cell.end + input.len() + 1, 0);
            }
            // With room for one end, this stops after a field as `read_field` does, but it copies plain bytes faster.
            let (result, read, written, fields) =
                self.parser.read_record(input, &mut self.output[cell.end..], &mut [0]);
            length += read;
            if length > RECORD_LENGTH_MAX {
                return Err(text::record_too_long());
            }
            self.raw_row.extend_from_slice(&input[..read]);
            self.input.consume(read);
            cell.end += written;
            if result == ReadRecordResult::End {
                return Ok(None);
            }
            if fields == 0 {
                continue;
            }
            if places.is_empty() {
                raw_start = self.raw_row.iter().take_while(|byte| is_line_end(**byte)).count();
            }
            if self.quotes != Some(false) && self.raw_row.get(raw_start) == Some(&b'"') {
                // The last byte read is the delimiter or the line end.
                let raw = &self.raw_row[raw_start..self.raw_row.len() - usize::from(read > 0)];
                let cell = &self.output[cell.clone()];
                check_quotes(raw, cell)?;
                if self.quotes.is_none()
                    && (self.names.is_empty() || cell.contains(&self.delimiter))
                    && !cell.iter().copied().any(is_line_end)
                {
                    self.quotes = Some(true);
                }
            }
            if places.len() == COLUMNS_MAX {
                return Err(Error::input(format!(
                    "a row has at most {COLUMNS_MAX} fields, found more"
                )));
            }
            self.output[cell.end] = CELL_END;
            let next = cell.end + 1;
            places.push(std::mem::replace(&mut cell, next..next));
            raw_start = self.raw_row.len();
            if result == ReadRecordResult::Record {
                self.has_line_end = read > 0;
                return Ok(Some(places));
            }
        }
    }
}

fn is_line_end(byte: u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

fn check_quotes(raw: &[u8], cell: &[u8]) -> Result<()> {
    let quotes = memchr::memchr_iter(b'"', cell).count();
    if raw.ends_with(b"\"") && raw.len() == cell.len() + quotes + 2 {
        return Ok(());
    }
    let found = shown(&String::from_utf8_lossy(raw));
    Err(Error::input(format!("a field in quotes ends at its closing quote, found {found}"))
        .hint(format!("close the quote, and write a quote inside the field twice; {QUOTES_HINT}")))
}

fn title_of(start: &[u8], delimiter: Option<u8>, header: Header<'_>) -> Range<usize> {
    // The search ends without a result if the first line has all the names.
    let below = |from: usize, wanted: &[&str]| match wanted {
        [] => from,
        _ => from + find_header(&start[from..], delimiter, wanted).unwrap_or(0),
    };
    match header {
        Header::Supplied(wanted) => {
            let own = start.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
            own..below(own, wanted)
        }
        Header::With(wanted) => 0..below(0, wanted),
        Header::Including(wanted) => {
            0..below(find_header(start, delimiter, &[]).unwrap_or(0), wanted)
        }
    }
}

/// Where the line with the columns `wanted` begins, if the lines above it have fewer fields.
fn find_header(start: &[u8], delimiter: Option<u8>, wanted: &[&str]) -> Option<usize> {
    let (mut offset, mut lines_above) = (0, Vec::new());
    for line in start.split_inclusive(|byte| matches!(byte, b'\r' | b'\n')) {
        if !line.trim_ascii().is_empty() {
            let delimiter = delimiter.or_else(|| find_delimiter(line).ok()).unwrap_or(b',');
            let names = filled_cells(line, delimiter);
            let is_header = if wanted.is_empty() {
                let rest = start[offset + line.len()..].trim_ascii_start();
                let next =
                    rest.split(|byte| matches!(byte, b'\r' | b'\n')).next().unwrap_or_default();
                names.len() > 1 && cells(line, delimiter).count() == cells(next, delimiter).count()
            } else {
                wanted.iter().all(|name| names.iter().any(|found| found == name.as_bytes()))
            };
            if is_header {
                // Without names to look for, a header that is too short must not pass for a title.
                let title_cells_max = if wanted.is_empty() { 1 } else { names.len() - 1 };
                let is_title =
                    |line: &&[u8]| filled_cells(line, delimiter).len() <= title_cells_max;
                return (!lines_above.is_empty() && lines_above.iter().all(is_title))
                    .then_some(offset);
            }
            // A quoted name with a line end is no title.
            let open_quote = line.iter().filter(|byte| **byte == b'"').count() % 2 == 1;
            if open_quote || lines_above.len() == TITLE_LINES_MAX {
                return None;
            }
            lines_above.push(line);
        }
        offset += line.len();
    }
    None
}

fn cells(line: &[u8], delimiter: u8) -> impl Iterator<Item = &[u8]> {
    let mut quoted = false;
    line.split(move |byte| {
        quoted ^= *byte == b'"';
        *byte == delimiter && !quoted
    })
}

/// The cells of one line that are not empty, without quotes and spaces.
fn filled_cells(line: &[u8], delimiter: u8) -> Vec<Vec<u8>> {
    cells(line, delimiter)
        .map(|cell| {
            cell.iter()
                .copied()
                .filter(|byte| *byte != b'"')
                .collect::<Vec<_>>()
                .trim_ascii()
                .to_vec()
        })
        .filter(|cell| !cell.is_empty())
        .collect()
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
