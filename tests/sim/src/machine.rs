//! One simulated machine: disk, clock, key directory, and the process that runs a node.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use scribe_node::cluster::files::ClusterFiles;
use scribe_node::cluster::join::join;
use scribe_node::cluster::peer::{JoinToken, PeerTimeouts};
use scribe_node::consensus::{ConsensusOptions, PeerAddress};
use scribe_node::node::Node;
use scribe_node::node::options::NodeOptions;
use scribe_store::ledger::level::FormatLevel;
use scribe_store::store::view::index::IndexKind;
use scribe_store::store::view::index::memory::MemoryIndex;
use scribe_store::world::descriptors::Descriptors;
use scribe_store::world::disk::Disk as _;
use scribe_store::world::disk::simulated::SimDisk;
use scribe_store::world::{Clock, Entropy, World};
use tokio::sync::mpsc;

use crate::archive::store::Store;
use crate::chance::Chance;
use crate::compression::{CopyCuts, CuttingDisk};
use crate::image::Image;
use crate::kept::Kept;
use crate::options::Options;
use crate::requests::{self, Request};
use crate::trace::Trace;

const RAFT_PORT: u16 = 9_001;
/// Start of simulated time: 2026-11-26T00:00:00Z.
pub const EPOCH_MS: u64 = 1_795_651_200_000;

/// A wall clock: simulated time plus this machine's error.
#[derive(Debug)]
pub struct SimClock {
    world_ms: Arc<AtomicU64>,
    off_ms: AtomicI64,
}

impl SimClock {
    pub fn error_ms(&self) -> i64 {
        self.off_ms.load(Ordering::Relaxed)
    }

    pub fn jump(&self, ms: i64) {
        self.off_ms.fetch_add(ms, Ordering::Relaxed);
    }
}

impl Clock for SimClock {
    fn now_ms(&self) -> u64 {
        (EPOCH_MS + self.world_ms.load(Ordering::Relaxed))
            .saturating_add_signed(self.off_ms.load(Ordering::Relaxed))
    }

    fn steady_ms(&self) -> u64 {
        self.world_ms.load(Ordering::Relaxed)
    }
}

#[derive(Debug)]
struct SimEntropy(Mutex<Chance>);

impl Entropy for SimEntropy {
    fn fill(&self, out: &mut [u8]) {
        let mut chance = self.0.lock();
        for chunk in out.chunks_mut(8) {
            let bytes = chance.next().to_le_bytes();
            chunk.copy_from_slice(&bytes[..chunk.len()]);
        }
    }
}

/// Most files a process may have open. It is low, so that a leak is found within one run.
const FILES_OPEN_MAX: u64 = 24;

/// The world in which the cluster's files are made, before any machine runs.
pub fn outside(seed: u64, world_ms: Arc<AtomicU64>) -> World {
    let clock = SimClock { world_ms, off_ms: AtomicI64::new(0) };
    let entropy = SimEntropy(Mutex::new(Chance::new(seed, "outside")));
    World::new(Arc::new(clock), Arc::new(entropy))
}

#[derive(Debug, Default)]
pub enum Process {
    #[default]
    Down,
    Starting,
    Up(Box<Node>, mpsc::UnboundedSender<Request>),
    /// The process ended by itself, or the node did not start. The reason.
    Ended(String),
}

/// The operator's view of a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// Never started.
    Waiting,
    /// Started with a token, to join.
    Coming,
    Member,
    /// Being removed, or removed already: its node may stop by itself.
    Leaving,
    /// Switched off for good.
    Gone,
}

#[derive(Debug)]
pub struct Machine {
    /// Its number, which is also the node id if the cluster began with this node.
    pub id: u64,
    pub name: String,
    pub clock: Arc<SimClock>,
    /// The disk that the current process sees.
    pub disk: Mutex<SimDisk>,
    pub process: Mutex<Process>,
    /// Whether some of its files were damaged: the node may refuse to start, or to serve.
    pub damaged: AtomicBool,
    /// Whether a sync may have gone to the wrong place: the node may have lost its newest writes without noticing.
    pub misdirected: AtomicBool,
    pub copy_cuts: Arc<CopyCuts>,
    /// Draws how each process compresses.
    compression: Mutex<Chance>,
    presence: Mutex<Presence>,
    /// Whether its node votes, as far as the operator knows for certain.
    voter: AtomicBool,
    node_id: Mutex<Option<u64>>,
    token: Mutex<Option<JoinToken>>,
    /// What its disk must still have.
    kept: Mutex<Kept>,
    /// The first loss that was found after a start.
    forgot: Mutex<Option<String>>,
    /// Whether some machine was started from an older copy. Until then, no node may report one.
    may_report_copies: AtomicBool,
    /// Number of processes so far.
    lives: AtomicU64,
    started_ms: AtomicU64,
    options: NodeOptions,
    store: Option<Store>,
    trace: Trace,
}

impl Machine {
    /// A machine that was never started. Those above number `options.nodes` are no members yet.
    pub fn new(
        id: u64,
        options: &Options,
        home: &Path,
        store: Option<Store>,
        world_ms: Arc<AtomicU64>,
        trace: Trace,
    ) -> std::io::Result<Self> {
        let mut chance = Chance::new(options.seed, &format!("machine {id}"));
        let off = chance.between(0..=2 * options.skew_ms_max) as i64 - options.skew_ms_max as i64;
        let clock = Arc::new(SimClock { world_ms, off_ms: AtomicI64::new(off) });
        let entropy = SimEntropy(Mutex::new(Chance::new(chance.next(), "entropy")));
        let disk = SimDisk::new();
        set_speed(&disk, options.disk_us_max, chance.next());
        disk.set_files_open_max(FILES_OPEN_MAX);
        let name = name(id);
        let founder = id <= options.nodes;
        // The directory is on both disks: a node keeps some small marks in real files.
        let data_dir = home.join(format!("{name}-data"));
        std::fs::create_dir(&data_dir)?;
        disk.create_dir_all(home)?;
        home.ancestors().try_for_each(|above| disk.sync_dir(above))?;
        let archive = store.as_ref().map(|store| store.options_of(id));
        if archive.is_some() {
            MemoryIndex::keep_for(&data_dir);
        }
        let cache_bytes = options.archive.map(|shape| shape.entry_cache_bytes);
        let options = NodeOptions {
            data_dir,
            key_dir: home.join(&name),
            archive,
            entry_cache_bytes: cache_bytes.unwrap_or(scribe_store::limits::ENTRY_CACHE_BYTES),
            raft_addr: address(id),
            raft_listen: format!("0.0.0.0:{RAFT_PORT}"),
            raft_plaintext: true,
            peer_timeouts: PeerTimeouts {
                ping_ms: 2_000,
                backoff_max_ms: 1_000,
                ..PeerTimeouts::default()
            },
            http_addr: format!("{name}:8001"),
            // The operator promotes these. The others become voters by themselves.
            stay_learner: id.is_multiple_of(2),
            publish_interval_ms: options.publish_interval_ms,
            // Ledgers of earlier releases go on in their formats, and `compression.rs` raises some of them.
            first_level: match Chance::new(options.seed, "first level").percent(50) {
                true if store.is_none() => FormatLevel::BASE,
                _ => FormatLevel::NEW_LEDGER,
            },
            segment_bytes_max: options.segment_bytes_max,
            segment_leaves_max: options.segment_leaves_max,
            disk_reserve_bytes: 64 * 1_024,
            descriptors: Descriptors { segments: 4, ..Descriptors::default() },
            consensus: ConsensusOptions {
                heartbeat_interval_ms: 100,
                election_timeout_min_ms: 400,
                election_timeout_max_ms: 800,
                ..ConsensusOptions::default()
            },
            world: World::new(clock.clone(), Arc::new(entropy)),
            ..NodeOptions::default()
        };
        Ok(Self {
            id,
            name,
            clock,
            disk: Mutex::new(disk),
            process: Mutex::default(),
            damaged: AtomicBool::new(false),
            misdirected: AtomicBool::new(false),
            copy_cuts: Arc::default(),
            compression: Mutex::new(chance),
            presence: Mutex::new(match founder {
                true => Presence::Member,
                false => Presence::Waiting,
            }),
            voter: AtomicBool::new(founder),
            node_id: Mutex::new(founder.then_some(id)),
            token: Mutex::default(),
            kept: Mutex::default(),
            forgot: Mutex::default(),
            may_report_copies: AtomicBool::new(false),
            lives: AtomicU64::new(0),
            started_ms: AtomicU64::new(0),
            options,
            store,
            trace,
        })
    }

    pub fn options(&self) -> &NodeOptions {
        &self.options
    }

    /// Runs one process, from its start to its end.
    pub async fn run(self: Arc<Self>) -> turmoil::Result {
        let disk = CuttingDisk(self.disk.lock().clone(), Arc::clone(&self.copy_cuts));
        *self.process.lock() = Process::Starting;
        self.started_ms.store(self.trace.now_ms(), Ordering::Relaxed);
        let life = self.lives.fetch_add(1, Ordering::Relaxed);
        self.trace.line(format_args!("{} starts", self.name));
        if let Err(error) = self.join().await {
            return self.end(format!("does not join: {error}")).await;
        }
        // A node without its key index needs the store to start.
        if life % 4 == 3 && self.store.as_ref().is_some_and(Store::is_well) {
            self.trace.line(format_args!("{} has lost its key index", self.name));
            MemoryIndex::keep_for(&self.options.data_dir);
        }
        let draw = || *self.compression.lock().pick(&[None, None, Some(true), Some(false)]);
        // A new bucket: a process knows nothing of the pieces that the last one saw.
        let mut archive = self.store.as_ref().map(|store| store.options_of(self.id));
        if let Some(archive) = &mut archive {
            archive.bucket = archive.bucket.clone().with_compression(draw());
        }
        // Voters with and without columns must sign the same results.
        let query_columns =
            [None, Some(true), None, Some(false), Some(true)][((self.id + life) % 5) as usize];
        let options =
            NodeOptions { archive, pack_files: draw(), query_columns, ..self.options.clone() };
        let started = Node::start_on(options, Arc::new(disk), IndexKind::Memory).await;
        let node = match started {
            Ok(node) => node,
            Err(error) => return self.end(format!("does not start: {error}")).await,
        };
        let health = node.health();
        self.trace.line(format_args!(
            "{} is up: tree size {}, last log index {:?}, term {}",
            self.name,
            node.base().applied_size(),
            health.last_log_index,
            health.current_term
        ));
        let (sender, mut receiver) = mpsc::unbounded_channel();
        *self.process.lock() = Process::Up(Box::new(node.clone()), sender);
        // Now, before other nodes can make up for a loss.
        self.check_disk();
        let (http, accepted) = mpsc::unbounded_channel();
        tokio::spawn(scribe_http::http::serve_in_memory(accepted, node.clone()));
        let mut fatal = std::pin::pin!(node.fatal());
        loop {
            tokio::select! {
                biased;
                reason = &mut fatal => return self.end(format!("stops: {reason}")).await,
                request = receiver.recv() => match request {
                    Some(request) => drop(tokio::spawn(requests::serve(node.clone(), http.clone(), request))),
                    None => return Ok(()),
                },
            }
        }
    }

    /// Joins the cluster, unless the node has joined before.
    async fn join(&self) -> Result<(), String> {
        let files = ClusterFiles::load(&self.options.key_dir).map_err(|error| error.to_string())?;
        let files = match files {
            Some(files) => files,
            None => {
                let token = self.token.lock().clone();
                let token = token.ok_or("it has no token")?;
                let address = PeerAddress {
                    raft_addr: self.options.raft_addr.clone(),
                    http_addr: self.options.http_addr.clone(),
                };
                let joined = join(&self.options.key_dir, &token, &address).await;
                joined.map_err(|error| error.to_string())?
            }
        };
        *self.node_id.lock() = Some(files.node_id);
        Ok(())
    }

    /// Gives the machine a token. It joins with it when it starts.
    pub fn invite(&self, token: JoinToken) {
        *self.token.lock() = Some(token);
        self.set_presence(Presence::Coming);
    }

    /// Ends the process. Its tasks run on until the next step of the world removes them.
    async fn end(&self, reason: String) -> turmoil::Result {
        self.trace.line(format_args!("{} {reason}", self.name));
        *self.process.lock() = Process::Ended(reason);
        std::future::pending().await
    }

    pub fn node(&self) -> Option<Node> {
        match &*self.process.lock() {
            Process::Up(node, _) => Some((**node).clone()),
            _ => None,
        }
    }

    /// Checks that the node still has what it had on disk. Returns the first loss ever found.
    pub fn check_disk(&self) -> Option<String> {
        if let Some(node) = self.node() {
            let (life, damaged, misdirected) = (
                self.lives.load(Ordering::Relaxed),
                self.damaged.load(Ordering::Relaxed),
                self.misdirected.load(Ordering::Relaxed),
            );
            if let Err(forgot) = self.kept.lock().check(life, &node, damaged, misdirected) {
                let text = format!("disk: {} {forgot}", self.name);
                self.forgot.lock().get_or_insert(text);
            }
            // A misdirected sync does turn the node into an older copy.
            let may_report = self.may_report_copies.load(Ordering::Relaxed) || misdirected;
            if let Some(alarm) = node.copy_alarm().filter(|_| !may_report) {
                let text = format!("there is no older copy, but {} says: {alarm}", self.name);
                self.forgot.lock().get_or_insert(text);
            }
        }
        self.forgot.lock().clone()
    }

    pub fn allow_copy_alarms(&self) {
        self.may_report_copies.store(true, Ordering::Relaxed);
    }

    pub fn image(&self) -> std::io::Result<Image> {
        Image::of(&self.disk.lock(), &[&self.options.key_dir, &self.options.data_dir])
    }

    /// Replaces the files of a machine that is down.
    pub fn put_back(&self, image: &Image) -> std::io::Result<()> {
        *self.disk.lock() = image.put_back(&[&self.options.key_dir, &self.options.data_dir])?;
        *self.kept.lock() = Kept::default();
        if self.store.is_some() {
            MemoryIndex::keep_for(&self.options.data_dir);
        }
        Ok(())
    }

    /// When its last process started, milliseconds.
    pub fn started_ms(&self) -> u64 {
        self.started_ms.load(Ordering::Relaxed)
    }

    pub fn presence(&self) -> Presence {
        *self.presence.lock()
    }

    pub fn set_presence(&self, presence: Presence) {
        *self.presence.lock() = presence;
    }

    /// Whether the machine may run.
    pub fn is_present(&self) -> bool {
        !matches!(self.presence(), Presence::Waiting | Presence::Gone)
    }

    /// Whether its node is a member and not being removed.
    pub fn is_member(&self) -> bool {
        self.presence() == Presence::Member
    }

    /// Whether it may run, and must work when the faults have ended.
    pub fn is_healthy(&self) -> bool {
        self.is_present() && !self.damaged.load(Ordering::Relaxed)
    }

    pub fn is_voter(&self) -> bool {
        self.voter.load(Ordering::Relaxed)
    }

    pub fn set_voter(&self) {
        self.voter.store(true, Ordering::Relaxed);
    }

    /// Whether its node becomes a voter only when the operator promotes it.
    pub fn stays_learner(&self) -> bool {
        self.options.stay_learner
    }

    pub fn node_id(&self) -> Option<u64> {
        *self.node_id.lock()
    }

    /// Sender for requests, if the node serves.
    pub fn inbox(&self) -> Option<mpsc::UnboundedSender<Request>> {
        match &*self.process.lock() {
            Process::Up(_, sender) => Some(sender.clone()),
            _ => None,
        }
    }

    pub fn is_down(&self) -> bool {
        matches!(*self.process.lock(), Process::Down)
    }

    pub fn has_ended(&self) -> bool {
        matches!(*self.process.lock(), Process::Ended(_))
    }
}

pub fn name(id: u64) -> String {
    format!("n{id}")
}

pub fn address(id: u64) -> String {
    format!("{}:{RAFT_PORT}", name(id))
}

/// Sets the longest time of a disk operation, microseconds.
pub fn set_speed(disk: &SimDisk, us_max: u64, seed: u64) {
    let most = Duration::from_micros(us_max);
    disk.set_latency(most / 20, most, seed);
}
