//! Background work. A duty is a name and a step, which says when to run it again. Each step is given one component.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{self, BoxFuture};
use tokio::sync::watch;

use crate::backoff::Backoff;

/// When to run the next step, or why this one failed.
pub(crate) type Step = Result<Wake, Box<dyn std::error::Error + Send + Sync>>;

pub(crate) trait Duty<Component>: Send + 'static {
    /// Its name in the log, and in `scribe_duty_failures_total`.
    const NAME: &'static str;
    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

    fn step(&mut self, component: &Component) -> impl Future<Output = Step> + Send;

    /// When to run the first step.
    fn first(&self, _: &Component) -> Wake {
        Wake::now()
    }

    /// When to try again after a failure, if that is before the backoff ends.
    fn retry(&self, _: &Component) -> Wake {
        Wake::never()
    }

    /// Logs a problem that differs from the one before.
    fn log(problem: &str) {
        tracing::warn!(duty = Self::NAME, problem, "a background task has failed, will retry");
    }
}

/// What a duty waits for between two steps. It must not hold the node, which could then never be dropped.
pub(crate) struct Wake(pub(crate) BoxFuture<'static, ()>);

impl Wake {
    pub(crate) fn when(event: impl Future<Output = ()> + Send + 'static) -> Wake {
        Wake(event.boxed())
    }

    pub(crate) fn now() -> Wake {
        Wake::when(future::ready(()))
    }

    pub(crate) fn never() -> Wake {
        Wake::when(future::pending())
    }

    pub(crate) fn after(pause: Duration) -> Wake {
        Wake::when(tokio::time::sleep(pause))
    }

    /// As soon as the watched value passes the test, which may be now.
    pub(crate) fn once<T: Send + Sync + 'static>(
        mut watched: watch::Receiver<T>,
        test: impl FnMut(&T) -> bool + Send + 'static,
    ) -> Wake {
        Wake::when(async move {
            if watched.wait_for(test).await.is_err() {
                future::pending().await
            }
        })
    }

    pub(crate) fn or(self, other: Wake) -> Wake {
        Wake::when(future::select(self.0, other.0).map(drop))
    }
}
