//! A fault of one node that does not end. The others must take writes and publish them within a bound, and the node
//! itself must do so, too, or say that it is not ready.

use std::sync::Arc;

use tokio::sync::oneshot::{self, error::TryRecvError};
use turmoil::Sim;

use crate::chance::Chance;
use crate::cluster::Cluster;
use crate::court::Court;
use crate::links::SlowLinks;
use crate::machine::{self, Machine, name};
use crate::options::Options;
use crate::probes::{Probes, Then};
use crate::requests::Request;
use crate::trace::Trace;

/// Three timeouts of a write: one may begin just before the leader goes.
const RESUME_MS_MAX: u64 = 35_000;
/// A broken link lasts at least so long: several election timeouts.
const BROKEN_LINK_MS: u64 = 4_000;
/// Longest message that a link with a wrong MTU passes, bytes. The probes' values are longer.
const PACKET_LENGTH_MAX: usize = 1_500;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Killed,
    /// The leader is killed, and each sync of the others takes a quarter of the lease.
    KilledWithSlowSyncs,
    Silent,
    /// Less is free than the reserve.
    DiskNearlyFull,
    /// Its links pass heartbeats, but no long message.
    WrongMtu,
    /// The link between it and the leader loses everything, in one direction or both.
    BrokenLink,
}

pub struct LastingFault {
    kind: Kind,
    victim: Arc<Machine>,
    leader: u64,
    term: u64,
    began_ms: u64,
    links: Option<SlowLinks>,
    probes: Probes,
    /// What the victim has said last, and its next response.
    is_ready: bool,
    readiness: Option<oneshot::Receiver<bool>>,
    disk_us_max: u64,
}

impl LastingFault {
    /// `None` if the other nodes might be no healthy majority.
    pub fn begin(
        sim: &mut Sim<'_>,
        cluster: &mut Cluster,
        options: &Options,
        trace: &Trace,
    ) -> Option<Self> {
        let (ids, leader, mut chance) =
            (cluster.ids(), cluster.leader()?, Chance::new(options.seed, "health"));
        let node = cluster.machine(leader).node()?;
        let voters = node.members().iter().filter(|member| member.voter).count();
        if voters < 3
            || node.members().len() != ids.len()
            || !ids.iter().all(|id| cluster.machine(*id).is_healthy())
        {
            return None;
        }
        use Kind::{BrokenLink, DiskNearlyFull, Killed, KilledWithSlowSyncs, Silent, WrongMtu};
        let kind = *chance.pick(&[
            Killed,
            KilledWithSlowSyncs,
            Silent,
            DiskNearlyFull,
            WrongMtu,
            BrokenLink,
        ]);
        let others = Vec::from_iter(ids.iter().copied().filter(|id| *id != leader));
        let hits_leader = kind == KilledWithSlowSyncs || kind != BrokenLink && chance.percent(66);
        let victim = if hits_leader { leader } else { *chance.pick(&others) };
        trace.line(format_args!("n{victim} gets a lasting fault: {kind:?}; n{leader} leads"));
        cluster.count("lasting_faults");
        let (mut links, disk) = (None, cluster.machine(victim).disk.lock().clone());
        let held = |length_max| {
            SlowLinks::begin(sim, victim, &ids, 0, u64::MAX, u64::MAX).passing(length_max)
        };
        match kind {
            Killed | KilledWithSlowSyncs => cluster.kill(sim, victim, 2 * RESUME_MS_MAX),
            Silent => ids
                .iter()
                .filter(|id| **id != victim)
                .for_each(|id| sim.hold(name(victim), name(*id))),
            WrongMtu => links = Some(held(PACKET_LENGTH_MAX)),
            DiskNearlyFull => {
                disk.set_capacity(Some(disk.used_bytes() + 48 * 1_024));
                cluster.disturb(victim, Some(2 * RESUME_MS_MAX));
            }
            BrokenLink => match chance.below(3) {
                0 => sim.partition(name(leader), name(victim)),
                1 => sim.partition_oneway(name(leader), name(victim)),
                _ => sim.partition_oneway(name(victim), name(leader)),
            },
        }
        for id in others.iter().filter(|_| kind == KilledWithSlowSyncs) {
            let sync = std::time::Duration::from_millis(200);
            cluster.machine(*id).disk.lock().set_latency(sync, sync, chance.next());
        }
        let began_ms = trace.now_ms();
        Some(Self {
            kind,
            victim: cluster.machine(victim),
            leader,
            term: node.health().current_term,
            began_ms,
            links,
            is_ready: true,
            readiness: None,
            probes: Probes::new(Then::Publish, began_ms, options.writer())
                .padded(2 * PACKET_LENGTH_MAX),
            disk_us_max: options.disk_us_max,
        })
    }

    /// Call this after each step of the world. Returns whether the cluster has passed.
    pub fn check(&mut self, sim: &Sim<'_>, cluster: &Cluster, court: &Court, now_ms: u64) -> bool {
        self.links.iter_mut().for_each(|links| links.deliver(sim));
        let others = cluster.ids().into_iter().filter(|id| *id != self.victim.id);
        let waiting = Vec::from_iter(
            others.filter_map(|id| self.probes.waiting_for(&cluster.machine(id), court)),
        );
        let is_ready = self.says_ready();
        let unserved = self.probes.waiting_for(&self.victim, court).filter(|_| is_ready);
        let waiting = waiting
            .into_iter()
            .next()
            .or(unserved.map(|why| format!("{why}, and says that it is ready")));
        let (kind, lasted_ms) = (self.kind, now_ms - self.began_ms);
        let term = cluster.machine(self.leader).node().map(|node| node.health().current_term);
        if kind == Kind::BrokenLink && term != Some(self.term) {
            court.violated(format!("health: one broken link has ended term {}", self.term));
        }
        if let Some(waiting) = waiting.as_ref().filter(|_| lasted_ms > RESUME_MS_MAX) {
            court.violated(format!(
                "health: {lasted_ms} ms after {kind:?} of {}, {waiting}",
                self.victim.name
            ));
        }
        waiting.is_none() && (kind != Kind::BrokenLink || lasted_ms >= BROKEN_LINK_MS)
    }

    fn says_ready(&mut self) -> bool {
        let Some(inbox) = self.victim.inbox() else { return false };
        match self.readiness.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return self.is_ready,
            Some(Ok(is_ready)) => self.is_ready = is_ready,
            _ => {}
        }
        let (sender, receiver) = oneshot::channel();
        drop(inbox.send(Request::Ready(sender)));
        self.readiness = Some(receiver);
        self.is_ready
    }

    /// Ends the fault. The victim's write may still wait for its outcome, so the probes go on.
    pub fn end(self, sim: &mut Sim<'_>, cluster: &mut Cluster) -> Probes {
        self.links.into_iter().for_each(|links| links.end(sim));
        for id in cluster.ids() {
            if id != self.victim.id {
                sim.release(name(self.victim.id), name(id));
                sim.repair(name(self.victim.id), name(id));
            }
            let disk = cluster.machine(id).disk.lock().clone();
            disk.set_capacity(None);
            machine::set_speed(&disk, self.disk_us_max, id);
        }
        cluster.start_all();
        self.probes
    }
}
