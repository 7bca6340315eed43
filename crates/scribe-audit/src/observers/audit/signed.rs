//! Computes each note of a signed result again, by a plain scan of the ledger.
//!
//! It uses no index and no summary, so it finds what a majority of the voters has hidden.

use std::collections::BTreeMap;

use scribe_proof::erasure::{Action, Erasure, Keys};
use scribe_proof::evidence::signed::{ErasedCounts, ResultNote, SignedResult};
use scribe_proof::filter::{Content, Version};
use scribe_proof::query::records::is_gap_key;
use scribe_proof::query::{Evaluator, Outcome, Question, Tally};
use scribe_proof::{LeafIndex, LeafKind, Metadata, Policy};

use super::evidence::{Compared, left_out, lie, visit_entries};
use super::values::{Entry, LedgerLocation};
use super::{AuditError, Progress};

/// A signed result that is verified.
#[derive(Debug)]
pub struct SignedFile {
    /// What it states.
    pub result: SignedResult,
    /// Its notes, in any order.
    pub notes: Vec<ResultNote>,
    /// The leaf indexes that it lists, in any order, each with whether the file has its value.
    pub rows: Vec<(u64, bool)>,
}

/// Compares a file with the ledger. [`Compared::erased`] counts the versions that were erased after their note: they hide
/// whether that note's counts were right. It waits for a disk or a node.
///
/// # Errors
/// The first difference; a source without values.
pub fn compare_signed(
    source: LedgerLocation<'_>,
    policy: Option<&Policy>,
    mut file: SignedFile,
    progress: Progress<'_>,
) -> Result<Compared, AuditError> {
    file.notes.sort_by_key(|note| note.range.start);
    file.rows.sort_unstable();
    let SignedResult { asked, checkpoint, is_empty, .. } = &file.result;
    let (keys, tree) = (asked.keys(), checkpoint.checkpoint());
    let mut scan = Rescan {
        asked,
        keys: &keys,
        notes: &file.notes,
        rows: &file.rows,
        evaluator: Evaluator::new(&asked.query),
        has_later_erasure: false,
        erased_by: BTreeMap::new(),
        compared: Compared {
            tree_size: tree.size.get(),
            results: file.rows.len() as u64,
            ..Compared::default()
        },
    };
    let until_ms = asked.query.until_ms.filter(|_| asked.query.time.is_none()).unwrap_or(u64::MAX);
    let mut has_version = false;
    let mut next_ms = None;
    let mut erased = ErasedCounts::default();
    let after_tree_ms = visit_entries(source, policy, tree, progress, |entry| {
        let (index, leaf) = (entry.index.get(), &entry.leaf);
        if let Some(versions) = scan.erased_by.remove(&entry.index)
            && let Ok(Action::Erase { ground, .. }) =
                Erasure::of_leaf(leaf, entry.index).map(|it| it.action)
        {
            erased.count(ground, versions);
        }
        if index >= asked.at {
            next_ms.get_or_insert(leaf.timestamp_ms);
        } else if leaf.kind != LeafKind::System && (keys.has(leaf.key) || is_gap_key(leaf.key)) {
            has_version |= keys.has(leaf.key) && leaf.timestamp_ms < until_ms;
            scan.end_notes_before(index)?;
            scan.take(entry)?;
        }
        Ok(())
    })?;
    scan.end_notes_before(u64::MAX)?;
    if let (None, LedgerLocation::Live(client, runtime)) = (next_ms, source) {
        let page = runtime.block_on(client.entries(asked.at).limit(1).send())?;
        next_ms = page.entries.first().map(|next| next.timestamp_ms);
    }
    if let Some(ms) = next_ms.or(after_tree_ms).filter(|ms| *ms <= asked.as_of_ms) {
        let reason = format!(
            "it claims all entries up to {} ms, but ends before this one of {ms} ms",
            asked.as_of_ms
        );
        return Err(lie(reason).entry(asked.at).into());
    }
    if erased != file.result.erased {
        let reason = format!("it counts {:?}, found {erased:?}", file.result.erased);
        return Err(lie(reason).into());
    }
    if has_version == *is_empty {
        return Err(lie("it is wrong about whether its prefix has a version").into());
    }
    Ok(scan.compared)
}

struct Rescan<'a> {
    asked: &'a Question,
    keys: &'a Keys,
    /// Those that the scan has not passed, ascending. The next two fields are of the first.
    notes: &'a [ResultNote],
    evaluator: Evaluator,
    has_later_erasure: bool,
    rows: &'a [(u64, bool)],
    /// How many counted versions each erase entry covers. The scan learns its ground later.
    erased_by: BTreeMap<LeafIndex, u64>,
    compared: Compared,
}

impl Rescan<'_> {
    fn end_notes_before(&mut self, index: u64) -> Result<(), AuditError> {
        while let Some((note, rest)) =
            self.notes.split_first().filter(|(note, _)| note.range.end <= index)
        {
            // A source says that a value is gone before the scan reaches the entry that says why.
            let mut signed: Tally = note.tally.clone();
            signed.erased = signed.erased.saturating_add(std::mem::take(&mut signed.lost));
            let found = self.evaluator.take_tally();
            if !self.has_later_erasure && signed != found {
                let reason = format!(
                    "for the leaves {:?} it counts {signed:?}, found {found:?}",
                    note.range
                );
                return Err(lie(reason).into());
            }
            self.notes = rest;
            self.has_later_erasure = false;
        }
        Ok(())
    }

    fn take(&mut self, entry: &Entry<'_>) -> Result<(), AuditError> {
        let (index, leaf, query) = (entry.index.get(), &entry.leaf, &self.asked.query);
        let is_asked = self.keys.has(leaf.key)
            && (query.time.is_some()
                || query.period_has(leaf.timestamp_ms, leaf.timestamp_ms) != Some(false));
        let is_counted = self.asked.appended_since_ms <= Some(leaf.timestamp_ms)
            && (is_asked || is_gap_key(leaf.key));
        let Some(note) =
            self.notes.first().filter(|note| note.range.contains(&index) && is_counted)
        else {
            return Ok(());
        };
        let metadata;
        let content = match entry.erased_by {
            Some(by) if note.tree.size.contains(by) => Content::Erased,
            Some(_) => {
                self.has_later_erasure = true;
                self.compared.erased += 1;
                return Ok(());
            }
            None if leaf.kind == LeafKind::Delete => Content::Delete,
            None => {
                let opening = entry.opening()?;
                metadata = Metadata::parse(opening.metadata)
                    .map_err(|error| entry.finding(error.to_string()))?;
                self.compared.values += 1;
                Content::Value(opening.value, &metadata)
            }
        };
        let version = Version::of(leaf, content).at(index);
        self.evaluator.count_gap(self.keys, &version);
        if !is_asked {
            return Ok(());
        }
        let outcome = self.evaluator.evaluate(&version).outcome;
        if let Some(by) = entry.erased_by.filter(|_| outcome != Outcome::LeftOut) {
            *self.erased_by.entry(by).or_default() += 1;
        }
        let is_due = match outcome {
            _ if self.asked.limit == Some(0) => false,
            Outcome::Result => !self.asked.undecided,
            outcome => self.asked.undecided && outcome != Outcome::LeftOut,
        };
        // A value that the file calls erased, and that is not, is left out, too.
        if is_due && self.rows.binary_search(&(index, entry.erased_by.is_none())).is_err() {
            return Err(left_out(index, leaf.key).into());
        }
        Ok(())
    }
}
