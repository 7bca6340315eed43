//! What the archive must hold first. Witnesses and auditors get only archived checkpoints, so that none of them has seen
//! entries that a loss of all machines destroys. With `archive_first`, nothing else is even signed.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use scribe_proof::index::TreeSize;
use tokio::time::Instant;

use super::patience::Patience;
use super::{Published, Publisher, Shared};
use crate::archive::progress::Archive;
use crate::store::view::types::Applied;

/// How often a request that waits for an upload checks whether the store is unreachable.
const PATIENCE_LOOK: Duration = Duration::from_millis(100);
/// For so long, an archived checkpoint serves later requests, such as the next pages of a file. An older one could lack the
/// signatures of today's voters.
const REUSED_FOR: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct ArchiveRule {
    archive: Option<Arc<Archive>>,
    /// A command on a stopped node, or a read replica. Neither keeps an archive.
    is_exempt: bool,
    patience: Patience,
    /// The last checkpoint that a request has found archived, and when.
    archived: Mutex<Option<(Arc<Published>, Instant)>>,
}

/// The ledger's archive, as one node sees it.
enum Keeping<'a> {
    NoArchive,
    Own(&'a Archive),
    /// The ledger records an archive that this node's settings do not name, so it cannot know what that holds.
    Elsewhere,
}

impl ArchiveRule {
    pub(crate) fn new(archive: Option<Arc<Archive>>, is_exempt: bool) -> Self {
        Self { archive, is_exempt, patience: Patience::default(), archived: Mutex::default() }
    }

    fn keeping(&self, applied: &Applied) -> Keeping<'_> {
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

impl Shared {
    /// The leaves that the archive is known to hold; `None` if the ledger has none.
    fn archived_size(&self) -> Option<TreeSize> {
        match self.archive.keeping(&self.store.applied()) {
            Keeping::NoArchive => None,
            Keeping::Own(archive) => Some(archive.size()),
            Keeping::Elsewhere => Some(TreeSize::EMPTY),
        }
    }

    /// Resolves once the archive holds so many leaves, or the ledger has none. It asks for no upload.
    pub(super) async fn until_archived(&self, size: TreeSize) {
        let mut applied = self.store.watch_applied();
        loop {
            let now = applied.borrow_and_update().clone();
            let held = async {
                match self.archive.keeping(&now) {
                    Keeping::NoArchive => {}
                    Keeping::Own(archive) => archive.reaches(size).await,
                    Keeping::Elsewhere => std::future::pending().await,
                }
            };
            // The store keeps the sender.
            let moved = async { drop(applied.wait_for(|it| it.archive != now.archive).await) };
            tokio::select! {
                () = held => return,
                () = moved => {}
            }
        }
    }
}

impl Publisher {
    /// Whether the ledger has an archive that lacks some of so many leaves, as far as this node knows.
    pub(crate) fn is_unarchived(&self, size: TreeSize) -> bool {
        self.shared.archived_size().is_some_and(|held| held < size)
    }

    pub(crate) fn has_archive(&self) -> bool {
        self.shared.archived_size().is_some()
    }

    /// Whether a store that is reachable may still take so many leaves. If so, their upload begins at once.
    pub(crate) fn awaits_archive(&self, size: TreeSize) -> bool {
        let Shared { archive: rule, consensus, .. } = &*self.shared;
        let held = self.shared.archived_size();
        let is_awaited = held.is_some_and(|held| rule.patience.lasts(held, size, consensus));
        rule.archive.iter().filter(|_| is_awaited).for_each(|archive| archive.ask(size));
        is_awaited
    }

    /// Waits until the archive holds a checkpoint, or its store is unreachable. Returns `false` if neither is known in time.
    pub(crate) async fn wait_archived(
        &self,
        published: &Arc<Published>,
        deadline: Instant,
    ) -> bool {
        while self.awaits_archive(published.size) {
            if Instant::now() >= deadline {
                return false;
            }
            let _ = tokio::time::timeout(PATIENCE_LOOK, self.shared.until_archived(published.size))
                .await;
        }
        let mut kept = self.shared.archive.archived.lock();
        if !self.is_unarchived(published.size)
            && kept.as_ref().is_none_or(|it| it.0.size < published.size)
        {
            *kept = Some((Arc::clone(published), Instant::now()));
        }
        true
    }

    /// A recent checkpoint of at least `size` leaves that needs no further upload.
    pub(crate) fn archived_covering(&self, size: TreeSize) -> Option<Arc<Published>> {
        let kept = self.shared.archive.archived.lock().clone();
        let kept = kept.filter(|(_, at)| at.elapsed() < REUSED_FOR).map(|it| it.0);
        let newest = self.newest().filter(|newest| !self.is_unarchived(newest.size));
        newest.or(kept).filter(|found| found.size >= size)
    }
}
