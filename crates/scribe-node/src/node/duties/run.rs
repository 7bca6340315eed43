//! The one loop for background work. It owns the pause after a failure, the last error, its log line and its metric.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;
use tracing::Instrument as _;

use crate::node::base::duty::{Duty, Wake};
use crate::node::base::tasks::resume_panic;
use crate::node::{Inner, Node};

/// A step that has run for so long before it failed was no failure "in a row".
const LONG_STEP: Duration = Duration::from_secs(60);

/// Runs a duty until the node stops. Its log lines carry its name.
pub(crate) async fn run<R, D: Duty<R>>(inner: Weak<Inner>, component: fn(&Node) -> &R, duty: D) {
    // The span has the highest level, so that a log of warnings still shows it.
    repeat(inner, component, duty)
        .instrument(tracing::error_span!("background", duty = D::NAME))
        .await;
}

async fn repeat<R, D: Duty<R>>(inner: Weak<Inner>, component: fn(&Node) -> &R, mut duty: D) {
    let mut backoff = D::BACKOFF;
    let mut wake = match Node::of(&inner) {
        Some(node) => {
            // The metric must exist before it rises.
            node.base().tasks.note(D::NAME, None);
            duty.first(component(&node))
        }
        None => return,
    };
    loop {
        wake.0.await;
        let Some(node) = Node::of(&inner) else { return };
        let began = Instant::now();
        let step = duty.step(component(&node)).await;
        if step.is_ok() || began.elapsed() > LONG_STEP {
            backoff.reset();
        }
        let problem = step.as_ref().err().map(ToString::to_string);
        let before = node.base().tasks.note(D::NAME, problem.clone());
        if let Some(problem) = problem.filter(|problem| before.as_ref() != Some(problem)) {
            D::log(&problem);
        }
        wake = step
            .unwrap_or_else(|_| Wake::after(backoff.next_pause()).or(duty.retry(component(&node))));
    }
}

impl Node {
    pub(in crate::node) fn start_duty(&self, duty: impl Duty<Node>) {
        self.start_in(|node| node, duty);
    }

    pub(in crate::node) fn start_in<R: 'static, D: Duty<R>>(
        &self,
        component: fn(&Node) -> &R,
        duty: D,
    ) {
        self.spawn(D::NAME, |inner| run(inner, component, duty));
    }

    pub(in crate::node) fn spawn<F>(&self, name: &'static str, duty: impl FnOnce(Weak<Inner>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.base().tasks.spawn(name, duty(Arc::downgrade(&self.inner)));
    }

    /// As [`Self::spawn`], on the threads that give way to requests.
    pub(in crate::node) fn spawn_at_low_priority<F>(
        &self,
        name: &'static str,
        duty: impl FnOnce(Weak<Inner>) -> F,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let background = Arc::clone(&self.base().sorting().background);
        let work = duty(Arc::downgrade(&self.inner));
        self.base().tasks.spawn(name, async move {
            let _ = background.run(work).await.map_err(resume_panic);
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;
    use crate::backoff::Backoff;
    use crate::node::base::duty::Step;
    use crate::node::{NodeOptions, metrics};

    const PATIENCE: Duration = Duration::from_secs(60);

    async fn start(directory: &tempfile::TempDir) -> Node {
        let options = NodeOptions { disk_reserve_bytes: 0, ..NodeOptions::in_directory(directory) };
        Node::start(options).await.unwrap()
    }

    /// Fails twice, works once, and then panics. Each step first sends the problem that the loop has kept.
    struct Sweep(u32, mpsc::UnboundedSender<Option<String>>);

    impl Duty<Node> for Sweep {
        const NAME: &'static str = "sweep";
        const BACKOFF: Backoff = Backoff::new(Duration::ZERO, Duration::ZERO);

        async fn step(&mut self, node: &Node) -> Step {
            self.1.send(node.base().tasks.problem(Self::NAME))?;
            self.0 += 1;
            match self.0 {
                1 | 2 => Err(format!("failure {}", self.0).into()),
                3 => Ok(Wake::now()),
                _ => panic!("out of range"),
            }
        }
    }

    #[tokio::test]
    async fn failures_are_retried_and_counted_and_a_panic_stops_the_node() {
        let directory = tempfile::tempdir().unwrap();
        let node = start(&directory).await;
        node.spawn("finished", |_| async {});
        node.put("a", "b").await.unwrap();
        node.ready().unwrap();
        let (sender, mut problems) = mpsc::unbounded_channel();
        node.start_duty(Sweep(0, sender));
        let reason = tokio::time::timeout(PATIENCE, node.fatal()).await.unwrap();
        assert!(reason.contains("`sweep`") && reason.contains("out of range"), "{reason}");
        assert_eq!(node.ready(), Err(reason));
        for expected in [None, Some("failure 1"), Some("failure 2"), None] {
            assert_eq!(problems.try_recv().unwrap().as_deref(), expected);
        }
        assert!(
            metrics::scrape(&node)
                .into_text()
                .contains("scribe_duty_failures_total{duty=\"sweep\"} 2\n")
        );
        node.shutdown().await;
    }

    #[tokio::test]
    async fn panic_on_the_threads_of_low_priority_stops_the_node_too() {
        let directory = tempfile::tempdir().unwrap();
        let node = start(&directory).await;
        node.spawn_at_low_priority("sweep", |_| async { panic!("out of range") });
        let reason = tokio::time::timeout(PATIENCE, node.fatal()).await.unwrap();
        assert!(reason.contains("`sweep`") && reason.contains("out of range"), "{reason}");
        node.shutdown().await;
    }
}
