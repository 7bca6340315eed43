//! How the columns of a table change, and which of them a row of the stream has. Pure.
//!
//! A migration can change what rows show without a change in the stream. Its columns are *migrating* from when the
//! connector sees it until the rows are read again. A difference in them is recorded as a migration, in others as ever.

use std::collections::BTreeSet;

use super::places::Place;
use super::{Column, Sent, Table};
use crate::database::catalog::{Found, FoundColumn, MONEY};
use crate::name::Name;
use crate::row::{Cell, Field, Layout};

/// Whether each value of the old type has the same text in the new one. Then a value that differs was changed. A type is
/// its OID and its modifier, which is -1 without a limit.
fn keeps_text((old, old_limit): (u32, i32), (new, new_limit): (u32, i32)) -> bool {
    const NUMERIC: u32 = 1_700;
    /// `time` and `timestamp`, with and without a zone, and `bit varying`.
    const WITH_PRECISION: [u32; 5] = [1_083, 1_114, 1_184, 1_266, 1_562];
    /// The integers; `text` and `varchar`; and the arrays of each.
    const FAMILIES: [&[u32]; 4] =
        [&[20, 21, 23], &[25, 1_043], &[1_005, 1_007, 1_016], &[1_009, 1_015]];
    let scale = |limit: i32| (limit >= 0).then(|| (limit - 4) & 0xffff);
    let is_wider = match old {
        NUMERIC => new_limit < 0 || scale(old_limit) == scale(new_limit),
        _ if WITH_PRECISION.contains(&old) => new_limit < 0 || (0..=new_limit).contains(&old_limit),
        _ => old_limit == new_limit,
    };
    (old == new && is_wider)
        || FAMILIES.iter().any(|oids| oids.contains(&old) && oids.contains(&new))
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
        let has_all_labels = !self.label_stamps.is_empty()
            && self.label_stamps.iter().all(|stamp| found.label_stamps.contains(stamp));
        let was_left_out = self.is_generated && found.generated.is_empty();
        was_left_out
            || self.is_retyped(found)
            || (!self.kind.is_empty() && is_reshaped && !has_all_labels)
    }

    /// Whether it has another type now, in which its values may have another text.
    pub(super) fn is_retyped(&self, found: &FoundColumn) -> bool {
        !self.kind.is_empty()
            && self.kind != found.kind
            && !self.type_id.is_some_and(|old| keeps_text(old, found.type_id))
    }
}

impl Table {
    /// Takes the columns of the catalog, and notes those that migrate.
    pub(super) fn update_columns(&mut self, found: &Found) {
        let (mut migrating, mut named) = (BTreeSet::new(), Vec::new());
        // A rewrite fills a new column, and makes the catalog forget its default.
        let is_rewritten = self.work.files.as_ref().is_none_or(|file| !found.files.contains(file));
        for column in &mut self.columns {
            column.is_dropped = found.columns.iter().all(|found| found.number != column.number);
        }
        let mut follows_gap = false;
        for new in &found.columns {
            let at = self.columns.partition_point(|column| column.number < new.number);
            let is_new = self.columns.get(at).is_none_or(|column| column.number != new.number);
            if is_new {
                self.columns.insert(at, Column { number: new.number, ..Column::default() });
                self.work.files = found.files.last().cloned();
            }
            // A column before it came and went unseen, perhaps with the same name.
            follows_gap |= is_new
                && self.columns[..at].last().is_some_and(|last| last.number + 1 != new.number);
            let column = &mut self.columns[at];
            // The default says what the stored rows have, so it must be of a partition whose rows the ledger had.
            let is_foreign = new.missing_in.is_some_and(|oid| self.work.attached.contains(&oid));
            let keeps_default = found.facts.is_partitioned && !column.kind.is_empty();
            if !is_foreign && !keeps_default {
                // A migration can change the catalog's default, but not what the stored rows had.
                column.missing = column.missing.take().or(new.missing.clone());
            }
            if follows_gap
                || (is_new && is_foreign)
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
            column.label_stamps.clone_from(&new.label_stamps);
            if column.is_generated && new.generated.is_empty() {
                self.work.once_generated.insert(new.number);
            }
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

    /// Takes in what the stream says of a time that the catalog no longer shows. Returns the names whose values stay out,
    /// though they may be no secrets.
    pub(crate) fn meet(
        &mut self,
        sent: &Sent,
        types: &[(u32, i32)],
        schema: &super::Schema,
    ) -> Vec<String> {
        self.clear_newcomers(sent, &schema.exclude);
        self.learn_secrets(sent, schema);
        let places = self.place(sent, &schema.exclude);
        let changed = &self.misplaced(&sent.names, &places) | &Table::retyped(&places, types);
        let doubtful = sent.names.iter().zip(&places).filter(|(_, place)| place.is_doubtful);
        let doubtful = doubtful.map(|(name, _)| name.clone()).collect();
        self.migrate(&changed);
        doubtful
    }

    /// The columns whose values the ledger will lack, or have under another name, after rows with these names.
    fn misplaced(&self, names: &[String], places: &[Place<'_>]) -> BTreeSet<i16> {
        let is_sure = |place: &Place<'_>| place.is_named && !place.is_doubtful;
        if places.iter().all(is_sure) {
            return BTreeSet::new();
        }
        let is_mixed =
            names.iter().zip(places).any(|(name, place)| !place.is_named && self.keeps(name));
        let sure = places
            .iter()
            .filter(|place| is_sure(place))
            .filter_map(|place| Some(place.column?.number));
        let sure: Vec<i16> = sure.filter(|number| !is_mixed || self.key.contains(number)).collect();
        self.live_columns().map(|column| column.number).filter(|one| !sure.contains(one)).collect()
    }

    /// The columns that had another type in the stream than they have now, as before a migration was taken back.
    fn retyped(places: &[Place<'_>], types: &[(u32, i32)]) -> BTreeSet<i16> {
        // The type of that time may itself have been a migration, so a wider type of today is not enough.
        let differs = |now, then| !keeps_text(then, now) || !keeps_text(now, then);
        let pairs = places.iter().map(|place| place.column).zip(types);
        pairs
            .filter_map(|(column, then)| differs(column?.type_id?, *then).then_some(column?.number))
            .collect()
    }

    /// The layout of rows with today's columns. Only a dropped table can lack its key by the time of its copy.
    pub(crate) fn layout(&self, name: &Name) -> Layout {
        let names: Vec<String> =
            self.live_columns().map(|column| column.names[0].clone()).collect();
        let place = |column| Place { column: Some(column), ..Place::default() };
        let places: Vec<Place<'_>> = self.live_columns().map(place).collect();
        let mut layout = self
            .lay_out(&names, &places, name)
            .unwrap_or_else(|| Layout { prefix: self.prefix(name), ..Layout::default() });
        layout.fields.iter_mut().for_each(|field| field.is_migrating &= !self.is_dropped);
        layout
    }

    /// The layout of rows from a time when the columns had these names. `None` if no key is among them.
    pub(crate) fn layout_of(
        &self,
        sent: &Sent,
        patterns: &BTreeSet<String>,
        name: &Name,
    ) -> Option<Layout> {
        let mut layout = self.lay_out(&sent.names, &self.place(sent, patterns), name)?;
        let is_unchecked = self.moves_unchecked();
        layout.fields.iter_mut().for_each(|field| field.is_migrating |= is_unchecked);
        Some(layout)
    }

    /// The value of a column in the stored rows that omit it. If the column has just replaced one with another default,
    /// this equals no value, so that the migration gives each such row a version.
    fn unstored_value(&self, column: &Column) -> Cell {
        let is_replaced = |other: &Column| {
            other.missing != column.missing && other.names.contains(&column.names[0])
        };
        if self.work.migrating.contains(&column.number) && self.columns.iter().any(is_replaced) {
            return Cell::Unchanged;
        }
        column.missing.clone().map_or(Cell::Null, Cell::Text)
    }

    fn lay_out(&self, names: &[String], places: &[Place<'_>], name: &Name) -> Option<Layout> {
        let may_be_secret = |place: &Place<'_>| place.is_secret || place.is_doubtful;
        let place = |number: &i16| {
            let is_it = |place: &Place<'_>| place.column.is_some_and(|one| one.number == *number);
            places.iter().position(is_it).filter(|at| !may_be_secret(&places[*at]))
        };
        let key_of = |numbers: &[i16]| numbers.iter().map(place).collect::<Option<Vec<_>>>();
        // Once the column of the old key is dropped, the new key serves until the rows have moved.
        let new_key = || key_of(&self.catalog.primary_key).filter(|_| self.unfit().is_none());
        let field = |(name, place @ Place { column, .. }): (&String, &Place<'_>)| Field {
            name: name.clone(),
            number: column.map(|column| column.number),
            aliases: column
                .iter()
                .flat_map(|column| &column.names)
                .filter(|alias| *alias != name)
                .cloned()
                .collect(),
            missing: column.map(|column| self.unstored_value(column)),
            is_kept: !may_be_secret(place) && column.is_none_or(Column::is_kept),
            // The catalog no longer says what became of an unknown column, or of a dropped column or table.
            is_migrating: self.has_vanished()
                || column
                    .is_none_or(|one| one.is_dropped || self.work.migrating.contains(&one.number)),
        };
        Some(Layout {
            prefix: self.prefix(name),
            fields: names.iter().zip(places).map(field).collect(),
            key: key_of(&self.key).or_else(new_key)?,
            is_deferrable: self.was_deferrable,
            is_partitioned: self.catalog.is_partitioned,
            is_repartitioned: self.is_repartitioned(),
            may_be_swapped: !self.replacing_partitions().is_empty(),
            is_key_outdated: self.key != self.catalog.primary_key,
            next_key: new_key().filter(|_| self.traces_move() && !self.may_keys_collide()),
            prefers_next_key: self.prefers_new_key(),
        })
    }
}
