//! The value of `NAME/schema`: the followed tables, and how they have changed. Pure.
//!
//! A table is known by its OID, and a column by its number. So both may be renamed, and a row keeps its key.

mod columns;
mod names;
mod newcomers;
mod places;
mod secrets;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use self::names::Unfollowed;
pub(crate) use self::places::Sent;
pub(crate) use self::secrets::check_pattern;
use crate::database::catalog::{Catalog, Facts, Found, Publication, Watched};
use crate::lsn::Lsn;
use crate::name::Name;
use crate::position::Finding;
use crate::row::escaped;

/// The message of a finding.
pub(crate) const DROPPED: &str = "the table was dropped";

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
    /// A copy has begun to move its rows to a new primary key. Until one ends, a row may have either key, or both.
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
    /// Its OID before `--start-again`, until the tables are matched. It only adds secrets. Zero on another system.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_oid: Option<u32>,
    /// [`Found::files`] when the newest column was seen first.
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
    /// The folders of the tables whose name it has taken, the oldest first. The command line reads this and the next.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replaces: Vec<String>,
    /// Its rows have had the keys of another primary key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_rekeyed: bool,
    /// It was dropped while the ledger had rows. That is a finding, unless the stream still deletes them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub checks_drop: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Table {
    /// Its rows are below `NAME/FOLDER/`: the table's name when it was first seen.
    pub folder: String,
    /// The ledger has its rows, so its changes apply.
    pub is_copied: bool,
    pub is_dropped: bool,
    /// The columns in the keys. They become those of the primary key at the next copy.
    pub key: Vec<i16>,
    /// The stream may still have changes from a time when the primary key was deferrable.
    pub was_deferrable: bool,
    pub catalog: Facts,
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
            oids: tables.map(|table| table.catalog.oid).collect(),
            patterns: self.chosen.pending.iter().cloned().collect(),
            money: self.chosen.money.clone(),
        }
    }

    pub(crate) fn table(&self, oid: u32) -> Option<&Table> {
        self.tables.iter().find(|table| table.catalog.oid == oid)
    }

    /// Whether a follower that has recorded `self` knows the tables as `merged` does.
    pub(crate) fn is_current(&self, merged: &Schema) -> bool {
        if !self.chosen.names.is_empty() || !self.chosen.left_out.is_empty() {
            return self == merged;
        }
        // The follower is of an earlier release.
        let released = |schema: &Schema| {
            let mut tables = schema.tables.clone();
            for table in &mut tables {
                table.work = Work::default();
                for column in &mut table.columns {
                    (column.shape, column.type_id) = (None, None);
                    column.missing.take_if(|_| column.is_excluded);
                }
            }
            (schema.publication.clone(), tables)
        };
        released(self) == released(merged)
    }

    /// Forgets the OIDs, which mean nothing in another database. Tables are then matched by name, and copied again.
    pub(crate) fn start_again(&mut self) {
        self.remember_names();
        self.publication = Publication::default();
        self.chosen.given_up.clear();
        for table in &mut self.tables {
            if !table.is_dropped {
                table.work.former_oid = Some(table.catalog.oid);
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

    /// Records what the catalog says now. Returns the changes that may have hidden changes of rows.
    pub(crate) fn merge(&mut self, catalog: &Catalog, name: &Name) -> Vec<Finding> {
        let mut findings = Vec::new();
        let (old, new) = (&self.publication, &catalog.publication);
        let mut about_publication =
            |message: &str| findings.push(Finding::new("publication", &name.slot(), message));
        if old.stamp.is_some() && old.stamp != new.stamp {
            about_publication("the publication was altered or dropped; changes may be missing");
        }
        if old.trusts_authors && !new.trusts_authors {
            about_publication(
                "each role may write messages into the WAL again; authors are no longer recorded",
            );
        }
        for column in self.exclude_wished(catalog) {
            about_publication(&format!(
                "its comment excludes {column}, which the ledger no longer gets"
            ));
        }
        self.publication = catalog.publication.clone();
        self.remember_names();
        let declined = self.decline(catalog);
        self.take_wishes(&catalog.wishes);
        for table in self.tables.iter_mut().filter(|table| !table.is_dropped) {
            let messages = match catalog.table(table.catalog.oid) {
                Some(found) if declined.contains(&found.facts.oid) => {
                    let facts = Facts { stamp: None, ..found.facts.clone() };
                    table.is_copied = false;
                    table.update(&Found { facts, ..found.clone() }, &self.exclude)
                }
                Some(found) => table.update(found, &self.exclude),
                None => {
                    (table.is_dropped, table.catalog.stamp) = (true, None);
                    vec![DROPPED]
                }
            };
            let about = name.key(&table.folder);
            findings
                .extend(messages.into_iter().map(|message| Finding::new("table", &about, message)));
        }
        let known = self.tables.len();
        for found in catalog.tables.iter().filter(|found| found.facts.stamp.is_some()) {
            if self.table(found.facts.oid).is_none() && !declined.contains(&found.facts.oid) {
                let table = self.new_table(found, catalog);
                let unfit = table.unfit().map(|why| format!("the table cannot be followed: {why}"));
                findings.extend(
                    unfit.map(|message| Finding::new("table", &name.key(&table.folder), message)),
                );
                self.tables.push(table);
            }
        }
        for folder in self.exclude_in_heirs(known, catalog) {
            let message = "it inherits an excluded column, which the ledger no longer gets";
            findings.push(Finding::new("table", &name.key(&folder), message));
        }
        self.hold_lookalikes(known);
        self.remember_names();
        self.tables.iter_mut().for_each(|table| table.work.former_oid = None);
        self.link_replaced();
        self.hold_copies(catalog);
        findings
    }

    /// A table that was dropped and made again continues the keys and the exclusions of the old one.
    fn new_table(&self, found: &Found, catalog: &Catalog) -> Table {
        let plain = escaped(&found.facts.full_name());
        let is_free = |folder: &str| {
            self.tables.iter().all(|table| table.is_dropped || table.folder != folder)
        };
        let has_its_name = |table: &Table| table.catalog.full_name() == found.facts.full_name();
        let former = (self.tables.iter().rev())
            .filter(|table| table.is_dropped && is_free(&table.folder))
            .filter(|table| has_its_name(table) || table.folder == plain)
            .min_by_key(|table| !has_its_name(table));
        let folder = former.map(|table| table.folder.clone()).unwrap_or_else(|| {
            let numbered = (2..).map(|number| format!("{plain}~{number}"));
            let mut folders = std::iter::once(plain.clone()).chain(numbered);
            folders
                .find(|folder| self.tables.iter().all(|table| table.folder != *folder))
                .unwrap_or_default()
        });
        let mut table = Table { folder, key: found.facts.primary_key.clone(), ..Table::default() };
        table.update(found, &BTreeSet::new());
        let first_name = catalog.wishes.tables.get(&found.facts.oid);
        table
            .work
            .former_names
            .extend(first_name.filter(|name| **name != found.facts.full_name()).cloned());
        self.inherit_secrets(&mut table, catalog);
        table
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
        !self.is_copied
            || self.key != self.catalog.primary_key
            || self.work.moves
            || self.work.repairs
    }

    /// Whether a migration may have changed the text of its keys.
    pub(crate) fn migrates_key(&self) -> bool {
        self.key.iter().any(|number| self.work.migrating.contains(number))
    }

    /// Whether the follower has work that needs the stream at a snapshot.
    pub(crate) fn wants_snapshot(&self) -> bool {
        self.wants_copy() || self.work.checks_drop
    }

    pub(crate) fn wants_copy(&self) -> bool {
        self.is_readable()
            && (self.wants_all_rows() || self.work.purges || !self.work.migrating.is_empty())
    }

    fn update(&mut self, found: &Found, exclude: &BTreeSet<String>) -> Vec<&'static str> {
        let (old, new) = (&self.catalog, &found.facts);
        let lost_partition =
            old.partitions.iter().any(|(oid, stamp)| new.partitions.get(oid) != Some(stamp));
        let changes = [
            (
                old.stamp.is_some() && new.stamp.is_none(),
                "the table was taken out of the publication",
            ),
            (
                new.stamp.is_some() && old.stamp != new.stamp,
                "the table was out of the publication, or filtered; changes may be missing",
            ),
            (
                old.sends_old_rows && !new.sends_old_rows,
                "REPLICA IDENTITY is no longer FULL; old rows cannot be checked",
            ),
            (old.primary_key != new.primary_key, "the primary key was changed or dropped"),
            (lost_partition, "a partition was detached or dropped; changes may be missing"),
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
            .map(|(_, message)| message)
            .collect()
    }

    pub(crate) fn prefix(&self, name: &Name) -> String {
        name.key(&format!("{}/", self.folder))
    }
}
