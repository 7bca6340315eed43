//! How far the ledger had certainly come when an operation began.

use crate::event::{Moment, OperationId};

/// A place that the ledger has reached, as in [`places`](crate::places), and the operation that showed it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) place: u64,
    pub(crate) by: Option<OperationId>,
}

/// The furthest place that returned operations have shown.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Floor {
    /// Shown before `at`: operations that begin and return at one moment overlap.
    before: Mark,
    now: Mark,
    at: Moment,
}

impl Floor {
    /// The furthest place shown before the moment `at`.
    pub(crate) fn at(&mut self, at: Moment) -> Mark {
        self.move_to(at);
        self.before
    }

    /// An operation returned at `at` and showed that the ledger had reached `place`.
    pub(crate) fn raise(&mut self, at: Moment, place: u64, by: OperationId) {
        self.move_to(at);
        if place > self.now.place {
            self.now = Mark { place, by: Some(by) };
        }
    }

    fn move_to(&mut self, at: Moment) {
        if at > self.at {
            self.before = self.now;
            self.at = at;
        }
    }
}
