//! Answers about keys, proved under a checkpoint that ends with a state entry (see [`scribe_proof::answer`]).
//!
//! A state entry is made when a caller needs it: `state_pace` bounds how often. No single write waits for
//! anything here.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use scribe_proof::answer::{ANSWER_LENGTH_MAX, Found, to_text};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::policy::{Checked, PolicyReport, Trust as _};
use scribe_proof::{Answer, AsOf, Claim, Question, Receipt, SignedCheckpoint};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Proofs;
use crate::consensus::Leadership;
use crate::limits;
use crate::node::base::outcome;
use crate::node::error::unavailable;
use crate::node::{PublishError, Published, ReadError};
use crate::publisher::announced;
use crate::publisher::error::StateEntryError;
use crate::publisher::sorting::Subject;
use crate::publisher::state_entries::{state_in, subject_of};
use crate::sequencer::Reply;
use crate::store::ScanRange;
use crate::store::order::Sorted;
use crate::store::system_entries::KeyEntryList;

/// Longest wait of a batch of writes for the sorter, and the pause between two looks.
const SORTER_WAIT_MAX: Duration = Duration::from_secs(1);
const SORTER_LOOK: Duration = Duration::from_millis(5);
/// Clients count as asking for so long after a state.
const LATELY: Duration = Duration::from_secs(10);
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// A checkpoint that ends with a state entry, with the runs of that state.
#[derive(Debug, Clone)]
pub(crate) struct ProvedState {
    pub(super) subject: Subject,
    pub(super) published: Arc<Published>,
    pub(super) receipt: Receipt,
    pub(super) sorted: Sorted,
    /// The checkpoint, and the signature of the ledger's newest key on it.
    pub(super) signed: SignedCheckpoint,
    report: PolicyReport,
    /// The size up to the ledger's last entry about permissions or keys when the signature was checked. A later one may replace the key.
    rules_size: TreeSize,
}

impl ProvedState {
    pub(super) fn covered(&self) -> TreeSize {
        self.sorted.state.covered
    }

    /// Trusts the checkpoint of its receipt.
    pub(super) fn trust(&self) -> Checked<'_> {
        Checked { signed: &self.signed, report: &self.report }
    }

    /// The same state, whose checkpoint has got more signatures.
    pub(super) fn with_signatures(&self, published: Arc<Published>) -> ProvedState {
        let Ok(signed) = SignedCheckpoint::parse(&published.note) else { return self.clone() };
        let receipt = Receipt { checkpoint_note: published.note.clone(), ..self.receipt.clone() };
        ProvedState { published, receipt, signed, ..self.clone() }
    }
}

fn covers(covered: TreeSize, size: TreeSize) -> bool {
    size <= covered
}

/// How an answer is proved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Proving {
    /// With at most so many versions or keys.
    AtMost(usize),
    /// The latest version, without a wait for the disk or the sorter, or not at all.
    FromMemory,
    /// The latest version, without its salt and metadata.
    Redacted,
}

/// Tries once more after damage: damaged runs are made again.
pub(super) async fn twice<T, E: DamageReport, F: Future<Output = Result<T, E>>>(
    attempt: impl Fn() -> F,
) -> Result<T, E> {
    {
        let first = attempt().await;
        let Some(reason) = first.as_ref().err().and_then(E::damage) else { return first };
        tracing::warn!(reason, "an answer is made again");
    }
    attempt().await
}

/// An error that may report damaged data.
pub(super) trait DamageReport {
    fn damage(&self) -> Option<&str>;
}

impl DamageReport for ReadError {
    fn damage(&self) -> Option<&str> {
        if let Self::Damaged(reason) = self { Some(reason) } else { None }
    }
}

/// An answer as text, and what it says.
#[derive(Debug, Clone)]
pub struct Answered {
    /// The answer.
    pub text: String,
    /// What it says, verified.
    pub found: AsOf<Found>,
}

impl Proofs {
    /// Answers a question as of the first `at` leaves; without `at`, as of all that the newest state covers. That state
    /// covers at least `covers` leaves. An answer has at most [`PAGE_LIMIT_MAX`](crate::limits::PAGE_LIMIT_MAX) versions or keys: a longer history
    /// begins later, and a longer list ends earlier. The question in the answer says where.
    ///
    /// # Errors
    /// No state was made in time, or the answer is too long.
    pub async fn answer(
        &self,
        question: Question,
        at: Option<TreeSize>,
        covers: TreeSize,
    ) -> Result<Answered, ReadError> {
        let mut covers = at.unwrap_or(covers);
        // Behind what a state covers comes the state entry. It is no reason for another one.
        if at.is_none()
            && self.base.publisher.newest_state().is_some_and(|newest| newest.size == covers)
            && let Ok(Some(state)) =
                self.proved_state(&self.base.sorting().keys, TreeSize::EMPTY).await
            && covers == state.sorted.state.covered.grown_by(1)
        {
            covers = state.sorted.state.covered;
        }
        let deadline = Proofs::cosignature_deadline();
        twice(async || {
            let state = self.state_covering(&self.base.sorting().keys, covers).await?;
            let state = self.cosigned(state, deadline).await;
            // From warm caches, this answer takes less time than the way to another thread and back.
            if question.claim() == Claim::Latest
                && let Ok(answered) =
                    self.prove_answer(&state, question.clone(), at, Proving::FromMemory)
            {
                return Ok(answered);
            }
            let (proofs, asked, most) =
                (self.clone(), question.clone(), Proving::AtMost(limits::PAGE_LIMIT_MAX));
            let answered =
                crate::world::blocking::run(move || proofs.prove_answer(&state, asked, at, most));
            answered.await.map_err(unavailable)?
        })
        .await
    }

    /// How many state entries end the ledger, counted up to `most`. 0 unless the ledger has exactly `size` entries.
    pub async fn states_at_end(&self, size: TreeSize, most: u64) -> Result<u64, ReadError> {
        if size != self.base.applied_size() {
            return Ok(0);
        }
        let mut count = 0;
        for index in (size.get().saturating_sub(most)..size.get()).rev().map(LeafIndex::new) {
            let entry = self.base.read_entry(index).await?;
            if entry.is_none_or(|entry| state_in(&entry.leaf, index).is_none()) {
                break;
            }
            count += 1;
        }
        Ok(count)
    }

    pub(super) fn prove_answer(
        &self,
        state: &ProvedState,
        mut question: Question,
        at: Option<TreeSize>,
        how: Proving,
    ) -> Result<Answered, ReadError> {
        let (store, memory_only) = (&self.base.store, how == Proving::FromMemory);
        let not_in_memory = || ReadError::Unavailable("the answer needs the disk".to_owned());
        let failed = |error: &dyn std::fmt::Display| match memory_only {
            true => not_in_memory(),
            false => self.sort_again(&state.subject, &error.to_string()),
        };
        let at = at.unwrap_or(state.sorted.state.covered);
        // One more than fits shows where the answer must begin or end.
        let most = if let Proving::AtMost(most) = how { most } else { 1 };
        match question.claim() {
            Claim::Latest => {}
            Claim::History => {
                let versions = store.history(question.key(), at, most + 1)?;
                if let Some(beyond) = versions.get(most) {
                    let since = beyond.index.next().max(question.since());
                    question = Question::history(question.key(), since);
                }
            }
            Claim::List => {
                self.base.within(at)?;
                let (start, end) = (question.key().to_vec(), question.end().map(<[u8]>::to_vec));
                let keys = store.scan(&ScanRange { start, end }, at, most + 1)?;
                if let Some((beyond, _)) = keys.get(most) {
                    question = Question::list(question.key(), Some(beyond));
                }
            }
        }
        let (mut shown, mut latest) = (Vec::new(), None);
        for run in state.sorted.runs.iter().rev() {
            if latest.is_none() && question.concerns(&run.leaves, at) {
                let part = run.show(&question, at, memory_only, &mut shown);
                latest = part.map_err(|error| failed(&error))?;
            }
        }
        let version = match latest {
            Some(index) if memory_only => {
                let entry = store.entry_in_memory(index).ok_or_else(not_in_memory)?;
                Some(
                    self.reading
                        .receipt_in_memory(&entry, &state.published)?
                        .ok_or_else(not_in_memory)?,
                )
            }
            Some(index) => {
                let entry =
                    self.base.store.entry(index)?.ok_or_else(|| wrong("names a missing entry"))?;
                let receipt = self.reading.receipt(&entry, &state.published)?;
                Some(if how == Proving::Redacted { receipt.redacted() } else { receipt })
            }
            None => None,
        };
        let text = to_text(&question, at, &state.receipt, &shown, version.as_ref());
        if text.len() > ANSWER_LENGTH_MAX {
            return Err(ReadError::Invalid(format!(
                "the answer has {} bytes, allowed are {ANSWER_LENGTH_MAX}: ask for fewer keys",
                text.len()
            )));
        }
        // A run may be damaged, so no answer leaves unverified.
        let found = Answer::parse(&text)
            .and_then(|answer| answer.verify(&state.trust(), &question, Some(at)))
            .map_err(|error| failed(&error))?;
        Ok(Answered { text, found })
    }

    /// Closes the runs of states that no answer will use. Their files are removed, and take disk space until then.
    pub(super) fn close_old_states(&self) {
        self.state.proved_states.lock().retain(|_, known| {
            !known.subject.is_dropped()
                && known.covered() >= known.subject.sorter(&self.base.store).kept_from()
        });
    }

    /// Forgets the sorted runs, because one of them is damaged.
    pub(super) fn sort_again(&self, subject: &Subject, reason: &str) -> ReadError {
        self.state.proved_states.lock().remove(&subject.id());
        subject.forget(&self.base.store);
        wrong(reason)
    }

    /// Waits for a state that covers so many leaves, and has one made if needed.
    pub(super) async fn state_covering(
        &self,
        subject: &Subject,
        size: TreeSize,
    ) -> Result<Arc<ProvedState>, StateEntryError> {
        if self.base.is_read_replica() {
            let reason =
                "this node follows an archive, and writes no state entry: ask a node of the ledger";
            return Err(PublishError::Unavailable(reason.to_owned()).into());
        }
        let deadline = Instant::now() + Duration::from_millis(limits::STATE_WAIT_MS);
        loop {
            let size = size.max(subject.sorter(&self.base.store).kept_from());
            let late = |_| match subject.is_sorting() {
                true => subject.progress(self.base.applied_size()).into_unpublished(),
                false => PublishError::NotPublished.into(),
            };
            // This sorts, too, if the node lacks the runs of a published state.
            let proved = tokio::time::timeout_at(deadline, self.proved_state(subject, size));
            let reason = match proved.await.map_err(late)? {
                Ok(Some(state)) => return Ok(state),
                Ok(None) => {
                    let leadership = *self.base.leadership.borrow();
                    let asked = async {
                        match leadership {
                            Leadership::Leading { .. } => {
                                self.make_state(subject, size).await.map(drop)
                            }
                            Leadership::Waiting { leader: Some(leader) } => {
                                self.base.publisher.fetch_state(subject, leader, size).await
                            }
                            _ => Err(StateEntryError::failed("there is no leader")),
                        }
                    };
                    match tokio::time::timeout_at(deadline, asked).await.map_err(late)? {
                        Ok(()) => continue,
                        Err(reason) => reason,
                    }
                }
                Err(reason) => reason,
            };
            if Instant::now() + ASK_AGAIN >= deadline || subject.is_dropped() {
                return Err(reason.into_unpublished());
            }
            tokio::time::sleep(ASK_AGAIN).await;
        }
    }

    /// The newest state that a published checkpoint ends with, if the ledger's newest key signed that checkpoint.
    /// `None` if it covers fewer than `size` leaves, or if its large runs would have to be made again.
    pub(super) async fn proved_state(
        &self,
        subject: &Subject,
        size: TreeSize,
    ) -> Result<Option<Arc<ProvedState>>, StateEntryError> {
        let size = size.max(subject.sorter(&self.base.store).kept_from());
        let Some(published) =
            self.base.publisher.newest_state_of(subject).filter(|newest| newest.size > size)
        else {
            return Ok(None);
        };
        let rules_size = self.base.store.rules_size();
        let known = self.state.proved_states.lock().get(&subject.id()).cloned();
        let known = known.filter(|known| known.published.size == published.size);
        if known.as_ref().is_some_and(|known| {
            known.rules_size == rules_size && known.published.note == published.note
        }) {
            return Ok(known.filter(|known| covers(known.covered(), size)));
        }
        let index = published.size.last_index().unwrap_or_default();
        let Some(entry) = self.base.read_entry(index).await? else { return Ok(None) };
        let leaf = entry.parsed().map_err(StateEntryError::failed)?;
        let said =
            subject_of(&leaf, index, &self.base.sorting().keys, std::slice::from_ref(subject));
        let Some((_, covered)) =
            said.filter(|(of, covered)| of.id() == subject.id() && covers(*covered, size))
        else {
            return Ok(None);
        };
        let sorted = match known {
            Some(known) => known.sorted.clone(),
            None => match self.base.sorting().state_at(subject, covered).await? {
                own if own.body == leaf.body => own.sorted,
                _ => {
                    return Err(StateEntryError::failed(
                        "this node has sorted its entries differently than the others",
                    ));
                }
            },
        };
        let (proofs, subject) = (self.clone(), subject.clone());
        let proved = crate::world::blocking::run(move || {
            let keys = announced::ledger_keys(
                KeyEntryList::read(&proofs.base.store),
                &proofs.base.keys.origin,
            )?;
            let (Some(keys), Ok(signed)) = (keys, SignedCheckpoint::parse(&published.note)) else {
                return Ok(None);
            };
            let Ok(report) = keys.newest().evaluate(&signed) else { return Ok(None) };
            let (receipt, id) = (proofs.reading.receipt(&entry, &published)?, subject.id());
            let state = Arc::new(ProvedState {
                subject,
                published,
                receipt,
                sorted,
                signed,
                report,
                rules_size,
            });
            proofs.state.proved_states.lock().insert(id, Arc::clone(&state));
            Ok::<_, ReadError>(Some(state))
        });
        Ok(proved.await.map_err(StateEntryError::failed)??)
    }

    /// As leader, writes a state entry and publishes the tree head that ends with it, unless the newest state covers
    /// `size` leaves.
    pub(crate) async fn make_state(
        &self,
        subject: &Subject,
        size: TreeSize,
    ) -> Result<Arc<Published>, StateEntryError> {
        if subject.problem().is_some() && !subject.is_sorting() {
            // So their status says whether they fail, too.
            self.base.publisher.wake_voters(subject);
        }
        // Before the lock: the build of one index must not hold up all other states.
        self.base.sorting().expect_near(subject, self.base.applied_size())?;
        if subject.field.is_some() {
            self.base
                .sorting()
                .sorted_covering(subject, size.min(self.base.applied_size()))
                .await?;
        } else if size > self.base.store.sorter().sorted_size().grown_by(2 * limits::RUN_AHEAD_MIN)
        {
            self.base.publisher.wake_voters(subject);
        }
        let mut pace = self.turn_for_state(subject, size).await;
        if let Some(state) = self.proved_state(subject, size).await? {
            return Ok(Arc::clone(&state.published));
        }
        let pause = pace.pause(Instant::now());
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        self.base.sorting().subject(subject.id()).await?;
        let began = Instant::now();
        let _making = self.state.state_in_work.begin(began);
        let state = self.base.publisher.agree_on(subject).await?;
        let (sorted, mut written) = (began.elapsed(), Duration::ZERO);
        pace.count(began, began + sorted);
        let write = self.write_state(subject, state.body).inspect(|_| written = began.elapsed());
        let published = self.base.publisher.publish_state(subject, write).await?;
        tracing::debug!(?pause, ?sorted, ?written, published = ?began.elapsed(), size = %published.size, "made a state");
        Ok(published)
    }

    /// Slows uploads while clients ask for answers: an upload can outrun the merges, or leave a state no processor.
    pub async fn let_sorter_keep_up(&self) {
        let (store, began) = (&self.base.store, Instant::now());
        while self.base.sorting().keys.unused_for().is_some_and(|unused| unused < LATELY)
            && (self.state.state_in_work.is_slow(Instant::now())
                || store.sorter().is_outrun(store.applied_size()))
            && began.elapsed() < SORTER_WAIT_MAX
        {
            tokio::time::sleep(SORTER_LOOK).await;
        }
    }

    /// Appends a state entry. Returns the tree size behind it.
    async fn write_state(
        &self,
        subject: &Subject,
        body: Vec<u8>,
    ) -> Result<TreeSize, StateEntryError> {
        let (sender, receiver) = oneshot::channel();
        let unit = self.base.preparer.system(subject.subtype(), body.into(), Reply::One(sender));
        self.base.sequencer.submit(unit);
        let appended = outcome(receiver).await.map_err(StateEntryError::failed)?;
        Ok(appended.first.tree_size())
    }
}

fn wrong(reason: &str) -> ReadError {
    ReadError::Damaged(format!(
        "the sorted entries gave a wrong answer, and are sorted again: {reason}"
    ))
}

#[cfg(test)]
mod tests {
    use crate::access::rules::Writer;
    use crate::node::{Node, NodeOptions};
    use crate::publisher::error::StateEntryError;
    use crate::sequencer::{Condition, Write, WriteKind};

    /// Else a node that leads again later would insist on a tree head that the voters have left behind.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn state_that_was_given_up_does_not_end_a_later_checkpoint() {
        let directory = tempfile::tempdir().unwrap();
        let options = NodeOptions {
            data_dir: directory.path().join("data"),
            key_dir: directory.path().join("keys"),
            disk_reserve_bytes: 0,
            publish_interval_ms: 3_600_000,
            ..NodeOptions::default()
        };
        let node = Node::start(options).await.unwrap();
        let put = async || {
            let write = Write {
                key: "key".into(),
                kind: WriteKind::Put { metadata: Default::default(), value: "value".into() },
                condition: Condition::None,
                idempotency_key: None,
                writer: Writer::Anyone,
            };
            node.append(write).await.unwrap().tree_size
        };
        node.base().publish(put().await).await.unwrap();
        let publisher = &node.base().publisher;
        let keys = &node.base().sorting().keys;
        publisher
            .publish_state(keys, async { Err(StateEntryError::failed("leadership moved")) })
            .await
            .unwrap_err();

        let state = publisher.agree_on(keys).await.unwrap().sorted.state;
        let behind_state = node
            .inner
            .proofs
            .write_state(&node.base().sorting().keys, state.to_body())
            .await
            .unwrap();
        node.base().publish(put().await).await.unwrap();
        assert_ne!(publisher.newest_state().map(|shown| shown.size), Some(behind_state));
        node.shutdown().await;
    }
}
