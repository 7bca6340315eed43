//! Turns the files of other systems into the bulk format of Scribe Ledger. `docs/importing.md` is the user's guide.
//!
//! Each source reads one record at a time and adds entries to a [`Conversion`], which prints them once the whole
//! source is read. A [`Checker`] tells the importer whether that output arrived complete. Nothing here talks to a node.
//!
//! This is an inner part of the crate `scribe-ledger`, and its interface may change with any release.

#![warn(unreachable_pub)]
#![warn(missing_docs, clippy::unwrap_used)]

mod conversion;
mod csv;
mod csv_row;
mod error;
pub mod files;
pub mod foreign;
pub mod input;
mod ion;
mod json;
mod key_table;
pub mod postgres;
pub mod qldb;
pub mod rows;
mod scratch;
mod shell;
pub mod stores;
mod summary;
#[cfg(test)]
mod tests;
mod text;
mod time;

pub use conversion::{Checker, Conversion, IMPORT_PREFIX, VALUE_LENGTH_MAX};
pub use error::{Error, ErrorKind};
pub use key_table::KeyTable;
pub use shell::shell_word;
pub use summary::Summary;
