//! The formats and proofs of a Scribe ledger, checked offline.
//!
//! Leaves, the RFC 6962 Merkle tree over them, inclusion and consistency proofs, signed checkpoints and cosignatures,
//! policies (whose signatures count), and receipts. The node, the client and the command line use this crate; so can
//! an auditor who trusts none of them. Formats are those of <https://c2sp.org> where one exists.
//!
//! No I/O, clock, randomness, `unsafe` or `std`; it compiles to WebAssembly. An [`Included`] entry is in the ledger.
//! An [`Answer`] proves that a version is the latest of its key, or that a key is absent, [as of](AsOf) a size.
//! A [signed result](evidence::signed) has all results of a [`query`] with a [`filter`]. An older kind of
//! [evidence file](evidence) has those of a [`Search`] in a field index.
//!
//! # Verifying a receipt
//!
//! ```
//! # use scribe_proof::*;
//! # let seed = [7; 32];
//! # let ledger = SigningKey::from_seed("example.com/ledger", &seed).unwrap();
//! # let metadata = Metadata::default().encode().unwrap();
//! # let leaf = Leaf { kind: LeafKind::Put, subtype: 0, timestamp_ms: 1, transaction_position: 0,
//! #     transaction_length: 1, prev: Prev::None, commitment: commitment(&seed[..16].try_into().unwrap(),
//! #     &metadata, b"hello"), key: b"greeting", author: b"", body: b"" };
//! # let mut bytes = Vec::new();
//! # leaf.encode_into(&mut bytes).unwrap();
//! # let root = leaf_hash(&bytes);
//! # let checkpoint = Checkpoint::new("example.com/ledger", TreeSize::new(1), root);
//! # let signed = SignedCheckpoint::sign(checkpoint, &[&ledger]).unwrap();
//! # let text = Receipt { leaf: bytes, opening: Some(Opening { salt: [7; 16], metadata }),
//! #     index: LeafIndex::new(0), proof: vec![], checkpoint_note: signed.to_text() }.to_text();
//! # let verifier_key_text = ledger.verifier_key().to_text();
//! // The user knows the ledger's public key, and has kept the receipt and the value.
//! let key = VerifierKey::parse(&verifier_key_text)?;
//! let receipt = Receipt::parse(&text)?;
//!
//! let entry = receipt.verify(&key)?; // leaf, inclusion, origin, signatures
//! entry.check_key(b"greeting")?; // it is the entry you mean
//! entry.check_value(b"hello")?; // and this is its value
//! assert_eq!(entry.index(), LeafIndex::new(0));
//!
//! assert!(entry.check_value(b"hallo").is_err());
//! # Ok::<(), Error>(())
//! ```
//!
//! With a [`Policy`] instead of the key, the receipt must have cosignatures as well.

#![no_std]
#![forbid(unsafe_code)]
#![deny(missing_docs)]
#![warn(unreachable_pub)]
#![warn(clippy::unwrap_used)]

extern crate alloc;

pub mod evidence;
pub mod filter;
pub mod leaf;
pub mod query;
pub mod tree;

mod error;
mod shown;
mod tlog_proof;

pub use answer::{Answer, AnswerError, AsOf, Claim, Question};
pub use checkpoint::{Checkpoint, CheckpointError, SignedCheckpoint};
#[doc(inline)]
pub use commitment::commitment;
pub use commitment::{
    CommitmentHasher, METADATA_LENGTH_MAX, METADATA_PAIRS_MAX, Metadata, SALT_LENGTH,
};
pub use error::{Error, ProofError};
pub use hash::{Hash, HashError, empty_root, leaf_hash, node_hash, sha256};
pub use index::{LeafIndex, TreeSize};
pub use key::{KeyType, SigningKey, VerifierKey};
pub use leaf::{
    AUTHOR_LENGTH_MAX, KEY_LENGTH_MAX, LEAF_LENGTH_MAX, Leaf, LeafError, LeafKind, Prev, SystemKind,
};
pub use note::{Note, NoteError, Signature, sign_note};
pub use policy::{Cosigner, Policy, PolicyError, PolicyReport, Trust};
pub use receipt::{Entry, Included, Opening, Receipt, ReceiptError};
pub use rotation::{LedgerKeys, ROTATION_OVERLAP_MS, Rotation, RotationError};
pub use search::{Search, SearchAnswer};
pub use tile::{Tile, TileError, TilePath};
pub use tlog_proof::restore_proof_text;
pub use tree::{
    Frontier, HashReader, MemoryTree, ProveError, TreeBuilder, root_at, subtree_root, tile_root,
};
pub use witness::{AddCheckpoint, NotCosigned, WitnessError};

// These modules are for the ledger's own crates. Apart from the names above, they may change with any release.
#[doc(hidden)]
pub mod age;
#[doc(hidden)]
pub mod answer;
#[doc(hidden)]
pub mod author;
#[doc(hidden)]
pub mod checkpoint;
#[doc(hidden)]
pub mod commitment;
#[doc(hidden)]
pub mod consistency;
#[doc(hidden)]
pub mod cosignature;
#[doc(hidden)]
pub mod description;
#[doc(hidden)]
pub mod erasure;
#[doc(hidden)]
pub mod field;
#[doc(hidden)]
pub mod field_index;
#[doc(hidden)]
pub mod hash;
#[doc(hidden)]
pub mod included_erasure;
#[doc(hidden)]
pub mod inclusion;
#[doc(hidden)]
pub mod index;
#[doc(hidden)]
pub mod json;
#[doc(hidden)]
pub mod key;
#[doc(hidden)]
pub mod note;
#[doc(hidden)]
pub mod order;
#[doc(hidden)]
pub mod order_file;
#[doc(hidden)]
pub mod policy;
#[doc(hidden)]
pub mod readable;
#[doc(hidden)]
pub mod receipt;
#[doc(hidden)]
pub mod rotation;
#[doc(hidden)]
pub mod search;
#[doc(hidden)]
pub mod signer_list;
#[doc(hidden)]
pub mod summary;
#[doc(hidden)]
pub mod tile;
#[doc(hidden)]
pub mod witness;
