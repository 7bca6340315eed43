//! An erasure entry with the proof that the ledger has it.

use crate::erasure::{Erasure, ErasureError};
use crate::leaf::{LeafKind, SystemKind};
use crate::receipt::{Entry, Included, Receipt};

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
    /// The entry is not an erasure entry, or is malformed.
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
