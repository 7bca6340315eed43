//! The one rule for an entry's salt, metadata and value: they open the commitment in its leaf.

use bytes::Bytes;
use scribe_proof::hash::Hash;
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::{Leaf, LeafKind};

use super::batch::{Opening, PrivateRecord};

/// An entry of another copy of the ledger, byte for byte.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportedEntry {
    /// The encoded leaf.
    pub leaf: Bytes,
    /// Its opening; `None` for a system entry, or if the opening is missing.
    pub private: Option<PrivateRecord>,
}

impl ImportedEntry {
    /// Bytes of leaf and opening.
    pub fn length(&self) -> usize {
        let private = self.private.as_ref();
        self.leaf.len()
            + private.map_or(0, |private| 18 + private.metadata.len() + private.value.len())
    }
}

/// How an opening compares with its leaf.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum Opened {
    /// It opens the commitment.
    Value,
    /// A system entry, which has no opening.
    System,
    /// A put or delete has no opening. The root hash does not show this damage, because it covers only the leaves.
    Missing,
    /// A system entry has an opening.
    Unexpected,
    /// It hashes to another commitment.
    Wrong {
        /// The hash of the opening.
        found: Hash,
        /// The commitment in the leaf.
        committed: Hash,
    },
}

impl Opened {
    /// Compares an opening with its leaf.
    pub fn of(leaf: &Leaf<'_>, record: Option<&PrivateRecord>) -> Self {
        let opening =
            record.map(|PrivateRecord { salt, metadata, value }| Opening { salt, metadata, value });
        Self::of_borrowed(leaf, opening)
    }

    /// As [`Self::of`].
    pub fn of_borrowed(leaf: &Leaf<'_>, opening: Option<Opening<'_>>) -> Self {
        match (leaf.kind, opening) {
            (LeafKind::System, None) => Self::System,
            (LeafKind::System, Some(_)) => Self::Unexpected,
            (_, None) => Self::Missing,
            (_, Some(Opening { salt, metadata, value })) => {
                match scribe_proof::commitment(salt, metadata, value) {
                    found if found == leaf.commitment => Self::Value,
                    found => Self::Wrong { found, committed: leaf.commitment },
                }
            }
        }
    }

    /// The error says how the entry at this index is damaged.
    pub fn expect_good(self, index: LeafIndex) -> Result<(), String> {
        Err(match self {
            Self::Value | Self::System => return Ok(()),
            Self::Missing => format!("the private part of entry {index} is missing or damaged"),
            Self::Unexpected => {
                format!("entry {index} is a system entry and has no commitment to open")
            }
            Self::Wrong { found, committed } => format!(
                "entry {index}: value, metadata and salt hash to commitment {found}, the leaf has {committed}"
            ),
        })
    }
}
