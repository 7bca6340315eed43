//! Checkpoints, receipts, tiles, answers, searches, and the keys that verify them.

use std::sync::Arc;

use scribe_proof::Receipt;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::key::VerifierKey;
use scribe_proof::policy::Policy;
use scribe_proof::rotation::{LedgerKeys, Rotation};
use scribe_proof::signer_list::SignerEntry;
use scribe_proof::tile::TilePath;

use crate::node::start::beginning::is_next_key;
use crate::node::{ExternalWitnessStats, Node, Published, ReadError, StoredTile};
use crate::publisher::announced;
use crate::store::system_entries::KeyEntryList;

/// What a ledger says about itself. A client must not trust it before it has a key of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LedgerInfo {
    /// Its name.
    pub origin: String,
    /// Verifier keys: the ledger's newest key, the key it replaces while both sign, the nodes' keys.
    /// Empty on a read replica that has not applied the ledger's first entries yet.
    pub verifier_keys: Vec<String>,
    /// The keys that have signed the newest signer list. Without a list, the ledger's newest key.
    pub owner_keys: Vec<String>,
    /// That list.
    pub signer_list: Option<String>,
    /// A policy that demands the ledger's signature and a majority of the nodes.
    pub policy: String,
    /// The rotations of the ledger's key as signed notes, oldest first.
    pub rotations: Vec<String>,
    /// The nodes' verifier keys, each with the leaf index of the entry that announces it.
    pub announcements: Vec<(String, LeafIndex)>,
}

impl Node {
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
}

#[doc(hidden)]
impl Node {
    /// The newest published checkpoint.
    pub fn checkpoint(&self) -> Option<Arc<Published>> {
        self.base().publisher.newest()
    }

    /// The checkpoint for the receipt of an entry below `size`: the one with the most cosignatures of external
    /// witnesses, else the newest. `None` if no checkpoint covers the entry.
    pub fn checkpoint_covering(&self, size: TreeSize) -> Option<Arc<Published>> {
        self.base().publisher.covering(size)
    }

    /// The keys of the configured external witnesses, with their counters.
    pub fn external_witnesses(
        &self,
    ) -> impl Iterator<Item = (&VerifierKey, &ExternalWitnessStats)> {
        self.base().publisher.external()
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

    /// What the ledger says about itself, with the keys of its voters.
    pub fn ledger(&self) -> LedgerInfo {
        let keys = &self.base().keys;
        // A read replica's own key signs nothing, so it must not stand in for the ledger's.
        if self.base().is_read_replica()
            && !matches!(
                announced::ledger_keys(KeyEntryList::read(&self.base().store), &keys.origin),
                Ok(Some(_))
            )
        {
            return LedgerInfo {
                origin: keys.origin.clone(),
                verifier_keys: Vec::new(),
                owner_keys: Vec::new(),
                signer_list: None,
                policy: String::new(),
                rotations: Vec::new(),
                announcements: Vec::new(),
            };
        }
        let voters = self.base().consensus.voters();
        // Unreadable keys are left out: clients have their own policy, and this is only a hint.
        let mut announced =
            announced::announcements(KeyEntryList::read(&self.base().store), &keys.origin)
                .unwrap_or_default();
        announced.retain(|id, _| voters.contains(id));
        let named = self.named_keys();
        let now_ms = self.base().store.applied().last_timestamp_ms;
        let mut verifier_keys: Vec<String> =
            named.signing(now_ms).iter().map(|key| key.to_text()).collect();
        verifier_keys.extend(announced.values().map(|(key, _)| key.to_text()));
        let nodes =
            announced.iter().map(|(id, (key, _))| (format!("node-{id}"), key.clone())).collect();
        let list = self.signer_list();
        let mut owners =
            list.as_ref().map_or_else(|| vec![named.newest().clone()], |it| it.owners().to_vec());
        let owner_keys = owners.iter().map(VerifierKey::to_text).collect();
        // With a key that members hold, a single one of them could appoint a majority.
        owners.retain(|key| self.is_alone() || !named.names(key));
        let serial = list.as_ref().map_or(0, |list| list.signers().serial);
        let policy = Policy::majority(named.newest().clone(), nodes);
        let policy = policy.map(|policy| policy.owned_by(owners, serial));
        LedgerInfo {
            origin: keys.origin.clone(),
            verifier_keys,
            owner_keys,
            signer_list: list.map(|entry| entry.list().to_text()),
            policy: policy.map(|policy| policy.to_text()).unwrap_or_default(),
            rotations: named.rotations().iter().map(Rotation::to_text).collect(),
            announcements: announced
                .into_values()
                .map(|(key, index)| (key.to_text(), index))
                .collect(),
        }
    }

    /// The newest signer list. The first one counts before its entry exists.
    fn signer_list(&self) -> Option<SignerEntry> {
        let (store, keys) = (&self.base().store, &self.base().keys);
        let stored = announced::signer_list(KeyEntryList::read(store), &keys.origin);
        let serial = |entry: &SignerEntry| entry.signers().serial;
        keys.first_list.clone().into_iter().chain(stored.ok().flatten()).max_by_key(serial)
    }

    /// The ledger's keys, as its entries name them. A first key or an operator's next key counts before its entry exists.
    pub(in crate::node) fn named_keys(&self) -> LedgerKeys {
        let keys = &self.base().keys;
        let named = announced::ledger_keys(KeyEntryList::read(&self.base().store), &keys.origin)
            .unwrap_or_default();
        let own = keys.ledger.first();
        named
            .filter(|named| named.names(own) || !is_next_key(&self.base().options, keys))
            .unwrap_or_else(|| LedgerKeys::begin(own.clone()))
    }
}
