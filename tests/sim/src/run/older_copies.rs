//! Some machines, or all, are started from images that were taken during the faults.
//!
//! - No other node loses an entry, ends, or stands aside.
//! - If the other nodes are a healthy majority, they keep taking writes and publishing them, and a single copy stands aside.
//! - With an archive, there is no second history: no node signs a tree that the ledger never had, or adds a leaf to one.
//!   An election does commit the writes that were in flight when an image was taken, even if the ledger discarded them.
//! - Copies of all machines cannot know while their archive is unreachable, and go on into a later segment. When it returns, they halt.
//!
//! Without an archive, a majority of copies can fork, so the checker is dismissed first, and these checks take its place.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use turmoil::Sim;

use super::World;
use super::history::History;
use crate::archive::store::Trouble;
use crate::chance::Chance;
use crate::cluster::Cluster;
use crate::image::Image;
use crate::machine::{self, Machine};
use crate::probes::{Probes, Then};

const IMAGE_EVERY_MS: u64 = 4_000;
/// How long the copies run: long enough for several elections, and for the first look of each leader.
const COPIES_RUN_MS: u64 = 14_000;
/// As for a lasting fault.
const SERVE_MS_MAX: u64 = 35_000;
/// A halted node refuses at once, so writes are not repeated in every step.
const WRITE_EVERY_MS: u64 = 50;

/// By machine, oldest first.
#[derive(Default)]
pub(super) struct Images {
    by_machine: BTreeMap<u64, Vec<Image>>,
    taken_ms: u64,
}

impl Images {
    /// Takes an image of each member now and then, all at the same moment.
    pub(super) fn tick(&mut self, cluster: &Cluster, now_ms: u64) -> std::io::Result<()> {
        if now_ms >= self.taken_ms + IMAGE_EVERY_MS {
            self.taken_ms = now_ms;
            for machine in cluster.machines.iter().filter(|machine| machine.is_member()) {
                self.by_machine.entry(machine.id).or_default().push(machine.image()?);
            }
        }
        Ok(())
    }
}

/// Which machines go back, and what the others do meanwhile.
#[derive(Debug, Default)]
struct Plan {
    restored: Vec<u64>,
    /// A voter that misses the last writes, and returns with the copies. Nobody expects it to have those writes.
    lagging: Option<u64>,
    /// Whether the other machines are down when the copies start.
    others_pause: bool,
    /// Whether the archive is unreachable until the copies have sealed segments of their own.
    archive_is_away: bool,
}

impl Plan {
    fn draw(chance: &mut Chance, with_images: &[u64], voters: &[u64]) -> Self {
        let minority = (voters.len() - 1) / 2;
        let lagging = voters.iter().copied().find(|_| chance.percent(50));
        match chance.below(4) {
            0 if minority > 0 => {
                Self { restored: chance.some(with_images, 1, minority), ..Self::default() }
            }
            1 if minority > 0 && with_images.len() > 1 => {
                let rest =
                    Vec::from_iter(with_images.iter().copied().filter(|id| Some(*id) != lagging));
                let restored = chance.some(&rest, minority.min(rest.len()), minority);
                Self { restored, lagging, others_pause: true, ..Self::default() }
            }
            2 => Self { restored: with_images.to_vec(), ..Self::default() },
            _ => Self {
                restored: chance.some(with_images, 1, with_images.len()),
                others_pause: chance.percent(50),
                ..Self::default()
            },
        }
    }
}

impl World {
    pub(super) fn start_older_copies(&mut self, sim: &mut Sim<'_>) -> Result<(), Box<dyn Error>> {
        let mut images = std::mem::take(&mut self.images).by_machine;
        // The copy of a broken machine could finish an erasure, which the machine's own files would then undo.
        images.retain(|id, _| {
            self.cluster.machine(*id).is_member() && self.cluster.machine(*id).is_healthy()
        });
        let voters = self.voters();
        if self.court.violation().is_some() || images.is_empty() || voters.is_empty() {
            return Ok(());
        }
        let mut chance = Chance::new(self.clients.options.seed, "plan for older copies");
        let mut plan = Plan::draw(&mut chance, &Vec::from_iter(images.keys().copied()), &voters);
        let healthy = self.healthy_machines();
        let is_majority_without = |absent: &[u64]| {
            let present = healthy.iter().filter(|machine| !absent.contains(&machine.id));
            2 * present.filter(|machine| voters.contains(&machine.id)).count() > voters.len()
        };
        plan.lagging = plan.lagging.filter(|id| is_majority_without(&[*id]));
        let are_all_copied = self.others_than(&plan.restored).is_empty();
        // An image has no key index, and a node needs its evicted segments to rebuild that.
        let may_start = self.archive.as_ref().is_some_and(|archive| !archive.has_evicted());
        plan.archive_is_away = are_all_copied && may_start;
        self.trace.line(format_args!("older copies: {plan:?}"));
        self.cluster.count("older_copy_seeds");
        self.court.dismiss_checker();

        // Every image becomes older than the ledger and its archive.
        if let Some(id) = plan.lagging {
            self.cluster.kill(sim, id, u64::MAX / 2);
        }
        // A lagging voter would recognize an earlier image, and an earlier copy would need longer to pass the archive.
        for id in plan.restored.iter().filter(|_| plan.lagging.is_some() || plan.archive_is_away) {
            images.insert(*id, vec![self.cluster.machine(*id).image()?]);
        }
        // The copies will use the next term a second time.
        if let Some(leader) = plan.lagging.and(self.cluster.leader()).filter(|_| chance.percent(50))
        {
            self.cluster.kill(sim, leader, 100);
        }
        let up = Vec::from_iter(healthy.iter().filter(|one| Some(one.id) != plan.lagging).cloned());
        self.write_and_archive(sim, &up)?;
        let mut history = History::default();
        up.first().and_then(|machine| history.fork_of(machine));

        let sealed = up.iter().filter_map(|one| Some(one.node()?.sealed_segments())).max();
        let (others, mut newest) = (self.others_than(&plan.restored), BTreeMap::new());
        let age = chance.percent(50).then(|| chance.next());
        self.cluster.machines.iter().for_each(|machine| machine.allow_copy_alarms());
        for (id, of_machine) in images.iter().filter(|(id, _)| plan.restored.contains(id)) {
            self.cluster.kill(sim, *id, chance.between(20..=1_000));
            let (machine, age) = (self.cluster.machine(*id), age.unwrap_or_else(|| chance.next()));
            newest.insert(*id, machine.image()?);
            machine.put_back(&of_machine[age as usize % of_machine.len()])?;
            machine::set_speed(&machine.disk.lock(), self.clients.options.disk_us_max, *id);
            self.cluster.count("older_copies");
        }
        for machine in others.iter().filter(|_| plan.others_pause) {
            let is_lagging = Some(machine.id) == plan.lagging;
            let pause_ms = if is_lagging { 20..=1_000 } else { 500..=9_000 };
            self.cluster.kill(sim, machine.id, chance.between(pause_ms));
        }
        let must_serve = !plan.others_pause && is_majority_without(&plan.restored);
        match plan.archive_is_away {
            true => self.run_copies_past_their_archive(sim, sealed.unwrap_or(0))?,
            false => self.run_copies(sim, &plan, history, must_serve)?,
        }

        // The search for erased values must not meet the old files.
        self.cluster.lose_all(sim);
        Ok(newest.iter().try_for_each(|(id, image)| self.cluster.machine(*id).put_back(image))?)
    }

    /// The machines of the voters, as the leader knows them.
    fn voters(&self) -> Vec<u64> {
        let leader = self.cluster.leader().and_then(|id| self.cluster.machine(id).node());
        let members = leader.map(|node| node.committed_members()).unwrap_or_default();
        let votes = |id| members.get(&id) == Some(&true);
        let voters = self.cluster.machines.iter().filter(|one| one.node_id().is_some_and(votes));
        voters.map(|machine| machine.id).collect()
    }

    fn healthy_machines(&self) -> Vec<Arc<Machine>> {
        self.cluster.machines.iter().filter(|machine| machine.is_healthy()).cloned().collect()
    }

    fn others_than(&self, ids: &[u64]) -> Vec<Arc<Machine>> {
        let others = self.cluster.ids().into_iter().filter(|id| !ids.contains(id));
        others.map(|id| self.cluster.machine(id)).collect()
    }

    fn write_and_archive(
        &mut self,
        sim: &mut Sim<'_>,
        machines: &[Arc<Machine>],
    ) -> Result<(), Box<dyn Error>> {
        let began_ms = self.trace.now_ms();
        let mut probes = Probes::new(Then::Publish, began_ms, self.clients.options.writer());
        while self.court.violation().is_none() {
            self.step(sim)?;
            let unwritten = machines.iter().find_map(|one| probes.waiting_for(one, &self.court));
            let unarchived = machines.iter().find_map(|machine| {
                let node = machine.node()?;
                (node.components().archiving.archived_size()? < node.base().applied_size())
                    .then(|| format!("the archive lacks entries of {}", machine.name))
            });
            let Some(waiting) = unwritten.or(unarchived) else { break };
            if self.trace.now_ms() > began_ms + super::RECOVERY_WITH_ARCHIVE_MS_MAX {
                self.court.violated(format!("liveness: before the older copies, {waiting}"));
            }
        }
        Ok(())
    }

    /// The archive ends in segment `sealed`, and is unreachable until the copies have sealed that one.
    fn run_copies_past_their_archive(
        &mut self,
        sim: &mut Sim<'_>,
        sealed: usize,
    ) -> Result<(), Box<dyn Error>> {
        let Some(store) = self.cluster.store.clone() else { return Ok(()) };
        store.trouble(Trouble::Refuses { percent: 100 });
        let (began_ms, options) = (self.trace.now_ms(), self.clients.options.clone());
        let padding = options.segment_bytes_max as usize / 4;
        let new_round = |now| Probes::new(Then::Nothing, now, options.writer()).padded(padding);
        let (mut probes, mut returned_ms) = (new_round(began_ms), None);
        while self.court.violation().is_none() {
            self.advance(sim)?;
            self.cluster.tick(sim);
            let now = self.trace.now_ms();
            let leader = self.cluster.leader().map(|id| self.cluster.machine(id));
            let node = leader.as_ref().and_then(|machine| machine.node());
            let Some(returned_ms) = returned_ms else {
                let has_passed = node.is_some_and(|node| node.sealed_segments() > sealed);
                if has_passed || now > began_ms + SERVE_MS_MAX {
                    *self.cluster.counts.entry("copies_past_archive").or_default() +=
                        u64::from(has_passed);
                    store.heal();
                    returned_ms = Some(now);
                } else if leader
                    .is_some_and(|leader| probes.waiting_for(&leader, &self.court).is_none())
                {
                    probes = new_round(now);
                }
                continue;
            };
            if node.as_ref().is_some_and(|node| node.copy_alarm().is_some()) {
                break;
            }
            if now > returned_ms + 2 * super::RECOVERY_WITH_ARCHIVE_MS_MAX {
                let Some(leader) = leader else { break };
                let name = &leader.name;
                self.court.violated(format!(
                    "older copies: {name} goes on, although its archive has returned"
                ));
            }
        }
        *self.cluster.counts.entry("recovery_ms").or_default() += self.trace.now_ms() - began_ms;
        Ok(())
    }

    /// Clients write through every node, the copies too.
    fn run_copies(
        &mut self,
        sim: &mut Sim<'_>,
        plan: &Plan,
        mut history: History,
        must_serve: bool,
    ) -> Result<(), Box<dyn Error>> {
        let (began_ms, has_archive) = (self.trace.now_ms(), self.archive.is_some());
        let writer = self.clients.options.writer();
        let mut rounds: BTreeMap<u64, (u64, Probes)> = BTreeMap::new();
        // By untouched machine: the largest tree that it has applied.
        let mut applied: BTreeMap<u64, (TreeSize, Hash)> = BTreeMap::new();
        let (mut has_forked, mut is_served, mut next_ms) = (false, false, began_ms);
        while self.court.violation().is_none() && !(is_served && next_ms > began_ms + COPIES_RUN_MS)
        {
            self.advance(sim)?;
            self.cluster.tick(sim);
            self.cluster.machines.iter().for_each(|machine| history.note_inherited(machine));
            let now = self.trace.now_ms();
            if now < next_ms {
                continue;
            }
            (next_ms, is_served) = (now + WRITE_EVERY_MS, true);
            for machine in self.others_than(&[]) {
                let (name, is_untouched) = (&machine.name, !plan.restored.contains(&machine.id));
                let new_round = || (now, Probes::new(Then::Publish, now, writer));
                let (since_ms, probes) = rounds.entry(machine.id).or_insert_with(new_round);
                match probes.waiting_for(&machine, &self.court) {
                    None => drop(rounds.insert(machine.id, new_round())),
                    Some(waiting) if must_serve && is_untouched && machine.is_healthy() => {
                        is_served &= *since_ms + 2_000 > began_ms + COPIES_RUN_MS;
                        if now > *since_ms + SERVE_MS_MAX {
                            self.court.violated(format!("older copies: in a majority, {waiting}"));
                        }
                    }
                    Some(_) => {}
                }
                if let Some(fork) = history.fork_of(&machine) {
                    has_forked = true;
                    if has_archive || must_serve && is_untouched {
                        self.court.violated(format!("older copies: {name} {fork}"));
                    }
                }
                if is_untouched && let Err(harm) = check_untouched(&machine, &mut applied) {
                    self.court
                        .violated(format!("older copies: {name} was not restored, and {harm}"));
                }
            }
        }
        for machine in self.healthy_machines() {
            let Some(node) = machine.node() else { continue };
            match (node.consensus().may_join_raft().err(), node.copy_alarm()) {
                (Some(_), _) => self.cluster.count("copies_aside"),
                _ if must_serve && plan.restored == [machine.id] => self.court.violated(format!(
                    "older copies: {} does not know that it is one",
                    machine.name
                )),
                (_, Some(alarm)) if alarm.contains("the archive has") => {
                    self.cluster.count("copies_behind_archive");
                }
                (_, Some(alarm)) if alarm.contains("does not follow") => {
                    self.cluster.count("divergent_leaders_rejected");
                }
                _ => {}
            }
        }
        *self.cluster.counts.entry("forks_without_archive").or_default() += u64::from(has_forked);
        // The floors of the checks grow with the time in which the ordinary clients are busy.
        *self.cluster.counts.entry("recovery_ms").or_default() += self.trace.now_ms() - began_ms;
        Ok(())
    }
}

/// Checks a node whose files were never replaced. `applied` keeps what it has shown so far.
fn check_untouched(
    machine: &Machine,
    applied: &mut BTreeMap<u64, (TreeSize, Hash)>,
) -> Result<(), String> {
    let Some(node) = machine.node().filter(|_| machine.is_healthy()) else { return Ok(()) };
    let restriction = node.consensus().may_join_raft().err().map(|reason| reason.to_string());
    if let Some(harm) = machine.check_disk().or(restriction) {
        return Err(harm);
    }
    let size = node.base().applied_size();
    let root_at = |size| node.base().root_at(size).map_err(|error| error.to_string());
    match applied.get(&machine.id) {
        Some((before, _)) if size <= *before => Ok(()),
        Some((before, root)) if root_at(*before)? != *root => {
            Err(format!("has replaced entries below tree size {before}"))
        }
        _ => {
            applied.insert(machine.id, (size, root_at(size)?));
            Ok(())
        }
    }
}
