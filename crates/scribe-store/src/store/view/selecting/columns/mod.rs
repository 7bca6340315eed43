//! Columns: a cache from which a query can evaluate the versions of a sealed segment without reading them.
//!
//! A column holds the tokens of one JSON path for the whole segment, with each distinct token once. A query tests each distinct
//! token once, and reads only the versions that it lists or cannot decide. The columns follow the [days](super::summary) in the
//! segment's file in `summaries/`. `docs/format-index.md` has the byte map, and decision 51 the reasons.
//!
//! | File | Job |
//! |---|---|
//! | `table.rs` | the columns of one segment in memory |
//! | `build.rs` | from a segment's entries to a table |
//! | `format.rs` | between a table and its bytes |
//! | `days.rs` | the days of a table |
//! | `rewrite.rs` | takes erased rows out of a table |
//! | `evaluate.rs` | applies a query to a file |
//! | `inventory.rs` | which segments have columns |
//!
//! `keeping.rs` in the directory above builds and removes the files, and `counting.rs` uses them for a page.

pub(super) mod build;
pub(super) mod days;
pub mod evaluate;
pub(super) mod format;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod inventory;
pub(super) mod rewrite;
pub(super) mod table;
#[cfg(test)]
mod tests;
