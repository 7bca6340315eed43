//! `scribe cluster up`: runs a whole cluster on this machine.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::Duration;

use clap::FromArgMatches as _;
use scribe_client::wire::LedgerInfo;
use scribe_client::{Client, Error, TransportError};
use scribe_http::http::server::operators::SOCKET_FILE;
use scribe_http::http::server::own_ca::CA_FILE;
use scribe_node::consensus::{NodeId, PeerAddress};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::children::{self, Ended, Node};
use super::seeds::{self, Members};
use crate::cli::args::{SettingArgs, TrustArgs, socket_client};
use crate::cli::common::serving::node::{node_options, scheme, serve_failure};
use crate::cli::common::serving::signals::stop_signal;
use crate::cli::output::{Failure, print_raw, say, shell_word};
use crate::cli::settings::Config;
use crate::cluster::files;
use crate::node::expect_available_archive;
use crate::world::World;

/// Default number of nodes: the fewest that tolerate a failure.
const NODES_DEFAULT: usize = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Nodes that are not ready after this time are named.
const PATIENCE: Duration = Duration::from_secs(10);
/// After this time, a ready majority is enough; after twice this time, the start has failed.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Run a whole cluster on this machine, for testing
///
/// Creates a cluster in a new directory, or starts the existing one. Each node runs as a separate process, and SIGINT
/// or SIGTERM stops them all. Log messages go to stderr, prefixed with the node ID. A node that exits is not restarted:
/// stop one with `kill -9` to watch the others continue, then restart the cluster to bring it back.
///
/// A single machine is a single point of failure, so use `scribe cluster init` in production.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: watch a cluster lose its leader
  $ scribe cluster up
  and in a second terminal:
  $ scribe put greeting hello --server http://127.0.0.1:8001
  $ scribe cluster status --server http://127.0.0.1:8001
  $ kill -9 PID                       (of the leader, from the lines `up` printed)
  $ scribe get greeting --server http://127.0.0.1:8002

Example: pass `scribe serve` settings to every node
  $ scribe cluster up --nodes 5 -- --publish-interval 100ms")]
pub(crate) struct Arguments {
    /// Number of nodes in a new cluster [default: 3]
    #[arg(long, value_name = "N")]
    nodes: Option<usize>,
    /// Directory of the cluster; created if missing
    #[arg(long, value_name = "DIR", default_value = "./scribe-cluster")]
    data_dir: PathBuf,
    /// HTTP port of node 1 in a new cluster; the other nodes use the following ports
    #[arg(long, value_name = "PORT", default_value_t = 8001)]
    base_http_port: u16,
    /// Raft port of node 1 in a new cluster; the other nodes use the following ports
    #[arg(long, value_name = "PORT", default_value_t = 9001)]
    base_raft_port: u16,
    /// Choose free ports for a new cluster; it keeps them across restarts
    #[arg(long, conflicts_with_all = ["base_http_port", "base_raft_port"])]
    any_port: bool,
    /// Name of a new cluster's ledger, such as example.com/ledger [default: scribe.invalid/ and part of its key's hash]
    #[arg(long, value_name = "NAME")]
    origin: Option<String>,
    #[command(flatten)]
    trust: TrustArgs,
    /// Settings for every node, as flags of `scribe serve`
    #[arg(last = true, value_name = "SETTINGS")]
    settings: Vec<String>,
}

/// The settings that `scribe serve` takes from these flags.
fn config_of(program: &clap::Command, flags: &[String]) -> Result<Config, Failure> {
    let words = ["scribe", "serve"].into_iter().chain(flags.iter().map(String::as_str));
    let settings = program.clone().try_get_matches_from(words).and_then(|matches| {
        SettingArgs::from_arg_matches(matches.subcommand_matches("serve").unwrap_or(&matches))
    });
    let refused = |error: clap::Error| {
        Failure::user(error.to_string().trim_start_matches("error: ").trim_end())
    };
    settings.map_err(refused)?.load()
}

/// # Errors
/// Ports in use (exit 1), or nodes that end before the cluster is ready.
pub(crate) async fn run(arguments: Arguments, program: &clap::Command) -> Result<(), Failure> {
    // First, so that a signal while nodes start is not lost.
    let stop = stop_signal()?;
    let members = prepare(&arguments, program).await?;
    if let Some(warning) = seeds::warn_even(members.len()) {
        say(format_args!("warning: {warning}"));
    }
    let (sender, ended) = mpsc::unbounded_channel();
    let mut cluster = Running { members: BTreeMap::new(), nodes: BTreeMap::new(), ended };
    let mut all_flags = Vec::new();
    for (id, address) in members {
        let flags = flags_of(&arguments, id, &address);
        // Parsed here first, so that a mistake is reported once, before any node runs.
        let config = config_of(program, &flags)?;
        let url = format!("{}://{}", scheme(&config), address.http_addr);
        let key_dir = seeds::key_dir(&arguments.data_dir, id);
        let socket = key_dir.join(SOCKET_FILE);
        // A node makes its own CA when it starts, so no client can have it yet.
        let (client, cacert) = match config.http_tls_auto {
            true => (socket_client(&socket)?, Some(key_dir.join(CA_FILE))),
            false => (arguments.trust.client(&url)?, arguments.trust.cacert.clone()),
        };
        cluster.members.insert(id, Member { address, url, cacert, client, socket });
        all_flags.push((id, flags));
    }
    for (id, flags) in all_flags {
        match Node::start(id, &flags, sender.clone()) {
            Ok(node) => {
                cluster.nodes.insert(id, node);
            }
            Err(failure) => {
                cluster.stop(std::future::pending()).await;
                return Err(failure);
            }
        }
    }
    drop(sender);
    tokio::pin!(stop);
    let outcome = tokio::select! {
        outcome = cluster.serve() => outcome,
        () = &mut stop => Ok(()),
    };
    if !cluster.nodes.is_empty() {
        say("stopping all nodes; a second signal ends them at once");
    }
    let again = stop_signal()?;
    cluster.stop(again).await;
    outcome
}

/// The flags of one node's `scribe serve`.
fn flags_of(arguments: &Arguments, id: NodeId, address: &PeerAddress) -> Vec<String> {
    let mut flags = seeds::flags(&seeds::node_dir(&arguments.data_dir, id), address);
    // A settings file may have these for one node. They must not apply to all nodes.
    flags.extend(["--join=", "--raft-listen=", "--http-advertise-addr="].map(str::to_owned));
    flags.extend(arguments.settings.iter().cloned());
    flags
}

/// The voters to start: those in the directory, or new ones.
async fn prepare(arguments: &Arguments, program: &clap::Command) -> Result<Members, Failure> {
    let dir = &arguments.data_dir;
    let found = seeds::find(dir)?;
    let members: Members = found
        .values()
        .filter_map(|files| Some((files.node_id, files.members.get(&files.node_id)?.clone())))
        .collect();
    if found.is_empty() {
        return create(arguments, program).await;
    }
    for id in found.keys().filter(|id| !members.contains_key(id)) {
        say(format_args!(
            "node {id} joined later: start it with `scribe serve`, `up` does not know its addresses"
        ));
    }
    if let Some(asked) = arguments.nodes
        && asked != members.len()
    {
        return Err(Failure::user(format!(
            "`{}` holds a cluster that began with {} nodes, found --nodes {asked}",
            dir.display(),
            members.len()
        ))
        .hint("nodes join with `scribe cluster token`; another --data-dir makes a new cluster"));
    }
    for address in members.values() {
        for text in [&address.http_addr, &address.raft_addr] {
            if let Err(error) = TcpListener::bind(text) {
                return Err(taken(text, &error).hint(format!(
                    "the cluster in `{}` keeps its ports; is it running already?",
                    dir.display()
                )));
            }
        }
    }
    Ok(members)
}

async fn create(arguments: &Arguments, program: &clap::Command) -> Result<Members, Failure> {
    let count = arguments.nodes.unwrap_or(NODES_DEFAULT);
    seeds::check_count(count)?;
    // All ports stay bound until the last is found, so that none is found twice.
    let mut held = Vec::new();
    let mut members = Members::new();
    for position in 0..count {
        let offset = u16::try_from(position).unwrap_or(u16::MAX);
        let mut hold = |base: u16| {
            let port = match arguments.any_port {
                true => 0,
                false => base.checked_add(offset).ok_or_else(|| {
                    Failure::user(format!("ports end at 65535, found {base} for node 1 of {count}"))
                })?,
            };
            let listener = TcpListener::bind(("127.0.0.1", port)).map_err(|error| {
                taken(&format!("127.0.0.1:{port}"), &error).hint(
                    "--any-port takes free ports, --base-http-port and --base-raft-port others",
                )
            })?;
            let address =
                listener.local_addr().map_err(Failure::caused("cannot find a free port"))?;
            held.push(listener);
            Ok::<_, Failure>(address.to_string())
        };
        let address = PeerAddress {
            http_addr: hold(arguments.base_http_port)?,
            raft_addr: hold(arguments.base_raft_port)?,
        };
        members.insert(position as NodeId + 1, address);
    }
    // The nodes check this too, but only after their keys have been written.
    if let Some((id, address)) = members.first_key_value() {
        let config = config_of(program, &flags_of(arguments, *id, address))?;
        let checked = expect_available_archive(&node_options(&config)?, None).await;
        checked.map_err(|error| serve_failure(&error, &config))?;
    }
    let dir = &arguments.data_dir;
    let origin = arguments.origin.as_deref();
    files::create_cluster(&members, origin, &World::real(), |id| seeds::key_dir(dir, id))?;
    say(format_args!("made a cluster of {count} in {}", dir.display()));
    Ok(members)
}

fn taken(address: &str, error: &std::io::Error) -> Failure {
    Failure::user(format!("cannot listen on {address}: {error}"))
}

/// The ledger's facts, once each of these nodes names the keys of all: users take their policy from any node, and one
/// without a node's key would later refuse good checkpoints.
async fn facts(ready: &[PathBuf]) -> Result<Option<LedgerInfo>, Failure> {
    let mut facts = None;
    for socket in ready {
        // A ready node answers. If it does not, the next poll asks again.
        match socket_client(socket)?.ledger().await {
            Ok(ledger) if ledger.announcements.len() >= ready.len() => facts = Some(ledger),
            _ => return Ok(None),
        }
    }
    Ok(facts)
}

struct Member {
    address: PeerAddress,
    url: String,
    /// The file that vouches for its certificate, unless the system's CAs do.
    cacert: Option<PathBuf>,
    client: Client,
    /// The operator's socket, which answers also when authentication is enabled.
    socket: PathBuf,
}

struct Running {
    members: BTreeMap<NodeId, Member>,
    nodes: BTreeMap<NodeId, Node>,
    ended: mpsc::UnboundedReceiver<Ended>,
}

impl Running {
    /// Waits until the cluster is ready, announces it, and returns when no node runs.
    async fn serve(&mut self) -> Result<(), Failure> {
        let ledger = self.wait_ready().await?;
        self.announce(&ledger);
        while !self.nodes.is_empty() {
            let Some(ended) = self.ended.recv().await else {
                break;
            };
            self.report(&ended);
        }
        Err(Failure::unexpected("every node has ended")
            .hint("what was acknowledged is on disk; run it again"))
    }

    /// Waits until every running node is ready, or a majority after [`READY_TIMEOUT`]. Returns the ledger's facts.
    async fn wait_ready(&mut self) -> Result<LedgerInfo, Failure> {
        let began = Instant::now();
        let mut named = false;
        loop {
            while let Ok(ended) = self.ended.try_recv() {
                self.report(&ended);
            }
            let majority = self.members.len() / 2 + 1;
            if self.nodes.len() < majority {
                return Err(Failure::unexpected(format!(
                    "the cluster cannot begin: {} of {} nodes run, and {majority} are needed",
                    self.nodes.len(),
                    self.members.len()
                ))
                .hint("the lines above say why the others ended"));
            }
            let (ready, waiting) = self.poll().await?;
            let enough =
                waiting.is_empty() || (began.elapsed() > READY_TIMEOUT && ready.len() >= majority);
            if enough && let Some(ledger) = facts(&ready).await? {
                return Ok(ledger);
            }
            if began.elapsed() > PATIENCE && !named {
                named = true;
                for (id, reason) in &waiting {
                    say(format_args!("waiting for node {id}: {reason}"));
                }
            }
            if began.elapsed() > 2 * READY_TIMEOUT {
                return Err(Failure::unexpected(format!(
                    "the cluster is not ready after {} s: {} of {} nodes are",
                    began.elapsed().as_secs(),
                    ready.len(),
                    self.members.len()
                )));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The sockets of the nodes that are ready, and why the others are not.
    async fn poll(&self) -> Result<(Vec<PathBuf>, Vec<(NodeId, String)>), Failure> {
        let (mut ready, mut waiting) = (Vec::new(), Vec::new());
        for id in self.nodes.keys() {
            let Some(Member { client, socket, .. }) = self.members.get(id) else {
                continue;
            };
            match client.health().await {
                Ok(health) if health.reason.is_none() => ready.push(socket.clone()),
                Ok(health) => waiting.push((*id, health.reason.unwrap_or_default())),
                // Waiting does not help.
                Err(error @ Error::Transport(TransportError::Certificate(_))) => {
                    return Err(error.into());
                }
                Err(error) => waiting.push((*id, error.to_string())),
            }
        }
        Ok((ready, waiting))
    }

    fn announce(&self, ledger: &LedgerInfo) {
        let mut text = String::new();
        for (id, node) in &self.nodes {
            let Member { address, url, .. } = &self.members[id];
            text.push_str(&format!(
                "node {id}  http {url}  raft {}  pid {}\n",
                address.raft_addr, node.pid
            ));
        }
        let some = self.nodes.keys().next().and_then(|id| self.members.get(id));
        text.push_str(&format!(
            "origin      {}\npublic key  {}\ntry         {} -X PUT -H 'Content-Type: text/plain' -d hello {}/v1/keys/greeting\n\
             cluster is ready\n",
            ledger.origin,
            ledger.vkey().map_or("", String::as_str),
            match some.and_then(|member| member.cacert.as_ref()) {
                Some(path) => format!("curl --cacert {}", shell_word(path.display())),
                None => "curl".to_owned(),
            },
            some.map_or("", |member| &member.url),
        ));
        // A closed stdout does not stop the nodes.
        if let Err(failure) = print_raw(text) {
            failure.report();
        }
    }

    fn report(&mut self, ended: &Ended) {
        self.nodes.remove(&ended.id);
        say(format_args!(
            "node {} {}; it is not started again: {} of {} nodes run",
            ended.id,
            children::how(&ended.status),
            self.nodes.len(),
            self.members.len()
        ));
    }

    /// Stops every node in order, or at once when `again` resolves, and waits until all have ended.
    async fn stop(&mut self, again: impl Future<Output = ()>) {
        for node in self.nodes.values_mut() {
            node.stop();
        }
        tokio::pin!(again);
        let mut killed = false;
        while !self.nodes.is_empty() {
            tokio::select! {
                ended = self.ended.recv() => match ended {
                    Some(ended) => {
                        self.nodes.remove(&ended.id);
                        if !matches!(&ended.status, Ok(status) if status.success()) {
                            say(format_args!("node {} {}", ended.id, children::how(&ended.status)));
                        }
                    }
                    None => return,
                },
                () = &mut again, if !killed => {
                    killed = true;
                    for node in self.nodes.values() {
                        node.kill();
                    }
                }
            }
        }
    }
}
