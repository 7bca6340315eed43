//! What proves that a version is erased.

use std::ops::Deref;

use scribe_proof::erasure::{Action, Erasure, ErasureError, Ground};
use scribe_proof::{Entry, Included, LeafKind, Receipt, SystemKind};

/// An erasure entry that is in the ledger.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct IncludedErasure {
    /// Its entry, with the checkpoint it was verified against.
    pub entry: Included<Entry>,
    /// What the entry says.
    pub erasure: Erasure,
    /// Keep it: it proves the same to anyone, offline.
    pub receipt: Receipt,
}

impl IncludedErasure {
    /// Reads `entry`, which [`Receipt::verify`] made from `receipt`.
    ///
    /// # Errors
    /// It is no erasure entry, or breaks a rule of the format.
    pub fn new(entry: Included<Entry>, receipt: Receipt) -> Result<IncludedErasure, ErasureError> {
        if entry.system_kind != Some(SystemKind::Erasure) {
            return Err(ErasureError::OtherKind);
        }
        let erasure = Erasure::parse(&entry.key, &entry.body)?;
        erasure.check_at(entry.index())?;
        Ok(IncludedErasure { entry, erasure, receipt })
    }

    /// Whether it erases the value of this entry of the same ledger.
    #[must_use]
    pub fn covers(&self, entry: &Included<Entry>) -> bool {
        entry.kind == LeafKind::Put
            && entry.origin() == self.entry.origin()
            && self.erasure.covers_put(&entry.key, entry.index())
    }
}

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
