//! The old entries of a watch with few keys. The key index names them, so the entries of other keys are not read.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use scribe_proof::erasure::Keys;
use scribe_proof::index::{LeafIndex, TreeSize};

use crate::ledger::erasures::compact::CompactErasures as _;
use crate::store::view::Store;
use crate::store::view::index::ScanRange;
use crate::store::view::reading::many::Wanted;
use crate::store::view::types::Entry;

/// Each key takes a search of the index for each step.
const KEYS_MAX: usize = 256;
/// Most entries that a step finds, and the fewest leaves that it covers. A shorter backlog is scanned.
const STEP: u64 = 1_024;
/// A scan is cheaper if one of so many entries is wanted.
const DENSE: u64 = 8;
/// Leaves that are scanned before the index gets another try.
const SCANNED: u64 = 16 * STEP;

/// Finds the versions of some keys, and the erase entries for them, in the order of the ledger.
#[derive(Debug)]
pub struct Backlog {
    keys: Keys,
    found: VecDeque<Wanted>,
    /// Leaves that the next step covers. The index has the newest version first, so a step must find all or none.
    width: u64,
    scans_below: u64,
}

impl Backlog {
    /// Reads nothing yet.
    pub fn new(keys: Keys) -> Self {
        Self { keys, found: VecDeque::new(), width: STEP, scans_below: 0 }
    }

    /// As [`Store::entries`] among the first `size` entries, but may leave out those of other keys. `None` if a scan is
    /// better. `from` and `size` must never fall. Blocks.
    ///
    /// # Errors
    /// The first entry cannot be read.
    pub fn page(
        &mut self,
        store: &Store,
        from: LeafIndex,
        size: TreeSize,
        limit: usize,
        bytes_max: usize,
    ) -> io::Result<Option<Vec<Entry>>> {
        self.found.retain(|(index, _)| *index >= from);
        if self.found.is_empty() && from.get() >= self.scans_below && from.get() + STEP < size.get()
        {
            self.search(store, from.get()..size.get() - 1);
        }
        let (mut page, mut bytes) = (Vec::new(), 0);
        for entry in store.0.many(self.found.iter().copied()).take(limit) {
            match entry {
                Ok(Some(entry)) => {
                    bytes += entry.byte_length();
                    page.push(entry);
                }
                Err(error) if page.is_empty() => return Err(error),
                _ => break,
            }
            if bytes >= bytes_max {
                break;
            }
        }
        Ok(Some(page).filter(|page| !page.is_empty()))
    }

    fn search(&mut self, store: &Store, mut leaves: Range<u64>) {
        while !leaves.is_empty() {
            let end = leaves.end.min(leaves.start.saturating_add(self.width));
            match self.among(store, leaves.start..end) {
                Ok(Some(found)) if found.len() as u64 * DENSE <= self.width => {
                    if found.len() as u64 <= STEP / 4 {
                        self.width = self.width.saturating_mul(2);
                    }
                    if !found.is_empty() {
                        self.found = found.into();
                        return;
                    }
                    leaves.start = end;
                }
                Ok(_) if self.width > STEP => self.width = STEP.max((end - leaves.start) / 4),
                // Also while the index is rebuilt: a scan needs none.
                _ => {
                    self.scans_below = leaves.start + SCANNED;
                    break;
                }
            }
        }
        // This entry tells the caller how far the search has come.
        self.found.push_back((LeafIndex::new(leaves.start), None));
    }

    /// `None` if there are too many keys or entries.
    fn among(&self, store: &Store, leaves: Range<u64>) -> io::Result<Option<Vec<Wanted>>> {
        let (first, end) = (LeafIndex::new(leaves.start), TreeSize::new(leaves.end));
        let range = ScanRange { start: self.keys.start.clone(), end: self.keys.end.clone() };
        let scanned = store.scan_steps(&range, end, KEYS_MAX + 1, 4 * KEYS_MAX)?;
        if scanned.next.is_some() {
            return Ok(None);
        }
        let mut found: Vec<Wanted> = store.with_erasures(|all| {
            let entries = all.entries_from(first).take_while(|entry| end.contains(entry.index));
            let own = entries
                .filter(|entry| entry.erasure.erases() && entry.erasure.keys.overlaps(&self.keys));
            own.map(|entry| (entry.index, None)).take(STEP as usize + 1).collect()
        })?;
        for (key, _) in scanned.keys.iter().filter(|(_, newest)| newest.index >= first) {
            let (mut below, mut count) = (end, 8);
            while found.len() as u64 <= STEP {
                let mut versions = store.history_since(key, first, below, count)?;
                versions.retain(|version| version.index >= first);
                found.extend(versions.iter().map(|version| (version.index, Some(*version))));
                let Some(oldest) = versions.get(count - 1) else { break };
                (below, count) = (TreeSize::new(oldest.index.get()), 2 * count);
            }
        }
        found.sort_unstable_by_key(|(index, _)| *index);
        Ok(Some(found).filter(|found| found.len() as u64 <= STEP))
    }
}
