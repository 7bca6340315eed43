//! Writes the rows of one table that differ from a snapshot: a first copy, a repair or a migration.

use scribe_client::Client;
use scribe_client::wire::KEYS_GET_MAX;

use super::batch::{BYTES_MAX, Entry, Metadata};
use super::changes::{BAD_BYTES, Origin, bad_bytes_warning};
use super::options::Follower;
use super::writer::Writer;
use crate::database::snapshot::Snapshot;
use crate::error::Result;
use crate::ledger::{self, Value, Values};
use crate::pairs::{Pair, Pairs, Source};
use crate::progress::{Progress, counted};
use crate::row::{Cell, KEY_LENGTH_MAX, Layout};
use crate::schema::Table;

/// Decides what each key gets. Pure.
struct Plan<'a> {
    origin: Origin,
    layout: &'a Layout,
    /// Each difference is written. Else only those of a migration, so that `compare` still finds a hidden change.
    is_whole: bool,
    /// Each row gets a version without the excluded columns, so that all earlier versions can be erased.
    purges: bool,
    operation: &'static str,
}

impl Plan<'_> {
    fn with_row(&self, key: Vec<u8>, row: &[Cell], value: &Value<String>) -> Option<Entry> {
        let Plan { origin, layout, .. } = self;
        let columns = match value {
            Value::Erased(_) => return None,
            Value::Absent if self.is_whole => {
                return Some(origin.row(key, layout, row, self.operation));
            }
            Value::Absent => {
                return layout
                    .moves_keys()
                    .then(|| origin.migrated(key, layout, row, &layout.migrating()));
            }
            Value::Present(value) => (layout.differences(row, value), value),
        };
        match columns {
            (columns, _) if columns.is_empty() => {
                self.purges.then(|| origin.row(key, layout, row, "copy"))
            }
            (columns, _) if layout.unexplained(&columns).is_empty() => {
                Some(origin.migrated(key, layout, row, &columns))
            }
            _ if self.is_whole => Some(origin.row(key, layout, row, self.operation)),
            (_, value) => self.purges.then(|| origin.again(key, layout, value, "copy")),
        }
    }

    fn without_row(&self, key: Vec<u8>, value: &Value<String>) -> Vec<Entry> {
        let Plan { origin, layout, .. } = self;
        match value {
            Value::Present(value) if !self.is_whole && !layout.moves_keys() => {
                self.purges.then(|| origin.again(key, layout, value, "copy")).into_iter().collect()
            }
            _ if !self.is_whole && !layout.moves_keys() => Vec::new(),
            // A tombstone has no metadata, so a last version says what made it.
            Value::Present(value) => {
                let mut last = origin.again(key.clone(), layout, value, "repair-delete");
                if layout.moves_keys() {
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
    follower: &Follower<'_>,
    table: &Table,
    is_asked: bool,
    snapshot: &mut Snapshot,
    writer: &mut Writer,
) -> Result<()> {
    let Follower { client, name, options, say, .. } = *follower;
    let (layout, prefix, below) = (table.layout(name), table.prefix(name), writer.tree_size());
    let (lsn, estimate) = (snapshot.lsn, snapshot.rows_estimate(table.catalog.oid));
    let metadata = Metadata::from([("source-lsn".to_owned(), lsn.to_string())]);
    let (row_length_max, is_converted) = (options.row_length_max, snapshot.converts());
    let origin = Origin { commit: lsn, metadata, row_length_max, is_converted };
    let rows = (!table.is_dropped).then_some((&table.catalog, &layout));
    let mut pairs = Pairs::new(snapshot, rows, Source::plain(client, &prefix)).await?;
    let is_whole = is_asked || table.wants_all_rows();
    let has_new_keys = !table.is_copied || table.work.moves;
    // A repair that was asked for is marked as one, also in a ledger without rows.
    let is_first = pairs.is_first_copy && has_new_keys;
    let (operation, doing, done) = match is_whole {
        true if is_first => ("copy", "copying", "copied"),
        true => ("repair", "repairing", "repaired"),
        false => ("copy", "migrating", "migrated"),
    };
    let plan = Plan { origin, layout: &layout, is_whole, purges: table.work.purges, operation };
    let mut progress = Progress::new(say, format!("{doing} {}", table.folder), estimate);
    let (mut written, mut has_bad_bytes) = (0, false);
    let mut unlisted = ledger::may_have_erasures(client).await?.then(|| {
        let replaced = table.work.replaces.iter().rev().filter(|_| has_new_keys);
        let erased = vec![Cell::Erased; layout.fields.len()];
        Unlisted {
            prefix_length: prefix.len(),
            replaced: replaced.map(|folder| name.key(&format!("{folder}/"))).collect(),
            stand_in: layout.encode(&erased, usize::MAX).json,
            ..Unlisted::default()
        }
    });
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
        }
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
    if !is_first && !layout.migrating().is_empty() {
        options.metrics.counts().migrated += written;
    }
    if plan.purges && !is_first {
        say(&format!(
            "warning: earlier versions of the rows of {} may have a column that is excluded by now\n\
             hint: each row has a new version without it; this erases all earlier ones: \
             scribe erase --prefix '{}' --below {below} --ground mistake --yes",
            table.folder,
            prefix.replace('\'', "'\\''")
        ));
    }
    Ok(())
}

/// Rows whose keys are not in the ledger's list. An erasure may have deleted them, and then they must stay out.
#[derive(Default)]
struct Unlisted {
    entries: Vec<Entry>,
    bytes: usize,
    prefix_length: usize,
    /// The prefixes of the tables that this one replaces, the newest first.
    replaced: Vec<String>,
    /// The value for a row that is erased there.
    stand_in: String,
}

impl Unlisted {
    /// Returns whether it is full.
    fn push(&mut self, entry: Entry) -> bool {
        self.bytes += entry.value.as_ref().map_or(0, String::len);
        self.entries.push(entry);
        self.entries.len() >= KEYS_GET_MAX || self.bytes > BYTES_MAX
    }

    /// An erased row must not come back because its table was rebuilt. The newest table that has its key decides.
    async fn keep_erased(&mut self, client: &Client) -> Result<()> {
        let (mut open, mut values) = (self.entries.iter_mut().collect::<Vec<_>>(), Values::new());
        for prefix in &self.replaced {
            let former =
                |entry: &Entry| [prefix.as_bytes(), &entry.key[self.prefix_length..]].concat();
            let mut asked;
            (asked, open) = open
                .into_iter()
                .partition::<Vec<_>, _>(|entry| former(entry).len() <= KEY_LENGTH_MAX);
            while !asked.is_empty() {
                let keys: Vec<Vec<u8>> = asked.iter().map(|entry| former(entry)).collect();
                let found = values.first(client, &keys, None).await?;
                for (entry, value) in asked.drain(..found.len()).zip(found) {
                    match value.into_text() {
                        Value::Erased(_) => entry.value = Some(self.stand_in.clone()),
                        Value::Absent => open.push(entry),
                        Value::Present(_) => {}
                    }
                }
            }
        }
        Ok(())
    }

    /// Copies those that are not erased, and returns their number.
    async fn write(&mut self, client: &Client, writer: &mut Writer) -> Result<u64> {
        self.keep_erased(client).await?;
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
