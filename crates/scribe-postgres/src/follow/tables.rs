//! Keeps `NAME/schema` up to date, and copies or repairs tables.

use std::collections::HashMap;
use std::rc::Rc;

use scribe_client::Client;
use scribe_client::wire::KEYS_GET_MAX;

use super::batch::{BYTES_MAX, Entry, Metadata};
use super::changes::Origin;
use super::options::Follower;
use super::writer::Writer;
use crate::database::catalog;
use crate::database::connection::Connection;
use crate::database::pgoutput::Relation;
use crate::database::snapshot::Snapshot;
use crate::error::Result;
use crate::ledger::{self, Value, Values};
use crate::pairs::{Pair, Pairs, Source};
use crate::position::Finding;
use crate::progress::{Progress, counted};
use crate::row::Layout;
use crate::schema::{Schema, Table};

pub(super) struct Tables<'a> {
    follower: &'a Follower<'a>,
    pub sql: Connection,
    pub schema: Schema,
    /// By OID: the columns that the stream has named last, and their layout if the table's changes apply.
    relations: HashMap<u32, (Vec<String>, Option<Rc<Layout>>)>,
    /// The folders that `compare --repair` has asked for, and the leaf index of that request.
    pub repair: Option<(Vec<String>, u64)>,
}

impl<'a> Tables<'a> {
    pub(super) fn new(follower: &'a Follower<'a>, sql: Connection, schema: Schema) -> Tables<'a> {
        Tables { follower, sql, schema, relations: HashMap::new(), repair: None }
    }

    pub(super) fn layout(&self, oid: u32) -> Option<Rc<Layout>> {
        self.relations.get(&oid)?.1.clone()
    }

    /// Whether the stream's changes of this table apply.
    pub(super) fn is_copied(&self, oid: u32) -> bool {
        self.schema.table(oid).is_some_and(|table| table.is_copied)
    }

    pub(super) async fn meet(&mut self, relation: Relation, writer: &mut Writer) -> Result<()> {
        let Relation { oid, columns } = relation;
        let is_partition = |table: &Table| table.catalog.partitions.contains_key(&oid.to_string());
        let is_known = match self.schema.table(oid) {
            Some(table) => table.has_columns(&columns),
            None => self.schema.tables.iter().any(is_partition),
        };
        if !is_known {
            self.refresh(writer).await?;
        }
        let layout = self.bind(oid, &columns);
        self.relations.insert(oid, (columns, layout));
        Ok(())
    }

    fn bind(&self, oid: u32, columns: &[String]) -> Option<Rc<Layout>> {
        let table = self.schema.table(oid).filter(|table| table.is_copied)?;
        let mut layout = table.layout_of(columns, self.follower.name)?;
        // A column may have come and gone before the schema recorded it.
        for field in &mut layout.fields {
            field.is_kept &= !self
                .schema
                .exclude
                .iter()
                .any(|pattern| crate::schema::means(pattern, &table.catalog, &field.name));
        }
        Some(Rc::new(layout))
    }

    /// Reads the catalog, and records what has changed.
    pub(super) async fn refresh(&mut self, writer: &mut Writer) -> Result<()> {
        let catalog = catalog::read(&mut self.sql, self.follower.name, &self.schema.oids()).await?;
        let mut schema = self.schema.clone();
        let mut findings = schema.merge(&catalog, self.follower.name);
        // Crash between two of these: some findings are recorded twice, and none is lost.
        while findings.len() > 1 {
            let finding = findings.remove(0);
            (self.follower.say)(&finding.to_string());
            writer.add(Vec::new(), &[finding], writer.batch.place).await?;
        }
        self.record(schema, findings.pop(), writer).await
    }

    async fn record(
        &mut self,
        schema: Schema,
        finding: Option<Finding>,
        writer: &mut Writer,
    ) -> Result<()> {
        let uncopied =
            schema.tables.iter().filter(|table| table.is_published() && !table.is_copied);
        self.follower.options.metrics.counts().uncopied_tables = uncopied.count() as u64;
        if schema == self.schema {
            return Ok(());
        }
        self.schema = schema;
        let mut relations = std::mem::take(&mut self.relations);
        for (oid, (columns, layout)) in &mut relations {
            *layout = self.bind(*oid, columns);
        }
        self.relations = relations;
        finding.iter().for_each(|finding| (self.follower.say)(&finding.to_string()));
        let entries = Entry::spelled(self.follower.name, &self.schema);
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
        let about = self
            .schema
            .table(oid)
            .map(|table| self.follower.name.key(&table.folder))
            .unwrap_or_default();
        let finding = Finding::new(
            "table",
            &about,
            format!("{why}; changes are missing until the table is copied again"),
        );
        let edit = |tables: &mut Vec<Table>| {
            tables
                .iter_mut()
                .filter(|table| table.catalog.oid == oid)
                .for_each(|table| table.is_copied = false);
        };
        self.edit(Some(finding), writer, edit).await
    }

    /// The tables that need a copy or a repair.
    fn wanted(&self) -> Vec<Table> {
        let tables = &self.schema.tables;
        let is_asked = |table: &Table| {
            self.repair.as_ref().is_some_and(|(folders, _)| folders.contains(&table.folder))
        };
        let can_repair = |table: &Table| match table.is_dropped {
            true => tables.iter().all(|other| other.is_dropped || other.folder != table.folder),
            false => table.is_published() && table.unfit().is_none(),
        };
        tables
            .iter()
            .filter(|table| table.wants_copy() || (is_asked(table) && can_repair(table)))
            .cloned()
            .collect()
    }

    pub(super) fn wants_snapshot(&self) -> bool {
        self.repair.is_some() || self.schema.tables.iter().any(Table::wants_copy)
    }

    /// Makes the ledger's rows those of the snapshot. The ledger must be at exactly its LSN. Returns false if a table
    /// has changed meanwhile, and another snapshot is needed.
    pub(super) async fn copy(
        &mut self,
        mut snapshot: Snapshot,
        writer: &mut Writer,
    ) -> Result<bool> {
        let name = self.follower.name;
        self.refresh(writer).await?;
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
        let oids: Vec<u32> = wanted.iter().map(|table| table.catalog.oid).collect();
        match snapshot.hold(&oids, &mut self.sql, name).await {
            Err(error) if error.may_pass() => return Ok(false),
            held => held?,
        }
        for mut table in wanted {
            let (oid, folder) = (table.catalog.oid, table.folder.clone());
            if !table.is_dropped {
                table.is_copied &= table.key == table.catalog.primary_key;
                (table.key, table.was_deferrable) =
                    (table.catalog.primary_key.clone(), table.catalog.is_deferrable);
                // The stream is past the end of each former table with these keys.
                let edit = |tables: &mut Vec<Table>| {
                    tables.retain(|other| !other.is_dropped || other.folder != folder);
                    tables
                        .iter_mut()
                        .filter(|other| other.catalog.oid == oid)
                        .for_each(|other| *other = table.clone());
                };
                self.edit(None, writer, edit).await?;
            }
            writer.flush_all().await?;
            // Crash here: the table still wants its copy, or the request is still open. The next follower takes a new
            // snapshot, and writes only the rows that differ.
            self.copy_rows(&table, &mut snapshot, writer).await?;
            let edit = |tables: &mut Vec<Table>| {
                tables.retain(|other| !other.is_dropped || other.folder != folder);
                tables
                    .iter_mut()
                    .filter(|other| other.folder == folder)
                    .for_each(|other| other.is_copied = true);
            };
            self.edit(None, writer, edit).await?;
        }
        writer.flush_all().await?;
        if let Some((_, request)) = self.repair.take() {
            writer.saved.repaired = request;
            writer.flush_all().await?;
        }
        Ok(true)
    }

    async fn copy_rows(
        &self,
        table: &Table,
        snapshot: &mut Snapshot,
        writer: &mut Writer,
    ) -> Result<()> {
        let Follower { client, name, options, say, .. } = *self.follower;
        let layout = table.layout(name);
        let (lsn, estimate) = (snapshot.lsn, snapshot.rows_estimate(table.catalog.oid));
        let metadata = Metadata::from([("source-lsn".to_owned(), lsn.to_string())]);
        let origin = Origin { commit: lsn, metadata, row_length_max: options.row_length_max };
        let source = Source::plain(client, &table.prefix(name));
        let mut pairs =
            Pairs::new(snapshot, (!table.is_dropped).then_some((&table.catalog, &layout)), source)
                .await?;
        // A repair that was asked for is marked as one, also in a ledger without rows.
        let is_copy = pairs.is_first_copy && !table.is_copied;
        let (operation, doing, done) = if is_copy {
            ("copy", "copying", "copied")
        } else {
            ("repair", "repairing", "repaired")
        };
        let (mut progress, mut written) =
            (Progress::new(say, format!("{doing} {}", table.folder), estimate), 0);
        let mut unlisted = ledger::may_have_erasures(client).await?.then(Unlisted::default);
        while let Some(Pair { key, row, value }) = pairs.next().await? {
            let step = match row {
                Some(row) => {
                    progress.count();
                    options.metrics.counts().copied += 1;
                    let entry = || origin.row(key, &layout, &row, operation);
                    match (value, &mut unlisted) {
                        (Value::Present(value), _)
                            if layout.differences(&row, &value).is_empty() =>
                        {
                            continue;
                        }
                        (Value::Erased(_), _) => continue,
                        (Value::Absent, Some(unlisted)) => {
                            if unlisted.push(entry()) {
                                written += unlisted.write(client, writer).await?;
                            }
                            continue;
                        }
                        _ => vec![entry()],
                    }
                }
                // A tombstone has no metadata, so a last version says that a repair made it.
                None => match value {
                    Value::Present(value) => {
                        let last = origin.again(key.clone(), &layout, &value, "repair-delete");
                        vec![last, Entry::tombstone(key)]
                    }
                    Value::Absent | Value::Erased(_) => vec![Entry::tombstone(key)],
                },
            };
            writer.copy(step).await?;
            written += 1;
        }
        if let Some(unlisted) = &mut unlisted {
            written += unlisted.write(client, writer).await?;
        }
        writer.send_copies(0).await?;
        say(&format!(
            "{done} {}: {} as of {lsn}, {} written",
            table.folder,
            counted(progress.rows, "row"),
            counted(written, "key")
        ));
        Ok(())
    }
}

/// Rows whose keys are not in the ledger's list. An erasure may have deleted them, and then they must stay out.
#[derive(Default)]
struct Unlisted {
    entries: Vec<Entry>,
    bytes: usize,
}

impl Unlisted {
    /// Returns whether it is full.
    fn push(&mut self, entry: Entry) -> bool {
        self.bytes += entry.value.as_ref().map_or(0, String::len);
        self.entries.push(entry);
        self.entries.len() >= KEYS_GET_MAX || self.bytes > BYTES_MAX
    }

    /// Copies those that are not erased, and returns their number.
    async fn write(&mut self, client: &Client, writer: &mut Writer) -> Result<u64> {
        let (mut values, mut written) = (Values::new(), 0);
        while !self.entries.is_empty() {
            let keys: Vec<&[u8]> = self.entries.iter().map(|entry| &entry.key[..]).collect();
            let found = values.first(client, &keys, None).await?;
            for (entry, value) in self.entries.drain(..found.len()).zip(found) {
                if !matches!(value, Value::Erased(_)) {
                    writer.copy(vec![entry]).await?;
                    written += 1;
                }
            }
        }
        self.bytes = 0;
        Ok(written)
    }
}
