//! Turns the change of a row into entries, and checks its old row against the ledger. Pure.
//!
//! A change takes two steps: the new row arrives at its key, and then the old row leaves its key if that is another
//! one. A step depends only on the change and on what the ledger has, so a connector can continue between any two.
//!
//! The old row of an erased key is neither checked nor written: that would bring the erased value back.

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};

use scribe_client::names;
use scribe_client::names::operation::{COPY, DELETE, INSERT, UPDATE};
use serde::{Deserialize, Serialize};

use super::batch::{Entry, Metadata};
use crate::database::charset::bad_bytes;
use crate::database::pgoutput::{Change, Old};
use crate::ledger::Value;
use crate::lsn::Lsn;
use crate::position::Finding;
use crate::row::{Cell, ERASED, FORMER_KEY, Layout, NEXT_KEY, sha256};

/// Longest list of rows that wait for one key, in bytes.
const ASIDE_LENGTH_MAX: usize = 1 << 20;

/// In the metadata of a row with bytes that have no character.
pub(super) const BAD_BYTES: &str = "source-bad-bytes";

pub(super) fn bad_bytes_warning(entry: &Entry) -> String {
    format!(
        "warning: {} has bytes without a Unicode character; the ledger has U+F700 plus each byte instead",
        scribe_proof::readable::show_key(&entry.key)
    )
}

/// The current values of some keys, with the entries that are not yet appended.
pub(super) type Known = HashMap<Vec<u8>, Value<String>>;

/// With a deferrable primary key, rows may share a key until their transaction commits: `SET id = id + 1`. The key has
/// the row that came last. The others wait in the ledger, where neither a crash nor their number can harm them.
#[derive(Default, Serialize, Deserialize)]
struct Aside {
    commit: Lsn,
    rows: Vec<String>,
}

fn aside_key(layout: &Layout, key: &str) -> String {
    format!("{}%aside/{}", layout.prefix, sha256(key))
}

/// Entries that go into the ledger together.
#[derive(Default)]
pub(super) struct Step {
    pub entries: Vec<Entry>,
    pub findings: Vec<Finding>,
    /// The change cannot be recorded, and the table needs a new copy.
    pub gives_up: bool,
    /// The numbers of the large columns that neither the change nor the ledger has, in a row that came with a partition.
    pub unknown_columns: BTreeSet<i16>,
}

/// What all entries of one transaction have in common.
pub(super) struct Origin {
    pub commit: Lsn,
    pub metadata: Metadata,
    pub row_length_max: usize,
    /// The connector has converted the texts itself.
    pub is_converted: bool,
}

impl Origin {
    /// Says what has happened to a row before this transaction.
    fn finding(&self, key: &str, what: &str) -> Finding {
        Finding::new("row", key, format!("{what}, before {}", self.commit))
    }

    pub(super) fn put(&self, key: impl Into<Vec<u8>>, json: String, operation: &str) -> Entry {
        let mut metadata = self.metadata.clone();
        metadata.insert(names::OPERATION.to_owned(), operation.to_owned());
        Entry { key: key.into(), value: Some(json), metadata }
    }

    pub(super) fn row(
        &self,
        key: impl Into<Vec<u8>>,
        layout: &Layout,
        row: &[Cell],
        operation: &str,
    ) -> Entry {
        let encoded = layout.encode(row, self.row_length_max);
        let bad = if self.is_converted { bad_bytes(&encoded.json) } else { 0 };
        let mut entry = self.put(key, encoded.json, operation);
        if bad > 0 {
            entry.metadata.insert(BAD_BYTES.to_owned(), bad.to_string());
        }
        if encoded.hashed > 0 {
            entry.metadata.insert("source-hashed-columns".to_owned(), encoded.hashed.to_string());
        }
        entry
    }

    /// A row as a migration of these columns has left it.
    pub(super) fn migrated(
        &self,
        key: impl Into<Vec<u8>>,
        layout: &Layout,
        row: &[Cell],
        columns: &[String],
    ) -> Entry {
        let mut entry = self.row(key, layout, row, COPY);
        entry.mark_migration(columns);
        entry
    }

    /// A stored row once more, without the columns that are excluded by now.
    pub(super) fn again(
        &self,
        key: impl Into<Vec<u8>>,
        layout: &Layout,
        stored: &str,
        operation: &str,
    ) -> Entry {
        self.row(key, layout, &layout.stored_cells(stored), operation)
    }
}

/// One change, with its keys.
pub(super) struct RowChange<'a> {
    layout: &'a Layout,
    change: &'a Change,
    old_key: Option<String>,
    new_key: Option<String>,
    /// The keys of the old and of the new row by [`Layout::next_key`], until [`Self::choose_keys`].
    next_keys: [Option<String>; 2],
}

impl<'a> RowChange<'a> {
    /// `None` if the change lacks columns, or its key.
    pub(super) fn new(layout: &'a Layout, change: &'a Change) -> Option<RowChange<'a>> {
        let (old, new) = (change.old.cells(), change.new.as_deref());
        if old.into_iter().chain(new).any(|row| row.len() != layout.fields.len()) {
            return None;
        }
        // A null is no key: all such rows would share it. The replica identity may be another index than the primary key,
        // or a migration has not filled the key's column yet. Only an update that fills it can be recorded.
        let lacks_key = |row: &[Cell]| layout.key.iter().any(|at| row[*at] == Cell::Null);
        let may_fill = new.is_some() && matches!(change.old, Old::Whole(_)) && layout.moves_keys();
        if new.is_some_and(lacks_key) || (old.is_some_and(lacks_key) && !may_fill) {
            return None;
        }
        let new_key = match (new, old) {
            (Some(new), _) if layout.key.iter().all(|at| new[*at] != Cell::Unchanged) => {
                Some(layout.key(new))
            }
            (Some(new), Some(old)) => {
                let cells = new
                    .iter()
                    .zip(old)
                    .map(|(new, old)| if *new == Cell::Unchanged { old } else { new });
                Some(layout.key(&cells.cloned().collect::<Vec<_>>()))
            }
            (Some(_), None) => return None,
            (None, _) => None,
        };
        let old_key = if change.old == Old::SameKey {
            new_key.clone()
        } else {
            old.filter(|old| !lacks_key(old)).map(|old| layout.key(old))
        };
        let old = if change.old == Old::SameKey { new } else { old };
        let next_keys = [old, new].map(|row| layout.whole_key(layout.next_key.as_ref()?, row?));
        Some(RowChange { layout, change, old_key, new_key, next_keys })
    }

    /// While a table's rows wait for their move, each is at its former key or at its next one. A row stays where it is, and a
    /// new one never takes the former key of another.
    pub(super) fn choose_keys(&mut self, known: &Known) {
        let [old_next, new_next] = std::mem::take(&mut self.next_keys);
        let is_taken = |key: &Option<String>| {
            key.as_ref().is_some_and(|key| value(known, key).is_some() || is_erased(known, key))
        };
        // A row that has come with a partition is at neither key, and another row may have its former one.
        let is_elsewhere = || {
            let stored = self.old_key.as_ref().and_then(|key| value(known, key));
            let next = stored.and_then(|stored| {
                self.layout
                    .whole_key(self.layout.next_key.as_ref()?, &self.layout.stored_cells(stored))
            });
            !is_taken(&self.old_key) || (next.is_some() && next != old_next)
        };
        let may_be_attached =
            self.layout.is_repartitioned && self.layout.prefers_next_key && old_next.is_some();
        if is_taken(&old_next) || (may_be_attached && is_elsewhere()) {
            self.old_key = old_next;
        } else if new_next.is_none()
            || self.old_key == self.new_key
            || !(self.layout.prefers_next_key || is_taken(&self.new_key))
        {
            return;
        }
        self.new_key = new_next.or(self.new_key.take());
    }

    /// The keys that its steps read.
    pub(super) fn keys(&self) -> Vec<String> {
        let mut keys: Vec<String> = self.old_key.iter().chain(&self.new_key).cloned().collect();
        keys.extend(self.next_keys.iter().flatten().cloned());
        keys.dedup();
        if self.layout.is_deferrable {
            keys.extend(keys.clone().iter().map(|key| aside_key(self.layout, key)));
        }
        keys
    }

    /// The key of its old row, if that has come with a partition: the ledger has no value there.
    pub(super) fn attached_key(&self, known: &Known) -> Option<&str> {
        let is_absent = |key: &&str| known.get(key.as_bytes()) == Some(&Value::Absent);
        self.old_key.as_deref().filter(|_| self.layout.is_repartitioned).filter(is_absent)
    }

    /// The old row, if the stream has all its columns. A partition with another replica identity than its root sends
    /// only its key, but marked as a whole row.
    fn whole_old(&self) -> Option<&'a [Cell]> {
        let Old::Whole(old) = &self.change.old else { return None };
        let mut others = old.iter().enumerate().filter(|(at, _)| {
            !self
                .layout
                .key
                .iter()
                .chain(self.layout.next_key.iter().flatten())
                .any(|key| key == at)
        });
        (!self.layout.is_partitioned || others.any(|(_, cell)| *cell != Cell::Null)).then_some(old)
    }

    /// Whether it is an update or a delete that cannot be checked against the ledger.
    pub(super) fn lacks_old_row(&self) -> bool {
        self.old_key.is_some() && self.whole_old().is_none()
    }

    fn may_lack_row(&self) -> bool {
        self.layout.moves_keys() || self.layout.is_repartitioned
    }

    fn is_old(&self, value: &str) -> bool {
        self.whole_old().is_some_and(|old| self.layout.differences(old, value).is_empty())
    }

    /// Apart from what a migration has changed.
    fn was_old(&self, value: &str) -> bool {
        let differences = |old| self.layout.differences(old, value);
        self.whole_old().is_some_and(|old| self.layout.unexplained(&differences(old)).is_empty())
    }

    /// Which of the rows that wait is the old one. An erased row equals any, so the key's own row goes first.
    fn waiting(&self, aside: &[String], current: Option<&str>) -> Option<usize> {
        let old = |erased| {
            aside.iter().position(|row| row.contains(ERASED) == erased && self.is_old(row))
        };
        let inexact = || old(true).or_else(|| aside.iter().position(|row| self.was_old(row)));
        old(false).or_else(|| inexact().filter(|_| !current.is_some_and(|row| self.is_old(row))))
    }

    /// What waits in the place of an erased row: only its key.
    fn erased_row(&self, row: &[Cell]) -> String {
        let cell = |(at, cell): (usize, &Cell)| match self.layout.key.contains(&at) {
            true => cell.clone(),
            false => Cell::Erased,
        };
        self.layout.encode(&row.iter().enumerate().map(cell).collect::<Vec<_>>(), usize::MAX).json
    }

    /// The rows that wait for `key`. Those of an earlier commit were deleted unseen.
    fn aside(&self, key: &str, known: &Known, origin: &Origin) -> (Vec<String>, bool) {
        let stored =
            self.layout.is_deferrable.then(|| value(known, &aside_key(self.layout, key))).flatten();
        match stored.map(|stored| serde_json::from_str::<Aside>(stored).unwrap_or_default()) {
            Some(aside) if aside.commit == origin.commit => (aside.rows, false),
            stale => (Vec::new(), stale.is_some()),
        }
    }

    fn set_aside(
        &self,
        step: &mut Step,
        key: &str,
        rows: Vec<String>,
        known: &Known,
        origin: &Origin,
    ) {
        if !self.layout.is_deferrable {
            return;
        }
        if self.aside(key, known, origin).1 && !self.layout.moves_keys() {
            step.findings.push(Finding::new(
                "row",
                key,
                "an earlier row with this key was deleted unseen",
            ));
        }
        let key = aside_key(self.layout, key);
        if !rows.is_empty() {
            let entry = Entry::json(key, &Aside { commit: origin.commit, rows });
            step.gives_up = entry
                .value
                .as_ref()
                .is_some_and(|json| json.len() > ASIDE_LENGTH_MAX.min(origin.row_length_max));
            step.entries.push(entry);
        } else if value(known, &key).is_some() {
            step.entries.push(Entry::tombstone(key));
        }
    }

    /// Before both steps: if the old row is not the ledger's, it becomes a version. A second call finds nothing.
    pub(super) fn check(&self, known: &Known, origin: &Origin) -> Step {
        let mut step = Step::default();
        let (Some(key), Some(old)) = (&self.old_key, self.whole_old()) else { return step };
        let differences = value(known, key).map(|value| self.layout.differences(old, value));
        if differences.as_ref().is_some_and(Vec::is_empty)
            || is_erased(known, key)
            || self.aside(key, known, origin).0.iter().any(|row| self.was_old(row))
        {
            return step;
        }
        let mut unseen = |what: &str| {
            let finding = origin.finding(key, what);
            // The stream does not say whether the row is in the new partition.
            step.findings.push(Finding { needs_decision: self.layout.may_be_swapped, ..finding });
            origin.row(key.as_str(), self.layout, old, "unseen")
        };
        let mut entry = match differences.map(|all| (self.layout.unexplained(&all), all)) {
            Some((hidden, all)) if hidden.is_empty() => {
                origin.migrated(key.as_str(), self.layout, old, &all)
            }
            Some((hidden, _)) => unseen(&format!("changed unseen in {}", hidden.join(", "))),
            None if self.layout.moves_keys() => {
                origin.migrated(key.as_str(), self.layout, old, &self.layout.migrating())
            }
            None if self.layout.is_repartitioned => {
                origin.row(key.as_str(), self.layout, old, "attach")
            }
            None => unseen("inserted unseen"),
        };
        // Neither the time nor the author of that change is known.
        entry.metadata.retain(|name, _| !origin.metadata.contains_key(name));
        step.entries.push(entry);
        step
    }

    /// The first step.
    pub(super) fn arrive(&self, known: &Known, origin: &Origin) -> Step {
        let mut step = Step::default();
        let (Some(key), Some(new)) = (&self.new_key, &self.change.new) else { return step };
        let (current, (mut aside, _)) = (value(known, key), self.aside(key, known, origin));
        let displaces = match self.old_key == self.new_key {
            true => self.waiting(&aside, current).map(|at| aside.remove(at)).is_some(),
            false => true,
        };
        match current {
            Some(current) if displaces && self.layout.is_deferrable => {
                aside.push(current.to_owned())
            }
            Some(_) if self.layout.moves_keys() => {}
            Some(_) if displaces && self.layout.is_key_outdated => step.gives_up = true,
            Some(stored) if displaces && self.layout.is_repartitioned => {
                let mut last = origin.again(key.as_str(), self.layout, stored, "detach");
                last.metadata.retain(|name, _| !origin.metadata.contains_key(name));
                step.entries.extend([last, Entry::tombstone(key.as_str())]);
            }
            Some(_) if displaces => step.findings.push(origin.finding(key, "deleted unseen")),
            None if is_erased(known, key) => {
                aside.extend((displaces && self.layout.is_deferrable).then(|| self.erased_row(new)))
            }
            None if !displaces && !self.may_lack_row() => {
                step.findings.push(origin.finding(key, "inserted unseen"))
            }
            _ => {}
        }
        let filled = new.contains(&Cell::Unchanged).then(|| self.filled(new, known));
        if let Some(filled) = filled.as_ref().filter(|_| self.layout.is_repartitioned) {
            let cells = self.layout.fields.iter().zip(filled);
            let unknown =
                cells.filter(|(field, cell)| !field.is_migrating && **cell == Cell::Unchanged);
            step.unknown_columns.extend(
                unknown.filter(|(field, _)| field.is_kept).filter_map(|(field, _)| field.number),
            );
        }
        let is_update = self.old_key.is_some() || self.change.old.cells().is_some();
        let operation = if is_update { UPDATE } else { INSERT };
        let mut entry =
            origin.row(key.as_str(), self.layout, filled.as_ref().unwrap_or(new), operation);
        if self.layout.may_be_swapped && self.lacks_old_row() && current.is_some() {
            // The stored row may be that of the former partition, and nothing shows what the new one had.
            entry
                .metadata
                .insert("source-may-include".to_owned(), "a swap of its partition".to_owned());
        }
        step.entries.push(match &self.old_key {
            Some(former) if former != key => entry.with_link(FORMER_KEY, former),
            _ => entry,
        });
        self.set_aside(&mut step, key, aside, known, origin);
        step
    }

    /// Takes the large values that an update left alone from the old row, or else from the ledger.
    fn filled(&self, new: &[Cell], known: &Known) -> Vec<Cell> {
        let (old, mut stored) = (self.change.old.cells(), None);
        let is_erased = self.old_key.as_ref().is_some_and(|key| is_erased(known, key));
        let mut cell = |at: usize| match (&new[at], old.map(|old| &old[at])) {
            (Cell::Unchanged, Some(old @ (Cell::Text(_) | Cell::Hashed { .. }))) => old.clone(),
            (Cell::Unchanged, _) if is_erased => Cell::Erased,
            (Cell::Unchanged, _) => {
                let decode = || {
                    let cells = self.layout.decode(value(known, self.old_key.as_ref()?)?);
                    // While rows move, the key may still have the row whose former key it was.
                    let is_same =
                        |at: &usize| cells[*at].as_ref() == Some(&old.unwrap_or(new)[*at]);
                    (!self.layout.moves_keys() || self.layout.key.iter().all(is_same))
                        .then_some(cells)
                };
                let stored: &mut Option<Vec<_>> = stored.get_or_insert_with(decode);
                stored.as_mut().and_then(|cells| cells[at].take()).unwrap_or(Cell::Unchanged)
            }
            (cell, _) => cell.clone(),
        };
        (0..new.len()).map(&mut cell).collect()
    }

    /// The second step. A tombstone has no metadata, so a last version of the row says when and by whom.
    pub(super) fn leave(&self, known: &Known, origin: &Origin) -> Step {
        let mut step = Step::default();
        let Some(key) = self.old_key.as_ref().filter(|_| self.old_key != self.new_key) else {
            return step;
        };
        let (mut aside, _) = self.aside(key, known, origin);
        if let Some(at) = self.waiting(&aside, value(known, key)) {
            aside.remove(at);
        } else {
            match (self.whole_old(), value(known, key)) {
                _ if is_erased(known, key) => {}
                (Some(old), _) => {
                    step.entries.push(origin.row(key.as_str(), self.layout, old, DELETE))
                }
                (None, Some(stored)) => {
                    step.entries.push(origin.again(key.as_str(), self.layout, stored, DELETE))
                }
                (None, None) if self.may_lack_row() => {}
                (None, None) => step.findings.push(origin.finding(key, "inserted unseen")),
            }
            if let Some(next) = &self.new_key
                && let Some(last) = step.entries.pop()
            {
                step.entries.push(last.with_link(NEXT_KEY, next));
            }
            step.entries.push(Entry::tombstone(key.as_str()));
            step.entries.extend(aside.pop().map(|row| origin.put(key.as_str(), row, "return")));
        }
        self.set_aside(&mut step, key, aside, known, origin);
        step
    }
}

fn value<'a>(known: &'a Known, key: &str) -> Option<&'a str> {
    match known.get(key.as_bytes())? {
        Value::Present(value) => Some(value),
        Value::Absent | Value::Erased(_) => None,
    }
}

fn is_erased(known: &Known, key: &str) -> bool {
    matches!(known.get(key.as_bytes()), Some(Value::Erased(_)))
}
