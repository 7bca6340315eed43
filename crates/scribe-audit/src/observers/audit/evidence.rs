//! Answers the question of an evidence file by a plain scan of the ledger, and compares the results.
//!
//! It reads the entries once, and trusts no index and no state. So it finds what a majority of the nodes has hidden.

use std::collections::HashMap;

use scribe_proof::LeafKind;
use scribe_proof::evidence::{Asked, Proved};
use serde::Serialize;

pub use super::values::LedgerLocation;
use super::values::{Entry, Values};
use super::{AuditError, Finding, Progress, directory, live, tiles};
use crate::ledger::batch::Opening;

const FILE: &str = "the evidence file";

/// What a scan has found to be as the file says.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Compared {
    /// Entries read. They give the root hash of the file's largest checkpoint.
    pub tree_size: u64,
    /// Values that a search was compared with.
    pub values: u64,
    /// Values that a search could not be compared with, because they are erased.
    pub erased: u64,
    /// Results, of the scan and of the file.
    pub results: u64,
}

/// Compares a verified file, whose results have these leaf indexes, with the ledger. It waits for a disk or a node.
/// Progress is counted in entries.
///
/// # Errors
/// The first difference; a search, if the source has no values.
pub fn compare(
    source: LedgerLocation<'_>,
    policy: Option<&scribe_proof::Policy>,
    proved: &Proved,
    mut results: Vec<u64>,
    progress: Progress<'_>,
) -> Result<Compared, AuditError> {
    let checkpoint = proved.checkpoint.checkpoint();
    results.sort_unstable();
    let mut scan = Scan {
        proved,
        results: &results,
        latest: HashMap::new(),
        found: 0,
        values: 0,
        unreadable: 0,
        erased: Erased::default(),
    };
    visit_entries(source, policy, checkpoint, progress, |entry| scan.take(entry))?;

    let hidden = scan.latest.iter().filter(|(_, index)| results.binary_search(index).is_err());
    if let Some((key, index)) = hidden.min_by_key(|(_, index)| **index) {
        return Err(left_out(*index, key).into());
    }
    let found = scan.found + scan.latest.len() as u64;
    let said =
        proved.searched.as_ref().map_or((0, 0), |searched| (searched.unreadable, searched.erased));
    let reason = if found != results.len() as u64 {
        format!("it has {} results, found only {found} of them", results.len())
    } else if !scan.allows(said) {
        format!(
            "it counts {} unreadable and {} erased versions, found {} and {}",
            said.0, said.1, scan.unreadable, scan.erased.before
        )
    } else {
        return Ok(Compared {
            tree_size: checkpoint.size.get(),
            values: scan.values,
            erased: scan.erased.searched,
            results: found,
        });
    };
    Err(lie(reason).into())
}

/// Visits the entries of a file's checkpoint. Returns the time of the entry after them, if a directory has one.
pub(super) fn visit_entries(
    source: LedgerLocation<'_>,
    policy: Option<&scribe_proof::Policy>,
    checkpoint: &scribe_proof::Checkpoint,
    progress: Progress<'_>,
    visit: impl FnMut(&Entry<'_>) -> Result<(), AuditError>,
) -> Result<Option<u64>, AuditError> {
    if let LedgerLocation::Live(client, runtime) = source {
        let has = runtime.block_on(client.checkpoint())?.checkpoint().size;
        if has < checkpoint.size {
            return Err(AuditError::User {
                message: format!("the file is of tree size {}, the node's checkpoint of {has}", checkpoint.size),
                hint: "the node may lag: try again, or ask another one. If none catches up, signed entries are missing".to_owned(),
            });
        }
    }
    let mut next_ms = None;
    let read = |values: &mut Values<'_>| {
        match source {
            LedgerLocation::Live(client, runtime) => live::values(client, runtime, policy, values)?,
            LedgerLocation::Directory(path) => directory::values(path, values)?,
            LedgerLocation::Tiles(path) => tiles::values(path, policy, values)?,
        }
        next_ms = values.next_ms;
        Ok(())
    };
    Values::visit((checkpoint.size, checkpoint.root, FILE), progress, read, visit)?;
    Ok(next_ms)
}

/// A difference between the file and the ledger.
pub(super) fn lie(reason: impl Into<String>) -> Finding {
    Finding::new(FILE, reason).hint("the file's signers have lied: keep the file and the ledger")
}

pub(super) fn left_out(index: u64, key: &[u8]) -> Finding {
    lie("this entry answers its question, but is left out").entry(index).key(key)
}

struct Scan<'a> {
    proved: &'a Proved,
    /// The file's, ascending.
    results: &'a [u64],
    /// If only latest versions count: the keys whose latest version so far is a result.
    latest: HashMap<Vec<u8>, u64>,
    /// If all versions count: the results so far.
    found: u64,
    values: u64,
    unreadable: u64,
    erased: Erased,
}

/// Erased puts that a search's index covers.
#[derive(Default)]
struct Erased {
    /// All that were read.
    all: u64,
    /// Those among the entries that the file speaks of.
    searched: u64,
    /// Of these, those from the period's beginning on: erased before the file's state, and since.
    before: u64,
    since: u64,
}

impl Scan<'_> {
    /// Whether a file may count so many unreadable and erased versions.
    fn allows(&self, (unreadable, erased): (u64, u64)) -> bool {
        // What was erased since may have been unreadable, and both a page and a line may count it.
        (self.unreadable..=self.unreadable + self.erased.since).contains(&unreadable)
            && (self.erased.before..=2 * self.erased.all).contains(&erased)
    }

    fn take(&mut self, entry: &Entry<'_>) -> Result<(), AuditError> {
        let (Entry { leaf, index, .. }, Proved { at, state, searched, .. }) = (entry, self.proved);
        // Otherwise the search has the time of its state entry, which the file proves.
        if let Some(searched) = searched.as_ref().filter(|_| state.index() != at.next_index())
            && index.tree_size() == *at
            && searched.until_ms != leaf.timestamp_ms
        {
            let reason = format!(
                "it says that this entry has the time {} ms, found {} ms",
                searched.until_ms, leaf.timestamp_ms
            );
            return Err(lie(reason).entry(index.get()).into());
        }
        let is_indexed = searched.as_ref().is_some_and(|searched| searched.rule.has(leaf));
        let erased_by = entry.erased_by.filter(|_| is_indexed);
        self.erased.all += u64::from(erased_by.is_some());
        if !at.contains(*index) || leaf.kind == LeafKind::System {
            return Ok(());
        }
        let (is_match, all) = match (&self.proved.asked, searched) {
            (Asked::List { prefix, .. }, _) => {
                (leaf.kind == LeafKind::Put && leaf.key.starts_with(prefix), false)
            }
            (Asked::History { key, .. }, _) => (leaf.key == key, true),
            (Asked::Find { search, all }, _) if erased_by.is_some() => {
                let is_before = erased_by.is_some_and(|by| at.contains(by));
                let counted =
                    if is_before { &mut self.erased.before } else { &mut self.erased.since };
                *counted += u64::from(leaf.timestamp_ms >= search.from_ms);
                self.erased.searched += 1;
                // If it is a result, the file has proved that with the value.
                (self.results.binary_search(&index.get()).is_ok(), *all)
            }
            (Asked::Find { search, all }, Some(searched)) if is_indexed => {
                let Opening { salt, value, .. } = entry.opening()?;
                let fields = searched.rule.read(value);
                let time_ms = searched
                    .rule
                    .record(*index, leaf.timestamp_ms, salt, fields.as_ref())
                    .place
                    .time_ms;
                self.values += 1;
                self.unreadable += u64::from(fields.is_none() && time_ms >= search.from_ms);
                let has_text = fields.is_some_and(|fields| fields.text == search.value);
                (has_text && (search.from_ms..search.until_ms).contains(&time_ms), *all)
            }
            (Asked::Find { all, .. }, _) => (false, *all),
            _ => {
                return Err(AuditError::Unexpected(
                    "the audit does not know this kind of question".into(),
                ));
            }
        };
        match (is_match, all) {
            (true, true) if self.results.binary_search(&index.get()).is_err() => {
                return Err(left_out(index.get(), leaf.key).into());
            }
            (true, true) => self.found += 1,
            (true, false) => drop(self.latest.insert(leaf.key.to_vec(), index.get())),
            (false, _) => drop(self.latest.remove(leaf.key)),
        }
        Ok(())
    }
}
