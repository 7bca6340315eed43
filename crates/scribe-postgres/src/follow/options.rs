//! What a connector is told, and what it keeps from one connection to the next.

use std::cell::Cell;

use scribe_client::Client;

use super::metrics::Metrics;
use crate::database::address::Address;
use crate::name::Name;
use crate::progress::Say;
use crate::row::ROW_LENGTH_MAX;

/// Settings of [`follow`](crate::follow).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FollowOptions {
    /// Columns to leave out: `COLUMN`, `TABLE.COLUMN` or `SCHEMA.TABLE.COLUMN`. The ledger remembers them.
    pub exclude: Vec<String>,
    /// If the slot cannot be continued: record the gap, and repair all tables.
    pub start_again: bool,
    /// Read `money` in the locale of the database from now on, and copy the rows again that then differ.
    pub database_money: bool,
    /// In a longer row, the longest columns are replaced by their hashes.
    pub row_length_max: usize,
    /// The connector counts here.
    pub metrics: Metrics,
}

impl Default for FollowOptions {
    fn default() -> FollowOptions {
        FollowOptions {
            exclude: Vec::new(),
            start_again: false,
            database_money: false,
            row_length_max: ROW_LENGTH_MAX,
            metrics: Metrics::default(),
        }
    }
}

pub(super) struct Connector<'a> {
    pub address: &'a Address,
    pub client: &'a Client,
    pub name: &'a Name,
    pub options: &'a FollowOptions,
    pub say: Say<'a>,
    /// Its name in the position.
    pub id: String,
    /// How often it has taken the slot and the position.
    pub starts: Cell<u64>,
}
