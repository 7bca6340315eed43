//! A new column may have had an excluded name before the connector saw it. Pure.
//!
//! PostgreSQL keeps no former names, and the stream has a name only with a changed row. So nothing proves that a column
//! never had one. It waits for a person where there is a sign of that. Else the connector says what it cannot know.

use std::collections::BTreeSet;

use super::{Column, Schema, Sent, Table};
use crate::database::catalog::Found;

/// The patterns that fit a column of any table.
fn bare(patterns: &BTreeSet<String>) -> impl Iterator<Item = &String> {
    patterns.iter().filter(|pattern| !pattern.contains('.'))
}

impl Table {
    /// Holds the columns back that are not among `known`, the live ones at the last read, if they may have a secret.
    pub(super) fn hold_newcomers(
        &mut self,
        known: &[i16],
        found: &Found,
        patterns: &BTreeSet<String>,
    ) {
        let is_free = |name: &String| self.live_columns().all(|one| !one.names.contains(name));
        let is_lost = |one: &&Column| {
            one.is_excluded
                && !self.work.suspects.contains(&one.number)
                && one.names.iter().all(is_free)
        };
        let lost: Vec<i16> = self.columns.iter().filter(is_lost).map(|one| one.number).collect();
        if lost.is_empty() && !bare(patterns).any(is_free) {
            return;
        }
        let replaces_secret = lost.iter().any(|number| known.contains(number));
        for new in found.columns.iter().filter(|new| !known.contains(&new.number)) {
            if (replaces_secret || new.altered_by.is_some())
                && !found.facts.primary_key.contains(&new.number)
                && let Some(column) =
                    self.columns.iter_mut().find(|one| one.number == new.number && one.is_kept())
            {
                (column.is_excluded, column.missing) = (true, None);
                self.work.suspects.insert(new.number);
                let altered_by = new.altered_by.filter(|_| !replaces_secret);
                self.work.altered.extend(altered_by.map(|by| (new.number, by)));
            }
        }
    }

    /// Lets an altered column in if the stream shows its name from before that, and the name is not excluded.
    pub(super) fn clear_newcomers(&mut self, sent: &Sent, patterns: &BTreeSet<String>) {
        self.work.altered.retain(|(number, _)| self.work.suspects.contains(number));
        if self.work.altered.is_empty() {
            return;
        }
        let mut trial = self.clone();
        trial.let_in(&self.work.altered.iter().map(|one| one.0).collect());
        for (name, place) in sent.names.iter().zip(trial.place(sent, patterns)) {
            if place.is_secret || place.is_doubtful {
                // Only a person can clear it now.
                self.work.altered.retain(|(number, _)| !place.numbers.contains(number));
            } else if let Some(column) = place.column
                && let Some(&(number, by)) =
                    self.work.altered.iter().find(|one| one.0 == column.number)
                && (!column.names.contains(name)
                    || sent.transaction.is_some_and(|one| one.wrapping_sub(by).cast_signed() < 0))
            {
                self.let_in(&[number].into());
            }
        }
    }
}

impl Schema {
    /// A warning for each table that gets a stored column which `old` lacks, if an exclusion could have meant that.
    pub(crate) fn warnings_of_newcomers(&self, old: &Schema) -> Vec<String> {
        let warning = |table: &Table| {
            if bare(&self.exclude).next().is_none()
                && !table.columns.iter().any(|one| one.is_excluded)
            {
                return None;
            }
            let former = old.tables.iter().rfind(|other| other.directory == table.directory)?;
            let was_kept = |one: &Column| match former.catalog.oid == table.catalog.oid {
                true => former.column(one.number).is_some_and(Column::is_kept),
                false => former.keeps(&one.names[0]),
            };
            let names: Vec<String> = (table.live_columns())
                .filter(|one| one.is_kept() && !was_kept(one))
                .map(|one| format!("{}.{}", table.catalog.full_name(), one.names[0]))
                .filter(|name| !self.chosen.left_out.contains(name))
                .collect();
            (!names.is_empty()).then(|| {
                format!(
                    "warning: the ledger now gets {}; PostgreSQL cannot tell whether a new column had an excluded name before\n\
                     hint: if it has a secret, name it with --exclude-column; the follower then says how to erase what is stored",
                    scribe_proof::readable::line(&names.join(", "))
                )
            })
        };
        self.published().filter_map(warning).collect()
    }
}
