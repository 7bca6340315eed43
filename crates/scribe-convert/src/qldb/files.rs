//! Finds the data files of an export through its manifest.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};

use crate::error::{Error, Result};
use crate::ion::Reader;
use crate::text::shown;

const MANIFEST_END: &str = ".completed.manifest";

/// The data files in order. `path` is a manifest, its directory, or one data file.
pub(super) fn list(path: &Path) -> Result<Vec<PathBuf>> {
    let manifest = if path.is_dir() { find_manifest(path)? } else { path.to_owned() };
    if manifest.extension().is_none_or(|extension| extension != "manifest") {
        return Ok(vec![manifest]);
    }
    let Some((_, content)) = Reader::new(&mut open(&manifest)?)?.read_top()? else {
        return Err(Error::input("a manifest lists the data files, found an empty file"));
    };
    let keys = content
        .field("keys")
        .map_err(|error| error.hint(format!("name the file *{MANIFEST_END}")))?;
    let directory = manifest.parent().unwrap_or(Path::new(""));
    keys.items()?.iter().map(|key| find_file(directory, key.text()?)).collect()
}

pub(super) fn open(path: &Path) -> Result<BufReader<File>> {
    File::open(path).map(BufReader::new).map_err(Error::read)
}

/// The first and last block that a name such as `STRAND.5-9.ion` announces.
pub(super) fn announced_blocks(path: &Path) -> Option<(u64, u64)> {
    let name = path.file_name()?.to_str()?;
    let (first, last) = name.trim_end_matches(".gz").rsplit('.').nth(1)?.split_once('-')?;
    Some((first.parse().ok()?, last.parse().ok()?))
}

/// Searches the directory, and then one level after the other below it: a copy often keeps the bucket's prefix.
fn find_manifest(directory: &Path) -> Result<PathBuf> {
    const DEPTH_MAX: usize = 4;
    let (mut found, mut level) = (Vec::new(), vec![directory.to_owned()]);
    for _ in 0..DEPTH_MAX {
        for directory in std::mem::take(&mut level) {
            for entry in fs::read_dir(directory).map_err(Error::read)? {
                let entry = entry.map_err(Error::read)?;
                let name = entry.file_name().to_string_lossy().into_owned();
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    level.push(entry.path());
                // macOS keeps the attributes of NAME in ._NAME.
                } else if name.ends_with(MANIFEST_END) && !name.starts_with("._") {
                    found.push(entry.path());
                }
            }
        }
        if !found.is_empty() {
            break;
        }
    }
    found.sort();
    let names: Vec<_> = found.iter().take(10).map(|path| format!("`{}`", path.display())).collect();
    match &found[..] {
        [manifest] => Ok(manifest.clone()),
        [] => Err(Error::input(format!("an export has one file *{MANIFEST_END}, found none"))
            .hint("an export without it did not finish, or was not copied whole")),
        _ => Err(Error::input(format!(
            "an export has one file *{MANIFEST_END}, found {}",
            names.join(", ")
        ))
        .hint("name the manifests themselves, oldest first")),
    }
}

/// A key may begin with the bucket's prefix, which a local copy lacks. The rest is `yyyy/mm/dd/hh/NAME`.
fn find_file(directory: &Path, key: &str) -> Result<PathBuf> {
    let mut parts: Vec<_> = key.rsplit('/').filter(|part| !part.is_empty()).take(5).collect();
    parts.reverse();
    if parts.contains(&"..") {
        return Err(Error::input(format!(
            "a manifest names files below its directory, found {}",
            shown(key)
        )));
    }
    let mut paths = (0..parts.len()).map(|skipped| directory.join(parts[skipped..].join("/")));
    paths.find(|path| path.is_file()).ok_or_else(|| {
        Error::input(format!("the manifest names {}, found no such file", shown(&parts.join("/"))))
            .hint("copy the whole export: aws s3 sync s3://BUCKET/PREFIX DIRECTORY")
    })
}
