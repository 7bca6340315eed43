//! The node and the command-line tool of Scribe Ledger. A folder uses only the folders below it:
//!
//! ```text
//! │ cli         commands and settings
//! │ http        the API for clients
//! │ node        one handle for a running node: start, read, write, members, background work
//! │ publisher   agrees on a tree head with the other nodes, signs it, shows the checkpoint
//! │ sequencer   checks writes, puts them into frames, forwards them to the leader
//! │ consensus   Raft: the order of the frames
//! │ cluster     connections and messages between nodes
//! │ observers   audit, monitor, witness: they trust no node
//! │ keys        private keys and `last-signed`
//! │ archive     the log again, in an object store
//! │ store       the local disk: log, segments, key index, tiles
//! │ access      who may do what; pure
//! │ ledger      decides what a committed frame means; pure
//! ▼ world       clock, randomness, disk, sockets: real or simulated
//! ```
//! All may use `limits` and `codec`. `tests/it/arrows.rs` checks these rules.

#![warn(missing_docs)]
#![warn(clippy::unwrap_used)]

pub mod access;
mod aliases;
pub mod archive;
pub mod cli;
pub mod cluster;
pub mod codec;
pub mod consensus;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
pub mod http;
pub mod keys;
pub mod ledger;
pub mod limits;
pub mod node;
pub mod observers;
pub mod publisher;
pub mod sequencer;
pub mod store;
pub mod world;

#[doc(hidden)]
pub use crate::aliases::in_root::*;
