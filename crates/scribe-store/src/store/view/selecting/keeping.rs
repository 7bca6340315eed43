//! Builds the [columns](super::columns) of sealed segments, and removes them when they must give way.
//!
//! Existing disks were not sized for columns. They are built only while they take less than half of the spare space,
//! and the oldest are removed once they take more than all of it, or when other work needs their bytes.

use std::io;
use std::ops::Range;

use scribe_proof::filter::Field;

use super::columns::build::{TableBuilder, is_whole_field};
use super::columns::days::days_of;
use super::columns::format;
use super::columns::inventory::{ColumnPolicy, ColumnState, ColumnStats};
use super::columns::table::{Status, Table};
use super::summaries::{SummaryEntry, about, summary_name};
use crate::store::segment::format::SealedSegment;
use crate::store::view::Store;
use crate::world::disk::Open;

/// The columns of the values may take one of so many bytes of a segment. The small segments of tests would never pass, because
/// the names of their columns alone take more.
const SEGMENT_SHARE: u64 = 10;
const VALUES_LENGTH_ALWAYS_ALLOWED: u64 = 256 << 10;

impl Store {
    /// Applies the setting `query_columns`. Until then, the store uses no columns.
    pub fn set_column_policy(&self, policy: ColumnPolicy) {
        self.0.summaries.inventory.lock().policy = policy;
    }

    /// Sets the fields that must not be thinned. A segment that has thinned one of them needs new columns.
    pub fn set_whole_fields(&self, fields: Vec<Field>) {
        self.0.summaries.inventory.lock().set_whole_fields(fields);
    }

    /// What is known of the columns. [`Self::tidy_columns`] completes it.
    pub fn column_stats(&self) -> ColumnStats {
        let open_bytes = self.0.summaries.blocks.lock().byte_length() as u64;
        ColumnStats { open_bytes, ..self.0.summaries.inventory.lock().stats() }
    }

    /// The size of the evicted segments that may have columns, which is the most that building them reads from the archive.
    pub fn evicted_bytes_for_columns(&self) -> u64 {
        let is_counted = |segment: &&SealedSegment| {
            self.log().is_evicted(segment.number) && self.may_have_columns(segment.number)
        };
        self.log()
            .sealed_records()
            .iter()
            .filter(is_counted)
            .map(|segment| segment.file_length)
            .sum()
    }

    /// Removes what the files must not hold: erased values, the columns that the policy forbids, and those that take more than the
    /// free bytes above `free_min`. Blocks.
    ///
    /// # Errors
    /// The disk refuses, or the erasures are not known yet.
    pub fn tidy_columns(&self, free_min: u64) -> io::Result<()> {
        for segment in self.log().sealed_records().iter() {
            if matches!(self.columns_of(segment), ColumnState::Present { .. })
                && !self.may_have_columns(segment.number)
            {
                self.drop_columns(segment)?;
            }
        }
        self.drop_replaced_blocks();
        self.drop_columns_while(|bytes| bytes > self.log().free_bytes().saturating_sub(free_min))?;
        self.refresh_summaries()
    }

    /// Removes columns, oldest first, until `needed` bytes are free. Returns the bytes that are free then. Blocks only if it removes any.
    pub fn free_up_space(&self, needed: u64) -> u64 {
        let free = self.log().free_bytes();
        if free >= needed {
            return free;
        }
        if let Err(error) = self.drop_columns_while(|_| self.log().free_bytes() < needed) {
            tracing::warn!(%error, "cannot remove the columns of queries to free disk space");
        }
        self.log().free_bytes()
    }

    /// The newest segment that needs columns, if there is space for them. Evicted ones count only if the caller `reads_archive`.
    pub fn next_for_columns(&self, reads_archive: bool, free_min: u64) -> Option<SealedSegment> {
        let is_wanted = |segment: &&SealedSegment| {
            let inventory = self.0.summaries.inventory.lock();
            let state = inventory
                .get(segment.number)
                .filter(|_| !inventory.failed.contains(&segment.number));
            drop(inventory);
            matches!(
                state,
                Some(ColumnState::Missing | ColumnState::Present { needs_rebuild: true, .. })
            ) && self.may_have_columns(segment.number)
                && (reads_archive || !self.log().is_evicted(segment.number))
        };
        let segment = self.log().sealed_records().iter().rfind(is_wanted).cloned()?;
        let bytes = self.column_stats().bytes + segment.file_length / SEGMENT_SHARE;
        (2 * bytes < self.log().free_bytes().saturating_sub(free_min)).then_some(segment)
    }

    /// Reads a segment, and stores its days and columns. Blocks.
    ///
    /// # Errors
    /// The segment cannot be read, or the disk refuses. Unless the archive is only unreachable, the segment is not tried again
    /// before a restart.
    pub fn build_columns(&self, segment: &SealedSegment) -> io::Result<()> {
        self.write_columns(segment).inspect_err(|error| {
            if !matches!(error.kind(), io::ErrorKind::HostUnreachable | io::ErrorKind::StorageFull)
            {
                self.0.summaries.inventory.lock().failed.insert(segment.number);
            }
        })
    }

    /// Makes the days of a segment that is about to be evicted, and removes its columns unless it may keep them. Blocks.
    ///
    /// # Errors
    /// The segment cannot be read, or the disk refuses.
    pub fn prepare_eviction(&self, segment: &SealedSegment) -> io::Result<()> {
        if !self.0.summaries.inventory.lock().policy.keeps_evicted {
            let _writing = self.0.summaries.writing.lock();
            self.0.summaries.inventory.lock().leaving = Some(segment.number);
            self.truncate_to_days(segment)?;
        }
        self.ensure_summary(segment)
    }

    pub(super) fn may_have_columns(&self, segment: u32) -> bool {
        let (policy, leaving) = {
            let inventory = self.0.summaries.inventory.lock();
            (inventory.policy, inventory.leaving)
        };
        policy.is_enabled
            && (policy.keeps_evicted || leaving != Some(segment) && !self.log().is_evicted(segment))
    }

    /// Looks at the segment's file, unless that is done. Blocks.
    pub(super) fn columns_of(&self, segment: &SealedSegment) -> ColumnState {
        let inventory = self.0.summaries.inventory.lock();
        if let Some(state) = inventory.get(segment.number) {
            return state;
        }
        let (changes, whole_fields) = (inventory.changes, inventory.whole_fields().to_vec());
        drop(inventory);
        let state = self.read_state(segment, &whole_fields);
        let mut inventory = self.0.summaries.inventory.lock();
        if inventory.changes == changes {
            inventory.set(segment.number, state);
        }
        state
    }

    /// A damaged file may hold values too, so it counts as having columns until it is replaced or removed.
    fn read_state(&self, segment: &SealedSegment, whole_fields: &[Field]) -> ColumnState {
        let damaged =
            |bytes| ColumnState::Present { bytes, needs_rebuild: true, overflowed_rows: 0 };
        let Some(file) = self.open_summary(segment, Open::READ) else {
            return self.summary_length(segment).map_or(ColumnState::Missing, damaged);
        };
        let bytes = file.columns_length;
        if bytes == 0 {
            return ColumnState::Missing;
        }
        let state = file.with_columns(|columns| {
            let needs_rebuild = columns.is_outdated()
                || columns.thinned_fields().any(|field| is_whole_field(&field, whole_fields));
            Some(match columns.has_columns() {
                true => {
                    let overflowed =
                        columns.statuses()?.into_iter().filter(|it| *it == Status::Overflow);
                    ColumnState::Present {
                        bytes,
                        needs_rebuild,
                        overflowed_rows: overflowed.count() as u64,
                    }
                }
                false => ColumnState::Unsuited,
            })
        });
        state.unwrap_or(damaged(bytes))
    }

    /// The table of these leaves, and whether their values suit columns. Blocks.
    pub(super) fn table_of(&self, leaves: Range<u64>) -> io::Result<(Table, bool)> {
        let (mut builder, mut is_known) = (TableBuilder::default(), true);
        self.each_summarized(leaves, &mut |_, entry| match entry {
            SummaryEntry::System(ledger_ms) => builder.add_keyless(Status::System, ledger_ms),
            SummaryEntry::Version(version) => builder.add(&version),
            SummaryEntry::Unknown => {
                builder.add_keyless(Status::Overflow, 0);
                is_known = false;
            }
        })?;
        let suits_columns = is_known && builder.has_events();
        Ok((builder.finish(), suits_columns))
    }

    fn write_columns(&self, segment: &SealedSegment) -> io::Result<()> {
        let (began, about) = (self.applied_size(), about(segment));
        let (mut table, suits_columns) = self.table_of(about.leaves.clone())?;
        let mut bytes = days_of(&table, &about);
        let columns = suits_columns.then(|| {
            let whole_fields = self.0.summaries.inventory.lock().whole_fields().to_vec();
            table.thin(&whole_fields);
            format::encode(
                &table,
                &about.encode(),
                (segment.file_length / SEGMENT_SHARE).max(VALUES_LENGTH_ALWAYS_ALLOWED),
            )
        });
        drop(table);
        let _writing = self.0.summaries.writing.lock();
        if self.may_have_columns(segment.number) {
            bytes.extend(columns.flatten().unwrap_or_else(|| format::encode_none(&about.encode())));
        }
        self.keep_summary(segment, began, &bytes)?;
        self.columns_of(segment);
        Ok(())
    }

    /// Removes the oldest columns while `must_drop` holds for the bytes of all columns.
    fn drop_columns_while(&self, must_drop: impl Fn(u64) -> bool) -> io::Result<()> {
        let present = Vec::from_iter(self.0.summaries.inventory.lock().present());
        let (sealed, mut bytes) =
            (self.log().sealed_records(), present.iter().map(|(_, bytes)| bytes).sum());
        for (number, own_bytes) in present {
            if !must_drop(bytes) {
                break;
            }
            sealed.get(number as usize).map_or(Ok(()), |segment| self.drop_columns(segment))?;
            bytes -= own_bytes;
        }
        Ok(())
    }

    fn drop_columns(&self, segment: &SealedSegment) -> io::Result<()> {
        let _writing = self.0.summaries.writing.lock();
        self.truncate_to_days(segment)
    }

    /// The caller holds `writing`. A file whose days are damaged is removed.
    fn truncate_to_days(&self, segment: &SealedSegment) -> io::Result<()> {
        let Some(summary) = self.open_summary(segment, Open::READ_WRITE) else {
            return self.remove_summary(&summary_name(segment));
        };
        if summary.columns_length > 0 {
            let _held = self.0.working()?;
            summary.file.set_len(summary.days_length)?;
            summary.file.sync_all()?;
        }
        self.0.summaries.inventory.lock().set(segment.number, ColumnState::Missing);
        Ok(())
    }

    /// Removes a file that has proved to be wrong. It is built again later.
    pub(super) fn discard_columns(&self, segment: &SealedSegment, reason: &str) {
        tracing::warn!(
            segment = segment.number,
            reason,
            "removing the columns of a segment; queries scan it until they are rebuilt"
        );
        let _writing = self.0.summaries.writing.lock();
        self.forget_columns_in_memory();
        if let Err(error) = self.remove_summary(&summary_name(segment)) {
            tracing::warn!(segment = segment.number, %error, "cannot remove the columns of a segment");
        }
    }
}
