//! What became of a write that returned an error.

use crate::code::ErrorCode;
use crate::error::{Error, VerificationError};
use crate::wire::{Outcome, Problem};

impl Problem {
    /// What became of the write, or of the line of an upload, that got this refusal; see [`Error::outcome`].
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match (self.error_code(), self.current_index) {
            // The first events of a stream's request are in the ledger.
            (Some(ErrorCode::IdempotencyMismatch), Some(_)) if self.first_outcome.is_none() => {
                Outcome::Unknown
            }
            (Some(ErrorCode::NotPublished), Some(_)) | (Some(ErrorCode::Erased), None) => {
                Outcome::Written
            }
            // With an index, `erased` has interrupted the events of a stream.
            (Some(ErrorCode::Erased), Some(_)) => Outcome::Unknown,
            // A node that is busy or broken has not looked up whether an earlier call used the idempotency key.
            _ if matches!(self.status, 408 | 429 | 500 | 502..) => Outcome::Unknown,
            _ => Outcome::NotWritten,
        }
    }
}

impl Error {
    /// What became of the put, delete, transaction or append that returned this error. It is unverified.
    ///
    /// Each line of an upload has [its own](Problem::outcome).
    ///
    /// ```no_run
    /// use scribe_client::{Client, Outcome};
    ///
    /// # async fn run(client: Client) {
    /// let put = client.put("orders/7", "paid");
    /// while let Err(error) = put.clone().send().await {
    ///     match error.outcome() {
    ///         Outcome::Written => return println!("done, at {:?}", error.index()),
    ///         Outcome::NotWritten => return println!("begin again: {error}"),
    ///         // Each clone has the same idempotency key.
    ///         _ => tokio::time::sleep(std::time::Duration::from_secs(1)).await,
    ///     }
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self {
            Error::OutcomeUnknown { .. } => Outcome::Unknown,
            Error::Erased(_) => Outcome::Written,
            Error::Verification(error) => match **error {
                VerificationError::UnknownLedger { .. } => Outcome::NotWritten,
                _ => Outcome::Unknown,
            },
            // This call wrote nothing. But it may be the retry of one that did, and no node has looked up its key.
            Error::Transport(_) | Error::UnexpectedAnswer(_) | Error::Pin(_) => Outcome::Unknown,
            Error::Server(problem) => problem.outcome(),
            Error::InvalidArgument(_) => Outcome::NotWritten,
        }
    }

    /// With [`Outcome::Written`]: the index of the write's last entry, if the node told it. For [`Error::Erased`], the
    /// index of the erased entry. After `idempotency_mismatch`, that of the first request with the key.
    #[must_use]
    pub fn index(&self) -> Option<u64> {
        match self {
            Error::Server(problem)
                if [Some(problem.outcome()), problem.first_outcome]
                    .contains(&Some(Outcome::Written)) =>
            {
                problem.current_index
            }
            Error::Erased(erased) => Some(erased.entry.index().get()),
            _ => None,
        }
    }

    /// The key with which to repeat the write, after [`Error::OutcomeUnknown`] and after `not_published`.
    /// A clone of the request has the same key, after any error.
    #[must_use]
    pub fn idempotency_key(&self) -> Option<&str> {
        match self {
            Error::OutcomeUnknown { idempotency_key, .. } => idempotency_key.as_deref(),
            Error::Server(problem) => problem.idempotency_key.as_deref(),
            _ => None,
        }
    }
}
