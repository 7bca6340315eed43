//! Proves many rows with one proof, where they lie close together in the ledger.
//!
//! A *block* of entries is a subtree, so one inclusion proof covers it. Rows are compared in the order of their keys, and
//! their values would not fit into memory until then. So only a digest of each stays. A row without one needs a receipt.

use std::collections::{HashMap, VecDeque};

use scribe_client::wire::EntryView;
use scribe_client::wire::bytes::from_base64;
use scribe_client::{Client, ErrorCode, VerificationError};
use scribe_proof::{
    Checkpoint, Frontier, Hash, Leaf, LeafIndex, LeafKind, Metadata, TreeSize, commitment,
    inclusion, leaf_hash,
};
use sha2::{Digest as _, Sha256};

use crate::error::{Error, Result};

/// The entries of a block: the largest power of two that fits into a page.
const WIDTH: u64 = 512;
/// A block is read when so many of its rows are wanted. For fewer, receipts are less work.
const WANTED_MIN: u16 = 32;
/// Only a block that has served so many rows makes space. Else random keys would read each block again and again.
const SERVED_MIN: u16 = 128;
/// 34 MiB of digests.
const BLOCKS_MAX: usize = 4_096;
/// The most unread blocks whose wanted rows are counted.
const COUNTED_MAX: usize = 200_000;
/// After so many blocks that the node has not sent whole, as with large values, no more are tried.
const FAILURES_MAX: u8 = 8;

/// Of a key and its value.
pub(crate) type Digest = [u8; 16];

/// Is in each digest. Only this process knows it, so no node can search for two values with the same digest.
#[derive(Clone, Copy)]
pub(crate) struct Secret([u8; 16]);

impl Secret {
    pub(crate) fn random() -> Secret {
        Secret(rand::random())
    }

    pub(crate) fn digest(self, key: &[u8], value: &[u8]) -> Digest {
        let head = Sha256::new_with_prefix(self.0).chain_update(key.len().to_be_bytes());
        let hash = head.chain_update(key).chain_update(value).finalize();
        std::array::from_fn(|at| hash[at])
    }
}

struct Block {
    /// For each entry. Empty if the node has not sent the block.
    digests: Vec<Option<Digest>>,
    served: u16,
}

/// The proved values under one prefix. The maps are by the number of a block.
pub(crate) struct Digests {
    prefix: String,
    secret: Secret,
    wanted: HashMap<u64, u16>,
    blocks: HashMap<u64, Block>,
    /// The blocks that may make space, the oldest first.
    spare: VecDeque<u64>,
    failures: u8,
    /// The node has refused a block to this token.
    pub is_forbidden: bool,
}

impl Digests {
    pub(crate) fn new(prefix: &str, secret: Secret, is_forbidden: bool) -> Digests {
        let (wanted, blocks, spare) = Default::default();
        Digests { prefix: prefix.into(), secret, wanted, blocks, spare, failures: 0, is_forbidden }
    }

    /// Reads the blocks of these entries, where that pays. `checkpoint` must be verified.
    pub(crate) async fn want(
        &mut self,
        client: &Client,
        checkpoint: &Checkpoint,
        indexes: &[LeafIndex],
    ) -> Result<()> {
        if self.wanted.len() > COUNTED_MAX {
            self.wanted.clear();
        }
        for index in indexes {
            let number = index.get() / WIDTH;
            if self.is_forbidden || self.failures >= FAILURES_MAX {
                break;
            }
            if !self.blocks.contains_key(&number) && self.pays(number) {
                let digests = self.read(client, checkpoint, number).await?;
                self.failures += u8::from(digests.is_empty());
                self.blocks.insert(number, Block { digests, served: 0 });
            }
        }
        Ok(())
    }

    /// Counts a row of an unread block. Returns whether to read it now, and then makes space.
    fn pays(&mut self, number: u64) -> bool {
        let wanted = self.wanted.entry(number).or_default();
        *wanted += 1;
        if *wanted < WANTED_MIN {
            return false;
        }
        self.wanted.remove(&number);
        self.blocks.len() < BLOCKS_MAX
            || self.spare.pop_front().and_then(|old| self.blocks.remove(&old)).is_some()
    }

    pub(crate) fn serve(&mut self, index: LeafIndex) -> Option<Digest> {
        let number = index.get() / WIDTH;
        let block = self.blocks.get_mut(&number)?;
        let digest = block.digests.get_mut((index.get() % WIDTH) as usize)?.take()?;
        block.served += 1;
        self.spare.extend((block.served == SERVED_MIN).then_some(number));
        Some(digest)
    }

    async fn read(
        &mut self,
        client: &Client,
        checkpoint: &Checkpoint,
        number: u64,
    ) -> Result<Vec<Option<Digest>>> {
        let (first, size) = (number * WIDTH, checkpoint.size);
        let count = size.get().saturating_sub(first).min(WIDTH);
        let page = client.entries(first).limit(count).raw().values_below(&self.prefix).send();
        let (page, proof) = tokio::join!(page, client.inclusion(LeafIndex::new(first), size));
        let entries = match page {
            Ok(page) if page.entries.len() as u64 == count => page.entries,
            // Other entries of the block may be the reason, so receipts may still work.
            other => {
                self.is_forbidden =
                    other.is_err_and(|error| error.code() == Some(ErrorCode::Forbidden));
                return Ok(Vec::new());
            }
        };
        let (mut subtree, mut digests) = (Frontier::new(), Vec::with_capacity(entries.len()));
        for entry in entries {
            let leaf = from_base64("leaf", entry.leaf_base64.as_deref().unwrap_or_default());
            let leaf =
                leaf.map_err(|error| Error::other(format!("entry {}: {error}", entry.index)))?;
            subtree.append(leaf_hash(&leaf));
            digests.push(self.digest(&leaf, entry));
        }
        // The lower hashes of the first leaf's proof are inside the block. The others lead from it to the root.
        let inside = count.next_power_of_two().trailing_zeros() as usize;
        let above: Vec<Hash> = proof?.hashes.into_iter().skip(inside).map(Hash::from).collect();
        let (place, blocks) = (LeafIndex::new(number), TreeSize::new(size.get().div_ceil(WIDTH)));
        inclusion::verify(&subtree.root(), place, blocks, &above, &checkpoint.root)
            .map_err(|error| VerificationError::Receipt(error.into()))?;
        Ok(digests)
    }

    /// `None` unless the leaf is of a row, and commits to the entry's value. An erased entry has none.
    fn digest(&self, leaf: &[u8], entry: EntryView) -> Option<Digest> {
        let is_row = |leaf: &Leaf<'_>| {
            leaf.kind == LeafKind::Put && leaf.key.starts_with(self.prefix.as_bytes())
        };
        let (leaf, value) = (Leaf::parse(leaf).ok().filter(is_row)?, entry.value?.into_bytes());
        let salt = from_base64("salt", &entry.salt_base64?).ok()?.try_into().ok()?;
        let content_type = entry.content_type.unwrap_or_default();
        let metadata = Metadata { content_type, pairs: entry.metadata.into_iter().collect() };
        (commitment(&salt, &metadata.encode().ok()?, &value) == leaf.commitment)
            .then(|| self.secret.digest(leaf.key, &value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_block_that_has_served_is_evicted() {
        let mut digests = Digests::new("", Secret::random(), false);
        for number in 0..BLOCKS_MAX as u64 {
            digests.blocks.insert(
                number,
                Block { digests: vec![Some([0; 16]); SERVED_MIN.into()], served: 0 },
            );
        }
        let first_to_pay = |digests: &mut Digests| (1..=WANTED_MIN).find(|_| digests.pays(1 << 40));
        assert_eq!(first_to_pay(&mut digests), None);
        assert!((0..SERVED_MIN).all(|at| digests.serve(LeafIndex::new(at.into())).is_some()));
        assert_eq!(first_to_pay(&mut digests), Some(WANTED_MIN));
        assert!(!digests.blocks.contains_key(&0));
    }
}
