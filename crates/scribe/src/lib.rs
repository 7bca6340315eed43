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
//! The hidden modules are the node's inner parts; `ARCHITECTURE.md` describes them.

#![warn(missing_docs)]
#![warn(clippy::unwrap_used)]

pub mod cli;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;

#[doc(hidden)]
pub use scribe_audit::{export, observers};
#[doc(inline)]
pub use scribe_http::http;
#[doc(hidden)]
pub use scribe_node::{cluster, consensus, node, publisher, sequencer};
#[doc(hidden)]
pub use scribe_store::{access, archive, codec, keys, ledger, limits, store, world};

#[doc(inline)]
pub use crate::consensus::ConsensusNode;
#[doc(inline)]
pub use crate::node::options::StartError;
#[doc(inline)]
pub use scribe_proof::{LeafIndex, Receipt, TreeSize, VerifierKey};

pub use crate::node::{
    AppendError, Appended, At, Condition, Entry, Node, NodeOptions, Operation, ReadError, Watch,
    Write, init_cluster,
};
