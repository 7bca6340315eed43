//! Reads and verifies the files that an import takes: an export, the lines of a bulk upload, or keys and values.
//!
//! [`lines`] turns each line into a write for a running node, and [`whole`] checks the file as a whole before the first
//! one is sent. [`batches`] reads an export byte for byte, for the directory of a stopped node.

pub mod batches;
pub mod erased;
mod error;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod lines;
pub mod reading;
pub mod whole;

pub use self::error::ImportFileError;
