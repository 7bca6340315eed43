//! What a server says about itself and about a replication slot.

use serde::Deserialize;

use super::connection::Connection;
use super::sql::literal;
use crate::error::{Error, Result};
use crate::lsn::Lsn;
use crate::name::Name;
use crate::position::Identity;

pub(crate) const LOGICAL_HINT: &str = "ALTER SYSTEM SET wal_level = logical, and restart PostgreSQL; a hosted database has a parameter for it";

#[derive(Debug, Deserialize)]
pub(crate) struct Slot {
    /// The process that reads it.
    pub reader: Option<u32>,
    /// PostgreSQL sends nothing that committed before this. `None` while the slot is made.
    pub confirmed: Option<Lsn>,
    /// PostgreSQL has removed WAL that the slot needs.
    pub is_lost: bool,
    /// It is a slot of pgoutput in this database.
    pub is_ours: bool,
    /// From PostgreSQL 17 on: standbys may keep a copy of it.
    pub fails_over: bool,
    pub unread_bytes: u64,
    pub kept_bytes: u64,
}

pub(crate) async fn slot(connection: &mut Connection, name: &Name) -> Result<Option<Slot>> {
    let sql = format!(
        "SELECT active_pid AS reader, confirmed_flush_lsn AS confirmed,
            coalesce(wal_status = 'lost' OR to_json(slot) ->> 'invalidation_reason' IS NOT NULL, false) AS is_lost,
            coalesce(plugin = 'pgoutput' AND database = current_database(), false) AS is_ours,
            coalesce(to_json(slot) ->> 'failover' = 'true', false) AS fails_over,
            greatest(pg_current_wal_lsn() - confirmed_flush_lsn, 0) AS unread_bytes,
            greatest(pg_current_wal_lsn() - restart_lsn, 0) AS kept_bytes
        FROM pg_replication_slots AS slot WHERE slot_name = {}",
        literal(&name.slot())
    );
    match connection.records::<Slot>(&sql).await?.pop() {
        Some(slot) if !slot.is_ours => Err(Error::input(format!(
            "the slot {} belongs to another database or program on this server",
            name.slot()
        ))
        .hint("each database needs its own --name")),
        slot => Ok(slot),
    }
}

/// Which database a replication connection has reached, and the end of its WAL.
pub(crate) async fn identify(connection: &mut Connection) -> Result<(Identity, Lsn)> {
    let sql = "SELECT oid, current_setting('wal_level') FROM pg_database WHERE datname = current_database()";
    let [oid, wal_level] = connection.one_row(sql).await?;
    if wal_level != "logical" {
        return Err(Error::input(format!("wal_level must be logical, found {wal_level}"))
            .hint(LOGICAL_HINT));
    }
    let [system, timeline, end] = connection.one_row("IDENTIFY_SYSTEM").await?;
    Ok((Identity { system, timeline, oid }, end.parse()?))
}

/// Where the history of the timeline `now` leaves the timeline `old`. `None` if it does not come from that one.
pub(crate) async fn fork(
    connection: &mut Connection,
    old: &Identity,
    now: &Identity,
) -> Result<Option<Lsn>> {
    let timeline: u32 = now.timeline.parse().map_err(Error::protocol)?;
    if !old.is_same_database(now) || old.timeline == now.timeline || timeline == 1 {
        return Ok(None);
    }
    let [_file, history] = connection.one_row(&format!("TIMELINE_HISTORY {timeline}")).await?;
    // Each line has a former timeline, where it ended, and why.
    let end = history.lines().find_map(|line| {
        let mut fields = line.split_whitespace();
        (fields.next()? == old.timeline).then(|| fields.next())?
    });
    end.map(str::parse).transpose()
}

/// The database's own `lc_monetary`, if `money` has other decimals in it than in `C`.
pub(crate) async fn money_locale(connection: &mut Connection) -> Result<Option<String>> {
    let sql = "SET LOCAL lc_monetary TO DEFAULT; SELECT current_setting('lc_monetary'), scale(1::money::numeric)";
    let [locale, decimals] = connection.one_row(sql).await?;
    Ok((decimals != "2").then_some(locale))
}

/// What a connector asks again and again.
#[derive(Debug, Deserialize)]
pub(crate) struct Pulse {
    /// The end of the WAL that is on disk.
    pub flushed: Lsn,
    /// How far the ledger must be for each `compare` that waits.
    pub awaited: Option<Lsn>,
    /// WAL that the slot keeps on the disk.
    pub kept_bytes: u64,
}

pub(crate) async fn pulse(connection: &mut Connection, name: &Name) -> Result<Pulse> {
    let sql = format!(
        "SELECT pg_current_wal_flush_lsn() AS flushed, max(coalesce(confirmed_flush_lsn, '0/0')) AS awaited,
            (SELECT greatest(max(pg_current_wal_lsn() - restart_lsn), 0) FROM pg_replication_slots WHERE slot_name = {}) AS kept_bytes
        FROM pg_replication_slots WHERE temporary AND starts_with(slot_name, {})",
        literal(&name.slot()),
        literal(&name.temporary_slots("compare"))
    );
    connection.record(&sql).await
}
