//! The field indexes of a ledger: see [`scribe_proof::field_index`].
//!
//! Each has a [`Sorter`] of its own, with its runs in `fields/<leaf index of the declaration>-<index salt>-*`. They are
//! derived from the values, and made in the background: a write does nothing for an index.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use scribe_proof::LeafKind;
use scribe_proof::erasure::Keys;
use scribe_proof::field_index::{Declaration, FieldRecord, IndexState, Indexes, Rule};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::INDEX_SUBTYPE;

use super::damage::is_damage;
use super::order::{Erasing, Leaves, Sorted, Sorter, TakeLeaf};
use super::paths::FIELDS_DIR;
use super::system_entries::system_entries;
use super::view::Store;
use super::view::index::ScanRange;
use super::view::types::{Covered, Entry};
use crate::codec::Hex;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::ledger::level::Feature;

/// Most entries, and bytes of them, that are read at once.
const PAGE_ENTRIES: u64 = 1 << 15;
const PAGE_BYTES: usize = 4 << 20;

/// One field index on this node.
#[derive(Debug)]
#[non_exhaustive]
pub struct FieldIndex {
    /// What it holds.
    pub rule: Rule,
    /// The leaf index of its declaration.
    pub declared: LeafIndex,
    /// Its runs. Their source is [`FieldIndex::records`].
    pub sorter: Sorter,
    /// Where the entries end that were read last.
    read_size: AtomicU64,
    /// See [`Erasing::scanned_edition`].
    scanned_edition: AtomicU64,
    editions: Mutex<Editions>,
    is_dropped: AtomicBool,
}

/// The erase entries that may concern an index.
#[derive(Debug, Default)]
struct Editions {
    /// The size behind each, ascending.
    sizes: Vec<TreeSize>,
    /// Erasure entries from here on were not looked at.
    next: LeafIndex,
}

impl FieldIndex {
    /// The source of its records.
    pub fn records<'a>(&'a self, store: &'a Store) -> impl Leaves + 'a {
        Records { index: self, store }
    }

    /// How many entries this node has read for it. Its runs may still be merged.
    pub fn read_size(&self) -> TreeSize {
        TreeSize::new(self.read_size.load(Ordering::Relaxed)).max(self.sorter.sorted_size())
    }

    /// Whether an entry has dropped it, as far as [`FieldIndexes::read`] has seen.
    pub fn is_dropped(&self) -> bool {
        self.is_dropped.load(Ordering::Relaxed)
    }

    /// The size behind the newest erase entry among the first `size` entries that may concern it; 0 without one. A state
    /// of fewer entries may have the old record of an erased put. Reads no file.
    ///
    /// # Errors
    /// The erasures are not known now.
    pub fn edition(&self, store: &Store, size: TreeSize) -> io::Result<TreeSize> {
        let mut editions = self.editions.lock();
        store.with_erasures(|erasures| {
            for logged in erasures.entries_from(editions.next) {
                if logged.erasure.erases() && logged.erasure.keys.overlaps(&self.rule.keys()) {
                    editions.sizes.push(logged.index.tree_size());
                }
                editions.next = logged.index.next();
            }
        })?;
        let count = editions.sizes.partition_point(|edition| *edition <= size);
        Ok(editions.sizes[..count].last().copied().unwrap_or_default())
    }

    /// The record of an entry, if the index has one.
    ///
    /// # Errors
    /// Kind `InvalidData` if the value is missing, and not erased: it could have any field.
    pub fn record_of(&self, entry: &Entry) -> io::Result<Option<FieldRecord>> {
        let leaf = entry.parsed()?;
        match &entry.private {
            _ if !self.rule.has(&leaf) => Ok(None),
            _ if entry.erased_by.is_some() => {
                Ok(Some(FieldRecord::erased(entry.index, leaf.timestamp_ms)))
            }
            None => entry.clone().with_value().map(|_| None),
            Some(private) => {
                let fields = self.rule.read(&private.value);
                Ok(Some(self.rule.record(
                    entry.index,
                    leaf.timestamp_ms,
                    &private.salt,
                    fields.as_ref(),
                )))
            }
        }
    }

    /// The index state of its sorted runs. May wait for the disk.
    ///
    /// # Errors
    /// The last covered leaf cannot be read.
    pub fn state(&self, store: &Store, sorted: &Sorted) -> io::Result<IndexState> {
        let covered = sorted.state.covered;
        let last = store.entry(covered.last_index().unwrap_or_default())?;
        let last_ms = last.ok_or_else(|| not_applied(covered.get()))?.parsed()?.timestamp_ms;
        let runs =
            sorted.runs.iter().map(|run| run.length()).zip(sorted.state.roots.iter().copied());
        Ok(IndexState::new(self.rule.clone(), covered, last_ms, runs.collect()))
    }
}

fn not_applied(size: u64) -> io::Error {
    io::Error::other(format!("tree size {size} is not applied on this node"))
}

struct Records<'a> {
    index: &'a FieldIndex,
    store: &'a Store,
}

impl Leaves for Records<'_> {
    fn scan_leaves(&self, leaves: Range<u64>, take: TakeLeaf<'_>) -> io::Result<()> {
        self.store.scan_leaves(leaves, take)
    }

    fn go_on(&self) -> io::Result<()> {
        match self.index.is_dropped() {
            true => Err(io::Error::new(io::ErrorKind::Interrupted, "the index was dropped")),
            false => self.store.go_on(),
        }
    }

    fn scan_records(&self, leaves: Range<u64>, out: &mut Vec<u8>) -> io::Result<u64> {
        self.go_on()?;
        let count = PAGE_ENTRIES.min(leaves.end - leaves.start) as usize;
        let entries = self.store.entries(LeafIndex::new(leaves.start), count, PAGE_BYTES)?;
        for entry in &entries {
            if let Some(record) = self.index.record_of(entry)? {
                out.extend_from_slice(&record.to_bytes());
                if let Some(by) = entry.erased_by {
                    self.index.scanned_edition.fetch_max(by.tree_size().get(), Ordering::Relaxed);
                }
            }
        }
        let end = entries.last().ok_or_else(|| not_applied(leaves.end))?.index.get() + 1;
        self.index.read_size.store(end, Ordering::Relaxed);
        Ok(end)
    }

    fn evicted_record_bytes(&self, leaves: Range<u64>) -> u64 {
        let Keys { start, end, .. } = self.index.rule.keys();
        let length = FieldRecord::erased(LeafIndex::FIRST, 0).to_bytes().len() as u64;
        let amount = |_: &[u8], kind| if kind == LeafKind::Put { length } else { 0 };
        self.store.sum_if_evicted(&ScanRange { start, end }, leaves, amount)
    }

    fn erasing(&self) -> Option<&dyn Erasing> {
        Some(self)
    }
}

impl Erasing for Records<'_> {
    fn edition(&self, size: TreeSize) -> io::Result<TreeSize> {
        self.index.edition(self.store, size)
    }

    fn scanned_edition(&self) -> TreeSize {
        TreeSize::new(self.index.scanned_edition.load(Ordering::Relaxed))
    }

    fn covered(&self, editions: Range<TreeSize>) -> io::Result<Covered> {
        self.store.covered(editions.start, editions.end)
    }

    fn read_together(&self, puts: &[LeafIndex]) -> io::Result<Vec<FieldRecord>> {
        let evicted = puts.iter().take_while(|index| self.store.is_evicted(**index));
        let mut records = Vec::new();
        for entry in self.store.0.many(evicted.map(|index| (*index, None))) {
            self.go_on()?;
            let entry = match entry {
                // The leaf may be good without its value.
                Err(error) if is_damage(&error) => None,
                entry => entry?,
            };
            let Some(entry) = entry else { break };
            records.push(FieldRecord::erased(entry.index, entry.parsed()?.timestamp_ms));
        }
        Ok(records)
    }
}

/// The field indexes that the applied entries declare, oldest first.
pub type Declared = Arc<[Arc<FieldIndex>]>;

/// Follows the declarations of one store. There must be only one for a store: it owns `fields/`.
#[derive(Debug, Default)]
pub struct FieldIndexes {
    /// Locked while entries are read. Has the indexes of `known`.
    folded: Mutex<Indexes>,
    /// What [`Store::rules_size`] was before the entries were read, and what they declare.
    known: Mutex<(TreeSize, Declared)>,
    reserve_bytes: u64,
}

impl FieldIndexes {
    /// The runs will leave so many bytes of the disk free.
    pub fn new(reserve_bytes: u64) -> FieldIndexes {
        FieldIndexes { reserve_bytes, ..FieldIndexes::default() }
    }

    /// The indexes, if no entry must be read for them.
    pub fn in_memory(&self, store: &Store) -> Option<Declared> {
        let (size, declared) = self.known.lock().clone();
        (size == store.rules_size() || store.applied().level < Feature::FIELD_INDEXES.level)
            .then_some(declared)
    }

    /// The indexes after every entry that was applied before this call. Removes the runs of dropped ones.
    ///
    /// # Errors
    /// A system entry cannot be read.
    pub fn read(&self, store: &Store) -> io::Result<Declared> {
        let mut folded = self.folded.lock();
        if let Some(declared) = self.in_memory(store) {
            return Ok(declared);
        }
        let (size, (since, before)) = (store.rules_size(), self.known.lock().clone());
        let mut newer = Vec::new();
        system_entries(store, since.next_index(), |entry| {
            // Later ones are for the next call, which must not apply them twice.
            if entry.subtype == INDEX_SUBTYPE && size.contains(entry.index) {
                newer.extend(Declaration::parse(entry.body).map(|found| (entry.index, found)));
            }
            false
        })?;
        newer.into_iter().rev().for_each(|(index, declaration)| folded.apply(index, declaration));
        let open = |(declared, rule): (LeafIndex, &Rule)| {
            before.iter().find(|index| index.declared == declared).cloned().unwrap_or_else(|| {
                Arc::new(FieldIndex {
                    rule: rule.clone(),
                    declared,
                    sorter: store.sorter().beside(
                        directory(store),
                        prefix(declared, rule),
                        self.reserve_bytes,
                    ),
                    read_size: AtomicU64::new(0),
                    scanned_edition: AtomicU64::new(0),
                    editions: Mutex::default(),
                    is_dropped: AtomicBool::new(false),
                })
            })
        };
        let declared: Declared = folded.iter().map(open).collect();
        *self.known.lock() = (size, Arc::clone(&declared));
        for old in
            before.iter().filter(|old| declared.iter().all(|index| index.declared != old.declared))
        {
            // First: this ends a build, which the next line would wait for.
            old.is_dropped.store(true, Ordering::Relaxed);
            old.sorter.close();
        }
        // Crash here: the next start removes the files.
        if let Err(error) = remove_dropped(store, &declared, size) {
            tracing::warn!(%error, "cannot remove the runs of a dropped index");
        }
        Ok(declared)
    }

    /// Carries out the erase entries among the first `size` entries, which are applied: see [`Sorter::erase`]. No file of
    /// a dropped index is left either.
    ///
    /// # Errors
    /// As [`Sorter::erase`].
    pub fn erase(&self, store: &Store, size: TreeSize) -> io::Result<()> {
        for index in self.read(store)?.iter() {
            match index.sorter.erase(size, &index.records(store)) {
                Err(_) if index.is_dropped() => {}
                erased => erased?,
            }
        }
        // While this is locked, no sort of a dropped index runs.
        let _folded = self.folded.lock();
        let (size, declared) = self.known.lock().clone();
        remove_dropped(store, &declared, size)
    }
}

fn directory(store: &Store) -> PathBuf {
    store.directory().join(FIELDS_DIR)
}

fn prefix(declared: LeafIndex, rule: &Rule) -> String {
    format!("{declared}-{}-", Hex(&rule.salt))
}

fn remove_dropped(store: &Store, declared: &Declared, size: TreeSize) -> io::Result<()> {
    let (disk, directory) = (store.log().disk(), directory(store));
    if !disk.exists(&directory)? {
        return Ok(());
    }
    for found in disk.list(&directory)? {
        // After a start, the newest declarations may not be applied yet.
        let index = found.split_once('-').and_then(|(index, _)| index.parse().ok());
        let is_applied = index.is_some_and(|index| size.contains(LeafIndex::new(index)));
        if is_applied
            && declared.iter().all(|index| !found.starts_with(&prefix(index.declared, &index.rule)))
        {
            disk.remove(&directory.join(found))?;
        }
    }
    disk.sync_dir(&directory)
}
