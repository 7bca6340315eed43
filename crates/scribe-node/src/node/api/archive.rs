//! The archive, and the read replica that follows one.

use std::sync::Arc;
use std::time::Duration;

use scribe_proof::index::TreeSize;

use crate::archive::bucket::BucketStats;
use crate::archive::keyring::KeyId;
use crate::archive::remote::RemoteStats;
use crate::node::archiving::scrub::ScrubArchive;
use crate::node::{
    AdminError, ArchiveError, ArchiveFacts, ArchiveStatus, MemberStatus, Node, Published,
};

impl Node {
    /// Leaves that the archive holds; `None` without an archive.
    pub fn archived_size(&self) -> Option<TreeSize> {
        self.inner.archiving.archived_size()
    }

    /// The state of the archive; `None` without one.
    pub fn archive_status(&self) -> Option<ArchiveStatus> {
        self.inner.archiving.archive_status()
    }

    /// Counters of this node's requests to the archive; `None` without one.
    pub fn archive_stats(&self) -> Option<&BucketStats> {
        self.inner.archiving.archive_stats()
    }

    /// Segments whose frames are in the archive alone, and counters of their reads; `None` without an archive.
    pub fn evicted(&self) -> Option<(usize, &RemoteStats)> {
        self.inner.archiving.evicted()
    }

    /// Makes this node read and check the whole archive once in each `period`, until it stops. Damage shows in
    /// [`Node::archive_status`]. Call it once. Without an archive, it does nothing.
    pub fn scrub_archive(&self, period: Duration) {
        if !period.is_zero() && self.evicted().is_some() {
            self.start_in(|node| &node.inner.archiving, ScrubArchive::new(period));
        }
    }

    /// Waits until the archive holds the first `size` leaves.
    ///
    /// # Errors
    /// There is no archive, or not in time.
    pub async fn wait_archived(&self, size: TreeSize) -> Result<(), ArchiveError> {
        self.inner.archiving.wait_archived(size).await
    }

    /// What the ledger has recorded about its archive, as of the last frame that this node has applied.
    pub fn archive_facts(&self) -> Option<Arc<ArchiveFacts>> {
        self.inner.archiving.archive_facts()
    }

    /// Records the voters' `archive` and `archive_first` as facts of the ledger; `None` if they have no archive. Raises the
    /// format level to 3.
    ///
    /// # Errors
    /// The voters' settings differ, a member does not know the level, or there is no leader.
    pub async fn record_archive(&self) -> Result<Option<Arc<ArchiveFacts>>, AdminError> {
        self.inner.archiving.record_archive().await
    }

    /// Warnings about members whose archive settings are not the recorded ones, or else not the leader's.
    pub fn archive_warnings(&self, members: &[MemberStatus]) -> Vec<String> {
        self.inner.archiving.archive_warnings(members)
    }

    /// The ids of the keys that this node has for the archive, the newest first.
    pub fn archive_key_ids(&self) -> Vec<KeyId> {
        self.inner.archiving.archive_key_ids()
    }

    /// Makes the public half of the archive show this checkpoint now. Does nothing if it shows a larger one, or if the
    /// ledger makes nothing public.
    ///
    /// # Errors
    /// There is no archive, it does not hold the entries yet or does not answer, or it shows a checkpoint that this ledger
    /// does not extend.
    pub async fn mirror(&self, published: &Arc<Published>) -> Result<(), String> {
        self.inner.archiving.mirror(published).await
    }

    /// Whether this node follows an archive: it takes no writes, and answers each read as of what it has.
    pub fn follows_archive(&self) -> bool {
        self.base().follows_archive()
    }

    /// How long ago a copy for reading last had all of its archive; `None` on other nodes.
    pub fn follow_age(&self) -> Option<Duration> {
        self.inner.archiving.follow_age()
    }
}
