//! Whether this node is in touch with the cluster: a leader with a majority, any other node with its leader.
//!
//! The Raft core names the last leader until the next election, so a node that is cut off would always seem well.

use std::ops::Deref as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::{Instant as _, ServerState};
use parking_lot::Mutex;

use super::ConsensusNode;

#[derive(Debug, Clone)]
pub(super) struct Contact {
    heard: Arc<Mutex<Instant>>,
    /// `None` until a leader is heard.
    committed: Arc<Mutex<Option<Committed>>>,
    /// After a longer silence, a node that is in touch would have seen an election.
    silence_max: Duration,
}

/// What leaders have said is committed, as log indexes.
#[derive(Debug, Clone, Copy)]
struct Committed {
    newest: u64,
    /// An index that was not applied here when it was heard, at `since`. The next one replaces it once it is applied.
    awaited: u64,
    since: Instant,
}

impl Contact {
    /// After the lease of `election_timeout_max`, a follower waits up to the same time again.
    pub(super) fn new(election_timeout_max: Duration) -> Self {
        Self {
            heard: Arc::new(Mutex::new(Instant::now())),
            committed: Arc::default(),
            silence_max: election_timeout_max * 2,
        }
    }

    pub(super) fn is_silent_since(&self, moment: Instant) -> bool {
        *self.heard.lock() <= moment
    }

    pub(super) fn heard(&self) {
        *self.heard.lock() = Instant::now();
    }
}

#[doc(hidden)]
impl ConsensusNode {
    /// Notes the commit index in a leader's message.
    pub(super) fn hear_committed(&self, index: u64) {
        let applied = self.applied_index();
        let mut committed = self.contact.committed.lock();
        *committed = Some(match *committed {
            Some(known) if known.awaited > applied => {
                Committed { newest: known.newest.max(index), ..known }
            }
            _ => Committed { newest: index, awaited: index, since: Instant::now() },
        });
    }

    /// Whether a leader has sent entries or a heartbeat since this node started.
    pub(crate) fn has_heard_leader(&self) -> bool {
        self.contact.committed.lock().is_some()
    }

    /// How many committed log entries this node knows of and has not applied, and for how long it has waited for one.
    pub(crate) fn lag(&self) -> (u64, Duration) {
        let applied = self.applied_index();
        let committed = *self.contact.committed.lock();
        match committed {
            Some(known) if known.awaited > applied => {
                (known.newest - applied, known.since.elapsed())
            }
            Some(known) => (known.newest.saturating_sub(applied), Duration::ZERO),
            None => (0, Duration::ZERO),
        }
    }

    fn applied_index(&self) -> u64 {
        self.store.applied().last_log_id.map_or(0, |id| id.index.0)
    }

    /// Whether this node is in touch with the cluster.
    ///
    /// # Errors
    /// Which side has been silent, and for how long.
    pub fn in_touch(&self) -> Result<(), String> {
        let metrics = self.core_metrics();
        let heard = self.contact.heard.lock().elapsed();
        let (who, silence) = match metrics.state {
            ServerState::Leader if self.voters().len() < 2 => return Ok(()),
            // No value: no majority has answered since the election. The voters may have stopped.
            ServerState::Leader => (
                "no majority of the voters has answered this leader",
                metrics.last_quorum_acked.map_or(heard, |at| at.deref().elapsed()),
            ),
            _ => ("no leader was heard", heard),
        };
        match silence > self.contact.silence_max {
            true => Err(format!("{who} for {} s", silence.as_secs())),
            false => Ok(()),
        }
    }
}
