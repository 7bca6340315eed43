//! Rejects an erasure order that would misread a table that `scribe postgres` follows.

use std::io;

use scribe_proof::erasure::Keys;
use scribe_proof::index::TreeSize;
use scribe_proof::query::{Query, Tally};
use scribe_proof::readable::line;
use scribe_protocol::schema::Table;
use scribe_protocol::schema::check::{check, names_of_renamed_columns};
use scribe_protocol::schema::connectors::Connectors;
use scribe_protocol::schema::defect::Defect;

use super::selection::Selection;
use crate::node::erasing::order::{OrderError, invalid};
use crate::node::reading::has_no_version;
use crate::node::reading::tables::omitted_prefix;
use crate::store::Store;

/// Rejects an order unless each filter has all names of its renamed columns. Returns those names, because each row lacks
/// some of them.
pub(super) fn check_renames(
    connectors: &Connectors,
    selection: &Selection,
) -> Result<Vec<String>, OrderError> {
    let mut all = Vec::new();
    for (prefix, query) in &selection.searches {
        for defect in check(connectors, prefix, query, None) {
            if let Defect::Renamed { names, named, omitted } = defect
                && let Some(other) = omitted.iter().find(|name| !selection.may_lack(name))
            {
                let rule = format!(
                    "nothing was erased: the column “{named}” was renamed, and stored rows may have it as “{other}”"
                );
                let terms =
                    Vec::from_iter(names.iter().map(|name| format!("{name}=VALUE"))).join(" OR ");
                let hint = format!(
                    "name each: {terms}. If “{other}” now means another column, pass --may-lack {other}"
                );
                return Err(invalid(line(&rule), Some(&line(&hint))));
            }
        }
        all.extend(names_of_renamed_columns(connectors, prefix, &query.filter));
    }
    Ok(all)
}

/// Rejects a filter with a value that a table stores in another spelling. Returns a note if that cannot be ruled out.
pub(super) fn check_spellings(
    connectors: &Connectors,
    prefix: &str,
    query: &Query,
) -> Result<Option<String>, OrderError> {
    let defects = check(connectors, prefix, query, None);
    if let Some(defect) = defects.iter().rfind(|it| matches!(it, Defect::Misspelled { .. })) {
        let rule = "nothing was erased: the filter spells a value differently than the table";
        return Err(invalid(rule, Some(&defect.note())));
    }
    let is_ambiguous = |it: &&Defect<'_>| {
        matches!(it, Defect::AmbiguousNumber { .. } | Defect::AmbiguousInterval { .. })
    };
    Ok(defects.iter().rfind(is_ambiguous).map(Defect::note))
}

/// Rejects a search whose counts show that it misreads the versions from before a column was replaced, or was added with a
/// default. Returns notes on what cannot be ruled out.
pub(super) fn check_scanned_columns(
    connectors: &Connectors,
    selection: &Selection,
    prefix: &str,
    query: &Query,
    tally: &Tally,
) -> Result<Vec<String>, OrderError> {
    let defects = check(connectors, prefix, query, Some(tally));
    for defect in &defects {
        // Only the user knows the value that the person had in the dropped column.
        if let Defect::UncoveredRows { named, .. } = defect
            && !selection.may_lack(named)
        {
            let rule = format!("nothing was erased: {defect}");
            let hint = format!(
                "if so, add the person's former value to the filter with OR. In any case, pass --may-lack {named}"
            );
            return Err(invalid(line(&rule), Some(&line(&hint))));
        }
    }
    if let Some(defect) = defects.iter().find(|it| matches!(it, Defect::OverlookedDefault { .. })) {
        let rule = "nothing was erased: the filter misreads the versions from before a migration";
        return Err(invalid(rule, Some(&defect.note())));
    }
    if connectors.table_prefix(prefix.as_bytes()).is_some() {
        return Ok(Vec::new());
    }
    // Across several tables, no count shows that a column is missing in its own.
    let replacements = defects.iter().filter(|it| matches!(it, Defect::PossibleReplacement { .. }));
    Ok(replacements.map(Defect::note).collect())
}

impl Selection {
    fn may_lack(&self, column: &str) -> bool {
        self.may_lack.iter().any(|name| name == column)
    }
}

/// Rejects an order that uses the new name of a renamed table, or that omits a prefix of a rebuilt one. Only the user
/// knows which key a person has under that prefix. Blocks.
pub(super) fn check_prefixes(
    connectors: &Connectors,
    store: &Store,
    places: &[Keys],
    size: TreeSize,
) -> io::Result<Result<(), OrderError>> {
    for (name, keys, Table { catalog, .. }) in connectors.tables() {
        let by_name = Keys::of_name(&format!("{name}/{}.{}/", catalog.schema, catalog.name));
        if places.iter().any(|place| by_name.contains(place))
            && !places.iter().any(|place| keys.overlaps(place))
            && has_no_version(store, by_name.clone(), size)?
        {
            let rule =
                format!("nothing was erased: the table was renamed, and has no rows in {by_name}");
            return Ok(Err(invalid(rule, Some(&format!("its rows are {keys}")))));
        }
    }
    Ok(omitted_prefix(connectors, store, places, size)?.map_or(Ok(()), |prefix| {
        let other = Keys::of_name(&prefix);
        let rule =
            format!("nothing was erased: the table was rebuilt, and the order leaves out {other}");
        let hint = format!(
            "name the row's key there, too, or search: --in {prefix} --filter COLUMN=VALUE"
        );
        Err(invalid(rule, Some(&line(&hint))))
    }))
}
