//! Excluded columns. An exclusion fails closed: where a secret may have another name, the copy waits. Pure.

use std::collections::BTreeSet;

use super::{Column, Schema, Table};
use crate::database::catalog::{Catalog, Facts, Named};
use crate::error::{Error, Result};
use crate::row::escaped;

/// Whether `COLUMN`, `TABLE.COLUMN` or `SCHEMA.TABLE.COLUMN` means this column.
fn means(pattern: &str, table: &Facts, column: &str) -> bool {
    let before = pattern.strip_suffix(column);
    let table_name = before.and_then(|before| before.strip_suffix('.'));
    before == Some("")
        || table_name.is_some_and(|name| name == table.name || name == table.full_name())
}

/// The columns that a pattern means. One with a typing error is refused: it would let the secret in.
pub(crate) fn check_pattern<'a>(pattern: &str, columns: &'a [Named]) -> Result<Vec<&'a Named>> {
    let found: Vec<&Named> = columns.iter().filter(|column| column.pattern == pattern).collect();
    if found.is_empty() {
        return Err(Error::input(format!(
            "--exclude-column names no column of a table: `{pattern}`"
        ))
        .hint("write COLUMN, TABLE.COLUMN or SCHEMA.TABLE.COLUMN, without quotes"));
    }
    // A bare name may also fit the key of a table that the user does not want to follow.
    let is_meant = |column: &&&Named| column.is_published || found.iter().all(|one| one.is_key);
    match found.iter().filter(is_meant).find(|column| column.is_key) {
        Some(key) => Err(Error::input(format!(
            "--exclude-column cannot leave out `{pattern}`: `{}` is in the primary key",
            key.name
        ))),
        None => Ok(found),
    }
}

/// Which of the columns that were lost is most likely `name`, by the same table or the same column's name.
fn closest<'a>(lost: impl Iterator<Item = &'a String>, name: &str) -> Option<String> {
    let (table, column) = name.rsplit_once('.')?;
    let is_near =
        |old: &&String| old.rsplit_once('.').is_some_and(|(t, c)| t == table || c == column);
    let shared = |old: &&String| old.bytes().zip(name.bytes()).take_while(|(a, b)| a == b).count();
    lost.filter(is_near).max_by_key(shared).cloned()
}

/// Today's name of a column that `setup` has excluded, if that is another one.
fn renamed(name: &str, catalog: &Catalog) -> Option<String> {
    let (oid, number) = catalog.wishes.places.get(name)?;
    let table = catalog.table(*oid)?;
    let column = table.columns.iter().find(|column| column.number == *number)?;
    Some(format!("{}.{}", table.facts.full_name(), column.name)).filter(|today| today != name)
}

impl Schema {
    pub(crate) fn excludes(&self, table: &Facts, column: &str) -> bool {
        self.exclude.iter().any(|pattern| means(pattern, table, column))
    }

    /// Adds columns to leave out. `catalog` must have been asked for these patterns.
    pub(crate) fn exclude(&mut self, patterns: &[String], catalog: &Catalog) -> Result<()> {
        for pattern in patterns {
            if self.exclude.insert(pattern.clone()) {
                for column in check_pattern(pattern, &catalog.named)? {
                    self.expect_secret(&column.name, catalog);
                }
            }
        }
        Ok(())
    }

    /// Adds the exclusions of `setup`. Returns those that take a column from a table that the ledger has.
    pub(super) fn exclude_wished(&mut self, catalog: &Catalog) -> Vec<String> {
        let mut taken = Vec::new();
        let wishes = &catalog.wishes;
        for pattern in wishes.excluded_columns.iter().chain(&wishes.patterns) {
            if !self.exclude.contains(pattern) {
                let (typed, today) = (pattern, renamed(pattern, catalog));
                let (pattern, is_renamed) = (today.as_ref().unwrap_or(typed), today.is_some());
                let is_taken = |table: &Table| {
                    let found = catalog.table(table.catalog.oid).filter(|_| table.is_copied);
                    found.is_some_and(|found| {
                        found.columns.iter().any(|column| {
                            means(pattern, &found.facts, &column.name)
                                && !self.excludes(&found.facts, &column.name)
                        })
                    })
                };
                // One that fits no column yet could take a column later.
                let is_unknown = taken.is_empty() && !catalog.has_column(pattern) && !is_renamed;
                taken.extend(
                    (is_unknown || self.tables.iter().any(is_taken)).then(|| pattern.clone()),
                );
                self.exclude.extend([typed.clone(), pattern.clone()]);
                if wishes.excluded_columns.contains(typed) {
                    self.expect_secret(pattern, catalog);
                }
            }
        }
        taken
    }

    /// A newly named secret stands for one that has vanished, if there is one near it.
    fn expect_secret(&mut self, name: &str, catalog: &Catalog) {
        let vanished = self.chosen.pending.iter().filter(|old| !catalog.has_column(old));
        if let Some(old) = closest(vanished, name) {
            self.chosen.pending.remove(&old);
        }
        self.chosen.pending.insert(name.to_owned());
    }

    /// Holds each first copy back while a secret that was named beforehand is nowhere in the database.
    pub(super) fn hold_copies(&mut self, catalog: &Catalog) {
        let tables = &mut self.tables;
        self.chosen.pending.retain(|name| {
            !tables.iter().filter(|table| !table.is_dropped).any(|table| {
                table.columns.iter().any(|column| {
                    column.is_excluded
                        && column.names.iter().any(|one| means(name, &table.catalog, one))
                })
            })
        });
        let vanished = || self.chosen.pending.iter().filter(|name| !catalog.has_column(name));
        for table in tables.iter_mut().filter(|table| !table.is_dropped) {
            table.work.vanished = vanished().filter(|_| !table.is_copied).cloned().collect();
        }
    }

    /// A new table takes the secrets of the tables that had its name or its keys, or that it may be under another name.
    pub(super) fn inherit_secrets(&self, table: &mut Table, catalog: &Catalog) {
        let (name, mut lost) = (table.catalog.full_name(), BTreeSet::new());
        let has_had = |other: &Table, name: &String| {
            other.folder == escaped(name)
                || other.catalog.full_name() == *name
                || other.work.former_names.contains(name)
        };
        let is_former = |other: &&Table| {
            other.folder == table.folder
                || table.work.former_names.iter().chain([&name]).any(|name| has_had(other, name))
        };
        let mut formers: Vec<&Table> = self.tables.iter().filter(is_former).collect();
        // Of those, only the last one can lose a secret: the user has answered for the others.
        let last = formers.len().saturating_sub(1);
        let is_gone = |other: &Table| {
            catalog.tables.iter().all(|found| found.facts.full_name() != other.catalog.full_name())
        };
        let has_oid = |oid| catalog.table(oid).is_some();
        let may_be_it = |other: &&Table| {
            other.work.former_oid.is_some_and(|oid| {
                oid == table.catalog.oid || (formers.is_empty() && !has_oid(oid) && is_gone(other))
            })
        };
        let renamed: Vec<&Table> = self.tables.iter().filter(may_be_it).collect();
        formers.extend(renamed);
        let known = || formers.iter().flat_map(|former| &former.columns);
        let was = |column: &Column, old: &Column| old.names.contains(&column.names[0]);
        let has_new = table.columns.iter().any(|column| !known().any(|old| was(column, old)));
        for column in &mut table.columns {
            column.is_excluded = known().any(|old| old.is_excluded && was(column, old));
        }
        for former in &formers[last..] {
            let columns = former.work.lost.iter().filter_map(|old| old.rsplit_once('.'));
            lost.extend(columns.map(|(_, column)| format!("{name}.{column}")));
            for secret in former.live_columns().filter(|column| column.is_excluded) {
                // A column of that name in another place may be new, and the secret may be renamed.
                let is_it = |column: &Column| {
                    was(column, secret) && (column.number == secret.number || !has_new)
                };
                if !table.columns.iter().any(is_it) {
                    lost.insert(format!("{name}.{}", secret.names[0]));
                }
            }
        }
        // A migration may have made it as a copy of another table.
        for other in self.tables.iter().filter(|other| other.is_copied && formers.is_empty()) {
            let find = |old: &Column| table.columns.iter().find(|column| was(column, old));
            if 2 * other.live_columns().filter_map(find).count() > other.live_columns().count() {
                let suspects = other.live_columns().filter(|old| old.is_excluded).filter_map(find);
                let suspects =
                    suspects.filter(|column| !self.excludes(&table.catalog, &column.names[0]));
                lost.extend(suspects.map(|column| format!("{name}.{}", column.names[0])));
            }
        }
        table.work.lost = lost.into_iter().collect();
        let stored = |column: &Column| known().any(|old| old.is_kept() && was(column, old));
        let late = table.apply_exclusions(&self.exclude);
        table.work.purges =
            table.columns.iter().any(|one| late.contains(&one.number) && stored(one))
                || formers.iter().any(|former| former.work.purges);
    }
}

impl Table {
    /// Returns the columns that were not excluded before.
    pub(super) fn apply_exclusions(&mut self, patterns: &BTreeSet<String>) -> Vec<i16> {
        let mut new = Vec::new();
        // A pattern names table and column as they were called then.
        let secrets = self.columns.iter().filter(|column| column.is_excluded);
        let secrets: Vec<String> = secrets.flat_map(|column| column.names.clone()).collect();
        let former = self.work.former_names.iter().filter_map(|name| name.split_once('.'));
        let former = former.map(|(schema, name)| Facts {
            schema: schema.to_owned(),
            name: name.to_owned(),
            ..Facts::default()
        });
        let former: Vec<Facts> = former.collect();
        for column in &mut self.columns {
            let name = &column.names[0];
            let fitting = || {
                patterns.iter().filter(|pattern| {
                    former.iter().chain([&self.catalog]).any(|table| means(pattern, table, name))
                })
            };
            if !column.is_excluded
                && !column.is_dropped
                && (fitting().next().is_some() || secrets.contains(name))
            {
                // Only a pattern that names this table says where its lost secret is.
                if fitting().any(|pattern| pattern != name) {
                    let full = format!("{}.{name}", self.catalog.full_name());
                    let found = closest(self.work.lost.iter(), &full);
                    self.work.lost.retain(|old| Some(old) != found.as_ref());
                }
                column.is_excluded = true;
                new.push(column.number);
            }
            // A default is a value of rows.
            column.missing.take_if(|_| column.is_excluded);
        }
        new
    }

    /// The excluded columns for which its copy waits.
    pub(crate) fn awaited_secrets(&self) -> impl Iterator<Item = &String> {
        self.work.lost.iter().chain(&self.work.vanished)
    }

    /// Why its copy waits for a person.
    pub(crate) fn why_held(&self) -> Option<String> {
        let secret = self.awaited_secrets().next()?;
        Some(format!(
            "its copy waits, because it may have the secret {secret}, also under another name; \
             name that column with --exclude-column, or pass `--give-up {secret}` to compare if there is none"
        ))
    }
}
