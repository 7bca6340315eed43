//! Agrees on a tree head, then signs it, then publishes it, always in this order.
//!
//! The leader recomputes the root hash at the applied tree size (always a transaction boundary), and asks every voter
//! for its root and cosignature (`agree`). If a majority has the same root, the leader proposes the tree head through
//! Raft. Every node that applies it compares it with its own tree. Only then does the ledger key sign. Before a
//! signature leaves a node, the signed tree head is durable in its key directory.
//!
//! - A signed tree head is never contradicted: the root at the last signed size is recomputed first. Without a record
//!   of the last signed tree head (`record`), nothing is signed.
//! - A root of the stored tree is signed only if the running root of the applied entries confirms it.
//! - An outvoted leader steps down, signs nothing more, and stops.
//! - The applied entries say which ledger keys sign (`signers`): two while one replaces the other. Each checkpoint
//!   carries the newest signer list of its tree.
//! - A checkpoint is made on an interval if there are new entries, and at once if a caller waits. Followers show
//!   the leader's checkpoints. Cosignatures of late and of new voters are merged (`late`).
//! - Witnesses get only what the archive holds, and with `archive_first`, nothing else is signed (`archive_rule`).
//! - A node never shows a smaller checkpoint than before, not even after a restart: the tree head is recorded first.

mod agree;
pub(crate) mod announced;
pub(crate) mod archive_rule;
mod archived;
pub mod error;
mod late;
mod pace;
mod patience;
mod record;
pub(crate) mod record_file;
pub(crate) mod shown;
mod signers;
pub(crate) mod sorting;
pub(crate) mod state_entries;
mod task;
mod witnesses;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use pace::{LateVoters, SlowRecords};
use parking_lot::Mutex;
use prost::Message as _;
use record::Recorded;
use scribe_proof::checkpoint::{Checkpoint, SignedCheckpoint};
use scribe_proof::cosignature;
use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use scribe_proof::key::VerifierKey;
use scribe_proof::note::Signature;
use scribe_proof::rotation::LedgerKeys;
use scribe_proof::signer_list::SignerEntry;
use scribe_proof::witness::Cosignature;
use scribe_protocol::witness::WitnessAddress;
use shown::Witnessed;
use sorting::Sorting;
use state_entries::Ending;
use task::Task;
use tokio::sync::{Notify, watch};
use witnesses::ExternalWitness;

use self::archive_rule::ArchiveRule;
use self::error::{NotApplied, PublishError, SignError, TreeHeadError};
use crate::cluster::messages::{CheckpointMessage, PublishRequest, kind, parts};
use crate::cluster::peer::{Lane, Wait};
use crate::consensus::{ConsensusNode, NodeId};
use crate::keys::Keys;
use crate::limits;
use crate::store::Store;
use crate::world::World;
use crate::world::task::spawn;

pub use witnesses::ExternalWitnessStats;

/// How long a node waits to apply the entries of a tree head that it is to cosign or show.
const APPLY_WAIT: Duration = Duration::from_secs(1);
/// Pause after a failure to get or to make a checkpoint.
const ASK_AGAIN: Duration = Duration::from_millis(200);
/// How often a follower asks for a note that it may have missed. The leader sends each only once.
const MISSED_INTERVAL: Duration = Duration::from_secs(1);

/// A published tree head.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// Tree size.
    pub size: TreeSize,
    /// Root hash.
    pub root: Hash,
    /// The signed note: checkpoint, ledger signature, cosignatures of nodes and external witnesses.
    pub note: String,
}

/// Asks for checkpoints and waits for them. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Publisher {
    shared: Arc<Shared>,
    newest: watch::Receiver<Option<Arc<Published>>>,
    failed: watch::Receiver<Option<String>>,
}

#[derive(Debug)]
struct Shared {
    sorting: Arc<Sorting>,
    consensus: ConsensusNode,
    store: Store,
    keys: Arc<Keys>,
    key_dir: PathBuf,
    world: World,
    wanted: Notify,
    /// Largest tree size that a caller waits for.
    wanted_size: AtomicU64,
    newest: watch::Sender<Option<Arc<Published>>>,
    /// The newest one that may end with a state entry, by the id of its subject.
    newest_states: Mutex<BTreeMap<u64, Arc<Published>>>,
    /// While a state entry is written: the tree size before, and its subject. The next tree head ends with that entry.
    state_behind: Mutex<Option<(TreeSize, u64)>>,
    /// Failures in a row to read the tree, or to record what was to be signed or cosigned.
    failures: AtomicU32,
    /// Failures in a row to record a checkpoint that the others have signed.
    unshown: AtomicU32,
    /// Rounds in a row in which this node led, and no majority cosigned.
    rounds_without_majority: AtomicU32,
    /// Whether a majority of the voters has another root hash.
    is_outvoted: AtomicBool,
    late_voters: LateVoters,
    /// Counted apart: a voter that sorts slowly may still cosign in time.
    late_sorters: LateVoters,
    slow_records: SlowRecords,
    /// External witnesses, whose cosignatures are asked for and kept.
    external: Vec<ExternalWitness>,
    witnessed: Witnessed,
    /// No smaller checkpoint is shown: this node may have shown this size before it was started.
    floor: TreeSize,
    archive: ArchiveRule,
    /// The last checkpoint that a request has found archived, and when.
    archived: Mutex<Option<(Arc<Published>, tokio::time::Instant)>>,
    /// Held while a head is recorded as signed: one at a time, in order.
    signing: tokio::sync::Mutex<Recorded>,
    /// Held while the record is written: a cancelled caller has released `signing` by then.
    recording: Arc<Mutex<record_file::RecordWriter>>,
    /// The ledger's keys when they were last read from its entries.
    known_keys: Mutex<Option<LedgerKeys>>,
    /// The nodes' cosigning keys, likewise.
    known_node_keys: Mutex<BTreeMap<NodeId, VerifierKey>>,
    /// The signer list of the last checkpoint, with the body of its entry.
    known_list: Mutex<Option<(Vec<u8>, Arc<SignerEntry>)>>,
    /// For each node, the largest checkpoint with its cosignature that was shown lately.
    cosigned_sizes: Mutex<BTreeMap<NodeId, TreeSize>>,
    /// Why nothing may be signed any more.
    failed: watch::Sender<Option<String>>,
    /// The task that waits for late cosignatures: only one, so that calls to a voter that hangs do not pile up.
    collecting: Mutex<Option<tokio::task::AbortHandle>>,
}

impl Publisher {
    /// Starts publishing. A leader makes its first checkpoint at once, so that a restarted ledger always has one.
    /// `floor` is the size of the tree head recorded last: no smaller checkpoint is shown.
    #[expect(clippy::too_many_arguments, reason = "each is another part of the node")]
    pub(crate) fn start(
        consensus: ConsensusNode,
        store: Store,
        keys: Arc<Keys>,
        key_dir: PathBuf,
        world: World,
        interval: Duration,
        external: Vec<WitnessAddress>,
        floor: TreeSize,
        archive: ArchiveRule,
        sorting: Sorting,
    ) -> (Self, tokio::task::JoinHandle<()>) {
        let (newest_sender, newest) = watch::channel(None);
        let (failed_sender, failed) = watch::channel(None);
        let leadership = consensus.leadership();
        let shared = Arc::new(Shared {
            sorting: Arc::new(sorting),
            consensus,
            store,
            keys,
            key_dir,
            world,
            wanted: Notify::new(),
            wanted_size: AtomicU64::new(floor.get()),
            newest: newest_sender,
            newest_states: Mutex::default(),
            state_behind: Mutex::default(),
            failures: AtomicU32::new(0),
            unshown: AtomicU32::new(0),
            rounds_without_majority: AtomicU32::new(0),
            is_outvoted: AtomicBool::new(false),
            late_voters: LateVoters::default(),
            late_sorters: LateVoters::default(),
            slow_records: SlowRecords::default(),
            floor,
            archive,
            archived: Mutex::default(),
            external: open_witnesses(external),
            witnessed: Witnessed::default(),
            signing: tokio::sync::Mutex::default(),
            recording: Arc::default(),
            known_keys: Mutex::new(None),
            known_node_keys: Mutex::default(),
            known_list: Mutex::default(),
            cosigned_sizes: Mutex::default(),
            failed: failed_sender,
            collecting: Mutex::new(None),
        });
        let task = Task {
            leadership,
            interval,
            refused_state: TreeSize::EMPTY,
            voters: Vec::new(),
            shared: Arc::clone(&shared),
        };
        let witnesses = witnesses::start(&shared, &task.leadership);
        let handle = spawn(async move {
            let shared = Arc::clone(&task.shared);
            // The witness tasks end with this task.
            let _witnesses = witnesses;
            if let Err(error) = task.run().await {
                shared.fail(&error);
            }
        });
        (Self { shared, newest, failed }, handle)
    }

    /// The newest published checkpoint.
    pub fn newest(&self) -> Option<Arc<Published>> {
        self.newest.borrow().clone()
    }

    /// The checkpoint of at least `size` leaves with the most external cosignatures, or else the newest.
    pub fn covering(&self, size: TreeSize) -> Option<Arc<Published>> {
        let newest = self.newest().filter(|newest| newest.size >= size);
        self.shared.witnessed.covering(size).or(newest)
    }

    /// The external witnesses and their counters.
    pub fn external(&self) -> impl Iterator<Item = (&VerifierKey, &ExternalWitnessStats)> {
        let external = self.shared.external.iter();
        external.map(|witness| (witness.key(), witness.stats()))
    }

    /// Waits for a checkpoint of at least `size` leaves, and has one made if needed.
    pub async fn wait(
        &self,
        size: TreeSize,
        timeout: Duration,
    ) -> Result<Arc<Published>, PublishError> {
        let mut newest = self.newest.clone();
        let covered = async {
            let failed = self.failed();
            tokio::pin!(failed);
            loop {
                if let Some(published) = newest.borrow_and_update().as_ref()
                    && published.size >= size
                {
                    return Ok(Arc::clone(published));
                }
                if let Err(restriction) = self.may_sign() {
                    return Err(PublishError::Unavailable(restriction.to_string()));
                }
                self.want(size);
                tokio::select! {
                    biased;
                    // The sender lives as long as the publisher.
                    _ = newest.changed() => {}
                    reason = &mut failed => return Err(PublishError::Unavailable(reason)),
                }
            }
        };
        tokio::time::timeout(timeout, covered).await.unwrap_or(Err(PublishError::NotPublished))
    }

    /// Has a checkpoint of at least `size` leaves made, and does not wait for it.
    pub(crate) fn want(&self, size: TreeSize) {
        self.shared.wanted_size.fetch_max(size.get(), Ordering::AcqRel);
        self.shared.wanted.notify_one();
    }

    /// Whether this node could publish as the leader. The error says what is missing.
    pub(crate) fn can_sign(&self) -> Result<(), &'static str> {
        self.shared.can_sign()
    }

    /// For each node that has cosigned a shown checkpoint: the largest size, until [`Self::forget_cosigned_size`].
    pub(crate) fn cosigned_sizes(&self) -> BTreeMap<NodeId, TreeSize> {
        self.shared.cosigned_sizes.lock().clone()
    }

    pub(crate) fn forget_cosigned_size(&self, id: NodeId, size: TreeSize) {
        self.shared.cosigned_sizes.lock().retain(|node, largest| (*node, *largest) != (id, size));
    }

    pub(crate) fn failures_to_sign(&self) -> u32 {
        self.shared.failures.load(Ordering::Relaxed)
    }

    pub(crate) fn failures_to_show(&self) -> u32 {
        self.shared.unshown.load(Ordering::Relaxed)
    }

    pub(crate) fn rounds_without_majority(&self) -> u32 {
        self.shared.rounds_without_majority.load(Ordering::Relaxed)
    }

    pub(crate) fn slow_records(&self) -> u32 {
        self.shared.slow_records.count()
    }

    pub(crate) fn is_outvoted(&self) -> bool {
        self.shared.is_outvoted.load(Ordering::Relaxed)
    }

    /// Resolves with the reason once nothing may be signed any more.
    pub async fn failed(&self) -> String {
        let mut failed = self.failed.clone();
        loop {
            if let Some(reason) = failed.borrow_and_update().as_ref() {
                return reason.clone();
            }
            if failed.changed().await.is_err() {
                // The task ended because consensus did, which reports the reason itself.
                std::future::pending::<()>().await;
            }
        }
    }
}

impl Publisher {
    /// Recomputes the root at `size` for the leader, and cosigns its checkpoint.
    ///
    /// # Errors
    /// Entries are missing here, the tree cannot be read, or an earlier signed tree head is contradicted.
    pub(crate) async fn cosign(&self, size: TreeSize) -> Result<(Hash, Signature), TreeHeadError> {
        self.may_sign()?;
        self.shared.wait_applied(size).await?;
        if self.shared.ending(size).await? == Ending::OtherState {
            return Err(TreeHeadError::OtherState(size));
        }
        let failed = |error: &SignError| {
            self.shared.failures.fetch_add(error.may_pass().into(), Ordering::Relaxed);
        };
        let mut recorded = self.shared.signing.lock().await;
        let root = self.shared.check_and_record(&mut recorded, size, None).await;
        let root = root.inspect_err(failed)?.ok_or(TreeHeadError::Overtaken)?;
        self.shared.failures.store(0, Ordering::Relaxed);
        let checkpoint = Checkpoint::new(self.shared.keys.origin.clone(), size, root);
        let signature = self.shared.cosignature(&checkpoint.to_text())?;
        Ok((root, signature))
    }

    /// Shows another node's checkpoint, if the ledger key signed it and this node's tree has the same root.
    ///
    /// # Errors
    /// Why it is not shown.
    pub(crate) async fn take(&self, note: &str) -> Result<(), TreeHeadError> {
        self.shared.take(note).await.map(drop)
    }
}

impl Shared {
    async fn wait_applied(&self, size: TreeSize) -> Result<(), NotApplied> {
        let mut applied = self.store.watch_applied();
        let reached = applied.wait_for(|applied| applied.tree_size >= size);
        match tokio::time::timeout(APPLY_WAIT, reached).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(NotApplied(size)),
        }
    }

    /// The root at a size. Reading a cold tree from disk must not hold up other tasks.
    async fn root_at(&self, size: TreeSize) -> Result<Hash, SignError> {
        let store = self.store.clone();
        let root = crate::world::blocking::run(move || store.root_at(size)).await;
        Ok(root.map_err(std::io::Error::other)??)
    }

    fn cosignature(&self, text: &str) -> Result<Signature, SignError> {
        cosignature::sign(text, &self.keys.node, self.world.now_ms() / 1_000)
            .map_err(|error| SignError::Keys(error.to_string()))
    }

    fn fail(&self, error: &SignError) {
        tracing::error!(%error, "nothing may be signed any more");
        self.failed.send_if_modified(|failed| {
            let first = failed.is_none();
            failed.get_or_insert_with(|| error.to_string());
            first
        });
    }

    /// Makes a checkpoint the newest, unless a larger one is or may have been shown, and merges signatures of the
    /// same tree head. The caller has verified every line and recorded the tree head.
    fn show(&self, mut published: Published) {
        self.unshown.store(0, Ordering::Relaxed);
        self.rounds_without_majority.store(0, Ordering::Relaxed);
        for id in shown::cosigning_nodes(&published.note, &self.keys.origin) {
            let mut sizes = self.cosigned_sizes.lock();
            let size = sizes.entry(id).or_default();
            *size = published.size.max(*size);
        }
        // External cosignatures may have come before this note, in another one.
        let kept = self.witnessed.of_size(published.size);
        if let Some(note) = kept.and_then(|kept| shown::merged(&published.note, &kept.note)) {
            published.note = note;
        }
        self.newest.send_if_modified(|newest| {
            match newest.as_ref() {
                None if published.size < self.floor => return false,
                Some(shown) if published.size < shown.size => return false,
                Some(shown) if published.size == shown.size => {
                    match shown::merged(&shown.note, &published.note) {
                        Some(note) => published.note = note,
                        None => return false,
                    }
                }
                _ => {}
            }
            *newest = Some(Arc::new(published.clone()));
            // Before callers wake up: they look for the state next.
            self.keep_state(&published);
            true
        });
        self.keep_state(&published);
        self.keep_witnessed(published);
    }

    /// Keeps a checkpoint with external cosignatures for receipts, even if a newer one is shown.
    fn keep_witnessed(&self, published: Published) {
        if self.external.is_empty() {
            return;
        }
        let Ok(signed) = SignedCheckpoint::parse(&published.note) else {
            return;
        };
        let size = published.size;
        self.witnessed.keep(published, |signed| {
            shown::count_lines(signed, self.external.iter().map(ExternalWitness::key))
        });
        // Last: a caller that waits for this looks for the checkpoint next.
        for external in &self.external {
            if let Ok(Some(timestamp_s)) = cosignature::find(signed.note(), external.key()) {
                external.saw(size, timestamp_s);
            }
        }
    }

    fn add_cosignature(&self, published: &Published, cosignature: Cosignature) {
        let Ok(mut signed) = SignedCheckpoint::parse(&published.note) else {
            return;
        };
        if let Err(error) = signed.add_signature(cosignature.signature) {
            tracing::warn!(%error, "a cosignature does not fit into the checkpoint");
            return;
        }
        let note = signed.to_text();
        self.tell(&note);
        self.show(Published { note, ..published.clone() });
    }

    async fn take(&self, note: &str) -> Result<Published, TreeHeadError> {
        let signed = SignedCheckpoint::parse(note).map_err(invalid)?;
        let origin = &signed.checkpoint().origin;
        if *origin != self.keys.origin {
            let (found, own) = (origin.to_string(), self.keys.origin.clone());
            return Err(TreeHeadError::OtherOrigin { found, own });
        }
        if let Err(error) = self.check_remembered(&signed).await {
            if !error.may_pass() {
                self.fail(&error);
            }
            return Err(not_shown(error));
        }
        // The entries that say which keys sign may not be applied here yet.
        self.wait_applied(signed.checkpoint().size).await?;
        let verified = self.check_signed(&signed).await?;
        let checkpoint = signed.checkpoint();
        let own = self.root_at(checkpoint.size).await?;
        if own != checkpoint.root {
            // A node with a wrong tree stops when it applies the agreed tree head.
            return Err(TreeHeadError::OtherRoot {
                size: checkpoint.size,
                own,
                found: checkpoint.root,
            });
        }
        let nodes = self.node_keys(self.key_entries().await)?;
        let ledger = self.ledger_keys(self.key_entries().await)?;
        let known = ledger
            .signing(self.store.applied().last_timestamp_ms)
            .into_iter()
            .chain(nodes.values())
            .chain(self.external.iter().map(ExternalWitness::key));
        let mut signed = shown::with_known_lines(&signed, known, Some(&verified))
            .ok_or_else(|| invalid("the checkpoint has more signatures than fit"))?;
        self.attach_list(&mut signed).await?;
        self.record_shown(checkpoint.size, checkpoint.root).await.map_err(|error| {
            self.unshown.fetch_add(error.may_pass().into(), Ordering::Relaxed);
            not_shown(error)
        })?;
        // Crash here: the tree head is recorded and not shown. The next checkpoint that is shown covers it.
        let published =
            Published { size: checkpoint.size, root: checkpoint.root, note: signed.to_text() };
        self.show(published.clone());
        Ok(published)
    }

    /// Sends a checkpoint to every other node. A node that misses it asks when it needs one.
    fn tell(&self, note: &str) {
        let message = parts(&CheckpointMessage { note: note.to_owned() });
        for id in self.consensus.other_members() {
            let (consensus, message) = (self.consensus.clone(), message.clone());
            spawn(async move {
                let wait = Wait::Deadline(APPLY_WAIT * 2);
                let told = consensus.call(id, Lane::Control, kind::CHECKPOINT, message, wait).await;
                if let Err(error) = told {
                    tracing::debug!(node = id, %error, "a checkpoint was not delivered");
                }
            });
        }
    }

    async fn ask(&self, leader: NodeId) -> Result<(), TreeHeadError> {
        let request = parts(&PublishRequest {
            size: self.wanted_size.load(Ordering::Acquire),
            state: false,
            subject: 0,
        });
        let wait = Wait::Deadline(Duration::from_millis(limits::PUBLISH_WAIT_MS));
        let body = self.consensus.call(leader, Lane::Control, kind::PUBLISH, request, wait).await?;
        let message = CheckpointMessage::decode(body).map_err(invalid)?;
        if message.note.is_empty() {
            return Err(TreeHeadError::NoCheckpoint);
        }
        self.take(&message.note).await.map(drop)
    }

    /// As a follower: asks the leader for a first checkpoint, for those that callers wait for, and for missed ones.
    async fn follow(&self, leader: Option<NodeId>) {
        loop {
            if !self.is_wanted() {
                let woken = tokio::time::timeout(MISSED_INTERVAL, self.wanted.notified()).await;
                if woken.is_ok() || !self.may_have_missed() {
                    continue;
                }
            }
            let before = self.shown_size();
            if let Some(leader) = leader
                && let Err(reason) = self.ask(leader).await
            {
                tracing::debug!(
                    leader,
                    reason = reason.to_string(),
                    "no checkpoint from the leader"
                );
            }
            if self.shown_size() == before && self.is_wanted() {
                tokio::time::sleep(ASK_AGAIN).await;
            }
        }
    }

    /// Whether a caller waits for a larger checkpoint than is shown, or none is shown.
    fn is_wanted(&self) -> bool {
        self.shown_size().is_none_or(|size| size < self.wanted_size.load(Ordering::Acquire))
    }

    fn shown_size(&self) -> Option<u64> {
        self.newest.borrow().as_ref().map(|shown| shown.size.get())
    }
}

/// Why a checkpoint is not shown. A record that cannot be written is logged for the operator.
fn not_shown(error: SignError) -> TreeHeadError {
    if error.may_pass() {
        tracing::warn!(%error, "this node shows no checkpoint before it can record it");
    }
    error.into()
}

fn invalid(problem: impl std::fmt::Display) -> TreeHeadError {
    TreeHeadError::Invalid(problem.to_string())
}

fn open_witnesses(addresses: Vec<WitnessAddress>) -> Vec<ExternalWitness> {
    let mut opened = Vec::with_capacity(addresses.len());
    for address in addresses {
        let name = address.key.name().to_owned();
        match ExternalWitness::new(address) {
            Ok(external) => opened.push(external),
            Err(error) => tracing::error!(witness = name, %error, "cannot ask a witness"),
        }
    }
    opened
}
