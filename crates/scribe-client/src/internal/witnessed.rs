//! What a node asks a witness besides a cosignature.

use scribe_proof::SignedCheckpoint;

use crate::witness::Witness;

/// The last checkpoint of a ledger that this witness has cosigned, unverified. `None` if the witness serves none.
pub async fn last_checkpoint(witness: &Witness, origin: &str) -> Option<SignedCheckpoint> {
    witness.checkpoint(origin).await
}
