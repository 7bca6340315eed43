//! The archive of a run: checks what nodes say about it and what they evict, and does what its operator would do.
//!
//! | File | What it does |
//! |---|---|
//! | [`store`] | the objects, and the faults of a store |
//! | [`link`] | one machine's requests |
//! | [`accepted`] | the log that the store was given |
//! | [`restore`] | restores, for practice and after the loss of all machines |

mod accepted;
mod link;
mod restore;
pub mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use scribe_node::node::{Node, Published};
use scribe_oracle::mix::Mix;
use scribe_proof::index::TreeSize;
use scribe_store::store::paths::{LOG_DIR, file_path};
use scribe_store::store::segment::frame::LogIndex;
use turmoil::Sim;

use self::restore::{Job, Restorer};
use self::store::{Store, Trouble};
use crate::chance::Chance;
use crate::cluster::Cluster;
use crate::court::Court;
use crate::machine::Machine;
use crate::options::{ArchiveShape, Options};
use crate::trace::Trace;

const LOOK_EVERY_MS: u64 = 1_000;

pub struct Archive {
    pub shape: ArchiveShape,
    pub store: Store,
    restorer: Arc<Restorer>,
    chance: Chance,
    trace: Trace,
    court: Court,
    /// By machine: the segments that it had evicted at the last look.
    evicted: BTreeMap<u64, BTreeSet<u32>>,
    /// By machine: its tree size at the last look.
    sizes: BTreeMap<u64, u64>,
    /// The largest checkpoint that a node has shown.
    newest: Option<Arc<Published>>,
    drill_ms: u64,
    /// When the process of the restore is killed.
    kill_ms: u64,
    looked_ms: u64,
}

fn segment_path(machine: &Machine, first: LogIndex) -> PathBuf {
    file_path(&machine.options().data_dir.join(LOG_DIR), first)
}

/// Does what docs/archive.md tells the operator about lost and changed objects. The nodes must create again what a healthy
/// member has on its disk, unless the operator puts `all` back.
pub fn mend(sim: &mut Sim<'_>, cluster: &mut Cluster, all: bool) {
    let Some(store) = cluster.store.clone() else { return };
    let members = cluster.machines.iter().filter(|one| one.is_healthy() && one.is_member());
    let on_a_disk = |first| {
        members.clone().any(|one| one.disk.lock().files().contains(&segment_path(one, first)))
    };
    if store.mend(|header| all || !on_a_disk(header.first_log_index))
        && let Some(leader) = cluster.leader()
    {
        cluster.kill(sim, leader, 100);
    }
}

impl Archive {
    /// `None` if the seed has no archive.
    pub fn new(
        options: &Options,
        home: &Path,
        cluster: &Cluster,
        trace: &Trace,
        court: &Court,
    ) -> std::io::Result<Option<Self>> {
        let (Some(shape), Some(store)) = (options.archive, cluster.store.clone()) else {
            return Ok(None);
        };
        let founder = cluster.machine(1);
        let restorer = Restorer::new(founder.options(), home, &store, trace, court)?;
        let mut chance = Chance::new(options.seed, "archive's operator");
        Ok(Some(Self {
            shape,
            store,
            restorer: Arc::new(restorer),
            drill_ms: chance.between(8_000..=40_000),
            kill_ms: u64::MAX,
            chance,
            trace: trace.clone(),
            court: court.clone(),
            evicted: BTreeMap::new(),
            sizes: BTreeMap::new(),
            newest: None,
            looked_ms: 0,
        }))
    }

    pub fn begin(&self, sim: &mut Sim<'_>) {
        let restorer = Arc::clone(&self.restorer);
        sim.host(restore::HOST, move || Arc::clone(&restorer).run());
    }

    /// Begins a restore beside the running ledger now and then, and kills half of them once.
    pub fn practise(&mut self, sim: &mut Sim<'_>) {
        let now = self.trace.now_ms();
        if now >= self.kill_ms {
            self.kill_ms = u64::MAX;
            if self.restorer.is_fetching() {
                self.trace.line("the restore is killed");
                self.store.count("restores_killed");
                sim.bounce(restore::HOST);
            }
        }
        if now >= self.drill_ms && !self.restorer.is_busy() {
            self.drill_ms = now + self.chance.between(20_000..=60_000);
            self.restorer.begin(Job::Drill);
            if self.chance.percent(50) {
                self.kill_ms = now + self.chance.between(1..=12 * self.shape.store_ms_max);
            }
        }
    }

    /// Checks what a node says about the archive, and what it has evicted. `signed` is the size of its last signed head.
    pub fn observe(
        &mut self,
        machine: &Machine,
        node: &Node,
        signed: Option<TreeSize>,
        mix: &mut Mix,
    ) {
        let name = &machine.name;
        self.store
            .called_archived(name, node.components().archiving.archived_size().unwrap_or_default());
        if let Some(signed) = signed.filter(|_| self.shape.first) {
            self.store.expect_accepted(&format!("with archive_first, {name} has signed"), signed);
        }
        let shown = [self.newest.take(), node.checkpoint()];
        self.newest = shown.into_iter().flatten().max_by_key(|published| published.size);
        let size_before =
            self.sizes.insert(machine.id, node.base().applied_size().get()).unwrap_or(0);
        let before = self.evicted.entry(machine.id).or_default();
        if node.components().archiving.evicted().is_none_or(|(count, _)| count == 0) {
            return before.clear();
        }
        let files: BTreeSet<PathBuf> = machine.disk.lock().files().into_iter().collect();
        for segment in node.sealed_list().iter() {
            let number = segment.number;
            if files.contains(&segment_path(machine, segment.first_log_index)) {
                if before.remove(&number) {
                    self.store.count("segments_fetched_back");
                }
            } else if before.insert(number) {
                let footer = &segment.footer;
                mix.note_eviction(footer.start_size.get()..footer.end_size.get(), size_before);
                // A damaged node evicts and may lead, but it can also lack a file for other reasons.
                if !machine.is_healthy() {
                    continue;
                }
                self.store.count("evictions");
                let (read, length) =
                    (self.store.read_back(machine.id, number), segment.file_length);
                if read < length {
                    self.court.violated(format!(
                        "archive: {name} has evicted segment {number}, and has read {read} of its {length} bytes back"
                    ));
                }
            }
        }
    }

    pub fn has_evicted(&self) -> bool {
        self.store.counted("evictions") > 0
    }

    /// After the faults, the operator checks the archive once a second.
    pub fn look_after(&mut self, sim: &mut Sim<'_>, cluster: &mut Cluster) {
        let now = self.trace.now_ms();
        if now >= self.looked_ms + LOOK_EVERY_MS {
            self.looked_ms = now;
            mend(sim, cluster, false);
        }
    }

    /// What a store that answers still lacks of a ledger of this size, and which node does not know that all is well.
    pub fn waiting_for(&self, cluster: &Cluster, size: TreeSize) -> Option<String> {
        if !self.store.answers() {
            return None;
        }
        for machine in cluster.machines.iter().filter(|machine| machine.is_healthy()) {
            let status = machine.node()?.components().archiving.archive_status()?;
            if status.size < size || status.taken || status.incomplete {
                return Some(format!("{} has {size} entries, and says {status:?}", machine.name));
            }
            self.store.called_archived(&machine.name, status.size);
        }
        if self.restorer.is_busy() {
            return Some("the restore for practice has not ended".to_owned());
        }
        self.store.first_damaged().map(|name| format!("the archive still lacks `{name}`"))
    }

    /// The store goes away. Then some nodes, often all, start again.
    pub fn begin_outage(&mut self, sim: &mut Sim<'_>, cluster: &mut Cluster) {
        self.store
            .trouble(*self.chance.pick(&[Trouble::Silent, Trouble::Refuses { percent: 100 }]));
        let running = cluster.running();
        let least = if self.chance.percent(50) { running.len() } else { 1 };
        for id in self.chance.some(&running, least, running.len()) {
            let restart = self.chance.between(20..=500);
            match self.chance.percent(50) {
                true => cluster.kill(sim, id, restart),
                false => cluster.cut_power(sim, id, restart),
            }
            self.store.count("starts_without_store");
        }
    }

    /// All machines are lost. The operator has the store, a backup of the keys, and the largest checkpoint.
    pub fn begin_restore(&mut self, sim: &mut Sim<'_>, cluster: &mut Cluster) {
        cluster.lose_all(sim);
        self.restorer.begin(Job::Loss(self.newest.clone()));
    }

    pub fn is_restoring(&self) -> bool {
        self.restorer.is_busy()
    }
}
