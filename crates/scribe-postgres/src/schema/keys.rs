//! What a table's rows need when it gets another primary key. Pure.
//!
//! `Table::key` names the columns in the ledger's keys, and `TableProperties::primary_key` those of the database. While
//! they differ, the rows must move. A move is *traced* if each row still has its former key: then the connector finds
//! each stored row, checks it, and keeps an erased one out. Else it must take the rows as they are, and that is a finding.

use super::{Column, Table};
use crate::database::catalog::Found;

impl Found {
    /// The primary key, or a unique index in its place. Empty if there is none.
    ///
    /// Keys stay for ever. So a table that loses its key never moves to an unrelated index, which may be on an address.
    pub(crate) fn key_after(&self, former: &[i16]) -> Vec<i16> {
        if !self.facts.primary_key.is_empty() {
            return self.facts.primary_key.clone();
        }
        let mut fitting =
            self.unique_keys.iter().filter(|key| former.iter().all(|number| key.contains(number)));
        if fitting.clone().any(|key| key.len() == former.len()) {
            return former.to_vec();
        }
        fitting.next().cloned().unwrap_or_default()
    }
}

impl Table {
    pub(crate) fn has_new_key(&self) -> bool {
        self.key != self.catalog.primary_key && !self.key.is_empty() && self.unfit().is_none()
    }

    pub(crate) fn traces_move(&self) -> bool {
        let is_there = |number: &i16| {
            self.column(*number).is_some_and(|column| column.is_kept() && !column.is_dropped)
        };
        self.has_new_key()
            && !self.work.moves
            && !self.migrates_key()
            && self.key.iter().all(is_there)
    }

    /// Whether rows may get other keys, and the connector cannot check them.
    pub(crate) fn moves_unchecked(&self) -> bool {
        self.work.moves || (self.has_new_key() && !self.traces_move())
    }

    /// Whether a migration may have changed the text of its keys.
    pub(crate) fn migrates_key(&self) -> bool {
        self.key.iter().any(|number| self.work.migrating.contains(number))
    }

    /// Whether one row's new key may be another row's former key.
    pub(crate) fn may_keys_collide(&self) -> bool {
        let is_uuid = |number: &i16| Some(self.column(*number)?.kind == "uuid");
        let mut pairs = self.key.iter().zip(&self.catalog.primary_key);
        self.key.len() == self.catalog.primary_key.len()
            && pairs.all(|(old, new)| is_uuid(old).is_none() || is_uuid(old) == is_uuid(new))
    }

    /// Whether the new key serves at once. It then was unique at all times, and each change of the stream has its text.
    pub(super) fn prefers_new_key(&self) -> bool {
        let new = &self.catalog.primary_key;
        self.key.iter().all(|number| new.contains(number))
            && new.iter().all(|number| !self.work.migrating.contains(number))
            && (self.work.began_with_new_key
                || (self.catalog.sends_old_rows && !self.catalog.is_partitioned))
    }

    /// Where a row of today has the columns of its key.
    pub(crate) fn key_cells(&self) -> Vec<usize> {
        self.key
            .iter()
            .filter_map(|number| self.live_columns().position(|column| column.number == *number))
            .collect()
    }

    pub(crate) fn key_columns(&self) -> Vec<&Column> {
        self.key.iter().filter_map(|number| self.column(*number)).collect()
    }

    /// The table as it is once its rows have moved.
    pub(crate) fn with_new_key(&self) -> Table {
        Table { key: self.catalog.primary_key.clone(), ..self.clone() }
    }

    /// What the schema must say during a copy, so that the next connector can continue it.
    pub(crate) fn begin_copy(&mut self) {
        self.work.was_rekeyed |= self.migrates_key() || self.has_new_key();
        self.was_deferrable = self.catalog.is_deferrable;
        // Else each row is at exactly one of its two keys at all times.
        if !self.traces_move() || self.may_keys_collide() {
            self.work.moves |= self.has_new_key();
            self.key.clone_from(&self.catalog.primary_key);
        }
    }

    pub(crate) fn end_copy(&mut self) {
        self.key.clone_from(&self.catalog.primary_key);
        self.is_copied = true;
        self.work.purges = false;
        self.work.repairs = false;
        self.work.moves = false;
        self.work.began_with_new_key = false;
        self.work.has_lost_partition = false;
        self.work.leaving.clear();
        self.work.attached.clear();
    }
}
