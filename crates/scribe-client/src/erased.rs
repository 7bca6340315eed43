//! What proves that a version is erased.

use std::ops::Deref;

use scribe_proof::erasure::{Action, Ground};
pub use scribe_proof::included_erasure::IncludedErasure;
use scribe_proof::{Entry, Included};

/// A put that is in the ledger, and the entry that erases its value. Both are verified.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ErasedVersion {
    /// The put.
    pub entry: Included<Entry>,
    /// The entry that covers it.
    pub by: IncludedErasure,
}

impl ErasedVersion {
    /// Leaf index of the entry that covers it.
    #[must_use]
    pub fn erased_by(&self) -> u64 {
        self.by.entry.index().get()
    }

    /// The reason that this entry gives.
    #[must_use]
    pub fn ground(&self) -> Option<Ground> {
        match self.by.erasure.action {
            Action::Erase { ground, .. } => Some(ground),
            _ => None,
        }
    }

    /// Whether this entry records a loss, and no order to erase.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.ground() == Some(Ground::Lost)
    }

    pub(crate) fn words(&self) -> String {
        let (index, by) = (self.index(), self.erased_by());
        match self.is_lost() {
            true => format!("the value of entry {index} is lost, as entry {by} records"),
            false => format!("the value of entry {index} was erased by entry {by}"),
        }
    }
}

impl Deref for ErasedVersion {
    type Target = Included<Entry>;

    fn deref(&self) -> &Included<Entry> {
        &self.entry
    }
}
