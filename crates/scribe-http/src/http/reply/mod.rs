//! Replies: bodies, headers and errors.

pub(crate) mod body;
pub(crate) mod error;
pub(crate) mod headers;
pub(crate) mod progress;
