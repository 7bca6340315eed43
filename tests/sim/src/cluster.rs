//! The machines of a run and their network, as seen from outside: starts, kills, power cuts and damage.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use scribe_node::cluster::files::create_cluster;
use scribe_node::consensus::PeerAddress;
use scribe_oracle::{NodeId, compressed, segment};
use scribe_store::world::disk::Disk as _;
use turmoil::Sim;

use crate::archive::store::Store;
use crate::chance::Chance;
use crate::court::Court;
use crate::machine::{self, Machine, Presence, Process};
use crate::options::Options;
use crate::trace::Trace;

pub type Counts = BTreeMap<&'static str, u64>;

/// Of 100 damaged places, those at the end of the log. Frames there may be on a bare majority only, and look like a
/// torn tail.
const TAIL_PERCENT: u64 = 30;
/// Length of that end, bytes: a few frames.
const TAIL_BYTES: u64 = 1_500;

/// The open log segment among a machine's files.
fn newest_segment(files: &[PathBuf]) -> Option<&PathBuf> {
    // `next.seg` is allocated ahead and empty.
    let segment = |path: &&PathBuf| {
        path.extension().is_some_and(|end| end == "seg") && !path.ends_with("next.seg")
    };
    files.iter().filter(segment).max()
}

pub struct Cluster {
    /// By id, from 1.
    pub machines: Vec<Arc<Machine>>,
    pub counts: Counts,
    /// The object store, if the ledger has an archive.
    pub store: Option<Store>,
    trace: Trace,
    court: Court,
    chance: Chance,
    /// When to start each machine that is down, milliseconds.
    restarts: BTreeMap<u64, u64>,
    placed: BTreeSet<u64>,
    /// Machines with disk faults: until when, milliseconds, or `None` until their next start.
    disturbed: BTreeMap<u64, Option<u64>>,
}

impl Cluster {
    /// Makes key directories below `home`, and machines that are not started.
    pub fn new(
        options: &Options,
        home: &Path,
        world_ms: &Arc<AtomicU64>,
        trace: Trace,
        court: Court,
    ) -> Result<Self, Box<dyn std::error::Error>> {
        let addresses: BTreeMap<u64, PeerAddress> = (1..=options.nodes)
            .map(|id| {
                let address = PeerAddress {
                    raft_addr: machine::address(id),
                    http_addr: format!("{}:8001", machine::name(id)),
                };
                (id, address)
            })
            .collect();
        create_cluster(
            &addresses,
            Some("sim.example/ledger"),
            &machine::outside(options.seed, Arc::clone(world_ms)),
            |id| home.join(machine::name(id)),
        )?;
        let store = options.archive.map(|shape| Store::new(options.seed, shape, &trace, &court));
        let machines = (1..=options.nodes + options.spares)
            .map(|id| {
                let (store, now) = (store.clone(), Arc::clone(world_ms));
                Machine::new(id, options, home, store, now, trace.clone()).map(Arc::new)
            })
            .collect::<Result<_, _>>()?;
        Ok(Self {
            placed: BTreeSet::new(),
            machines,
            counts: Counts::new(),
            store,
            trace,
            court,
            chance: Chance::new(options.seed, "cluster"),
            restarts: BTreeMap::new(),
            disturbed: BTreeMap::new(),
        })
    }

    /// Adds new machines that may run to the network, and starts them.
    pub fn place(&mut self, sim: &mut Sim<'_>) {
        for machine in self.machines.iter().filter(|machine| machine.is_present()) {
            if self.placed.insert(machine.id) {
                let machine = Arc::clone(machine);
                sim.host(machine.name.clone(), move || Arc::clone(&machine).run());
            }
        }
    }

    pub fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub fn machine(&self, id: u64) -> Arc<Machine> {
        Arc::clone(&self.machines[id as usize - 1])
    }

    /// Machines that may run.
    pub fn ids(&self) -> Vec<u64> {
        let present = self.machines.iter().filter(|machine| machine.is_present());
        present.map(|machine| machine.id).collect()
    }

    /// Machines with a process.
    pub fn running(&self) -> Vec<u64> {
        let running = self.machines.iter().filter(|machine| !machine.is_down());
        running.map(|machine| machine.id).collect()
    }

    /// The leader of the highest term, by the nodes' own account.
    pub fn leader(&self) -> Option<u64> {
        self.machines
            .iter()
            .filter_map(|machine| Some((machine.id, machine.node()?.health())))
            .filter(|(_, health)| health.is_leader)
            .max_by_key(|(_, health)| health.current_term)
            .map(|(id, _)| id)
    }

    /// Whether both nodes run in one term, and one has entries that the other lacks.
    pub fn logs_differ(&self, a: u64, b: u64) -> bool {
        let [a, b] = [a, b].map(|id| Some(self.machine(id).node()?.health()));
        a.zip(b).is_some_and(|(a, b)| {
            a.current_term == b.current_term && a.last_log_index != b.last_log_index
        })
    }

    /// Counts the plain and the compressed files that the disks have in the end.
    pub fn count_files(&mut self) {
        for machine in self.machines.clone() {
            let disk = machine.disk.lock().clone();
            for path in disk.files() {
                let file = disk.bytes(&path).unwrap_or_default();
                match (
                    compressed::is_compressed(&file),
                    path.extension().is_some_and(|end| end == "seg"),
                ) {
                    (true, true) => self.count("segments_packed"),
                    (true, false) => self.count("other_files_packed"),
                    (false, true) if segment::sealed(&file).is_some() => {
                        self.count("segments_plain")
                    }
                    _ => {}
                }
            }
            *self.counts.entry("power_cuts_in_copies").or_default() +=
                machine.copy_cuts.count.load(Relaxed);
        }
    }

    /// Excuses a node that ends because of its disk: for so long, or until its next start.
    pub fn disturb(&mut self, id: u64, ms: Option<u64>) {
        let until = ms.map(|ms| self.trace.now_ms() + ms);
        self.disturbed.insert(id, until);
    }

    /// Cuts the power of a machine. The seed decides which unsynced writes are lost or torn.
    pub fn cut_power(&mut self, sim: &mut Sim<'_>, id: u64, restart_ms: u64) {
        let seed = self.chance.next();
        self.take_down(sim, id, restart_ms, "loses its power", |disk| disk.crash(seed));
        self.count("power_cuts");
    }

    /// Kills the process of a machine. All its writes stay.
    pub fn kill(&mut self, sim: &mut Sim<'_>, id: u64, restart_ms: u64) {
        self.take_down(sim, id, restart_ms, "is killed", |disk| disk.kill());
        self.count("kills");
    }

    fn take_down(
        &mut self,
        sim: &mut Sim<'_>,
        id: u64,
        restart_ms: u64,
        what: &str,
        image: impl FnOnce(
            &scribe_store::world::disk::simulated::SimDisk,
        ) -> scribe_store::world::disk::simulated::SimDisk,
    ) {
        let machine = self.machine(id);
        let down = machine.is_down();
        if self.leader().is_some_and(|leader| self.logs_differ(leader, id)) {
            self.count("crashes_during_appends");
        }
        // The last check before the process is gone: the next one must find all of this.
        if let Some(forgot) = machine.check_disk() {
            self.court.violated(forgot);
        }
        let operations = {
            let mut disk = machine.disk.lock();
            let old = disk.clone();
            *disk = image(&old);
            // The process may still run for a moment. Its writes must not reach the new disk.
            old.cut_power();
            old.operations()
        };
        self.trace.line(format_args!("{} {what} after {operations} disk operations", machine.name));
        *machine.process.lock() = Process::Down;
        if !down {
            sim.crash(machine.name.as_str());
        }
        self.disturbed.retain(|other, until| *other != id || until.is_some());
        self.restart_in(id, restart_ms);
    }

    pub fn restart_in(&mut self, id: u64, ms: u64) {
        self.restarts.insert(id, self.trace.now_ms() + ms);
    }

    /// Damages a machine's files: flips bits, or makes pages unreadable.
    pub fn damage(&mut self, id: u64, places: u64, unreadable: bool) {
        let machine = self.machine(id);
        machine.damaged.store(true, Relaxed);
        let disk = machine.disk.lock().clone();
        let files = disk.files();
        // A new machine may have no files yet.
        let places = if files.is_empty() { 0 } else { places };
        for _ in 0..places {
            let path = match self.chance.percent(TAIL_PERCENT) {
                true => newest_segment(&files),
                false => None,
            };
            let tail = path.is_some();
            let path = path.unwrap_or_else(|| self.chance.pick(&files));
            let bytes = disk.bytes(path).unwrap_or_default();
            // Segments end in zeros until they are full.
            let end = match tail {
                true => bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1,
                false => bytes.len(),
            } as u64;
            let reach = if tail { end.min(TAIL_BYTES) } else { end };
            let (offset, bit) = (end - reach + self.chance.below(reach), self.chance.below(8));
            if unreadable {
                if disk.lose(path, offset) {
                    self.count("pages_unreadable");
                    self.trace.line(format_args!(
                        "{}: {} cannot be read at byte {offset} any more",
                        machine.name,
                        path.display()
                    ));
                }
            } else if disk.flip(path, offset, 1 << bit) {
                self.count("bit_flips");
                self.trace.line(format_args!(
                    "{}: bit {bit} of byte {offset} of {} flips",
                    machine.name,
                    path.display()
                ));
            }
        }
    }

    /// Deletes or damages the files of the sorted entries, and the summaries.
    pub fn damage_sorted(&mut self, id: u64) {
        let machine = self.machine(id);
        let disk = machine.disk.lock().clone();
        let directories =
            ["order", "fields", "summaries"].map(|name| machine.options().data_dir.join(name));
        for path in disk
            .files()
            .iter()
            .filter(|path| directories.iter().any(|directory| path.starts_with(directory)))
        {
            let length = disk.bytes(path).unwrap_or_default().len() as u64;
            let gone = self.chance.percent(50) || length == 0;
            match gone {
                true => drop(disk.remove(path)),
                false => drop(disk.flip(path, self.chance.below(length), 1)),
            }
            let how = if gone { "is deleted" } else { "is damaged" };
            self.trace.line(format_args!("{}: {} {how}", machine.name, path.display()));
            self.count("sorted_damaged");
        }
    }

    /// Takes down machines whose process has ended or whose node was removed, and starts those that are due.
    pub fn tick(&mut self, sim: &mut Sim<'_>) {
        self.place(sim);
        for machine in self.machines.clone() {
            if machine.presence() == Presence::Gone && !machine.is_down() {
                self.take_down(sim, machine.id, 0, "is switched off for good", |disk| disk.kill());
            }
        }
        for id in self.ids() {
            let machine = self.machine(id);
            let crashed = machine.disk.lock().crashed();
            if crashed && !machine.is_down() {
                let restart = self.chance.between(100..=3_000);
                self.cut_power(sim, id, restart);
            } else if machine.has_ended() {
                self.ended(sim, &machine);
            }
        }
        let now = self.trace.now_ms();
        let due: Vec<u64> =
            self.restarts.iter().filter(|(_, at)| **at <= now).map(|(id, _)| *id).collect();
        for id in due {
            self.restarts.remove(&id);
            let machine = self.machine(id);
            if machine.is_down() && machine.is_present() {
                self.court.tell(|checker, at| {
                    checker.node_started(at, NodeId(id));
                    Ok(())
                });
                self.count("starts");
                sim.bounce(machine.name.as_str());
            }
        }
    }

    fn ended(&mut self, sim: &mut Sim<'_>, machine: &Machine) {
        let reason = match &*machine.process.lock() {
            Process::Ended(reason) => reason.clone(),
            _ => return,
        };
        let now = self.trace.now_ms();
        let disturbed = self.disturbed.get(&machine.id);
        // A simulated disk error may hit much later, at the next file that is created.
        let excused = disturbed.is_some_and(|until| until.is_none_or(|until| now <= until))
            || reason.contains("simulated ")
            || machine.damaged.load(Relaxed)
            // A founder whose log is still empty needs the store.
            || reason.contains("cannot create a new ledger without reading its archive")
            // The node did not get in, or was removed.
            || !machine.is_member();
        if !excused {
            self.court.violated(format!("{} {reason}, for no reason", machine.name));
        }
        self.count("ended_by_itself");
        let restart = self.chance.between(200..=4_000);
        self.take_down(sim, machine.id, restart, "is restarted", |disk| disk.kill());
    }

    pub fn start_all(&mut self) {
        for id in self.ids() {
            if self.machine(id).is_down() {
                self.restart_in(id, 0);
            }
        }
    }

    /// Ends all processes, and starts none again.
    pub fn lose_all(&mut self, sim: &mut Sim<'_>) {
        for id in self.running() {
            self.take_down(sim, id, 0, "is lost", |disk| disk.kill());
        }
        self.restarts.clear();
    }

    /// FNV-1a of each file of a machine, to compare two runs of a seed.
    pub fn file_digests(&self, id: u64) -> Vec<(String, u64)> {
        let machine = self.machine(id);
        let disk = machine.disk.lock().clone();
        let home = machine.options().data_dir.to_string_lossy().into_owned();
        let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        let digest = |path: std::path::PathBuf| {
            let name = path.strip_prefix(&home).unwrap_or(&path);
            let mut bytes = disk.bytes(&path).unwrap_or_default();
            // Each run has another directory, and the mark of a damaged log names it.
            while let Some(at) = memchr::memmem::find(&bytes, home.as_bytes()) {
                bytes.drain(at..at + home.len());
            }
            let hash = bytes.into_iter().fold(0xcbf2_9ce4_8422_2325, mix);
            (name.to_string_lossy().into_owned(), hash)
        };
        disk.files().into_iter().map(digest).collect()
    }
}
