//! Which ledger keys sign now, which cosignatures count, and what a note from outside says about this node.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use scribe_proof::checkpoint::SignedCheckpoint;
use scribe_proof::cosignature;
use scribe_proof::evidence::signed::ResultNote;
use scribe_proof::index::TreeSize;
use scribe_proof::key::{SigningKey, VerifierKey};
use scribe_proof::leaf::SystemKind;
use scribe_proof::note::{Note, Signature, sign_note};
use scribe_proof::rotation::LedgerKeys;
use scribe_proof::signer_list::SignerEntry;

use super::agree::Found;
use super::error::{SignError, TreeHeadError};
use super::{Publisher, Shared, announced};
use crate::consensus::{NodeId, Restriction};
use crate::store::system_entries::KeyEntryList;

pub(super) const NOT_ANNOUNCED: &str =
    "a majority of the voters has not announced its cosigning keys yet: nothing can be published";

impl Publisher {
    pub(crate) fn may_sign(&self) -> Result<(), Restriction> {
        self.shared.may_sign()
    }

    /// This node's signature of a page that it has scanned. A note is no tree head, so it needs no record.
    pub(crate) fn cosign_result(&self, note: &ResultNote) -> io::Result<Signature> {
        self.shared.consensus.may_sign_result(&self.shared.keys).map_err(io::Error::other)?;
        self.shared.cosignature(&note.to_text()).map_err(io::Error::other)
    }

    /// Such a page with the signatures of today's ledger keys, and of this node. Blocks.
    pub(crate) fn sign_result(&self, note: &ResultNote) -> io::Result<Note> {
        let own = self.cosign_result(note)?;
        let keys = self
            .shared
            .signers(KeyEntryList::read(&self.shared.store))
            .map_err(io::Error::other)?;
        let keys = keys
            .ok_or_else(|| io::Error::other("this node lacks a key that the ledger signs with"))?;
        let keys = Vec::from_iter(keys.iter().map(Arc::as_ref));
        let mut signed = sign_note(&note.to_text(), &keys).map_err(io::Error::other)?;
        signed.signatures.push(own);
        Ok(signed)
    }

    /// Whether the newest signer list names other keys than the ledger's and its voters'. Reads no file.
    pub(crate) fn is_list_outdated(&self) -> bool {
        let Shared { known_list, known_keys, consensus, .. } = &*self.shared;
        let Some((_, list)) = known_list.lock().clone() else { return false };
        let listed = list.signers();
        !listed.nodes.iter().map(|(id, _)| *id).eq(consensus.voters())
            || known_keys.lock().as_ref().is_some_and(|keys| *keys.newest() != listed.log)
    }

    /// The cosigning keys that the nodes have announced. Blocks.
    pub(crate) fn node_keys(&self) -> io::Result<BTreeMap<NodeId, VerifierKey>> {
        self.shared.node_keys(KeyEntryList::read(&self.shared.store)).map_err(io::Error::other)
    }
}

impl Shared {
    pub(super) fn may_sign(&self) -> Result<(), Restriction> {
        self.consensus.may_sign(&self.keys)
    }

    /// Whether this node could publish as the leader. Entries that cannot be read do not count against it.
    pub(super) fn can_sign(&self) -> Result<(), &'static str> {
        if matches!(self.signers(KeyEntryList::read(&self.store)), Ok(None)) {
            return Err("this node lacks a key the ledger signs with: nothing can be published");
        }
        match self.node_keys(KeyEntryList::read(&self.store)) {
            Ok(known) if !self.can_be_cosigned(&known) => Err(NOT_ANNOUNCED),
            _ => Ok(()),
        }
    }

    pub(super) async fn key_entries(&self) -> KeyEntryList {
        KeyEntryList::load(&self.store).await
    }

    /// The ledger keys that the applied entries name. If those are damaged, the last known keys stay in use.
    pub(super) fn ledger_keys(&self, entries: KeyEntryList) -> Result<LedgerKeys, SignError> {
        let found = match announced::ledger_keys(entries, &self.keys.origin) {
            Ok(Some(found)) => found,
            Ok(None) => LedgerKeys::begin(self.keys.ledger.first().clone()),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::error!(%error, "a system entry cannot be read");
                let known = self.known_keys.lock().clone();
                return Ok(
                    known.unwrap_or_else(|| LedgerKeys::begin(self.keys.ledger.first().clone()))
                );
            }
            Err(error) => return Err(error.into()),
        };
        *self.known_keys.lock() = Some(found.clone());
        Ok(found)
    }

    /// The keys that sign now. `None` if this node lacks one of them: it is asking the other nodes for it.
    pub(super) fn signers(
        &self,
        entries: KeyEntryList,
    ) -> Result<Option<Vec<Arc<SigningKey>>>, SignError> {
        let keys = self.ledger_keys(entries)?;
        let mut signers = Vec::new();
        for key in keys.signing(self.store.applied().last_timestamp_ms) {
            let Some(signer) = self.keys.ledger.find(key) else {
                tracing::warn!(%key, "this node does not hold a key the ledger signs with, so it signs nothing yet");
                return Ok(None);
            };
            signers.push(signer);
        }
        Ok(Some(signers))
    }

    /// The cosigning keys that the nodes announced. If the entries are damaged, the last known keys stay in use.
    pub(super) fn node_keys(
        &self,
        entries: KeyEntryList,
    ) -> Result<BTreeMap<NodeId, VerifierKey>, SignError> {
        match announced::node_keys(entries, &self.keys.origin) {
            Ok(found) => {
                *self.known_node_keys.lock() = found.clone();
                Ok(found)
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::error!(%error, "a system entry cannot be read");
                Ok(self.known_node_keys.lock().clone())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// The newest signer list in a tree of this size. If the entries are damaged, the last known list stays in use.
    pub(super) async fn signer_list(&self, size: TreeSize) -> Option<Arc<SignerEntry>> {
        let body = announced::signer_list_body(self.key_entries().await, &self.keys.origin, size);
        let mut known = self.known_list.lock();
        // Its signatures are checked once, and not for each checkpoint.
        if let Ok(body) = body
            && body.as_ref() != known.as_ref().map(|(body, _)| body)
        {
            *known =
                body.and_then(|it| Some((it.clone(), Arc::new(SignerEntry::parse(&it).ok()?))));
        }
        known.as_ref().map(|(_, list)| Arc::clone(list))
    }

    /// Adds the line that carries the list of the checkpoint's tree, if that has one.
    pub(super) async fn attach_list(&self, signed: &mut SignedCheckpoint) -> Result<(), SignError> {
        let Some(entry) = self.signer_list(signed.checkpoint().size).await else { return Ok(()) };
        let added = signed.add_signature(entry.list().carrier_line());
        added.map_err(|error| SignError::Keys(error.to_string()))
    }

    /// The members whose cosignatures the policies in use need, however distant they are. A majority of the voters is no
    /// majority of a list that lacks some of them.
    pub(super) async fn needed_by_policies(
        &self,
        known: &BTreeMap<NodeId, VerifierKey>,
        size: TreeSize,
    ) -> Vec<NodeId> {
        let Some(entry) = self.signer_list(size).await else {
            return self.needed_by_older_policies(known).await;
        };
        let (listed, voters) =
            (entry.signers().nodes.iter().map(|it| it.0), self.consensus.voters());
        if listed.clone().eq(voters.iter().copied()) {
            return Vec::new();
        }
        listed.filter(|id| !self.is_this_node(*id) && voters.contains(id)).collect()
    }

    /// The members whose cosignatures a policy from before a replacement needs, however distant they are: all but the
    /// newest. No such policy is left once each ledger key that signs is newer than that member.
    async fn needed_by_older_policies(&self, known: &BTreeMap<NodeId, VerifierKey>) -> Vec<NodeId> {
        let others = self.consensus.other_members();
        if known.keys().all(|id| self.is_this_node(*id) || others.contains(id)) {
            return Vec::new();
        }
        let mut newer_keys = 0;
        let read = self.key_entries().await.visit(|entry| {
            newer_keys += usize::from(entry.subtype == SystemKind::LedgerKey as u16);
            entry.subtype == SystemKind::NodeKey as u16
        });
        let now_ms = self.store.applied().last_timestamp_ms;
        let signing = self.known_keys.lock().as_ref().map(|keys| keys.signing(now_ms).len());
        if read.is_ok() && signing.is_some_and(|signing| signing <= newer_keys) {
            return Vec::new();
        }
        known.keys().rev().skip(1).copied().filter(|id| others.contains(id)).collect()
    }

    /// Whether a majority of the voters has announced its keys. Before that, a checkpoint would for ever lack
    /// cosignatures.
    pub(super) fn can_be_cosigned(&self, known: &BTreeMap<NodeId, VerifierKey>) -> bool {
        let voters = self.consensus.voters();
        let announced = voters.iter().filter(|id| match self.is_this_node(**id) {
            true => known.get(id) == Some(self.keys.node.verifier_key()),
            false => known.contains_key(id),
        });
        announced.count() > voters.len() / 2
    }

    /// The other voters' valid cosignatures. `None` if they and this node are no majority: then nothing may be
    /// signed. `good` keeps those that earlier calls have verified for the same text.
    pub(super) fn cosigned(
        &self,
        text: &str,
        known: &BTreeMap<NodeId, VerifierKey>,
        others: &BTreeMap<NodeId, Found>,
        good: &mut BTreeMap<NodeId, Signature>,
    ) -> Option<Vec<Signature>> {
        for (id, found) in others {
            // An invalid cosignature must not spoil the note.
            if let (Some(key), Some(signature)) = (known.get(id), &found.signature)
                && !good.contains_key(id)
                && cosignature::verify(text, key, signature).is_ok()
            {
                good.insert(*id, signature.clone());
            }
        }
        let voters = self.consensus.voters();
        let own = usize::from(voters.iter().any(|id| self.is_this_node(*id)));
        let enough = good.len() + own > voters.len() / 2;
        enough.then(|| good.values().cloned().collect())
    }

    pub(super) fn is_this_node(&self, id: NodeId) -> bool {
        id == self.consensus.node_id()
    }

    /// Returns a current ledger key that has signed the checkpoint. All lines of that key are valid.
    pub(super) async fn check_signed(
        &self,
        signed: &SignedCheckpoint,
    ) -> Result<VerifierKey, TreeHeadError> {
        let keys = self.ledger_keys(self.key_entries().await)?;
        let mut refused = "no key signs now".to_owned();
        for key in keys.signing(self.store.applied().last_timestamp_ms) {
            match signed.verify(key) {
                Ok(_) => return Ok(key.clone()),
                Err(error) => refused = error.to_string(),
            }
        }
        Err(TreeHeadError::Invalid(refused))
    }

    /// Notices that this node's key directory is an older copy, or that a copy of this node runs elsewhere: the note
    /// has this node's cosignature for a tree head that its record does not know. The record is durable before a
    /// cosignature leaves. So this node has forgotten votes and entries, too, and must stop.
    pub(super) async fn check_remembered(
        &self,
        signed: &SignedCheckpoint,
    ) -> Result<(), SignError> {
        let key = self.keys.node.verifier_key();
        if !signed.note().signatures.iter().any(|line| line.is_by(key)) {
            return Ok(());
        }
        let last = self.last_signed().await?;
        // Without a record, nothing is signed until an operator makes one.
        let Some(last) = last else { return Ok(()) };
        let head = signed.checkpoint();
        if last.size > head.size || (last.size == head.size && last.root == head.root) {
            return Ok(());
        }
        // An invalid cosignature was made by others, and says nothing about this node.
        let Ok(Some(_)) = cosignature::find(signed.note(), key) else { return Ok(()) };
        Err(SignError::Forgotten { signed: head.size, remembered: last.size })
    }
}
