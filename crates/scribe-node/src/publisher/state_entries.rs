//! State entries: what all leaves are, sorted by key (see [`scribe_proof::order`]).
//!
//! The leader writes one only if a majority of voters has computed the same. Then it publishes the tree head that ends
//! with it. A node does not cosign a tree head that ends with another state than its own. So a false state never gets a
//! majority's signatures.

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use scribe_proof::hash::{Hash, sha256};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{Leaf, SystemKind};
use scribe_proof::order::State;

use super::agree::{Agreement, Asks};
use super::error::PublishError;
use super::{Published, Publisher, Shared, agree, shown};
use crate::cluster::messages::{CheckpointMessage, PublishRequest, kind, parts};
use crate::cluster::peer::{Lane, Wait};
use crate::consensus::NodeId;
use crate::limits;
use crate::store::order::Sorted;
use crate::world::background::Background;
use crate::world::blocking;

/// How long a tree head waits until the leaves before its state entry are sorted.
const SORT_WAIT: Duration = Duration::from_secs(1);

const LATELY: Duration = Duration::from_secs(10);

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

/// While this lives, the next tree head ends with the newest system entry. It must end also after an error or a
/// time-out: the voters may sign larger tree heads under another leader, and would refuse this one from then on.
struct WritingState<'a>(&'a Shared);

impl<'a> WritingState<'a> {
    fn begin(shared: &'a Shared) -> Self {
        *shared.state_behind.lock() = Some(shared.store.applied_size());
        Self(shared)
    }
}

impl Drop for WritingState<'_> {
    fn drop(&mut self) {
        *self.0.state_behind.lock() = None;
    }
}

impl Publisher {
    /// The state of the leaves that are applied now, if a majority of voters has computed the same.
    ///
    /// # Errors
    /// Why there is no majority: a large ledger takes a while to be sorted for the first time.
    pub async fn agree_on_state(&self) -> Result<State, String> {
        let shared = &self.shared;
        let covered = shared.store.applied().tree_size;
        let state = shared.sorted_at(covered).await?.state;
        let own = sha256(&state.to_body());
        let asked = agree::ask_voters(&shared.consensus, own, covered, Asks::State).await;
        match asked.agreement {
            Agreement::Agreed(_) => Ok(state),
            Agreement::Open { answered, voters } => Err(format!(
                "{answered} of {voters} voters have sorted the ledger's first {covered} entries"
            )),
            Agreement::Outvoted { by, .. } => {
                let store = shared.store.clone();
                // It fails only while the node stops.
                let _ = blocking::run(move || store.forget_sorted()).await;
                Err(format!("the voters {by:?} agree on another state than this node"))
            }
        }
    }

    /// The hash of this node's state at a size, for the leader.
    ///
    /// # Errors
    /// Entries are missing here, or cannot be sorted.
    pub async fn state_hash(&self, covered: TreeSize) -> Result<Hash, String> {
        self.shared.wait_applied(covered).await?;
        Ok(sha256(&self.shared.sorted_at(covered).await?.state.to_body()))
    }

    /// As leader, runs `write`, which appends a state entry and returns the tree size behind it. Then publishes the tree
    /// head of exactly this size.
    ///
    /// # Errors
    /// The entry was not written, or not published in time, or a larger tree head came first.
    pub async fn publish_state(
        &self,
        write: impl Future<Output = Result<TreeSize, String>>,
    ) -> Result<Arc<Published>, String> {
        // Before the write: other clients may ask for a checkpoint as soon as the entry is applied.
        let _writing = WritingState::begin(&self.shared);
        let size = write.await?;
        // Crash here: a state entry that no checkpoint ends with. It means nothing.
        let waited = self.wait(size, Duration::from_millis(limits::PUBLISH_WAIT_MS)).await;
        waited.map_err(|error| error.to_string())?;
        let state = self.newest_state().filter(|state| state.size == size);
        state.ok_or_else(|| PublishError::NotPublished.to_string())
    }

    /// As a follower, asks the leader for a checkpoint that ends with a state entry covering `size` leaves.
    ///
    /// # Errors
    /// The leader's reason, or why this node does not show its checkpoint.
    pub async fn fetch_state(&self, leader: NodeId, size: TreeSize) -> Result<(), String> {
        let request = parts(&PublishRequest { size: size.get(), state: true });
        let wait = Wait::Deadline(Duration::from_millis(limits::STATE_WAIT_MS));
        let consensus = &self.shared.consensus;
        let body = consensus.call(leader, Lane::Control, kind::PUBLISH, request, wait).await;
        let body = body.map_err(|error| error.to_string())?;
        let message = CheckpointMessage::decode(body).map_err(|error| error.to_string())?;
        self.take(&message.note).await
    }

    /// The newest published checkpoint whose last entry may be a state entry.
    pub fn newest_state(&self) -> Option<Arc<Published>> {
        self.shared.newest_state.lock().clone()
    }

    /// Whether clients ask for answers at present, here or on the leader.
    pub(crate) fn has_sorted_lately(&self) -> bool {
        self.shared.sorted.lock().is_some_and(|sorted| sorted.elapsed() < LATELY)
    }

    /// Whether they have asked since this node started.
    pub(crate) fn has_sorted(&self) -> bool {
        self.shared.sorted.lock().is_some()
    }

    pub(crate) fn is_sorting(&self) -> bool {
        self.shared.sorting.try_lock().is_err()
    }

    /// Where entries are sorted.
    pub(crate) fn background(&self) -> Arc<Background> {
        Arc::clone(&self.shared.background)
    }

    /// The leaves below a size sorted by key.
    ///
    /// # Errors
    /// They cannot be sorted.
    pub async fn sorted_at(&self, covered: TreeSize) -> Result<Sorted, String> {
        self.shared.sorted_at(covered).await
    }
}

impl Shared {
    async fn sorted_at(&self, covered: TreeSize) -> Result<Sorted, String> {
        let store = self.store.clone();
        if let Some(sorted) = store.sorter().kept_at(covered) {
            return Ok(sorted);
        }
        let sorting = Arc::clone(&self.sorting).lock_owned().await;
        let sort = blocking::io(move || {
            let _sorting = sorting;
            store.sorted_at(covered)
        });
        let sorted = self.background.run(sort).await.map_err(|error| error.to_string())?;
        let sorted =
            sorted.map_err(|error| format!("the ledger cannot be sorted by key: {error}"))?;
        *self.sorted.lock() = Some(tokio::time::Instant::now());
        Ok(sorted)
    }

    /// Whether the last of the first `size` leaves is a state entry, and whether it is what this node's own leaves give.
    ///
    /// # Errors
    /// The entry cannot be read.
    pub(super) async fn ending(&self, size: TreeSize) -> Result<Ending, String> {
        // Most tree heads end with an entry of a user.
        let Some(index) = size.last_index().filter(|_| self.store.system_size() >= size) else {
            return Ok(Ending::Entry);
        };
        let store = self.store.clone();
        let leaf = blocking::io(move || store.leaves(index, 1)).await;
        let leaf = leaf.map_err(|error| error.to_string())?;
        let Some(found) = leaf.first().and_then(|leaf| state_in(leaf, index)) else {
            return Ok(Ending::Entry);
        };
        let Ok(found) = found else {
            return Ok(Ending::OtherState);
        };
        // The first sort of a large ledger takes long, and goes on after this. No checkpoint waits for it.
        let own = tokio::time::timeout(SORT_WAIT, self.sorted_at(found.covered)).await;
        Ok(match own {
            Ok(Ok(own)) if own.state == found => Ending::OwnState,
            _ => Ending::OtherState,
        })
    }

    /// Keeps a shown checkpoint that may end with a state entry: those that follow do not.
    pub(super) fn keep_state(&self, published: &Published) {
        if self.store.system_size() != published.size {
            return;
        }
        let mut kept = self.newest_state.lock();
        let same = kept.as_ref().filter(|kept| kept.size == published.size);
        let mut published = published.clone();
        if let Some(note) = same.and_then(|kept| shown::merged(&published.note, &kept.note)) {
            published.note = note;
        }
        if kept.as_ref().is_none_or(|kept| kept.size <= published.size) {
            *kept = Some(Arc::new(published));
        }
    }
}

/// The state in a leaf, if it is a state entry.
pub fn state_in(
    leaf: &[u8],
    index: LeafIndex,
) -> Option<Result<State, scribe_proof::order::StateError>> {
    let leaf = Leaf::parse(leaf).ok()?;
    let is_state = leaf.system_kind() == Some(SystemKind::State);
    is_state.then(|| State::parse(leaf.body, index))
}
