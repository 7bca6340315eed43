//! Clients without a token, with a revoked one, and with JWTs that no longer count ask the nodes of a ledger with
//! authentication for values.
//!
//! After a change of access has returned, no node may give them one. The exception is in SECURITY.md: a node that is cut
//! off answers stale reads by the last rules it knows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use scribe_node::node::Purpose;
use scribe_proof::hash::Hash;
use scribe_store::world::Clock as _;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::chance::Chance;
use crate::clients::Clients;
use crate::cluster::Counts;
use crate::machine::{Machine, Presence};
use crate::requests::Request;
use crate::trace::Trace;
use crate::{http, sign_in};

/// How long a node may take to notice that it is cut off or lags, milliseconds.
const NOTICE_MS: u64 = 5_000;
/// How long a process counts as starting, milliseconds.
const STARTING_MS: u64 = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outsider {
    NoToken,
    RevokedToken(Hash),
    /// Of the workload with this number.
    ExpiredJwt(u64),
    /// Likewise. Its identity, its issuer or its key was removed.
    RemovedJwt(u64),
}

impl Outsider {
    /// Its words, and the name under which its refusals count.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::NoToken => ("a client without a token", "refused_without_token"),
            Self::RevokedToken(_) => ("a revoked token", "refused_with_revoked_token"),
            Self::ExpiredJwt(_) => ("an expired JWT", "refused_with_expired_jwt"),
            Self::RemovedJwt(_) => ("the JWT of a removed identity", "refused_with_removed_jwt"),
        }
    }

    /// Whether the node would give it a value; `None` if the node does not say.
    async fn is_served(self, machine: &Machine, purpose: Purpose) -> Option<bool> {
        let (now_ms, error_ms) = (machine.node()?.base().later_time_ms(), machine.clock.error_ms());
        let jwt = match self {
            // By the machine's clock: the ledger's may be ahead of it, and be corrected backwards during the request.
            Self::ExpiredJwt(workload) => sign_in::token(workload, machine.clock.now_ms() - 60_000),
            Self::RemovedJwt(workload) => sign_in::token(workload, now_ms + 3_600_000),
            Self::NoToken | Self::RevokedToken(_) => {
                let token = if let Self::RevokedToken(hash) = self { Some(hash) } else { None };
                let (sender, receiver) = oneshot::channel();
                drop(machine.inbox()?.send(Request::Admit(token, purpose, sender)));
                return receiver.await.ok();
            }
        };
        let line = if purpose == Purpose::Read {
            "GET /v1/entries/0"
        } else {
            "GET /v1/entries/0?consistency=stale"
        };
        let status = http::status_with_token(machine, line, &jwt).await;
        // A clock that has jumped back meanwhile may make an expired token valid.
        let has_jumped = matches!(self, Self::ExpiredJwt(_)) && machine.clock.error_ms() < error_ms;
        (matches!(status, 200 | 401) && !has_jumped).then_some(status == 200)
    }
}

/// A change that has returned, and that locks a client out.
#[derive(Debug, Clone, Copy)]
struct LockedOut {
    who: Outsider,
    /// Index of the entry.
    index: u64,
    returned_ms: u64,
}

#[derive(Debug)]
pub struct Outsiders {
    locked_out: Mutex<Vec<LockedOut>>,
    /// By machine: when its node was last seen cut off, milliseconds.
    cut_off_ms: Mutex<BTreeMap<u64, u64>>,
    counts: Mutex<Counts>,
    trace: Trace,
}

impl Outsiders {
    pub fn new(trace: Trace) -> Self {
        let counts = Mutex::new(Counts::from([("closed_ledgers", 1)]));
        Self { locked_out: Mutex::default(), cut_off_ms: Mutex::default(), counts, trace }
    }

    /// A change has returned: from the entry at `index` on, this client must be refused.
    pub fn lock_out(&self, who: Outsider, index: u64) {
        self.trace.line(format_args!("{} is locked out by entry {index}", who.names().0));
        self.locked_out.lock().push(LockedOut { who, index, returned_ms: self.trace.now_ms() });
    }

    pub fn requires_authentication(&self) -> bool {
        self.locked_out.lock().iter().any(|locked| locked.who == Outsider::NoToken)
    }

    pub fn counts(&self) -> Counts {
        self.counts.lock().clone()
    }

    pub fn count(&self, what: &'static str) {
        *self.counts.lock().entry(what).or_default() += 1;
    }

    /// Asks all nodes, most often those that start, join, lag or are cut off.
    pub async fn run(self: Arc<Self>, clients: Arc<Clients>) {
        let mut chance = Chance::new(clients.options.seed, "outsiders");
        while !clients.stopping.load(Relaxed) {
            sleep(chance.ms(20..=150)).await;
            let known = self.locked_out.lock().clone();
            let Some(newest) = known.last() else { continue };
            for machine in &clients.machines {
                let locked = if chance.percent(50) { *newest } else { *chance.pick(&known) };
                let Some(state) = self.state_of(machine, locked) else { continue };
                if chance.percent(if state == "outsiders_at_current" { 5 } else { 50 }) {
                    self.count(state);
                    let purpose = *chance.pick(&[Purpose::Read, Purpose::StaleRead]);
                    let (this, clients) = (Arc::clone(&self), Arc::clone(&clients));
                    let machine = Arc::clone(machine);
                    tokio::spawn(async move {
                        if let Err(violation) = this.ask(&machine, locked, purpose).await {
                            clients.court.violated(violation);
                        }
                    });
                }
            }
        }
    }

    /// The name under which a question to this node counts; `None` if it is not up.
    fn state_of(&self, machine: &Machine, locked: LockedOut) -> Option<&'static str> {
        let (node, now) = (machine.node()?, self.trace.now_ms());
        let is_cut_off = node.connected().is_err();
        if is_cut_off {
            self.cut_off_ms.lock().insert(machine.id, now);
        }
        let lags = node.base().applied_size().get() <= locked.index;
        Some(if machine.presence() == Presence::Coming || (lags && !machine.is_voter()) {
            "outsiders_at_joining"
        } else if now < machine.started_ms() + STARTING_MS {
            "outsiders_at_starting"
        } else if is_cut_off {
            "outsiders_at_cut_off"
        } else if lags {
            "outsiders_at_lagging"
        } else {
            "outsiders_at_current"
        })
    }

    async fn ask(
        &self,
        machine: &Machine,
        locked: LockedOut,
        purpose: Purpose,
    ) -> Result<(), String> {
        let Some(node) = machine.node() else { return Ok(()) };
        let (asked_ms, started_ms) = (self.trace.now_ms(), machine.started_ms());
        let has_applied = node.base().applied_size().get() > locked.index;
        drop(node);
        let (who, refusals) = locked.who.names();
        match locked.who.is_served(machine, purpose).await {
            Some(true) => {}
            Some(false) => {
                self.count(refusals);
                return Ok(());
            }
            None => return Ok(()),
        }
        let cut_off_ms = self.cut_off_ms.lock().get(&machine.id).copied().unwrap_or_default();
        let why = if purpose == Purpose::Read {
            "the read may not be stale"
        } else if has_applied {
            "the node has applied it"
        } else if started_ms > locked.returned_ms {
            "the node has started since"
        } else if asked_ms > cut_off_ms.max(locked.returned_ms) + NOTICE_MS {
            "the node is not cut off"
        } else {
            self.count("stale_values_by_old_rules");
            return Ok(());
        };
        Err(format!(
            "access: {} gives a value to {who}, {} ms after the change at entry {} has returned, and {why}",
            machine.name,
            asked_ms - locked.returned_ms,
            locked.index
        ))
    }
}
