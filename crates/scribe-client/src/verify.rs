//! A client that returns only what it verified.
//!
//! [`VerifyingClient`] has a policy (or a ledger's public key) that the user got another way, and remembers the
//! largest checkpoint it ever verified.
//!
//! - Every version it returns, with its key and value, is in a tree whose checkpoint satisfies the policy.
//! - Every checkpoint is consistent with the remembered one: one ledger cannot show it two histories. Checkpoints of
//!   equal size must have equal roots. A smaller checkpoint must be consistent, too.
//! - Every result answers the question that was asked. Nothing older than what the client knows is *latest* or its write.
//!
//! | Proves that | Calls |
//! |---|---|
//! | a version is in the ledger ([`Included`]) | `get_verified`, `get_version_verified`, `get_at_verified`, `history_verified`, `watch_verified`, `query`, `find` |
//! | nothing is newer or missing, as of a number of entries ([`AsOf`](scribe_proof::AsOf)) | `latest`, `latest_at`, `keys`, `keys_with_value`, `keys_between`, `complete_history`, `find` with `complete` |
//! | the ledger has what was sent | `put_verified`, `delete_verified`, `transaction_verified`, `bulk_verified` |
//! | an entry erased a value ([`Error::Erased`]) | each call that would return the value, `erasure_of`, `erasure_verified` |
//!
//! The first checkpoint has nothing to be consistent with: it is trusted as far as the policy goes. So a client without
//! a [`FilePin`] takes an old answer after each start. `clients/SPEC.md` has the rules, and what stays unverified.

mod answers;
mod complete;
mod entry;
mod erasures;
mod events;
mod leaves;
mod many;
mod pin;
mod query;
mod reads;
mod search;
mod signers;
mod watch;
mod writes;

use std::collections::VecDeque;
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use scribe_proof::{
    Checkpoint, Entry, Hash, Included, Metadata, Policy, Receipt, ReceiptError, SignedCheckpoint,
    Trust as _, VerifierKey, consistency,
};
use tokio::sync::Mutex;

pub use answers::{Latest, question_answered};
pub use complete::{Complete, CompleteRequest};
pub use entry::{EntryError, check_entry, check_erased_entry};
pub use many::LineOutcome;
pub use pin::{ArchivedChoice, FilePin, MemoryPin, PinStore};
pub use query::{QueryResult, QueryVersion, VerifiedQuery};
pub use search::{FindRequest, Match, Matches};
pub use watch::{VerifiedWatch, Watched};
pub use writes::Written;

use self::signers::Signers;
use crate::client::Client;
use crate::code::ErrorCode;
use crate::erased::IncludedErasure;
use crate::error::Error;
#[doc(hidden)]
pub use crate::error::VerificationError;
use crate::wire::{ProofConsistency, ProofWanted};

/// The number of earlier checkpoints that a client remembers as consistent.
const ACCEPTED_MAX: usize = 64;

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
    signers: Signers,
    store: Arc<dyn PinStore>,
    /// The largest checkpoint verified so far. Locked while another one is compared with it.
    pinned: Arc<Mutex<Option<SignedCheckpoint>>>,
    archived: Arc<Mutex<ArchivedChoice>>,
    /// A checkpoint was verified since the start.
    has_met: AtomicBool,
    /// One more than the index of the last write that a node has acknowledged.
    acknowledged: AtomicU64,
    /// The checkpoints that were last found consistent with `pinned`, newest first. The pin only moves to a checkpoint
    /// that extends it, so they remain consistent, and a response that was under way needs no further proof.
    accepted: Mutex<VecDeque<Checkpoint>>,
    /// The erasure entry that was verified last.
    last_erasure: std::sync::Mutex<Option<IncludedErasure>>,
}

impl std::fmt::Debug for VerifyingClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("VerifyingClient")
            .field("client", &self.client)
            .field("policy", self.policy())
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
        let archived = Arc::new(Mutex::new(ArchivedChoice::after(pinned.clone())));
        let (store, pinned) = (Arc::new(store), Arc::new(Mutex::new(pinned)));
        let is_node = |name: &str| {
            policy.log_keys().any(|log| name.starts_with(&format!("{}/node/", log.name())))
        };
        if policy.witness_keys().any(|(_, key)| !is_node(key.name())) {
            client.want_witnesses();
        }
        let signers = Signers::new(policy);
        let (has_met, acknowledged, accepted, last_erasure) = Default::default();
        let inner = Inner {
            signers,
            store,
            pinned,
            archived,
            has_met,
            acknowledged,
            accepted,
            last_erasure,
        };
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

    /// As [`VerifyingClient::with_key`], with the ledger's public key in a file.
    ///
    /// # Errors
    /// As [`VerifyingClient::with_key`], and [`Error::InvalidArgument`] if the file cannot be read or has no such key.
    pub fn with_key_file(
        client: Client,
        path: impl AsRef<Path>,
        store: impl PinStore,
    ) -> Result<VerifyingClient, Error> {
        let path = path.as_ref();
        let refused = |why: &dyn std::fmt::Display| {
            Error::InvalidArgument(format!(
                "`{}` must hold the ledger's public key: {why}; hint: `scribe checkpoint --print vkey` prints it",
                path.display()
            ))
        };
        let text = std::fs::read_to_string(path).map_err(|error| refused(&error))?;
        let key = VerifierKey::parse(text.trim_start_matches('\u{feff}').trim());
        VerifyingClient::with_key(client, key.map_err(|error| refused(&error))?, store)
    }

    /// The client underneath, for calls whose answers cannot be verified.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The policy: whose signatures count.
    #[must_use]
    pub fn policy(&self) -> &Policy {
        &self.inner.signers.policy
    }

    /// The largest checkpoint verified so far.
    pub async fn pinned(&self) -> Option<SignedCheckpoint> {
        self.inner.pinned.lock().await.clone()
    }

    /// How many entries the ledger has at least. Nothing older is "latest", "now" or a new write.
    async fn known(&self) -> u64 {
        let pinned = self.inner.pinned.lock().await;
        let size = pinned.as_ref().map_or(0, |pinned| pinned.checkpoint().size.get());
        size.max(self.client.acknowledged())
    }

    /// Asks for the proof of so many entries. It comes under the checkpoint that a request for their receipts gets.
    async fn proof_wanted(&self, entries: usize) -> ProofWanted {
        let pinned = self.inner.pinned.lock().await;
        let size = pinned.as_ref().map_or(0, |pinned| pinned.checkpoint().size.get());
        ProofWanted::new(size, entries == 1)
    }

    /// Finds a wrong address or key before the first write: another ledger would keep the write for ever. Returns how
    /// many entries come before the write at least.
    async fn meet(&self) -> Result<u64, Error> {
        // A checkpoint from the store says nothing about this address.
        if !self.inner.has_met.load(Ordering::Relaxed) {
            match self.checkpoint_verified().await {
                // A new ledger has no checkpoint yet. Its word is enough: a node that lies has read the write anyway.
                Err(error) if error.code() == Some(ErrorCode::NotPublished) => {
                    let told = self.client.ledger().await.map_err(not_missing)?;
                    let trusted = self.policy().log_keys().chain(self.policy().owner_keys());
                    let is_told =
                        |key| told.verifier_keys.contains(&key) || told.owner_keys.contains(&key);
                    if !trusted.map(ToString::to_string).any(is_told) {
                        return Err(VerificationError::UnknownLedger { origin: told.origin }.into());
                    }
                }
                checkpoint => drop(checkpoint?),
            }
        }
        Ok(self.known().await)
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
        let entry = self.included(receipt, key)?;
        self.accept(signed(&receipt.checkpoint_note)?, 0).await?;
        Ok(entry)
    }

    /// Verifies a receipt and its key. Its checkpoint is not yet compared with the remembered one.
    fn included(&self, receipt: &Receipt, key: &[u8]) -> Result<Included<Entry>, Error> {
        let entry = receipt.verify(&self.inner.signers).map_err(VerificationError::Receipt)?;
        entry.check_key(key).map_err(VerificationError::Receipt)?;
        Ok(entry)
    }

    /// Fetches and verifies the newest checkpoint the node has published, and remembers it. Returns the remembered
    /// one if the node shows an older one.
    ///
    /// # Errors
    /// [`Error::Verification`], or why a call failed.
    pub async fn checkpoint_verified(&self) -> Result<Checkpoint, Error> {
        let known = self.known().await;
        let signed = self.client.checkpoint().await.map_err(not_missing)?;
        self.inner.signers.evaluate(&signed).map_err(VerificationError::Checkpoint)?;
        let checkpoint = signed.checkpoint().clone();
        self.accept(signed, known).await?;
        // One from the store may be signed by keys that are no longer trusted.
        let newer = self.pinned().await.filter(|pinned| {
            pinned.checkpoint().size > checkpoint.size
                && self.inner.signers.evaluate(pinned).is_ok()
        });
        Ok(newer.map_or(checkpoint, |pinned| pinned.checkpoint().clone()))
    }

    /// Checks that a checkpoint is consistent with the remembered one, and remembers the larger.
    ///
    /// `known` is the number of entries that the client knew of when it sent the request. A node that responds with
    /// fewer is either behind or has lost entries, and only a new comparison tells which.
    async fn accept(&self, found: SignedCheckpoint, known: u64) -> Result<(), Error> {
        self.accept_with(found, known, None).await
    }

    /// As [`Self::accept`]. `link` is a consistency proof that came with the checkpoint.
    async fn accept_with(
        &self,
        found: SignedCheckpoint,
        known: u64,
        link: Option<&ProofConsistency>,
    ) -> Result<(), Error> {
        self.remember(found, known, link).await?;
        self.inner.has_met.store(true, Ordering::Relaxed);
        self.remember_archived().await
    }

    async fn remember_archived(&self) -> Result<(), Error> {
        let size = self.client.archived();
        let store = (!size.is_empty()).then(|| self.inner.store.archived()).flatten();
        let Some(store) = store else { return Ok(()) };
        let mut choice = Arc::clone(&self.inner.archived).lock_owned().await;
        let note = self.inner.pinned.lock().await.as_ref().and_then(|it| choice.next(it, size));
        let Some(note) = note else { return Ok(()) };
        // The task holds the lock, so that no earlier checkpoint replaces a later one.
        let storing = tokio::task::spawn_blocking(move || {
            let _choice = choice;
            store.store(&note)
        });
        storing.await.unwrap_or_else(|error| Err(std::io::Error::other(error))).map_err(Error::Pin)
    }

    async fn remember(
        &self,
        found: SignedCheckpoint,
        known: u64,
        link: Option<&ProofConsistency>,
    ) -> Result<(), Error> {
        let mut pinned = Arc::clone(&self.inner.pinned).lock_owned().await;
        if let Some(pinned) = pinned.as_ref() {
            if pinned.checkpoint().origin != found.checkpoint().origin {
                return Err(VerificationError::OtherLedger {
                    found: found.checkpoint().origin.clone(),
                    pinned: pinned.checkpoint().origin.clone(),
                }
                .into());
            }
            let mut accepted = self.inner.accepted.lock().await;
            accepted.retain(|other| other != found.checkpoint() || other.size.get() >= known);
            if found.checkpoint() == pinned.checkpoint() || accepted.contains(found.checkpoint()) {
                return Ok(());
            }
            self.check_consistent(pinned, &found, link).await?;
            let is_older = found.checkpoint().size <= pinned.checkpoint().size;
            if !is_older {
                let is_successor = self.inner.signers.expect_successor(pinned, &found);
                is_successor.map_err(VerificationError::Checkpoint)?;
            }
            accepted.truncate(ACCEPTED_MAX - 1);
            accepted.push_front(if is_older { &found } else { pinned }.checkpoint().clone());
            if is_older {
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
        link: Option<&ProofConsistency>,
    ) -> Result<(), Error> {
        let (mut old, mut new) = (pinned.checkpoint(), found.checkpoint());
        if old.size > new.size {
            (old, new) = (new, old);
        }
        // Another call may have moved the remembered checkpoint since the request.
        let link =
            link.filter(|link| (link.old_size, link.new_size) == (old.size.get(), new.size.get()));
        // Equal sizes and the empty tree need no proof.
        let proof: Vec<Hash> = if old.size == new.size || old.size.is_empty() {
            Vec::new()
        } else if let Some(link) = link {
            link.hashes.iter().copied().map(Hash::from).collect()
        } else {
            // Only the hashes are used: sizes and roots are the signed ones.
            match self.client.consistency(old.size, new.size).await {
                Ok(proof) => proof.hashes.into_iter().map(Hash::from).collect(),
                // No node reaches the remembered size: the ledger lost entries. The empty proof fails.
                Err(error) if error.code() == Some(ErrorCode::Future) => Vec::new(),
                Err(error) => return Err(not_missing(error)),
            }
        };
        consistency::verify(old.size, &old.root, new.size, &new.root, &proof).map_err(|source| {
            let (pinned_note, found_note) = (pinned.to_text(), found.to_text());
            Error::from(match self.inner.signers.loss_since(pinned, found) {
                Some(recovery) => VerificationError::Recovered {
                    size: recovery.size.get(),
                    seen: pinned.checkpoint().size.get(),
                    pinned_note,
                    found_note,
                },
                None => VerificationError::Inconsistent { pinned_note, found_note, source },
            })
        })
    }
}

fn signed(note: &str) -> Result<SignedCheckpoint, VerificationError> {
    SignedCheckpoint::parse(note).map_err(|error| ReceiptError::Checkpoint(error).into())
}

/// A node's "not found" or "erased" is no proof, so a call that asks for a proof does not pass it on.
fn not_missing(error: Error) -> Error {
    match error.is_not_found() || error.code() == Some(ErrorCode::Erased) {
        true => Error::UnexpectedAnswer(format!("the node withholds a proof: {error}")),
        false => error,
    }
}
