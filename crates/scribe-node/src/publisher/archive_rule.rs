//! What the archive must hold first. Witnesses and auditors get only archived checkpoints, so that none of them has seen
//! entries that a loss of all machines destroys. With `archive_first`, nothing else is even signed.

use std::sync::Arc;

use scribe_proof::index::TreeSize;

use super::patience::Patience;
use crate::archive::progress::Archive;
use crate::store::view::types::Applied;

#[derive(Debug)]
pub(crate) struct ArchiveRule {
    pub(super) archive: Option<Arc<Archive>>,
    /// A command on a stopped node, or a read replica. Neither keeps an archive.
    is_exempt: bool,
    pub(super) patience: Patience,
}

/// The ledger's archive, as one node sees it.
pub(super) enum Keeping<'a> {
    NoArchive,
    Own(&'a Archive),
    /// The ledger records an archive that this node's settings do not name, so it cannot know what that holds.
    Elsewhere,
}

impl ArchiveRule {
    pub(crate) fn new(archive: Option<Arc<Archive>>, is_exempt: bool) -> Self {
        Self { archive, is_exempt, patience: Patience::default() }
    }

    pub(super) fn keeping(&self, applied: &Applied) -> Keeping<'_> {
        let record = applied.archive.as_deref().filter(|_| !self.is_exempt);
        match (self.archive.as_deref(), record) {
            (Some(own), Some(record)) if own.options.bucket.url() == record.url => {
                Keeping::Own(own)
            }
            (_, Some(_)) => Keeping::Elsewhere,
            (Some(own), None) => Keeping::Own(own),
            (None, None) => Keeping::NoArchive,
        }
    }

    /// The largest tree size that may be signed now; a frame ends there. With `hurry`, the archive takes the rest soon.
    pub(super) fn may_sign(&self, applied: &Applied, hurry: bool) -> TreeSize {
        let is_recorded = !self.is_exempt && applied.archive.as_ref().is_some_and(|it| it.first);
        let archive = match (self.keeping(applied), self.archive.as_deref()) {
            (Keeping::Elsewhere, _) if is_recorded => return applied.published.0,
            (_, Some(own)) if is_recorded || own.options.first => own,
            _ => return applied.tree_size,
        };
        if hurry {
            archive.ask(applied.tree_size);
        }
        let held = archive.size().min(applied.tree_size);
        // An agreed tree head is never followed by a smaller one.
        if held < applied.published.0 { TreeSize::EMPTY } else { held }
    }
}
