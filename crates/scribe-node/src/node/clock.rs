//! Sets the ledger's clock by the voters' clocks, and warns when clocks differ.
//!
//! The only voter has just its own clock. It trusts that clock unless it is far ahead of the newest time this node
//! has seen, because entries keep their times for ever.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::base::Base;
use super::members::Members;
use crate::keys::{put_private, read_private};
use crate::limits;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::sequencer::clock::{SMALL_MS, offset};

/// Pause between two questions to the voters.
const INTERVAL: Duration = Duration::from_secs(30);
/// The same pause while the time is not known.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);
/// The same pause while the time depends on a voter that is silent.
const PROVISIONAL_INTERVAL: Duration = Duration::from_secs(1);
/// Difference between clocks from which the operator is warned.
const DIFFERS_MS: u64 = 10_000;
/// The largest clock drift. A node ignores a clock that is more than this behind the newest entry.
const DRIFT_MAX_MS: i64 = 5 * 60 * 1_000;
/// File in the key directory with the newest time the node has seen, in milliseconds since 1970.
const SEEN_FILE: &str = "time-seen";
/// How often the file is written. So a node that gets no writes for weeks still knows the time.
const SEEN_INTERVAL_MS: u64 = 60 * 60 * 1_000;
const SEEN_LENGTH_MAX: u64 = 64;

#[derive(Debug, Clone)]
pub(crate) struct Clock {
    base: Arc<Base>,
    members: Members,
    state: Arc<State>,
}

#[derive(Debug, Default)]
struct State {
    /// This node's clock minus the ledger's.
    ahead_ms: AtomicI64,
    /// What [`SEEN_FILE`] says.
    seen_ms: AtomicU64,
    differs: AtomicBool,
    /// Whether the ledger's clock was set by clocks that disagree, while another voter was silent.
    is_provisional: AtomicBool,
    /// Whether the newest entry's time is ahead of the ledger's clock.
    entry_ahead: AtomicBool,
}

pub(crate) struct SetClock;

impl Duty<Clock> for SetClock {
    const NAME: &'static str = "clock";

    async fn step(&mut self, clock: &Clock) -> Step {
        let new_leadership = clock.base.new_leadership();
        update(clock).await;
        let is_provisional = clock.state.is_provisional.load(Ordering::Relaxed);
        Ok(match clock.base.time.now_ms() {
            None => Wake::after(FIRST_INTERVAL).or(new_leadership),
            Some(_) if is_provisional => Wake::after(PROVISIONAL_INTERVAL),
            Some(_) => Wake::after(INTERVAL),
        })
    }
}

pub(crate) async fn update(clock: &Clock) {
    let base = &clock.base;
    let own = base.consensus.node_id();
    let voters = base.consensus.voters();
    if clock.base.is_alone || voters.iter().eq([&own]) {
        use_own_clock(clock).await;
    } else if let Some((offset_ms, is_firm)) = ask_voters(clock).await {
        let steady_ms = base.options.world.steady_ms();
        let time_ms = steady_ms.saturating_add_signed(offset_ms);
        let is_provisional = &clock.state.is_provisional;
        if base.time.now_ms().is_none() || is_provisional.load(Ordering::Relaxed) {
            base.time.set(time_ms, steady_ms);
            if !is_provisional.swap(!is_firm, Ordering::Relaxed) && !is_firm {
                tracing::warn!(
                    "the voters' clocks differ: entries may get too early a time until more voters answer"
                );
            }
        } else if is_firm {
            base.time.hear(time_ms, steady_ms);
        }
    }
    compare(clock);
}

/// The time by the voters' clocks, as an offset to this node's steady clock, and whether it is firm. `None` without a majority.
async fn ask_voters(clock: &Clock) -> Option<(i64, bool)> {
    let base = &clock.base;
    let world = &base.options.world;
    let own = base.consensus.node_id();
    let voters = base.consensus.voters();
    let asked = voters.iter().filter(|id| **id != own).map(|id| async move {
        let answer = clock.members.ask_status(*id).await.ok()?;
        // Read when the answer is here: its delay makes the ledger's clock late, never early.
        Some(offset(answer.clock_ms?, world.steady_ms()))
    });
    let mut asked: FuturesUnordered<_> = asked.collect();
    let mut offsets = Vec::new();
    let counted = voters.len();
    if voters.contains(&own) {
        offsets.push(offset(world.now_ms(), world.steady_ms()));
    }
    // The first time, a majority that agrees is enough: a leader must not wait for a voter that is off.
    let hurry = base.time.now_ms().is_none();
    while let Some(answer) = asked.next().await {
        offsets.extend(answer);
        if hurry && is_firm(&offsets, counted) {
            break;
        }
    }
    let agreed = agreed(offsets.clone(), counted)?;
    if is_firm(&offsets, counted) {
        return Some((agreed, true));
    }
    let newest_entry = offset(base.store.applied().last_timestamp_ms, world.steady_ms());
    Some((provisional(&offsets, agreed, newest_entry), false))
}

/// Chooses among clocks that differ: the earliest from `agreed` on that fits the time of the newest entry.
fn provisional(offsets: &[i64], agreed: i64, newest_entry: i64) -> i64 {
    let earliest = agreed.max(newest_entry - DRIFT_MAX_MS);
    let possible = earliest..=newest_entry.saturating_add(limits::CLOCK_LEAP_MAX_MS as i64);
    offsets.iter().copied().filter(|offset| possible.contains(offset)).min().unwrap_or(agreed)
}

/// Whether the clocks of the silent voters could hardly change the agreed time.
fn is_firm(offsets: &[i64], voters: usize) -> bool {
    let mut with_latest = offsets.to_vec();
    with_latest.resize(voters, i64::MAX);
    let bounds = agreed(offsets.to_vec(), voters).zip(agreed(with_latest, voters));
    bounds.is_some_and(|(earliest, latest)| earliest.abs_diff(latest) <= SMALL_MS)
}

/// The lower median of the voters' clocks, or `None` without a majority. A silent voter counts as the earliest clock,
/// so that the time is never ahead while a majority is right.
fn agreed(mut offsets: Vec<i64>, voters: usize) -> Option<i64> {
    offsets.sort_unstable();
    let silent = voters.checked_sub(offsets.len())?;
    let place = (voters.checked_sub(1)? / 2).checked_sub(silent)?;
    offsets.get(place).copied()
}

/// As the only voter: sets the ledger's clock by this machine's clock, unless that is too far ahead.
async fn use_own_clock(clock: &Clock) {
    let base = &clock.base;
    let (world, clocks) = (&base.options.world, &clock.state);
    let (wall_ms, steady_ms) = (world.now_ms(), world.steady_ms());
    if base.time.now_ms().is_none() {
        let key_dir = base.options.key_dir.clone();
        // The read fails only while the process stops. The clock must not be trusted without it.
        let Ok(seen_ms) = crate::world::blocking::run(move || seen(&key_dir)).await else { return };
        let newest_ms = seen_ms.map(|seen| seen.max(base.store.applied().last_timestamp_ms));
        let trusted = base.options.clock_is_right || base.options.importing;
        match newest_ms {
            Some(newest_ms) if !trusted && leaps(wall_ms, newest_ms) => {
                let reason = format!(
                    "the clock of this machine says {}, {} days after the newest time this node has seen, allowed are \
                     {}; writes are refused\nhint: if the clock is wrong, set it, and writes are taken within {} s; if \
                     it is right, start once with --clock-is-right",
                    text(wall_ms),
                    (wall_ms - newest_ms) / DAY_MS,
                    limits::CLOCK_LEAP_MAX_MS / DAY_MS,
                    INTERVAL.as_secs(),
                );
                if base.time.unsure().is_none() {
                    tracing::error!("{reason}");
                }
                return base.time.doubt(&reason);
            }
            _ => {}
        }
    }
    base.time.hear(wall_ms, steady_ms);
    let now_ms = base.time.now_ms().unwrap_or(wall_ms);
    if clocks.seen_ms.load(Ordering::Relaxed) + SEEN_INTERVAL_MS > now_ms {
        return;
    }
    let path = base.options.key_dir.join(SEEN_FILE);
    let written =
        crate::world::blocking::run(move || put_private(&path, format!("{now_ms}\n").as_bytes()));
    match written.await {
        Ok(Ok(())) => clocks.seen_ms.store(now_ms, Ordering::Relaxed),
        Ok(Err(error)) => tracing::warn!(%error, "cannot write `{SEEN_FILE}`"),
        Err(error) => tracing::warn!(%error, "cannot write `{SEEN_FILE}`"),
    }
}

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

fn leaps(wall_ms: u64, newest_ms: u64) -> bool {
    wall_ms.saturating_sub(newest_ms) > limits::CLOCK_LEAP_MAX_MS
}

/// The newest time in a key directory. `None` before the first start and for older versions.
fn seen(key_dir: &Path) -> Option<u64> {
    let text = read_private(&key_dir.join(SEEN_FILE), SEEN_LENGTH_MAX);
    text.ok()??.trim().parse().ok()
}

fn text(time_ms: u64) -> String {
    let time = jiff::Timestamp::from_millisecond(i64::try_from(time_ms).unwrap_or(i64::MAX));
    time.map_or_else(|_| format!("{time_ms} ms"), |time| format!("{time:.0}"))
}

fn compare(clock: &Clock) {
    let base = &clock.base;
    let clocks = &clock.state;
    let Some(ledger_ms) = base.time.now_ms() else {
        return;
    };
    let wall_ms = base.options.world.now_ms();
    let ahead_ms = offset(wall_ms, ledger_ms);
    clocks.ahead_ms.store(ahead_ms, Ordering::Relaxed);
    let differs = ahead_ms.unsigned_abs() > DIFFERS_MS;
    if clocks.differs.swap(differs, Ordering::Relaxed) != differs {
        if differs {
            tracing::warn!(
                clock = text(wall_ms),
                ledger = text(ledger_ms),
                "this machine's clock is wrong or has jumped; entries get the ledger's time"
            );
        } else {
            tracing::info!("this machine's clock agrees with the ledger's time again");
        }
    }
    let newest_ms = base.store.applied().last_timestamp_ms;
    let ahead = newest_ms > ledger_ms.saturating_add(DIFFERS_MS);
    if clocks.entry_ahead.swap(ahead, Ordering::Relaxed) != ahead && ahead {
        tracing::warn!(
            newest = text(newest_ms),
            ledger = text(ledger_ms),
            "the newest entry's time is ahead of the ledger's; until then, new entries get that time"
        );
    }
}

impl Clock {
    pub(crate) fn new(base: Arc<Base>, members: Members) -> Self {
        Self { base, members, state: Arc::default() }
    }

    pub(crate) fn clock_ahead_ms(&self) -> i64 {
        self.state.ahead_ms.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_entry_rules_out_a_slow_clock_but_never_favours_a_fast_one() {
        const HOUR: i64 = 3_600_000;
        assert_eq!(provisional(&[0, -HOUR], -HOUR, -30_000), 0);
        assert_eq!(provisional(&[0, HOUR], 0, -30_000), 0);
        assert_eq!(provisional(&[-60_000, HOUR], -60_000, 0), -60_000, "it has only drifted");
        assert_eq!(provisional(&[0, -HOUR], -HOUR, -2 * HOUR), -HOUR, "either may be right");
        assert_eq!(provisional(&[9_000 * HOUR, -HOUR], -HOUR, 0), -HOUR);
    }

    #[test]
    fn minority_of_wrong_clocks_never_sets_the_time_ahead() {
        const WRONG: i64 = 1_000_000;
        for voters in 2..=7_usize {
            for answers in 0..=voters {
                let wrong = (voters - 1) / 2;
                let right = answers.saturating_sub(wrong);
                let offsets = (0..answers).map(|place| if place < right { 5 } else { WRONG });
                let time = agreed(offsets.collect(), voters);
                assert_eq!(time.is_some(), answers > voters / 2, "{answers} of {voters}");
                assert!(time.is_none_or(|time| time == 5), "{answers} of {voters}");
            }
        }
        assert_eq!(agreed(vec![-WRONG, 4, 5], 3), Some(4));
        assert_eq!(agreed(vec![7], 1), Some(7));
        assert_eq!(agreed(Vec::new(), 0), None);
    }
}
