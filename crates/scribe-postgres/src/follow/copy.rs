//! Writes the rows of one table that differ from a snapshot: a first copy, a repair or a migration.

use std::collections::BTreeSet;

use scribe_client::QueryRequest;
use scribe_client::names;
use scribe_client::names::operation::{COPY, MOVE_DELETE, REPAIR, REPAIR_DELETE};
use scribe_proof::filter::Field;

use super::batch::{Entry, Metadata};
use super::changes::{BAD_BYTES, Origin, bad_bytes_warning};
use super::erased_rows::ErasedRows;
use super::moves::Mover;
use super::options::Connector;
use super::partitions::PartitionRecorder;
use super::unlisted::Unlisted;
use super::writer::Writer;
use crate::database::snapshot::Snapshot;
use crate::error::Result;
use crate::ledger::{self, Keys, Value};
use crate::pairs::{LedgerRows, Pair, Pairs};
use crate::progress::{Progress, counted};
use crate::row::{Cell, Layout};
use crate::schema::Table;

/// Decides what each key gets. Pure.
struct Plan<'a> {
    origin: &'a Origin,
    layout: &'a Layout,
    /// Each difference is written. Else only those of a migration, so that `compare` still finds a hidden change.
    is_whole: bool,
    /// Each row gets a version without the excluded columns, so that all earlier versions can be erased.
    purges: bool,
    /// A row that only one side has may be at another key on the other.
    moves_keys: bool,
    operation: &'static str,
}

impl Plan<'_> {
    fn with_row(&self, key: Vec<u8>, row: &[Cell], value: &Value<String>) -> Option<Entry> {
        let Plan { origin, layout, .. } = self;
        let columns = match value {
            Value::Erased(_) => return None,
            Value::Absent if self.moves_keys => {
                return Some(origin.migrated(key, layout, row, &layout.migrating()));
            }
            Value::Absent => {
                return self.is_whole.then(|| origin.row(key, layout, row, self.operation));
            }
            Value::Present(value) => (layout.differences(row, value), value),
        };
        match columns {
            (columns, _) if columns.is_empty() => {
                self.purges.then(|| origin.row(key, layout, row, COPY))
            }
            (columns, _) if layout.unexplained(&columns).is_empty() => {
                Some(origin.migrated(key, layout, row, &columns))
            }
            _ if self.is_whole => Some(origin.row(key, layout, row, self.operation)),
            (_, value) => self.purges.then(|| origin.again(key, layout, value, COPY)),
        }
    }

    fn without_row(&self, key: Vec<u8>, value: &Value<String>) -> Vec<Entry> {
        let Plan { origin, layout, .. } = self;
        match value {
            Value::Present(value) if !self.is_whole && !self.moves_keys => {
                self.purges.then(|| origin.again(key, layout, value, COPY)).into_iter().collect()
            }
            _ if !self.is_whole && !self.moves_keys => Vec::new(),
            // A tombstone has no metadata, so a last version says what made it.
            Value::Present(value) => {
                let operation = if self.moves_keys { MOVE_DELETE } else { REPAIR_DELETE };
                let mut last = origin.again(key.clone(), layout, value, operation);
                if self.moves_keys {
                    last.mark_migration(&layout.migrating());
                }
                vec![last, Entry::tombstone(key)]
            }
            Value::Absent | Value::Erased(_) => vec![Entry::tombstone(key)],
        }
    }
}

/// The ledger must be at exactly the snapshot's LSN. `is_asked`: `compare --repair` has named the table.
pub(super) async fn copy_rows(
    connector: &Connector<'_>,
    table: &Table,
    is_asked: bool,
    snapshot: &mut Snapshot,
    writer: &mut Writer,
) -> Result<()> {
    let Connector { client, name, options, say, .. } = *connector;
    let moved = table.with_new_key();
    let mut layout = moved.layout(name);
    let metadata = Metadata::from([(names::LSN.to_owned(), snapshot.lsn.to_string())]);
    let origin = &Origin {
        commit: snapshot.lsn,
        metadata,
        row_length_max: options.row_length_max,
        is_converted: snapshot.connection.converts(),
    };
    let estimate = snapshot.rows_estimate(table.catalog.oid);
    let progress =
        |doing: &str| Progress::new(say, format!("{doing} {}", table.directory), estimate);
    let mut partitions = None;
    if table.is_repartitioned() && !table.is_dropped && !table.wants_all_rows() {
        let bounds = snapshot
            .partition_bounds(&table.catalog, &table.work.attached, &table.replacing_partitions())
            .await?;
        partitions = Some(PartitionRecorder { client, origin, layout: &layout, bounds });
    }
    let mut gone = 0;
    if table.has_new_key() && !table.is_dropped {
        // A row that has left does not move, and may have either key.
        if let Some(partitions) = partitions.as_ref().filter(|_| table.work.has_lost_partition) {
            gone += partitions
                .record_detached(table, snapshot, writer, &mut progress("listing"))
                .await?;
        }
        let mover = Mover { client, origin, table, layout: &layout };
        let count = mover.move_rows(snapshot, writer, &mut progress("moving")).await?;
        say(&format!(
            "moved {}: {} with their past under a new key",
            table.directory,
            counted(count, "row")
        ));
    }
    if let Some(partitions) = partitions {
        if table.work.has_lost_partition {
            gone += partitions
                .record_detached(&moved, snapshot, writer, &mut progress("listing"))
                .await?;
        }
        let mut erased = ErasedRows::new(&layout, &table.work.replaces, name);
        erased.asks_own_keys = ledger::may_have_erasures(client).await?;
        let unlisted = Unlisted::new(&layout, erased);
        let come = partitions.record_attached(table, unlisted, snapshot, writer).await?;
        say(&format!(
            "partitions of {}: {} attached, {} detached",
            table.directory,
            counted(come, "row"),
            counted(gone, "row")
        ));
    }
    if !is_asked && !table.wants_reading() {
        return Ok(());
    }
    if table.moves_unchecked() && !table.is_dropped {
        layout.key.iter().for_each(|at| layout.fields[*at].is_migrating = true);
    }
    write_differences(connector, table, is_asked, (origin, &layout), snapshot, writer).await
}

/// Reads all rows of both sides.
async fn write_differences(
    connector: &Connector<'_>,
    table: &Table,
    is_asked: bool,
    (origin, layout): (&Origin, &Layout),
    snapshot: &mut Snapshot,
    writer: &mut Writer,
) -> Result<()> {
    let Connector { client, name, options, say, .. } = *connector;
    let (prefix, below) = (table.prefix(name), writer.tree_size());
    let (lsn, estimate) = (snapshot.lsn, snapshot.rows_estimate(table.catalog.oid));
    let rows = (!table.is_dropped).then_some((&table.catalog, layout));
    let mut pairs =
        Pairs::new(snapshot, rows, LedgerRows::plain(client, Keys::new(&prefix))).await?;
    let is_whole = is_asked || table.wants_all_rows();
    let has_new_keys = !table.is_copied || table.moves_unchecked();
    // A repair that was asked for is marked as one, also in a ledger without rows.
    let is_first = pairs.is_first_copy && has_new_keys;
    let (operation, doing, done) = match is_whole {
        true if is_first => (COPY, "copying", "copied"),
        true => (REPAIR, "repairing", "repaired"),
        false => (COPY, "migrating", "migrated"),
    };
    let moves_keys = layout.moves_keys() && !table.traces_move() && !is_first;
    let plan = Plan { origin, layout, is_whole, moves_keys, purges: table.work.purges, operation };
    let mut progress = Progress::new(say, format!("{doing} {}", table.directory), estimate);
    let (mut written, mut has_bad_bytes) = (0, false);
    let replaced = if has_new_keys { &table.work.replaces[..] } else { &[] };
    let mut erased = ErasedRows::new(layout, replaced, name);
    erased.asks_own_keys = table.wants_all_rows();
    let mut unlisted =
        ledger::may_have_erasures(client).await?.then(|| Unlisted::new(layout, erased));
    let mut overwritten = 0;
    while let Some(Pair { key, row, value, .. }) = pairs.next().await? {
        let mut step = match &row {
            Some(row) => {
                progress.count();
                options.metrics.counts().copied += 1;
                plan.with_row(key, row, &value).into_iter().collect()
            }
            None => plan.without_row(key, &value),
        };
        if let Some(entry) =
            step.first().filter(|entry| !has_bad_bytes && entry.metadata.contains_key(BAD_BYTES))
        {
            has_bad_bytes = true;
            say(&bad_bytes_warning(entry));
        }
        if let Some(unlisted) =
            unlisted.as_mut().filter(|_| row.is_some() && value == Value::Absent)
        {
            if step.pop().is_some_and(|entry| unlisted.push(entry)) {
                written += unlisted.write(client, writer).await?;
            }
        } else if !step.is_empty() {
            writer.copy(step).await?;
            written += 1;
            overwritten += u64::from(row.is_some());
        }
    }
    if let Some(unlisted) = &mut unlisted {
        written += unlisted.write(client, writer).await?;
    }
    writer.send_copies(0).await?;
    say(&format!(
        "{done} {}: {} as of {lsn}, {} written",
        table.directory,
        counted(progress.rows, "row"),
        counted(written, "key")
    ));
    if unlisted.is_some() && overwritten > 0 && table.wants_all_rows() {
        say(&format!(
            "warning: {} of {} got other values, and the ledger has erasures. If the database is restored from before a row was \
             anonymized, that person is stored again\n\
             hint: anonymize such rows again, wait for `compare`, and repeat their `scribe forget`; `scribe erasure list` has the orders",
            counted(overwritten, "row"),
            table.directory
        ));
    }
    if !is_first && !layout.migrating().is_empty() {
        options.metrics.counts().migrated += written;
    }
    if plan.purges && !is_first {
        advise_of_stored_secrets(connector, table, below).await;
    }
    Ok(())
}

/// Names the command that erases the versions with a value in an excluded column, if the first `below` entries have any.
async fn advise_of_stored_secrets(connector: &Connector<'_>, table: &Table, below: u64) {
    let excluded = table.columns.iter().filter(|column| column.is_excluded);
    let names = BTreeSet::from_iter(excluded.flat_map(|column| &column.names));
    let prefix = table.prefix(connector.name);
    let mut terms = Vec::new();
    for term in names.into_iter().map(|name| format!("{}:*", Field::Path(name.clone()))) {
        let is_stored = async {
            let request = QueryRequest::new(&prefix, &term)?;
            let mut pages = connector.client.query(&request).without_summary();
            while let Some(page) = pages.next(1).await? {
                if !page.entries.is_empty() {
                    return Ok(true);
                }
            }
            Ok::<_, scribe_client::Error>(false)
        };
        // An unneeded term matches nothing, so it does no harm.
        let is_stored = is_stored.await.unwrap_or(true);
        terms.extend(is_stored.then_some(term));
    }
    if terms.is_empty() {
        return (connector.say)(&format!(
            "no version of {} has a value under the name of an excluded column",
            table.directory
        ));
    }
    let [prefix, filter] = [prefix, terms.join(" OR ")].map(|text| text.replace('\'', "'\\''"));
    (connector.say)(&format!(
        "warning: earlier versions of the rows of {} have a column that is now excluded; if it had other names, add them to the filter\n\
         hint: each row has a new version without it; this erases the versions that have a value in it: \
         scribe query '{prefix}' '{filter}' --at {below} | scribe erase --prefix '{prefix}' --indexes-from - --ground mistake --yes",
        table.directory
    ));
}
