//! When the leader may begin the next state. Each state is an entry, and costs each voter a sort.

use std::mem::DropGuard;
use std::ops::Range;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// In the long run, sorting takes one part in so many of the time, …
const PARTS: u32 = 4;
/// … and a state takes at least this long: 200 a second.
const SPACING_MIN: Duration = Duration::from_millis(5);
/// Time that a quiet ledger saves up. So a caller who asks now and then never waits.
const SAVED_MAX: Duration = Duration::from_secs(1);
/// A long sort was for many new entries. Later callers do not pay for it.
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// Uploads give way to a state of this age. An older one waits for something else.
const SLOW: Range<Duration> = Duration::from_millis(100)..Duration::from_secs(1);

/// A token bucket of time.
#[derive(Debug, Default)]
pub(crate) struct StatePace {
    next: Option<Instant>,
}

impl StatePace {
    /// The pause before a state that is wanted `now`.
    pub(crate) fn pause(&self, now: Instant) -> Duration {
        self.next.map_or(Duration::ZERO, |next| next.saturating_duration_since(now))
    }

    /// Counts a state whose sort took this time.
    pub(crate) fn count(&mut self, began: Instant, ended: Instant) {
        let saved = began.checked_sub(SAVED_MAX).unwrap_or(began);
        let from = self.next.map_or(saved, |next| next.max(saved));
        let cost = ((ended - began) * PARTS).max(SPACING_MIN);
        self.next = Some((from + cost).min(ended + PAUSE_MAX));
    }
}

/// When uploads give way to the state that the leader makes now: half of the time at most, because a state may be slow
/// for other reasons, such as a distant voter.
#[derive(Debug, Default)]
pub(crate) struct StateInWork(Mutex<Option<Range<Instant>>>);

impl StateInWork {
    /// Drop the result when the state is made or given up.
    pub(crate) fn begin(&self, now: Instant) -> impl Drop {
        let mut slow = self.0.lock();
        let repaid = slow.as_ref().map_or(now, |last| last.start + 2 * (last.end - last.start));
        *slow = Some(repaid.max(now + SLOW.start)..now + SLOW.end);
        DropGuard::new((), move |()| self.end(Instant::now()))
    }

    fn end(&self, now: Instant) {
        if let Some(slow) = &mut *self.0.lock() {
            slow.end = slow.end.min(now);
        }
    }

    /// Whether uploads should give way to it.
    pub(crate) fn is_slow(&self, now: Instant) -> bool {
        self.0.lock().as_ref().is_some_and(|slow| slow.contains(&now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// States in 100 seconds, and the longest pause, if each sorts for `sort_us` and a caller asks again after `other_us`.
    fn in_a_loop(sort_us: u64, other_us: u64) -> (u64, Duration) {
        let start = Instant::now() + SAVED_MAX;
        let (mut pace, mut now, mut count, mut longest) =
            (StatePace::default(), start, 0, Duration::ZERO);
        while now < start + Duration::from_secs(100) {
            let pause = pace.pause(now);
            let ended = now + pause + Duration::from_micros(sort_us);
            pace.count(now + pause, ended);
            (now, count, longest) =
                (ended + Duration::from_micros(other_us), count + 1, longest.max(pause));
        }
        (count, longest)
    }

    #[test]
    fn uploads_give_way_to_slow_states_half_of_the_time_at_most() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        for (state_ms, percent) in [(50, 0..=0), (300, 40..=51), (900, 40..=51), (9_000, 10..=10)] {
            let (state, mut waited_ms, mut making) = (StateInWork::default(), 0, Vec::new());
            for ms in 0..90_000 {
                if ms % state_ms == 0 {
                    state.end(at(ms));
                    making.push(state.begin(at(ms)));
                }
                waited_ms += u64::from(state.is_slow(at(ms)));
            }
            assert!(percent.contains(&(waited_ms / 900)), "{state_ms}: {waited_ms}");
        }
    }

    #[test]
    fn states_wait_for_no_timer_and_are_bounded_in_number_and_in_time() {
        assert_eq!(in_a_loop(1_000, 4_000), (20_000, Duration::ZERO));
        assert_eq!(in_a_loop(200_000, 800_000), (100, Duration::ZERO));
        assert!(in_a_loop(10, 0).0 <= 20_202);
        assert!(in_a_loop(10_000, 0).0 <= 2_527);
        assert_eq!(in_a_loop(30_000_000, 0).1, PAUSE_MAX);
    }
}
