//! `TestCluster`: several whole nodes in one process, over real sockets with real certificates.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use scribe_node::cluster::files::{ClusterFiles, create_cluster};
use scribe_node::cluster::join::join;
use scribe_node::cluster::peer::{ConnectionPool, PeerOptions, PeerTimeouts, Security};
use scribe_node::consensus::{ConsensusOptions, PeerAddress};
use scribe_node::node::options::{NodeOptions, StartError};
use scribe_node::node::{Change, Node};
use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
pub use scribe_rig::lasting_address as free_address;
use scribe_store::store::view::index::IndexKind;
use scribe_store::world::World;
use scribe_store::world::disk::Disk;
use scribe_store::world::disk::real::RealDisk;
use tempfile::TempDir;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::files::{restore_snapshot, take_snapshot, wait_for_closed_index};
use crate::test_ledger;

/// How long a condition may take to become true.
const PATIENCE: Duration = Duration::from_secs(60);

pub struct TestCluster {
    nodes: BTreeMap<u64, Node>,
    options: BTreeMap<u64, NodeOptions>,
    /// The disk of each node that starts from now on.
    pub disk: Arc<dyn Disk>,
    directory: TempDir,
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        test_ledger::finish(async {
            for node in self.nodes.values() {
                node.shutdown().await;
            }
        });
    }
}

/// Waits until `holds` is true. The test fails with `what` after a minute.
pub async fn eventually(what: &str, holds: impl AsyncFnMut() -> bool) {
    eventually_within(PATIENCE, what, holds).await;
}

/// As [`eventually`], with another limit.
pub async fn eventually_within(
    patience: Duration,
    what: &str,
    mut holds: impl AsyncFnMut() -> bool,
) {
    let deadline = Instant::now() + patience;
    loop {
        let began = Instant::now();
        if holds().await {
            return;
        }
        assert!(Instant::now() < deadline, "never: {what}");
        // A condition that reads an archive or asks each member must leave the processor to the nodes.
        let pause =
            (3 * began.elapsed()).clamp(Duration::from_millis(10), Duration::from_millis(100));
        tokio::time::sleep(pause).await;
    }
}

/// For a test of what happens when a leader's lease ends.
pub fn short_lease(options: &mut NodeOptions) {
    options.consensus.election_timeout_max_ms = 1_000;
}

impl TestCluster {
    /// Starts a cluster of `count` voters and waits until one leads.
    pub async fn new(count: u64) -> Self {
        Self::with(count, |_| {}).await
    }

    /// As [`Self::new`], with changed options.
    pub async fn with(count: u64, change: impl Fn(&mut NodeOptions)) -> Self {
        let cluster = Self::begin(count, change).await;
        cluster.leader().await;
        eventually("every node's key is announced everywhere", async || {
            cluster.nodes.values().all(|node| node.ledger().verifier_keys.len() as u64 == 1 + count)
        })
        .await;
        cluster
    }

    /// As [`Self::with`], without waiting for a leader.
    pub async fn begin(count: u64, change: impl Fn(&mut NodeOptions)) -> Self {
        if let Ok(filter) = std::env::var("SCRIBE_TEST_LOG") {
            let filter = filter.parse::<Targets>().unwrap();
            let lines =
                tracing_subscriber::fmt().with_max_level(tracing::Level::TRACE).with_test_writer();
            let _ = lines.finish().with(filter).try_init();
        }
        let directory = tempfile::tempdir().unwrap();
        let members: BTreeMap<u64, PeerAddress> = (1..=count)
            .map(|id| {
                let address =
                    PeerAddress { raft_addr: free_address(), http_addr: "127.0.0.1:1".to_owned() };
                (id, address)
            })
            .collect();
        let root = directory.path().to_owned();
        let home = |id: u64| root.join(format!("node-{id}"));
        create_cluster(&members, None, &World::real(), |id| home(id).join("keys")).unwrap();
        let mut cluster = Self {
            nodes: BTreeMap::new(),
            options: BTreeMap::new(),
            disk: Arc::new(RealDisk),
            directory,
        };
        for (id, address) in members {
            let mut options = cluster.options_for(home(id), &address.raft_addr);
            change(&mut options);
            cluster.options.insert(id, options);
            cluster.start(id).await;
        }
        cluster
    }

    /// Options of a node with its directories in `home`.
    pub fn options_for(&self, home: PathBuf, raft_addr: &str) -> NodeOptions {
        NodeOptions {
            raft_addr: raft_addr.to_owned(),
            http_addr: "127.0.0.1:1".to_owned(),
            consensus: ConsensusOptions {
                heartbeat_interval_ms: 100,
                election_timeout_min_ms: 500,
                // A busy machine must not depose a leader. One that stops is replaced without this wait.
                election_timeout_max_ms: 4_000,
                ..ConsensusOptions::default()
            },
            ..test_ledger::options(&home)
        }
    }

    pub async fn start(&mut self, id: u64) {
        self.try_start(id).await.unwrap();
    }

    /// Starts a new node that joins by a token of node `through`. Returns its id.
    pub async fn join(&mut self, through: u64) -> u64 {
        self.join_with(through, |_| {}).await
    }

    /// As [`Self::join`], with changed options.
    pub async fn join_with(&mut self, through: u64, change: impl FnOnce(&mut NodeOptions)) -> u64 {
        let token = self.node(through).components().members.join_token(PATIENCE).unwrap();
        let home = self.directory.path().join(format!("joined-{}", token.expires_ms));
        let mut options = self.options_for(home, &free_address());
        change(&mut options);
        let address = PeerAddress {
            raft_addr: options.raft_addr.clone(),
            http_addr: "127.0.0.1:1".to_owned(),
        };
        let files = join(&options.key_dir, &token, &address).await.unwrap();
        self.options.insert(files.node_id, options);
        self.start(files.node_id).await;
        files.node_id
    }

    pub async fn start_elsewhere(&mut self, id: u64) {
        self.change(id, |options| options.raft_addr = free_address());
        self.start(id).await;
    }

    pub fn change(&mut self, id: u64, change: impl FnOnce(&mut NodeOptions)) {
        change(self.options.get_mut(&id).unwrap());
    }

    pub async fn stop(&mut self, id: u64) {
        if let Some(node) = self.nodes.remove(&id) {
            node.shutdown().await;
        }
    }

    /// Stops a node and waits until its files may be copied or changed.
    pub async fn stop_and_release(&mut self, id: u64) {
        self.stop(id).await;
        wait_for_closed_index(&self.data_dir(id).join("index"));
    }

    /// Stops a node, and copies its directories.
    pub async fn take_snapshot(&mut self, id: u64) {
        self.stop(id).await;
        take_snapshot([&self.data_dir(id), &self.key_dir(id)]);
    }

    /// Stops a node, and replaces its directories with those copies.
    pub async fn restore_snapshot(&mut self, id: u64) {
        self.stop(id).await;
        restore_snapshot([&self.data_dir(id), &self.key_dir(id)]);
    }

    /// The log index of each floor in this node's file, by member.
    pub fn saved_floors(&self, id: u64) -> BTreeMap<u64, u64> {
        let file = std::fs::read(self.data_dir(id).join("floors")).unwrap_or_default();
        let rows = file.get(16..).unwrap_or_default().as_chunks::<24>().0.iter();
        let number = |bytes: Option<&[u8; 8]>| u64::from_be_bytes(*bytes.unwrap());
        rows.map(|row| (number(row.first_chunk()), number(row.last_chunk()))).collect()
    }

    pub fn node(&self, id: u64) -> &Node {
        &self.nodes[&id]
    }

    /// Starts a node that may refuse to start.
    pub async fn try_start(&mut self, id: u64) -> Result<(), StartError> {
        let node =
            Node::start_on(self.options[&id].clone(), self.disk.clone(), IndexKind::Fjall).await?;
        self.nodes.insert(id, node);
        Ok(())
    }

    pub fn options(&self, id: u64) -> &NodeOptions {
        &self.options[&id]
    }

    pub fn key_dir(&self, id: u64) -> PathBuf {
        self.options[&id].key_dir.clone()
    }

    pub fn data_dir(&self, id: u64) -> PathBuf {
        self.options[&id].data_dir.clone()
    }

    pub fn raft_addr(&self, id: u64) -> String {
        self.options[&id].raft_addr.clone()
    }

    pub fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// Waits until every running node names the same running leader.
    pub async fn leader(&self) -> u64 {
        let mut leader = None;
        eventually("every node knows the same leader", async || {
            let mut seen = self.nodes.values().map(|node| node.health().current_leader);
            leader = seen.next().flatten();
            let same = leader
                .is_some_and(|id| self.nodes.get(&id).is_some_and(|node| node.health().is_leader));
            same && self.nodes.values().all(|node| node.health().current_leader == leader)
        })
        .await;
        leader.unwrap()
    }

    pub async fn make_leader(&self, id: u64) {
        let leader = self.leader().await;
        if leader != id {
            self.node(leader).components().members.administer(Change::Transfer(id)).await.unwrap();
        }
        eventually("the chosen node leads", async || self.leader().await == id).await;
    }

    pub async fn follower(&self) -> u64 {
        let leader = self.leader().await;
        self.all_but(leader)[0]
    }

    /// The ids of all other running nodes.
    pub fn all_but(&self, node: u64) -> Vec<u64> {
        self.ids().into_iter().filter(|id| *id != node).collect()
    }

    /// Connections with the certificate of a member, for messages that its own program would not send.
    pub fn pool_of(&self, id: u64) -> ConnectionPool {
        let files = ClusterFiles::load(&self.key_dir(id)).unwrap().unwrap();
        ConnectionPool::new(PeerOptions {
            cluster_id: files.cluster_id,
            node_id: id,
            security: Security::Tls(files.tls_identity().unwrap()),
            timeouts: PeerTimeouts::default(),
            forward_connections: 1,
        })
    }

    /// Waits until every running node has sealed the same number of segments.
    pub async fn same_sealed(&self) {
        eventually("every node has sealed the same", async || {
            let mut counts = self.nodes.values().map(Node::sealed_segments);
            let first = counts.next();
            counts.all(|count| Some(count) == first)
        })
        .await;
    }

    /// Waits until every running node has applied the same entries, and checks that their trees are equal. Returns size
    /// and root.
    pub async fn same_everywhere(&self) -> (TreeSize, Hash) {
        eventually("every node has applied the same", async || {
            let mut sizes = self.nodes.values().map(|node| node.base().applied_size());
            let first = sizes.next();
            sizes.all(|size| Some(size) == first)
        })
        .await;
        let size = self.nodes.values().next().unwrap().base().applied_size();
        let mut roots = self.nodes.values().map(|node| node.base().root_at(size).unwrap());
        let root = roots.next().unwrap();
        assert!(roots.all(|other| other == root), "roots differ at {size}");
        (size, root)
    }
}
