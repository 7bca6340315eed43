//! Caches for reads: entries by leaf index, the newest version by key, tiles by path.
//!
//! Only the newest version of a key changes. `replace_latest` is called for every leaf under the view's write lock;
//! `insert_latest` only under its read lock, by a reader that has just checked that no newer version was applied. So
//! a cached version is never older than the applied state when a reader started.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use scribe_proof::hash::Hash;
use scribe_proof::index::LeafIndex;
use scribe_proof::tile::{Tile, TilePath};
use scribe_proof::tree::LEVEL_MAX;

use crate::store::segment::frame::Frame;
use crate::store::subtree_roots::SubtreeRoots;
use crate::store::view::types::{Entry, StoredTile, Version};

/// Larger entries are not cached: one of them would push out hundreds.
pub(crate) const ENTRY_BYTES_MAX: usize = 256 * 1_024;
/// Memory of a cached entry besides its bytes.
const ENTRY_OVERHEAD: u64 = 160;
/// Memory of a cached version besides its key.
const LATEST_OVERHEAD: u64 = 112;
/// Memory of a cached tile besides its bytes.
const TILE_OVERHEAD: u64 = 128;

/// The number of recently hashed tiles that are kept for each level. A checkpoint reads the tiles at three tree sizes:
/// the last signed one, its own, and the applied one.
const RECENT_TILES: usize = 4;

type RecentTiles = [Mutex<Option<Arc<SubtreeRoots>>>; RECENT_TILES];

/// Most scans whose [`Rest`] is kept, and the memory for all of them.
const RESTS_MAX: usize = 64;
const RESTS_BYTES: u64 = 24 * crate::limits::MIB as u64;

/// The frames that a scan has read and not used up.
#[derive(Debug, Default)]
pub(in crate::store::view) struct Rest {
    pub(in crate::store::view) frames: VecDeque<Frame>,
    /// The memory that they hold.
    pub(in crate::store::view) bytes: u64,
}

/// Sizes of the caches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CacheSizes {
    /// Bytes of entries.
    pub entry_bytes: u64,
    /// Bytes of newest versions with their keys.
    pub latest_bytes: u64,
    /// Bytes of the index database's block cache.
    pub index_bytes: u64,
    /// Files that the index database keeps open.
    pub index_files: usize,
    /// Bytes of tiles and entry bundles.
    pub tile_bytes: u64,
    /// Bytes of tiles for proofs, with all hashes inside them.
    pub proof_bytes: u64,
}

impl Default for CacheSizes {
    fn default() -> Self {
        Self {
            entry_bytes: crate::limits::ENTRY_CACHE_BYTES,
            latest_bytes: crate::limits::ENTRY_CACHE_BYTES / 3,
            index_bytes: crate::limits::INDEX_CACHE_BYTES,
            index_files: crate::limits::INDEX_FILES_OPEN_MAX,
            tile_bytes: crate::limits::TILE_CACHE_BYTES,
            proof_bytes: crate::limits::PROOF_CACHE_BYTES,
        }
    }
}

#[derive(Debug, Clone)]
struct EntryWeight;

impl Weighter<LeafIndex, Entry> for EntryWeight {
    fn weight(&self, _: &LeafIndex, entry: &Entry) -> u64 {
        entry.byte_length() as u64 + ENTRY_OVERHEAD
    }
}

#[derive(Debug, Clone)]
struct LatestWeight;

impl Weighter<Box<[u8]>, Option<Version>> for LatestWeight {
    fn weight(&self, key: &Box<[u8]>, _: &Option<Version>) -> u64 {
        key.len() as u64 + LATEST_OVERHEAD
    }
}

#[derive(Debug, Clone)]
struct TileWeight;

impl Weighter<TilePath, StoredTile> for TileWeight {
    fn weight(&self, _: &TilePath, tile: &StoredTile) -> u64 {
        tile.bytes.len() as u64 + TILE_OVERHEAD
    }
}

#[derive(Debug, Clone)]
struct NodesWeight;

impl Weighter<Tile, Arc<SubtreeRoots>> for NodesWeight {
    fn weight(&self, _: &Tile, nodes: &Arc<SubtreeRoots>) -> u64 {
        nodes.byte_length() + TILE_OVERHEAD
    }
}

pub(crate) struct Caches {
    entries: Cache<LeafIndex, Entry, EntryWeight>,
    latest: Cache<Box<[u8]>, Option<Version>, LatestWeight>,
    tiles: Cache<TilePath, StoredTile, TileWeight>,
    proofs: Cache<Tile, Arc<SubtreeRoots>, NodesWeight>,
    /// By level. Unlike those in `proofs`, these tiles are not checked against a checkpoint.
    recent_tiles: [RecentTiles; LEVEL_MAX as usize + 1],
    /// By the leaf with which each scan goes on, oldest first.
    rests: Mutex<VecDeque<(LeafIndex, Rest)>>,
}

impl std::fmt::Debug for Caches {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Caches")
            .field("entries", &self.entries.len())
            .field("latest", &self.latest.len())
            .field("tiles", &self.tiles.len())
            .field("proofs", &self.proofs.len())
            .finish()
    }
}

impl Caches {
    pub(crate) fn new(sizes: CacheSizes) -> Self {
        // The item counts only size the first tables.
        let entries = (sizes.entry_bytes / 512).clamp(64, 1 << 20) as usize;
        let latest = (sizes.latest_bytes / 160).clamp(64, 1 << 20) as usize;
        let tiles = (sizes.tile_bytes / 8_192).clamp(64, 1 << 20) as usize;
        let proofs = (sizes.proof_bytes / 16_384).clamp(64, 1 << 20) as usize;
        Self {
            tiles: Cache::with_weighter(tiles, sizes.tile_bytes, TileWeight),
            proofs: Cache::with_weighter(proofs, sizes.proof_bytes, NodesWeight),
            entries: Cache::with_weighter(entries, sizes.entry_bytes, EntryWeight),
            latest: Cache::with_weighter(latest, sizes.latest_bytes, LatestWeight),
            recent_tiles: Default::default(),
            rests: Mutex::default(),
        }
    }

    pub(in crate::store::view) fn take_rest(&self, next: LeafIndex) -> Option<Rest> {
        let mut rests = self.rests.lock();
        let at = rests.iter().rposition(|(index, _)| *index == next)?;
        rests.remove(at).map(|(_, rest)| rest)
    }

    pub(in crate::store::view) fn keep_rest(&self, next: LeafIndex, rest: Rest) {
        let mut rests = self.rests.lock();
        rests.push_back((next, rest));
        // The newest stays, however long its frame is.
        while rests.len() > RESTS_MAX
            || (rests.len() > 1
                && rests.iter().map(|(_, rest)| rest.bytes).sum::<u64>() > RESTS_BYTES)
        {
            rests.pop_front();
        }
    }

    pub(crate) fn entry(&self, index: LeafIndex) -> Option<Entry> {
        self.entries.get(&index)
    }

    pub(crate) fn insert_entry(&self, entry: &Entry) {
        self.entries.insert(entry.index, entry.clone());
    }

    pub(crate) fn tile(&self, path: &TilePath) -> Option<StoredTile> {
        self.tiles.get(path)
    }

    pub(crate) fn insert_tile(&self, path: &TilePath, tile: &StoredTile) {
        self.tiles.insert(*path, tile.clone());
    }

    pub(crate) fn tile_nodes(&self, tile: &Tile) -> Option<Arc<SubtreeRoots>> {
        self.proofs.get(tile)
    }

    pub(crate) fn insert_tile_nodes(&self, tile: &Tile, nodes: &Arc<SubtreeRoots>) {
        self.proofs.insert(*tile, Arc::clone(nodes));
    }

    /// The roots of the subtrees over these hashes of a tile. They may cover further hashes, too.
    ///
    /// The result depends only on `hashes`, so nothing must be cleared when the tree is repaired or replaced.
    pub(crate) fn subtree_roots(&self, tile: &Tile, hashes: &[Hash]) -> Arc<SubtreeRoots> {
        let slot =
            &self.recent_tiles[usize::from(tile.level())][tile.index() as usize % RECENT_TILES];
        let earlier = slot.lock().clone();
        let roots = SubtreeRoots::covering(hashes, earlier);
        *slot.lock() = Some(Arc::clone(&roots));
        roots
    }

    /// The newest version of `key`, if it is cached; `Some(None)`: the key has no version.
    pub(crate) fn latest(&self, key: &[u8]) -> Option<Option<Version>> {
        self.latest.get(key)
    }

    /// The caller holds the view's read lock and has checked that `newest` is the newest version.
    pub(crate) fn insert_latest(&self, key: &[u8], newest: Option<Version>) {
        self.latest.insert(key.into(), newest);
    }

    pub(crate) fn clear_entries(&self) {
        self.entries.clear();
        self.rests.lock().clear();
    }

    /// Clears all caches. The caller holds the view's write lock.
    pub(crate) fn clear(&self) {
        self.clear_entries();
        self.latest.clear();
        self.tiles.clear();
        self.proofs.clear();
    }

    /// The caller holds the view's write lock and applies `version`.
    pub(crate) fn replace_latest(&self, key: &[u8], version: Version) {
        if self.latest.contains_key(key) {
            // An error says that the key was just pushed out, which is as good.
            let _ = self.latest.replace(key.into(), Some(version), true);
        }
    }
}
