//! The promises, one file each, with an early check of what is known so far and a final check against the whole
//! ledger. An early violation is never a false alarm: it contradicts something that was already told.

pub(crate) mod acknowledged;
pub(crate) mod answers;
pub(crate) mod bytes;
pub(crate) mod checkpoints;
pub(crate) mod conditions;
pub(crate) mod linearizable;
pub(crate) mod order;
pub(crate) mod refused;
pub(crate) mod roots;
pub(crate) mod segments;
pub(crate) mod watch;

use crate::event::Moment;
use crate::violation::{Invariant, Violation};

pub(crate) type Check = Result<(), Violation>;

pub(crate) fn broken(invariant: Invariant, at: Moment, evidence: impl Into<String>) -> Violation {
    Violation { invariant, at, evidence: evidence.into() }
}
