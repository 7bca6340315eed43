//! `ConsensusNode` without a `Node` around it: three of them over TCP.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use scribe::{ConsensusNode, LeafIndex};
use scribe_node::cluster::peer::{ConnectionPool, PeerOptions, PeerTimeouts, Security, Server};
use scribe_node::consensus::{ConsensusOptions, PeerAddress, Proposal, ProposalResult, Transport};
use scribe_proof::leaf::{Leaf, commitment};
use scribe_store::ledger::EntriesFrame;
use scribe_store::ledger::batch::BatchBuilder;
use scribe_store::store::Store;
use scribe_store::store::log::options::LogIdentity;
use scribe_store::store::view::options::StoreOptions;
use scribe_store::world::disk::real::RealDisk;
use tokio::net::TcpListener;

use crate::test_cluster::eventually;

struct Peer {
    node: ConsensusNode,
    store: Store,
    server: Server,
    address: PeerAddress,
}

impl Peer {
    async fn start(directory: &Path, node_id: u64) -> Self {
        let cluster_id = [7; 16];
        let (directory, identity) =
            (directory.join(node_id.to_string()), LogIdentity { cluster_id, node_id });
        let (store, _) =
            Store::open(Arc::new(RealDisk), &directory, identity, StoreOptions::default()).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let raft_addr = listener.local_addr().unwrap().to_string();
        let (security, timeouts) = (Security::Plain, PeerTimeouts::default());
        let peers = PeerOptions { cluster_id, node_id, security, timeouts, forward_connections: 1 };
        let transport = Transport::new(Some(ConnectionPool::new(peers.clone())), raft_addr.clone());
        // Long enough that a busy machine holds no election of its own.
        let timers = ConsensusOptions {
            election_timeout_min_ms: 2_000,
            election_timeout_max_ms: 4_000,
            ..ConsensusOptions::default()
        };
        let node = ConsensusNode::start(node_id, store.clone(), timers, transport);
        let node = node.await.unwrap();
        let server = Server::start(listener, peers, Arc::new(node.clone())).await.unwrap();
        Self {
            node,
            store,
            server,
            address: PeerAddress { raft_addr, http_addr: "127.0.0.1:1".to_owned() },
        }
    }

    /// Proposes one entry as the ledger's next.
    async fn write(&self, key: &str) -> ProposalResult {
        let (salt, value) = ([1; 16], b"value");
        let commitment = commitment(&salt, b"", value);
        let leaf = Leaf { timestamp_ms: 1_000, commitment, key: key.as_bytes(), ..Leaf::PUT };
        let mut batch = BatchBuilder::new();
        batch.push(&leaf.encode().unwrap(), Some((&salt, b"", value)));
        let (public, private) = batch.finish();
        let sequencing_term = self.node.health_check().current_term;
        let first_leaf = self.store.applied_size().next_index();
        let frame = EntriesFrame { sequencing_term, first_leaf, count: 1, public, private };
        self.node.client_write(Proposal::Entries(frame)).await
    }

    async fn keys(&self) -> Vec<String> {
        eventually("a read barrier", async || self.node.read_barrier().await.is_ok()).await;
        let entries = self.store.entries(LeafIndex::new(0), 10, 1 << 20).unwrap();
        entries.iter().map(|entry| entry.parsed().unwrap().key.escape_ascii().to_string()).collect()
    }

    async fn stop(self) {
        self.node.shutdown().await.unwrap();
        assert_eq!(self.node.health_check().state, "shutdown");
        self.server.shutdown().await;
        self.store.shutdown();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_grows_to_three_and_two_continue_without_it() {
    let directory = tempfile::tempdir().unwrap();
    let first = Peer::start(directory.path(), 1).await;
    let others = [Peer::start(directory.path(), 2).await, Peer::start(directory.path(), 3).await];

    first.node.initialize(BTreeMap::from([(1, first.address.clone())])).await.unwrap();
    first.node.wait_leading(Duration::from_secs(60)).await.unwrap();
    assert!(matches!(first.write("alone").await, ProposalResult::Applied(_)));

    for other in &others {
        let id = other.node.node_id();
        other.node.register_peer(1, first.address.clone());
        assert_eq!(other.node.peer_address(1), Some(first.address.clone()));
        first.node.add_learner(id, other.address.clone()).await.unwrap();
        assert_eq!(other.keys().await, ["alone"]);
        assert_eq!(other.node.health_check().state, "learner");
    }
    let voters = BTreeSet::from([1, 2, 3]);
    first.node.change_membership(voters.clone(), true).await.unwrap();
    assert!(matches!(first.write("three").await, ProposalResult::Applied(_)));
    assert!(first.node.is_leader());
    for other in &others {
        assert_eq!(other.keys().await, ["alone", "three"]);
        assert_eq!(
            other.node.metrics().membership_config.voter_ids().collect::<BTreeSet<_>>(),
            voters
        );
        assert_eq!((other.node.is_leader(), other.node.current_leader().await), (false, Some(1)));
        assert_eq!(other.write("follower").await, ProposalResult::Refused { leader: Some(1) });
    }

    first.stop().await;
    let leader = || others.iter().find(|other| other.node.is_leader());
    eventually("another node leads", async || leader().is_some()).await;
    let leader = leader().unwrap();
    leader.node.wait_leading(Duration::from_secs(60)).await.unwrap();
    assert!(matches!(leader.write("two").await, ProposalResult::Applied(_)));
    for other in &others {
        assert_eq!(other.keys().await, ["alone", "three", "two"]);
    }
    for other in others {
        other.stop().await;
    }
}
