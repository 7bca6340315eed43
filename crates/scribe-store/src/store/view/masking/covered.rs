//! Which puts an erasure covers, from the key index and the segments in memory.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use scribe_proof::erasure::{Action, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{Leaf, LeafKind};

use crate::ledger::erasures::compact::CompactErasures as _;
use crate::store::order::Leaves as _;
use crate::store::view::Store;
use crate::store::view::index::ScanRange;
use crate::store::view::types::{Covered, Version};

/// A walk over the key index may pass so many versions in vain, and one more for each leaf that it asks about.
/// Then the leaves themselves are the shorter way.
const STEPS_IN_VAIN: u64 = 4_096;

/// A put that [`Store::fold_puts`] has found.
#[derive(Debug, Clone, Copy)]
pub struct Put<'a> {
    /// Its key.
    pub key: &'a [u8],
    /// Its entry.
    pub index: LeafIndex,
    /// Whether it is the newest version of its key.
    pub is_current: bool,
}

impl Store {
    /// The same, but may leave out a version that is neither the newest of its key nor among `leaves`. Returns `false`
    /// as soon as `visit` does.
    fn visit_among(
        &self,
        keys: &Keys,
        leaves: &Range<u64>,
        visit: &mut dyn FnMut(&[u8], Version) -> io::Result<bool>,
    ) -> io::Result<bool> {
        // The empty key has the system entries.
        let start = if keys.start.is_empty() { vec![0] } else { keys.start.clone() };
        let range = ScanRange { start, end: keys.end.clone() };
        let mut recent: Vec<(Bytes, Version)> = Vec::new();
        self.0.sort_open();
        let (sealed_size, complete) = {
            let view = self.0.view.read();
            view.current.iter().for_each(|open| open.versions_within(&range, &mut recent));
            (view.sealed_size(), view.complete.clone())
        };
        complete.iter().rev().for_each(|open| open.versions_within(&range, &mut recent));
        drop(complete);
        // Stable, so newer versions stay first.
        recent.sort_by(|(one, _), (other, _)| one.cmp(other));
        let mut recent = recent.into_iter().peekable();
        let mut goes_on = true;
        let mut step = |key: &[u8], version| {
            goes_on = goes_on && visit(key, version)?;
            Ok(goes_on)
        };
        self.0.index()?.visit_among(&range, leaves, &mut |key, version| {
            while let Some((key, version)) = recent.next_if(|(next, _)| &next[..] <= key) {
                step(&key, version)?;
            }
            if sealed_size.contains(version.index) { step(key, version) } else { Ok(true) }
        })?;
        recent.try_for_each(|(key, version)| step(&key, version).map(drop))?;
        Ok(goes_on)
    }

    /// Folds the puts of some keys among some leaves: keys ascending, the newest first. With `all_current`, also the
    /// current puts before these leaves. Its work follows `leaves`, not the history of the keys. Blocks.
    ///
    /// # Errors
    /// What the key index cannot read; the first error of `add`.
    pub fn fold_puts<T: Default>(
        &self,
        keys: &Keys,
        leaves: Range<u64>,
        all_current: bool,
        mut add: impl FnMut(&mut T, Put<'_>) -> io::Result<()>,
    ) -> io::Result<T> {
        let leaves = leaves.start..leaves.end.min(self.applied_size().get());
        if leaves.is_empty() && !all_current {
            return Ok(T::default());
        }
        let patience = STEPS_IN_VAIN + leaves.end.saturating_sub(leaves.start);
        let mut patience = if all_current { u64::MAX } else { patience };
        loop {
            let (mut sum, mut seen, mut in_vain) = (T::default(), Vec::new(), 0);
            let is_whole =
                self.visit_among(keys, &leaves, &mut |key, Version { index, kind, .. }| {
                    let is_current = seen != key;
                    if is_current {
                        key.clone_into(&mut seen);
                    }
                    let start = if is_current && all_current { 0 } else { leaves.start };
                    if !(start..leaves.end).contains(&index.get()) {
                        in_vain += 1;
                    } else if kind == LeafKind::Put {
                        add(&mut sum, Put { key, index, is_current })?;
                    }
                    Ok(in_vain <= patience)
                })?;
            if is_whole {
                return Ok(sum);
            }
            // The leaves may be damaged, or in an archive that is unreachable.
            let Ok(puts) = self.puts_among(keys, leaves.clone()) else {
                patience = u64::MAX;
                continue;
            };
            let (mut sum, size) = (T::default(), self.applied_size());
            for versions in puts.chunk_by(|one, next| one.0 == next.0) {
                let newest = self.latest(&versions[0].0, size)?.map(|newest| newest.index);
                for (key, index) in versions.iter().rev() {
                    add(&mut sum, Put { key, index: *index, is_current: newest == Some(*index) })?;
                }
            }
            return Ok(sum);
        }
    }

    /// From the leaves themselves, sorted.
    fn puts_among(&self, keys: &Keys, leaves: Range<u64>) -> io::Result<Vec<(Vec<u8>, LeafIndex)>> {
        let mut puts = Vec::new();
        self.scan_leaves(leaves, &mut |index, leaf| {
            let leaf = Leaf::parse(leaf).map_err(io::Error::other)?;
            if leaf.kind == LeafKind::Put && keys.has(leaf.key) {
                puts.push((leaf.key.to_vec(), index));
            }
            Ok(())
        })?;
        puts.sort_unstable();
        Ok(puts)
    }

    /// The puts that the erase entries among the first `below` leaves cover, and those among the first `from` do not.
    ///
    /// # Errors
    /// What the index cannot read.
    pub fn covered(&self, from: TreeSize, below: TreeSize) -> io::Result<Covered> {
        self.covered_among(from, below, 0..u64::MAX)
    }

    /// The same, among some leaves.
    pub(crate) fn covered_among(
        &self,
        from: TreeSize,
        below: TreeSize,
        leaves: Range<u64>,
    ) -> io::Result<Covered> {
        let mut covered = Covered::default();
        for index in self.with_erasures(|all| all.erases_between(from, below).to_vec())? {
            let entry = self.with_erasures(|all| all.entry(index).map(|it| it.into_owned()))?;
            let Some(entry) = entry else { continue };
            let newly = entry.newly.start.max(leaves.start)..entry.newly.end.min(leaves.end);
            let mut add = |covered: &mut Covered, put: Put<'_>| {
                if self.with_erasures(|all| all.erased_by(put.key, put.index))? == Some(index) {
                    covered.insert(put.index);
                }
                Ok(())
            };
            match (entry.erasure.action, entry.erasure.keys.as_one()) {
                _ if newly.is_empty() => {}
                // A stream may have millions of other versions.
                (Action::Erase { only_last: true, .. }, Some(key)) => {
                    let version = self.is_version(key, LeafIndex::new(newly.start))?;
                    let put = version.filter(|version| version.kind == LeafKind::Put);
                    put.map_or(Ok(()), |put| {
                        add(&mut covered, Put { key, index: put.index, is_current: false })
                    })?;
                }
                _ => covered.add(&self.fold_puts(&entry.erasure.keys, newly, false, &mut add)?),
            }
        }
        Ok(covered)
    }

    /// The store will get further erase entries. Until it has `size` entries, a mark without its erase entry is not damage.
    pub fn await_erasures(&self, size: TreeSize) {
        self.0.mask.awaited.store(size.get(), std::sync::atomic::Ordering::Release);
    }
}
