//! Submits checkpoints to external witnesses (<https://c2sp.org/tlog-witness>). A checkpoint is shown first, and gains
//! their cosignatures as they come.
//!
//! Each witness has its own task on every node, which works while the node leads. It submits the newest checkpoint,
//! but first those that end with a state: a proof needs exactly such a one, and a witness cannot go back. After a
//! failure it pauses, twice as long each time. It submits no checkpoint before the archive holds it. Publishing never waits for it; proofs that rest on a state do.
//!
//! A cosignature that verifies under the configured key is merged, and the other nodes get the new note. A witness
//! that remembers a divergent history of this ledger must not be missed: that is logged as an error and counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use scribe_proof::checkpoint::{Checkpoint, SignedCheckpoint};
use scribe_proof::consistency;
use scribe_proof::index::TreeSize;
use scribe_proof::key::VerifierKey;
use scribe_proof::signer_list::SignerList;
use scribe_proof::witness::{AddCheckpoint, Cosignature, Refusal};
use scribe_protocol::transport::SetupError;
use scribe_protocol::witness::{NoCosignature, Witness, WitnessAddress, for_witnesses};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::patience::{AWAY_AFTER, Patience};
use super::{Published, Publisher, Shared};
use crate::backoff::Backoff;
use crate::consensus::Leadership;
use crate::limits;

/// Pauses after a witness has failed.
const BACKOFF: Backoff = Backoff::new(
    Duration::from_millis(limits::WITNESS_BACKOFF_MIN_MS),
    Duration::from_millis(limits::WITNESS_BACKOFF_MAX_MS),
);
const WITNESS_LOOK: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(super) struct ExternalWitness {
    client: Witness,
    stats: ExternalWitnessStats,
    patience: Patience,
    /// Whether the witness has cosigned a whole note after it refused the ledger's signatures alone.
    follows_list: AtomicBool,
}

/// Counters of an external witness, for metrics.
#[derive(Debug, Default)]
pub struct ExternalWitnessStats {
    /// Largest size with a cosignature of this witness that this node has seen.
    pub cosigned_size: AtomicU64,
    /// When the witness cosigned that size, in seconds since 1970 by its own clock; 0 before the first.
    pub cosigned_at_s: AtomicU64,
    /// Attempts without a cosignature.
    pub failures: AtomicU64,
    /// Failures because the witness has a divergent history of this ledger.
    pub forks: AtomicU64,
    /// Whether the last attempt failed.
    pub failing: AtomicBool,
}

#[derive(Debug, thiserror::Error)]
enum NotNow {
    #[error(transparent)]
    Witness(#[from] NoCosignature),
    #[error(
        "the witness has cosigned size {witness} of this ledger, this node has {own} leaves: entries are missing here, or \
         this ledger's key also signs elsewhere"
    )]
    Beyond { witness: TreeSize, own: TreeSize },
    #[error("the witness has cosigned size {0} already, a larger checkpoint is on its way")]
    Overtaken(TreeSize),
    #[error("the witness has cosigned size {0}, and no majority tells this node whether it lags")]
    CutOff(TreeSize),
    #[error("the consistency proof cannot be made: {0}")]
    Proof(String),
}

impl ExternalWitness {
    /// # Errors
    /// The HTTP client cannot be made.
    pub(crate) fn new(address: WitnessAddress) -> Result<ExternalWitness, SetupError> {
        let timeout = Duration::from_millis(limits::WITNESS_TIMEOUT_MS);
        Ok(ExternalWitness {
            client: Witness::new(address)?.timeout(timeout),
            stats: ExternalWitnessStats::default(),
            patience: Patience::default(),
            follows_list: AtomicBool::new(false),
        })
    }

    pub(crate) fn key(&self) -> &VerifierKey {
        &self.client.address().key
    }

    pub(crate) fn stats(&self) -> &ExternalWitnessStats {
        &self.stats
    }

    /// Notes a cosignature of this witness on a shown checkpoint.
    pub(crate) fn saw(&self, size: TreeSize, timestamp_s: u64) {
        let before = self.stats.cosigned_size.fetch_max(size.get(), Ordering::AcqRel);
        if before <= size.get() {
            self.stats.cosigned_at_s.fetch_max(timestamp_s, Ordering::Relaxed);
        }
    }

    fn cosigned_size(&self) -> TreeSize {
        TreeSize::new(self.stats.cosigned_size.load(Ordering::Acquire))
    }

    fn failed(&self, problem: &NotNow) {
        let witness = self.key().name();
        self.stats.failures.fetch_add(1, Ordering::Relaxed);
        let first = !self.stats.failing.swap(true, Ordering::Relaxed);
        let fork = match problem {
            NotNow::Beyond { .. } => true,
            NotNow::Witness(NoCosignature::Refused { refusal, .. }) => refusal.is_fork(),
            _ => false,
        };
        if fork {
            self.stats.forks.fetch_add(1, Ordering::Relaxed);
            tracing::error!(
                witness,
                "{problem}. This node is an older copy, or two histories of this ledger exist: see docs/auditing.md, Witnesses"
            );
        } else if first {
            tracing::warn!(
                witness,
                "{problem}; publishing continues without its cosignature, and it is asked again"
            );
        } else {
            tracing::debug!(witness, "{problem}");
        }
    }

    fn recovered(&self) {
        if self.stats.failing.swap(false, Ordering::Relaxed) {
            tracing::warn!(witness = self.key().name(), "the witness cosigns again");
        }
    }
}

impl Publisher {
    pub(crate) fn has_witnesses(&self) -> bool {
        !self.shared.external.is_empty()
    }

    /// The last checkpoint that the witness with this position has cosigned, if it verifies under the ledger's newest key.
    /// A checkpoint under a former key proves nothing: an operator may have gone back deliberately, with new keys.
    pub(crate) async fn witnessed_checkpoint(&self, position: usize) -> Option<Checkpoint> {
        let Shared { external, keys, .. } = &*self.shared;
        let signed = external.get(position)?.client.last_checkpoint(&keys.origin).await?;
        let named = self.shared.ledger_keys(self.shared.key_entries().await).ok()?;
        // New keys are the newest even before the entry that announces them.
        let newest =
            if named.names(keys.ledger.first()) { named.newest() } else { keys.ledger.first() };
        signed.verify(newest).ok()?;
        Some(signed.checkpoint().clone()).filter(|checkpoint| checkpoint.origin == keys.origin)
    }

    /// Whether a witness that is reachable may still cosign the checkpoint of this size.
    pub(crate) fn awaits_witness(&self, size: TreeSize) -> bool {
        // Not `any`: the time of each must begin now.
        let Shared { external, consensus, .. } = &*self.shared;
        let lasts = |it: &&ExternalWitness| it.patience.lasts(it.cosigned_size(), size, consensus);
        let is_awaited = external.iter().filter(lasts).count() > 0;
        if is_awaited {
            // The leader may hold a later checkpoint ready for the witness, and that one must be archived first.
            self.awaits_archive(self.shared.store.applied().tree_size);
        }
        is_awaited
    }

    /// Whether a witness has gone past this checkpoint without cosigning it.
    pub(crate) fn is_passed_over(&self, published: &Published) -> bool {
        let mut external = self.shared.external.iter();
        external.any(|external| {
            external.cosigned_size() >= published.size && lacks(published, external.key())
        })
    }

    /// Waits until each witness that is reachable has cosigned this size or a larger one.
    pub(crate) async fn wait_for_witnesses(&self, size: TreeSize, deadline: Instant) {
        while self.awaits_witness(size) && Instant::now() < deadline {
            tokio::time::sleep(WITNESS_LOOK).await;
        }
    }

    /// Waits for the witnesses, at most until `deadline`. Returns the checkpoint of a state with all its signatures.
    pub(crate) async fn wait_witnessed(
        &self,
        state: &Arc<Published>,
        deadline: Instant,
    ) -> Arc<Published> {
        self.wait_for_witnesses(state.size, deadline).await;
        self.shared.witnessed.state(state.size).unwrap_or_else(|| Arc::clone(state))
    }
}

impl Shared {
    /// Whether the leader may have a newer checkpoint than is shown here, or more external cosignatures.
    pub(super) fn may_have_missed(&self) -> bool {
        let shown = TreeSize::new(self.shown_size().unwrap_or(0));
        shown < self.store.applied().published.0
            || self.external.iter().any(|external| external.cosigned_size() < shown)
    }
}

/// The oldest state that a witness can still cosign, if it has cosigned `cosigned` leaves.
fn next_state(shared: &Shared, cosigned: TreeSize) -> Option<Arc<Published>> {
    let states = shared.newest_states.lock();
    states.values().filter(|state| state.size > cosigned).min_by_key(|state| state.size).cloned()
}

pub(super) fn start(shared: &Arc<Shared>, leadership: &watch::Receiver<Leadership>) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for at in 0..shared.external.len() {
        let (shared, leadership) = (Arc::clone(shared), leadership.clone());
        tasks.spawn(async move { attend(&shared, &shared.external[at], leadership).await });
    }
    tasks
}

async fn attend(
    shared: &Shared,
    external: &ExternalWitness,
    mut leadership: watch::Receiver<Leadership>,
) {
    let mut newest = shared.newest.subscribe();
    // The size that the witness cosigned last, as far as this node knows. The witness corrects it.
    let mut remembered = TreeSize::EMPTY;
    let (mut backoff, mut has_failed) = (BACKOFF, false);
    loop {
        let leading = match *leadership.borrow_and_update() {
            Leadership::Leading { .. } => true,
            Leadership::Waiting { .. } => false,
            Leadership::Stopped => return,
        };
        let published = newest.borrow_and_update().clone();
        let due = published.filter(|published| leading && lacks(published, external.key()));
        let Some(published) = due else {
            tokio::select! {
                changed = newest.changed() => if changed.is_err() { return },
                changed = leadership.changed() => if changed.is_err() { return },
            }
            continue;
        };
        // Not after a failure: a state that the witness refuses must not hold up all later checkpoints.
        let state = next_state(shared, remembered.max(external.cosigned_size()))
            .filter(|state| !has_failed && state.size < published.size);
        let (is_newest, published) = (state.is_none(), state.unwrap_or(published));
        tokio::select! {
            biased;
            () = shared.until_archived(published.size) => {}
            changed = leadership.changed() => match changed {
                Ok(()) => continue,
                Err(_) => return,
            }
        }
        match submit(shared, external, &published, &mut remembered).await {
            Ok(cosignature) => {
                backoff.reset();
                has_failed = false;
                external.recovered();
                shared.add_cosignature(&published, cosignature);
            }
            Err(NotNow::Overtaken(_)) if !is_newest => {}
            // The witness did nothing wrong, and has nothing to cosign before the next checkpoint.
            Err(NotNow::Overtaken(size)) => {
                tracing::debug!(witness = external.key().name(), %size, "the witness has cosigned a larger checkpoint");
                tokio::select! {
                    changed = newest.changed() => if changed.is_err() { return },
                    changed = leadership.changed() => if changed.is_err() { return },
                }
            }
            Err(problem) => {
                external.failed(&problem);
                has_failed = true;
                tokio::select! {
                    () = tokio::time::sleep(backoff.next_pause()) => {}
                    changed = leadership.changed() => if changed.is_err() { return },
                }
            }
        }
    }
}

fn lacks(published: &Published, key: &VerifierKey) -> bool {
    SignedCheckpoint::parse(&published.note).is_ok_and(|signed| {
        let lines = &signed.note().signatures;
        !lines.iter().any(|line| line.is_by(key))
    })
}

/// Submits a checkpoint, and once more if the witness remembers another size than expected.
async fn submit(
    shared: &Shared,
    external: &ExternalWitness,
    published: &Published,
    remembered: &mut TreeSize,
) -> Result<Cosignature, NotNow> {
    let signed = SignedCheckpoint::parse(&published.note)
        .map_err(|error| NotNow::Proof(error.to_string()))?;
    let bare = for_witnesses(&signed)?;
    let has_list = matches!(SignerList::carried_by(&signed), Ok(Some(_)));
    // Some witnesses reject foreign lines, so only one that does not know the ledger's key gets them.
    let mut is_whole = has_list && external.follows_list.load(Ordering::Relaxed);
    let mut corrected = false;
    loop {
        // If the witness should remember more than this checkpoint has, ask with 0: its answer names its size.
        let old = if *remembered > published.size { TreeSize::EMPTY } else { *remembered };
        let request = AddCheckpoint {
            old,
            proof: proof(shared, old, published.size).await?,
            checkpoint: if is_whole { &signed } else { &bare }.clone(),
        };
        let now_s = shared.world.now_ms() / 1_000;
        match external.client.add_checkpoint(&request, now_s).await {
            Ok(cosignature) => {
                *remembered = published.size;
                external.follows_list.store(is_whole, Ordering::Relaxed);
                return Ok(cosignature);
            }
            Err(NoCosignature::Refused { refusal: Refusal::NotSigned, .. })
                if has_list && !is_whole =>
            {
                is_whole = true;
            }
            Err(NoCosignature::Conflict { size }) => {
                *remembered = size;
                // A leader that was deposed and is still cut off lacks entries, too. That is no fork.
                if size > shared.store.applied().tree_size {
                    let confirmed =
                        tokio::time::timeout(AWAY_AFTER, shared.consensus.read_barrier());
                    if !matches!(confirmed.await, Ok(Ok(()))) {
                        return Err(NotNow::CutOff(size));
                    }
                }
                let own = shared.store.applied().tree_size;
                if size > own {
                    return Err(NotNow::Beyond { witness: size, own });
                }
                if size > published.size {
                    return Err(NotNow::Overtaken(size));
                }
                // Twice in a row: another node submits at the same time, or the witness contradicts itself.
                if corrected || size == old {
                    return Err(NoCosignature::Conflict { size }.into());
                }
                corrected = true;
            }
            Err(error) => {
                external.follows_list.store(false, Ordering::Relaxed);
                return Err(error.into());
            }
        }
    }
}

/// Reading a cold tree from disk must not hold up other tasks.
async fn proof(
    shared: &Shared,
    old: TreeSize,
    new: TreeSize,
) -> Result<Vec<scribe_proof::hash::Hash>, NotNow> {
    let store = shared.store.clone();
    crate::world::blocking::run(move || consistency::prove(&store, old, new))
        .await
        .map_err(|error| NotNow::Proof(error.to_string()))?
        .map_err(|error| NotNow::Proof(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_a_minute() {
        let mut backoff = BACKOFF;
        let all = [(); 1_000].map(|()| backoff.next_pause().as_millis());
        let pauses = [1, 2, 3, 8, 9, 40, 1_000].map(|failures| all[failures - 1]);
        assert_eq!(pauses, [500, 1_000, 2_000, 60_000, 60_000, 60_000, 60_000]);
    }
}
