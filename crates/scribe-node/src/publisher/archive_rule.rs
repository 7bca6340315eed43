//! `archive_first`: only what the archive holds is signed. The archive record asks for it, or this node's own setting.

use std::sync::Arc;

use scribe_proof::index::TreeSize;

use crate::archive::progress::Archive;
use crate::store::view::types::Applied;

/// What the archive allows a leader to sign.
#[derive(Debug)]
pub(crate) struct ArchiveRule {
    archive: Option<Arc<Archive>>,
    /// A command on a stopped node, which keeps no archive.
    offline: bool,
}

impl ArchiveRule {
    pub(crate) fn new(archive: Option<Arc<Archive>>, offline: bool) -> Self {
        Self { archive, offline }
    }

    /// The largest tree size that may be signed now; a frame ends there. With `hurry`, the archive takes the rest soon.
    pub(super) fn may_sign(&self, applied: &Applied, hurry: bool) -> TreeSize {
        let record = applied.archive.as_deref().filter(|record| record.first && !self.offline);
        let archive = match (self.archive.as_deref(), record) {
            (Some(own), Some(record)) if own.options.bucket.url() == record.url => own,
            // This node cannot know what the ledger's archive holds.
            (_, Some(_)) => return applied.published.0,
            (Some(own), None) if own.options.first => own,
            (_, None) => return applied.tree_size,
        };
        if hurry {
            archive.ask(applied.tree_size);
        }
        let held = archive.size().min(applied.tree_size);
        // An agreed tree head is never followed by a smaller one.
        if held < applied.published.0 { TreeSize::EMPTY } else { held }
    }
}
