//! `Scribe-In-Order`: no line of the upload is appended behind a refused one.

use http::{HeaderMap, HeaderValue};
use scribe_client::code::ErrorCode;

use crate::http::reply::error::ApiError;

#[derive(Clone)]
pub(super) enum Order {
    /// Each line succeeds or fails alone.
    Each,
    /// No line was refused so far.
    Kept,
    /// A line was refused. Each later one gets this error.
    Stopped(ApiError),
}

impl Order {
    pub(super) fn of(fields: &HeaderMap) -> Result<Order, ApiError> {
        match fields.get("scribe-in-order").map(HeaderValue::as_bytes) {
            None | Some(b"0") => Ok(Order::Each),
            Some(b"1") => Ok(Order::Kept),
            Some(found) => Err(ApiError::invalid_argument(format!(
                "Scribe-In-Order is 1 or 0, found `{}`",
                found.escape_ascii()
            ))),
        }
    }

    /// Takes the errors of the lines in their order. A line that was not tried gets the cause, so that its client retries
    /// it only together with the refused line.
    pub(super) fn note(&mut self, line: u64, error: &mut ApiError) {
        match (&*self, error.code()) {
            // These lines have their place in the ledger.
            (_, ErrorCode::NotPublished | ErrorCode::Erased) => {}
            (Order::Kept, _) => {
                let hint = format!("this is the error of line {line}; no line overtakes that one");
                *self = Order::Stopped(error.clone().hint(hint));
            }
            (Order::Stopped(cause), ErrorCode::Unavailable) => *error = cause.clone(),
            _ => {}
        }
    }
}
