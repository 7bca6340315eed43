//! Checks a whole archive: every byte, without a node and without a data directory.

use std::collections::BTreeMap;
use std::io;

use scribe_proof::Checkpoint;
use scribe_proof::hash::{Hash, leaf_hash};
use scribe_proof::index::TreeSize;
use scribe_proof::tree::TreeBuilder;
use sha2::{Digest as _, Sha256};

use super::bucket::{Bucket, CHECKPOINT, Owner};
use super::cursor::{Cursor, Unit};
use super::fetch::{FetchError, Pieces};
use crate::ledger::batch::Batch;
use crate::store::segment::frame::ParsedFrame;
use crate::world::blocking;

/// What a good archive holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CheckedArchive {
    /// Entries.
    pub size: TreeSize,
    /// Root hash over them.
    pub root: Hash,
    /// Bytes of its log.
    pub bytes: u64,
}

/// Reads all pieces, and compares checksums, the chain of frames, each segment's hash, and the root hash behind each
/// segment and of the archive's checkpoint. `progress` gets the bytes done and the bytes in all.
///
/// # Errors
/// The first object that is missing or damaged; the store does not answer.
pub async fn check(
    bucket: &Bucket,
    owner: &Owner,
    progress: impl FnMut(u64, u64) + Send + 'static,
) -> Result<CheckedArchive, FetchError> {
    check_against(bucket, owner, Vec::new(), progress).await
}

/// As [`check`], and compares the entries with further checkpoints, each with its name.
pub async fn check_against(
    bucket: &Bucket,
    owner: &Owner,
    mut heads: Vec<(String, Checkpoint)>,
    mut progress: impl FnMut(u64, u64) + Send + 'static,
) -> Result<CheckedArchive, FetchError> {
    if let Some(shown) = bucket.checkpoint().await? {
        let name = CHECKPOINT.to_owned();
        let shown = shown.map_err(|reason| FetchError::Incomplete {
            name: name.clone(),
            reason: format!("is damaged: {reason}"),
        })?;
        heads.push((name, shown.checkpoint().clone()));
    }
    let pieces = Pieces::list(bucket).await?;
    let total = pieces.bytes_from(0);
    let mut read = pieces.read(bucket, 0);
    let mut cursor = Cursor::behind(None, owner.cluster_id);
    let checked = blocking::run(move || {
        let (mut tree, mut body, mut done) = (TreeBuilder::new(), Sha256::new(), 0);
        let mut roots = BTreeMap::from([(TreeSize::EMPTY, tree.root())]);
        let mut note_root = |tree: &TreeBuilder| {
            if heads.iter().any(|(_, head)| head.size == tree.size()) {
                roots.insert(tree.size(), tree.root());
            }
        };
        while let Some(piece) = read.blocking_recv() {
            let (place, bytes) = piece?;
            if cursor.place != place {
                return Err(FetchError::missing(cursor.place));
            }
            cursor.advance(&bytes, false, |before, raw, unit| {
                match unit {
                    Unit::Frame(found) => {
                        append(&mut tree, before.tree_size, found, &mut note_root)?
                    }
                    Unit::Footer(footer) => {
                        let found = (Hash(body.finalize_reset().into()), tree.root());
                        let wanted = (footer.body_sha256, footer.footer.end_root);
                        return match found == wanted {
                            true => Ok(()),
                            false => Err("the segment's hash or root is not the one in its footer"
                                .to_owned()),
                        };
                    }
                    Unit::Header(_) => {}
                }
                body.update(raw);
                Ok(())
            })?;
            done += bytes.len() as u64;
            progress(done, total);
        }
        for (name, head) in heads {
            let reason = match roots.get(&head.size) {
                Some(root) if *root == head.root => continue,
                Some(root) => format!(
                    "has root hash {} at tree size {}, the archive's entries have {root}",
                    head.root, head.size
                ),
                None => format!(
                    "covers {} entries, the archive holds {}: `{}` is missing",
                    head.size,
                    cursor.tree_size,
                    cursor.place.name()
                ),
            };
            return Err(FetchError::Incomplete { name, reason });
        }
        Ok(CheckedArchive { size: cursor.tree_size, root: tree.root(), bytes: done })
    });
    checked.await.map_err(io::Error::other).unwrap_or_else(|error| {
        Err(super::BucketError { message: format!("the check stopped: {error}"), hint: None }
            .into())
    })
}

/// Adds the leaves that a tree of this size takes from a frame. `grown` gets the tree after each one.
fn append(
    tree: &mut TreeBuilder,
    size: TreeSize,
    found: &ParsedFrame,
    mut grown: impl FnMut(&TreeBuilder),
) -> Result<(), String> {
    let frame = &found.frame;
    if frame.count == 0 || !frame.takes_leaves(size) {
        return Ok(());
    }
    let batch = Batch::parse(frame.count as usize, frame.public.clone(), frame.private.clone());
    let batch = batch.map_err(|error| error.to_string())?;
    for slot in 0..batch.count() {
        tree.append(leaf_hash(batch.leaf_bytes(slot).unwrap_or_default()), |_, _| {});
        grown(tree);
    }
    Ok(())
}
