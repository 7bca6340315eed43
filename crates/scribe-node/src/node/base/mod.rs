//! What all components of a node share: its parts, and the few rules that need nothing else.
//!
//! A method without a comment is described at the method of `Node` that has its name. The same goes for the components.

pub mod budget;
pub(crate) mod duty;
pub(crate) mod lease;
pub(crate) mod tasks;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use scribe_proof::hash::Hash;
use scribe_proof::index::{LeafIndex, TreeSize};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use self::duty::Wake;
use super::error::ReadError;
use super::options::NodeOptions;
use crate::access::rules::Rules;
use crate::codec::hex;
use crate::consensus::barrier::ReadBarrier;
use crate::consensus::{ConsensusError, ConsensusNode, Leadership};
use crate::keys::Keys;
use crate::ledger::erasures::Erasures;
use crate::ledger::level::FormatLevel;
use crate::limits;
use crate::publisher::error::PublishError;
use crate::publisher::sorting::Sorting;
use crate::publisher::{Published, Publisher};
use crate::sequencer::clock::LedgerTime;
use crate::sequencer::current_rules::CurrentRules;
use crate::sequencer::error::AppendError;
use crate::sequencer::{Preparer, Sequencer, UnitOutcome};
use crate::store::{Entry, Store};
use crate::world::blocking;
use crate::world::task::spawn;

/// The name of the duty with which a read replica follows its archive.
pub(crate) const FOLLOW: &str = "follow";

/// The parts that all components share.
#[derive(Debug)]
pub struct Base {
    pub(crate) store: Store,
    pub(crate) consensus: ConsensusNode,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) sequencer: Sequencer,
    pub(crate) preparer: Preparer,
    pub(crate) publisher: Publisher,
    pub(crate) barrier: ReadBarrier,
    pub(crate) rules: CurrentRules,
    pub(crate) lease: lease::Lease,
    pub(crate) keys: Arc<Keys>,
    pub(crate) time: LedgerTime,
    pub(crate) tasks: tasks::Tasks,
    pub(crate) options: NodeOptions,
    /// Whether this node has no peers, and no node can join it.
    pub(crate) is_alone: bool,
}

impl Base {
    /// Waits until everything acknowledged before is applied here. Reads at the returned size are linearizable, but not on
    /// a node that follows an archive.
    pub async fn barrier(&self) -> Result<TreeSize, ReadError> {
        if self.is_read_replica() {
            // No member can say what was acknowledged.
            return Ok(self.applied_size());
        }
        let began = tokio::time::Instant::now();
        let waited = tokio::time::timeout(REQUEST_TIMEOUT, self.barrier.wait()).await;
        match waited {
            Ok(Ok(())) => {
                if let Err(restriction) = self.consensus.may_read_latest() {
                    return Err(ReadError::Unavailable(restriction.to_string()));
                }
                self.lease.confirm(began);
                Ok(self.applied_size())
            }
            Ok(Err(ConsensusError::NotLeader { leader })) => Err(ReadError::NotLeader {
                leader: leader
                    .and_then(|id| self.consensus.peer_address(id))
                    .map(|peer| peer.http_addr),
            }),
            Ok(Err(error)) => Err(ReadError::Unavailable(error.to_string())),
            Err(_) => Err(ReadError::Unavailable("a majority did not respond in time".to_owned())),
        }
    }

    /// The tree size applied on this node now. Reads at this size may be stale.
    pub fn applied_size(&self) -> TreeSize {
        self.store.applied_size()
    }

    /// Waits until this node has applied at least `size` leaves.
    pub async fn wait_size(&self, size: TreeSize, timeout: Duration) -> Result<(), ReadError> {
        let mut applied = self.store.watch_applied();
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

    /// As [`crate::node::Node::entry`]. Waits for the disk on another thread.
    pub async fn read_entry(&self, index: LeafIndex) -> Result<Option<Entry>, ReadError> {
        Ok(self.store.read_entry(index).await?.map(Entry::with_value).transpose()?)
    }

    /// Root hash of the first `size` leaves.
    pub fn root_at(&self, size: TreeSize) -> Result<Hash, ReadError> {
        self.within(size)?;
        Ok(self.store.root_at(size)?)
    }

    /// Waits for a checkpoint that covers `at_least` leaves. Makes one if needed.
    pub async fn publish(&self, at_least: TreeSize) -> Result<Arc<Published>, PublishError> {
        self.publisher.wait(at_least, Duration::from_millis(limits::PUBLISH_WAIT_MS)).await
    }

    pub(crate) fn connected(&self) -> Result<(), String> {
        if self.is_read_replica() {
            return self.follow_problem().map_or(Ok(()), Err);
        }
        self.consensus.may_serve().map_err(|restriction| restriction.to_string())?;
        self.consensus.in_touch()
    }

    /// The time by which tokens expire: the later of this machine's and the ledger's, so that no clock that was set back
    /// prolongs them.
    pub fn later_time_ms(&self) -> u64 {
        self.options.world.now_ms().max(self.ledger_time_ms())
    }

    /// The access rules after every entry applied before this call.
    ///
    /// # Errors
    /// An access entry cannot be read.
    pub async fn access(&self) -> Result<Arc<Rules>, ReadError> {
        Ok(self.rules.get().await?)
    }

    pub(crate) fn ledger_time_ms(&self) -> u64 {
        let time = self.time.now_ms();
        time.unwrap_or_else(|| self.options.world.now_ms())
    }

    /// The ledger's format level, as of the last frame that this node has applied.
    pub fn format_level(&self) -> FormatLevel {
        self.store.applied().level
    }

    /// Whether this node follows an archive: it takes no writes, and answers each read as of what it has.
    pub fn is_read_replica(&self) -> bool {
        self.options.follow.is_some()
    }

    /// Reads the erasure entries that this node has applied. `read` must be short, and must not call the node.
    ///
    /// # Errors
    /// The key index is being rebuilt.
    pub fn with_erasures<T>(&self, read: impl FnOnce(&Erasures) -> T) -> Result<T, ReadError> {
        Ok(self.store.with_erasures(read)?)
    }

    pub(crate) fn within(&self, at: TreeSize) -> Result<(), ReadError> {
        let size = self.applied_size();
        if at > size { Err(ReadError::BeyondTree { asked: at, size }) } else { Ok(()) }
    }

    /// Why the archive that this node follows does not go on, if so.
    pub(crate) fn follow_problem(&self) -> Option<String> {
        self.tasks.problem(FOLLOW)
    }

    pub(crate) fn sorting(&self) -> &Arc<Sorting> {
        self.publisher.sorting()
    }

    /// Runs work that waits for the disk, with less priority than requests.
    pub(crate) async fn slowly<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let store = self.store.clone();
        self.sorting()
            .background
            .run(blocking::io(move || work(&store)))
            .await
            .map_err(io::Error::other)?
    }

    /// Waits until a copy of so many bytes, begun at `began`, is within `erase_rate`.
    pub(crate) async fn keep_pace(&self, began: Instant, bytes: u64) {
        let rate = self.options.erase_bytes_per_second;
        if rate > 0 {
            tokio::time::sleep_until(began + Duration::from_secs_f64(bytes as f64 / rate as f64))
                .await;
        }
    }

    pub(crate) fn leading_term(&self) -> Option<u64> {
        match *self.leadership.borrow() {
            Leadership::Leading { term } => Some(term),
            _ => None,
        }
    }

    /// Wakes a duty when this node's role, or its leader, is another than now.
    pub(crate) fn new_leadership(&self) -> Wake {
        let before = *self.leadership.borrow();
        Wake::once(self.leadership.clone(), move |now| *now != before)
    }

    /// With an idempotency key, a write is repeated after an unknown outcome.
    pub(crate) fn random_key(&self) -> String {
        hex(&self.options.world.random::<16>())
    }

    /// Has a checkpoint of `size` leaves made, also if the caller does not wait for it.
    pub(crate) fn publish_soon(self: &Arc<Self>, size: TreeSize) -> JoinHandle<bool> {
        let base = Arc::clone(self);
        spawn(async move { base.publish(size).await.is_ok() })
    }
}

/// Longest time to apply the log at start. It holds at most two or three segments, and a disk may be slow.
pub(crate) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_millis(limits::REQUEST_TIMEOUT_MS);

pub(crate) async fn outcome(
    receiver: oneshot::Receiver<UnitOutcome>,
) -> Result<crate::sequencer::UnitAppended, AppendError> {
    match tokio::time::timeout(REQUEST_TIMEOUT, receiver).await {
        Ok(Ok(outcome)) => outcome,
        // The deadline passed, or the sequencer ended. The write may still be applied.
        Ok(Err(_)) | Err(_) => Err(AppendError::UnknownOutcome),
    }
}
