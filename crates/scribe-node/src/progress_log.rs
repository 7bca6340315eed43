//! Says when long work should log its progress, and how long it still needs.

use std::time::Duration;

use tokio::time::Instant;

/// Interval between two log lines.
const INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct ProgressLog {
    began: Instant,
    logged: Instant,
}

impl ProgressLog {
    pub(crate) fn begin() -> ProgressLog {
        let now = Instant::now();
        ProgressLog { began: now, logged: now }
    }

    /// The seconds that are left at the speed so far, if a line is due. `done` counts only the work since the beginning.
    pub(crate) fn due(&mut self, done: u64, total: u64) -> Option<u64> {
        if done == 0 || self.logged.elapsed() < INTERVAL {
            return None;
        }
        self.logged = Instant::now();
        let share_left = total.saturating_sub(done) as f64 / done as f64;
        Some((self.began.elapsed().as_secs_f64() * share_left).ceil() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn time_left_follows_the_speed_so_far() {
        let mut log = ProgressLog::begin();
        assert_eq!(log.due(1, 100), None);
        tokio::time::advance(2 * INTERVAL).await;
        assert_eq!([log.due(0, 100), log.due(20, 100), log.due(21, 100)], [None, Some(40), None]);
    }
}
