//! Reads the view: versions by key, entries by version or leaf index, hashes by level.
//!
//! Open segments are in memory and read first. A segment leaves memory only when all of it is on disk, so nothing is
//! missed. Versions at or beyond the sealed size are never taken from the index.

use std::io;
use std::ops::{ControlFlow, Deref};
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::RecursiveRwLockReadGuard;
use scribe_proof::hash::Hash;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::tree::{HashReader, level_length, root_at};

use super::entry::entry_from;
use crate::not_ready::{self, Cause};
use crate::store::damage::{invalid, is_damage};
use crate::store::view::index::{KeyIndex, ScanRange, Scanned};
use crate::store::view::open_segment::OpenSegment;
use crate::store::view::types::{Entry, Remembered, Version};
use crate::store::view::{Store, View};
use crate::world::blocking;

/// Keys that a scan reads from the current segment before it releases the lock for apply.
const SCAN_STEPS: usize = 512;

impl Store {
    /// The newest version of `key` with an index below `below`.
    ///
    /// # Errors
    /// What the index cannot read.
    pub fn latest(&self, key: &[u8], below: TreeSize) -> io::Result<Option<Version>> {
        let inner = &*self.0;
        let sealed_size = match self.search_memory(key, below) {
            ControlFlow::Break(found) => return Ok(found),
            ControlFlow::Continue(sealed_size) => sealed_size,
        };
        let found = inner.index()?.latest(key, below.min(sealed_size))?;
        if below >= sealed_size {
            // `found` is the newest version of all if nothing was sealed since and no open segment has the key.
            // Neither can change while the lock is held.
            let view = inner.view.read();
            let newest = TreeSize::new(u64::MAX);
            if view.sealed_size() == sealed_size
                && view.newest_first().all(|open| open.latest(key, newest).is_none())
            {
                inner.caches.insert_latest(key, found);
            }
        }
        Ok(found)
    }

    /// The result of [`Self::latest`], or else the sealed size, below which the index must be searched.
    fn search_memory(&self, key: &[u8], below: TreeSize) -> ControlFlow<Option<Version>, TreeSize> {
        let inner = &*self.0;
        match inner.caches.latest(key) {
            Some(None) => return ControlFlow::Break(None),
            Some(Some(newest)) if below.contains(newest.index) => {
                return ControlFlow::Break(Some(newest));
            }
            _ => {}
        }
        let sealed_size = {
            let view = inner.view.read();
            let found = view.newest_first().find_map(|open| open.latest(key, below));
            if let Some(version) = found {
                if below >= view.applied.tree_size {
                    inner.caches.insert_latest(key, Some(version));
                }
                return ControlFlow::Break(found);
            }
            view.sealed_size()
        };
        match inner.index().is_ok_and(|index| !index.may_have(key)) {
            true => ControlFlow::Break(None),
            false => ControlFlow::Continue(sealed_size),
        }
    }

    /// Whether [`Self::latest`] needs no disk now.
    pub fn knows_latest(&self, key: &[u8], below: TreeSize) -> bool {
        self.search_memory(key, below).is_break()
    }

    /// The entry of [`Self::latest`], if that version `is_wanted`. Waits for the disk on another thread.
    ///
    /// # Errors
    /// As for [`Self::latest`] and [`Self::entry_of`].
    pub async fn read_latest(
        &self,
        key: &[u8],
        below: TreeSize,
        is_wanted: impl FnOnce(&Version) -> bool + Send + 'static,
    ) -> io::Result<Option<Entry>> {
        let version = match self.search_memory(key, below) {
            ControlFlow::Break(found) => found.filter(is_wanted),
            ControlFlow::Continue(_) => {
                let key = key.to_vec();
                // One change of thread serves index and entry, unless the entry is in the archive.
                let read = self.read_blocking(None, move |store| {
                    let version = store.latest(&key, below)?.filter(is_wanted);
                    let here = version.filter(|one| !store.0.log.is_evicted(one.position.segment));
                    Ok((version, here.map(|version| store.entry_of(&version)).transpose()?))
                });
                match Box::pin(read).await? {
                    (version, None) => version,
                    (_, entry) => return Ok(entry),
                }
            }
        };
        let Some(version) = version else { return Ok(None) };
        self.read_entry_of(version).await.map(Some)
    }

    /// The applied size, if memory shows that `key` has no version there.
    pub fn size_without(&self, key: &[u8]) -> Option<TreeSize> {
        let view = self.0.view.read();
        let size = view.applied.tree_size;
        let is_open = view.newest_first().any(|open| open.latest(key, size).is_some());
        drop(view);
        (!is_open && !self.0.index().ok()?.may_have(key)).then_some(size)
    }

    /// Whether it is certain that `key` has got no version since the tree had `size` leaves. Reads no file.
    pub fn is_unchanged_since(&self, key: &[u8], size: TreeSize) -> bool {
        let view = self.0.view.read();
        let applied = view.applied.tree_size;
        let mut later = view.newest_first().take_while(|open| open.end_size() > size);
        view.sealed_size() <= size
            && later.all(|open| {
                open.latest(key, applied).is_none_or(|newest| size.contains(newest.index))
            })
    }

    /// Versions of `key` below `below`, newest first, at most `limit`. Those of the empty key are the system leaves.
    ///
    /// # Errors
    /// What the index cannot read.
    pub fn history(&self, key: &[u8], below: TreeSize, limit: usize) -> io::Result<Vec<Version>> {
        self.history_since(key, LeafIndex::FIRST, below, limit)
    }

    /// As [`Self::history`], but may leave out versions before index `since`. For recent ones the index is not needed.
    ///
    /// # Errors
    /// What the index cannot read.
    pub(crate) fn history_since(
        &self,
        key: &[u8],
        since: LeafIndex,
        below: TreeSize,
        limit: usize,
    ) -> io::Result<Vec<Version>> {
        let mut out = Vec::new();
        let sealed_size = {
            let view = self.0.view.read();
            for open in view.newest_first() {
                open.versions(key, below, limit - out.len(), &mut out);
                if out.len() == limit {
                    return Ok(out);
                }
            }
            view.sealed_size()
        };
        if since >= sealed_size.next_index() {
            return Ok(out);
        }
        let left = limit - out.len();
        let index = self.0.index()?;
        index.versions(key, below.min(sealed_size), left, &mut out)?;
        Ok(out)
    }

    /// The version of `key` at `index`, if that leaf has this key.
    ///
    /// # Errors
    /// What the index cannot read.
    pub fn is_version(&self, key: &[u8], index: LeafIndex) -> io::Result<Option<Version>> {
        {
            let view = self.0.view.read();
            if !view.sealed_size().contains(index) {
                return Ok(view.newest_first().find_map(|open| open.version(key, index)));
            }
        }
        self.0.index()?.version(key, index)
    }

    /// Keys of the range in byte order, each with its version at tree size `at`, at most `limit`. Deleted keys are
    /// included. To continue, start at the last key followed by a zero byte.
    ///
    /// # Errors
    /// What the index cannot read.
    pub fn scan(
        &self,
        range: &ScanRange,
        at: TreeSize,
        limit: usize,
    ) -> io::Result<Vec<(Bytes, Version)>> {
        Ok(self.scan_steps(range, at, limit, usize::MAX)?.keys)
    }

    /// As [`Self::scan`], but looks at about `steps` keys in each segment in memory and in the index: keys that are
    /// newer than `at` are work, too. `next` is `None` only at the end of the range.
    ///
    /// # Errors
    /// What the index cannot read.
    pub fn scan_steps(
        &self,
        range: &ScanRange,
        at: TreeSize,
        limit: usize,
        steps: usize,
    ) -> io::Result<Scanned> {
        let (mut range, steps) = (range.clone(), steps.max(1));
        if range.start.is_empty() {
            // The smallest key. The empty key has the system leaves.
            range.start.push(0);
        }
        loop {
            // Each part returns its first `limit` keys; the first `limit` of all are among them.
            let mut parts = Vec::new();
            let (sealed_size, complete, current) = {
                let view = self.0.view.read();
                let complete: Vec<_> = view.complete.iter().cloned().collect();
                let current = view.current.as_ref().map(|current| current.number());
                (view.sealed_size(), complete, current)
            };
            if let Some(number) = current {
                let Some(found) = self.scan_current(number, &range, at, limit, steps) else {
                    continue; // sealed meanwhile: start again
                };
                parts.push(found);
            }
            for segment in complete.iter().rev() {
                let mut keys = Vec::new();
                let next = segment.scan(&range, at, limit, steps, &mut keys);
                parts.push(Scanned { keys, next });
            }
            parts.push(self.0.index()?.scan_steps(&range, at.min(sealed_size), limit, steps)?);
            return Ok(merge(parts, limit));
        }
    }

    /// Scans the current segment, releasing the lock between steps. `None` if it was sealed meanwhile.
    fn scan_current(
        &self,
        number: u32,
        range: &ScanRange,
        at: TreeSize,
        limit: usize,
        mut steps: usize,
    ) -> Option<Scanned> {
        let mut keys = Vec::new();
        let mut range = range.clone();
        self.0.sort_open();
        while keys.len() < limit && steps > 0 {
            let view = self.0.view.read();
            let segment = view.newest_first().find(|open| open.number() == number)?;
            let now = steps.min(SCAN_STEPS);
            steps -= now;
            match segment.scan(&range, at, limit, now, &mut keys) {
                Some(next) => range.start = next,
                None => return Some(Scanned { keys, next: None }),
            }
        }
        Some(Scanned { keys, next: Some(range.start) })
    }

    /// The entry at a leaf index; `None` at or beyond the tree size.
    ///
    /// # Errors
    /// Kind `InvalidData` for damage; what the disk cannot read.
    pub fn entry(&self, index: LeafIndex) -> io::Result<Option<Entry>> {
        let entry = match self.0.caches.entry(index) {
            Some(entry) => entry,
            None => match self.0.load_at(index)? {
                Some(entry) => entry,
                None => return Ok(None),
            },
        };
        self.0.masked(entry).map(Some)
    }

    /// The entry of a version.
    ///
    /// # Errors
    /// As for [`Store::entry`]; also kind `InvalidData` if the index points to another entry.
    pub fn entry_of(&self, version: &Version) -> io::Result<Entry> {
        self.0.masked(match self.0.caches.entry(version.index) {
            Some(entry) => entry,
            None => self.0.load(version.index, version.position, version.slot)?,
        })
    }

    /// The entry at a leaf index, if it can be had without the disk.
    pub fn entry_in_memory(&self, index: LeafIndex) -> Option<Entry> {
        let entry = self.0.caches.entry(index).or_else(|| {
            let open = self.0.view.read();
            let (position, slot) = open.newest_first().find_map(|open| open.locate(index))?;
            drop(open);
            let frame = self.0.log.cached(position)?;
            Some(self.0.cache_entry(entry_from(&frame, index, slot).ok()?))
        });
        self.0.masked(entry?).ok()
    }

    /// As [`Store::entry_of`], for async tasks: reads from disk on a thread that may block.
    ///
    /// # Errors
    /// As for [`Store::entry_of`].
    pub(crate) async fn read_entry_of(&self, version: Version) -> io::Result<Entry> {
        if let Some(entry) = self.0.caches.entry(version.index) {
            return self.0.masked(entry);
        }
        if let Some(frame) = self.0.log.cached(version.position) {
            let entry = entry_from(&frame, version.index, version.slot)?;
            return self.0.masked(self.0.cache_entry(entry));
        }
        self.read_blocking(Some(version.position.segment), move |store| store.entry_of(&version))
            .await
    }

    /// As [`Store::entry`], for async tasks.
    ///
    /// # Errors
    /// As for [`Store::entry`].
    pub async fn read_entry(&self, index: LeafIndex) -> io::Result<Option<Entry>> {
        match self.entry_in_memory(index) {
            Some(entry) => Ok(Some(entry)),
            None => {
                let segment = self.0.sealed_segment_of(index).map(|segment| segment.number);
                self.read_blocking(segment, move |store| store.entry(index)).await
            }
        }
    }

    async fn read_blocking<T: Send + 'static>(
        &self,
        segment: Option<u32>,
        read: impl FnOnce(&Store) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        // Slow reads from the archive do not keep others from the disk.
        let readers = match segment.is_some_and(|segment| self.0.log.is_evicted(segment)) {
            true => &self.0.evicted_readers,
            false => &self.0.entry_readers,
        };
        // The semaphore is never closed.
        let _reading = readers.acquire().await;
        let store = self.clone();
        blocking::io(move || read(&store)).await
    }

    /// Consecutive entries: at most `limit`, and none after `bytes_max` bytes are reached; one at least.
    ///
    /// # Errors
    /// As for [`Store::entry`].
    pub fn entries(
        &self,
        from: LeafIndex,
        limit: usize,
        bytes_max: usize,
    ) -> io::Result<Vec<Entry>> {
        self.0.scan(from, limit, bytes_max)?.into_iter().map(|entry| self.0.masked(entry)).collect()
    }

    /// The newest write with an idempotency key, even if the key has expired.
    ///
    /// # Errors
    /// What the index cannot read.
    pub(crate) fn remembered(&self, key_hash: &[u8; 16]) -> io::Result<Option<Remembered>> {
        let (open, sealed_size) = {
            let view = self.0.view.read();
            let found = view.newest_first().find_map(|open| open.remembered(key_hash));
            (found, view.sealed_size())
        };
        if open.is_some() {
            return Ok(open);
        }
        let found = self.0.index()?.remembered(key_hash)?;
        Ok(found.filter(|found| sealed_size.contains(found.first)))
    }

    /// Number of leaves with a timestamp at or before `timestamp_ms`.
    ///
    /// # Errors
    /// What the disk cannot read.
    pub fn size_at_time(&self, timestamp_ms: u64) -> io::Result<TreeSize> {
        let sealed_size = {
            let view = self.0.view.read();
            let mut open = view.newest_first();
            if let Some(size) = open.find_map(|open| open.size_at_time(timestamp_ms)) {
                return Ok(size);
            }
            view.sealed_size()
        };
        // The log may have sealed a segment that the view still has in memory.
        let sealed = self.0.log.sealed_records();
        let visible = sealed.partition_point(|s| s.footer.end_size <= sealed_size);
        let sealed = &sealed[..visible];
        let whole = sealed.partition_point(|s| s.footer.last_timestamp_ms <= timestamp_ms);
        let Some(segment) = sealed.get(whole) else {
            return Ok(sealed.last().map_or(TreeSize::EMPTY, |last| last.footer.end_size));
        };
        let (mut low, mut high) = (segment.footer.start_size.get(), segment.footer.end_size.get());
        while low < high {
            let middle = low + (high - low) / 2;
            let index = LeafIndex::new(middle);
            let entry = match self.0.load_evicted(index)? {
                Some(entry) => entry,
                None => {
                    let (position, slot) = self.0.locate_sealed(segment, index)?;
                    self.0.load_uncached(index, position, slot)?
                }
            };
            let leaf = entry.parsed()?;
            if leaf.timestamp_ms <= timestamp_ms {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(TreeSize::new(low))
    }

    /// The root hash over the first `size` leaves, computed from the stored hashes.
    ///
    /// # Errors
    /// Kind `InvalidInput` when `size` is beyond the applied tree size; what the tree files cannot read.
    pub fn root_at(&self, size: TreeSize) -> io::Result<Hash> {
        let applied = self.0.view.read().applied.tree_size;
        if size > applied {
            return Err(invalid(format!(
                "tree size {} is beyond the applied size {}",
                size.get(),
                applied.get()
            )));
        }
        root_at(&super::proofs::ProofTree::stored(self, size), size)
    }

    /// The entries at these indexes, in this order, each as [`Store::entry`] gives it. Evicted ones are read together, some
    /// ahead of the caller and in bounded memory. For consecutive entries, page through [`Store::entries`]. Blocks.
    pub fn read_many(
        &self,
        indexes: Vec<LeafIndex>,
    ) -> impl Iterator<Item = io::Result<Option<Entry>>> {
        self.0.many(indexes.into_iter().map(|index| (index, None)))
    }

    /// As [`Self::read_many`], for versions from the key index.
    pub fn read_versions(&self, versions: Vec<Version>) -> impl Iterator<Item = io::Result<Entry>> {
        let wanted = versions.into_iter().map(|version| (version.index, Some(version)));
        self.0.many(wanted).filter_map(Result::transpose)
    }
}

/// Hashes of the whole applied tree, from disk and memory.
impl HashReader for Store {
    type Error = io::Error;

    fn read(&self, level: u8, start: u64, count: usize, out: &mut Vec<Hash>) -> io::Result<()> {
        let end = start.saturating_add(count as u64);
        let mut in_memory = Vec::new();
        let disk_end = {
            let view = self.0.view.read();
            let disk_end = level_length(level, view.sealed_size()).clamp(start, end);
            let complete = view.complete.iter().map(|segment| &**segment);
            for open in complete.chain(&view.current) {
                let Some(run) = open.levels().get(usize::from(level)) else {
                    continue;
                };
                let next = disk_end + in_memory.len() as u64;
                let run_end = run.start + run.hashes.len() as u64;
                if run.start <= next && next < run_end.min(end) {
                    let from = (next - run.start) as usize;
                    let to = (run_end.min(end) - run.start) as usize;
                    in_memory.extend_from_slice(&run.hashes[from..to]);
                }
            }
            disk_end
        };
        if disk_end + (in_memory.len() as u64) < end {
            return Err(invalid(format!(
                "hashes {start} to {end} of level {level} are not all in the tree"
            )));
        }
        if start < disk_end {
            let count = (disk_end - start) as usize;
            let read = self.0.tree.read_run(level, start, count, out);
            if read.as_ref().is_err_and(is_damage) {
                self.suspect_hashes(level, start, count as u64);
            }
            read?;
        }
        out.append(&mut in_memory);
        Ok(())
    }
}

impl View {
    /// Sorts the keys of the segments in memory before a scan. Apply gets the lock between the steps.
    pub(in crate::store::view) fn sort_open(&self) {
        while self.view.read().newest_first().any(OpenSegment::sort_some) {}
    }

    /// The index, unless it is being rebuilt. It is not cleared while the result is held.
    pub(crate) fn index(&self) -> io::Result<IndexRead<'_>> {
        // Recursive: a reader with the lock must not wait behind a rebuild that waits for it.
        let held = self.index_readers.read();
        // Read with the lock held: the rebuild sets the flag, and clears the index only after it got the lock.
        if self.index_rebuilding.load(Ordering::Acquire) {
            return Err(not_ready::error(
                Cause::RebuildingKeyIndex,
                "\nhint: try again when it is done",
            ));
        }
        Ok(IndexRead { index: &*self.index, _held: held })
    }
}

pub(crate) struct IndexRead<'a> {
    index: &'a (dyn KeyIndex + 'static),
    _held: RecursiveRwLockReadGuard<'a, ()>,
}

impl Deref for IndexRead<'_> {
    type Target = dyn KeyIndex;

    fn deref(&self) -> &Self::Target {
        self.index
    }
}

/// Merges lists sorted by key. If several have a key, the version of the first list counts.
fn merge(parts: Vec<Scanned>, limit: usize) -> Scanned {
    // From there on, one part may have keys or newer versions that it did not return.
    let stop = parts.iter().filter_map(|part| part.next.clone()).min();
    let mut parts: Vec<_> =
        parts.into_iter().map(|part| part.keys.into_iter().peekable()).collect();
    let mut out: Vec<(Bytes, Version)> = Vec::new();
    while out.len() < limit {
        let smallest =
            parts.iter_mut().filter_map(|part| part.peek().map(|(key, _)| key.clone())).min();
        let is_passed = |key: &Bytes| stop.as_ref().is_none_or(|stop| key[..] < stop[..]);
        let Some(smallest) = smallest.filter(is_passed) else {
            return Scanned { keys: out, next: stop };
        };
        let mut newest = None;
        for part in &mut parts {
            if let Some(found) = part.next_if(|(key, _)| *key == smallest) {
                newest.get_or_insert(found);
            }
        }
        out.extend(newest);
    }
    let next = out.last().map(|(key, _)| [&key[..], &[0]].concat());
    Scanned { keys: out, next }
}
