//! A replicated, append-only key-value ledger whose entries can be proved to others.
//!
//! This crate is the node: the program `scribe` runs it, and your program can embed it. To talk to a node over HTTP, use
//! the crate `scribe-ledger-client`.
//!
//! ```
//! use scribe::{Node, NodeOptions};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let directory = tempfile::tempdir()?;
//! let node = Node::start(NodeOptions::in_directory(&directory)).await?;
//!
//! let written = node.put("invoice/17", "paid").await?;
//! let entry = node.get("invoice/17").await?.ok_or("the key has no value")?;
//! assert_eq!(entry.value(), "paid");
//!
//! let (receipt, key) = (node.prove(written.index).await?, node.verifier_key().await?);
//! node.shutdown().await;
//!
//! // A receipt needs no node: only the ledger's public key.
//! let proved = receipt.verify(&key)?;
//! proved.check_key(b"invoice/17")?;
//! proved.check_value(b"paid")?;
//! assert!(proved.check_value(b"unpaid").is_err());
//! # Ok(())
//! # }
//! ```
//!
//! | To | Use |
//! |---|---|
//! | start and stop | [`Node::start`], [`NodeOptions`], [`Node::shutdown`]; for several nodes [`init_cluster`] |
//! | write | [`Node::put`], [`Node::delete`], [`Node::transact`]; with metadata or a condition [`Node::append`] |
//! | read | [`Node::get`], [`Node::get_at`], [`Node::watch`] |
//! | prove | [`Node::prove`], [`Node::verifier_key`], [`Receipt::verify`] |
//! | run Raft alone | [`ConsensusNode`] |
//!
//! `docs/library.md` is the guide.
//!
//! # The modules
//!
//! The modules are the node's inner parts. A folder uses only the folders below it:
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

#[doc(inline)]
pub use crate::consensus::ConsensusNode;
#[doc(inline)]
pub use crate::node::options::StartError;
#[doc(inline)]
pub use crate::node::{
    AppendError, Appended, At, Condition, Entry, Node, NodeOptions, Operation, ReadError, Watch,
    Write, init_cluster,
};
pub use scribe_proof::{LeafIndex, Receipt, TreeSize, VerifierKey};
