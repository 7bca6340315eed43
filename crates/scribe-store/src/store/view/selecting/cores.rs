//! Counts the cores that scans use, so that a query takes only idle ones.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use scribe_proof::index::TreeSize;

/// Most cores of one query. Each holds a few MiB, and the search of the key index stays on one.
const HELPERS_MAX: usize = 7;
/// With more new entries in a second, the writers need the other cores.
const IDLE_ENTRIES_PER_SECOND: u64 = 1_000;
/// Least time over which that rate is measured.
const RATE_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct ScanCores {
    all: usize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    taken: usize,
    /// When the rate of writes was measured last, and the tree size then.
    measured: Option<(Instant, TreeSize)>,
    are_writers_idle: bool,
}

/// Cores that count as busy until this is dropped.
pub(super) struct TakenCores<'a> {
    cores: &'a ScanCores,
    pub(super) count: usize,
}

impl Drop for TakenCores<'_> {
    fn drop(&mut self) {
        self.cores.state.lock().taken -= self.count;
    }
}

impl ScanCores {
    pub(crate) fn of_machine() -> ScanCores {
        let all = std::thread::available_parallelism().map_or(1, usize::from);
        // The simulated world has one thread.
        ScanCores {
            all: if cfg!(feature = "simulation") { 1 } else { all },
            state: Mutex::default(),
        }
    }

    /// The core of the caller, idle or not.
    pub(super) fn take_one(&self) -> TakenCores<'_> {
        self.state.lock().taken += 1;
        TakenCores { cores: self, count: 1 }
    }

    /// Up to `wanted` more cores, for a ledger that has this size now.
    pub(super) fn take_idle(&self, wanted: usize, size: TreeSize) -> TakenCores<'_> {
        let mut state = self.state.lock();
        let mut count = wanted.min(HELPERS_MAX).min(self.all.saturating_sub(state.taken));
        if count > 0 && !state.are_writers_idle(Instant::now(), size) {
            count = 0;
        }
        state.taken += count;
        TakenCores { cores: self, count }
    }
}

impl State {
    fn are_writers_idle(&mut self, now: Instant, size: TreeSize) -> bool {
        let (then, size_then) = *self.measured.get_or_insert((now, size));
        let (passed, written) = (now - then, size.get().saturating_sub(size_then.get()));
        if passed >= RATE_INTERVAL {
            self.measured = Some((now, size));
            self.are_writers_idle =
                written as f64 <= passed.as_secs_f64() * IDLE_ENTRIES_PER_SECOND as f64;
        }
        self.are_writers_idle
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scans_share_the_cores() {
        let state = State { are_writers_idle: true, ..State::default() };
        let cores = ScanCores { all: 4, state: Mutex::new(state) };
        let own = [cores.take_one(), cores.take_one()];
        let helpers = cores.take_idle(9, TreeSize::EMPTY);
        assert_eq!((helpers.count, cores.take_idle(9, TreeSize::EMPTY).count), (2, 0));
        drop((own, helpers));
        assert_eq!(cores.take_idle(3, TreeSize::EMPTY).count, 3);
    }

    #[test]
    fn busy_writers_keep_the_other_cores() {
        let (mut state, began) = (State::default(), Instant::now());
        let looks = [(0, 0), (100, 100), (150, 9_000), (200, 9_000), (300, 9_050)];
        let is_idle = looks.map(|(ms, size)| {
            state.are_writers_idle(began + Duration::from_millis(ms), TreeSize::new(size))
        });
        assert_eq!(is_idle, [false, true, true, false, true]);
    }
}
