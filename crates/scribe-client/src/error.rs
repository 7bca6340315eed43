//! Errors, by what the caller can do about them.

use crate::code::ErrorCode;
use crate::erased::ErasedVersion;
use crate::transport::SetupError;
pub use crate::transport::TransportError;
use crate::wire::Problem;
use scribe_proof::evidence::EvidenceError;
use scribe_proof::{AnswerError, LeafKind, PolicyError, ProofError, ReceiptError};

/// Why a call failed. After a write, [`Error::outcome`] says what became of it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The node could not be reached, did not answer, or the connection broke. Nothing was written.
    #[error("{0}")]
    Transport(#[from] TransportError),
    /// The node refused; see [`Error::code`]. With `not_published`, the write is in the ledger all the same.
    #[error("{}: {}{}", .0.code, .0.detail, hint(.0))]
    Server(Box<Problem>),
    /// The answer failed verification. Do not use it, and keep the error: it may be evidence.
    #[error("verification failed: {}", .0.reason())]
    Verification(#[from] Box<VerificationError>),
    /// The write may or may not have been appended. Sending it again is safe only with this idempotency key; without
    /// one, read the key's history first.
    #[error("outcome unknown: {last}")]
    OutcomeUnknown {
        /// The key of all attempts.
        idempotency_key: Option<String>,
        /// The last attempt's error.
        last: Box<Error>,
    },
    /// The answer breaks the API's contract: it is from another service or a newer node.
    #[error("unexpected answer: {0}")]
    UnexpectedAnswer(String),
    /// An argument was refused before anything was sent.
    #[error("{0}")]
    InvalidArgument(String),
    /// The last verified checkpoint could not be read or stored.
    #[error("cannot read or store the last checkpoint: {0}")]
    Pin(#[source] std::io::Error),
    /// The version is in the ledger, and an entry erased its value. Both are verified. A [`Client`](crate::Client)
    /// verifies nothing, and returns [`Error::Server`] with the code `erased` instead.
    #[error("{}", .0.words())]
    Erased(Box<ErasedVersion>),
}

fn hint(problem: &Problem) -> String {
    problem.hint.as_deref().map(|hint| format!("; hint: {hint}")).unwrap_or_default()
}

impl Error {
    /// The node's code, if it refused with one this version knows.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Error::Server(problem) => problem.error_code(),
            _ => None,
        }
    }

    /// What the node said, if it refused.
    #[must_use]
    pub fn problem(&self) -> Option<&Problem> {
        match self {
            Error::Server(problem) => Some(problem),
            _ => None,
        }
    }

    /// Whether the node says that this does not exist, or was deleted. A bare status 404 may come from a wrong URL.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self.code(), Some(ErrorCode::NotFound | ErrorCode::Deleted))
    }

    /// Whether the same read may succeed later: no node answered, or it was busy.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Error::Transport(error) => !matches!(error, TransportError::Certificate(_)),
            Error::Server(problem) => problem.is_retryable(),
            _ => false,
        }
    }
}

impl VerificationError {
    /// The unmet quorum, if the ledger has signed and only cosignatures are missing. A witness may be unreachable, or
    /// it may refuse a fork.
    #[must_use]
    pub fn missing_cosignature(&self) -> Option<&PolicyError> {
        match self {
            Self::Receipt(error) | Self::Answer(AnswerError::Receipt(error)) => {
                error.missing_cosignature()
            }
            Self::Evidence(error) => error.missing_cosignature(),
            Self::Checkpoint(error) if error.is_unmet_quorum() => Some(error),
            _ => None,
        }
    }

    fn reason(&self) -> String {
        match self.missing_cosignature() {
            Some(short @ PolicyError::TooFewListed { .. }) => short.to_string(),
            Some(quorum) => format!("a cosignature is missing: {quorum}"),
            None => self.to_string(),
        }
    }

    /// Which step of the verification failed. All clients use these names.
    #[must_use]
    pub fn step(&self) -> &'static str {
        match self {
            VerificationError::Receipt(error) => error.step(),
            VerificationError::Answer(error) => error.step(),
            VerificationError::Evidence(error) => error.step(),
            VerificationError::Checkpoint(PolicyError::UnknownOrigin { .. }) => "origin",
            VerificationError::Checkpoint(_) => "signature",
            VerificationError::UnknownLedger { .. } => "origin",
            VerificationError::OtherIndex { .. } => "key",
            VerificationError::NotAPut { .. } => "value",
            VerificationError::NotAsSent { .. } | VerificationError::NotNew { .. } => "sent",
            VerificationError::PinOutsidePolicy { .. } => "trust",
            VerificationError::OtherLedger { .. }
            | VerificationError::Inconsistent { .. }
            | VerificationError::Recovered { .. } => "consistency",
            VerificationError::NotAskedFor { .. } => "question",
            VerificationError::Stale { .. } => "stale",
            VerificationError::LeftOut { .. } => "complete",
            VerificationError::NotErased { .. } => "erasure",
        }
    }

    /// Whether the proof is of a later format. That is no sign of a forgery, and no proof either.
    #[must_use]
    pub fn needs_newer_version(&self) -> bool {
        match self {
            VerificationError::Receipt(error) => error.needs_newer_version(),
            VerificationError::Answer(error) => error.needs_newer_version(),
            VerificationError::Evidence(error) => error.needs_newer_version(),
            _ => false,
        }
    }
}

impl From<SetupError> for Error {
    fn from(error: SetupError) -> Error {
        match error {
            SetupError::Invalid(text) => Error::InvalidArgument(text),
            SetupError::Transport(error) => Error::Transport(error),
        }
    }
}

impl From<VerificationError> for Error {
    fn from(error: VerificationError) -> Error {
        Error::Verification(Box::new(error))
    }
}

/// Why verification failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum VerificationError {
    /// The receipt, its key or its value is wrong.
    #[error(transparent)]
    Receipt(#[from] ReceiptError),
    /// The answer about a key, or about many, does not hold.
    #[error(transparent)]
    Answer(#[from] AnswerError),
    /// The evidence of a search is not valid.
    #[error(transparent)]
    Evidence(#[from] EvidenceError),
    /// The checkpoint's signatures do not satisfy the policy.
    #[error("checkpoint: {0}")]
    Checkpoint(#[from] PolicyError),
    /// The receipt is for another version than the one asked for.
    #[error("the receipt is for index {found}, index {expected} was asked for")]
    OtherIndex {
        /// The index found.
        found: u64,
        /// The index asked for.
        expected: u64,
    },
    /// The entry is not a put.
    #[error("the entry at index {index} is a {kind:?}, not a value")]
    NotAPut {
        /// Its index.
        index: u64,
        /// What it is.
        kind: LeafKind,
    },
    /// The appended entry differs from the one sent.
    #[error("the appended entry has another {what} than the one sent")]
    NotAsSent {
        /// The part that differs.
        what: &'static str,
    },
    /// The checkpoint belongs to another ledger than the remembered one.
    #[error("the checkpoint is of {found:?}, the remembered one of {pinned:?}")]
    OtherLedger {
        /// The origin found.
        found: String,
        /// The origin remembered.
        pinned: String,
    },
    /// The remembered checkpoint is of a ledger that the policy does not name.
    #[error("the remembered checkpoint is of {pinned:?}, the policy names no such ledger")]
    PinOutsidePolicy {
        /// The origin remembered.
        pinned: String,
    },
    /// No proof shows that the checkpoint is consistent with the remembered one. Both are signed: if no node can prove
    /// it, together they are evidence that the ledger forked.
    #[error("the checkpoint is not consistent with the remembered one: {source}")]
    Inconsistent {
        /// The remembered checkpoint, a signed note.
        pinned_note: String,
        /// The checkpoint found, a signed note.
        found_note: String,
        /// What does not hold.
        source: ProofError,
    },
    /// As [`Self::Inconsistent`], and the ledger's owner admits that it continues from a copy with fewer entries.
    #[error(
        "the ledger was recovered at {size} entries, and you saw {seen}; hint: keep a copy of the pin file, replace it \
         with the file `.archived` beside it (without one, remove it), and resend later writes"
    )]
    #[non_exhaustive]
    Recovered {
        /// The entries of that copy.
        size: u64,
        /// The entries of the remembered checkpoint.
        seen: u64,
        /// The remembered checkpoint, a signed note.
        pinned_note: String,
        /// The checkpoint found, a signed note.
        found_note: String,
    },
    /// The node names no trusted key as its ledger's. It was sent no write.
    #[error("the node's ledger {origin:?} has no key that is trusted; it was sent no write")]
    #[non_exhaustive]
    UnknownLedger {
        /// The name that the node gives.
        origin: String,
    },
    /// The entry is in the ledger, but the call asked for something else.
    #[error("the node sent entry {index}, which was not asked for: {why}")]
    #[non_exhaustive]
    NotAskedFor {
        /// Its index.
        index: u64,
        /// What does not fit.
        why: &'static str,
    },
    /// The answer is true, but older than what the client knows.
    #[error("the answer is as of {as_of} entries, and the ledger has {known} or more")]
    #[non_exhaustive]
    Stale {
        /// The size that the answer speaks of.
        as_of: u64,
        /// How many entries the client knew of.
        known: u64,
    },
    /// The node names an entry as the write that was in the ledger before the write.
    #[error(
        "the node names entry {index} as the write, and the ledger had {known} entries before it"
    )]
    #[non_exhaustive]
    NotNew {
        /// The entry's index.
        index: u64,
        /// How many entries came before the write.
        known: u64,
    },
    /// The node passed over an entry, and no proof shows that it is one of the ledger's own.
    #[error("the node left entry {index} out")]
    #[non_exhaustive]
    LeftOut {
        /// Its index.
        index: u64,
    },
    /// The node calls a value erased, and does not prove it. The value may be lost, or withheld.
    #[error("the node says that entry {index} is erased, but {why}")]
    #[non_exhaustive]
    NotErased {
        /// Its index.
        index: u64,
        /// What the node's proof lacks.
        why: &'static str,
    },
}
