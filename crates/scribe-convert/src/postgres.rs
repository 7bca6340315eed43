//! Audit tables of PostgreSQL, as `COPY … (FORMAT csv, HEADER)` prints them: each change becomes a version of its row.

use std::collections::{BTreeMap, BTreeSet};
use std::io::BufRead;

use crate::conversion::{Conversion, Entry, JSON};
use crate::csv::Table;
use crate::error::{Error, Result};
use crate::rows::{parse_object, plain};
use crate::text::{json_object, json_string, no_field, shown};

/// Memory for the keys that a TRUNCATE would delete.
const LIVE_BYTES_MAX: usize = 256 << 20;
/// What a key costs in a set, beside its bytes.
const KEY_OVERHEAD: usize = 64;

/// The columns of one kind of audit table.
struct Layout {
    name: &'static str,
    event: &'static str,
    schema: &'static str,
    operation: &'static str,
    time: &'static str,
    author: &'static str,
    /// The row before an update or a delete.
    old: &'static str,
    /// The columns that an update sets. An inserted row is here or in `old`, depending on the trigger.
    changed: &'static str,
}

const LAYOUTS: [Layout; 2] = [
    Layout {
        name: "logged_actions",
        event: "event_id",
        schema: "schema_name",
        operation: "action",
        time: "action_tstamp_clk",
        author: "session_user_name",
        old: "row_data",
        changed: "changed_fields",
    },
    Layout {
        name: "record_version",
        event: "id",
        schema: "table_schema",
        operation: "op",
        time: "ts",
        author: "auth_uid",
        old: "old_record",
        changed: "record",
    },
];

/// A row of an audited table: JSON texts by column.
type Record = BTreeMap<String, String>;

/// Converts an audit table. Each of `primary_keys` is `[TABLE=]COLUMN[,COLUMN]`; the default is `id`.
///
/// # Errors
/// An unknown kind of table, or the first row that breaks a rule.
pub fn convert(
    input: &mut dyn BufRead,
    primary_keys: &[String],
    conversion: &mut Conversion,
) -> Result<()> {
    let mut table = Table::open(input, Some(b','))?;
    let has = |column: &str| table.names.iter().any(|name| name == column);
    let Some(layout) = LAYOUTS.iter().find(|layout| has(layout.old) && has(layout.event)) else {
        let found = shown(&table.names.join(","));
        return Err(Error::input(format!(
            "expected the columns of audit.logged_actions or audit.record_version, found {found}"
        ))
        .line(1)
        .hint(
            "use COPY … TO STDOUT (FORMAT csv, HEADER); `scribe convert csv` reads any other table",
        ));
    };
    conversion.record("format", "postgres");
    conversion.record("table", layout.name);
    let mut replay = Replay {
        layout,
        primary_keys,
        conversion,
        last_event: None,
        live: Some(BTreeSet::new()),
        live_bytes: 0,
    };
    while let Some(row) = table.read()? {
        replay.add(&|name| table.cell(&row, name)).map_err(|error| error.line(row.line))?;
    }
    Ok(())
}

struct Replay<'a> {
    layout: &'a Layout,
    primary_keys: &'a [String],
    conversion: &'a mut Conversion,
    last_event: Option<u64>,
    /// Keys of the rows that exist; `None` once they are too many.
    live: Option<BTreeSet<String>>,
    live_bytes: usize,
}

impl Replay<'_> {
    fn add<'r>(&mut self, cell: &dyn Fn(&str) -> Result<&'r str>) -> Result<()> {
        let layout = self.layout;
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
        let optional = |name| cell(name).unwrap_or_default();
        let metadata = [
            ("event", cell(layout.event)?),
            ("time", cell(layout.time)?),
            ("operation", operation),
            ("author", optional(layout.author)),
            ("transaction", optional("transaction_id")),
            ("application", optional("application_name")),
            ("address", optional("client_addr")),
            ("hash", optional("hash")),
        ];
        let table = format!("{}.{}", cell(layout.schema)?, cell("table_name")?);
        if operation == "truncate" || optional("statement_only") == "t" {
            let statement =
                Record::from([("statement".to_owned(), json_string(optional("client_query")))]);
            self.write(&table, Some(&statement), &metadata, false)?;
            if operation == "truncate" {
                for key in self.live_keys(&table)? {
                    self.write(&key, None, &metadata, true)?;
                }
            }
            return Ok(());
        }
        let row = parse_record(cell(layout.old)?)?;
        let mut new_row = row.clone();
        new_row.extend(parse_record(cell(layout.changed)?)?);
        let new_key = self.key(&table, &new_row)?;
        if operation == "update" {
            let key = self.key(&table, &row)?;
            if key != new_key {
                self.write(&key, Some(&row), &metadata, true)?;
            }
        }
        self.write(&new_key, Some(&new_row), &metadata, operation == "delete")
    }

    /// Refuses rows out of order: they would leave an old version as the newest.
    fn advance(&mut self, event: &str) -> Result<()> {
        let column = self.layout.event;
        let event: u64 = event
            .parse()
            .map_err(|_| Error::input(format!("`{column}` is a number, found {}", shown(event))))?;
        match self.last_event.replace(event) {
            None => self.conversion.record("first_event", event),
            Some(last) if last < event => {}
            Some(last) => {
                return Err(Error::input(format!(
                    "`{column}` must rise, found {event} after {last}"
                ))
                .hint(format!("add ORDER BY {column} to the query")));
            }
        }
        self.conversion.record("last_event", event);
        Ok(())
    }

    fn key(&self, table: &str, row: &Record) -> Result<String> {
        let options = || self.primary_keys.iter().map(String::as_str);
        let named =
            |name: &str| options().find_map(|option| option.strip_prefix(name)?.strip_prefix('='));
        let columns = named(table)
            .or_else(|| named(table.split_once('.')?.1))
            .or_else(|| options().find(|option| !option.contains('=')))
            .unwrap_or("id");
        let mut key = table.to_owned();
        for column in columns.split(',') {
            let filled = || row.iter().filter(|(_, value)| *value != "null");
            let Some((_, value)) = filled().find(|(name, _)| *name == column) else {
                return Err(no_field(column, filled().map(|(name, _)| name))
                    .at(shown(table))
                    .hint(format!("name the table's primary key: --primary-key {table}=COLUMN")));
            };
            // Without escapes, the rows (`a/b`, `c`) and (`a`, `b/c`) would share a key.
            key.extend(["/", &plain(value)?.replace('%', "%25").replace('/', "%2F")]);
        }
        Ok(key)
    }

    fn live_keys(&self, table: &str) -> Result<Vec<String>> {
        let live = self.live.as_ref().ok_or_else(|| {
            Error::input(format!(
                "the keys before a TRUNCATE take at most {LIVE_BYTES_MAX} bytes, found more"
            ))
            .hint("convert this table alone: add WHERE table_name = … to the query")
        })?;
        let prefix = format!("{table}/");
        Ok(live
            .range(prefix.clone()..)
            .take_while(|key| key.starts_with(&prefix))
            .cloned()
            .collect())
    }

    fn write(
        &mut self,
        key: &str,
        row: Option<&Record>,
        metadata: &[(&str, &str)],
        deleted: bool,
    ) -> Result<()> {
        let value = match row {
            Some(row) => json_object(row.iter().map(|(name, json)| (name.as_str(), json.clone()))),
            None => "null".to_owned(),
        };
        self.conversion.add(&Entry {
            key: key.as_bytes(),
            value: value.as_bytes(),
            content_type: JSON,
            metadata,
            deleted,
        })?;
        if let Some(live) = &mut self.live {
            if deleted && live.remove(key) {
                self.live_bytes -= key.len() + KEY_OVERHEAD;
            } else if !deleted && live.insert(key.to_owned()) {
                self.live_bytes += key.len() + KEY_OVERHEAD;
            }
        }
        self.live.take_if(|_| self.live_bytes > LIVE_BYTES_MAX);
        Ok(())
    }
}

fn parse_record(text: &str) -> Result<Record> {
    if text.starts_with('{') {
        return Ok(parse_object(text)?
            .into_iter()
            .map(|(name, value)| (name, value.get().to_owned()))
            .collect());
    }
    parse_hstore(text).ok_or_else(|| {
        Error::input(format!("a row is hstore or a JSON object, found {}", shown(text)))
    })
}

/// Reads `"a"=>"1", "b"=>NULL`.
fn parse_hstore(mut text: &str) -> Option<Record> {
    let mut record = Record::new();
    while !text.is_empty() {
        let (name, rest) = split_quoted(text)?;
        let rest = rest.strip_prefix("=>")?;
        let (value, rest) = match rest.strip_prefix("NULL") {
            Some(rest) => ("null".to_owned(), rest),
            None => split_quoted(rest).map(|(value, rest)| (json_string(&value), rest))?,
        };
        record.insert(name, value);
        text = if rest.is_empty() { rest } else { rest.strip_prefix(", ")? };
    }
    Some(record)
}

fn split_quoted(text: &str) -> Option<(String, &str)> {
    let mut characters = text.strip_prefix('"')?.chars();
    let mut inside = String::new();
    loop {
        match characters.next()? {
            '"' => return Some((inside, characters.as_str())),
            '\\' => inside.push(characters.next()?),
            other => inside.push(other),
        }
    }
}
