//! The names that the user chose. The stream follows OIDs, but an application reads names. Pure.

use std::fmt;

use serde::Serialize;

use super::{Chosen, Column, Schema, Table};
use crate::database::catalog::{Catalog, Found, Stray, Wishes};
use crate::row::{escaped, unescaped};

/// A table or a column that the user expects in the ledger, and that is not followed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Unfollowed {
    /// `SCHEMA.TABLE` or `SCHEMA.TABLE.COLUMN`.
    pub name: String,
    /// Why it is expected, or what keeps it out.
    pub reason: String,
}

impl fmt::Display for Unfollowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = format!("{}   not followed: {}", self.name, self.reason);
        f.write_str(&scribe_proof::readable::line(&line))
    }
}

impl Chosen {
    /// The database's administrator can add to `left_out`, but cannot take from `names`.
    pub(super) fn has_given_up(&self, name: &str) -> bool {
        self.left_out.contains(name) && !self.names.contains(name)
    }
}

impl Table {
    pub(super) fn has_had(&self, name: &str) -> bool {
        self.directory == escaped(name)
            || self.catalog.full_name() == name
            || self.work.former_names.contains(name)
    }
}

impl Schema {
    /// The tables that were given up or are like a partition, and that `setup --schema` has published since: it cannot ask the ledger.
    pub(super) fn decline(&mut self, catalog: &Catalog) -> Vec<u32> {
        let mut declined = Vec::new();
        for found @ Found { facts, .. } in &catalog.tables {
            let (oid, name) = (facts.oid, facts.full_name());
            // A table that became a partition is still published, under the name that its root has taken.
            let was_first_partition =
                self.is_detached(oid) && catalog.wishes.tables.get(&oid) != Some(&name);
            if facts.stamp.is_some()
                && (catalog.wishes.unnamed.contains(&oid) || was_first_partition)
                && (self.chosen.given_up.contains(&oid)
                    || self.chosen.left_out.contains(&name)
                    || self.is_like_a_partition(found))
                && !self.chosen.names.contains(&name)
                && !self.table(oid).is_some_and(Table::is_published)
            {
                self.chosen.given_up.insert(oid);
                self.chosen.left_out.insert(name);
                declined.push(oid);
            }
        }
        declined
    }

    /// Notes for each table where the rows are that the application has read under its name before.
    pub(super) fn link_replaced(&mut self) {
        for at in 0..self.tables.len() {
            let (earlier, later) = self.tables.split_at_mut(at);
            let table = &mut later[0];
            let names: Vec<String> = table
                .work
                .former_names
                .iter()
                .cloned()
                .chain([table.catalog.full_name()])
                .collect();
            for other in earlier.iter().filter(|other| names.iter().any(|name| other.has_had(name)))
            {
                for directory in other.work.replaces.iter().chain([&other.directory]) {
                    if *directory != table.directory && !table.work.replaces.contains(directory) {
                        table.work.replaces.push(directory.clone());
                    }
                }
            }
        }
    }

    /// Adds today's name of each published table.
    pub(super) fn remember_names(&mut self) {
        // Earlier releases recorded no names. The directory is the name that the user chose then.
        let is_first = self.chosen.names.is_empty();
        for table in self.tables.iter().filter(|table| table.is_published()) {
            if table.unfit().is_some() && self.chosen.has_given_up(&table.catalog.full_name()) {
                continue;
            }
            let first = is_first.then(|| unescaped(&table.directory));
            self.chosen.names.extend(first.filter(|name| !self.chosen.left_out.contains(name)));
            self.chosen.left_out.remove(&table.catalog.full_name());
            self.chosen.names.insert(table.catalog.full_name());
        }
    }

    /// The database's administrator writes these. So they can add to what is expected, but take no name away.
    pub(super) fn take_wishes(&mut self, wishes: &Wishes) {
        let named = wishes.tables.values().filter(|name| !self.chosen.left_out.contains(*name));
        self.chosen.names.extend(named.cloned());
        self.chosen.schemas.extend(wishes.schemas.iter().cloned());
        self.chosen.left_out.extend(wishes.excluded_tables.iter().cloned());
    }

    /// The user no longer expects this table or column, or says that this excluded column is gone.
    pub(crate) fn give_up(&mut self, name: &str) {
        self.chosen.names.remove(name);
        self.chosen.pending.remove(name);
        self.chosen.left_out.insert(name.to_owned());
        for table in &mut self.tables {
            table.work.lost.retain(|column| column != name);
            table.acquit(name);
            table.work.is_retired |= table.is_dropped && table.catalog.full_name() == name;
        }
    }

    /// All that is expected and not followed. `strays` are the database's candidates.
    pub(crate) fn unfollowed(&self, strays: Vec<Stray>) -> Vec<Unfollowed> {
        let mut all = Vec::new();
        for Stray { oid, name, parent, is_table } in strays {
            let reason = match parent {
                _ if self.chosen.names.contains(&name) && is_table => {
                    "a followed table had this name, and this one is not in the publication"
                        .to_owned()
                }
                _ if self.chosen.names.contains(&name) => {
                    "a followed table had this name, which is now a view or a foreign table"
                        .to_owned()
                }
                _ if self.chosen.left_out.contains(&name) || self.is_detached(oid) => continue,
                Some(parent) => format!("it inherits from {parent}, whose SELECT shows its rows"),
                None => "it is in a schema that setup has named".to_owned(),
            };
            all.push(Unfollowed { name, reason });
        }
        for table in self.published() {
            let name = table.catalog.full_name();
            let unfit = table.unfit().filter(|_| !self.chosen.has_given_up(&name));
            let unlogged = "a partition is unlogged or foreign, so its changes are not in the WAL; set it LOGGED, or detach it";
            let reasons = unfit
                .into_iter()
                .chain(table.work.has_unlogged.then_some(unlogged))
                .map(str::to_owned);
            all.extend(
                reasons
                    .chain(table.why_held())
                    .map(|reason| Unfollowed { name: name.clone(), reason }),
            );
            for (_, name) in table.suspects() {
                let reason = format!(
                    "it may have had the name of an excluded column; name it with --exclude-column, \
                     or pass `--give-up {name}` to compare if it has no secret"
                );
                all.push(Unfollowed { name, reason });
            }
            for column in table.live_columns().filter(|column| self.hides_name(table, column)) {
                let name = format!("{name}.{}", column.names[0]);
                if !self.chosen.left_out.contains(&name) {
                    let reason =
                        "a followed column had this name, and this one is generated or excluded";
                    all.push(Unfollowed { name, reason: reason.to_owned() });
                }
            }
        }
        all
    }

    /// Whether a column that is left out has taken the name of one that was recorded.
    fn hides_name(&self, table: &Table, column: &Column) -> bool {
        let name = &column.names[0];
        !column.is_kept() && !self.excludes(&table.catalog, name) && table.keeps(name)
    }
}
