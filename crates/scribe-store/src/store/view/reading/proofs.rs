//! Inclusion proofs from cached tiles.
//!
//! A proof needs the roots of subtrees inside a tile, which cost some 250 hashes to compute. [`ProofTree`] computes
//! them once per tile and caches them: a proof then costs a few look-ups.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;

use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use scribe_proof::tile::Tile;
use scribe_proof::tree::{HashReader, LEVEL_MAX};

use super::cache::TileNodes;
use crate::store::damage::{invalid, is_damage};
use crate::store::view::Store;

/// The tile of a level that was read last, with its index.
type Touched = Option<(u64, Arc<TileNodes>)>;

/// The tree of a checkpoint, for one proof: it remembers the last tile of each level.
pub struct ProofTree<'a> {
    store: &'a Store,
    size: TreeSize,
    root: &'a Hash,
    /// Never read from disk.
    memory_only: bool,
    touched: RefCell<[Touched; LEVEL_MAX as usize + 1]>,
}

impl<'a> ProofTree<'a> {
    /// The tree of `size` leaves with this root. With `memory_only`, reading from disk is a `WouldBlock` error.
    pub fn new(store: &'a Store, size: TreeSize, root: &'a Hash, memory_only: bool) -> Self {
        Self { store, size, root, memory_only, touched: RefCell::default() }
    }

    fn tile(&self, level: u8, index: u64) -> io::Result<Arc<TileNodes>> {
        let tile = Tile::at(level, index, self.size)
            .ok_or_else(|| invalid(format!("tile {index} of level {level} is not in the tree")))?;
        let caches = &self.store.0.caches;
        if let Some(nodes) = caches.tile_nodes(&tile) {
            return Ok(nodes);
        }
        if self.memory_only {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let hashes = self.store.checked_hashes(&tile, self.size, self.root);
        if hashes.as_ref().is_err_and(is_damage) {
            let width = tile.width().into();
            self.store.suspect_hashes(level, tile.start(), width);
        }
        let hashes = hashes?;
        let nodes = Arc::new(TileNodes::new(&hashes));
        caches.insert_tile_nodes(&tile, &nodes);
        Ok(nodes)
    }
}

impl HashReader for ProofTree<'_> {
    type Error = io::Error;

    fn read(&self, level: u8, start: u64, count: usize, out: &mut Vec<Hash>) -> io::Result<()> {
        HashReader::read(self.store, level, start, count, out)
    }

    fn subtree(&self, height: u32, number: u64) -> io::Result<Option<Hash>> {
        let (level, row) = ((height / 8) as u8, height % 8);
        let (index, within) = (number >> (8 - row), number & ((1 << (8 - row)) - 1));
        let mut touched = self.touched.borrow_mut();
        let Some(slot) = touched.get_mut(usize::from(level)) else {
            return Ok(None);
        };
        let nodes = match slot {
            Some((place, nodes)) if *place == index => nodes,
            _ => &slot.insert((index, self.tile(level, index)?)).1,
        };
        Ok(nodes.node(row as usize, within as usize))
    }
}

#[cfg(test)]
mod tests {
    use crate::store::view::cache::ROWS;
    use scribe_proof::hash::leaf_hash;
    use scribe_proof::tree::subtree_root;

    use super::*;

    #[test]
    fn a_tile_has_every_full_subtree_and_no_other() {
        let hashes: Vec<Hash> = (0..256_u16).map(|n| leaf_hash(&n.to_be_bytes())).collect();
        for width in [1, 2, 3, 7, 100, 255, 256] {
            let nodes = TileNodes::new(&hashes[..width]);
            for height in 0..ROWS {
                let span = 1 << height;
                for number in 0..width.div_ceil(span) + 1 {
                    let range = number * span..(number + 1) * span;
                    let expected = hashes[..width].get(range).map(subtree_root);
                    assert_eq!(nodes.node(height, number), expected, "{width}: {height} {number}");
                }
            }
            assert_eq!(nodes.node(ROWS, 0), None);
        }
    }
}
