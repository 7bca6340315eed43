//! `scribe export --tiles`: checkpoint, tiles, leaves and, on demand, values as plain files.
//!
//! The source may lie, so every file is checked before it is written: the partial tiles at the tree's right edge
//! against the checkpoint's root, every full tile against the hash above it, every bundle of leaves against its tile,
//! and every opening against its leaf.

use std::io::BufWriter;
use std::path::Path;

use bytes::Bytes;
use futures::StreamExt as _;
use scribe_audit::export::missing::{Lost, MissingValues};
use scribe_audit::export::tiles::{
    LEVEL_FILE, check_opening, check_openings, openings_path, write_opening,
};
use scribe_proof::tile::{Tile, TilePath, parse_bundle};
use scribe_proof::tree::{HashReader, LEVEL_MAX, TILE_WIDTH, level_length, root_at, tile_root};
use scribe_proof::{Checkpoint, Hash, SignedCheckpoint, TreeSize, Trust, leaf_hash};
use serde::Serialize;

use super::super::common::searching::summary::say_gone;
use super::super::common::verifying::trust::trust;
use super::super::output::{Failure, ProgressUnit, progress, say};
use super::directory::Directory;
use super::erased::{self, BUNDLE_LENGTH_MAX};
use super::source::{Source, or_newer};
use super::{Arguments, expect_values, offline, temporary_failed};

const BUNDLES_AHEAD: usize = 8;

#[derive(Serialize)]
struct Exported {
    origin: String,
    tree_size: u64,
    root_hash: String,
    /// Tree size of the directory's checkpoint before this run; 0 without one.
    old_tree_size: u64,
    files_written: u64,
    /// Entries written now whose value is missing.
    erased: u64,
    /// Those of them that the ledger records as lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<u64>,
    #[serde(skip)]
    missing: Lost,
    values: bool,
    verified: bool,
}

/// Updates the export in `path` to the newest checkpoint.
///
/// # Errors
/// A node that cannot be reached, a directory that cannot be written, or anything that does not hold (exit 3).
pub(super) async fn run(arguments: &Arguments, path: &Path) -> Result<(), Failure> {
    let trusted = trust(arguments.vkey.as_deref(), arguments.policy.as_deref())?;
    let directory = Directory::open(path)?;
    let source = match arguments.directory.data_dir.is_some() {
        false => Source::Server(arguments.client.connect()?),
        true => Source::of_directory(offline(&arguments.directory).await?).await?,
    };
    let has_values = directory.has_openings();
    let exported = update_directory(&source, directory, trusted.as_deref(), arguments.values).await;
    source.close().await;
    let exported = exported?;
    let signatures = match exported.verified {
        true => "the signatures are valid",
        false => "the signatures were not checked: --vkey or --policy does",
    };
    say(format_args!(
        "{} entries of {}, {} files written\nroot hash {}, as in the checkpoint; {signatures}",
        exported.tree_size, exported.origin, exported.files_written, exported.root_hash
    ));
    say_gone(0, exported.missing.recorded);
    let output = arguments.client.output();
    if output.is_json() {
        output.print("", &exported)?;
    }
    // Only now, because the run must remove erased values, and must not publish others unasked.
    if has_values && !arguments.values {
        let problem = format!("`{}` has values, but this run added none", path.display());
        return Err(Failure::user(problem).hint(
            "`scribe audit` fails on a directory that has only some values. Add --values, or delete its openings/",
        ));
    }
    expect_values(exported.missing)
}

async fn update_directory(
    source: &Source,
    directory: Directory,
    trusted: Option<&dyn Trust>,
    values: bool,
) -> Result<Exported, Failure> {
    let mut note = source.checkpoint().await?;
    let (mut export, old) = write_all(source, directory, &note, trusted, values).await?;
    // A value was erased after the checkpoint. The directory must have that erasure, or the value would look lost.
    while let (Some(by), Source::Server(client)) = (export.later_erasure, source) {
        note = client.erasure_receipt(by).await?.checkpoint_note;
        let (written, size) = (export.written, export.checkpoint.size);
        export = write_all(source, export.directory, &note, trusted, values).await?.0;
        if export.checkpoint.size <= size {
            return Err(Failure::verification(format!(
                "a value is said to be erased by entry {by}, which the checkpoint of its receipt does not have"
            )));
        }
        export.written += written;
    }
    let mut lost = Lost::default();
    if export.directory.has_openings() {
        let size = export.checkpoint.size;
        let from = export.missing.first.map_or(old.get(), |first| first.get().min(old.get()));
        let erasures = erased::find(&export.directory, from, size)?;
        export.written += erased::rewrite(&mut export.directory, &erasures, (old, size))?;
        lost = export.missing.lost(&erasures, |_, _| ()).map_err(temporary_failed)?;
    }
    export.directory.finish(&note)?;
    Ok(Exported {
        origin: export.checkpoint.origin,
        tree_size: export.checkpoint.size.get(),
        root_hash: export.checkpoint.root.to_hex(),
        old_tree_size: old.get(),
        files_written: export.written,
        erased: export.missing.count,
        lost: Some(lost.recorded).filter(|lost| *lost > 0),
        missing: lost,
        values,
        verified: trusted.is_some(),
    })
}

/// Writes all that a checkpoint covers, but not the checkpoint. Also returns the tree size of the directory's.
async fn write_all<'a>(
    source: &'a Source,
    directory: Directory,
    note: &str,
    trusted: Option<&dyn Trust>,
    values: bool,
) -> Result<(Export<'a>, TreeSize), Failure> {
    let signed = SignedCheckpoint::parse(note).map_err(|error| {
        Failure::verification(format!("the newest checkpoint does not hold: {error}"))
    })?;
    if let Some(trusted) = trusted {
        trusted.evaluate(&signed).map_err(|error| match error {
            scribe_proof::PolicyError::QuorumNotMet { .. } => Failure::missing_cosignature(error),
            _ => Failure::verification(format!("the newest checkpoint does not match: {error}")),
        })?;
    }
    let mut export = Export::begin(source, directory, signed.checkpoint()).await?;
    let old = export.check_old().await?;
    // After the signatures and the old checkpoint: those are the same in every format.
    let level = source.level().await?;
    if level.is_recorded() {
        export.write_file(LEVEL_FILE, format!("{level}\n").as_bytes())?;
    }
    export.write_upper_tiles(old).await?;
    match (export.write_leaves(old, values).await, source) {
        (Err(failure), Source::Server(client)) => {
            return Err(or_newer(client, signed.checkpoint(), failure).await);
        }
        (written, _) => written?,
    }
    export.bar.finish_and_clear();
    export.directory.name_batch()?;
    Ok((export, old))
}

struct Export<'a> {
    source: &'a Source,
    directory: Directory,
    checkpoint: Checkpoint,
    /// The partial tile of each level that has one, checked against the root.
    edge: Edge,
    /// The full tile of each level that was checked last.
    full: [Option<(u64, Vec<Hash>)>; LEVEL_MAX as usize + 1],
    written: u64,
    missing: MissingValues,
    /// The newest erasure after the checkpoint that the source has named for a missing value.
    later_erasure: Option<u64>,
    bar: indicatif::ProgressBar,
}

#[derive(Debug, Default)]
struct Edge([Vec<Hash>; LEVEL_MAX as usize + 1]);

/// [`root_at`] reads only the right edge.
impl HashReader for Edge {
    type Error = String;

    fn read(&self, level: u8, start: u64, count: usize, out: &mut Vec<Hash>) -> Result<(), String> {
        match self.0.get(usize::from(level)) {
            Some(hashes) if hashes.len() == count => {
                out.extend_from_slice(hashes);
                Ok(())
            }
            _ => Err(format!("no tile of level {level} at hash {start}")),
        }
    }
}

impl<'a> Export<'a> {
    /// Fetches the right edge of the tree and checks it against the root.
    async fn begin(
        source: &'a Source,
        directory: Directory,
        checkpoint: &Checkpoint,
    ) -> Result<Export<'a>, Failure> {
        let size = checkpoint.size;
        let mut edge = Edge::default();
        for level in 0..=LEVEL_MAX {
            let length = level_length(level, size);
            let last = Tile::at(level, length / TILE_WIDTH as u64, size);
            if let (Some(tile), Some(hashes)) = (last, edge.0.get_mut(usize::from(level))) {
                *hashes = fetch(source, &tile).await?;
            }
        }
        let root = root_at(&edge, size).map_err(Failure::verification)?;
        if root != checkpoint.root {
            return Err(Failure::verification(format!(
                "the tiles at the right edge of the tree do not match the checkpoint of tree size {size}: their root hash is {root}, the checkpoint has {}",
                checkpoint.root
            )));
        }
        Ok(Export {
            source,
            directory,
            checkpoint: checkpoint.clone(),
            edge,
            full: Default::default(),
            written: 0,
            missing: MissingValues::default(),
            later_erasure: None,
            bar: progress(Some(size.get()), ProgressUnit::Entries),
        })
    }

    /// A checked tile, with as many hashes as the tree has for it.
    async fn tile(&mut self, level: u8, index: u64) -> Result<&[Hash], Failure> {
        // Up to the first checked tile, then down again.
        let mut unknown = Vec::new();
        let (mut at, mut place) = (level, index);
        while !self.is_partial(at, place)
            && self.full[usize::from(at)].as_ref().map(|known| known.0) != Some(place)
        {
            unknown.push((at, place));
            (at, place) = (at + 1, place / TILE_WIDTH as u64);
        }
        for (at, place) in unknown.into_iter().rev() {
            let tile = Tile::at(at, place, self.checkpoint.size)
                .ok_or_else(|| Failure::unexpected("a tile beyond the tree was asked for"))?;
            let hashes = fetch(self.source, &tile).await?;
            let above = self.known(at + 1, place / TILE_WIDTH as u64);
            let expected = above.get((place % TILE_WIDTH as u64) as usize);
            let found = tile_root(&hashes);
            if expected != Some(&found) {
                return Err(Failure::verification(format!(
                    "{} does not match the checkpoint of tree size {}: its root hash is {found}, the tree has another",
                    tile.path(),
                    self.checkpoint.size
                )));
            }
            self.full[usize::from(at)] = Some((place, hashes));
        }
        Ok(self.known(level, index))
    }

    fn is_partial(&self, level: u8, index: u64) -> bool {
        level_length(level, self.checkpoint.size) / TILE_WIDTH as u64 == index
    }

    /// A tile that is checked already; empty if it is not.
    fn known(&self, level: u8, index: u64) -> &[Hash] {
        let level = usize::from(level);
        if self.is_partial(level as u8, index) {
            return &self.edge.0[level];
        }
        match &self.full[level] {
            Some((place, hashes)) if *place == index => hashes,
            _ => &[],
        }
    }

    /// Checks that the new checkpoint extends the directory's. Returns the tree size of the old one.
    async fn check_old(&mut self) -> Result<TreeSize, Failure> {
        let Some(note) = self.directory.checkpoint()? else {
            return Ok(TreeSize::EMPTY);
        };
        let place = self.directory.root().display().to_string();
        let old = SignedCheckpoint::parse(&note).map_err(|error| {
            Failure::verification(format!("the checkpoint in `{place}` does not hold: {error}"))
        })?;
        let (old, new) = (old.checkpoint().clone(), self.checkpoint.clone());
        if old.origin != new.origin {
            return Err(Failure::verification(format!(
                "`{place}` holds the ledger `{}`, the newest checkpoint is of `{}`",
                old.origin, new.origin
            )));
        }
        let root = if old.size <= new.size {
            self.root_of(old.size).await?
        } else {
            let reader = self.directory.hashes(old.size);
            let ours = root_at(&reader, new.size).map_err(|error| {
                Failure::verification(format!("the tiles in `{place}` cannot be read: {error}"))
            })?;
            if ours == new.root {
                return Err(Failure::unexpected(format!(
                    "`{place}` has tree size {} already, the newest checkpoint here is of {}",
                    old.size, new.size
                ))
                .hint("this node lags: export from another, or again later"));
            }
            ours
        };
        if old.size <= new.size && root == old.root {
            return Ok(old.size);
        }
        Err(Failure::verification(format!(
            "the ledger's history was changed: `{place}` has tree size {} with root hash {}, the newest checkpoint is of tree size {} with root hash {} and does not agree with it",
            old.size, old.root, new.size, new.root
        ))
        .hint("keep both: two checkpoints that contradict each other prove that the ledger, or the maker of the directory, lied"))
    }

    async fn root_of(&mut self, size: TreeSize) -> Result<Hash, Failure> {
        let mut edge = Edge::default();
        for level in 0..=LEVEL_MAX {
            let length = level_length(level, size);
            let width = (length % TILE_WIDTH as u64) as usize;
            if width > 0 {
                let tile = self.tile(level, length / TILE_WIDTH as u64).await?;
                edge.0[usize::from(level)] = tile[..width].to_vec();
            }
        }
        root_at(&edge, size).map_err(Failure::verification)
    }

    /// Writes the tiles above level 0 that a tree of `old` leaves does not have.
    async fn write_upper_tiles(&mut self, old: TreeSize) -> Result<(), Failure> {
        for tile in Tile::new_since(old, self.checkpoint.size).filter(|tile| tile.level() > 0) {
            let hashes = self.tile(tile.level(), tile.index()).await?;
            let bytes = bytes_of(hashes);
            self.write_file(&tile.path(), &bytes)?;
        }
        Ok(())
    }

    /// Writes a file, unless it has these bytes already.
    fn write_file(&mut self, path: &str, bytes: &[u8]) -> Result<(), Failure> {
        let there = self.directory.read(path, bytes.len() as u64);
        if there.is_ok_and(|there| there.as_deref() == Some(bytes)) {
            return Ok(());
        }
        self.written += 1;
        self.directory.write(path, bytes)
    }

    /// Writes the bundles, the tiles of level 0 and, with `values`, the openings.
    async fn write_leaves(&mut self, old: TreeSize, values: bool) -> Result<(), Failure> {
        let size = self.checkpoint.size;
        let old_full = level_length(1, old);
        let bundles = size.get().div_ceil(TILE_WIDTH as u64);
        let root = self.directory.root().to_owned();
        // The old checkpoint covers only complete bundles, but their openings may be missing.
        let wanted: Vec<Tile> = (0..bundles)
            .filter_map(|index| Tile::at(0, index, size))
            .filter(|tile| {
                let opened = || openings_path(tile).is_some_and(|path| self.directory.has(&path));
                tile.index() >= old_full || (values && !opened())
            })
            .collect();
        let skipped = bundles - wanted.len() as u64;
        self.bar.set_position(skipped * TILE_WIDTH as u64);
        let source = self.source;
        let mut ahead = futures::stream::iter(wanted.into_iter().map(|tile| {
            let root = root.clone();
            async move {
                // An interrupted export may have written the bundle already.
                let path = tile.entries_path().unwrap_or_default();
                let there = std::fs::metadata(root.join(&path))
                    .is_ok_and(|found| found.len() <= BUNDLE_LENGTH_MAX);
                let bundle = match there.then(|| std::fs::read(root.join(&path))) {
                    Some(Ok(bundle)) => (Bytes::from(bundle), true),
                    _ => (source.tile(TilePath::Entries(tile)).await?, false),
                };
                Ok::<_, Failure>((tile, bundle))
            }
        }))
        .buffered(BUNDLES_AHEAD);
        while let Some(fetched) = ahead.next().await {
            let (tile, (mut bundle, local)) = fetched?;
            let hashes = match self.check_bundle(&tile, &bundle).await {
                Ok(hashes) => hashes,
                Err(_) if local => {
                    bundle = source.tile(TilePath::Entries(tile)).await?;
                    self.check_bundle(&tile, &bundle).await?
                }
                Err(failure) => return Err(failure),
            };
            let path = tile.entries_path().unwrap_or_default();
            self.write_file(&path, &bundle)?;
            self.write_file(&tile.path(), &bytes_of(&hashes))?;
            if values {
                self.write_openings(&tile, &bundle).await?;
            }
            self.bar.inc(tile.width().into());
        }
        Ok(())
    }

    /// Checks a bundle of leaves against the tree, and returns their hashes.
    async fn check_bundle(&mut self, tile: &Tile, bundle: &[u8]) -> Result<Vec<Hash>, Failure> {
        let path = tile.entries_path().unwrap_or_default();
        let size = self.checkpoint.size;
        let leaves = parse_bundle(bundle, tile.width())
            .map_err(|error| Failure::verification(format!("{path}: {error}")))?;
        let hashes: Vec<Hash> = leaves.iter().map(|leaf| leaf_hash(leaf)).collect();
        let good = match tile.is_full() {
            true => {
                let place = (tile.index() % TILE_WIDTH as u64) as usize;
                let above = self.tile(1, tile.index() / TILE_WIDTH as u64).await?;
                above.get(place) == Some(&tile_root(&hashes))
            }
            false => self.known(0, tile.index()) == hashes,
        };
        if good {
            return Ok(hashes);
        }
        let expected = self.tile(0, tile.index()).await?;
        let wrong = hashes.iter().zip(expected).position(|(a, b)| a != b);
        let place = wrong.unwrap_or_default();
        Err(Failure::verification(format!(
            "{path}: entry {} hashes to {}, the tree of the checkpoint of tree size {size} has {}",
            tile.start() + place as u64,
            hashes.get(place).copied().unwrap_or_default(),
            expected.get(place).copied().unwrap_or_default()
        )))
    }

    /// Writes the openings of a bundle, unless all of them are there and correct.
    async fn write_openings(&mut self, tile: &Tile, bundle: &[u8]) -> Result<(), Failure> {
        let Some(path) = openings_path(tile) else {
            return Ok(());
        };
        let leaves = parse_bundle(bundle, tile.width())
            .map_err(|error| Failure::verification(format!("{path}: {error}")))?;
        let there = self.directory.open_file(&path);
        let there = there.map_err(|error| Failure::file("read", Path::new(&path), &error))?;
        if let Some(file) = there
            && let Ok(length) = file.metadata().map(|found| found.len())
            && let Ok(0) = check_openings(file, length, tile, &leaves)
        {
            return Ok(());
        }
        let failed = |error: std::io::Error| Failure::file("write", Path::new(&path), &error);
        let (file, partial, name) = self.directory.begin(&path)?;
        // Written one by one: 256 of the longest values do not fit in memory.
        let mut out = BufWriter::with_capacity(1 << 16, file);
        let end = tile.start() + u64::from(tile.width());
        let mut next = tile.start();
        while next < end {
            let wanted = leaves.iter().skip((next - tile.start()) as usize);
            for (leaf, (entry, erased_by)) in wanted.zip(self.source.entries(next, end).await?) {
                let later = erased_by.filter(|by| *by >= self.checkpoint.size.get());
                self.later_erasure = self.later_erasure.max(later);
                check_opening(next, leaf, &entry, &mut self.missing)
                    .map_err(Failure::verification)?;
                write_opening(&mut out, entry.private.as_ref()).map_err(failed)?;
                next += 1;
            }
        }
        let file = out.into_inner().map_err(|error| failed(error.into_error()))?;
        self.written += 1;
        self.directory.end(file, partial, name)
    }
}

/// Fetches a tile of hashes; only its length is checked.
async fn fetch(source: &Source, tile: &Tile) -> Result<Vec<Hash>, Failure> {
    let bytes = source.tile(TilePath::Hashes(*tile)).await?;
    let expected = usize::from(tile.width()) * Hash::LENGTH;
    if bytes.len() != expected {
        return Err(Failure::verification(format!(
            "{} must be {expected} bytes long, found {}",
            tile.path(),
            bytes.len()
        )));
    }
    let hashes = bytes.as_chunks::<{ Hash::LENGTH }>().0;
    Ok(hashes.iter().map(|hash| Hash(*hash)).collect())
}

fn bytes_of(hashes: &[Hash]) -> Vec<u8> {
    hashes.iter().flat_map(|hash| hash.0).collect()
}
