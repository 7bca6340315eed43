//! Leaves that have no receipt, such as the ledger's own: proved a bundle at a time.

use scribe_proof::tile::parse_bundle;
use scribe_proof::tree::TILE_WIDTH;
use scribe_proof::{
    Checkpoint, Frontier, Hash, Leaf, LeafIndex, ReceiptError, Tile, TilePath, TreeSize, inclusion,
    leaf_hash,
};

use super::{VerifyingClient, not_missing};
use crate::error::{Error, VerificationError};

const WIDTH: u64 = TILE_WIDTH as u64;

/// The bundle that was verified last.
#[derive(Default)]
pub(super) struct Leaves {
    first: u64,
    leaves: Vec<Vec<u8>>,
}

impl Leaves {
    /// The leaf at `index`, proved under the remembered checkpoint.
    pub(super) async fn bytes(
        &mut self,
        verifying: &VerifyingClient,
        index: u64,
    ) -> Result<&[u8], Error> {
        if !(self.first..self.first + self.leaves.len() as u64).contains(&index) {
            let pinned = verifying.pinned().await.map(|pinned| pinned.checkpoint().clone());
            let checkpoint = match pinned {
                Some(pinned) if index < pinned.size.get() => pinned,
                _ => verifying.checkpoint_verified().await?,
            };
            let tile = Tile::at(0, index / WIDTH, checkpoint.size);
            let Some(tile) = tile.filter(|_| index < checkpoint.size.get()) else {
                return Err(VerificationError::LeftOut { index }.into());
            };
            let client = &verifying.client;
            let bundle =
                client.covered_tile(&TilePath::Entries(tile)).await.map_err(not_missing)?;
            let proof = client.inclusion(LeafIndex::new(tile.start()), checkpoint.size).await;
            let proof: Vec<Hash> =
                proof.map_err(not_missing)?.hashes.into_iter().map(Hash::from).collect();
            let leaves = parse_bundle(&bundle, tile.width()).map_err(|error| {
                Error::UnexpectedAnswer(format!("a bundle of leaves cannot be read: {error}"))
            })?;
            verify_bundle(&leaves, &tile, &proof, &checkpoint)
                .map_err(VerificationError::Receipt)?;
            self.first = tile.start();
            self.leaves = leaves.into_iter().map(<[u8]>::to_vec).collect();
        }
        Ok(&self.leaves[(index - self.first) as usize])
    }

    /// As [`Leaves::bytes`], parsed.
    pub(super) async fn leaf(
        &mut self,
        verifying: &VerifyingClient,
        index: u64,
    ) -> Result<Leaf<'_>, Error> {
        Leaf::parse(self.bytes(verifying, index).await?).map_err(|error| {
            let error = match error.is_unknown() {
                true => ReceiptError::NotUnderstood(error),
                false => ReceiptError::Leaf(error),
            };
            VerificationError::Receipt(error).into()
        })
    }
}

/// `proof` is the inclusion proof of the first leaf.
fn verify_bundle(
    leaves: &[&[u8]],
    tile: &Tile,
    proof: &[Hash],
    checkpoint: &Checkpoint,
) -> Result<(), ReceiptError> {
    let mut subtree = Frontier::new();
    leaves.iter().for_each(|leaf| subtree.append(leaf_hash(leaf)));
    // The bundle is a subtree: the proof's lower hashes are inside it, the others lead from it to the root.
    let inside = leaves.len().next_power_of_two().trailing_zeros() as usize;
    let above = proof.get(inside..).unwrap_or_default();
    let place = LeafIndex::new(tile.index());
    let bundles = TreeSize::new(checkpoint.size.get().div_ceil(WIDTH));
    inclusion::verify(&subtree.root(), place, bundles, above, &checkpoint.root)?;
    Ok(())
}
