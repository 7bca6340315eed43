//! Finds the versions of some keys in the order of the ledger, for a query or a watch.

pub(crate) mod backlog;
pub(crate) mod columns;
pub(crate) mod cores;
mod counting;
pub(crate) mod keeping;
pub(crate) mod page;
pub(crate) mod picker;
pub(crate) mod select;
pub(super) mod summaries;
pub(crate) mod summary;
mod time_tags;
