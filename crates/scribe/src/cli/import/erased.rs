//! The erasures of an export. They come after their puts, so a first reading finds them, and a second one leaves the values out.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock};

use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::{Leaf, LeafIndex, LeafKind, TreeSize};

use crate::ledger::erasures::{self, Erasures};

/// What the first reading has found. It is the file's word: the checks of the whole file come on top.
#[derive(Debug, Default)]
pub(super) struct Erased {
    erasures: RwLock<Erasures>,
    /// Puts that were left out.
    skipped: AtomicU64,
}

impl Erased {
    /// Takes the next leaf of the first reading.
    pub(super) fn fold(&self, index: LeafIndex, leaf: &[u8]) {
        if let Ok(leaf) = Leaf::parse(leaf) {
            self.erasures.write().unwrap_or_else(PoisonError::into_inner).fold(index, &leaf);
        }
    }

    pub(super) fn covers(&self, leaf: &Leaf<'_>, index: u64) -> bool {
        let erasures = self.erasures.read().unwrap_or_else(PoisonError::into_inner);
        leaf.kind == LeafKind::Put && erasures.erased_by(leaf.key, LeafIndex::new(index)).is_some()
    }

    pub(super) fn count_skipped(&self) {
        self.skipped.fetch_add(1, Ordering::Relaxed);
    }

    /// The puts that were left out since the last call.
    pub(super) fn take_skipped(&self) -> u64 {
        self.skipped.swap(0, Ordering::Relaxed)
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
