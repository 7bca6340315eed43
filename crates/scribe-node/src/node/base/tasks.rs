//! Owns the background tasks of a node. If one panics, the node must stop: it would look well, and never archive, repair
//! or erase again.

use std::collections::BTreeMap;

use crate::world::task::spawn;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinError, JoinHandle};

#[derive(Debug, Default)]
pub(crate) struct Tasks {
    /// Each task, and the task that waits for its end.
    running: Mutex<Vec<(AbortHandle, JoinHandle<()>)>>,
    /// The first reason to stop the node: a panic, or what a task has found.
    fatal: watch::Sender<Option<String>>,
    duties: Mutex<BTreeMap<&'static str, DutyRecord>>,
}

#[derive(Debug, Default)]
struct DutyRecord {
    failures: u64,
    /// Why its last step failed, if it did.
    problem: Option<String>,
}

impl Tasks {
    pub(crate) fn spawn(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.adopt(name, spawn(task));
    }

    /// Takes over a task that runs already.
    pub(crate) fn adopt(&self, name: &'static str, task: JoinHandle<()>) {
        let (abort, fatal) = (task.abort_handle(), self.fatal.clone());
        let watcher = spawn(async move {
            if let Err(error) = task.await
                && error.is_panic()
            {
                let reason = format!("the background task `{name}` has failed: {error}");
                tracing::error!(
                    hint = "this is a bug: restart the node, and report it",
                    "{reason}"
                );
                fatal.send_modify(|first| *first = first.take().or(Some(reason)));
            }
        });
        self.running.lock().push((abort, watcher));
    }

    /// Records how a step of a duty has ended. Returns the problem of the step before.
    pub(crate) fn note(&self, duty: &'static str, problem: Option<String>) -> Option<String> {
        let mut duties = self.duties.lock();
        let record = duties.entry(duty).or_default();
        record.failures += u64::from(problem.is_some());
        std::mem::replace(&mut record.problem, problem)
    }

    /// Why the last step of a duty failed, if it did.
    pub(crate) fn problem(&self, duty: &str) -> Option<String> {
        self.duties.lock().get(duty)?.problem.clone()
    }

    /// The failed steps of each duty since the start.
    pub(crate) fn failures(&self) -> Vec<(&'static str, u64)> {
        self.duties.lock().iter().map(|(name, record)| (*name, record.failures)).collect()
    }

    pub(crate) fn stop_node(&self, reason: String) {
        self.fatal.send_modify(|first| *first = first.take().or(Some(reason)));
    }

    pub(crate) fn fatal(&self) -> Option<String> {
        self.fatal.borrow().clone()
    }

    /// Resolves at the first reason to stop; with `None` if the node is dropped before.
    pub(crate) fn failed(&self) -> impl Future<Output = Option<String>> + use<> {
        let mut fatal = self.fatal.subscribe();
        async move { fatal.wait_for(Option::is_some).await.ok()?.clone() }
    }

    /// Cancels all tasks, and waits for their end. A task that is writing the last signed head finishes first.
    pub(crate) async fn stop(&self) {
        let running = std::mem::take(&mut *self.running.lock());
        running.iter().for_each(|(task, _)| task.abort());
        for (_, watcher) in running {
            let _ = watcher.await;
        }
    }
}

/// Passes on the panic of a task that a duty has started. Any other error means that the node stops.
pub(crate) fn resume_panic(error: JoinError) -> JoinError {
    match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        Err(cancelled) => cancelled,
    }
}
