//! Checks every byte that the store keeps against the data it was derived from.
//!
//! [`Store::check`] reads every frame from disk and trusts only the roots in the footers. It checks chain and private
//! CRCs, log indexes, leaf hashes, value commitments, tree files, segment hashes, footers, and the index in both
//! directions, and reports the first damage. The scrubber ([`super::check::scrub`]) checks one segment at a time,
//! without the index.

pub mod scrub;

use std::io;
use std::path::{Path, PathBuf};

use scribe_proof::hash::{Hash, leaf_hash};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;
use scribe_proof::tree::{HashReader, TILE_WIDTH, TreeBuilder, level_length};

use super::damage::{CheckError, Damage};
use super::paths::file_name;
use super::segment::check::{check_footer, check_frames};
use super::segment::format::{SealedSegment, sealed_path};
use super::segment::frame::LogIndex;
use super::segment::reader::{Expected, Frames, PlacedFrame};
use super::view::entry::check_commitment;
use super::view::index::{encode_version, version_key_into};
use super::view::open_segment::identity;
use super::view::tree::{HASH_LENGTH, LevelRun};
use super::view::types::{Entry, Remembered, Version};
use super::view::{Store, View};
use crate::ledger::batch::ZEROS;
use crate::ledger::rules::indexed_key;
use crate::limits;

/// What a complete check has read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CheckReport {
    /// Sealed segments.
    pub segments: u64,
    /// Sealed segments whose frames are in the archive alone. They were not read.
    pub evicted: u64,
    /// Frames, also those behind the sealed segments.
    pub frames: u64,
    /// Leaves.
    pub leaves: u64,
    /// Entries that open their commitment.
    pub commitments: u64,
    /// Bytes of frames read.
    pub bytes: u64,
    /// Tree size reached.
    pub tree_size: TreeSize,
    /// Root hash at that size, derived from the entries.
    pub root: Hash,
}

pub(super) struct Checker<'a> {
    inner: &'a View,
    pub builder: TreeBuilder,
    pub report: CheckReport,
    /// Whether to open commitments. The segment's hash covers the same bytes, but not their meaning.
    pub commitments: bool,
    /// Sum over all versions that the index must have, independent of their order.
    versions: u64,
    sum: u128,
    scratch: Vec<u8>,
}

impl<'a> Checker<'a> {
    pub(super) fn new(inner: &'a View, builder: TreeBuilder) -> Self {
        Self {
            inner,
            builder,
            report: CheckReport::default(),
            commitments: true,
            versions: 0,
            sum: 0,
            scratch: Vec::new(),
        }
    }

    /// Checks one sealed segment: its file, and its hashes in the tree files. `visit` gets each frame.
    pub(super) fn sealed(
        &mut self,
        sealed: &SealedSegment,
        previous: Option<&SealedSegment>,
        mut visit: impl FnMut(&PlacedFrame) -> Result<(), CheckError>,
    ) -> Result<(), CheckError> {
        let footer = &sealed.footer;
        let path = sealed_path(sealed);
        let damage = |offset: u64, reason: String| Damage::new(&path, offset, reason);
        if self.builder.size() != footer.start_size || self.builder.root() != footer.start_root {
            let reason = format!(
                "the segment starts at size {} with root {}, the one before ends at {} with {}",
                footer.start_size,
                footer.start_root,
                self.builder.size(),
                self.builder.root()
            );
            return Err(damage(sealed.body_length, reason).into());
        }
        let log = &self.inner.log;
        log.reopen_compressed(sealed.number);
        let mut levels: Vec<LevelRun> = Vec::new();
        let whole = check_frames(log.frames_of(sealed)?, sealed, previous, &|| None, |placed| {
            self.inner.check_erased(placed)?;
            self.leaves(placed, |level, start, hash| {
                let level = usize::from(level);
                if levels.len() <= level {
                    levels.resize_with(level + 1, LevelRun::default);
                }
                if levels[level].hashes.is_empty() {
                    levels[level].start = start;
                }
                levels[level].hashes.push(hash);
            })?;
            visit(placed)
        })?;
        let root = self.builder.root();
        if root != footer.end_root {
            let reason =
                format!("the entries give root {root}, the footer says {}", footer.end_root);
            return Err(damage(sealed.body_length, reason).into());
        }
        // The sparse table is missing if the footer was damaged at open.
        if sealed.sparse.is_empty() {
            return Err(damage(sealed.body_length, "the footer changed".into()).into());
        }
        check_footer(&log.segment_file(sealed.number)?, &whole, &path)?;
        for (level, run) in levels.iter().enumerate() {
            self.tree_run(level as u8, run)?;
        }
        self.report.segments += 1;
        Ok(())
    }

    /// Goes on behind an evicted segment, whose end the tree files know.
    fn skip(&mut self, segment: &SealedSegment) -> Result<(), CheckError> {
        let footer = &segment.footer;
        self.builder = TreeBuilder::from_reader(&self.inner.tree, footer.end_size)?;
        if self.builder.root() != footer.end_root {
            let reason = format!("the root at size {} is not that of the segment", footer.end_size);
            return Err(Damage::new(Path::new("tree"), 0, reason).into());
        }
        self.report.evicted += 1;
        Ok(())
    }

    /// Hashes the leaves of a frame and opens their commitments. `store` gets each tree hash.
    fn leaves(
        &mut self,
        placed: &PlacedFrame,
        mut store: impl FnMut(u8, u64, Hash),
    ) -> Result<(), CheckError> {
        self.report.frames += 1;
        self.report.bytes += placed.raw.len() as u64;
        let Some(batch) = placed.entries()? else {
            return Ok(());
        };
        placed.for_each_leaf(|slot, index, bytes, leaf| {
            let size = TreeSize::new(index.get());
            self.builder.append(leaf_hash(bytes), |level, hash| {
                store(level, level_length(level, size), hash);
            });
            self.report.leaves += 1;
            let entry = Entry {
                index,
                leaf: bytes.clone(),
                private: batch.private(slot.into()),
                erased_by: None,
            };
            if entry.private.is_some() && leaf.kind == LeafKind::System {
                let reason = format!("system leaf {index} has a private part");
                return Err(placed.damage(reason).into());
            }
            let is_erased = || {
                batch.is_marked(slot.into()) && self.inner.awaits_erasures()
                    || self.inner.masked(entry.clone()).is_ok_and(|it| it.erased_by.is_some())
            };
            if self.commitments
                && leaf.kind != LeafKind::System
                && (entry.private.is_some() || !is_erased())
            {
                check_commitment(&entry).map_err(|error| placed.damage(error))?;
                self.report.commitments += 1;
            }
            let version = Version { index, kind: leaf.kind, position: placed.position, slot };
            let Some(key) = indexed_key(leaf) else { return Ok(()) };
            self.versions += 1;
            self.sum = self.sum.wrapping_add(fingerprint(key, &version, &mut self.scratch));
            Ok(())
        })
    }

    fn tree_run(&self, level: u8, run: &LevelRun) -> Result<(), CheckError> {
        let tree = &self.inner.tree;
        let mut stored = Vec::new();
        let path = PathBuf::from("tree").join(format!("L{level}"));
        let read = tree.read_run(level, run.start, run.hashes.len(), &mut stored);
        read.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => {
                let end = run.start + run.hashes.len() as u64;
                let reason = format!("the file ends before hash {end}");
                CheckError::Damage(Damage::new(&path, run.start * HASH_LENGTH, reason))
            }
            _ => CheckError::Io(error),
        })?;
        let wrong = run.hashes.iter().zip(&stored).position(|(derived, stored)| derived != stored);
        match wrong {
            None => Ok(()),
            Some(at) => {
                let number = run.start + at as u64;
                let reason = format!(
                    "hash {number} of level {level} is {}, the entries give {}",
                    stored[at], run.hashes[at]
                );
                Err(Damage::new(&path, number * HASH_LENGTH, reason).into())
            }
        }
    }
}

impl Store {
    /// Checks all sealed segments, and the applied frames behind them that are on disk. Reading, applying and sealing
    /// go on meanwhile. `progress` gets the bytes done and the bytes in all.
    ///
    /// # Errors
    /// The first damage, or what the disk cannot read.
    pub fn check(&self, mut progress: impl FnMut(u64, u64)) -> Result<CheckReport, CheckError> {
        let inner = &*self.0;
        let (sealed_state, applied) = {
            let view = inner.view.read();
            (view.sealed.clone(), view.applied.clone())
        };
        let sealed: Vec<SealedSegment> = inner
            .log
            .sealed_records()
            .iter()
            .filter(|segment| Some(segment.last_log_id) <= sealed_state.last_log_id)
            .cloned()
            .collect();
        let total: u64 = sealed.iter().map(|segment| segment.body_length).sum();
        let oldest_ms = applied.last_timestamp_ms.saturating_sub(limits::IDEMPOTENCY_WINDOW_MS);

        let mut checker = Checker::new(inner, TreeBuilder::new());
        let mut previous = None;
        let mut done = 0;
        for segment in &sealed {
            progress(done, total);
            if inner.log.is_evicted(segment.number) {
                checker.skip(segment)?;
                previous = Some(segment);
                continue;
            }
            let checked = checker
                .sealed(segment, previous, |placed| self.check_remembered(placed, oldest_ms));
            // Queues the segment for a check, which finds nothing if only the index is damaged.
            checked.inspect_err(|_| self.suspect(segment.number))?;
            self.check_published(segment.footer.published, &sealed_path(segment))?;
            previous = Some(segment);
            done += segment.body_length;
        }
        progress(total, total);
        let whole = checker.report.evicted == 0;
        self.check_index(&sealed, whole.then_some((checker.versions, checker.sum)))?;

        let limit = applied.last_log_id.min(inner.log.flushed());
        if let Some(limit) = limit {
            let first = previous.map_or(LogIndex(0), |last| last.last_log_id.index.next());
            let expected = previous.map(|last| Expected::after(last.last_log_id, last.last_chain));
            self.check_unsealed(&mut checker, first, limit.index, expected)?;
        }
        let mut report = checker.report;
        report.tree_size = checker.builder.size();
        report.root = checker.builder.root();
        if limit == applied.last_log_id {
            let stored = self.root_at(applied.tree_size)?;
            if report.tree_size != applied.tree_size || report.root != stored {
                let reason = format!(
                    "the entries give size {} with root {}, the view has {} with {stored}",
                    report.tree_size, report.root, applied.tree_size
                );
                return Err(Damage::new(Path::new("tree"), 0, reason).into());
            }
            self.check_published(applied.published, Path::new("log"))?;
        }
        Ok(report)
    }

    fn check_published(
        &self,
        (size, root): (TreeSize, Hash),
        path: &Path,
    ) -> Result<(), CheckError> {
        let derived = self.root_at(size)?;
        if derived != root {
            let reason =
                format!("the agreed root at size {size} is {root}, the tree gives {derived}");
            return Err(Damage::new(path, 0, reason).into());
        }
        Ok(())
    }

    /// Checks that the index has the write of every unexpired idempotency key in the frame, or a newer write.
    fn check_remembered(&self, placed: &PlacedFrame, oldest_ms: u64) -> Result<(), CheckError> {
        let Some(batch) = placed.entries()? else {
            return Ok(());
        };
        for digest in batch.digests() {
            let leaf = batch.leaf(usize::from(digest.first)).unwrap_or_default();
            let timestamp_ms =
                scribe_proof::leaf::Leaf::parse(&leaf).map_or(0, |leaf| leaf.timestamp_ms);
            if timestamp_ms < oldest_ms || digest.key_hash == ZEROS {
                continue;
            }
            let expected = Remembered {
                first: LeafIndex::new(placed.tree_size.get() + u64::from(digest.first)),
                count: digest.count,
                fingerprint: digest.fingerprint,
                timestamp_ms,
            };
            // An index that is ahead may have a later write with this key.
            let found = match self.remembered(&digest.key_hash)? {
                None => self.0.index()?.remembered(&digest.key_hash)?,
                found => found,
            };
            let good = found.is_some_and(|found| found.stands_for(&expected));
            if !good {
                return Err(in_index(format!(
                    "the idempotency key of entry {} gives {found:?}",
                    expected.first.get()
                )));
            }
        }
        Ok(())
    }

    /// Checks that the index has exactly the versions of the sealed segments, whose number and sum are `expected`.
    fn check_index(
        &self,
        sealed: &[SealedSegment],
        expected: Option<(u64, u128)>,
    ) -> Result<(), CheckError> {
        let inner = &*self.0;
        let index = inner.index()?;
        let known = index.segments()?;
        for segment in sealed {
            let place = segment.number as usize;
            let good =
                known.get(place).is_some_and(|known| *known == identity(segment, known.versions));
            if !good {
                return Err(in_index(format!("segment {place} is not in it")));
            }
        }
        // What the versions of evicted segments are is not known here.
        let Some((versions, sum)) = expected else {
            return Ok(());
        };
        let sealed_size = sealed.last().map_or(TreeSize::EMPTY, |last| last.footer.end_size);
        let (mut found_versions, mut found_sum) = (0, 0u128);
        let mut scratch = Vec::new();
        index.visit(&mut |key, version| {
            if sealed_size.contains(version.index) {
                found_versions += 1;
                found_sum = found_sum.wrapping_add(fingerprint(key, &version, &mut scratch));
            }
            Ok(())
        })?;
        if (found_versions, found_sum) == (versions, sum) {
            return Ok(());
        }
        for segment in sealed {
            self.check_versions(segment)?;
        }
        index.visit(&mut |key, version| {
            if !sealed_size.contains(version.index) {
                return Ok(());
            }
            let entry = inner.load_uncached(version.index, version.position, version.slot);
            let wrong = match &entry {
                Ok(entry) => entry.parsed().map_or(true, |leaf| indexed_key(&leaf) != Some(key)),
                Err(_) => true,
            };
            if wrong {
                let text = String::from_utf8_lossy(key);
                return Err(in_index(format!(
                    "it has version {} of key {text:?}, the segments do not",
                    version.index.get()
                ))
                .into());
            }
            Ok(())
        })?;
        Err(in_index(format!("it has {found_versions} versions, the segments have {versions}")))
    }

    fn check_versions(&self, sealed: &SealedSegment) -> Result<(), CheckError> {
        let index = self.0.index()?;
        let mut frames = self.0.log.frames_of(sealed)?;
        while let Some(placed) = frames.next_frame()? {
            placed.for_each_leaf(|slot, at, _, leaf| {
                let expected =
                    Version { index: at, kind: leaf.kind, position: placed.position, slot };
                let Some(key) = indexed_key(leaf) else { return Ok(()) };
                let found = index.version(key, at)?;
                expect_version(key, found, expected)
            })?;
        }
        Ok(())
    }

    /// Checks the frames behind the sealed segments, and that the view matches them.
    fn check_unsealed(
        &self,
        checker: &mut Checker<'_>,
        first: LogIndex,
        last: LogIndex,
        mut expected: Option<Expected>,
    ) -> Result<(), CheckError> {
        let inner = &*self.0;
        let mut segment = None;
        let mut path = PathBuf::new();
        let mut hashes = Vec::new();
        let mut stored = Vec::with_capacity(TILE_WIDTH);
        for index in first.0..=last.0 {
            let Some(position) = inner.log.position(LogIndex(index)) else {
                if expected.is_none() {
                    continue; // the log does not start at 0
                }
                return Err(Damage::new(&path, 0, format!("log index {index} is missing")).into());
            };
            if segment != Some(position.segment) {
                segment = Some(position.segment);
                path = PathBuf::from("log").join(file_name(LogIndex(index)));
            }
            let offset = u64::from(position.offset);
            let end = offset + u64::from(position.length);
            let (file, size) = (inner.log.segment_file(position.segment)?, checker.builder.size());
            let frames = Frames::new(&file, position.segment, &path, offset..end, size);
            let mut frames = frames.reporting_to(inner.log.suspects());
            frames.expected = expected;
            let Some(placed) = frames.next_frame()? else {
                continue;
            };
            expected = frames.expected;
            hashes.clear();
            checker.leaves(&placed, |level, start, hash| hashes.push((level, start, hash)))?;
            for (level, start, hash) in &hashes {
                stored.clear();
                self.read(*level, *start, 1, &mut stored)?;
                if stored.first() != Some(hash) {
                    let tree = PathBuf::from("tree").join(format!("L{level}"));
                    let reason =
                        format!("hash {start} of level {level} is not what the entries give");
                    return Err(Damage::new(&tree, start * HASH_LENGTH, reason).into());
                }
            }
            placed.for_each_leaf(|slot, at, _, leaf| {
                let expected = Version { index: at, kind: leaf.kind, position, slot };
                let Some(key) = indexed_key(leaf) else { return Ok(()) };
                let found = self.is_version(key, at)?;
                expect_version(key, found, expected)
            })?;
            self.check_remembered(&placed, 0)?;
        }
        Ok(())
    }
}

/// Compares a version in the index with the frames.
fn expect_version(key: &[u8], found: Option<Version>, expected: Version) -> Result<(), CheckError> {
    if found == Some(expected) {
        return Ok(());
    }
    let text = String::from_utf8_lossy(key).into_owned();
    Err(in_index(format!(
        "version {} of key {text:?} is {found:?}, must be {expected:?}",
        expected.index.get()
    )))
}

fn in_index(reason: String) -> CheckError {
    let reason = format!("{reason}\nhint: the key index is derived: `scribe repair` rebuilds it");
    Damage::new(Path::new("index"), 0, reason).into()
}

fn fingerprint(key: &[u8], version: &Version, scratch: &mut Vec<u8>) -> u128 {
    version_key_into(key, version.index, scratch);
    scratch.extend_from_slice(&encode_version(version));
    let hash = leaf_hash(scratch);
    let mut half = [0; 16];
    half.copy_from_slice(&hash.as_bytes()[..16]);
    u128::from_be_bytes(half)
}
