//! Where a connector is, and how to end it.

use std::fmt;

use scribe_client::Client;
use serde::Serialize;

use crate::database::address::Address;
use crate::database::connection::Connection;
use crate::database::{catalog, server};
use crate::error::{Error, Result};
use crate::ledger;
use crate::name::Name;
use crate::position::{COMPARED, Compared, Position, SCHEMA};
use crate::progress::{Say, counted, grouped};
use crate::schema::{Schema, Table, Unfollowed};
use crate::setup::undo;

/// What the database and the ledger say about a connector. Nothing of it is proved.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Status {
    /// `following`, `stopped`, `lost` or `missing`.
    pub slot: &'static str,
    /// WAL after the position that the slot has confirmed.
    pub unread_bytes: u64,
    /// WAL that the slot keeps on the database's disk.
    pub kept_bytes: u64,
    /// The ledger has each transaction that committed before this.
    pub lsn: Option<String>,
    /// When the last transaction in the ledger committed.
    pub last_commit: Option<String>,
    /// Each table.
    pub tables: Vec<TableStatus>,
    /// The tables and columns that are expected, and not followed.
    pub unfollowed: Vec<Unfollowed>,
    /// Those that are given up, or that `setup --exclude-table` has named.
    pub left_out: Vec<String>,
    /// All findings.
    pub findings: u64,
    /// The findings since the last comparison.
    pub new_findings: u64,
    /// The last comparison in the ledger.
    pub compared: Option<Compared>,
}

/// One table of a [`Status`].
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct TableStatus {
    /// What its keys begin with.
    pub prefix: String,
    /// Its name in the database.
    pub table: String,
    /// `followed`, or why not.
    pub state: &'static str,
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (unread, kept) = (grouped(self.unread_bytes), grouped(self.kept_bytes));
        writeln!(
            f,
            "slot         {}; {unread} bytes of WAL are unread, {kept} are kept",
            self.slot
        )?;
        writeln!(f, "ledger at    {}", self.lsn.as_deref().unwrap_or("no position"))?;
        writeln!(f, "last commit  {}", self.last_commit.as_deref().unwrap_or("none"))?;
        writeln!(
            f,
            "findings     {}, of which {} new",
            grouped(self.findings),
            grouped(self.new_findings)
        )?;
        writeln!(
            f,
            "compared     {}",
            self.compared.as_ref().map_or("never".to_owned(), Compared::to_string)
        )?;
        for TableStatus { prefix, table, state } in &self.tables {
            writeln!(
                f,
                "table        {}",
                scribe_proof::readable::line(&format!("{table} at {prefix}: {state}"))
            )?;
        }
        for unfollowed in &self.unfollowed {
            writeln!(f, "expected     {unfollowed}")?;
        }
        for name in &self.left_out {
            writeln!(f, "left out     {}", scribe_proof::readable::line(name))?;
        }
        Ok(())
    }
}

fn state(table: &Table) -> &'static str {
    match table.unfit() {
        _ if table.work.is_retired => "given up, or now a partition",
        _ if table.is_dropped => "dropped",
        _ if !table.is_published() => "not in the publication",
        Some(why) => why,
        None if table.wants_copy() || !table.is_readable() => "waits for its copy",
        None => "followed",
    }
}

/// Asks the database about the slot, and the ledger about the rest.
///
/// # Errors
/// One of them cannot be asked.
pub async fn status(address: &Address, client: &Client, name: &Name) -> Result<Status> {
    let mut sql = Connection::open(address).await?;
    let slot = server::slot(&mut sql, name).await?;
    let position = ledger::position(client, name).await?;
    let place =
        ledger::or_recalled::<Position>(position, client, name).await?.map(|found| found.place);
    let schema = ledger::read(client, &name.key(SCHEMA)).await?;
    let schema = ledger::or_recalled::<Schema>(schema, client, name).await?.unwrap_or_default();
    let strays =
        catalog::strays(&mut sql, name, &schema.chosen.names, &schema.chosen.schemas).await?;
    let compared =
        ledger::read::<Compared>(client, &name.key(COMPARED)).await?.map(|found| found.0);
    let findings = place.map_or(0, |place| place.findings);
    let last_commit =
        place.and_then(|place| jiff::Timestamp::from_microsecond(place.last?.time_us).ok());
    let table = |table| TableStatus {
        state: state(table),
        prefix: table.prefix(name),
        table: table.catalog.full_name(),
    };
    Ok(Status {
        slot: match &slot {
            None => "missing",
            Some(slot) if slot.is_lost => "lost",
            Some(slot) if slot.reader.is_none() => "stopped",
            Some(_) => "following",
        },
        unread_bytes: slot.as_ref().map_or(0, |slot| slot.unread_bytes),
        kept_bytes: slot.as_ref().map_or(0, |slot| slot.kept_bytes),
        lsn: place.map(|place| place.lsn.to_string()),
        last_commit: last_commit.map(|time| format!("{time:.3}")),
        tables: schema.tables.iter().map(table).collect(),
        unfollowed: schema.unfollowed(strays),
        left_out: schema.chosen.left_out.iter().cloned().collect(),
        findings,
        new_findings: findings
            .saturating_sub(compared.as_ref().map_or(0, |compared| compared.findings)),
        compared,
    })
}

/// Drops the slot, so that the database keeps no more WAL for it. It needs no ledger. Returns the SQL that removes the
/// publication and the triggers.
///
/// # Errors
/// A connector has the slot, or the database cannot be asked.
pub async fn stop(address: &Address, name: &Name, say: Say<'_>) -> Result<String> {
    let mut connection = Connection::open(address).await?;
    match server::slot(&mut connection, name).await? {
        None => say(&format!("the database has no slot {}", name.slot())),
        Some(server::Slot { reader: Some(process), .. }) => {
            return Err(Error::input(format!(
                "a follower has the slot {}, by the server's process {process}",
                name.slot()
            ))
            .hint("end the follower first"));
        }
        Some(slot) => {
            connection
                .query(&format!("SELECT pg_drop_replication_slot('{}')", name.slot()))
                .await?;
            say(&format!(
                "dropped the slot {}, with {} of WAL unread; the ledger keeps what it has",
                name.slot(),
                counted(slot.unread_bytes, "byte")
            ));
        }
    }
    let [database] = connection.one_row("SELECT current_database()").await?;
    Ok(undo(&database, name))
}
