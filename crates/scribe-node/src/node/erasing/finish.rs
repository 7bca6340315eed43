//! The leader's part of an erasure: the roll before the passes, the done entry after them, and a day later a sweep.

use std::io;
use std::time::Duration;

use scribe_proof::erasure::{Action, Erasure, Ground, InArchive, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_store::internal::{CompactErasures as _, SWEEPS, is_sweep_due};

use super::erase::{BACKOFF, IDLE_PAUSE, first_erasure, text};
use crate::consensus::Proposal;
use crate::ledger::erasures::Logged;
use crate::node::Node;
use crate::node::duties::duty::{Backoff, Duty, Step, Wake};

const HOUR_MS: u64 = 60 * 60 * 1_000;
/// Each roll costs a segment, and a ledger has at most 200,000. After so many in 24 hours, only an operator's erasure
/// has one at once. The others share one an hour.
const ROLLS_A_DAY: usize = 24;

pub(crate) struct FinishErasures;

impl Duty for FinishErasures {
    const NAME: &'static str = "finish erasures";
    const BACKOFF: Backoff = BACKOFF;

    fn first(&self, node: &Node) -> Wake {
        first_erasure(node)
    }

    async fn step(&mut self, node: &Node) -> Step {
        if let Some(term) = node.leading_term() {
            node.lead_erasures(term).await?;
        }
        Ok(Wake::after(IDLE_PAUSE))
    }

    fn log(problem: &str) {
        tracing::debug!(problem, "an erasure is not done yet");
    }
}

/// The ledger writes *again* and *lost* only after an operator's restore or import.
fn is_by_operator(entry: &Logged) -> bool {
    entry.author.starts_with(b"n")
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

impl Node {
    async fn lead_erasures(&self, term: u64) -> io::Result<()> {
        let store = &self.inner.store;
        let (done, is_pending, sweep) = store.with_erasures(|all| {
            (all.done(), all.oldest_pending().is_some(), all.newest_sweep())
        })?;
        let is_open = |sweep: LeafIndex| !store.open_segment_start().contains(sweep);
        let has_sweep = self.format_level() >= SWEEPS.level && sweep.is_some_and(is_open);
        if has_sweep || self.roll_wait()? == Some(Duration::ZERO) {
            // A second roll, after an unknown outcome, only costs a short segment.
            self.inner.consensus.propose(Proposal::Roll, term).await.result().await;
        }
        let is_time_sure = self.inner.time.unsure().is_none();
        if !is_pending && !(is_time_sure && is_sweep_due(store, self.ledger_time_ms())?) {
            return Ok(());
        }
        let own = match self.has_archive() {
            true => self.erased_in_archive(),
            false => Some((TreeSize::new(u64::MAX), InArchive::NoArchive)),
        };
        let (files, index) = store.carried_out();
        let own = own.map(|(size, archive)| (size.min(files).min(index), archive));
        let is_far_enough = |size: TreeSize| size > done || (size == done && !is_pending);
        let Some((mut below, archive)) = own.filter(|(size, _)| is_far_enough(*size)) else {
            return Ok(());
        };
        // After the archive: a member that has rebuilt its index from old objects says so now.
        for member in self.cluster_status().await {
            let id = member.member.node_id;
            let unreached = |error| io::Error::other(format!("node {id} does not answer: {error}"));
            below = below.min(TreeSize::new(member.status.map_err(unreached)?.erased));
        }
        if !is_far_enough(below) || !self.is_archive_as_left().await? {
            return Ok(());
        }
        // A done entry that reaches no further than the one before is a sweep.
        let below = if is_pending { below } else { done };
        let entry = Erasure::new(Action::Done { below, archive }, Keys::default());
        self.append_as_ledger(vec![entry]).await.map_err(|error| io::Error::other(text(error)))?;
        match is_pending {
            true => tracing::info!(%below, "erasures are done"),
            false => tracing::info!("a sweep removes the idempotency keys of erased writes"),
        }
        Ok(())
    }

    /// How long the erasures in the segment that takes new frames still wait for a roll; `None` if it has none.
    pub(super) fn roll_wait(&self) -> io::Result<Option<Duration>> {
        let (store, now_ms) = (&self.inner.store, self.ledger_time_ms());
        let (open_from, sealed) = (store.open_segment_start(), store.log().sealed());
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
