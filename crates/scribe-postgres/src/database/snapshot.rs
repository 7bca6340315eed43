//! The tables as of exactly one LSN, by the snapshot of a temporary slot.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::address::Address;
use super::catalog::{self, Catalog, TableProperties, Watched};
use super::connection::Connection;
use super::server::identify;
use super::sql::{identifier, table};
use crate::error::{Error, Result};
use crate::lsn::Lsn;
use crate::name::Name;
use crate::position::Identity;
use crate::progress::Say;
use crate::row::{Cell, KEY_LENGTH_MAX, LONG_KEY, Layout};

const SILENCE_MAX: Duration = Duration::from_secs(5);
/// How often [`give_way`] looks for a statement that waits.
const WATCH: Duration = Duration::from_secs(1);

pub(crate) struct Snapshot {
    pub connection: Connection,
    slot: String,
    money: Option<String>,
    /// The server's process.
    pub process: u32,
    pub database: Identity,
    /// It sees the transactions that committed before this, and no others.
    pub lsn: Lsn,
    pub catalog: Catalog,
}

impl Snapshot {
    /// Waits for the transactions that are writing now. It waits at most `patience` for each.
    pub(crate) async fn take(
        address: &Address,
        name: &Name,
        purpose: &str,
        watched: &Watched,
        patience: Duration,
        say: Say<'_>,
    ) -> Result<Snapshot> {
        let mut connection = Connection::open_replication(address).await?;
        let (database, _) = identify(&mut connection).await?;
        let slot = format!("{}{:08x}", name.temporary_slots(purpose), rand::random::<u32>());
        // Zero would mean no limit.
        let limit = patience.as_millis().clamp(1, i32::MAX as u128);
        let [process] = connection
            .one_row(&format!("SET lock_timeout = {limit}; SELECT pg_backend_pid()"))
            .await?;
        connection.query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ").await?;
        let create =
            format!("CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput USE_SNAPSHOT");
        let created = {
            let mut creating = std::pin::pin!(connection.one_row(&create));
            match tokio::time::timeout(SILENCE_MAX, &mut creating).await {
                Ok(created) => created,
                Err(_) => {
                    say("waiting for older transactions to end; pg_stat_activity shows them");
                    creating.await
                }
            }
        };
        let [_, lsn] = created.map_err(|error| match error.state.as_str() {
            "55P03" => Error::passing(format!(
                "a snapshot needs the end of all older transactions, and one is still open after {:.1} s",
                patience.as_secs_f64()
            ))
            .hint("pg_stat_activity shows it, with a backend_xid; end it, or give compare a longer --wait"),
            _ => error,
        })?;
        let catalog = catalog::read(&mut connection, name, watched).await?;
        let (money, process) = (watched.money.clone(), process.parse().map_err(Error::protocol)?);
        Ok(Snapshot { connection, slot, money, process, database, lsn: lsn.parse()?, catalog })
    }

    /// Keeps these tables as they are, and drops the slot, which would hold WAL back. `now` is another connection.
    ///
    /// A snapshot does not protect from `TRUNCATE` or a rewrite: the table would look empty. So this fails, with an
    /// error that may pass, if a table has changed since.
    pub(crate) async fn hold(
        &mut self,
        oids: &[u32],
        now: &mut Connection,
        name: &Name,
    ) -> Result<()> {
        let changed = || Error::passing("a table was altered or locked after the snapshot");
        let wanted = |catalog: &Catalog| {
            let tables = catalog.tables.iter().filter(|found| oids.contains(&found.facts.oid));
            tables
                .map(|found| catalog::Found { rows_estimate: 0, ..found.clone() })
                .collect::<Vec<_>>()
        };
        let tables = wanted(&self.catalog);
        // Never wait for long while holding locks: in a deadlock, PostgreSQL might end the application's statement.
        let mut sql = format!(
            "SELECT pg_drop_replication_slot('{}'); SET LOCAL lock_timeout = '200ms';",
            self.slot
        );
        for found in &tables {
            sql += &format!("LOCK TABLE {} IN ACCESS SHARE MODE NOWAIT;", source(&found.facts));
        }
        let locked =
            self.connection.query(&sql).await.map_err(|error| match error.state.as_str() {
                "55P03" | "42P01" | "3F000" => changed(),
                _ => with_permissions_hint(error),
            });
        // A refusal may be about another table that has taken the name since.
        let watched =
            Watched { oids: oids.to_vec(), patterns: Vec::new(), money: self.money.clone() };
        match wanted(&catalog::read(now, name, &watched).await?) == tables {
            true => locked.map(drop),
            false => Err(changed()),
        }
    }

    /// By table, the columns with an enum or a composite type that has changed since. Neither a snapshot nor a lock
    /// keeps the text of such values. `now` is another connection.
    pub(crate) async fn reshaped(
        &self,
        now: &mut Connection,
        name: &Name,
    ) -> Result<BTreeMap<u32, BTreeSet<i16>>> {
        let watched = Watched { money: self.money.clone(), ..Watched::default() };
        let mut reshaped = BTreeMap::<u32, BTreeSet<i16>>::new();
        for table in catalog::read(now, name, &watched).await?.tables {
            for old in self.catalog.table(table.facts.oid).into_iter().flat_map(|old| &old.columns)
            {
                if table
                    .columns
                    .iter()
                    .any(|new| new.number == old.number && new.shape != old.shape)
                {
                    reshaped.entry(table.facts.oid).or_default().insert(old.number);
                }
            }
        }
        Ok(reshaped)
    }

    pub(crate) fn rows_estimate(&self, oid: u32) -> u64 {
        self.catalog.table(oid).map_or(0, |found| found.rows_estimate)
    }

    /// Begins to read the rows of a held table that satisfy a condition in SQL. With `is_sorted`, they come in the
    /// order of [`Layout::key`].
    pub(crate) async fn read_where(
        &mut self,
        facts: &TableProperties,
        layout: &Layout,
        condition: &str,
        is_sorted: bool,
    ) -> Result<()> {
        let column = |at: usize| match &layout.fields[at] {
            field if field.is_kept => format!("source.{}", identifier(&field.name)),
            _ => "NULL".to_owned(),
        };
        let columns: Vec<String> = (0..layout.fields.len()).map(column).collect();
        let mut sql = format!(
            "SELECT {} FROM {} AS source WHERE {condition}",
            columns.join(", "),
            source(facts)
        );
        if is_sorted {
            // `format` gives the text of the stream. A cast does not, for a boolean or a padded text.
            let part = |at: &usize| {
                format!(
                    "replace(replace(format('%s', {}) COLLATE \"C\", '%', '%25'), '/', '%2F')",
                    columns[*at]
                )
            };
            let parts: Vec<String> = layout.key.iter().map(part).collect();
            let text = format!("({})", parts.join(" || '/' || "));
            let key = match &self.connection.charset {
                Some(charset) => charset.utf8_sql(&text),
                None => format!("convert_to({text}, 'UTF8')"),
            };
            sql += &format!(
                " ORDER BY CASE WHEN length({key}) <= {} THEN {key}
                    ELSE convert_to('{LONG_KEY}' || encode(sha256({key}), 'hex'), 'UTF8') END",
                KEY_LENGTH_MAX - layout.prefix.len()
            );
        }
        self.connection.start_rows(&sql).await
    }

    pub(crate) async fn next_row(&mut self, layout: &Layout) -> Result<Option<Vec<Cell>>> {
        match self.connection.next_row().await.map_err(with_permissions_hint)? {
            Some(row) if row.len() != layout.fields.len() => {
                Err(Error::protocol("a row lacks columns"))
            }
            row => Ok(row),
        }
    }
}

/// Returns when a statement has waited a second or two for a table that the snapshot of `process` holds. Each later
/// query of that table waits behind such a statement, so the caller must drop its snapshot.
pub(crate) async fn give_way(address: &Address, process: u32) -> Error {
    let sql = format!(
        "SELECT FROM pg_locks WHERE locktype = 'relation' AND NOT granted AND waitstart < clock_timestamp() - interval '1 s'
            AND {process} = ANY (pg_blocking_pids(pid))"
    );
    let mut connection = None;
    loop {
        tokio::time::sleep(WATCH).await;
        // A server without a free connection is no reason to end the work. The next round asks again.
        if connection.is_none() {
            connection = Connection::open(address).await.ok();
        }
        let Some(open) = &mut connection else { continue };
        match open.query(&sql).await {
            Ok(rows) if rows.is_empty() => {}
            Ok(_) => {
                return Error::passing(
                    "gave way to a statement that needs a table for itself, such as ALTER TABLE",
                )
                .hint("try again after the migration");
            }
            Err(_) => connection = None,
        }
    }
}

/// A table that only inherits is a table of its own.
fn source(facts: &TableProperties) -> String {
    let only = if facts.is_partitioned { "" } else { "ONLY " };
    format!("{only}{}", table(&facts.schema, &facts.name))
}

fn with_permissions_hint(error: Error) -> Error {
    match error.state.as_str() {
        "42501" => error.hint("the role needs SELECT, and BYPASSRLS for row security: `scribe postgres setup` prints the SQL"),
        _ => error,
    }
}
