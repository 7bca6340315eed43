//! Records the rows that have come or gone with a partition, as the stream records `INSERT` and `TRUNCATE`.
//!
//! It reads no partition that has stayed. So a row that is missing from such a partition, or that has other values, remains
//! a difference for `compare`. It replaces a stored row only where a new partition has taken the place of a former one.

use scribe_client::Client;

use super::batch::Entry;
use super::changes::Origin;
use super::unlisted::Unlisted;
use super::writer::Writer;
use crate::database::partitions::PartitionBounds;
use crate::database::snapshot::Snapshot;
use crate::error::Result;
use crate::ledger::{Keys, Value, Values};
use crate::progress::Progress;
use crate::row::Layout;
use crate::schema::Table;

pub(super) struct PartitionRecorder<'a> {
    pub client: &'a Client,
    pub origin: &'a Origin,
    pub layout: &'a Layout,
    pub bounds: PartitionBounds,
}

impl PartitionRecorder<'_> {
    /// Deletes the stored rows that have left with a partition, and returns their number.
    pub(super) async fn record_detached(
        &self,
        table: &Table,
        snapshot: &mut Snapshot,
        writer: &mut Writer,
        progress: &mut Progress<'_>,
    ) -> Result<u64> {
        let columns = Vec::from_iter(
            table
                .key_columns()
                .into_iter()
                .map(|column| (column.names[0].as_str(), column.kind.as_str())),
        );
        let mut keys = Keys::new(&self.layout.prefix);
        let mut values = Values::new();
        let mut count = 0;
        loop {
            let page = keys.next_page(self.client).await?;
            if page.is_empty() {
                writer.send_copies(0).await?;
                return Ok(count);
            }
            let with_texts = |key: Vec<u8>| {
                progress.count();
                let texts =
                    self.layout.key_texts(&key).filter(|texts| texts.len() == columns.len())?;
                Some((key, texts))
            };
            let (page, texts): (Vec<_>, Vec<_>) = page.into_iter().filter_map(with_texts).unzip();
            let places =
                snapshot.detached_keys(&table.catalog, &self.bounds, &columns, &texts).await?;
            let mut gone =
                Vec::from_iter(places.into_iter().filter_map(|at| page.get(at).cloned()));
            while !gone.is_empty() {
                let stored = values.first(self.client, &gone, None).await?;
                for (key, value) in gone.drain(..stored.len()).zip(stored) {
                    let mut step = Vec::new();
                    if let Value::Present(value) = value.into_text() {
                        step.push(self.origin.again(key.clone(), self.layout, &value, "detach"));
                    }
                    step.push(Entry::tombstone(key));
                    writer.copy(step).await?;
                    count += 1;
                }
            }
        }
    }

    /// Copies the rows of new partitions that the stream has not brought, and returns their number.
    pub(super) async fn record_attached(
        &self,
        table: &Table,
        mut unlisted: Unlisted,
        snapshot: &mut Snapshot,
        writer: &mut Writer,
    ) -> Result<u64> {
        let PartitionRecorder { origin, layout, .. } = *self;
        let mut count = 0;
        for (condition, may_replace) in
            [(&self.bounds.added, false), (&self.bounds.replacing, true)]
        {
            let Some(condition) = condition else { continue };
            snapshot.read_where(&table.catalog, layout, condition, false).await?;
            let replaced = |new: &Entry, stored: &str| {
                let new_row = new.value.as_ref().filter(|_| may_replace)?;
                let differences = layout.differences(&layout.stored_cells(new_row), stored);
                (!layout.unexplained(&differences).is_empty())
                    .then(|| origin.again(new.key.clone(), layout, stored, "detach"))
            };
            while let Some(row) = snapshot.next_row(layout).await? {
                if unlisted.push(origin.row(layout.key(&row), layout, &row, "attach")) {
                    count += unlisted.write_or_replace(self.client, writer, &replaced).await?;
                }
            }
            count += unlisted.write_or_replace(self.client, writer, &replaced).await?;
        }
        writer.send_copies(0).await?;
        Ok(count)
    }
}
