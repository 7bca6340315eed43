//! Records shown out of a run, and the hashes that lead from them to its root hash.
//!
//! The tree is walked from its root (RFC 6962, 2.1). A subtree without a shown record is one hash of the proof; a
//! record is hashed; everything else is the node of its two halves. Hashes are listed left to right.

use alloc::vec::Vec;

use crate::hash::{Hash, node_hash};
use crate::index::TreeSize;
use crate::tree::{HashReader, Subtrees, split};

/// The root hash over the places `[low, high)`. `shown` has ascending places in it with their hashes, and `subtree`
/// returns the hash of a range without any.
pub(crate) fn root<E>(
    low: u64,
    high: u64,
    shown: &[(u64, Hash)],
    subtree: &mut dyn FnMut(u64, u64) -> Result<Hash, E>,
) -> Result<Hash, E> {
    match shown {
        [] => subtree(low, high),
        [(_, hash)] if high - low == 1 => Ok(*hash),
        _ => {
            let middle = low + split(high - low);
            let (left, right) = shown.split_at(shown.partition_point(|(place, _)| *place < middle));
            let left = root(low, middle, left, subtree)?;
            Ok(node_hash(&left, &root(middle, high, right, subtree)?))
        }
    }
}

/// The hashes that lead from the records at these ascending places to the root hash of a run of `length` records.
pub(crate) fn prove<R: HashReader + ?Sized>(
    reader: &R,
    length: u64,
    places: &[u64],
) -> Result<Vec<Hash>, R::Error> {
    let mut subtrees = Subtrees::new(reader, TreeSize::new(length));
    let mut hashes = Vec::new();
    let mut open = alloc::vec![(0, length, places)];
    while let Some((low, high, shown)) = open.pop() {
        if shown.is_empty() {
            hashes.push(subtrees.range(low, high)?);
        } else if high - low > 1 {
            let middle = low + split(high - low);
            let (left, right) = shown.split_at(shown.partition_point(|place| *place < middle));
            open.extend([(middle, high, right), (low, middle, left)]);
        }
    }
    Ok(hashes)
}
