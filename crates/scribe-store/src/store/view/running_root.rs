//! Compares a root hash of the stored tree with the running root, before a node signs it.
//!
//! The applier keeps the right edge of the tree, and extends it with each leaf hash before that hash is stored. Its
//! root, the *running root*, shares no memory with the stored hashes. So a bit that flips in either makes them differ.
//! The last signed root covers only older leaves, and a node that runs alone has no voter to check the newer ones.

use std::io;

use scribe_proof::tree::TILE_WIDTH;
use scribe_proof::{Hash, ProveError, TreeSize, consistency};

use super::Store;
use super::reading::proofs::ProofTree;
use crate::store::damage::{corrupt, invalid};

impl Store {
    /// Whether the running root confirms `root` as the root hash of the first `size` leaves. If it does not, the right
    /// edge of the tree is damaged in memory or on disk, and a restart rebuilds it.
    ///
    /// # Errors
    /// Kind `InvalidData` if other stored hashes are damaged. Their segments are queued for a check by then.
    pub fn running_root_confirms(&self, size: TreeSize, root: &Hash) -> io::Result<bool> {
        let edge = self.0.applier.lock().builder.frontier().clone();
        let running = edge.root();
        let applied = edge.size();
        if applied == size {
            return Ok(running == *root);
        }
        let proof = match consistency::prove(&ProofTree::stored(self, applied), size, applied) {
            Ok(proof) => proof,
            Err(ProveError::Read(error)) => return Err(error),
            Err(error) => return Err(invalid(error.to_string())),
        };
        if consistency::verify(size, root, applied, &running, &proof).is_ok() {
            return Ok(true);
        }
        if self.root_at(applied)? != running {
            return Ok(false);
        }
        let start = size.get() - size.get() % TILE_WIDTH as u64;
        self.suspect_hashes(0, start, applied.get() - start);
        Err(corrupt(format!("the stored hashes do not lead from tree size {size} to {applied}")))
    }
}
