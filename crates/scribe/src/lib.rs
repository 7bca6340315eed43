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

#![warn(missing_docs)]
#![warn(unreachable_pub)]
#![warn(clippy::unwrap_used)]

mod cli;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;

use scribe_audit::observers;
use scribe_node::{cluster, node};
use scribe_store::{access, archive, codec, keys, limits, store, world};

#[doc(inline)]
pub use scribe_node::consensus::{ConsensusNode, HealthStatus};
#[doc(inline)]
pub use scribe_node::node::options::StartError;
#[doc(inline)]
pub use scribe_node::node::{
    AppendError, Appended, At, Condition, Entry, Node, NodeOptions, Operation, ReadError,
    TransactionAppended, Watch, Write, WriteKind, Writer, init_cluster,
};
#[doc(inline)]
pub use scribe_proof::{Included, LeafIndex, Receipt, TreeSize, VerifierKey};

// For the program `scribe` and the tests of its help.
#[doc(hidden)]
pub use crate::cli::{command, main};

/// The types of the fields of [`NodeOptions`].
pub mod options {
    #[doc(inline)]
    pub use scribe_client::witness::WitnessAddress;
    #[doc(inline)]
    pub use scribe_node::cluster::peer::PeerTimeouts;
    #[doc(inline)]
    pub use scribe_node::node::options::FollowOptions;
    #[doc(inline)]
    pub use scribe_store::archive::{Bucket, progress::ArchiveOptions};
    #[doc(inline)]
    pub use scribe_store::world::{World, descriptors::Descriptors};
}

/// The HTTP API of an embedded node.
pub mod http {
    #[doc(inline)]
    pub use scribe_http::http::{HttpOptions, HttpTls, Listener, bind, serve};
}

/// Raft without a [`Node`] around it: see [`ConsensusNode`].
pub mod consensus {
    #[doc(inline)]
    pub use scribe_node::cluster::peer::ConnectionPool;
    #[doc(inline)]
    pub use scribe_node::consensus::{
        AppliedOutcome, ConsensusError, ConsensusMetrics, ConsensusOptions, MembershipConfig,
        Network, NetworkFactory, NodeId, PeerAddress, Proposal, ProposalResult,
    };
}

/// The frames that a [`ConsensusNode`] orders.
pub mod ledger {
    #[doc(inline)]
    pub use scribe_proof::leaf::{Leaf, commitment};
    #[doc(inline)]
    pub use scribe_store::ledger::EntriesFrame;

    /// The entries of one frame.
    pub mod batch {
        #[doc(inline)]
        pub use scribe_store::ledger::batch::BatchBuilder;
    }
}
