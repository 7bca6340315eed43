//! The rows of a table at a time of the database. The ledger's own time is later by the connector's lag.

mod doubts;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use jiff::Timestamp;
use scribe_client::Client;
use scribe_client::wire::At;
use scribe_proof::readable::{line, show_key};
use serde::Serialize;

use crate::error::{Error, Result};
use crate::ledger::{self, Keys, Value, parse};
use crate::name::Name;
use crate::pairs::LedgerRows;
use crate::position::{POSITION, Position, SCHEMA};
use crate::progress::{Say, counted};
use crate::schema::{Schema, Table};

/// A row that [`rows`] has found.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Row {
    /// Its key in the ledger.
    pub key: String,
    /// Its columns. `None` if that version is erased.
    pub row: Option<serde_json::Value>,
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let row = self.row.as_ref().map_or("erased".to_owned(), |row| line(&row.to_string()));
        write!(f, "{}\t{row}", show_key(self.key.as_bytes()))
    }
}

/// One version of `NAME/position`.
struct Version {
    position: Position,
    index: u64,
    written_ms: u64,
}

struct Positions<'a> {
    client: &'a Client,
    key: String,
    /// The tree size after the newest one.
    end: u64,
    /// That of the table's rows.
    prefix: String,
}

impl Positions<'_> {
    /// Whether the connector read the catalog between `time` and the schema at `index`. It does so each minute.
    async fn has_looked(&self, time: Timestamp, index: u64) -> Result<bool> {
        // The last position before the schema may be that of a start, before the first look.
        let Some(last) = self.at(index).await? else { return Ok(false) };
        let before = self.at(last.index).await?;
        Ok(before.is_some_and(|one| one.written_ms.cast_signed() > time.as_millisecond() + 120_000))
    }

    /// The newest one among the first `size` entries. `None` also if it is erased.
    async fn at(&self, size: u64) -> Result<Option<Version>> {
        let found =
            ledger::unless_erased(self.client.get(&self.key).at(At::Size(size)).send().await)?;
        let Some(found) = found else { return Ok(None) };
        let position = parse(&self.key, &found.bytes)?;
        Ok(Some(Version { position, index: found.head.index, written_ms: found.head.timestamp_ms }))
    }

    /// The newest one among the first `size` entries that names a commit. After a gap, those of earlier releases name none.
    async fn last_with_commit(&self, mut size: u64) -> Result<Option<Version>> {
        loop {
            match self.at(size).await? {
                Some(one) if one.position.place.last.is_some() => return Ok(Some(one)),
                // Each gap is a finding.
                Some(one) if one.position.place.findings > 0 => size = one.index,
                _ => return Ok(None),
            }
        }
    }

    /// The first one that satisfies `is_late`, and the one before it. Retention erases the oldest, so erased ones count as early.
    async fn split(
        &self,
        is_late: impl Fn(&Version) -> bool,
    ) -> Result<(Option<Version>, Option<Version>)> {
        let (mut low, mut high, mut early, mut late) = (0, self.end + 1, None, None);
        while low + 1 < high {
            let size = low + (high - low) / 2;
            match self.at(size).await? {
                Some(found) if is_late(&found) => (high, late) = (found.index + 1, Some(found)),
                found => (low, early) = (size, found),
            }
        }
        Ok((early, late))
    }

    /// The entries of the commits up to `time`, in the transaction that `late` ends.
    async fn earlier_commits(
        &self,
        late: &Version,
        time: Timestamp,
        say: Say<'_>,
    ) -> Result<Range<u64>> {
        let count: u64 = late.position.parts.iter().map(|part| part.1).sum();
        let first = late.index.saturating_sub(count);
        let (mut start, mut end, mut undated) = (first, first, Vec::new());
        for (_, length) in &late.position.parts {
            let (mut committed, mut keys) = (None, Vec::new());
            for index in start..start + length {
                let entry = self.client.entry(index).send().await?;
                keys.extend(entry.key.filter(|key| {
                    key.starts_with(&self.prefix)
                        || self.prefix.strip_suffix('/') == Some(key.as_str())
                }));
                let text = entry.metadata.get("source-time");
                committed = text.and_then(|text| text.parse::<Timestamp>().ok());
                if committed.is_some() {
                    break;
                }
            }
            start += length;
            match committed {
                Some(committed) if committed > time => break,
                Some(_) => (end, undated) = (start, Vec::new()),
                // An erasure takes the time with the value, and the delete of an erased row has only a tombstone.
                None => undated.extend(keys),
            }
        }
        undated.sort_unstable();
        undated.dedup();
        if let Some(key) = undated.first() {
            say(&format!(
                "warning: a change near that time is left out, because the time of its commit is erased; it has {}, the first is {}",
                counted(undated.len() as u64, "key"),
                show_key(key.as_bytes())
            ));
        }
        Ok(first..end)
    }

    /// The entries before the end of the range have each commit up to `time`, and the copies up to then. Those in the
    /// range share a transaction with later commits, so no tree size shows them alone.
    async fn locate(&self, time: Timestamp, say: Say<'_>) -> Result<Range<u64>> {
        let is_later = |one: &Version| {
            one.position.place.last.is_some_and(|last| last.time_us > time.as_microsecond())
        };
        let mut end = self.end;
        let (early, dated, late) = loop {
            let (early, late) = self.split(|one| one.index >= end || is_later(one)).await?;
            let Some(early) = early else { return Err(too_early(time)) };
            match self.last_with_commit(early.index + 1).await? {
                Some(dated) if is_later(&dated) => end = dated.index,
                dated => break (early, dated, late),
            }
        };
        match &late {
            Some(late) => {
                let earlier = self.earlier_commits(late, time, say).await?;
                if !earlier.is_empty() {
                    return Ok(earlier);
                }
            }
            None => say(
                "warning: the ledger has no commit after that time, so a follower that lags or is down may lack some before it\n\
                 hint: `scribe postgres status` shows whether it has read all",
            ),
        }
        // Copies may lie between the last commit and the next one. The ledger's time says which had begun.
        let mut committed = 0;
        if let Some(dated) = dated {
            let time_of = |one: &Version| one.position.place.last.map(|last| last.time_us);
            let has_last = |one: &Version| {
                one.index >= dated.index
                    || (time_of(one) == time_of(&dated) && one.position.place.done.is_none())
            };
            committed = self.split(has_last).await?.1.map_or(0, |one| one.index + 1);
        }
        let is_written_later =
            |one: &Version| i128::from(one.written_ms) > time.as_millisecond().into();
        let written = self.split(is_written_later).await?.0.map_or(0, |one| one.index + 1);
        let size = committed.max(written).min(early.index + 1);
        Ok(size..size)
    }
}

fn too_early(time: Timestamp) -> Error {
    Error::input(format!(
        "the ledger has no copy as of {time}, or its position of that time is erased"
    ))
    .hint("a table's history begins when its first copy is complete")
}

/// The last schema that was recorded up to `time`, and the index and time of each later one, the oldest first. A
/// connector that was down records today's schema before older commits, so a tree size does not find it.
async fn schemas(client: &Client, key: &str, time: Timestamp) -> Result<(Schema, Vec<(u64, u64)>)> {
    let (mut request, mut later) = (client.history(key), Vec::new());
    loop {
        let page = request.send().await?;
        for version in &page.versions {
            if version.timestamp_ms.cast_signed() <= time.as_millisecond() {
                let schema = ledger::read_at::<Schema>(client, key, version.index).await?;
                later.reverse();
                return Ok((schema.ok_or_else(|| too_early(time))?, later));
            }
            later.push((version.index, version.timestamp_ms));
        }
        request = client.history(key).cursor(page.next.ok_or_else(|| too_early(time))?);
    }
}

/// The table that had this name.
fn choose<'a>(schema: &'a Schema, table: &str, time: Timestamp) -> Result<&'a Table> {
    let followed = || schema.published().filter(|one| one.is_copied);
    let fits = |one: &&Table| one.catalog.name == table || one.catalog.full_name() == table;
    match followed().filter(fits).collect::<Vec<_>>()[..] {
        [one] if one.work.moves => Err(Error::input(format!(
            "the rows of `{table}` were moving to a new primary key as of {time}"
        ))
        .hint("choose another time; `scribe postgres history KEY` has each change")),
        [one] => Ok(one),
        _ => {
            let names: Vec<String> = followed().map(|one| one.catalog.full_name()).collect();
            let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            Err(Error::input(format!(
                "`{table}` must name one table that the ledger had as of {time}"
            ))
            .hint(format!("it had: {names}")))
        }
    }
}

/// Adds the recorded default of each column that was added after this row was stored.
fn with_defaults(table: &Table, mut row: serde_json::Value) -> serde_json::Value {
    let is_known = |name: &String| table.columns.iter().any(|it| it.names.contains(name));
    // A row with an unknown column is newer than the schema.
    let Some(fields) = row.as_object_mut().filter(|it| it.keys().all(is_known)) else { return row };
    for column in table.columns.iter().filter(|it| !it.is_dropped) {
        if let Some((name, default)) = column.names.first().zip(column.missing.clone())
            && !column.names.iter().any(|name| fields.contains_key(name))
        {
            fields.insert(name.clone(), default.into());
        }
    }
    row
}

/// Shows the rows that a table had after the last commit at or before `time`, until `show` returns false. Nothing is
/// proved.
///
/// # Errors
/// The ledger cannot be asked, or did not have the table then.
pub async fn rows(
    client: &Client,
    name: &Name,
    table: &str,
    time: Timestamp,
    say: Say<'_>,
    show: &dyn Fn(&Row) -> bool,
) -> Result<()> {
    let Some((newest, index)) = ledger::position(client, name).await? else {
        return Err(Error::input(format!("the ledger has no position of a follower `{name}`"))
            .hint("`scribe postgres follow` writes one"));
    };
    let key = name.key(SCHEMA);
    let (schema, later) = schemas(client, &key, time).await?;
    let table = choose(&schema, table, time)?;
    let positions =
        Positions { client, key: name.key(POSITION), end: index + 1, prefix: table.prefix(name) };
    let tail = positions.locate(time, say).await?;
    let (size, mut newer) = (tail.start, BTreeMap::new());
    for index in tail.clone() {
        let entry = client.entry(index).send().await?;
        let key = entry.key_bytes().map_err(Error::other)?;
        newer.insert(key, Value::of(entry)?);
    }
    if later.is_empty() && !positions.has_looked(time, positions.end).await? {
        say(
            "warning: the follower may not have read the catalog since that time, so a migration in the minute before it may be missing",
        );
    }
    for (index, written_ms) in later {
        if positions.has_looked(time, index).await? {
            break;
        }
        let next = ledger::read_at::<Schema>(client, &key, index).await?;
        let is_same =
            next.as_ref().and_then(|next| next.table(table.catalog.oid)).is_some_and(|next| {
                next.catalog.full_name() == table.catalog.full_name()
                    && next.is_published()
                    && !next.wants_copy()
                    && next
                        .columns
                        .iter()
                        .map(|it| &it.names)
                        .eq(table.columns.iter().map(|it| &it.names))
            });
        if !is_same {
            let seen = Timestamp::from_millisecond(written_ms.cast_signed()).unwrap_or_default();
            say(&format!(
                "warning: the table was renamed, dropped or migrated at some time before {seen:.3}; \
                     if that was before {time}, the database showed other rows under this name than these"
            ));
            break;
        }
    }
    if newest.place.findings > 0 {
        doubts::warn_of_findings(client, name, table, time, say).await?;
    }
    if table.wants_copy() {
        say("warning: a migration or a repair of this table was not yet recorded then");
    }
    let repaired = positions.at(size).await?.map_or(0, |then| then.position.repaired);
    doubts::warn_of_differences(client, name, table, time, repaired, say).await?;
    let prefix = table.prefix(name);
    newer.retain(|key, _| key.starts_with(prefix.as_bytes()));
    let mut source = LedgerRows::plain(client, Keys::at(&prefix, size));
    let (mut count, is_whole) = (0, newer.is_empty());
    for (key, value) in doubts::deleted_by_erasures(client, &prefix, size, tail.end).await? {
        newer.entry(key).or_insert(value);
    }
    loop {
        let stored = source.next_page().await?.into_iter();
        let mut page: BTreeMap<_, _> = stored.map(|(key, value, _)| (key, value)).collect();
        let last = page.keys().next_back().cloned();
        while let Some(entry) =
            newer.first_entry().filter(|entry| last.as_ref().is_none_or(|last| entry.key() <= last))
        {
            page.extend([entry.remove_entry()]);
        }
        for (key, value) in page {
            let key = String::from_utf8_lossy(&key).into_owned();
            let row = match value.into_text() {
                Value::Present(value) => Some(with_defaults(table, parse(&key, value.as_bytes())?)),
                Value::Erased(_) => None,
                Value::Absent => continue,
            };
            count += 1;
            if !show(&Row { key, row }) {
                return Ok(());
            }
        }
        if last.is_none() {
            break;
        }
    }
    let more = if is_whole {
        String::new()
    } else {
        format!(", and its entries {size} to {}", tail.end - 1)
    };
    say(&format!(
        "{} of {} as of {time}: the ledger at size {size}{more}",
        counted(count, "row"),
        line(&table.catalog.full_name())
    ));
    Ok(())
}
