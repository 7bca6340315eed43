//! Compares the tables with the ledger at one LSN, while the application writes.

use std::fmt;
use std::time::Duration;

use scribe_client::wire::{At, KEYS_GET_MAX};
use scribe_client::{Client, ErrorCode, VerifyingClient};
use scribe_proof::Question;
use scribe_proof::readable::show_key;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::database::address::Address;
use crate::database::connection::Connection;
use crate::database::snapshot::{Snapshot, give_way};
use crate::database::{catalog, server};
use crate::error::{Error, ErrorKind, Result};
use crate::ledger::{self, Erased, Value, Values, parse, unless_erased};
use crate::name::Name;
use crate::pairs::{LedgerRows, Pair, Pairs};
use crate::position::{
    COMPARED, Compared, FINDINGS, Finding, GIVE_UP, POSITION, Position, REPAIR, SCHEMA,
};
use crate::progress::{Progress, Say, counted};
use crate::proved::{Asker, Cut};
use crate::row::{Cell, Layout, ROW_LENGTH_MAX};
use crate::schema::{Chosen, Schema, Table, Unfollowed};

const POLL: Duration = Duration::from_millis(40);
/// How often a long wait is said.
const REMINDER: Duration = Duration::from_secs(5);
/// The most findings that are shown. They are held in memory.
const FINDINGS_SHOWN_MAX: u64 = 1_000;
/// Bytes of the rows that wait until their values are read from the ledger together.
const WAITING_BYTES_MAX: usize = 2 << 20;

/// Settings of [`compare`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CompareOptions {
    /// Let the connector append the rows that differ, and compare again.
    pub repair: bool,
    /// First let the connector give up these tables and columns, which are expected and not followed.
    pub give_up: Vec<String>,
    /// How long to wait for a connector that does not run, a node that is unavailable, an open transaction, or a lock.
    pub patience: Duration,
    /// How many differences to name, and how many findings.
    pub limit: u64,
}

impl Default for CompareOptions {
    fn default() -> CompareOptions {
        CompareOptions {
            repair: false,
            give_up: Vec::new(),
            patience: Duration::from_secs(30),
            limit: 100,
        }
    }
}

/// One line of a comparison's output.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Line {
    /// The table has a row that the ledger lacks.
    OnlyInTable {
        /// The row's key.
        key: String,
    },
    /// The ledger has a row that the table lacks.
    OnlyInLedger {
        /// The row's key.
        key: String,
    },
    /// Both have the row, with other values.
    Differs {
        /// The row's key.
        key: String,
        /// The columns that differ.
        columns: Vec<String>,
    },
    /// The ledger lacks a table or a column that is expected.
    Unfollowed(Unfollowed),
    /// A finding of the connector since the last comparison.
    Finding(Finding),
    /// The result.
    Compared(Compared),
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, what) = match self {
            Line::OnlyInTable { key } => (key, "only in the table".to_owned()),
            Line::OnlyInLedger { key } => (key, "only in the ledger".to_owned()),
            Line::Differs { key, columns } => (key, format!("differs in {}", columns.join(", "))),
            Line::Unfollowed(unfollowed) => return unfollowed.fmt(f),
            Line::Finding(finding) => return finding.fmt(f),
            Line::Compared(compared) => return compared.fmt(f),
        };
        write!(f, "{}   {}", show_key(key.as_bytes()), scribe_proof::readable::line(&what))
    }
}

struct Comparison<'a> {
    address: &'a Address,
    verifying: &'a VerifyingClient,
    name: &'a Name,
    options: &'a CompareOptions,
    say: Say<'a>,
    show: &'a dyn Fn(&Line),
    sql: Connection,
}

/// Shows each difference and each new finding, and appends the result if the token may. Returns the first comparison,
/// and after a repair the second one.
///
/// # Errors
/// The comparison could not be made, or a proof failed. A difference is no error.
pub async fn compare(
    address: &Address,
    verifying: &VerifyingClient,
    name: &Name,
    options: &CompareOptions,
    say: Say<'_>,
    show: &dyn Fn(&Line),
) -> Result<(Compared, Option<Compared>)> {
    let sql = Connection::open(address).await?;
    let mut comparison = Comparison { address, verifying, name, options, say, show, sql };
    let outcome = async {
        if !options.give_up.is_empty() {
            comparison.give_up().await?;
        }
        let (first, directories) = comparison.run().await?;
        for table in catalog::without_author_trigger(&mut comparison.sql, name).await? {
            say(&format!(
                "warning: {} lacks the trigger of --who, so its changes name no role\nhint: run `scribe postgres setup` again, and the SQL that it prints",
                scribe_proof::readable::line(&table)
            ));
        }
        if !options.repair || directories.is_empty() {
            return Ok((first, None));
        }
        comparison.repair(&directories).await?;
        say(&format!(
            "the follower has repaired {}; comparing again",
            counted(directories.len() as u64, "table")
        ));
        Ok((first, Some(comparison.run().await?.0)))
    };
    outcome.await.map_err(|error: Error| match error.ledger_code() {
        Some(ErrorCode::Forbidden) => error.hint(format!(
            "compare needs a token with --read {name}/ --audit; --repair and --give-up also need --write {name}/{REPAIR}"
        )),
        _ => error,
    })
}

async fn put(client: &Client, key: &str, value: &impl Serialize) -> Result<u64> {
    let value = serde_json::to_vec(value).map_err(Error::other)?;
    Ok(client.put(key, value).content_type("application/json").send().await?.index)
}

impl<'a> Comparison<'a> {
    fn asker(&self) -> Asker<'a> {
        Asker { verifying: self.verifying, patience: self.options.patience, say: self.say }
    }

    /// Asks the connector to give names up, and waits for that. Only a name that is reported can be given up.
    async fn give_up(&mut self) -> Result<()> {
        let name = self.name;
        self.position().await?;
        let mut schema = self.schema().await?;
        schema.merge(&catalog::read(&mut self.sql, name, &schema.watched()).await?, name);
        let chosen = &schema.chosen;
        let strays = catalog::strays(&mut self.sql, name, &chosen.names, &chosen.schemas).await?;
        let is_held = |one: &String| {
            schema
                .published()
                .any(|table| table.unfit().is_none() && table.catalog.full_name() == *one)
        };
        let names =
            schema.unfollowed(strays).into_iter().map(|one| one.name).filter(|one| !is_held(one));
        let secrets = schema.published().flat_map(Table::awaited_secrets);
        let dropped = Self::choose(schema.clone()).into_iter().filter(|table| table.is_dropped);
        let dropped = dropped.map(|table| table.catalog.full_name());
        let open: std::collections::BTreeSet<String> =
            names.chain(secrets.cloned()).chain(dropped).collect();
        let mut items = Vec::new();
        for given in &self.options.give_up {
            let fits = |one: &&String| *one == given || one.ends_with(&format!(".{given}"));
            match open.iter().filter(fits).collect::<Vec<_>>()[..] {
                [one] => items.push(format!("{GIVE_UP}{one}")),
                [] if chosen.left_out.iter().any(|one| fits(&one)) => {}
                _ => {
                    let open: Vec<&str> = open.iter().map(String::as_str).collect();
                    let open = if open.is_empty() { "none".to_owned() } else { open.join(", ") };
                    return Err(Error::input(format!(
                        "--give-up must name one table or column that is dropped, or expected and not followed, found `{given}`"
                    ))
                    .hint(format!("such names are: {}", scribe_proof::readable::line(&open))));
                }
            }
        }
        if items.is_empty() { Ok(()) } else { self.repair(&items).await }
    }

    /// Asks the connector to repair these tables, and waits for that.
    async fn repair(&mut self, directories: &[String]) -> Result<()> {
        let (client, key) = (self.verifying.client(), self.name.key(REPAIR));
        let request = put(client, &key, &directories).await?;
        let is_done = async |position: &Position| {
            // An erasure may take the request before the connector has read it.
            if position.repaired < request && ledger::written_ms(client, &key).await?.is_none() {
                put(client, &key, &directories).await?;
            }
            Ok(position.repaired >= request)
        };
        self.wait("to repair", is_done).await.map(drop)
    }

    async fn schema(&self) -> Result<Schema> {
        let stored = ledger::read(self.verifying.client(), &self.name.key(SCHEMA)).await?;
        Ok(stored.map(|found| found.0).unwrap_or_default())
    }

    async fn position(&self) -> Result<(Position, u64)> {
        let (client, key) = (self.verifying.client(), self.name.key(POSITION));
        let end = Instant::now() + self.options.patience;
        loop {
            // Asked first: a connector that runs writes an erased position again.
            let is_taken = ledger::taken(client, &key).await?.is_some();
            match ledger::position(client, self.name).await? {
                Some(position) => return Ok(position),
                None if is_taken && Instant::now() < end => sleep(POLL).await,
                // The erasure came between the two questions.
                None if !is_taken && ledger::taken(client, &key).await?.is_some() => {}
                None => {
                    let what = if is_taken { "has erased the position of" } else { "has no" };
                    return Err(Error::input(format!(
                        "the ledger {what} follower `{}`",
                        self.name
                    ))
                    .hint("`scribe postgres follow` starts one"));
                }
            }
        }
    }

    /// Waits as long as a connector has the slot. Returns the leaf index of a position that satisfies `is_done`.
    async fn wait(
        &mut self,
        why: &str,
        is_done: impl AsyncFn(&Position) -> Result<bool>,
    ) -> Result<u64> {
        let (mut seen, mut said) = (Instant::now(), Instant::now());
        loop {
            let (position, index) = self.position().await?;
            if is_done(&position).await? {
                return Ok(index);
            }
            if server::slot(&mut self.sql, self.name)
                .await?
                .is_some_and(|slot| slot.reader.is_some())
            {
                seen = Instant::now();
            } else if seen.elapsed() > self.options.patience {
                return Err(Error::other(format!(
                    "compare needs the follower, and none has the slot {}",
                    self.name.slot()
                ))
                .hint(
                    "`scribe postgres follow` must run; `scribe postgres status` shows where it is",
                ));
            }
            if said.elapsed() > REMINDER {
                said = Instant::now();
                (self.say)(&format!(
                    "waiting for the follower {why}; it is at {}",
                    position.place.lsn
                ));
            }
            sleep(POLL + seen.elapsed().min(said.elapsed()) / 10).await;
        }
    }

    /// Both sides at one LSN, the tables to compare, and those that cannot be.
    async fn meet(&mut self) -> Result<(Snapshot, Cut<'a>, Vec<Table>, Vec<Unfollowed>)> {
        let (client, name) = (self.verifying.client(), self.name);
        // The node sorts now, while no snapshot keeps WAL and old rows.
        let (asker, question) = (self.asker(), Question::latest(name.key(POSITION).as_bytes()));
        asker.ask(async || client.answer(question.clone()).send().await).await?;
        let mut end = Instant::now() + self.options.patience;
        loop {
            let (position, low) = self.position().await?;
            let (watched, patience) = (self.schema().await?.watched(), self.options.patience);
            let mut snapshot =
                Snapshot::take(self.address, name, "compare", &watched, patience, self.say).await?;
            let lsn = snapshot.lsn;
            if position.database.is_same_database(&snapshot.database)
                && position.database != snapshot.database
            {
                let database = snapshot.database.clone();
                drop(snapshot);
                let has_moved = async |position: &Position| Ok(position.database == database);
                self.wait(&format!("to reach timeline {}", database.timeline), has_moved).await?;
                continue;
            }
            if position.database != snapshot.database || position.place.lsn > lsn {
                return Err(Error::input(format!(
                    "the ledger follows {} up to {}, found {} at {lsn}",
                    position.database, position.place.lsn, snapshot.database
                ))
                .hint("after a restore, the follower needs --start-again"));
            }
            let waiting = Instant::now();
            let has_reached = async |position: &Position| Ok(position.place.lsn >= lsn);
            let high = self.wait(&format!("to reach {lsn}"), has_reached).await?;
            let found = async {
                let cut = Cut::find(asker, name, lsn, (low, high)).await?;
                let schema = cut.read::<Schema>(&name.key(SCHEMA), cut.after).await?;
                Ok::<_, Error>((cut, schema.unwrap_or_default()))
            };
            let found = found.await;
            // A connector that copies for an hour is no reason to give up.
            end += waiting.elapsed().saturating_sub(REMINDER);
            let is_taken =
                |error: &Error| error.is_erased() || matches!(error.kind, ErrorKind::Passing);
            let (cut, schema) = match found {
                // The connector writes them again.
                Err(error) if is_taken(&error) && Instant::now() < end => continue,
                found => found?,
            };
            let mut merged = schema.clone();
            merged.merge(&snapshot.catalog, name);
            let mut why =
                "the follower has not recorded or copied the tables as they are now".to_owned();
            if schema.is_current(&merged)
                && cut.position.database == snapshot.database
                && !schema.tables.iter().any(Table::wants_snapshot)
            {
                let Chosen { names, schemas, .. } = &merged.chosen;
                let strays =
                    catalog::strays(&mut snapshot.connection, name, names, schemas).await?;
                let (unfollowed, tables) = (merged.unfollowed(strays), Self::choose(schema));
                let oids: Vec<u32> = tables.iter().map(|table| table.catalog.oid).collect();
                match snapshot.hold(&oids, &mut self.sql, name).await {
                    Ok(()) => return Ok((snapshot, cut, tables, unfollowed)),
                    Err(error) if error.may_pass() => why = error.message,
                    Err(error) => return Err(error),
                }
            }
            if Instant::now() > end {
                return Err(Error::other(why).hint("try again, or with a longer --wait"));
            }
            // While this slot exists, the connector reads the catalog at each pulse.
            sleep(POLL * 5).await;
        }
    }

    /// The published tables, and the dropped ones, which count as empty.
    fn choose(schema: Schema) -> Vec<Table> {
        let (mut dropped, mut tables): (Vec<_>, Vec<_>) =
            schema.tables.into_iter().partition(|table| table.is_dropped);
        let mut directories: Vec<String> =
            tables.iter().map(|table| table.directory.clone()).collect();
        // The others are reported as not followed, unless they are given up.
        tables.retain(Table::is_readable);
        dropped.retain(|table| !table.work.is_retired);
        for table in dropped {
            if !directories.contains(&table.directory) {
                directories.push(table.directory.clone());
                tables.push(table);
            }
        }
        tables
    }

    /// The result, and the directories with a difference.
    async fn run(&mut self) -> Result<(Compared, Vec<String>)> {
        let end = Instant::now() + self.options.patience;
        let (cut, mut compared, directories) = loop {
            let (mut snapshot, cut, tables, unfollowed) = self.meet().await?;
            let mut compared = Compared {
                lsn: snapshot.lsn.to_string(),
                findings: cut.position.place.findings,
                unfollowed: unfollowed.len() as u64,
                ..Compared::default()
            };
            let (process, mut has_given_way) = (snapshot.process, false);
            let outcome = tokio::select! {
                directories = self.compare_tables(&tables, &mut snapshot, &cut, &mut compared) => directories,
                error = give_way(self.address, process) => {
                    has_given_way = true;
                    Err(error)
                }
            };
            match outcome {
                // Nothing is shown yet, so it can begin again.
                Err(error) if has_given_way && compared.differing == 0 && Instant::now() < end => {
                    (self.say)(&format!("{error}; comparing again"));
                }
                outcome => {
                    let directories = outcome?;
                    if !directories.is_empty()
                        && !snapshot.reshaped(&mut self.sql, self.name).await?.is_empty()
                    {
                        return Err(Error::passing("a type was altered during the comparison, so the differences may be false")
                            .hint("try again after the migration"));
                    }
                    let shown = unfollowed.into_iter().zip(0..self.options.limit);
                    shown.for_each(|(one, _)| (self.show)(&Line::Unfollowed(one)));
                    break (cut, compared, directories);
                }
            }
        };
        let key = self.name.key(COMPARED);
        let last: Compared = unless_erased(cut.read(&key, cut.after).await)?.unwrap_or_default();
        compared.new_findings = compared.findings.saturating_sub(last.findings);
        compared.suspects_tampering = compared.differing > compared.dropped
            || compared.new_findings > cut.position.place.findings_to_decide;
        self.show_findings(&cut, compared.new_findings).await?;
        if compared.differing.max(compared.new_findings).max(compared.unfollowed)
            > self.options.limit
        {
            (self.say)(&format!(
                "only {} of each kind are shown; --limit shows more",
                self.options.limit
            ));
        }
        (self.show)(&Line::Compared(compared.clone()));
        match put(self.verifying.client(), &key, &compared).await {
            Err(error) if error.ledger_code() == Some(ErrorCode::Forbidden) => {
                (self.say)(&format!(
                    "note: this token may not write {key}, so the result is not recorded"
                ));
            }
            outcome => drop(outcome?),
        }
        Ok((compared, directories))
    }

    /// Returns the directories with a difference.
    async fn compare_tables(
        &self,
        tables: &[Table],
        snapshot: &mut Snapshot,
        cut: &Cut<'_>,
        compared: &mut Compared,
    ) -> Result<Vec<String>> {
        let mut directories = Vec::new();
        for table in tables {
            if table.work.has_unchecked && !table.is_dropped {
                (self.say)(&scribe_proof::readable::line(&format!(
                    "note: a new partition of {} sends no old rows, so its changes are not checked; run `scribe postgres setup` again",
                    table.catalog.full_name()
                )));
            }
            let before = compared.differing;
            self.compare_table(table, snapshot, cut, compared).await?;
            if table.is_dropped && compared.differing > before {
                compared.dropped += compared.differing - before;
                (self.say)(&scribe_proof::readable::line(&format!(
                    "note: the table {0} is gone; `--give-up {0}` accepts that, and keeps its rows in the ledger",
                    table.catalog.full_name()
                )));
            }
            directories.extend((compared.differing > before).then(|| table.directory.clone()));
        }
        Ok(directories)
    }

    async fn compare_table(
        &self,
        table: &Table,
        snapshot: &mut Snapshot,
        cut: &Cut<'_>,
        compared: &mut Compared,
    ) -> Result<()> {
        let layout = table.layout(self.name);
        let mut progress = Progress::new(
            self.say,
            format!("comparing {}", table.directory),
            snapshot.rows_estimate(table.catalog.oid),
        );
        let may_have_erasures = ledger::may_have_erasures(self.verifying.client()).await?;
        let source =
            LedgerRows::Proved(Box::new(cut.rows(&table.prefix(self.name), may_have_erasures)));
        let mut pairs =
            Pairs::new(snapshot, (!table.is_dropped).then_some((&table.catalog, &layout)), source)
                .await?;
        let (mut waiting, mut bytes, mut values) = (Vec::new(), 0, Values::new());
        while let Some(pair) = pairs.next().await? {
            if let Some(row) = &pair.row {
                progress.count();
                if let Some(unread) = pair.unread
                    && cut.is_value(
                        &pair.key,
                        unread,
                        layout.encode(row, ROW_LENGTH_MAX).json.as_bytes(),
                    )
                {
                    continue;
                }
                bytes += size_of_val(&row[..])
                    + row.iter().filter_map(Cell::text).map(str::len).sum::<usize>();
            }
            if let Value::Present(value) = &pair.value {
                bytes += value.len();
            }
            waiting.push(pair);
            if waiting.len() >= KEYS_GET_MAX || bytes > WAITING_BYTES_MAX {
                self.evaluate(std::mem::take(&mut waiting), &layout, cut, &mut values, compared)
                    .await?;
                bytes = 0;
            }
        }
        compared.rows += progress.rows;
        self.evaluate(waiting, &layout, cut, &mut values, compared).await
    }

    /// Counts and shows the differences. A value with other bytes may still mean the row, as after `ADD COLUMN`.
    async fn evaluate(
        &self,
        pairs: Vec<Pair>,
        layout: &Layout,
        cut: &Cut<'_>,
        values: &mut Values,
        compared: &mut Compared,
    ) -> Result<()> {
        let (mut pairs, mut read) = (pairs.into_iter(), Vec::new().into_iter());
        while let Some(Pair { key, row, mut value, unread }) = pairs.next() {
            if let Some(unread) = unread {
                if read.as_slice().is_empty() {
                    let later =
                        pairs.as_slice().iter().filter_map(|one| Some((&one.key[..], one.unread?)));
                    let wanted: Vec<_> = [(&key[..], unread)].into_iter().chain(later).collect();
                    read = cut.first_values(&wanted, values).await?.into_iter();
                }
                value = read.next().map_or(value, Value::into_text);
            }
            let key = || String::from_utf8_lossy(&key).into_owned();
            let line = match (row, value) {
                (Some(row), Value::Present(value)) => match layout.differences(&row, &value) {
                    columns if columns.is_empty() => continue,
                    columns => Line::Differs { key: key(), columns },
                },
                (Some(_), Value::Erased(_)) => {
                    compared.erased += 1;
                    continue;
                }
                (None, Value::Erased(Erased { is_deleted: true, .. })) => continue,
                (Some(_), Value::Absent) => Line::OnlyInTable { key: key() },
                (None, _) => Line::OnlyInLedger { key: key() },
            };
            compared.differing += 1;
            if compared.differing <= self.options.limit {
                (self.show)(&line);
            }
        }
        Ok(())
    }

    /// Shows the newest findings, the oldest of them first.
    async fn show_findings(&self, cut: &Cut<'_>, count: u64) -> Result<()> {
        let (key, count) =
            (self.name.key(FINDINGS), count.min(self.options.limit).min(FINDINGS_SHOWN_MAX));
        if count == 0 {
            return Ok(());
        }
        let request = || self.verifying.complete_history(&key).at(At::Size(cut.after)).limit(count);
        let history = self.asker().ask(async || request().send().await).await?;
        for version in history.into_inner().versions.iter().rev() {
            if let Some(finding) =
                unless_erased(self.verifying.get_version_verified(&key, version.index.get()).await)?
            {
                (self.show)(&Line::Finding(parse(&key, &finding.value)?));
            }
        }
        Ok(())
    }
}
