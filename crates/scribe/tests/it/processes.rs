//! `Processes`: a cluster of real processes with TLS between them, made by `scribe cluster init`.
//!
//! `SCRIBE_BIN` names another binary to test, such as a release build. A failed test keeps its directory and prints its
//! path. The log of each node is in `node-<id>/said`.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use scribe_client::wire::{Cluster, MemberRole};
use scribe_client::{Client, RetryPolicy};
use scribe_proof::hash::sha256;
use scribe_proof::leaf::SystemKind;
pub use scribe_rig::lasting_address;
use scribe_rig::{Server, Signal};
use scribe_scale::scaled;
use tempfile::TempDir;

use crate::files::segment_files;
use crate::test_cluster::{eventually, eventually_within};

/// How long a client of these tests retries.
pub const PATIENCE: Duration = Duration::from_secs(60);

pub fn binary() -> PathBuf {
    match std::env::var_os("SCRIBE_BIN") {
        Some(path) => path.into(),
        None => env!("CARGO_BIN_EXE_scribe").into(),
    }
}

/// A number from the environment, for longer runs by hand.
pub fn number(variable: &str, default: usize) -> usize {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

/// A command of the binary in this directory, without the `SCRIBE_*` variables of the caller.
///
/// In a short run, a ledger that it creates has small segments, because each restart, audit and copy reads their blank ends.
pub fn command(dir: &Path, arguments: &[&str]) -> Command {
    let mut command = scribe_rig::command(binary());
    command.args(arguments).current_dir(dir);
    command.envs(scaled(Some(("SCRIBE_TEST_SEGMENT_BYTES", "4MiB")), None));
    command
}

/// Runs a command to its end: exit code, stdout and stderr.
pub fn outcome(command: &mut Command) -> (i32, String, String) {
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Runs a command that must succeed; its stdout.
pub fn ok(command: &mut Command) -> String {
    let (code, stdout, stderr) = outcome(command);
    assert_eq!(code, 0, "{command:?}: {stdout}{stderr}");
    stdout
}

/// As [`eventually`], for a condition that runs a command. Starting one costs too much to repeat it without a longer pause.
pub async fn eventually_by_command(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds().await {
        assert!(Instant::now() < deadline, "never: {what}");
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
}

/// Sends one GET without our own client: status and body.
pub fn get(address: &str, target: &str) -> (u16, Vec<u8>) {
    let mut stream = TcpStream::connect(address.trim_start_matches("http://")).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = format!("GET {target} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    let end = answer.windows(4).position(|end| end == b"\r\n\r\n").unwrap();
    let status = String::from_utf8_lossy(&answer[9..12]).parse().unwrap();
    (status, answer.split_off(end + 4))
}

/// The values of a node's `/metrics` by their names with labels.
pub fn metrics(address: &str) -> BTreeMap<String, f64> {
    let text = String::from_utf8(get(address, "/metrics").1).unwrap();
    let values = text.lines().filter(|line| line.starts_with("scribe_"));
    values
        .filter_map(|line| line.rsplit_once(' '))
        .map(|(name, value)| (name.to_owned(), value.parse().unwrap()))
        .collect()
}

/// One metric, summed over its labels.
pub fn metric(address: &str, name: &str) -> u64 {
    let values = metrics(address).into_iter().filter(|(full, _)| {
        let rest = full.strip_prefix(name);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('{'))
    });
    values.map(|(_, value)| value as u64).sum()
}

/// Waits until the node at this URL is ready.
pub async fn ready(url: &str) {
    let client = Client::new(url).unwrap();
    eventually(&format!("the node at {url} is ready"), async || {
        client.health().await.is_ok_and(|health| health.reason.is_none())
    })
    .await;
}

/// Sends a signal by its name, such as `TERM`.
pub fn signal(pid: u32, name: &str) {
    let sent = Command::new("kill").args([format!("-{name}"), pid.to_string()]).status().unwrap();
    assert!(sent.success(), "kill -{name} {pid}");
}

/// One node: its directories, its addresses, and its process while that runs.
pub struct NodeProcess {
    pub home: PathBuf,
    pub http_addr: String,
    pub raft_addr: String,
    server: Server,
}

impl NodeProcess {
    /// A stopped node in a new directory.
    pub fn new(home: PathBuf) -> Self {
        std::fs::create_dir_all(&home).unwrap();
        Self {
            server: Server::new(home.join("said")),
            home,
            http_addr: lasting_address(),
            raft_addr: lasting_address(),
        }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.http_addr)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.home.join("data")
    }

    pub fn serve(&self, more: &[&str]) -> Command {
        let addresses = ["--http-addr", &self.http_addr, "--raft-addr", &self.raft_addr];
        let mut command =
            command(&self.home, &["serve", "--data-dir", "data", "--key-dir", "keys"]);
        command.args(addresses).args(more);
        command
    }

    pub fn start(&mut self, more: &[&str]) {
        self.server.start(&mut self.serve(more)).unwrap();
    }

    /// Runs a `scribe serve` that must refuse to start: exit code and stderr.
    pub fn refused(&self, more: &[&str]) -> (i32, String) {
        let (code, _, said) = outcome(self.serve(more).arg("--stop-with-stdin"));
        (code, said)
    }

    pub fn pid(&self) -> u32 {
        self.server.pid().unwrap()
    }

    /// Sends SIGTERM, and waits for the end of the process.
    pub async fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM).unwrap();
        end_of(self, PATIENCE).await
    }

    pub fn key_dir(&self) -> PathBuf {
        self.home.join("keys")
    }

    pub fn metric(&self, name: &str) -> u64 {
        metric(&self.http_addr, name)
    }
}

impl Deref for NodeProcess {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

impl DerefMut for NodeProcess {
    fn deref_mut(&mut self) -> &mut Server {
        &mut self.server
    }
}

/// Waits for the end of a process, and lets the test's other tasks run meanwhile.
pub async fn end_of(server: &mut Server, patience: Duration) -> ExitStatus {
    let mut status = None;
    eventually_within(patience, "the process ends", async || {
        status = server.ended();
        status.is_some()
    })
    .await;
    status.unwrap()
}

/// The nodes of one cluster, by id. Killed when dropped.
pub struct Processes {
    pub nodes: BTreeMap<u64, NodeProcess>,
    directory: TempDir,
}

impl Processes {
    /// Makes a cluster of three with `scribe cluster init`, starts it, and waits until it is ready.
    pub async fn start() -> Self {
        Self::start_with(&[]).await
    }

    /// As [`Self::start`], with more flags for each node.
    pub async fn start_with(flags: &[&str]) -> Self {
        let mut directory = tempfile::tempdir().unwrap();
        directory.disable_cleanup(true);
        let out = directory.path().join("cluster");
        let mut init = command(directory.path(), &["cluster", "init", "--out"]);
        init.arg(&out);
        let mut addresses = BTreeMap::new();
        for id in 1..=3 {
            let (raft, http) = (lasting_address(), lasting_address());
            init.args(["--node", &format!("{id}={raft},{http}")]);
            addresses.insert(id, (raft, http));
        }
        ok(&mut init);
        let nodes = addresses.into_iter().map(|(id, (raft_addr, http_addr))| {
            let home = out.join(format!("node-{id}"));
            let node =
                NodeProcess { server: Server::new(home.join("said")), home, http_addr, raft_addr };
            (id, node)
        });
        let mut cluster = Self { nodes: nodes.collect(), directory };
        for node in cluster.nodes.values_mut() {
            node.start(flags);
        }
        cluster.all_ready().await;
        let client = cluster.client(1);
        eventually("every node's key is announced", async || {
            let ledger = client.ledger().await;
            ledger.is_ok_and(|ledger| ledger.verifier_keys.len() == 4)
        })
        .await;
        let first = client.entry(0).send().await.unwrap();
        assert_eq!(first.subtype, Some(SystemKind::Genesis as u16), "{first:?}");
        cluster
    }

    /// A cluster of three whose segments hold 1 MiB. Only a cluster that grows from one node can have that size.
    pub async fn start_with_small_segments() -> Self {
        let mut directory = tempfile::tempdir().unwrap();
        directory.disable_cleanup(true);
        let mut cluster = Self { nodes: BTreeMap::new(), directory };
        let mut first = cluster.new_node("node-1");
        let init = ["cluster", "init", "--data-dir", "data", "--key-dir", "keys"];
        ok(command(&first.home, &init).env("SCRIBE_TEST_SEGMENT_BYTES", "1MiB"));
        first.start(&[]);
        cluster.nodes.insert(1, first);
        cluster.all_ready().await;
        for name in ["second", "third"] {
            let token = cluster.ok(&["cluster", "token", "--server", &cluster.node(1).url()]);
            let mut node = cluster.new_node(name);
            std::fs::write(node.home.join("token"), token).unwrap();
            node.start(&["--join", "token"]);
            let files =
                || scribe_node::cluster::files::ClusterFiles::load(&node.key_dir()).unwrap();
            eventually("the node has joined", async || files().is_some()).await;
            cluster.nodes.insert(files().unwrap().node_id, node);
            cluster.all_ready().await;
        }
        let client = cluster.client(1);
        eventually("every node votes, and has announced its key", async || {
            let (members, ledger) = (client.members().await, client.ledger().await);
            members
                .is_ok_and(|members| members.iter().all(|member| member.role == MemberRole::Voter))
                && ledger.is_ok_and(|ledger| ledger.verifier_keys.len() == 4)
        })
        .await;
        cluster
    }

    pub fn node(&self, id: u64) -> &NodeProcess {
        &self.nodes[&id]
    }

    pub fn node_mut(&mut self, id: u64) -> &mut NodeProcess {
        self.nodes.get_mut(&id).unwrap()
    }

    pub fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// The ids of all other nodes.
    pub fn all_but(&self, node: u64) -> Vec<u64> {
        self.ids().into_iter().filter(|id| *id != node).collect()
    }

    /// A stopped node in a new directory of this cluster.
    pub fn new_node(&self, name: &str) -> NodeProcess {
        NodeProcess::new(self.directory.path().join(name))
    }

    pub fn client(&self, id: u64) -> Client {
        Client::builder(self.node(id).url()).retry(patient()).build().unwrap()
    }

    /// The URLs of all nodes, in an order that starts at `place`.
    pub fn urls_from(&self, place: usize) -> Vec<String> {
        let mut urls: Vec<String> = self.nodes.values().map(NodeProcess::url).collect();
        let places = urls.len();
        urls.rotate_left(place % places);
        urls
    }

    pub async fn all_ready(&self) {
        for node in self.nodes.values().filter(|node| node.is_running()) {
            ready(&node.url()).await;
        }
    }

    /// Waits until this many members vote.
    pub async fn voters(&self, count: usize) {
        let client = self.client(1);
        eventually("the new node is a voter", async || {
            let members = client.members().await.unwrap();
            members.iter().filter(|member| member.role == MemberRole::Voter).count() == count
        })
        .await;
    }

    /// Waits until every running node names the same running leader.
    pub async fn leader(&self) -> u64 {
        let running = self.nodes.iter().filter(|(_, node)| node.is_running());
        let clients: Vec<Client> = running.map(|(id, _)| self.client(*id)).collect();
        let mut leader = None;
        eventually("every node names the same leader", async || {
            let mut named = Vec::new();
            for client in &clients {
                named.push(client.leader().await.ok().and_then(|said| said.node_id));
            }
            leader = named[0];
            named.iter().all(|id| *id == leader)
                && leader.is_some_and(|id| self.node(id).is_running())
        })
        .await;
        leader.unwrap()
    }

    /// Waits until all members have the same tree size, and checks that their roots are equal.
    pub async fn same_everywhere(&self) -> Cluster {
        let client = self.client(self.leader().await);
        let mut seen = None;
        eventually("all members have the same tree size", async || {
            let Ok(cluster) = client.cluster().await else {
                return false;
            };
            let mut sizes = cluster.members.iter().map(|member| member.tree_size);
            let first = sizes.next().flatten();
            let same = first.is_some() && sizes.all(|size| size == first);
            seen = Some(cluster);
            same
        })
        .await;
        let cluster = seen.unwrap();
        let root = cluster.members[0].root;
        assert!(cluster.members.iter().all(|member| member.root == root), "{cluster:?}");
        cluster
    }

    /// Stops all nodes with SIGTERM, and runs `scribe repair --check` on their data.
    pub async fn stop_and_check(&mut self) {
        for id in self.ids() {
            let status = self.node_mut(id).terminate().await;
            assert_eq!(status.code(), Some(0), "node {id} was stopped by SIGTERM");
        }
        for node in self.nodes.values() {
            self.ok(&["repair", "--check", "--data-dir", node.data_dir().to_str().unwrap()]);
        }
    }

    /// Name and SHA-256 of a node's `count` oldest segment files.
    pub fn segments(&self, id: u64, count: usize) -> Vec<(String, String)> {
        let files = segment_files(&self.node(id).data_dir()).into_iter().take(count);
        let hashed = files.map(|path| {
            let name = path.file_name().unwrap().to_str().unwrap().to_owned();
            (name, sha256(&crate::erasure_support::read_plain(&path)).to_string())
        });
        hashed.collect()
    }

    pub fn run(&self, arguments: &[&str]) -> (i32, String, String) {
        outcome(&mut command(self.directory.path(), arguments))
    }

    pub fn ok(&self, arguments: &[&str]) -> String {
        ok(&mut command(self.directory.path(), arguments))
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        let failed = std::thread::panicking();
        if failed {
            println!("kept after the failure: {}", self.directory.path().display());
        }
        self.nodes.clear();
        self.directory.disable_cleanup(failed);
    }
}

/// Retries for as long as these tests wait for a condition.
pub fn patient() -> RetryPolicy {
    RetryPolicy { deadline: PATIENCE, ..RetryPolicy::default() }
}

pub fn impatient() -> RetryPolicy {
    RetryPolicy { deadline: Duration::ZERO, ..RetryPolicy::default() }
}

/// Smallest, median, 90th percentile and largest, as text.
pub fn distribution(times: &[Duration]) -> String {
    let mut times = times.to_vec();
    times.sort();
    let at = |part: f64| times[((times.len() - 1) as f64 * part).round() as usize];
    format!(
        "min {:.2?}, p50 {:.2?}, p90 {:.2?}, max {:.2?} of {}",
        at(0.0),
        at(0.5),
        at(0.9),
        at(1.0),
        times.len()
    )
}

pub async fn timed<T>(what: impl Future<Output = T>) -> (T, Duration) {
    let began = Instant::now();
    (what.await, began.elapsed())
}
