//! Divides the rows of a table into *classes*: the rows that a query decides and counts alike.

use hashbrown::HashMap;
use scribe_proof::query::{Clues, RowShape};

use super::rows::{RowBits, RowSet};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Class {
    /// The position of the rows' description.
    pub(super) stream: Option<usize>,
    pub(super) shape: RowShape,
    /// Stands for the ledger time of each row: no edge of the query's period lies between them.
    pub(super) ledger_ms: u64,
    pub(super) clues: Clues,
}

/// Disjoint sets of rows, each with its class. A set may have become empty.
#[derive(Default)]
pub(super) struct Classes {
    pub(super) all: Vec<(Class, RowSet)>,
    positions: HashMap<Class, usize, ahash::RandomState>,
}

impl Classes {
    /// Adds rows that are in no class.
    pub(super) fn insert(&mut self, class: Class, rows: RowSet) {
        if rows.is_empty() {
            return;
        }
        let at = *self.positions.entry(class).or_insert_with(|| {
            self.all.push((class, RowSet::default()));
            self.all.len() - 1
        });
        self.all[at].1.append(rows);
    }

    /// Moves each of these rows to the class that `change` makes of its own.
    pub(super) fn split(&mut self, rows: &RowBits, change: impl Fn(&Class) -> Class) {
        for at in 0..self.all.len() {
            let (class, own) = &mut self.all[at];
            if let Some(changed) = (!own.is_empty()).then(|| change(class)).filter(|it| it != class)
            {
                let moved = own.split_off(rows);
                self.insert(changed, moved);
            }
        }
    }

    pub(super) fn add_clues(&mut self, rows: &RowBits, clues: &Clues) {
        if *clues != Clues::default() {
            self.split(rows, |class| Class { clues: class.clues.with(clues), ..*class });
        }
    }
}
