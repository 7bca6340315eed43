//! Waits while the ledger or the receiver is unreachable, and tells the user.

use std::time::{Duration, Instant};

use super::error::Error;
use super::options::Options;

const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(15);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The failures of one request.
pub(super) struct Outage<'a> {
    options: &'a Options,
    began: Instant,
    warned: Option<Instant>,
}

impl<'a> Outage<'a> {
    pub(super) fn new(options: &'a Options) -> Self {
        Self { options, began: Instant::now(), warned: None }
    }

    /// Waits before the next attempt: the longer the outage, the longer the pause.
    ///
    /// # Errors
    /// The given error, if the time for retries is over.
    pub(super) async fn pause(&mut self, error: Error, at_least: Duration) -> Result<(), Error> {
        let lasted = self.began.elapsed();
        let pause = (lasted / 2).clamp(PAUSE_MIN, PAUSE_MAX).max(at_least);
        let left = self.options.retry_for.map_or(pause, |limit| limit.saturating_sub(lasted));
        if left.is_zero() || left < at_least {
            return Err(error);
        }
        if self.warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            (self.options.say)(&format!("warning: {error}; trying again"));
            self.warned = Some(Instant::now());
        }
        tokio::time::sleep(pause.min(left)).await;
        Ok(())
    }

    /// Says `message` if the user has got a warning.
    pub(super) fn end(self, message: &str) {
        if self.warned.is_some() {
            (self.options.say)(message);
        }
    }
}
