//! Runs work that waits for a disk outside the async workers. The simulated world runs it at once.

use std::io;

use tokio::runtime::Handle;
use tokio::task::JoinError;

/// Runs the work on a thread that may block.
///
/// # Errors
/// The work panicked, or the runtime is shutting down.
#[cfg(not(feature = "simulation"))]
pub async fn run<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let output = spawn_boxed(Box::new(move || Box::new(work()))).await?;
    Ok(*output.downcast().expect("the box has the output of this work"))
}

#[cfg(not(feature = "simulation"))]
type AnyOutput = Box<dyn std::any::Any + Send>;

/// Not generic, so that tokio's code for a task is compiled once, and not for each caller.
#[cfg(not(feature = "simulation"))]
fn spawn_boxed(work: Box<dyn FnOnce() -> AnyOutput + Send>) -> tokio::task::JoinHandle<AnyOutput> {
    tokio::task::spawn_blocking(work)
}

/// As [`run`], for file work: one error for file and thread.
///
/// # Errors
/// The work fails or panics, or the runtime is shutting down.
pub async fn io<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    run(work).await.unwrap_or_else(|error| Err(io::Error::other(error)))
}

/// Runs the work at once.
///
/// # Errors
/// None: a panic ends the simulation.
#[cfg(feature = "simulation")]
pub async fn run<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    // Other tasks may run first, as they do beside a real thread.
    tokio::task::yield_now().await;
    Ok(work())
}

/// Runs a future on the runtime of another thread, and blocks until it is done. `None` if that runtime has ended.
#[cfg(not(feature = "simulation"))]
pub(crate) fn wait<T: Send + 'static>(
    runtime: &Handle,
    future: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    super::task::spawn_on(runtime, async move {
        // The caller waits for it.
        let _ = sender.send(future.await);
    });
    receiver.recv().ok()
}

#[cfg(feature = "simulation")]
thread_local! {
    static BLOCKED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Polls the future once: no time passes while the only thread blocks. `None` if it is not done then.
#[cfg(feature = "simulation")]
pub(crate) fn wait<T>(runtime: &Handle, future: impl Future<Output = T>) -> Option<T> {
    let _entered = runtime.enter();
    BLOCKED.set(true);
    let done = futures::FutureExt::now_or_never(future);
    BLOCKED.set(false);
    done
}

/// Whether the simulation's thread blocks until the running future is done. That future must not sleep.
#[cfg(feature = "simulation")]
pub fn is_blocked() -> bool {
    BLOCKED.get()
}
