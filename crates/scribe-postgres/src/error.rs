//! The error of all commands, by what the caller can do about it.

use std::fmt;

use scribe_client::ErrorCode;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// What kind of failure it was.
#[derive(Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// An argument, a permission or a setting is wrong. A retry fails again.
    Input,
    /// The database is unreachable or busy. A retry may succeed.
    Passing,
    /// A proof failed.
    Verification,
    /// A request to the ledger failed.
    Ledger(Box<scribe_client::Error>),
    /// Something else failed.
    Other,
}

/// Why a command failed.
#[derive(Debug)]
#[non_exhaustive]
pub struct Error {
    /// What the caller can do about it.
    pub kind: ErrorKind,
    /// The rule, the value found and the value allowed.
    pub message: String,
    /// A next step.
    pub hint: Option<String>,
    /// The SQLSTATE, if PostgreSQL refused.
    pub(crate) state: String,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Error {
        Error { kind, message: message.into(), hint: None, state: String::new() }
    }

    pub(crate) fn input(message: impl Into<String>) -> Error {
        Error::new(ErrorKind::Input, message)
    }

    pub(crate) fn passing(message: impl Into<String>) -> Error {
        Error::new(ErrorKind::Passing, message)
    }

    pub(crate) fn other(message: impl fmt::Display) -> Error {
        Error::new(ErrorKind::Other, message.to_string())
    }

    /// The server broke a rule of its protocol.
    pub(crate) fn protocol(found: impl fmt::Display) -> Error {
        Error::other(format!("cannot understand the database: {found}"))
    }

    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Error {
        self.hint = Some(hint.into());
        self
    }

    pub(crate) fn ledger_code(&self) -> Option<ErrorCode> {
        match &self.kind {
            ErrorKind::Ledger(error) => error.code(),
            _ => None,
        }
    }

    pub(crate) fn is_erased(&self) -> bool {
        let ErrorKind::Ledger(error) = &self.kind else { return false };
        // The response to a HEAD has no code.
        matches!(**error, scribe_client::Error::Erased(_))
            || error.problem().is_some_and(|problem| problem.status == 410)
    }

    /// Whether a connector should start over from the ledger's position.
    pub(crate) fn may_pass(&self) -> bool {
        let ErrorKind::Ledger(error) = &self.kind else {
            return matches!(self.kind, ErrorKind::Passing);
        };
        error.is_retryable()
            // The retry of a write that arrived, and was erased before its response did.
            || self.is_erased()
            || matches!(**error, scribe_client::Error::OutcomeUnknown { .. })
            || error.code() == Some(ErrorCode::ConditionFailed)
            || error.problem().is_some_and(|problem| problem.status >= 500)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

impl From<scribe_client::Error> for Error {
    fn from(error: scribe_client::Error) -> Error {
        let message = format!("the ledger: {error}");
        Error::new(ErrorKind::Ledger(Box::new(error)), message)
    }
}

impl From<scribe_client::VerificationError> for Error {
    fn from(error: scribe_client::VerificationError) -> Error {
        scribe_client::Error::from(error).into()
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Error {
        Error::passing(match error.kind() {
            std::io::ErrorKind::UnexpectedEof => "the database closed the connection".to_owned(),
            _ => format!("the connection to the database broke: {error}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_erased_write_passes_and_a_missing_permission_does_not() {
        let refusal = |status: u16, code: &str| {
            let problem = serde_json::json!({"type": "", "title": "", "status": status, "code": code, "detail": ""});
            Error::from(scribe_client::Error::Server(serde_json::from_value(problem).unwrap()))
        };
        assert!(refusal(410, "erased").may_pass());
        assert!(!refusal(403, "forbidden").may_pass());
    }
}
