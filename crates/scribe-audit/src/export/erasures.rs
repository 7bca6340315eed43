//! Receipts of erase entries that are after the entries of a source. A value may be erased while the source is read.

use scribe_proof::erasure::Erasure;
use scribe_proof::{Leaf, Receipt, SignedCheckpoint, inclusion, leaf_hash};

/// An erase entry that is in the tree of a checkpoint. The caller must check its signatures.
#[derive(Debug)]
#[non_exhaustive]
pub(crate) struct Later {
    /// What it erases.
    pub erasure: Erasure,
    /// The checkpoint of its receipt.
    pub signed: SignedCheckpoint,
}

impl Later {
    /// Checks the inclusion proof of a receipt.
    ///
    /// # Errors
    /// The proof is wrong, or the entry erases nothing.
    pub(crate) fn of(receipt: &Receipt) -> Result<Later, String> {
        let Receipt { leaf, index, proof, checkpoint_note, .. } = receipt;
        let wrong =
            |error: &dyn std::fmt::Display| format!("the receipt of erasure {index}: {error}");
        let signed = SignedCheckpoint::parse(checkpoint_note).map_err(|error| wrong(&error))?;
        let checkpoint = signed.checkpoint();
        inclusion::verify(&leaf_hash(leaf), *index, checkpoint.size, proof, &checkpoint.root)
            .map_err(|error| wrong(&error))?;
        let leaf = Leaf::parse(leaf).map_err(|error| wrong(&error))?;
        let erasure = Erasure::of_leaf(&leaf, *index).map_err(|error| wrong(&error))?;
        match erasure.erases() {
            true => Ok(Later { erasure, signed }),
            false => Err(wrong(&"the entry erases nothing")),
        }
    }
}
