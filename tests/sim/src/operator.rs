//! The operator changes the membership: machines join with a token and become voters, members are removed or replaced,
//! the leader too. It makes one change at a time, and repeats it through any node until the outcome is certain.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use scribe_node::node::{AdminError, Change};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, timeout};

use crate::chance::Chance;
use crate::cluster::Counts;
use crate::machine::{Machine, Presence};
use crate::options::Options;
use crate::requests::{Membership, Request};
use crate::trace::Trace;

/// Longest wait for the answer to a change: a little more than a node may take.
const ANSWER_PATIENCE: Duration = Duration::from_secs(35);
const JOIN_PATIENCE: Duration = Duration::from_secs(40);
const PROMOTE_PATIENCE: Duration = Duration::from_secs(30);
/// Refusals in a row after which the operator gives up a change.
const REFUSALS_MAX: u64 = 10;
const VOTERS_MIN: usize = 3;
/// Longest time that a removed machine still runs, milliseconds.
const LINGER_MS_MAX: u64 = 6_000;

#[derive(Debug, Clone)]
pub struct Operator {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    machines: Vec<Arc<Machine>>,
    trace: Trace,
    /// Holds at most one request: `busy` is set before it and cleared after the change.
    nudge: Notify,
    busy: AtomicBool,
    counts: Mutex<Counts>,
}

impl Operator {
    pub fn new(machines: Vec<Arc<Machine>>, trace: Trace) -> Self {
        let shared = Arc::new(Shared {
            machines,
            trace,
            nudge: Notify::new(),
            busy: AtomicBool::new(false),
            counts: Mutex::default(),
        });
        Self { shared }
    }

    /// Waits for requests and makes a change for each. Never ends.
    pub fn run(&self, options: &Options) -> impl Future<Output = turmoil::Result> + use<> {
        let mut work = Work {
            shared: Arc::clone(&self.shared),
            chance: Chance::new(options.seed, "operator"),
            voters_max: options.nodes as usize + 2,
        };
        async move {
            loop {
                work.shared.nudge.notified().await;
                work.change().await;
                work.shared.busy.store(false, Relaxed);
            }
        }
    }

    /// Starts a change. Ignored while another one runs, so that none begins after the last request has been served.
    pub fn request_change(&self) {
        if !self.shared.busy.swap(true, Relaxed) {
            self.shared.nudge.notify_one();
        }
    }

    /// Whether a change is running, or its outcome is unknown.
    pub fn is_busy(&self) -> bool {
        self.shared.busy.load(Relaxed)
    }

    pub fn counts(&self) -> Counts {
        self.shared.counts.lock().clone()
    }
}

struct Work {
    shared: Arc<Shared>,
    chance: Chance,
    voters_max: usize,
}

impl Work {
    async fn change(&mut self) {
        self.update_voters().await;
        let voters = self.all(|machine| machine.is_member() && machine.is_voter());
        let learner = self.all(|machine| machine.is_member() && !machine.is_voter());
        let learner = learner.first().cloned();
        let wish = self.chance.below(100);
        if wish >= 75 && voters.len() > VOTERS_MIN {
            if let Some(old) = self.choose_removable(&voters, None) {
                self.remove(&old).await;
            }
            return;
        }
        let new = match learner {
            Some(learner) => Some(learner),
            None => self.join().await,
        };
        let Some(new) = new else { return };
        match wish {
            0..=34 if voters.len() < self.voters_max => drop(self.promote(&new).await),
            _ => {
                let Some(old) = self.choose_removable(&voters, Some(&new)) else {
                    return;
                };
                match new.stays_learner() {
                    true => self.replace(&old, &new).await,
                    false if self.promote(&new).await => self.remove(&old).await,
                    false => {}
                }
            }
        }
    }

    /// Some learners became voters by themselves, or after the operator stopped waiting.
    async fn update_voters(&mut self) {
        let Some(membership) = self.membership().await else {
            return;
        };
        for machine in &self.shared.machines {
            let id = machine.node_id().unwrap_or_default();
            if membership.committed.get(&id) == Some(&true) {
                machine.set_voter();
            }
        }
    }

    fn all(&self, such: impl Fn(&Machine) -> bool) -> Vec<Arc<Machine>> {
        let machines = self.shared.machines.iter();
        machines.filter(|machine| such(machine)).cloned().collect()
    }

    fn count(&self, what: &'static str) {
        *self.shared.counts.lock().entry(what).or_default() += 1;
    }

    /// A random voter that may leave: damaged nodes must stay a minority.
    fn choose_removable(
        &mut self,
        voters: &[Arc<Machine>],
        by: Option<&Arc<Machine>>,
    ) -> Option<Arc<Machine>> {
        if voters.is_empty() {
            return None;
        }
        let old = Arc::clone(self.chance.pick(voters));
        let damaged = self.all(|machine| {
            machine.is_present() && machine.id != old.id && machine.damaged.load(Relaxed)
        });
        let stay = voters.len() - 1 + by.iter().len();
        (damaged.len() * 2 < stay).then_some(old)
    }

    /// Asks any running member.
    async fn ask<T>(&mut self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Option<T> {
        let members = self.all(|machine| machine.is_member() && machine.inbox().is_some());
        if members.is_empty() {
            return None;
        }
        let inbox = self.chance.pick(&members).inbox()?;
        let (sender, receiver) = oneshot::channel();
        inbox.send(request(sender)).ok()?;
        timeout(ANSWER_PATIENCE, receiver).await.ok()?.ok()
    }

    async fn administer(&mut self, change: Change) -> Answer {
        let said = self.ask(|reply| Request::Administer(change, reply)).await;
        let answer = match &said {
            Some(Ok(())) => Answer::Done,
            Some(Err(AdminError::Refused { .. })) => Answer::Refused,
            Some(Err(_)) | None => Answer::Unknown,
        };
        let text = match said {
            Some(Ok(())) => "done".to_owned(),
            Some(Err(error)) => error.to_string(),
            None => "no answer".to_owned(),
        };
        self.shared.trace.line(format_args!("operator: {change:?}: {text}"));
        answer
    }

    /// The committed membership, from a node that has just asked the leader.
    async fn membership(&mut self) -> Option<Membership> {
        self.ask(Request::Membership).await?.ok()
    }

    /// Has a new machine join as a learner. If it does not come in time, it is given up and removed.
    async fn join(&mut self) -> Option<Arc<Machine>> {
        let waiting = self.all(|machine| machine.presence() == Presence::Waiting);
        let new = Arc::clone(waiting.first()?);
        let token = self.ask(Request::Token).await?.ok()?;
        self.shared.trace.line(format_args!("operator: {} is to join", new.name));
        new.invite(token);
        self.count("machines_invited");
        let deadline = Instant::now() + JOIN_PATIENCE;
        while Instant::now() < deadline {
            sleep(Duration::from_millis(100)).await;
            // A node with an id is a member, whether or not its process still runs.
            if new.node_id().is_some() && new.node().is_some() {
                new.set_presence(Presence::Member);
                self.count("machines_joined");
                return Some(new);
            }
        }
        new.set_presence(Presence::Gone);
        self.count("machines_given_up");
        let membership = self.membership().await?;
        let left = membership.known.get(&crate::machine::address(new.id));
        if let Some(left) = left {
            self.administer(Change::Remove(*left)).await;
        }
        None
    }

    /// Waits until a learner is a voter, and promotes it if needed. Returns whether it is one.
    async fn promote(&mut self, new: &Arc<Machine>) -> bool {
        let Some(id) = new.node_id() else {
            return false;
        };
        let deadline = Instant::now() + PROMOTE_PATIENCE;
        while Instant::now() < deadline {
            let done = match new.stays_learner() {
                true => self.administer(Change::Promote(id)).await == Answer::Done,
                false => false,
            };
            let membership = self.membership().await;
            if done
                || membership.is_some_and(|membership| membership.committed.get(&id) == Some(&true))
            {
                new.set_voter();
                self.count("members_promoted");
                return true;
            }
            sleep(self.chance.ms(100..=1_000)).await;
        }
        false
    }

    async fn remove(&mut self, old: &Arc<Machine>) {
        let Some(id) = old.node_id() else { return };
        if self.take_out(old, Change::Remove(id)).await {
            self.count("members_removed");
        }
    }

    async fn replace(&mut self, old: &Arc<Machine>, new: &Arc<Machine>) {
        let (Some(old_id), Some(by)) = (old.node_id(), new.node_id()) else {
            return;
        };
        if self.take_out(old, Change::Replace { old: old_id, by }).await {
            new.set_voter();
            self.count("members_replaced");
        }
    }

    /// Removes or replaces `old`, and repeats the change until its outcome is certain. Returns whether `old` is out.
    /// Its process may run a while longer.
    async fn take_out(&mut self, old: &Arc<Machine>, change: Change) -> bool {
        let (mut refused, mut unsure) = (0, None);
        old.set_presence(Presence::Leaving);
        loop {
            let answer = self.administer(change).await;
            match answer {
                Answer::Done => break,
                Answer::Refused => refused += 1,
                Answer::Unknown => (refused, unsure) = (0, Some(Instant::now())),
            }
            if let Some(membership) = self.membership().await
                && !membership.committed.contains_key(&old.node_id().unwrap_or_default())
            {
                break;
            }
            // No earlier attempt can still take effect.
            let settled = unsure.is_none_or(|at: Instant| at.elapsed() > ANSWER_PATIENCE);
            if refused > REFUSALS_MAX && settled {
                old.set_presence(Presence::Member);
                self.count("changes_given_up");
                return false;
            }
            sleep(self.chance.ms(100..=1_500)).await;
        }
        self.shared.trace.line(format_args!("operator: {} is no member any more", old.name));
        let lingers = self.chance.ms(0..=LINGER_MS_MAX);
        sleep(lingers).await;
        old.set_presence(Presence::Gone);
        true
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Answer {
    Done,
    Refused,
    /// It may have taken effect, or may still do so.
    Unknown,
}
