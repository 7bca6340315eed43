//! What a directory keeps until its next start: later entries as lines, and the rules that they meet.

use std::path::Path;
use std::{fs, io};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use scribe_proof::erasure::{Action, Erasure, Keys};
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::Leaf;
use serde::{Deserialize, Serialize};

use super::owed::Numbered;
use crate::keys::put_private;
use crate::store::Store;
use crate::world::disk::Disk as _;
use crate::world::disk::real::RealDisk;

/// File in a restored directory, until its first start: the erasures, holds and rules that the archive has after its entries.
pub const LATER_FILE: &str = "RESTORED-ERASURES";

/// The way out for a directory that must append entries before it serves, but may not sign.
pub(super) const NEEDS_KEYS: &str = "give it keys that may sign (`scribe repair --new-keys`), then start it once with `scribe serve`";

#[derive(Serialize, Deserialize)]
struct Line {
    index: u64,
    leaf_base64: String,
}

pub(super) fn read_if_there(path: &Path) -> io::Result<Vec<u8>> {
    fs::read(path).or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => Ok(Vec::new()),
        _ => Err(error),
    })
}

/// Durably replaces a file. With no bytes, the file is removed.
pub(super) fn put_or_remove(data_dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    if !bytes.is_empty() {
        return put_private(&data_dir.join(name), bytes).map_err(io::Error::other);
    }
    match fs::remove_file(data_dir.join(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| RealDisk.sync_dir(data_dir)),
    }
}

pub(super) fn to_lines<'a>(
    leaves: impl Iterator<Item = &'a (LeafIndex, Bytes)>,
) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    for (index, leaf) in leaves {
        let line = Line { index: index.get(), leaf_base64: STANDARD.encode(leaf) };
        serde_json::to_writer(&mut text, &line)?;
        text.push(b'\n');
    }
    Ok(text)
}

pub(super) fn leaves_of_lines(text: &[u8]) -> io::Result<Vec<(LeafIndex, Bytes)>> {
    let lines = serde_json::Deserializer::from_slice(text).into_iter();
    let leaves = lines.map(|line| {
        let Line { index, leaf_base64 } = line?;
        Ok((LeafIndex::new(index), decode(&leaf_base64)?))
    });
    leaves.collect()
}

/// As [`leaves_of_lines`], for a file that has only erasure entries.
pub(super) fn of_lines(text: &[u8], file: &str) -> io::Result<Vec<(LeafIndex, Bytes)>> {
    let leaves = leaves_of_lines(text)?;
    for (index, leaf) in &leaves {
        if !Leaf::parse(leaf).is_ok_and(|leaf| Erasure::of_leaf(&leaf, *index).is_ok()) {
            return Err(io::Error::other(format!(
                "a line of `{file}` is no erasure entry: repeat the command that wrote it"
            )));
        }
    }
    Ok(leaves)
}

pub(super) fn decode(text: &str) -> io::Result<Bytes> {
    Ok(STANDARD.decode(text).map_err(io::Error::other)?.into())
}

/// The holds, rules of retention and guard that are in force in the store.
pub(super) fn in_force(store: &Store) -> io::Result<Vec<Numbered>> {
    store.with_erasures(|own| {
        let rules = own.holds().chain(own.retentions());
        let rules = rules.map(|(rule, _)| (rule.index, rule.erasure.clone()));
        // Nothing ends a guard, so its index does not matter.
        let guard = own.guard().map(|(delay_ms, second_author)| {
            let action = Action::Guard { delay_ms, second_author };
            (LeafIndex::FIRST, Erasure::new(action, Keys::default()))
        });
        rules.chain(guard).collect()
    })
}
