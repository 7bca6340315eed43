//! What became of a write that returned an error.

use crate::error::{Error, VerificationError};
use crate::wire::Outcome;

impl Error {
    /// What became of the put, delete, transaction or append that returned this error. It is unverified.
    ///
    /// Each line of an upload has [its own](crate::wire::Problem::outcome).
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
