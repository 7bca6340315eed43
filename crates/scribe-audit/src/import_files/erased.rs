//! The erasures of an export. They come after their puts, so a first reading finds them, and a second one leaves the values out.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::{Mutex, RwLock};
use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::{Leaf, LeafIndex, LeafKind, TreeSize};

use crate::ledger::erasures::{self, Erasures};

/// What the first reading has found. It is the file's word: the checks of the whole file come on top.
#[derive(Debug, Default)]
pub struct FileErasures {
    erasures: RwLock<Erasures>,
    tally: Mutex<Tally>,
}

#[derive(Debug, Default)]
struct Tally {
    /// For each erase entry: the puts that were left out.
    skipped: BTreeMap<u64, u64>,
    /// The erase entries that record a loss.
    losses: BTreeSet<u64>,
}

/// Puts that were left out.
#[derive(Debug, Clone, Copy)]
pub struct SkipCounts {
    /// With the lost ones.
    pub erased: u64,
    /// Those that the file records as lost.
    pub lost: u64,
}

impl FileErasures {
    /// Takes the next leaf of the first reading.
    pub(super) fn fold(&self, index: LeafIndex, leaf: &[u8]) {
        if let Ok(leaf) = Leaf::parse(leaf) {
            self.note_loss(&leaf, index);
            self.erasures.write().fold(index, &leaf);
        }
    }

    pub(super) fn covers(&self, leaf: &Leaf<'_>, index: u64) -> bool {
        let erasures = self.erasures.read();
        leaf.kind == LeafKind::Put && erasures.erased_by(leaf.key, LeafIndex::new(index)).is_some()
    }

    /// Counts a put that is left out. `named` is the erase entry that its line names.
    pub(super) fn count_skipped(&self, leaf: &Leaf<'_>, index: u64, named: Option<u64>) {
        let erasures = self.erasures.read();
        let by = erasures.erased_by(leaf.key, LeafIndex::new(index)).map(LeafIndex::get).or(named);
        *self.tally.lock().skipped.entry(by.unwrap_or(0)).or_default() += 1;
    }

    /// Notes a system entry that records a loss. It may come after the puts that were left out for it.
    pub(super) fn note_loss(&self, leaf: &Leaf<'_>, index: LeafIndex) {
        let action = Erasure::of_leaf(leaf, index).map(|erasure| erasure.action);
        if matches!(action, Ok(Action::Erase { ground: Ground::Lost, .. })) {
            self.tally.lock().losses.insert(index.get());
        }
    }

    /// The puts that were left out since the last call.
    pub fn take_skipped(&self) -> SkipCounts {
        let Tally { skipped, losses } = &mut *self.tally.lock();
        let skipped = std::mem::take(skipped);
        let lost = losses.iter().filter_map(|by| skipped.get(by)).sum();
        SkipCounts { erased: skipped.values().sum(), lost }
    }
}

/// The entries that repeat, in a ledger of `size` entries, the erasures after these.
pub(super) fn again(erasures: &Erasures, size: TreeSize) -> Vec<Erasure> {
    let later = erasures.since(size.next_index()).iter();
    later.filter_map(|later| erasures::again(&later.erasure, size)).collect()
}

/// The entry that declares one value lost.
pub(super) fn lost(index: LeafIndex, key: &[u8]) -> Erasure {
    let action = Action::Erase { ground: Ground::Lost, below: index.tree_size(), only_last: true };
    Erasure::new(action, Keys::one(key))
}
