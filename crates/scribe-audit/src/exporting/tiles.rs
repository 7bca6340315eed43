//! Exports the checkpoint, tiles, leaves and, on request, values as plain files.
//!
//! The source may lie, so every file is checked before it is written: the partial tiles at the tree's right edge
//! against the checkpoint's root, every full tile against the hash above it, every bundle of leaves against its tile,
//! and every opening against its leaf.

use std::io::BufWriter;
use std::path::Path;

use bytes::Bytes;
use futures::StreamExt as _;
use scribe_proof::tile::{Tile, TilePath, parse_bundle};
use scribe_proof::tree::{HashReader, LEVEL_MAX, TILE_WIDTH, level_length, root_at, tile_root};
use scribe_proof::{Checkpoint, Hash, SignedCheckpoint, TreeSize, Trust, leaf_hash};
use serde::Serialize;

use super::ExportError;
use super::directory::Directory;
use super::erased::{self, BUNDLE_LENGTH_MAX};
use super::source::{ExportSource, SourceEntry, or_newer};
use crate::export::missing::{Lost, MissingValues};
use crate::export::tiles::{
    LEVEL_FILE, check_opening, check_openings, openings_path, write_opening,
};

const BUNDLES_AHEAD: usize = 8;

/// What a run has written. Its serialized form is the output of `scribe export --tiles --output json`.
#[derive(Serialize)]
pub struct TilesReport {
    /// The name of the ledger.
    pub origin: String,
    /// The tree size of the new checkpoint.
    pub tree_size: u64,
    /// Its root hash, in hexadecimal.
    pub root_hash: String,
    /// Tree size of the directory's checkpoint before this run; 0 without one.
    pub old_tree_size: u64,
    /// The number of files that were created or rewritten.
    pub files_written: u64,
    /// Entries written now whose value is missing.
    pub erased: u64,
    /// Those of them that the ledger records as lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost: Option<u64>,
    /// The values that are missing although no erasure covers them, and those recorded as lost.
    #[serde(skip)]
    pub missing: Lost,
    /// Whether this run exported values.
    pub values: bool,
    /// Whether the checkpoint's signatures were verified.
    pub verified: bool,
}

/// Updates the directory to the source's newest checkpoint, whose signatures must satisfy `trusted` if that is given.
/// With `values`, also writes the openings. `progress` is called with the entries done and their total.
///
/// # Errors
/// See [`ExportError`]. The directory then keeps its old checkpoint.
pub async fn update_directory(
    source: &impl ExportSource,
    directory: Directory,
    trusted: Option<&dyn Trust>,
    values: bool,
    progress: &dyn Fn(u64, u64),
) -> Result<TilesReport, ExportError> {
    let mut note = source.checkpoint_note().await?;
    let (mut export, old) = write_all(source, directory, &note, trusted, values, progress).await?;
    // A value was erased after the checkpoint. The directory must have that erasure, or the value would look lost.
    while let (Some(by), Some(client)) = (export.later_erasure, source.client()) {
        note = client.erasure_receipt(by).await?.checkpoint_note;
        let (written, size) = (export.written, export.checkpoint.size);
        export = write_all(source, export.directory, &note, trusted, values, progress).await?.0;
        if export.checkpoint.size <= size {
            return Err(ExportError::Mismatch(format!(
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
        lost = export.missing.lost(&erasures, |_, _| ()).map_err(ExportError::Temporary)?;
    }
    export.directory.finish(&note)?;
    Ok(TilesReport {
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
async fn write_all<'a, S: ExportSource>(
    source: &'a S,
    directory: Directory,
    note: &str,
    trusted: Option<&dyn Trust>,
    values: bool,
    progress: &dyn Fn(u64, u64),
) -> Result<(Export<'a, S>, TreeSize), ExportError> {
    let signed = SignedCheckpoint::parse(note).map_err(|error| {
        ExportError::Mismatch(format!("the newest checkpoint does not hold: {error}"))
    })?;
    if let Some(trusted) = trusted {
        trusted.evaluate(&signed).map_err(|error| match error {
            _ if error.is_unmet_quorum() => ExportError::MissingCosignature(error),
            _ => ExportError::Mismatch(format!("the newest checkpoint does not match: {error}")),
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
    match (export.write_leaves(old, values, progress).await, source.client()) {
        (Err(error), Some(client)) => {
            return Err(or_newer(client, signed.checkpoint(), error).await);
        }
        (written, _) => written?,
    }
    export.directory.name_batch()?;
    Ok((export, old))
}

struct Export<'a, S> {
    source: &'a S,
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

impl<'a, S: ExportSource> Export<'a, S> {
    /// Fetches the right edge of the tree and checks it against the root.
    async fn begin(
        source: &'a S,
        directory: Directory,
        checkpoint: &Checkpoint,
    ) -> Result<Export<'a, S>, ExportError> {
        let size = checkpoint.size;
        let mut edge = Edge::default();
        for level in 0..=LEVEL_MAX {
            let length = level_length(level, size);
            let last = Tile::at(level, length / TILE_WIDTH as u64, size);
            if let (Some(tile), Some(hashes)) = (last, edge.0.get_mut(usize::from(level))) {
                *hashes = fetch(source, &tile).await?;
            }
        }
        let root = root_at(&edge, size).map_err(ExportError::Mismatch)?;
        if root != checkpoint.root {
            return Err(ExportError::Mismatch(format!(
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
        })
    }

    /// A checked tile, with as many hashes as the tree has for it.
    async fn tile(&mut self, level: u8, index: u64) -> Result<&[Hash], ExportError> {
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
            let tile = Tile::at(at, place, self.checkpoint.size).ok_or_else(|| {
                ExportError::Unexpected("a tile beyond the tree was asked for".into())
            })?;
            let hashes = fetch(self.source, &tile).await?;
            let above = self.known(at + 1, place / TILE_WIDTH as u64);
            let expected = above.get((place % TILE_WIDTH as u64) as usize);
            let found = tile_root(&hashes);
            if expected != Some(&found) {
                return Err(ExportError::Mismatch(format!(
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
    async fn check_old(&mut self) -> Result<TreeSize, ExportError> {
        let Some(note) = self.directory.checkpoint()? else {
            return Ok(TreeSize::EMPTY);
        };
        let place = self.directory.root().display().to_string();
        let old = SignedCheckpoint::parse(&note).map_err(|error| {
            ExportError::Mismatch(format!("the checkpoint in `{place}` does not hold: {error}"))
        })?;
        let (old, new) = (old.checkpoint().clone(), self.checkpoint.clone());
        if old.origin != new.origin {
            return Err(ExportError::Mismatch(format!(
                "`{place}` holds the ledger `{}`, the newest checkpoint is of `{}`",
                old.origin, new.origin
            )));
        }
        let root = if old.size <= new.size {
            self.root_of(old.size).await?
        } else {
            let reader = self.directory.hashes(old.size);
            let ours = root_at(&reader, new.size).map_err(|error| {
                ExportError::Mismatch(format!("the tiles in `{place}` cannot be read: {error}"))
            })?;
            if ours == new.root {
                return Err(ExportError::Lagging { place, old: old.size, new: new.size });
            }
            ours
        };
        if old.size <= new.size && root == old.root {
            return Ok(old.size);
        }
        Err(ExportError::ChangedHistory { place, old: Box::new(old), new: Box::new(new) })
    }

    async fn root_of(&mut self, size: TreeSize) -> Result<Hash, ExportError> {
        let mut edge = Edge::default();
        for level in 0..=LEVEL_MAX {
            let length = level_length(level, size);
            let width = (length % TILE_WIDTH as u64) as usize;
            if width > 0 {
                let tile = self.tile(level, length / TILE_WIDTH as u64).await?;
                edge.0[usize::from(level)] = tile[..width].to_vec();
            }
        }
        root_at(&edge, size).map_err(ExportError::Mismatch)
    }

    /// Writes the tiles above level 0 that a tree of `old` leaves does not have.
    async fn write_upper_tiles(&mut self, old: TreeSize) -> Result<(), ExportError> {
        for tile in Tile::new_since(old, self.checkpoint.size).filter(|tile| tile.level() > 0) {
            let hashes = self.tile(tile.level(), tile.index()).await?;
            let bytes = bytes_of(hashes);
            self.write_file(&tile.path(), &bytes)?;
        }
        Ok(())
    }

    /// Writes a file, unless it has these bytes already.
    fn write_file(&mut self, path: &str, bytes: &[u8]) -> Result<(), ExportError> {
        let there = self.directory.read(path, bytes.len() as u64);
        if there.is_ok_and(|there| there.as_deref() == Some(bytes)) {
            return Ok(());
        }
        self.written += 1;
        self.directory.write(path, bytes)
    }

    /// Writes the bundles, the tiles of level 0 and, with `values`, the openings.
    async fn write_leaves(
        &mut self,
        old: TreeSize,
        values: bool,
        progress: &dyn Fn(u64, u64),
    ) -> Result<(), ExportError> {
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
        let mut done = skipped * TILE_WIDTH as u64;
        progress(done, size.get());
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
                    _ => (source.read_tile(TilePath::Entries(tile)).await?, false),
                };
                Ok::<_, ExportError>((tile, bundle))
            }
        }))
        .buffered(BUNDLES_AHEAD);
        while let Some(fetched) = ahead.next().await {
            let (tile, (mut bundle, local)) = fetched?;
            let hashes = match self.check_bundle(&tile, &bundle).await {
                Ok(hashes) => hashes,
                Err(_) if local => {
                    bundle = source.read_tile(TilePath::Entries(tile)).await?;
                    self.check_bundle(&tile, &bundle).await?
                }
                Err(error) => return Err(error),
            };
            let path = tile.entries_path().unwrap_or_default();
            self.write_file(&path, &bundle)?;
            self.write_file(&tile.path(), &bytes_of(&hashes))?;
            if values {
                self.write_openings(&tile, &bundle).await?;
            }
            done += u64::from(tile.width());
            progress(done, size.get());
        }
        Ok(())
    }

    /// Checks a bundle of leaves against the tree, and returns their hashes.
    async fn check_bundle(&mut self, tile: &Tile, bundle: &[u8]) -> Result<Vec<Hash>, ExportError> {
        let path = tile.entries_path().unwrap_or_default();
        let size = self.checkpoint.size;
        let leaves = parse_bundle(bundle, tile.width())
            .map_err(|error| ExportError::Mismatch(format!("{path}: {error}")))?;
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
        Err(ExportError::Mismatch(format!(
            "{path}: entry {} hashes to {}, the tree of the checkpoint of tree size {size} has {}",
            tile.start() + place as u64,
            hashes.get(place).copied().unwrap_or_default(),
            expected.get(place).copied().unwrap_or_default()
        )))
    }

    /// Writes the openings of a bundle, unless all of them are there and correct.
    async fn write_openings(&mut self, tile: &Tile, bundle: &[u8]) -> Result<(), ExportError> {
        let Some(path) = openings_path(tile) else {
            return Ok(());
        };
        let leaves = parse_bundle(bundle, tile.width())
            .map_err(|error| ExportError::Mismatch(format!("{path}: {error}")))?;
        let there = self.directory.open_file(&path);
        let there = there.map_err(|error| ExportError::file("read", Path::new(&path), error))?;
        if let Some(file) = there
            && let Ok(length) = file.metadata().map(|found| found.len())
            && let Ok(0) = check_openings(file, length, tile, &leaves)
        {
            return Ok(());
        }
        let failed = |error: std::io::Error| ExportError::file("write", Path::new(&path), error);
        let (file, partial, name) = self.directory.begin(&path)?;
        // Written one by one: 256 of the longest values do not fit in memory.
        let mut out = BufWriter::with_capacity(1 << 16, file);
        let end = tile.start() + u64::from(tile.width());
        let mut next = tile.start();
        while next < end {
            let wanted = leaves.iter().skip((next - tile.start()) as usize);
            for (leaf, SourceEntry { entry, erased_by }) in
                wanted.zip(self.source.read_entries(next, end).await?)
            {
                let later = erased_by.filter(|by| *by >= self.checkpoint.size.get());
                self.later_erasure = self.later_erasure.max(later);
                check_opening(next, leaf, &entry, &mut self.missing)
                    .map_err(ExportError::Mismatch)?;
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
async fn fetch(source: &impl ExportSource, tile: &Tile) -> Result<Vec<Hash>, ExportError> {
    let bytes = source.read_tile(TilePath::Hashes(*tile)).await?;
    let expected = usize::from(tile.width()) * Hash::LENGTH;
    if bytes.len() != expected {
        return Err(ExportError::Mismatch(format!(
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
