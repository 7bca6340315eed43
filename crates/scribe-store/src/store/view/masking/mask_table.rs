//! What the mask looks up: the applied erasure entries, for many readers.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::RwLock;
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::Leaf;
use tokio::sync::watch;

use crate::ledger::erasures::Erasures;
use crate::not_ready::{self, Cause};

/// Never take the lock of the view while `folded` is held.
#[derive(Debug)]
pub(crate) struct Mask {
    pub(in crate::store::view) folded: RwLock<Erasures>,
    /// Unset while the key index lacks segments that may have erasures.
    pub(crate) is_known: AtomicBool,
    /// Saves the reads of a ledger without erasures the lock.
    pub(in crate::store::view) is_used: AtomicBool,
    /// The erasures among so many leaves are carried out in the files of this node.
    pub(crate) carried_out: AtomicU64,
    /// The size at which a catch-up ends. Below it, the node may have marks without their erase entries.
    pub(crate) awaited: AtomicU64,
    pub(in crate::store::view) changed: watch::Sender<()>,
}

impl Default for Mask {
    fn default() -> Self {
        Self {
            folded: RwLock::default(),
            is_known: AtomicBool::new(true),
            is_used: AtomicBool::new(false),
            carried_out: AtomicU64::new(0),
            awaited: AtomicU64::new(0),
            changed: watch::Sender::new(()),
        }
    }
}

impl Mask {
    /// Adds erasure entries, and ignores those that it has.
    pub(crate) fn fold(&self, leaves: &[(LeafIndex, Bytes)]) {
        if !leaves.is_empty() {
            fold_into(&mut self.folded.write(), leaves);
            self.is_used.store(true, Ordering::Release);
            self.changed.send_replace(());
        }
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&Erasures) -> T) -> io::Result<T> {
        match self.is_known.load(Ordering::Acquire) {
            true => Ok(read(&self.folded.read())),
            false => Err(not_ready::error(
                Cause::RebuildingKeyIndex,
                ", so this node does not know which values are erased",
            )),
        }
    }

    pub(in crate::store::view) fn is_idle(&self) -> bool {
        !self.is_used.load(Ordering::Acquire)
    }
}

pub(in crate::store::view) fn fold_into(erasures: &mut Erasures, leaves: &[(LeafIndex, Bytes)]) {
    for (index, leaf) in leaves {
        Leaf::parse(leaf).iter().for_each(|leaf| erasures.fold(*index, leaf));
    }
}
