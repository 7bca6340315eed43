//! What an audit table does not say, and the user can.

/// Settles what an audit table leaves open. A table is named as `TABLE` or `SCHEMA.TABLE`.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Each is `[TABLE=]COLUMN[,COLUMN]`; the default is `id`.
    pub primary_keys: Vec<String>,
    /// Each is `TABLE=[PARTITION[,PARTITION]]`. A name may end in `*`.
    pub partitions: Vec<String>,
    /// Tables that were dropped, and whose name another table took.
    pub dropped: Vec<String>,
    /// The database was restored from a dump: a table with a new OID and an old name has the old rows.
    pub restored: bool,
    /// Some changes have no event. An event that contradicts the rows so far replaces them.
    pub gaps: bool,
    /// How the trigger writes `changed_fields` in JSON; `None` refuses where that matters.
    pub changed_fields: Option<ChangedFields>,
}

/// What `changed_fields` holds for a column that an update changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangedFields {
    /// Its whole value, with its JSON type.
    Json,
    /// Its whole value, as a string.
    Text,
    /// For an object, only the fields that are new or changed.
    Merge,
}
