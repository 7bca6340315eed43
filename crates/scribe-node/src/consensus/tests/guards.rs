//! What we rely on in openraft, and our checks around it (decision 1). Node 1 is real, and the test plays its peers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use openraft::network::{RPCOption, RaftNetworkFactory as _, RaftNetworkV2 as _};
use openraft::raft::{AppendEntriesRequest, VoteResponse};
use openraft::storage::RaftLogStorage as _;
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{EntryPayload, Membership, RaftSnapshotBuilder as _};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::{a_leader, a_long_log, append, apply, entries_proposal, entry, open, open_small};
use crate::cluster::messages::code;
use crate::cluster::peer::{
    CallError, ConnectionPool, Handler, Lane, PeerOptions, PeerTimeouts, RefusalCode, RemoteError,
    Request, Response, Security, Server, Wait,
};
use crate::consensus::peers::messages::{self, AppendAbilities, AppendResponse, kind};
use crate::consensus::raft::log_store::to_raft_id;
use crate::consensus::raft::network::NetworkFactory;
use crate::consensus::{
    ConsensusError, ConsensusNode, ConsensusOptions, LogStore, NodeId, PeerAddress, Proposal,
    ProposalResult, StateMachine, Transport, TypeConfig,
};
use crate::limits;
use crate::store::Store;
use crate::store::log::Flushed;
use crate::store::segment::frame::LogId;
use crate::world::net::TcpListener;

const TIMEOUT: Duration = Duration::from_secs(30);

type Vote = VoteOf<TypeConfig>;
type Append = AppendEntriesRequest<TypeConfig>;

fn id(term: u64, index: u64) -> Option<LogIdOf<TypeConfig>> {
    Some(to_raft_id(LogId::new(term, index)))
}

fn peer_options(node_id: NodeId) -> PeerOptions {
    PeerOptions {
        cluster_id: [7; 16],
        node_id,
        security: Security::Plain,
        timeouts: PeerTimeouts::default(),
        forward_connections: 1,
    }
}

/// The connections of node 1.
fn transport() -> Transport {
    Transport::new(Some(ConnectionPool::new(peer_options(1))), String::new())
}

async fn serve(node_id: NodeId, handler: impl Handler) -> (Server, PeerAddress) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let raft_addr = listener.local_addr().unwrap().to_string();
    let server = Server::start(listener, peer_options(node_id), Arc::new(handler), None).unwrap();
    (server, PeerAddress { raft_addr, http_addr: String::new() })
}

/// Starts node 1. It holds no election unless the test asks for one.
async fn start(store: &Store, transport: Transport) -> ConsensusNode {
    let options = ConsensusOptions {
        election_timeout_min_ms: 600_000,
        election_timeout_max_ms: 1_200_000,
        ..ConsensusOptions::default()
    };
    ConsensusNode::over_store(1, store.clone(), options, transport).await.unwrap()
}

/// Gives a new store a committed membership: node 1 and these peers vote.
async fn commit_voters(store: &Store, peers: &[(NodeId, &PeerAddress)]) {
    let mut nodes = BTreeMap::from([(1, PeerAddress::default())]);
    nodes.extend(peers.iter().map(|(node_id, address)| (*node_id, (*address).clone())));
    let voters: BTreeSet<NodeId> = nodes.keys().copied().collect();
    let members = Membership::new(vec![voters], nodes).unwrap();
    let entries = vec![entry(0, 0, EntryPayload::Membership(members))];
    append(&mut LogStore::new(store.log().clone()), entries.clone()).await;
    apply(&mut StateMachine::new(store.clone()), entries).await.unwrap();
}

async fn wait_applied(store: &Store, last: Option<LogIdOf<TypeConfig>>) {
    let mut applied = store.watch_applied();
    let reached = applied.wait_for(|applied| applied.last_log_id.map(to_raft_id) >= last);
    timeout(TIMEOUT, reached).await.expect("committed entries are applied").unwrap();
}

/// A peer that responds after `delay` with what `respond` makes of a request. For `None`, it responds "not now".
struct MockPeer<F> {
    delay: Duration,
    respond: F,
}

impl<F> Handler for MockPeer<F>
where
    F: Fn(Request) -> Option<Vec<Bytes>> + Send + Sync + 'static,
{
    fn admit(&self, _: NodeId) -> Result<(), (RefusalCode, String)> {
        Ok(())
    }

    fn handle(&self, request: Request) -> BoxFuture<'static, Result<Response, RemoteError>> {
        let delay = self.delay;
        let parts = (self.respond)(request);
        Box::pin(async move {
            tokio::time::sleep(delay).await;
            let not_now = RemoteError { code: code::UNAVAILABLE, text: "not now".to_owned() };
            parts.map(|parts| Response { parts }).ok_or(not_now)
        })
    }

    fn body_length_max(&self, _: Lane, _: u8) -> usize {
        limits::MIB
    }
}

fn success() -> Vec<Bytes> {
    let mut parts = messages::encode_append_response(&AppendResponse::Success);
    parts.extend(messages::parts(&AppendAbilities { pipelines: true }));
    parts
}

fn vote_response(vote: Vote, granted: bool) -> Vec<Bytes> {
    messages::encode_vote_response(&VoteResponse::<TypeConfig>::new(vote, None, granted))
}

/// Node 1 behind its peer server, and the connections of node 2 to it.
struct Follower {
    node: ConsensusNode,
    server: Server,
    address: PeerAddress,
    leader_pool: ConnectionPool,
}

impl Follower {
    async fn start(store: &Store) -> Self {
        let node = start(store, Transport::default()).await;
        let (server, address) = serve(1, node.clone()).await;
        Self { node, server, address, leader_pool: ConnectionPool::new(peer_options(2)) }
    }

    async fn call(&self, lane: Lane, kind: u8, parts: Vec<Bytes>) -> Result<Bytes, CallError> {
        let wait = Wait::Deadline(TIMEOUT);
        self.leader_pool.call(1, &self.address.raft_addr, lane, kind, parts, wait).await
    }

    /// Sends an append of node 2 as the leader of `term`.
    async fn append(
        &self,
        term: u64,
        prev_log_id: Option<LogIdOf<TypeConfig>>,
        entries: Vec<EntryOf<TypeConfig>>,
        leader_commit: Option<LogIdOf<TypeConfig>>,
    ) -> Result<(), CallError> {
        let vote = Vote::new_committed(term, 2);
        let parts = messages::encode_append(
            &Append { vote, prev_log_id, entries, leader_commit },
            Default::default(),
        );
        let body = self.call(Lane::Replication, kind::APPEND, parts).await?;
        assert_eq!(messages::decode_append_response(&body).unwrap(), AppendResponse::Success);
        Ok(())
    }

    async fn stop(self) {
        self.node.shutdown().await.unwrap();
        drop(self.leader_pool);
        self.server.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_applies_no_overwritten_entry_for_a_commit_of_a_later_term() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    let follower = Follower::start(&store).await;
    let has =
        |key: &str| store.latest(key.as_bytes(), store.applied().tree_size).unwrap().is_some();

    // Node 2 leads term 1. Its last entry reaches only this follower, which is no majority.
    let members = Membership::new_with_defaults(vec![BTreeSet::from([1, 2, 3, 4, 5])], []);
    let first = vec![
        entry(1, 0, EntryPayload::Membership(members)),
        entry(1, 1, entries_proposal(1, 0, &["kept"])),
        entry(1, 2, entries_proposal(1, 1, &["overwritten"])),
    ];
    follower.append(1, None, first, id(1, 1)).await.unwrap();

    // Term 2 overwrites that entry on the other nodes. Node 2 leads again in term 3, and its old stream sends the new commit.
    let stale = follower.append(1, id(1, 2), Vec::new(), id(3, 3)).await;
    let committed = follower.node.raft.with_raft_state(|state| state.local_committed().copied());
    wait_applied(&store, committed.await.unwrap()).await;
    assert!(!has("overwritten"), "the follower has applied an entry that was never committed");
    let refused = stale.unwrap_err();
    assert!(matches!(refused, CallError::Remote { .. }), "{refused}");
    assert!(refused.to_string().contains("its commit has term 3"), "{refused}");

    // The sender's next append is taken.
    let second =
        vec![entry(2, 2, entries_proposal(2, 1, &["committed"])), entry(3, 3, EntryPayload::Blank)];
    follower.append(3, id(1, 1), second, id(3, 3)).await.unwrap();
    wait_applied(&store, id(3, 3)).await;
    assert!(has("kept") && has("committed") && !has("overwritten"));
    follower.stop().await;
    store.shutdown();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_stays_until_the_leader_has_committed_in_its_term() {
    // This voter elects node 1 and responds to its heartbeats, but takes no entries.
    let respond = |request: Request| {
        if request.kind == kind::VOTE {
            let vote = messages::decode_vote_request(&request.body).unwrap().request.vote;
            return Some(vote_response(vote, true));
        }
        messages::decode_append(request.body).unwrap().0.entries.is_empty().then(success)
    };
    let (_server, address) = serve(2, MockPeer { delay: Duration::ZERO, respond }).await;
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    commit_voters(&store, &[(2, &address)]).await;
    let node = start(&store, transport()).await;
    node.raft.trigger().elect(false).await.unwrap();
    let waiting = node.raft.wait(Some(TIMEOUT));
    waiting.metrics(|metrics| metrics.last_quorum_acked.is_some(), "a lease").await.unwrap();

    let changes = async {
        tokio::join!(
            node.add_learner(3, address.clone()),
            node.change_membership(BTreeSet::from([1]), true),
            node.set_address(1, address.clone()),
        )
    };
    let results = timeout(TIMEOUT, changes).await;
    assert_eq!(store.log().last(), Some(LogId::new(1, 1)), "only the leader's blank entry");
    let (added, changed, moved) = results.unwrap();
    for result in [added, changed, moved] {
        assert!(matches!(result, Err(ConsensusError::Unavailable(_))), "{result:?}");
    }
    node.shutdown().await.unwrap();
    store.shutdown();
}

/// Sends a follower with these frames the first append of a leader whose log differs from index 4 on, under the same log ids.
async fn meet_reused_term(own_frames: usize, offered: std::ops::Range<usize>) {
    let (own, mut others) = (a_long_log(), a_long_log());
    others[4] = entry(1, 4, entries_proposal(1, 6, &["x", "y"]));
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let store = open_small(directories[0].path());
    append(&mut LogStore::new(store.log().clone()), own[..own_frames].to_vec()).await;
    apply(&mut StateMachine::new(store.clone()), own[..own_frames].to_vec()).await.unwrap();
    store.all_sealed().await;
    let (last, follower) = (store.log().last(), Follower::start(&store).await);

    let (leader, _) = a_leader(directories[1].path(), &others).await;
    let transport = Transport::new(Some(follower.leader_pool.clone()), String::new());
    let mut factory = NetworkFactory::new(2, transport, Default::default(), leader.log().clone());
    let mut network = factory.new_client(1, &follower.address).await;
    let request = Append {
        vote: Vote::new_committed(9, 2),
        prev_log_id: Some(others[offered.start - 1].log_id),
        entries: others[offered].to_vec(),
        leader_commit: None,
    };
    let results = network.stream_append(stream::iter([request]), RPCOption::new(TIMEOUT)).await;
    let error = results.unwrap().next().await.unwrap().unwrap_err().to_string();
    assert!(error.contains("does not follow node 2"), "{error}");
    assert_eq!(store.log().last(), last);
    follower.stop().await;
    store.shutdown();
    leader.shutdown();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_compares_the_frames_that_it_seems_to_have() {
    meet_reused_term(6, 4..9).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_compares_a_previous_frame_that_is_sealed() {
    // It is sealed only on the leader, and then on both nodes.
    meet_reused_term(6, 6..9).await;
    meet_reused_term(12, 6..7).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_that_ends_inside_the_log_holds_up_no_later_entry() {
    let entries = a_long_log();
    let last = entries.last().map(|entry| entry.log_id);
    let leader_directory = tempfile::tempdir().unwrap();
    let (leader, mut leading) = a_leader(leader_directory.path(), &entries).await;
    let built = leading.build_snapshot().await.unwrap();
    assert!(built.meta.last_log_id < last);
    let directory = tempfile::tempdir().unwrap();
    let store = open_small(directory.path());
    let follower = Follower::start(&store).await;

    // The follower gets all entries, but its response is lost. So the leader offers a snapshot.
    follower.append(3, None, entries, None).await.unwrap();
    let vote = Vote::new_committed(3, 2);
    let offer = messages::encode_snapshot_offer(&vote, "", &built.snapshot.segments);
    let body = follower.call(Lane::Bulk, kind::SNAPSHOT, offer).await.unwrap();
    assert_eq!(messages::decode_snapshot_answer(&body).unwrap().vote, vote);
    wait_applied(&store, built.meta.last_log_id).await;

    follower.append(3, last, Vec::new(), last).await.unwrap();
    wait_applied(&store, last).await;
    let size = leader.applied().tree_size;
    assert_eq!(store.root_at(size).unwrap(), leader.root_at(size).unwrap());
    follower.stop().await;
    store.shutdown();
    leader.shutdown();
}

/// Keeps the log's writer from syncing anything further, until the result is dropped.
async fn hold_writer(store: &Store) -> std::sync::mpsc::Sender<()> {
    let ((release, released), (holds, held)) = (std::sync::mpsc::channel(), oneshot::channel());
    let wait = Flushed::new(move |_| {
        holds.send(()).unwrap();
        released.recv().unwrap_err();
    });
    store.log().save_vote(store.log().vote().unwrap(), wait).unwrap();
    held.await.unwrap();
    release
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_of_entries_in_the_log_is_confirmed_only_after_their_sync() {
    let entries = a_long_log();
    let leader_directory = tempfile::tempdir().unwrap();
    let (leader, mut leading) = a_leader(leader_directory.path(), &entries).await;
    let built = leading.build_snapshot().await.unwrap();
    let end = built.meta.last_log_id.unwrap();
    let (synced, unsynced) = entries.split_at(end.index as usize);
    // openraft installs nothing if the follower knows that the entries are committed.
    for committed in [None, Some(end)] {
        let directory = tempfile::tempdir().unwrap();
        let store = open_small(directory.path());
        let follower = Follower::start(&store).await;
        follower.append(3, None, synced.to_vec(), None).await.unwrap();
        let held = hold_writer(&store).await;

        let previous = synced.last().map(|entry| entry.log_id);
        let appended = follower.append(3, previous, unsynced.to_vec(), committed);
        let offered = async {
            let waiting = follower.node.raft.wait(Some(TIMEOUT));
            waiting.log_index_at_least(Some(end.index), "the append").await.unwrap();
            let vote = Vote::new_committed(3, 2);
            let offer = messages::encode_snapshot_offer(&vote, "", &built.snapshot.segments);
            follower.call(Lane::Bulk, kind::SNAPSHOT, offer).await.unwrap();
            store.log().flushed().map(to_raft_id)
        };
        // Time passes here so that a response that does not wait for the sync can arrive.
        let released = tokio::time::sleep(Duration::from_millis(500)).map(|()| drop(held));
        let (appended, flushed, ()) = tokio::join!(appended, offered, released);
        appended.unwrap();
        assert!(flushed >= Some(end), "{flushed:?} with {committed:?} committed");
        follower.stop().await;
        store.shutdown();
    }
    leader.shutdown();
}

/// A voter that grants each vote, and passes each append to the test, which decides when it succeeds.
struct HeldVoter(mpsc::UnboundedSender<HeldAppend>);

struct HeldAppend {
    lane: Lane,
    request: Append,
    release: oneshot::Sender<()>,
}

impl Handler for HeldVoter {
    fn admit(&self, _: NodeId) -> Result<(), (RefusalCode, String)> {
        Ok(())
    }

    fn handle(&self, message: Request) -> BoxFuture<'static, Result<Response, RemoteError>> {
        if message.kind == kind::VOTE {
            let vote = messages::decode_vote_request(&message.body).unwrap().request.vote;
            return Box::pin(std::future::ready(Ok(Response { parts: vote_response(vote, true) })));
        }
        let (release, released) = oneshot::channel();
        let request = messages::decode_append(message.body).unwrap().0;
        drop(self.0.send(HeldAppend { lane: message.lane, request, release }));
        Box::pin(async move {
            message.progress.let_next_begin();
            let not_now = |_| RemoteError { code: code::UNAVAILABLE, text: "not now".to_owned() };
            released.await.map(|()| Response { parts: success() }).map_err(not_now)
        })
    }

    fn body_length_max(&self, _: Lane, _: u8) -> usize {
        limits::MIB
    }
}

/// The next append of the replication stream. The heartbeats before it fail.
async fn next_append(appends: &mut mpsc::UnboundedReceiver<HeldAppend>) -> HeldAppend {
    loop {
        let append = timeout(TIMEOUT, appends.recv()).await.unwrap().unwrap();
        if append.lane == Lane::Replication {
            return append;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_response_confirms_no_read_in_the_name_of_a_later_append() {
    let (sender, mut appends) = mpsc::unbounded_channel();
    let (_server, address) = serve(2, HeldVoter(sender)).await;
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    commit_voters(&store, &[(2, &address)]).await;
    let node = start(&store, transport()).await;
    node.raft.trigger().elect(false).await.unwrap();
    let mut respond_until_committed = async |index| loop {
        let append = next_append(&mut appends).await;
        append.release.send(()).unwrap();
        if append.request.leader_commit == id(1, index) {
            break;
        }
    };
    respond_until_committed(1).await;
    // The first append of a stream travels alone, and the lasting stream may begin only after the first commit.
    drop(node.propose(Proposal::Roll, 1).await);
    respond_until_committed(2).await;

    // Two appends are in flight when the read begins.
    let mut in_flight = Vec::new();
    let mut proposals = Vec::new();
    for _ in 0..2 {
        proposals.push(node.propose(Proposal::Roll, 1).await);
        in_flight.push(next_append(&mut appends).await);
        assert_eq!(in_flight.last().unwrap().request.entries.len(), 1);
    }
    let mut read = Box::pin(node.read_index());
    assert!((&mut read).now_or_never().is_none());
    node.raft.with_raft_state(|_| ()).await.unwrap();

    // The commit of the first is sent in a third append, which ends with the same log ID as the second.
    in_flight.remove(0).release.send(()).unwrap();
    let third = next_append(&mut appends).await;
    assert_eq!((third.request.prev_log_id, third.request.entries.len()), (id(1, 4), 0));
    in_flight.remove(0).release.send(()).unwrap();
    assert!(matches!(proposals[1].result().await, ProposalResult::Applied(_)));
    node.raft.with_raft_state(|_| ()).await.unwrap();
    assert!(
        (&mut read).now_or_never().is_none(),
        "the voter has not responded since the read began"
    );

    drop(third);
    let respond = async {
        while let Some(append) = appends.recv().await {
            let _ = append.release.send(());
        }
    };
    tokio::select! {
        confirmed = timeout(TIMEOUT, read) => drop(confirmed.unwrap().unwrap()),
        () = respond => unreachable!("the voter is running"),
    }
    node.shutdown().await.unwrap();
    store.shutdown();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_append_has_the_entries_that_a_voter_is_missing() {
    // The last entry of the second voter is not in the leader's log.
    for (voter_has, previous, count) in [(id(1, 1), id(1, 1), 3), (id(0, 1), id(1, 3), 1)] {
        let (sender, mut appends) = mpsc::unbounded_channel();
        let respond = move |message: Request| {
            if message.kind == kind::VOTE {
                let vote = messages::decode_vote_request(&message.body).unwrap().request.vote;
                let response = VoteResponse::<TypeConfig>::new(vote, voter_has, true);
                return Some(messages::encode_vote_response(&response));
            }
            if message.lane == Lane::Replication {
                drop(sender.send(messages::decode_append(message.body).unwrap().0));
            }
            Some(success())
        };
        let (_server, address) = serve(2, MockPeer { delay: Duration::ZERO, respond }).await;
        let directory = tempfile::tempdir().unwrap();
        let store = open(directory.path());
        commit_voters(&store, &[(2, &address)]).await;
        let mut log = LogStore::new(store.log().clone());
        log.save_vote(&Vote::new_committed(1, 2)).await.unwrap();
        append(&mut log, (1..=3).map(|index| entry(1, index, EntryPayload::Blank)).collect()).await;
        let node = start(&store, transport()).await;
        node.raft.trigger().elect(false).await.unwrap();

        let first = timeout(TIMEOUT, appends.recv()).await.unwrap().unwrap();
        assert_eq!((first.prev_log_id, first.entries.len()), (previous, count));
        wait_applied(&store, id(2, 4)).await;
        node.shutdown().await.unwrap();
        store.shutdown();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_vote_that_promises_more_waits_for_its_sync() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    let mut log = LogStore::new(store.log().clone());
    log.save_vote(&Vote::new(2, 3)).await.unwrap();
    let held = hold_writer(&store).await;
    for (vote, waits) in [
        (Vote::new_committed(2, 3), false),
        (Vote::new_committed(2, 4), true),
        (Vote::new(3, 3), true),
        (Vote::new_committed(4, 3), true),
    ] {
        assert_eq!(log.save_vote(&vote).now_or_never().is_none(), waits, "{vote}");
    }
    drop(held);
    store.shutdown();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pre_vote_outlasts_a_refusal_that_names_the_last_leader() {
    // Node 3 won term 2, and has restarted since. Node 2 still follows it. Node 1 voted for it, and heard no more.
    let voted = Vote::new(2, 3);
    let refuse = |_: Request| Some(vote_response(Vote::new_committed(2, 3), false));
    let grant = move |request: Request| {
        (request.kind == kind::PRE_VOTE).then(|| vote_response(voted, true))
    };
    let (_second, refusing) = serve(2, MockPeer { delay: Duration::ZERO, respond: refuse }).await;
    let delay = Duration::from_millis(500);
    let (_third, granting) = serve(3, MockPeer { delay, respond: grant }).await;
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    commit_voters(&store, &[(2, &refusing), (3, &granting)]).await;
    LogStore::new(store.log().clone()).save_vote(&voted).await.unwrap();
    let node = start(&store, transport()).await;

    node.raft.trigger().elect(true).await.unwrap();
    let waiting = node.raft.wait(Some(TIMEOUT));
    waiting.metrics(|metrics| metrics.current_term == 3, "an election").await.unwrap();
    node.shutdown().await.unwrap();
    store.shutdown();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sole_voter_leads_after_one_election_whoever_led_before() {
    for last_leader in [1, 2] {
        let directory = tempfile::tempdir().unwrap();
        let store = open(directory.path());
        commit_voters(&store, &[]).await;
        let vote = Vote::new_committed(4, last_leader);
        LogStore::new(store.log().clone()).save_vote(&vote).await.unwrap();
        let node = start(&store, Transport::default()).await;
        assert_eq!(node.wait_leading(TIMEOUT).await, Ok(5), "after node {last_leader}");
        node.shutdown().await.unwrap();
        store.shutdown();
    }
}

#[tokio::test]
async fn call_after_a_dropped_shutdown_fails_without_a_panic() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    let node = start(&store, Transport::default()).await;
    // The runtime has one thread, so the core cannot stop during this one poll.
    assert!(node.shutdown().now_or_never().is_none());
    timeout(TIMEOUT, node.fatal()).await.unwrap();
    assert!(matches!(node.is_initialized().await, Err(ConsensusError::Stopped(_))));
    node.shutdown().await.unwrap();
    store.shutdown();
}
