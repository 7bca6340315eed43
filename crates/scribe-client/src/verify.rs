//! A client that returns only what it verified.
//!
//! [`VerifyingClient`] has a policy (or a ledger's public key) that the user got another way, and remembers the
//! largest checkpoint it ever verified.
//!
//! - Every version it returns, with its key and value, is in a tree whose checkpoint satisfies the policy.
//! - Every checkpoint is consistent with the remembered one: one ledger cannot show it two histories. Checkpoints of
//!   equal size must have equal roots. A smaller checkpoint must be consistent, too.
//!
//! [`VerifyingClient::latest`] and [`VerifyingClient::keys`] prove that a version is the key's latest, that a key is
//! absent, or that a list is complete, as of a number of entries: hence the name [`AsOf`](scribe_proof::AsOf). All other
//! reads show only that a version is in the ledger: hence [`Included`]. The first checkpoint has nothing to be consistent
//! with: it is trusted as far as the policy goes.

mod answers;
mod entry;
mod pin;

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use scribe_proof::{
    Checkpoint, Entry, Hash, Included, LeafKind, Metadata, Policy, Prev, Receipt, ReceiptError,
    SignedCheckpoint, VerifierKey, consistency,
};
use tokio::sync::Mutex;

pub use answers::Latest;
pub use entry::{EntryError, check_entry};
pub use pin::{FilePin, MemoryPin, PinStore};

use crate::client::{Client, Put, Wait};
use crate::code::ErrorCode;
use crate::error::Error;
#[doc(hidden)]
pub use crate::error::VerificationError;
use crate::wire::HexHash;

/// A version that is in the ledger, with its value and receipt. It need not be the key's latest version.
#[derive(Clone, Debug)]
pub struct IncludedValue {
    /// The entry, with the checkpoint it was verified against.
    pub entry: Included<Entry>,
    /// The value the entry commits to.
    pub value: Bytes,
    /// The metadata the entry commits to.
    pub metadata: Metadata,
    /// Keep it: with the value it proves the same to anyone, offline.
    pub receipt: Receipt,
}

impl Deref for IncludedValue {
    type Target = Included<Entry>;

    fn deref(&self) -> &Included<Entry> {
        &self.entry
    }
}

/// A client that verifies what it returns; cheap to clone. See the [module](self) for what that means.
#[derive(Clone)]
pub struct VerifyingClient {
    client: Client,
    inner: Arc<Inner>,
}

struct Inner {
    policy: Policy,
    store: Arc<dyn PinStore>,
    /// The largest checkpoint verified so far. Locked while another one is compared with it.
    pinned: Arc<Mutex<Option<SignedCheckpoint>>>,
}

impl std::fmt::Debug for VerifyingClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("VerifyingClient")
            .field("client", &self.client)
            .field("policy", &self.inner.policy)
            .finish_non_exhaustive()
    }
}

impl VerifyingClient {
    /// A verifying client with a policy, and with the checkpoint that `store` remembers. Nothing is sent.
    ///
    /// # Errors
    /// [`Error::Pin`] if the remembered checkpoint cannot be read; [`VerificationError::PinOutsidePolicy`] if it is of
    /// a ledger that the policy does not name.
    pub fn new(
        client: Client,
        policy: Policy,
        store: impl PinStore,
    ) -> Result<VerifyingClient, Error> {
        let pinned = store.load().map_err(Error::Pin)?;
        let pinned = pinned.map(|note| SignedCheckpoint::parse(&note)).transpose();
        // The user's own memory: its signatures are not verified again, as the policy may name newer keys by now.
        let pinned = pinned.map_err(|error| {
            Error::Pin(std::io::Error::new(std::io::ErrorKind::InvalidData, error))
        })?;
        if let Some(pinned) = &pinned {
            let origin = &pinned.checkpoint().origin;
            if !policy.log_keys().any(|key| key.name() == origin) {
                let pinned = origin.clone();
                return Err(VerificationError::PinOutsidePolicy { pinned }.into());
            }
        }
        let inner = Inner { policy, store: Arc::new(store), pinned: Arc::new(Mutex::new(pinned)) };
        Ok(VerifyingClient { client, inner: Arc::new(inner) })
    }

    /// As [`VerifyingClient::new`], trusting only the ledger's key. A node that has this key could show a fork; a
    /// policy that demands cosignatures is stronger.
    ///
    /// # Errors
    /// As [`VerifyingClient::new`], and [`VerificationError::Checkpoint`] for a key that cannot sign checkpoints.
    pub fn with_key(
        client: Client,
        key: VerifierKey,
        store: impl PinStore,
    ) -> Result<VerifyingClient, Error> {
        let policy = Policy::from_key(key).map_err(VerificationError::Checkpoint)?;
        VerifyingClient::new(client, policy, store)
    }

    /// The client underneath, for calls whose answers cannot be verified.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The policy: whose signatures count.
    #[must_use]
    pub fn policy(&self) -> &Policy {
        &self.inner.policy
    }

    /// The largest checkpoint verified so far.
    pub async fn pinned(&self) -> Option<SignedCheckpoint> {
        self.inner.pinned.lock().await.clone()
    }

    /// Reads the version of `key` that the node calls current, and verifies that `key` has it. `None` is not proved.
    ///
    /// # Errors
    /// [`Error::Verification`], or why the call failed.
    pub async fn get_verified(
        &self,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<IncludedValue>, Error> {
        self.get_inner(key.as_ref(), None).await
    }

    /// Reads and verifies the version of `key` at `index`. `None` is not proved.
    ///
    /// # Errors
    /// [`Error::Verification`], or why the call failed.
    pub async fn get_version_verified(
        &self,
        key: impl AsRef<[u8]>,
        index: u64,
    ) -> Result<Option<IncludedValue>, Error> {
        self.get_inner(key.as_ref(), Some(index)).await
    }

    async fn get_inner(
        &self,
        key: &[u8],
        index: Option<u64>,
    ) -> Result<Option<IncludedValue>, Error> {
        let mut get = self.client.get(key);
        if let Some(index) = index {
            get = get.index(index);
        }
        let Some(found) = get.send().await? else {
            return Ok(None);
        };
        let index = index.unwrap_or(found.head.index);
        self.included_value(key, index, found.bytes).await.map(Some)
    }

    /// Sends a put (made by [`Client::put`]) and waits until a checkpoint covers it. Verifies that the ledger has the
    /// key, value, content type, metadata and condition that were sent.
    ///
    /// # Errors
    /// [`Error::Verification`], or why a call failed. Unless the put itself was refused, it may have been appended.
    pub async fn put_verified(&self, put: Put<'_>) -> Result<IncludedValue, Error> {
        self.check_ledger().await?;
        let sent = Sent::of(&put);
        let appended = put.wait(Wait::Published).send().await?;
        let included = self.included_value(&sent.key, appended.index, sent.value.clone()).await?;
        sent.check(&included, appended.leaf_hash)?;
        Ok(included)
    }

    /// Finds a wrong address or key before the first write: another ledger would keep the write for ever.
    async fn check_ledger(&self) -> Result<(), Error> {
        if self.inner.pinned.lock().await.is_some() {
            return Ok(());
        }
        match self.checkpoint_verified().await {
            Err(error) if error.code() != Some(ErrorCode::NotPublished) => Err(error),
            // A new ledger has no checkpoint yet.
            _ => Ok(()),
        }
    }

    /// Fetches and verifies the receipt of a version.
    async fn included_value(
        &self,
        key: &[u8],
        index: u64,
        value: Bytes,
    ) -> Result<IncludedValue, Error> {
        let receipt = self.client.receipt(key).index(index).send().await?;
        let found = receipt.index.get();
        if found != index {
            return Err(VerificationError::OtherIndex { found, expected: index }.into());
        }
        let entry = self.verify_receipt(&receipt, key).await?;
        if entry.kind != LeafKind::Put {
            return Err(VerificationError::NotAPut { index, kind: entry.kind }.into());
        }
        let metadata = entry.check_value(&value).map_err(VerificationError::Receipt)?.clone();
        Ok(IncludedValue { entry, value, metadata, receipt })
    }

    /// Verifies a receipt from any source: its signatures, its key, and that its checkpoint is consistent with the
    /// remembered one. The node is asked for that proof.
    ///
    /// # Errors
    /// [`Error::Verification`], or why a call failed.
    pub async fn verify_receipt(
        &self,
        receipt: &Receipt,
        key: &[u8],
    ) -> Result<Included<Entry>, Error> {
        let entry = receipt.verify(&self.inner.policy).map_err(VerificationError::Receipt)?;
        entry.check_key(key).map_err(VerificationError::Receipt)?;
        let checkpoint = SignedCheckpoint::parse(&receipt.checkpoint_note)
            .map_err(|error| VerificationError::Receipt(ReceiptError::Checkpoint(error)))?;
        self.accept(checkpoint).await?;
        Ok(entry)
    }

    /// Fetches and verifies the newest checkpoint the node has published, and remembers it.
    ///
    /// # Errors
    /// [`Error::Verification`], or why a call failed.
    pub async fn checkpoint_verified(&self) -> Result<Checkpoint, Error> {
        let signed = self.client.checkpoint().await?;
        self.inner.policy.evaluate(&signed).map_err(VerificationError::Checkpoint)?;
        let checkpoint = signed.checkpoint().clone();
        self.accept(signed).await?;
        Ok(checkpoint)
    }

    /// Checks that a checkpoint is consistent with the remembered one, and remembers the larger.
    async fn accept(&self, found: SignedCheckpoint) -> Result<(), Error> {
        let mut pinned = Arc::clone(&self.inner.pinned).lock_owned().await;
        if let Some(pinned) = pinned.as_ref() {
            if pinned.checkpoint().origin != found.checkpoint().origin {
                return Err(VerificationError::OtherLedger {
                    found: found.checkpoint().origin.clone(),
                    pinned: pinned.checkpoint().origin.clone(),
                }
                .into());
            }
            self.check_consistent(pinned, &found).await?;
            if found.checkpoint().size <= pinned.checkpoint().size {
                return Ok(());
            }
        }
        // Crash here: the store has the new checkpoint, which is verified. The next start compares with it.
        // The task holds the lock: it also ends if the caller is gone, and must not replace a later checkpoint.
        let store = Arc::clone(&self.inner.store);
        let storing = tokio::task::spawn_blocking(move || {
            store.store(&found.to_text())?;
            *pinned = Some(found);
            Ok(())
        });
        storing.await.unwrap_or_else(|error| Err(std::io::Error::other(error))).map_err(Error::Pin)
    }

    async fn check_consistent(
        &self,
        pinned: &SignedCheckpoint,
        found: &SignedCheckpoint,
    ) -> Result<(), Error> {
        let (mut old, mut new) = (pinned.checkpoint(), found.checkpoint());
        if old.size > new.size {
            (old, new) = (new, old);
        }
        // Equal sizes and the empty tree need no proof.
        let proof: Vec<Hash> = if old.size == new.size || old.size.is_empty() {
            Vec::new()
        } else {
            // Only the hashes are used: sizes and roots are the signed ones.
            let proof = self.client.consistency(old.size, new.size).await?;
            proof.hashes.into_iter().map(Hash::from).collect()
        };
        consistency::verify(old.size, &old.root, new.size, &new.root, &proof).map_err(|source| {
            Error::from(VerificationError::Inconsistent {
                pinned_note: pinned.to_text(),
                found_note: found.to_text(),
                source,
            })
        })
    }
}

/// What a put sent, to compare with the ledger's entry.
struct Sent {
    key: Vec<u8>,
    value: Bytes,
    content_type: Option<String>,
    pairs: Vec<(String, String)>,
    condition: crate::client::Condition,
}

impl Sent {
    fn of(put: &Put<'_>) -> Sent {
        Sent {
            key: put.key.clone(),
            value: put.value.clone(),
            content_type: put.content_type.clone(),
            pairs: put.metadata.clone().into_iter().collect(),
            condition: put.condition,
        }
    }

    /// Checks the rest: key and value were compared with the receipt.
    fn check(&self, included: &IncludedValue, leaf_hash: HexHash) -> Result<(), VerificationError> {
        use crate::client::Condition;
        let metadata = &included.metadata;
        let content_type_holds = match &self.content_type {
            Some(content_type) => metadata.content_type == *content_type,
            // A node may fill in HTTP's default type.
            None => matches!(metadata.content_type.as_str(), "" | "application/octet-stream"),
        };
        let prev_holds = match (self.condition, included.entry.prev) {
            (Condition::None, _) => true,
            // `Version` must be a tombstone; that it is one is not proved.
            (Condition::Absent, prev) => prev != Prev::NotAsserted,
            (Condition::Index(index), prev) => {
                matches!(prev, Prev::Version(found) if found.get() == index)
            }
        };
        let parts = [
            ("leaf hash", included.entry.leaf_hash.0 == leaf_hash.0),
            ("content type", content_type_holds),
            ("metadata", metadata.pairs == self.pairs),
            ("previous version", prev_holds),
        ];
        match parts.into_iter().find(|(_, holds)| !holds) {
            Some((what, _)) => Err(VerificationError::NotAsSent { what }),
            None => Ok(()),
        }
    }
}
