//! A running node of Scribe Ledger: it orders writes with Raft, and publishes checkpoints. It serves no HTTP.
//!
//! This is an inner part of the crate `scribe-ledger`. Depend on that crate: only its paths are promised.

#![warn(missing_docs)]
#![warn(unreachable_pub)]
#![warn(clippy::unwrap_used)]

mod backoff;
pub mod cluster;
pub mod consensus;
pub mod node;
mod progress_log;
pub mod publisher;
pub mod sequencer;

pub use scribe_protocol::zones;
use scribe_store::{access, archive, codec, keys, ledger, limits, not_ready, store, world};
