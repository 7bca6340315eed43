//! How long the ledger remembers idempotency keys: a window in ledger time that a wrong clock cannot end.
//!
//! Age is the sum of the steps between the timestamps of consecutive leaves. Each step counts at most a 24th of the
//! window, so a clock that is years ahead for one write ages everything by one step. Every node gets the same age.

use std::io;
use std::sync::atomic::Ordering;

use scribe_proof::index::{LeafIndex, TreeSize};

use super::types::Remembered;
use super::{Store, View};
use crate::limits::IDEMPOTENCY_WINDOW_MS;
use crate::store::damage::corrupt;
use crate::store::segment::format::SealedSegment;

/// Largest steps in a window.
const STEPS: u64 = 24;

/// Leaves by their timestamps, which never decrease.
trait Times {
    /// Number of leaves with a timestamp at or before `time_ms`.
    fn size_at(&self, time_ms: u64) -> io::Result<u64>;
    fn time_of(&self, index: u64) -> io::Result<u64>;
}

/// The first leaf that is at most `window_ms` older than the last of `size` leaves, in at most [`STEPS`] + 1 rounds.
fn first_within(times: &impl Times, size: u64, window_ms: u64) -> io::Result<u64> {
    let step_max = window_ms / STEPS;
    let Some(mut newest) = size.checked_sub(1) else {
        return Ok(0);
    };
    let (mut time, mut left) = (times.time_of(newest)?, window_ms);
    loop {
        // No step among the leaves from `near` to `newest` is larger than `reach`.
        let reach = left.min(step_max);
        let near = match time.checked_sub(reach + 1) {
            Some(before) => times.size_at(before)?.min(newest),
            None => 0,
        };
        if near == 0 || left < step_max {
            return Ok(near);
        }
        let (near_time, before) = (times.time_of(near)?, times.time_of(near - 1)?);
        let passed = (time - near_time) + (near_time - before).min(step_max);
        if passed > left {
            return Ok(near);
        }
        (newest, time, left) = (near - 1, before, left - passed);
    }
}

/// Idempotency keys of leaves below this size have expired. Uses only footers, so some expired keys are above it.
pub(crate) fn expired_by_footers(sealed: &[SealedSegment]) -> TreeSize {
    let time =
        |segment: Option<&SealedSegment>| segment.map_or(0, |it| it.footer.last_timestamp_ms);
    if time(sealed.last()).saturating_sub(time(sealed.first())) <= IDEMPOTENCY_WINDOW_MS {
        return TreeSize::EMPTY;
    }
    let mut age = 0;
    for pair in sealed.windows(2).rev() {
        let (older, newer) = (&pair[0].footer, &pair[1].footer);
        let step = newer.last_timestamp_ms.saturating_sub(older.last_timestamp_ms);
        age += step.min(IDEMPOTENCY_WINDOW_MS / STEPS);
        if age > IDEMPOTENCY_WINDOW_MS {
            return older.end_size;
        }
    }
    TreeSize::EMPTY
}

impl Times for Store {
    fn size_at(&self, time_ms: u64) -> io::Result<u64> {
        Ok(self.size_at_time(time_ms)?.get())
    }

    fn time_of(&self, index: u64) -> io::Result<u64> {
        let entry = self.entry(LeafIndex::new(index))?;
        let entry = entry.ok_or_else(|| corrupt(format!("entry {index} is missing")))?;
        let leaf = entry.parsed()?;
        Ok(leaf.timestamp_ms)
    }
}

impl Store {
    /// The write with this idempotency key, unless it has expired.
    ///
    /// # Errors
    /// What index or log cannot read.
    pub fn idempotent(&self, key_hash: &[u8; 16]) -> io::Result<Option<Remembered>> {
        match self.remembered(key_hash)? {
            Some(found) if self.0.has_expired(self, &found)? => Ok(None),
            found => Ok(found),
        }
    }

    /// The first leaf that is at most `window_ms` older than the last leaf.
    ///
    /// # Errors
    /// What the disk cannot read.
    pub(crate) fn first_within(&self, window_ms: u64) -> io::Result<LeafIndex> {
        let size = self.applied().tree_size.get();
        first_within(self, size, window_ms).map(LeafIndex::new)
    }
}

impl View {
    fn has_expired(&self, store: &Store, found: &Remembered) -> io::Result<bool> {
        let newest_ms = self.view.read().applied.last_timestamp_ms;
        if newest_ms.saturating_sub(found.timestamp_ms) <= IDEMPOTENCY_WINDOW_MS {
            return Ok(false);
        }
        // Expired keys stay expired, so many old keys cost one search.
        if found.first.get() < self.expired.load(Ordering::Relaxed) {
            return Ok(true);
        }
        // A refusal records no time. The search below would read a day back, perhaps from an archive that is unreachable.
        let is_recent = |time_ms| newest_ms.saturating_sub(time_ms) <= IDEMPOTENCY_WINDOW_MS;
        if found.count == 0 && store.time_of(found.first.get()).is_ok_and(is_recent) {
            return Ok(false);
        }
        let first = store.first_within(IDEMPOTENCY_WINDOW_MS)?.get();
        self.expired.fetch_max(first, Ordering::Relaxed);
        Ok(found.first.get() < first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    impl Times for Vec<u64> {
        fn size_at(&self, time_ms: u64) -> io::Result<u64> {
            Ok(self.partition_point(|time| *time <= time_ms) as u64)
        }

        fn time_of(&self, index: u64) -> io::Result<u64> {
            Ok(self[index as usize])
        }
    }

    proptest! {
        #[test]
        fn window_is_the_sum_of_bounded_steps(
            steps in proptest::collection::vec(prop_oneof![Just(0u64), 1..20u64, 90..110u64, 0..100_000u64], 0..80),
            window in prop_oneof![Just(24u64), Just(2_400), 24..5_000u64],
        ) {
            let times: Vec<u64> = steps.iter().scan(5, |time, step| { *time += step; Some(*time) }).collect();
            let mut age = 0;
            let mut expected = times.len().saturating_sub(1);
            while expected > 0 {
                age += (times[expected] - times[expected - 1]).min(window / STEPS);
                if age > window {
                    break;
                }
                expected -= 1;
            }
            prop_assert_eq!(first_within(&times, times.len() as u64, window).unwrap(), expected as u64);
        }
    }
}
