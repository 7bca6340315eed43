//! Receipts of entries, and the proofs of the tree.

use scribe_proof::receipt::{Opening, Receipt};
use scribe_proof::tree::{HashReader, ProveError};
use scribe_proof::{Hash, LeafIndex, TreeSize, inclusion, leaf_hash};

use super::Reading;
use crate::node::{Entry, Published, ReadError};
use crate::store::ProofTree;

impl Reading {
    /// The receipt of an entry under a checkpoint. May wait for the disk, so never call it from an async task.
    ///
    /// # Errors
    /// [`ReadError::Invalid`] if the checkpoint does not cover the entry, [`ReadError::Damaged`] if the stored hashes
    /// do not lead to the checkpoint's root.
    pub fn receipt(&self, entry: &Entry, published: &Published) -> Result<Receipt, ReadError> {
        let proof = self.inclusion_under(entry, published, false).map_err(proof_error)?;
        receipt_of(entry, published, proof)
    }

    /// As [`Self::receipt`], from memory alone. `None` if a tile must be read from disk.
    ///
    /// # Errors
    /// As [`Self::receipt`].
    pub fn receipt_in_memory(
        &self,
        entry: &Entry,
        published: &Published,
    ) -> Result<Option<Receipt>, ReadError> {
        match self.inclusion_under(entry, published, true) {
            Ok(proof) => receipt_of(entry, published, proof).map(Some),
            Err(ProveError::Read(error)) if error.kind() == std::io::ErrorKind::WouldBlock => {
                Ok(None)
            }
            Err(error) => Err(proof_error(error)),
        }
    }

    /// The leaf index of a key's version among the first `at` leaves: the newest one, or the one at `index` if that
    /// is a version of the key. Reads no value.
    ///
    /// # Errors
    /// The index cannot be read.
    pub fn find_version(
        &self,
        key: &[u8],
        index: Option<LeafIndex>,
        at: TreeSize,
    ) -> Result<Option<LeafIndex>, ReadError> {
        let version = match index {
            None => self.base.store.latest(key, at)?,
            Some(index) => self.base.store.is_version(key, index)?,
        };
        Ok(version.map(|version| version.index))
    }

    fn inclusion_under(
        &self,
        entry: &Entry,
        published: &Published,
        memory_only: bool,
    ) -> Result<Vec<Hash>, ProveError<std::io::Error>> {
        let store = &self.base.store;
        let tree = ProofTree::new(store, published.size, &published.root, memory_only);
        inclusion::prove(&tree, entry.index, published.size)
    }

    /// Leaf hash and inclusion proof of a leaf in the tree of `size` leaves.
    pub fn inclusion(
        &self,
        index: LeafIndex,
        size: TreeSize,
    ) -> Result<(Hash, Vec<Hash>), ReadError> {
        self.base.within(size)?;
        let proof = inclusion::prove(&ProofTree::stored(&self.base.store, size), index, size)
            .map_err(proof_error)?;
        let mut leaf = Vec::new();
        HashReader::read(&&self.base.store, 0, index.get(), 1, &mut leaf)?;
        let leaf_hash = leaf
            .first()
            .copied()
            .ok_or_else(|| ReadError::Damaged(format!("leaf hash {index} is missing")))?;
        Ok((leaf_hash, proof))
    }

    /// Proof that the tree of `new` leaves extends the tree of `old`.
    pub fn consistency(&self, old: TreeSize, new: TreeSize) -> Result<Vec<Hash>, ReadError> {
        self.base.within(new)?;
        scribe_proof::consistency::prove(&ProofTree::stored(&self.base.store, new), old, new)
            .map_err(proof_error)
    }
}

fn receipt_of(
    entry: &Entry,
    published: &Published,
    proof: Vec<Hash>,
) -> Result<Receipt, ReadError> {
    // Users keep receipts for ever, so a receipt that a flipped bit made wrong must not leave.
    let leaf_hash = leaf_hash(&entry.leaf);
    inclusion::verify(&leaf_hash, entry.index, published.size, &proof, &published.root).map_err(
        |error| {
            ReadError::Damaged(format!("the receipt of entry {} is wrong: {error}", entry.index))
        },
    )?;
    let opening = entry
        .private
        .as_ref()
        .map(|private| Opening { salt: private.salt, metadata: private.metadata.to_vec() });
    Ok(Receipt {
        leaf: entry.leaf.to_vec(),
        opening,
        index: entry.index,
        proof,
        checkpoint_note: published.note.clone(),
    })
}

fn proof_error(error: ProveError<std::io::Error>) -> ReadError {
    match error {
        ProveError::Read(error) => error.into(),
        other => ReadError::Invalid(other.to_string()),
    }
}
