//! Moves the stored rows of a table to their new keys. `schema/keys.rs` says when that is possible.
//!
//! A row gets a `move` version at its new key, and a `move-delete` and a tombstone at its former key. Each version names the
//! other key, so that `history` and `scribe forget` find the whole row.

use scribe_client::Client;
use scribe_client::names::operation::{MOVE, MOVE_DELETE};
use scribe_client::wire::KEYS_GET_MAX;

use super::batch::{BYTES_MAX, Entry};
use super::changes::Origin;
use super::writer::Writer;
use crate::database::snapshot::Snapshot;
use crate::error::Result;
use crate::ledger::{Keys, Value, Values};
use crate::pairs::LedgerRows;
use crate::progress::Progress;
use crate::row::{Cell, FORMER_KEY, Layout, NEXT_KEY};
use crate::schema::Table;

pub(super) struct Mover<'a> {
    pub client: &'a Client,
    pub origin: &'a Origin,
    /// With its former key.
    pub table: &'a Table,
    /// With the new key.
    pub layout: &'a Layout,
}

struct MovingRow {
    former_key: String,
    key: String,
    cells: Vec<Cell>,
}

impl Mover<'_> {
    /// Returns the number of rows that have moved. The ledger must have all that was written so far.
    pub(super) async fn move_rows(
        &self,
        snapshot: &mut Snapshot,
        writer: &mut Writer,
        progress: &mut Progress<'_>,
    ) -> Result<u64> {
        let may_collide = self.table.may_keys_collide();
        if !self.table.traces_move() {
            let is_possible = !may_collide && !self.table.work.moves;
            return if is_possible {
                self.move_by_stored_columns(writer, progress).await
            } else {
                Ok(0)
            };
        }
        // Where keys may collide, all rows leave in a first pass, and arrive in a second.
        let passes: &[(bool, bool)] =
            if may_collide { &[(false, true), (true, false)] } else { &[(true, true)] };
        let size = Some(writer.tree_size());
        let mut values = Values::new();
        let mut moved = 0;
        for &(arrives, leaves) in passes {
            snapshot.read_where(&self.table.catalog, self.layout, "true", false).await?;
            let mut has_more = true;
            while has_more {
                let rows;
                (rows, has_more) = self.next_rows(snapshot, progress).await?;
                let mut rest = &rows[..];
                while !rest.is_empty() {
                    let former_keys = Vec::from_iter(rest.iter().map(|row| &row.former_key));
                    let stored = values.first(self.client, &former_keys, size).await?;
                    let keys = Vec::from_iter(rest[..stored.len()].iter().map(|row| &row.key));
                    let arrived = values.first(self.client, &keys, size).await?;
                    let count = arrived.len();
                    for ((row, stored), arrived) in rest.iter().zip(stored).zip(arrived) {
                        if !may_collide && arrived != Value::Absent {
                            continue;
                        }
                        let Some((arrival, departure)) = self.entries(row, &stored.into_text())
                        else {
                            continue;
                        };
                        let departure = departure.into_iter().filter(|_| leaves);
                        // Crash here: each row is at one of its keys, or the schema says that the next copy takes all rows.
                        writer
                            .copy(arrives.then_some(arrival).into_iter().chain(departure).collect())
                            .await?;
                        moved += u64::from(arrives);
                    }
                    rest = &rest[count..];
                }
            }
            writer.send_copies(0).await?;
        }
        Ok(moved)
    }

    /// Some rows whose two keys differ, and whether the table has more.
    async fn next_rows(
        &self,
        snapshot: &mut Snapshot,
        progress: &mut Progress<'_>,
    ) -> Result<(Vec<MovingRow>, bool)> {
        let former_cells = self.table.key_cells();
        let mut rows = Vec::new();
        let mut bytes = 0;
        while rows.len() < KEYS_GET_MAX && bytes < BYTES_MAX {
            let Some(cells) = snapshot.next_row(self.layout).await? else {
                return Ok((rows, false));
            };
            progress.count();
            let key = self.layout.key(&cells);
            if let Some(former_key) =
                self.layout.whole_key(&former_cells, &cells).filter(|former| *former != key)
            {
                bytes += cells.iter().filter_map(Cell::text).map(str::len).sum::<usize>();
                rows.push(MovingRow { former_key, key, cells });
            }
        }
        Ok((rows, true))
    }

    /// The former key's columns are gone. But a migration that filled the new ones by `UPDATE` has left them in the stored rows.
    async fn move_by_stored_columns(
        &self,
        writer: &mut Writer,
        progress: &mut Progress<'_>,
    ) -> Result<u64> {
        // A new key column has often taken the name of the former one. So its other names count first.
        let mut reader = self.layout.clone();
        for &at in &self.layout.key {
            let field = &mut reader.fields[at];
            field.aliases.push(field.name.clone());
            field.name = field.aliases.remove(0);
        }
        let mut source = LedgerRows::plain(self.client, Keys::new(&self.layout.prefix));
        let mut values = Values::new();
        let mut moved = 0;
        loop {
            let page = source.next_page().await?;
            if page.is_empty() {
                writer.send_copies(0).await?;
                return Ok(moved);
            }
            let mut rows = Vec::new();
            for (former_key, value, _) in page {
                progress.count();
                let (Ok(former_key), Value::Present(value)) =
                    (String::from_utf8(former_key), value.into_text())
                else {
                    continue;
                };
                let cells = reader.stored_cells(&value);
                let key = reader.whole_key(&reader.key, &cells).filter(|key| *key != former_key);
                rows.extend(key.map(|key| MovingRow { former_key, key, cells }));
            }
            while !rows.is_empty() {
                let arrived = values
                    .first(self.client, &Vec::from_iter(rows.iter().map(|row| &row.key)), None)
                    .await?;
                for (row, _) in rows
                    .drain(..arrived.len())
                    .zip(arrived)
                    .filter(|(_, arrived)| *arrived == Value::Absent)
                {
                    let (arrival, departure) = self.linked_versions(&row, &row.cells);
                    writer.copy([vec![arrival], departure].concat()).await?;
                    moved += 1;
                }
            }
        }
    }

    /// The entry at the new key, and those at the former one. `None` if the former key does not have this row. Pure.
    fn entries(&self, row: &MovingRow, stored: &Value<String>) -> Option<(Entry, Vec<Entry>)> {
        let Mover { origin, layout, .. } = self;
        let stored = match stored {
            Value::Absent => return None,
            Value::Erased(_) => {
                let stand_in = origin.put(row.key.as_str(), layout.stand_in(), MOVE);
                return Some((
                    stand_in.with_link(FORMER_KEY, &row.former_key),
                    vec![Entry::tombstone(row.former_key.as_str())],
                ));
            }
            Value::Present(stored) => stored,
        };
        let mut migrated = layout.differences(&row.cells, stored);
        let unexplained = layout.unexplained(&migrated);
        migrated.retain(|name| !unexplained.contains(name));
        // A hidden change must stay a difference, so those columns keep what the ledger has.
        let mut cells = row.cells.clone();
        for (at, cell) in layout.stored_cells(stored).into_iter().enumerate() {
            let differs = unexplained.contains(&layout.fields[at].name);
            if layout.key.contains(&at) {
                // After a gap, several rows can share the former key.
                if differs && cell != Cell::Null {
                    return None;
                }
            } else if differs || cell == Cell::Erased {
                cells[at] = cell;
            }
        }
        let (mut arrival, departure) = self.linked_versions(row, &cells);
        if !migrated.is_empty() {
            arrival.mark_migration(&migrated);
        }
        Some((arrival, departure))
    }

    fn linked_versions(
        &self,
        MovingRow { former_key, key, .. }: &MovingRow,
        cells: &[Cell],
    ) -> (Entry, Vec<Entry>) {
        let arrival = self.origin.row(key.as_str(), self.layout, cells, MOVE);
        let last = self.origin.row(former_key.as_str(), self.layout, cells, MOVE_DELETE);
        (
            arrival.with_link(FORMER_KEY, former_key),
            vec![last.with_link(NEXT_KEY, key), Entry::tombstone(former_key.as_str())],
        )
    }
}
