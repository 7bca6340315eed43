//! Why a conversion stopped.

use std::fmt::{self, Display};
use std::io;

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// What went wrong, where, and what to do next.
#[derive(Debug)]
pub struct Error {
    /// Decides the exit code.
    pub kind: ErrorKind,
    /// The place, the rule, the value found, the value allowed.
    pub message: String,
    /// The next step.
    pub hint: Option<String>,
    /// `None` unless the input could not be decompressed or decoded.
    pub(crate) text_fault: Option<TextFault>,
}

/// Why the bytes of an input cannot be turned into text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TextFault {
    /// The compressed data is cut off or damaged.
    BrokenGzip,
    /// The input ends inside a character, so it is either cut off or in another encoding.
    PartialCharacter,
    /// The input is in another encoding.
    OtherEncoding,
}

/// The cause of an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The input or an option breaks a rule.
    Input,
    /// The input does not match its own hashes.
    Verification,
    /// A file cannot be read or written.
    Io(io::ErrorKind),
}

impl Error {
    pub(crate) fn input(message: impl Into<String>) -> Error {
        Error { kind: ErrorKind::Input, message: message.into(), hint: None, text_fault: None }
    }

    pub(crate) fn verification(message: impl Into<String>) -> Error {
        Error { kind: ErrorKind::Verification, ..Error::input(message) }
    }

    pub(crate) fn io(action: &str, error: &io::Error) -> Error {
        Error {
            kind: ErrorKind::Io(error.kind()),
            ..Error::input(format!("cannot {action}: {error}"))
        }
    }

    pub(crate) fn read(error: io::Error) -> Error {
        // A fault that `input` found has its own words.
        error.downcast().unwrap_or_else(|error| Error::io("read", &error))
    }

    pub(crate) fn scratch(error: io::Error) -> Error {
        Error::io("use a temporary file", &error)
            .hint("TMPDIR names a directory with room for the output")
    }

    pub(crate) fn hint(self, hint: impl Into<String>) -> Error {
        Error { hint: Some(hint.into()), ..self }
    }

    pub(crate) fn because_of(self, fault: TextFault) -> Error {
        Error { text_fault: Some(fault), ..self }
    }

    /// Whether the input may be readable in another encoding. The hint then says how to specify one.
    pub fn may_have_other_encoding(&self) -> bool {
        matches!(self.text_fault, Some(TextFault::PartialCharacter | TextFault::OtherEncoding))
    }

    pub(crate) fn at(self, place: impl Display) -> Error {
        Error { message: format!("{place}: {}", self.message), ..self }
    }

    pub(crate) fn line(self, number: u64) -> Error {
        self.at(format_args!("line {number}"))
    }
}

impl Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
