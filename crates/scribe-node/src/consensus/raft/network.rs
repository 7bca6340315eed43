//! openraft's network: each call becomes a message ([`crate::consensus::peers::messages`]) to a peer.
//!
//! openraft repeats failed calls by itself. A node that runs alone answers every call with `Unreachable`.
//!
//! | failure | openraft's error | openraft then |
//! |---|---|---|
//! | no connection, refused handshake, a peer that has failed | `Unreachable` | waits longer each time |
//! | connection lost during the call | `Network` | retries at once |
//! | no answer in time | `Timeout` | retries at once |

use std::future::Future;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::{BoxStream, Stream, StreamExt as _};
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf, WatchReceiverOf};
use openraft::{Instant as _, OptionalSend, RaftMetrics, ServerState};
use parking_lot::Mutex;
use prost::Message as _;

use super::acknowledged::{Acknowledged, missed_floor};
use super::chain::find_chain;
use super::pipeline::{Outcome, Pipeline, Reply};
use super::state_machine::SnapshotManifest;
use super::type_config::TypeConfig;
use super::voter_logs::VoterLogEnds;
use crate::cluster::address::PeerAddress;
use crate::cluster::messages::MalformedMessage;
use crate::cluster::peer::{CallError, ConnectionPool, Lane, PeerTimeouts, RefusalCode, Wait};
use crate::consensus::addresses::Addresses;
use crate::consensus::peers::messages::{
    self, AppendAbilities, AppendExtras, AppendRange, AppendResponse, kind,
};
use crate::consensus::peers::validator;
use crate::consensus::standing::OlderCopyState;
use crate::ledger::system::NodeId;
use crate::store::log::Log;
use crate::store::segment::format::SealedSegment;
use crate::store::segment::frame::{LogId, LogIndex};

type MetricsWatch = WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>;

#[derive(Clone, Default)]
struct CoreMetrics(Arc<OnceLock<MetricsWatch>>);

impl std::fmt::Debug for CoreMetrics {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("CoreMetrics")
    }
}

/// The connections of this node to its peers.
#[derive(Debug, Clone, Default)]
pub struct Transport {
    /// `None` on a node that runs alone.
    pub pool: Option<ConnectionPool>,
    /// This node's address, sent with each offer of a snapshot.
    pub own_raft_addr: String,
    /// Why this node was removed, as a leader said.
    removed: Arc<Mutex<Option<String>>>,
    /// The Raft core's metrics, once it runs.
    metrics: CoreMetrics,
    pub(crate) standing: OlderCopyState,
}

/// A leader that a majority acknowledged within this time counts as the newest one.
const CONFIRMED_WITHIN: Duration = Duration::from_millis(500);

/// Whether this node leads, and a majority has just confirmed that.
pub(crate) fn is_confirmed_leader(metrics: &RaftMetrics<TypeConfig>) -> bool {
    metrics.state == ServerState::Leader
        && metrics.last_quorum_acked.is_some_and(|acked| acked.elapsed() < CONFIRMED_WITHIN)
}

impl Transport {
    /// With connections, and the address of this node.
    pub fn new(pool: Option<ConnectionPool>, own_raft_addr: String) -> Self {
        Self { pool, own_raft_addr, ..Self::default() }
    }

    pub(crate) fn follow(&self, metrics: MetricsWatch) {
        self.metrics.0.get_or_init(|| metrics);
    }

    /// Why this node exchanges no message of this kind, if so. A node that may not join Raft only asks for and reports a status.
    pub(crate) fn abstention(&self, kind: u8) -> Option<String> {
        if kind == crate::cluster::messages::kind::STATUS {
            return None;
        }
        self.standing.may_join_raft().err().map(|restriction| restriction.to_string())
    }

    /// Longest pause in a call that moves many bytes.
    pub(crate) fn progress(&self) -> Wait {
        Wait::Progress(self.timeouts().progress())
    }

    /// Longest time for a small request.
    pub fn request(&self) -> Wait {
        Wait::Deadline(self.timeouts().request())
    }

    /// How long to wait for the response to a heartbeat or a vote request. openraft accepts one after its own `timeout`.
    pub(crate) fn control_timeout(&self, timeout: Duration) -> Duration {
        timeout.max(self.timeouts().request())
    }

    fn timeouts(&self) -> PeerTimeouts {
        let pool = self.pool.as_ref();
        pool.map_or_else(PeerTimeouts::default, |pool| pool.timeouts().clone())
    }

    /// Why this node is not a member any more, once a leader has said so.
    pub fn removed(&self) -> Option<String> {
        self.removed.lock().clone()
    }

    /// A leader has sent entries, so this node is a member: the removal was not committed.
    pub(crate) fn heard_leader(&self) {
        *self.removed.lock() = None;
    }

    /// Notes whether an error says that this node was removed, and logs it once. A confirmed leader knows better: the peer
    /// is then an older copy that does not know this node.
    pub(crate) fn note_removal(&self, error: CallError) -> CallError {
        if let CallError::Refused { code: RefusalCode::Removed, text } = &error
            && !self
                .metrics
                .0
                .get()
                .is_some_and(|metrics| is_confirmed_leader(&metrics.borrow_watched()))
            && self.removed.lock().replace(text.clone()).is_none()
        {
            tracing::error!(reason = text, "this node was removed from the cluster");
        }
        error
    }
}

/// Makes one [`Network`] for each peer and purpose, so that a large append never holds up a heartbeat.
#[derive(Debug, Clone)]
pub struct NetworkFactory {
    node_id: NodeId,
    transport: Transport,
    addresses: Addresses,
    log: Log,
    acknowledged: Acknowledged,
    voter_log_ends: VoterLogEnds,
}

/// The connection to one peer for one purpose.
#[derive(Debug, Clone)]
pub struct Network {
    factory: NetworkFactory,
    target: NodeId,
    address: PeerAddress,
    lane: Lane,
}

impl NetworkFactory {
    pub(crate) fn new(
        node_id: NodeId,
        transport: Transport,
        addresses: Addresses,
        log: Log,
    ) -> Self {
        Self {
            node_id,
            transport,
            addresses,
            log,
            acknowledged: Acknowledged::default(),
            voter_log_ends: VoterLogEnds::default(),
        }
    }

    pub(crate) fn acknowledged(&self) -> Acknowledged {
        self.acknowledged.clone()
    }

    fn network(&self, target: NodeId, node: &PeerAddress, lane: Lane) -> Network {
        Network { factory: self.clone(), target, address: node.clone(), lane }
    }
}

impl RaftNetworkFactory<TypeConfig> for NetworkFactory {
    type Network = Network;

    async fn new_client(&mut self, target: NodeId, node: &PeerAddress) -> Network {
        self.network(target, node, Lane::Replication)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &PeerAddress) -> Network {
        self.network(target, node, Lane::Control)
    }

    async fn new_snapshot_client(&mut self, target: NodeId, node: &PeerAddress) -> Network {
        self.network(target, node, Lane::Bulk)
    }
}

/// A first append up to this length is sent as it is: to leave entries out could cost a round trip, and would save little.
const PROBE_BYTES_MAX: usize = 4_096;

/// A new leader searches for the end of a follower's log with appends of megabytes, which the follower mostly has. A follower
/// that has the last entry of the earlier terms has them all.
fn without_earlier_terms(
    request: &AppendEntriesRequest<TypeConfig>,
    bytes: usize,
) -> Option<AppendEntriesRequest<TypeConfig>> {
    if bytes <= PROBE_BYTES_MAX {
        return None;
    }
    let term = request.vote.leader_id.term;
    let count = request.entries.partition_point(|entry| entry.log_id.leader_id.term < term);
    let (earlier, own) = request.entries.split_at(count);
    let prev_log_id = Some(earlier.last()?.log_id);
    Some(AppendEntriesRequest { prev_log_id, entries: own.to_vec(), ..*request })
}

enum Failure {
    Call(CallError),
    Malformed(MalformedMessage),
}

impl From<MalformedMessage> for Failure {
    fn from(error: MalformedMessage) -> Self {
        Self::Malformed(error)
    }
}

impl Network {
    async fn call(
        &self,
        lane: Lane,
        kind: u8,
        parts: Vec<Bytes>,
        wait: Wait,
    ) -> Result<Bytes, Failure> {
        let Some(pool) = &self.factory.transport.pool else {
            return Err(Failure::Call(CallError::Unreachable {
                text: "this node runs alone".to_owned(),
            }));
        };
        if let Some(text) = self.factory.transport.abstention(kind) {
            return Err(Failure::Call(CallError::Unreachable { text }));
        }
        // openraft keeps the address that the peer had when this `Network` was made.
        let known = self.factory.addresses.get(self.target);
        let address = known.map_or_else(|| self.address.raft_addr.clone(), |known| known.raft_addr);
        pool.call(self.target, &address, lane, kind, parts, wait)
            .await
            .map_err(|error| Failure::Call(self.factory.transport.note_removal(error)))
    }

    /// Offers the last page of a list of segments. The peer asks for the earlier pages that it needs.
    async fn offer_snapshot(
        &self,
        vote: &VoteOf<TypeConfig>,
        segments: &[SealedSegment],
    ) -> Result<Bytes, Failure> {
        let transport = &self.factory.transport;
        let earlier = segments.len().saturating_sub(messages::SNAPSHOT_PAGE_SEGMENTS);
        let kind = if earlier > 0 { kind::SNAPSHOT_END } else { kind::SNAPSHOT };
        let last_page = &segments[earlier..];
        let parts = messages::encode_snapshot_offer(vote, &transport.own_raft_addr, last_page);
        // Meanwhile the peer fetches segments and reports progress.
        self.call(Lane::Bulk, kind, parts, transport.progress()).await
    }

    /// Checks the vote in an answer. A bad one makes the whole answer malformed.
    fn check_vote(
        &self,
        found: &VoteOf<TypeConfig>,
        own: VoteOf<TypeConfig>,
    ) -> Result<(), Failure> {
        // A later vote in this node's own name would make it lead without an election.
        let own_name = found.leader_id.voted_for == self.factory.node_id && found > &own;
        if validator::is_plausible_term(found.leader_id.term, own.leader_id.term) && !own_name {
            return Ok(());
        }
        let text =
            format!("term {} in an answer to term {}", found.leader_id.term, own.leader_id.term);
        Err(Failure::Malformed(MalformedMessage(text)))
    }

    fn error(&self, failure: Failure, action: RPCTypes, timeout: Duration) -> RPCError<TypeConfig> {
        let failure = match failure {
            Failure::Call(failure) => failure,
            // A peer with another wire format will not change it soon.
            Failure::Malformed(error) => {
                let error = io::Error::new(io::ErrorKind::InvalidData, error);
                return RPCError::Unreachable(Unreachable::new(&error));
            }
        };
        match failure {
            CallError::TimedOut => RPCError::Timeout(Timeout {
                action,
                id: self.factory.node_id,
                target: self.target,
                timeout,
            }),
            CallError::Lost { .. } => RPCError::Network(NetworkError::from_string(failure)),
            CallError::Unreachable { .. }
            | CallError::Refused { .. }
            | CallError::Remote { .. } => {
                let text = format!("node {}: {failure}", self.target);
                RPCError::Unreachable(Unreachable::from_string(text))
            }
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Network {
    type SnapshotData = SnapshotManifest;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let parts = self.encode(&request);
        Ok(self.append(request, parts, option.hard_ttl(), false).await?.result)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Outcome>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let (this, timeout): (&'s Self, _) = (self, option.hard_ttl());
        let mut is_first = true;
        let results = Pipeline::new(input, move |request, overlaps| {
            let parts = this.encode(&request);
            let bytes = parts.iter().map(Bytes::len).sum();
            match std::mem::take(&mut is_first) && this.lane == Lane::Replication {
                true => (bytes, this.probe(request, bytes, timeout).boxed()),
                false => (bytes, this.append(request, parts, timeout, overlaps).boxed()),
            }
        });
        std::future::ready(Ok(results.boxed())).boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let response = self.call_vote(kind::VOTE, &request, option.hard_ttl()).await?;
        if response.vote_granted
            && let Some(last) = &response.last_log_id
        {
            self.factory.voter_log_ends.note(self.target, super::log_store::to_store_id(last));
        }
        Ok(response)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call_vote(kind::PRE_VOTE, &request, option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotManifest>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        if snapshot.snapshot.meta().ok().as_ref() != Some(&snapshot.meta) {
            // Only the list of segments is sent.
            let text = "a snapshot without segments cannot be sent".to_owned();
            return Err(StreamingError::Unreachable(Unreachable::from_string(text)));
        }
        let floor =
            self.factory.acknowledged.floor_before_sending(self.target, vote.leader_id.term, None);
        self.check_floor(vote, floor).await?;
        let call = self.offer_snapshot(&vote, &snapshot.snapshot.segments);
        let answer = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            answer = call => answer,
        };
        answer
            .and_then(|body| Ok(messages::decode_snapshot_answer(&body)?))
            .and_then(|response| {
                self.check_vote(&response.vote, vote)?;
                Ok(response)
            })
            .map_err(|failure| {
                let error = self.error(failure, RPCTypes::InstallSnapshot, option.hard_ttl());
                tracing::warn!(target_node = self.target, %error, "a node did not take a snapshot");
                error.into()
            })
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call(
            Lane::Control,
            kind::TRANSFER,
            messages::encode_transfer_request(&request),
            Wait::Deadline(option.hard_ttl()),
        )
        .await
        .and_then(|body| Ok(messages::decode_transfer_response(&body)?))
        .map_err(|failure| self.error(failure, RPCTypes::TransferLeader, option.hard_ttl()))
    }
}

impl Network {
    /// Sends the first append of a stream, which has so many `bytes`.
    ///
    /// It first tries a request with the same end, but with a beginning that probably suits the follower better.
    async fn probe(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        bytes: usize,
        timeout: Duration,
    ) -> Result<Reply, RPCError<TypeConfig>> {
        let NetworkFactory { voter_log_ends, log, .. } = &self.factory;
        let extended = voter_log_ends.extend(self.target, log, &request, bytes);
        if let Some(attempt) = extended.or_else(|| without_earlier_terms(&request, bytes)) {
            let parts = self.encode_first(&attempt).await;
            // As if it overlapped, so that a conflict is an error, and says nothing about the follower's log.
            match self.append(attempt, parts, timeout, true).await {
                Err(RPCError::Network(_) | RPCError::Unreachable(_)) => {}
                result => return result,
            }
        }
        let parts = self.encode_first(&request).await;
        self.append(request, parts, timeout, false).await
    }

    /// The first append of a stream has the chain CRC of its previous frame even if that takes a read. The later ones continue
    /// the log that the follower has then accepted, and a read would let them overtake each other.
    async fn encode_first(&self, request: &AppendEntriesRequest<TypeConfig>) -> Vec<Bytes> {
        let prev_chain = match request.prev_log_id.as_ref().map(super::log_store::to_store_id) {
            Some(previous) => find_chain(&self.factory.log, previous).await,
            None => None,
        };
        self.encode_with(request, prev_chain)
    }

    fn encode(&self, request: &AppendEntriesRequest<TypeConfig>) -> Vec<Bytes> {
        let previous = request.prev_log_id.as_ref().map(super::log_store::to_store_id);
        self.encode_with(request, previous.and_then(|id| self.factory.log.chain_of(id)))
    }

    fn encode_with(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        prev_chain: Option<u32>,
    ) -> Vec<Bytes> {
        let is_halted = self.factory.transport.standing.may_append().is_err();
        messages::encode_append(request, AppendExtras { prev_chain, is_halted })
    }

    /// Sends one append, encoded as `parts`. It `overlaps` if earlier ones are unanswered.
    ///
    /// A follower must show that it has its floor before it gets entries, and before the core hears of a conflict. Otherwise
    /// the core would fill the log of an older copy up again.
    async fn append(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        parts: Vec<Bytes>,
        timeout: Duration,
        overlaps: bool,
    ) -> Result<Reply, RPCError<TypeConfig>> {
        let (vote, acknowledged) = (request.vote, &self.factory.acknowledged);
        if !request.entries.is_empty() {
            let floor = acknowledged.floor_before_sending(
                self.target,
                vote.leader_id.term,
                request.prev_log_id,
            );
            self.check_floor(vote, floor).await?;
        }
        let reply = self.send_append(request, parts, timeout, overlaps).await?;
        let is_conflict = matches!(reply.result, Err(AppendError::Conflict { .. }));
        self.check_floor(vote, acknowledged.floor_to_check(self.target, is_conflict)).await?;
        Ok(reply)
    }

    /// Fails if the follower lacks the entry `floor`. An empty append asks for it without changing the follower's log.
    async fn check_floor(
        &self,
        vote: VoteOf<TypeConfig>,
        floor: Option<LogId>,
    ) -> Result<(), RPCError<TypeConfig>> {
        let Some(floor) = floor else { return Ok(()) };
        let prev_log_id = Some(super::log_store::to_raft_id(floor));
        let check =
            AppendEntriesRequest { vote, prev_log_id, entries: Vec::new(), leader_commit: None };
        let (parts, control) =
            (self.encode(&check), Network { lane: Lane::Control, ..self.clone() });
        let wait = self.factory.transport.timeouts().request();
        let reply = Box::pin(control.send_append(check, parts, wait, false)).await?;
        if matches!(reply.result, Err(AppendError::Conflict { .. })) {
            let text = self.factory.acknowledged.note_rollback(self.target, floor);
            return Err(RPCError::Unreachable(Unreachable::from_string(text)));
        }
        Ok(())
    }

    async fn send_append(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        parts: Vec<Bytes>,
        timeout: Duration,
        overlaps: bool,
    ) -> Result<Reply, RPCError<TypeConfig>> {
        // Entries have no deadline, because it would never let a large value through.
        let wait = match self.lane {
            Lane::Control => Wait::Deadline(self.factory.transport.control_timeout(timeout)),
            _ => self.factory.transport.progress(),
        };
        // No entries although some were asked for: a sealed entry is damaged. The error lets the core send a
        // snapshot. If the empty append were sent, it would succeed, and the follower would never get the entry.
        let next = request.prev_log_id.map_or(0, |id| id.index + 1);
        if self.lane == Lane::Replication
            && request.entries.is_empty()
            && self.factory.log.is_unreadable(LogIndex(next))
        {
            let text = format!("log entry {next} cannot be read; it is sent as a segment");
            return Err(RPCError::Unreachable(Unreachable::from_string(text)));
        }
        let mut pipelines = false;
        self.call(self.lane, kind::APPEND, parts, wait)
            .await
            .inspect(|body| {
                pipelines = AppendAbilities::decode(&body[..]).is_ok_and(|said| said.pipelines);
            })
            .and_then(|body| Ok(messages::decode_append_response(&body)?))
            .and_then(|response| match &response {
                AppendResponse::HigherVote(vote) => {
                    self.check_vote(vote, request.vote)?;
                    Ok(response)
                }
                // It may have overtaken an earlier append, on a new connection. That says nothing about the follower's log.
                AppendResponse::Conflict if overlaps => {
                    let text = "an append arrived without the one before it".to_owned();
                    Err(Failure::Call(CallError::Lost { text }))
                }
                _ => Ok(response),
            })
            .and_then(|response| {
                let result = response.into_result(AppendRange::of(&request))?;
                let validated =
                    self.factory.acknowledged.validate(self.target, &request, &response);
                validated.map_err(MalformedMessage)?;
                Ok(result)
            })
            .map(|result| Reply { result, pipelines })
            .map_err(|failure| self.error(failure, RPCTypes::AppendEntries, timeout))
    }

    async fn call_vote(
        &self,
        kind: u8,
        request: &VoteRequest<TypeConfig>,
        timeout: Duration,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let acknowledged = &self.factory.acknowledged;
        let floor = acknowledged.floor(self.target);
        self.call(
            Lane::Control,
            kind,
            messages::encode_vote_request(request),
            Wait::Deadline(self.factory.transport.control_timeout(timeout)),
        )
        .await
        .and_then(|body| Ok(messages::decode_vote_response(&body)?))
        .and_then(|response| {
            self.check_vote(&response.vote, request.vote)?;
            match missed_floor(floor, response.last_log_id).filter(|_| response.vote_granted) {
                Some(floor) => {
                    Err(MalformedMessage(acknowledged.note_rollback(self.target, floor)).into())
                }
                None => Ok(response),
            }
        })
        .map_err(|failure| self.error(failure, RPCTypes::Vote, timeout))
    }
}
