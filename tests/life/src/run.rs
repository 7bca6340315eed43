//! Lives one life, from a seed or a plan, and shrinks a plan that fails.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use scribe_oracle::Breach;

use crate::compression::Seen;
use crate::life::{Done, Life, Setup, Stop};
use crate::plan::{Birth, Plan};
use crate::states::State;
use crate::steps::{STEPS, Step, ledger};
use crate::table::Table;

/// How much more often the draw takes a step for each pair that it would reach first.
const STEERING: u32 = 30;

/// A breach, and the life up to the step that showed it.
pub struct Finding {
    pub breach: Breach,
    pub plan: Plan,
}

impl Finding {
    /// The same for findings that likely have the same cause.
    pub fn title(&self) -> String {
        format!(
            "{}, at {}",
            self.breach,
            self.plan.steps.last().map_or("birth", |(step, _)| step.name)
        )
    }
}

pub struct Lived {
    pub plan: Plan,
    pub findings: Vec<Finding>,
    /// Has the journal and the nodes' logs, if there are findings.
    pub dir: PathBuf,
    pub seen: Seen,
}

pub struct Runner<'a> {
    pub setup: &'a Setup,
    pub dir: &'a Path,
    pub table: Mutex<Table>,
    /// Whether the draw prefers pairs that the table lacks. Then a seed alone does not decide a life.
    pub steer: bool,
    /// Steps that are never drawn.
    pub skipped: &'a [String],
}

type Next<'n> = &'n mut dyn FnMut(&[State]) -> Option<(&'static Step, u64)>;

impl Runner<'_> {
    /// Draws `length` steps, and more until the ledger has a node again.
    pub fn draw(&self, seed: u64, length: usize) -> io::Result<Lived> {
        let (mut dice, mut drawn) = (StdRng::seed_from_u64(seed), 0);
        let birth = Birth::draw(&mut dice, self.setup.release.is_some());
        self.live(birth, &mut |states| {
            drawn += 1;
            if drawn > length && !states.contains(&State::AllLost) {
                return None;
            }
            let table = self.table.lock();
            let step = STEPS.choose_weighted(&mut dice, |step| {
                let gain = if self.steer { table.gain(states, step) } else { 0 };
                let allowed =
                    step.is_possible(states) && !self.skipped.iter().any(|name| name == step.name);
                u32::from(allowed) * (step.weight + STEERING * gain)
            });
            Some((step.ok()?, dice.random_range(0..1_000)))
        })
    }

    /// Leaves out the steps that are not possible when their turn comes.
    pub fn replay(&self, plan: &Plan) -> io::Result<Lived> {
        let mut steps = plan.steps.iter().copied();
        self.live(plan.birth, &mut |states| steps.find(|(step, _)| step.is_possible(states)))
    }

    fn live(&self, birth: Birth, next: Next<'_>) -> io::Result<Lived> {
        let dir = tempfile::Builder::new().prefix("l").tempdir_in(self.dir)?.keep();
        let mut life = Life::new(self.setup, &dir, birth.s3)?;
        let (mut plan, mut findings) = (Plan { birth, steps: Vec::new() }, Vec::new());
        let (mut outcome, mut is_audited) = (ledger::begin(&mut life, birth), false);
        loop {
            let ended = outcome.is_err() || is_audited;
            match outcome {
                Ok(()) => {}
                Err(Stop::Breach(breach)) => life.note(Err(breach)),
                Err(Stop::Trouble(error)) => {
                    return Err(io::Error::other(format!(
                        "{error}, in `{plan}`; see {}",
                        dir.display()
                    )));
                }
            }
            let new = life.noted[findings.len()..].to_vec();
            findings.extend(new.into_iter().map(|breach| Finding { breach, plan: plan.clone() }));
            life.count_files();
            let mut states = life.states();
            if ended {
                break;
            }
            let Some((step, seed)) = next(&states) else {
                (outcome, is_audited) = (ledger::audit(&mut life), true);
                continue;
            };
            plan.steps.push((step, seed));
            outcome = take(&mut life, step, seed, &states);
            if std::mem::take(&mut life.healed) {
                states.retain(|state| !matches!(state, State::StoreAway | State::StoreDamaged));
            }
            if outcome.is_ok() && life.noted.len() == findings.len() {
                self.table.lock().add(&states, step);
            }
        }
        life.count_pieces();
        let seen = std::mem::take(&mut life.seen);
        drop(life);
        if findings.is_empty() {
            fs::remove_dir_all(&dir)?;
        }
        Ok(Lived { plan, findings, dir, seen })
    }

    /// Leaves out runs of steps, then single ones, while a breach of the same kind stays. Returns the shortest life with it.
    pub fn shrink(&self, finding: &Finding) -> io::Result<Option<(Finding, PathBuf)>> {
        let (mut plan, mut best) = (finding.plan.clone(), None::<(Finding, PathBuf)>);
        let mut length = plan.steps.len() / 2;
        while length > 0 {
            let mut at = 0;
            // The last step shows the breach.
            while at + length < plan.steps.len() {
                let mut shorter = plan.clone();
                shorter.steps.drain(at..at + length);
                let Lived { findings, dir, .. } = self.replay(&shorter)?;
                let stale = match findings
                    .into_iter()
                    .find(|found| found.breach.kind == finding.breach.kind)
                {
                    Some(found) => {
                        plan = found.plan.clone();
                        best.replace((found, dir)).map(|(_, dir)| dir)
                    }
                    None => {
                        at += length;
                        Some(dir)
                    }
                };
                let _ = stale.map(fs::remove_dir_all);
            }
            length /= 2;
        }
        Ok(best)
    }
}

fn take(life: &mut Life<'_>, step: &Step, seed: u64, states: &[State]) -> Done {
    life.tell(format!("== {}:{seed} in {states:?}", step.name));
    (life.dice, life.step_seed) = (StdRng::seed_from_u64(seed), seed);
    (step.run)(life)?;
    life.check(false)?;
    life.check_erasures()?;
    life.look_for_index()
}
