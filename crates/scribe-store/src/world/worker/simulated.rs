//! Workers as tasks on the single thread of the simulation.

use std::io;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::Step;
use crate::world::disk::Disk;

type Steps = Mutex<dyn FnMut() -> Step + Send>;

/// Runs one step. `None` if the worker is in the middle of a step, or its task is gone.
fn take_step(worker: &Weak<Steps>) -> Option<Step> {
    let worker = worker.upgrade()?;
    let mut step = worker.try_lock()?;
    Some(step())
}

/// Wakes a worker. Clone = the same bell.
#[derive(Debug, Clone, Default)]
pub(crate) struct Bell(Arc<Notify>);

impl Bell {
    /// Tells the worker that there is work.
    pub(crate) fn ring(&self) {
        self.0.notify_one();
    }
}

/// Something that one worker brings about.
#[derive(Default)]
pub(crate) struct Condition(OnceLock<Weak<Steps>>);

impl std::fmt::Debug for Condition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Condition")
    }
}

impl Condition {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// No waiter sleeps here: each runs the worker.
    pub(crate) fn notify_all(&self) {}

    /// Runs one step of the worker instead of waiting for it.
    ///
    /// # Panics
    /// The worker has no step to run: the wait would never end.
    pub(crate) fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        let worker = self.0.get();
        let step = MutexGuard::unlocked(guard, || worker.and_then(take_step));
        // A step that ended the worker has stored why: the caller looks at that next.
        let runs = matches!(step, Some(Step::Done | Step::Ended));
        assert!(runs, "the worker waited for has no step to run: {step:?}");
    }
}

#[derive(Debug)]
pub(crate) struct Worker {
    task: JoinHandle<()>,
    /// The task owns the worker, so that both end with the node.
    steps: Weak<Steps>,
}

impl Worker {
    /// Starts a worker. It pauses before each step as long as the disk takes, and waits for `bell` without work.
    pub(crate) fn start(
        _: &str,
        disk: &Arc<dyn Disk>,
        bell: &Bell,
        _: Duration,
        step: impl FnMut() -> Step + Send + 'static,
    ) -> io::Result<Self> {
        let steps: Arc<Steps> = Arc::new(Mutex::new(step));
        let weak = Arc::downgrade(&steps);
        let (disk, bell) = (Arc::clone(disk), bell.clone());
        let task = crate::world::task::spawn(async move {
            loop {
                sleep(disk.latency()).await;
                let step = (steps.lock())();
                match step {
                    Step::Done => {}
                    Step::Idle | Step::Expecting => bell.0.notified().await,
                    Step::Rest(time) => drop(timeout(time, bell.0.notified()).await),
                    Step::Ended => return,
                }
            }
        });
        Ok(Self { task, steps: weak })
    }

    /// Names the worker that others wait for on this condition.
    pub(crate) fn brings_about(&self, condition: &Condition) {
        // Set once, at start.
        let _ = condition.0.set(Weak::clone(&self.steps));
    }

    /// Runs all steps there are, and ends the worker.
    pub(crate) fn join(self) -> bool {
        while take_step(&self.steps) == Some(Step::Done) {}
        true
    }

    /// Ends the worker.
    pub(crate) fn stop(self) {}
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.task.abort();
    }
}
