//! When an erasure gets its roll, which seals its segment so that the passes can begin.

use std::io;
use std::time::Duration;

use scribe_proof::author::Author;
use scribe_proof::erasure::{Action, Ground};
use scribe_proof::index::{LeafIndex, TreeSize};

use super::Erasing;
use crate::ledger::erasures::Logged;
use crate::ledger::erasures::compact::CompactErasures as _;

const HOUR_MS: u64 = 60 * 60 * 1_000;
/// Each roll costs a segment, and a ledger has at most 200,000. After so many in 24 hours, only an operator's erasure
/// has one at once. The others share one an hour.
const ROLLS_A_DAY: usize = 24;

/// The ledger writes *again* and *lost* only after an operator's restore or import.
fn is_by_operator(entry: &Logged) -> bool {
    Author::of(&entry.author).is_operator()
        || matches!(
            entry.erasure.action,
            Action::Erase { ground: Ground::Again | Ground::Lost, .. }
        )
}

/// How long an erasure that is not an operator's waits for its roll. `rolled_ms`: the newest erasure of each sealed
/// segment that has one, newest first.
fn roll_wait_ms(mut rolled_ms: impl Iterator<Item = u64>, now_ms: u64) -> u64 {
    let left = |since_ms: Option<u64>, span_ms| {
        since_ms.map_or(0, |ms| ms.saturating_add(span_ms).saturating_sub(now_ms))
    };
    left(rolled_ms.next(), HOUR_MS).min(left(rolled_ms.nth(ROLLS_A_DAY - 2), 24 * HOUR_MS))
}

impl Erasing {
    /// How long the erasures in the segment that takes new frames still wait for a roll; `None` if it has none.
    pub(super) fn roll_wait(&self) -> io::Result<Option<Duration>> {
        let (store, now_ms) = (&self.base.store, self.base.ledger_time_ms());
        let (open_from, sealed) = (store.open_segment_start(), store.log().sealed_records());
        store.with_erasures(|all| {
            let waiting = all.orders_from(open_from.next_index()).iter();
            let mut waiting = waiting.filter(|order| order.erasure.erases()).peekable();
            waiting.peek()?;
            if waiting.any(is_by_operator) {
                return Some(Duration::ZERO);
            }
            let newest_below = |size| all.erases_between(TreeSize::EMPTY, size).last().copied();
            // Segments that wait for their footer count as one.
            let segment_start = |index: &LeafIndex| {
                let before =
                    sealed.partition_point(|segment| !segment.footer.end_size.contains(*index));
                sealed[..before].last().map_or(TreeSize::EMPTY, |segment| segment.footer.end_size)
            };
            let rolled = std::iter::successors(newest_below(open_from), |last| {
                newest_below(segment_start(last))
            });
            let rolled_ms = rolled.filter_map(|index| Some(all.entry(index)?.timestamp_ms));
            Some(Duration::from_millis(roll_wait_ms(rolled_ms, now_ms)))
        })
    }
}

/// Why an erasure waits so long for its roll.
pub(super) fn roll_reason(wait: Duration) -> String {
    format!(
        "the work begins in {} min: after {ROLLS_A_DAY} erasures in 24 hours, the ledger carries out those of principals \
         and of retention once an hour; an operator's next erasure takes this one along at once",
        wait.as_secs().div_ceil(60).max(1)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principals_roll_at_once_within_the_budget_and_then_once_an_hour() {
        let now_ms = 100 * HOUR_MS;
        let every = |step_ms: u64, count: u64| {
            roll_wait_ms((1..=count).map(|n| now_ms - n * step_ms), now_ms)
        };
        assert_eq!([every(1_000, 0), every(1_000, 1), every(1_000, 23)], [0; 3]);
        assert_eq!([every(1_000, 24), every(1_000, 500)], [HOUR_MS - 1_000; 2]);
        assert_eq!(every(HOUR_MS, 50), 0);
    }
}
