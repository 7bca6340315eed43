//! Owns the background tasks of a node. If one panics, the node must stop: it would look well, and never archive, repair
//! or erase again.

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinHandle};

#[derive(Debug, Default)]
pub(crate) struct Tasks {
    /// Each task, and the task that waits for its end.
    running: Mutex<Vec<(AbortHandle, JoinHandle<()>)>>,
    /// The first panic, with the name of its task.
    panic: watch::Sender<Option<String>>,
}

impl Tasks {
    pub(crate) fn spawn(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.adopt(name, tokio::spawn(task));
    }

    /// Takes over a task that runs already.
    pub(crate) fn adopt(&self, name: &'static str, task: JoinHandle<()>) {
        let (abort, panic) = (task.abort_handle(), self.panic.clone());
        let watcher = tokio::spawn(async move {
            if let Err(error) = task.await
                && error.is_panic()
            {
                let reason = format!("the background task `{name}` has failed: {error}");
                tracing::error!(
                    hint = "this is a bug: restart the node, and report it",
                    "{reason}"
                );
                panic.send_modify(|first| *first = first.take().or(Some(reason)));
            }
        });
        self.running.lock().push((abort, watcher));
    }

    pub(crate) fn panic(&self) -> Option<String> {
        self.panic.borrow().clone()
    }

    /// Resolves at the first panic; with `None` if the node is dropped before.
    pub(crate) fn panicked(&self) -> impl Future<Output = Option<String>> + use<> {
        let mut panic = self.panic.subscribe();
        async move { panic.wait_for(Option::is_some).await.ok()?.clone() }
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::node::{Node, NodeOptions};

    #[tokio::test]
    async fn duty_that_panics_stops_the_node_and_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let options = NodeOptions {
            data_dir: directory.path().join("data"),
            key_dir: directory.path().join("keys"),
            disk_reserve_bytes: 0,
            ..NodeOptions::default()
        };
        let node = Node::start(options).await.unwrap();
        node.spawn("finished", |_| async {});
        node.put("a", "b").await.unwrap();
        node.ready().unwrap();
        node.spawn("sweep", |_| async { panic!("out of range") });
        let reason = tokio::time::timeout(Duration::from_secs(60), node.fatal()).await.unwrap();
        assert!(reason.contains("`sweep`") && reason.contains("out of range"), "{reason}");
        assert_eq!(node.ready(), Err(reason));
        node.shutdown().await;
    }
}
