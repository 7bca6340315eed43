//! Partitions come and go without a change in the stream. The schema notes that, and `follow/partitions.rs` records their
//! rows. Pure.

use std::collections::BTreeSet;

use super::{Schema, Table};
use crate::database::catalog::{Catalog, Found, TableProperties};
use crate::row::escaped;

/// Most different names that a table keeps of its partitions.
const NAMES_MAX: usize = 1_000;

/// A table's name with `#` for each number.
fn without_numbers(name: &str) -> String {
    let mut letters =
        Vec::from_iter(name.chars().map(|it| if it.is_ascii_digit() { '#' } else { it }));
    letters.dedup_by(|one, other| (*one, *other) == ('#', '#'));
    String::from_iter(letters)
}

impl Schema {
    /// Returns the directories of the tables with a partition that has come back: nothing shows what happened to it
    /// meanwhile. Operators do that to change its bounds, or to empty a default partition. So only a row that differs
    /// is suspect.
    pub(super) fn note_partitions(&mut self, catalog: &Catalog) -> Vec<String> {
        let mut directories = Vec::new();
        for table in self.tables.iter_mut().filter(|table| table.is_published()) {
            table.work.detached.retain(|oid| catalog.table_or_partition(*oid).is_some());
            let Some(found) = catalog.table(table.catalog.oid) else { continue };
            if table.note_partitions(&found.facts) {
                directories.push(table.directory.clone());
            }
        }
        // A detached partition is an archive of rows whose history the ledger has. Only `setup --table` follows it.
        for facts in catalog.tables.iter().map(|found| &found.facts) {
            if self.is_detached(facts.oid) && self.table(facts.oid).is_none() {
                self.chosen.left_out.insert(facts.full_name());
            }
        }
        directories
    }

    pub(super) fn is_detached(&self, oid: u32) -> bool {
        self.tables.iter().any(|table| !table.is_dropped && table.work.detached.contains(&oid))
    }

    /// Whether a table has the name and the columns of a followed table's partitions. A month that returns from its dump has
    /// a new OID, and may have rows that were erased since.
    pub(super) fn is_like_a_partition(&self, found: &Found) -> bool {
        let name = without_numbers(&found.facts.full_name());
        self.tables.iter().filter(|root| root.work.partition_names.contains(&name)).any(|root| {
            let has = |name| root.columns.iter().any(|column| column.names.contains(name));
            found.columns.iter().all(|column| has(&column.name))
        })
    }

    /// Lets each root know the directories of the followed tables that have become its partitions, so that erased rows stay out.
    pub(super) fn link_absorbed(&mut self, absorbed: &[u32], catalog: &Catalog) {
        for &oid in absorbed {
            let Some(place) = self.place_of(oid) else { continue };
            let partition = self.tables[place].clone();
            let directory = &partition.directory;
            let roots = self
                .tables
                .iter_mut()
                .enumerate()
                .filter(|(_, root)| root.catalog.has_partition(oid));
            for (root_place, root) in roots {
                // The application reads the root. The name that made space for it is not expected once it is detached.
                let name = partition.catalog.full_name();
                if partition.has_had(&root.catalog.full_name()) && *directory != escaped(&name) {
                    self.chosen.names.remove(&name);
                } else if root_place < place && catalog.wishes.unnamed.contains(&oid) {
                    // Nor is a month that `setup --schema` saw while it was loaded. An older table stays expected: else a new
                    // root could take any table out.
                    self.chosen.names.remove(&name);
                    self.chosen.left_out.insert(name);
                }
                if root.directory != *directory && !root.work.replaces.contains(directory) {
                    root.work.replaces.push(directory.clone());
                }
            }
        }
    }
}

impl Table {
    pub(super) fn note_partition_names(&mut self, found: &Found) {
        for name in &found.partition_names {
            if self.work.partition_names.len() < NAMES_MAX {
                self.work.partition_names.insert(without_numbers(name));
            }
        }
    }

    /// Returns whether a partition has come back.
    fn note_partitions(&mut self, new: &TableProperties) -> bool {
        let old = &self.catalog;
        let has_stayed = |oid: &u32| {
            old.partitions.get(&oid.to_string()) == new.partitions.get(&oid.to_string())
        };
        for oid in old.partition_oids().filter(|oid| !has_stayed(oid)) {
            self.work.has_lost_partition = true;
            self.work.detached.insert(oid);
            self.work.leaving.insert(oid);
        }
        let mut has_returned = false;
        for oid in new.partition_oids().filter(|oid| !has_stayed(oid)) {
            self.work.attached.insert(oid);
            has_returned |= self.work.detached.remove(&oid);
        }
        has_returned
    }

    /// The new partitions that may have taken the place of a former one, with other values at the same keys. A partition
    /// that has come back before its rows were deleted must still have the values that the ledger has.
    pub(crate) fn replacing_partitions(&self) -> BTreeSet<u32> {
        let new = self.work.attached.difference(&self.work.leaving);
        new.filter(|_| self.work.has_lost_partition).copied().collect()
    }

    /// Whether rows may have come or gone with a partition, and the ledger does not have that yet.
    pub(crate) fn is_repartitioned(&self) -> bool {
        self.work.has_lost_partition || !self.work.attached.is_empty()
    }
}
