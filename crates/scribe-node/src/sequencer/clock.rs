//! The ledger's clock: a steady clock that `node/clock` corrects by the voters' clocks. Entries keep their times for
//! ever, so no single reading of a wall clock decides.

use std::sync::Arc;

use tokio::sync::watch;

use crate::limits;
use crate::world::{Clock, World};

/// Differences up to this are normal between clocks: the correction applies at once.
pub(crate) const SMALL_MS: u64 = 1_000;
/// How long a larger difference must last before it is taken for a correction.
const LASTING_MS: u64 = 10 * 60 * 1_000;

/// Ledger time: steady time plus an offset. Pure: the caller reads the clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LedgerClock {
    offset_ms: i64,
    /// Another offset that was heard, and the steady time when it was heard first.
    other: Option<(i64, u64)>,
}

impl LedgerClock {
    /// A clock that shows `time_ms` now.
    pub(crate) fn begin(time_ms: u64, steady_ms: u64) -> Self {
        Self { offset_ms: offset(time_ms, steady_ms), other: None }
    }

    /// The ledger's time.
    pub(crate) fn now_ms(&self, steady_ms: u64) -> u64 {
        steady_ms.saturating_add_signed(self.offset_ms)
    }

    /// Corrects the clock by a time that was heard. A small difference applies at once, a larger one once it has
    /// lasted, and never more than [`limits::CLOCK_LEAP_MAX_MS`] ahead.
    pub(crate) fn hear(&mut self, time_ms: u64, steady_ms: u64) {
        let heard = offset(time_ms, steady_ms);
        let first_ms = match self.other {
            Some((other, first_ms)) if other.abs_diff(heard) <= SMALL_MS => first_ms,
            _ => steady_ms,
        };
        let lasting = steady_ms.saturating_sub(first_ms) >= LASTING_MS
            && heard.saturating_sub(self.offset_ms) <= limits::CLOCK_LEAP_MAX_MS as i64;
        if heard.abs_diff(self.offset_ms) <= SMALL_MS || lasting {
            (self.offset_ms, self.other) = (heard, None);
        } else {
            self.other = Some((heard, first_ms));
        }
    }
}

/// `time_ms` minus `steady_ms`.
pub(crate) fn offset(time_ms: u64, steady_ms: u64) -> i64 {
    i64::try_from(time_ms).unwrap_or(i64::MAX) - i64::try_from(steady_ms).unwrap_or(i64::MAX)
}

#[derive(Debug, Clone)]
enum State {
    /// The voters have not been asked yet.
    Unknown,
    Runs(LedgerClock),
    /// Only the operator can tell the time. Says why.
    Unsure(Arc<str>),
}

/// The clock that the parts of a node share. Cheap to clone.
#[derive(Debug, Clone)]
pub struct LedgerTime {
    world: World,
    state: Arc<watch::Sender<State>>,
}

impl LedgerTime {
    /// A clock without a time yet.
    pub fn new(world: World) -> Self {
        Self { world, state: Arc::new(watch::Sender::new(State::Unknown)) }
    }

    /// The time now, if it is known.
    pub fn now_ms(&self) -> Option<u64> {
        match &*self.state.borrow() {
            State::Runs(clock) => Some(clock.now_ms(self.world.steady_ms())),
            State::Unknown | State::Unsure(_) => None,
        }
    }

    /// Why writes are refused until an operator has checked the clock; `None` if they are not.
    pub fn unsure(&self) -> Option<Arc<str>> {
        match &*self.state.borrow() {
            State::Unsure(reason) => Some(Arc::clone(reason)),
            _ => None,
        }
    }

    /// Waits until the time is known, or known to be unsure.
    pub async fn settled(&self) {
        let mut state = self.state.subscribe();
        // Cannot fail: `self` has the sender.
        let _ = state.wait_for(|state| !matches!(state, State::Unknown)).await;
    }

    /// Corrects the clock, or sets it if it has no time yet.
    pub(crate) fn hear(&self, time_ms: u64, steady_ms: u64) {
        self.state.send_modify(|state| match state {
            State::Runs(clock) => clock.hear(time_ms, steady_ms),
            _ => *state = State::Runs(LedgerClock::begin(time_ms, steady_ms)),
        });
    }

    /// Sets the clock at once, whatever it showed.
    pub(crate) fn set(&self, time_ms: u64, steady_ms: u64) {
        self.state.send_replace(State::Runs(LedgerClock::begin(time_ms, steady_ms)));
    }

    /// Refuses writes until a time is heard.
    pub fn doubt(&self, reason: &str) {
        self.state.send_replace(State::Unsure(reason.into()));
    }
}

/// Signatures use ledger time, too: their times cannot be taken back either.
impl Clock for LedgerTime {
    /// The ledger's time, or this machine's while that is not known.
    fn now_ms(&self) -> u64 {
        Self::now_ms(self).unwrap_or_else(|| self.world.now_ms())
    }

    fn steady_ms(&self) -> u64 {
        self.world.steady_ms()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60_000;
    const DAY: u64 = 24 * 60 * MINUTE;
    const NOW: u64 = 1_800_000_000_000;

    #[test]
    fn jump_is_not_followed_and_small_differences_are() {
        let mut clock = LedgerClock::begin(NOW, 5_000);
        assert_eq!(clock.now_ms(6_000), NOW + 1_000);
        clock.hear(NOW + MINUTE + 400, 5_000 + MINUTE);
        assert_eq!(clock.now_ms(5_000 + MINUTE), NOW + MINUTE + 400);
        for wrong in [3 * DAY, 400 * DAY] {
            clock.hear(NOW + 2 * MINUTE + wrong, 5_000 + 2 * MINUTE);
            assert_eq!(clock.now_ms(5_000 + 2 * MINUTE), NOW + 2 * MINUTE + 400);
        }
        clock.hear(0, 5_000 + 2 * MINUTE);
        assert_eq!(clock.now_ms(5_000 + 2 * MINUTE), NOW + 2 * MINUTE + 400);
    }

    #[test]
    fn difference_that_lasts_is_a_correction_unless_it_leaps() {
        let mut clock = LedgerClock::begin(NOW, 0);
        for minute in 0..=10 {
            assert_eq!(clock.now_ms(0), NOW, "minute {minute}");
            clock.hear(NOW + DAY + minute * MINUTE, minute * MINUTE);
        }
        assert_eq!(clock.now_ms(0), NOW + DAY);
        for minute in 20..90 {
            clock.hear(NOW + 10 * DAY + minute * MINUTE, minute * MINUTE);
        }
        assert_eq!(clock.now_ms(0), NOW + DAY);
        // Going back is no leap, however far.
        for minute in 100..=110 {
            clock.hear(NOW - 100 * DAY + minute * MINUTE, minute * MINUTE);
        }
        assert_eq!(clock.now_ms(0), NOW - 100 * DAY);
    }
}
