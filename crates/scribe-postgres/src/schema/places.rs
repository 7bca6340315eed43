//! Which column is at each place of a row of the stream. Pure.
//!
//! The stream has only the names of its time, and the catalog only those of today. But a row has its columns in the
//! order of their numbers, and it skips only dropped and generated ones. So the order decides, and names choose only
//! among the readings that it allows.

use std::collections::BTreeSet;

use super::{Column, Table};
use crate::lsn::Lsn;

/// The cost of a reading that cannot be.
const NEVER: u32 = u32::MAX;

/// How the stream has described a table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sent {
    pub names: Vec<String>,
    /// The commit that it was in.
    pub commit: Lsn,
    pub transaction: Option<u32>,
    /// The catalog did not show that commit yet.
    pub is_ahead: bool,
}

/// One place of a row.
#[derive(Default)]
pub(super) struct Place<'a> {
    /// `None` if that is unknown, or if the column came and went between two reads of the catalog.
    pub column: Option<&'a Column>,
    /// The column is known by this name.
    pub is_named: bool,
    pub is_secret: bool,
    /// It may have a secret, or a column that the ledger should get.
    pub is_doubtful: bool,
    /// The numbers that its column can have.
    pub numbers: Vec<i16>,
}

/// A number that a row may have.
struct Slot<'a> {
    number: i16,
    column: Option<&'a Column>,
    /// The cost of a reading in which the row lacks it, and has a later one.
    skip: u32,
    /// The cost of one in which it has a name that was never recorded for it.
    rename: u32,
}

impl Slot<'_> {
    fn has(&self, name: &String) -> bool {
        self.column.is_some_and(|column| column.names.contains(name))
    }

    fn is_secret(&self) -> bool {
        self.column.is_some_and(|column| column.is_excluded)
    }
}

/// For each place, the slots that it has in the cheapest readings, ascending.
fn cheapest(places: usize, skips: &[u32], cost: impl Fn(usize, usize) -> u32) -> Vec<Vec<usize>> {
    // The cost of the places from one on, in the slots from one on.
    let mut rest = vec![vec![NEVER; skips.len() + 1]; places + 1];
    rest[places].fill(0);
    for at in (0..places).rev() {
        for (slot, skip) in skips.iter().enumerate().rev() {
            let taken = cost(at, slot).saturating_add(rest[at + 1][slot + 1]);
            rest[at][slot] = taken.min(skip.saturating_add(rest[at][slot + 1]));
        }
    }
    let (mut found, mut open) = (vec![Vec::new(); places], BTreeSet::from([(0, 0)]));
    while let Some((at, slot)) = open.pop_first() {
        if at == places || rest[at][slot] == NEVER {
            continue;
        }
        if cost(at, slot).saturating_add(rest[at + 1][slot + 1]) == rest[at][slot] {
            found[at].push(slot);
            open.insert((at + 1, slot + 1));
        }
        if skips[slot].saturating_add(rest[at][slot + 1]) == rest[at][slot] {
            open.insert((at, slot + 1));
        }
    }
    found
}

impl Table {
    pub(super) fn column(&self, number: i16) -> Option<&Column> {
        let at = self.columns.binary_search_by_key(&number, |column| column.number);
        at.ok().map(|at| &self.columns[at])
    }

    /// The highest number that a column is known to have had.
    pub(super) fn width(&self) -> i16 {
        let known = self.columns.iter().map(|column| column.number);
        known.chain(self.work.gone.iter().map(|gone| gone.0)).max().unwrap_or(0)
    }

    /// Notes that no commit from `lsn` on has the columns that are dropped by now.
    pub(crate) fn note_gone(&mut self, width: i16, lsn: Lsn) {
        let gone = (1..=width).filter(|one| self.column(*one).is_none_or(|one| one.is_dropped));
        let known = |number| self.work.gone.iter().find(|gone| gone.0 == number).copied();
        self.work.gone = gone.map(|number| known(number).unwrap_or((number, lsn))).collect();
    }

    fn slots(&self, sent: &Sent) -> Vec<Slot<'_>> {
        let may_be_there = |number: &i16| {
            !self.work.gone.iter().any(|(gone, lsn)| gone == number && *lsn <= sent.commit)
        };
        let width = self.width();
        // Then columns may have come and gone of which the catalog says nothing.
        let is_open = self.has_vanished()
            || self.catalog.is_filtered
            || sent.is_ahead
            || (1..=width).filter(may_be_there).count() < sent.names.len();
        let more = if is_open { i16::try_from(sent.names.len()).unwrap_or(0) } else { 0 };
        let slot = |number| {
            let column = self.column(number);
            let (skip, rename) = match column {
                None if number > width => (NEVER, 2),
                // The stream has it only from PostgreSQL 18 on.
                Some(one) if one.is_generated || self.work.once_generated.contains(&number) => {
                    (0, 3)
                }
                Some(one) if !one.is_dropped => (if is_open { 1 } else { NEVER }, 2),
                _ => (0, 2),
            };
            Slot { number, column, skip, rename }
        };
        (1..=width.saturating_add(more)).filter(may_be_there).map(slot).collect()
    }

    pub(super) fn place(&self, sent: &Sent, patterns: &BTreeSet<String>) -> Vec<Place<'_>> {
        let (names, slots) = (&sent.names, self.slots(sent));
        let skips: Vec<u32> = slots.iter().map(|slot| slot.skip).collect();
        let has = |at: usize, slot: usize| slots[slot].has(&names[at]);
        let likely =
            cheapest(
                names.len(),
                &skips,
                |at, slot| {
                    if has(at, slot) { 0 } else { slots[slot].rename }
                },
            );
        // A secret is sought in each reading that leaves the ordinary columns their own names.
        let is_ordinary =
            |one: &Column| !one.is_excluded && (!one.is_dropped || self.key.contains(&one.number));
        let is_fixed = |at: usize| matches!(likely[at][..], [one] if has(at, one) && slots[one].column.is_some_and(is_ordinary));
        let free: Vec<u32> =
            skips.iter().map(|&skip| if skip == NEVER { NEVER } else { 0 }).collect();
        let possible = cheapest(names.len(), &free, |at, slot| {
            if is_fixed(at) && likely[at] != [slot] { NEVER } else { 0 }
        });
        let is_sent = |one: &&Column| !one.is_generated || names.contains(&one.names[0]);
        let today: Vec<&Column> = self.live_columns().filter(is_sent).collect();
        let is_today = today.iter().map(|column| &column.names[0]).eq(names);
        let numbers = |found: &[usize]| found.iter().map(|slot| slots[*slot].number).collect();
        let place = |at: usize| {
            let column = match likely[at][..] {
                _ if is_today => Some(today[at]),
                [first, ..] if likely[at].len() == 1 || has(at, first) => slots[first].column,
                _ => None,
            };
            let is_named = column.is_some_and(|column| column.names.contains(&names[at]));
            let is_secret = likely[at].iter().all(|slot| slots[*slot].is_secret())
                || column.is_some_and(|column| column.is_excluded)
                || self.fitting(patterns, &names[at]).next().is_some()
                || (!is_named && self.is_secret_name(patterns, &names[at]));
            let is_elsewhere = |slot: usize| is_named && likely.iter().any(|one| *one == [slot]);
            let is_doubtful = !is_secret
                && possible[at].iter().any(|&slot| slots[slot].is_secret() && !is_elsewhere(slot));
            Place { column, is_named, is_secret, is_doubtful, numbers: numbers(&likely[at]) }
        };
        let mut places: Vec<Place<'_>> = (0..names.len()).map(place).collect();
        let has_doubt = places.iter().any(|place| place.is_doubtful);
        for (place, possible) in places.iter_mut().zip(&possible) {
            // A later column may have taken the name of a dropped one.
            if has_doubt || !place.is_named || place.column.is_some_and(|one| one.is_dropped) {
                place.numbers = numbers(possible);
            }
        }
        places
    }
}
