//! Why an evidence file is refused.

use alloc::string::String;
use alloc::vec::Vec;

use crate::answer::AnswerError;
use crate::filter::Rules;
use crate::index::TreeSize;
use crate::policy::PolicyError;
use crate::receipt::ReceiptError;

/// Why an evidence file is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
#[non_exhaustive]
pub struct EvidenceError {
    /// The line, from 1.
    pub line: u64,
    /// What is wrong with it.
    pub reason: Reason,
}

/// What is wrong with a line of an evidence file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Reason {
    /// It is malformed, missing or out of place.
    #[error("{0}")]
    Line(&'static str),
    /// The file is of a later format.
    #[error(
        "the evidence file has version {0}, which this verifier does not know; it needs a newer version of scribe"
    )]
    Version(u64),
    /// Its checkpoint and an earlier one are not proved to be of one ledger.
    #[error("the checkpoint of {0} entries is not consistent with the one of {1} before it")]
    Consistency(TreeSize, TreeSize),
    /// Its proof is not valid.
    #[error(transparent)]
    Proof(#[from] AnswerError),
    /// A signed result was made by later [rules](Rules).
    #[error(
        "the file's filter has rules {0}, this software knows rules up to {known}; it needs a newer version of scribe",
        known = Rules::V3 as u64
    )]
    Rules(u64),
    /// Too few of the policy's nodes have signed a result. That is no sign of a forgery. It has the names of the others.
    #[error("too few of the policy's nodes have signed this result; missing: {}", .0.join(", "))]
    TooFewSigners(Vec<String>),
    /// The checkpoint has the ledger's name, and no signature of a key that the policy knows for it. The file may be of another
    /// time, or forged.
    #[error("its checkpoint has no signature of a ledger key that you trust")]
    OtherLedgerKey,
}

impl From<ReceiptError> for Reason {
    fn from(error: ReceiptError) -> Reason {
        Reason::Proof(error.into())
    }
}

impl EvidenceError {
    pub(super) fn new(line: u64, reason: Reason) -> EvidenceError {
        let reason = match reason {
            // Its own message would suggest a newer version.
            Reason::Proof(AnswerError::Receipt(error @ ReceiptError::ExtraVersion { .. }))
                if !error.needs_newer_version() =>
            {
                AnswerError::Malformed("another kind of proof belongs here").into()
            }
            reason => reason,
        };
        EvidenceError { line, reason }
    }

    /// Of a file that ends after so many lines.
    pub(super) const fn cut_off(lines: u64) -> EvidenceError {
        EvidenceError {
            line: lines + 1,
            reason: Reason::Line("the file is cut off: its last line is missing"),
        }
    }

    /// Which step of the verification failed: those of [`AnswerError::step`], `consistency` or `evidence`.
    #[must_use]
    pub const fn step(&self) -> &'static str {
        match &self.reason {
            Reason::Line(_) | Reason::Version(_) | Reason::Rules(_) => "evidence",
            Reason::TooFewSigners(_) | Reason::OtherLedgerKey => "signature",
            Reason::Consistency(..) => "consistency",
            Reason::Proof(error) => error.step(),
        }
    }

    /// As [`ReceiptError::missing_cosignature`]. The lines after this one were not checked.
    #[must_use]
    pub const fn missing_cosignature(&self) -> Option<&PolicyError> {
        match &self.reason {
            Reason::Proof(AnswerError::Receipt(error)) => error.missing_cosignature(),
            _ => None,
        }
    }

    /// Whether the file is of a later format. That is no sign of a forgery.
    #[must_use]
    pub const fn needs_newer_version(&self) -> bool {
        match &self.reason {
            Reason::Version(_) | Reason::Rules(_) => true,
            Reason::Proof(error) => error.needs_newer_version(),
            _ => false,
        }
    }
}
