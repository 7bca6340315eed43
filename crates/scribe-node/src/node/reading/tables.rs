//! What an order and a query must know of the tables that `scribe postgres` follows: former names of columns, former prefixes, and
//! the spellings of values.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use scribe_client::names;
use scribe_client::schema::spellings::{self, SpellingNote};
use scribe_client::schema::{Column, Schema, Table};
use scribe_proof::description::Description;
use scribe_proof::erasure::Keys;
use scribe_proof::filter::{Field, Filter};
use scribe_proof::index::TreeSize;
use scribe_proof::query::{FieldCount, Query, Tally};
use scribe_proof::readable::line;

use super::{Reading, has_no_version};
use crate::node::ReadError;
use crate::store::Store;
use crate::world::blocking;

/// The advice for a filter that has only some of a column's names.
fn rename_note(column: &Column, filter: &Filter) -> Option<String> {
    let fields = column.names.iter().cloned().map(Field::Path);
    let named = fields.clone().find(|field| filter.fields().contains(field))?;
    let other = fields.clone().find(|field| !filter.fields().contains(field))?;
    Some(format!(
        "The column “{named}” was renamed, and some versions have it as “{other}”. Search for both: ({named}=VALUE OR {other}=VALUE)."
    ))
}

/// The advice for a filter that tests for a default which older versions omit.
pub(crate) fn default_note(column: &Column, filter: &Filter) -> Option<String> {
    let mut fields = column.names.iter().cloned().map(Field::Path);
    let named = fields.find(|field| filter.fields().contains(field))?;
    filter.overlooks_default(&named, column.missing.as_deref()?).then(|| {
            format!("The column “{named}” was added with a default that the filter tests, but older versions omit it. To cover them, write ({named}=VALUE OR -{named}:*).")
        })
}

/// The names of a column that the counted filter has, and how many of the counted versions have one of them.
pub(crate) fn named_in<'a>(column: &'a Column, tally: &Tally) -> (Vec<&'a String>, u64) {
    let count_of = |name: &'a String| {
        let is_it = |field: &&FieldCount| {
            Field::parse(&field.name).is_ok_and(|it| it == Field::Path(name.clone()))
        };
        Some((name, tally.fields.iter().find(is_it)?.events))
    };
    let counts = Vec::from_iter(column.names.iter().filter_map(count_of));
    (counts.iter().map(|(name, _)| *name).collect(), counts.iter().map(|(_, events)| events).sum())
}

/// The advice for a filter that names a column which some versions lack, and none of the columns that the table has dropped.
/// Nothing tells a replacement from an unrelated drop, so this is no defect.
fn replacement_note(table: &Table, tally: &Tally) -> Option<String> {
    let (dropped, live): (Vec<_>, Vec<_>) = table.columns.iter().partition(|it| it.is_dropped);
    if dropped.iter().any(|column| !named_in(column, tally).0.is_empty()) {
        return None;
    }
    let sparse = live.into_iter().map(|column| named_in(column, tally));
    let named = sparse
        .filter(|(_, events)| *events < tally.events)
        .find_map(|(names, _)| names.first().copied())?;
    let former =
        Vec::from_iter(dropped.iter().filter_map(|column| Some(column.names.last()?.as_str())));
    Some(line(&format!(
        "Some versions lack “{named}”, and the table has dropped “{}”. If “{named}” replaced a dropped column, search for both: ({named}=VALUE OR {}=VALUE).",
        former.join("”, “"),
        former.last()?
    )))
}

/// What the followed tables mean for one page of a query.
#[derive(Debug, Default)]
pub(crate) struct TableNotes {
    /// Why the page may be wrong. Such a page is not signed.
    pub(crate) defect: Option<String>,
    pub(crate) advice: Vec<String>,
}

impl Reading {
    /// Checks a page with this tally against the followed tables. A query of the whole ledger names no connector, so the page
    /// passes in the names of those whose rows it has read.
    pub(crate) async fn table_notes(
        &self,
        prefix: &str,
        query: &Query,
        tally: &Tally,
        connector_names: &BTreeSet<String>,
    ) -> Result<TableNotes, ReadError> {
        let (store, filter) = (self.base.store.clone(), &query.filter);
        let mut places = vec![Keys::of_name(prefix)];
        places.extend(connector_names.iter().map(|name| Keys::of_name(&format!("{name}/"))));
        let read = blocking::io(move || {
            let connectors = Connectors::of(&store, &places, store.applied_size())?;
            Ok((connectors.omitted_prefix(&store, &places, store.applied_size())?, connectors))
        });
        let (omitted, connectors) = read.await?;
        let rebuilt = omitted.filter(|_| !filter.fields().contains(&Field::Key)).map(|other| {
            format!("The table was rebuilt, and also has rows under {other}. Search the connector's whole prefix, and select the tables with @key.")
        });
        let mut columns = connectors.sparse_columns(prefix, tally);
        let migrated =
            columns.find_map(|it| rename_note(it, filter).or_else(|| default_note(it, filter)));
        let spelled = connectors.spelling_notes(prefix, query);
        Ok(TableNotes {
            defect: spelled.defect.or_else(|| rebuilt.or(migrated).map(|note| line(&note))),
            advice: spelled
                .advice
                .into_iter()
                .chain(connectors.replacement_notes(prefix, tally))
                .collect(),
        })
    }
}

/// The connectors below which an order has places, by name.
pub(crate) struct Connectors(BTreeMap<String, Schema>);

impl Connectors {
    /// Blocks.
    pub(crate) fn of(store: &Store, places: &[Keys], size: TreeSize) -> io::Result<Connectors> {
        let names = places
            .iter()
            .filter_map(|keys| Some(std::str::from_utf8(&keys.start).ok()?.split_once('/')?.0));
        let mut schemas = BTreeMap::new();
        for name in BTreeSet::from_iter(names) {
            let latest = |key: &str| store.latest(format!("{name}/{key}").as_bytes(), size);
            let Some((_, version)) = latest(names::POSITION)?.zip(latest(names::SCHEMA)?) else {
                continue;
            };
            // Rows name their other keys themselves, so an erased schema still leaves that.
            let value = store.entry_of(&version)?.value();
            let schema =
                if value.is_empty() { Some(Schema::default()) } else { Schema::parse(&value) };
            schemas.extend(schema.map(|schema| (name.to_owned(), schema)));
        }
        Ok(Connectors(schemas))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `NAME/SCHEMA.TABLE/`, if the key begins so.
    pub(crate) fn table_prefix<'a>(&self, key: &'a [u8]) -> Option<&'a str> {
        let key = std::str::from_utf8(key).ok()?;
        let (name, rest) = key.split_once('/')?;
        let (folder, id) = rest.split_once('/')?;
        (self.0.contains_key(name) && folder.contains('.')).then(|| &key[..key.len() - id.len()])
    }

    /// Each table, with the name of its connector and its keys.
    pub(crate) fn tables(&self) -> impl Iterator<Item = (&str, Keys, &Table)> {
        self.0.iter().flat_map(|(name, schema)| {
            schema.tables.iter().map(move |table| {
                (name.as_str(), Keys::of_name(&format!("{name}/{}/", table.folder)), table)
            })
        })
    }

    pub(crate) fn tables_with(&self, key: &[u8]) -> impl Iterator<Item = &Table> {
        let prefix = self.table_prefix(key).unwrap_or_default();
        let (name, folder) = prefix.trim_end_matches('/').split_once('/').unwrap_or_default();
        self.0
            .get(name)
            .into_iter()
            .flat_map(|schema| &schema.tables)
            .filter(move |table| table.folder == folder)
    }

    pub(crate) fn was_rekeyed(&self, key: &[u8]) -> bool {
        self.tables_with(key).any(|table| table.lineage.was_rekeyed)
    }

    pub(crate) fn is_partitioned(&self, key: &[u8]) -> bool {
        self.tables_with(key).any(|table| table.catalog.is_partitioned)
    }

    pub(crate) fn has_column(&self, key: &[u8], name: &str) -> bool {
        let mut columns = self.tables_with(key).flat_map(|table| &table.columns);
        columns.any(|column| column.names.iter().any(|known| known == name))
    }

    /// The columns under this prefix that some of the counted versions do not have.
    pub(crate) fn sparse_columns(
        &self,
        prefix: &str,
        tally: &Tally,
    ) -> impl Iterator<Item = &Column> {
        let sparse = tally.fields.iter().filter(|field| field.events < tally.events);
        let sparse = Vec::from_iter(sparse.filter_map(|field| Field::parse(&field.name).ok()));
        let place = Keys::of_name(prefix);
        let tables = self.tables().filter(move |(_, keys, _)| keys.overlaps(&place));
        tables.flat_map(|(_, _, table)| &table.columns).filter(move |column| {
            column.names.iter().any(|name| sparse.contains(&Field::Path(name.clone())))
        })
    }

    /// A note for each table under this prefix in which a column of the filter may have replaced a dropped one.
    pub(crate) fn replacement_notes(
        &self,
        prefix: &str,
        tally: &Tally,
    ) -> impl Iterator<Item = String> {
        let place = Keys::of_name(prefix);
        let tables = self.tables().filter(move |(_, keys, _)| keys.overlaps(&place));
        tables.filter_map(|(_, _, table)| replacement_note(table, tally))
    }

    /// Compares the filter's values with the spellings of the columns under this prefix, also of those behind a role.
    pub(crate) fn spelling_notes(&self, prefix: &str, query: &Query) -> TableNotes {
        let (place, mut notes) = (Keys::of_name(prefix), TableNotes::default());
        for (_, keys, table) in self.tables().filter(|(_, keys, _)| keys.overlaps(&place)) {
            let description =
                query.streams.of(if keys.contains(&place) { &place.start } else { &keys.start });
            if description.is_some_and(Description::is_ignored) {
                continue;
            }
            for field in query.filter.fields() {
                let paths = match (field, description) {
                    (Field::Role(role), Some(description)) => description.fields(*role),
                    (Field::Time, Some(description)) => {
                        description.time().map_or(&[][..], std::slice::from_ref)
                    }
                    _ => std::slice::from_ref(field),
                };
                for column in table.columns.iter().filter(|column| !column.is_excluded) {
                    let is_named = |name: &&String| {
                        paths.iter().any(|path| matches!(path, Field::Path(path) if path == *name))
                    };
                    let Some(name) = column.names.iter().find(is_named) else { continue };
                    match spellings::check(&query.filter, field, name, &column.type_name) {
                        Some(SpellingNote::Misspelled(note)) => notes.defect = Some(line(&note)),
                        Some(SpellingNote::Ambiguous(note)) => notes.advice = vec![line(&note)],
                        None => {}
                    }
                }
            }
        }
        notes
    }

    /// A rebuilt table has its rows under several prefixes. Returns one that these places omit, if they have another. Blocks.
    pub(crate) fn omitted_prefix(
        &self,
        store: &Store,
        places: &[Keys],
        size: TreeSize,
    ) -> io::Result<Option<String>> {
        for (name, _, table) in
            self.tables().filter(|(_, _, table)| !table.lineage.replaces.is_empty())
        {
            let prefixes = Vec::from_iter(
                table
                    .lineage
                    .replaces
                    .iter()
                    .chain([&table.folder])
                    .map(|folder| format!("{name}/{folder}/")),
            );
            let is_unnamed =
                |prefix: &&String| !places.iter().any(|keys| keys.overlaps(&Keys::of_name(prefix)));
            if prefixes.iter().all(|prefix| is_unnamed(&prefix)) {
                continue;
            }
            for prefix in prefixes.iter().filter(is_unnamed) {
                if !has_no_version(store, Keys::of_name(prefix), size)? {
                    return Ok(Some(prefix.clone()));
                }
            }
        }
        Ok(None)
    }
}
