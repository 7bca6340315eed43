//! Tiles and entry bundles (<https://c2sp.org/tlog-tiles>), from tree files and log.
//!
//! Clients may keep them for ever, so they are checked first: a full tile against its hash in the next level, a
//! partial one against the root of the checkpoint, each leaf of a bundle against its hash.

use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use scribe_proof::hash::{Hash, leaf_hash};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;
use scribe_proof::tile::{Tile, TilePath, push_entry};
use scribe_proof::tree::{Frontier, HashReader, root_at, tile_root};

use super::entry::slice_of;
use super::proofs::ProofTree;
use crate::store::damage::{corrupt, invalid, is_damage};
use crate::store::order::record::record_length;
use crate::store::order::{Leaves, Sorted, Sorter, TakeLeaf};
use crate::store::segment::format::SealedSegment;
use crate::store::segment::frame::{self, FrameHeader, FramePosition, HEADER_LENGTH, damaged_at};
use crate::store::view::index::ScanRange;
use crate::store::view::types::StoredTile;
use crate::store::view::{Store, View};

/// Bytes of a segment read at once for a bundle of 256 small entries.
const BUNDLE_STEP_BYTES: usize = 128 * 1_024;

impl Store {
    /// A tile or bundle from the cache.
    pub fn tile_in_memory(&self, path: &TilePath) -> Option<StoredTile> {
        self.0.caches.tile(path)
    }

    /// A tile or bundle of the tree with `size` leaves and this root hash.
    ///
    /// # Errors
    /// Kind `InvalidInput` if the tile is not in that tree; kind `InvalidData` for damage; what the disk refuses.
    pub fn tile(&self, path: &TilePath, size: TreeSize, root: &Hash) -> io::Result<StoredTile> {
        if !path.tile().exists_at(size) {
            return Err(invalid(format!("{path} is not in the tree of {size} leaves")));
        }
        if let Some(tile) = self.0.caches.tile(path) {
            return Ok(tile);
        }
        let tile = self.read_tile(path, size, root)?;
        self.0.caches.insert_tile(path, &tile);
        Ok(tile)
    }

    /// As [`Store::tile`] for a tile of that tree, without the cache: the archive reads each tile once.
    pub fn read_tile(
        &self,
        path: &TilePath,
        size: TreeSize,
        root: &Hash,
    ) -> io::Result<StoredTile> {
        let read = match path {
            TilePath::Hashes(tile) => self.read_hashes(tile, size, root),
            TilePath::Entries(tile) => self.read_bundle(tile, size, root),
        };
        if read.as_ref().is_err_and(is_damage) {
            let tile = path.tile();
            self.suspect_hashes(tile.level(), tile.start(), tile.width().into());
        }
        read
    }

    /// Queues a check of every segment that wrote one of these hashes: the segment with the last leaf below the hash.
    pub(crate) fn suspect_hashes(&self, level: u8, start: u64, count: u64) {
        let leaves = 1_u64.checked_shl(8 * u32::from(level)).unwrap_or(u64::MAX);
        let first = start.saturating_add(1).saturating_mul(leaves);
        let last = start.saturating_add(count).saturating_mul(leaves);
        for segment in self.0.log.sealed_records().iter() {
            let footer = &segment.footer;
            if footer.start_size.get() < last && first <= footer.end_size.get() {
                self.suspect(segment.number);
            }
        }
    }

    fn read_hashes(&self, tile: &Tile, size: TreeSize, root: &Hash) -> io::Result<StoredTile> {
        let hashes = self.checked_hashes(tile, size, root)?;
        let bytes: Vec<u8> = hashes.iter().flat_map(|hash| hash.0).collect();
        Ok(StoredTile { bytes: bytes.into(), identity: identity(&hashes) })
    }

    fn read_bundle(&self, tile: &Tile, size: TreeSize, root: &Hash) -> io::Result<StoredTile> {
        let hashes = self.checked_hashes(tile, size, root)?;
        let mut bytes = Vec::new();
        self.0.scan_leaves(
            tile.start()..tile.start() + hashes.len() as u64,
            &mut |index, leaf| {
                let (found, hash) =
                    (leaf_hash(leaf), hashes[(index.get() - tile.start()) as usize]);
                if found != hash {
                    return Err(corrupt(format!(
                        "leaf {index} hashes to {found}, the tree has {hash}"
                    )));
                }
                push_entry(&mut bytes, leaf).map_err(|error| corrupt(error.to_string()))
            },
        )?;
        // The cache counts the length.
        bytes.shrink_to_fit();
        Ok(StoredTile { bytes: bytes.into(), identity: identity(&hashes) })
    }

    /// The checked hashes of a tile. Only the widest form of the tile in a tree can be compared with a hash.
    pub(crate) fn checked_hashes(
        &self,
        tile: &Tile,
        size: TreeSize,
        root: &Hash,
    ) -> io::Result<Vec<Hash>> {
        let (level, index) = (tile.level(), tile.index());
        let widest = Tile::at(level, index, size)
            .ok_or_else(|| invalid(format!("{} is not in the tree", tile.path())))?;
        let mut hashes = Vec::with_capacity(widest.width().into());
        HashReader::read(self, level, widest.start(), widest.width().into(), &mut hashes)?;
        if widest.is_full() {
            let mut above = Vec::with_capacity(1);
            HashReader::read(self, level + 1, index, 1, &mut above)?;
            let found = tile_root(&hashes);
            if above.first() != Some(&found) {
                return Err(corrupt(format!(
                    "{} hashes to {found}, level {} has another hash for it",
                    widest.path(),
                    level + 1
                )));
            }
        } else {
            let edge = ProofTree::stored(self, size).with_tile(&widest, &hashes);
            let found = root_at(&edge, size)?;
            if found != *root {
                return Err(corrupt(format!(
                    "the tree files have root hash {found} at tree size {size}, the checkpoint has {root}"
                )));
            }
        }
        hashes.truncate(tile.width().into());
        Ok(hashes)
    }

    /// The leaves of `count` entries from `from` on, not compared with the tree.
    pub fn leaves(&self, from: LeafIndex, count: usize) -> io::Result<Vec<Bytes>> {
        let mut leaves = Vec::with_capacity(count);
        self.0.scan_leaves(
            from.get()..from.get().saturating_add(count as u64),
            &mut |_, leaf| {
                leaves.push(Bytes::copy_from_slice(leaf));
                Ok(())
            },
        )?;
        Ok(leaves)
    }
}

impl Leaves for Store {
    fn scan_leaves(&self, leaves: Range<u64>, take: TakeLeaf<'_>) -> io::Result<()> {
        self.go_on()?;
        self.0.scan_leaves(leaves, take)
    }

    fn evicted_record_bytes(&self, leaves: Range<u64>) -> u64 {
        self.sum_if_evicted(&ScanRange::default(), leaves, |key, _| record_length(key.len()) as u64)
    }

    fn go_on(&self) -> io::Result<()> {
        match self.0.stopping.load(Ordering::Acquire) {
            true => Err(io::Error::new(io::ErrorKind::Interrupted, "the node is stopping")),
            false => Ok(()),
        }
    }
}

impl Store {
    /// A sum over the sealed versions of some keys, by the key index. It is 0 unless a reader of these leaves needs the archive,
    /// and too low if the index cannot be read.
    pub(crate) fn sum_if_evicted(
        &self,
        keys: &ScanRange,
        leaves: Range<u64>,
        amount: impl Fn(&[u8], LeafKind) -> u64,
    ) -> u64 {
        // The oldest segment may have come back, because it is read often.
        let needs_archive = self.0.is_evicted(LeafIndex::new(leaves.start))
            || (leaves.start == 0 && self.log().evicted_segments() > 0);
        let mut sum = 0;
        if needs_archive && let Ok(index) = self.0.index() {
            let _ = index.visit_among(keys, &leaves, &mut |key, version| {
                if leaves.contains(&version.index.get()) {
                    sum += amount(key, version.kind);
                }
                self.go_on().map(|()| true)
            });
        }
        sum
    }

    /// The leaves below a size sorted by key, and the state that a state entry has of them. May take long.
    ///
    /// # Errors
    /// A leaf cannot be read, or a run cannot be written.
    pub fn sorted_at(&self, covered: TreeSize) -> io::Result<Sorted> {
        self.0.order.at(covered, self)
    }

    /// What sorts the leaves. Its source of leaves is this store.
    pub fn sorter(&self) -> &Sorter {
        &self.0.order
    }

    /// Whether a leaf is in the archive only.
    pub fn is_evicted(&self, index: LeafIndex) -> bool {
        self.0.is_evicted(index)
    }
}

impl View {
    fn scan_leaves(&self, leaves: Range<u64>, take: TakeLeaf<'_>) -> io::Result<()> {
        let mut page = Page { take, next: LeafIndex::new(leaves.start), end: leaves.end };
        while !page.full() {
            let index = page.next;
            if let Some(entries) = self.evicted_page(index, page.end)?
                && let Some(last) = entries.last()
            {
                entries.iter().try_for_each(|entry| (page.take)(entry.index, &entry.leaf))?;
                page.next = last.index.next();
                continue;
            }
            let Some((position, slot)) = self.locate(index)? else {
                return Err(invalid(format!("leaf {index} is not in the tree")));
            };
            match self.sealed_segment_of(index) {
                Some(sealed) => self.leaves_from_sealed(&sealed, position, slot, &mut page)?,
                None => self.leaves_of_frame(position, slot, &mut page)?,
            }
        }
        Ok(())
    }

    fn leaves_of_frame(
        &self,
        position: FramePosition,
        slot: u16,
        page: &mut Page<'_>,
    ) -> io::Result<()> {
        if let Some(frame) = self.log.cached(position) {
            return page.take(frame.count, &frame.public, slot);
        }
        let read = |length: u32| self.log.read_raw(position.segment, position.offset, length);
        let header = FrameHeader::parse(&read(HEADER_LENGTH as u32)?)
            .map_err(|error| damaged_at(position, &error))?;
        let bytes = read(header.private_start() as u32)?;
        frame::check_chain(&header, &bytes).map_err(|error| damaged_at(position, &error))?;
        page.take(header.count, &bytes.slice(HEADER_LENGTH..), slot)
    }

    /// Adds leaves of a sealed segment from this frame and slot on. Skips private parts.
    fn leaves_from_sealed(
        &self,
        sealed: &SealedSegment,
        position: FramePosition,
        mut slot: u16,
        page: &mut Page<'_>,
    ) -> io::Result<()> {
        let mut size = TreeSize::new(page.next.get().saturating_sub(u64::from(slot)));
        let frames = self.log.frames(sealed, position.offset.into(), size)?;
        let mut frames = frames.with_read_length(BUNDLE_STEP_BYTES);
        while !page.full() {
            let Some((header, public)) = frames.next_public()? else {
                break;
            };
            if !header.takes_leaves(size) {
                continue;
            }
            page.take(header.count, &public, slot)?;
            slot = 0;
            size = size.grown_by(u64::from(header.count));
        }
        Ok(())
    }
}

struct Page<'a> {
    take: TakeLeaf<'a>,
    next: LeafIndex,
    end: u64,
}

impl Page<'_> {
    fn full(&self) -> bool {
        self.next.get() >= self.end
    }

    /// Adds the leaves of a frame from `slot` on, at least one.
    fn take(&mut self, count: u32, public: &Bytes, slot: u16) -> io::Result<()> {
        let before = self.next;
        for slot in u32::from(slot)..count {
            if self.full() {
                break;
            }
            let leaf = slice_of(public, 0, count as usize, slot as u16).ok_or_else(|| {
                corrupt(format!("the tables of the frame with leaf {} do not fit", self.next))
            })?;
            (self.take)(self.next, &leaf)?;
            self.next = self.next.next();
        }
        if self.next == before {
            return Err(corrupt(format!("leaf {} is not in the frame the index says", self.next)));
        }
        Ok(())
    }
}

pub(crate) fn identity(hashes: &[Hash]) -> Hash {
    let mut frontier = Frontier::new();
    frontier.append_many(hashes);
    frontier.root()
}
