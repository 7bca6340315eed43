//! Keeps the [summaries](super::summary) of sealed segments in `summaries/`. They are a cache.
//!
//! Their days come from values, so a summary must go once an erasure covers a value of its segment. The file `checked`
//! says up to which tree size that has been seen to. An earlier release does not know the folder, and leaves `checked`
//! behind: so the next look removes what its erasures have made stale.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use scribe_proof::filter::{Content, Version};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;

use super::summary::{About, Builder, HEAD_LENGTH_MAX, LeafSet, PathTag, Row};
use crate::limits::MIB;
use crate::store::damage::corrupt;
use crate::store::paths::SUMMARIES_DIR;
use crate::store::segment::format::SealedSegment;
use crate::store::view::Store;
use crate::world::disk::{Open, read_full_at};

/// `u64 tree size ‖ root hash at that size`.
const CHECKED_NAME: &str = "checked";
const CHECKED_LENGTH: usize = 8 + 32;

#[derive(Debug, Default)]
pub(crate) struct Summaries {
    /// No file has a value that the erasures among so many leaves cover. `None` before the first look.
    checked: Option<TreeSize>,
    /// Segments whose summary a query could not keep. It would read them twice for each page.
    refused: BTreeSet<u32>,
}

/// What a summary says about a field and a period.
#[derive(Debug)]
pub(in crate::store::view) enum Sieved {
    /// There is no good summary.
    Missing,
    /// Each leaf may be inside the period.
    Unknown,
    /// These leaves are outside.
    Outside(LeafSet),
}

fn about(segment: &SealedSegment) -> About {
    let footer = &segment.footer;
    About { leaves: footer.start_size.get()..footer.end_size.get(), end_root: footer.end_root }
}

impl Store {
    fn summaries_path(&self, name: &str) -> PathBuf {
        self.directory().join(SUMMARIES_DIR).join(name)
    }

    fn summary_path(&self, segment: &SealedSegment) -> PathBuf {
        self.summaries_path(&format!("{:010}", segment.number))
    }

    /// Call [`Self::drop_stale_summaries`] first. `misses` says whether a span of time lies outside the period.
    pub(in crate::store::view) fn sieve(
        &self,
        segment: &SealedSegment,
        tag: PathTag,
        misses: impl Fn(u64, u64) -> bool,
    ) -> Sieved {
        let read = || {
            let file = self.log().disk().open(&self.summary_path(segment), Open::READ).ok()?;
            let (mut head, about) = ([0; HEAD_LENGTH_MAX], about(segment));
            let length = read_full_at(&*file, &mut head, 0).ok()?;
            let row = Row::find(&head[..length], &about, tag)?;
            let Some(row) = row.filter(|row| misses(row.time_ms().0, row.time_ms().1)) else {
                return Some(Sieved::Unknown);
            };
            let mut bits = vec![0; row.set.len()];
            file.read_exact_at(&mut bits, row.set.start as u64).ok()?;
            row.leaves(&about, bits).map(Sieved::Outside)
        };
        read().unwrap_or(Sieved::Missing)
    }

    /// Removes the summaries with values that an applied erasure covers. Blocks.
    pub(crate) fn drop_stale_summaries(&self) -> io::Result<()> {
        self.drop_stale(&mut self.0.summaries.lock())
    }

    fn drop_stale(&self, state: &mut Summaries) -> io::Result<()> {
        let (size, disk) = (self.applied_size(), self.log().disk());
        let has_erased =
            |from| self.with_erasures(|all| !all.erases_between(from, size).is_empty());
        if let Some(checked) = state.checked
            && !has_erased(checked)?
        {
            return Ok(());
        }
        let folder = self.directory().join(SUMMARIES_DIR);
        if disk.exists(&folder)? {
            let checked = state.checked.or_else(|| self.read_checked());
            let covered = checked.map(|from| self.covered(from, size)).transpose()?;
            let sealed = self.log().sealed_records();
            let _held = self.0.working()?;
            for name in disk.list(&folder)?.iter().filter(|name| *name != CHECKED_NAME) {
                let segment = name.parse().ok().and_then(|number: usize| sealed.get(number));
                let known = segment.zip(covered.as_ref());
                if known.is_none_or(|(segment, covered)| covered.any_in(about(segment).leaves)) {
                    disk.remove(&folder.join(name))?;
                }
            }
            // Crash here: the next look removes the same files again.
            disk.sync_dir(&folder)?;
            // On a full disk an older `checked` stays, which only costs time.
            let _ = self.write_checked(size);
        }
        state.checked = Some(size);
        Ok(())
    }

    /// `None` if the file is damaged, or of another history of the ledger.
    fn read_checked(&self) -> Option<TreeSize> {
        let mut bytes = [0; CHECKED_LENGTH];
        let file = self.log().disk().open(&self.summaries_path(CHECKED_NAME), Open::READ).ok()?;
        file.read_exact_at(&mut bytes, 0).ok()?;
        let (size, root) = bytes.split_first_chunk()?;
        let size = TreeSize::new(u64::from_be_bytes(*size));
        (self.root_at(size).ok()?.as_bytes() == root).then_some(size)
    }

    fn write_checked(&self, size: TreeSize) -> io::Result<()> {
        // A start knows only the sealed segments at first.
        let size = size.min(self.sealed_applied().tree_size);
        let bytes = [&size.get().to_be_bytes()[..], self.root_at(size)?.as_bytes()].concat();
        self.write_synced(self.summaries_path(CHECKED_NAME), &bytes)
    }

    /// Crash in here: a damaged file, which counts as none.
    fn write_synced(&self, path: PathBuf, bytes: &[u8]) -> io::Result<()> {
        let file = self.log().disk().open(&path, Open::CREATE)?;
        file.write_all_at(bytes, 0)?;
        file.set_len(bytes.len() as u64)?;
        file.sync_all()
    }

    /// As [`Self::summarize`], for a query: it tries each segment once. Returns whether it has read the segment.
    pub(in crate::store::view) fn try_summary(&self, segment: &SealedSegment) -> bool {
        if self.0.summaries.lock().refused.contains(&segment.number) {
            return false;
        }
        if let Err(error) = self.summarize(segment) {
            tracing::warn!(segment = segment.number, %error, "a segment has no summary, so queries read all of it");
            // An archive that is away fails the query, too, and comes back.
            if error.kind() != io::ErrorKind::HostUnreachable {
                self.0.summaries.lock().refused.insert(segment.number);
            }
        }
        true
    }

    /// Makes the summary of a segment, unless it has one. Blocks.
    pub(crate) fn ensure_summary(&self, segment: &SealedSegment) -> io::Result<()> {
        self.drop_stale_summaries()?;
        match self.sieve(segment, PathTag::NONE, |_, _| false) {
            Sieved::Missing => self.summarize(segment),
            _ => Ok(()),
        }
    }

    fn summarize(&self, segment: &SealedSegment) -> io::Result<()> {
        let (began, leaves) = (self.applied_size(), about(segment).leaves);
        let (mut builder, mut next) = (Builder::new(about(segment)), leaves.start);
        while next < leaves.end {
            // Not through the mask, for which a value is damaged if its erase entry is still to come.
            let page = self.0.scan(LeafIndex::new(next), (leaves.end - next) as usize, 4 * MIB)?;
            let last = page.last().ok_or_else(|| corrupt(format!("leaf {next} is not applied")))?;
            next = last.index.get() + 1;
            for entry in page {
                let Ok(leaf) = entry.parsed() else { continue };
                let is_erased = || self.with_erasures(|all| all.erased_by(leaf.key, entry.index));
                match (leaf.kind, &entry.private) {
                    (LeafKind::System, _) => builder.add_system(entry.index.get()),
                    (LeafKind::Put, Some(private)) if is_erased()?.is_none() => {
                        let metadata = entry.metadata()?;
                        let content = Content::Value(&private.value, &metadata);
                        builder.add(entry.index.get(), &Version::of(&leaf, content));
                    }
                    _ => {}
                }
            }
        }
        let mut state = self.0.summaries.lock();
        self.drop_stale(&mut state)?;
        let size = self.applied_size();
        if self.covered_among(began, size, leaves.clone())?.any_in(leaves) {
            return Ok(());
        }
        let (disk, folder) = (self.log().disk(), self.directory().join(SUMMARIES_DIR));
        let _held = self.0.working()?;
        if !disk.exists(&self.summaries_path(CHECKED_NAME))? {
            disk.create_dir_all(&folder)?;
            self.write_checked(state.checked.unwrap_or_default())?;
            disk.sync_dir(self.directory())?;
        }
        self.write_synced(self.summary_path(segment), &builder.finish())?;
        disk.sync_dir(&folder)
    }
}
