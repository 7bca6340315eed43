//! The results of a query: lines of text, lines of JSON, or a table.

use std::borrow::Cow;
use std::path::Path;

use scribe_client::verify::{QueryResult, QueryVersion};
use scribe_client::wire::{EventRoles, QueryEntry};
use scribe_proof::description::Roles;
use scribe_proof::evidence::signed;
use scribe_proof::field::FieldPath;
use scribe_proof::filter::{Content, Field, Role, Version};
use scribe_proof::query::{Query, Timeline, Undecided};
use scribe_proof::readable;
use serde::Serialize;

use crate::cli::common::draft::Draft;
use crate::cli::common::searching::filter::Decoded;
use crate::cli::common::searching::search::{counted, value_on_one_line};
use crate::cli::common::searching::table::{ENTRY_COLUMNS, cell_in, row, value_cell};
use crate::cli::common::verifying::proved::ProvedEntry;
use crate::cli::output::{Exit, Failure, Output, say, show_key, show_time};

/// One result, or one undecided version.
struct Row<'a> {
    index: u64,
    version: Version<'a>,
    event_ms: Option<u64>,
    undecided: Option<&'a str>,
    erased_by: Option<u64>,
    /// Only a proof tells whether a result without a value is erased or lost.
    is_verified: bool,
}

#[derive(Serialize)]
struct ProvedRow {
    #[serde(flatten)]
    entry: ProvedEntry,
    #[serde(skip_serializing_if = "Option::is_none")]
    event_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    undecided: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    roles: Option<EventRoles>,
}

#[derive(Serialize)]
struct Group<'a> {
    value: &'a str,
    count: u64,
}

/// Writes the rows of a plain query at once, and those of a described query in the order of event time.
pub(crate) struct Rows<'a> {
    output: Output,
    csv: Option<Draft>,
    /// Each `--column`, and whether a row has it.
    columns: Vec<(&'a FieldPath, bool)>,
    lists_undecided: bool,
    written: u64,
    timeline: Timeline,
}

impl<'a> Rows<'a> {
    pub(crate) fn new(
        output: Output,
        csv: Option<&Path>,
        column: &'a [FieldPath],
        count_by: Option<&Field>,
        undecided: bool,
        is_described: bool,
    ) -> Result<Rows<'a>, Failure> {
        if output.is_json() && csv.is_none() && !column.is_empty() {
            return Err(Failure::user("--column is for text and --csv, found --output json")
                .hint("each line of JSON has the whole value"));
        }
        let mut csv = csv.map(Draft::create_table).transpose()?;
        if let Some(csv) = &mut csv {
            let names = ENTRY_COLUMNS
                .into_iter()
                .chain(Role::ALL.iter().filter(|_| is_described).map(|role| role.name()))
                .chain(column.iter().map(FieldPath::as_str))
                .chain(["value"])
                .chain(undecided.then_some("undecided"));
            let head = match count_by {
                Some(field) => row([&field.to_string(), "count"].into_iter()),
                None => row(names),
            };
            csv.write(head.as_bytes())?;
        }
        let columns = column.iter().map(|path| (path, false)).collect();
        Ok(Rows {
            output,
            csv,
            columns,
            lists_undecided: undecided,
            written: 0,
            timeline: Timeline::default(),
        })
    }

    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    pub(crate) fn told(&mut self, told: &QueryEntry, query: &Query) -> Result<(), Failure> {
        let (decoded, event_ms, erased_by) =
            (Decoded::new(told)?, told.event_ms, told.entry.erased_by);
        let (index, undecided) = (told.entry.index, told.undecided.as_deref());
        self.write(
            &Row {
                index,
                version: decoded.version(),
                event_ms,
                undecided,
                erased_by,
                is_verified: false,
            },
            query,
            || told,
        )
    }

    pub(crate) fn verified(&mut self, found: &QueryResult, query: &Query) -> Result<(), Failure> {
        let (event_ms, undecided) = (found.event_ms, found.undecided.map(Undecided::name));
        let (index, version) = (found.version.entry().index().get(), found.version.as_version());
        let erased_by = match &found.version {
            QueryVersion::Erased(erased) => Some(erased.erased_by()),
            _ => None,
        };
        self.write(
            &Row { index, version, event_ms, undecided, erased_by, is_verified: true },
            query,
            || {
                let entry = match &found.version {
                    QueryVersion::Whole(whole) => ProvedEntry::with_value(whole),
                    QueryVersion::Erased(erased) => ProvedEntry::erased(erased),
                    other => ProvedEntry::new(other.entry()),
                };
                ProvedRow { entry, event_ms, undecided, roles: found.roles.clone().map(Into::into) }
            },
        )
    }

    /// For a table.
    pub(crate) fn signed(&mut self, found: &signed::Row, query: &Query) -> Result<(), Failure> {
        let row = Row {
            index: found.entry.index().get(),
            version: found.version(),
            event_ms: found.event_ms,
            undecided: found.undecided.map(Undecided::name),
            erased_by: None,
            is_verified: true,
        };
        self.write(&row, query, || ())
    }

    /// One value of `--count-by`.
    pub(crate) fn group(&mut self, value: &str, count: u64) -> Result<(), Failure> {
        self.written += 1;
        if let Some(csv) = &mut self.csv {
            return csv.write(row([value, &count.to_string()].into_iter()).as_bytes());
        }
        // As a key, it stays on its line, and two values never look alike.
        let shown = if value.is_empty() { "\"\"".to_owned() } else { show_key(value.as_bytes()) };
        self.output.print(format_args!("{count}\t{shown}"), &Group { value, count })
    }

    fn write<J: Serialize>(
        &mut self,
        found: &Row<'_>,
        query: &Query,
        json: impl FnOnce() -> J,
    ) -> Result<(), Failure> {
        self.written += 1;
        let mut cells = Vec::new();
        for (path, is_filled) in &mut self.columns {
            let cell = cell_in(path, &found.version, query);
            *is_filled |= cell.is_some();
            cells.push(cell.unwrap_or_default());
        }
        let roles = || query.roles(&found.version).as_ref().map(Roles::cells).unwrap_or_default();
        let line = match &self.csv {
            Some(_) => found.table_row(roles(), cells, self.lists_undecided),
            None if self.output.is_json() => self.output.line_of("", &json())?,
            None => self.output.line_of(found.line(&roles(), &cells), &())?,
        };
        if !query.is_described() {
            return self.emit([line]);
        }
        let due = self.timeline.push(found.event_ms, found.index, line);
        self.emit(due)
    }

    fn emit(&mut self, lines: impl IntoIterator<Item = String>) -> Result<(), Failure> {
        lines.into_iter().try_for_each(|line| match &mut self.csv {
            Some(csv) => csv.write(line.as_bytes()),
            None => self.output.print_line(&line),
        })
    }

    /// Says what a failure means for the output.
    pub(crate) fn cut_short(mut self, failure: Failure) -> Failure {
        let waiting = self.timeline.finish();
        if let Err(failure) = self.emit(waiting) {
            return failure;
        }
        match self.written {
            _ if failure.exit == Exit::Pipe => failure,
            0 => failure,
            _ if self.csv.is_some() => failure.hint("no table was written"),
            written => {
                failure.hint(format!("the output ends early, after {}", counted(written, "line")))
            }
        }
    }

    pub(crate) fn finish(mut self) -> Result<(), Failure> {
        let waiting = self.timeline.finish();
        self.emit(waiting)?;
        self.csv.map(Draft::finish).transpose()?;
        if !self.timeline.is_sorted() {
            say(format_args!("note: {}", Timeline::UNSORTED));
        }
        for (path, _) in self.columns.iter().filter(|(_, is_filled)| self.written > 0 && !is_filled)
        {
            let name = readable::line(path.as_str());
            say(format_args!("warning: no row has the field “{name}”, so its column is empty"));
            say(
                "hint: field names are case-sensitive, and look like user.name; a query without --column shows them",
            );
        }
        Ok(())
    }
}

impl Row<'_> {
    fn value(&self) -> &[u8] {
        match self.version.content {
            Content::Value(value, _) => value,
            _ => &[],
        }
    }

    fn kind(&self) -> &'static str {
        match self.version.content {
            Content::Value(..) => "put",
            Content::Delete => "delete",
            Content::Lost => "lost",
            _ => "erased",
        }
    }

    /// In the last column, no value can pass for a delete or an erasure.
    fn line(&self, roles: &[String], cells: &[Cow<'_, str>]) -> String {
        let time = self.event_ms.map_or_else(|| "-".to_owned(), show_time);
        let mut parts = vec![time, self.index.to_string(), show_key(self.version.key)];
        parts.extend(roles.iter().map(|cell| readable::line(cell)));
        parts.extend(cells.iter().map(|cell| readable::line(cell)));
        // Roles replace the value, unless they say nothing or the reader must find out why it is undecided.
        if cells.is_empty() && (roles.iter().all(String::is_empty) || self.undecided.is_some()) {
            parts.push(value_on_one_line(self.value()));
        }
        let is_delete = matches!(self.version.content, Content::Delete);
        parts.extend(match (self.undecided, self.erased_by) {
            (Some(reason), _) => Some(readable::line(reason)),
            (None, Some(by)) if self.is_verified => Some(format!("{} by {by}", self.kind())),
            (None, Some(by)) => Some(format!("erased or lost by {by}")),
            (None, None) => is_delete.then(|| "deleted".to_owned()),
        });
        parts.join("\t")
    }

    /// The columns are those of `scribe verify --csv`.
    fn table_row(&self, roles: Vec<String>, cells: Vec<Cow<'_, str>>, has_reason: bool) -> String {
        let facts = [
            self.index.to_string(),
            show_key(self.version.key),
            self.kind().to_owned(),
            self.event_ms.map(show_time).unwrap_or_default(),
            show_time(self.version.timestamp_ms),
            String::from_utf8_lossy(self.version.author).into_owned(),
        ];
        let reason = has_reason.then(|| self.undecided.unwrap_or_default().into());
        row(facts
            .into_iter()
            .chain(roles)
            .map(Cow::Owned)
            .chain(cells)
            .chain([value_cell(self.value())])
            .chain(reason))
    }
}
