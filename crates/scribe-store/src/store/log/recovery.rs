//! Recovers a log at open: reads every frame behind the sealed segments, cuts a torn end, refuses damage.
//!
//! Files are synced before they are read: a killed process leaves bytes only in the page cache.

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use scribe_proof::index::TreeSize;

use super::files::manifest::ManifestFile;
use super::files::vote::VoteFile;
use super::files::watermarks::WatermarksFile;
use super::lost_end::{self, KnownMembership, Loss, frame_end};
use super::options::{LogIdentity, LogOptions, SealedDamage};
use super::sealed_list::open_manifest;
use super::state::{FrameMeta, OpenSegment, show};
use crate::codec::hex;
use crate::ledger::level::FormatLevel;
use crate::limits::MIB;
use crate::store::error::{IoContext, StoreError};
use crate::store::lock::DirLock;
use crate::store::paths::{
    LOG_DIR, MANIFEST_NAME, NEXT_NAME, WATERMARKS_NAME, file_path, parse_file_name,
};
use crate::store::segment::format::{
    SEGMENT_FORMAT, SEGMENT_HEADER_LENGTH, SealedSegment, SegmentError, SegmentHeader,
};
use crate::store::segment::frame::{Frame, FrameError, FrameKind, LogId, LogIndex};
use crate::store::segment::reader::{Expected, Scanner};
use crate::store::segment::torn_end::{End, classify_end};
use crate::world::disk::{Disk, DiskFile, Open};

/// What [`repair_accept_loss`] cut.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairReport {
    /// Last frame of the log after the cut.
    pub last: Option<LogId>,
    /// The first damaged frame, and what is wrong with it; `None` if there was none.
    pub damage: Option<String>,
    /// Bytes cut from the segment with the damaged frame.
    pub cut_bytes: u64,
    /// Segment files removed because they followed the damaged frame.
    pub removed: Vec<PathBuf>,
}

/// Cuts the log at the first damaged frame behind the sealed segments, **acknowledged or not**.
///
/// Only for a node without peers. With peers, the cut frames may come back from an elected leader, or contradict a
/// vote. Never touches sealed segments. The directory must not be open.
pub fn repair_accept_loss(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    options: &LogOptions,
) -> Result<RepairReport, StoreError> {
    let recovered = recover(disk, dir, None, options, Loss::Accept)?;
    Ok(RepairReport {
        last: recovered.last,
        damage: recovered.accepted_damage,
        cut_bytes: recovered.cut_bytes,
        removed: recovered.removed,
    })
}

#[derive(Debug)]
pub(crate) struct Recovered {
    pub(crate) lock: DirLock,
    pub(crate) identity: LogIdentity,
    pub(crate) vote: VoteFile,
    pub(crate) marks: WatermarksFile,
    pub(crate) manifest: ManifestFile,
    pub(crate) sealed: Vec<SealedSegment>,
    pub(crate) open: VecDeque<OpenSegment>,
    /// Number and file of the last unsealed segment.
    pub(crate) newest: Option<(u32, Arc<dyn DiskFile>)>,
    pub(crate) last: Option<LogId>,
    pub(crate) chain: u32,
    pub(crate) cut_bytes: u64,
    pub(crate) removed: Vec<PathBuf>,
    pub(crate) accepted_damage: Option<String>,
    pub(crate) sealed_damage: Vec<SealedDamage>,
    /// Numbers of the sealed segments whose frames are elsewhere.
    pub(crate) evicted: BTreeSet<u32>,
    pub(crate) warnings: Vec<String>,
}

/// Recovers the log in `dir`. Without `identity` the directory must have one.
pub(crate) fn recover(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    identity: Option<LogIdentity>,
    options: &LogOptions,
    loss: Loss<'_>,
) -> Result<Recovered, StoreError> {
    let disk: &dyn Disk = &**disk;
    let log_dir = dir.join(LOG_DIR);
    if identity.is_some() {
        create_dirs(disk, dir, &log_dir)?;
    }
    let lock = DirLock::take(disk, dir)?;
    // First: a directory of a later level must stay as it is.
    ManifestFile::expect_known_level(disk, dir)?;
    let names = disk.list(&log_dir).context("list", &log_dir)?;
    let mut segments: Vec<LogIndex> =
        names.iter().filter_map(|name| parse_file_name(name)).collect();
    segments.sort_unstable();

    let has_log = has_log(disk, dir, &segments)?;
    let vote = open_vote(disk, dir, identity, has_log)?;
    let identity = vote.identity();
    let mut marks = WatermarksFile::open(disk, dir)?;
    if names.iter().any(|name| name == NEXT_NAME) {
        // It has no frame: the writer renames it before the first write.
        let path = log_dir.join(NEXT_NAME);
        disk.remove(&path).context("remove", &path)?;
    }
    disk.sync_dir(&log_dir).context("sync", &log_dir)?;

    let mut warnings = Vec::new();
    let mut sealed_damage = Vec::new();
    let mut evicted = BTreeSet::new();
    let (mut manifest, sealed) = open_manifest(
        disk,
        dir,
        identity.cluster_id,
        marks.marks().purged,
        &mut evicted,
        &mut sealed_damage,
        &mut warnings,
    )?;
    // A killed process may have made names and not synced them.
    disk.sync_dir(dir).context("sync", dir)?;
    let first_unsealed = sealed.last().map(|last| last.last_log_id.index.next());
    segments.retain(|first| first_unsealed.is_none_or(|unsealed| *first >= unsealed));

    let mut scan = Scan::after(sealed.last(), disk, &log_dir, options, identity.cluster_id);
    scan.run(&segments)?;

    // The last frame that was known to be on disk. The file may say less than the truth, never more.
    let known = marks.marks().known();
    let short = known.map(|id| id.index) > scan.last.map(|id| id.index);
    let damage = scan.damage(known, short);
    let accepted_damage = damage.as_ref().map(ToString::to_string);
    if let Some(error) = damage {
        match loss {
            Loss::Refuse => return Err(error),
            Loss::Accept => {}
            Loss::Restore(rule) => {
                let membership = known_membership(scan.membership.as_deref(), sealed.last());
                let others_lead =
                    membership.is_some_and(|known| (rule.others_can_lead)(known, identity.node_id));
                scan.mark_lost_end(dir, rule.signed, others_lead, error)?;
            }
        }
    }

    // The log is good, or its cut was decided. Only from here on is the log changed.
    marks.repair(disk)?;
    // A MANIFEST that was rebuilt has only the level of the footers.
    manifest.raise(scan.level)?;
    if short {
        // Before the cut: after a crash the watermarks must not be beyond the end of the log.
        lower_watermarks(&mut marks, scan.last)?;
    }
    let (cut_bytes, removed) = scan.cut()?;
    scan.write_again(known)?;
    let chain = scan.expected.map_or(0, |expected| expected.chain);
    Ok(Recovered {
        lock,
        identity,
        vote,
        marks,
        manifest,
        sealed,
        last: scan.last,
        chain,
        open: scan.open,
        newest: scan.newest,
        cut_bytes,
        removed,
        accepted_damage,
        sealed_damage,
        evicted,
        warnings,
    })
}

/// Whether the directory has any file that is created after the vote file.
fn has_log(disk: &dyn Disk, dir: &Path, segments: &[LogIndex]) -> Result<bool, StoreError> {
    let mut has_log = !segments.is_empty();
    for name in [MANIFEST_NAME, WATERMARKS_NAME] {
        let path = dir.join(name);
        has_log |= disk.exists(&path).context("look for", &path)?;
    }
    Ok(has_log)
}

/// Durably lowers every watermark that is beyond `last`.
fn lower_watermarks(marks: &mut WatermarksFile, last: Option<LogId>) -> Result<(), StoreError> {
    let mut lowered = marks.marks();
    lowered.flushed = last;
    lowered.committed = super::state::at_most(lowered.committed, last);
    lowered.purged = super::state::at_most(lowered.purged, last);
    marks.write(lowered)?;
    marks.sync()?;
    Ok(())
}

fn known_membership<'a>(
    frame: Option<&'a [u8]>,
    sealed: Option<&'a SealedSegment>,
) -> Option<KnownMembership<'a>> {
    let stored = sealed.map(|sealed| KnownMembership::Stored(&sealed.footer.membership));
    frame.map(KnownMembership::Frame).or(stored)
}

fn create_dirs(disk: &dyn Disk, dir: &Path, log_dir: &Path) -> Result<(), StoreError> {
    // The vote file was made after the directories were durable.
    let vote = dir.join(crate::store::paths::VOTE_NAME);
    if disk.exists(&vote).context("look for", &vote)? {
        return Ok(());
    }
    disk.create_dir_all(log_dir).context("create", log_dir)?;
    for made in [dir, log_dir] {
        let parent = made.parent().filter(|parent| !parent.as_os_str().is_empty());
        let parent = parent.unwrap_or(Path::new("."));
        disk.sync_dir(parent).context("sync", parent)?;
    }
    Ok(())
}

fn open_vote(
    disk: &dyn Disk,
    dir: &Path,
    identity: Option<LogIdentity>,
    has_log: bool,
) -> Result<VoteFile, StoreError> {
    let Some(vote) = VoteFile::open(disk, dir)? else {
        // The vote file is durable before any other file is made, so here it was lost.
        let path = dir.join(crate::store::paths::VOTE_NAME);
        return match identity {
            Some(identity) if !has_log => VoteFile::create(disk, dir, identity),
            _ => Err(StoreError::damaged(&path, 0, "there is no vote file, but there is a log")),
        };
    };
    let found = vote.identity();
    if let Some(expected) = identity {
        if found.cluster_id != expected.cluster_id {
            return Err(StoreError::OtherCluster {
                path: dir.to_path_buf(),
                found: hex(&found.cluster_id),
                expected: hex(&expected.cluster_id),
            });
        }
        if found.node_id != expected.node_id {
            return Err(StoreError::OtherNode {
                path: dir.to_path_buf(),
                found: found.node_id,
                expected: expected.node_id,
            });
        }
    }
    Ok(vote)
}

fn leaves_after_frame(frame: &Frame) -> TreeSize {
    match frame.kind {
        FrameKind::Entries => frame_end(frame.first_leaf, frame.count),
        _ => TreeSize::EMPTY,
    }
}

struct Stop {
    path: PathBuf,
    offset: u64,
    problem: String,
    end: End,
    /// First log index of the first segment without a good frame.
    remove_from: Option<LogIndex>,
    all: Vec<LogIndex>,
}

struct Scan<'a> {
    disk: &'a dyn Disk,
    log_dir: &'a Path,
    options: &'a LogOptions,
    cluster_id: [u8; 16],
    expected: Option<Expected>,
    next_number: u32,
    last: Option<LogId>,
    open: VecDeque<OpenSegment>,
    newest: Option<(u32, Arc<dyn DiskFile>)>,
    /// Upper bound of the tree size after the last good frame.
    reach: TreeSize,
    /// The last membership frame behind the sealed segments.
    membership: Option<Bytes>,
    /// The highest level that a frame after the sealed segments names.
    level: FormatLevel,
    stop: Option<Stop>,
}

impl<'a> Scan<'a> {
    /// A scan that begins after the last sealed segment, or at the start of the log if there is none.
    fn after(
        sealed: Option<&SealedSegment>,
        disk: &'a dyn Disk,
        log_dir: &'a Path,
        options: &'a LogOptions,
        cluster_id: [u8; 16],
    ) -> Self {
        Scan {
            disk,
            log_dir,
            options,
            cluster_id,
            expected: sealed.map(|last| Expected::after(last.last_log_id, last.last_chain)),
            next_number: sealed.map_or(0, |last| last.number + 1),
            last: sealed.map(|last| last.last_log_id),
            open: VecDeque::new(),
            newest: None,
            reach: sealed.map_or(TreeSize::EMPTY, |last| last.footer.end_size),
            membership: None,
            level: FormatLevel::BASE,
            stop: None,
        }
    }

    /// The damage that the scan has found, if any. A torn end counts as damage only if the log is `short`: it ends
    /// before `known`, the last frame that was known to be on disk.
    fn damage(&self, known: Option<LogId>, short: bool) -> Option<StoreError> {
        if let Some(stop) = &self.stop {
            let damaged = |problem| Some(StoreError::damaged(&stop.path, stop.offset, problem));
            match &stop.end {
                End::Damaged(reason) => return damaged(reason.clone()),
                End::Torn if short => {
                    return damaged(format!(
                        "{}, and the log was known to be on disk up to {}",
                        stop.problem,
                        show(known)
                    ));
                }
                _ => {}
            }
        }
        if !short {
            return None;
        }
        let (path, offset) = match self.open.back() {
            Some(open) => (file_path(self.log_dir, open.first), u64::from(open.end())),
            None => (self.log_dir.to_path_buf(), 0),
        };
        let reason = format!(
            "the log ends at {}, it was known to be on disk up to {}",
            show(self.last),
            show(known)
        );
        Some(StoreError::damaged(&path, offset, reason))
    }

    /// Prepares to cut a damaged end that a leader will send again: keeps a copy of it, and marks the directory.
    ///
    /// # Errors
    /// Returns `error` if the other members cannot elect a leader, or if the log never reached the `signed` size.
    fn mark_lost_end(
        &self,
        dir: &Path,
        signed: TreeSize,
        others_lead: bool,
        error: StoreError,
    ) -> Result<(), StoreError> {
        let disk = self.disk;
        // An earlier start proved for this tree that the log reached it; its cut may have removed the proof.
        let marked = lost_end::is_marked(disk, dir)?;
        let shown = lost_end::marked_size(disk, dir)? == Some(signed);
        if !others_lead || !shown && self.reach_with_lost()? < signed {
            return Err(error);
        }
        if let Some(first) = self.stopped_in() {
            lost_end::copy_to_damaged(disk, dir, self.log_dir, first, marked)?;
        }
        // Crash here: the log is as it was, and `damaged/` has a copy of its end.
        lost_end::mark(disk, dir, signed, &error.to_string())?;
        // Crash here: the log is as it was, and the node does not vote until a leader has confirmed it.
        Ok(())
    }

    fn run(&mut self, segments: &[LogIndex]) -> Result<(), StoreError> {
        for (i, first) in segments.iter().enumerate() {
            let next = segments.get(i + 1).copied();
            self.scan_segment(*first, next)?;
            if let Some(stop) = &mut self.stop {
                stop.all = segments.to_vec();
                break;
            }
        }
        Ok(())
    }

    fn stop(
        &mut self,
        path: &Path,
        offset: u64,
        problem: String,
        end: End,
        remove: Option<LogIndex>,
    ) {
        self.stop = Some(Stop {
            path: path.to_path_buf(),
            offset,
            problem,
            end,
            remove_from: remove,
            all: Vec::new(),
        });
    }

    fn scan_segment(&mut self, first: LogIndex, next: Option<LogIndex>) -> Result<(), StoreError> {
        let path = file_path(self.log_dir, first);
        let file = self.disk.open(&path, Open::READ_WRITE).context("open", &path)?;
        // After a failed sync the page cache has bytes that the device does not have: drop them, and read the device.
        file.sync_data().context("sync", &path)?;
        file.drop_cache();
        let length = file.len().context("read", &path)?;
        let mut scanner = Scanner::new(&file, length.min(u64::from(u32::MAX)));
        let start = scanner.bytes(0, SEGMENT_HEADER_LENGTH).context("read", &path)?;
        let expected = self.expected.unwrap_or(Expected { index: first, term: 0, chain: 0 });
        let header = match SegmentHeader::parse(&start) {
            Ok(header) => header,
            Err(SegmentError::Newer { found }) => {
                return Err(StoreError::NewerFormat { path, found, supported: SEGMENT_FORMAT });
            }
            Err(SegmentError::Blank) if next.is_none() && first == expected.index => {
                // An earlier crash: the file got its name, but the first group is missing or torn.
                let problem = "the segment header was never written".to_owned();
                let group = self.options.group_bytes_max;
                let end = classify_end(&mut scanner, 0, expected, &problem, group);
                let end = match end.context("read", &path)? {
                    End::Clean => End::Torn,
                    end => end,
                };
                self.stop(&path, 0, problem, end, Some(first));
                return Ok(());
            }
            Err(error) => {
                self.stop(
                    &path,
                    0,
                    error.to_string(),
                    End::Damaged(error.to_string()),
                    Some(first),
                );
                return Ok(());
            }
        };
        if header.cluster_id != self.cluster_id {
            return Err(StoreError::OtherCluster {
                path,
                found: hex(&header.cluster_id),
                expected: hex(&self.cluster_id),
            });
        }
        let wanted = SegmentHeader {
            number: self.next_number,
            first_log_index: expected.index,
            cluster_id: self.cluster_id,
            previous_chain: expected.chain,
        };
        if header != wanted || first != expected.index {
            let problem = format!("segment header is {header:?}, allowed {wanted:?}");
            self.stop(&path, 0, problem.clone(), End::Damaged(problem), Some(first));
            return Ok(());
        }
        let open = self.scan_frames(&path, &mut scanner, &header, expected, next)?;
        if open.frames.is_empty() {
            // The header and the first frames are written at once, so the rest of this group is missing.
            if let Some(stop) = &mut self.stop {
                stop.remove_from = Some(first);
                stop.offset = 0;
                if stop.end == End::Clean {
                    stop.end = End::Torn;
                }
            }
            return Ok(());
        }
        self.next_number += 1;
        self.newest = Some((header.number, file));
        self.open.push_back(open);
        Ok(())
    }

    fn scan_frames(
        &mut self,
        path: &Path,
        scanner: &mut Scanner,
        header: &SegmentHeader,
        mut expected: Expected,
        next: Option<LogIndex>,
    ) -> Result<OpenSegment, StoreError> {
        let mut open = OpenSegment::new(header);
        let mut offset = SEGMENT_HEADER_LENGTH as u64;
        // In a segment with a successor, only a footer, or part of one, follows the last frame.
        while next != Some(expected.index) {
            let (problem, unreadable) = match scanner.frame(offset).context("read", path)? {
                Err(FrameError::Newer(newer)) => return Err(StoreError::newer(path, newer)),
                Err(error) => (error.to_string(), error == FrameError::Unreadable),
                Ok(found) => match expected.check(&found) {
                    Err(problem) => (problem, false),
                    Ok(()) => {
                        let id = found.frame.log_id;
                        open.push(FrameMeta {
                            term: id.term,
                            chain: found.chain,
                            offset: offset as u32,
                            length: found.length as u32,
                            count: found.frame.count,
                        });
                        self.reach = self.reach.max(leaves_after_frame(&found.frame));
                        if found.frame.kind == FrameKind::Membership {
                            self.membership = Some(found.frame.public.clone());
                        }
                        self.level = found.frame.level().unwrap_or(self.level).max(self.level);
                        expected = Expected::after(id, found.chain);
                        self.last = Some(id);
                        self.expected = Some(expected);
                        offset += found.length as u64;
                        continue;
                    }
                },
            };
            let problem = format!("frame {}: {problem}", expected.index);
            let end = if next.is_some() || unreadable {
                // Not torn: synced before the next segment began, or unreadable, which a power cut does not cause.
                End::Damaged(problem.clone())
            } else {
                let group = self.options.group_bytes_max;
                classify_end(scanner, offset, expected, &problem, group).context("read", path)?
            };
            self.stop(path, offset, problem, end, next);
            break;
        }
        Ok(open)
    }

    /// First log index of the segment where the good frames end, if anything follows them.
    fn stopped_in(&self) -> Option<LogIndex> {
        let name = self.stop.as_ref()?.path.file_name()?;
        parse_file_name(name.to_str()?)
    }

    /// The tree size that the log once reached, going by everything in its files that still looks like a frame.
    fn reach_with_lost(&self) -> Result<TreeSize, StoreError> {
        let (Some(stop), Some(first)) = (&self.stop, self.stopped_in()) else {
            return Ok(self.reach);
        };
        let missing = self.last.map_or(LogIndex(0), |last| last.index.next());
        let offset = stop.offset.max(SEGMENT_HEADER_LENGTH as u64);
        let behind = lost_end::reach_behind(self.disk, self.log_dir, first, offset, missing)?;
        Ok(self.reach.max(behind))
    }

    /// Removes everything behind the last good frame. Returns the bytes cut and the files removed.
    fn cut(&mut self) -> Result<(u64, Vec<PathBuf>), StoreError> {
        let Some(stop) = self.stop.take() else {
            return Ok((0, Vec::new()));
        };
        let mut removed = Vec::new();
        let mut cut_bytes = 0;
        let kept = self
            .open
            .back()
            .map(|open| (file_path(self.log_dir, open.first), u64::from(open.end())));
        if let Some(from) = stop.remove_from {
            // The last segment that stays may end in a footer, or part of one, without a MANIFEST record. It must end
            // in zeros now: the next start would take the footer for a damaged frame.
            if let (Some((path, end)), Some((_, file))) = (&kept, &self.newest)
                && *path != stop.path
            {
                // Crash here: the next segment still exists, so the next start does not read behind these frames.
                cut_bytes += zero_behind(file, path, *end)?;
            }
            for first in stop.all.iter().rev().filter(|first| **first >= from) {
                let path = file_path(self.log_dir, *first);
                let file = self.disk.open(&path, Open::READ).context("open", &path)?;
                cut_bytes += content(&file, 0).context("read", &path)?;
                // Crash here: the log is longer, but without a hole, because the last segment goes first.
                self.disk.remove(&path).context("remove", &path)?;
                self.disk.sync_dir(self.log_dir).context("sync", self.log_dir)?;
                removed.push(path);
            }
        }
        let Some((_, file)) = &self.newest else {
            return Ok((cut_bytes, removed));
        };
        if stop.end != End::Clean && kept.is_some_and(|(path, _)| path == stop.path) {
            // Crash here: some sectors are zero, others are not. The next start finds a torn end and cuts it.
            cut_bytes += zero_behind(file, &stop.path, stop.offset)?;
        }
        Ok((cut_bytes, removed))
    }
}

impl Scan<'_> {
    /// Writes the frames behind `known` again, in place. `known` is the last frame that was known to be on disk.
    ///
    /// The process before may have ended after a failed sync. Then the system takes the frames in its cache for
    /// written: they can be read, but no sync makes them durable, and a power cut would leave a hole in front of
    /// acknowledged frames. Crash here: nothing changes, the bytes are the same.
    fn write_again(&self, known: Option<LogId>) -> Result<(), StoreError> {
        for open in &self.open {
            let known_here =
                known.map_or(0, |known| (known.index.0 + 1).saturating_sub(open.first.0));
            let path = file_path(self.log_dir, open.first);
            // One file at a time: there may be more unsealed segments than a process may have open files.
            let file = (self.disk.open(&path, Open::READ_WRITE)).context("open", &path)?;
            let Some(first) = open.frames.get(known_here as usize) else {
                file.sync_all().context("sync", &path)?;
                continue;
            };
            // The header is written with the first frame.
            let mut at = if known_here == 0 { 0 } else { u64::from(first.offset) };
            let end = u64::from(open.end());
            let mut piece = vec![0; MIB.min((end - at) as usize)];
            while at < end {
                let length = piece.len().min((end - at) as usize);
                let piece = &mut piece[..length];
                file.read_exact_at(piece, at).context("read", &path)?;
                file.write_all_at(piece, at).context("write", &path)?;
                at += length as u64;
            }
            file.sync_all().context("sync", &path)?;
        }
        Ok(())
    }
}

/// Zeroes a file from `offset` to its end, durably. Returns how many of these bytes had content.
fn zero_behind(file: &Arc<dyn DiskFile>, path: &Path, offset: u64) -> Result<u64, StoreError> {
    let length = file.len().context("read", path)?;
    let cut_bytes = content(file, offset).context("read", path)?;
    file.zero_range(offset, length.saturating_sub(offset)).context("zero", path)?;
    file.sync_all().context("sync", path)?;
    Ok(cut_bytes)
}

/// Bytes from `offset` to the last one that is not zero.
fn content(file: &Arc<dyn DiskFile>, offset: u64) -> std::io::Result<u64> {
    Ok(Scanner::new(file, file.len()?).content_end(offset)? - offset)
}
