//! The proof that comes with a write or a read, if the request asks for it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::HexHash;

/// Request header: asks for a [`Proof`]. Its value is a [`ProofWanted`].
pub const HEADER_PROVE: &str = "scribe-prove";
/// Response header of a read: so many bytes at the beginning of the body are a [`Proof`]. The value follows them.
pub const HEADER_PROOF_LENGTH: &str = "scribe-proof-length";

const WITNESSED: &str = "; witnessed";

/// The value of [`HEADER_PROVE`]: `41`, or `41; witnessed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProofWanted {
    /// Tree size of the checkpoint that the client remembers; 0 for none.
    pub pinned: u64,
    /// Prefer the checkpoint with the most cosignatures of external witnesses to the newest.
    pub witnessed: bool,
}

impl ProofWanted {
    /// For a client that remembers a checkpoint of this size.
    pub fn new(pinned: u64, witnessed: bool) -> Self {
        Self { pinned, witnessed }
    }

    /// Reads the header's value.
    pub fn parse(text: &str) -> Option<Self> {
        let size = text.strip_suffix(WITNESSED);
        Some(Self::new(size.unwrap_or(text).parse().ok()?, size.is_some()))
    }
}

impl std::fmt::Display for ProofWanted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}", self.pinned, if self.witnessed { WITNESSED } else { "" })
    }
}

/// What a client needs to verify a write or a read. The request asks for it with `Scribe-Prove`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Proof {
    /// One for each entry, in their order, all under one checkpoint: tlog-proof text.
    pub receipts: Vec<String>,
    /// Absent if the client needs none, or if the node has fewer entries than the client remembers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<ProofConsistency>,
}

impl Proof {
    /// These receipts, and the link from their checkpoint to the client's.
    pub fn new(receipts: Vec<String>, consistency: Option<ProofConsistency>) -> Self {
        Self { receipts, consistency }
    }
}

/// The consistency proof between the checkpoint of the receipts and the one that the client remembers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ProofConsistency {
    /// The smaller of the two tree sizes.
    pub old_size: u64,
    /// The larger one.
    pub new_size: u64,
    /// The proof (RFC 6962).
    pub hashes: Vec<HexHash>,
}

impl ProofConsistency {
    /// The proof between these sizes.
    pub fn new(old_size: u64, new_size: u64, hashes: Vec<HexHash>) -> Self {
        Self { old_size, new_size, hashes }
    }
}

/// The response to a write, with its member `proof`.
#[derive(Debug, Deserialize)]
pub struct WithProof<T> {
    /// The other members.
    #[serde(flatten)]
    pub response: T,
    /// `None` unless the request asked for a proof, and the node has one.
    pub proof: Option<Proof>,
}
