//! The monitor: follows a ledger through its nodes (or static copies), and raises an alarm when their checkpoints
//! contradict each other.
//!
//! Each [round](Monitor::round) fetches the newest checkpoint of every node, checks it against the user's policy, and
//! compares it with the largest one accepted so far. Equal sizes need equal roots, different sizes a consistency proof
//! from any node. All accepted checkpoints therefore belong to one growing ledger, across nodes and restarts. Two
//! signed checkpoints that contradict each other are written to a file, as evidence of a fork.
//!
//! Entries from before the first accepted checkpoint are for [`super::audit`]. A checkpoint that a node shows only to
//! others is for witnesses to find.

mod entries;
mod erasures;
mod event;
mod evidence;
pub mod proof;

use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::world::task::spawn;
use scribe_client::verify::ArchivedChoice;
use scribe_client::{Client, Error, PinStore};
use scribe_proof::policy::{Policy, PolicyError, Trust as _};
use scribe_proof::{CheckpointError, SignedCheckpoint, TreeSize};

use self::entries::{Followed, Refused};
pub use self::event::{Event, Kind, Severity};
use self::proof::{Consistency, consistent};
use super::replaced_key::{may_have_successor, replaced_key_warning};

/// What to follow, and how.
#[derive(Debug)]
pub struct MonitorOptions {
    /// One client for each node or static copy.
    pub clients: Vec<Client>,
    /// Whose signatures count. Without a policy, checkpoints are only compared with each other.
    pub policy: Option<Policy>,
    /// Directory for evidence.
    pub evidence_dir: PathBuf,
    /// Whether to read every new entry and compute the tree from it.
    pub entries: bool,
    /// How long user entries may wait for a checkpoint without a warning.
    pub stale_after: Duration,
}

/// Why a monitor cannot start or go on.
#[derive(Debug, thiserror::Error)]
pub enum MonitorError {
    /// The last accepted checkpoint cannot be read or stored.
    #[error("cannot keep the last accepted checkpoint: {0}")]
    State(#[source] io::Error),
    /// The stored checkpoint is invalid, or of a ledger that the policy does not name.
    #[error("the stored checkpoint cannot be used: {0}")]
    Remembered(String),
    /// Evidence cannot be written; the error contains it.
    #[error("cannot write evidence: {error}\n{text}")]
    Evidence {
        /// The system's error.
        error: io::Error,
        /// The evidence.
        text: String,
    },
}

/// A node, and what it showed last.
#[derive(Debug)]
struct Seen {
    client: Client,
    last: Option<TreeSize>,
    /// Size of the checkpoint after which user entries wait, and since when.
    waiting: Option<(TreeSize, Instant)>,
}

/// Follows one ledger.
pub struct Monitor {
    nodes: Vec<Seen>,
    policy: Option<Policy>,
    store: Box<dyn PinStore>,
    accepted: Option<SignedCheckpoint>,
    archived: ArchivedChoice,
    evidence_dir: PathBuf,
    followed: Followed,
    entries: bool,
    /// Set from the first entry of a later format on. Larger checkpoints are then accepted in memory only: forks are
    /// still found, and a newer version goes on with the entries where this one stopped.
    needs_newer: Option<Event>,
    /// Set once a node has shown that the policy's key is replaced. Every later round repeats it.
    replaced_key: Option<Event>,
    stale_after: Duration,
}

impl Monitor {
    /// Reads the last accepted checkpoint from `store`. Asks no node.
    ///
    /// # Errors
    /// The stored checkpoint cannot be read, or is of a ledger that the policy does not name.
    pub fn new(options: MonitorOptions, store: Box<dyn PinStore>) -> Result<Monitor, MonitorError> {
        let accepted = match store.load().map_err(MonitorError::State)? {
            None => None,
            Some(note) => Some(
                // This monitor checked the signatures before it stored the checkpoint.
                SignedCheckpoint::parse(&note)
                    .map_err(|error| MonitorError::Remembered(error.to_string()))?,
            ),
        };
        if let (Some(accepted), Some(policy)) = (&accepted, &options.policy) {
            let origin = &accepted.checkpoint().origin;
            if !policy.log_keys().any(|key| key.name() == origin) {
                return Err(MonitorError::Remembered(format!(
                    "it is of {origin:?}, the policy names no such ledger"
                )));
            }
        }
        let nodes =
            options.clients.into_iter().map(|client| Seen { client, last: None, waiting: None });
        Ok(Monitor {
            nodes: nodes.collect(),
            policy: options.policy,
            store,
            archived: ArchivedChoice::after(accepted.clone()),
            accepted,
            evidence_dir: options.evidence_dir,
            followed: Followed::default(),
            entries: options.entries,
            needs_newer: None,
            replaced_key: None,
            stale_after: options.stale_after,
        })
    }

    /// The largest checkpoint accepted so far.
    pub fn accepted(&self) -> Option<&SignedCheckpoint> {
        self.accepted.as_ref()
    }

    /// Asks every node once. Events come in the order of their discovery.
    ///
    /// # Errors
    /// The accepted checkpoint or the evidence cannot be stored. The monitor must stop.
    pub async fn round(&mut self) -> Result<Vec<Event>, MonitorError> {
        let mut events = Vec::new();
        let asked: Vec<_> = self
            .nodes
            .iter()
            .map(|node| {
                let (client, policy) = (node.client.clone(), self.policy.clone());
                spawn(async move {
                    match policy {
                        Some(policy) => client.checkpoint_for(&policy).await,
                        None => client.checkpoint().await,
                    }
                })
            })
            .collect();
        let mut shown = Vec::new();
        for (at, answer) in asked.into_iter().enumerate() {
            let node = self.nodes[at].client.url().to_owned();
            match answer.await {
                Ok(Ok(signed)) => shown.push((at, signed)),
                Ok(Err(error)) => events.push(unreachable(&node, &error)),
                Err(error) => events.push(Event::new(Kind::Unreachable, &node, error.to_string())),
            }
        }
        // Smallest first: each is compared with the largest before it, and so with all of them.
        shown.sort_by_key(|(_, signed)| signed.checkpoint().size);
        for (at, signed) in shown {
            if let Some(refused) = self.validate(at, &signed) {
                events.push(refused);
                continue;
            }
            if !self.follow_recovery(at, &signed, &mut events)? {
                continue;
            }
            // A forged size must not count as one that the node showed.
            self.check_growth(at, &signed, &mut events);
            self.check_key(at, &signed).await;
            self.compare(at, signed, &mut events).await?;
        }
        events.extend(self.needs_newer.clone());
        events.extend(self.replaced_key.clone());
        for at in 0..self.nodes.len() {
            events.extend(self.staleness(at).await);
        }
        Ok(events)
    }

    /// After an admitted loss, goes back to the last checkpoint that was archived, which the ledger must still extend. So a
    /// rewrite cannot pass for a loss. `false` if there is none: then nothing can be compared.
    fn follow_recovery(
        &mut self,
        at: usize,
        signed: &SignedCheckpoint,
        events: &mut Vec<Event>,
    ) -> Result<bool, MonitorError> {
        let Some((policy, accepted)) = self.policy.as_ref().zip(self.accepted.as_ref()) else {
            return Ok(true);
        };
        let Some(recovery) = policy.loss_since(accepted, signed) else { return Ok(true) };
        let archived = self.store.archived().map(|store| store.load()).transpose();
        let archived = archived.map_err(MonitorError::State)?.flatten();
        let archived = archived.and_then(|note| SignedCheckpoint::parse(&note).ok());
        let (node, size) = (self.nodes[at].client.url(), recovery.size);
        let reason = format!(
            "the ledger was recovered at {size} entries, and this monitor saw {}",
            accepted.checkpoint().size
        );
        let archived_size = archived.as_ref().map(|archived| archived.checkpoint().size);
        let (kind, outcome) = match archived_size {
            Some(held) if held <= size => {
                (Kind::Recovered, format!("it goes on from the {held} that were archived"))
            }
            Some(held) => (
                Kind::Fork,
                format!("FORK: {held} were archived, so no loss of machines explains that"),
            ),
            None => (
                Kind::Recovered,
                "it knows no archived checkpoint, so give it a new --state file".to_owned(),
            ),
        };
        let mut event = Event::new(kind, node, format!("{reason}; {outcome}")).of(signed);
        let text = evidence::text(accepted, signed, node, &reason, &[]);
        event.evidence = Some(self.keep(&format!("recovered-{size}"), text)?);
        events.push(event);
        if archived_size.is_none_or(|held| held > size) {
            return Ok(false);
        }
        (self.archived, self.followed) = (ArchivedChoice::default(), Followed::default());
        self.accepted = archived;
        self.nodes.iter_mut().for_each(|node| node.last = None);
        Ok(true)
    }

    /// Stores the accepted checkpoint, or an earlier one, once this node says that its archive holds it.
    fn keep_archived(&mut self, at: usize) -> Result<(), MonitorError> {
        let size = self.nodes[at].client.archived();
        let note = self.accepted.as_ref().and_then(|accepted| self.archived.next(accepted, size));
        let stored = self.store.archived().zip(note).map(|(store, note)| store.store(&note));
        stored.unwrap_or(Ok(())).map_err(MonitorError::State)
    }

    /// Reports a node whose checkpoint is smaller than its last one.
    fn check_growth(&mut self, at: usize, signed: &SignedCheckpoint, events: &mut Vec<Event>) {
        let size = signed.checkpoint().size;
        let node = &mut self.nodes[at];
        if let Some(last) = node.last
            && size < last
        {
            let message = format!("its checkpoint went back from tree size {last} to {size}");
            events.push(Event::new(Kind::WentBack, node.client.url(), message).of(signed));
        }
        node.last = Some(size);
    }

    /// Finds out whether the policy's key is replaced, while it still signs.
    async fn check_key(&mut self, at: usize, signed: &SignedCheckpoint) {
        let client = &self.nodes[at].client;
        if let Some(policy) = &self.policy
            && self.replaced_key.is_none()
            && may_have_successor(policy, signed)
            && let Some(warning) = replaced_key_warning(client, policy).await
        {
            let event = Event::new(Kind::Policy, client.url(), warning).of(signed);
            self.replaced_key = Some(Event { severity: Severity::Warning, ..event });
        }
    }

    /// Checks a checkpoint against the policy, and its origin.
    fn validate(&self, at: usize, signed: &SignedCheckpoint) -> Option<Event> {
        let node = self.nodes[at].client.url();
        if let Some(policy) = &self.policy
            && let Err(error) = policy.evaluate(signed)
        {
            let kind = match &error {
                PolicyError::Checkpoint(CheckpointError::Note(_)) => Kind::Signature,
                PolicyError::UnknownOrigin { .. } => Kind::OtherLedger,
                _ => Kind::Policy,
            };
            return Some(Event::new(kind, node, super::unmet::words(&error)).of(signed));
        }
        let origin = &signed.checkpoint().origin;
        match &self.accepted {
            Some(accepted) if accepted.checkpoint().origin != *origin => {
                let message = format!(
                    "its checkpoint is of {origin:?}, the one accepted before of {:?}",
                    accepted.checkpoint().origin
                );
                Some(Event::new(Kind::OtherLedger, node, message).of(signed))
            }
            _ => None,
        }
    }

    async fn compare(
        &mut self,
        at: usize,
        signed: SignedCheckpoint,
        events: &mut Vec<Event>,
    ) -> Result<(), MonitorError> {
        let node = self.nodes[at].client.url().to_owned();
        if let Some(accepted) = &self.accepted {
            // First the node that showed the checkpoint. Another node may have the proof that this one lacks.
            let mut order: Vec<&Client> = vec![&self.nodes[at].client];
            let others = self.nodes.iter().enumerate().filter(|(other, _)| *other != at);
            order.extend(others.map(|(_, other)| &other.client));
            match consistent(&order, accepted, &signed).await {
                Consistency::Proved => {}
                Consistency::Unknown(reason) => {
                    events.push(Event::new(Kind::Unproved, &node, reason).of(&signed));
                    return Ok(());
                }
                Consistency::Refused(reason) => {
                    events.push(Event::new(Kind::Refused, &node, reason).of(&signed));
                    return Ok(());
                }
                Consistency::Wrong(reason) => {
                    events.push(Event::new(Kind::WrongProof, &node, reason).of(&signed));
                    return Ok(());
                }
                Consistency::Refuted { reason, proof } => {
                    let text = evidence::text(accepted, &signed, &node, &reason, &proof);
                    let size = signed.checkpoint().size;
                    let path = self.keep(&format!("fork-{size}"), text)?;
                    let message = format!(
                        "FORK: the checkpoint of tree size {size} contradicts the accepted one of tree size {}: {reason}",
                        accepted.checkpoint().size
                    );
                    let mut event = Event::new(Kind::Fork, &node, message).of(&signed);
                    event.evidence = Some(path);
                    events.push(event);
                    return Ok(());
                }
            }
            if signed.checkpoint().size <= accepted.checkpoint().size {
                return self.keep_archived(at);
            }
            if let Some(Err(error)) =
                self.policy.as_ref().map(|policy| policy.expect_successor(accepted, &signed))
            {
                events.push(Event::new(Kind::Policy, &node, error.to_string()).of(&signed));
                return Ok(());
            }
        }
        let read = match self.read_entries(at, &signed).await {
            Ok(read) => read,
            Err(Refused { kind: Kind::NewerVersion, message, .. }) => {
                let message = format!("{message}; the monitor will check only checkpoints");
                self.needs_newer = Some(Event::new(Kind::NewerVersion, &node, message).of(&signed));
                None
            }
            Err(Refused { kind, message, state }) => {
                let mut event = Event::new(kind, &node, message).of(&signed);
                if let Some(receipt) = state {
                    let text = evidence::false_state(&receipt, &node, &event.message);
                    event.evidence = Some(self.keep(&format!("state-{}", receipt.index), text)?);
                }
                events.push(event);
                return Ok(());
            }
        };
        if self.needs_newer.is_none() {
            // Crash here: the checkpoint is stored, its event is not reported. The next start demands consistency with it.
            self.store.store(&signed.to_text()).map_err(MonitorError::State)?;
        }
        let size = signed.checkpoint().size;
        let message = match (&self.accepted, read) {
            (None, _) => {
                format!("tree size {size}: the first checkpoint, only its signatures were checked")
            }
            (Some(_), Some(entries)) => {
                format!(
                    "tree size {size}, grown consistently; {entries} new entries give its root hash"
                )
            }
            (Some(_), None) => format!("tree size {size}, grown consistently"),
        };
        events.push(Event::new(Kind::Accepted, &node, message).of(&signed));
        let erasures = self.followed.erasures.drain(..);
        events.extend(erasures.map(|told| Event::new(Kind::Erasure, &node, told).of(&signed)));
        self.accepted = Some(signed);
        self.keep_archived(at)
    }

    fn keep(&self, name: &str, text: String) -> Result<PathBuf, MonitorError> {
        let path = evidence::write(&self.evidence_dir, name, &text);
        path.map_err(|error| MonitorError::Evidence { error, text })
    }

    /// Reads new entries and computes the root, if the options ask for it. Returns the number of entries.
    async fn read_entries(
        &mut self,
        at: usize,
        signed: &SignedCheckpoint,
    ) -> Result<Option<u64>, Refused> {
        let reads = self.entries && self.needs_newer.is_none();
        let Some(accepted) = self.accepted.as_ref().filter(|_| reads) else {
            return Ok(None);
        };
        let client = &self.nodes[at].client;
        entries::read(client, self.policy.as_ref(), accepted, &mut self.followed, signed).await?;
        Ok(Some(signed.checkpoint().size.get() - accepted.checkpoint().size.get()))
    }

    /// A warning if a node has had user entries after its checkpoint for too long. A static copy cannot be asked.
    async fn staleness(&mut self, at: usize) -> Option<Event> {
        let stale_after = self.stale_after;
        let node = &mut self.nodes[at];
        let published = node.last?;
        if !entries::user_entries_behind(&node.client, published).await {
            node.waiting = None;
            return None;
        }
        let since = match node.waiting {
            Some((size, since)) if size == published => since,
            _ => {
                let now = Instant::now();
                node.waiting = Some((published, now));
                now
            }
        };
        if since.elapsed() < stale_after {
            return None;
        }
        let message =
            format!("entries wait for a checkpoint: the newest one is of tree size {published}");
        Some(Event::new(Kind::Stale, node.client.url(), message))
    }
}

fn unreachable(node: &str, error: &Error) -> Event {
    match error {
        // The node sent something else than a checkpoint.
        Error::UnexpectedAnswer(message) => Event::new(Kind::Signature, node, message.clone()),
        other => Event::new(Kind::Unreachable, node, other.to_string()),
    }
}
