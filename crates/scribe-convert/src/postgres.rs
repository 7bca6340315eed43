//! Audit tables of PostgreSQL, as `COPY … (FORMAT csv, HEADER)` prints them: each change becomes a version of its row.
//!
//! This file reads events. `replay` applies them to the rows so far, and refuses an event that contradicts those.

mod changes;
mod options;
mod record;
mod replay;
mod tables;

use std::io::BufRead;

use self::changes::Changes;
pub use self::options::{ChangedFields, Options};
use self::record::parse_record;
use self::replay::{Event, Replay};
use crate::conversion::Conversion;
use crate::csv::{Dialect, Header, Table};
use crate::csv_row::Row;
use crate::error::{Error, Result};
use crate::text::shown;

/// The columns of one kind of audit table.
struct Layout {
    name: &'static str,
    event: &'static str,
    schema: &'static str,
    oid: &'static str,
    operation: &'static str,
    time: &'static str,
    author: &'static str,
    /// The row before an update or a delete.
    old: &'static str,
    /// The columns that an update sets. An inserted row is here or in `old`, depending on the trigger.
    changed: &'static str,
}

const LOGGED_ACTIONS: Layout = Layout {
    name: "logged_actions",
    event: "event_id",
    schema: "schema_name",
    oid: "relid",
    operation: "action",
    time: "action_tstamp_clk",
    author: "session_user_name",
    old: "row_data",
    changed: "changed_fields",
};

const LAYOUTS: [Layout; 3] = [
    LOGGED_ACTIONS,
    Layout { name: "log", event: "id", ..LOGGED_ACTIONS },
    Layout {
        name: "record_version",
        event: "id",
        schema: "table_schema",
        oid: "table_oid",
        operation: "op",
        time: "ts",
        author: "auth_uid",
        old: "old_record",
        changed: "record",
    },
];

/// What database tools write for an empty cell.
const NULLS: [&str; 4] = ["NULL", "\\N", "[NULL]", "(null)"];

/// Converts an audit table.
///
/// # Errors
/// An unknown kind of table, an event that contradicts those before it, or an option that nothing used.
pub fn convert(
    input: &mut dyn BufRead,
    options: &Options,
    conversion: &mut Conversion,
) -> Result<()> {
    let mut table = Table::open(
        input,
        Dialect { delimiter: None, quotes: Some(true) },
        Header::With(&["table_name"]),
    )?;
    let has = |column: &str| table.names.iter().any(|name| name == column);
    let Some(layout) = LAYOUTS.iter().find(|layout| has(layout.old) && has(layout.event)) else {
        let found = shown(&table.names.join(","));
        return Err(Error::input(format!(
            "expected the columns of audit.logged_actions, audit.log or audit.record_version, found {found}"
        ))
        .line(1)
        .hint(
            "use COPY … TO STDOUT (FORMAT csv, HEADER); `scribe convert csv` reads any other table",
        ));
    };
    conversion.record("format", "postgres");
    conversion.record("table", layout.name);
    let mut events = Events {
        layout,
        changes: Changes::new(options, has("current_user_name")),
        replay: Replay::new(options, conversion),
        numbers: None,
        null: None,
        has_oids: None,
    };
    while let Some(row) = table.read()? {
        events.add(&table, &row).map_err(|error| error.line(row.line))?;
    }
    let Events { changes, replay, numbers, .. } = events;
    changes.finish()?;
    replay.finish()?;
    if let Some((first, last)) = numbers {
        conversion.record("first_event", first);
        conversion.record("last_event", last);
    }
    Ok(())
}

struct Events<'a> {
    layout: &'a Layout,
    changes: Changes,
    replay: Replay<'a>,
    /// Of the first event and of the latest.
    numbers: Option<(u64, u64)>,
    /// How this file writes an empty cell.
    null: Option<&'static str>,
    has_oids: Option<bool>,
}

impl Events<'_> {
    fn add(&mut self, table: &Table<'_>, row: &Row) -> Result<()> {
        let layout = self.layout;
        let cell = |name| table.cell(row, name);
        let images = [layout.old, layout.changed].map(|name| table.find(row, name));
        self.null =
            self.null.or_else(|| NULLS.into_iter().find(|null| images.contains(&Some(null))));
        let null = self.null;
        let optional =
            |name| table.find(row, name).filter(|cell| Some(*cell) != null).unwrap_or_default();
        self.advance(cell(layout.event)?)?;
        let operation = match cell(layout.operation)? {
            "I" | "INSERT" => "insert",
            "U" | "UPDATE" => "update",
            "D" | "DELETE" => "delete",
            "T" | "TRUNCATE" => "truncate",
            found => {
                return Err(Error::input(format!(
                    "an operation is INSERT, UPDATE, DELETE, TRUNCATE or its first letter, found {}",
                    shown(found)
                )));
            }
        };
        let marks = ["transaction_id", "action_tstamp_tx", layout.time].map(optional);
        let event = Event {
            line: row.line,
            transaction: marks.into_iter().find(|mark| !mark.is_empty()).unwrap_or_default(),
            statement: optional("action_tstamp_stm"),
            metadata: &[
                ("event", cell(layout.event)?),
                ("time", cell(layout.time)?),
                ("operation", operation),
                ("author", optional(layout.author)),
                ("transaction", optional("transaction_id")),
                ("application", optional("application_name")),
                ("address", optional("client_addr")),
                ("hash", optional("hash")),
            ],
        };
        let name = (cell(layout.schema)?, cell("table_name")?);
        let oid = optional(layout.oid);
        // A damaged OID would stand for another table.
        if *self.has_oids.get_or_insert(!oid.is_empty()) == oid.is_empty()
            || !oid.bytes().all(|byte| byte.is_ascii_digit())
        {
            let column = layout.oid;
            return Err(Error::input(format!(
                "`{column}` is a number in all rows or in none, found {}",
                shown(oid)
            ))
            .hint("export the table again, or leave this column out"));
        }
        let table = self.replay.table(&event, name, oid)?;
        let statement_only = ["t", "true", "1"]
            .iter()
            .any(|yes| optional("statement_only").eq_ignore_ascii_case(yes));
        if operation == "truncate" || statement_only {
            return self.replay.statement(
                &event,
                table,
                optional("client_query"),
                operation == "truncate",
            );
        }
        cell(layout.changed)?;
        let (old, changed) = (optional(layout.old), optional(layout.changed));
        // Only a difference in JSON can be read in several ways.
        let is_difference = layout.changed == "changed_fields"
            && (old.starts_with('{') || changed.starts_with('{'));
        let (old, mut changed) = (parse_record(old)?, parse_record(changed)?);
        if is_difference {
            self.changes.complete(row.line, table, &old, &mut changed)?;
        }
        let mut new = old.clone();
        new.extend(changed);
        match operation {
            "insert" => self.replay.change(&event, table, None, Some(&new)),
            "update" => self.replay.change(&event, table, Some(&old), Some(&new)),
            _ => self.replay.change(&event, table, Some(&new), None),
        }
    }

    /// Refuses rows out of order: they would leave an old version as the newest.
    fn advance(&mut self, event: &str) -> Result<()> {
        let column = self.layout.event;
        let event: u64 = event
            .parse()
            .map_err(|_| Error::input(format!("`{column}` is a number, found {}", shown(event))))?;
        if let Some((_, last)) = self.numbers.filter(|(_, last)| *last >= event) {
            return Err(Error::input(format!("`{column}` must rise, found {event} after {last}"))
                .hint(format!("add ORDER BY {column} to the query")));
        }
        self.numbers.get_or_insert((event, event)).1 = event;
        Ok(())
    }
}
