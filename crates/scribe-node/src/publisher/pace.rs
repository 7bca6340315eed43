//! What is slow on the way to a checkpoint: other voters, or this node's own disk.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::consensus::NodeId;

/// Extra wait, once a majority agrees, for the voters that were in time before: a policy may demand all cosignatures.
const USUAL_WAIT: Duration = Duration::from_millis(100);
/// The same for a voter that an older policy needs: the longest supported round trip, and their syncs.
const LONG_WAIT: Duration = Duration::from_millis(600);
/// One slow sync must not cost a voter its place in the next checkpoints.
const MISSES_ALLOWED: u32 = 2;
/// A busy leader may never see that a late voter is near again, so it waits for it once in so many rounds.
const ROUNDS_SKIPPED: u32 = 64;
/// A record of a tree head takes up to three syncs.
const SLOW_RECORD: Duration = Duration::from_secs(1);
/// A successor must be clearly faster, or leadership would move between disks of about one speed.
const FAST_RECORD: Duration = Duration::from_millis(250);

/// The voters that were late in the last round that waited for them.
#[derive(Debug, Default)]
pub(super) struct LateVoters {
    late: Mutex<BTreeMap<NodeId, Lateness>>,
    needed: Mutex<Vec<NodeId>>,
}

#[derive(Debug, Default)]
struct Lateness {
    misses: u32,
    rounds_skipped: u32,
}

impl LateVoters {
    /// Names the voters that get the long wait.
    pub(super) fn set_needed(&self, voters: Vec<NodeId>) {
        let mut needed = self.needed.lock();
        if *needed != voters {
            *needed = voters;
            self.late.lock().clear();
        }
    }

    /// How long after the majority a voter is still in time.
    pub(super) fn wait(&self, id: NodeId) -> Duration {
        if self.needed.lock().contains(&id) { LONG_WAIT } else { USUAL_WAIT }
    }

    pub(super) fn note(&self, id: NodeId, is_late: bool) {
        let mut late = self.late.lock();
        let misses = late.remove(&id).unwrap_or_default().misses.saturating_add(1);
        late.extend(is_late.then_some((id, Lateness { misses, rounds_skipped: 0 })));
    }

    /// Begins a round. Returns the voters that it waits for, also after a majority has agreed.
    pub(super) fn awaited(&self, voters: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
        let mut late = self.late.lock();
        let is_awaited = |voter: &mut Lateness| {
            voter.rounds_skipped = voter.rounds_skipped.saturating_add(1);
            voter.misses <= MISSES_ALLOWED || voter.rounds_skipped > ROUNDS_SKIPPED
        };
        voters.filter(|id| late.get_mut(id).is_none_or(is_awaited)).collect()
    }
}

/// How slow the last records were, counted as failures in a row. A slow record counts twice: each takes seconds.
#[derive(Debug, Default)]
pub(super) struct SlowRecords(AtomicU32);

impl SlowRecords {
    pub(super) fn note(&self, took: Duration) {
        let count = match took >= SLOW_RECORD {
            true => self.count().saturating_add(2),
            false => u32::from(took > FAST_RECORD),
        };
        if self.0.swap(count, Ordering::Relaxed) < 2 && count >= 2 {
            tracing::warn!(?took, "this node's disk is slow: receipts wait for its syncs");
        }
    }

    pub(super) fn count(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_voter_is_awaited_again_when_it_was_in_time_or_after_many_rounds() {
        let late = LateVoters::default();
        for _ in 0..=MISSES_ALLOWED {
            assert_eq!(late.awaited(2..=3), [2, 3]);
            late.note(2, true);
            late.note(3, true);
        }
        late.note(2, false);
        for _ in 0..ROUNDS_SKIPPED {
            assert_eq!(late.awaited(2..=3), [2]);
        }
        assert_eq!(late.awaited(2..=3), [2, 3]);
    }

    #[test]
    fn distant_voter_is_awaited_as_soon_as_it_is_needed() {
        let late = LateVoters::default();
        (0..=MISSES_ALLOWED).for_each(|_| late.note(3, true));
        assert_eq!((late.awaited(2..=3), late.wait(3)), (vec![2], USUAL_WAIT));
        late.set_needed(vec![3]);
        assert_eq!(
            (late.awaited(2..=3), late.wait(2), late.wait(3)),
            (vec![2, 3], USUAL_WAIT, LONG_WAIT)
        );
    }

    #[test]
    fn only_slow_records_add_up() {
        let records = SlowRecords::default();
        let counts = [5, 9_000, 5, 600, 600, 600, 5, 1_500, 1_500].map(|ms| {
            records.note(Duration::from_millis(ms));
            records.count()
        });
        assert_eq!(counts, [0, 2, 0, 1, 1, 1, 0, 2, 4]);
    }
}
