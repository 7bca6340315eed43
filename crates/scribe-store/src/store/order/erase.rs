//! Carries erasures into the runs of a field index.
//!
//! A run has an *edition*: it reflects each erase entry below that leaf index. The edition is part of its file's name.
//! A state takes the edition of its size. Runs never go back, so a state before an erasure may be lost: [`Superseded`].

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use scribe_proof::field_index::{ERASED, FieldRecord};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::Leaf;

use super::record::Encoded;
use super::run::Scan;
use super::{Kept, Leaves, NEW_NAME, PAGE_LEAVES, Run, Sorter, name};
use crate::store::damage::corrupt;
use crate::store::view::types::Covered;

/// Erased leaves that are at most so far apart are read together.
const GAP_LEAVES: u64 = 64;

/// What the source of a field index knows of erasures.
pub trait Erasing {
    /// The edition of a state of this size: the size behind the newest erase entry in it that may concern the index.
    ///
    /// # Errors
    /// The erasures are not known now.
    fn edition(&self, size: TreeSize) -> io::Result<TreeSize>;

    /// The size behind the newest erase entry that has changed a record of [`Leaves::scan_records`].
    fn scanned_edition(&self) -> TreeSize;

    /// The puts that the erase entries between two editions cover, and no earlier one.
    ///
    /// # Errors
    /// The key index cannot be read.
    fn covered(&self, editions: Range<TreeSize>) -> io::Result<Covered>;

    /// The erased records of the first of these puts, as far as it is cheaper to read them together than to scan.
    ///
    /// # Errors
    /// The archive does not answer.
    fn read_together(&self, _puts: &[LeafIndex]) -> io::Result<Vec<FieldRecord>> {
        Ok(Vec::new())
    }
}

/// A state cannot be computed any more, because values that it needs were erased later. A newer state can.
#[derive(Debug, thiserror::Error)]
#[error("an erasure has followed the first {0} entries, so only a newer state can be computed")]
pub struct Superseded(TreeSize);

impl Superseded {
    /// Whether an error of a [`Sorter`] is this one.
    pub fn is(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|inner| inner.is::<Superseded>())
    }
}

/// Passes the erased record of each put to `take`. The times of leaves never decrease, so the records ascend.
fn erased_records(
    puts: &Covered,
    source: &dyn Leaves,
    mut take: impl FnMut(FieldRecord) -> io::Result<()>,
) -> io::Result<()> {
    let mut all = puts.iter().peekable();
    while all.peek().is_some() {
        let page: Vec<LeafIndex> = all.by_ref().take(PAGE_LEAVES as usize).collect();
        let mut rest = &page[..];
        while !rest.is_empty() {
            // A damaged leaf is no damaged run.
            let records = first_records(rest, source).map_err(io::Error::other)?;
            rest = &rest[records.len().max(1)..];
            records.into_iter().try_for_each(&mut take)?;
        }
    }
    Ok(())
}

/// The erased records of the first of these puts, at least one.
fn first_records(puts: &[LeafIndex], source: &dyn Leaves) -> io::Result<Vec<FieldRecord>> {
    let together = source.erasing().map(|erasing| erasing.read_together(puts));
    let mut records = together.transpose()?.unwrap_or_default();
    if records.is_empty() {
        let first = puts[0].get();
        let is_near = |pair: &&[LeafIndex]| {
            pair[1].get() - pair[0].get() <= GAP_LEAVES && pair[1].get() - first < PAGE_LEAVES
        };
        let last = puts[puts.windows(2).take_while(is_near).count()].get();
        source.scan_leaves(first..last + 1, &mut |index, leaf| {
            if puts.get(records.len()) == Some(&index) {
                let leaf = Leaf::parse(leaf).map_err(io::Error::other)?;
                records.push(FieldRecord::erased(index, leaf.timestamp_ms));
            }
            Ok(())
        })?;
    }
    Ok(records)
}

/// The records of a run of a field index, in order.
fn records<'a>(
    run: &'a Run,
    source: &'a dyn Leaves,
) -> impl Iterator<Item = io::Result<FieldRecord>> + 'a {
    let mut scan: Option<Scan<'_>> = None;
    (0..run.length()).map(move |position| {
        if position.is_multiple_of(PAGE_LEAVES) {
            source.go_on()?;
        }
        let scan = match &mut scan {
            Some(scan) => scan.advance().map(|_| scan)?,
            none => none.insert(Scan::new(run)?),
        };
        FieldRecord::parse(scan.record().0)
            .ok_or_else(|| corrupt("a record is not of a field index"))
    })
}

/// An operator may delete a run's file at any time. The node has it open.
fn unless_gone(done: io::Result<()>) -> io::Result<()> {
    done.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

impl Sorter {
    /// Carries out the erase entries among the first `size` entries, which are applied. When it returns, no file of this
    /// sorter has an old record of a put that they cover, also after a crash, and none will. Waits for a running sort.
    ///
    /// # Errors
    /// A covered leaf cannot be read, or a file cannot be removed. Call it again.
    pub fn erase(&self, size: TreeSize, source: &dyn Leaves) -> io::Result<()> {
        let mut kept = self.kept.lock();
        let _open = self.hold_open(&kept);
        let renewed = self.renew(&mut kept, size, source);
        if let Err(error) = &renewed
            && matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::StorageFull)
        {
            // The runs are derived, so they must not hold an erasure up.
            tracing::warn!(%error, "cannot erase in a sorted run; all are made again when needed");
            self.clear(&mut kept);
        } else if renewed.is_err() {
            self.remove_all_but(&kept.all());
            return renewed;
        }
        if self.disk.exists(&self.location.directory)? {
            self.try_remove_all_but(&kept.all())?;
            self.disk.sync_dir(&self.location.directory)?;
        }
        Ok(())
    }

    /// Fails if a run, or a record that was scanned, reflects an erase entry that is not among the first `covered`.
    pub(super) fn expect_computable(
        &self,
        covered: TreeSize,
        source: &dyn Leaves,
    ) -> io::Result<()> {
        let scanned = source.erasing().map_or(0, |erasing| erasing.scanned_edition().get());
        if covered.get() < self.computable_from.fetch_max(scanned, Ordering::Relaxed).max(scanned) {
            return Err(io::Error::new(io::ErrorKind::Interrupted, Superseded(covered)));
        }
        Ok(())
    }

    /// Brings the runs to the edition of a size, unless they have a later one.
    pub(super) fn renew(
        &self,
        kept: &mut Kept,
        size: TreeSize,
        source: &dyn Leaves,
    ) -> io::Result<()> {
        let Some(erasing) = source.erasing() else { return Ok(()) };
        let edition = erasing.edition(size).map_err(io::Error::other)?.get();
        if edition <= kept.edition {
            return Ok(());
        }
        // First: after an error, some runs have the new edition.
        self.computable_from.fetch_max(edition, Ordering::Relaxed);
        kept.earlier.clear();
        *self.last_asked.lock() = None;
        self.end_merges();
        if let Some(oldest) =
            kept.newest.iter().map(|run| run.edition()).min().filter(|oldest| *oldest < edition)
        {
            let editions = TreeSize::new(oldest)..TreeSize::new(edition);
            let covered = erasing.covered(editions).map_err(io::Error::other)?;
            for run in kept.newest.iter_mut().filter(|run| run.edition() < edition) {
                let old = self.location.path(&run.name());
                match Sorter::marked(run, &covered, source)? {
                    Some(marked) => {
                        let new = Arc::new(self.rewrite(run, &marked, edition, source)?);
                        // Crash here: two files of these leaves. The next start removes the older edition.
                        if std::mem::replace(run, new).is_file() {
                            unless_gone(self.disk.remove(&old))?;
                        }
                    }
                    None => {
                        if run.is_file() {
                            let new = self.location.path(&name(&run.leaves, edition));
                            unless_gone(self.disk.rename(&old, &new))?;
                        }
                        run.set_edition(edition);
                    }
                }
            }
        }
        kept.edition = edition;
        Ok(())
    }

    /// The covered puts of which a run has an old record, if there is one.
    fn marked(run: &Run, covered: &Covered, source: &dyn Leaves) -> io::Result<Option<Covered>> {
        if !covered.any_in(run.leaves.clone()) {
            return Ok(None);
        }
        let mut marked = None;
        for record in records(run, source) {
            let FieldRecord { tag, place, .. } = record?;
            if tag != ERASED && covered.contains(place.index) {
                marked.get_or_insert_with(Covered::default).insert(place.index);
            }
        }
        Ok(marked)
    }

    /// The run with erased records in place of the marked ones. These sort last, among those that it has already.
    fn rewrite(
        &self,
        run: &Run,
        marked: &Covered,
        edition: u64,
        source: &dyn Leaves,
    ) -> io::Result<Run> {
        let mut writer = self.begin(run.leaves.clone(), run.bytes, run.purpose, NEW_NAME)?;
        let mut last = None;
        let mut push = |record: FieldRecord| match last.replace(record) < Some(record) {
            true => writer.push(Encoded(&record.to_bytes()), None),
            false => Err(corrupt("the records of a sorted run do not ascend")),
        };
        let mut stay = records(run, source)
            .filter(|record| {
                !record.as_ref().is_ok_and(|record| marked.contains(record.place.index))
            })
            .peekable();
        erased_records(marked, source, |erased| {
            while let Some(record) =
                stay.next_if(|record| !record.as_ref().is_ok_and(|record| *record > erased))
            {
                push(record?)?;
            }
            push(erased)
        })?;
        stay.try_for_each(|record| push(record?))?;
        self.finish(writer, edition, NEW_NAME)
    }
}

#[cfg(test)]
mod tests;
