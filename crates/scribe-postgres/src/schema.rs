//! The value of `NAME/schema`: the followed tables, and how they have changed. Pure.
//!
//! A table is known by its OID, and a column by its number. So both may be renamed, and a row keeps its key.

mod columns;
mod keys;
mod lineage;
mod names;
mod newcomers;
mod partitions;
mod places;
mod secrets;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use self::names::Unfollowed;
pub(crate) use self::places::Sent;
pub(crate) use self::secrets::check_pattern;
use crate::database::catalog::{Catalog, Found, Publication, TableProperties, Watched};
use crate::lsn::Lsn;
use crate::name::Name;
use crate::position::{Finding, TableChange};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Schema {
    pub publication: Publication,
    /// Each `--exclude-column` that was ever given. A start without it must not let a secret in.
    pub exclude: BTreeSet<String>,
    pub tables: Vec<Table>,
    #[serde(default)]
    pub chosen: Chosen,
}

/// What the user has chosen. Tables are `SCHEMA.TABLE`, and columns `SCHEMA.TABLE.COLUMN`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Chosen {
    /// Each name that a followed table has had. Whatever has it now must be followed.
    pub names: BTreeSet<String>,
    /// Each table in them must be followed.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub schemas: BTreeSet<String>,
    /// Tables and columns that are not expected.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub left_out: BTreeSet<String>,
    /// The OIDs of the tables that were given up, which may be renamed.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub given_up: BTreeSet<u32>,
    /// Excluded columns of tables that are not followed yet.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub pending: BTreeSet<String>,
    /// The `lc_monetary` of all values, unless it is `C`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub money: Option<String>,
    /// False if the connector is of a release that records less about tables.
    pub has_lineages: bool,
}

/// What a table still needs, and what tells that. Earlier releases do not record it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Work {
    /// Columns that a migration may have changed, until the rows are read again.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub migrating: BTreeSet<i16>,
    /// Stored rows have a column that is excluded by now.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub purges: bool,
    /// The stream continues after a gap.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub repairs: bool,
    /// Its rows move to a new primary key, and cannot be traced. Until a copy ends, a row may have either key, or both.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub moves: bool,
    /// Excluded columns of the table that it replaces, which are not found in this one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<String>,
    /// Those of [`Chosen::pending`] that no table has now. This one may have them under another name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub vanished: Vec<String>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub former_names: BTreeSet<String>,
    /// Its OID before `--start-again`, until the tables are matched. Zero on another system.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_oid: Option<u32>,
    /// One of [`Found::files`] at an earlier read. While that file exists, no statement has rewritten all rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files: Option<String>,
    /// The number of each dropped column, and an LSN from which on no commit has it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<(i16, Lsn)>,
    /// Ordinary columns that older rows of the stream may lack.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub once_generated: BTreeSet<i16>,
    /// Columns that may have had an excluded name. They are excluded until a person decides.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub suspects: BTreeSet<i16>,
    /// The suspects that the stream may still clear, each with the transaction that altered it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub altered: Vec<(i16, u32)>,
    /// The directories of the tables whose name it has taken, the oldest first. Erasures read this and the next.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replaces: Vec<String>,
    /// Its rows have had the keys of another primary key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_rekeyed: bool,
    /// It was dropped while the ledger had rows. That is a finding, unless the stream still deletes them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub checks_drop: bool,
    /// With `is_dropped`: it was given up, or has become a partition. Its stored rows stay, and are not compared.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_retired: bool,
    /// The stream has none of its changes from before its new key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub began_with_new_key: bool,
    /// The OIDs of new partitions, until their rows are recorded.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub attached: BTreeSet<u32>,
    /// The OIDs of former partitions that still exist.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub detached: BTreeSet<u32>,
    /// The names that its partitions have had, each number written as `#`. So a partition for each day adds none.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub partition_names: BTreeSet<String>,
    /// The ledger may still have rows of a former partition.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_lost_partition: bool,
    /// The OIDs of the partitions that have left, until that is recorded. If one comes back meanwhile, the ledger has its rows.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub leaving: BTreeSet<u32>,
    /// A column may have been rewritten while a partition sent no old rows. A change without its old row can cover that,
    /// if it commits before this place. The place is open until each partition sends old rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unchecked_before: Option<Lsn>,
    /// This and the next two are those of [`Found`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_unlogged: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_unchecked: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column_stamp: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Table {
    /// Its rows are under `NAME/DIRECTORY/`: the table's name when it was first seen.
    #[serde(rename = "folder")]
    pub directory: String,
    /// The ledger has its rows, so its changes apply.
    pub is_copied: bool,
    pub is_dropped: bool,
    /// The columns in the keys. They become those of the primary key at the next copy.
    pub key: Vec<i16>,
    /// The stream may still have changes from a time when the primary key was deferrable.
    pub was_deferrable: bool,
    pub catalog: TableProperties,
    /// Also dropped ones, which the stream may still have.
    pub columns: Vec<Column>,
    #[serde(default)]
    pub work: Work,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Column {
    pub number: i16,
    /// The newest first.
    pub names: Vec<String>,
    #[serde(rename = "type")]
    pub kind: String,
    /// OID and modifier of that type.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub type_id: Option<(u32, i32)>,
    /// What else decides the text of its values, such as the labels of an enum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shape: Option<String>,
    /// See `FoundColumn::label_stamps`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub label_stamps: Vec<String>,
    /// What rows from before `ADD COLUMN` have. The catalog forgets it at a rewrite.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_excluded: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_generated: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_dropped: bool,
}

impl Schema {
    /// What the catalog must be asked for.
    pub(crate) fn watched(&self) -> Watched {
        let tables = self.tables.iter().filter(|table| !table.is_dropped);
        Watched {
            oids: tables
                .flat_map(|table| table.work.detached.iter().chain([&table.catalog.oid]))
                .copied()
                .collect(),
            patterns: self.chosen.pending.iter().cloned().collect(),
            money: self.chosen.money.clone(),
        }
    }

    pub(crate) fn table(&self, oid: u32) -> Option<&Table> {
        self.tables.iter().find(|table| table.catalog.oid == oid)
    }

    pub(crate) fn place_of(&self, oid: u32) -> Option<usize> {
        self.tables.iter().position(|table| table.catalog.oid == oid)
    }

    pub(crate) fn published(&self) -> impl Iterator<Item = &Table> + Clone {
        self.tables.iter().filter(|table| table.is_published())
    }

    /// Whether a connector that has recorded `self` knows the tables as `merged` does.
    pub(crate) fn is_current(&self, merged: &Schema) -> bool {
        let mut merged = merged.clone();
        merged.publication.owner.take_if(|_| self.publication.owner.is_none());
        if self.chosen.has_lineages {
            return *self == merged;
        }
        // The connector is of an earlier release.
        let released = |schema: &Schema| {
            let mut tables = schema.tables.clone();
            for table in &mut tables {
                table.work = Work::default();
                for column in &mut table.columns {
                    column.shape.take_if(|_| self.chosen.names.is_empty());
                    column.type_id = None;
                    column.label_stamps.clear();
                    column.missing.take_if(|_| column.is_excluded);
                }
            }
            (schema.publication.clone(), tables)
        };
        released(self) == released(&merged)
    }

    /// Records what the catalog says now. Returns the changes that may have hidden changes of rows.
    pub(crate) fn merge(&mut self, catalog: &Catalog, name: &Name) -> Vec<Finding> {
        let mut findings = Vec::new();
        let (old, new) = (&self.publication, &catalog.publication);
        let about_publication = |message: &str| Finding::new("publication", &name.slot(), message);
        let about_table =
            |directory: &str, message: &str| Finding::new("table", &name.key(directory), message);
        if old.stamp.is_some() && old.stamp != new.stamp {
            let oid_of = |it: &Publication| Some(it.stamp.as_ref()?.split_once('/')?.0.to_owned());
            let is_handed_over = old.owner.is_some_and(|owner| Some(owner) != new.owner)
                && (oid_of(old), old.is_complete) == (oid_of(new), new.is_complete);
            findings.push(match catalog.owner_name.as_deref().filter(|_| is_handed_over) {
                Some(owner) => about_publication(&format!(
                    "the publication has a new owner, {}; another change to it at that time would not be noticed",
                    scribe_proof::readable::line(owner)
                ))
                .for_operator(),
                None => about_publication(
                    "the publication was altered or dropped; changes may be missing",
                ),
            });
        }
        if old.trusts_authors && !new.trusts_authors {
            let message =
                "each role may write messages into the WAL again; authors are no longer recorded";
            findings.push(about_publication(message).for_operator());
        }
        for column in self.exclude_wished(catalog) {
            let message = format!("its comment excludes {column}, which the ledger no longer gets");
            findings.push(about_publication(&message).for_operator());
        }
        self.publication = catalog.publication.clone();
        self.chosen.has_lineages = true;
        self.remember_names();
        // A table that had become a partition stands alone again, and counts as a new one.
        for table in self.tables.iter_mut().filter(|table| table.work.is_retired) {
            if catalog.table(table.catalog.oid).is_some() {
                table.catalog.oid = 0;
            }
        }
        for directory in self.note_partitions(catalog) {
            let message = "a partition was detached, and has come back; changes may be missing";
            findings.push(about_table(&directory, message).for_operator());
        }
        let declined = self.decline(catalog);
        self.take_wishes(&catalog.wishes);
        let mut absorbed = Vec::new();
        for table in self.tables.iter_mut().filter(|table| !table.is_dropped) {
            let oid = table.catalog.oid;
            let found = catalog.table_or_partition(oid);
            let changes = match found {
                Some(found) if declined.contains(&oid) => {
                    let facts = TableProperties { stamp: None, ..found.facts.clone() };
                    table.is_copied = false;
                    table.update(&Found { facts, ..found.clone() }, &self.exclude)
                }
                Some(found) => table.update(found, &self.exclude),
                None => Vec::from_iter(table.is_published().then_some(TableChange::Dropped)),
            };
            if catalog.table(oid).is_none() {
                absorbed.extend(
                    (found.is_some() && table.is_published() && table.is_copied).then_some(oid),
                );
                table.work.is_retired = found.is_some() || !table.is_published();
                (table.is_dropped, table.catalog.stamp) = (true, None);
            }
            for change in changes {
                findings.push(Finding {
                    needs_decision: change != TableChange::Republished,
                    table_change: Some(change),
                    ..about_table(&table.directory, change.message())
                });
            }
        }
        let known = self.tables.len();
        for found in catalog.tables.iter().filter(|found| found.facts.stamp.is_some()) {
            if self.table(found.facts.oid).is_none() && !declined.contains(&found.facts.oid) {
                let table = self.new_table(found, catalog, &absorbed);
                self.tables.push(table);
            }
        }
        self.link_absorbed(&absorbed, catalog);
        for directory in self.exclude_in_heirs(known, catalog) {
            let message = "it inherits an excluded column, which the ledger no longer gets";
            findings.push(about_table(&directory, message).for_operator());
        }
        self.hold_lookalikes(known);
        self.remember_names();
        self.tables.iter_mut().for_each(|table| table.work.former_oid = None);
        self.link_replaced();
        self.hold_copies(catalog);
        findings
    }
}

impl Table {
    pub(crate) fn is_published(&self) -> bool {
        self.catalog.stamp.is_some()
    }

    /// Why its rows cannot be copied or compared now.
    pub(crate) fn unfit(&self) -> Option<&'static str> {
        let mut key =
            self.columns.iter().filter(|column| self.catalog.primary_key.contains(&column.number));
        if self.catalog.primary_key.is_empty() {
            Some("it has no primary key")
        } else if key.any(|column| column.is_excluded || column.is_generated) {
            Some("its primary key has a generated or an excluded column")
        } else if self.catalog.is_filtered {
            Some("the publication has a row filter or a column list for it")
        } else {
            None
        }
    }

    /// Whether its rows can be read now, and may be stored.
    pub(crate) fn is_readable(&self) -> bool {
        self.is_published() && self.unfit().is_none() && self.awaited_secrets().next().is_none()
    }

    /// Whether each row that differs must be written.
    pub(crate) fn wants_all_rows(&self) -> bool {
        !self.is_copied || self.moves_unchecked() || self.work.repairs
    }

    /// Whether all its rows must be compared with the ledger's.
    pub(crate) fn wants_reading(&self) -> bool {
        self.wants_all_rows() || self.work.purges || !self.work.migrating.is_empty()
    }

    /// Whether it is gone, and the catalog does not say what it was like at its end.
    pub(super) fn has_vanished(&self) -> bool {
        self.is_dropped && !self.work.is_retired
    }

    /// Whether the connector has work that needs the stream at a snapshot.
    pub(crate) fn wants_snapshot(&self) -> bool {
        self.wants_copy() || self.work.checks_drop
    }

    pub(crate) fn wants_copy(&self) -> bool {
        self.is_readable()
            && (self.wants_reading() || self.has_new_key() || self.is_repartitioned())
    }

    fn update(&mut self, found: &Found, exclude: &BTreeSet<String>) -> Vec<TableChange> {
        let new =
            TableProperties { primary_key: found.key_after(&self.key), ..found.facts.clone() };
        // The stream may have put rows at a key that is neither the former nor the newest.
        self.work.moves |= self.has_new_key() && self.catalog.primary_key != new.primary_key;
        if self.is_copied
            && (self.work.has_unchecked || found.has_unchecked)
            && self.work.files.as_ref().is_some_and(|file| !found.files.contains(file))
            && self.work.column_stamp.is_some()
            && self.work.column_stamp != found.column_stamp
        {
            self.work.unchecked_before = Some(Lsn::OPEN);
        }
        self.note_partition_names(found);
        self.work.has_unlogged = found.has_unlogged;
        self.work.has_unchecked = found.has_unchecked;
        self.work.column_stamp.clone_from(&found.column_stamp);
        let old = &self.catalog;
        let changes = [
            (old.stamp.is_some() && new.stamp.is_none(), TableChange::Unpublished),
            (new.stamp.is_some() && old.stamp != new.stamp, TableChange::Republished),
            (old.sends_old_rows && !new.sends_old_rows, TableChange::NoOldRows),
        ];
        let is_new = old.oid == 0;
        if !is_new && old.full_name() != new.full_name() {
            self.work.former_names.insert(old.full_name());
        }
        self.catalog = new.clone();
        self.was_deferrable |= new.is_deferrable;
        let stored = self.columns.iter().filter(|column| column.is_kept());
        let stored: Vec<i16> = stored.map(|column| column.number).collect();
        let known: Vec<i16> = self.live_columns().map(|column| column.number).collect();
        self.update_columns(found);
        // Nothing was read from a table whose copy has waited all along.
        let is_held = self.awaited_secrets().next().is_some();
        let late = self.apply_exclusions(exclude);
        self.work.purges |= !is_held && late.iter().any(|one| stored.contains(one));
        if !is_new {
            self.hold_newcomers(&known, found, exclude);
        }
        changes
            .into_iter()
            .filter(|(is_so, _)| *is_so && !is_new)
            .map(|(_, change)| change)
            .collect()
    }

    pub(crate) fn prefix(&self, name: &Name) -> String {
        name.key(&format!("{}/", self.directory))
    }
}
