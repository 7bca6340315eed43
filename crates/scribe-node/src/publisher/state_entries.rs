//! State entries: what all leaves are, sorted by key (see [`scribe_proof::order`]), or what a field index holds.
//!
//! The leader writes one only if a majority of voters has computed the same. Then it publishes the tree head that ends
//! with it. A node does not cosign a tree head that ends with another state than its own. So a false state never gets a
//! majority's signatures.

use std::io;
use std::mem::DropGuard;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use prost::Message as _;
use scribe_proof::field_index::IndexState;
use scribe_proof::hash::{Hash, sha256};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{INDEX_STATE_SUBTYPE, Leaf, SystemKind};
use scribe_proof::order::State;
use scribe_protocol::wire::{NotReady, NotReadyCause};

use super::agree::{Agreement, Asks};
use super::error::{PublishError, StateEntryError};
use super::sorting::{Computed, Sorting, Subject};
use super::{Published, Publisher, Shared, agree, shown};
use crate::cluster::messages::{CheckpointMessage, PublishRequest, kind, parts};
use crate::cluster::peer::{Lane, Wait};
use crate::consensus::NodeId;
use crate::limits;
use crate::world::blocking;
use crate::world::task::spawn;

/// How long a tree head waits until the leaves before its state entry are sorted.
const SORT_WAIT: Duration = Duration::from_secs(1);

/// The last entry of a tree head.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    /// No state entry.
    Entry,
    /// A state entry that this node has computed, too.
    OwnState,
    /// A state entry that this node did not compute, or not yet.
    OtherState,
}

/// While the result lives, the next tree head ends with the newest system entry. It must end also after an error or a
/// time-out: the voters may sign larger tree heads under another leader, and would refuse this one from then on.
fn writing_state(shared: &Shared, subject: &Subject) -> impl Drop {
    *shared.state_behind.lock() = Some((shared.store.applied_size(), subject.id()));
    DropGuard::new((), move |()| *shared.state_behind.lock() = None)
}

impl Publisher {
    /// The state of the leaves that are applied now, if a majority of voters has computed the same.
    ///
    /// # Errors
    /// Why there is no majority: a large ledger takes a while to be sorted for the first time.
    pub(crate) async fn agree_on(&self, subject: &Subject) -> Result<Computed, StateEntryError> {
        let shared = &self.shared;
        let covered = shared.store.applied().tree_size;
        let state = shared.sorting.state_at(subject, covered).await?;
        let own = sha256(&state.body);
        let asked = agree::ask_voters(
            &shared.consensus,
            &shared.late_sorters,
            own,
            covered,
            Asks::State(subject.id()),
        )
        .await;
        match asked.agreement {
            Agreement::Agreed(_) => Ok(state),
            Agreement::Open { answered, voters } => {
                let not_ready = |cause| NotReady::new(cause).at(answered as u64, voters as u64);
                Err(match &subject.field {
                    None => {
                        let work = not_ready(NotReadyCause::VotersSortKeys);
                        let message = format!("{work} the ledger's first {covered} entries");
                        StateEntryError::NotReady { work, message }
                    }
                    Some(index) => {
                        let work = not_ready(NotReadyCause::VotersBuildIndex);
                        let message = format!(
                            "the index of {} below {} {work} have its first {covered} entries",
                            index.rule.field, index.rule.prefix
                        );
                        StateEntryError::NotReady { work, message }
                    }
                })
            }
            Agreement::Outvoted { by, .. } => {
                let (store, subject) = (shared.store.clone(), subject.clone());
                // It fails only while the node stops.
                let _ = blocking::run(move || subject.forget(&store)).await;
                Err(StateEntryError::Outvoted { by })
            }
        }
    }

    /// Makes the other voters sort, or build an index, while this node does, not after it.
    pub(crate) fn wake_voters(&self, subject: &Subject) {
        let (shared, asks) = (Arc::clone(&self.shared), Asks::State(subject.id()));
        spawn(async move {
            let own = shared.consensus.node_id();
            let others = shared.consensus.voters().into_iter().filter(|id| *id != own);
            agree::ask(&shared.consensus, others, shared.store.applied_size(), asks).count().await
        });
    }

    /// The hash of this node's state at a size, for the leader.
    ///
    /// # Errors
    /// Entries are missing here, or cannot be sorted.
    pub(crate) async fn state_hash(
        &self,
        subject: u64,
        covered: TreeSize,
    ) -> Result<Hash, StateEntryError> {
        self.shared.wait_applied(covered).await?;
        let subject = self.sorting().subject(subject).await?;
        // The leader makes no other state while it waits.
        self.sorting().expect_near(&subject, covered)?;
        Ok(sha256(&self.sorting().state_at(&subject, covered).await?.body))
    }

    /// As leader, runs `write`, which appends a state entry and returns the tree size behind it. Then publishes the tree
    /// head of exactly this size.
    ///
    /// # Errors
    /// The entry was not written, or not published in time, or a larger tree head came first.
    pub(crate) async fn publish_state(
        &self,
        subject: &Subject,
        write: impl Future<Output = Result<TreeSize, StateEntryError>>,
    ) -> Result<Arc<Published>, StateEntryError> {
        // Before the write: other clients may ask for a checkpoint as soon as the entry is applied.
        let _writing = writing_state(&self.shared, subject);
        let size = write.await?;
        // Crash here: a state entry that no checkpoint ends with. It means nothing.
        let waited = self.wait(size, Duration::from_millis(limits::PUBLISH_WAIT_MS)).await;
        waited?;
        let state = self.newest_state_of(subject).filter(|state| state.size == size);
        state.ok_or(PublishError::NotPublished.into())
    }

    /// As a follower, asks the leader for a checkpoint that ends with a state entry covering `size` leaves.
    ///
    /// # Errors
    /// The leader's reason, or why this node does not show its checkpoint.
    pub(crate) async fn fetch_state(
        &self,
        subject: &Subject,
        leader: NodeId,
        size: TreeSize,
    ) -> Result<(), StateEntryError> {
        let request =
            parts(&PublishRequest { size: size.get(), state: true, subject: subject.id() });
        let wait = Wait::Deadline(Duration::from_millis(limits::STATE_WAIT_MS));
        let consensus = &self.shared.consensus;
        let body = consensus.call(leader, Lane::Control, kind::PUBLISH, request, wait).await;
        let body = body.map_err(|error| StateEntryError::from_leader(&error))?;
        let message = CheckpointMessage::decode(body).map_err(StateEntryError::failed)?;
        let published = self.shared.take(&message.note).await.map_err(StateEntryError::failed)?;
        // Another system entry may follow the state by now.
        self.shared.keep_state_of(subject.id(), published);
        Ok(())
    }

    /// The newest published checkpoint whose last entry may be a state entry.
    pub(crate) fn newest_state(&self) -> Option<Arc<Published>> {
        self.newest_state_of(&self.sorting().keys)
    }

    pub(crate) fn newest_state_of(&self, subject: &Subject) -> Option<Arc<Published>> {
        self.shared.newest_states.lock().get(&subject.id()).cloned()
    }

    /// Where states are computed.
    pub(crate) fn sorting(&self) -> &Arc<Sorting> {
        &self.shared.sorting
    }
}

impl Shared {
    /// Whether the last of the first `size` leaves is a state entry. `false` if it cannot be read.
    pub(super) async fn ends_with_state(&self, size: TreeSize) -> bool {
        let Some(index) = size.last_index() else { return false };
        let store = self.store.clone();
        let leaves = blocking::io(move || store.leaves(index, 1)).await.unwrap_or_default();
        leaves.first().is_some_and(|leaf| Leaf::parse(leaf).is_ok_and(|leaf| leaf.is_state()))
    }

    /// Whether the last of the first `size` leaves is a state entry, and whether it is what this node's own entries give.
    ///
    /// # Errors
    /// The entry cannot be read.
    pub(super) async fn ending(&self, size: TreeSize) -> io::Result<Ending> {
        // Most tree heads end with an entry of a user.
        let Some(index) = size.last_index().filter(|_| self.store.system_size() >= size) else {
            return Ok(Ending::Entry);
        };
        let store = self.store.clone();
        let leaf = blocking::io(move || store.leaves(index, 1)).await?;
        let Some(leaf) =
            leaf.first().and_then(|leaf| Leaf::parse(leaf).ok()).filter(Leaf::is_state)
        else {
            return Ok(Ending::Entry);
        };
        let fields = match leaf.subtype {
            INDEX_STATE_SUBTYPE => self.sorting.fields().await?,
            _ => Vec::new(),
        };
        let Some((subject, covered)) = subject_of(&leaf, index, &self.sorting.keys, &fields) else {
            return Ok(Ending::OtherState);
        };
        if subject.has_computed(leaf.body) {
            return Ok(Ending::OwnState);
        }
        // The first sort of a large ledger takes long, and goes on after this. No checkpoint waits for it.
        let own = async {
            self.sorting.expect_near(subject, covered)?;
            self.sorting.state_at(subject, covered).await
        };
        Ok(match tokio::time::timeout(SORT_WAIT, own).await {
            Ok(Ok(own)) if own.body == leaf.body => Ending::OwnState,
            _ => Ending::OtherState,
        })
    }

    /// Keeps a shown checkpoint that may end with a state entry: those that follow do not.
    pub(super) fn keep_state(&self, published: &Published) {
        if self.store.system_size() < published.size {
            return;
        }
        let kept = self
            .newest_states
            .lock()
            .iter()
            .find(|(_, kept)| kept.size == published.size)
            .map(|(id, _)| *id);
        let id = kept.or_else(|| {
            (self.store.system_size() == published.size)
                .then(|| self.subject_at_end(published.size))?
        });
        if let Some(id) = id {
            self.keep_state_of(id, published.clone());
        } else if self.witnessed.state(published.size).is_some() {
            self.witnessed.keep_state(published.clone());
        }
    }

    /// The subject whose state may be the last of `size` leaves. Reads no file: a wrong guess costs one more state.
    fn subject_at_end(&self, size: TreeSize) -> Option<u64> {
        if let Some((_, id)) = self.state_behind.lock().filter(|(behind, _)| *behind < size) {
            return Some(id);
        }
        let Some(entry) = self.store.entry_in_memory(size.last_index()?) else {
            return Some(self.sorting.keys.id());
        };
        let fields = self.sorting.fields_in_memory().unwrap_or_default();
        subject_of(&entry.parsed().ok()?, entry.index, &self.sorting.keys, &fields)
            .map(|(subject, _)| subject.id())
    }

    fn keep_state_of(&self, id: u64, mut published: Published) {
        if !self.external.is_empty() {
            published = self.witnessed.keep_state(published);
        }
        let mut all = self.newest_states.lock();
        let kept = all.get(&id);
        let same = kept.filter(|kept| kept.size == published.size);
        if let Some(note) = same.and_then(|kept| shown::merged(&published.note, &kept.note)) {
            published.note = note;
        }
        if kept.is_none_or(|kept| kept.size <= published.size) {
            all.insert(id, Arc::new(published));
        }
    }
}

/// What the state in a leaf is of, and the size that it covers. `None` for another leaf, a malformed state, and the state
/// of an index that is not among `fields`.
pub(crate) fn subject_of<'a>(
    leaf: &Leaf<'_>,
    index: LeafIndex,
    keys: &'a Subject,
    fields: &'a [Subject],
) -> Option<(&'a Subject, TreeSize)> {
    if leaf.system_kind() == Some(SystemKind::State) {
        return Some((keys, State::parse(leaf.body, index).ok()?.covered));
    }
    let state =
        IndexState::parse(leaf.body, index).ok().filter(|_| leaf.subtype == INDEX_STATE_SUBTYPE)?;
    let is_it =
        |subject: &&Subject| subject.field.as_ref().is_some_and(|index| index.rule == state.rule);
    Some((fields.iter().find(is_it)?, state.covered))
}

/// The state in a leaf, if it is a state entry.
pub(crate) fn state_in(
    leaf: &[u8],
    index: LeafIndex,
) -> Option<Result<State, scribe_proof::order::StateError>> {
    let leaf = Leaf::parse(leaf).ok()?;
    let is_state = leaf.system_kind() == Some(SystemKind::State);
    is_state.then(|| State::parse(leaf.body, index))
}
