//! The files that a node rebuilds from its segments: tree files and key index.
//!
//! The audit opens a copy of the index database, because opening it may write to it.

use std::fs::{self, File};
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use scribe_proof::hash::Hash;
use scribe_proof::tree::{HashReader, LEVEL_MAX, level_length};
use scribe_proof::{Leaf, LeafIndex, TreeSize};

use crate::ledger::erasures::Erasures;
use crate::observers::audit::scratch::{Scratch, is_full};
use crate::observers::audit::{AuditError, Finding};
use crate::store::Remembered;
use crate::store::segment::format::SealedSegment;
use crate::store::view::index::fjall::FjallIndex;
use crate::store::view::index::fjall::options::IndexOptions;
use crate::store::view::index::{KeyIndex as _, version_key_index};
use crate::store::view::open_segment::identity;
use crate::store::view::tree::HASH_LENGTH;

/// Hashes compared at once: few enough for the processor's cache.
const RUN_MAX: usize = 2_048;

/// Hashes by level: of sealed segments in the tree files, of later frames in memory.
#[derive(Debug, Default)]
pub(crate) struct TreeReader {
    files: Vec<Option<File>>,
    /// Tree size of the sealed segments.
    sealed: TreeSize,
    /// Hashes after that, by level.
    tail: Vec<Vec<Hash>>,
}

impl TreeReader {
    pub(crate) fn open(directory: &Path, sealed: TreeSize) -> TreeReader {
        let files = (0..=LEVEL_MAX)
            .map(|level| File::open(directory.join("tree").join(format!("L{level}"))).ok())
            .collect();
        TreeReader { files, sealed, tail: vec![Vec::new(); usize::from(LEVEL_MAX) + 1] }
    }

    /// Adds a hash of a frame after the sealed segments.
    pub(crate) fn push(&mut self, level: u8, hash: Hash) {
        if let Some(level) = self.tail.get_mut(usize::from(level)) {
            level.push(hash);
        }
    }

    /// Compares computed hashes with the tree file, from hash number `start` of `level` on.
    pub(crate) fn compare(
        &self,
        level: u8,
        start: u64,
        derived: &[Hash],
    ) -> Result<(), AuditError> {
        let name = name(level);
        let Some(Some(file)) = self.files.get(usize::from(level)) else {
            return match derived.is_empty() {
                true => Ok(()),
                false => Err(Finding::new(name, "the file is missing").hint(REBUILD).into()),
            };
        };
        let mut bytes = Vec::new();
        for (piece, hashes) in derived.chunks(RUN_MAX).enumerate() {
            let first = start + (piece * RUN_MAX) as u64;
            bytes.resize(hashes.len() * HASH_LENGTH as usize, 0);
            match file.read_exact_at(&mut bytes, first * HASH_LENGTH) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    let length = file.metadata().map_or(0, |metadata| metadata.len());
                    return Err(Finding::new(name, "the file ends before its hashes do")
                        .at(length)
                        .hint(REBUILD)
                        .into());
                }
                Err(error) => {
                    let at = first * HASH_LENGTH;
                    return Err(AuditError::read(file, &name, at, bytes.len(), &error));
                }
            }
            let (stored, _) = bytes.as_chunks::<{ HASH_LENGTH as usize }>();
            let wrong = hashes.iter().zip(stored).position(|(a, b)| a.0 != *b);
            if let Some(at) = wrong {
                let number = first + at as u64;
                let differs = hashes[at].0.iter().zip(&stored[at]).take_while(|(a, b)| a == b);
                let finding = Finding::new(
                    name,
                    format!(
                        "hash {number} of level {level} is {}, the entries give {}",
                        Hash(stored[at]),
                        hashes[at]
                    ),
                )
                .at(number * HASH_LENGTH + differs.count() as u64)
                .entry(number << (8 * u32::from(level)))
                .hint(REBUILD);
                return Err(finding.into());
            }
        }
        Ok(())
    }

    /// Each tree file must have exactly the hashes of the sealed segments. Returns the number of files.
    pub(crate) fn check_lengths(&self) -> Result<u64, AuditError> {
        let mut files = 0;
        for (level, file) in self.files.iter().enumerate() {
            let level = level as u8;
            let needed = level_length(level, self.sealed) * HASH_LENGTH;
            let Some(file) = file else { continue };
            files += 1;
            let name = name(level);
            let length = file.metadata().map_err(|error| AuditError::io(&name, &error))?.len();
            if length != needed {
                let reason = format!(
                    "the file has {length} bytes, {} sealed entries give {needed}",
                    self.sealed
                );
                return Err(Finding::new(name, reason).at(length.min(needed)).hint(REBUILD).into());
            }
        }
        Ok(files)
    }
}

const REBUILD: &str = "the entries are not affected: the node repairs its tree files when it starts, and rebuilds them if \
                       `tree/` was removed";

fn name(level: u8) -> String {
    format!("tree/L{level}")
}

impl HashReader for TreeReader {
    type Error = io::Error;

    fn read(&self, level: u8, start: u64, count: usize, out: &mut Vec<Hash>) -> io::Result<()> {
        let missing = || io::Error::new(io::ErrorKind::UnexpectedEof, "no such hash");
        let in_files = level_length(level, self.sealed);
        let from_files = in_files.saturating_sub(start).min(count as u64) as usize;
        if from_files > 0 {
            let file = self.files.get(usize::from(level));
            let file = file.and_then(Option::as_ref).ok_or_else(missing)?;
            let mut bytes = vec![0; from_files * HASH_LENGTH as usize];
            file.read_exact_at(&mut bytes, start * HASH_LENGTH)?;
            let (hashes, _) = bytes.as_chunks::<{ HASH_LENGTH as usize }>();
            out.extend(hashes.iter().map(|hash| Hash(*hash)));
        }
        if from_files < count {
            let first = (start + from_files as u64 - in_files) as usize;
            let tail = self.tail.get(usize::from(level)).ok_or_else(missing)?;
            let hashes = tail.get(first..first + count - from_files).ok_or_else(missing)?;
            out.extend_from_slice(hashes);
        }
        Ok(())
    }
}

pub(crate) struct IndexCopy {
    index: Option<FjallIndex>,
    directory: PathBuf,
    /// Whether the index says that it has carried out all its erasures.
    pub(crate) is_erased: bool,
}

impl IndexCopy {
    pub(crate) fn open(directory: &Path) -> Result<IndexCopy, AuditError> {
        let original = directory.join("index");
        original.is_dir().ok_or_else(|| Self::finding("it is missing"))?;
        let mut scratch = Scratch::of_system(Some(directory));
        let made = scratch.make(temporary_directory).map_err(|error| scratch.failed(&error))?;
        let mut copy = IndexCopy { index: None, directory: made, is_erased: false };
        let failed = |error: io::Error| match is_full(&error) {
            true => scratch.failed(&error),
            false => AuditError::io("index", &error),
        };
        let original = fs::canonicalize(&original).map_err(failed)?;
        copy_database(&original, &copy.directory).map_err(failed)?;
        // With a node's cache: in a smaller one, the lookup of each idempotency key reads a table's whole filter again.
        match FjallIndex::open(&copy.directory, IndexOptions::default(), Default::default()) {
            Ok(index) => copy.index = Some(index),
            Err(error) if is_full(&error) => return Err(scratch.failed(&error)),
            Err(error) => return Err(Self::finding(error.to_string()).into()),
        }
        let (stored, erased) = copy.ask(|index| Ok((index.erasures()?, index.erased())))?;
        copy.is_erased = fold(&stored).newest_erase().is_some_and(|newest| erased.contains(newest));
        Ok(copy)
    }

    pub(crate) fn finding(reason: impl Into<String>) -> Finding {
        Finding::new("index", reason).hint(
            "the entries are not affected: `scribe repair --rebuild-index` rebuilds the key index from them",
        )
    }

    fn ask<T>(&self, ask: impl FnOnce(&FjallIndex) -> io::Result<T>) -> Result<T, AuditError> {
        let index = self.index.as_ref();
        let index = index.ok_or_else(|| AuditError::Unexpected("the index is closed".into()))?;
        // The database asserts some invariants of what it reads, so damage may cause a panic.
        let asked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| ask(index)));
        match asked {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => Err(Self::finding(error.to_string()).into()),
            Err(_) => Err(Self::finding("the database panicked while it was read").into()),
        }
    }

    pub(crate) fn remembered(&self, key_hash: &[u8; 16]) -> Result<Option<Remembered>, AuditError> {
        self.ask(|index| index.remembered(key_hash))
    }

    /// The index must have these segments. It may have one more, if sealing was interrupted.
    pub(crate) fn check_segments(&self, sealed: &[SealedSegment]) -> Result<(), AuditError> {
        let known = self.ask(|index| index.segments())?;
        for segment in sealed {
            let footer = &segment.footer;
            let expected = identity(segment, footer.end_size.get() - footer.start_size.get());
            if known.get(segment.number as usize) != Some(&expected) {
                let reason =
                    format!("its record of segment {} does not match the MANIFEST", segment.number);
                return Err(Self::finding(reason).into());
            }
        }
        Ok(())
    }

    /// The index must have the erasure entries among the first `size` entries: a node takes its mask from them.
    pub(crate) fn check_erasures(
        &self,
        erasures: &Erasures,
        size: TreeSize,
    ) -> Result<(), AuditError> {
        let mut stored = self.ask(|index| index.erasures())?;
        stored.retain(|(index, _)| size.contains(*index));
        let (found, wanted) = (fold(&stored), erasures.since(LeafIndex::FIRST));
        if found.since(LeafIndex::FIRST) == wanted && stored.len() == wanted.len() {
            return Ok(());
        }
        let (found, wanted) = (stored.len(), wanted.len());
        let reason =
            format!("its {found} erasure entries are not the {wanted} of the sealed segments");
        Err(Self::finding(reason).into())
    }

    /// Number of versions below `size` in the index, and the sum of their fingerprints.
    pub(crate) fn sum(
        &self,
        size: TreeSize,
        hasher: &RandomState,
    ) -> Result<(u64, u64), AuditError> {
        self.ask(|index| {
            let (mut versions, mut sum) = (0, 0u64);
            index.visit_records(&mut |key, record| {
                // A key without a leaf index is no version. It is counted, so that the sums differ.
                if version_key_index(key).is_none_or(|index| size.contains(index)) {
                    versions += 1;
                    sum = sum.wrapping_add(record_fingerprint(hasher, key, record));
                }
            })?;
            Ok((versions, sum))
        })
    }
}

fn fold(leaves: &[(LeafIndex, bytes::Bytes)]) -> Erasures {
    let mut erasures = Erasures::default();
    for (index, leaf) in leaves {
        Leaf::parse(leaf).iter().for_each(|leaf| erasures.fold(*index, leaf));
    }
    erasures
}

impl Drop for IndexCopy {
    fn drop(&mut self) {
        drop(self.index.take());
        // The copy is in the system's temporary directory, which may keep it.
        let _ = fs::remove_dir_all(&self.directory);
    }
}

fn temporary_directory(place: &Path) -> io::Result<PathBuf> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    loop {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let name = format!("scribe-audit-{}-{number}", std::process::id());
        let path = place.join(name);
        match fs::create_dir(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
            Ok(()) => return Ok(path),
        }
    }
}

/// Copies the database. Its tables never change, so links to them are enough.
fn copy_database(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (path, target) = (entry.path(), to.join(entry.file_name()));
        let kind = entry.file_type()?;
        if kind.is_dir() {
            fs::create_dir(&target)?;
            if entry.file_name() == "tables" {
                for table in fs::read_dir(&path)? {
                    let table = table?;
                    std::os::unix::fs::symlink(table.path(), target.join(table.file_name()))?;
                }
            } else {
                copy_database(&path, &target)?;
            }
        } else if path.extension().is_some_and(|extension| extension == "jnl") {
            // The journal is never used, and was found blank.
            let length = entry.metadata()?.len();
            File::create(&target)?.set_len(length)?;
        } else {
            fs::copy(&path, &target)?;
        }
    }
    Ok(())
}

/// Fingerprint of one index record. The sum over all records compares the index with the entries without decoding them.
/// The hasher is random in each run, so that no record can be made to fit the sum.
pub(crate) fn record_fingerprint(hasher: &RandomState, index_key: &[u8], record: &[u8]) -> u64 {
    let mut state = hasher.build_hasher();
    // Records have a fixed length, so the key needs no separator.
    state.write(record);
    // Fills the record up to whole words: it is one byte short of two.
    state.write_u8(0);
    state.write(index_key);
    state.finish()
}
