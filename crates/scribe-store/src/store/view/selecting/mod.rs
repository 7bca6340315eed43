//! Finds the versions of some keys in the order of the ledger, for a query or a watch.

pub mod backlog;
pub mod columns;
pub(crate) mod cores;
mod counting;
pub(crate) mod keeping;
pub mod page;
pub mod picker;
mod recent;
pub(crate) mod select;
pub(super) mod summaries;
pub mod summary;
mod time_tags;
