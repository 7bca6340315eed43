//! Which puts an erasure covers, from the key index and the segments in memory. Reads no segment.

use std::io;

use bytes::Bytes;
use scribe_proof::erasure::{Action, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;

use super::Store;
use super::index::ScanRange;
use super::types::{Covered, Version};

impl Store {
    /// Visits all versions of these keys: keys ascending, the newest version first. May take long.
    ///
    /// # Errors
    /// What the index cannot read; the first error of `visit`.
    pub fn visit_versions(
        &self,
        keys: &Keys,
        visit: &mut dyn FnMut(&[u8], Version) -> io::Result<()>,
    ) -> io::Result<()> {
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
        self.0.index()?.visit_range(&range, &mut |key, version| {
            while let Some((key, version)) = recent.next_if(|(next, _)| &next[..] <= key) {
                visit(&key, version)?;
            }
            if sealed_size.contains(version.index) { visit(key, version) } else { Ok(()) }
        })?;
        recent.try_for_each(|(key, version)| visit(&key, version))
    }

    /// The puts that the erase entries among the first `below` leaves cover, and those among the first `from` do not.
    ///
    /// # Errors
    /// What the index cannot read.
    pub fn covered(&self, from: TreeSize, below: TreeSize) -> io::Result<Covered> {
        let mut covered = Covered::default();
        for index in self.with_erasures(|all| all.erases_between(from, below).to_vec())? {
            let entry = self.with_erasures(|all| all.get(index).cloned())?;
            let Some(entry) = entry.filter(|entry| !entry.newly.is_empty()) else { continue };
            let mut add = |key: &[u8], version: Version| {
                if version.kind == LeafKind::Put && entry.newly.contains(&version.index.get()) {
                    let by = self.with_erasures(|all| all.erased_by(key, version.index))?;
                    by.filter(|by| *by == index).iter().for_each(|_| covered.insert(version.index));
                }
                Ok(())
            };
            match (entry.erasure.action, entry.erasure.keys.as_one()) {
                // A stream may have millions of other versions.
                (Action::Erase { only_last: true, .. }, Some(key)) => {
                    let version = self.is_version(key, LeafIndex::new(entry.newly.start))?;
                    version.map_or(Ok(()), |version| add(key, version))?;
                }
                _ => self.visit_versions(&entry.erasure.keys, &mut add)?,
            }
        }
        Ok(covered)
    }
}
