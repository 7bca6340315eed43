//! What Scribe Ledger stores, and the rules for it. It knows no Raft and no other node.
//!
//! This is an inner part of the crate `scribe-ledger`. Depend on that crate: only its paths are promised.

#![warn(missing_docs)]
#![warn(unreachable_pub)]
#![warn(clippy::unwrap_used)]

pub mod access;
pub mod archive;
pub mod bulk_hash;
pub mod codec;
pub mod compress;
pub mod keys;
pub mod ledger;
pub mod limits;
pub mod not_ready;
pub mod store;
pub mod world;
