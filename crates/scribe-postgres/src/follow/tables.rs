//! Keeps `NAME/schema` up to date, and copies or repairs tables.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::batch::Entry;
use super::copy::copy_rows;
use super::options::Connector;
use super::writer::Writer;
use crate::database::catalog::{self, Seen};
use crate::database::connection::Connection;
use crate::database::pgoutput::{Change, Relation};
use crate::database::snapshot::{Snapshot, give_way};
use crate::error::Result;
use crate::ledger::{Keys, may_have_erasures};
use crate::lsn::Lsn;
use crate::position::{Commit, Finding, GIVE_UP, TableChange};
use crate::row::{Cell, Layout};
use crate::schema::{Schema, Sent, Table, Unfollowed};

/// The schema is written whole. So the tables that are copied within this time share one version of it.
const GROUP: Duration = Duration::from_secs(30);
/// The stream can have a commit before other sessions see it, as while it waits for a synchronous standby.
const VISIBLE_WITHIN: Duration = Duration::from_secs(2);

/// Where the WAL ends.
#[derive(serde::Deserialize)]
struct End {
    lsn: String,
}

fn table_finding(key: &str, message: impl Into<String>) -> Finding {
    Finding::new("table", key, message).for_operator()
}

/// An edit of the tables that changes only those with this OID.
fn with_oid(oid: u32, edit: impl FnMut(&mut Table)) -> impl FnOnce(&mut Vec<Table>) {
    move |tables| tables.iter_mut().filter(|table| table.catalog.oid == oid).for_each(edit)
}

pub(super) struct Tables<'a> {
    connector: &'a Connector<'a>,
    pub sql: Connection,
    pub schema: Schema,
    /// By OID: the columns that the stream has named last, and their layout if the table's changes apply.
    relations: HashMap<u32, (Sent, Option<Rc<Layout>>)>,
    /// The directories that `compare --repair` has asked for, and the leaf index of that request.
    pub repair: Option<(Vec<String>, u64)>,
    /// The transactions whose changes of the catalog the schema has, and the last one that was waited for.
    seen: Seen,
    awaited: Option<u32>,
    /// What the log has named.
    unfollowed: Vec<Unfollowed>,
    /// The table that the stream has described last. It describes a partition directly after its root.
    last_described: Option<u32>,
    /// By OID of a table and number of an enum column: the labels at the last read of the catalog.
    labels: HashMap<u32, BTreeMap<i16, BTreeSet<String>>>,
}

impl<'a> Tables<'a> {
    pub(super) fn new(connector: &'a Connector<'a>, sql: Connection, schema: Schema) -> Tables<'a> {
        Tables {
            connector,
            sql,
            schema,
            relations: HashMap::new(),
            repair: None,
            seen: Seen::default(),
            awaited: None,
            unfollowed: Vec::new(),
            last_described: None,
            labels: HashMap::new(),
        }
    }

    pub(super) fn layout(&self, oid: u32) -> Option<Rc<Layout>> {
        self.relations.get(&oid)?.1.clone()
    }

    /// Whether the stream's changes of this table apply.
    pub(super) fn is_copied(&self, oid: u32) -> bool {
        self.schema.table(oid).is_some_and(|table| table.is_copied)
    }

    /// PostgreSQL describes a table again after each change of it. `commit` is the one that the stream is in.
    pub(super) async fn meet(
        &mut self,
        relation: Relation,
        commit: Option<Commit>,
        writer: &mut Writer,
    ) -> Result<()> {
        let Relation { oid, columns, types } = relation;
        match commit {
            Some(commit) => drop(self.catch_up(commit.transaction, writer).await?),
            None => self.refresh(writer).await?,
        }
        if self.meet_partition(oid, writer).await? {
            return Ok(());
        }
        let sent = Sent {
            names: columns,
            commit: commit.map_or(writer.batch.place.lsn, |commit| commit.lsn),
            transaction: commit.map(|commit| commit.transaction),
            is_ahead: commit.is_some_and(|commit| !self.seen.has(commit.transaction)),
        };
        if let Some(at) = self.schema.place_of(oid) {
            let mut table = self.schema.tables[at].clone();
            let doubtful = table.meet(&sent, &types, &self.schema).join(", ");
            let is_news = self.relations.get(&oid).is_none_or(|(last, _)| last.names != sent.names);
            if is_news && table.is_copied && !doubtful.is_empty() {
                let message = format!(
                    "changes from {} on lack {}: an excluded column may have had that name then",
                    sent.commit,
                    scribe_proof::readable::line(&doubtful)
                );
                self.report(table_finding(&self.key(&table), message), writer).await?;
            }
            if table != self.schema.tables[at] {
                self.edit(None, writer, |tables| tables[at] = table).await?;
            }
        }
        let layout = self.bind(oid, &sent);
        self.relations.insert(oid, (sent, layout));
        Ok(())
    }

    /// Returns whether the stream describes a partition. One that the catalog lacks may have come and gone between two reads.
    async fn meet_partition(&mut self, oid: u32, writer: &mut Writer) -> Result<bool> {
        let root = self.last_described.replace(oid);
        let is_root =
            |table: &Table| Some(table.catalog.oid) == root && table.catalog.is_partitioned;
        let Some(at) = self.schema.tables.iter().position(is_root) else { return Ok(false) };
        let is_partition = self.schema.tables[at].catalog.has_partition(oid);
        if !is_partition && self.schema.table(oid).is_none() {
            self.edit(None, writer, |tables| tables[at].work.has_lost_partition = true).await?;
        }
        Ok(is_partition)
    }

    /// A label that was added and renamed between two reads of the catalog shows only in the stream. Returns whether the
    /// layout may have changed.
    pub(super) async fn meet_labels(
        &mut self,
        layout: &Layout,
        change: &Change,
        transaction: u32,
        writer: &mut Writer,
    ) -> Result<bool> {
        let (Some(labels), Some(row)) = (self.labels.get(&change.oid), &change.new) else {
            return Ok(false);
        };
        let mut numbers = BTreeSet::new();
        for (field, cell) in
            layout.fields.iter().zip(row).filter(|(field, _)| field.is_kept && !field.is_migrating)
        {
            if let (Some(number), Cell::Text(text)) = (field.number, cell)
                && labels.get(&number).is_some_and(|known| !known.contains(text))
            {
                numbers.insert(number);
            }
        }
        if !numbers.is_empty() && !self.catch_up(transaction, writer).await? {
            self.read_again(change.oid, &numbers, writer).await?;
        }
        Ok(!numbers.is_empty())
    }

    /// The stream does not show what these columns have, so the next copy reads them, as after a migration.
    pub(super) async fn read_again(
        &mut self,
        oid: u32,
        numbers: &BTreeSet<i16>,
        writer: &mut Writer,
    ) -> Result<()> {
        self.edit(None, writer, with_oid(oid, |table| table.migrate(numbers))).await
    }

    /// A change that lacks its old row takes a rewritten value for its own, and no comparison finds that afterwards. Only
    /// then is the rewrite a finding.
    pub(super) async fn meet_unchecked(
        &mut self,
        oid: u32,
        commit: Lsn,
        writer: &mut Writer,
    ) -> Result<()> {
        let may_cover = |table: &Table| {
            table.catalog.oid == oid && table.work.unchecked_before.is_some_and(|end| commit < end)
        };
        let Some(at) = self.schema.tables.iter().position(may_cover) else { return Ok(()) };
        let message = "a column may have been rewritten while a partition sent no old rows, and a later change there can \
                       cover a changed value; run setup after each new partition";
        let finding = table_finding(&self.key(&self.schema.tables[at]), message);
        self.edit(Some(finding), writer, |tables| tables[at].work.unchecked_before = None).await
    }

    /// Records the migrations up to this transaction. Returns false if they were recorded already.
    pub(super) async fn catch_up(&mut self, transaction: u32, writer: &mut Writer) -> Result<bool> {
        if self.seen.has(transaction) || self.awaited.replace(transaction) == Some(transaction) {
            return Ok(false);
        }
        let end = Instant::now() + VISIBLE_WITHIN;
        self.refresh(writer).await?;
        while !self.seen.has(transaction) && Instant::now() < end {
            sleep(VISIBLE_WITHIN / 100).await;
            self.refresh(writer).await?;
        }
        Ok(true)
    }

    fn key(&self, table: &Table) -> String {
        self.connector.name.key(&table.directory)
    }

    async fn report(&self, finding: Finding, writer: &mut Writer) -> Result<()> {
        (self.connector.say)(&finding.to_string());
        writer.add(Vec::new(), &[finding], writer.batch.place).await
    }

    fn bind(&self, oid: u32, sent: &Sent) -> Option<Rc<Layout>> {
        let table = self.schema.table(oid).filter(|table| table.is_copied)?;
        table.layout_of(sent, &self.schema.exclude, self.connector.name).map(Rc::new)
    }

    /// Reads the catalog, and records what has changed.
    pub(super) async fn refresh(&mut self, writer: &mut Writer) -> Result<()> {
        let catalog =
            catalog::read(&mut self.sql, self.connector.name, &self.schema.watched()).await?;
        let mut schema = self.schema.clone();
        let mut findings = schema.merge(&catalog, self.connector.name);
        for at in (0..findings.len()).rev() {
            if findings[at].table_change == Some(TableChange::Dropped)
                && self.is_gone(&findings[at].about, &schema)
            {
                let key = findings.remove(at).about;
                let has_rows = self.has_rows(&key).await?;
                let is_it = |table: &&mut Table| self.key(table) == key;
                if let Some(table) = schema.tables.iter_mut().find(is_it) {
                    table.work.checks_drop = has_rows;
                }
            }
        }
        // After the catalog: each row with a column that it shows as dropped was committed before this.
        let End { lsn } = self.sql.record("SELECT pg_current_wal_insert_lsn() AS lsn").await?;
        self.labels.clear();
        for (at, table) in schema.tables.iter_mut().enumerate() {
            let Some(found) = catalog.table_or_partition(table.catalog.oid) else { continue };
            table.note_gone(found.width, lsn.parse()?);
            if table.work.unchecked_before == Some(Lsn::OPEN) && !found.has_unchecked {
                table.work.unchecked_before = Some(lsn.parse()?);
            }
            // A new file alone is no reason to write the schema: each TRUNCATE makes one.
            for table in [table].into_iter().chain(self.schema.tables.get_mut(at)) {
                table.work.files = found.files.last().cloned();
            }
            for column in found.columns.iter().filter(|column| !column.labels.is_empty()) {
                self.labels
                    .entry(found.facts.oid)
                    .or_default()
                    .insert(column.number, column.labels.iter().cloned().collect());
            }
        }
        self.seen = catalog.seen;
        // Crash between two of these: some findings are recorded twice, and none is lost.
        while findings.len() > 1 {
            self.report(findings.remove(0), writer).await?;
        }
        self.record(schema, findings.pop(), writer).await
    }

    /// Whether the dropped table with this key was copied, and has no successor.
    fn is_gone(&self, key: &str, schema: &Schema) -> bool {
        let is_it = |table: &&Table| self.key(table) == key;
        schema.tables.iter().filter(is_it).all(|table| table.is_dropped && table.is_copied)
    }

    /// Whether the ledger has a row of the table with this key. Rows that the stream still brings will be differences.
    async fn has_rows(&self, key: &str) -> Result<bool> {
        Ok(!Keys::new(&format!("{key}/")).next_page(self.connector.client).await?.is_empty())
    }

    /// Reports the tables that were dropped with rows. The ledger must have their last changes.
    async fn check_drops(&mut self, writer: &mut Writer) -> Result<()> {
        while let Some(at) = self.schema.tables.iter().position(|table| table.work.checks_drop) {
            let key = self.key(&self.schema.tables[at]);
            let was_empty = self.is_gone(&key, &self.schema) && !self.has_rows(&key).await?;
            let finding = (!was_empty).then(|| table_finding(&key, TableChange::Dropped.message()));
            self.edit(finding, writer, |tables| tables[at].work.checks_drop = false).await?;
        }
        Ok(())
    }

    /// Counts the names that are expected and not followed, and says the new ones.
    pub(super) async fn look_for_strays(&mut self) -> Result<()> {
        let Connector { name, options, say, .. } = *self.connector;
        let chosen = &self.schema.chosen;
        let strays = catalog::strays(&mut self.sql, name, &chosen.names, &chosen.schemas).await?;
        let unfollowed = self.schema.unfollowed(strays);
        for new in unfollowed.iter().filter(|one| !self.unfollowed.contains(one)) {
            say(&format!("warning: {new}"));
        }
        options.metrics.counts().unfollowed = unfollowed.len() as u64;
        self.unfollowed = unfollowed;
        Ok(())
    }

    /// Gives up the names of a request. A second call changes nothing.
    async fn give_up_names(&mut self, writer: &mut Writer) -> Result<()> {
        let mut schema = self.schema.clone();
        let items = self.repair.iter().flat_map(|(items, _)| items);
        let names: BTreeSet<String> =
            items.filter_map(|item| item.strip_prefix(GIVE_UP)).map(str::to_owned).collect();
        names.iter().for_each(|name| schema.give_up(name));
        if schema != self.schema {
            let strays =
                catalog::strays(&mut self.sql, self.connector.name, &names, &BTreeSet::new())
                    .await?;
            let tables = strays.iter().filter(|stray| names.contains(&stray.name));
            schema.chosen.given_up.extend(tables.map(|stray| stray.oid));
            self.record(schema, None, writer).await?;
            self.refresh(writer).await?;
        }
        Ok(())
    }

    /// An erasure holds for a key. Says so where rows get other keys, and the connector cannot keep the erased ones out.
    async fn warn_of_moved_rows(&self, table: &Table) -> Result<()> {
        let Connector { client, name, say, .. } = *self.connector;
        if !table.is_dropped && may_have_erasures(client).await? {
            say(&format!(
                "warning: rows that were erased under their former keys may be stored again below {}\n\
                 hint: if the table still has such rows, erase their new keys, too",
                scribe_proof::readable::line(&table.prefix(name))
            ));
        }
        Ok(())
    }

    async fn record(
        &mut self,
        schema: Schema,
        finding: Option<Finding>,
        writer: &mut Writer,
    ) -> Result<()> {
        let uncopied = schema.published().filter(|table| !table.is_copied);
        self.connector.options.metrics.counts().uncopied_tables = uncopied.count() as u64;
        if schema == self.schema {
            return Ok(());
        }
        for (old, table) in self.schema.tables.iter().zip(&schema.tables) {
            let has_taken_name =
                old.catalog.oid == table.catalog.oid && old.work.replaces != table.work.replaces;
            if has_taken_name && old.is_copied && !table.is_repartitioned() {
                self.warn_of_moved_rows(table).await?;
            }
        }
        schema
            .warnings_of_newcomers(&self.schema)
            .iter()
            .for_each(|line| (self.connector.say)(line));
        self.schema = schema;
        let mut relations = std::mem::take(&mut self.relations);
        for (oid, (columns, layout)) in &mut relations {
            *layout = self.bind(*oid, columns);
        }
        self.relations = relations;
        finding.iter().for_each(|finding| (self.connector.say)(&finding.to_string()));
        let entries = Entry::spelled(self.connector.name, &self.schema);
        writer.add(entries, finding.as_slice(), writer.batch.place).await
    }

    async fn edit(
        &mut self,
        finding: Option<Finding>,
        writer: &mut Writer,
        edit: impl FnOnce(&mut Vec<Table>),
    ) -> Result<()> {
        let mut schema = self.schema.clone();
        edit(&mut schema.tables);
        self.record(schema, finding, writer).await
    }

    /// A change cannot be recorded. The slot must not stall for that: the table is copied again.
    pub(super) async fn give_up(&mut self, oid: u32, why: &str, writer: &mut Writer) -> Result<()> {
        let key = self.schema.table(oid).map(|table| self.key(table)).unwrap_or_default();
        let message = format!("{why}; changes are missing until the table is copied again");
        let finding = table_finding(&key, message);
        self.edit(Some(finding), writer, with_oid(oid, |table| table.is_copied = false)).await
    }

    fn is_asked(&self, table: &Table) -> bool {
        self.repair.as_ref().is_some_and(|(directories, _)| directories.contains(&table.directory))
    }

    /// The tables that need a copy or a repair.
    fn wanted(&self) -> Vec<Table> {
        let tables = &self.schema.tables;
        let can_repair = |table: &Table| match table.is_dropped {
            true => {
                tables.iter().all(|other| other.is_dropped || other.directory != table.directory)
            }
            false => table.is_readable(),
        };
        tables
            .iter()
            .filter(|table| table.wants_copy() || (self.is_asked(table) && can_repair(table)))
            .cloned()
            .collect()
    }

    pub(super) fn wants_snapshot(&self) -> bool {
        self.repair.is_some() || self.schema.tables.iter().any(Table::wants_snapshot)
    }

    /// Makes the ledger's rows those of the snapshot. The ledger must be at exactly its LSN. Returns false if a table
    /// has changed meanwhile, and another snapshot is needed.
    pub(super) async fn copy(
        &mut self,
        mut snapshot: Snapshot,
        writer: &mut Writer,
    ) -> Result<bool> {
        let name = self.connector.name;
        self.refresh(writer).await?;
        self.give_up_names(writer).await?;
        let wanted = self.wanted();
        // The snapshot must know each table as the schema does. Else the stream would not have all its later changes.
        let mut as_of_snapshot = self.schema.clone();
        as_of_snapshot.merge(&snapshot.catalog, name);
        let is_there = |table: &Table| {
            snapshot.catalog.tables.iter().any(|found| found.facts.oid == table.catalog.oid)
        };
        if as_of_snapshot != self.schema
            || self.schema.tables.iter().any(|table| table.is_dropped && is_there(table))
        {
            return Ok(false);
        }
        self.check_drops(writer).await?;
        let oids: Vec<u32> = wanted.iter().map(|table| table.catalog.oid).collect();
        match snapshot.hold(&oids, &mut self.sql, name).await {
            Err(error) if error.may_pass() => return Ok(false),
            held => held?,
        }
        let edit = |tables: &mut Vec<Table>| {
            for table in wanted.iter().filter(|table| !table.is_dropped) {
                // The stream is past the end of each former table with these keys.
                tables.retain(|other| !other.is_dropped || other.directory != table.directory);
                tables
                    .iter_mut()
                    .filter(|other| other.directory == table.directory)
                    .for_each(Table::begin_copy);
            }
        };
        self.edit(None, writer, edit).await?;
        writer.flush_all().await?;
        let (address, process) = (self.connector.address, snapshot.process);
        tokio::select! {
            copied = self.copy_all(&wanted, &mut snapshot, writer) => copied?,
            error = give_way(address, process) => return Err(error),
        }
        if let Some((_, request)) = self.repair.take() {
            writer.saved.repaired = request;
            writer.flush_all().await?;
        }
        Ok(true)
    }

    async fn copy_all(
        &mut self,
        wanted: &[Table],
        snapshot: &mut Snapshot,
        writer: &mut Writer,
    ) -> Result<()> {
        let (mut first, mut since) = (0, Instant::now());
        for (at, table) in wanted.iter().enumerate() {
            // Crash here: the tables of this group still want their copy, or the request is still open. The next
            // connector takes a new snapshot, and writes only the rows that differ.
            let key = self.key(table);
            let is_unchecked = table.is_copied
                && !table.is_dropped
                && table.moves_unchecked()
                && self.has_rows(&key).await?;
            if table.moves_unchecked() || table.migrates_key() {
                self.warn_of_moved_rows(table).await?;
            }
            copy_rows(self.connector, table, self.is_asked(table), snapshot, writer).await?;
            if is_unchecked {
                let message = "the primary key was changed, and its rows could not be checked against their former keys";
                self.report(table_finding(&key, message), writer).await?;
                writer.flush_all().await?;
            }
            if at + 1 < wanted.len() && since.elapsed() < GROUP {
                continue;
            }
            let reshaped = snapshot.reshaped(&mut self.sql, self.connector.name).await?;
            let is_done = |table: &Table| {
                wanted[first..=at].iter().any(|done| done.directory == table.directory)
            };
            let edit = |tables: &mut Vec<Table>| {
                tables.retain(|table| !table.is_dropped || !is_done(table));
                for table in tables.iter_mut().filter(|table| is_done(table)) {
                    table.end_copy();
                    match reshaped.get(&table.catalog.oid) {
                        // Some rows have the new text already, and some were left because of it.
                        Some(columns) => table.migrate(columns),
                        None => table.work.migrating.clear(),
                    }
                }
            };
            self.edit(None, writer, edit).await?;
            writer.flush_all().await?;
            (first, since) = (at + 1, Instant::now());
        }
        Ok(())
    }
}
