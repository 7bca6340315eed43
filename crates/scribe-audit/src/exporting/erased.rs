//! Takes erased values out of the `openings/` of exported tiles. It needs only the leaves in the directory.

use std::fs::{self, File};
use std::io::{self, BufWriter};
use std::path::Path;

use scribe_proof::erasure::Action;
use scribe_proof::tile::{Tile, parse_bundle};
use scribe_proof::tree::TILE_WIDTH;
use scribe_proof::{LEAF_LENGTH_MAX, Leaf, LeafIndex, LeafKind, TreeSize};

use super::ExportError;
use super::directory::Directory;
use crate::export::tiles::{erase_openings, openings_path};
use crate::ledger::erasures::Erasures;

/// Longest entry bundle in bytes: 256 of the longest leaves, each after its length.
pub(super) const BUNDLE_LENGTH_MAX: u64 = (TILE_WIDTH * (2 + LEAF_LENGTH_MAX)) as u64;
const WIDTH: u64 = TILE_WIDTH as u64;

/// The erasure entries from index `from` on, in a tree of `size`.
pub(super) fn find(
    directory: &Directory,
    from: u64,
    size: TreeSize,
) -> Result<Erasures, ExportError> {
    let mut erasures = Erasures::default();
    for tile in (from / WIDTH..).map_while(|index| Tile::at(0, index, size)) {
        visit(directory, &tile, |index, leaf| erasures.fold(index, leaf))?;
    }
    Ok(erasures)
}

/// Rewrites each file of openings with a value that an erasure after the first `old` entries covers. Returns their number.
///
/// Crash here: the checkpoint is still of `old` entries, so the next export does it again.
pub(super) fn rewrite(
    directory: &mut Directory,
    erasures: &Erasures,
    (old, size): (TreeSize, TreeSize),
) -> Result<u64, ExportError> {
    let reached = erasures.since(old.next_index()).iter().map(|one| match one.erasure.action {
        Action::Erase { below, .. } if one.erasure.erases() => below.get(),
        _ => 0,
    });
    let (bundles, mut written) = (reached.max().unwrap_or(0).div_ceil(WIDTH), 0);
    for tile in (0..bundles).map_while(|index| Tile::at(0, index, size)) {
        let mut is_erased = Vec::with_capacity(TILE_WIDTH);
        visit(directory, &tile, |index, leaf| {
            let by = erasures.erased_by(leaf.key, index);
            is_erased.push(leaf.kind == LeafKind::Put && by.is_some());
        })?;
        if is_erased.contains(&true) {
            for name in forms(directory.root(), &tile)? {
                written += u64::from(rewrite_file(directory, &name, &is_erased)?);
            }
        }
    }
    Ok(written)
}

fn visit(
    directory: &Directory,
    tile: &Tile,
    mut take: impl FnMut(LeafIndex, &Leaf<'_>),
) -> Result<(), ExportError> {
    let name = tile.entries_path().unwrap_or_default();
    let path = directory.root().join(&name);
    let wrong = |error: &dyn std::fmt::Display| ExportError::DamagedBundle {
        path: path.clone(),
        reason: error.to_string(),
    };
    let bytes = directory.read(&name, BUNDLE_LENGTH_MAX);
    let bytes = bytes.map_err(|error| ExportError::file("read", &path, error))?;
    let bytes = bytes.ok_or_else(|| wrong(&"the file is missing"))?;
    let leaves = parse_bundle(&bytes, tile.width()).map_err(|error| wrong(&error))?;
    for (index, leaf) in (tile.start()..).zip(leaves) {
        take(LeafIndex::new(index), &Leaf::parse(leaf).map_err(|error| wrong(&error))?);
    }
    Ok(())
}

/// The names of the full and all partial files of openings of a tile. Removes those of an interrupted export.
fn forms(root: &Path, tile: &Tile) -> Result<Vec<String>, ExportError> {
    let newest = openings_path(tile).unwrap_or_default();
    let full = newest.split_once(".p/").map_or(&*newest, |(full, _)| full);
    let mut names = vec![full.to_owned(), format!("{full}.partial")];
    let partial = root.join(format!("{full}.p"));
    if partial.is_dir() {
        let failed = |error| ExportError::file("read", &partial, error);
        for found in fs::read_dir(&partial).map_err(failed)? {
            names.push(format!("{full}.p/{}", found.map_err(failed)?.file_name().display()));
        }
    }
    names.retain(|name| root.join(name).is_file());
    for name in names.extract_if(.., |name| name.ends_with(".partial")) {
        let path = root.join(name);
        fs::remove_file(&path).map_err(|error| ExportError::file("remove", &path, error))?;
    }
    Ok(names)
}

/// Returns whether the file had an erased value.
fn rewrite_file(
    directory: &mut Directory,
    name: &str,
    is_erased: &[bool],
) -> Result<bool, ExportError> {
    let path = directory.root().join(name);
    let failed = |error: io::Error| ExportError::Rewrite { path: path.clone(), error };
    let copy = |mut out: &mut dyn io::Write| {
        let file = File::open(&path)?;
        erase_openings(&file, file.metadata()?.len(), is_erased, &mut out)
    };
    if copy(&mut io::sink()).map_err(failed)? == 0 {
        return Ok(false);
    }
    let (file, partial, name) = directory.begin(name)?;
    let mut out = BufWriter::with_capacity(1 << 16, file);
    copy(&mut out).map_err(failed)?;
    let file = out.into_inner().map_err(|error| failed(error.into_error()))?;
    directory.end(file, partial, name).map(|()| true)
}
