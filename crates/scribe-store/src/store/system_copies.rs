//! Keeps the system entries of evicted segments on the local disk. A node needs them to start, to sign and to admit a
//! request, also while the archive is unreachable.
//!
//! `system/<segment number>` has `u64 leaf index ‖ u32 length ‖ leaf` for each entry. The files are derived data: a reader
//! compares each leaf with the tree, and rebuilds a missing or damaged file from the segment.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use bytes::Bytes;
use scribe_proof::index::{LeafIndex, TreeSize};

use super::damage::{corrupt, invalid};
use super::paths::SYSTEM_DIR;
use super::view::Store;
use super::view::types::Version;
use crate::limits;
use crate::world::disk::Open;

type Leaves = BTreeMap<LeafIndex, Bytes>;

/// Reads system leaves. Keeps the copy that it read last in memory.
pub(super) struct Reader<'a> {
    store: &'a Store,
    copy: Leaves,
}

impl<'a> Reader<'a> {
    pub(super) fn new(store: &'a Store) -> Self {
        Self { store, copy: Leaves::new() }
    }

    pub(super) fn leaf(&mut self, version: &Version) -> io::Result<Bytes> {
        let (store, segment, index) = (self.store, version.position.segment, version.index);
        if !store.log().is_evicted(segment) {
            return Ok(store.entry_of(version)?.leaf);
        }
        if !self.copy.contains_key(&index) {
            // A file that cannot be read is rebuilt below.
            self.copy = read_copy(store, segment).unwrap_or_default();
        }
        if self.copy.get(&index).is_none_or(|leaf| store.0.check_leaf(index, leaf).is_err()) {
            self.copy = read_segment(store, segment)?;
            if let Err(error) = write_copy(store, segment, &self.copy) {
                tracing::warn!(segment, %error, "cannot keep the system entries of an evicted segment");
            }
        }
        let leaf = self.copy.get(&index).cloned();
        leaf.ok_or_else(|| corrupt(format!("system entry {index} is not in segment {segment}")))
    }
}

impl Store {
    /// Deletes the file of a sealed segment, and keeps its system entries. The caller has read all of it back from the
    /// archive.
    pub fn evict(&self, segment: u32) -> io::Result<()> {
        write_copy(self, segment, &read_segment(self, segment)?)?;
        let record = self.log().sealed_record(segment);
        if let Some(Err(error)) = record.map(|record| self.look_for_strays(&record)) {
            tracing::warn!(segment, %error, "cannot look for strays: the next erasure may read this segment from the archive");
        }
        // Crash here: a copy beside the segment. The next eviction replaces it.
        // An erasure must not bring the file back between the two steps of an eviction.
        let _held = self.0.working()?;
        self.log().evict(segment)
    }
}

fn path_of(store: &Store, segment: u32) -> PathBuf {
    store.directory().join(SYSTEM_DIR).join(format!("{segment:010}"))
}

/// The system leaves of a sealed segment, from its frames.
fn read_segment(store: &Store, segment: u32) -> io::Result<Leaves> {
    let sealed = store.log().sealed_record(segment);
    let footer = &sealed.ok_or_else(|| invalid(format!("segment {segment} is not sealed")))?.footer;
    let (first, mut below) = (footer.start_size.next_index(), footer.end_size);
    let mut leaves = Leaves::new();
    loop {
        let page = store.history_since(b"", first, below, limits::PAGE_LIMIT_DEFAULT)?;
        for version in page.iter().filter(|version| version.index >= first) {
            leaves.insert(version.index, Bytes::copy_from_slice(&store.entry_of(version)?.leaf));
        }
        match page.last() {
            Some(oldest) if oldest.index > first => below = TreeSize::new(oldest.index.get()),
            _ => return Ok(leaves),
        }
    }
}

/// The records of a copy, up to the first one that is cut off.
fn read_copy(store: &Store, segment: u32) -> io::Result<Leaves> {
    let file = store.log().disk().open(&path_of(store, segment), Open::READ)?;
    // A copy is shorter than its segment.
    let length =
        file.len()?.min(store.log().sealed_record(segment).map_or(0, |sealed| sealed.file_length));
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, 0)?;
    let bytes = Bytes::from(bytes);
    let (mut rest, mut leaves) = (&bytes[..], Leaves::new());
    while let Some((index, after)) = rest.split_first_chunk()
        && let Some((length, after)) = after.split_first_chunk()
        && let Some((leaf, after)) = after.split_at_checked(u32::from_be_bytes(*length) as usize)
    {
        leaves.insert(LeafIndex::new(u64::from_be_bytes(*index)), bytes.slice_ref(leaf));
        rest = after;
    }
    Ok(leaves)
}

/// Writes a copy durably. Crash in here: a damaged file, which the next reader rebuilds.
fn write_copy(store: &Store, segment: u32, leaves: &Leaves) -> io::Result<()> {
    if leaves.is_empty() {
        return Ok(());
    }
    let mut bytes = Vec::new();
    for (index, leaf) in leaves {
        bytes.extend_from_slice(&index.get().to_be_bytes());
        bytes.extend_from_slice(&(leaf.len() as u32).to_be_bytes());
        bytes.extend_from_slice(leaf);
    }
    let (disk, directory) = (store.log().disk(), store.directory().join(SYSTEM_DIR));
    disk.create_dir_all(&directory)?;
    let file = disk.open(&path_of(store, segment), Open::CREATE)?;
    file.write_all_at(&bytes, 0)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()?;
    disk.sync_dir(&directory)?;
    disk.sync_dir(store.directory())
}
