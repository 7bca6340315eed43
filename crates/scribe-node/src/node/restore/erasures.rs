//! A restore brings no erased value back, and lets no lost value pass for an erased one.
//!
//! The restore notes each mark that it fetches, and keeps the erasures and holds that come after its end. The first start
//! appends those again, and declares each value lost whose mark no erasure covers.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::Leaf;
use serde::{Deserialize, Serialize};

use super::later::Later;
use crate::keys::put_private;
use crate::ledger::batch::Batch;
use crate::ledger::erasures::{Erasures, Logged, again};
use crate::node::Node;
use crate::node::duties::{clock, upkeep};
use crate::node::options::{NodeOptions, StartError};
use crate::store::Store;
use crate::store::error::IoContext as _;
use crate::store::segment::frame::Frame;
use crate::world::blocking;
use crate::world::disk::Disk as _;
use crate::world::disk::real::RealDisk;

/// File in a restored directory, until its first start: the erasures and holds that the archive has after its entries.
pub const LATER_FILE: &str = "RESTORED-ERASURES";
/// Beside it: ranges of entries that have a mark. A repeated restore does not fetch their segments again.
const MARKS_FILE: &str = "RESTORED-MARKS";
const RANGE_LENGTH: usize = 16;

/// What the first start of a restored directory appends.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Carried {
    /// Erasures that the ledger has ordered after the restored entries.
    pub erasures: usize,
    /// Holds that it has set after them and has not ended, and one for each rule of retention that it has changed since.
    pub holds: usize,
    /// Entries whose value is gone, although no erasure covers it.
    pub lost: Vec<LeafIndex>,
    /// Later objects that are missing or damaged. They may have had more erasures.
    pub unread: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Line {
    index: u64,
    leaf_base64: String,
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

fn read_if_there(path: &Path) -> io::Result<Vec<u8>> {
    fs::read(path).or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => Ok(Vec::new()),
        _ => Err(error),
    })
}

fn remove_if_there(data_dir: &Path, name: &str) -> io::Result<()> {
    match fs::remove_file(data_dir.join(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| RealDisk.sync_dir(data_dir)),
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
        .chunks_exact(RANGE_LENGTH)
        .map(|range| number(range)..number(&range[8..]).min(size.get()));
    let mut marks: Vec<_> =
        ranges.flatten().map(LeafIndex::new).filter(|index| !covered.contains(*index)).collect();
    marks.sort_unstable();
    marks.dedup();
    Ok(marks)
}

/// Keeps the erasures and holds that come after the store's entries. Blocks.
pub(super) fn keep(store: &Store, later: Later) -> io::Result<Carried> {
    let (size, data_dir) = (store.applied_size(), store.directory());
    let all = fold(later.leaves.iter().filter(|(index, _)| !size.contains(*index)));
    let holds: Vec<_> = all.holds().map(|(hold, _)| hold.index).collect();
    let erases =
        |index| all.get(index).is_some_and(|logged| again(&logged.erasure, size).is_some());
    let rules = rules_of(store)?;
    let changes_rule = |index| {
        all.get(index).is_some_and(|it| rules.iter().any(|rule| changes(&it.erasure, rule)))
    };
    let is_kept =
        |index: &LeafIndex| erases(*index) || holds.contains(index) || changes_rule(*index);
    let mut text = Vec::new();
    for (index, leaf) in later.leaves.iter().filter(|(index, _)| is_kept(index)) {
        serde_json::to_writer(
            &mut text,
            &Line { index: index.get(), leaf_base64: STANDARD.encode(leaf) },
        )?;
        text.push(b'\n');
    }
    match text.is_empty() {
        true => remove_if_there(data_dir, LATER_FILE)?,
        false => put_private(&data_dir.join(LATER_FILE), &text).map_err(io::Error::other)?,
    }
    let Due { erasures, lost, holds } = due(store)?;
    let lost: Vec<_> = lost.into_iter().map(|(index, _)| index).collect();
    if text.is_empty() && lost.is_empty() {
        // Else the first start would look at each mark again.
        remove_if_there(data_dir, MARKS_FILE)?;
    }
    Ok(Carried { erasures: erasures.len(), holds: holds.len(), lost, unread: later.unread })
}

fn fold<'a>(leaves: impl Iterator<Item = &'a (LeafIndex, Bytes)>) -> Erasures {
    let mut all = Erasures::default();
    for (index, leaf) in leaves {
        Leaf::parse(leaf).iter().for_each(|leaf| all.fold(*index, leaf));
    }
    all
}

/// The rules of retention among the restored entries.
fn rules_of(store: &Store) -> io::Result<Vec<Logged>> {
    store.with_erasures(|own| own.retentions().map(|(rule, _)| rule.clone()).collect())
}

/// Whether a later entry ends a rule of retention, or gives some of its keys another age.
fn changes(later: &Erasure, rule: &Logged) -> bool {
    !later.requested
        && match later.action {
            Action::End { of } => of == rule.index,
            Action::Retain { .. } => rule.erasure.keys.contains(&later.keys),
            _ => false,
        }
}

/// The entries that a restored ledger owes.
struct Due {
    erasures: Vec<Erasure>,
    lost: Vec<(LeafIndex, Erasure)>,
    holds: Vec<Erasure>,
}

/// Reads both files. No put follows the restored entries while they exist, so the store's size serves for theirs. Blocks.
fn due(store: &Store) -> io::Result<Due> {
    let (mut leaves, size) = (Vec::new(), store.applied_size());
    for line in
        serde_json::Deserializer::from_slice(&read_if_there(&store.directory().join(LATER_FILE))?)
            .into_iter()
    {
        let Line { index, leaf_base64 } = line?;
        leaves.push((
            LeafIndex::new(index),
            STANDARD.decode(leaf_base64).map_err(io::Error::other)?.into(),
        ));
    }
    let later = fold(leaves.iter());
    let logged = later.since(LeafIndex::new(0));
    if logged.len() != leaves.len() {
        return Err(io::Error::other(format!(
            "a line of `{LATER_FILE}` is no erasure entry: restore again"
        )));
    }
    let mut lost = Vec::new();
    for index in uncovered_marks(store)? {
        let leaf = store.leaves(index, 1)?.pop().unwrap_or_default();
        let key = Leaf::parse(&leaf).map_err(io::Error::other)?.key;
        if later.erased_by(key, index).is_none() {
            let action = Action::Erase {
                ground: Ground::Lost,
                below: TreeSize::new(index.get() + 1),
                only_last: true,
            };
            lost.push((index, Erasure::new(action, Keys::one(key))));
        }
    }
    // A start that has crashed may have set some.
    let is_set = |hold: &Erasure| {
        store.with_erasures(|own| own.holds().any(|(set, _)| set.erasure == *hold))
    };
    let mut holds: Vec<_> = later.holds().map(|(hold, _)| hold.erasure.clone()).collect();
    // Such a rule would erase what the ledger has kept. Only an operator may end it, so a hold stops it.
    for rule in rules_of(store)? {
        if logged.iter().any(|later| changes(&later.erasure, &rule)) {
            let mut hold = Erasure::new(Action::Hold { age_ms: 0 }, rule.erasure.keys);
            hold.reference = format!("rule-{}-was-changed", rule.index);
            holds.push(hold);
        }
    }
    Ok(Due {
        erasures: logged.iter().filter_map(|logged| again(&logged.erasure, size)).collect(),
        lost,
        holds: holds.into_iter().filter(|hold| !is_set(hold).unwrap_or(false)).collect(),
    })
}

fn files(options: &NodeOptions) -> [PathBuf; 2] {
    [LATER_FILE, MARKS_FILE].map(|name| options.data_dir.join(name))
}

impl Node {
    /// At the first start after a restore, before any value is served: appends what the ledger owes.
    ///
    /// # Errors
    /// The node may not write, or the entries are not appended. The next start tries again.
    pub(in crate::node) async fn repeat_erasures(&self) -> Result<(), StartError> {
        let (inner, store) = (&self.inner, self.inner.store.clone());
        let data_dir = &inner.options.data_dir;
        if !files(&inner.options).iter().any(|file| file.exists()) {
            return Ok(());
        }
        inner.consensus.wait_leading(crate::node::RECOVERY_TIMEOUT).await?;
        let Due { erasures, lost, holds } = blocking::io(move || due(&store))
            .await
            .context("read the later erasures in", data_dir)?;
        if inner.options.importing || inner.keys.withheld().is_some() {
            if erasures.is_empty() {
                return Ok(());
            }
            return Err(StartError::Identity {
                rule: format!(
                    "`{}` was restored without {} later erasures, and serves no value before it has appended them",
                    data_dir.display(),
                    erasures.len()
                ),
                hint: "give it keys that may sign (`scribe repair --new-keys`), then start it once with `scribe serve`".to_owned(),
            });
        }
        clock::update(self).await;
        upkeep::lead(self).await?;
        let counts = (erasures.len(), lost.len(), holds.len());
        let entries: Vec<_> = erasures
            .into_iter()
            .chain(lost.into_iter().map(|(_, lost)| lost))
            .chain(holds)
            .collect();
        if !entries.is_empty() {
            self.append_as_ledger(entries).await.map_err(|error| StartError::NotNow {
                rule: format!(
                    "cannot append the erasures that came after the restored entries: {error}"
                ),
                hint: "start the node again".to_owned(),
            })?;
            let (erasures, lost, holds) = counts;
            tracing::warn!(
                erasures,
                lost,
                holds,
                "the restored ledger has repeated later erasures and holds"
            );
        }
        // Crash here: the next start appends the erasures once more, which erases nothing else.
        let removed = [MARKS_FILE, LATER_FILE]
            .into_iter()
            .try_for_each(|name| remove_if_there(data_dir, name));
        Ok(removed.context("remove the later erasures in", data_dir)?)
    }
}
