//! Reads the schemas of the tables that `scribe postgres` follows, and turns their defects into the notes of a query's page.
//!
//! A filter on a column can miss versions that were written before the column was renamed or added. Queries and signed results
//! both pass here, so no caller can skip the check. A signed result has no field for such a note, so its request is rejected,
//! unless it asks for the undecided versions.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use scribe_proof::erasure::Keys;
use scribe_proof::filter::Field;
use scribe_proof::index::TreeSize;
use scribe_proof::query::{Query, Tally};
use scribe_proof::readable::line;
use scribe_protocol::names;
use scribe_protocol::schema::Schema;
use scribe_protocol::schema::check::check;
use scribe_protocol::schema::connectors::Connectors;
use scribe_protocol::schema::defect::Defect;

use super::has_no_version;
use crate::store::Store;

/// What the followed tables mean for one page of a query.
#[derive(Debug)]
pub(crate) struct TableNotes {
    /// Why the page may be wrong. Such a page is not signed.
    pub(crate) defect: Option<String>,
    pub(crate) advice: Vec<String>,
    /// Those that were checked.
    pub(crate) connectors: Connectors,
}

/// Checks a tally against the followed tables. A query of the whole ledger names no connector, so it passes in the names of those
/// whose rows it has read. Blocks.
pub(crate) fn table_notes(
    store: &Store,
    prefix: &str,
    query: &Query,
    tally: &Tally,
    connector_names: &BTreeSet<String>,
) -> io::Result<TableNotes> {
    let mut places = vec![Keys::of_name(prefix)];
    places.extend(connector_names.iter().map(|name| Keys::of_name(&format!("{name}/"))));
    let connectors = read_connectors(store, &places, store.applied_size())?;
    let omitted = omitted_prefix(&connectors, store, &places, store.applied_size())?;
    let rebuilt = match omitted {
        Some(other) if !query.filter.fields().contains(&Field::Key) => Some(line(&format!(
            "The table was rebuilt, and also has rows under {other}. Search the connector's whole prefix, and select the tables with @key."
        ))),
        _ => None,
    };
    let (mut misspelled, mut migrated, mut ambiguous) = (None, None, None);
    let mut replacements = Vec::new();
    for defect in check(&connectors, prefix, query, Some(tally)) {
        let note = defect.note();
        match defect {
            Defect::Misspelled { .. } => misspelled = Some(note),
            Defect::Renamed { .. } | Defect::OverlookedDefault { .. } => {
                migrated = migrated.or(Some(note))
            }
            Defect::AmbiguousNumber { .. } | Defect::AmbiguousInterval { .. } => {
                ambiguous = Some(note)
            }
            Defect::PossibleReplacement { .. } => replacements.push(note),
            // Only an erasure order must rule this out.
            Defect::UncoveredRows { .. } => {}
        }
    }
    Ok(TableNotes {
        defect: misspelled.or(rebuilt).or(migrated),
        advice: ambiguous.into_iter().chain(replacements).collect(),
        connectors,
    })
}

/// Reads the schemas of the connectors under whose names these places are. Blocks.
pub(crate) fn read_connectors(
    store: &Store,
    places: &[Keys],
    size: TreeSize,
) -> io::Result<Connectors> {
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
        let schema = if value.is_empty() { Some(Schema::default()) } else { Schema::parse(&value) };
        schemas.extend(schema.map(|schema| (name.to_owned(), schema)));
    }
    Ok(Connectors(schemas))
}

/// The first prefix of a rebuilt table that has rows, and that these places omit. Blocks.
pub(crate) fn omitted_prefix(
    connectors: &Connectors,
    store: &Store,
    places: &[Keys],
    size: TreeSize,
) -> io::Result<Option<String>> {
    for prefix in connectors.omitted_prefixes(places) {
        if !has_no_version(store, Keys::of_name(&prefix), size)? {
            return Ok(Some(prefix));
        }
    }
    Ok(None)
}
