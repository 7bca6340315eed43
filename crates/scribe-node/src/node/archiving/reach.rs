//! Whether this member reaches the store, once the leader's uploads fail.
//!
//! A lost mount or revoked credentials stop only one member, and another should lead. An outage of the store stops all,
//! and leadership should stay. To tell the two apart, the leader and then each follower reads one small object.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use super::Archiving;
use crate::node::base::duty::{Duty, Step, Wake};

const PROBE_INTERVAL: Duration = Duration::from_secs(2);
pub(in crate::node) const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// A leader that reaches the store has another problem, and looks again after so long.
const REACHED_INTERVAL: Duration = Duration::from_secs(30);
/// So many probes take longer than the leader needs to notice the end of an outage.
const SUCCESSES_MIN: u32 = 4;

/// The last probes that had the same outcome.
#[derive(Debug, Default)]
pub(super) struct StoreProbes {
    failures: AtomicU32,
    successes: AtomicU32,
    /// The leader has said that it does not reach the store.
    pub(super) is_asked: AtomicBool,
}

impl Archiving {
    pub(crate) fn failures_to_reach(&self) -> u32 {
        self.state.probes.failures.load(Relaxed)
    }

    pub(crate) fn reaches_store(&self) -> bool {
        self.state.probes.successes.load(Relaxed) >= SUCCESSES_MIN
    }
}

pub(crate) struct ProbeStore;

impl Duty<Archiving> for ProbeStore {
    const NAME: &'static str = "probe archive";

    async fn step(&mut self, archiving: &Archiving) -> Step {
        let Some(archive) = archiving.archive() else { return Ok(Wake::never()) };
        let (probes, leads) = (&archiving.state.probes, archiving.base.leading_term().is_some());
        let has_cause = if leads { archive.is_stuck() } else { probes.is_asked.load(Relaxed) };
        if !has_cause && archiving.failures_to_reach() == 0 {
            probes.successes.store(0, Relaxed);
            return Ok(Wake::after(PROBE_INTERVAL));
        }
        let owner = tokio::time::timeout(PROBE_TIMEOUT, archive.options.bucket.owner()).await;
        let is_reached = matches!(owner, Ok(Ok(_)));
        let (same, other) = match is_reached {
            true => (&probes.successes, &probes.failures),
            false => (&probes.failures, &probes.successes),
        };
        same.fetch_add(1, Relaxed);
        other.store(0, Relaxed);
        Ok(Wake::after(if leads && is_reached { REACHED_INTERVAL } else { PROBE_INTERVAL }))
    }
}
