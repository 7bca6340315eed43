//! The erasure entries that the view has applied, and the mask: no entry leaves the store with a value that they cover.
//!
//! The entries of sealed segments are in the key index, so a start reads no segment for them.

use std::io;
use std::sync::atomic::Ordering;

use scribe_proof::index::TreeSize;
use scribe_proof::leaf::{Leaf, LeafKind};
use tokio::sync::watch;

use super::mask_table::fold_into;
use crate::ledger::erasures::Erasures;
use crate::ledger::filter::FullFilter;
use crate::ledger::level::Feature;
use crate::store::damage::CheckError;
use crate::store::segment::erased::{filtered_frame, sealed_filter};
use crate::store::segment::reader::PlacedFrame;
use crate::store::view::types::Entry;
use crate::store::view::{Store, View};

impl View {
    /// Removes the opening of an erased entry. Each entry that leaves the store passes here.
    pub(crate) fn masked(&self, mut entry: Entry) -> io::Result<Entry> {
        if entry.private.is_some() && self.mask.is_idle() {
            return Ok(entry);
        }
        let leaf = entry.parsed()?;
        if leaf.kind == LeafKind::Put {
            entry.erased_by = self.mask.read(|all| all.erased_by(leaf.key, entry.index))?;
            match (entry.erased_by, &entry.private) {
                (Some(_), _) => entry.private = None,
                (None, None) => self.suspect_leaf(entry.index),
                (None, Some(_)) => {}
            }
        }
        Ok(entry)
    }

    /// Reads the erasures of the first `size` leaves from the key index, and adds those of the segments in memory. The
    /// caller holds `sealing` and `applier`, or is alone.
    pub(crate) fn load_erasures(&self, size: TreeSize) {
        let level = self.log.sealed_records().last().map(|last| last.footer.level);
        if level < Some(Feature::ERASURE.level) && self.mask.is_known.load(Ordering::Acquire) {
            return;
        }
        let loaded = self.fold_sealed_erasures(size).map(|mut erasures| {
            let view = self.view.read();
            for open in view.complete.iter().map(|open| &**open).chain(&view.current) {
                fold_into(&mut erasures, open.erasures());
            }
            erasures
        });
        self.mask.is_used.store(true, Ordering::Release);
        match loaded {
            Ok(erasures) => {
                *self.mask.folded.write() = erasures;
                self.mask.is_known.store(true, Ordering::Release);
            }
            Err(error) => {
                tracing::error!(%error, "cannot read the erasures: no value is served until the key index is repaired");
                self.mask.is_known.store(false, Ordering::Release);
                self.index_trouble.send_replace(true);
            }
        }
        self.mask.changed.send_replace(());
    }

    /// As [`Self::load_erasures`], after the key index was repaired.
    pub(crate) fn load_unknown_erasures(&self) -> io::Result<()> {
        if !self.mask.is_known.load(Ordering::Acquire) {
            let (_sealing, _applier) = (self.sealing.lock(), self.applier.lock());
            let size = self.view.read().sealed.tree_size;
            self.load_erasures(size);
        }
        self.mask.read(|_| ())
    }

    fn fold_sealed_erasures(&self, size: TreeSize) -> io::Result<Erasures> {
        let mut erasures = Erasures::default();
        self.index()?.visit_erasures(&mut |index, leaf| {
            if size.contains(index) {
                // A wrong entry would destroy values, so the index alone is not believed.
                self.check_sealed_leaf(index, leaf)?;
                Leaf::parse(leaf).iter().for_each(|leaf| erasures.fold(index, leaf));
            }
            Ok(())
        })?;
        Ok(erasures)
    }

    /// The filter for a sealed segment, with the erasures among the first `size` leaves. `size` is 0, or the end of a segment.
    pub(crate) fn with_filter<T>(
        &self,
        segment: u32,
        size: TreeSize,
        work: impl FnOnce(&FullFilter<'_>) -> Option<T>,
    ) -> io::Result<Option<T>> {
        let newest = size.last_index().and_then(|last| self.sealed_segment_of(last));
        if newest.is_none_or(|newest| newest.number < segment) {
            return Ok(None);
        }
        let sealed = self.log.sealed_records();
        self.mask.read(|erasures| work(&sealed_filter(erasures, &sealed, size)))
    }

    /// Whether erase entries are still to come, so that a mark without one is not damage.
    pub(crate) fn awaits_erasures(&self) -> bool {
        self.applied.borrow().tree_size.get() < self.mask.awaited.load(Ordering::Acquire)
    }

    /// Refuses a frame of a sealed segment with a mark that no erasure covers, if the erasures are known.
    pub(crate) fn check_marks(&self, placed: &PlacedFrame) -> Result<(), CheckError> {
        let Some(batch) = placed.entries()? else { return Ok(()) };
        if !(0..batch.count()).any(|slot| batch.is_marked(slot)) || self.awaits_erasures() {
            return Ok(());
        }
        placed.for_each_leaf(|slot, index, _, leaf| {
            let is_covered = || self.mask.read(|all| all.erased_by(leaf.key, index).is_some());
            if batch.is_marked(slot.into()) && !is_covered().unwrap_or(true) {
                let reason =
                    format!("the value of entry {index} is gone, and no erasure covers it");
                return Err(placed.damage(reason).into());
            }
            Ok(())
        })
    }

    /// As [`Self::check_marks`]. Also refuses what this node has erased before: the file is an old copy.
    pub(crate) fn check_erased(&self, placed: &PlacedFrame) -> Result<(), CheckError> {
        self.check_marks(placed)?;
        let size = TreeSize::new(self.mask.carried_out.load(Ordering::Acquire));
        let change =
            |filter: &FullFilter<'_>| filtered_frame(&placed.frame, placed.tree_size, filter);
        match self.with_filter(placed.position.segment, size, change) {
            Ok(Some(_)) => Err(placed.damage("the frame has bytes that were erased").into()),
            _ => Ok(()),
        }
    }

    pub(crate) fn sealed_erasures(&self) -> io::Result<TreeSize> {
        if self.mask.is_idle() {
            return Ok(TreeSize::EMPTY);
        }
        let size = self.view.read().sealed.tree_size;
        let sealed = self.log.sealed_records();
        self.mask.read(|all| sealed_filter(all, &sealed, size).size)
    }
}

impl Store {
    /// Reads the erasure entries that are applied. `read` must be short, and must not call the store.
    ///
    /// # Errors
    /// Kind `HostUnreachable` while the key index is rebuilt.
    pub fn with_erasures<T>(&self, read: impl FnOnce(&Erasures) -> T) -> io::Result<T> {
        self.0.mask.read(read)
    }

    /// Changes with each erasure entry that is applied.
    pub fn watch_erasures(&self) -> watch::Receiver<()> {
        self.0.mask.changed.subscribe()
    }

    /// The tree size at the end of the newest sealed segment with an erase entry or a sweep; 0 if there is none.
    ///
    /// # Errors
    /// As [`Store::with_erasures`].
    pub fn sealed_erasures(&self) -> io::Result<TreeSize> {
        self.0.sealed_erasures()
    }
}
