//! Deadlines of a connection.

use std::future::poll_fn;
use std::mem::DropGuard;
use std::net::IpAddr;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use scribe_proof::hash::Hash;

use crate::limits;

pub(crate) const IDLE: u8 = 0;

pub(crate) const HEAD: u8 = 1;

const BODY: u8 = 2;

pub(crate) const BUSY: u8 = 3;

/// No deadline.
pub(crate) const NEVER: u64 = u64::MAX;

/// How often deadlines are checked, and how late they can be.
pub(crate) const SWEEP_INTERVAL_MS: u64 = 250;

/// Milliseconds since the server started, as of the last sweep.
#[derive(Debug, Default)]
pub(crate) struct CoarseClock(pub(crate) AtomicU64, Pauses);

/// A longer time without a sweep means that the process stood still.
const PAUSE_MS: u64 = 1_000;
/// After such a pause, a request waits this long for the news that its client is gone.
const HANG_UP_WAIT: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
struct Pauses {
    started: OnceLock<Instant>,
    /// Until then, a request may have waited in its socket during the last pause.
    backlog_end_ms: AtomicU64,
}

impl CoarseClock {
    pub(crate) fn now(&self) -> u64 {
        self.0.load(Relaxed)
    }

    /// Sets the clock at a sweep.
    pub(crate) fn advance(&self, now: u64) {
        let Self(last_sweep_ms, pauses) = self;
        pauses.started.get_or_init(|| Instant::now() - Duration::from_millis(now));
        if now > self.now() + PAUSE_MS {
            pauses.backlog_end_ms.store(now + PAUSE_MS, Relaxed);
        }
        last_sweep_ms.store(now, Release);
    }

    /// How long a request that was just read must wait. A balancer may have given up on it during a pause of this process,
    /// and repeated it elsewhere. Meanwhile hyper finds the connection closed, and drops the request.
    pub(crate) fn wait_after_pause(&self) -> Option<Duration> {
        let Self(last_sweep_ms, pauses) = self;
        let now = pauses.started.get()?.elapsed().as_millis() as u64;
        let was_paused = now > last_sweep_ms.load(Acquire) + PAUSE_MS
            || now < pauses.backlog_end_ms.load(Relaxed);
        was_paused.then_some(HANG_UP_WAIT)
    }
}

/// The other end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Peer {
    /// A client over TCP.
    Address(IpAddr),
    /// A process that opened the socket beside the node's keys.
    Operator { uid: u32 },
}

impl std::fmt::Display for Peer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Peer::Address(address) => write!(f, "{address}"),
            Peer::Operator { uid } => write!(f, "uid:{uid}"),
        }
    }
}

/// An `Authorization` header, and the hash of the token in it.
pub(crate) struct KnownToken {
    pub(crate) header: Vec<u8>,
    pub(crate) hash: Hash,
}

impl std::fmt::Debug for KnownToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KnownToken(…)")
    }
}

/// A JWT that was verified for an earlier request of the connection.
pub(crate) struct KnownJwt {
    pub(crate) text: Vec<u8>,
    /// The header `Scribe-Principal`.
    pub(crate) chosen: Option<String>,
    pub(crate) signed_in: Arc<crate::access::sign_in::SignedIn>,
}

impl std::fmt::Debug for KnownJwt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KnownJwt(…)")
    }
}

/// The state of one connection, for the sweeper.
#[derive(Debug)]
pub(crate) struct Watch {
    peer: Peer,
    pub(crate) clock: Arc<CoarseClock>,
    pub(crate) phase: AtomicU8,
    pub(crate) deadline_ms: AtomicU64,
    write_deadline_ms: AtomicU64,
    /// Sweeps until [`Watch::sleep`] ends.
    sweeps_left: AtomicU64,
    pub(crate) expired: AtomicBool,
    pub(crate) linger: AtomicBool,
    /// The answer has a share of the memory for answers.
    large: AtomicBool,
    /// Most clients send the same `Authorization` header with each request.
    pub(crate) known_token: parking_lot::Mutex<Option<Box<KnownToken>>>,
    pub(crate) known_jwt: parking_lot::Mutex<Option<Box<KnownJwt>>>,
    pub(crate) waker: parking_lot::Mutex<Waker>,
}

impl Watch {
    pub(crate) fn new(peer: Peer, clock: Arc<CoarseClock>) -> Watch {
        let deadline_ms = AtomicU64::new(clock.now() + limits::HTTP_IDLE_TIMEOUT_MS);
        Watch {
            peer,
            clock,
            phase: AtomicU8::new(IDLE),
            deadline_ms,
            write_deadline_ms: AtomicU64::new(NEVER),
            sweeps_left: AtomicU64::new(0),
            expired: AtomicBool::new(false),
            linger: AtomicBool::new(false),
            large: AtomicBool::new(false),
            known_token: parking_lot::Mutex::new(None),
            known_jwt: parking_lot::Mutex::new(None),
            waker: parking_lot::Mutex::new(Waker::noop().clone()),
        }
    }

    /// The other end of the connection. No header can change it.
    pub(crate) fn peer(&self) -> Peer {
        self.peer
    }

    /// A coarse timer that costs almost nothing. Only for the connection's own task, and one at a time.
    pub(crate) async fn sleep(&self, ms: u64) {
        // Not by the clock, which is old after a pause of the process. The first sweep may come at once.
        self.sweeps_left.store(ms.div_ceil(SWEEP_INTERVAL_MS) + 1, Relaxed);
        poll_fn(|_| match self.sweeps_left.load(Relaxed) {
            0 => Poll::Ready(()),
            _ => Poll::Pending,
        })
        .await;
    }

    /// Wakes a handler whose [`Watch::sleep`] is over.
    pub(crate) fn count_sweep(&self) {
        if self.sweeps_left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)) == Ok(1) {
            self.wake();
        }
    }

    pub(crate) fn wake(&self) {
        self.waker.lock().wake_by_ref();
    }

    /// Closes the connection only after the client could read the answer.
    pub(crate) fn linger(&self) {
        self.linger.store(true, Relaxed);
    }

    /// Whether the next answer takes memory that other clients may wait for.
    pub(crate) fn sends_large(&self, large: bool) {
        self.large.store(large, Relaxed);
    }

    pub(crate) fn idle(&self) {
        self.phase.store(IDLE, Relaxed);
        self.deadline_ms.store(self.clock.now() + limits::HTTP_IDLE_TIMEOUT_MS, Relaxed);
    }

    pub(crate) fn busy(&self) {
        self.phase.store(BUSY, Relaxed);
        self.deadline_ms.store(NEVER, Relaxed);
    }

    /// Until the guard is dropped, the handler waits for the request's body.
    /// Meanwhile, a body without progress closes the connection.
    pub(crate) fn reading_body(&self) -> impl Drop {
        self.phase.store(BODY, Relaxed);
        self.deadline_ms.store(self.clock.now() + limits::HTTP_BODY_STALL_MS, Relaxed);
        DropGuard::new((), move |()| self.busy())
    }

    pub(crate) fn bytes_read(&self) {
        match self.phase.load(Relaxed) {
            // Only the first byte of a head sets the deadline; a slow head does not extend it.
            IDLE => {
                self.phase.store(HEAD, Relaxed);
                self.deadline_ms.store(self.clock.now() + limits::HTTP_HEAD_TIMEOUT_MS, Relaxed);
            }
            BODY => {
                self.deadline_ms.store(self.clock.now() + limits::HTTP_BODY_STALL_MS, Relaxed);
            }
            _ => {}
        }
    }

    pub(crate) fn bytes_written(&self) {
        if self.write_deadline_ms.load(Relaxed) != NEVER {
            self.write_deadline_ms.store(NEVER, Relaxed);
            // A slow download that makes progress is not idle.
            if self.phase.load(Relaxed) == IDLE {
                self.idle();
            }
        }
    }

    pub(crate) fn write_stalled(&self) {
        if self.write_deadline_ms.load(Relaxed) == NEVER {
            self.write_deadline_ms.store(self.clock.now() + limits::HTTP_WRITE_STALL_MS, Relaxed);
        }
    }

    pub(crate) fn expire(&self) {
        self.expired.store(true, Relaxed);
        self.wake();
    }

    pub(crate) fn overdue(&self, now: u64) -> bool {
        now > self.deadline_ms.load(Relaxed) || now > self.write_deadline_ms.load(Relaxed)
    }

    /// Whether the client reads nothing, and holds memory that others wait for.
    pub(crate) fn keeps_others_waiting(&self, now: u64) -> bool {
        const LESS_PATIENCE_MS: u64 =
            limits::HTTP_WRITE_STALL_MS - limits::HTTP_WRITE_STALL_WANTED_MS;
        self.large.load(Relaxed)
            && now.saturating_add(LESS_PATIENCE_MS) > self.write_deadline_ms.load(Relaxed)
    }
}

/// Keeps a connection busy until its streamed reply ends.
#[derive(Debug)]
pub(crate) struct BusyGuard(pub(crate) Arc<Watch>);

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.0.idle();
    }
}
