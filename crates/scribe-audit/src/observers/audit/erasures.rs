//! Checks from the leaves that each erasure entry obeyed the rules, and tells an erased value from a lost one.

use std::io;
use std::sync::Arc;

use scribe_proof::author::Author;
use scribe_proof::erasure::{Action, Erasure, Ground};
use scribe_proof::leaf::{Leaf, SystemKind};
use scribe_proof::{LeafIndex, TreeSize};

use super::AuditReport;
use super::indexes::times::Times;
use super::scratch::Scratch;
use super::sorter::Sizes;
use crate::access::rules::Rules;
use crate::ledger::erasures::{EntryContext, Erasures};

/// The erasure entries so far, and what their rules depend on.
pub(crate) struct Obeyed {
    pub(crate) erasures: Arc<Erasures>,
    access: Rules,
    /// An erasure names the age of an entry that may be long before it.
    pub(super) times: Times,
}

impl Obeyed {
    pub(crate) fn new(sizes: Sizes, scratch: Scratch) -> Obeyed {
        let times = Times::new(sizes, scratch);
        Obeyed { erasures: Arc::default(), access: Rules::default(), times }
    }

    /// Whether [`Obeyed::follow`] needs this leaf.
    pub(crate) fn needs(leaf: &Leaf<'_>) -> bool {
        matches!(leaf.system_kind(), Some(SystemKind::Access | SystemKind::Erasure))
    }

    /// Takes an access entry or an erasure entry, after the times up to it. Returns the rule that it breaks.
    pub(crate) fn follow(
        &mut self,
        index: LeafIndex,
        leaf: &Leaf<'_>,
    ) -> io::Result<Option<String>> {
        if leaf.system_kind() == Some(SystemKind::Access) {
            self.access.fold(index, leaf.body);
            return Ok(None);
        }
        let erasure = match Erasure::of_leaf(leaf, index) {
            Ok(erasure) => erasure,
            Err(error) => return Ok(Some(error.to_string())),
        };
        if let Some(id) = Author::of(leaf.author).principal_id()
            && !self.access.principals().contains_key(&id)
        {
            return Ok(Some(format!("an erasure entry is by p{id}, which is no principal then")));
        }
        let newest_ms = match erasure.action {
            Action::Erase { below, .. } => self.times.of(below.get() - 1)?,
            _ => 0,
        };
        let context = EntryContext { author: leaf.author, now_ms: leaf.timestamp_ms, newest_ms };
        if let Err(broken) = self.erasures.validate(&erasure, &context) {
            return Ok(Some(format!("the erasure entry breaks a rule: {broken}")));
        }
        Arc::make_mut(&mut self.erasures).fold(index, leaf);
        Ok(None)
    }
}

/// How a put differs from what the erasures allow, as a reason and a hint. A source must not have a value that an
/// erasure among the first `gone` entries covers.
pub(crate) fn wrong_put(
    erasures: &Erasures,
    (key, index): (&[u8], LeafIndex),
    is_missing: bool,
    gone: TreeSize,
) -> Option<(String, &'static str)> {
    match erasures.erased_by(key, index) {
        None if is_missing => Some((
            "salt, metadata and value are missing, and no erasure covers the entry".to_owned(),
            "this is loss, not erasure, unless the source lags behind the ledger: audit another node",
        )),
        Some(by) if !is_missing && gone.contains(by) => Some((
            format!(
                "entry {by} has erased its value and is reported as carried out, but the value is here"
            ),
            "let the node run until it has rewritten its files, or export the tiles again",
        )),
        _ => None,
    }
}

/// Counts the erase entries, and names those that no hold and no guard could stop.
pub(crate) fn report(erasures: &Erasures, lost: u64, report: &mut AuditReport) {
    report.lost = lost;
    let erasing = || erasures.since(LeafIndex::FIRST).iter().filter(|one| one.erasure.erases());
    report.erasures = erasing().count() as u64;
    for wanted in [Ground::Lost, Ground::Again] {
        let mut own = erasing().filter(|one| {
            let action = one.erasure.action;
            one.author.is_empty()
                && matches!(action, Action::Erase { ground, .. } if ground == wanted)
        });
        if let Some(first) = own.next() {
            report.notes.push(format!(
                "the ledger itself has erased on the ground `{}` after an import or a restore, where holds and the guard \
                 do not apply: entry {} and {} more",
                wanted.name(),
                first.index,
                own.count()
            ));
        }
    }
}
