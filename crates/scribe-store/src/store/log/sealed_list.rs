//! Finds the sealed segments of a log, by the MANIFEST or, if it is missing or damaged, by the footers.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use super::evicted::read_evicted;
use super::files::manifest::{ManifestFile, ManifestRecord, Replay};
use super::options::SealedDamage;
use super::state::show;
use crate::bulk_hash::BulkHasher;
use crate::compress::file::{compressed_length, open_plain};
use crate::limits::MIB;
use crate::store::error::{IoContext, StoreError};
use crate::store::paths::{
    EVICTED_ENDING, INCOMING_DIR, LOG_DIR, MANIFEST_NAME, evicted_path, file_path, parse_file_name,
};
use crate::store::segment::erased::is_filtered;
use crate::store::segment::footer::read_footer;
use crate::store::segment::format::{SEGMENT_HEADER_LENGTH, SealedSegment};
use crate::store::segment::frame::{LogId, LogIndex};
use crate::store::segment::reader::Scanner;
use crate::world::disk::Disk;

/// Reads or rebuilds the MANIFEST.
///
/// Purged frames and compressed files have a durable record. So a MANIFEST that ends before them is damaged, not torn.
pub(crate) fn open_manifest(
    disk: &dyn Disk,
    dir: &Path,
    cluster_id: [u8; 16],
    purged: Option<LogId>,
    evicted: &mut BTreeSet<u32>,
    damage: &mut Vec<SealedDamage>,
    warnings: &mut Vec<String>,
) -> Result<(ManifestFile, Vec<SealedSegment>), StoreError> {
    let log_dir = dir.join(LOG_DIR);
    let (file, replay) = ManifestFile::replay(disk, dir, cluster_id)?;
    let damaged = match replay {
        Replay::Good { records, cut_bytes } => {
            if cut_bytes > 0 {
                warnings.push(format!("MANIFEST: a torn last record of {cut_bytes} bytes was cut"));
            }
            match file {
                Some(file) => {
                    let sealed = replay_sealed(disk, dir, records, evicted, damage)?;
                    let lacking = if !has_all_purged(&sealed, purged) {
                        format!("{}, up to which the log was purged", show(purged))
                    } else if !has_all_compressed(disk, &log_dir, &sealed)? {
                        "a packed segment".to_owned()
                    } else {
                        return Ok((file, sealed));
                    };
                    warnings.push(format!(
                        "MANIFEST: it ends before {lacking}: rebuilt from the footers"
                    ));
                    damage.clear();
                    evicted.clear();
                    true
                }
                None => false,
            }
        }
        Replay::Missing => false,
        Replay::Damaged { offset } => {
            warnings.push(format!("MANIFEST: damaged at byte {offset}, rebuilt from the footers"));
            true
        }
    };
    let segments = own_segments(disk, &log_dir)?;
    let mut names = segments.clone();
    names.extend(evicted_segments(disk, &log_dir)?);
    names.sort_unstable();
    names.dedup();
    let mut sealed: Vec<SealedSegment> = Vec::new();
    for first in &names {
        let path = file_path(&log_dir, *first);
        let found = match read_footer(disk, &path)? {
            Ok(found) => found,
            Err(_) => match read_evicted(disk, &evicted_path(&log_dir, *first))? {
                Some(found) => {
                    evicted.insert(found.number);
                    SealedSegment { sparse: Arc::default(), ..found }
                }
                None => break,
            },
        };
        // A segment that this node sealed has a successor, because the footer is written after that. An installed
        // segment may be the last one. Then the hash of its body tells a footer from a value that looks like one.
        if segments.last() == Some(first) && !body_matches(disk, &path, &found)? {
            break;
        }
        let expected = sealed.last().map(|last| last.last_log_id.index.next());
        let follows = expected.unwrap_or(*first) == found.first_log_index
            && found.number as usize == sealed.len();
        if found.cluster_id != cluster_id || found.first_log_index != *first || !follows {
            break;
        }
        sealed.push(found);
    }
    if !has_all_purged(&sealed, purged) {
        let reason = format!(
            "the log was purged up to {}, but MANIFEST and footers list segments only up to {}",
            show(purged),
            show(sealed.last().map(|last| last.last_log_id))
        );
        let path = dir.join(crate::store::paths::MANIFEST_NAME);
        return Err(StoreError::damaged(&path, 0, reason));
    }
    // Recovery would take such a file for a damaged end of the log, which may be cut.
    if !has_all_compressed(disk, &log_dir, &sealed)? {
        let reason = format!(
            "MANIFEST and footers list segments only up to {}, but a later one is sealed and packed",
            show(sealed.last().map(|last| last.last_log_id))
        );
        return Err(StoreError::damaged(&dir.join(MANIFEST_NAME), 0, reason));
    }
    let records: Vec<ManifestRecord> =
        sealed.iter().cloned().map(|s| ManifestRecord::Sealed(Box::new(s))).collect();
    let file = ManifestFile::create(disk, dir, cluster_id, &records, damaged)?;
    Ok((file, sealed))
}

fn has_all_purged(sealed: &[SealedSegment], purged: Option<LogId>) -> bool {
    let end = sealed.last().map(|last| last.last_log_id.index);
    purged.map(|purged| purged.index) <= end
}

fn has_all_compressed(
    disk: &dyn Disk,
    log_dir: &Path,
    sealed: &[SealedSegment],
) -> Result<bool, StoreError> {
    let end = sealed.last().map(|last| last.last_log_id.index);
    for first in own_segments(disk, log_dir)?.into_iter().filter(|first| Some(*first) > end) {
        let path = file_path(log_dir, first);
        if compressed_length(disk, &path).context("read", &path)?.is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

fn replay_sealed(
    disk: &dyn Disk,
    dir: &Path,
    records: Vec<ManifestRecord>,
    evicted: &mut BTreeSet<u32>,
    damage: &mut Vec<SealedDamage>,
) -> Result<Vec<SealedSegment>, StoreError> {
    let log_dir = dir.join(LOG_DIR);
    let mut sealed: Vec<SealedSegment> = Vec::new();
    let mut installed = Vec::new();
    for record in records {
        let found = match record {
            ManifestRecord::Sealed(found) => vec![*found],
            ManifestRecord::Installed(found) => {
                if let (Some(first), Some(last)) = (found.first(), found.last()) {
                    installed.push((first.first_log_index, last.last_log_id.index));
                }
                found
            }
        };
        for found in found {
            let next = sealed.last().map(|last| (last.number + 1, last.last_log_id.index.next()));
            if next.is_some_and(|next| next != (found.number, found.first_log_index)) {
                let path = dir.join(MANIFEST_NAME);
                let reason = format!("segment {} does not follow the one before", found.number);
                return Err(StoreError::damaged(&path, 0, reason));
            }
            sealed.push(found);
        }
    }
    // Finishes the renames of an install that a crash interrupted.
    name_installed(disk, dir, &sealed, &installed, &own_segments(disk, &log_dir)?)?;
    let mut only_footers = BTreeSet::from_iter(evicted_segments(disk, &log_dir)?);
    for first in own_segments(disk, &log_dir)? {
        only_footers.remove(&first);
    }
    for known in &mut sealed {
        // That footer was synced before the frames were deleted. Its first reader checks it, and so does the scrubber.
        if only_footers.contains(&known.first_log_index) {
            evicted.insert(known.number);
            continue;
        }
        let path = file_path(&log_dir, known.first_log_index);
        // The MANIFEST has the segment's hash, so a damaged file does not stop the start: it is fetched again. This
        // release wrote the record, so a footer of a later format is damage, too.
        let reason = match read_footer(disk, &path).or_else(footer_of_a_newer_release)? {
            Ok(found) => {
                let same =
                    SealedSegment { sparse: known.sparse.clone(), ..found.clone() } == *known;
                if same {
                    known.sparse = found.sparse;
                    continue;
                }
                "the footer is not the one in the MANIFEST".to_owned()
            }
            Err(reason) => reason,
        };
        let left = read_evicted(disk, &evicted_path(&log_dir, known.first_log_index))?;
        if left.is_some_and(|left| left.is_same(known)) {
            evicted.insert(known.number);
            continue;
        }
        damage.push(SealedDamage { segment: known.number, reason });
    }
    Ok(sealed)
}

fn footer_of_a_newer_release(
    error: StoreError,
) -> Result<Result<SealedSegment, String>, StoreError> {
    match error {
        StoreError::NewerFormat { .. } => {
            Ok(Err("the footer says it is of a later release".into()))
        }
        other => Err(other),
    }
}

/// Whether the footer belongs to the body in front of it: by its SHA-256, or after an erasure by the frames.
fn body_matches(disk: &dyn Disk, path: &Path, footer: &SealedSegment) -> Result<bool, StoreError> {
    let file = open_plain(disk, path).context("open", path)?;
    let mut scanner = Scanner::new(&file, footer.body_length);
    let mut sha = BulkHasher::default();
    let mut at = 0;
    while at < footer.body_length {
        let piece = scanner.bytes(at, MIB).context("read", path)?;
        if piece.is_empty() {
            return Ok(false);
        }
        sha.update(&piece);
        at += piece.len() as u64;
    }
    if sha.finish() == footer.body_sha256 {
        return Ok(true);
    }
    let (mut at, mut last, mut was_filtered) = (SEGMENT_HEADER_LENGTH as u64, None, false);
    while let Ok(found) = scanner.frame(at).context("read", path)? {
        was_filtered = was_filtered || is_filtered(&found.frame);
        (at, last) = (at + found.length as u64, Some((found.frame.log_id, found.chain)));
    }
    let ends_here = at == footer.body_length;
    Ok(was_filtered && ends_here && last == Some((footer.last_log_id, footer.last_chain)))
}

/// The segments in a directory, by first log index, ascending.
pub(crate) fn own_segments(disk: &dyn Disk, log_dir: &Path) -> Result<Vec<LogIndex>, StoreError> {
    let names = disk.list(log_dir).context("list", log_dir)?;
    let mut own: Vec<LogIndex> = names.iter().filter_map(|n| parse_file_name(n)).collect();
    own.sort_unstable();
    Ok(own)
}

/// The segments in a directory that were evicted, by first log index.
fn evicted_segments(disk: &dyn Disk, log_dir: &Path) -> Result<Vec<LogIndex>, StoreError> {
    let names = disk.list(log_dir).context("list", log_dir)?;
    let segment = |name: &String| {
        let first = name.strip_suffix(EVICTED_ENDING)?;
        parse_file_name(&format!("{first}.seg"))
    };
    Ok(names.iter().filter_map(segment).collect())
}

/// Renames installed segments from `incoming/` into `log/`, and removes the files of the frames they replaced: those
/// of `old_files` that are in the installed `ranges` of log indexes. Call it again until it succeeds.
pub(crate) fn name_installed(
    disk: &dyn Disk,
    dir: &Path,
    sealed: &[SealedSegment],
    ranges: &[(LogIndex, LogIndex)],
    old_files: &[LogIndex],
) -> Result<(), StoreError> {
    let log_dir = dir.join(LOG_DIR);
    let incoming = dir.join(INCOMING_DIR);
    let mut changed = false;
    let staged = if disk.exists(&incoming).context("look for", &incoming)? {
        own_segments(disk, &incoming)?
    } else {
        Vec::new()
    };
    for first in staged {
        let at = sealed.binary_search_by_key(&first, |segment| segment.first_log_index);
        let Some(segment) = at.ok().and_then(|at| sealed.get(at)) else {
            continue; // fetched, not installed
        };
        let (from, to) = (file_path(&incoming, first), file_path(&log_dir, first));
        let footer_is = |path: &Path, same: bool| -> Result<bool, StoreError> {
            Ok(read_footer(disk, path)?.is_ok_and(|found| found.is_same(segment) == same))
        };
        changed = true;
        if footer_is(&to, true)? || footer_is(&from, false)? {
            // `log/` has this segment already, or this is another one. With a damaged footer it is kept: the only
            // copy.
            disk.remove(&from).context("remove", &from)?;
        } else {
            disk.rename(&from, &to).context("rename", &from)?;
        }
    }
    let replaced = |first: &LogIndex| {
        sealed.binary_search_by_key(first, |segment| segment.first_log_index).is_err()
            && ranges.iter().any(|(low, high)| low <= first && first <= high)
    };
    for first in old_files.iter().filter(|f| replaced(f)) {
        let path = file_path(&log_dir, *first);
        disk.remove(&path).context("remove", &path)?;
        changed = true;
    }
    if changed {
        disk.sync_dir(&log_dir).context("sync", &log_dir)?;
        if disk.exists(&incoming).context("look for", &incoming)? {
            disk.sync_dir(&incoming).context("sync", &incoming)?;
        }
    }
    Ok(())
}
