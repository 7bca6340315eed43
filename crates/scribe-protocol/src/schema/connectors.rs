//! Finds the followed tables that a key or prefix belongs to.

use std::collections::BTreeMap;

use scribe_proof::erasure::Keys;

use super::{Schema, Table};

/// The schemas of the connectors that a query or an erasure order covers, by the connector's name.
#[derive(Debug)]
pub struct Connectors(pub BTreeMap<String, Schema>);

impl Connectors {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `NAME/SCHEMA.TABLE/`, if the key begins so.
    pub fn table_prefix<'a>(&self, key: &'a [u8]) -> Option<&'a str> {
        let key = std::str::from_utf8(key).ok()?;
        let (name, rest) = key.split_once('/')?;
        let (directory, id) = rest.split_once('/')?;
        (self.0.contains_key(name) && directory.contains('.')).then(|| &key[..key.len() - id.len()])
    }

    /// Each table, with the name of its connector and its keys.
    pub fn tables(&self) -> impl Iterator<Item = (&str, Keys, &Table)> {
        self.0.iter().flat_map(|(name, schema)| {
            schema.tables.iter().map(move |table| {
                (name.as_str(), Keys::of_name(&format!("{name}/{}/", table.directory)), table)
            })
        })
    }

    /// Each table that has keys under this prefix, with all its keys.
    pub(super) fn tables_under(&self, prefix: &str) -> impl Iterator<Item = (Keys, &Table)> {
        let place = Keys::of_name(prefix);
        let tables = self.tables().map(|(_, keys, table)| (keys, table));
        tables.filter(move |(keys, _)| keys.overlaps(&place))
    }

    pub(super) fn tables_with(&self, key: &[u8]) -> impl Iterator<Item = &Table> {
        let prefix = self.table_prefix(key).unwrap_or_default();
        let (name, directory) = prefix.trim_end_matches('/').split_once('/').unwrap_or_default();
        self.0
            .get(name)
            .into_iter()
            .flat_map(|schema| &schema.tables)
            .filter(move |table| table.directory == directory)
    }

    pub fn was_rekeyed(&self, key: &[u8]) -> bool {
        self.tables_with(key).any(|table| table.lineage.was_rekeyed)
    }

    pub fn is_partitioned(&self, key: &[u8]) -> bool {
        self.tables_with(key).any(|table| table.catalog.is_partitioned)
    }

    pub fn has_column(&self, key: &[u8], name: &str) -> bool {
        let mut columns = self.tables_with(key).flat_map(|table| &table.columns);
        columns.any(|column| column.names.iter().any(|known| known == name))
    }

    /// A rebuilt table has its rows under several prefixes. Returns those that `places` omit although they include another.
    pub fn omitted_prefixes(&self, places: &[Keys]) -> Vec<String> {
        let is_named =
            |prefix: &String| places.iter().any(|keys| keys.overlaps(&Keys::of_name(prefix)));
        let mut all = Vec::new();
        for (name, _, table) in self.tables() {
            let directories = table.lineage.replaces.iter().chain([&table.directory]);
            let prefixes = directories.map(|directory| format!("{name}/{directory}/"));
            let (named, omitted): (Vec<_>, Vec<_>) = prefixes.partition(is_named);
            if !named.is_empty() {
                all.extend(omitted);
            }
        }
        all
    }
}
