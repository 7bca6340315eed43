//! State of a [`super::ConsensusNode`]: checks that peers asked for, and the resync of a log that lost entries.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Shortest time between two checks that peers ask for.
const DOUBT_INTERVAL: Duration = Duration::from_secs(5);

/// When this node last checked a segment because a peer reported it damaged.
#[derive(Debug, Clone, Default)]
pub(crate) struct Doubts(Arc<Mutex<Option<Instant>>>);

impl Doubts {
    /// Whether a check is due. Then starts the interval again, so that peers cannot keep this disk busy.
    pub(crate) fn take_turn(&self) -> bool {
        let mut last = self.0.lock();
        let due = last.is_none_or(|last| last.elapsed() >= DOUBT_INTERVAL);
        if due {
            *last = Some(Instant::now());
        }
        due
    }
}

/// What this node must have acknowledged before it votes again.
#[derive(Debug, Clone, Copy)]
struct Goal {
    /// The term of the leader that set the goal.
    term: u64,
    /// The leader's last log index at that time, plus one.
    end: u64,
    /// Last log index that this node has acknowledged to that leader since, plus one.
    reached: u64,
}

#[derive(Debug, Clone, Copy)]
enum State {
    Whole,
    /// The log lost entries. The goal is set once a leader has answered.
    Lost(Option<Goal>),
}

/// Whether this node's log lacks entries that it acknowledged.
#[derive(Debug, Clone)]
pub(crate) struct Resync(Arc<Mutex<State>>);

impl Resync {
    pub(crate) fn new(restoring: bool) -> Self {
        let state = if restoring { State::Lost(None) } else { State::Whole };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Whether this node may neither vote nor lead.
    pub(crate) fn blocks(&self) -> bool {
        matches!(*self.0.lock(), State::Lost(_))
    }

    /// Sets the goal: the log of the leader of `term` ended before `end`.
    pub(crate) fn aim(&self, term: u64, end: u64) {
        // A leader's log only grows, so its first answer is enough. An older leader's answer is late.
        if let State::Lost(goal) = &mut *self.0.lock()
            && goal.is_none_or(|known| known.term < term)
        {
            *goal = Some(Goal { term, end, reached: 0 });
        }
    }

    /// Notes that everything before `end` is on this node's disk and acknowledged to the leader of `term`.
    pub(crate) fn acknowledged(&self, term: u64, end: u64) {
        if let State::Lost(Some(goal)) = &mut *self.0.lock()
            && goal.term == term
        {
            goal.reached = goal.reached.max(end);
        }
    }

    pub(crate) fn is_reached(&self) -> bool {
        matches!(*self.0.lock(), State::Lost(Some(goal)) if goal.reached >= goal.end)
    }

    pub(crate) fn done(&self) {
        *self.0.lock() = State::Whole;
    }
}
