//! Whether the cluster can count on the members' disks. While others lead and commit, only a test write shows that.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{FutureExt as _, join_all};
use tokio::time::Instant;

use super::Members;
use crate::consensus::NodeId;
use crate::world::blocking;

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// One slow sync is no slow disk.
const PROBES_MAX: usize = 4;
/// No faster sync counts as slow, however short the election timeout is.
const FAST_SYNC: Duration = Duration::from_millis(150);
/// A voter that takes longer counts as silent.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(750);

impl Members {
    /// Why this node's disk would fail a write or an election.
    pub(crate) async fn disk_problem(&self) -> Option<String> {
        problem(self.sync_allowed(), || self.probe_disk()).await
    }

    /// The other voters whose disks are nearly full, unless a majority is known to have space without them.
    pub(crate) async fn voters_without_space(&self) -> Vec<NodeId> {
        let asked = self.other_voters().into_iter().map(|id| async move {
            let status = tokio::time::timeout(ROUND_TRIP_MAX, self.ask_status(id)).await;
            Some((id, status.ok()?.ok()?.disk_full))
        });
        let answers = join_all(asked).await;
        let with_space = 1 + answers.iter().flatten().filter(|(_, is_full)| !is_full).count();
        let lacks_majority = 2 * with_space <= answers.len() + 1;
        let full = answers.into_iter().flatten().filter(|(_, is_full)| *is_full && lacks_majority);
        full.map(|(id, _)| id).collect()
    }

    /// A voter stores its vote with two syncs. They and the round trip must fit into the candidate's wait.
    async fn sync_allowed(&self) -> Duration {
        let asked = self.other_voters().into_iter().map(|id| async move {
            let began = Instant::now();
            let answer = tokio::time::timeout(ROUND_TRIP_MAX, self.ask_status(id)).await;
            if matches!(answer, Ok(Ok(_))) { began.elapsed() } else { Duration::ZERO }
        });
        let Some(round_trip) = join_all(asked).await.into_iter().max() else {
            return Duration::MAX;
        };
        let timeout = self.base.consensus.vote_timeout();
        FAST_SYNC.max(timeout.saturating_sub(round_trip) / 2)
    }

    /// The time of a test write that began after this call. Callers that wait together share one.
    async fn probe_disk(&self) -> io::Result<Duration> {
        let asked = Instant::now();
        let mut probed = Arc::clone(&self.state.probed).lock_owned().await;
        if let Some((_, took)) = probed.filter(|(began, _)| *began > asked) {
            return Ok(took);
        }
        let store = self.base.store.clone();
        let written = blocking::io(move || {
            let began = Instant::now();
            store.probe_disk()?;
            Ok(probed.insert((began, began.elapsed())).1)
        });
        written.await
    }
}

async fn problem<F: Future<Output = io::Result<Duration>>>(
    allowed: impl Future<Output = Duration>,
    mut probe: impl FnMut() -> F,
) -> Option<String> {
    let allowed = allowed.shared();
    let deadline = Instant::now() + PROBE_TIMEOUT;
    let mut problem = format!("its disk has finished no write in {} s", PROBE_TIMEOUT.as_secs());
    for _ in 0..PROBES_MAX {
        problem = match tokio::time::timeout_at(deadline, probe()).await {
            Ok(Ok(took)) if took <= FAST_SYNC => return None,
            Ok(Ok(took)) => {
                let allowed = allowed.clone().await;
                if took <= allowed {
                    return None;
                }
                format!(
                    "its disk takes {} ms for a sync, and at its distance an election allows {} ms: use a faster disk, or raise `peer_request_timeout`",
                    took.as_millis(),
                    allowed.as_millis()
                )
            }
            Ok(Err(error)) => return Some(format!("its disk refuses a write: {error}")),
            Err(_) => break,
        };
    }
    Some(problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn with_syncs(ms: &[u64]) -> Option<String> {
        let mut syncs = ms.iter().cycle();
        let probe = || {
            let took = Duration::from_millis(*syncs.next().unwrap());
            async move {
                tokio::time::sleep(took).await;
                Ok(took)
            }
        };
        problem(async { Duration::from_millis(375) }, probe).await
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_disk_that_stays_slow_is_a_problem() {
        assert_eq!(with_syncs(&[900, 900, 300]).await, None);
        assert!(with_syncs(&[400]).await.unwrap().contains("takes 400 ms"));
        assert!(with_syncs(&[2_000]).await.unwrap().contains("takes 2000 ms"));
        assert!(with_syncs(&[60_000]).await.unwrap().contains("no write in 3 s"));
    }
}
