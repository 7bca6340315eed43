//! [`Node`], the one handle to a running node: start it, write, read, prove, shut it down.
//!
//! It connects the parts (store, consensus, sequencer, publisher, peers) and decides nothing about entries.

mod access;
mod admission;
mod archiving;
mod beginning;
mod caught_up;
mod dependable;
pub mod duties;
mod embedding;
pub(crate) mod erasing;
pub mod error;
mod leading;
mod level;
mod members;
pub mod metrics;
mod opening;
pub mod options;
mod past_time;
mod proving;
pub(crate) mod querying;
mod reading;
mod receipts;
pub mod repair;
pub mod restore;
mod restriction;
mod serving;
mod starting;
pub mod stats;
pub mod status;
mod streams;
mod tiles;
mod waiting;
pub(crate) mod watching;
mod writing;

#[doc(hidden)]
pub use crate::aliases::in_node::*;

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use scribe_proof::hash::Hash;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::key::{SigningKey, VerifierKey};
use scribe_proof::leaf::LeafKind;
use scribe_proof::policy::Policy;
use scribe_proof::rotation::{LedgerKeys, Rotation};
use scribe_proof::tree::{HashReader, ProveError};
use tokio::sync::{oneshot, watch};

pub use self::options::NodeOptions;
use crate::cluster::files::ClusterFiles;
use crate::cluster::peer::{Server, TlsIdentity};
use crate::consensus::barrier::ReadBarrier;
use crate::consensus::{ConsensusError, ConsensusNode, Leadership, NodeId};
use crate::keys::Keys;
use crate::limits;
use crate::publisher::{Publisher, announced};
use crate::sequencer::clock::LedgerTime;
use crate::sequencer::current_rules::CurrentRules;
use crate::sequencer::forward::Forwarder;
use crate::sequencer::{DiskRoom, Preparer, Sequencer, SequencerStats, UnitOutcome};
use crate::store::check::scrub::Scrubber;
use crate::store::lock::DirLock;
use crate::store::log::options::LogStats;
use crate::store::segment::format::SealedSegment;
use crate::store::view::options::OpenReport;
use crate::store::{CheckError, CheckReport, ScanRange, Store, Version};

pub use self::access::AccessError;
pub use self::admission::{AdmitError, Admitted, Purpose};
pub use self::archiving::status::ArchiveStatus;
pub use self::duties::rotation::Rotated;
pub use self::embedding::init_cluster;
pub use self::erasing::{
    ErasureOrder, ErasureProgress, ErasureStats, Holder, Order, OrderError, Ordered,
};
pub use self::proving::answers::Answered;
pub use self::proving::evidence::{EvidencePart, EvidenceRequest};
pub use self::proving::indexes::IndexStatus;
pub use self::proving::search::{Chart, Found, Paging, SearchError};
pub use self::reading::{At, Consistency};
pub use self::stats::RepairStats;
pub use self::stats::ScrubStats;
pub use self::watching::Watch;
pub use crate::store::Entry;
pub use beginning::IMPORTING_FILE;
pub(crate) use beginning::{check_keys, take_over};
pub use leading::HandedOver;
pub use members::{AdminError, Change, MemberStatus};

pub use self::error::ReadError;
pub use crate::access::rules::Writer;
pub use crate::archive::progress::ArchiveError;
pub use crate::consensus::HealthStatus;
pub use crate::ledger::archive::ArchiveFacts;
pub use crate::ledger::level::{Feature, FormatLevel};
pub use crate::publisher::error::PublishError;
pub use crate::publisher::{OutsideStats, Published};
pub use crate::sequencer::error::AppendError;
pub use crate::sequencer::{
    Appended, Condition, ImportedEntry, Operation, Transaction, TransactionAppended, Write,
    WriteKind,
};
pub use crate::store::{Applied, StoredTile};

/// What a ledger says about itself. A client must not trust it before it has a key of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LedgerInfo {
    /// Its name.
    pub origin: String,
    /// Verifier keys: the ledger's newest key, the key it replaces while both sign, the nodes' keys.
    pub verifier_keys: Vec<String>,
    /// A policy that demands the ledger's signature and a majority of the nodes.
    pub policy: String,
    /// The rotations of the ledger's key as signed notes, oldest first.
    pub rotations: Vec<String>,
    /// The nodes' verifier keys, each with the leaf index of the entry that announces it.
    pub announcements: Vec<(String, LeafIndex)>,
}

/// One key of a listing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VersionSummary {
    /// Leaf index of the key's version.
    pub index: LeafIndex,
    /// Put or delete.
    pub kind: LeafKind,
}

/// A running node. A clone is another handle to the same node.
///
/// Most programs need only [`start`](Self::start), [`put`](Self::put), [`get`](Self::get), [`transact`](Self::transact),
/// [`watch`](Self::watch), [`prove`](Self::prove) and [`shutdown`](Self::shutdown). A method that is not async may wait for
/// the disk. A method that takes a `TreeSize` can read half of a transaction. [`read_size`](Self::read_size) returns a size
/// that ends with a whole transaction.
#[derive(Debug, Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

#[derive(Debug)]
pub(crate) struct Inner {
    store: Store,
    consensus: ConsensusNode,
    leadership: watch::Receiver<Leadership>,
    sequencer: Sequencer,
    rules: CurrentRules,
    admission: admission::Admission,
    forwarder: Forwarder,
    publisher: Publisher,
    barrier: ReadBarrier,
    preparer: Preparer,
    keys: Arc<Keys>,
    /// Only one process may sign with the keys of a directory. Released at shutdown.
    key_lock: Mutex<Option<DirLock>>,
    options: NodeOptions,
    open_report: OpenReport,
    archiving: archiving::Archiving,
    disk_room: Arc<DiskRoom>,
    disk: duties::disk::DiskHealth,
    time: LedgerTime,
    clocks: duties::clock::Clocks,
    /// Whether the node is about to stop: it still serves, but should get no new traffic.
    leaving: AtomicBool,
    /// Whether the ledger has an entry.
    begun: AtomicBool,
    /// Why the leader has not made this learner a voter yet.
    no_vote_yet: Mutex<Option<String>>,
    scrub: Arc<ScrubStats>,
    scrubber: Mutex<Option<Scrubber>>,
    repaired: Arc<RepairStats>,
    tasks: duties::tasks::Tasks,
    /// Makes this node a member of a cluster; `None` on a node that runs alone.
    files: Option<ClusterFiles>,
    tls: Option<Arc<TlsIdentity>>,
    raft_server: Mutex<Option<Server>>,
    proofs: proving::Proofs,
    gate: level::Gate,
    erasing: erasing::progress::Erasing,
    time_searches: tokio::sync::Semaphore,
    /// Locked while the ledger's key is rotated. Holds a key that no entry names yet, and the members that have it.
    rotating: tokio::sync::Mutex<Option<(Vec<NodeId>, Arc<SigningKey>)>>,
}

impl Node {
    /// The node of a duty; `None` once it has stopped.
    pub(crate) fn of(inner: &Weak<Inner>) -> Option<Node> {
        inner.upgrade().map(|inner| Node { inner })
    }

    /// Resolves with the reason when the node must stop: a failed sync, a diverged tree, a contradicting signature, a
    /// background task that has panicked.
    pub fn fatal(&self) -> impl Future<Output = String> + Send + 'static {
        let consensus = self.inner.consensus.clone();
        let publisher = self.inner.publisher.clone();
        let sequencer = self.inner.sequencer.clone();
        let panicked = self.inner.tasks.panicked();
        async move {
            tokio::select! {
                Some(reason) = panicked => reason,
                reason = consensus.fatal() => reason,
                () = sequencer.ended() => "the sequencer has ended".to_owned(),
                reason = publisher.failed() => reason,
            }
        }
    }

    /// What opening the data directory found and repaired.
    pub fn open_report(&self) -> &OpenReport {
        &self.inner.open_report
    }

    // Reads. The methods that are not async may wait for the disk. The `read_` methods do so on another thread.

    /// Waits until everything acknowledged before is applied here. Reads at the returned size are linearizable, but not on
    /// a node that follows an archive.
    pub async fn barrier(&self) -> Result<TreeSize, ReadError> {
        if self.follows_archive() {
            // No member can say what was acknowledged.
            return Ok(self.applied_size());
        }
        let began = tokio::time::Instant::now();
        let waited = tokio::time::timeout(REQUEST_TIMEOUT, self.inner.barrier.wait()).await;
        match waited {
            Ok(Ok(())) => {
                self.inner.admission.confirm(began);
                Ok(self.applied_size())
            }
            Ok(Err(ConsensusError::NotLeader { leader })) => Err(ReadError::NotLeader {
                leader: leader
                    .and_then(|id| self.inner.consensus.peer_address(id))
                    .map(|peer| peer.http_addr),
            }),
            Ok(Err(error)) => Err(ReadError::Unavailable(error.to_string())),
            Err(_) => Err(ReadError::Unavailable("a majority did not answer in time".to_owned())),
        }
    }

    /// The tree size applied on this node now. Reads at this size may be stale.
    pub fn applied_size(&self) -> TreeSize {
        self.inner.store.applied_size()
    }

    /// Waits until this node has applied at least `size` leaves.
    pub async fn wait_size(&self, size: TreeSize, timeout: Duration) -> Result<(), ReadError> {
        let mut applied = self.inner.store.watch_applied();
        let reached = async {
            while applied.borrow_and_update().tree_size < size {
                if applied.changed().await.is_err() {
                    return Err(ReadError::Unavailable("the node is shutting down".to_owned()));
                }
            }
            Ok(())
        };
        tokio::time::timeout(timeout, reached).await.unwrap_or_else(|_| {
            Err(ReadError::BeyondTree { asked: size, size: self.applied_size() })
        })
    }

    /// Follows the applied state.
    pub fn watch_applied(&self) -> watch::Receiver<Applied> {
        self.inner.store.watch_applied()
    }

    /// The newest version of a key among the first `at` leaves, which may be a tombstone.
    pub fn latest(&self, key: &[u8], at: TreeSize) -> Result<Option<Entry>, ReadError> {
        self.within(at)?;
        match self.inner.store.latest(key, at)? {
            Some(version) => Ok(Some(self.load(&version)?)),
            None => Ok(None),
        }
    }

    /// As [`Self::latest`]. Waits for the disk on another thread.
    pub async fn read_latest(&self, key: &[u8], at: TreeSize) -> Result<Option<Entry>, ReadError> {
        self.within(at)?;
        let entry = self.inner.store.read_latest(key, at, |_| true).await?;
        Ok(entry.map(Entry::with_value).transpose()?)
    }

    /// As [`Self::version`]. Waits for the disk on another thread.
    pub async fn read_version(
        &self,
        key: &[u8],
        index: LeafIndex,
    ) -> Result<Option<Entry>, ReadError> {
        let below = TreeSize::new(index.get().saturating_add(1));
        let entry =
            self.inner.store.read_latest(key, below, move |found| found.index == index).await?;
        Ok(entry.map(Entry::with_value).transpose()?)
    }

    /// As [`Self::entry`]. Waits for the disk on another thread.
    pub async fn read_entry(&self, index: LeafIndex) -> Result<Option<Entry>, ReadError> {
        Ok(self.inner.store.read_entry(index).await?.map(Entry::with_value).transpose()?)
    }

    /// The version of a key at exactly this leaf index, if the entry there has this key.
    pub fn version(&self, key: &[u8], index: LeafIndex) -> Result<Option<Entry>, ReadError> {
        match self.inner.store.is_version(key, index)? {
            Some(version) => Ok(Some(self.load(&version)?)),
            None => Ok(None),
        }
    }

    /// Versions of a key below tree size `below`, newest first.
    pub fn history(
        &self,
        key: &[u8],
        below: TreeSize,
        limit: usize,
    ) -> Result<Vec<Entry>, ReadError> {
        let versions = self.inner.store.history(key, below, limit)?;
        let entries = scribe_store::internal::read_versions(&self.inner.store, versions);
        entries.map(|entry| Ok(entry?.with_value()?)).collect()
    }

    /// Keys from `start` up to but not including `end`, in byte order, each with its version at tree size `at`.
    pub fn scan(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: TreeSize,
        limit: usize,
    ) -> Result<Vec<(Bytes, VersionSummary)>, ReadError> {
        Ok(self.scan_steps(start, end, at, limit, usize::MAX)?.0)
    }

    /// As [`Self::scan`], but stops after about `steps` keys, also if they are newer than `at`. Returns the key to
    /// continue from, unless the range has ended.
    #[expect(clippy::type_complexity, reason = "the result of `scan`, and a key")]
    pub fn scan_steps(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: TreeSize,
        limit: usize,
        steps: usize,
    ) -> Result<(Vec<(Bytes, VersionSummary)>, Option<Bytes>), ReadError> {
        self.within(at)?;
        let range = ScanRange { start: start.to_vec(), end: end.map(<[u8]>::to_vec) };
        let found = self.inner.store.scan_steps(&range, at, limit, steps)?;
        let keys = found.keys.into_iter().map(|(key, version)| {
            (key, VersionSummary { index: version.index, kind: version.kind })
        });
        Ok((keys.collect(), found.next.map(Bytes::from)))
    }

    /// The entry at a leaf index.
    pub fn entry(&self, index: LeafIndex) -> Result<Option<Entry>, ReadError> {
        Ok(self.inner.store.entry(index)?)
    }

    /// Entries in order from `from`: at most `limit` and `bytes_max`, but at least one.
    pub fn entries(
        &self,
        from: LeafIndex,
        limit: usize,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, ReadError> {
        Ok(self.inner.store.entries(from, limit, bytes_max)?)
    }

    /// Number of leaves with this timestamp or an earlier one.
    pub fn size_at_time(&self, timestamp_ms: u64) -> Result<TreeSize, ReadError> {
        Ok(self.inner.store.size_at_time(timestamp_ms)?)
    }

    fn load(&self, version: &Version) -> Result<Entry, ReadError> {
        Ok(self.inner.store.entry_of(version)?.with_value()?)
    }

    fn within(&self, at: TreeSize) -> Result<(), ReadError> {
        let size = self.applied_size();
        if at > size { Err(ReadError::BeyondTree { asked: at, size }) } else { Ok(()) }
    }

    /// The newest published checkpoint.
    pub fn checkpoint(&self) -> Option<Arc<Published>> {
        self.inner.publisher.newest()
    }

    /// The checkpoint for the receipt of an entry below `size`: the one with the most cosignatures of outside
    /// witnesses, else the newest. `None` if no checkpoint covers the entry.
    pub fn checkpoint_covering(&self, size: TreeSize) -> Option<Arc<Published>> {
        self.inner.publisher.covering(size)
    }

    /// The keys of the configured outside witnesses, with their counters.
    pub fn outside_witnesses(&self) -> impl Iterator<Item = (&VerifierKey, &OutsideStats)> {
        self.inner.publisher.outside()
    }

    /// Waits for a checkpoint that covers `at_least` leaves. Makes one if needed.
    pub async fn publish(&self, at_least: TreeSize) -> Result<Arc<Published>, PublishError> {
        self.inner.publisher.wait(at_least, Duration::from_millis(limits::PUBLISH_WAIT_MS)).await
    }

    /// Leaf hash and inclusion proof of a leaf in the tree of `size` leaves.
    pub fn inclusion(
        &self,
        index: LeafIndex,
        size: TreeSize,
    ) -> Result<(Hash, Vec<Hash>), ReadError> {
        self.within(size)?;
        let proof =
            scribe_proof::inclusion::prove(&self.inner.store, index, size).map_err(proof_error)?;
        let mut leaf = Vec::new();
        HashReader::read(&&self.inner.store, 0, index.get(), 1, &mut leaf)?;
        let leaf_hash = leaf
            .first()
            .copied()
            .ok_or_else(|| ReadError::Damaged(format!("leaf hash {index} is missing")))?;
        Ok((leaf_hash, proof))
    }

    /// Proof that the tree of `new` leaves extends the tree of `old`.
    pub fn consistency(&self, old: TreeSize, new: TreeSize) -> Result<Vec<Hash>, ReadError> {
        self.within(new)?;
        scribe_proof::consistency::prove(&self.inner.store, old, new).map_err(proof_error)
    }

    /// Root hash of the first `size` leaves.
    pub fn root_at(&self, size: TreeSize) -> Result<Hash, ReadError> {
        self.within(size)?;
        Ok(self.inner.store.root_at(size)?)
    }

    /// What the ledger says about itself, with the keys of its voters.
    pub fn ledger(&self) -> LedgerInfo {
        let keys = &self.inner.keys;
        let voters = self.inner.consensus.voters();
        // Unreadable keys are left out: clients have their own policy, and this is only a hint.
        let mut announced =
            announced::announcements(&self.inner.store, &keys.origin).unwrap_or_default();
        announced.retain(|id, _| voters.contains(id));
        let named = self.named_keys();
        let now_ms = self.inner.store.applied().last_timestamp_ms;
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

    /// The ledger's keys, as its entries name them. Before the first entry: the key of the key directory.
    fn named_keys(&self) -> LedgerKeys {
        let keys = &self.inner.keys;
        let named = announced::ledger_keys(&self.inner.store, &keys.origin).unwrap_or_default();
        named.unwrap_or_else(|| LedgerKeys::begin(keys.ledger.first().clone()))
    }

    /// The state of the node, as it sees itself.
    pub fn health(&self) -> HealthStatus {
        self.inner.consensus.health_check()
    }

    /// Whether the node resyncs the end of its log. For the simulation.
    #[cfg(feature = "simulation")]
    pub fn is_restoring(&self) -> bool {
        self.inner.consensus.restoring().is_some()
    }

    /// Last log index, counted from 1, that no crash can take from this node; 0 if none. For the simulation.
    #[cfg(feature = "simulation")]
    pub fn kept_log_index(&self) -> u64 {
        let flushed = self.inner.store.log().flushed();
        let applied = self.inner.store.applied().last_log_id;
        let index = |id: Option<crate::store::segment::frame::LogId>| id.map_or(0, |id| id.index.0);
        index(flushed).min(index(applied))
    }

    /// Term of the vote on this node's disk: it may never vote in an earlier one. For the simulation.
    #[cfg(feature = "simulation")]
    pub fn kept_term(&self) -> u64 {
        self.inner.store.log().vote().map_or(0, |vote| vote.term)
    }

    /// The newest committed membership that this node knows, and whether each member votes. For the simulation.
    #[cfg(feature = "simulation")]
    pub fn committed_members(&self) -> std::collections::BTreeMap<u64, bool> {
        self.inner.consensus.committed_members()
    }

    /// Checks that the node should get traffic. The error says why not.
    pub fn ready(&self) -> Result<(), String> {
        if self.inner.leaving.load(Ordering::Relaxed) {
            return Err("the node is stopping".to_owned());
        }
        if let Some(reason) = self.inner.tasks.panic() {
            return Err(reason);
        }
        if self.follows_archive() {
            self.connected()?;
            return match self.inner.admission.has_caught_up() {
                true => Ok(()),
                false => Err("the archive's entries are not applied yet".to_owned()),
            };
        }
        if let Some(reason) = self.inner.keys.withheld() {
            return Err(reason.to_owned());
        }
        if let Some(reason) = self.inner.time.unsure() {
            return Err(reason.to_string());
        }
        let health = self.health();
        if let Some(fatal) = health.fatal {
            return Err(fatal);
        }
        if let Some(reason) = self.inner.store.log().poisoned() {
            return Err(reason);
        }
        if self.disk_stalled() {
            return Err("the disk finishes no write".to_owned());
        }
        if let Some(removed) = self.inner.consensus.removed() {
            return Err(removed);
        }
        if let Some(reason) = self.inner.consensus.restoring() {
            return Err(reason.to_owned());
        }
        if self.inner.store.index_is_incomplete() {
            return Err("the key index lacks segments and is being completed".to_owned());
        }
        if health.current_leader.is_none() {
            return Err("no leader is known".to_owned());
        }
        self.inner.consensus.in_touch()?;
        if health.current_leader == Some(health.node_id) {
            self.inner.publisher.can_sign()?;
        }
        let last = health.last_log_index.map_or(0, |index| index.0);
        let applied = health.last_applied.map_or(0, |index| index.0);
        let lag = last.saturating_sub(applied);
        if lag > self.inner.options.ready_lag_max {
            return Err(format!(
                "{lag} log entries are not applied yet, at most {} are allowed",
                self.inner.options.ready_lag_max
            ));
        }
        // This function cannot wait for a majority, so it goes by what the node has heard.
        let is_behind = !self.inner.admission.has_caught_up()
            || self.inner.consensus.lag().1 > caught_up::CATCH_UP_TIMEOUT;
        if is_behind && health.current_leader != Some(health.node_id) {
            return Err("it has not caught up with the leader".to_owned());
        }
        Ok(())
    }

    /// Whether the key index is damaged or lacks segments, and is being repaired.
    pub fn index_is_damaged(&self) -> bool {
        *self.inner.store.index_trouble().borrow()
    }

    /// Checks that this node gets new entries.
    ///
    /// # Errors
    /// The node was removed from the cluster or is cut off from it. A copy for reading cannot read the archive.
    pub fn connected(&self) -> Result<(), String> {
        if self.follows_archive() {
            return self.follow_problem().map_or(Ok(()), Err);
        }
        match self.inner.consensus.removed() {
            Some(removed) => Err(removed),
            None => self.inner.consensus.in_touch(),
        }
    }

    /// Whether writes are refused because the disk is nearly full.
    pub fn disk_full(&self) -> bool {
        self.inner.disk_room.is_full()
    }

    fn disk_stalled(&self) -> bool {
        self.inner.disk.is_stalled.load(Ordering::Relaxed)
    }

    /// Counters of the log.
    pub fn log_stats(&self) -> LogStats {
        self.inner.store.log().stats()
    }

    /// Counters of the sequencer.
    pub fn sequencer_stats(&self) -> &SequencerStats {
        self.inner.sequencer.stats()
    }

    /// Bytes of writes that are admitted and not answered.
    pub fn admitted_bytes(&self) -> usize {
        self.inner.sequencer.admitted_bytes()
    }

    /// Number of sealed segments.
    pub fn sealed_segments(&self) -> usize {
        self.inner.store.log().sealed().len()
    }

    /// The sealed segments, oldest first. They are identical on every node.
    pub fn sealed_list(&self) -> Arc<Vec<SealedSegment>> {
        self.inner.store.log().sealed()
    }

    /// Counters of the scrubber.
    pub fn scrub_stats(&self) -> &ScrubStats {
        &self.inner.scrub
    }

    /// Counters of damage and repairs.
    pub fn repair_stats(&self) -> &RepairStats {
        &self.inner.repaired
    }

    /// Free bytes on the data directory's file system.
    pub fn free_bytes(&self) -> u64 {
        self.inner.store.log().free_bytes()
    }

    /// Longest value that this node accepts.
    pub fn value_length_max(&self) -> usize {
        self.inner.options.value_length_max
    }

    /// The consensus handle, for cluster status and administration.
    pub fn consensus(&self) -> &ConsensusNode {
        &self.inner.consensus
    }

    /// Reads everything on disk and checks every hash. `progress` gets the bytes done and the bytes in all.
    pub fn check(&self, progress: impl FnMut(u64, u64)) -> Result<CheckReport, CheckError> {
        // Entries are applied when a majority has them, perhaps before they are on this disk.
        if let Some(applied) = self.inner.store.applied().last_log_id {
            self.inner.store.log().wait_flushed(applied)?;
        }
        self.inner.store.check(progress)
    }
}

/// Longest time to apply the log at start. It holds at most two or three segments, and a disk may be slow.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(limits::REQUEST_TIMEOUT_MS);

async fn outcome(
    receiver: oneshot::Receiver<UnitOutcome>,
) -> Result<crate::sequencer::UnitAppended, AppendError> {
    match tokio::time::timeout(REQUEST_TIMEOUT, receiver).await {
        Ok(Ok(outcome)) => outcome,
        // The deadline passed, or the sequencer ended. The write may still be applied.
        Ok(Err(_)) | Err(_) => Err(AppendError::UnknownOutcome),
    }
}

fn proof_error(error: ProveError<std::io::Error>) -> ReadError {
    match error {
        ProveError::Read(error) => error.into(),
        other => ReadError::Invalid(other.to_string()),
    }
}
