//! Checkpoints, receipts, tiles, answers, searches, and the keys that verify them.

use std::sync::Arc;

use scribe_proof::field_index::Place;
use scribe_proof::hash::Hash;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::key::VerifierKey;
use scribe_proof::policy::Policy;
use scribe_proof::rotation::{LedgerKeys, Rotation};
use scribe_proof::search::Matches;
use scribe_proof::tile::TilePath;
use scribe_proof::{Question, Receipt, Search};

use crate::node::start::beginning::is_next_key;
use crate::node::{
    AdminError, Answered, Entry, EvidencePart, EvidenceRequest, Found, IndexStatus, Node,
    OutsideStats, Paging, PublishError, Published, ReadError, Rotated, SearchError, StoredTile,
};
use crate::publisher::announced;
use crate::store::fields::FieldIndex;

/// What a ledger says about itself. A client must not trust it before it has a key of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LedgerInfo {
    /// Its name.
    pub origin: String,
    /// Verifier keys: the ledger's newest key, the key it replaces while both sign, the nodes' keys.
    /// Empty on a read replica that has not applied the ledger's first entries yet.
    pub verifier_keys: Vec<String>,
    /// A policy that demands the ledger's signature and a majority of the nodes.
    pub policy: String,
    /// The rotations of the ledger's key as signed notes, oldest first.
    pub rotations: Vec<String>,
    /// The nodes' verifier keys, each with the leaf index of the entry that announces it.
    pub announcements: Vec<(String, LeafIndex)>,
}

impl Node {
    /// The newest published checkpoint.
    pub fn checkpoint(&self) -> Option<Arc<Published>> {
        self.base().publisher.newest()
    }

    /// The checkpoint for the receipt of an entry below `size`: the one with the most cosignatures of outside
    /// witnesses, else the newest. `None` if no checkpoint covers the entry.
    pub fn checkpoint_covering(&self, size: TreeSize) -> Option<Arc<Published>> {
        self.base().publisher.covering(size)
    }

    /// The keys of the configured outside witnesses, with their counters.
    pub fn outside_witnesses(&self) -> impl Iterator<Item = (&VerifierKey, &OutsideStats)> {
        self.base().publisher.outside()
    }

    /// Waits for a checkpoint that covers `at_least` leaves. Makes one if needed.
    pub async fn publish(&self, at_least: TreeSize) -> Result<Arc<Published>, PublishError> {
        self.base().publish(at_least).await
    }

    /// The receipt of an entry: the proof that it is in the ledger. Waits for a checkpoint that covers the entry, and
    /// that the ledger's newest key has signed.
    ///
    /// # Errors
    /// The ledger has no such entry, no majority or no checkpoint comes in time, or the entry cannot be read.
    pub async fn prove(&self, index: LeafIndex) -> Result<Receipt, ReadError> {
        self.inner.reading.prove(index).await
    }

    /// The ledger's newest public key, which verifies receipts. A verifier must get it from a source that it trusts.
    ///
    /// # Errors
    /// No majority answers in time, or the entries that name the key cannot be read.
    pub async fn verifier_key(&self) -> Result<VerifierKey, ReadError> {
        self.inner.reading.verifier_key().await
    }

    /// The receipt of an entry under a checkpoint. May wait for the disk, so never call it from an async task.
    ///
    /// # Errors
    /// [`ReadError::Invalid`] if the checkpoint does not cover the entry, [`ReadError::Damaged`] if the stored hashes
    /// do not lead to the checkpoint's root.
    pub fn receipt(&self, entry: &Entry, published: &Published) -> Result<Receipt, ReadError> {
        self.inner.reading.receipt(entry, published)
    }

    /// As [`Node::receipt`], from memory alone. `None` if a tile must be read from disk.
    ///
    /// # Errors
    /// As [`Node::receipt`].
    pub fn receipt_in_memory(
        &self,
        entry: &Entry,
        published: &Published,
    ) -> Result<Option<Receipt>, ReadError> {
        self.inner.reading.receipt_in_memory(entry, published)
    }

    /// The leaf index of a key's version among the first `at` leaves: the newest one, or the one at `index` if that
    /// is a version of the key. Reads no value.
    ///
    /// # Errors
    /// The index cannot be read.
    pub fn find_version(
        &self,
        key: &[u8],
        index: Option<LeafIndex>,
        at: TreeSize,
    ) -> Result<Option<LeafIndex>, ReadError> {
        self.inner.reading.find_version(key, index, at)
    }

    /// Leaf hash and inclusion proof of a leaf in the tree of `size` leaves.
    pub fn inclusion(
        &self,
        index: LeafIndex,
        size: TreeSize,
    ) -> Result<(Hash, Vec<Hash>), ReadError> {
        self.inner.reading.inclusion(index, size)
    }

    /// Proof that the tree of `new` leaves extends the tree of `old`.
    pub fn consistency(&self, old: TreeSize, new: TreeSize) -> Result<Vec<Hash>, ReadError> {
        self.inner.reading.consistency(old, new)
    }

    /// A tile or entry bundle from memory. It was published once, so it never changes.
    pub fn tile_in_memory(&self, path: &TilePath) -> Option<StoredTile> {
        self.base().store.tile_in_memory(path)
    }

    /// A tile or entry bundle in the tree of a checkpoint. May wait for the disk: never call it from an async task.
    ///
    /// # Errors
    /// [`ReadError::Invalid`] if the checkpoint does not cover all of it, [`ReadError::Damaged`] if the stored bytes
    /// do not hash to the checkpoint's root.
    pub fn tile(&self, path: &TilePath, published: &Published) -> Result<StoredTile, ReadError> {
        if !path.tile().exists_at(published.size) {
            return Err(ReadError::Invalid(format!(
                "{path} is not in the published tree of {} leaves",
                published.size
            )));
        }
        Ok(self.base().store.tile(path, published.size, &published.root)?)
    }

    /// Answers a question as of the first `at` leaves; without `at`, as of all that the newest state covers. That state
    /// covers at least `covers` leaves. An answer has at most [`PAGE_LIMIT_MAX`](crate::limits::PAGE_LIMIT_MAX) versions or keys: a longer history
    /// begins later, and a longer list ends earlier. The question in the answer says where.
    ///
    /// # Errors
    /// No state was made in time, or the answer is too long.
    pub async fn answer(
        &self,
        question: Question,
        at: Option<TreeSize>,
        covers: TreeSize,
    ) -> Result<Answered, ReadError> {
        self.inner.proofs.answer(question, at, covers).await
    }

    /// How many state entries end the ledger, counted up to `most`. 0 unless the ledger has exactly `size` entries.
    #[doc(hidden)]
    pub async fn states_at_end(&self, size: TreeSize, most: u64) -> Result<u64, ReadError> {
        self.inner.proofs.states_at_end(size, most).await
    }

    /// Slows uploads while clients ask for answers: an upload can outrun the merges, or leave a state no processor.
    #[doc(hidden)]
    pub async fn let_sorter_keep_up(&self) {
        self.inner.proofs.let_sorter_keep_up().await
    }

    /// One page of the versions whose field has a text. It sees at least `size` entries, which this node has applied, and
    /// waits for no other node.
    ///
    /// # Errors
    /// There is no such index, it is still being built, or an entry cannot be read.
    pub async fn find(
        &self,
        search: &Search,
        paging: Paging,
        size: TreeSize,
    ) -> Result<Found, SearchError> {
        self.inner.proofs.find(search, paging, size).await
    }

    /// One page of a search with the proof that it is complete, as text: as of the first `at` entries, or else of all that
    /// the newest index state covers. That state covers each put among the first `size` entries.
    ///
    /// # Errors
    /// As [`Node::find`], or no state was made in time.
    pub async fn search_answer(
        &self,
        search: &Search,
        start: Option<Place>,
        at: Option<TreeSize>,
        size: TreeSize,
    ) -> Result<(String, Matches), SearchError> {
        self.inner.proofs.search_answer(search, start, at, size).await
    }

    /// The first part of an evidence file, or the one at a cursor. The parts, joined, are the file.
    ///
    /// # Errors
    /// As [`Node::search_answer`], or the cursor is of another question.
    pub async fn evidence(&self, request: &EvidenceRequest) -> Result<EvidencePart, SearchError> {
        self.inner.proofs.evidence(request).await
    }

    /// The field indexes that the applied entries declare, oldest first.
    ///
    /// # Errors
    /// A system entry cannot be read.
    pub async fn indexes(&self) -> Result<Vec<IndexStatus>, ReadError> {
        self.inner.proofs.indexes().await
    }

    /// This node's runs of an index, for tests that make them wrong.
    #[doc(hidden)]
    pub async fn field_index(&self, prefix: &str, field: &str) -> Option<Arc<FieldIndex>> {
        self.inner.proofs.field_index(prefix, field).await
    }

    /// Adds an index of `field` in the values below `prefix`, also of those that exist. Each node begins to build it.
    /// Returns the index, and whether it is new. If it exists, this node goes on to build it.
    ///
    /// # Errors
    /// The index breaks a rule, a member is too old for indexes, or there is no leader.
    pub async fn add_index(
        &self,
        prefix: &str,
        field: &str,
        time_field: Option<&str>,
    ) -> Result<(IndexStatus, bool), AdminError> {
        self.inner.proofs.add_index(prefix, field, time_field).await
    }

    /// Drops an index, and returns it. `None` if there is none. Evidence files that rest on it stay valid.
    ///
    /// # Errors
    /// There is no leader.
    pub async fn drop_index(
        &self,
        prefix: &str,
        field: &str,
    ) -> Result<Option<IndexStatus>, AdminError> {
        self.inner.proofs.drop_index(prefix, field).await
    }

    /// Has the leader rotate the ledger's key. The old and the new key both sign for 30 days of ledger time.
    ///
    /// # Errors
    /// A voter cannot be reached, or no leader answered in time.
    pub async fn rotate_ledger_key(&self) -> Result<Rotated, AdminError> {
        self.inner.rotation.rotate_ledger_key().await
    }

    /// What the ledger says about itself, with the keys of its voters.
    pub fn ledger(&self) -> LedgerInfo {
        let keys = &self.base().keys;
        // A read replica's own key signs nothing, so it must not stand in for the ledger's.
        if self.base().follows_archive()
            && !matches!(announced::ledger_keys(&self.base().store, &keys.origin), Ok(Some(_)))
        {
            return LedgerInfo {
                origin: keys.origin.clone(),
                verifier_keys: Vec::new(),
                policy: String::new(),
                rotations: Vec::new(),
                announcements: Vec::new(),
            };
        }
        let voters = self.base().consensus.voters();
        // Unreadable keys are left out: clients have their own policy, and this is only a hint.
        let mut announced =
            announced::announcements(&self.base().store, &keys.origin).unwrap_or_default();
        announced.retain(|id, _| voters.contains(id));
        let named = self.named_keys();
        let now_ms = self.base().store.applied().last_timestamp_ms;
        let mut verifier_keys: Vec<String> =
            named.signing(now_ms).iter().map(|key| key.to_text()).collect();
        verifier_keys.extend(announced.values().map(|(key, _)| key.to_text()));
        let nodes =
            announced.iter().map(|(id, (key, _))| (format!("node-{id}"), key.clone())).collect();
        let policy = Policy::majority(named.newest().clone(), nodes);
        LedgerInfo {
            origin: keys.origin.clone(),
            verifier_keys,
            policy: policy.map(|policy| policy.to_text()).unwrap_or_default(),
            rotations: named.rotations().iter().map(Rotation::to_text).collect(),
            announcements: announced
                .into_values()
                .map(|(key, index)| (key.to_text(), index))
                .collect(),
        }
    }

    /// The ledger's keys, as its entries name them. A first key or an operator's next key counts before its entry exists.
    pub(in crate::node) fn named_keys(&self) -> LedgerKeys {
        let keys = &self.base().keys;
        let named = announced::ledger_keys(&self.base().store, &keys.origin).unwrap_or_default();
        let own = keys.ledger.first();
        named
            .filter(|named| named.names(own) || !is_next_key(&self.base().options, keys))
            .unwrap_or_else(|| LedgerKeys::begin(own.clone()))
    }
}
