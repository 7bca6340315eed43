//! Why a run ends early.

use std::fmt;

pub type Result<T> = std::result::Result<T, Trouble>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The product broke a promise: exit code 3.
    Violation(String),
    /// The violation that an acknowledged write is no longer at its index. The control must find this one.
    LostWrite(String),
    /// The machine or the harness failed, which says nothing about the product: exit code 2.
    Harness(String),
}

impl Trouble {
    /// The evidence, if the product broke a promise.
    pub fn evidence(&self) -> Option<&str> {
        match self {
            Trouble::Violation(text) | Trouble::LostWrite(text) => Some(text),
            Trouble::Harness(_) => None,
        }
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trouble::Violation(text) | Trouble::LostWrite(text) => write!(f, "VIOLATION: {text}"),
            Trouble::Harness(text) => write!(f, "the harness failed: {text}"),
        }
    }
}

pub fn violation<T>(text: impl Into<String>) -> Result<T> {
    Err(Trouble::Violation(text.into()))
}

pub fn harness<T>(text: impl Into<String>) -> Result<T> {
    Err(Trouble::Harness(text.into()))
}

impl From<std::io::Error> for Trouble {
    fn from(error: std::io::Error) -> Trouble {
        Trouble::Harness(error.to_string())
    }
}
