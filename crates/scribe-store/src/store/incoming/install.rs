//! Installs fetched segments as the end of the log: how a node that is far behind gets its state.
//!
//! ```text
//! list of the other node -> Staging::missing -> write … finish -> Store::install
//!                           (compared)          (fetched, checked)   (one record)
//! ```
//!
//! A snapshot is the state at the end of a sealed segment; later frames are replicated as log entries. [`super::fetch`]
//! has the files before this step, [`crate::store::log::install`] the log's part of it.

use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;

use scribe_proof::index::TreeSize;
use scribe_proof::tree::TreeBuilder;

use super::fetch::check_staged;
use super::list::not_sealed;
use crate::store::damage::{CheckError, corrupt, invalid};
use crate::store::paths::{INCOMING_DIR, file_path};
use crate::store::segment::footer::read_footer;
use crate::store::segment::format::SealedSegment;
use crate::store::view::index::IndexedSegment;
use crate::store::view::open_segment::{OpenSegment, identity, ingest};
use crate::store::view::types::applied_at_end;
use crate::store::view::{Store, View};
use crate::world::disk::Open;

impl View {
    /// The footers of the checked segments that are not sealed here.
    pub(crate) fn staged(
        &self,
        wanted: &[SealedSegment],
        sealed: &[SealedSegment],
    ) -> io::Result<Vec<SealedSegment>> {
        let disk = self.log.disk();
        let directory = self.incoming();
        let rest = wanted.iter().filter(|segment| segment.number as usize >= sealed.len());
        rest.map(|segment| {
            let path = file_path(&directory, segment.first_log_index);
            if !disk.exists(&path)? {
                return Err(io::Error::new(
                    io::ErrorKind::NotFound,
                    format!("segment {} was not fetched and checked", segment.number),
                ));
            }
            let found = match read_footer(disk, &path)? {
                Ok(found) if found.is_same(segment) => found,
                found => {
                    disk.remove(&path)?;
                    let reason = found.err();
                    let reason = reason.as_deref().unwrap_or("it is another segment");
                    return Err(corrupt(format!(
                        "segment {} was fetched, but {reason}",
                        segment.number
                    )));
                }
            };
            Ok(found)
        })
        .collect()
    }

    /// Adds hashes and versions of these segments to tree files and index, if a restart has lost them since the check.
    /// The caller holds `sealing`.
    pub(crate) fn derive(
        &self,
        sealed: &[SealedSegment],
        staged: &[SealedSegment],
    ) -> io::Result<()> {
        let Some(last) = staged.last() else {
            return Ok(());
        };
        let fits = self.indexed_or_none(sealed.len()).is_some_and(|later| {
            later.iter().zip(staged).all(|(known, segment)| is_known(segment, known))
        });
        // An index that lacks a damaged segment is completed after its repair.
        let waits = self.index_rebuilding.load(Ordering::Acquire);
        if !waits && !fits {
            tracing::warn!(
                "the key index does not fit the segments to be installed and is rebuilt"
            );
            if let Err(error) = self.refill_index(sealed, |_, _| {}) {
                self.index_fell_behind(&error.into());
            }
        }
        let later = self.indexed_or_none(sealed.len());
        let mut indexed = later.map_or(0, |later| sealed.len() + later.len());
        let footer = &last.footer;
        if indexed > last.number as usize && self.tree.agrees(footer.end_size, &footer.end_root)? {
            return Ok(());
        }
        let mut previous = sealed.last();
        for segment in staged {
            let footer = &segment.footer;
            let in_tree = self.tree.agrees(footer.end_size, &footer.end_root)?;
            let in_index = indexed > segment.number as usize;
            if !in_tree || !in_index {
                let mut builder = self.builder_at(segment)?;
                let path = file_path(&self.incoming(), segment.first_log_index);
                let file = self.log.disk().open(&path, Open::READ)?;
                let name = file_path(Path::new(INCOMING_DIR), segment.first_log_index);
                let progress = &mut |_, _| {};
                let checked = check_staged(&file, segment, previous, &mut builder, &name, progress);
                if let Err(CheckError::Damage(_)) = &checked {
                    self.log.disk().remove(&path)?;
                }
                self.take_in(segment, &checked?)?;
                indexed = indexed.max(segment.number as usize + 1);
            }
            previous = Some(segment);
        }
        Ok(())
    }

    /// Adds a checked segment to tree files and index; to the index only if it has all segments before it.
    pub(crate) fn take_in(&self, segment: &SealedSegment, loaded: &OpenSegment) -> io::Result<()> {
        let taken = self.take_in_unless_known(segment, loaded);
        taken.map_err(|error| self.failing("take in a segment", error))
    }

    fn take_in_unless_known(
        &self,
        segment: &SealedSegment,
        loaded: &OpenSegment,
    ) -> io::Result<()> {
        // Crash here: tree files and index are ahead of the log. The next open cuts the files, and reads of the index stop
        // at the sealed size. (The index keeps only the newest write of an idempotency key. Only a leader needs older ones,
        // and a leader has applied all committed entries, these included.)
        self.tree.write_levels(loaded.levels())?;
        self.tree.sync()?;
        self.index_compression.reached(segment.footer.level);
        if !self.index_rebuilding.load(Ordering::Acquire)
            && self.indexed_or_none(segment.number as usize).is_some_and(|later| later.is_empty())
        {
            let identity = identity(segment, loaded.version_count());
            if let Err(error) = ingest(&*self.index, loaded, identity, TreeSize::EMPTY) {
                self.index_fell_behind(&error);
            }
        }
        Ok(())
    }

    /// As [`Self::indexed_after`]; also `None` if the index cannot say.
    fn indexed_or_none(&self, count: usize) -> Option<Vec<IndexedSegment>> {
        self.indexed_after(count).unwrap_or_else(|error| {
            self.index_fell_behind(&error);
            None
        })
    }

    /// A failed write or sync of tree files stops the store.
    fn failing(&self, action: &str, error: io::Error) -> io::Error {
        self.fail(&format_args!("{action}: {error}"));
        error
    }

    /// Compares the applied tree with the tree files, which have the segments' hashes by now.
    fn compare_applied(&self, last: &SealedSegment) -> io::Result<()> {
        let applier = self.applier.lock();
        let applied = &applier.applied;
        if applied.last_log_id.map(|id| id.index) > Some(last.last_log_id.index) {
            return Err(invalid(format!(
                "segments up to {} are installed, this node has applied more",
                last.last_log_id
            )));
        }
        let agreed = self.tree.root_at(applied.tree_size)?;
        let own = applier.builder.root();
        if own != agreed {
            return Err(corrupt(format!(
                "this node's root at tree size {} is {own}, that of the segments is {agreed}: this node has diverged",
                applied.tree_size
            )));
        }
        Ok(())
    }

    /// Moves the view to the end of the last installed segment. Readers see the state before or this one.
    fn switch_view(&self, last: &SealedSegment) -> io::Result<()> {
        let applied = applied_at_end(last);
        let builder = TreeBuilder::from_reader(&self.tree, applied.tree_size)?;
        let mut applier = self.applier.lock();
        self.load_erasures(applied.tree_size);
        let old = {
            let mut view = self.view.write();
            applier.segment = None;
            applier.builder = builder;
            applier.hashes.iter_mut().for_each(Vec::clear);
            applier.user_size =
                if applied.user_entries_since_published { applied.tree_size.get() } else { 0 };
            applier.applied = applied.clone();
            view.applied = applied.clone();
            view.sealed = applied.clone();
            view.system_size = applied.tree_size;
            // Under the lock of `view`: readers fill the caches under it.
            self.caches.clear();
            self.rules_size.store(applied.tree_size.get(), std::sync::atomic::Ordering::Release);
            (std::mem::take(&mut view.complete), view.current.take())
        };
        self.waiting.send_replace(0);
        self.applied.send_replace(applied);
        drop(applier);
        // Dropping a full segment takes tens of milliseconds: outside the locks.
        drop(old);
        Ok(())
    }
}

fn is_known(segment: &SealedSegment, known: &IndexedSegment) -> bool {
    identity(segment, known.versions) == *known
}

impl Store {
    /// Replaces all unsealed frames by another node's sealed segments, with one durable record, and moves the view to the
    /// end of the last segment. Blocks. Does nothing if all of them are sealed here. The list may leave out
    /// segments at its beginning that are sealed here.
    ///
    /// Every unsealed segment must have been checked ([`Staging::finish`](super::fetch::Staging::finish)), and no frame may be applied
    /// meanwhile. If the log already holds the last frame of the last segment, apply its frames instead: two logs with the
    /// same log id at a place agree up to it.
    ///
    /// # Errors
    /// Nothing was changed: kind `NotFound` for a segment that was not checked, `InvalidData` when the node has diverged or a
    /// fetched file is damaged, `InvalidInput` when the node is further than the segments. Any other error has stopped
    /// the store; the next open finds the state before or after.
    pub fn install(&self, wanted: &[SealedSegment]) -> io::Result<()> {
        let inner = &*self.0;
        inner.check_healthy()?;
        let mut transfers = inner.staging.lock();
        let _one_at_a_time = inner.sealing.lock();
        let rest = not_sealed(&inner.log, wanted)?;
        let sealed = inner.log.sealed_records();
        let staged = inner.staged(rest, &sealed)?;
        let Some(last) = staged.last() else {
            return Ok(());
        };
        // Tree files and index first, as when a segment is sealed. Crash here: the state before.
        inner.derive(&sealed, &staged)?;
        // The log would copy a list that is still held.
        drop(sealed);
        inner.compare_applied(last)?;
        inner.log.install(staged.clone())?;
        // Crash here: the state after. Until the view moves, readers find its open frames at the same places of the
        // installed segments, which hold the same frames.
        let switched = inner.switch_view(last);
        switched.map_err(|error| inner.failing("read the tree", error))?;
        transfers.clear();
        // Crash here: some files are left in `incoming/`. The next call removes them.
        inner.remove_all_parts_but(&[])
    }
}
