//! One slot of the pool: a connection, an attempt to connect, or the pause after a failed attempt.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::connection::{Connection, Dial, Patience};
use super::frame::Totals;
use super::{CallError, Lane, RefusalCode};
use crate::backoff::Backoff;
use crate::world::task::spawn;

#[derive(Debug)]
enum State {
    Empty,
    /// The attempt has a task of its own, and outlives the caller that started it.
    Connecting(watch::Receiver<()>),
    Open(Arc<Connection>),
    /// After a failure, calls fail at once until this instant.
    Pausing(Instant, CallError),
    Gone,
}

#[derive(Debug)]
pub(crate) struct Slot {
    address: String,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    state: State,
    /// `None` unless the last attempt to connect has failed.
    backoff: Option<Backoff>,
}

impl Inner {
    /// Counts a failed attempt, and returns when the next one may begin.
    fn back_off(&mut self, dial: &Dial) -> Instant {
        Instant::now() + self.backoff.get_or_insert_with(|| dial.timeouts.backoff()).next_pause()
    }
}

impl Slot {
    pub(crate) fn new(address: &str) -> Slot {
        Slot {
            address: address.to_owned(),
            inner: Mutex::new(Inner { state: State::Empty, backoff: None }),
        }
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// The connection, if it is open.
    pub(crate) fn standing(&self) -> Option<Arc<Connection>> {
        match &self.inner.lock().state {
            State::Open(connection) if connection.stands() => Some(Arc::clone(connection)),
            _ => None,
        }
    }

    /// Returns the open connection. Without one, it begins to connect, unless the slot pauses.
    pub(crate) fn open(
        self: &Arc<Self>,
        target: &Arc<Target>,
        dial: &impl Fn() -> Dial,
    ) -> Option<Arc<Connection>> {
        match self.step(target, dial) {
            Ok(Step::Ready(connection)) => Some(connection),
            Ok(Step::Wait(_)) | Err(_) => None,
        }
    }

    /// Returns the open connection, or waits for a new one. In a pause it fails at once.
    pub(crate) async fn connection(
        self: &Arc<Self>,
        target: &Arc<Target>,
        dial: impl Fn() -> Dial,
        patience: Patience,
    ) -> Result<Arc<Connection>, CallError> {
        loop {
            let mut attempt = match self.step(target, &dial)? {
                Step::Ready(connection) => return Ok(connection),
                Step::Wait(attempt) => attempt,
            };
            // An error, too, means that the attempt is over.
            if patience.wait(attempt.changed()).await.is_none() {
                return Err(CallError::unreachable(format!(
                    "no connection to {} in time",
                    self.address
                )));
            }
        }
    }

    fn step(
        self: &Arc<Self>,
        target: &Arc<Target>,
        dial: &impl Fn() -> Dial,
    ) -> Result<Step, CallError> {
        let mut inner = self.inner.lock();
        match &inner.state {
            State::Gone => return Err(CallError::unreachable("the node was removed")),
            State::Connecting(attempt) => return Ok(Step::Wait(attempt.clone())),
            State::Pausing(until, error) if Instant::now() < *until => return Err(error.clone()),
            State::Open(connection) if connection.stands() => {
                return Ok(Step::Ready(Arc::clone(connection)));
            }
            State::Open(connection) => {
                let dial = dial();
                if !connection.proved(dial.timeouts.connect()) {
                    let error = CallError::unreachable(connection.reason());
                    let until = inner.back_off(&dial);
                    inner.state = State::Pausing(until, error.clone());
                    return Err(error);
                }
                inner.backoff = None;
            }
            State::Empty | State::Pausing(..) => {}
        }
        let (done, attempt) = watch::channel(());
        inner.state = State::Connecting(attempt.clone());
        drop(inner);
        let (slot, target, dial) = (Arc::clone(self), Arc::clone(target), dial());
        spawn(async move {
            let made = Connection::dial(&dial, &target.totals, Arc::clone(&target.open)).await;
            slot.settle(made, &target, &dial);
            drop(done);
        });
        Ok(Step::Wait(attempt))
    }

    fn settle(&self, made: Result<Connection, CallError>, target: &Target, dial: &Dial) {
        let mut inner = self.inner.lock();
        if matches!(inner.state, State::Gone) {
            return;
        }
        inner.state = match made {
            Ok(connection) => {
                target.opened();
                State::Open(Arc::new(connection))
            }
            Err(error) => {
                let until = inner.back_off(dial);
                if let CallError::Refused { code: RefusalCode::Protocol, text } = &error
                    && !target.is_incompatible.swap(true, Relaxed)
                {
                    tracing::error!(node = dial.target, "{text}");
                }
                tracing::debug!(address = self.address, lane = ?dial.lane, %error, "cannot connect to a peer");
                State::Pausing(until, error)
            }
        };
    }

    /// Ends a pause: the node may be back.
    pub(crate) fn retry_now(&self) {
        let mut inner = self.inner.lock();
        if matches!(inner.state, State::Pausing(..)) {
            inner.state = State::Empty;
            inner.backoff = None;
        }
    }

    pub(crate) fn close(&self, reason: &str) {
        let state = std::mem::replace(&mut self.inner.lock().state, State::Gone);
        if let State::Open(connection) = state {
            connection.close(reason);
        }
    }
}

enum Step {
    Ready(Arc<Connection>),
    Wait(watch::Receiver<()>),
}

#[derive(Debug, Default)]
pub(crate) struct Target {
    pub totals: Arc<Totals>,
    pub open: Arc<AtomicU64>,
    pub(crate) slots: Mutex<HashMap<(Lane, usize), Arc<Slot>>>,
    pub(crate) opened: AtomicU64,
    pub(crate) calls: AtomicU64,
    pub(crate) failures: AtomicU64,
    pub(crate) last_rtt_us: AtomicU64,
    /// Whether the log says that its version does not fit. Every lane and every retry would repeat that.
    is_incompatible: AtomicBool,
}

impl Target {
    pub(crate) fn opened(&self) {
        self.opened.fetch_add(1, Relaxed);
        self.is_incompatible.store(false, Relaxed);
    }
}
