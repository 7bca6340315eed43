//! Checks a query against the migrations and types of the tables that `scribe postgres` follows. Pure.
//!
//! The ledger keeps each row as it was written: with the column names of its time, and with PostgreSQL's spelling of each
//! value. A filter that would be right in SQL can therefore miss versions. Queries, signed results and erasure orders all
//! use [`check`], and differ only in the defects that they reject.

use std::collections::BTreeSet;
use std::slice;

use scribe_proof::description::Description;
use scribe_proof::erasure::Keys;
use scribe_proof::filter::{Field, Filter};
use scribe_proof::query::{FieldCount, Query, Tally};

use super::connectors::Connectors;
use super::defect::Defect;
use super::{Column, Table, spellings};

/// Returns the defects of a query of the keys under `prefix`. Those of one kind are in the order of the tables and columns.
///
/// `tally` has the counts of the query's scan. It limits the defects to the columns that some of the scanned versions lack.
/// Before a scan it is `None`, and the result has only the spellings and all renamed columns.
pub fn check<'a>(
    connectors: &'a Connectors,
    prefix: &str,
    query: &'a Query,
    tally: Option<&Tally>,
) -> Vec<Defect<'a>> {
    let (place, mut defects) = (Keys::of_name(prefix), Vec::new());
    for (keys, table) in connectors.tables_under(prefix) {
        let stream = if keys.contains(&place) { &place.start } else { &keys.start };
        defects.extend(spelling_defects(table, &query.filter, query.streams.of(stream)));
        for column in &table.columns {
            match tally {
                None => defects.extend(renamed(column, &query.filter)),
                Some(tally) if is_sparse(column, tally) => {
                    defects.extend(renamed(column, &query.filter));
                    defects.extend(overlooked_default(column, &query.filter));
                }
                Some(_) => {}
            }
        }
        defects.extend(tally.and_then(|tally| possible_replacement(table, tally)));
    }
    if let Some(tally) = tally {
        defects.extend(uncovered_rows(connectors.tables_with(prefix.as_bytes()), tally));
    }
    defects
}

/// All names of the renamed columns under `prefix` that the filter uses. Each version has only one name of such a column.
pub fn names_of_renamed_columns(
    connectors: &Connectors,
    prefix: &str,
    filter: &Filter,
) -> Vec<String> {
    let columns = connectors.tables_under(prefix).flat_map(|(_, table)| &table.columns);
    let used =
        columns.filter(|column| column.names.len() > 1 && first_name_in(column, filter).is_some());
    used.flat_map(|column| column.names.iter().cloned()).collect()
}

fn is_path(field: &Field, name: &str) -> bool {
    matches!(field, Field::Path(path) if path == name)
}

fn has_name(fields: &[Field], name: &str) -> bool {
    fields.iter().any(|field| is_path(field, name))
}

fn first_name_in<'a>(column: &'a Column, filter: &Filter) -> Option<&'a str> {
    column.names.iter().map(String::as_str).find(|name| has_name(filter.fields(), name))
}

fn renamed<'a>(column: &'a Column, filter: &Filter) -> Option<Defect<'a>> {
    let named = first_name_in(column, filter)?;
    let names = column.names.iter().map(String::as_str);
    let omitted = Vec::from_iter(names.filter(|name| !has_name(filter.fields(), name)));
    (!omitted.is_empty()).then_some(Defect::Renamed { names: &column.names, named, omitted })
}

fn overlooked_default<'a>(column: &'a Column, filter: &Filter) -> Option<Defect<'a>> {
    let (named, default) = (first_name_in(column, filter)?, column.missing.as_deref()?);
    let is_overlooked = filter.overlooks_default(&Field::Path(named.to_owned()), default);
    is_overlooked.then_some(Defect::OverlookedDefault { named })
}

/// Compares the filter's values with the spellings of the table's columns, including the columns behind a role.
fn spelling_defects<'a>(
    table: &'a Table,
    filter: &'a Filter,
    description: Option<&Description>,
) -> Vec<Defect<'a>> {
    let mut defects = Vec::new();
    if description.is_some_and(Description::is_ignored) {
        return defects;
    }
    for field in filter.fields() {
        let paths = match (field, description) {
            (Field::Role(role), Some(description)) => description.fields(*role),
            (Field::Time, Some(description)) => description.times(),
            _ => slice::from_ref(field),
        };
        for column in table.columns.iter().filter(|column| !column.is_excluded) {
            if let Some(name) = column.names.iter().find(|name| has_name(paths, name)) {
                defects.extend(spellings::check(filter, field, name, &column.type_name));
            }
        }
    }
    defects
}

fn counts_name(count: &FieldCount, name: &str) -> bool {
    Field::parse(&count.name).is_ok_and(|field| is_path(&field, name))
}

/// Whether the filter has a name of this column that some of the scanned versions lack.
fn is_sparse(column: &Column, tally: &Tally) -> bool {
    let mut sparse = tally.fields.iter().filter(|count| count.events < tally.events);
    sparse.any(|count| column.names.iter().any(|name| counts_name(count, name)))
}

/// What a scan has counted of one column.
struct ColumnCount<'a> {
    /// The names of the column that the filter has.
    names: Vec<&'a str>,
    /// The number of versions with one of these names.
    events: u64,
}

impl<'a> ColumnCount<'a> {
    fn of(column: &'a Column, tally: &Tally) -> ColumnCount<'a> {
        let mut all = ColumnCount { names: Vec::new(), events: 0 };
        for name in &column.names {
            if let Some(count) = tally.fields.iter().find(|count| counts_name(count, name)) {
                all.names.push(name);
                all.events += count.events;
            }
        }
        all
    }
}

fn possible_replacement<'a>(table: &'a Table, tally: &Tally) -> Option<Defect<'a>> {
    let (dropped, live): (Vec<_>, Vec<_>) = table.columns.iter().partition(|it| it.is_dropped);
    if dropped.iter().any(|column| !ColumnCount::of(column, tally).names.is_empty()) {
        return None;
    }
    let counts = live.into_iter().map(|column| ColumnCount::of(column, tally));
    let named = counts
        .filter(|count| count.events < tally.events)
        .find_map(|count| count.names.first().copied())?;
    let dropped =
        Vec::from_iter(dropped.iter().filter_map(|it| it.names.last()).map(String::as_str));
    (!dropped.is_empty()).then_some(Defect::PossibleReplacement { named, dropped })
}

/// `tables` are those whose rows are under the query's prefix, if that is the prefix of one table.
fn uncovered_rows<'a>(tables: impl Iterator<Item = &'a Table>, tally: &Tally) -> Vec<Defect<'a>> {
    let columns = tables.flat_map(|table| &table.columns);
    let (dropped, live): (Vec<_>, Vec<_>) = columns.partition(|it| it.is_dropped);
    let with_dropped: u64 = dropped.iter().map(|it| ColumnCount::of(it, tally).events).sum();
    let dropped = BTreeSet::from_iter(dropped.iter().flat_map(|it| &it.names).map(String::as_str));
    let mut defects = Vec::new();
    // Each column is counted alone, because another term of the filter says nothing about the versions that lack this one.
    for ColumnCount { names, events } in live.into_iter().map(|it| ColumnCount::of(it, tally)) {
        let has_other_rows = !dropped.is_empty() && events + with_dropped < tally.events;
        for named in names {
            if has_other_rows || dropped.contains(named) {
                defects.push(Defect::UncoveredRows { named, dropped: dropped.clone() });
            }
        }
    }
    defects
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::Schema;

    const TABLE: &str = "shop/public.users/";

    fn connectors() -> Connectors {
        let schema = br#"{"tables": [{"folder": "public.users",
            "catalog": {"schema": "public", "name": "users", "is_partitioned": false},
            "work": {"replaces": ["public.users~2"]},
            "columns": [
                {"names": ["mail", "email"], "type": "text"},
                {"names": ["is_admin"], "type": "boolean", "missing": "f"},
                {"names": ["total"], "type": "numeric"},
                {"names": ["number"], "type": "integer", "is_dropped": true}]}]}"#;
        Connectors([("shop".to_owned(), Schema::parse(schema).unwrap())].into())
    }

    /// With `events`, after a scan of ten versions, of which so many have each field of the filter.
    fn notes(prefix: &str, filter: &str, events: Option<u64>) -> Vec<String> {
        let query = Query::new(Filter::parse(filter).unwrap());
        let tally = events.map(|events| {
            let mut tally = Tally::default();
            tally.events = 10;
            for field in query.filter.fields() {
                tally.fields.push(FieldCount::new(field.to_string(), events, 0));
            }
            tally
        });
        check(&connectors(), prefix, &query, tally.as_ref()).iter().map(Defect::note).collect()
    }

    #[test]
    fn a_rename_is_a_defect_unless_each_scanned_version_has_the_name() {
        let renamed = "The column “email” was renamed, and some versions have it as “mail”. Search for both: (email=VALUE OR mail=VALUE).";
        assert_eq!(notes(TABLE, "email=a", None), [renamed]);
        assert_eq!(notes("shop/", "email=a", Some(9))[0], renamed);
        assert_eq!(notes(TABLE, "email=a", Some(10)), [""; 0]);
        assert_eq!(notes(TABLE, "email=a OR mail=a", None), [""; 0]);
        assert_eq!(notes("shop/public.orders/", "email=a", None), [""; 0]);
        let filter = Filter::parse("email=a total=1").unwrap();
        assert_eq!(names_of_renamed_columns(&connectors(), TABLE, &filter), ["mail", "email"]);
    }

    #[test]
    fn defaults_and_replacements_depend_on_the_scan() {
        assert_eq!(notes(TABLE, "is_admin=f", None), [""; 0]);
        let all = [
            "The column “is_admin” was added with a default that the filter tests, but older versions omit it. To cover them, write (is_admin=VALUE OR -is_admin:*).",
            "Some versions lack “is_admin”, and the table has dropped “number”. If “is_admin” replaced a dropped column, search for both: (is_admin=VALUE OR number=VALUE).",
            "“is_admin” may have replaced a dropped column (number), and older rows have only that",
        ];
        assert_eq!(notes(TABLE, "is_admin=f", Some(4)), all);
        assert_eq!(notes("shop/", "is_admin=f", Some(4)), all[..2]);
        assert_eq!(notes(TABLE, "is_admin=t OR number=7", Some(5)), [""; 0]);
    }

    #[test]
    fn spellings_are_checked_before_a_scan() {
        assert_eq!(
            notes(TABLE, "is_admin=true total=5.0", None),
            [
                "PostgreSQL stores “true” as “t” in the boolean column “is_admin”. Write is_admin=t, or add that term with OR.",
                "A value of the numeric column “total” may be stored in another spelling than “5.0”; to match all spellings, write total>=5 total<=5.",
            ]
        );
    }

    #[test]
    fn a_rebuilt_table_needs_all_its_prefixes_or_none() {
        let omitted = |prefix| connectors().omitted_prefixes(&[Keys::of_name(prefix)]);
        assert_eq!(omitted(TABLE), ["shop/public.users~2/"]);
        assert_eq!(omitted("shop/"), [""; 0]);
        assert_eq!(omitted("shop/public.orders/"), [""; 0]);
    }
}
