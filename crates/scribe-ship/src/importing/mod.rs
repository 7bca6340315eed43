//! Decides which lines of an import a running ledger needs.
//!
//! An import must not append a record twice, put an older record on top of a newer one, or bring an erased value back.
//! [`conversion`] ensures this for the output of `scribe convert`, by comparing it with the ledger. For other files,
//! [`repeat`] derives an idempotency key for each line, and [`erased_keys`] finds the lines to hold back.

pub mod ahead;
pub mod conversion;
pub mod copy;
pub mod earlier;
pub mod erased_keys;
mod error;
pub mod existing;
pub mod known;
pub mod repeat;

pub use self::error::{ImportError, RESUME_HOURS};
