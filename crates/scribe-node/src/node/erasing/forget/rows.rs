//! An order takes a database's row with its past: its older versions, and those under its other keys.

use std::collections::{BTreeSet, VecDeque};
use std::io;

use scribe_proof::erasure::Keys;
use scribe_proof::filter::Field;
use scribe_proof::index::LeafIndex;
use scribe_proof::query::counted;
use scribe_proof::readable::{line, show_key};
use scribe_protocol::names::operation::{COPY, MOVE, MOVE_DELETE, REPAIR, REPAIR_DELETE, UPDATE};
use scribe_protocol::schema::connectors::Connectors;
use serde_json::{Map, Value};

use super::row_history::{FORMER_KEY, MIGRATION, NEXT_KEY, OPERATION, RowReader, Stay};
use super::selection::Selection;
use super::status::order_entries;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::node::erasing::matching::Found;
use crate::node::erasing::order::{OrderError, invalid};
use crate::node::erasing::owners::{Owner, divide};
use crate::store::Put;

const KEYS_NAMED: usize = 5;

/// What the rows of an order add to its places and results.
#[derive(Default)]
pub(super) struct RowVersions {
    pub(super) found: Found,
    /// Versions of these rows that may be another person's. They stay.
    pub(super) undecided: Found,
    /// The keys of the rows that the database still has.
    existing: BTreeSet<Vec<u8>>,
    /// Why a plan cannot be made.
    pub(super) refusal: Option<OrderError>,
}

impl RowVersions {
    pub(super) fn notes(&self) -> Vec<String> {
        let named = |keys: Vec<&Vec<u8>>| {
            let first =
                Vec::from_iter(keys.iter().take(KEYS_NAMED).map(|key| show_key(key))).join(", ");
            (!keys.is_empty()).then(|| {
                format!(
                    "{} ({first}{})",
                    counted(keys.len() as u64, "row"),
                    if keys.len() > KEYS_NAMED { ", …" } else { "" }
                )
            })
        };
        let undecided = named(self.undecided.keys().collect()).map(|rows| {
            format!("warning: not erased: other versions of {rows}, in which the filter's columns are null or have other values. `scribe postgres history KEY` shows them. If a whole row is this person's, add its key to the order")
        });
        let existing = named(self.existing.iter().collect()).map(|rows| {
            format!("warning: the database may still have {rows}, also in a detached partition. Delete or anonymize them there: an UPDATE stores the whole row again")
        });
        undecided.into_iter().chain(existing).collect()
    }
}

pub(super) struct RowSearch<'a> {
    pub(super) reader: RowReader<'a>,
    pub(super) connectors: &'a Connectors,
    pub(super) selection: &'a Selection,
    pub(super) reference: &'a str,
    /// The results of the order's filters.
    pub(super) results: &'a Found,
}

impl RowSearch<'_> {
    /// Blocks.
    pub(super) fn run(&self) -> io::Result<RowVersions> {
        let mut all = RowVersions::default();
        if self.connectors.is_empty() {
            return Ok(all);
        }
        let RowReader { store, size } = self.reader;
        // A row never leaves its table, so a whole table needs nothing more.
        let is_inside_table = |keys: &&Keys| {
            self.connectors
                .table_prefix(&keys.start)
                .is_some_and(|prefix| prefix.len() < keys.start.len())
        };
        for keys in self.selection.ranges.iter().filter(is_inside_table) {
            let add = |named: &mut BTreeSet<Vec<u8>>, put: Put<'_>| {
                named.insert(put.key.to_vec());
                Ok(())
            };
            for key in store.fold_puts(keys, 0..size.get(), false, add)? {
                self.add_named_row(&key, &mut all)?;
            }
        }
        // In a rerun, the results of the earlier runs are erased, and still say which rows are meant.
        let mut keys = BTreeSet::from_iter(self.results.keys().cloned());
        for entry in order_entries(store, self.reference, LeafIndex::FIRST)? {
            keys.extend(entry?.logged.erasure.keys.as_one().map(<[u8]>::to_vec));
        }
        let mut visited = BTreeSet::from_iter(all.found.values().flatten().copied());
        for key in keys.iter().filter(|key| !self.is_named(key)) {
            let Some((prefix, columns)) =
                self.connectors.table_prefix(key).zip(self.filtered_columns(key))
            else {
                continue;
            };
            for stay in self.reader.stays(key)? {
                if !visited.contains(&stay.puts[0]) {
                    let row = self.reader.row(stay, prefix)?;
                    visited.extend(row.iter().map(|stay| stay.puts[0]));
                    self.add_filtered_row(&row, prefix, &columns, &mut all)?;
                }
            }
        }
        Ok(all)
    }

    fn is_named(&self, key: &[u8]) -> bool {
        self.selection.ranges.iter().any(|keys| keys.has(key))
    }

    /// The columns in the filters for this key. `None` without such a filter. One with a period means only its results.
    fn filtered_columns(&self, key: &[u8]) -> Option<Vec<&str>> {
        let searches = self.selection.searches.iter();
        let mut searches = searches
            .filter(|(prefix, query)| !query.has_period() && Keys::of_name(prefix).has(key))
            .peekable();
        searches.peek()?;
        let fields = searches.flat_map(|(_, query)| query.filter.fields());
        Some(
            fields
                .filter_map(
                    |field| if let Field::Path(name) = field { Some(name.as_str()) } else { None },
                )
                .collect(),
        )
    }

    /// A key means the row that had it last, and each earlier one that has ended there.
    fn add_named_row(&self, key: &[u8], all: &mut RowVersions) -> io::Result<()> {
        let Some(prefix) = self.connectors.table_prefix(key) else { return Ok(()) };
        let mut refuse = |why: &str, how: &str| {
            let hint = format!("{how}: --in {prefix} --filter COLUMN=VALUE");
            all.refusal = Some(invalid(
                format!("nothing was erased: `{}` {why}", show_key(key)),
                Some(&line(&hint)),
            ));
        };
        let mut taken = BTreeSet::new();
        for stay in self.reader.stays(key)?.into_iter().rev() {
            if taken.contains(&stay.puts[0]) {
                continue;
            }
            let row = self.reader.row(stay.clone(), prefix)?;
            let newest = &row[row.len() - 1];
            if !taken.is_empty() && !self.is_named(&newest.key) {
                if self.reader.pair(stay.end_with(NEXT_KEY), NEXT_KEY)?.is_some() {
                    refuse(
                        "also has the past of another row, which has moved to another key",
                        "search for the row instead of naming its key",
                    );
                }
                continue;
            }
            if self.filtered_columns(key).is_none() && self.has_unknown_key(&row, prefix)? {
                refuse(
                    "is a row that may have versions under another key, which the ledger does not know",
                    "search the table, too",
                );
            }
            all.existing.extend(
                (taken.is_empty() && self.reader.may_exist(newest)?).then(|| newest.key.clone()),
            );
            for stay in row {
                taken.insert(stay.puts[0]);
                all.found.entry(stay.key).or_default().extend(stay.puts);
            }
        }
        Ok(())
    }

    /// Whether the row may have moved without a link, as earlier releases did it, and as it is when the former key is dropped.
    fn has_unknown_key(&self, row: &VecDeque<Stay>, prefix: &str) -> io::Result<bool> {
        let was_rekeyed = self.connectors.was_rekeyed(&row[0].key);
        for (stay, link) in [(&row[0], FORMER_KEY), (&row[row.len() - 1], NEXT_KEY)] {
            let pair = |name| self.reader.pair(stay.end_with(link), name);
            let may_be_move = match (link, pair(OPERATION)?.as_deref()) {
                (FORMER_KEY, Some(COPY)) => was_rekeyed && pair(MIGRATION)?.is_some(),
                (FORMER_KEY, Some(UPDATE | REPAIR | MOVE))
                | (NEXT_KEY, Some(MOVE_DELETE | REPAIR_DELETE)) => was_rekeyed,
                (_, None) => false,
                _ => {
                    self.connectors.is_partitioned(&stay.key)
                        && self.reader.partition_move(stay, link, prefix)?.is_some()
                }
            };
            if may_be_move && pair(link)?.is_none() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn add_filtered_row(
        &self,
        row: &VecDeque<Stay>,
        prefix: &str,
        columns: &[&str],
        all: &mut RowVersions,
    ) -> io::Result<()> {
        // They are counted by their place, because the two versions of a move are not in the order of their indexes.
        let versions = Vec::from_iter(
            row.iter().flat_map(|stay| stay.puts.iter().map(|index| (&stay.key, *index))),
        );
        let mut owners = Vec::new();
        for (place, (key, index)) in (0..).zip(&versions) {
            owners.push((place, self.owner(key, *index, columns)?));
        }
        if owners.iter().all(|(_, owner)| *owner != Owner::Sought) {
            return Ok(());
        }
        let newest = &row[row.len() - 1];
        owners.extend(newest.has_ended.then_some((u64::MAX, Owner::Nobody)));
        let (taken, kept) = divide(&owners);
        let is_current =
            self.reader.may_exist(newest)? && taken.last() == Some(&(versions.len() as u64 - 1));
        for (places, list) in [(taken, &mut all.found), (kept, &mut all.undecided)] {
            for (key, index) in places.into_iter().map(|place| versions[place as usize]) {
                list.entry(key.clone()).or_default().push(index);
            }
        }
        all.existing.extend(is_current.then(|| newest.key.clone()));
        if !self.connectors.is_partitioned(&newest.key) {
            return Ok(());
        }
        // Only the order of the changes suggests a move between partitions, which is not enough to erase a version.
        for (mut end, link) in [(row[0].clone(), FORMER_KEY), (newest.clone(), NEXT_KEY)] {
            while let Some(other) = self.reader.partition_move(&end, link, prefix)? {
                let stays = self.reader.row(other, prefix)?;
                for (stay, index) in
                    stays.iter().flat_map(|it| it.puts.iter().map(move |at| (it, *at)))
                {
                    if self.owner(&stay.key, index, columns)? == Owner::Unknown {
                        all.undecided.entry(stay.key.clone()).or_default().push(index);
                    }
                }
                end = stays[if link == FORMER_KEY { 0 } else { stays.len() - 1 }].clone();
            }
        }
        Ok(())
    }

    /// A version in which the filter's columns are null or missing names no owner.
    fn owner(&self, key: &[u8], index: u64, columns: &[&str]) -> io::Result<Owner> {
        let store = self.reader.store;
        if self.results.get(key).is_some_and(|results| results.binary_search(&index).is_ok()) {
            return Ok(Owner::Sought);
        }
        let Some(entry) = store.entry(LeafIndex::new(index))? else { return Ok(Owner::Erased) };
        if let Some(by) = entry.erased_by {
            let is_own = store.with_erasures(|all| {
                all.entry(by).is_some_and(|by| by.erasure.reference == self.reference)
            })?;
            return Ok(if is_own { Owner::Sought } else { Owner::Erased });
        }
        let Ok(row) = serde_json::from_slice::<Map<String, Value>>(&entry.value()) else {
            return Ok(Owner::Other);
        };
        // The connector writes this in place of a row that is erased under its former key.
        if row.values().all(|cell| cell.get("erased").is_some()) {
            return Ok(Owner::Erased);
        }
        let mut known =
            columns.iter().filter(|column| self.connectors.has_column(key, column)).peekable();
        let is_ownerless = known.peek().is_some()
            && known.all(|column| row.get(*column).is_none_or(Value::is_null));
        Ok(if is_ownerless { Owner::Unknown } else { Owner::Other })
    }
}
