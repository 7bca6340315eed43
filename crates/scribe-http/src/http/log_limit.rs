//! Limits the log lines about requests that were rejected or have failed.
//!
//! Each kind of line has a separate limit for each status, so that a flood of one hides no other. Dropped lines are
//! counted, and the count is logged a second after the first of them, even if no further request arrives.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::rates::Rates;
use crate::limits;
use crate::world::task::spawn;

/// The log target of requests. Operators name it in the setting `log`.
pub(crate) const REQUESTS: &str = "scribe::requests";
const REPORT_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum LogLine {
    /// Status 401 or 403.
    Rejected,
    /// A stream has rejected a batch, which its sender may not retry.
    RejectedBatch,
    /// A 5xx status.
    Failed,
}

#[derive(Debug)]
pub(crate) struct LogLimit {
    logged: Rates<(LogLine, u16)>,
    /// Counts that are not reported yet. Each has a task that reports and removes it.
    dropped: Arc<Mutex<HashMap<(LogLine, u16), u64>>>,
}

impl LogLimit {
    pub(crate) fn new() -> Self {
        Self { logged: Rates::new(), dropped: Arc::default() }
    }

    /// Whether the caller may log the line. Otherwise it counts as dropped.
    pub(crate) fn admits(&self, line: LogLine, status: u16) -> bool {
        let key = (line, status);
        if self.logged.take(key, limits::FAILURES_LOGGED_PER_SECOND).is_ok() {
            return true;
        }
        let count = *self.dropped.lock().entry(key).and_modify(|count| *count += 1).or_insert(1);
        if count == 1 {
            let counts = Arc::clone(&self.dropped);
            spawn(async move {
                tokio::time::sleep(REPORT_DELAY).await;
                let dropped = counts.lock().remove(&key);
                if line == LogLine::Rejected {
                    tracing::info!(target: REQUESTS, status, dropped, "too many rejected requests to log");
                } else {
                    tracing::warn!(target: REQUESTS, status, dropped, "too many failed requests to log");
                }
            });
        }
        false
    }
}
