//! Excluded columns. An exclusion fails closed: where a secret may have another name, the copy waits. Pure.

use std::collections::BTreeSet;

use super::{Column, Schema, Sent, Table};
use crate::database::catalog::{Catalog, Found, Named, TableProperties};
use crate::error::{Error, Result};

/// Whether `COLUMN`, `TABLE.COLUMN` or `SCHEMA.TABLE.COLUMN` means this column.
fn means(pattern: &str, table: &TableProperties, column: &str) -> bool {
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
        .hint("write COLUMN, TABLE.COLUMN or SCHEMA.TABLE.COLUMN, without quotes. A dropped column is known only to `follow --exclude-column`"));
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
    pub(crate) fn excludes(&self, table: &TableProperties, column: &str) -> bool {
        self.exclude.iter().any(|pattern| means(pattern, table, column))
    }

    /// Adds columns to leave out. `catalog` must have been asked for these patterns.
    pub(crate) fn exclude(&mut self, patterns: &[String], catalog: &Catalog) -> Result<()> {
        for pattern in patterns {
            if !self.exclude.insert(pattern.clone()) {
                continue;
            }
            let mut is_of_past = false;
            for table in self.tables.iter_mut().filter(|table| !table.is_dropped) {
                is_of_past |= table.exclude_dropped(pattern, catalog);
            }
            if !is_of_past || catalog.has_column(pattern) {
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
                let is_short = |full: &String| {
                    full.ends_with(&format!(".{typed}")) && renamed(full, catalog).is_some()
                };
                let is_unknown = taken.is_empty()
                    && !catalog.has_column(pattern)
                    && !is_renamed
                    && !wishes.excluded_columns.iter().any(is_short);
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
            // The secret of an excluded table matters only if this is that table under a new name, or has such a column.
            let may_have = |name: &&String| {
                name.rsplit_once('.').is_none_or(|(owner, column)| {
                    !self.chosen.has_given_up(owner)
                        || catalog
                            .wishes
                            .places
                            .get(*name)
                            .is_some_and(|it| it.0 == table.catalog.oid)
                        || table.keeps(&column.to_owned())
                })
            };
            table.work.vanished =
                vanished().filter(|_| !table.is_copied).filter(may_have).cloned().collect();
            // The default of the awaited secret is a value of rows. The catalog keeps each default for a later read.
            let held = catalog
                .table(table.catalog.oid)
                .filter(|_| table.awaited_secrets().next().is_some());
            for found in
                held.iter().flat_map(|held| &held.columns).filter(|found| found.missing.is_some())
            {
                table
                    .columns
                    .iter_mut()
                    .filter(|column| column.number == found.number)
                    .for_each(|column| column.missing = None);
            }
        }
    }

    /// Whether `table` has most columns of `other`, and not just those that any table has: a key, times, and the like.
    fn looks_copied(&self, table: &Table, other: &Table) -> bool {
        let has = |table: &Table, old: &Column| {
            table.live_columns().any(|one| old.names.contains(&one.names[0]))
        };
        let shared = other.live_columns().filter(|old| has(table, old)).count();
        if 2 * shared <= other.live_columns().count() {
            return false;
        }
        let rest = || {
            self.tables
                .iter()
                .filter(|one| one.catalog.oid != table.catalog.oid && one.work.former_oid.is_none())
        };
        let is_usual = |old: &Column| {
            let having = rest().filter(|one| has(one, old)).count();
            other.key.contains(&old.number)
                || old.kind == "date"
                || old.kind.starts_with("timestamp")
                || (having > 2 && 2 * having > rest().count())
        };
        let own: Vec<&Column> =
            other.live_columns().filter(|old| !old.is_excluded && !is_usual(old)).collect();
        shared == table.columns.len()
            || 2 * own.iter().filter(|old| has(table, old)).count() >= own.len()
    }

    /// A backup or a migration may have made a table as a copy of one with a secret. Those from `known` on are new.
    pub(super) fn hold_lookalikes(&mut self, known: usize) {
        for at in known..self.tables.len() {
            let table = &self.tables[at];
            let mut lost: BTreeSet<String> = table.work.lost.iter().cloned().collect();
            // The user has answered for the columns of its predecessors.
            let is_settled = |name: &String| {
                self.tables[..known].iter().any(|old| old.keeps(name) && table.succeeds(old))
            };
            for other in &self.tables {
                for secret in other.live_columns().filter(|old| old.is_excluded) {
                    let names = table
                        .columns
                        .iter()
                        .filter(|one| !one.is_excluded)
                        .map(|one| &one.names[0]);
                    for name in names.filter(|name| secret.names.contains(name)) {
                        if !is_settled(name) && self.looks_copied(table, other) {
                            lost.insert(format!("{}.{name}", table.catalog.full_name()));
                        }
                    }
                }
            }
            self.tables[at].work.lost = lost.into_iter().collect();
        }
    }

    /// The names that are excluded in the ancestors of a table, whether those are followed or not.
    fn secrets_above(&self, found: &Found) -> Vec<String> {
        let mut names = Vec::new();
        for (oid, schema, name) in &found.ancestors {
            for prefix in [format!("{name}."), format!("{schema}.{name}.")] {
                let columns =
                    self.exclude.iter().filter_map(|one| one.strip_prefix(prefix.as_str()));
                names.extend(columns.map(str::to_owned));
            }
            if let Some(parent) = self.table(*oid) {
                let columns = parent.live_columns().map(|column| &column.names[0]);
                names.extend(
                    columns.filter(|one| parent.is_secret_name(&self.exclude, one)).cloned(),
                );
            }
        }
        names
    }

    /// A table's `SELECT` shows the rows of its heirs, so its exclusions hold for them. Tables from `known` on are new.
    /// Returns the directories of the copied tables that lose a column.
    pub(super) fn exclude_in_heirs(&mut self, known: usize, catalog: &Catalog) -> Vec<String> {
        let mut taken = Vec::new();
        for found in catalog.tables.iter().filter(|found| !found.ancestors.is_empty()) {
            let Some(at) = self.place_of(found.facts.oid) else { continue };
            for name in self.secrets_above(found) {
                let table = &self.tables[at];
                if table.is_secret_name(&self.exclude, &name) {
                    continue;
                }
                let is_stored = self.tables[..known].iter().any(|old| {
                    old.directory == table.directory && old.keeps(&name) && old.why_held().is_none()
                });
                self.exclude.insert(format!("{}.{name}", found.facts.full_name()));
                let table = &mut self.tables[at];
                if !table.apply_exclusions(&self.exclude).is_empty() && is_stored {
                    table.work.purges = true;
                    taken.extend(table.is_copied.then(|| table.directory.clone()));
                }
            }
        }
        taken.dedup();
        taken
    }

    /// A new table takes the secrets of the tables that had its name or its keys, or that it may be under another name.
    pub(super) fn inherit_secrets(&self, table: &mut Table, catalog: &Catalog) {
        let (name, mut lost) = (table.catalog.full_name(), BTreeSet::new());
        let is_former = |other: &&Table| table.succeeds(other);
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
        table.work.lost = lost.into_iter().collect();
        let stored = |column: &Column| known().any(|old| old.is_kept() && was(column, old));
        let late = table.apply_exclusions(&self.exclude);
        table.work.purges =
            table.columns.iter().any(|one| late.contains(&one.number) && stored(one))
                || formers.iter().any(|former| former.work.purges);
    }
}

impl Table {
    /// Whether `other` has had its keys, or one of its names.
    fn succeeds(&self, other: &Table) -> bool {
        other.directory == self.directory
            || other.has_had(&self.catalog.full_name())
            || self.work.former_names.iter().any(|name| other.has_had(name))
    }

    /// Stored rows still have a dropped column. Returns whether the pattern means one, and then lets the next copy remove it.
    fn exclude_dropped(&mut self, pattern: &str, catalog: &Catalog) -> bool {
        let patterns = BTreeSet::from([pattern.to_owned()]);
        // After a restore the OID may mean another table, and then only the schema counts.
        let today =
            catalog.table(self.catalog.oid).filter(|found| found.facts.stamp == self.catalog.stamp);
        let is_meant = |column: &&Column| {
            let is_gone = today
                .is_some_and(|found| found.columns.iter().all(|live| live.number != column.number));
            (column.is_dropped || is_gone)
                && column.names.iter().any(|name| self.fitting(&patterns, name).next().is_some())
        };
        let numbers =
            Vec::from_iter(self.columns.iter().filter(is_meant).map(|column| column.number));
        for column in self.columns.iter_mut().filter(|column| numbers.contains(&column.number)) {
            self.work.purges |= column.is_kept();
            column.is_excluded = true;
            column.missing = None;
        }
        !numbers.is_empty()
    }

    /// Whether a column that has had this name is stored.
    pub(super) fn keeps(&self, name: &String) -> bool {
        self.columns.iter().any(|column| column.is_kept() && column.names.contains(name))
    }

    /// The patterns that mean a column of this name. A pattern names the table as it was called then.
    pub(super) fn fitting<'a>(
        &'a self,
        patterns: &'a BTreeSet<String>,
        column: &'a str,
    ) -> impl Iterator<Item = &'a String> {
        patterns.iter().filter(move |pattern| {
            let table = pattern.strip_suffix(column).and_then(|before| before.strip_suffix('.'));
            let was = |table: &str| {
                let mut former = self.work.former_names.iter();
                former.any(|name| {
                    name == table || name.split_once('.').is_some_and(|(_, name)| name == table)
                })
            };
            means(pattern, &self.catalog, column) || table.is_some_and(was)
        })
    }

    /// A column that has such a name once is excluded for good, whether the catalog shows that or the stream.
    pub(super) fn is_secret_name(&self, patterns: &BTreeSet<String>, name: &String) -> bool {
        let is_secret =
            |one: &&Column| one.is_excluded && !self.work.suspects.contains(&one.number);
        self.fitting(patterns, name).next().is_some()
            || self.columns.iter().filter(is_secret).any(|one| one.names.contains(name))
    }

    /// Excludes each column that has, or may have, the name of a secret in the stream.
    pub(super) fn learn_secrets(&mut self, sent: &Sent, schema: &Schema) {
        let mut found = Vec::new();
        for (name, place) in sent.names.iter().zip(self.place(sent, &schema.exclude)) {
            if place.is_secret && self.is_secret_name(&schema.exclude, name) {
                found.extend(
                    place.numbers.iter().map(|number| (*number, name, place.numbers.len() == 1)),
                );
            }
        }
        for (number, name, is_sure) in found {
            match self.columns.binary_search_by_key(&number, |column| column.number) {
                Ok(at) => {
                    let column = &mut self.columns[at];
                    let full = format!("{}.{}", self.catalog.full_name(), column.names[0]);
                    if is_sure {
                        self.work.suspects.remove(&number);
                    } else if column.is_excluded
                        || schema.chosen.left_out.contains(&full)
                        || self.catalog.primary_key.contains(&number)
                    {
                        continue;
                    } else {
                        self.work.suspects.insert(number);
                    }
                    (column.is_excluded, column.missing) = (true, None);
                }
                // It came and went unseen, and later rows may have it under another name.
                Err(at) if number <= self.width() || (self.is_dropped && is_sure) => {
                    let (names, is_excluded, is_dropped) = (vec![name.clone()], true, true);
                    self.columns.insert(
                        at,
                        Column { number, names, is_excluded, is_dropped, ..Column::default() },
                    );
                }
                Err(_) => {}
            }
        }
    }

    /// Number and full name of each column about which a person must decide.
    pub(super) fn suspects(&self) -> impl Iterator<Item = (i16, String)> {
        let columns = self.live_columns().filter(|one| self.work.suspects.contains(&one.number));
        columns.map(|one| (one.number, format!("{}.{}", self.catalog.full_name(), one.names[0])))
    }

    /// The suspect of this name has no secret, so its values are read.
    pub(super) fn acquit(&mut self, name: &str) {
        let numbers: BTreeSet<i16> =
            self.suspects().filter(|one| one.1 == name).map(|one| one.0).collect();
        self.let_in(&numbers);
    }

    pub(super) fn let_in(&mut self, numbers: &BTreeSet<i16>) {
        self.work.altered.retain(|(number, _)| !numbers.contains(number));
        for column in self.columns.iter_mut().filter(|one| numbers.contains(&one.number)) {
            column.is_excluded = false;
            self.work.suspects.remove(&column.number);
        }
        self.migrate(numbers);
    }

    /// Returns the columns that were not excluded before.
    pub(super) fn apply_exclusions(&mut self, patterns: &BTreeSet<String>) -> Vec<i16> {
        let mut new = Vec::new();
        for at in 0..self.columns.len() {
            let name = self.columns[at].names[0].clone();
            let is_secret = self.is_secret_name(patterns, &name);
            let names_table = self.fitting(patterns, &name).any(|pattern| *pattern != name);
            let column = &mut self.columns[at];
            if is_secret {
                self.work.suspects.remove(&column.number);
            }
            if is_secret && !column.is_excluded && !column.is_dropped {
                // Only a pattern that names this table says where its lost secret is.
                if names_table {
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
            "its copy waits, because it may have the secret {secret}, also under another name, and its changes are not recorded; \
             name that column with --exclude-column, or pass `--give-up {secret}` to compare if there is none"
        ))
    }
}
