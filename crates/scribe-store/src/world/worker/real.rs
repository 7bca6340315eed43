//! Workers as threads of the operating system.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};

use super::Step;
use crate::world::disk::Disk;

pub(crate) type Condition = parking_lot::Condvar;

/// Wakes a worker. Clone = the same bell.
#[derive(Debug, Clone, Default)]
pub(crate) struct Bell(Arc<Rope>);

#[derive(Debug, Default)]
struct Rope {
    rung: AtomicBool,
    worker: OnceLock<Thread>,
}

impl Bell {
    /// Tells the worker that there is work.
    pub(crate) fn ring(&self) {
        self.0.rung.store(true, Ordering::Release);
        // Costs a system call only if the worker sleeps.
        if let Some(worker) = self.0.worker.get() {
            worker.unpark();
        }
    }

    /// Waits for a ring, without sleeping before `sleep_at`, and no longer than `until`.
    fn wait(&self, sleep_at: Instant, until: Option<Instant>) {
        while !self.0.rung.swap(false, Ordering::AcqRel) {
            let now = Instant::now();
            match until {
                _ if now < sleep_at => thread::yield_now(),
                None => thread::park(),
                Some(until) if now < until => thread::park_timeout(until - now),
                Some(_) => return,
            }
        }
    }
}

/// A running worker. If dropped, it ends after the current step.
#[derive(Debug)]
pub(crate) struct Worker {
    thread: Option<JoinHandle<()>>,
    bell: Bell,
    stopped: Arc<AtomicBool>,
}

impl Drop for Worker {
    fn drop(&mut self) {
        // A joined worker ends by itself, with all its work done.
        if self.thread.is_some() {
            self.stopped.store(true, Ordering::Release);
            self.bell.ring();
        }
    }
}

impl Worker {
    /// Starts a worker. Without work it sleeps until `bell` rings. If it expects work, it first polls for the time `awake`,
    /// unless the last expected work came later than that.
    pub(crate) fn start(
        name: &str,
        _: &Arc<dyn Disk>,
        bell: &Bell,
        awake: Duration,
        mut step: impl FnMut() -> Step + Send + 'static,
    ) -> io::Result<Self> {
        let stopped = Arc::new(AtomicBool::new(false));
        let thread = thread::Builder::new().name(name.to_owned()).spawn({
            let (bell, stopped) = (bell.clone(), Arc::clone(&stopped));
            move || {
                let mut polling = awake;
                while !stopped.load(Ordering::Acquire) {
                    let now = Instant::now;
                    match step() {
                        Step::Done => {}
                        Step::Idle => bell.wait(now(), None),
                        Step::Expecting => {
                            let began = now();
                            bell.wait(began + polling, None);
                            polling = if began.elapsed() < awake { awake } else { Duration::ZERO };
                        }
                        Step::Rest(time) => bell.wait(now(), Some(now() + time)),
                        Step::Ended => return,
                    }
                }
            }
        })?;
        // Set once: a bell has one worker.
        let _ = bell.0.worker.set(thread.thread().clone());
        // It may have gone to sleep before the bell knew it.
        thread.thread().unpark();
        Ok(Self { thread: Some(thread), bell: bell.clone(), stopped })
    }

    /// Names the worker that others wait for on this condition.
    pub(crate) fn brings_about(&self, _: &Condition) {}

    /// Waits until the worker has ended by itself. `false` if the worker itself calls this.
    pub(crate) fn join(mut self) -> bool {
        let Some(thread) = self.thread.take() else {
            return true;
        };
        if thread.thread().id() == thread::current().id() {
            return false;
        }
        if thread.join().is_err() {
            tracing::error!("worker thread panicked");
        }
        true
    }

    /// Ends the worker after the current step, and waits for that.
    pub(crate) fn stop(self) {
        self.stopped.store(true, Ordering::Release);
        self.bell.ring();
        self.join();
    }
}
