//! The façade over openraft. Only this module names openraft.
//!
//! A [`ConsensusNode`] proposes frames, waits for read barriers and changes the membership. It decides nothing about
//! entries: the sequencer makes the frames, [`crate::ledger`] decides what they do.

mod addresses;
pub(crate) mod barrier;
mod contact;
mod departures;
mod election_timer;
mod elections;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod members;
mod metrics;
pub mod peers;
pub(crate) mod raft;
pub(crate) mod remembered;
mod restrictions;
#[cfg(feature = "simulation")]
mod simulated;
pub(crate) mod standing;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use addresses::Addresses;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{
    ChangeMembershipError, ClientWriteError, ForwardToLeader, InitializeError,
    LinearizableReadError, RaftError,
};
use openraft::impls::OneshotResponder;
use openraft::type_config::alias::WriteResponderOf;
use openraft::{ChangeMembers, Config, Raft, RaftMetrics, ReadPolicy, ServerState, SnapshotPolicy};
use tokio::sync::{Mutex, oneshot, watch};

use self::peers::hello_floors::HelloFloors;
use self::raft::acknowledged::Acknowledged;

pub use self::peers::fetch::CatchUp;
pub(crate) use self::peers::fetch::DiskBound;
pub use self::peers::resync::others_can_lead;
pub use self::peers::validator::AnswerError;
use self::peers::validator::HandOver;
pub use self::raft::log_store::LogStore;
pub use self::raft::network::{Network, NetworkFactory, Transport};
pub use self::raft::only_member;
pub use self::raft::state_machine::{SnapshotManifest, StateMachine, replay};
use self::raft::type_config::leader_of;
pub use self::raft::type_config::{AppliedOutcome, Proposal, TypeConfig};
use self::remembered::{Doubts, Resync};
use self::standing::OlderCopyState;
pub use crate::cluster::address::PeerAddress;
pub use crate::ledger::system::NodeId;
use contact::Contact;
use departures::Departed;
use election_timer::Elections;
pub use members::Member;
pub use metrics::{ConsensusMetrics, MembershipConfig};
pub use restrictions::Restriction;
use scribe_proof::index::{LeafIndex, TreeSize};

use crate::cluster::peer::Server;
use crate::store::segment::frame::{LogId, LogIndex};
use crate::store::{Entry, Store};
use crate::world::task::spawn;

/// The log target of openraft.
pub const LOG_TARGET: &str = "openraft";

/// Timers of the Raft core, in milliseconds. The defaults support round trips of up to 300 ms.
#[derive(Debug, Clone, Copy)]
pub struct ConsensusOptions {
    /// Time between two heartbeats of a leader.
    pub heartbeat_interval_ms: u64,
    /// The time that an election gets before another begins. It doubles after a failure.
    pub election_timeout_min_ms: u64,
    /// The lease: so long after a leader's last message no node votes for another one, unless the leader's process is
    /// gone. An election begins when it ends.
    pub election_timeout_max_ms: u64,
    /// How fast this node fetches missing sealed segments; 0 means no limit.
    pub snapshot_bytes_per_second: u64,
}

impl Default for ConsensusOptions {
    fn default() -> Self {
        Self {
            heartbeat_interval_ms: 250,
            // An election begins after 1 s of silence. Even after a split vote, writes go on within 5 s.
            election_timeout_min_ms: 750,
            election_timeout_max_ms: 1_000,
            snapshot_bytes_per_second: 0,
        }
    }
}

impl ConsensusOptions {
    /// The shortest timeout of openraft's own election timer, which is only a fallback for that of `elections.rs`.
    fn fallback_timeout_ms(&self) -> u64 {
        self.election_timeout_min_ms.max(self.election_timeout_max_ms / 10 * 9)
    }

    /// A follower that has answered a younger message gets no heartbeat.
    fn heartbeat_gap_min_ms(&self) -> u64 {
        self.heartbeat_interval_ms * 4 / 5
    }
}

/// The state of a node as it sees itself. It may be stale: show it, and never decide by it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HealthStatus {
    /// This node.
    pub node_id: NodeId,
    /// Whether this node believes it leads.
    pub is_leader: bool,
    /// The leader, as far as this node knows.
    pub current_leader: Option<NodeId>,
    /// `leader`, `follower`, `candidate`, `learner` or `shutdown`.
    pub state: &'static str,
    /// Last log index in this node's log.
    pub last_log_index: Option<LogIndex>,
    /// Last log index this node has applied.
    pub last_applied: Option<LogIndex>,
    /// This node's current term.
    pub current_term: u64,
    /// Why this node can no longer serve, if so.
    pub fatal: Option<String>,
}

/// Whether this node leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leadership {
    /// This node leads `term` and has applied an entry of that term, so everything committed before is applied.
    Leading {
        /// The term.
        term: u64,
    },
    /// Another node leads, or this node does not lead yet.
    Waiting {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The Raft core has stopped.
    Stopped,
}

/// The outcome of a proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProposalResult {
    /// Committed and applied.
    Applied(AppliedOutcome),
    /// Refused before it entered the log: it will never take effect. This node may still lead.
    Refused {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The proposal may or may not take effect.
    Unknown(String),
}

/// Why a call failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConsensusError {
    /// This node does not lead.
    #[error("this node does not lead{}", leader.map_or(String::new(), |id| format!(", node {id} does")))]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// A majority of voters cannot be reached.
    #[error("a majority of voters cannot be reached")]
    NoQuorum,
    /// Another node did not answer.
    #[error("{0}")]
    Unavailable(String),
    /// The change is not allowed now.
    #[error("{0}")]
    Refused(String),
    /// The Raft core has stopped.
    #[error("consensus has stopped: {0}")]
    Stopped(String),
}

type RaftHandle = Raft<TypeConfig, StateMachine>;

/// One node of the Raft group.
#[derive(Clone)]
pub struct ConsensusNode {
    raft: RaftHandle,
    node_id: NodeId,
    leadership: watch::Receiver<Leadership>,
    store: Store,
    transport: Transport,
    addresses: Addresses,
    /// Held while a snapshot is received.
    receiving: Arc<Mutex<()>>,
    catch_up: Arc<CatchUp>,
    contact: Contact,
    elections: Elections,
    hand_over: HandOver,
    departed: Departed,
    doubts: Doubts,
    resync: Resync,
    votes_withheld: Arc<AtomicU64>,
    acknowledged: Acknowledged,
    /// `None` inside a `Node`, which owns the server and the store.
    own_server: Arc<Mutex<Option<Server>>>,
}

impl std::fmt::Debug for ConsensusNode {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("ConsensusNode")
            .field("node_id", &self.node_id)
            .finish_non_exhaustive()
    }
}

impl ConsensusNode {
    /// Reaches a peer at this address until the replicated address changes. Adds no member, and is lost at a restart.
    pub fn register_peer(&self, id: NodeId, address: PeerAddress) {
        self.addresses.believe(id, address);
    }

    /// The state of the Raft core, as this node sees it. May be stale.
    pub fn metrics(&self) -> ConsensusMetrics {
        ConsensusMetrics::of(&self.core_metrics())
    }

    /// Proposes in this node's current term, and waits until the proposal is applied.
    pub async fn client_write(&self, proposal: Proposal) -> ProposalResult {
        self.propose(proposal, self.core_metrics().current_term).await.result().await
    }

    /// This node's address for its peers, with the port that the system chose.
    pub fn raft_addr(&self) -> &str {
        &self.transport.own_raft_addr
    }

    /// The number of entries that this node has applied.
    pub fn applied_size(&self) -> TreeSize {
        self.store.applied_size()
    }

    /// An entry that this node has applied. Call [`Self::read_barrier`] first to see every committed one.
    ///
    /// # Errors
    /// The entry cannot be read.
    pub async fn entry(&self, index: LeafIndex) -> io::Result<Option<Entry>> {
        let store = self.store.clone();
        crate::world::blocking::io(move || store.entry(index)).await
    }

    /// Gives a new group its first membership. Succeeds again with the same members.
    pub async fn initialize(
        &self,
        members: BTreeMap<NodeId, PeerAddress>,
    ) -> Result<(), ConsensusError> {
        match self.raft.initialize(members.clone()).await {
            Ok(()) => Ok(()),
            Err(RaftError::APIError(InitializeError::NotAllowed(not_allowed))) => {
                let metrics = self.raft.metrics().borrow_watched().clone();
                let same = metrics.membership_config.voter_ids().collect::<BTreeSet<_>>()
                    == members.keys().copied().collect::<BTreeSet<_>>();
                if same { Ok(()) } else { Err(ConsensusError::Refused(not_allowed.to_string())) }
            }
            Err(RaftError::APIError(error)) => Err(ConsensusError::Refused(error.to_string())),
            Err(RaftError::Fatal(fatal)) => Err(stopped(fatal)),
        }
    }

    /// Adds a node that receives the log without voting. Returns when the change is committed.
    pub async fn add_learner(
        &self,
        id: NodeId,
        address: PeerAddress,
    ) -> Result<(), ConsensusError> {
        let change = ChangeMembers::AddNodes(BTreeMap::from([(id, address)]));
        self.propose_change(change, true, None).await
    }

    /// Makes exactly `voters` the voters. With `retain`, former voters stay as learners.
    pub async fn change_membership(
        &self,
        voters: BTreeSet<NodeId>,
        retain: bool,
    ) -> Result<(), ConsensusError> {
        if voters.is_empty() {
            return Err(ConsensusError::Refused(
                "a ledger needs at least one voter, found none".to_owned(),
            ));
        }
        self.propose_change(ChangeMembers::ReplaceAllVoters(voters), retain, None).await
    }

    /// The address of a peer: the one this node was told since the peer moved, else the replicated one.
    pub fn peer_address(&self, id: NodeId) -> Option<PeerAddress> {
        self.addresses.get(id)
    }

    /// Whether this node believes it leads. May be stale: never decide a write or a read by it.
    pub fn is_leader(&self) -> bool {
        self.raft.is_leader() && self.may_join_raft().is_ok()
    }

    /// The leader, as far as this node knows. May be stale.
    pub async fn current_leader(&self) -> Option<NodeId> {
        self.raft.current_leader().await
    }

    /// The state of this node, as it sees itself.
    pub fn health_check(&self) -> HealthStatus {
        let mut metrics = self.core_metrics();
        if self.may_join_raft().is_err() && metrics.state != ServerState::Shutdown {
            // The Raft core of a sole voter still believes that it leads.
            (metrics.state, metrics.current_leader) = (ServerState::Learner, None);
        }
        HealthStatus {
            node_id: self.node_id,
            is_leader: metrics.state == ServerState::Leader,
            current_leader: metrics.current_leader,
            state: match metrics.state {
                ServerState::Leader => "leader",
                ServerState::Follower => "follower",
                ServerState::Candidate => "candidate",
                ServerState::Learner => "learner",
                ServerState::Shutdown => "shutdown",
            },
            last_log_index: metrics.last_log_index.map(LogIndex),
            last_applied: metrics.last_applied.map(|id| LogIndex(id.index)),
            current_term: metrics.current_term,
            fatal: metrics.running_state.err().map(|fatal| fatal.to_string()),
        }
    }

    /// Waits until everything committed before the call is applied here, so that a read after it is linearizable. A
    /// follower asks the leader for the log index. One call serves all readers that were waiting when it began.
    pub async fn read_barrier(&self) -> Result<(), ConsensusError> {
        self.wait_read(self.committed_now().await?).await
    }

    /// Waits until this node leads and has applied an entry of its own term.
    pub async fn wait_leading(&self, timeout: Duration) -> Result<u64, ConsensusError> {
        let mut leadership = self.leadership();
        let waited = tokio::time::timeout(timeout, async {
            loop {
                match *leadership.borrow_and_update() {
                    Leadership::Leading { term } => return Ok(term),
                    Leadership::Stopped => {
                        let reason = self.health_check().fatal.unwrap_or_default();
                        return Err(ConsensusError::Stopped(reason));
                    }
                    Leadership::Waiting { .. } => {}
                }
                if leadership.changed().await.is_err() {
                    return Err(ConsensusError::Stopped("consensus has stopped".to_owned()));
                }
            }
        })
        .await;
        waited.unwrap_or(Err(ConsensusError::NoQuorum))
    }

    /// Stops the Raft core. A node that was started by itself also closes its port and its data directory.
    pub async fn shutdown(&self) -> io::Result<()> {
        let stopped = self.raft.shutdown().await;
        if let Some(server) = self.own_server.lock().await.take() {
            server.shutdown().await;
            let store = self.store.clone();
            crate::world::blocking::run(move || store.shutdown())
                .await
                .map_err(io::Error::other)?;
        }
        stopped.map_err(|error| io::Error::other(error.to_string()))
    }
}

#[doc(hidden)]
impl ConsensusNode {
    /// Starts the Raft core over an open store.
    pub(crate) async fn over_store(
        node_id: NodeId,
        store: Store,
        options: ConsensusOptions,
        transport: Transport,
    ) -> Result<Self, ConsensusError> {
        let restoring = store.is_restoring().map_err(stopped)?;
        let config = Config {
            // A log that lost what it acknowledged must not lead.
            enable_elect: !restoring,
            cluster_name: "scribe".to_owned(),
            heartbeat_interval: options.heartbeat_interval_ms,
            heartbeat_min_interval: Some(options.heartbeat_gap_min_ms()),
            election_timeout_min: options.fallback_timeout_ms(),
            election_timeout_max: options.election_timeout_max_ms,
            // Snapshots are lists of sealed segments, and a purge only moves a watermark. This node triggers both.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            install_snapshot_timeout: 60_000,
            max_payload_entries: 256,
            api_channel_size: Some(1_024),
            purge_batch_size: 256,
            enable_pre_vote: Some(true),
            // A leader without a majority stops sending, so that followers it still reaches can elect another.
            quorum_loss_probe_interval: Some(2 * options.election_timeout_max_ms),
            backoff: Some("100ms 200ms 400ms ...5s".to_owned()),
            // `raft::acknowledged` validates first: the core hears only of a shorter log that resyncs. A permission for
            // one answer could be used up by an answer that was on its way.
            allow_log_reversion: Some(true),
            // A restarted leader must stand for election again: the state machine is rebuilt from the log.
            enable_leader_restore: Some(false),
            ..Config::default()
        };
        let config =
            config.validate().map_err(|error| ConsensusError::Refused(error.to_string()))?;
        let log_store = LogStore::new(store.log().clone());
        let state_machine = StateMachine::new(store.clone());
        let addresses = Addresses::default();
        let network =
            NetworkFactory::new(node_id, transport.clone(), addresses.clone(), store.log().clone());
        let acknowledged = network.acknowledged();
        let stored = store.clone();
        let floors = crate::world::blocking::run(move || stored.load_floors()).await;
        for (id, floor) in floors.unwrap_or_default() {
            acknowledged.raise_floor(id, floor);
        }
        let resync = Resync::new(restoring);
        if let Some(pool) = &transport.pool {
            pool.exchange_floors(Arc::new(HelloFloors {
                log: store.log().clone(),
                acknowledged: acknowledged.clone(),
                resync: resync.clone(),
                standing: transport.standing.clone(),
            }));
        }
        let raft = Raft::new(node_id, Arc::new(config), network, log_store, state_machine)
            .await
            .map_err(stopped)?;
        addresses.follow(raft.metrics());
        transport.follow(raft.metrics());
        let leadership = follow_leadership(&raft, transport.pool.is_some(), &transport.standing);
        let node = Self {
            raft,
            node_id,
            leadership,
            store,
            transport,
            addresses,
            receiving: Arc::default(),
            catch_up: Arc::new(CatchUp::new(options.snapshot_bytes_per_second)),
            contact: Contact::new(Duration::from_millis(options.election_timeout_max_ms)),
            elections: Elections::new(
                Duration::from_millis(options.election_timeout_min_ms),
                Duration::from_millis(options.election_timeout_max_ms),
            ),
            hand_over: HandOver::default(),
            departed: Departed::default(),
            doubts: Doubts::default(),
            resync,
            votes_withheld: Arc::default(),
            acknowledged,
            own_server: Arc::default(),
        };
        // If the last vote of a sole voter is its own, openraft has already begun the election.
        if !restoring && node.store.log().vote().is_some_and(|vote| vote.node_id != node_id) {
            // The core may not have published its first metrics yet.
            let is_sole_voter = node.raft.with_raft_state(move |state| {
                state.membership_state.effective().voter_ids().eq([node_id])
            });
            // It need not wait for the lease of the last leader.
            if is_sole_voter.await.map_err(stopped)? {
                node.raft.trigger().elect(false).await.map_err(stopped)?;
            }
        }
        Ok(node)
    }

    /// A copy of the Raft core's metrics.
    pub(crate) fn core_metrics(&self) -> RaftMetrics<TypeConfig> {
        self.raft.metrics().borrow_watched().clone()
    }

    /// Makes [`Self::shutdown`] stop this server, and close the store.
    pub(crate) async fn own(&self, server: Server) {
        *self.own_server.lock().await = Some(server);
    }

    /// Whether this group has a membership.
    pub(crate) async fn is_initialized(&self) -> Result<bool, ConsensusError> {
        self.raft.is_initialized().await.map_err(stopped)
    }

    /// Forgets every address that this node was told: the replicated ones count again.
    pub fn unregister_peers(&self) {
        self.addresses.forget_all();
    }

    /// Addresses that this node was told and that are not replicated yet.
    pub(crate) fn unreplicated_addresses(&self) -> BTreeMap<NodeId, PeerAddress> {
        self.addresses.unreplicated()
    }

    pub(crate) fn acknowledged(&self) -> &Acknowledged {
        &self.acknowledged
    }

    /// Progress of the fetch of missing segments.
    pub fn catch_up(&self) -> &CatchUp {
        &self.catch_up
    }

    /// Requests for a vote, or to lead, that this node refused because its log lost entries.
    pub fn votes_withheld(&self) -> &AtomicU64 {
        &self.votes_withheld
    }

    /// Counters of the connections to each peer.
    pub fn peer_stats(&self) -> Vec<crate::cluster::peer::PeerStats> {
        self.transport
            .pool
            .as_ref()
            .map(crate::cluster::peer::ConnectionPool::stats)
            .unwrap_or_default()
    }

    /// Sets whether this node stands for election when it hears no leader. A node that resyncs never does: call it again
    /// now and then.
    pub(crate) fn stand_for_election(&self, stands: bool) {
        self.elections.set_may_stand(stands);
        self.set_fallback_timer();
    }

    /// Switches openraft's own election timer on or off.
    fn set_fallback_timer(&self) {
        let stands = self.elections.may_stand();
        let is_allowed = self.elections.timer().allows_fallback(tokio::time::Instant::now());
        self.raft.runtime_config().elect(stands && is_allowed && !self.resync.blocks());
    }

    /// Queues a proposal that only the leader of `term` may append. Returns at once. Calls made one after another
    /// enter the log in that order, or not at all.
    pub(crate) async fn propose(&self, proposal: Proposal, term: u64) -> PendingProposal {
        if let Err(restriction) = self.may_append() {
            return PendingProposal { receiver: None, failed: Some(restriction.to_string()) };
        }
        let (responder, receiver) = OneshotResponder::new_pair();
        let responder: WriteResponderOf<TypeConfig> = responder;
        match self.raft.write(proposal).with_leader(leader_of(term)).responder(responder).await {
            Ok(()) => PendingProposal { receiver: Some(receiver), failed: None },
            Err(fatal) => PendingProposal { receiver: None, failed: Some(fatal.to_string()) },
        }
    }

    /// The log id up to which all is committed now. A majority has confirmed the leader that names it.
    pub(crate) async fn committed_now(&self) -> Result<LogId, ConsensusError> {
        match self.read_index().await {
            Err(ConsensusError::NotLeader {
                leader: Some(leader),
                // This node may lead with a lapsed lease: then there is no other leader to ask.
            }) if leader != self.node_id => self.remote_read_index(leader).await,
            other => other,
        }
    }

    /// As [`Self::read_barrier`], but fails unless this node itself led `term` throughout. Then what it decided from
    /// its own applied state before the call was true.
    pub(crate) async fn leader_barrier(&self, term: u64) -> Result<(), ConsensusError> {
        let read = self.read_index().await?;
        if read.term != term {
            return Err(ConsensusError::NotLeader { leader: None });
        }
        self.wait_read(read).await
    }

    /// As leader: the log id that a read that begins now must wait for.
    async fn read_index(&self) -> Result<LogId, ConsensusError> {
        if let Err(restriction) = self.may_join_raft() {
            return Err(ConsensusError::Refused(restriction.to_string()));
        }
        match self.raft.get_read_log_id(ReadPolicy::ReadIndex).await {
            Ok((read, _)) => Ok(raft::log_store::to_store_id(read.log_id())),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(ConsensusError::NotLeader { leader: forward.leader_id })
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(ConsensusError::NoQuorum)
            }
            Err(RaftError::Fatal(fatal)) => Err(stopped(fatal)),
        }
    }

    /// Waits until this node has applied what a read needs. Compares the term first: the entry `read` may have been
    /// lost with its leader, but a later term's entries follow everything committed in that term.
    async fn wait_read(&self, read: LogId) -> Result<(), ConsensusError> {
        let mut applied = self.store.watch_applied();
        let reached = applied.wait_for(|applied| {
            applied.last_log_id.is_some_and(|id| (id.term, id.index) >= (read.term, read.index))
        });
        match reached.await {
            Ok(_) => Ok(()),
            Err(_) => Err(ConsensusError::Stopped("the store is closed".to_owned())),
        }
    }

    /// Asks the Raft core to hand leadership to `to`, and does not wait: follow [`Self::leadership`].
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), ConsensusError> {
        if to == self.node_id {
            return Err(ConsensusError::Refused(format!(
                "node {to} cannot hand leadership to itself"
            )));
        }
        let voters: Vec<NodeId> = self.core_metrics().membership_config.voter_ids().collect();
        if !voters.contains(&to) {
            return Err(ConsensusError::Refused(format!(
                "only a voter can lead, and node {to} is not one; voters are {voters:?}"
            )));
        }
        // First: the other node's call for an election may come before this function returns.
        self.hand_over.note(self.core_metrics().current_term, to);
        self.elections.timer().hand_over(tokio::time::Instant::now());
        self.set_fallback_timer();
        self.raft.trigger().transfer_leader(to).await.map_err(stopped)
    }

    /// Tells the Raft core that followers get log entries up to `index` as sealed segments only. Deletes nothing. The
    /// core purges only what a snapshot covers, so this makes one first.
    pub(crate) async fn purge_log(&self, index: LogIndex) -> Result<(), ConsensusError> {
        self.raft.trigger().snapshot().await.map_err(stopped)?;
        self.raft.trigger().purge_log(index.0).await.map_err(stopped)
    }

    /// How long a candidate waits for a vote, which takes the voter two syncs.
    pub(crate) fn vote_timeout(&self) -> Duration {
        self.transport
            .control_timeout(Duration::from_millis(self.raft.config().election_timeout_min))
    }

    /// Follows whether this node leads.
    pub(crate) fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Resolves once this node has known for `grace` that `leader` does not lead any more: its answer may never come.
    pub async fn superseded(&self, leader: NodeId, grace: Duration) {
        let own = self.node_id;
        let is_other = |now: &Leadership| match now {
            Leadership::Leading { .. } => leader != own,
            Leadership::Waiting { leader: known } => known.is_some_and(|known| known != leader),
            Leadership::Stopped => true,
        };
        let mut leadership = self.leadership();
        while leadership.wait_for(is_other).await.is_ok() {
            tokio::time::sleep(grace).await;
            // This node may know less than the caller, and see its mistake after the pause.
            if is_other(&leadership.borrow()) {
                return;
            }
        }
    }

    /// Resolves with the reason when the Raft core has stopped: a failed sync, a diverged tree.
    pub async fn fatal(&self) -> String {
        let (mut metrics, mut leadership) = (self.raft.metrics(), self.leadership());
        loop {
            if let Err(fatal) = &metrics.borrow_and_update().running_state {
                return fatal.to_string();
            }
            // The metrics change with every frame, and the caller may have a thread of its own to wake.
            let stopped = leadership.wait_for(|now| *now == Leadership::Stopped);
            drop(tokio::time::timeout(Duration::from_millis(100), stopped).await);
            if metrics.changed().await.is_err() {
                return "consensus has stopped".to_owned();
            }
        }
    }
}

/// A proposal that waits for its result.
#[derive(Debug)]
pub struct PendingProposal {
    receiver: Option<oneshot::Receiver<openraft::raft::ClientWriteResult<TypeConfig>>>,
    failed: Option<String>,
}

impl PendingProposal {
    /// Waits for the result. Safe to cancel and call again.
    pub async fn result(&mut self) -> ProposalResult {
        let Some(receiver) = &mut self.receiver else {
            return ProposalResult::Unknown(self.failed.clone().unwrap_or_default());
        };
        match receiver.await {
            Ok(Ok(response)) => ProposalResult::Applied(response.data),
            Ok(Err(error)) => result_of_error(error),
            // The core stopped, or a snapshot replaced the entry.
            Err(_) => {
                ProposalResult::Unknown("the proposal was dropped without an answer".to_owned())
            }
        }
    }
}

/// Follows only leadership in the core's metrics. Most metrics change with every entry, so they are watched only
/// until a new leader has applied the first entry of its term.
fn follow_leadership(
    raft: &RaftHandle,
    is_member: bool,
    standing: &OlderCopyState,
) -> watch::Receiver<Leadership> {
    let mut lost_entries = standing.watch_lost_entries();
    let mut metrics = raft.metrics();
    let mut server = raft.server_metrics();
    let (sender, receiver) = watch::channel(leadership_of(&metrics.borrow_watched()));
    spawn(async move {
        let mut logged = None;
        loop {
            // The core sends its server metrics before the complete ones, so the former decide.
            let (state, term, leader) = {
                let server = server.borrow_and_update();
                (server.state, server.vote.leader_id.term, server.current_leader)
            };
            if is_member
                && let Some(leader) = leader
                && logged.replace(term) != Some(term)
            {
                tracing::info!(leader, term, "a leader is elected");
            }
            let now = {
                let metrics = metrics.borrow_and_update();
                match leadership_of(&metrics) {
                    Leadership::Stopped => Leadership::Stopped,
                    _ if lost_entries.borrow_and_update().is_some() => {
                        Leadership::Waiting { leader: None }
                    }
                    Leadership::Leading { term: led }
                        if state != ServerState::Leader || led != term =>
                    {
                        Leadership::Waiting { leader: leader.filter(|id| *id != metrics.id) }
                    }
                    other => other,
                }
            };
            sender.send_if_modified(|last| std::mem::replace(last, now) != now);
            let alive = match now {
                Leadership::Stopped => return,
                Leadership::Leading { .. } => tokio::select! {
                    changed = server.changed() => changed.is_ok(),
                    Ok(()) = lost_entries.changed() => true,
                    () = sender.closed() => return,
                },
                Leadership::Waiting { .. } => tokio::select! {
                    changed = metrics.changed() => changed.is_ok(),
                    changed = server.changed() => changed.is_ok(),
                    Ok(()) = lost_entries.changed() => true,
                    () = sender.closed() => return,
                },
            };
            if !alive {
                sender.send_replace(Leadership::Stopped);
                return;
            }
        }
    });
    receiver
}

fn leadership_of(metrics: &RaftMetrics<TypeConfig>) -> Leadership {
    if metrics.running_state.is_err() || metrics.state == ServerState::Shutdown {
        return Leadership::Stopped;
    }
    let term = metrics.current_term;
    let settled = metrics.last_applied.is_some_and(|id| id.leader_id.term == term);
    if metrics.state == ServerState::Leader && settled {
        Leadership::Leading { term }
    } else {
        Leadership::Waiting { leader: metrics.current_leader.filter(|id| *id != metrics.id) }
    }
}

fn result_of_error(error: ClientWriteError<TypeConfig>) -> ProposalResult {
    match error {
        ClientWriteError::ForwardToLeader(forward) => {
            ProposalResult::Refused { leader: forward.leader_id }
        }
        // Another leader's log replaced the entry in this node's log. The entry may still be committed.
        ClientWriteError::LogEntryDiscarded(ForwardToLeader { leader_id, .. }) => {
            ProposalResult::Unknown(format!(
                "leadership changed before it was answered, leader now {leader_id:?}"
            ))
        }
        other => ProposalResult::Unknown(other.to_string()),
    }
}

fn write_error(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> ConsensusError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            ConsensusError::NotLeader {
                leader: forward.leader_id,
            }
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::UncommittedLeaderLog(_),
        )) => ConsensusError::Unavailable(members::NO_COMMIT_YET.to_owned()),
        // Two administrators at once: the second one waits.
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_),
        )) => {
            ConsensusError::Unavailable("another change of the membership is under way".to_owned())
        }
        RaftError::APIError(
            ClientWriteError::LogEntryDiscarded(_) | ClientWriteError::PreconditionFailed(_),
        ) => ConsensusError::Unavailable(
            "the membership or leadership has just changed: the change may or may not have been made"
                .to_owned(),
        ),
        RaftError::APIError(error) => ConsensusError::Refused(error.to_string()),
        RaftError::Fatal(fatal) => stopped(fatal),
    }
}

fn stopped(cause: impl std::fmt::Display) -> ConsensusError {
    ConsensusError::Stopped(cause.to_string())
}
