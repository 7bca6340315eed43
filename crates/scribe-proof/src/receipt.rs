//! Receipts: a user keeps one to prove offline that an entry is in the ledger (<https://c2sp.org/tlog-proof>).
//!
//! A receipt holds a leaf, its inclusion proof, a signed checkpoint, and usually the *opening* of the leaf's
//! commitment: salt and metadata. The user keeps the value in a separate file. Without an opening the receipt is
//! *redacted*: it proves that the key had an entry, not which value. No receipt proves that a version is the latest,
//! or that anything is absent; hence the name [`Included`]. An [`Answer`](crate::Answer) does.

use alloc::string::String;
use alloc::vec::Vec;

use crate::checkpoint::{CheckpointError, SignedCheckpoint};
use crate::commitment::{CommitmentHasher, METADATA_LENGTH_MAX, Metadata, SALT_LENGTH, commitment};
use crate::error::ProofError;
use crate::hash::{Hash, leaf_hash};
use crate::inclusion;
use crate::index::{LeafIndex, TreeSize};
use crate::leaf::{
    Cursor, LEAF_LENGTH_MAX, Leaf, LeafError, LeafKind, Prev, SystemKind, push_prefixed,
};
use crate::policy::{Cosigner, PolicyError, PolicyReport, Trust};
use crate::tlog_proof::{Malformed, PROOF_MAX, ProofText, restore_proof_text};

/// Longest receipt, in bytes.
pub const RECEIPT_LENGTH_MAX: usize = 192 * 1024;
/// Most hashes in a receipt's proof.
pub const RECEIPT_PROOF_MAX: usize = PROOF_MAX;

const EXTRA_VERSION: u8 = 1;
/// The highest first byte of extra data that this software knows: that of a search answer.
const EXTRA_VERSION_MAX: u8 = 3;
const EXTRA_LENGTH_MAX: usize = 3 + LEAF_LENGTH_MAX + SALT_LENGTH + 2 + METADATA_LENGTH_MAX;

/// Salt and metadata. Together with the value they open a leaf's commitment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opening {
    /// The salt.
    pub salt: [u8; SALT_LENGTH],
    /// The encoded metadata, see [`Metadata::encode`].
    pub metadata: Vec<u8>,
}

/// A leaf with the proof that it is in the ledger. Nothing is proved before [`Receipt::verify`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The leaf's canonical bytes.
    pub leaf: Vec<u8>,
    /// Salt and metadata; `None` in a redacted receipt, and for system leaves.
    pub opening: Option<Opening>,
    /// The leaf index it claims.
    pub index: LeafIndex,
    /// The inclusion proof, nearest the leaf first.
    pub proof: Vec<Hash>,
    /// The signed checkpoint, verbatim.
    pub checkpoint_note: String,
}

/// Why a receipt is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReceiptError {
    /// The text is too long.
    #[error("receipt is {found} bytes long, at most {max} are allowed")]
    TooLong {
        /// Bytes found.
        found: usize,
        /// Bytes allowed.
        max: usize,
    },
    /// A line is not what the format has there.
    #[error("receipt line {line} must be {expected}")]
    Line {
        /// 1-based line.
        line: usize,
        /// What the format has there.
        expected: &'static str,
    },
    /// The `extra` line does not hold a leaf, or a leaf and an opening.
    #[error("receipt extra data is malformed: {0}")]
    Extra(LeafError),
    /// The `extra` data has another version.
    #[error(
        "receipt extra data has version {found}, this software knows version 1; it may need a newer version of scribe"
    )]
    ExtraVersion {
        /// The version found.
        found: u8,
    },
    /// The leaf breaks a rule of the format.
    #[error("leaf does not match the format: {0}")]
    Leaf(LeafError),
    /// Leaf, inclusion proof and signatures hold, but the leaf is of a later format.
    #[error("leaf is included but not understood: {0}; it needs a newer version of scribe")]
    NotUnderstood(LeafError),
    /// The metadata breaks a rule of the format.
    #[error("metadata does not match the format: {0}")]
    Metadata(LeafError),
    /// A leaf without commitment cannot have an opening.
    #[error("a system leaf has no commitment, the receipt must not have an opening")]
    OpeningNotAllowed,
    /// The inclusion proof does not lead from the leaf to the checkpoint's root hash.
    #[error("inclusion does not match: {0}")]
    Inclusion(#[from] ProofError),
    /// The checkpoint is malformed.
    #[error("checkpoint does not match the format: {0}")]
    Checkpoint(CheckpointError),
    /// The checkpoint is of another ledger.
    #[error("origin does not match: {0}")]
    Origin(PolicyError),
    /// A signature is missing or does not fit.
    #[error("signature does not match: {0}")]
    Signature(PolicyError),
    /// The entry has another key.
    #[error("entry key does not match: the receipt is for another key")]
    EntryKey,
    /// The value, or salt or metadata, are not what the leaf commits to.
    #[error("value does not match: its hash is {computed}, but the entry records {expected}")]
    Value {
        /// The commitment to what was given.
        computed: Hash,
        /// The leaf's commitment.
        expected: Hash,
    },
    /// The receipt has no opening, so no value can be checked.
    #[error("value cannot be checked: the receipt is redacted, it proves existence only")]
    Redacted,
}

impl From<Malformed> for ReceiptError {
    fn from(error: Malformed) -> ReceiptError {
        match error {
            Malformed::TooLong { found, max } => ReceiptError::TooLong { found, max },
            Malformed::Line { line, expected } => ReceiptError::Line { line, expected },
        }
    }
}

impl ReceiptError {
    /// The step at which a checkpoint fails its policy.
    pub(crate) fn untrusted(error: PolicyError) -> ReceiptError {
        match error {
            PolicyError::UnknownOrigin { .. }
            | PolicyError::Checkpoint(CheckpointError::OtherOrigin { .. }) => {
                ReceiptError::Origin(error)
            }
            error => ReceiptError::Signature(error),
        }
    }

    /// The unmet quorum, if the ledger has signed and only cosignatures are missing. That alone shows no change: a
    /// cosigner may have been unreachable. But a witness also refuses to cosign a fork.
    #[must_use]
    pub const fn missing_cosignature(&self) -> Option<&PolicyError> {
        match self {
            ReceiptError::Signature(error) if error.is_unmet_quorum() => Some(error),
            _ => None,
        }
    }

    /// Whether the receipt is of a later format, or proves a leaf of one. That is no sign of a forgery.
    #[must_use]
    pub const fn needs_newer_version(&self) -> bool {
        match self {
            ReceiptError::NotUnderstood(_) => true,
            ReceiptError::ExtraVersion { found } => *found > EXTRA_VERSION_MAX,
            _ => false,
        }
    }

    /// Which step of the verification failed: `receipt`, `inclusion`, `origin`, `signature`, `later`, `key` or `value`.
    /// All clients use these names.
    #[must_use]
    pub const fn step(&self) -> &'static str {
        match self {
            ReceiptError::Inclusion(_) => "inclusion",
            ReceiptError::Origin(_) => "origin",
            ReceiptError::Signature(_) => "signature",
            ReceiptError::NotUnderstood(_) => "later",
            ReceiptError::EntryKey => "key",
            ReceiptError::Value { .. } | ReceiptError::Redacted => "value",
            _ => "receipt",
        }
    }
}

impl Receipt {
    /// Reads a receipt, also [after mail or a form](restore_proof_text). Every part is parsed, nothing is verified.
    ///
    /// # Errors
    /// The first malformed part. A leaf of a later format passes; [`Receipt::verify`] refuses it with
    /// [`ReceiptError::NotUnderstood`].
    pub fn parse(text: &str) -> Result<Receipt, ReceiptError> {
        let receipt = Receipt::parse_proof(&restore_proof_text(text))?;
        receipt.parts()?;
        receipt.signed()?;
        Ok(receipt)
    }

    /// As [`Receipt::parse`], but takes only the exact text, and leaves leaf, metadata and checkpoint unread.
    pub(crate) fn parse_proof(text: &str) -> Result<Receipt, ReceiptError> {
        let ProofText { extra, index, proof, note } = ProofText::parse(text, RECEIPT_LENGTH_MAX)?;
        if extra.len().div_ceil(3) > EXTRA_LENGTH_MAX.div_ceil(3) {
            return Err(ReceiptError::Line {
                line: 2,
                expected: "at most 32796 base64 characters",
            });
        }
        let (leaf, opening) = parse_extra(&extra)?;
        Ok(Receipt { leaf, opening, index, proof, checkpoint_note: note.into() })
    }

    /// The receipt as text: what [`Receipt::parse`] reads. No rule is checked. File names end in `.tlog-proof`.
    pub fn to_text(&self) -> String {
        let mut extra = Vec::with_capacity(3 + self.leaf.len());
        extra.push(EXTRA_VERSION);
        push_prefixed(&mut extra, &self.leaf);
        if let Some(opening) = &self.opening {
            extra.extend_from_slice(&opening.salt);
            push_prefixed(&mut extra, &opening.metadata);
        }
        let (proof, note) = (self.proof.clone(), &self.checkpoint_note);
        ProofText { extra, index: self.index, proof, note }.to_text()
    }

    /// The receipt without salt and metadata. It still proves that the entry exists, and discloses only the leaf.
    #[must_use]
    pub fn redacted(&self) -> Receipt {
        Receipt { opening: None, ..self.clone() }
    }

    /// Verifies leaf, inclusion, origin and signatures, in this order.
    ///
    /// Then call [`Entry::check_key`] and [`Entry::check_value`]: a receipt for another entry is valid, too.
    ///
    /// # Errors
    /// The first check that fails. [`ReceiptError::NotUnderstood`] comes last: all other checks succeeded.
    pub fn verify(&self, trust: &(impl Trust + ?Sized)) -> Result<Included<Entry>, ReceiptError> {
        self.verify_under(&self.signed()?, trust)
    }

    pub(crate) fn signed(&self) -> Result<SignedCheckpoint, ReceiptError> {
        SignedCheckpoint::parse(&self.checkpoint_note).map_err(ReceiptError::Checkpoint)
    }

    /// As [`Receipt::verify`], under this checkpoint instead of the receipt's own note.
    pub(crate) fn verify_under(
        &self,
        signed: &SignedCheckpoint,
        trust: &(impl Trust + ?Sized),
    ) -> Result<Included<Entry>, ReceiptError> {
        let Parts { leaf, metadata } = self.parts()?;
        let checkpoint = signed.checkpoint();
        let leaf_hash = leaf_hash(&self.leaf);
        inclusion::verify(&leaf_hash, self.index, checkpoint.size, &self.proof, &checkpoint.root)?;
        let report = trust.evaluate(signed).map_err(ReceiptError::untrusted)?;
        let leaf = leaf.map_err(ReceiptError::NotUnderstood)?;
        let opening = self.opening.clone().zip(metadata);
        Ok(Included {
            value: Entry::from_leaf(&leaf, leaf_hash, opening),
            index: self.index,
            tree_size: checkpoint.size,
            root: checkpoint.root,
            origin: checkpoint.origin.clone(),
            report,
        })
    }

    /// Parses leaf and metadata. A leaf of a later format is an inner error, so that the rest is still checked.
    fn parts(&self) -> Result<Parts<'_>, ReceiptError> {
        let leaf = match Leaf::parse(&self.leaf) {
            Err(error) if !error.is_unknown() => return Err(ReceiptError::Leaf(error)),
            leaf => leaf,
        };
        let metadata = match &self.opening {
            Some(opening) => {
                Some(Metadata::parse(&opening.metadata).map_err(ReceiptError::Metadata)?)
            }
            None => None,
        };
        if metadata.is_some() && matches!(leaf, Ok(Leaf { kind: LeafKind::System, .. })) {
            return Err(ReceiptError::OpeningNotAllowed);
        }
        if self.proof.len() > RECEIPT_PROOF_MAX {
            return Err(ReceiptError::TooLong {
                found: self.to_text().len(),
                max: RECEIPT_LENGTH_MAX,
            });
        }
        Ok(Parts { leaf, metadata })
    }
}

impl core::str::FromStr for Receipt {
    type Err = ReceiptError;

    fn from_str(text: &str) -> Result<Receipt, ReceiptError> {
        Receipt::parse(text)
    }
}

struct Parts<'a> {
    leaf: Result<Leaf<'a>, LeafError>,
    metadata: Option<Metadata>,
}

/// What was verified to be in the ledger, at an index, under a signed checkpoint.
///
/// Only [`Receipt::verify`] makes one. The entry may not be the latest version of its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Included<T> {
    value: T,
    index: LeafIndex,
    tree_size: TreeSize,
    root: Hash,
    origin: String,
    report: PolicyReport,
}

impl<T> Included<T> {
    /// What is included.
    pub const fn get(&self) -> &T {
        &self.value
    }

    /// What is included, without the proof.
    pub fn into_inner(self) -> T {
        self.value
    }

    /// Its leaf index.
    pub const fn index(&self) -> LeafIndex {
        self.index
    }

    /// The tree size of the checkpoint it was verified against.
    pub const fn tree_size(&self) -> TreeSize {
        self.tree_size
    }

    /// The root hash of that checkpoint.
    pub const fn root(&self) -> &Hash {
        &self.root
    }

    /// The ledger's name.
    pub fn origin(&self) -> &str {
        &self.origin
    }

    /// The policy's witnesses that cosigned that checkpoint.
    pub fn cosigners(&self) -> &[Cosigner] {
        &self.report.cosigners
    }

    /// Who signed and cosigned that checkpoint.
    pub const fn report(&self) -> &PolicyReport {
        &self.report
    }
}

impl<T> core::ops::Deref for Included<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

/// What a leaf says, owned.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// Put, delete or system.
    pub kind: LeafKind,
    /// What a system leaf is about; `None` for put and delete, and for the entries of field indexes.
    pub system_kind: Option<SystemKind>,
    /// The same as a number, which all system leaves have; 0 for put and delete.
    pub subtype: u16,
    /// The entry's key.
    pub key: Vec<u8>,
    /// Opaque id of its author, empty without authentication.
    pub author: Vec<u8>,
    /// What a system leaf says; empty for put and delete.
    pub body: Vec<u8>,
    /// Milliseconds since 1970-01-01 UTC, by the leader's clock.
    pub timestamp_ms: u64,
    /// 0-based place within its transaction.
    pub transaction_position: u16,
    /// Number of leaves in its transaction.
    pub transaction_length: u16,
    /// The key's previous version, if asserted.
    pub prev: Prev,
    /// The commitment to salt, metadata and value.
    pub commitment: Hash,
    /// The hash of the leaf.
    pub leaf_hash: Hash,
    /// Salt and metadata from the receipt. Only [`Entry::check_value`] compares them with the leaf.
    opening: Option<(Opening, Metadata)>,
}

impl Entry {
    fn from_leaf(leaf: &Leaf<'_>, leaf_hash: Hash, opening: Option<(Opening, Metadata)>) -> Entry {
        Entry {
            kind: leaf.kind,
            system_kind: leaf.system_kind(),
            subtype: leaf.subtype,
            key: leaf.key.to_vec(),
            author: leaf.author.to_vec(),
            body: leaf.body.to_vec(),
            timestamp_ms: leaf.timestamp_ms,
            transaction_position: leaf.transaction_position,
            transaction_length: leaf.transaction_length,
            prev: leaf.prev,
            commitment: leaf.commitment,
            leaf_hash,
            opening,
        }
    }

    /// Whether the receipt discloses neither salt nor metadata.
    pub const fn is_redacted(&self) -> bool {
        self.opening.is_none()
    }

    /// Checks that the entry has this key. The ledger's entries about itself match no key.
    ///
    /// # Errors
    /// [`ReceiptError::EntryKey`].
    pub fn check_key(&self, key: &[u8]) -> Result<(), ReceiptError> {
        if self.key == key && self.kind != LeafKind::System {
            Ok(())
        } else {
            Err(ReceiptError::EntryKey)
        }
    }

    /// Checks that the leaf commits to this value (empty for a delete), and returns the metadata.
    ///
    /// # Errors
    /// [`ReceiptError::Value`], or [`ReceiptError::Redacted`] without opening.
    pub fn check_value(&self, value: &[u8]) -> Result<&Metadata, ReceiptError> {
        let (opening, _) = self.opening.as_ref().ok_or(ReceiptError::Redacted)?;
        self.check_commitment(commitment(&opening.salt, &opening.metadata, value))
    }

    /// A hasher for a value that arrives in pieces. Pass its result to [`Entry::check_commitment`].
    ///
    /// # Errors
    /// [`ReceiptError::Redacted`] without opening.
    pub fn value_hasher(&self, value_length: u64) -> Result<CommitmentHasher, ReceiptError> {
        let (opening, _) = self.opening.as_ref().ok_or(ReceiptError::Redacted)?;
        Ok(CommitmentHasher::new(&opening.salt, &opening.metadata, value_length))
    }

    /// Checks a commitment made with [`Entry::value_hasher`], and returns the metadata.
    ///
    /// # Errors
    /// As [`Entry::check_value`].
    pub fn check_commitment(&self, computed: Hash) -> Result<&Metadata, ReceiptError> {
        let (_, metadata) = self.opening.as_ref().ok_or(ReceiptError::Redacted)?;
        if computed != self.commitment {
            return Err(ReceiptError::Value { computed, expected: self.commitment });
        }
        Ok(metadata)
    }
}

/// `01`, leaf length, leaf, and unless redacted: salt, metadata length, metadata.
fn parse_extra(extra: &[u8]) -> Result<(Vec<u8>, Option<Opening>), ReceiptError> {
    let mut cursor = Cursor { bytes: extra };
    let version = cursor.u8("version").map_err(ReceiptError::Extra)?;
    if version != EXTRA_VERSION {
        return Err(ReceiptError::ExtraVersion { found: version });
    }
    let mut rest = || {
        let length = cursor.u16("leaf length")?;
        let leaf = cursor.take("leaf", length.into())?.to_vec();
        if cursor.bytes.is_empty() {
            return Ok((leaf, None));
        }
        let salt = cursor.array("salt")?;
        let length = cursor.u16("metadata length")?;
        let metadata = cursor.take("metadata", length.into())?.to_vec();
        cursor.end()?;
        Ok((leaf, Some(Opening { salt, metadata })))
    };
    rest().map_err(ReceiptError::Extra)
}
