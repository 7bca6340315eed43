//! Any two checkpoints, from any node at any time, are consistent.
//!
//! Checkpoints of one size have one root, and each has the root of the tree over the entries, once their leaf hashes
//! are known. Prefixes of one tree are consistent, so no pair needs a proof. Signatures are not checked here.

use crate::event::Moment;
use crate::heads::{Against, Fork, Heads};
use crate::violation::Invariant::{Checkpoints as Promise, Roots};
use crate::violation::Violation;

use super::{Check, broken};

/// A head contradicts another one, or the tree. Unless all heads involved are signed, the nodes' states differ.
pub(crate) fn forked(at: Moment, fork: &Fork) -> Violation {
    let Fork { size, shown, against } = fork;
    let (signed, other) = match against {
        Against::Head(other) => (shown.signed && other.signed, other.text(*size)),
        Against::Tree(root) => {
            (shown.signed, format!("the entries told of have root {root} at tree size {size}"))
        }
    };
    let promise = if signed { Promise } else { Roots };
    broken(promise, at, format!("{}; but {other}", shown.text(*size)))
}

pub(crate) fn finish(at: Moment, heads: &Heads, ledger_size: u64) -> Check {
    if let Some((size, shown)) = heads.beyond()
        && size > ledger_size
    {
        let promise = if shown.signed { Promise } else { Roots };
        let evidence =
            format!("{}; but no ledger has more than {ledger_size} entries", shown.text(size));
        return Err(broken(promise, at, evidence));
    }
    Ok(())
}
