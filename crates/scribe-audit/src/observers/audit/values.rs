//! Reads the entries of any source in order, with their values, and compares their leaves with a known root hash.
//!
//! It checks nothing else of the source. Its functions wait for a disk or a node.

use std::path::Path;
use std::sync::Arc;

use scribe_client::Client;
use scribe_proof::tree::Frontier;
use scribe_proof::{Hash, Leaf, LeafIndex, LeafKind, TreeSize, leaf_hash};
use tokio::runtime::Handle;

use super::{AuditError, Finding, Progress};
use crate::ledger::batch::Opening;
use crate::ledger::erasures::Erasures;
use crate::ledger::opening::Opened;
use crate::observers::later::{self, NeedsNewerVersion};

/// Where a ledger is.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum LedgerLocation<'a> {
    /// A running node, and the runtime that its client uses.
    Live(&'a Client, &'a Handle),
    /// The data directory of a stopped node.
    Directory(&'a Path),
    /// A tile directory.
    Tiles(&'a Path),
}

/// What a source has beside a leaf.
#[derive(Debug, Clone, Copy)]
pub(super) enum Beside<'a> {
    /// It shows no values.
    Nothing,
    /// What it stores, not checked yet.
    Stored(Option<Opening<'a>>),
    /// What opens the commitment.
    Checked(Opening<'a>),
    /// No value, and the verified receipt of this entry covers the put.
    Erased(LeafIndex),
}

/// An entry, and the file or route that has it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) index: LeafIndex,
    pub(super) leaf: Leaf<'a>,
    pub(super) beside: Beside<'a>,
    pub(super) place: &'a str,
    /// The first erase entry that covers it. It may be after the entries that are read. Files may still have the value.
    pub(super) erased_by: Option<LeafIndex>,
}

impl<'a> Entry<'a> {
    pub(super) fn finding(&self, reason: impl Into<String>) -> Finding {
        Finding::new(self.place, reason).entry(self.index.get()).key(self.leaf.key)
    }

    /// The salt, the metadata and the value of a put. Only the values that are asked for are hashed.
    pub(super) fn opening(&self) -> Result<Opening<'a>, AuditError> {
        match self.beside {
            Beside::Checked(opening) => Ok(opening),
            Beside::Stored(opening) => {
                let opened = Opened::of_borrowed(&self.leaf, opening).expect_good(self.index);
                opened.map_err(|reason| self.finding(reason))?;
                Ok(opening.ok_or_else(|| self.finding("a system entry has no value"))?)
            }
            Beside::Erased(by) => Err(self.finding(format!("entry {by} has erased its value")).into()),
            Beside::Nothing => Err(AuditError::User {
                message: format!("the value of entry {} is needed, but the source shows only its leaf", self.index),
                hint: "use a token with --read-all, a data directory, or `scribe export --tiles DIR --values`".to_owned(),
            }),
        }
    }
}

type Visit<'a> = dyn FnMut(&Entry<'_>) -> Result<(), AuditError> + 'a;

/// Takes the entries of a source.
pub(super) struct Values<'a> {
    tree: Frontier,
    end: TreeSize,
    visit: &'a mut Visit<'a>,
    progress: Progress<'a>,
    erasures: Arc<Erasures>,
    /// Both wait until the root hash shows that these are the ledger's leaves.
    finding: Option<Box<Finding>>,
    later: Option<NeedsNewerVersion>,
    /// The time of the entry after the wanted ones, if the search for erasures has passed it.
    pub(super) next_ms: Option<u64>,
}

impl<'a> Values<'a> {
    fn new(end: TreeSize, visit: &'a mut Visit<'a>, progress: Progress<'a>) -> Self {
        Values {
            tree: Frontier::new(),
            end,
            visit,
            progress,
            erasures: Arc::default(),
            finding: None,
            later: None,
            next_ms: None,
        }
    }

    /// Visits the first `end` entries, which `read` passes to [`Values::take`]. `whose` says who names their `root`.
    /// Progress is counted in entries.
    pub(super) fn visit(
        (end, root, whose): (TreeSize, Hash, &str),
        progress: Progress<'_>,
        read: impl FnOnce(&mut Values<'_>) -> Result<(), AuditError>,
        mut visit: impl FnMut(&Entry<'_>) -> Result<(), AuditError>,
    ) -> Result<(), AuditError> {
        let mut values = Values::new(end, &mut visit, progress);
        read(&mut values)?;
        let (size, found) = (values.size(), values.tree.root());
        if size < end {
            let reason = format!("it has tree size {end}, the ledger ends at tree size {size}");
            let hint = "signed entries are missing: an older copy, a node that lags, or a loss";
            return Err(Finding::new(whose, reason).hint(hint).into());
        }
        if found != root {
            let reason =
                format!("it has root hash {root} at tree size {end}, the entries give {found}");
            return Err(Finding::new(whose, reason)
                .hint("this is another ledger, or a fork: keep both")
                .into());
        }
        match (values.later, values.finding) {
            (Some(later), _) => Err(later.into()),
            (None, finding) => finding.map_or(Ok(()), |finding| Err(AuditError::Finding(finding))),
        }
    }

    /// Gives it the erasure entries of the source, before the first entry.
    pub(super) fn know(&mut self, erasures: Arc<Erasures>) {
        self.erasures = erasures;
    }

    /// Whether these cover a put.
    pub(super) fn knows_erased(&self, key: &[u8], index: LeafIndex) -> bool {
        self.erasures.erased_by(key, index).is_some()
    }

    /// Whether one of these erases, and is after the wanted entries.
    pub(super) fn knows_later_erasure(&self) -> bool {
        self.erasures.newest_erase().is_some_and(|newest| !self.end.contains(newest))
    }

    /// Finds the erasure entries among all that `read` gives, also after the wanted ones. Returns the tree of all.
    pub(super) fn find_erasures(
        &mut self,
        read: impl FnOnce(&mut Values<'_>) -> Result<(), AuditError>,
    ) -> Result<Frontier, AuditError> {
        let mut erasures = Erasures::default();
        let mut visit = |entry: &Entry<'_>| {
            if entry.index == self.end.next_index() {
                self.next_ms = Some(entry.leaf.timestamp_ms);
            }
            erasures.fold(entry.index, &entry.leaf);
            Ok(())
        };
        let mut all = Values::new(TreeSize::new(u64::MAX), &mut visit, &|_, _| ());
        read(&mut all)?;
        let tree = all.tree;
        self.know(Arc::new(erasures));
        Ok(tree)
    }

    /// The number of entries so far.
    pub(super) fn size(&self) -> TreeSize {
        self.tree.size()
    }

    /// The number of entries that are wanted.
    pub(super) fn end(&self) -> TreeSize {
        self.end
    }

    pub(super) fn wants_more(&self) -> bool {
        self.size() < self.end
    }

    /// Takes the next entry, if it is wanted.
    pub(super) fn take(
        &mut self,
        bytes: &[u8],
        beside: Beside<'_>,
        place: &str,
    ) -> Result<(), AuditError> {
        if !self.wants_more() {
            return Ok(());
        }
        let index = self.size().next_index();
        self.tree.append(leaf_hash(bytes));
        if self.size().get().is_multiple_of(1_024) || !self.wants_more() {
            (self.progress)(self.size().get(), self.end.get());
        }
        self.later = self.later.take().or_else(|| later::unknown(index, bytes));
        if self.finding.is_some() || self.later.is_some() {
            return Ok(());
        }
        let visited = match Leaf::parse(bytes) {
            Ok(leaf) => {
                let erased_by = match beside {
                    Beside::Erased(by) => Some(by),
                    _ if leaf.kind == LeafKind::Put => self.erasures.erased_by(leaf.key, index),
                    _ => None,
                };
                (self.visit)(&Entry { index, leaf, beside, place, erased_by })
            }
            Err(error) => Err(Finding::new(place, format!("the leaf is malformed: {error}"))
                .entry(index.get())
                .into()),
        };
        match visited {
            Err(AuditError::Finding(finding)) => self.finding = Some(finding),
            visited => visited?,
        }
        Ok(())
    }
}
