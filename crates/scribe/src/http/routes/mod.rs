//! One file for each resource.

pub(crate) mod access;
mod answer;
pub(crate) mod bulk;
pub(crate) mod cluster;
pub(crate) mod convert;
pub(crate) mod entries;
mod erasures;
pub(crate) mod exporter;
pub(crate) mod health;
mod indexes;
pub(crate) mod keys;
pub(crate) mod ledger;
pub(crate) mod metrics;
mod openapi;
pub(crate) mod proofs;
mod prove;
mod queries;
pub(crate) mod receipts;
mod search;
mod signed;
pub(crate) mod streams;
pub(crate) mod table;
pub(crate) mod tiles;
pub(crate) mod transactions;
pub(crate) mod ui;
pub(crate) mod watch;
pub(crate) mod witness;
