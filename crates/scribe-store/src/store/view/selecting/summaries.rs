//! Keeps the [summaries](super::summary) of sealed segments in `summaries/`. They are a cache.
//!
//! Their days and [columns](super::columns) come from values, so once an erasure covers a value of a segment, its file is
//! rewritten without that value, or else removed. The file `checked` says up to which tree size that has been done. An earlier
//! release may not know the directory, and then leaves `checked` behind, so the next look also handles its erasures.
//!
//! Until then a file is *stale*: queries ignore its days, and ask the erasure mask about each of its rows.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use scribe_proof::filter::{Content, Version};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;

use super::columns::cache::ColumnCache;
use super::columns::days::days_of;
use super::columns::format::{self, ColumnReader};
use super::columns::inventory::{ColumnState, Inventory};
use super::recent::Blocks;
use super::summary::{About, Builder, HEAD_LENGTH_MAX, LeafSet, PathTag, Row, length_of};
use crate::limits::MIB;
use crate::store::damage::corrupt;
use crate::store::paths::SUMMARIES_DIR;
use crate::store::segment::format::SealedSegment;
use crate::store::view::Store;
use crate::store::view::types::Covered;
use crate::world::disk::{DiskFile, Open, read_full_at};

/// `u64 tree size ‖ root hash at that size`.
const CHECKED_NAME: &str = "checked";
const CHECKED_LENGTH: usize = 8 + 32;

/// A file is written under this name, and then renamed.
const NEW_NAME: &str = "new";

#[derive(Debug, Default)]
pub(crate) struct Summaries {
    /// Held while files are written or removed, which can take seconds. The other locks are held only briefly.
    pub(super) writing: Mutex<()>,
    state: Mutex<State>,
    pub(super) inventory: Mutex<Inventory>,
    pub(super) cache: Mutex<Arc<ColumnCache>>,
    pub(super) blocks: Mutex<Blocks>,
}

#[derive(Debug, Default)]
struct State {
    /// No file has a value that the erasures among so many leaves cover. `None` before the first look.
    checked: Option<TreeSize>,
    /// The leaves that the erase entries from `checked` up to this one cover.
    stale: Option<(LeafIndex, Arc<Covered>)>,
    /// Segments whose summary a query could not keep. It would read them twice for each page.
    refused: BTreeSet<u32>,
}

/// A segment's file, whose days have an intact head.
pub(super) struct SummaryFile {
    pub(super) file: Arc<dyn DiskFile>,
    about: About,
    pub(super) days_length: u64,
    /// The bytes after the days.
    pub(super) columns_length: u64,
}

impl SummaryFile {
    pub(super) fn read_columns(&self) -> impl Fn(&mut [u8], u64) -> Option<()> {
        |buffer, offset| self.file.read_exact_at(buffer, self.days_length + offset).ok()
    }

    /// Passes the columns to `read`. `None` if there are none, or if their directory is damaged.
    pub(super) fn with_columns<T>(
        &self,
        read: impl FnOnce(&ColumnReader<'_>) -> Option<T>,
    ) -> Option<T> {
        let read_at = self.read_columns();
        let rows = self.about.leaves.end - self.about.leaves.start;
        read(&ColumnReader::open(&read_at, self.columns_length, &self.about.encode(), rows)?)
    }
}

/// An entry of a segment, as a summary sees it.
pub(super) enum SummaryEntry<'a> {
    /// With its ledger time.
    System(u64),
    /// A put whose value is gone has the content `Erased`.
    Version(Version<'a>),
    /// A leaf of a later release.
    Unknown,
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

pub(super) fn about(segment: &SealedSegment) -> About {
    let footer = &segment.footer;
    About { leaves: footer.start_size.get()..footer.end_size.get(), end_root: footer.end_root }
}

pub(super) fn summary_name(segment: &SealedSegment) -> String {
    format!("{:010}", segment.number)
}

impl Store {
    fn summaries_path(&self, name: &str) -> PathBuf {
        self.directory().join(SUMMARIES_DIR).join(name)
    }

    fn summary_path(&self, segment: &SealedSegment) -> PathBuf {
        self.summaries_path(&summary_name(segment))
    }

    pub(super) fn open_summary(&self, segment: &SealedSegment, how: Open) -> Option<SummaryFile> {
        let file = self.log().disk().open(&self.summary_path(segment), how).ok()?;
        let (mut head, about) = ([0; HEAD_LENGTH_MAX], about(segment));
        let length = read_full_at(&*file, &mut head, 0).ok()?;
        let days_length = length_of(&head[..length], &about)?;
        let columns_length = file.len().ok()?.checked_sub(days_length)?;
        Some(SummaryFile { file, about, days_length, columns_length })
    }

    /// The length of the segment's file, whatever it holds. `None` if there is none.
    pub(super) fn summary_length(&self, segment: &SealedSegment) -> Option<u64> {
        self.log().disk().open(&self.summary_path(segment), Open::READ).ok()?.len().ok()
    }

    /// Only for a segment that is not [stale](Self::stale_leaves). `misses` says whether a span of time lies outside the period.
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

    /// The erased leaves whose values the files may still hold. Blocks.
    pub(super) fn stale_leaves(&self) -> io::Result<Arc<Covered>> {
        if self.0.summaries.state.lock().checked.is_none() {
            self.refresh_summaries()?;
        }
        let (checked, stale) = {
            let state = self.0.summaries.state.lock();
            (state.checked, state.stale.clone())
        };
        let (checked, size) = (checked.unwrap_or_default(), self.applied_size());
        let Some(newest) =
            self.with_erasures(|all| all.erases_between(checked, size).last().copied())?
        else {
            return Ok(Arc::default());
        };
        if let Some((_, covered)) = stale.as_ref().filter(|(known, _)| *known == newest) {
            return Ok(Arc::clone(covered));
        }
        let covered = Arc::new(self.covered(checked, size)?);
        self.0.summaries.state.lock().stale = Some((newest, Arc::clone(&covered)));
        Ok(covered)
    }

    /// Takes the values that an applied erasure covers out of all files. Blocks.
    pub(crate) fn refresh_summaries(&self) -> io::Result<()> {
        let _writing = self.0.summaries.writing.lock();
        self.refresh_while_writing()
    }

    fn refresh_while_writing(&self) -> io::Result<()> {
        let (size, disk) = (self.applied_size(), self.log().disk());
        let has_erased =
            |from| self.with_erasures(|all| !all.erases_between(from, size).is_empty());
        let checked = self.0.summaries.state.lock().checked;
        if let Some(checked) = checked
            && !has_erased(checked)?
        {
            return Ok(());
        }
        let directory = self.directory().join(SUMMARIES_DIR);
        if disk.exists(&directory)? {
            let checked = checked.or_else(|| self.read_checked());
            let covered = checked.map(|from| self.covered(from, size)).transpose()?;
            let sealed = self.log().sealed_records();
            for name in disk.list(&directory)?.iter().filter(|name| *name != CHECKED_NAME) {
                let number = name.parse::<u32>().ok();
                let is_clean = match number
                    .and_then(|number| sealed.get(number as usize))
                    .zip(covered.as_ref())
                {
                    Some((segment, covered)) => {
                        !covered.any_in(about(segment).leaves)
                            || self.rewrite_summary(segment).is_some()
                    }
                    None => false,
                };
                if !is_clean {
                    self.remove_summary(name)?;
                }
            }
            // A rewrite that has failed may leave its file.
            self.remove_summary(NEW_NAME)?;
            let _held = self.0.working()?;
            // Crash here: the next look handles the same files again.
            disk.sync_dir(&directory)?;
            // On a full disk an older `checked` stays, which only costs time.
            let _ = self.write_checked(size);
        }
        self.forget_columns_in_memory();
        let mut state = self.0.summaries.state.lock();
        (state.checked, state.stale) = (Some(size), None);
        Ok(())
    }

    /// Later queries decode the files again, and ask for new blocks.
    pub(super) fn forget_columns_in_memory(&self) {
        // In this order, no query fills the new cache from an old block.
        *self.0.summaries.blocks.lock() = Blocks::default();
        *self.0.summaries.cache.lock() = Arc::default();
    }

    /// Rewrites a file from its own columns, without the erased rows. `None` if that is not possible.
    fn rewrite_summary(&self, segment: &SealedSegment) -> Option<()> {
        let (about, file) = (about(segment), self.open_summary(segment, Open::READ)?);
        let mut table = file.with_columns(|columns| columns.table())?;
        let mut is_known = true;
        let has_changed = table.erase(|key, row| {
            let index = LeafIndex::new(about.leaves.start + u64::from(row));
            self.with_erasures(|all| all.erased_by(key, index).is_some())
                .inspect_err(|_| is_known = false)
                .unwrap_or(true)
        });
        if has_changed {
            let (days, columns) =
                (days_of(&table, &about), format::encode(&table, &about.encode(), u64::MAX)?);
            self.replace_summary(segment, &[days, columns].concat()).ok()?;
        }
        is_known.then_some(())
    }

    /// The caller holds `writing`.
    pub(super) fn remove_summary(&self, name: &str) -> io::Result<()> {
        let _held = self.0.working()?;
        let removed = self.log().disk().remove(&self.summaries_path(name));
        name.parse()
            .into_iter()
            .for_each(|number| self.0.summaries.inventory.lock().set(number, ColumnState::Missing));
        removed.or_else(
            |error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) },
        )
    }

    /// The caller holds `writing`, and syncs the directory. Crash in here: the former file remains, and the next look removes
    /// the new one.
    fn replace_summary(&self, segment: &SealedSegment, bytes: &[u8]) -> io::Result<()> {
        let _held = self.0.working()?;
        let (disk, new) = (self.log().disk(), self.summaries_path(NEW_NAME));
        let written = self
            .write_synced(new.clone(), bytes)
            .and_then(|()| disk.rename(&new, &self.summary_path(segment)));
        self.0.summaries.inventory.lock().forget(segment.number);
        // The file must not keep the space that the disk lacks. If it cannot be removed, the next erasure tries again.
        written.inspect_err(|_| drop(disk.remove(&new)))
    }

    /// `None` if the file is damaged, or of a divergent history of the ledger.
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
        if self.0.summaries.state.lock().refused.contains(&segment.number) {
            return false;
        }
        if let Err(error) = self.summarize(segment) {
            tracing::warn!(segment = segment.number, %error, "a segment has no summary, so queries read all of it");
            // An archive that is unreachable fails the query, too, and comes back.
            if error.kind() != io::ErrorKind::HostUnreachable {
                self.0.summaries.state.lock().refused.insert(segment.number);
            }
        }
        true
    }

    /// Makes the summary of a segment, unless it has one. Blocks.
    pub(crate) fn ensure_summary(&self, segment: &SealedSegment) -> io::Result<()> {
        self.refresh_summaries()?;
        match self.sieve(segment, PathTag::NONE, |_, _| false) {
            Sieved::Missing => self.summarize(segment),
            _ => Ok(()),
        }
    }

    fn summarize(&self, segment: &SealedSegment) -> io::Result<()> {
        let (began, mut builder) = (self.applied_size(), Builder::new(about(segment)));
        self.each_summarized(about(segment).leaves, &mut |index, entry| match entry {
            SummaryEntry::System(_) => builder.add_system(index),
            SummaryEntry::Version(version @ Version { content: Content::Value(..), .. }) => {
                builder.add(index, &version)
            }
            _ => {}
        })?;
        let _writing = self.0.summaries.writing.lock();
        self.keep_summary(segment, began, &builder.finish())
    }

    /// Passes each of these entries to `visit`, with its leaf index. Blocks.
    pub(super) fn each_summarized(
        &self,
        leaves: Range<u64>,
        visit: &mut dyn FnMut(u64, SummaryEntry<'_>),
    ) -> io::Result<()> {
        let mut next = leaves.start;
        while next < leaves.end {
            // Not through the mask, for which a value is damaged if its erase entry is still to come.
            let page = self.0.scan(LeafIndex::new(next), (leaves.end - next) as usize, 4 * MIB)?;
            let last = page.last().ok_or_else(|| corrupt(format!("leaf {next} is not applied")))?;
            next = last.index.get() + 1;
            for entry in page {
                let Ok(leaf) = entry.parsed() else {
                    visit(entry.index.get(), SummaryEntry::Unknown);
                    continue;
                };
                let is_erased = || self.with_erasures(|all| all.erased_by(leaf.key, entry.index));
                let metadata;
                let summarized = match (leaf.kind, &entry.private) {
                    (LeafKind::System, _) => SummaryEntry::System(leaf.timestamp_ms),
                    (LeafKind::Delete, _) => {
                        SummaryEntry::Version(Version::of(&leaf, Content::Delete))
                    }
                    (_, Some(private)) if is_erased()?.is_none() => {
                        metadata = entry.metadata()?;
                        SummaryEntry::Version(Version::of(
                            &leaf,
                            Content::Value(&private.value, &metadata),
                        ))
                    }
                    _ => SummaryEntry::Version(Version::of(&leaf, Content::Erased)),
                };
                visit(entry.index.get(), summarized);
            }
        }
        Ok(())
    }

    /// Stores a file that was built from the ledger's state at `began`, unless an erasure has covered one of its values since.
    /// The caller holds `writing`.
    pub(super) fn keep_summary(
        &self,
        segment: &SealedSegment,
        began: TreeSize,
        bytes: &[u8],
    ) -> io::Result<()> {
        self.refresh_while_writing()?;
        let leaves = about(segment).leaves;
        if self.covered_among(began, self.applied_size(), leaves.clone())?.any_in(leaves) {
            return Ok(());
        }
        let (disk, directory) = (self.log().disk(), self.directory().join(SUMMARIES_DIR));
        if !disk.exists(&self.summaries_path(CHECKED_NAME))? {
            let _held = self.0.working()?;
            disk.create_dir_all(&directory)?;
            let checked = self.0.summaries.state.lock().checked;
            self.write_checked(checked.unwrap_or_default())?;
            disk.sync_dir(self.directory())?;
        }
        self.replace_summary(segment, bytes)?;
        let _held = self.0.working()?;
        disk.sync_dir(&directory)
    }
}
