//! Writes a ledger in one of the two export formats, and verifies everything on the way.
//!
//! [`writer`] writes the file of lines, and [`tiles`] updates a directory of static files. Both read from an
//! [`ExportSource`](source::ExportSource), which they do not trust. The formats themselves are in [`crate::export`].

pub mod directory;
mod erased;
mod error;
pub mod past_gaps;
pub mod served;
pub mod source;
pub mod tiles;
pub mod writer;

pub use self::error::ExportError;
