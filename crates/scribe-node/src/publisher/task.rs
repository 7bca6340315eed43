//! The task that makes checkpoints while this node leads, and fetches the leader's otherwise.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use scribe_proof::checkpoint::{Checkpoint, SignedCheckpoint};
use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use scribe_proof::key::SigningKey;
use scribe_proof::note::Signature;
use tokio::sync::watch;

use super::agree::{self, Agreement, Answers, Asks};
use super::error::SignError;
use super::signers::NOT_ANNOUNCED;
use super::state_entries::Ending;
use super::{ASK_AGAIN, Published, Shared};
use crate::consensus::standing::FirstLook;
use crate::consensus::{AppliedOutcome, Leadership, NodeId, Proposal, ProposalResult};

/// How long an outvoted leader waits for another to lead, before it stops.
const HAND_OVER_WAIT: Duration = Duration::from_secs(4);

pub(super) struct Task {
    pub(super) shared: Arc<Shared>,
    pub(super) interval: Duration,
    pub(super) leadership: watch::Receiver<Leadership>,
    /// The last tree head that ends with a state entry and that too few voters have cosigned.
    pub(super) refused_state: TreeSize,
    /// The voters when this node last looked for new ones.
    pub(super) voters: Vec<NodeId>,
}

impl Task {
    pub(super) async fn run(mut self) -> Result<(), SignError> {
        let mut tick = tokio::time::interval(self.interval);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let leadership = *self.leadership.borrow_and_update();
            match leadership {
                Leadership::Leading { term } => {
                    let unmet = self.shared.is_wanted();
                    let asked = tokio::select! {
                        // With a short interval, each tick comes before the pause below ends.
                        _ = tick.tick() => unmet,
                        () = self.shared.wanted.notified() => true,
                        // Try again for callers that still wait.
                        () = tokio::time::sleep(ASK_AGAIN), if unmet => true,
                        changed = self.leadership.changed() => {
                            if changed.is_err() {
                                return Ok(());
                            }
                            continue;
                        }
                    };
                    match self.publish(term, asked).await {
                        Err(error @ SignError::Read(_)) if error.may_pass() => {
                            self.could_not_record(&error);
                        }
                        published => published?,
                    }
                }
                Leadership::Waiting { leader } => {
                    tokio::select! {
                        () = self.shared.follow(leader) => {}
                        changed = self.leadership.changed() => {
                            if changed.is_err() {
                                return Ok(());
                            }
                        }
                    }
                }
                Leadership::Stopped => return Ok(()),
            }
        }
    }

    async fn publish(&mut self, term: u64, asked: bool) -> Result<(), SignError> {
        let shared = Arc::clone(&self.shared);
        let applied = shared.store.applied();
        // A state entry gets its checkpoint from the request that wrote it, or none if the voters refuse it.
        let has_news = applied.user_entries_since_published
            || (applied.published.0 < applied.tree_size
                && !shared.ends_with_state(applied.tree_size).await);
        let hurry = has_news || shared.is_wanted();
        let mut size = shared.archive.may_sign(&applied, hurry);
        if shared.consensus.first_look() != FirstLook::Ended {
            if shared.store.log().has_new_leaves() {
                // The start may have announced keys, and those must not sign a tree that lacks the announcement.
                return Ok(());
            }
            // The log of an older copy may end with frames that its ledger never committed.
            size = size.min(applied.published.0);
        }
        let newest = shared.newest.borrow().as_ref().map(|shown| shown.size);
        let exact = shared.store.system_size();
        let is_state = shared.state_behind.lock().is_some_and(|(behind, _)| behind < exact);
        if is_state && exact <= size && newest.is_some_and(|newest| newest < exact) {
            size = exact;
        }
        let new = newest.is_none_or(|newest| newest < size);
        // The former leader agreed on this tree head, and did not get to sign it.
        let unsigned = newest.is_none_or(|newest| newest < applied.published.0);
        let due = asked || unsigned || has_news;
        if size == TreeSize::EMPTY || !new || !due {
            shared.ask_new_voters(&mut self.voters).await;
            return Ok(());
        }
        // A state that voters do not have is left out, but only every other time: they may have it soon.
        let refused = std::mem::take(&mut self.refused_state);
        while applied.published.0 != size
            && (refused == size || matches!(shared.ending(size).await, Ok(Ending::OtherState)))
        {
            size = TreeSize::new(size.get() - 1);
            if newest.is_some_and(|newest| newest >= size) {
                return Ok(());
            }
        }
        if shared.may_sign().is_err() || shared.signers(shared.key_entries().await)?.is_none() {
            return Ok(());
        }
        let known = shared.node_keys(shared.key_entries().await)?;
        if !shared.can_be_cosigned(&known) {
            tracing::debug!(%size, "{NOT_ANNOUNCED}");
            return Ok(());
        }
        // A verifier with the owner's key would reject a checkpoint without its list.
        if shared.keys.first_list.is_some() && shared.signer_list(size).await.is_none() {
            return Ok(());
        }
        let root = {
            let _signing = shared.signing.lock().await;
            shared.root_to_sign(size).await
        };
        let is_damaged = matches!(root, Err(SignError::DamagedTree { .. }));
        let (root, can_record) = match root {
            Ok(Some(root)) => (root, true),
            Ok(None) => return Ok(()),
            // The voters are asked before this node stops: if they outvote it, it hands leadership over.
            Err(SignError::DamagedTree { found, .. }) => (found, false),
            // The voters are still asked, so that their status says who can sign instead.
            Err(error @ SignError::Record(_)) => {
                self.could_not_record(&error);
                (shared.root_at(size).await?, false)
            }
            Err(error) => return Err(error),
        };
        let late = &shared.late_voters;
        late.set_needed(shared.needed_by_policies(&known, size).await);
        let mut answers =
            agree::ask_majority(&shared.consensus, late, root, size, Asks::TreeHead).await;
        match answers.agreement {
            Agreement::Agreed(_) | Agreement::Open { .. } if is_damaged => {
                return Err(SignError::DamagedTree { size, found: root });
            }
            Agreement::Agreed(_) => {}
            Agreement::Open { answered, voters } => {
                tracing::info!(%size, answered, voters, "too few voters have recomputed the tree head");
                shared.rounds_without_majority.fetch_add(1, Ordering::Relaxed);
                if matches!(shared.ending(size).await, Ok(Ending::OwnState)) {
                    self.refused_state = size;
                    *shared.state_behind.lock() = None;
                }
                return Ok(());
            }
            Agreement::Outvoted { root: theirs, by } => {
                shared.is_outvoted.store(true, Ordering::Relaxed);
                let gone = self.leadership.wait_for(|now| *now != Leadership::Leading { term });
                let _ = tokio::time::timeout(HAND_OVER_WAIT, gone).await;
                return Err(SignError::Outvoted { size, found: root, root: theirs, by });
            }
        }
        let checkpoint = Checkpoint::new(shared.keys.origin.clone(), size, root);
        let text = checkpoint.to_text();
        let mut good = std::collections::BTreeMap::new();
        let mut verified =
            |answers: &Answers| shared.cosigned(&text, &known, answers.agreed()?, &mut good);
        while verified(&answers).is_none() {
            if !answers.hear_next(late).await {
                tracing::info!(%size, "too few voters have cosigned the tree head");
                shared.rounds_without_majority.fetch_add(1, Ordering::Relaxed);
                return Ok(());
            }
        }
        if !can_record {
            answers.wait_for_punctual(late).await;
            return Ok(());
        }
        // A majority has this root, so the record need not wait for the log. The voters' records did not either.
        let (recorded, is_agreed) =
            tokio::join!(shared.record_ahead(size, root), self.commit(term, size, root));
        if !is_agreed {
            return Ok(());
        }
        answers.wait_for_punctual(late).await;
        let Some(cosigned) = verified(&answers) else { return Ok(()) };
        let signed = match recorded {
            Ok(()) => self.sign(checkpoint, cosigned).await,
            Err(error) => Err(error),
        };
        let signed = match signed {
            Err(error) if error.may_pass() => {
                self.could_not_record(&error);
                return Ok(());
            }
            signed => signed?,
        };
        shared.failures.store(0, Ordering::Relaxed);
        if let Some(note) = signed {
            shared.tell(&note);
            let Answers { asked, missing, agreed_at, .. } = answers;
            shared.start_collecting(size, root, asked, missing, agreed_at);
        }
        Ok(())
    }

    /// Puts a tree head into the log. `false` if leadership moved or the node stops: the next leader begins anew.
    async fn commit(&self, term: u64, size: TreeSize, root: Hash) -> bool {
        // A tree head that was agreed on, but not signed, is in the log already.
        if self.shared.store.applied().published == (size, root) {
            return true;
        }
        let mut pending =
            self.shared.consensus.propose(Proposal::Publish { size, root }, term).await;
        match pending.result().await {
            ProposalResult::Applied(AppliedOutcome::Published { .. }) => true,
            other => {
                tracing::info!(?other, %size, "the tree head was not agreed on");
                false
            }
        }
    }

    async fn sign(
        &self,
        checkpoint: Checkpoint,
        cosigned: Vec<Signature>,
    ) -> Result<Option<String>, SignError> {
        let shared = &self.shared;
        let (size, root) = (checkpoint.size, checkpoint.root);
        let keys_error = |error: &dyn std::fmt::Display| SignError::Keys(error.to_string());
        let mut recorded = shared.signing.lock().await;
        // Leadership may have moved since the voters agreed. But if this round's record is still the last, its check is valid.
        let is_checked = *recorded == Some((size, root)) && shared.failed.borrow().is_none();
        if !is_checked && !shared.is_signable(size).await? {
            return Ok(None);
        }
        let Some(signers) = shared.signers(shared.key_entries().await)? else {
            return Ok(None);
        };
        shared.record_signed(&mut recorded, size, root).await?;
        let text = checkpoint.to_text();
        let signers: Vec<&SigningKey> = signers.iter().map(|key| &**key).collect();
        let mut signed =
            SignedCheckpoint::sign(checkpoint, &signers).map_err(|error| keys_error(&error))?;
        signed.add_signature(shared.cosignature(&text)?).map_err(|error| keys_error(&error))?;
        for signature in cosigned {
            signed.add_signature(signature).map_err(|error| keys_error(&error))?;
        }
        shared.attach_list(&mut signed).await?;
        let note = signed.to_text();
        shared.show(Published { size, root, note: note.clone() });
        Ok(Some(note))
    }

    fn could_not_record(&self, error: &SignError) {
        let attempts = self.shared.failures.fetch_add(1, Ordering::Relaxed).saturating_add(1);
        // Logged more and more rarely: attempts come several times a second while a caller waits.
        if attempts.is_power_of_two() {
            tracing::warn!(%error, attempts, "this node signs nothing before it can record it");
        }
    }
}
