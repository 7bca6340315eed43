//! Merges cosignatures that come after a checkpoint was published. A majority is enough to publish, but a policy may
//! ask for more, and a late cosignature still reveals a node whose directories were replaced by older ones.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::StreamExt as _;
use scribe_proof::checkpoint::SignedCheckpoint;
use scribe_proof::cosignature;
use scribe_proof::hash::Hash;
use scribe_proof::index::TreeSize;
use scribe_proof::note::Signature;
use tokio::time::Instant;

use super::agree::{self, Asked, Asks};
use super::{Published, Shared};
use crate::backoff::Backoff;
use crate::consensus::{Leadership, NodeId};
use crate::world::task::spawn;

/// Pauses before voters without a cosignature are asked again, while the checkpoint is the newest.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));

/// Asks the `missing` voters again and adds late cosignatures, while the checkpoint is the newest and this node
/// leads.
async fn collect(
    shared: Arc<Shared>,
    size: TreeSize,
    root: Hash,
    mut asked: Asked,
    mut missing: Vec<NodeId>,
    agreed_at: Instant,
) {
    let mut backoff = BACKOFF;
    loop {
        while let Some((id, answer)) = asked.next().await {
            match answer {
                Ok(found) if found.root == root => {
                    if agreed_at.elapsed() <= shared.late_voters.wait(id) {
                        shared.late_voters.note(id, false);
                    }
                    let added = match found.signature {
                        Some(signature) => shared.add(size, root, id, signature).await,
                        None => false,
                    };
                    if !added {
                        tracing::debug!(node = id, %size, "a late cosignature was not added");
                    }
                }
                // A node with a wrong tree stops when it applies the agreed tree head.
                Ok(found) => {
                    tracing::error!(node = id, %size, root = %found.root, "a voter has another root hash");
                }
                Err(reason) => {
                    tracing::debug!(node = id, %size, reason, "a voter did not cosign yet");
                    missing.push(id);
                }
            }
        }
        if missing.is_empty() {
            return;
        }
        if shared.is_over(size, backoff.next_pause()).await {
            return;
        }
        let voters = shared.consensus.voters();
        missing.retain(|id| voters.contains(id));
        asked = agree::ask(&shared.consensus, missing.drain(..), size, Asks::TreeHead);
    }
}

impl Shared {
    /// Starts [`collect`], and ends the task that collects for an earlier request.
    pub(super) fn start_collecting(
        self: &Arc<Self>,
        size: TreeSize,
        root: Hash,
        asked: Asked,
        missing: Vec<NodeId>,
        agreed_at: Instant,
    ) {
        let task = spawn(collect(Arc::clone(self), size, root, asked, missing, agreed_at));
        if let Some(former) = self.collecting.lock().replace(task.abort_handle()) {
            former.abort();
        }
    }

    /// If the voters are no longer `seen`, asks those that have not cosigned the newest checkpoint. A promotion appends
    /// no leaf, so a quiet ledger would otherwise not satisfy its own new policy.
    pub(super) async fn ask_new_voters(self: &Arc<Self>, seen: &mut Vec<NodeId>) {
        let voters = Vec::from_iter(self.consensus.voters());
        let Some(newest) = self.newest.borrow().clone().filter(|_| voters != *seen) else { return };
        let known = self.node_keys(self.key_entries().await);
        let (Ok(known), Ok(signed)) = (known, SignedCheckpoint::parse(&newest.note)) else {
            return;
        };
        let has_signed = |key| signed.note().signatures.iter().any(|line| line.is_by(key));
        let is_lacking = |id: &NodeId| {
            !self.is_this_node(*id) && known.get(id).is_some_and(|key| !has_signed(key))
        };
        let asked = agree::ask(
            &self.consensus,
            voters.iter().copied().filter(is_lacking),
            newest.size,
            Asks::TreeHead,
        );
        if !asked.is_empty() {
            self.start_collecting(newest.size, newest.root, asked, Vec::new(), Instant::now());
        }
        *seen = voters;
    }

    /// Waits for `pause`. Returns `true` as soon as this checkpoint is not the newest, or this node does not lead.
    async fn is_over(&self, size: TreeSize, pause: Duration) -> bool {
        let mut newest = self.newest.subscribe();
        let mut leadership = self.consensus.leadership();
        let replaced =
            newest.wait_for(|newest| newest.as_ref().is_none_or(|newest| newest.size != size));
        let left = leadership.wait_for(|now| !matches!(now, Leadership::Leading { .. }));
        tokio::select! {
            _ = replaced => true,
            _ = left => true,
            () = tokio::time::sleep(pause) => false,
        }
    }

    /// Adds a cosignature that verifies under the node's announced key, and sends the result to the other nodes.
    async fn add(&self, size: TreeSize, root: Hash, id: NodeId, signature: Signature) -> bool {
        let known = match self.node_keys(self.key_entries().await) {
            Ok(known) => known,
            Err(error) => {
                tracing::warn!(%error, "the keys of the nodes cannot be read");
                return false;
            }
        };
        let Some(key) = known.get(&id) else {
            return false;
        };
        let newest = self.newest.borrow().clone();
        let Some(shown) = newest.filter(|shown| shown.size == size && shown.root == root) else {
            return false;
        };
        let Ok(mut signed) = SignedCheckpoint::parse(&shown.note) else {
            return false;
        };
        let good = cosignature::verify(&signed.note().text, key, &signature).is_ok()
            && signed.add_signature(signature).is_ok();
        if good {
            let note = signed.to_text();
            self.tell(&note);
            self.show(Published { size, root, note });
        }
        good
    }
}
