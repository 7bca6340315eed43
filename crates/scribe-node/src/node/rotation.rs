//! Rotates the ledger's key: the leader makes a key and sends it to every voter, then an entry names it.
//!
//! Only keys that an entry names sign, so a crash before the entry leaves key files without effect. After it, every
//! voter has the key, and the next leader can sign with both. Other nodes ask for it later ([`FetchKeys`]).

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::key::{KeyType, SigningKey, VerifierKey};
use tokio::sync::{Mutex, oneshot};

use super::base::{Base, outcome};
use super::members::{AdminError, Members};
use crate::cluster::admin::Admin;
use crate::cluster::messages::{AdminAnswer, LedgerKeysMessage, kind, parts};
use crate::cluster::peer::{Lane, Wait};
use crate::consensus::{ConsensusError, NodeId};
use crate::keys;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::publisher::announced;
use crate::sequencer::Reply;
use crate::sequencer::error::AppendError;
use crate::store::system_entries::KeyEntryList;

const DELIVERY: Wait = Wait::Deadline(Duration::from_secs(5));
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A new key of the ledger.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rotated {
    /// The new verifier key.
    pub verifier_key: String,
    /// Leaf index of the entry that names it.
    pub index: LeafIndex,
}

#[derive(Debug, Clone)]
pub struct KeyRotation {
    base: Arc<Base>,
    members: Members,
    /// Locked while the ledger's key is rotated. Holds a key that no entry names yet, and the members that have it.
    rotating: Arc<Mutex<Option<UnusedKey>>>,
}

type UnusedKey = (Vec<NodeId>, Arc<SigningKey>);

impl KeyRotation {
    pub(crate) fn new(base: Arc<Base>, members: Members) -> Self {
        Self { base, members, rotating: Arc::default() }
    }

    /// Has the leader rotate the ledger's key. The old and the new key both sign for 30 days of ledger time.
    ///
    /// # Errors
    /// A voter cannot be reached, or no leader answered in time.
    pub async fn rotate_ledger_key(&self) -> Result<Rotated, AdminError> {
        let answer = self.members.ask_leader(Admin::RotateKey).await?;
        Ok(Rotated { verifier_key: answer.verifier_key, index: LeafIndex::new(answer.index) })
    }

    /// Rotates the key as leader. A majority has just confirmed this node.
    pub(crate) async fn rotate_here(&self) -> AdminAnswer {
        match self.try_rotate().await {
            Ok(rotated) => {
                tracing::info!(
                    key = rotated.verifier_key, index = %rotated.index,
                    "ledger key rotated; old and new key sign for 30 days of ledger time"
                );
                AdminAnswer {
                    verifier_key: rotated.verifier_key,
                    index: rotated.index.get(),
                    ..AdminAnswer::default()
                }
            }
            Err(ConsensusError::Refused(text)) => AdminAnswer::refused(text)
                .with_hint("nothing was changed; `scribe cluster status` shows who is there"),
            Err(error) => {
                AdminAnswer { begun: true, ..AdminAnswer::unavailable(error.to_string()) }
            }
        }
    }

    async fn try_rotate(&self) -> Result<Rotated, ConsensusError> {
        let base = &self.base;
        let Ok(mut unused) = self.rotating.try_lock() else {
            return Err(ConsensusError::Refused(
                "the ledger's key is being rotated already".to_owned(),
            ));
        };
        if let Err(restriction) = base.publisher.may_sign() {
            return Err(ConsensusError::Refused(restriction.to_string()));
        }
        // First, all voters must answer: a key that only some of them store uses up one of the few places for keys.
        self.deliver(Vec::new()).await?;
        let refused = |error: &dyn std::fmt::Display| ConsensusError::Refused(error.to_string());
        let members = base.consensus.other_members();
        let new = match unused.take() {
            // A member that was removed since then may know the key.
            Some((told, key)) if told == members => key,
            _ => {
                let key = keys::new_key(&base.keys.origin, KeyType::Ed25519);
                self.keep_key(key.map_err(|error| refused(&error))?).await?
            }
        };
        *unused = Some((members, Arc::clone(&new)));
        // Crash here, up to the entry: key files that no entry names are on some disks. They never sign.
        self.deliver(vec![new.to_text()]).await?;
        // Another leader may have rotated the key meanwhile.
        let old = self.newest_key().await?;
        let delivered = unused.take();
        let (sender, receiver) = oneshot::channel();
        let unit = base.preparer.rotation(old, Arc::clone(&new), Reply::One(sender));
        base.sequencer.submit(unit);
        match outcome(receiver).await {
            Ok(_) if self.newest_key().await?.verifier_key() != new.verifier_key() => {
                Err(refused(&"another rotation came first, and its key counts"))
            }
            Ok(appended) => {
                Ok(Rotated { verifier_key: new.verifier_key().to_text(), index: appended.first })
            }
            // The next leader has the key, too, and sees in its log whether it counts.
            Err(AppendError::UnknownOutcome) => Err(ConsensusError::Unavailable(
                "leadership moved while the key was being rotated: it may have been".to_owned(),
            )),
            Err(error) => {
                // Not written: the next attempt uses the key that all voters hold. They keep few.
                *unused = delivered;
                Err(refused(&error))
            }
        }
    }

    async fn newest_key(&self) -> Result<Arc<SigningKey>, ConsensusError> {
        let (store, keys) = (&self.base.store, &self.base.keys);
        let named = announced::ledger_keys(KeyEntryList::load(store).await, &keys.origin)
            .map_err(|error| ConsensusError::Refused(error.to_string()))?
            .ok_or_else(|| {
                ConsensusError::Refused("no entry names the ledger's key yet".to_owned())
            })?;
        keys.ledger.find(named.newest()).ok_or_else(|| {
            ConsensusError::Refused(
                "the leader does not hold the ledger's newest key yet".to_owned(),
            )
        })
    }

    /// Stores a key of this ledger. It is on disk when this returns.
    pub(crate) async fn keep_key(
        &self,
        key: SigningKey,
    ) -> Result<Arc<SigningKey>, ConsensusError> {
        let keys = Arc::clone(&self.base.keys);
        crate::world::blocking::run(move || keys.ledger.keep(key))
            .await
            .map_err(|error| ConsensusError::Refused(error.to_string()))?
            .map_err(|error| ConsensusError::Refused(error.to_string()))
    }

    /// Sends keys to every other member, or only asks for an answer. Each voter must answer: it may sign next.
    async fn deliver(&self, keys: Vec<String>) -> Result<(), ConsensusError> {
        let consensus = &self.base.consensus;
        let voters = consensus.voters();
        let message = parts(&LedgerKeysMessage { keys, wanted: Vec::new() });
        let told = consensus.other_members().into_iter().map(|id| {
            let message = message.clone();
            async move {
                let told =
                    consensus.call(id, Lane::Control, kind::LEDGER_KEYS, message, DELIVERY).await;
                (id, told)
            }
        });
        let mut missing: Vec<NodeId> = Vec::new();
        for (id, told) in join_all(told).await {
            if let Err(error) = told {
                tracing::warn!(node = id, %error, "a node did not store the ledger's new key");
                missing.push(id);
            }
        }
        missing.retain(|id| voters.contains(id));
        if missing.is_empty() {
            return Ok(());
        }
        Err(ConsensusError::Refused(format!(
            "every voter must hold the new key before it counts; not stored by {missing:?}"
        )))
    }

    /// Answers a member's message about signing keys: stores the keys in it, and returns the wanted ones.
    pub(crate) async fn ledger_keys_message(
        &self,
        message: LedgerKeysMessage,
    ) -> Result<LedgerKeysMessage, String> {
        for text in &message.keys {
            // The error must not repeat the text, which is secret.
            let key = SigningKey::parse(text).map_err(|error| error.to_string())?;
            self.keep_key(key).await.map_err(|error| error.to_string())?;
        }
        // A member without a record of what was signed gives out no key: see `may_admit`.
        let wanted = match self.base.keys.withheld() {
            Some(_) => Vec::new(),
            None => message.wanted,
        };
        let wanted = wanted.iter().filter_map(|text| {
            let key = VerifierKey::parse(text).ok()?;
            Some(self.base.keys.ledger.find(&key)?.to_text())
        });
        Ok(LedgerKeysMessage { keys: wanted.collect(), wanted: Vec::new() })
    }

    async fn lacking(&self) -> Vec<VerifierKey> {
        let (store, keys) = (&self.base.store, &self.base.keys);
        let Ok(Some(named)) = announced::ledger_keys(KeyEntryList::load(store).await, &keys.origin)
        else {
            return Vec::new();
        };
        let now_ms = store.applied().last_timestamp_ms;
        let signing = named.signing(now_ms).into_iter();
        signing.filter(|key| keys.ledger.find(key).is_none()).cloned().collect()
    }

    async fn fetch(&self, lacking: &[VerifierKey]) {
        let consensus = &self.base.consensus;
        let message = parts(&LedgerKeysMessage {
            keys: Vec::new(),
            wanted: lacking.iter().map(VerifierKey::to_text).collect(),
        });
        for id in consensus.other_members() {
            let asked = consensus
                .call(id, Lane::Control, kind::LEDGER_KEYS, message.clone(), DELIVERY)
                .await;
            let Some(answer) = asked.ok().and_then(|body| LedgerKeysMessage::read(body).ok())
            else {
                continue;
            };
            for text in &answer.keys {
                let Ok(key) = SigningKey::parse(text) else {
                    continue;
                };
                // A member must not make this node store other keys.
                let verifier_key = key.verifier_key().clone();
                if !lacking.contains(&verifier_key) {
                    continue;
                }
                match self.keep_key(key).await {
                    Ok(_) => {
                        tracing::info!(node = id, %verifier_key, "a key of the ledger was fetched")
                    }
                    Err(error) => tracing::warn!(%error, "a key of the ledger cannot be kept"),
                }
            }
            if self.lacking().await.is_empty() {
                return;
            }
        }
    }
}

/// Asks the other members for each signing key that this node lacks.
#[derive(Default)]
pub(crate) struct FetchKeys {
    /// The tree size at which this node last had all keys.
    complete_at: Option<TreeSize>,
}

impl Duty<KeyRotation> for FetchKeys {
    const NAME: &'static str = "fetch keys";

    async fn step(&mut self, rotation: &KeyRotation) -> Step {
        let size = Some(rotation.base.applied_size());
        if self.complete_at != size {
            match rotation.lacking().await {
                lacking if lacking.is_empty() => self.complete_at = size,
                lacking => rotation.fetch(&lacking).await,
            }
        }
        Ok(Wake::after(POLL_INTERVAL))
    }
}
