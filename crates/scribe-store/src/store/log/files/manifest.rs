//! `MANIFEST`: one record for each event of a segment. Byte map in `docs/format-log.md`.
//!
//! It decides which segments are sealed, but has the only copy of nothing: a record lost at the end of the file is
//! written again when its step is repeated, and a damaged file is rebuilt from the footers.
//!
//! Its magic names the highest format level in the directory. Every version reads it before it changes the log.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::ledger::level::{FormatLevel, NewerLevel};
use crate::limits::MIB;
use crate::store::damage::Damage;
use crate::store::error::{IoContext, StoreError};
use crate::store::paths::MANIFEST_NAME;
use crate::store::segment::format::SealedSegment;
use crate::world::disk::{Disk, DiskFile, Open, read_around};

const TEMPORARY_NAME: &str = "MANIFEST.new";
const DAMAGED_NAME: &str = "MANIFEST.damaged";
const MAGIC: &[u8; 8] = b"SCRMANI1";
const HEADER_LENGTH: usize = 32;
const RECORD_HEADER_LENGTH: usize = 16;
const FORMAT: u32 = 1;
/// A list of segments, some 400 bytes each: far more than one install needs.
const RECORD_LENGTH_MAX: usize = 256 * MIB;

/// One record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ManifestRecord {
    /// A segment is sealed: its footer, its tree hashes and its index entries are durable.
    Sealed(Box<SealedSegment>),
    /// Fetched segments replaced every unsealed frame of this node: the same as one [`ManifestRecord::Sealed`] for
    /// each, all at once. Their files are in `log/`, or after a crash still in `incoming/`.
    Installed(Vec<SealedSegment>),
}

impl ManifestRecord {
    fn encode(&self) -> Vec<u8> {
        let (kind, payload) = match self {
            Self::Sealed(sealed) => (1, sealed.encode_summary().to_vec()),
            Self::Installed(segments) => (5, encode_list(segments)),
        };
        let mut bytes = vec![0; RECORD_HEADER_LENGTH];
        bytes[..4].copy_from_slice(&(payload.len() as u32).to_be_bytes());
        bytes[4] = kind;
        bytes[5] = FORMAT as u8;
        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes[..12]), &payload);
        bytes[12..16].copy_from_slice(&crc.to_be_bytes());
        bytes.extend_from_slice(&payload);
        bytes.resize(bytes.len().next_multiple_of(8), 0);
        bytes
    }

    /// Parses the first record of `bytes`. `None` if it is damaged; `Err` is the version of a later release.
    fn parse(bytes: &[u8]) -> Result<Option<(Self, usize)>, u32> {
        let Some(header) = bytes.first_chunk::<RECORD_HEADER_LENGTH>() else {
            return Ok(None);
        };
        let u32_at = |at| crate::codec::u32_at(header, at).unwrap_or_default();
        let length = u32_at(0) as usize;
        if length > RECORD_LENGTH_MAX {
            return Ok(None);
        }
        let total = (RECORD_HEADER_LENGTH + length).next_multiple_of(8);
        let Some(payload) = bytes.get(RECORD_HEADER_LENGTH..RECORD_HEADER_LENGTH + length) else {
            return Ok(None);
        };
        let crc = crc32c::crc32c_append(crc32c::crc32c(&header[..12]), payload);
        if u32_at(12) != crc || bytes.len() < total {
            return Ok(None);
        }
        let version = u32::from(header[5]);
        if version > FORMAT || header[4] > 5 {
            return Err(version.max(FORMAT + 1));
        }
        let parse = || -> Option<Self> {
            match header[4] {
                1 => {
                    let sealed = SealedSegment::parse_summary(payload).ok()?;
                    Some(Self::Sealed(Box::new(sealed)))
                }
                5 => parse_list(payload).map(Self::Installed),
                _ => None,
            }
        };
        Ok(parse().map(|record| (record, total)))
    }
}

fn pair(segment: u32, generation: u32) -> Vec<u8> {
    [segment.to_be_bytes(), generation.to_be_bytes()].concat()
}

fn encode_list(segments: &[SealedSegment]) -> Vec<u8> {
    let mut out = pair(segments.len() as u32, 0);
    for segment in segments {
        let summary = segment.encode_summary();
        out.extend_from_slice(&pair(summary.len() as u32, 0));
        out.extend_from_slice(&summary);
    }
    out
}

fn parse_list(payload: &[u8]) -> Option<Vec<SealedSegment>> {
    let (count, mut rest) = parse_pair(payload)?;
    let mut segments = Vec::new();
    for _ in 0..count {
        let (length, tail) = parse_pair(rest)?;
        let (summary, tail) = tail.split_at_checked(length as usize)?;
        segments.push(SealedSegment::parse_summary(summary).ok()?);
        rest = tail;
    }
    rest.is_empty().then_some(segments)
}

fn parse_pair(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (head, rest) = bytes.split_first_chunk::<8>()?;
    let [a, b, c, d, 0, 0, 0, 0] = *head else {
        return None;
    };
    Some((u32::from_be_bytes([a, b, c, d]), rest))
}

/// The highest level of the segments that these records name.
fn level_of(records: &[ManifestRecord]) -> FormatLevel {
    let last = records.iter().filter_map(|record| match record {
        ManifestRecord::Sealed(sealed) => Some(&**sealed),
        ManifestRecord::Installed(segments) => segments.last(),
    });
    last.map(|sealed| sealed.footer.level).max().unwrap_or(FormatLevel::BASE)
}

/// The level that a MANIFEST names in its magic; the lowest if the magic is damaged.
///
/// # Errors
/// A later version wrote the file.
fn level_in(bytes: &[u8]) -> Result<FormatLevel, NewerLevel> {
    let digit = match bytes.strip_prefix(&MAGIC[..7]) {
        Some([digit @ b'2'..=b'9', ..]) => u32::from(digit - b'0'),
        _ => return Ok(FormatLevel::BASE),
    };
    let number = bytes.get(24..).and_then(<[u8]>::first_chunk).filter(|_| digit == 9);
    FormatLevel::of_version(number.map_or(0, |number| u32::from_be_bytes(*number)).max(digit))
}

/// The later level that a whole header names. A changed digit is damage: every level keeps the header's layout.
pub fn later_level_in(bytes: &[u8]) -> Option<NewerLevel> {
    let (fields, crc) = bytes.get(..HEADER_LENGTH)?.split_at(28);
    level_in(bytes).err().filter(|_| crc == crc32c::crc32c(fields).to_be_bytes())
}

fn encode_header(cluster_id: [u8; 16], level: FormatLevel) -> [u8; HEADER_LENGTH] {
    let mut bytes = [0; HEADER_LENGTH];
    bytes[..7].copy_from_slice(&MAGIC[..7]);
    bytes[7] = level.digit();
    bytes[8..24].copy_from_slice(&cluster_id);
    if level.is_recorded() {
        bytes[24..28].copy_from_slice(&level.get().to_be_bytes());
    }
    let crc = crc32c::crc32c(&bytes[..28]);
    bytes[28..].copy_from_slice(&crc.to_be_bytes());
    bytes
}

/// Checks a whole MANIFEST for the audit. Stricter than an open, which cuts a damaged last record.
pub fn check_bytes(bytes: &[u8], cluster_id: [u8; 16]) -> Result<Vec<ManifestRecord>, Damage> {
    let damage = |offset: usize, reason: String| Damage {
        path: MANIFEST_NAME.into(),
        offset: offset as u64,
        reason,
    };
    let level = level_in(bytes).unwrap_or(FormatLevel::BASE);
    let header = encode_header(cluster_id, level);
    if bytes.get(..HEADER_LENGTH) != Some(&header) {
        let good = bytes.iter().zip(&header).take_while(|(a, b)| a == b);
        return Err(damage(good.count(), "the header is not that of this ledger".to_owned()));
    }
    let mut records = Vec::new();
    let mut at = HEADER_LENGTH;
    while at < bytes.len() {
        let number = records.len();
        match ManifestRecord::parse(&bytes[at..]) {
            Ok(Some((record, length))) => {
                let encoded = record.encode();
                let stored = &bytes[at..at + length];
                if encoded != stored {
                    let good = encoded.iter().zip(stored).take_while(|(a, b)| a == b);
                    let reason = format!("record {number} has bytes it must not have");
                    return Err(damage(at + good.count(), reason));
                }
                records.push(record);
                at += length;
            }
            Ok(None) => return Err(damage(at, format!("record {number} is damaged"))),
            Err(version) => {
                let reason = format!("record {number} is of version {version}, allowed {FORMAT}");
                return Err(damage(at, reason));
            }
        }
    }
    Ok(records)
}

#[derive(Debug)]
pub(crate) enum Replay {
    /// All records; a torn last one was cut.
    Good { records: Vec<ManifestRecord>, cut_bytes: u64 },
    /// No file, or a file without a header.
    Missing,
    /// Damaged before its end.
    Damaged { offset: u64 },
}

/// The open file.
#[derive(Debug)]
pub struct ManifestFile {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    length: u64,
    cluster_id: [u8; 16],
    level: FormatLevel,
}

impl ManifestFile {
    /// Refuses a MANIFEST of a later level. Leaves every other trouble with the file to [`Self::replay`].
    pub(crate) fn expect_known_level(disk: &dyn Disk, dir: &Path) -> Result<(), StoreError> {
        let (path, mut header) = (dir.join(MANIFEST_NAME), [0; HEADER_LENGTH]);
        if !disk.exists(&path).context("look for", &path)? {
            return Ok(());
        }
        let file = disk.open(&path, Open::READ).context("open", &path)?;
        let length = HEADER_LENGTH.min(file.len().context("read", &path)? as usize);
        read_around(&*file, &mut header[..length], 0, &mut Vec::new()).context("read", &path)?;
        level_in(&header).map(drop).map_err(|newer| StoreError::newer(&path, newer))
    }

    /// The highest format level in the directory.
    pub(crate) fn level(&self) -> FormatLevel {
        self.level
    }

    /// Reads the file and cuts a torn last record. Changes nothing else.
    pub(crate) fn replay(
        disk: &dyn Disk,
        dir: &Path,
        cluster_id: [u8; 16],
    ) -> Result<(Option<Self>, Replay), StoreError> {
        let path = dir.join(MANIFEST_NAME);
        if !disk.exists(&path).context("look for", &path)? {
            return Ok((None, Replay::Missing));
        }
        let file = disk.open(&path, Open::READ_WRITE).context("open", &path)?;
        let mut bytes = vec![0; file.len().context("read", &path)? as usize];
        let mut gone = Vec::new();
        read_around(&*file, &mut bytes, 0, &mut gone).context("read", &path)?;
        if let Some(gone) = gone.first() {
            // An unreadable record is never a torn one: it must not be cut.
            return Ok((None, Replay::Damaged { offset: gone.start }));
        }
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok((None, Replay::Missing));
        }
        let level = level_in(&bytes).map_err(|newer| StoreError::newer(&path, newer))?;
        if bytes.get(..HEADER_LENGTH) != Some(&encode_header(cluster_id, level)) {
            return Ok((None, Replay::Damaged { offset: 0 }));
        }
        let mut records = Vec::new();
        let mut at = HEADER_LENGTH;
        let parse = |at: usize| {
            ManifestRecord::parse(bytes.get(at..).unwrap_or_default()).map_err(|found| {
                StoreError::NewerFormat { path: path.clone(), found, supported: FORMAT }
            })
        };
        let mut last = at..at;
        while let Some((record, length)) = parse(at)? {
            records.push(record);
            last = at..at + length;
            at += length;
        }
        for later in (at + 8..bytes.len()).step_by(8) {
            if parse(later)?.is_some() {
                return Ok((None, Replay::Damaged { offset: at as u64 }));
            }
        }
        let cut_bytes = (bytes.len() - at) as u64;
        if cut_bytes > 0 {
            // Crash here: the torn record, or part of it. The next start cuts it again.
            file.set_len(at as u64).context("cut", &path)?;
        }
        // The records may be only in the page cache. Write the last one again, not just sync it: after a failed sync
        // of the process before, the system takes its cache for written. Crash here: the bytes are the same.
        file.write_all_at(bytes.get(last.clone()).unwrap_or_default(), last.start as u64)
            .context("write", &path)?;
        if level.is_recorded() {
            // The same for the header: it is the only other place that is written after the file was made.
            file.write_all_at(&bytes[..HEADER_LENGTH], 0).context("write", &path)?;
        }
        file.sync_all().context("sync", &path)?;
        let manifest = Self { file, path, length: at as u64, cluster_id, level };
        Ok((Some(manifest), Replay::Good { records, cut_bytes }))
    }

    /// Replaces the MANIFEST by a new file with these records. With `keep_old` the old file is kept beside it.
    pub(crate) fn create(
        disk: &dyn Disk,
        dir: &Path,
        cluster_id: [u8; 16],
        records: &[ManifestRecord],
        keep_old: bool,
    ) -> Result<Self, StoreError> {
        let path = dir.join(MANIFEST_NAME);
        let temporary = dir.join(TEMPORARY_NAME);
        if disk.exists(&temporary).context("look for", &temporary)? {
            disk.remove(&temporary).context("remove", &temporary)?;
        }
        let file = disk.open(&temporary, Open::CREATE_NEW).context("create", &temporary)?;
        let level = level_of(records);
        let mut bytes = encode_header(cluster_id, level).to_vec();
        records.iter().for_each(|record| bytes.extend_from_slice(&record.encode()));
        file.write_all_at(&bytes, 0).context("write", &temporary)?;
        file.sync_all().context("sync", &temporary)?;
        if keep_old {
            // Crash here: no MANIFEST. The next start rebuilds it from the footers.
            disk.rename(&path, &dir.join(DAMAGED_NAME)).context("rename", &path)?;
        }
        disk.rename(&temporary, &path).context("rename", &temporary)?;
        disk.sync_dir(dir).context("sync", dir)?;
        Ok(Self { file, path, length: bytes.len() as u64, cluster_id, level })
    }

    /// Makes older programs refuse the directory. Call it before anything of this level is written. Durable when this
    /// returns.
    pub(crate) fn raise(&mut self, level: FormatLevel) -> Result<(), StoreError> {
        if level <= self.level {
            return Ok(());
        }
        // Crash here: the old header or the new one, because it lies in one sector.
        let header = encode_header(self.cluster_id, level);
        self.file.write_all_at(&header, 0).context("write", &self.path)?;
        self.file.sync_data().context("sync", &self.path)?;
        self.level = level;
        Ok(())
    }

    /// Appends a record. Durable when this returns.
    pub fn append(&mut self, record: &ManifestRecord) -> Result<(), StoreError> {
        let bytes = record.encode();
        if bytes.len() > RECORD_LENGTH_MAX {
            let reason = format!("a record has {} bytes, allowed {RECORD_LENGTH_MAX}", bytes.len());
            let error = io::Error::new(io::ErrorKind::InvalidInput, reason);
            return Err(error).context("append to", &self.path);
        }
        self.raise(level_of(std::slice::from_ref(record)))?;
        // Crash before the sync: a torn last record. The next start cuts it, and its step is repeated.
        self.file.write_all_at(&bytes, self.length).context("write", &self.path)?;
        self.file.sync_data().context("sync", &self.path)?;
        self.length += bytes.len() as u64;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use scribe_proof::hash::Hash;
    use scribe_proof::index::TreeSize;

    use super::*;
    use crate::store::segment::format::FooterState;
    use crate::store::segment::frame::{LogId, LogIndex};
    use crate::world::disk::simulated::{DiskFault, DiskOperation, SimDisk};

    const DIR: &str = "/";

    fn records() -> Vec<ManifestRecord> {
        vec![
            ManifestRecord::Sealed(Box::new(installed(0))),
            ManifestRecord::Installed(Vec::new()),
            ManifestRecord::Installed(Vec::new()),
        ]
    }

    fn written() -> SimDisk {
        let disk = SimDisk::new();
        let dir = Path::new(DIR);
        let mut file = ManifestFile::create(&disk, dir, [1; 16], &[], false).unwrap();
        records().iter().for_each(|record| file.append(record).unwrap());
        disk
    }

    fn replay(disk: &SimDisk) -> Replay {
        ManifestFile::replay(disk, Path::new(DIR), [1; 16]).unwrap().1
    }

    #[test]
    fn record_read_after_failed_sync_is_durable() {
        let disk = SimDisk::new();
        let dir = Path::new(DIR);
        let mut file = ManifestFile::create(&disk, dir, [1; 16], &[], false).unwrap();
        let records = records();
        file.append(&records[0]).unwrap();
        disk.fail(&[DiskOperation::Sync], 0, DiskFault::Io);
        file.append(&records[1]).unwrap_err();
        // The next process finds the record in the page cache.
        let disk = disk.kill();
        let (file, _) = ManifestFile::replay(&disk, dir, [1; 16]).unwrap();
        file.unwrap().append(&records[2]).unwrap();
        for seed in 0..20 {
            let Replay::Good { records: found, .. } = replay(&disk.crash(seed)) else {
                panic!("seed {seed}")
            };
            assert_eq!(found, records, "seed {seed}");
        }
    }

    #[test]
    fn records_are_read_back() {
        let Replay::Good { records: found, cut_bytes: 0 } = replay(&written()) else { panic!() };
        assert_eq!(found, records());
    }

    fn installed(number: u32) -> SealedSegment {
        let mut sealed = SealedSegment {
            number,
            generation: 0,
            first_log_index: LogIndex(u64::from(number) * 10),
            last_log_id: LogId::new(3, u64::from(number) * 10 + 9),
            last_chain: 0xdead_beef,
            frame_count: 10,
            body_length: 4_096,
            file_length: 4_096,
            body_sha256: Hash([9; 32]),
            cluster_id: [1; 16],
            footer: FooterState {
                start_size: TreeSize::new(100),
                start_root: Hash([1; 32]),
                end_size: TreeSize::new(900),
                end_root: Hash([2; 32]),
                last_log_id: LogId::new(3, u64::from(number) * 10 + 9),
                membership: Bytes::from_static(b"members"),
                level: FormatLevel::BASE,
                archive: None,
                last_timestamp_ms: 1_234,
                published: (TreeSize::new(50), Hash([3; 32])),
            },
            sparse: Arc::default(),
        };
        sealed.file_length += 280;
        sealed
    }

    #[test]
    fn bytes_of_an_installed_record_are_stable() {
        let record = ManifestRecord::Installed(vec![installed(0), installed(1)]);
        let bytes = record.encode();
        // Header; count; per segment its length, the length of its file, and its footer of 240 + 8 + 16 bytes.
        assert_eq!(bytes.len(), 16 + 8 + 2 * (8 + 8 + 264));
        let head = [0, 0, 2, 56, 5, 1, 0, 0, 0, 0, 0, 0];
        assert_eq!(bytes[..12], head);
        assert_eq!(bytes[16..24], [0, 0, 0, 2, 0, 0, 0, 0]);
        assert_eq!(bytes[24..40], [0, 0, 1, 16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 17, 24]);
        assert_eq!(&bytes[40..48], b"SCRFOOT1");
        assert_eq!(
            scribe_proof::hash::sha256(&bytes).to_hex(),
            "340ee5714ae530a640f18d310eb94384f9c3a4abb3f677914682a2c774042699"
        );
        let length = bytes.len();
        assert_eq!(ManifestRecord::parse(&bytes), Ok(Some((record, length))));
        for at in 0..length {
            let mut changed = bytes.clone();
            changed[at] ^= 0x10;
            assert!(!matches!(ManifestRecord::parse(&changed), Ok(Some(_))), "byte {at}");
            assert_eq!(ManifestRecord::parse(&bytes[..at]), Ok(None), "cut at {at}");
        }
    }

    #[test]
    fn a_torn_end_is_cut_and_damage_before_it_is_not() {
        let length = written().bytes(Path::new("/MANIFEST")).unwrap().len();
        for at in HEADER_LENGTH..length {
            let disk = written();
            disk.flip(Path::new("/MANIFEST"), at as u64, 0x40);
            match replay(&disk) {
                Replay::Good { records: found, cut_bytes } => {
                    assert!(at + 24 >= length, "byte {at}");
                    assert_eq!((found.len(), cut_bytes), (2, 24));
                    assert!(matches!(replay(&disk), Replay::Good { cut_bytes: 0, .. }));
                }
                other => assert!(at + 24 < length, "byte {at}: {other:?}"),
            }
        }
    }
}
