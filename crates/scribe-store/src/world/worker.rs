//! Workers: threads for slow work, and how others wait for them.
//!
//! A worker is a function that does one step of its work. Its thread sleeps while there is no work, until its
//! [`Bell`] rings. Others wait for its results on a [`Condition`].
//!
//! In the simulated world (feature `simulation`) there is one thread. A worker is a task there, and pauses before
//! each step for as long as the simulated disk takes. A waiting caller runs the worker's steps itself. So the seed
//! decides the order of everything.

use std::time::Duration;

#[cfg(not(feature = "simulation"))]
pub(crate) use self::real::{Bell, Condition, Worker};
#[cfg(feature = "simulation")]
pub(crate) use self::simulated::{Bell, Condition, Worker};

/// The result of one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// There may be more work.
    Done,
    /// There was no work.
    Idle,
    /// There was no work, but a caller may soon wait for some.
    Expecting,
    /// There may be more work after this time.
    Rest(Duration),
    /// The worker has ended.
    Ended,
}

#[cfg(not(feature = "simulation"))]
mod real {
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
                                polling =
                                    if began.elapsed() < awake { awake } else { Duration::ZERO };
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
}

#[cfg(feature = "simulation")]
mod simulated {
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
}
