//! The proof that this node, or its leader, was started from an older copy.
//!
//! Raft assumes that no node forgets a vote or an entry, and a restored snapshot breaks that assumption. A copy cannot see
//! the loss in its own files, so it needs proof from outside (decision 23). Silence proves nothing.
//!
//! There are two kinds of proof:
//!
//! - A peer names a committed frame that this node once had, and has lost.
//! - The archive or a witness has a history that this leader does not, and that is longer than its last agreed tree head.
//!
//! This file records them, and `restrictions.rs` says what the node may still do. A client that retries is faster than either
//! proof, so the first new leaf after a start is held until each source has been asked once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::ledger::system::NodeId;

/// The section of the manual that each message about a copy names.
pub(crate) const MANUAL: &str = "docs/cluster.md#restored-snapshots";

/// The progress of the first comparison with the members, the archive and the witnesses.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum FirstLook {
    /// The node is still starting. The entries that a start appends must not wait, but no new tree head is signed.
    Expected,
    /// New leaves and new tree heads wait.
    Running {
        /// Whether the start has appended entries, such as the announcement of a new key.
        has_start_entries: bool,
    },
    #[default]
    Ended,
}

/// A leader whose history contradicts this node's.
#[derive(Debug, Clone)]
pub(super) struct RejectedLeader {
    pub(super) leader: NodeId,
    pub(super) term: u64,
    pub(super) reason: String,
    /// When its last message arrived.
    pub(super) heard: Instant,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct OlderCopyState(Arc<State>);

#[derive(Debug, Default)]
struct State {
    /// A peer's proof that this node has lost entries.
    lost_entries: watch::Sender<Option<String>>,
    /// The proofs of a longer history, by the name of their source.
    longer_histories: Mutex<BTreeMap<String, String>>,
    /// Whether either of the two above has ever had a reason. It spares each write their locks.
    has_had_proof: AtomicBool,
    first_look: watch::Sender<FirstLook>,
    /// Whether the last append has said that its leader may append nothing new.
    is_leader_halted: AtomicBool,
    rejected_leader: Mutex<Option<RejectedLeader>>,
    /// The last alarm about each subject, so that a retry logs nothing.
    alarms: Mutex<BTreeMap<String, String>>,
}

impl OlderCopyState {
    /// Logs an error about a peer or a source, unless that was the last one about it.
    pub(crate) fn alarm(&self, subject: &str, text: &str) {
        let before = self.0.alarms.lock().insert(subject.to_owned(), text.to_owned());
        if before.as_deref() != Some(text) {
            tracing::error!("{text}");
        }
    }

    #[cfg(feature = "simulation")]
    pub(crate) fn any_alarm(&self) -> Option<String> {
        self.0.alarms.lock().values().next().cloned()
    }

    /// The first reason counts.
    pub(super) fn note_lost_entries(&self, reason: String) {
        self.0.has_had_proof.store(true, Ordering::Release);
        let is_first =
            |known: &mut Option<String>| known.is_none() && known.replace(reason.clone()).is_none();
        if self.0.lost_entries.send_if_modified(is_first) {
            self.alarm("this node", &reason);
        }
    }

    pub(super) fn lost_entries(&self) -> Option<String> {
        self.0
            .has_had_proof
            .load(Ordering::Acquire)
            .then(|| self.0.lost_entries.borrow().clone())?
    }

    pub(super) fn watch_lost_entries(&self) -> watch::Receiver<Option<String>> {
        self.0.lost_entries.subscribe()
    }

    pub(crate) fn note_longer_history(&self, source: &str, reason: String) {
        self.0.has_had_proof.store(true, Ordering::Release);
        self.alarm(source, &reason);
        self.0.longer_histories.lock().insert(source.to_owned(), reason);
    }

    pub(crate) fn note_agreement(&self, source: &str) {
        if self.0.longer_histories.lock().remove(source).is_some() {
            tracing::warn!("{source} now agrees with this node's log");
        }
    }

    pub(super) fn longer_history(&self) -> Option<String> {
        if !self.0.has_had_proof.load(Ordering::Acquire) {
            return None;
        }
        self.0.longer_histories.lock().values().next().cloned()
    }

    pub(super) fn note_leader(&self, is_halted: bool) {
        self.0.is_leader_halted.store(is_halted, Ordering::Relaxed);
    }

    pub(super) fn is_leader_halted(&self) -> bool {
        self.0.is_leader_halted.load(Ordering::Relaxed)
    }

    /// The last leader that this node has rejected.
    pub(super) fn rejected_leader(&self) -> MutexGuard<'_, Option<RejectedLeader>> {
        self.0.rejected_leader.lock()
    }

    pub(crate) fn first_look(&self) -> FirstLook {
        *self.0.first_look.borrow()
    }

    pub(crate) fn set_first_look(&self, progress: FirstLook) {
        self.0.first_look.send_replace(progress);
    }

    pub(crate) async fn first_look_ended(&self) {
        // `self` holds the sender.
        let _ = self.0.first_look.subscribe().wait_for(|now| *now == FirstLook::Ended).await;
    }
}
