//! How long proofs wait for a party outside the cluster: a witness, or the store of the archive.

use std::time::Duration;

use parking_lot::Mutex;
use scribe_proof::index::TreeSize;
use tokio::time::Instant;

use crate::consensus::ConsensusNode;

/// A party that has kept proofs waiting for so long is unreachable. No proof waits for it until it makes progress.
pub(super) const AWAY_AFTER: Duration = Duration::from_secs(6);

#[derive(Debug, Default)]
pub(super) struct Patience(Mutex<Option<Awaited>>);

/// Since when proofs wait for a party to have more than this size, under the leader of this term.
#[derive(Debug)]
struct Awaited {
    reached: TreeSize,
    term: u64,
    since: Instant,
}

impl Patience {
    /// Whether a proof should go on waiting for a party that has `reached` one size until it has the `wanted` one.
    pub(super) fn lasts(
        &self,
        reached: TreeSize,
        wanted: TreeSize,
        consensus: &ConsensusNode,
    ) -> bool {
        if reached >= wanted {
            return false;
        }
        let mut awaited = self.0.lock();
        // Only a leader talks to the party, so time without one says nothing about it.
        if !consensus.is_alone() && consensus.in_touch().is_err() {
            *awaited = None;
            return true;
        }
        let (term, since) = (consensus.core_metrics().current_term, Instant::now());
        awaited.take_if(|before| (before.reached, before.term) != (reached, term));
        awaited.get_or_insert(Awaited { reached, term, since }).since.elapsed() < AWAY_AFTER
    }
}
