//! The checkpoints of an evidence file. All are of one ledger, and each has a proof under it.

use alloc::string::String;

use super::error::Reason;
use super::line::without_checkpoint;
use crate::checkpoint::SignedCheckpoint;
use crate::consistency;
use crate::hash::Hash;
use crate::policy::{Checked, PolicyReport, Trust};
use crate::receipt::ReceiptError;

#[derive(Debug)]
pub(super) struct Checkpoints {
    under: Option<Under>,
    pub(super) largest: Option<SignedCheckpoint>,
}

/// The checkpoint of the next proofs.
#[derive(Debug)]
pub(super) struct Under {
    note: String,
    pub(super) signed: SignedCheckpoint,
    pub(super) report: PolicyReport,
    is_used: bool,
}

impl Checkpoints {
    pub(super) const NONE: Checkpoints = Checkpoints { under: None, largest: None };

    /// The checkpoint of the proof that is being read.
    pub(super) fn for_proof(&mut self) -> Result<&Under, Reason> {
        let under =
            self.under.as_mut().ok_or(Reason::Line("no checkpoint is before this proof"))?;
        under.is_used = true;
        Ok(under)
    }

    pub(super) fn expect_used(&self) -> Result<(), Reason> {
        let is_used = self.under.as_ref().is_none_or(|under| under.is_used);
        is_used.then_some(()).ok_or(Reason::Line("the checkpoint before it has no proof"))
    }

    pub(super) fn add(
        &mut self,
        trust: &dyn Trust,
        note: &str,
        proof: &[Hash],
    ) -> Result<(), Reason> {
        self.expect_used()?;
        let signed = SignedCheckpoint::parse(note).map_err(ReceiptError::Checkpoint)?;
        let report = trust.evaluate(&signed).map_err(ReceiptError::untrusted)?;
        let (new, largest) =
            (signed.checkpoint(), self.largest.as_ref().unwrap_or(&signed).checkpoint());
        if self.under.as_ref().is_some_and(|under| under.signed.checkpoint().size == new.size) {
            return Err(Reason::Line("the checkpoint before it has the same size"));
        }
        let (small, large) = if new.size < largest.size { (new, largest) } else { (largest, new) };
        // A policy may name several ledgers.
        if new.origin != largest.origin
            || consistency::verify(small.size, &small.root, large.size, &large.root, proof).is_err()
        {
            return Err(Reason::Consistency(new.size, largest.size));
        }
        if new.size > largest.size || self.largest.is_none() {
            self.largest = Some(signed.clone());
        }
        self.under = Some(Under { note: note.into(), signed, report, is_used: false });
        Ok(())
    }
}

impl Under {
    pub(super) fn trust(&self) -> Checked<'_> {
        Checked { signed: &self.signed, report: &self.report }
    }

    /// The whole file of a proof.
    pub(super) fn complete(&self, proof: &str) -> Result<String, Reason> {
        match proof.ends_with("\n\n") && without_checkpoint(proof).len() == proof.len() {
            true => Ok([proof, &self.note].concat()),
            false => Err(Reason::Line("its proof does not end with the first empty line")),
        }
    }
}
