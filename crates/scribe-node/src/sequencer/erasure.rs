//! Erasure entries on their way into a frame. The leader validates them by the erasure entries before them.

use std::collections::BTreeSet;
use std::io;

use scribe_proof::erasure::{Action, Erasure, Ground};
use scribe_proof::index::LeafIndex;

use super::error::AppendError;
use super::submission::{Condition, Content, Unit};
use crate::access::rules::{NotAllowed, Writer};
use crate::ledger::erasures::{Broken, EntryContext};
use crate::ledger::level::Feature;
use crate::store::Store;

impl From<Broken> for AppendError {
    fn from(broken: Broken) -> Self {
        match broken {
            Broken::Forbidden(rule) => NotAllowed::forbidden(rule).into(),
            Broken::Held { hold, rule } => Self::Held { hold, rule },
            Broken::Invalid(rule) => Self::Invalid { rule, hint: None },
        }
    }
}

impl Unit {
    /// Whether it only deletes keys whose current values are erased. Each erased value allows that once, so no limit of
    /// a principal needs to stop it.
    pub(super) fn deletes_erased(&self, store: &Store) -> bool {
        self.operations.iter().all(|one| match (&one.content, one.condition) {
            (Content::Delete { .. }, Condition::Version(index)) => {
                store.with_erasures(|all| all.erased_by(&one.key, index).is_some()).unwrap_or(false)
            }
            _ => false,
        })
    }
}

/// Validates the erasure entries of a unit that would begin at leaf `first`.
pub(super) fn validate_erasures(
    unit: &Unit,
    store: &Store,
    first: LeafIndex,
    now_ms: u64,
) -> io::Result<Result<(), AppendError>> {
    let invalid = |rule: &dyn ToString| AppendError::Invalid { rule: rule.to_string(), hint: None };
    // Its author is empty, as the ledger's is.
    if unit.writer == Writer::Anyone {
        return Ok(Err(
            NotAllowed::forbidden("only an operator or a principal erases".to_owned()).into()
        ));
    }
    if store.applied().level < Feature::ERASURE.level {
        return Ok(Err(invalid(&"the ledger's format level has no erasure")));
    }
    if !are_independent(unit.erasures.iter().map(|planned| &planned.erasure)) {
        return Ok(Err(invalid(&"the entries of a transaction must not depend on each other")));
    }
    let author = unit.writer.author();
    store.with_erasures(|erasures| {
        unit.erasures.iter().try_for_each(|planned| {
            let erasure = &planned.erasure;
            erasure
                .check()
                .and_then(|()| erasure.check_at(first))
                .map_err(|rule| invalid(&rule))?;
            Ok(erasures.validate(
                erasure,
                &EntryContext { author: &author, now_ms, newest_ms: planned.newest_ms },
            )?)
        })
    })
}

/// Whether no entry changes how another one is validated. An audit validates them one after the other.
fn are_independent<'a>(mut erasures: impl ExactSizeIterator<Item = &'a Erasure>) -> bool {
    let mut closed = BTreeSet::new();
    let (mut erases, mut ends) = (false, false);
    erasures.len() == 1
        || erasures.all(|erasure| match erasure.action {
            Action::Erase { ground, .. } => {
                erases = true;
                let request = erasure.basis.filter(|_| ground != Ground::Retention);
                !ends && request.is_none_or(|request| closed.insert(request))
            }
            Action::End { of } => {
                ends = true;
                !erases && erasure.basis.is_none() && closed.insert(of)
            }
            _ => false,
        })
}
