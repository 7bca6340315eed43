//! Waits until the archive holds a checkpoint that a witness or an auditor is to get.

use std::sync::Arc;
use std::time::Duration;

use scribe_proof::index::TreeSize;
use tokio::time::Instant;

use super::archive_rule::Keeping;
use super::{Published, Publisher, Shared};

/// How often a request that waits for an upload checks whether the store is unreachable.
const PATIENCE_LOOK: Duration = Duration::from_millis(100);
/// For so long, an archived checkpoint serves later requests, such as the next pages of a file. An older one could lack the
/// signatures of today's voters.
const REUSED_FOR: Duration = Duration::from_secs(10);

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
        let mut kept = self.shared.archived.lock();
        if !self.is_unarchived(published.size)
            && kept.as_ref().is_none_or(|it| it.0.size < published.size)
        {
            *kept = Some((Arc::clone(published), Instant::now()));
        }
        true
    }

    /// A recent checkpoint of at least `size` leaves that needs no further upload.
    pub(crate) fn archived_covering(&self, size: TreeSize) -> Option<Arc<Published>> {
        let kept = self.shared.archived.lock().clone();
        let kept = kept.filter(|(_, at)| at.elapsed() < REUSED_FOR).map(|it| it.0);
        let newest = self.newest().filter(|newest| !self.is_unarchived(newest.size));
        newest.or(kept).filter(|found| found.size >= size)
    }
}
