//! A table has one lineage: its directory, names, key and columns. A new slot, OID or partitioned root only continues it. Pure.
//!
//! The entry of the former OID stays in the schema as dropped, because the stream may still have its changes. The next copy
//! into the directory removes it.

use std::collections::BTreeSet;

use super::{Column, Schema, Table, Work};
use crate::database::catalog::{Catalog, Found, Publication};
use crate::row::escaped;

impl Schema {
    /// Ends the stream of each table. The next merge finds each successor, whose copy writes only the rows that differ.
    pub(crate) fn start_again(&mut self) {
        self.remember_names();
        self.publication = Publication::default();
        self.chosen.given_up.clear();
        for table in &mut self.tables {
            if !table.is_dropped {
                table.work.former_oid = Some(table.catalog.oid);
                table.work.is_retired = !table.is_published();
            }
            (table.is_dropped, table.is_copied, table.catalog.oid) = (true, false, 0);
            table.catalog.stamp = None;
        }
    }

    /// On another system, a table has the former OID of another one by chance.
    pub(crate) fn forget_former_oids(&mut self) {
        for oid in self.tables.iter_mut().filter_map(|table| table.work.former_oid.as_mut()) {
            *oid = 0;
        }
    }

    /// The entry that `found` continues: by its OID, as one of its partitions, or by its name.
    fn predecessor(&self, found: &Found, catalog: &Catalog, absorbed: &[u32]) -> Option<&Table> {
        let name = found.facts.full_name();
        let is_claimed = |table: &Table| {
            let mut others =
                catalog.tables.iter().filter(|other| other.facts.oid != found.facts.oid);
            !table.is_dropped || others.any(|other| table.had_oid_of(other))
        };
        let is_free = |table: &&Table| {
            !self.tables.iter().any(|other| other.directory == table.directory && is_claimed(other))
        };
        let is_partition = |table: &Table| {
            absorbed.contains(&table.catalog.oid) && found.facts.has_partition(table.catalog.oid)
        };
        let partitions = self.tables.iter().filter(|table| is_partition(table)).count();
        let rules: [&dyn Fn(&Table) -> bool; 4] = [
            &|table| table.had_oid_of(found),
            &|table| is_partition(table) && (partitions == 1 || table.has_had(&name)),
            &|table| table.catalog.full_name() == name,
            &|table| table.directory == escaped(&name),
        ];
        rules
            .iter()
            .find_map(|fits| self.tables.iter().rev().filter(|table| fits(table)).find(is_free))
    }

    fn unused_directory(&self, name: &str) -> String {
        let plain = escaped(name);
        let numbered = (2..).map(|number| format!("{plain}~{number}"));
        let mut directories = std::iter::once(plain.clone()).chain(numbered);
        directories
            .find(|directory| self.tables.iter().all(|table| table.directory != *directory))
            .unwrap_or_default()
    }

    /// The entry for a new OID. `absorbed` has the followed tables that have just become partitions of a published one.
    pub(super) fn new_table(&self, found: &Found, catalog: &Catalog, absorbed: &[u32]) -> Table {
        let name = found.facts.full_name();
        let former = self.predecessor(found, catalog, absorbed);
        let directory =
            former.map_or_else(|| self.unused_directory(&name), |former| former.directory.clone());
        let mut table = Table { directory, key: found.key_after(&[]), ..Table::default() };
        table.update(found, &BTreeSet::new());
        let first_name = catalog.wishes.tables.get(&found.facts.oid);
        table.work.former_names.extend(first_name.filter(|first| **first != name).cloned());
        self.inherit_secrets(&mut table, catalog);
        let Some(former) = former else { return table };
        table.continue_lineage(former, found);
        let oid = former.catalog.oid;
        // The stream has each change of that partition: first as its own, then as the root's.
        if absorbed.contains(&oid) && found.facts.has_partition(oid) && table.is_readable() {
            table.is_copied = true;
            table.work.began_with_new_key = table.has_new_key();
            table.work.attached =
                found.facts.partition_oids().filter(|other| *other != oid).collect();
        }
        table
    }
}

impl Table {
    /// Whether `found` is this very table after a new start. A restored server gives OIDs again, so a column must agree, too.
    fn had_oid_of(&self, found: &Found) -> bool {
        self.work.former_oid == Some(found.facts.oid)
            && found.facts.stamp.is_some()
            && found
                .columns
                .iter()
                .any(|new| self.column(new.number).is_some_and(|old| old.names.contains(&new.name)))
    }

    /// Takes over all that is needed to read the rows that `former` has stored.
    fn continue_lineage(&mut self, former: &Table, found: &Found) {
        let Work { former_names, replaces, was_rekeyed, moves, repairs, .. } = former.work.clone();
        self.work.former_names.extend(former_names);
        self.work.former_names.insert(former.catalog.full_name());
        self.work.former_names.remove(&self.catalog.full_name());
        self.work =
            Work { replaces, was_rekeyed, moves, repairs, ..std::mem::take(&mut self.work) };
        let has_same_numbers = former.had_oid_of(found);
        let mut numbers = Vec::new();
        for (column, new) in self.columns.iter_mut().zip(&found.columns) {
            let is_it = |old: &&Column| {
                if has_same_numbers { old.number == new.number } else { old.names[0] == new.name }
            };
            let old = former.live_columns().find(is_it);
            numbers.extend(old.map(|old| (old.number, new.number)));
            if !column.is_kept() {
                self.work.suspects.extend(
                    old.filter(|old| former.work.suspects.contains(&old.number))
                        .map(|_| new.number),
                );
                continue;
            }
            let old = old.filter(|old| old.is_kept());
            if let Some(old) = old {
                column.names.extend(old.names.iter().filter(|name| **name != new.name).cloned());
                // The new table may have another default than the stored rows. A spelled schema has no types or defaults.
                column.missing.take_if(|_| !old.kind.is_empty());
                column.missing = column.missing.take().or(old.missing.clone());
            }
            let is_migrating = old.map_or(new.missing.is_none(), |old| {
                old.is_retyped(new) || former.work.migrating.contains(&old.number)
            });
            self.work.migrating.extend(is_migrating.then_some(new.number));
        }
        // Stored rows still have the columns that are gone. Those get negative numbers, which no row of the stream has.
        for (number, old) in
            (i16::MIN..0).rev().zip(former.columns.iter().filter(|old| old.is_kept()))
        {
            let is_continued = numbers.iter().any(|pair| pair.0 == old.number);
            if !is_continued && found.columns.iter().all(|new| !old.names.contains(&new.name)) {
                self.columns.insert(0, Column { number, is_dropped: true, ..old.clone() });
                numbers.push((old.number, number));
            }
        }
        // No column has the number zero.
        let renumbered =
            |old: &i16| numbers.iter().find(|pair| pair.0 == *old).map_or(0, |pair| pair.1);
        if !former.key.is_empty() {
            self.key = former.key.iter().map(renumbered).collect();
            self.catalog.primary_key = found.key_after(&self.key);
        }
    }
}
