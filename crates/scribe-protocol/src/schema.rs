//! The part of a connector's `NAME/schema` that nodes and commands read. A test in `scribe-postgres` checks the field names.
//! `schema.rs` in that crate describes each field.
//!
//! [`check`] compares a query with these schemas.

pub mod check;
pub mod connectors;
pub mod defect;
mod spellings;

use serde::Deserialize;

#[derive(Debug, Default, Deserialize)]
pub struct Schema {
    pub tables: Vec<Table>,
}

impl Schema {
    /// `None` for a value that no connector has written. That is not an error: any program may own a key with this name.
    pub fn parse(value: &[u8]) -> Option<Schema> {
        serde_json::from_slice(value).ok()
    }
}

#[derive(Debug, Deserialize)]
pub struct Table {
    #[serde(rename = "folder")]
    pub directory: String,
    pub columns: Vec<Column>,
    pub catalog: CatalogProperties,
    #[serde(default, rename = "work")]
    pub lineage: Lineage,
}

#[derive(Debug, Deserialize)]
pub struct CatalogProperties {
    pub schema: String,
    pub name: String,
    pub is_partitioned: bool,
}

#[derive(Debug, Deserialize)]
pub struct Column {
    pub names: Vec<String>,
    /// As PostgreSQL's `format_type` spells it.
    #[serde(default, rename = "type")]
    pub type_name: String,
    #[serde(default)]
    pub is_excluded: bool,
    #[serde(default)]
    pub is_dropped: bool,
    /// The default of the rows that were stored before the column was added.
    pub missing: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Lineage {
    /// The directories of the tables whose rows this table may have taken.
    pub replaces: Vec<String>,
    pub was_rekeyed: bool,
}
