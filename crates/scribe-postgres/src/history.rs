//! Who changed a row, when, and in which columns.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use scribe_client::names;
use scribe_client::names::operation::{DELETE, MOVE_DELETE, REPAIR_DELETE, UPDATE};
use scribe_client::wire::{EntryView, Kind, PrevView};
use scribe_client::{Client, ErrorCode};
use scribe_proof::readable::{line, show_key};
use serde::Serialize;
use serde_json::{Map, Value};

use crate::error::{Error, Result};
use crate::ledger;
use crate::position::SCHEMA;
use crate::row::{FORMER_KEY, NEXT_KEY, escaped};
use crate::schema::{Schema, Table};

/// Characters of a value in a line for people.
const SHOWN_MAX: usize = 60;

/// One version of a row, beside the one before it.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct RowVersion {
    /// Its leaf index.
    pub index: u64,
    /// The key that the row had then.
    pub key: String,
    /// When the ledger got it, in milliseconds since 1970.
    pub timestamp_ms: u64,
    /// Its `source-operation`; or `erased`; or `tombstone`, if no version says why the row is gone.
    pub operation: String,
    /// All its metadata, such as `source-time` and `source-user`.
    pub metadata: BTreeMap<String, String>,
    /// The columns that differ from the version before, or all of a first or a deleted row.
    pub columns: Vec<ColumnChange>,
}

/// A column of a [`RowVersion`].
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct ColumnChange {
    /// Its name in the version that has it.
    pub name: String,
    /// `None` if the version before lacks the column, or is erased.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub old: Option<Value>,
    /// `None` if this version lacks the column, or deletes the row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new: Option<Value>,
    /// Only one of the two versions has the column. So it is unknown whether this change has set its value.
    pub is_migrated: bool,
}

impl fmt::Display for RowVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seen =
            jiff::Timestamp::from_millisecond(self.timestamp_ms.cast_signed()).unwrap_or_default();
        let time = self.metadata.get("source-time").cloned().unwrap_or(format!("seen {seen:.3}"));
        let mut head = format!("{}  {time}  {}", self.index, self.operation);
        for (pair, word) in [
            ("user", "user"),
            ("author", "role"),
            ("origin", "origin"),
            ("migration", "migration of"),
            ("may-include", "these changes may include"),
            ("former-key", "from"),
            ("next-key", "to"),
        ] {
            if let Some(text) = self.metadata.get(&format!("source-{pair}")) {
                head += &format!("  {word} {}", Value::from(text.as_str()));
            }
        }
        f.write_str(&line(&head))?;
        let short = |value: &Value| {
            let text = value.to_string();
            let cut = text.char_indices().nth(SHOWN_MAX).map(|(at, _)| format!("{}…", &text[..at]));
            cut.unwrap_or(text)
        };
        for ColumnChange { name, old, new, is_migrated } in &self.columns {
            let change = match (old.as_ref().map(short), new.as_ref().map(short)) {
                (Some(old), Some(new)) => format!("{old} -> {new}"),
                (Some(old), None) => format!("was {old}"),
                (None, new) => new.unwrap_or_default(),
            };
            let note = match (is_migrated, new) {
                (false, _) => "",
                (true, Some(_)) => "  (the version before has no column of this name)",
                (true, None) => "  (this version has no column of this name)",
            };
            write!(f, "\n    {}{note}", line(&format!("{name}: {change}")))?;
        }
        Ok(())
    }
}

fn operation(version: &EntryView) -> &str {
    match version.metadata.get(names::OPERATION) {
        _ if version.kind == Kind::Delete => "tombstone",
        _ if version.erased_by.is_some() => "erased",
        Some(operation) => operation,
        None => "put",
    }
}

fn is_delete(version: &EntryView) -> bool {
    matches!(operation(version), DELETE | REPAIR_DELETE | MOVE_DELETE | "detach")
}

/// Empty if it has no row.
fn columns(version: &EntryView) -> Map<String, Value> {
    let text = version.value.as_deref();
    text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// An older row under the names of a newer one. With `is_checked`, the connector has found the database's old row equal
/// to it, so the columns that it lacks had their defaults.
fn carried_over(
    mut old: Map<String, Value>,
    new: &Map<String, Value>,
    table: &Table,
    is_checked: bool,
) -> Map<String, Value> {
    let column = |name: &String| {
        let having = table.columns.iter().filter(|column| column.names.contains(name));
        having.min_by_key(|column| (column.is_dropped, column.names[0] != *name))
    };
    let mut known: Vec<_> = new.keys().filter_map(|name| Some((name, column(name)?))).collect();
    known.sort_by_key(|(_, column)| column.number);
    let mut carried = Map::new();
    for (name, column) in known {
        // Each stored field serves once: a new column may have the former name of an older one.
        let stored = std::iter::once(name).chain(&column.names).find_map(|name| old.remove(name));
        let default =
            || is_checked.then(|| column.missing.clone().map_or(Value::Null, Value::String));
        carried.extend(stored.or_else(default).map(|value| (name.clone(), value)));
    }
    old.extend(carried);
    old
}

/// What the connector's other keys say about a row.
struct Context<'a> {
    client: &'a Client,
    name: &'a str,
    directory: &'a str,
    /// By key, the indexes of its puts.
    puts: BTreeMap<String, Vec<u64>>,
}

impl Context<'_> {
    /// The last put of `NAME/rest` before this index. `None` also if the token may read only the row.
    async fn last(&mut self, rest: &str, index: u64) -> Result<Option<u64>> {
        let key = format!("{}/{rest}", self.name);
        if !self.puts.contains_key(&key) {
            let puts = match ledger::puts(self.client, &key, |_, _| true).await {
                Err(error) if error.ledger_code() == Some(ErrorCode::Forbidden) => Vec::new(),
                puts => puts?,
            };
            self.puts.insert(key.clone(), puts);
        }
        Ok(self.puts[&key].iter().copied().find(|put| *put < index))
    }

    async fn describe(
        &mut self,
        version: &EntryView,
        before: Option<&EntryView>,
    ) -> Result<Option<RowVersion>> {
        let Some(mut plain) = describe(version, before, None) else { return Ok(None) };
        if plain.columns.iter().any(|column| column.is_migrated)
            && let Some(index) = self.last(SCHEMA, plain.index).await?
            && let Ok(Some(schema)) = ledger::read_at::<Schema>(self.client, SCHEMA, index).await
        {
            let table = schema.tables.iter().find(|table| table.directory == self.directory);
            return Ok(describe(version, before, table));
        }
        // An erasure's tombstone names the version before it.
        if plain.operation == "tombstone"
            && !matches!(version.prev, PrevView::Version(_))
            && let Some(index) = self.last(self.directory, plain.index).await?
            && before.is_some_and(|before| before.index < index)
        {
            "truncate".clone_into(&mut plain.operation);
            if let Ok(note) = self.client.entry(index).send().await {
                plain.metadata = note.metadata;
            }
        }
        Ok(Some(plain))
    }
}

/// `None` for the tombstone of a delete, which has a version of its own.
fn describe(
    version: &EntryView,
    before: Option<&EntryView>,
    table: Option<&Table>,
) -> Option<RowVersion> {
    let (old, new) = match operation(version) {
        "tombstone" if before.is_some_and(is_delete) => return None,
        "erased" => (Map::new(), Map::new()),
        _ if is_delete(version) => (columns(version), Map::new()),
        _ => (before.map(columns).unwrap_or_default(), columns(version)),
    };
    let old = match table {
        Some(table) => carried_over(
            old,
            &new,
            table,
            table.catalog.sends_old_rows && operation(version) == UPDATE,
        ),
        None => old,
    };
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let changed = names.into_iter().filter(|name| old.get(*name) != new.get(*name));
    let change = |name: &String| ColumnChange {
        name: name.clone(),
        old: old.get(name).cloned(),
        new: new.get(name).cloned(),
        is_migrated: !old.is_empty()
            && !new.is_empty()
            && old.contains_key(name) != new.contains_key(name),
    };
    let EntryView { index, timestamp_ms, ref metadata, .. } = *version;
    let (operation, metadata) = (operation(version).to_owned(), metadata.clone());
    Some(RowVersion {
        index,
        key: version.key.clone().unwrap_or_default(),
        timestamp_ms,
        operation,
        metadata,
        columns: changed.map(change).collect(),
    })
}

/// Index and kind of each version of a key, the oldest first.
async fn versions(client: &Client, key: &[u8]) -> Result<Vec<(u64, Kind)>> {
    let mut request = client.history(key);
    let mut all = Vec::new();
    loop {
        let page = match request.send().await {
            Err(error) if error.is_not_found() => break,
            page => page?,
        };
        all.extend(page.versions.iter().map(|version| (version.index, version.kind)));
        let Some(cursor) = page.next else { break };
        request = client.history(key).cursor(cursor);
    }
    all.reverse();
    Ok(all)
}

/// The versions that a row had at the key from which this version has moved it, the oldest first. Other rows may have had that
/// key before and since.
async fn former_versions(client: &Client, moved: &EntryView) -> Result<Vec<(u64, Kind)>> {
    let Some(former) = moved.metadata.get(FORMER_KEY) else { return Ok(Vec::new()) };
    let all = match versions(client, former.as_bytes()).await {
        // The token may read only this key. The version's own line names the other.
        Err(error) if error.ledger_code() == Some(ErrorCode::Forbidden) => Vec::new(),
        all => all?,
    };
    let mut rows =
        Vec::from_iter(all.split(|(_, kind)| *kind == Kind::Delete).filter_map(<[_]>::split_last));
    rows.sort_by_key(|((last, _), _)| last.abs_diff(moved.index));
    for ((last, _), earlier) in rows {
        let last = client.entry(*last).send().await?;
        if last.metadata.get(NEXT_KEY) == moved.key.as_ref() {
            return Ok(earlier.iter().filter(|(index, _)| *index < moved.index).copied().collect());
        }
    }
    Ok(Vec::new())
}

/// A table keeps its first name in its keys. Returns the key for one that has today's name instead.
async fn under_first_name(client: &Client, key: &[u8]) -> Option<String> {
    let (name, rest) = std::str::from_utf8(key).ok()?.split_once('/')?;
    let (typed, id) = rest.split_once('/')?;
    let (schema, _) = ledger::read::<Schema>(client, &format!("{name}/{SCHEMA}")).await.ok()??;
    let table = schema.tables.iter().rfind(|table| escaped(&table.catalog.full_name()) == typed)?;
    Some(format!("{name}/{}/{id}", table.directory))
}

/// Shows the versions of the row with this key, also those under its former keys, the newest first, until `show` returns false.
/// Nothing is proved.
///
/// # Errors
/// The ledger cannot be asked, or has no version of the key.
pub async fn history(
    client: &Client,
    key: &[u8],
    show: &dyn Fn(&RowVersion) -> bool,
) -> Result<()> {
    let mut text = String::from_utf8_lossy(key).into_owned();
    let mut own = versions(client, key).await?;
    if own.is_empty()
        && let Some(other) = under_first_name(client, key).await
    {
        own = versions(client, other.as_bytes()).await?;
        text = other;
    }
    if own.is_empty() {
        return Err(Error::input(format!("the ledger has no version of {}", show_key(key)))
            .hint("a row's key is NAME/SCHEMA.TABLE/ID; `scribe postgres status` shows how each table's keys begin"));
    }
    let mut parts = text.split('/');
    let (name, directory) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let mut context = Context { client, name, directory, puts: BTreeMap::new() };
    // The versions that are still to come, the next one last. A row that has returned to a key is listed twice.
    let mut waiting = own;
    let mut shown = BTreeSet::new();
    let mut newer = None::<EntryView>;
    while let Some((index, _)) = waiting.pop() {
        if !shown.insert(index) {
            continue;
        }
        let version = client.entry(index).send().await?;
        if let Some(newer) = &newer
            && let Some(one) = context.describe(newer, Some(&version)).await?
            && !show(&one)
        {
            return Ok(());
        }
        waiting.extend(former_versions(client, &version).await?);
        newer = Some(version);
    }
    if let Some(first) = newer.and_then(|first| describe(&first, None, None)) {
        show(&first);
    }
    Ok(())
}
