//! The record of the last signed tree head: nothing signed contradicts it, and nothing shown is larger.

use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;

use super::error::SignError;
use super::{Shared, record_file};
use crate::keys::LastSigned;
use crate::world::blocking;

pub(super) type Recorded = Option<(TreeSize, Hash)>;

impl Shared {
    pub(super) async fn last_signed(&self) -> Result<Option<LastSigned>, SignError> {
        let key_dir = self.key_dir.clone();
        let loaded = blocking::run(move || record_file::load(&key_dir)).await;
        Ok(loaded.map_err(std::io::Error::other)??)
    }

    /// Whether the leader may sign a tree head of this size. `false` if a larger one was recorded for another leader
    /// meanwhile. An error if that is larger than all that is applied: entries are missing.
    pub(super) async fn is_signable(&self, size: TreeSize) -> Result<bool, SignError> {
        Ok(self.root_to_sign(size).await?.is_some())
    }

    /// The root at this size, if [`Self::is_signable`].
    pub(super) async fn root_to_sign(&self, size: TreeSize) -> Result<Option<Hash>, SignError> {
        self.unless_overtaken(self.check_last_signed(size).await)
    }

    /// Turns the error about a larger record into `None`, if this node has applied that record's entries.
    fn unless_overtaken(
        &self,
        checked: Result<Hash, SignError>,
    ) -> Result<Option<Hash>, SignError> {
        match checked {
            Ok(root) => Ok(Some(root)),
            Err(SignError::Behind { signed, .. }) if self.store.applied().tree_size >= signed => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Recomputes the root at the last signed size: a signed tree head is never contradicted. Returns the root at `size`.
    pub(super) async fn check_last_signed(&self, size: TreeSize) -> Result<Hash, SignError> {
        blocking::run(self.prepare_check(size)).await.map_err(std::io::Error::other)?
    }

    /// The blocking work of [`Self::check_last_signed`].
    fn prepare_check(&self, size: TreeSize) -> impl FnOnce() -> Result<Hash, SignError> + use<> {
        let failed = self.failed.borrow().clone();
        let (key_dir, store) = (self.key_dir.clone(), self.store.clone());
        move || {
            if let Some(reason) = failed {
                return Err(SignError::Keys(reason));
            }
            let Some(last) = record_file::load(&key_dir)? else {
                // It was there when this node started.
                let reason = "the record of what was signed last is gone from the key directory";
                return Err(SignError::Keys(reason.to_owned()));
            };
            if last.size > size {
                return Err(SignError::Behind { found: size, signed: last.size });
            }
            // Rebuilds damaged tree files first.
            let found = store.known_root(last.size, &last.root)?;
            if found != last.root {
                return Err(SignError::Contradiction { size: last.size, found, signed: last.root });
            }
            let found = store.root_at(size)?;
            if !store.running_root_confirms(size, &found)? {
                return Err(SignError::DamagedTree { size, found });
            }
            Ok(found)
        }
    }

    /// Makes a tree head durable as signed, before any signature leaves the node. The log comes first: applied
    /// entries may be on the disks of a majority and not yet on this one, and a start takes a log that ends before
    /// the last signed tree head for an older copy.
    pub(super) async fn record_signed(
        &self,
        recorded: &mut Recorded,
        size: TreeSize,
        root: Hash,
    ) -> Result<(), SignError> {
        // Only what succeeded here is not repeated: what a failed attempt left may not be on the disk.
        if *recorded == Some((size, root)) {
            return Ok(());
        }
        self.record(recorded, size, None, move || Ok(root)).await.map(drop)
    }

    /// [`Self::root_to_sign`] and [`Self::record_signed`] in one blocking call, because each receipt waits for both.
    /// A root other than the `expected` one is not recorded.
    pub(super) async fn check_and_record(
        &self,
        recorded: &mut Recorded,
        size: TreeSize,
        expected: Option<Hash>,
    ) -> Result<Option<Hash>, SignError> {
        self.unless_overtaken(self.record(recorded, size, expected, self.prepare_check(size)).await)
    }

    async fn record(
        &self,
        recorded: &mut Recorded,
        size: TreeSize,
        expected: Option<Hash>,
        find_root: impl FnOnce() -> Result<Hash, SignError> + Send + 'static,
    ) -> Result<Hash, SignError> {
        let applied = self.store.applied().last_log_id;
        let origin = self.keys.origin.clone();
        let (log, key_dir) = (self.store.log().clone(), self.key_dir.clone());
        let recording = self.recording.clone();
        // If the caller is cancelled, the file may have either tree head.
        let before = recorded.take();
        let began = tokio::time::Instant::now();
        let (root, after) = blocking::run(move || -> Result<(Hash, Recorded), SignError> {
            let root = find_root()?;
            if before == Some((size, root)) || expected.is_some_and(|expected| expected != root) {
                return Ok((root, before));
            }
            if let Some(applied) = applied {
                log.wait_flushed(applied)?;
            }
            recording.lock().store(LastSigned { origin, size, root }, &key_dir)?;
            Ok((root, Some((size, root))))
        })
        .await
        .map_err(std::io::Error::other)??;
        if after != before {
            self.slow_records.note(began.elapsed());
        }
        // Crash here: the tree head is recorded, and no signature has left. The next tree head extends it.
        *recorded = after;
        Ok(root)
    }

    /// Records a tree head that a majority has cosigned, while the leader waits for its commit.
    pub(super) async fn record_ahead(&self, size: TreeSize, root: Hash) -> Result<(), SignError> {
        let mut recorded = self.signing.lock().await;
        // A wrong record would end all signing, and a lone node has no voter that checks it. So the root is computed again.
        self.check_and_record(&mut recorded, size, Some(root)).await.map(drop)
    }

    /// Records another node's tree head before this node shows it: after a restart nothing smaller is shown.
    pub(super) async fn record_shown(&self, size: TreeSize, root: Hash) -> Result<(), SignError> {
        // No record: nothing is signed until an operator makes one. A tree head that is merely shown must not become
        // it.
        if self.keys.withheld().is_some() {
            return Ok(());
        }
        let mut recorded = self.signing.lock().await;
        match self.check_last_signed(size).await {
            Ok(_) => self.record_signed(&mut recorded, size, root).await,
            // A larger tree head is recorded, perhaps cosigned for a leader that never signed it. Written again: a
            // failed attempt or another process may have left it, and then it may not be on the disk.
            Err(SignError::Behind { .. }) => match self.last_signed().await? {
                Some(last) => self.record_signed(&mut recorded, last.size, last.root).await,
                None => Ok(()),
            },
            // This node once signed another root, when its tree was damaged. It signs nothing more and keeps the
            // record as evidence, but it shows what the other nodes sign.
            Err(error @ SignError::Contradiction { .. }) => {
                tracing::warn!(%error, "a shown checkpoint is not recorded");
                Ok(())
            }
            // The stored tree has the agreed root, so the running root may be wrong. It would go into the next footer.
            Err(error @ SignError::DamagedTree { .. }) => {
                self.fail(&error);
                Err(error)
            }
            Err(error) => Err(error),
        }
    }
}
