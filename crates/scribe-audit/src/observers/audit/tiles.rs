//! The audit of a tile directory, as a web server or a bucket serves it.
//!
//! ```text
//! checkpoint                     signed
//! tile/<L>/<N>[.p/<W>]           hashes: every tile of the checkpoint's tree, and older partial tiles
//! tile/entries/<N>[.p/<W>]       leaves
//! openings/<N>[.p/<W>]           salt, metadata and value of each leaf, if the export has them
//! format-level                   the ledger's level, if it records one
//! ```
//! It compares every file under `tile/` and `openings/`, and names files that are missing or do not belong there.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use scribe_proof::hash::{Hash, leaf_hash};
use scribe_proof::leaf::Leaf;
use scribe_proof::policy::Policy;
use scribe_proof::tile::{Tile, TilePath, parse_bundle};
use scribe_proof::tree::{Frontier, LEVEL_MAX, TILE_WIDTH, TreeBuilder, tile_root};
use scribe_proof::{LeafKind, SignedCheckpoint, TreeSize};

use super::checkpoint::{self, evaluate, expect_kept, signatures};
use super::entries::{Broken, EntryRules};
use super::lineage::Lineage;
use super::parallel::in_order;
use super::values::{Beside, Values};
use super::{AuditError, AuditOptions, AuditReport, Expected, Finding, Progress, in_bytes};
use crate::export::tiles::{LEVEL_FILE, Openings, OpeningsError, openings_path};
use crate::ledger::batch::Opening;
use crate::ledger::level::FormatLevel;
use crate::observers::later::{NeedsNewerVersion, Reading};

const CHECKPOINT: &str = "checkpoint";
/// The format's own limit.
const CHECKPOINT_LENGTH_MAX: u64 = 64 * 1_024;
/// Longest file of hashes or leaves: 256 leaves of 65,535 bytes, each after its length.
const TILE_LENGTH_MAX: u64 = 256 * (65_535 + 2);
const STALE_OPENINGS: &str = "if the last `scribe export --tiles` had no --values, repeat it with that flag, or remove openings/";
const PIECE: usize = 1 << 18;
const WIDTH: u64 = TILE_WIDTH as u64;

/// Audits a tile directory. Progress is counted in bytes.
///
/// # Errors
/// The first difference, or what the disk cannot read.
pub fn audit(
    directory: &Path,
    options: &AuditOptions,
    progress: Progress<'_>,
) -> Result<AuditReport, AuditError> {
    let policy = options.policy.as_ref();
    let signed = read_checkpoint(directory)?;
    evaluate(&signed, policy, CHECKPOINT)?;
    let mut lineage = Lineage::new(Some(directory))
        .storing_values(has_openings(directory).then_some(TreeSize::EMPTY));
    let checked = check(directory, &signed, options, &mut lineage, progress);
    let bundle_of = |index| {
        let tile = Tile::at(0, index / WIDTH, signed.checkpoint().size);
        tile.and_then(|tile| tile.entries_path()).unwrap_or_default()
    };
    let erasures = lineage.erasures();
    let compared = lineage.conclude(checked, bundle_of).and_then(|(mut report, declared)| {
        let (checkpoint, progress) = (signed.checkpoint(), in_bytes(progress, report.bytes));
        super::erasures::report(&erasures, declared.lost, &mut report);
        let read = |values: &mut Values<'_>| {
            values.know(erasures.clone());
            read_values(directory, checkpoint.size, has_openings(directory), values)
        };
        declared.compare(
            (checkpoint.size, checkpoint.root),
            has_openings(directory),
            &mut report,
            &progress,
            read,
        )?;
        Ok(report)
    });
    compared.map_err(|error| {
        // The system failed, and no rule is broken.
        if matches!(error, AuditError::Unexpected(_) | AuditError::Unfinished { .. }) {
            return error;
        }
        let later = later(directory, &signed, options.pinned.as_ref());
        later.map(|later| later.after(&error).into()).unwrap_or(error)
    })
}

fn has_openings(directory: &Path) -> bool {
    directory.join("openings").is_dir()
}

/// Passes the entries of a tile directory to `values`.
pub(super) fn values(
    directory: &Path,
    policy: Option<&Policy>,
    values: &mut Values<'_>,
) -> Result<(), AuditError> {
    let signed = read_checkpoint(directory)?;
    let (size, root) = (signed.checkpoint().size, signed.checkpoint().root);
    let tree = values.find_erasures(|all| read_values(directory, size, false, all))?;
    // An erasure after the wanted entries rests on the directory's own checkpoint.
    if values.knows_later_erasure() {
        evaluate(&signed, policy, CHECKPOINT)?;
        if tree.root() != root {
            return Err(Finding::new(CHECKPOINT, "the entries do not give its root hash").into());
        }
    }
    read_values(directory, size, has_openings(directory), values)
}

/// The `size` of the directory gives the names of its files.
fn read_values(
    directory: &Path,
    size: TreeSize,
    has_openings: bool,
    values: &mut Values<'_>,
) -> Result<(), AuditError> {
    for tile in (0..values.end().get().div_ceil(WIDTH)).map_while(|index| Tile::at(0, index, size))
    {
        let (name, beside) =
            (tile.entries_path().unwrap_or_default(), openings_path(&tile).unwrap_or_default());
        let bytes = read_file(directory, &name, TILE_LENGTH_MAX)?;
        let leaves = parse_bundle(&bytes, tile.width())
            .map_err(|error| Finding::new(&name, error.to_string()))?;
        if !has_openings {
            leaves.into_iter().try_for_each(|leaf| values.take(leaf, Beside::Nothing, &name))?;
            continue;
        }
        let mut openings = open_openings(directory, &beside)?;
        for leaf in leaves {
            let record = next_record(&mut openings, &beside, values.size().get())?;
            values.take(leaf, Beside::Stored(Opening::parse(&record)), &name)?;
        }
    }
    Ok(())
}

fn open_openings(directory: &Path, name: &str) -> Result<Openings<File>, AuditError> {
    let file = File::open(directory.join(name)).map_err(|error| {
        match AuditError::unread(name, &error) {
            AuditError::Finding(finding) => finding.hint(STALE_OPENINGS).into(),
            error => error,
        }
    })?;
    let file_length = file.metadata().map_err(|error| AuditError::unread(name, &error))?.len();
    Ok(Openings::new(file, file_length))
}

/// The opening of entry `index`, as the file stores it.
fn next_record(
    openings: &mut Openings<File>,
    name: &str,
    index: u64,
) -> Result<Vec<u8>, AuditError> {
    let at = openings.offset();
    openings.record().map_err(|error| match error {
        OpeningsError::Io(error) => AuditError::unread(name, &error),
        OpeningsError::Malformed(reason) => Finding::new(name, reason).at(at).entry(index).into(),
    })
}

/// The second reading after a broken rule: see [`crate::observers::later`].
fn later(
    directory: &Path,
    signed: &SignedCheckpoint,
    pinned: Option<&SignedCheckpoint>,
) -> Option<NeedsNewerVersion> {
    let text = read_file(directory, LEVEL_FILE, 16).unwrap_or_default();
    let level = String::from_utf8_lossy(&text).trim().parse();
    let all: Vec<_> =
        pinned.into_iter().chain([signed]).map(|signed| signed.checkpoint()).collect();
    let mut reading =
        Reading::new(Frontier::new(), &all, level.map_or(FormatLevel::BASE, FormatLevel::new));
    let size = signed.checkpoint().size;
    for index in 0..size.get().div_ceil(WIDTH) {
        let tile = Tile::at(0, index, size)?;
        let bytes = read_file(directory, &tile.entries_path()?, TILE_LENGTH_MAX).ok()?;
        parse_bundle(&bytes, tile.width()).ok()?.into_iter().for_each(|leaf| reading.take(leaf));
    }
    reading.finish()
}

fn check(
    directory: &Path,
    signed: &SignedCheckpoint,
    options: &AuditOptions,
    lineage: &mut Lineage,
    progress: Progress<'_>,
) -> Result<AuditReport, AuditError> {
    let policy = options.policy.as_ref();
    let checkpoint = signed.checkpoint();
    let size = checkpoint.size;
    let mut report = AuditReport {
        source: "tiles",
        origin: Some(checkpoint.origin.clone()),
        checkpoint_size: Some(size.get()),
        ..AuditReport::default()
    };
    let mut expected = Expected::default();
    expected.add(size, checkpoint.root, "the checkpoint");
    expect_kept(options, Some(checkpoint), &mut expected, &mut report)?;
    let mut walk = Walk { size, files: 1, bytes: 0 };
    walk.root(directory, &mut report.notes)?;
    let openings = has_openings(directory);
    if !openings {
        report.notes.push(
            "the export has no openings/: leaves were checked, their values were not".to_owned(),
        );
    }

    let done = AtomicU64::new(0);
    let reader = Reader {
        directory,
        size,
        openings,
        read: &|bytes| {
            let before = done.fetch_add(bytes, Ordering::Relaxed);
            progress((before + bytes).min(walk.bytes), walk.bytes);
        },
    };
    let mut above: Vec<Vec<Hash>> = vec![Vec::new(); usize::from(LEVEL_MAX) + 1];
    let mut tiles_done = [0; LEVEL_MAX as usize + 1];
    let mut builder = TreeBuilder::new();
    let mut rules = EntryRules::default();
    let mut check_root =
        |builder: &TreeBuilder| expected.check(builder.size(), || builder.root(), CHECKPOINT);
    check_root(&builder)?;
    in_order(
        size.get().div_ceil(WIDTH),
        u64::MAX,
        |index| reader.bundle(index),
        |index, bundle: Bundle| {
            // Each leaf follows two bytes of length.
            let mut offset = 2;
            for (slot, bytes) in bundle.leaves.iter().enumerate() {
                let leaf = rules
                    .leaf(bytes)
                    .map_err(|broken| locate(index, slot, &bundle.leaves, &bundle.name, broken))?;
                lineage.follow_one(&leaf, &bundle.name, Some(offset), bundle.is_empty[slot])?;
                offset += bytes.len() as u64 + 2;
                if leaf.kind == LeafKind::System {
                    rules.system_entries += 1;
                }
                builder.append(bundle.hashes[slot], |level, hash| {
                    above[usize::from(level)].push(hash);
                });
                // A leaf and its stored hash may differ in the last tile. The signed root says which one is damaged.
                check_root(&builder).map_err(|wrong| match &bundle.differs {
                    Some(differs) => differs.leaf.clone(),
                    None => wrong,
                })?;
            }
            if let Some(differs) = bundle.differs {
                return Err(differs.hash.into());
            }
            rules.values += bundle.values;
            rules.missing += bundle.missing;
            // The bundle has compared level 0 already.
            above[0].clear();
            for level in 1..=LEVEL_MAX {
                let hashes = &mut above[usize::from(level)];
                if hashes.len() == TILE_WIDTH {
                    reader.hashes(level, tiles_done[usize::from(level)], hashes)?;
                    tiles_done[usize::from(level)] += 1;
                    hashes.clear();
                }
            }
            Ok(())
        },
    )?;
    for level in 1..=LEVEL_MAX {
        let hashes = &above[usize::from(level)];
        if !hashes.is_empty() {
            reader.hashes(level, tiles_done[usize::from(level)], hashes)?;
        }
    }
    expected.finish(builder.size(), CHECKPOINT)?;
    if let Some(reason) = rules.open_transaction() {
        return Err(Finding::new(CHECKPOINT, reason).into());
    }
    report.tree_size = builder.size().get();
    report.root_hash = builder.root().to_hex();
    report.values = rules.values;
    report.erased = rules.missing;
    report.system_entries = rules.system_entries;
    report.bytes = walk.bytes;
    report.files = walk.files;
    report.signatures = signatures(signed, policy, &rules.announced, CHECKPOINT)?;
    checkpoint::conclude(options, &rules.announced, &mut report)?;
    Ok(report)
}

fn read_checkpoint(directory: &Path) -> Result<SignedCheckpoint, AuditError> {
    let bytes = read_file(directory, CHECKPOINT, CHECKPOINT_LENGTH_MAX)?;
    let text = String::from_utf8(bytes).map_err(|error| {
        let at = error.utf8_error().valid_up_to() as u64;
        Finding::new(CHECKPOINT, "it is not text").at(at)
    })?;
    let signed = SignedCheckpoint::parse(&text)
        .map_err(|error| Finding::new(CHECKPOINT, error.to_string()))?;
    match signed.to_text() == text {
        true => Ok(signed),
        false => {
            Err(Finding::new(CHECKPOINT, "it is not written in its one canonical form").into())
        }
    }
}

fn read_file(directory: &Path, name: &str, allowed: u64) -> Result<Vec<u8>, AuditError> {
    let path = directory.join(name);
    let failed = |error: io::Error| AuditError::unread(name, &error);
    let length = fs::metadata(&path).map_err(failed)?.len();
    if length > allowed {
        let reason = format!("the file has {length} bytes, allowed {allowed}");
        return Err(Finding::new(name, reason).into());
    }
    fs::read(&path).map_err(failed)
}

/// Visits every file name, and refuses files that a tree of this size does not have.
struct Walk {
    size: TreeSize,
    files: u64,
    bytes: u64,
}

impl Walk {
    fn root(&mut self, directory: &Path, notes: &mut Vec<String>) -> Result<(), AuditError> {
        for (name, path) in sorted(directory, "")? {
            match name.as_str() {
                CHECKPOINT => {
                    let metadata = fs::metadata(&path);
                    self.bytes += metadata.map_or(0, |metadata| metadata.len());
                }
                LEVEL_FILE => {}
                "tile" | "openings" if path.is_dir() => self.directory(&path, &name, notes)?,
                other => {
                    notes.push(format!("`{other}` is no file of a tile directory and was not read"))
                }
            }
        }
        Ok(())
    }

    fn directory(
        &mut self,
        directory: &Path,
        name: &str,
        notes: &mut Vec<String>,
    ) -> Result<(), AuditError> {
        for (child, path) in sorted(directory, name)? {
            let name = format!("{name}/{child}");
            let metadata = fs::metadata(&path).map_err(|error| AuditError::io(&name, &error))?;
            if metadata.is_dir() {
                self.directory(&path, &name, notes)?;
                continue;
            }
            if name.ends_with(".partial") {
                notes.push(format!("`{name}` is of an unfinished export and was not read"));
                continue;
            }
            // An openings file is named like the bundle of its leaves.
            let as_tile = match name.strip_prefix("openings/") {
                Some(rest) => format!("tile/entries/{rest}"),
                None => name.clone(),
            };
            let exists =
                TilePath::parse(&as_tile).is_ok_and(|path| path.tile().exists_at(self.size));
            if !exists {
                let reason = format!(
                    "the file does not belong here: no tree of {} entries has it",
                    self.size
                );
                return Err(Finding::new(name, reason).into());
            }
            self.files += 1;
            self.bytes += metadata.len();
        }
        Ok(())
    }
}

fn sorted(directory: &Path, name: &str) -> Result<Vec<(String, PathBuf)>, AuditError> {
    let failed = |error: io::Error| AuditError::io(name, &error);
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        found.push((entry.file_name().to_string_lossy().into_owned(), entry.path()));
    }
    found.sort_unstable();
    Ok(found)
}

struct Bundle {
    name: String,
    leaves: Vec<Bytes>,
    hashes: Vec<Hash>,
    values: u64,
    missing: u64,
    /// For each leaf: whether its record in `openings/` is empty.
    is_empty: [bool; TILE_WIDTH],
    differs: Option<Differs>,
}

/// A leaf and its stored hash differ. Either may be damaged: one of the two findings holds.
struct Differs {
    leaf: Finding,
    hash: Finding,
}

struct Reader<'a> {
    directory: &'a Path,
    size: TreeSize,
    openings: bool,
    read: &'a (dyn Fn(u64) + Sync),
}

impl Reader<'_> {
    /// Reads tile `index` of level 0: hashes, leaves, openings, and older partial files of each.
    fn bundle(&self, index: u64) -> Result<Bundle, AuditError> {
        let tile = self.tile(0, index)?;
        let name = tile.entries_path().unwrap_or_default();
        let bytes = Bytes::from(self.file(&name, TILE_LENGTH_MAX)?);
        let leaves = parse_bundle(&bytes, tile.width())
            .map_err(|error| Finding::new(&name, error.to_string()).entry(tile.start()))?;
        let leaves: Vec<Bytes> = leaves.into_iter().map(|leaf| bytes.slice_ref(leaf)).collect();
        let hashes: Vec<Hash> = leaves.iter().map(|leaf| leaf_hash(leaf)).collect();
        let differs = self.compare_leaves(&tile, &name, &leaves, &hashes)?;
        self.stale(&tile.path(), |width| (width * Hash::LENGTH, as_bytes(&hashes)))?;
        let mut ends = Vec::with_capacity(leaves.len());
        let mut end = 0;
        for leaf in &leaves {
            end += 2 + leaf.len();
            ends.push(end);
        }
        self.stale(&name, |width| (ends[width - 1], bytes.to_vec()))?;
        let is_empty = [false; TILE_WIDTH];
        let mut bundle = Bundle { name, hashes, values: 0, missing: 0, is_empty, differs, leaves };
        if self.openings {
            self.openings(&tile, &mut bundle).map_err(|error| {
                // The opening matches the stored hash, so the leaf is damaged.
                bundle.differs.take().map_or(error, |differs| differs.leaf.into())
            })?;
        }
        Ok(bundle)
    }

    /// Compares leaves with stored hashes. If they differ, the level above says which of the two is damaged.
    fn compare_leaves(
        &self,
        tile: &Tile,
        name: &str,
        leaves: &[Bytes],
        hashes: &[Hash],
    ) -> Result<Option<Differs>, AuditError> {
        let path = tile.path();
        let stored = self.file(&path, TILE_LENGTH_MAX)?;
        if stored.len() != hashes.len() * Hash::LENGTH {
            let wanted = hashes.len() * Hash::LENGTH;
            let reason = format!("the file has {} bytes, must have {wanted}", stored.len());
            return Err(Finding::new(path, reason)
                .at(stored.len().min(wanted) as u64)
                .entry(tile.start())
                .into());
        }
        let (stored, _) = stored.as_chunks::<{ Hash::LENGTH }>();
        let Some(slot) = hashes.iter().zip(stored).position(|(a, b)| a.0 != *b) else {
            return Ok(None);
        };
        let index = tile.start() + slot as u64;
        let broken = Broken {
            key: Leaf::parse(&leaves[slot]).map_or_else(|_| Vec::new(), |leaf| leaf.key.to_vec()),
            reason: format!(
                "the leaf of entry {index} in {name} has hash {}, {path} has {}",
                hashes[slot],
                Hash(stored[slot])
            ),
        };
        let same = hashes[slot].0.iter().zip(&stored[slot]).take_while(|(a, b)| a == b);
        let hash = Finding::new(path, &*broken.reason)
            .at((slot * Hash::LENGTH + same.count()) as u64)
            .entry(index)
            .key(&broken.key);
        let leaf = locate(tile.index(), slot, leaves, name, broken);
        let stored: Vec<Hash> = stored.iter().map(|hash| Hash(*hash)).collect();
        match self.tile_is_good(tile, &stored) {
            Some(true) => Err(leaf.into()),
            Some(false) => Err(hash.into()),
            None => Ok(Some(Differs { leaf, hash })),
        }
    }

    /// Whether these hashes have the root that the level above stores; `None` if the tile is partial.
    fn tile_is_good(&self, tile: &Tile, stored: &[Hash]) -> Option<bool> {
        if !tile.is_full() {
            return None;
        }
        let above = Tile::at(tile.level() + 1, tile.index() / WIDTH, self.size)?;
        let bytes = read_file(self.directory, &above.path(), TILE_LENGTH_MAX).ok()?;
        let at = (tile.index() % WIDTH) as usize * 32;
        Some(bytes.get(at..at + 32)? == tile_root(stored).as_bytes())
    }

    /// Checks the openings of a bundle, one at a time: a bundle of large values may not fit into memory.
    fn openings(&self, tile: &Tile, bundle: &mut Bundle) -> Result<(), AuditError> {
        let name = openings_path(tile).unwrap_or_default();
        let mut openings = open_openings(self.directory, &name)?;
        let mut rules = EntryRules::default();
        let mut ends = Vec::with_capacity(bundle.leaves.len());
        for (slot, leaf) in bundle.leaves.iter().enumerate() {
            let index = tile.start() + slot as u64;
            let wrong = |at: u64, reason: String| Finding::new(&name, reason).at(at).entry(index);
            let at = openings.offset();
            let record = next_record(&mut openings, &name, index)?;
            let leaf = Leaf::parse(leaf).map_err(|error| wrong(at, error.to_string()))?;
            rules
                .record(&leaf, &record)
                .map_err(|broken| wrong(at + 4, broken.reason).key(&broken.key))?;
            bundle.is_empty[slot] = record.is_empty();
            ends.push(openings.offset());
            (self.read)(openings.offset() - at);
        }
        openings
            .expect_end()
            .map_err(|reason| Finding::new(&name, reason).at(openings.offset()))?;
        for (width, stale) in self.stale_forms(&name)? {
            self.same_beginning(&stale, &name, ends[width - 1])?;
        }
        (bundle.values, bundle.missing) = (rules.values, rules.missing);
        Ok(())
    }

    /// An older file must be the first `length` bytes of the newest one.
    fn same_beginning(&self, stale: &str, newest: &str, length: u64) -> Result<(), AuditError> {
        let open = |name: &str| {
            File::open(self.directory.join(name)).map_err(|error| AuditError::io(name, &error))
        };
        let (old, new) = (open(stale)?, open(newest)?);
        let found = old.metadata().map_err(|error| AuditError::io(stale, &error))?.len();
        let (mut one, mut other) = (vec![0; PIECE], vec![0; PIECE]);
        let mut at = 0;
        let wrong =
            |at: u64| Finding::new(stale, format!("it is not the beginning of {newest}")).at(at);
        while at < length.min(found) {
            let piece = (length.min(found) - at).min(PIECE as u64) as usize;
            let (one, other) = (&mut one[..piece], &mut other[..piece]);
            old.read_exact_at(one, at).map_err(|error| AuditError::io(stale, &error))?;
            new.read_exact_at(other, at).map_err(|error| AuditError::io(newest, &error))?;
            if one != other {
                let same = one.iter().zip(other.iter()).take_while(|(a, b)| a == b);
                return Err(wrong(at + same.count() as u64).into());
            }
            at += piece as u64;
        }
        (self.read)(found);
        (found == length).ok_or_else(|| wrong(length.min(found)).into())
    }

    /// Compares a tile of hashes above level 0, and its older partial files.
    fn hashes(&self, level: u8, index: u64, hashes: &[Hash]) -> Result<(), AuditError> {
        let tile = self.tile(level, index)?;
        let path = tile.path();
        let (stored, derived) = (self.file(&path, TILE_LENGTH_MAX)?, as_bytes(hashes));
        if stored != derived {
            let good = stored.iter().zip(&derived).take_while(|(a, b)| a == b).count();
            let entry = (tile.start() + (good / 32) as u64) << (8 * u32::from(level));
            let reason = "the hashes do not match the tiles below";
            return Err(Finding::new(path, reason).at(good as u64).entry(entry).into());
        }
        self.stale(&path, |width| (width * Hash::LENGTH, derived.clone()))
    }

    /// Each older partial file must be the beginning of the newest one. `whole` gives, for a number of entries, the
    /// length of their partial file, and the bytes of the newest file.
    fn stale(
        &self,
        path: &str,
        whole: impl Fn(usize) -> (usize, Vec<u8>),
    ) -> Result<(), AuditError> {
        for (entries, name) in self.stale_forms(path)? {
            let stored = self.file(&name, TILE_LENGTH_MAX)?;
            let (length, bytes) = whole(entries);
            if stored != bytes[..length] {
                let same = stored.iter().zip(&bytes[..length]).take_while(|(a, b)| a == b);
                let reason = format!("it is not the beginning of {path}");
                return Err(Finding::new(name, reason).at(same.count() as u64).into());
            }
        }
        Ok(())
    }

    fn stale_forms(&self, path: &str) -> Result<Vec<(usize, String)>, AuditError> {
        let (base, newest) = match path.split_once(".p/") {
            Some((base, width)) => (base, Some(width)),
            None => (path, None),
        };
        let partial = format!("{base}.p");
        let directory = self.directory.join(&partial);
        if !directory.is_dir() {
            return Ok(Vec::new());
        }
        let widths = sorted(&directory, &partial)?.into_iter();
        Ok(widths
            .filter(|(width, _)| newest != Some(width.as_str()))
            // `Walk` has refused all other names.
            .filter_map(|(width, _)| Some((width.parse().ok()?, format!("{partial}/{width}"))))
            .filter(|(width, _)| (1..TILE_WIDTH).contains(width))
            .collect())
    }

    fn tile(&self, level: u8, index: u64) -> Result<Tile, AuditError> {
        Tile::at(level, index, self.size).ok_or_else(|| {
            AuditError::Unexpected(format!("there is no tile {index} of level {level}"))
        })
    }

    fn file(&self, name: &str, allowed: u64) -> Result<Vec<u8>, AuditError> {
        let bytes = read_file(self.directory, name, allowed)?;
        (self.read)(bytes.len() as u64);
        Ok(bytes)
    }
}

/// Adds the place of an entry in its bundle to a broken rule.
fn locate(tile: u64, slot: usize, leaves: &[Bytes], name: &str, broken: Broken) -> Finding {
    let offset: usize = leaves[..slot].iter().map(|leaf| 2 + leaf.len()).sum();
    Finding::new(name, broken.reason)
        .at(offset as u64 + 2)
        .entry(tile * WIDTH + slot as u64)
        .key(&broken.key)
}

fn as_bytes(hashes: &[Hash]) -> Vec<u8> {
    hashes.iter().flat_map(|hash| hash.0).collect()
}
