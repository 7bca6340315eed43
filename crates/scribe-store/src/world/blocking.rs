//! Runs work that waits for a disk outside the async workers. The simulated world runs it at once.

#[cfg(feature = "simulation")]
mod simulated;

use std::io;

#[cfg(not(feature = "simulation"))]
use tokio::{runtime::Handle, task::JoinError};

#[cfg(feature = "simulation")]
pub(crate) use self::simulated::wait;
#[cfg(feature = "simulation")]
pub use self::simulated::{is_blocked, run};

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
