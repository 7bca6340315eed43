//! The list of erasures that an operator has kept, for a directory that is older than the list.

use std::collections::{BTreeMap, HashSet};
use std::io;

use bytes::Bytes;
use scribe_proof::erasure::{Action, Erasure, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::Leaf;

use super::kept::{LATER_FILE, in_force, of_lines, read_if_there, to_lines};
use super::owed::{LaterEntries, Owed, pauses};
use crate::consensus;
use crate::keys::put_private;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::node::erasing::pause::is_stop;
use crate::node::options::{NodeOptions, StartError};
use crate::node::start::opening::open_stopped;
use crate::node::{Node, OrderError};
use crate::store::Store;
use crate::store::error::IoContext as _;
use crate::store::log::files::vote::read_identity;
use crate::world::blocking;
use crate::world::disk::real::RealDisk;

/// Until the next start: the size of the copy in a line, then the entries of its lists as in `RESTORED-ERASURES`.
pub(super) const FILE: &str = "LISTED-ERASURES";
/// Until the next start, which sets a hold for each rule of retention. It is empty.
pub(super) const PAUSE_FILE: &str = "PAUSE-RETENTION";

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
    /// The copy has set a hold of its own.
    #[error("hold {hold} of this copy keeps {keys}, and the list erases there")]
    Held {
        /// Its entry.
        hold: LeafIndex,
        /// What it holds.
        keys: Keys,
    },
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
    with_stopped(options, |store| {
        let (list, notes) = with_known(store, list, size)?;
        let mut owed = planned(store, &list, size)?;
        owed.doubts.extend(notes);
        let restored = LaterEntries::archived(&archived(store)?, size).owed(&in_force(store)?);
        owed.is_stopped |= restored.is_stopped || is_paused(&options.data_dir);
        let text = [format!("{size}\n").into_bytes(), to_lines(list.leaves.iter())?].concat();
        put_private(&options.data_dir.join(FILE), &text).map_err(StartError::from)?;
        Ok(owed)
    })
}

/// Has the next start stop each rule of retention with a hold. Each way back calls this: neither a copy, nor a list, nor a
/// checkpoint can show that no hold came after it. Returns whether it has such a rule. Blocks.
pub(in crate::node) fn pause_retention(store: &Store) -> Result<bool, StartError> {
    let has_rules = store.with_erasures(|own| own.retentions().next().is_some());
    let has_rules = has_rules.context("read the rules of retention in", store.directory())?;
    if has_rules {
        put_private(&store.directory().join(PAUSE_FILE), b"")?;
    }
    Ok(has_rules)
}

/// Pauses retention for a node that has imported an export.
///
/// # Errors
/// The directory cannot be written.
pub async fn pause_import(node: &Node) -> io::Result<()> {
    let store = node.base().store.clone();
    blocking::io(move || pause_retention(&store).map(drop).map_err(io::Error::other)).await
}

/// Whether the next start of this directory pauses retention.
pub fn is_paused(data_dir: &std::path::Path) -> bool {
    data_dir.join(PAUSE_FILE).exists()
}

fn with_stopped<T>(
    options: &NodeOptions,
    work: impl FnOnce(&Store) -> Result<T, ListError>,
) -> Result<T, ListError> {
    let data_dir = &options.data_dir;
    let identity = read_identity(&RealDisk, data_dir).map_err(StartError::from)?;
    let identity = identity
        .ok_or_else(|| ListError::Foreign(format!("`{}` holds no ledger", data_dir.display())))?;
    let store = open_stopped(options, identity)?.store;
    let done = consensus::replay(&store).map_err(ListError::from).and_then(|_| work(&store));
    store.shutdown();
    done
}

/// The later entries that a restore has found in the archive.
fn archived(store: &Store) -> io::Result<Vec<(LeafIndex, Bytes)>> {
    of_lines(&read_if_there(&store.directory().join(LATER_FILE))?, LATER_FILE)
}

/// Adds what the directory knows from an earlier list or from the archive, and says so.
fn with_known(
    store: &Store,
    list: &List,
    size: TreeSize,
) -> Result<(List, Vec<String>), ListError> {
    let (mut all, mut notes) = (BTreeMap::from_iter(list.leaves.iter().cloned()), Vec::new());
    let (earlier, earlier_size) = waiting(store)?.unwrap_or((List::default(), size));
    if earlier_size != size && earlier.leaves.iter().any(|(index, _)| !all.contains_key(index)) {
        return Err(ListError::Foreign(format!(
            "another list waits for the next start with the size {earlier_size}, found {size}; to drop it, delete `{FILE}` in the data directory"
        )));
    }
    for (source, leaves) in [("an earlier list", earlier.leaves), ("the archive", archived(store)?)]
    {
        let before = all.len();
        for (index, leaf) in leaves {
            if *all.entry(index).or_insert_with(|| leaf.clone()) != leaf {
                return Err(ListError::Foreign(format!(
                    "entry {index} of the list differs from that of {source}"
                )));
            }
        }
        let added = all.len() - before;
        if added > 0 {
            notes.push(format!(
                "the list lacks {added} of the entries of {source}; those count, too"
            ));
        }
    }
    Ok((List { origin: list.origin.clone(), leaves: all.into_iter().collect() }, notes))
}

/// Appends what the list has after the first `size` entries of a node that imports.
///
/// # Errors
/// See [`ListError`]. A repetition appends what is missing.
pub async fn repeat_now(node: &Node, list: List, size: TreeSize) -> Result<Owed, ListError> {
    let store = node.base().store.clone();
    let planning = blocking::run(move || planned(&store, &list, size));
    let owed = planning.await.map_err(io::Error::other)??;
    node.append_owed(&owed).await?;
    Ok(owed)
}

/// What the copy owes to the file of [`keep_for_start`]. Blocks.
pub(super) fn due(store: &Store) -> io::Result<Owed> {
    waiting(store)?.map_or(Ok(Owed::default()), |(list, size)| owed(store, &list.leaves, size))
}

fn waiting(store: &Store) -> io::Result<Option<(List, TreeSize)>> {
    if !store.directory().join(FILE).try_exists()? {
        return Ok(None);
    }
    let bytes = read_if_there(&store.directory().join(FILE))?;
    let text = String::from_utf8_lossy(&bytes);
    let (size, lines) = text.split_once('\n').unwrap_or_default();
    let size = size.parse().map_err(|_| {
        io::Error::other(format!(
            "`{FILE}` must begin with a size: delete it, and repeat `scribe repair`"
        ))
    })?;
    Ok(Some((
        List { origin: None, leaves: of_lines(lines.as_bytes(), FILE)? },
        TreeSize::new(size),
    )))
}

/// What the copy owes to a list, once the list is checked against it. Blocks.
fn planned(store: &Store, list: &List, size: TreeSize) -> Result<Owed, ListError> {
    expect_older(store, list, size)?;
    let mut owed = owed(store, &list.leaves, size)?;
    // The newer ledger has never validated its erasures by a hold that the copy has set by itself.
    let is_listed = |hold: &Erasure| parsed(list).any(|(_, listed, _)| listed == *hold);
    let own_hold = in_force(store)?.into_iter().find(|(index, rule)| {
        matches!(rule.action, Action::Hold { .. })
            && !size.contains(*index)
            && !is_listed(rule)
            && !is_stop(&rule.reference)
            && owed.erasures.iter().any(|erasure| erasure.keys.overlaps(&rule.keys))
    });
    if let Some((hold, Erasure { keys, .. })) = own_hold {
        return Err(ListError::Held { hold, keys });
    }
    owed.doubts = doubts(store, list, size)?;
    Ok(owed)
}

/// The entries of a list, each with its index and its time.
fn parsed(list: &List) -> impl Iterator<Item = (LeafIndex, Erasure, u64)> {
    list.leaves.iter().filter_map(|(index, leaf)| {
        let leaf = Leaf::parse(leaf).ok()?;
        Some((*index, Erasure::of_leaf(&leaf, *index).ok()?, leaf.timestamp_ms))
    })
}

/// The first erasure entry among the first `size` of the copy that a list does not have.
fn lacking(
    store: &Store,
    leaves: &[(LeafIndex, Bytes)],
    size: TreeSize,
) -> io::Result<Option<LeafIndex>> {
    let has = |index| leaves.binary_search_by_key(&index, |(listed, _)| *listed).is_ok();
    store.with_erasures(|own| {
        let own = own.orders_from(LeafIndex::FIRST).iter().map(|entry| entry.index);
        own.take_while(|index| size.contains(*index)).find(|index| !has(*index))
    })
}

fn doubts(store: &Store, list: &List, size: TreeSize) -> io::Result<Vec<String>> {
    let mut doubts = Vec::new();
    match lacking(store, &list.leaves, size)? {
        _ if list.leaves.is_empty() => doubts.push("the list is empty, so it has no later erasure or hold".to_owned()),
        // The file of a restore has only later entries.
        Some(index) if list.origin.is_some() => doubts.push(format!(
            "the list lacks entry {index}, which this copy has. So it is older than the copy, or not whole, and may \
             lack later erasures and holds"
        )),
        _ => {}
    }
    let mut spared = 0;
    for (_, erasure, time_ms) in parsed(list).filter(|(_, entry, _)| entry.erases()) {
        let Action::Erase { below, .. } = erasure.action else { continue };
        if below > size && store.applied_size() > size {
            let leaves = size.get()..below.min(store.size_at_time(time_ms)?).get();
            spared += store.fold_puts(&erasure.keys, leaves, false, |count: &mut u64, put| {
                let is_there =
                    store.with_erasures(|own| own.erased_by(put.key, put.index).is_none())?;
                *count += u64::from(is_there && erasure.covers_put(put.key, put.index));
                Ok(())
            })?;
        }
    }
    doubts.extend((spared > 0).then(|| too_small(size.get(), spared)));
    Ok(doubts)
}

/// Says that a size leaves out values which the list's erasures would cover.
pub fn too_small(size: u64, values: u64) -> String {
    format!(
        "not erased, because they are behind entry {size}: {values} of the values that the list's erasures would cover. \
         If this copy has not written them itself, --below is too small"
    )
}

/// Leaves out the erasures that an earlier run has appended.
fn owed(store: &Store, leaves: &[(LeafIndex, Bytes)], size: TreeSize) -> io::Result<Owed> {
    let given_up = store.with_erasures(|own| {
        let ended =
            own.orders_from(size.next_index()).iter().filter_map(|end| match end.erasure.action {
                Action::End { of } if !end.erasure.requested => own.entry(of),
                _ => None,
            });
        let rules = ended.filter(|it| matches!(it.erasure.action, Action::Retain { .. }));
        rules.map(|rule| rule.erasure.keys.clone()).collect()
    })?;
    let own = in_force(store)?;
    let mut owed = LaterEntries::listed(leaves, size).without_rules_of(given_up).owed(&own);
    // Such a list cannot say which holds came later.
    if lacking(store, leaves, size)?.is_some() {
        let pauses = pauses(&own);
        owed.is_stopped |= !pauses.is_empty();
        owed.holds.extend(pauses);
    }
    let bytes = |erasure: &Erasure| (erasure.keys.start.clone(), erasure.to_body());
    let there: HashSet<_> = store.with_erasures(|own| {
        own.entries_from(size.next_index()).map(|one| bytes(&one.erasure)).collect()
    })?;
    owed.erasures.retain(|erasure| !there.contains(&bytes(erasure)));
    Ok(owed)
}

/// Refuses a `size` that takes in entries which the copy has appended by itself, or leaves out some of the list's ledger. Blocks.
fn expect_older(store: &Store, list: &List, size: TreeSize) -> Result<(), ListError> {
    let refuse = |rule: String| Err(ListError::Foreign(rule));
    let own = store.applied_size();
    if size > own {
        return refuse(format!("the directory has {own} entries, found the size {size}"));
    }
    let shared = store.with_erasures(|own| {
        let is_shared = |(index, entry, time_ms): &(LeafIndex, Erasure, u64)| {
            own.entry(*index).is_some_and(|it| it.erasure == *entry && it.timestamp_ms == *time_ms)
        };
        parsed(list).filter(is_shared).map(|(index, ..)| index).max()
    })?;
    if let Some(index) = shared.filter(|index| !size.contains(*index)) {
        return refuse(format!(
            "the size {size} is too small: the copy has entry {index} of the list, and {own} entries in all"
        ));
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
