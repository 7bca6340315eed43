//! Injects one fault after the other in the first phase. Each ends after a while, the last ones with the phase.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use scribe_store::world::disk::simulated::{DiskFault, DiskOperation};
use turmoil::Sim;

use crate::archive::{self, store::Trouble};
use crate::chance::Chance;
use crate::cluster::Cluster;
use crate::compression::COPY_OPERATIONS;
use crate::links::SlowLinks;
use crate::machine::{self, Machine, name};
use crate::operator::Operator;
use crate::options::{Fault, Options};
use crate::requests::Request;
use crate::trace::Trace;

/// Largest jumps of a wall clock in either direction, milliseconds: an hour, days, years.
const JUMPS_MS: [u64; 3] = [3_600_000, 5 * 86_400_000, 1_000 * 86_400_000];

#[derive(Debug)]
enum Heal {
    /// Delivers the messages held between these pairs.
    Release(Vec<(u64, u64)>),
    /// Ends the loss of messages between these pairs.
    Repair(Vec<(u64, u64)>),
    /// Ends the loss of messages from the first to the second.
    RepairOneWay(u64, u64),
    NoLoss,
    NoDelay,
    /// Makes a disk as fast as before.
    Speed(u64),
    /// Gives a disk its space back.
    Space(u64),
    /// Cuts the power after a sync went to the wrong place: what is only in memory is lost.
    PowerCut(u64),
    /// The object store answers again.
    Store,
    /// The operator looks after lost and changed objects.
    Objects,
}

pub struct Faults {
    options: Options,
    chance: Chance,
    trace: Trace,
    next_ms: u64,
    heals: Vec<(u64, Heal)>,
    /// Whether there is a partition. There is one at a time.
    partitioned: bool,
    /// A partition ends them: both hold messages.
    slow_links: Option<SlowLinks>,
    /// The machine whose clock has jumped, and how far. One at a time, so that most clocks are right.
    wrong_clock: Option<(u64, i64)>,
    operator: Operator,
}

impl Faults {
    pub fn new(options: &Options, operator: Operator, trace: Trace) -> Self {
        Self {
            operator,
            options: options.clone(),
            chance: Chance::new(options.seed, "faults"),
            trace,
            next_ms: 4_000,
            heals: Vec::new(),
            partitioned: false,
            slow_links: None,
            wrong_clock: None,
        }
    }

    /// Ends and injects the faults that are due.
    pub fn tick(&mut self, sim: &mut Sim<'_>, cluster: &mut Cluster) {
        let now = self.trace.now_ms();
        match &mut self.slow_links {
            Some(links) if now < links.until_ms => links.deliver(sim),
            _ => self.end_slow_links(sim),
        }
        let (due, later) =
            std::mem::take(&mut self.heals).into_iter().partition(|(at, _)| *at <= now);
        self.heals = later;
        for (_, heal) in due {
            self.heal(sim, cluster, heal);
        }
        if now < self.next_ms || self.options.faults.is_empty() {
            return;
        }
        self.next_ms = now + self.chance.between(1..=2 * self.options.fault_every_ms);
        let fault = *self.chance.pick(&self.options.faults.clone());
        self.inject(sim, cluster, fault);
    }

    pub fn end(&mut self, sim: &mut Sim<'_>, cluster: &mut Cluster) {
        self.end_slow_links(sim);
        for (_, heal) in std::mem::take(&mut self.heals) {
            self.heal(sim, cluster, heal);
        }
        for machine in &cluster.machines {
            let disk = machine.disk.lock();
            machine.copy_cuts.after.store(0, Relaxed);
            disk.forget_faults();
            disk.set_capacity(None);
        }
        cluster.start_all();
    }

    fn later(&mut self, ms: std::ops::RangeInclusive<u64>, heal: Heal) {
        let at = self.trace.now_ms() + self.chance.between(ms);
        self.heals.push((at, heal));
    }

    fn heal(&mut self, sim: &mut Sim<'_>, cluster: &mut Cluster, heal: Heal) {
        self.trace.line(format_args!("heals: {heal:?}"));
        match heal {
            Heal::Release(pairs) => {
                for (a, b) in pairs {
                    sim.release(name(a), name(b));
                }
                self.partitioned = false;
            }
            Heal::Repair(pairs) => {
                for (a, b) in pairs {
                    sim.repair(name(a), name(b));
                }
                self.partitioned = false;
            }
            Heal::RepairOneWay(from, to) => {
                sim.repair_oneway(name(from), name(to));
                self.partitioned = false;
            }
            Heal::NoLoss => sim.set_fail_rate(0.0),
            Heal::NoDelay => {
                sim.set_max_message_latency(Duration::from_millis(self.options.message_ms_max));
            }
            Heal::Speed(id) => {
                let disk = cluster.machine(id).disk.lock().clone();
                machine::set_speed(&disk, self.options.disk_us_max, self.chance.next());
            }
            Heal::PowerCut(id) => {
                let machine = cluster.machine(id);
                let struck = machine.disk.lock().misdirected();
                if struck > 0 && !machine.is_down() {
                    cluster.count("misdirected_syncs");
                    let restart = self.chance.between(20..=2_000);
                    cluster.cut_power(sim, id, restart);
                }
            }
            Heal::Space(id) => cluster.machine(id).disk.lock().set_capacity(None),
            Heal::Store => cluster.store.iter().for_each(|store| store.heal()),
            Heal::Objects => archive::mend(sim, cluster, self.chance.percent(30)),
        }
    }

    fn inject(&mut self, sim: &mut Sim<'_>, cluster: &mut Cluster, fault: Fault) {
        let running = cluster.running();
        let Some(victim) = running.get(self.chance.below(running.len() as u64) as usize).copied()
        else {
            return;
        };
        // The leader, a third of the time.
        let victim = cluster.leader().filter(|_| self.chance.percent(33)).unwrap_or(victim);
        let restart = self.chance.between(20..=4_000);
        match fault {
            Fault::PowerCut => cluster.cut_power(sim, victim, restart),
            Fault::PowerCutMany => {
                let all = self.chance.percent(50);
                let least = if all { running.len() } else { 1 };
                for id in self.chance.some(&running, least, running.len()) {
                    let restart = self.chance.between(20..=2_000);
                    cluster.cut_power(sim, id, restart);
                }
                cluster.count("power_cuts_of_many");
            }
            Fault::PowerCutInside => {
                let after = self.chance.between(1..=40);
                let disk = cluster.machine(victim).disk.lock().clone();
                self.trace.line(format_args!(
                    "{} loses its power within {after} disk operations",
                    name(victim)
                ));
                disk.crash_at(disk.operations() + after);
                cluster.disturb(victim, None);
                let other = cluster.machine(*self.chance.pick(&running));
                other.copy_cuts.after.store(self.chance.between(1..=COPY_OPERATIONS), Relaxed);
            }
            Fault::Kill => cluster.kill(sim, victim, restart),
            Fault::KillMany => {
                for id in self.chance.some(&running, 1, running.len()) {
                    let restart = self.chance.between(20..=2_000);
                    cluster.kill(sim, id, restart);
                }
            }
            Fault::Partition | Fault::PartitionLossy => {
                let ids = cluster.ids();
                let most = ids.len() - 1;
                let side = self.chance.some(&ids, 1, most);
                self.partition(sim, cluster, &side, fault == Fault::PartitionLossy);
            }
            Fault::IsolateLeader => {
                if let Some(leader) = cluster.leader() {
                    let lossy = self.chance.percent(50);
                    self.partition(sim, cluster, &[leader], lossy);
                }
            }
            Fault::OneWay => self.partition_one_way(sim, cluster),
            Fault::Loss => {
                let rate = self.chance.between(1..=10) as f64 / 1_000.0;
                self.trace.line(format_args!("of 1,000 messages {} are lost", rate * 1_000.0));
                sim.set_fail_rate(rate);
                cluster.count("losses");
                self.later(500..=5_000, Heal::NoLoss);
            }
            Fault::Delay => {
                let ms = self.chance.between(100..=1_500);
                self.trace.line(format_args!("messages take up to {ms} ms"));
                sim.set_max_message_latency(Duration::from_millis(ms));
                cluster.count("delays");
                self.later(500..=8_000, Heal::NoDelay);
            }
            Fault::SlowSync => {
                let slow = if self.chance.percent(50) { running } else { vec![victim] };
                let most = self.chance.ms(1_500..=4_000);
                self.trace.line(format_args!("syncs of {slow:?} take up to {most:?}"));
                for id in slow {
                    cluster.machine(id).disk.lock().set_latency(most / 2, most, self.chance.next());
                    self.later(300..=3_000, Heal::Speed(id));
                }
                cluster.count("slow_syncs");
            }
            Fault::ThinLink | Fault::DistantVoter => self.slow_down(sim, cluster, fault, victim),
            Fault::Transfer => {
                let leader = cluster.leader().map(|leader| cluster.machine(leader));
                if let Some(inbox) = leader.and_then(|leader| leader.inbox()) {
                    self.trace.line("leadership is to be handed over");
                    drop(inbox.send(Request::Transfer));
                    cluster.count("transfers");
                }
            }
            Fault::LeaderSeemsGone => {
                for id in self.chance.some(&running, 1, running.len()) {
                    self.trace.line(format_args!("{} takes its leader for dead", name(id)));
                    cluster
                        .machine(id)
                        .node()
                        .iter()
                        .for_each(|node| node.consensus().lose_leader());
                }
                cluster.count("leaders_seem_gone");
            }
            Fault::Membership => self.operator.request_change(),
            Fault::Sorted => cluster.damage_sorted(victim),
            Fault::StoreRefuses => {
                let percent = *self.chance.pick(&[20, 20, 60, 100]);
                self.trouble_store(cluster, Trouble::Refuses { percent });
            }
            Fault::StoreSilent => self.trouble_store(cluster, Trouble::Silent),
            Fault::StoreLosesAnswers => self.trouble_store(cluster, Trouble::LosesAnswers),
            Fault::StoreCredentials => self.trouble_store(cluster, Trouble::Expired { of: victim }),
            Fault::StoreLosesObject | Fault::StoreChangesObject => {
                if let Some(store) = &cluster.store {
                    store.damage(fault == Fault::StoreChangesObject);
                    self.later(500..=10_000, Heal::Objects);
                }
            }
            Fault::SlowDisk | Fault::DiskError | Fault::DiskFull => {
                self.inject_disk_fault(cluster, fault, victim);
            }
            Fault::BitFlips | Fault::Unreadable => {
                if let Some(victim) = self.choose_damaged(cluster, victim) {
                    let places = self.chance.between(1..=4);
                    match (fault, self.chance.below(3)) {
                        // The node notices while it runs.
                        (Fault::Unreadable, 0) => {}
                        // The node also forgets how long its log was on disk.
                        (Fault::Unreadable, 1) => cluster.cut_power(sim, victim, restart),
                        _ => cluster.kill(sim, victim, restart),
                    }
                    cluster.damage(victim, places, fault == Fault::Unreadable);
                }
            }
            Fault::Misdirect => self.misdirect(cluster, victim),
            Fault::ClockJump => self.jump_clock(cluster, victim),
        }
    }

    fn misdirect(&mut self, cluster: &mut Cluster, victim: u64) {
        if let Some(victim) = self.choose_damaged(cluster, victim) {
            self.trace
                .line(format_args!("the next sync of {} goes to the wrong place", name(victim)));
            let machine = cluster.machine(victim);
            machine.damaged.store(true, Relaxed);
            machine.misdirected.store(true, Relaxed);
            machine.disk.lock().misdirect(self.chance.next());
            self.later(50..=2_000, Heal::PowerCut(victim));
        }
    }

    /// Sets the clock of `victim` wrong, unless a clock is wrong already: then it corrects that one.
    fn jump_clock(&mut self, cluster: &mut Cluster, victim: u64) {
        let (victim, jump) = match self.wrong_clock.take() {
            Some((wrong, off)) => (wrong, -off),
            None => {
                let most = *self.chance.pick(&JUMPS_MS);
                let off = self.chance.between(0..=2 * most) as i64 - most as i64;
                self.wrong_clock = Some((victim, off));
                (victim, off)
            }
        };
        self.trace.line(format_args!("the clock of {} jumps {jump} ms", name(victim)));
        cluster.machine(victim).clock.jump(jump);
        cluster.count("clock_jumps");
    }

    fn slow_down(&mut self, sim: &Sim<'_>, cluster: &mut Cluster, fault: Fault, victim: u64) {
        if self.partitioned || self.slow_links.is_some() || !cluster.machine(victim).is_voter() {
            return;
        }
        let (count, delay_ms, rate) = match fault {
            Fault::ThinLink => ("thin_links", 1, *self.chance.pick(&[4_000, 20_000, 100_000])),
            _ => ("distant_voters", self.chance.between(50..=400), 100_000_000),
        };
        self.trace.line(format_args!(
            "the links of n{victim} take {delay_ms} ms, and {rate} bytes a second"
        ));
        cluster.count(count);
        let until_ms = self.trace.now_ms() + self.chance.between(2_000..=15_000);
        self.slow_links =
            Some(SlowLinks::begin(sim, victim, &cluster.ids(), delay_ms, rate, until_ms));
    }

    fn end_slow_links(&mut self, sim: &Sim<'_>) {
        if let Some(links) = self.slow_links.take() {
            self.trace.line("all links are fast again");
            links.end(sim);
        }
    }

    fn trouble_store(&mut self, cluster: &Cluster, trouble: Trouble) {
        if cluster.store.as_ref().is_some_and(|store| store.trouble(trouble)) {
            // Sometimes for longer than a request waits.
            let most = *self.chance.pick(&[3_000, 3_000, 8_000, 40_000]);
            self.later(300..=most, Heal::Store);
        }
    }

    fn partition(&mut self, sim: &mut Sim<'_>, cluster: &mut Cluster, side: &[u64], lossy: bool) {
        if self.partitioned {
            return;
        }
        self.partitioned = true;
        self.end_slow_links(sim);
        let side: BTreeSet<u64> = side.iter().copied().collect();
        let pairs: Vec<(u64, u64)> = side
            .iter()
            .flat_map(|a| {
                let others = cluster.ids().into_iter().filter(|b| !side.contains(b));
                others.map(|b| (*a, b)).collect::<Vec<_>>()
            })
            .collect();
        self.trace.line(format_args!(
            "{side:?} do not hear the others{}",
            if lossy { ", what they send is lost" } else { "" }
        ));
        cluster.count("partitions");
        let leader = cluster.leader();
        let is_busy = |&(a, b): &(u64, u64)| {
            [Some(a), Some(b)].contains(&leader) && cluster.logs_differ(a, b)
        };
        if lossy && pairs.iter().any(is_busy) {
            cluster.count("links_cut_during_appends");
        }
        for (a, b) in &pairs {
            match lossy {
                true => sim.partition(name(*a), name(*b)),
                false => sim.hold(name(*a), name(*b)),
            }
        }
        let heal = match lossy {
            true => Heal::Repair(pairs),
            false => Heal::Release(pairs),
        };
        self.later(300..=12_000, heal);
    }

    fn partition_one_way(&mut self, sim: &mut Sim<'_>, cluster: &mut Cluster) {
        if self.partitioned || cluster.ids().len() < 2 {
            return;
        }
        self.partitioned = true;
        self.end_slow_links(sim);
        let pair = self.chance.some(&cluster.ids(), 2, 2);
        let (from, to) = (pair[0], pair[1]);
        self.trace.line(format_args!("{} does not hear {}", name(to), name(from)));
        cluster.count("partitions");
        sim.partition_oneway(name(from), name(to));
        self.later(300..=12_000, Heal::RepairOneWay(from, to));
    }

    fn inject_disk_fault(&mut self, cluster: &mut Cluster, fault: Fault, victim: u64) {
        let disk = cluster.machine(victim).disk.lock().clone();
        match fault {
            Fault::SlowDisk => {
                let ms = self.chance.between(50..=1_000);
                self.trace.line(format_args!("the disk of {} takes up to {ms} ms", name(victim)));
                machine::set_speed(&disk, ms * 1_000, self.chance.next());
                cluster.count("slow_disks");
                self.later(500..=6_000, Heal::Speed(victim));
            }
            Fault::DiskFull => {
                let space = self.chance.below(60_000);
                self.trace
                    .line(format_args!("the disk of {} has {space} bytes left", name(victim)));
                disk.set_capacity(Some(disk.used_bytes() + space));
                // The node may stop a little later than the disk has space again.
                cluster.disturb(victim, Some(8_000));
                cluster.count("disks_full");
                self.later(1_000..=6_000, Heal::Space(victim));
            }
            _ => {
                let kind = *self.chance.pick(&[
                    DiskOperation::Sync,
                    DiskOperation::Sync,
                    DiskOperation::Write,
                    DiskOperation::SyncDir,
                    DiskOperation::Create,
                    DiskOperation::Rename,
                    DiskOperation::Allocate,
                ]);
                let after = self.chance.below(10);
                self.trace.line(format_args!(
                    "the disk of {} refuses a {kind:?} after {after} more",
                    name(victim)
                ));
                disk.fail(&[kind], after, DiskFault::Io);
                cluster.disturb(victim, None);
                cluster.count("disk_errors");
            }
        }
    }

    /// Chooses the node to damage: `victim` or an already damaged one, so that damage stays with a minority.
    fn choose_damaged(&mut self, cluster: &Cluster, victim: u64) -> Option<u64> {
        let present = |such: &dyn Fn(&Machine) -> bool| -> Vec<u64> {
            let machines = cluster.machines.iter();
            let such = machines.filter(|machine| machine.is_present() && such(machine));
            such.map(|machine| machine.id).collect()
        };
        let damaged = present(&|machine| machine.damaged.load(Relaxed));
        // Members that certainly vote and are not being removed.
        let voters = present(&|machine| machine.is_member() && machine.is_voter());
        // Fewer than half with this one: two of four voters would be too many.
        match (damaged.len() + 1) * 2 < voters.len() {
            true => Some(victim),
            false if damaged.is_empty() => None,
            false => Some(*self.chance.pick(&damaged)),
        }
    }
}
