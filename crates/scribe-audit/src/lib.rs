//! Checks a ledger of Scribe Ledger from outside. It cannot use the code of a running node.
//!
//! This is an inner part of the crate `scribe-ledger`. Depend on that crate: only its paths are promised.

#![warn(missing_docs)]
#![warn(unreachable_pub)]
#![warn(clippy::unwrap_used)]

pub mod export;
pub mod exporting;
pub mod import_files;
pub mod observers;

use scribe_store::{access, archive, keys, ledger, limits, store, world};
