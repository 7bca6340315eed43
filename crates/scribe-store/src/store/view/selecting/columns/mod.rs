//! Columns: a cache from which a query can evaluate the versions of a segment without reading them.
//!
//! A column holds the tokens of one JSON path for the whole segment, with each distinct token once. A query tests only the
//! distinct tokens that may concern it, and reads only the versions that it lists or cannot decide. The columns follow the [days](super::summary) in the
//! segment's file in `summaries/`. `docs/format-index.md` has the byte map, and decision 51 the reasons.
//!
//! | File | Job |
//! |---|---|
//! | `table.rs` | the columns of one segment in memory |
//! | `build.rs` | from a segment's entries to a table |
//! | `format.rs` | between a table and its bytes |
//! | `parts.rs` | divides a large column for searches of one value |
//! | `days.rs` | the days of a table |
//! | `rewrite.rs` | takes erased rows out of a table |
//! | `grams.rs`, `probe.rs` | which words a column may contain |
//! | `inverted.rs`, `cache.rs` | a column as the rows of each token, and keeping that in memory |
//! | `plan.rs` | what a query wants of each column |
//! | `rows.rs`, `classes.rs` | sets of rows, and those that a query treats alike |
//! | `evaluate.rs`, `decision.rs` | apply a query to a table, and count its classes |
//! | `inventory.rs` | which segments have columns |
//!
//! `keeping.rs` in the directory above builds and removes the files, `recent.rs` does that for the open segment, and
//! `counting.rs` uses them for a page.

pub(super) mod build;
pub(super) mod cache;
mod classes;
pub(super) mod days;
pub mod decision;
pub(super) mod evaluate;
pub(super) mod format;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod grams;
pub mod inventory;
mod inverted;
mod parts;
pub(super) mod plan;
mod probe;
pub(super) mod rewrite;
pub(super) mod rows;
pub(super) mod table;
#[cfg(test)]
mod tests;
