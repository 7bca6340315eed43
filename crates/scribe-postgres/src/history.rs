//! Who changed a row, when, and in which columns.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use scribe_client::Client;
use scribe_client::wire::{EntryView, Kind, WithErasure};
use scribe_proof::readable::{line, show_key};
use serde::Serialize;
use serde_json::{Map, Value};

use crate::error::{Error, Result};

/// Characters of a value in a line for people.
const SHOWN_MAX: usize = 60;

/// One version of a row, beside the one before it.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct RowVersion {
    /// Its leaf index.
    pub index: u64,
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
    /// Only one of the two versions has the column. A migration did that, and perhaps not this change.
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
            let note = if *is_migrated {
                "  (a migration added, dropped or renamed this column)"
            } else {
                ""
            };
            write!(f, "\n    {}{note}", line(&format!("{name}: {change}")))?;
        }
        Ok(())
    }
}

type Version = WithErasure<EntryView>;

fn operation(version: &Version) -> &str {
    match version.version.metadata.get("source-operation") {
        _ if version.version.kind == Kind::Delete => "tombstone",
        _ if version.erased_by.is_some() => "erased",
        Some(operation) => operation,
        None => "put",
    }
}

fn is_delete(version: &Version) -> bool {
    matches!(operation(version), "delete" | "repair-delete")
}

/// Empty if it has no row.
fn columns(version: &Version) -> Map<String, Value> {
    let text = version.version.value.as_deref();
    text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// `None` for the tombstone of a delete, which has a version of its own.
fn describe(version: &Version, before: Option<&Version>) -> Option<RowVersion> {
    let (old, new) = match operation(version) {
        "tombstone" if before.is_some_and(is_delete) => return None,
        "erased" => (Map::new(), Map::new()),
        _ if is_delete(version) => (columns(version), Map::new()),
        _ => (before.map(columns).unwrap_or_default(), columns(version)),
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
    let EntryView { index, timestamp_ms, ref metadata, .. } = version.version;
    let (operation, metadata) = (operation(version).to_owned(), metadata.clone());
    Some(RowVersion {
        index,
        timestamp_ms,
        operation,
        metadata,
        columns: changed.map(change).collect(),
    })
}

/// Shows the versions of the row with this key, the newest first, until `show` returns false. Nothing is proved.
///
/// # Errors
/// The ledger cannot be asked, or has no version of the key.
pub async fn history(
    client: &Client,
    key: &[u8],
    show: &dyn Fn(&RowVersion) -> bool,
) -> Result<()> {
    let (mut cursor, mut newer) = (None::<String>, None::<Version>);
    let goes_on = |newer: &Option<Version>, before: Option<&Version>| {
        newer.as_ref().and_then(|newer| describe(newer, before)).is_none_or(|one| show(&one))
    };
    loop {
        let mut request = client.history(key);
        if let Some(cursor) = &cursor {
            request = request.cursor(cursor);
        }
        let page = request.send().await.map_err(|error| match error.is_not_found() {
            true => Error::input(format!("the ledger has no version of {}", show_key(key)))
                .hint("a row's key is NAME/SCHEMA.TABLE/ID; `scribe postgres status` shows how each table's keys begin"),
            false => error.into(),
        })?;
        for listed in &page.versions {
            let version = client.entry(listed.index).with_erasures().send().await?;
            if !goes_on(&newer, Some(&version)) {
                return Ok(());
            }
            newer = Some(version);
        }
        cursor = page.next;
        if cursor.is_none() {
            goes_on(&newer, None);
            return Ok(());
        }
    }
}
