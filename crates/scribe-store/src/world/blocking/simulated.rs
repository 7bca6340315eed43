//! Blocking work on the single thread of the simulation.

use tokio::runtime::Handle;
use tokio::task::JoinError;

/// Runs the work at once.
///
/// # Errors
/// None: a panic ends the simulation.
pub async fn run<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    // Other tasks may run first, as they do beside a real thread.
    tokio::task::yield_now().await;
    Ok(work())
}

thread_local! {
    static BLOCKED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Polls the future once: no time passes while the only thread blocks. `None` if it is not done then.
pub(crate) fn wait<T>(runtime: &Handle, future: impl Future<Output = T>) -> Option<T> {
    let _entered = runtime.enter();
    BLOCKED.set(true);
    let done = futures::FutureExt::now_or_never(future);
    BLOCKED.set(false);
    done
}

/// Whether the simulation's thread blocks until the running future is done. That future must not sleep.
pub fn is_blocked() -> bool {
    BLOCKED.get()
}
