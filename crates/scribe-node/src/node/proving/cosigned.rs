//! A proof leaves only under a checkpoint with all that a policy may demand: a majority of today's voters, and each
//! external witness that is reachable. If that takes too long, it leaves without: a witness's outage is not the ledger's.
//! What an auditor gets is also archived first, and the store's outage counts as a witness's does.

use std::sync::Arc;
use std::time::Duration;

use scribe_proof::index::TreeSize;
use tokio::sync::MutexGuard;
use tokio::time::Instant;

use super::Proofs;
use super::answers::ProvedState;
use super::search::SearchError;
use super::state_pace::StatePace;
use crate::ledger::erasures::Erasures;
use crate::node::error::unavailable;
use crate::node::{PublishError, Published};
use crate::publisher::sorting::Subject;

/// How long one request waits for cosignatures, in all. Clients give up after 12 s.
const COSIGNATURE_WAIT: Duration = Duration::from_secs(9);
/// How long the leader holds a new state back while witnesses have the one before.
const TURN_WAIT: Duration = Duration::from_secs(4);
/// Most states that one proof has made in place of those that can get no more cosignatures.
const RENEWALS_MAX: usize = 3;

impl Proofs {
    /// Until when a request that begins now waits for cosignatures.
    pub(super) fn cosignature_deadline() -> Instant {
        Instant::now() + COSIGNATURE_WAIT
    }

    /// This state with its cosignatures, or a newer one if it cannot get them any more.
    pub(super) async fn cosigned(
        &self,
        mut state: Arc<ProvedState>,
        deadline: Instant,
    ) -> Arc<ProvedState> {
        let publisher = &self.base.publisher;
        for renewals in 0..=RENEWALS_MAX {
            let published = publisher.wait_witnessed(&state.published, deadline).await;
            if published.note != state.published.note {
                state = Arc::new(state.with_signatures(published));
            }
            let is_good = self.has_majority(&state) && !publisher.is_passed_over(&state.published);
            if is_good || renewals == RENEWALS_MAX {
                break;
            }
            let newer = Box::pin(self.field_state(&state.subject, state.published.size));
            let Ok(Ok(newer)) = tokio::time::timeout_at(deadline, newer).await else { break };
            state = newer;
        }
        state
    }

    /// The voters may be others than when the state was made. Each line of a shown checkpoint is verified.
    fn has_majority(&self, state: &ProvedState) -> bool {
        let voters = self.base.consensus.voters();
        let signers =
            crate::publisher::shown::cosigning_nodes(&state.published.note, &self.base.keys.origin);
        2 * signers.filter(|id| voters.contains(id)).count() > voters.len()
    }

    /// A checkpoint of at least `size` leaves, for the receipts in an evidence file.
    pub(super) async fn cosigned_covering(
        &self,
        subject: &Subject,
        size: TreeSize,
        deadline: Instant,
    ) -> Result<Arc<Published>, SearchError> {
        let publisher = &self.base.publisher;
        let is_good = |found: &Arc<Published>| {
            !publisher.awaits_witness(found.size) && !publisher.is_passed_over(found)
        };
        if let Some(found) = self.base.publisher.covering(size).filter(is_good) {
            return Ok(found);
        }
        if !publisher.has_witnesses() {
            return Ok(self.base.publish(size).await.map_err(unavailable)?);
        }
        // Only the checkpoint of a state is sure to reach every witness.
        let state = self.field_state(subject, size).await?;
        Ok(Arc::clone(&self.cosigned(state, deadline).await.published))
    }

    /// A checkpoint of at least `size` leaves that the archive holds and each external witness has cosigned, as far as those
    /// are reachable. `None` if the ledger has no archive, and either no witness or none that comes in time.
    ///
    /// # Errors
    /// The upload or a cosignature is missing, and this node cannot tell whether the store or the witness is unreachable.
    pub async fn witnessed_covering(
        &self,
        size: TreeSize,
    ) -> Result<Option<Arc<Published>>, PublishError> {
        let (publisher, deadline) = (&self.base.publisher, Self::cosignature_deadline());
        let cosigned = self.cosigned_by_witnesses(size, deadline).await?;
        if !publisher.has_archive() {
            return Ok(cosigned);
        }
        let found = match cosigned.or_else(|| publisher.archived_covering(size)) {
            Some(found) => found,
            None => self.base.publish(size).await?,
        };
        self.archived(&found, deadline).await?;
        Ok(Some(found))
    }

    /// Waits until the archive holds a checkpoint, if the ledger has one and its store is reachable.
    pub(super) async fn archived(
        &self,
        published: &Arc<Published>,
        deadline: Instant,
    ) -> Result<(), PublishError> {
        match self.base.publisher.wait_archived(published, deadline).await {
            true => Ok(()),
            false => Err(self.not_here_yet("the news that the archive holds the checkpoint has")),
        }
    }

    /// Without what is missing, the caller would blame the witness, the store or the ledger for this node's lost link.
    fn not_here_yet(&self, missing: &str) -> PublishError {
        let cause = self.base.connected().err().map_or_else(String::new, |why| format!(": {why}"));
        PublishError::Unavailable(format!("{missing} not reached this node yet{cause}"))
    }

    async fn cosigned_by_witnesses(
        &self,
        size: TreeSize,
        deadline: Instant,
    ) -> Result<Option<Arc<Published>>, PublishError> {
        let publisher = &self.base.publisher;
        if !publisher.has_witnesses() {
            return Ok(None);
        }
        let witnessed = async {
            self.base.publish(size).await.ok()?;
            // Mostly the witnesses meet in a checkpoint by themselves, and no state is needed.
            publisher.wait_for_witnesses(size, deadline).await;
            self.cosigned_covering(&self.base.sorting().keys, size, deadline).await.ok()
        };
        let found = tokio::time::timeout_at(deadline, witnessed).await.ok().flatten();
        if self.base.publisher.covering(size).is_some() && publisher.awaits_witness(size) {
            return Err(self.not_here_yet("the cosignatures of the witnesses have"));
        }
        Ok(found)
    }

    /// A checkpoint that has all erase entries: that of a state, or a later one.
    pub(super) async fn cosigned_erasures(
        &self,
        subject: &Subject,
        state: &Arc<Published>,
        deadline: Instant,
    ) -> Result<Arc<Published>, SearchError> {
        match self
            .base
            .with_erasures(Erasures::newest_erase)?
            .filter(|by| !state.size.contains(*by))
        {
            Some(by) => self.cosigned_covering(subject, by.tree_size(), deadline).await,
            None => Ok(Arc::clone(state)),
        }
    }

    /// As leader, waits for the turn to make a state of `size` leaves. States must not come faster than witnesses cosign.
    pub(super) async fn turn_for_state(
        &self,
        subject: &Subject,
        size: TreeSize,
    ) -> MutexGuard<'_, StatePace> {
        let (publisher, deadline) = (&self.base.publisher, Instant::now() + TURN_WAIT);
        loop {
            let pace = self.state.state_pace.lock().await;
            let waiting = publisher
                .newest_state_of(subject)
                .filter(|state| publisher.awaits_witness(state.size) && Instant::now() < deadline);
            let Some(state) = waiting else { return pace };
            if matches!(self.proved_state(subject, size).await, Ok(Some(_))) {
                return pace;
            }
            // States of other subjects go on meanwhile.
            drop(pace);
            publisher.wait_witnessed(&state, deadline).await;
        }
    }
}
