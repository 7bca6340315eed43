//! The error of a read that finds no damage, and may work later.

use std::error::Error;
use std::io;

use scribe_protocol::wire::NotReady;
pub(crate) use scribe_protocol::wire::NotReadyCause as Cause;

#[derive(Debug, thiserror::Error)]
#[error("{0}{1}")]
struct NotReadyError(NotReady, String);

/// A client gets 503 for it, and the publisher tries again. `more` follows the words of the cause.
pub(crate) fn error(cause: Cause, more: &str) -> io::Error {
    // The kind is kept when an error is wrapped with its context.
    let error = NotReadyError(NotReady::new(cause), more.to_owned());
    io::Error::new(io::ErrorKind::HostUnreachable, error)
}

/// What a read waits for, if its error is such a one or wraps one.
pub fn cause_of(error: &(dyn Error + 'static)) -> Option<NotReady> {
    match (error.downcast_ref::<NotReadyError>(), error.downcast_ref::<io::Error>()) {
        (Some(NotReadyError(work, _)), _) => Some(work.clone()),
        // The `source` of an I/O error skips the error that it wraps.
        (_, Some(wrapper)) => cause_of(wrapper.get_ref()?),
        _ => cause_of(error.source()?),
    }
}
