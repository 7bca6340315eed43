//! A restore brings no erased value back, and lets no lost value pass for an erased one.
//!
//! The restore notes each mark that it fetches, and keeps the erasures and holds that come after its end. The first start
//! appends those again, and declares each value lost whose mark no erasure covers.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{Leaf, LeafKind};

use super::kept::{LATER_FILE, decode, in_force, of_lines, put_or_remove, read_if_there, to_lines};
use super::later::Later;
use super::listed;
use super::owed::{LaterEntries, Numbered, Owed, pauses};
use crate::ledger::batch::Batch;
use crate::ledger::erasures::again;
use crate::limits;
use crate::node::clock;
use crate::node::duties::upkeep;
use crate::node::options::StartError;
use crate::node::{Node, Operation, OrderError, Transaction, Writer};
use crate::sequencer::Planned;
use crate::store::Store;
use crate::store::error::IoContext as _;
use crate::store::segment::frame::Frame;
use crate::world::blocking;
use crate::world::disk::Disk as _;
use crate::world::disk::real::RealDisk;

/// Beside [`LATER_FILE`]: ranges of entries that have a mark. A repeated restore does not fetch their segments again.
const MARKS_FILE: &str = "RESTORED-MARKS";
/// Beside it: the keys that those erasures have deleted, in base64, one in a line.
const DELETES_FILE: &str = "RESTORED-DELETES";
const RANGE_LENGTH: usize = 16;

/// What the first start of a restored directory appends.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Carried {
    /// Erasures that the ledger has ordered after the restored entries.
    pub erasures: usize,
    /// Holds that it has set after them and has not ended, and one for each rule of retention that it has changed since.
    pub holds: usize,
    /// Changes that take away the access which the ledger has revoked after them.
    pub revocations: usize,
    /// Entries whose value is gone, although no erasure covers it.
    pub lost: Vec<LeafIndex>,
    /// Later objects that are missing or damaged. They may have had more erasures.
    pub unread: Vec<String>,
    /// Later rules of retention, ends, guards, permissions and requests that still count there. Only an operator may repeat them.
    pub not_repeated: Vec<(LeafIndex, Erasure)>,
}

/// Ranges of entries that have a mark.
#[derive(Debug, Default)]
pub(super) struct Marks(Vec<Range<u64>>);

impl Marks {
    /// Adds those of a frame behind `size` leaves.
    pub(super) fn note(&mut self, frame: &Frame, size: TreeSize) {
        if frame.count == 0 || !frame.takes_leaves(size) {
            return;
        }
        let batch = Batch::parse(frame.count as usize, frame.public.clone(), frame.private.clone());
        let Ok(batch) = batch else { return };
        for slot in (0..batch.count()).filter(|slot| batch.is_marked(*slot)) {
            let index = size.get() + slot as u64;
            match self.0.last_mut() {
                Some(last) if last.end == index => last.end += 1,
                _ => self.0.push(index..index + 1),
            }
        }
    }

    /// Adds them to the directory's file, durably. Call it before their frames are stored.
    pub(super) fn store(&self, data_dir: &Path) -> io::Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut file =
            OpenOptions::new().create(true).append(true).open(data_dir.join(MARKS_FILE))?;
        // A crash may have left half a range.
        let length = file.metadata()?.len();
        file.set_len(length - length % RANGE_LENGTH as u64)?;
        let numbers = self.0.iter().flat_map(|range| [range.start, range.end]);
        file.write_all(&numbers.flat_map(u64::to_be_bytes).collect::<Vec<_>>())?;
        file.sync_all()?;
        RealDisk.sync_dir(data_dir)
    }
}

/// The entries with a mark that none of the store's erasures covers, ascending. Blocks.
pub(super) fn uncovered_marks(store: &Store) -> io::Result<Vec<LeafIndex>> {
    let bytes = read_if_there(&store.directory().join(MARKS_FILE))?;
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let size = store.applied_size();
    let covered = store.covered(TreeSize::EMPTY, size)?;
    let number = |bytes: &[u8]| bytes.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
    let ranges = bytes
        .as_chunks::<RANGE_LENGTH>()
        .0
        .iter()
        .map(|range| number(range)..number(&range[8..]).min(size.get()));
    let mut marks: Vec<_> =
        ranges.flatten().map(LeafIndex::new).filter(|index| !covered.contains(*index)).collect();
    marks.sort_unstable();
    marks.dedup();
    Ok(marks)
}

/// Keeps the erasures and holds that come after the store's entries, and the keys that those erasures have deleted. Blocks.
pub(super) fn keep(store: &Store, found: Later) -> io::Result<Carried> {
    listed::pause_retention(store).map_err(io::Error::other)?;
    let (size, data_dir) = (store.applied_size(), store.directory());
    let (later, own) = (LaterEntries::archived(&found.leaves, size), in_force(store)?);
    let rules = own
        .iter()
        .chain(later.entries())
        .filter(|(_, it)| matches!(it.action, Action::Retain { .. }));
    let rules: BTreeSet<_> = rules.map(|(index, _)| *index).collect();
    let changes_a_rule = |entry: &Erasure| match entry.action {
        Action::End { of } => rules.contains(&of),
        action => matches!(action, Action::Retain { .. }),
    };
    let is_kept = |(index, entry): &&Numbered| {
        again(entry, size).is_some()
            || later.is_hold_in_force(*index)
            // They correct a list that is older than the archive.
            || !entry.requested && changes_a_rule(entry)
    };
    let kept: BTreeSet<_> = later.entries().iter().filter(is_kept).map(|(at, _)| *at).collect();
    let text = to_lines(found.leaves.iter().filter(|(index, _)| kept.contains(index)))?;
    let deleted = found.deleted.iter().filter(|(key, index)| later.covers(key, **index));
    let deleted: String = deleted.map(|(key, _)| STANDARD.encode(key) + "\n").collect();
    for (name, bytes) in [(DELETES_FILE, deleted.as_bytes()), (LATER_FILE, &text)] {
        put_or_remove(data_dir, name, bytes)?;
    }
    let Owed { erasures, holds, left, .. } = later.owed(&own);
    let lost: Vec<_> = losses(store, &later)?.into_iter().map(|(index, _)| index).collect();
    if text.is_empty() && lost.is_empty() {
        // Else the first start would look at each mark again.
        put_or_remove(data_dir, MARKS_FILE, &[])?;
    }
    let (erasures, holds) = (erasures.len(), holds.len());
    Ok(Carried { erasures, holds, revocations: 0, lost, unread: found.unread, not_repeated: left })
}

/// For each mark that no erasure covers: its entry, and what declares it lost. Blocks.
fn losses(store: &Store, later: &LaterEntries) -> io::Result<Vec<(LeafIndex, Erasure)>> {
    let mut lost = Vec::new();
    for index in uncovered_marks(store)? {
        let leaf = store.leaves(index, 1)?.pop().unwrap_or_default();
        let key = Leaf::parse(&leaf).map_err(io::Error::other)?.key;
        if !later.covers(key, index) {
            let action =
                Action::Erase { ground: Ground::Lost, below: index.tree_size(), only_last: true };
            lost.push((index, Erasure::new(action, Keys::one(key))));
        }
    }
    Ok(lost)
}

/// Whether the store has marks without an erase entry, and its first start will append an erasure for each. Blocks.
pub(in crate::node) fn awaits_erasures(store: &Store) -> io::Result<bool> {
    Ok(!uncovered_marks(store)?.is_empty() && due(store)?.lost.is_empty())
}

/// What a restored ledger owes.
struct Due {
    owed: Owed,
    lost: Vec<Erasure>,
    /// Keys that have a value, and that the later erasures have deleted.
    deletes: Vec<Bytes>,
}

/// Reads the files of a restore. Blocks.
fn due(store: &Store) -> io::Result<Due> {
    let read = |name| read_if_there(&store.directory().join(name));
    let (leaves, size) = (of_lines(&read(LATER_FILE)?, LATER_FILE)?, store.applied_size());
    // No put follows the restored entries while the files exist. A start that has crashed may have appended other entries.
    let restored = leaves.first().map_or(size, |(first, _)| size.min(TreeSize::new(first.get())));
    let later = LaterEntries::archived(&leaves, restored);
    let mut deletes = Vec::new();
    for line in String::from_utf8_lossy(&read(DELETES_FILE)?).lines() {
        let key = decode(line)?;
        if store.latest(&key, size)?.is_some_and(|version| version.kind == LeafKind::Put) {
            deletes.push(key);
        }
    }
    let lost = losses(store, &later)?.into_iter().map(|(_, lost)| lost).collect();
    Ok(Due { owed: later.owed(&in_force(store)?), lost, deletes })
}

fn not_appended(error: impl std::fmt::Display) -> StartError {
    StartError::NotNow {
        rule: format!("cannot append the erasures that came after the restored entries: {error}"),
        hint: "start the node again".to_owned(),
    }
}

impl Node {
    /// At the first start after a restore or a repair, before any value is served and before retention runs: appends what
    /// the ledger owes.
    ///
    /// # Errors
    /// The node may not write, or the entries are not appended. The next start tries again.
    pub(in crate::node) async fn repeat_erasures(&self) -> Result<(), StartError> {
        self.repeat(&[DELETES_FILE, MARKS_FILE, LATER_FILE], due).await?;
        let listed = |store: &Store| {
            Ok(Due { owed: listed::due(store)?, lost: Vec::new(), deletes: Vec::new() })
        };
        self.repeat(&[listed::FILE], listed).await?;
        let paused = |store: &Store| {
            let owed = Owed { holds: pauses(&in_force(store)?), ..Owed::default() };
            Ok(Due { owed, lost: Vec::new(), deletes: Vec::new() })
        };
        self.repeat(&[listed::PAUSE_FILE], paused).await
    }

    /// Appends what `read` finds in these files, and removes them.
    async fn repeat(
        &self,
        files: &[&str],
        read: fn(&Store) -> io::Result<Due>,
    ) -> Result<(), StartError> {
        let (inner, store) = (&self.inner, self.base().store.clone());
        let data_dir = &inner.base.options.data_dir;
        if !files.iter().any(|name| data_dir.join(name).exists()) {
            return Ok(());
        }
        inner.base.consensus.wait_leading(crate::node::base::RECOVERY_TIMEOUT).await?;
        let Due { mut owed, lost, deletes } = blocking::io(move || read(&store))
            .await
            .context("read the later erasures in", data_dir)?;
        let erasures = owed.erasures.len();
        if inner.base.options.importing || inner.base.keys.withheld().is_some() {
            if erasures == 0 {
                return Ok(());
            }
            return Err(StartError::Identity {
                rule: format!(
                    "`{}` was restored without {erasures} later erasures, and serves no value before it has appended them",
                    data_dir.display(),
                ),
                hint: super::kept::NEEDS_KEYS.to_owned(),
            });
        }
        clock::update(&self.inner.clock).await;
        upkeep::lead(self).await?;
        let (losses, holds, rules) = (lost.len(), owed.holds.len(), owed.rules.len());
        owed.erasures.extend(lost);
        self.append_owed(&owed).await.map_err(not_appended)?;
        for keys in deletes.chunks(limits::TRANSACTION_OPERATIONS_MAX) {
            let operations = keys.iter().cloned().map(Operation::delete).collect();
            let deletes = Transaction { operations, idempotency_key: None, writer: Writer::Ledger };
            self.inner.writing.append_transaction(deletes).await.map_err(not_appended)?;
        }
        if erasures + losses + holds + rules > 0 {
            tracing::warn!(
                erasures,
                lost = losses,
                holds,
                rules,
                "the restored ledger has repeated later erasures and holds"
            );
        }
        // Crash here: the next start appends the erasures once more, which erases nothing else.
        let removed = files.iter().try_for_each(|name| put_or_remove(data_dir, name, &[]));
        Ok(removed.context("remove the later erasures in", data_dir)?)
    }

    /// Call it only while retention does not run.
    pub(super) async fn append_owed(&self, owed: &Owed) -> Result<(), OrderError> {
        self.inner.erasing.append_as_ledger([&owed.erasures[..], &owed.holds].concat()).await?;
        // An operator has named the list that has them.
        let operator = Writer::Operator(self.base().consensus.node_id());
        for rule in &owed.rules {
            let planned = Planned { erasure: rule.clone(), newest_ms: 0 };
            self.inner.erasing.append_erasures(vec![planned], operator, None).await?;
        }
        Ok(())
    }
}
