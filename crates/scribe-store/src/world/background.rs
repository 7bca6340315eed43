//! Runs work that must not slow down writers, beside the async workers: its thread gives way to all others. The simulated
//! world runs it among its other tasks.

use std::future::Future;
use std::io;

use tokio::runtime::Handle;
use tokio::task::JoinError;
use tokio_util::task::AbortOnDropHandle;

const NAME: &str = "background";
/// A third of the share of other threads: requests to other machines, and users who ask for a proof, must not time out.
const NICE: i32 = 5;

/// An async runtime with one thread of low priority, and such threads for its file work. It ends when this is dropped.
#[derive(Debug)]
pub struct Background {
    handle: Handle,
    _ends: Option<tokio::sync::oneshot::Sender<()>>,
}

impl Background {
    /// Starts the thread.
    ///
    /// # Errors
    /// The system has no thread or no descriptors for it.
    #[cfg(not(feature = "simulation"))]
    pub fn start() -> io::Result<Background> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (ends, ended) = tokio::sync::oneshot::channel();
        std::thread::Builder::new().name(NAME.to_owned()).spawn(move || {
            give_way();
            let _ = runtime.block_on(ended);
            runtime.shutdown_background();
        })?;
        Ok(Background { handle, _ends: Some(ends) })
    }

    /// Uses the runtime of the simulated machine.
    ///
    /// # Errors
    /// None.
    #[cfg(feature = "simulation")]
    pub fn start() -> io::Result<Background> {
        Ok(Background { handle: Handle::current(), _ends: None })
    }

    /// Runs the work there. It ends if the caller no longer waits.
    ///
    /// # Errors
    /// The work panicked, or the node is stopping.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, JoinError> {
        AbortOnDropHandle::new(super::task::spawn_on(&self.handle, work)).await
    }
}

/// Lowers the priority of this thread, and of those that it starts. Only on Linux: other systems would lower that of the
/// whole process.
pub(crate) fn give_way() {
    if cfg!(target_os = "linux")
        && let Err(error) = rustix::process::setpriority_process(None, NICE)
    {
        tracing::debug!(%error, "background work has the priority of all other work");
    }
}

/// Whether the caller is background work. A connection belongs to the runtime that opened it: requests of others must not
/// wait for this one.
pub(crate) fn is_here() -> bool {
    std::thread::current().name() == Some(NAME)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_runs_on_its_own_thread_and_ends_with_its_caller() {
        let background = Background::start().unwrap();
        assert!(background.run(async { is_here() }).await.unwrap());
        assert!(!is_here());
        let (held, released) = tokio::sync::oneshot::channel::<()>();
        let work = background.run(async move {
            let _held = held;
            std::future::pending::<()>().await;
        });
        assert!(tokio::time::timeout(std::time::Duration::from_millis(10), work).await.is_err());
        assert!(released.await.is_err(), "the work was dropped");
    }
}
