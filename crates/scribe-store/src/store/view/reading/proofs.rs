//! Root hashes and proofs from cached tiles.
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

use crate::store::damage::{invalid, is_damage};
use crate::store::subtree_roots::SubtreeRoots;
use crate::store::view::Store;

/// The tile of a level that was read last, with its index.
type Touched = Option<(u64, Arc<SubtreeRoots>)>;

/// The tree of a checkpoint, for one proof: it remembers the last tile of each level.
pub struct ProofTree<'a> {
    store: &'a Store,
    size: TreeSize,
    /// `None` for [`ProofTree::stored`].
    root: Option<&'a Hash>,
    /// Never read from disk.
    memory_only: bool,
    touched: RefCell<[Touched; LEVEL_MAX as usize + 1]>,
}

impl<'a> ProofTree<'a> {
    /// The tree of `size` leaves with this root. With `memory_only`, reading from disk is a `WouldBlock` error.
    pub fn new(store: &'a Store, size: TreeSize, root: &'a Hash, memory_only: bool) -> Self {
        Self { store, size, root: Some(root), memory_only, touched: RefCell::default() }
    }

    /// The tree of `size` leaves as it is stored now. Its tiles are read again, and are not checked against a root.
    pub fn stored(store: &'a Store, size: TreeSize) -> Self {
        Self { store, size, root: None, memory_only: false, touched: RefCell::default() }
    }

    /// Uses these hashes for a tile, in place of a second read that might return others.
    pub(super) fn with_tile(mut self, tile: &Tile, hashes: &[Hash]) -> Self {
        let roots = self.store.0.caches.subtree_roots(tile, hashes);
        self.touched.get_mut()[usize::from(tile.level())] = Some((tile.index(), roots));
        self
    }

    fn tile(&self, level: u8, index: u64) -> io::Result<Arc<SubtreeRoots>> {
        let tile = Tile::at(level, index, self.size)
            .ok_or_else(|| invalid(format!("tile {index} of level {level} is not in the tree")))?;
        let caches = &self.store.0.caches;
        let Some(root) = self.root else {
            let mut hashes = Vec::with_capacity(tile.width().into());
            self.read(level, tile.start(), tile.width().into(), &mut hashes)?;
            return Ok(caches.subtree_roots(&tile, &hashes));
        };
        if let Some(nodes) = caches.tile_nodes(&tile) {
            return Ok(nodes);
        }
        if self.memory_only {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let hashes = self.store.checked_hashes(&tile, self.size, root);
        if hashes.as_ref().is_err_and(is_damage) {
            let width = tile.width().into();
            self.store.suspect_hashes(level, tile.start(), width);
        }
        let nodes = caches.subtree_roots(&tile, &hashes?);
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
