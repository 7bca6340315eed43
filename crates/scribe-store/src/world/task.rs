//! Starts async tasks.
//!
//! For each type of future, the compiler generates tokio's code for a task again: about 200 functions. So a task is boxed
//! first, and all tasks with one type of output share that code.

use futures::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// As [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn::<BoxFuture<'static, T>>(Box::pin(task))
}

/// As [`Handle::spawn`].
pub(crate) fn spawn_on<T: Send + 'static>(
    runtime: &Handle,
    task: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    runtime.spawn::<BoxFuture<'static, T>>(Box::pin(task))
}
