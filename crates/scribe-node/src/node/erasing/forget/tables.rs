//! Checks an erasure order against the migrations of the tables that `scribe postgres` follows.

use std::collections::BTreeSet;
use std::io;

use scribe_client::schema::{Column, Table};
use scribe_proof::erasure::Keys;
use scribe_proof::filter::{Field, Filter};
use scribe_proof::index::TreeSize;
use scribe_proof::query::{Query, Tally};
use scribe_proof::readable::line;

use super::selection::Selection;
use crate::node::erasing::order::{OrderError, invalid};
use crate::node::reading::has_no_version;
use crate::node::reading::tables::{Connectors, TableNotes, default_note, named_in};
use crate::store::Store;

impl Connectors {
    /// A stored row has the column names of its time. So a filter must have all names of a column, though the rows may lack
    /// some. Returns those names.
    pub(super) fn check_columns(&self, selection: &Selection) -> Result<Vec<String>, OrderError> {
        let mut all = Vec::new();
        for (prefix, query) in &selection.searches {
            let is_named =
                |name: &&String| query.filter.fields().contains(&Field::Path((*name).clone()));
            let tables = self.tables().filter(|(_, keys, _)| keys.overlaps(&Keys::of_name(prefix)));
            for Column { names, .. } in tables
                .flat_map(|(_, _, table)| &table.columns)
                .filter(|column| column.names.len() > 1)
            {
                let Some(named) = names.iter().find(is_named) else { continue };
                if let Some(other) =
                    names.iter().find(|name| !is_named(name) && !selection.may_lack.contains(name))
                {
                    let rule = format!(
                        "nothing was erased: the column “{named}” was renamed, and stored rows may have it as “{other}”"
                    );
                    let terms = Vec::from_iter(names.iter().map(|name| format!("{name}=VALUE")))
                        .join(" OR ");
                    let hint = format!(
                        "name each: {terms}. If “{other}” now means another column, pass --may-lack {other}"
                    );
                    return Err(invalid(line(&rule), Some(&line(&hint))));
                }
                all.extend(names.iter().cloned());
            }
        }
        Ok(all)
    }

    /// Rejects a filter with a value that a table stores in another spelling. Returns a note if that cannot be ruled out.
    pub(super) fn check_spellings(
        &self,
        prefix: &str,
        query: &Query,
    ) -> Result<Vec<String>, OrderError> {
        let TableNotes { defect, advice } = self.spelling_notes(prefix, query);
        let rule = "nothing was erased: the filter spells a value differently than the table";
        defect.map_or(Ok(advice), |note| Err(invalid(rule, Some(&note))))
    }

    /// Rejects a filter that would misread the versions from before a column was added with a default.
    pub(super) fn check_defaults(
        &self,
        prefix: &str,
        filter: &Filter,
        tally: &Tally,
    ) -> Result<(), OrderError> {
        let note = self.sparse_columns(prefix, tally).find_map(|it| default_note(it, filter));
        let rule = "nothing was erased: the filter misreads the versions from before a migration";
        note.map_or(Ok(()), |note| Err(invalid(rule, Some(&line(&note)))))
    }

    /// A column may have replaced a dropped one, as a UUID replaces a number. Rows that left before that have only the old value,
    /// which only the user knows.
    pub(super) fn check_replaced_columns(
        &self,
        prefix: &str,
        tally: &Tally,
        may_lack: &[String],
    ) -> Result<(), OrderError> {
        let columns =
            Vec::from_iter(self.tables_with(prefix.as_bytes()).flat_map(|table| &table.columns));
        let (dropped, live): (Vec<_>, Vec<_>) = columns.into_iter().partition(|it| it.is_dropped);
        let with_dropped: u64 = dropped.iter().map(|column| named_in(column, tally).1).sum();
        let dropped =
            BTreeSet::from_iter(dropped.iter().flat_map(|it| &it.names).map(String::as_str));
        // Each column is counted alone, because another term of the filter says nothing about the versions that lack this one.
        let mut replacements = live.into_iter().flat_map(|column| {
            let (names, events) = named_in(column, tally);
            let has_other_rows = !dropped.is_empty() && events + with_dropped < tally.events;
            let dropped = &dropped;
            names.into_iter().filter(move |name| has_other_rows || dropped.contains(name.as_str()))
        });
        let Some(name) = replacements.find(|name| !may_lack.contains(name)) else { return Ok(()) };
        let rule = format!(
            "nothing was erased: “{name}” may have replaced a dropped column ({}), and older rows have only that",
            Vec::from_iter(dropped.iter().copied()).join(", ")
        );
        let hint = format!(
            "if so, add the person's former value to the filter with OR. In any case, pass --may-lack {name}"
        );
        Err(invalid(line(&rule), Some(&line(&hint))))
    }

    /// Rejects an order that uses the new name of a renamed table, or that omits a prefix of a rebuilt one. Only the user
    /// knows which key a person has under that prefix. Blocks.
    pub(super) fn check_prefixes(
        &self,
        store: &Store,
        places: &[Keys],
        size: TreeSize,
    ) -> io::Result<Result<(), OrderError>> {
        for (name, keys, Table { catalog, .. }) in self.tables() {
            let by_name = Keys::of_name(&format!("{name}/{}.{}/", catalog.schema, catalog.name));
            if places.iter().any(|place| by_name.contains(place))
                && !places.iter().any(|place| keys.overlaps(place))
                && has_no_version(store, by_name.clone(), size)?
            {
                let rule = format!(
                    "nothing was erased: the table was renamed, and has no rows in {by_name}"
                );
                return Ok(Err(invalid(rule, Some(&format!("its rows are {keys}")))));
            }
        }
        Ok(self.omitted_prefix(store, places, size)?.map_or(Ok(()), |prefix| {
            let other = Keys::of_name(&prefix);
            let rule = format!(
                "nothing was erased: the table was rebuilt, and the order leaves out {other}"
            );
            let hint = format!(
                "name the row's key there, too, or search: --in {prefix} --filter COLUMN=VALUE"
            );
            Err(invalid(rule, Some(&line(&hint))))
        }))
    }
}
