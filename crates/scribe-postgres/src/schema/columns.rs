//! How the columns of a table change, and which of them a row of the stream has. Pure.
//!
//! A migration can change what rows show without a change in the stream. Its columns are *migrating* from when the
//! follower sees it until the rows are read again. A difference in them is recorded as a migration, in others as ever.

use std::collections::BTreeSet;

use super::{Column, Table};
use crate::database::catalog::{Found, FoundColumn, MONEY};
use crate::name::Name;
use crate::row::{Cell, Field, Layout};

/// Whether each value has the same text in both types. Then a value that differs was changed.
fn keeps_text(old: &str, new: &str) -> bool {
    let is_integer = |kind| ["smallint", "integer", "bigint"].contains(&kind);
    let is_text = |kind: &str| {
        kind == "text" || (kind.starts_with("character varying") && !kind.ends_with("[]"))
    };
    old == new || (is_integer(old) && is_integer(new)) || (is_text(old) && is_text(new))
}

/// The one unknown place that the column with this number can have, between the places that are known.
fn only_place(placed: &[Option<&Column>], number: i16) -> Option<usize> {
    let numbers =
        || placed.iter().enumerate().filter_map(|(at, column)| Some((at, (*column)?.number)));
    let before = numbers().rfind(|(_, other)| *other <= number);
    let (first, previous) = before.map_or((0, 0), |(at, other)| (at + 1, other));
    let end = numbers().find(|(_, other)| *other > number).map_or(placed.len(), |(at, _)| at);
    (previous != number && first < end && (first + 1 == end || previous + 1 == number))
        .then_some(first)
}

impl Column {
    pub(super) fn is_kept(&self) -> bool {
        !self.is_excluded && !self.is_generated
    }

    /// Whether the values of this known column may have another text now.
    fn is_recast(&self, found: &FoundColumn) -> bool {
        // Earlier releases recorded no shape, and the spelled schema has no type either.
        let is_reshaped = match (&self.shape, &found.shape) {
            (None, new) => new.as_ref().is_some_and(|new| new.contains(MONEY)),
            (old, new) => old != new,
        };
        let was_left_out = self.is_generated && found.generated.is_empty();
        was_left_out
            || (!self.kind.is_empty() && (is_reshaped || !keeps_text(&self.kind, &found.kind)))
    }
}

impl Table {
    /// Takes the columns of the catalog, and notes those that migrate.
    pub(super) fn update_columns(&mut self, found: &Found) {
        let (mut migrating, mut named) = (BTreeSet::new(), Vec::new());
        // A rewrite fills a new column, and makes the catalog forget its default.
        let is_rewritten = self.work.files.as_ref() != Some(&found.files);
        for column in &mut self.columns {
            column.is_dropped = found.columns.iter().all(|found| found.number != column.number);
        }
        let mut follows_gap = false;
        for new in &found.columns {
            let at = self.columns.partition_point(|column| column.number < new.number);
            let is_new = self.columns.get(at).is_none_or(|column| column.number != new.number);
            if is_new {
                self.columns.insert(at, Column { number: new.number, ..Column::default() });
                self.work.files = Some(found.files.clone());
            }
            // A column before it came and went unseen, perhaps with the same name.
            follows_gap |= is_new
                && self.columns[..at].last().is_some_and(|last| last.number + 1 != new.number);
            let column = &mut self.columns[at];
            if follows_gap
                || column.is_recast(new)
                || (is_new && is_rewritten && new.missing.is_none())
            {
                migrating.insert(new.number);
            }
            if column.names.first() != Some(&new.name) {
                named.push(new.number);
                column.names.retain(|name| *name != new.name);
                column.names.insert(0, new.name.clone());
            }
            column.kind.clone_from(&new.kind);
            column.type_id = Some(new.type_id);
            column.shape.clone_from(&new.shape);
            column.missing = new.missing.clone().or(column.missing.take());
            column.is_generated = !new.generated.is_empty();
        }
        // A stored row does not say which column a name meant.
        for column in self.columns.iter().filter(|column| named.contains(&column.number)) {
            for other in self.columns.iter().filter(|other| other.number != column.number) {
                if other.names.iter().any(|name| column.names.contains(name)) {
                    migrating.extend([column.number, other.number]);
                }
            }
        }
        self.migrate(&migrating);
    }

    /// Marks these columns, as far as the ledger has their values.
    pub(crate) fn migrate(&mut self, numbers: &BTreeSet<i16>) {
        let kept = self.columns.iter().filter(|column| column.is_kept() && !column.is_dropped);
        let kept = kept.map(|column| column.number).filter(|number| numbers.contains(number));
        self.work.migrating.extend(kept.filter(|_| self.is_copied));
    }

    pub(super) fn live_columns(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| !column.is_dropped)
    }

    /// `None` unless the stream has today's columns. It has generated ones only from PostgreSQL 18 on.
    fn current(&self, names: &[String]) -> Option<Vec<Option<&Column>>> {
        let sent = |column: &&Column| !column.is_generated || names.contains(&column.names[0]);
        let columns: Vec<&Column> = self.live_columns().filter(sent).collect();
        columns
            .iter()
            .map(|column| &column.names[0])
            .eq(names)
            .then(|| columns.into_iter().map(Some).collect())
    }

    /// The column for each name of the stream. `None` for a name that came and went between two reads of the catalog.
    fn place(&self, names: &[String]) -> Vec<Option<&Column>> {
        self.current(names).unwrap_or_else(|| {
            // The stream has the columns in the order of their numbers.
            let mut after = 0;
            let column = |name| {
                let mut later = self.columns.iter().filter(|column| column.number > after);
                let column = later.find(|column| column.names.contains(name))?;
                after = column.number;
                Some(column)
            };
            let mut placed: Vec<_> = names.iter().map(column).collect();
            // A column of the key is in each row, whatever it was called.
            for key in self.live_columns().filter(|column| self.key.contains(&column.number)) {
                if let Some(at) = only_place(&placed, key.number) {
                    placed[at] = Some(key);
                }
            }
            placed
        })
    }

    /// For each place, whether a secret may be there under a name that was never recorded for it.
    fn may_be_secret(&self, placed: &[Option<&Column>]) -> Vec<bool> {
        let is_placed =
            |secret: &Column| placed.iter().flatten().any(|one| one.number == secret.number);
        let missed = || self.columns.iter().filter(|one| one.is_excluded && !is_placed(one));
        let unknown = placed.iter().position(Option::is_none);
        let may_be = |(at, column): (usize, &Option<&Column>)| match column {
            None => missed().next().is_some(),
            // The secret may have borrowed the name of a column that is gone, or of a later one.
            Some(column) => missed().filter(|secret| !secret.is_dropped).any(|secret| {
                let is_displaced =
                    secret.number < column.number && unknown.is_some_and(|first| at < first);
                is_displaced || (column.is_dropped && !self.key.contains(&column.number))
            }),
        };
        placed.iter().enumerate().map(may_be).collect()
    }

    /// The columns whose values the ledger will lack, or have under another name, after rows with these names.
    pub(crate) fn misplaced(&self, names: &[String]) -> BTreeSet<i16> {
        let placed = self.place(names);
        let is_known =
            |at: &usize| placed[*at].is_some_and(|column| column.names.contains(&names[*at]));
        let (known, unknown): (Vec<usize>, Vec<usize>) = (0..names.len()).partition(is_known);
        if unknown.is_empty() {
            return BTreeSet::new();
        }
        let is_taken = |at: &usize| self.columns.iter().any(|one| one.names.contains(&names[*at]));
        let (is_mixed, may_be_secret) = (unknown.iter().any(is_taken), self.may_be_secret(&placed));
        let sure = known
            .into_iter()
            .filter(|at| !may_be_secret[*at])
            .filter_map(|at| Some(placed[at]?.number));
        let sure: Vec<i16> = sure.filter(|number| !is_mixed || self.key.contains(number)).collect();
        self.live_columns().map(|column| column.number).filter(|one| !sure.contains(one)).collect()
    }

    /// The columns that had another type in the stream than they have now, as before a migration was taken back.
    pub(crate) fn retyped(&self, names: &[String], types: &[(u32, i32)]) -> BTreeSet<i16> {
        // The OIDs of the integers, and those of `text` and `varchar`. See `keeps_text`.
        let families: [&[u32]; 2] = [&[20, 21, 23], &[25, 1_043]];
        let differs = |now: (u32, i32), then: (u32, i32)| {
            now != then
                && !families.iter().any(|oids| oids.contains(&now.0) && oids.contains(&then.0))
        };
        let pairs = self.place(names).into_iter().zip(types);
        pairs
            .filter_map(|(column, then)| differs(column?.type_id?, *then).then_some(column?.number))
            .collect()
    }

    /// The layout of rows with today's columns. Only a dropped table can lack its key by the time of its copy.
    pub(crate) fn layout(&self, name: &Name) -> Layout {
        let names: Vec<String> =
            self.live_columns().map(|column| column.names[0].clone()).collect();
        let mut layout = self
            .layout_of(&names, name)
            .unwrap_or_else(|| Layout { prefix: self.prefix(name), ..Layout::default() });
        layout.fields.iter_mut().for_each(|field| field.is_migrating &= !self.is_dropped);
        layout
    }

    /// The layout of rows from a time when the columns had these names. `None` if no key is among them.
    pub(crate) fn layout_of(&self, names: &[String], name: &Name) -> Option<Layout> {
        let columns = self.place(names);
        let may_be_secret = self.may_be_secret(&columns);
        let place = |number: &i16| {
            let is_it = |column: &Option<&Column>| column.is_some_and(|one| one.number == *number);
            columns.iter().position(is_it).filter(|at| !may_be_secret[*at])
        };
        let key_of = |numbers: &[i16]| numbers.iter().map(place).collect::<Option<Vec<_>>>();
        // Once the column of the old key is dropped, the new key serves until the rows have moved.
        let new_key = || key_of(&self.catalog.primary_key).filter(|_| self.unfit().is_none());
        let is_rekeyed = self.key != self.catalog.primary_key && self.unfit().is_none();
        let field = |((name, column), may_be_secret): ((&String, &Option<&Column>), &bool)| Field {
            name: name.clone(),
            aliases: column
                .iter()
                .flat_map(|column| &column.names)
                .filter(|alias| *alias != name)
                .cloned()
                .collect(),
            missing: column.map(|column| column.missing.clone().map_or(Cell::Null, Cell::Text)),
            is_kept: !may_be_secret && column.is_none_or(Column::is_kept),
            // The catalog no longer says what became of an unknown column, or of a dropped column or table.
            is_migrating: is_rekeyed
                || self.is_dropped
                || column
                    .is_none_or(|one| one.is_dropped || self.work.migrating.contains(&one.number)),
        };
        Some(Layout {
            prefix: self.prefix(name),
            fields: names.iter().zip(&columns).zip(&may_be_secret).map(field).collect(),
            key: key_of(&self.key).or_else(new_key)?,
            is_deferrable: self.was_deferrable,
            is_partitioned: self.catalog.is_partitioned,
        })
    }
}
