//! Reads. The methods that are not async may wait for the disk. The `read_` methods do so on another thread.

use bytes::Bytes;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;
use tokio::sync::watch;

use crate::node::{At, Node, ReadError};
use crate::store::{Applied, Entry, ScanRange, Version};

/// One key of a listing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VersionSummary {
    /// Leaf index of the key's version.
    pub index: LeafIndex,
    /// Put or delete.
    pub kind: LeafKind,
}

impl Node {
    /// The newest version of a key. `None` if the key has no version, or is deleted. The read sees every write that any
    /// node has acknowledged before. A copy that follows an archive sees what it has fetched.
    ///
    /// # Errors
    /// The key is empty or too long, no majority answers in time, the value is erased, or the entry cannot be read.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Entry>, ReadError> {
        self.inner.reading.value_at(key.as_ref(), None).await
    }

    /// As [`Self::get`], in an earlier state of the ledger. A size inside a transaction sees none of it.
    ///
    /// # Errors
    /// As [`Self::get`], or the ledger has no such state.
    pub async fn get_at(&self, key: impl AsRef<[u8]>, at: At) -> Result<Option<Entry>, ReadError> {
        self.inner.reading.value_at(key.as_ref(), Some(at)).await
    }
}

#[doc(hidden)]
impl Node {
    /// Follows the applied state.
    pub fn watch_applied(&self) -> watch::Receiver<Applied> {
        self.base().store.watch_applied()
    }

    /// The newest version of a key among the first `at` leaves, which may be a tombstone.
    pub fn latest(&self, key: &[u8], at: TreeSize) -> Result<Option<Entry>, ReadError> {
        self.base().within(at)?;
        self.base().store.latest(key, at)?.map(|version| self.load(&version)).transpose()
    }

    /// As [`Self::version`]. Waits for the disk on another thread.
    pub async fn read_version(
        &self,
        key: &[u8],
        index: LeafIndex,
    ) -> Result<Option<Entry>, ReadError> {
        let below = TreeSize::new(index.get().saturating_add(1));
        let entry =
            self.base().store.read_latest(key, below, move |found| found.index == index).await?;
        Ok(entry.map(Entry::with_value).transpose()?)
    }

    /// The version of a key at exactly this leaf index, if the entry there has this key.
    pub fn version(&self, key: &[u8], index: LeafIndex) -> Result<Option<Entry>, ReadError> {
        self.base().store.is_version(key, index)?.map(|version| self.load(&version)).transpose()
    }

    /// Versions of a key below tree size `below`, newest first.
    pub fn history(
        &self,
        key: &[u8],
        below: TreeSize,
        limit: usize,
    ) -> Result<Vec<Entry>, ReadError> {
        let versions = self.base().store.history(key, below, limit)?;
        let entries = self.base().store.read_versions(versions);
        entries.map(|entry| Ok(entry?.with_value()?)).collect()
    }

    /// Keys from `start` up to but not including `end`, each with its version at tree size `at`. Stops after about `steps`
    /// keys, also if they are newer than `at`. Returns the key to continue from, unless the range has ended.
    #[expect(clippy::type_complexity, reason = "a page, and the key after it")]
    pub fn scan_steps(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: TreeSize,
        limit: usize,
        steps: usize,
    ) -> Result<(Vec<(Bytes, VersionSummary)>, Option<Bytes>), ReadError> {
        self.base().within(at)?;
        let range = ScanRange { start: start.to_vec(), end: end.map(<[u8]>::to_vec) };
        let found = self.base().store.scan_steps(&range, at, limit, steps)?;
        let keys = found.keys.into_iter().map(|(key, version)| {
            (key, VersionSummary { index: version.index, kind: version.kind })
        });
        Ok((keys.collect(), found.next.map(Bytes::from)))
    }

    /// The entry at a leaf index.
    pub fn entry(&self, index: LeafIndex) -> Result<Option<Entry>, ReadError> {
        Ok(self.base().store.entry(index)?)
    }

    /// Entries in order from `from`: at most `limit` and `bytes_max`, but at least one.
    pub fn entries(
        &self,
        from: LeafIndex,
        limit: usize,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, ReadError> {
        Ok(self.base().store.entries(from, limit, bytes_max)?)
    }

    /// Number of leaves with this timestamp or an earlier one.
    pub fn size_at_time(&self, timestamp_ms: u64) -> Result<TreeSize, ReadError> {
        Ok(self.base().store.size_at_time(timestamp_ms)?)
    }

    fn load(&self, version: &Version) -> Result<Entry, ReadError> {
        Ok(self.base().store.entry_of(version)?.with_value()?)
    }
}
