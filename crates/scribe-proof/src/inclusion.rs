//! Inclusion proofs: a leaf is at this index of the tree with this root (RFC 6962, 2.1.1).
//!
//! A proof lists the hashes from leaf to root, at most 64, nearest the leaf first. It says nothing about later
//! versions of the key, or about absence.

use alloc::vec::Vec;

use crate::error::ProofError;
use crate::hash::{Hash, node_hash};
use crate::index::{LeafIndex, TreeSize};
use crate::tree::{HashReader, ProveError, Subtrees, split};

/// Proves that the leaf at `index` is in the tree of the first `size` leaves.
///
/// # Errors
/// [`ProveError::IndexOutsideTree`], or what the reader reports.
///
/// # Panics
/// If the reader breaks its contract, see [`HashReader::read`].
pub fn prove<R: HashReader + ?Sized>(
    reader: &R,
    index: LeafIndex,
    size: TreeSize,
) -> Result<Vec<Hash>, ProveError<R::Error>> {
    if !size.contains(index) {
        return Err(ProveError::IndexOutsideTree { index, size });
    }
    // Walk down from the root to find the siblings, then read their hashes leaf first.
    let mut siblings = Vec::with_capacity(proof_length(index, size));
    let (mut low, mut high) = (0, size.get());
    while high - low > 1 {
        let middle = low + split(high - low);
        if index.get() < middle {
            siblings.push((middle, high));
            high = middle;
        } else {
            siblings.push((low, middle));
            low = middle;
        }
    }
    let mut subtrees = Subtrees::new(reader, size);
    let mut proof = Vec::with_capacity(siblings.len());
    for (low, high) in siblings.into_iter().rev() {
        proof.push(subtrees.range(low, high)?);
    }
    Ok(proof)
}

/// Checks that the leaf with `leaf_hash` is at `index` of the tree with `size` leaves and `root`.
///
/// # Errors
/// [`ProofError::IndexOutsideTree`], [`ProofError::Length`] or [`ProofError::Root`].
pub fn verify(
    leaf_hash: &Hash,
    index: LeafIndex,
    size: TreeSize,
    proof: &[Hash],
    root: &Hash,
) -> Result<(), ProofError> {
    let computed = root_from(leaf_hash, index, size, proof)?;
    (computed == *root).ok_or(ProofError::Root { computed, expected: *root })
}

/// The root hash that the tree must have if the leaf is at `index` of `size` leaves.
///
/// # Errors
/// As [`verify`], but for [`ProofError::Root`].
pub fn root_from(
    leaf_hash: &Hash,
    index: LeafIndex,
    size: TreeSize,
    proof: &[Hash],
) -> Result<Hash, ProofError> {
    size.contains(index).ok_or(ProofError::IndexOutsideTree { index, size })?;
    let expected = proof_length(index, size);
    if proof.len() != expected {
        return Err(ProofError::Length { found: proof.len(), expected });
    }
    let (inner, border) = proof.split_at(inner_length(index.get(), size.get() - 1) as usize);
    // Up to where the paths to this leaf and to the last leaf meet, the index says on which side the sibling is.
    // Above that point all siblings are on the left.
    let mut hash = *leaf_hash;
    for (height, sibling) in inner.iter().enumerate() {
        hash = match index.get() >> height & 1 {
            0 => node_hash(&hash, sibling),
            _ => node_hash(sibling, &hash),
        };
    }
    Ok(border.iter().fold(hash, |hash, sibling| node_hash(sibling, &hash)))
}

/// Number of hashes in the proof for `index` in a tree of `size` leaves: at most 64, 0 if the leaf is not in it.
pub const fn proof_length(index: LeafIndex, size: TreeSize) -> usize {
    if !size.contains(index) {
        return 0;
    }
    let inner = inner_length(index.get(), size.get() - 1);
    let border = match index.get().checked_shr(inner) {
        Some(rest) => rest.count_ones(),
        None => 0,
    };
    (inner + border) as usize
}

/// Levels below the point where the paths to two leaves meet.
pub(crate) const fn inner_length(index: u64, last: u64) -> u32 {
    u64::BITS - (index ^ last).leading_zeros()
}
