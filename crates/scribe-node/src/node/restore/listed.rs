//! The list of erasures that an operator has kept, for a directory that is older than the list.

use std::collections::HashSet;
use std::io;

use bytes::Bytes;
use scribe_proof::erasure::Erasure;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::Leaf;
use scribe_store::internal::CompactErasures as _;

use super::kept::{in_force, of_lines, read_if_there, to_lines};
use super::owed::{LaterEntries, Owed};
use crate::consensus;
use crate::keys::put_private;
use crate::node::opening::open_stopped;
use crate::node::options::{NodeOptions, StartError};
use crate::node::{Node, OrderError};
use crate::store::Store;
use crate::store::log::files::vote::read_identity;
use crate::world::blocking;
use crate::world::disk::real::RealDisk;

/// Until the next start: the size of the copy in a line, then the later entries as in `RESTORED-ERASURES`.
pub(super) const FILE: &str = "LISTED-ERASURES";

/// The entries of a list.
#[derive(Debug, Default, Clone)]
pub struct List {
    /// The ledger that its receipts name. The file of a restore has no receipts.
    pub origin: Option<String>,
    /// Leaves of erasure entries, ascending.
    pub leaves: Vec<(LeafIndex, Bytes)>,
}

/// Why a list is not repeated.
#[derive(Debug, thiserror::Error)]
pub enum ListError {
    /// The directory is no older copy of the list's ledger, or not of that size.
    #[error("{0}")]
    Foreign(String),
    /// The directory cannot be opened.
    #[error(transparent)]
    Start(#[from] StartError),
    /// It cannot be read or written.
    #[error("cannot repeat the erasures: {0}")]
    Io(#[from] io::Error),
    /// The entries are not appended.
    #[error("cannot append the erasures: {0}")]
    Order(#[from] OrderError),
}

/// Has the next start of a stopped node repeat what the list has after its first `size` entries. Blocks.
///
/// # Errors
/// See [`ListError`]. Nothing has changed then.
pub fn keep_for_start(
    options: &NodeOptions,
    list: &List,
    size: TreeSize,
) -> Result<Owed, ListError> {
    let data_dir = &options.data_dir;
    let identity = read_identity(&RealDisk, data_dir).map_err(StartError::from)?;
    let identity = identity
        .ok_or_else(|| ListError::Foreign(format!("`{}` holds no ledger", data_dir.display())))?;
    let store = open_stopped(options, identity)?.store;
    let keep = || {
        consensus::replay(&store)?;
        expect_older(&store, list, size)?;
        let later = to_lines(list.leaves.iter().filter(|(index, _)| !size.contains(*index)))?;
        let text = [format!("{size}\n").as_bytes(), &later].concat();
        put_private(&data_dir.join(FILE), &text).map_err(StartError::from)?;
        Ok(owed(&store, &list.leaves, size)?)
    };
    let kept = keep();
    store.shutdown();
    kept
}

/// Appends what the list has after the first `size` entries of a node that imports.
///
/// # Errors
/// See [`ListError`]. A repetition appends what is missing.
pub async fn repeat_now(node: &Node, list: List, size: TreeSize) -> Result<Owed, ListError> {
    let store = node.inner.store.clone();
    let planned = blocking::run(move || {
        expect_older(&store, &list, size)?;
        Ok::<_, ListError>(owed(&store, &list.leaves, size)?)
    });
    let owed = planned.await.map_err(io::Error::other)??;
    node.append_owed(&owed).await?;
    Ok(owed)
}

/// Reads the file of [`keep_for_start`]. Blocks.
pub(super) fn due(store: &Store) -> io::Result<Owed> {
    let bytes = read_if_there(&store.directory().join(FILE))?;
    let text = String::from_utf8_lossy(&bytes);
    let (size, lines) = text.split_once('\n').unwrap_or_default();
    let size = size.parse().map_err(|_| {
        io::Error::other(format!("`{FILE}` must begin with a size: repeat `scribe repair`"))
    })?;
    owed(store, &of_lines(lines.as_bytes(), FILE)?, TreeSize::new(size))
}

/// Leaves out the erasures that an earlier run has appended.
fn owed(store: &Store, leaves: &[(LeafIndex, Bytes)], size: TreeSize) -> io::Result<Owed> {
    let mut owed = LaterEntries::listed(leaves, size).owed(&in_force(store)?);
    let bytes = |erasure: &Erasure| (erasure.keys.start.clone(), erasure.to_body());
    let there: HashSet<_> = store.with_erasures(|own| {
        own.entries_from(size.next_index()).map(|one| bytes(&one.erasure)).collect()
    })?;
    owed.erasures.retain(|erasure| !there.contains(&bytes(erasure)));
    Ok(owed)
}

/// Refuses a `size` that takes in entries which the copy has appended by itself. Blocks.
fn expect_older(store: &Store, list: &List, size: TreeSize) -> Result<(), ListError> {
    let refuse = |rule: String| Err(ListError::Foreign(rule));
    let own = store.applied_size();
    if size > own {
        return refuse(format!("the directory has {own} entries, found the size {size}"));
    }
    let leaf_at = |index| Ok::<_, io::Error>(store.leaves(index, 1)?.pop().unwrap_or_default());
    let (earlier, later) =
        list.leaves.split_at(list.leaves.partition_point(|it| size.contains(it.0)));
    if let Some((index, leaf)) = earlier.last()
        && leaf_at(*index)? != *leaf
    {
        return refuse(format!(
            "the first {size} entries must be those of the list's ledger, but entry {index} differs"
        ));
    }
    let time = |leaf: &[u8]| Leaf::parse(leaf).map_or(0, |leaf| leaf.timestamp_ms);
    if let Some(((index, leaf), last)) = later.first().zip(size.last_index())
        && time(&leaf_at(last)?) > time(leaf)
    {
        return refuse(format!(
            "the first {size} entries must be older than entry {index} of the list, but entry {last} is newer"
        ));
    }
    Ok(())
}
