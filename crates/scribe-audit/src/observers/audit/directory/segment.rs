//! Checks one sealed segment by its own file. Segments are checked in parallel; the ledger then compares each with the
//! one before it.

use std::collections::BTreeMap;
use std::hash::RandomState;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use scribe_proof::hash::Hash;
use scribe_proof::{LeafIndex, LeafKind, TreeSize};
use scribe_store::compress::file::open_plain;
use sha2::{Digest as _, Sha256};

use super::derived::{IndexCopy, TreeReader, record_fingerprint};
use super::frames::{Found, is_mark_or_empty, locate, read_exactly, unreadable};
use crate::ledger::archive::ArchiveRecord;
use crate::ledger::batch::{Batch, ZEROS, parse_refusals};
use crate::ledger::level::FormatLevel;
use crate::ledger::rules::indexed_key;
use crate::observers::audit::entries::{Broken, EntryRules};
use crate::observers::audit::lineage::Gathered;
use crate::observers::audit::{AuditError, Finding};
use crate::store::segment::erased::is_filtered;
use crate::store::segment::format::{
    SEGMENT_HEADER_LENGTH, SealedSegment, SegmentHeader, SparseBuilder, SparseEntry,
};
use crate::store::segment::frame::{Frame, FrameKind, FramePosition, LogId, ParsedFrame};
use crate::store::segment::reader::{self, Scanner};
use crate::store::view::index::{encode_version, version_key_into};
use crate::store::{Remembered, Version};
use crate::world::disk::DiskFile;
use crate::world::disk::real::RealDisk;

/// A tree head that the nodes agreed on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Head {
    pub(crate) size: TreeSize,
    pub(crate) root: Hash,
    /// Tree size at the frame that holds it.
    pub(crate) at_size: TreeSize,
    /// Where that frame is in the file.
    pub(crate) offset: u64,
}

/// Checks frames one after the other, in sealed segments and after them.
pub(crate) struct FrameRules {
    name: String,
    /// What the next frame must match.
    pub(crate) expected: reader::Expected,
    /// Log id and chain CRC of the last frame; `None` before the first.
    pub(crate) last: Option<(LogId, u32)>,
    pub(crate) tree_size: TreeSize,
    pub(crate) entries: EntryRules,
    pub(crate) hashes: Vec<Hash>,
    pub(crate) heads: Vec<Head>,
    /// The last membership with the log id of its frame, as a footer stores it.
    pub(crate) membership: Option<Bytes>,
    /// The highest level that a frame names.
    pub(crate) level: FormatLevel,
    /// What the last frame about the archive says; `None` without such a frame.
    pub(crate) archive: Option<Option<ArchiveRecord>>,
    pub(crate) frames: u32,
    /// In a sealed segment: its number, and the hasher for [`record_fingerprint`].
    in_index: Option<(u32, RandomState)>,
    /// Sum of the records that the index must have for this segment.
    pub(crate) sum: u64,
    /// Number of versions in that sum.
    pub(crate) versions: u64,
    index_key: Vec<u8>,
    pub(crate) gathered: Gathered,
    pub(crate) cleared: Cleared,
}

/// For each stream, its last write that has no erased value and a digest of zeros: the entry, and where its frame is.
pub(crate) type Cleared = BTreeMap<Vec<u8>, (LeafIndex, u64)>;

/// The one key of a write, if it is all puts, as a part of a stream's request is.
fn stream_of(batch: &Batch, mut slots: Range<usize>) -> Option<&[u8]> {
    let key_of = |slot| {
        let leaf = scribe_proof::Leaf::parse(batch.leaf_bytes(slot)?).ok()?;
        (leaf.kind == LeafKind::Put).then_some(leaf.key)
    };
    let key = key_of(slots.next()?)?;
    slots.all(|slot| key_of(slot) == Some(key)).then_some(key)
}

impl FrameRules {
    /// The rules for the first frame of a segment with this header. The other arguments describe the log before it.
    pub(crate) fn new(
        name: &str,
        header: &SegmentHeader,
        previous: Option<(LogId, u32)>,
        tree_size: TreeSize,
        last_timestamp_ms: u64,
    ) -> FrameRules {
        FrameRules {
            name: name.to_owned(),
            expected: reader::Expected::first(header, previous),
            last: None,
            tree_size,
            entries: EntryRules::after(last_timestamp_ms),
            hashes: Vec::new(),
            heads: Vec::new(),
            membership: None,
            level: FormatLevel::BASE,
            archive: None,
            frames: 0,
            in_index: None,
            sum: 0,
            versions: 0,
            index_key: Vec::new(),
            gathered: Gathered::default(),
            cleared: Cleared::new(),
        }
    }

    /// Checks a frame and everything in it. Returns its entries; `None` if it has none or takes no leaves.
    pub(crate) fn frame(
        &mut self,
        offset: u64,
        raw: &Bytes,
        parsed: &ParsedFrame,
    ) -> Result<Option<Batch>, Finding> {
        let frame = &parsed.frame;
        let first = self.tree_size;
        let wrong = |reason: String| Finding::new(&self.name, reason).at(offset).entry(first.get());
        self.expected.check(parsed).map_err(wrong)?;
        self.expected = reader::Expected::after(frame.log_id, parsed.chain);
        self.last = Some((frame.log_id, parsed.chain));
        self.frames += 1;
        match frame.kind {
            FrameKind::Blank | FrameKind::Roll => Ok(None),
            FrameKind::Level => {
                let level = frame.level().ok_or_else(|| wrong("a level has 4 bytes".into()))?;
                self.level = self.level.max(level);
                Ok(None)
            }
            FrameKind::Archive => {
                self.archive = Some(ArchiveRecord::parse(&frame.public).map_err(wrong)?);
                Ok(None)
            }
            FrameKind::Membership => {
                let mut stored = vec![1];
                stored.extend_from_slice(&frame.log_id.term.to_be_bytes());
                stored.extend_from_slice(&frame.log_id.index.0.to_be_bytes());
                stored.extend_from_slice(&frame.public);
                self.membership = Some(stored.into());
                Ok(None)
            }
            FrameKind::Publish => {
                let Some((size, root)) = frame.public.split_first_chunk::<8>() else {
                    return Err(wrong("an agreed tree head has 40 bytes".into()));
                };
                let size = TreeSize::new(u64::from_be_bytes(*size));
                let root = Hash::try_from(root)
                    .map_err(|_| wrong("an agreed tree head has 40 bytes".into()))?;
                if size > first {
                    return Err(wrong(format!(
                        "the nodes agreed on tree size {size} when there were {first} entries"
                    )));
                }
                self.heads.push(Head { size, root, at_size: first, offset });
                Ok(None)
            }
            FrameKind::Entries => {
                let takes_leaves = frame.takes_leaves(first);
                if !takes_leaves || frame.count == 0 {
                    return Ok(None);
                }
                let (public, private) = (frame.public.clone(), frame.private.clone());
                let batch = Batch::parse(frame.count as usize, public, private)
                    .map_err(|error| wrong(error.to_string()))?;
                self.batch(offset, raw, &batch)?;
                Ok(Some(batch))
            }
        }
    }

    fn batch(&mut self, offset: u64, raw: &Bytes, batch: &Batch) -> Result<(), Finding> {
        let (first, mut marked) = (self.tree_size.get(), Vec::new());
        for slot in 0..batch.count() {
            let index = self.tree_size.get();
            let bytes = batch.leaf_bytes(slot).unwrap_or_default();
            let within = bytes.as_ptr() as usize - raw.as_ptr() as usize;
            let checked = self.entries.leaf(bytes).and_then(|leaf| {
                let (opening, at) = (batch.opening(slot), Some(offset + within as u64));
                self.entries.opening(&leaf, opening)?;
                let is_missing = opening.is_none() && leaf.kind == LeafKind::Put;
                if is_missing && !is_mark_or_empty(batch, slot) {
                    let reason = "its record is neither an opening nor a mark".to_owned();
                    return Err(Broken { key: leaf.key.to_vec(), reason });
                }
                if is_missing {
                    marked.push(slot);
                }
                self.gathered.push(LeafIndex::new(index), &leaf, at, is_missing);
                if let (Some((segment, hasher)), Some(key)) = (&self.in_index, indexed_key(&leaf)) {
                    let version = Version {
                        index: LeafIndex::new(index),
                        kind: leaf.kind,
                        position: FramePosition {
                            segment: *segment,
                            offset: offset as u32,
                            length: raw.len() as u32,
                        },
                        slot: slot as u16,
                    };
                    version_key_into(key, version.index, &mut self.index_key);
                    let record = encode_version(&version);
                    let print = record_fingerprint(hasher, &self.index_key, &record);
                    self.sum = self.sum.wrapping_add(print);
                    self.versions += 1;
                }
                Ok(scribe_proof::leaf_hash(bytes))
            });
            let hash = checked.map_err(|broken| {
                Finding::new(&self.name, broken.reason)
                    .at(offset + within as u64)
                    .entry(index)
                    .key(&broken.key)
            })?;
            self.hashes.push(hash);
            self.tree_size = self.tree_size.grown_by(1);
        }
        for digest in batch.digests() {
            let start = usize::from(digest.first);
            let next = marked.get(marked.partition_point(|slot| *slot < start));
            let is_erased = next.is_some_and(|slot| *slot < start + usize::from(digest.count));
            let reason = match (is_erased, digest.fingerprint == ZEROS) {
                (true, false) => "its write has a mark, but still has its fingerprint",
                (false, true) => match stream_of(batch, start..start + usize::from(digest.count)) {
                    // A shared key goes whole. The ledger looks for the erasure that has taken it.
                    Some(key) if digest.key_hash == ZEROS => {
                        self.cleared
                            .insert(key.to_vec(), (LeafIndex::new(first + start as u64), offset));
                        continue;
                    }
                    _ => "the fingerprint of its write is zero, but no value of it is erased",
                },
                _ => continue,
            };
            return Err(Finding::new(&self.name, reason).at(offset).entry(first + start as u64));
        }
        match self.entries.open_transaction() {
            Some(reason) => {
                Err(Finding::new(&self.name, reason).at(offset).entry(self.tree_size.get()))
            }
            None => Ok(()),
        }
    }
}

/// The index must know each idempotency key of the frame that is still in the window, or a newer write under the same
/// key. `first` is the tree size before the frame.
fn remembered(
    batch: &Batch,
    first: TreeSize,
    index: &IndexCopy,
    oldest_ms: u64,
) -> Result<(), AuditError> {
    for digest in batch.digests() {
        let leaf = batch.leaf(usize::from(digest.first)).unwrap_or_default();
        let timestamp_ms = scribe_proof::Leaf::parse(&leaf).map_or(0, |leaf| leaf.timestamp_ms);
        if digest.fingerprint == ZEROS {
            // The index may have forgotten the key with the fingerprint.
            let at = first.grown_by(digest.first.into()).next_index();
            let found = index.remembered(&digest.key_hash)?;
            let is_kept = |found: Remembered| {
                found.first == at && found.count > 0 && found.fingerprint != ZEROS
            };
            if index.is_erased && found.is_some_and(is_kept) {
                return Err(IndexCopy::finding("it has the fingerprint of an erased write")
                    .entry(at.get())
                    .into());
            }
            continue;
        }
        if timestamp_ms < oldest_ms {
            continue;
        }
        let expected = Remembered {
            first: LeafIndex::new(first.get() + u64::from(digest.first)),
            count: digest.count,
            fingerprint: digest.fingerprint,
            timestamp_ms,
        };
        let found = index.remembered(&digest.key_hash)?;
        if !found.is_some_and(|found| found.stands_for(&expected)) {
            return Err(IndexCopy::finding(format!(
                "the idempotency key of entry {} gives {found:?}",
                expected.first
            ))
            .entry(expected.first.get())
            .into());
        }
    }
    Ok(())
}

/// Whether a frame of entries that takes no leaves still has what an erasure clears.
fn has_stray_bytes(frame: &Frame) -> bool {
    if frame.count == 0 {
        let refusals = parse_refusals(&frame.private).unwrap_or_default();
        return refusals.iter().any(|digest| digest.fingerprint != ZEROS);
    }
    let batch = Batch::parse(frame.count as usize, frame.public.clone(), frame.private.clone());
    batch.is_ok_and(|batch| {
        let has_value = |slot| batch.opening(slot).is_some_and(|found| !found.value.is_empty());
        (0..batch.count()).any(has_value) || batch.digests().any(|one| one.fingerprint != ZEROS)
    })
}

pub(crate) struct Job {
    pub(crate) path: PathBuf,
    /// Path of the file, relative to the data directory.
    pub(crate) name: String,
    pub(crate) sealed: SealedSegment,
    /// Log id and chain CRC of the last frame of the segment before.
    pub(crate) previous: Option<(LogId, u32)>,
}

pub(crate) struct SegmentSummary {
    /// The rules after the last frame, with all that they have gathered.
    pub(crate) rules: FrameRules,
    pub(crate) body_sha256: Hash,
    /// Whether an erasure has rewritten a frame.
    pub(crate) is_filtered: bool,
    /// Where the first frame with [`has_stray_bytes`] is.
    pub(crate) stray: Option<u64>,
    pub(crate) sparse: Arc<[SparseEntry]>,
    /// The bytes after the body.
    pub(crate) footer: Vec<u8>,
}

pub(crate) struct Shared<'a> {
    pub(crate) tree: &'a TreeReader,
    pub(crate) index: Option<&'a IndexCopy>,
    pub(crate) hasher: &'a RandomState,
    pub(crate) oldest_ms: u64,
    pub(crate) read: &'a (dyn Fn(u64) + Sync),
    /// Buffers for what each entry leaves behind, used again.
    pub(crate) spare: Mutex<Vec<(Vec<Hash>, Gathered)>>,
}

impl Shared<'_> {
    fn spare_buffers(&self) -> (Vec<Hash>, Gathered) {
        self.spare.lock().pop().unwrap_or_default()
    }

    pub(crate) fn give_back(&self, mut hashes: Vec<Hash>, mut gathered: Gathered) {
        hashes.clear();
        gathered.clear();
        self.spare.lock().push((hashes, gathered));
    }
}

impl Job {
    /// Reads and checks the whole file.
    pub(crate) fn run(&self, shared: &Shared<'_>) -> Result<SegmentSummary, AuditError> {
        let (name, sealed) = (self.name.as_str(), &self.sealed);
        let file = open_file(&self.path, name)?;
        let length = file.len().map_err(|error| AuditError::io(name, &error))?;
        if length != sealed.file_length || sealed.body_length > length {
            let reason =
                format!("the file has {length} bytes, the MANIFEST says {}", sealed.file_length);
            return Err(Finding::new(name, reason)
                .at(length.min(sealed.file_length))
                .entry(sealed.footer.start_size.get())
                .into());
        }
        let header = read_header(&*file, name, length)?;
        let wanted = SegmentHeader {
            number: sealed.number,
            first_log_index: sealed.first_log_index,
            cluster_id: sealed.cluster_id,
            previous_chain: self.previous.map_or(0, |(_, chain)| chain),
        };
        expect_header(name, &header, &wanted)?;

        let mut sha256 = Sha256::new();
        sha256.update(&header);
        let mut rules = FrameRules::new(name, &wanted, self.previous, sealed.footer.start_size, 0);
        (rules.hashes, rules.gathered) = shared.spare_buffers();
        rules.in_index = shared.index.map(|_| (sealed.number, shared.hasher.clone()));
        let mut sparse = SparseBuilder::new(sealed.footer.start_size);
        let start = SEGMENT_HEADER_LENGTH as u64;
        let mut scanner = Scanner::new(&file, sealed.body_length);
        let (mut offset, mut filtered, mut stray) = (start, false, None);
        while offset < sealed.body_length {
            let found = Found::at(&mut scanner, &*file, name, offset)?;
            offset += found.raw.len() as u64;
            let parsed = match &found.frame {
                Ok(parsed) => parsed,
                Err(error) => {
                    return Err(locate(name, &found, error, rules.tree_size, shared.tree).into());
                }
            };
            sha256.update(&found.raw);
            let first = rules.tree_size;
            sparse.push(&parsed.frame, found.offset as u32);
            filtered = filtered || is_filtered(&parsed.frame);
            match (rules.frame(found.offset, &found.raw, parsed)?, shared.index) {
                (Some(batch), Some(index)) => remembered(&batch, first, index, shared.oldest_ms)?,
                (None, _) if parsed.frame.kind == FrameKind::Entries && stray.is_none() => {
                    stray = has_stray_bytes(&parsed.frame).then_some(found.offset);
                }
                _ => {}
            }
            (shared.read)(found.raw.len() as u64);
        }
        let footer = read_exactly(&*file, name, sealed.body_length..length)?;
        (shared.read)(footer.len() as u64);
        Ok(SegmentSummary {
            rules,
            body_sha256: Hash(sha256.finalize().into()),
            is_filtered: filtered,
            stray,
            sparse: sparse.finish().1,
            footer,
        })
    }
}

/// Opens a segment file, which may be compressed.
pub(crate) fn open_file(
    path: &std::path::Path,
    name: &str,
) -> Result<Arc<dyn DiskFile>, AuditError> {
    open_plain(&RealDisk, path).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => Finding::new(name, "the file is missing").into(),
        _ => unreadable(name, &error),
    })
}

pub(crate) fn read_header(
    file: &dyn DiskFile,
    name: &str,
    length: u64,
) -> Result<Vec<u8>, AuditError> {
    read_exactly(file, name, 0..length.min(SEGMENT_HEADER_LENGTH as u64))
}

/// Compares a segment header with the expected one.
pub(crate) fn expect_header(
    name: &str,
    found: &[u8],
    wanted: &SegmentHeader,
) -> Result<(), Finding> {
    let expected = wanted.encode();
    if *found == expected {
        return Ok(());
    }
    let good = found.iter().zip(&expected).take_while(|(a, b)| a == b);
    Err(Finding::new(name, format!("the segment header is not that of segment {}", wanted.number))
        .at(good.count() as u64))
}
