//! The error of a read that finds no damage, and may work later.

use std::io;

use scribe_protocol::wire::NotReady;
pub(crate) use scribe_protocol::wire::NotReadyCause as Cause;

/// A client gets 503 for it, and the publisher tries again. `more` follows the words of the cause.
pub(crate) fn error(cause: Cause, more: &str) -> io::Error {
    // The kind is kept when an error is wrapped with its context.
    io::Error::new(io::ErrorKind::HostUnreachable, format!("{}{more}", NotReady::new(cause)))
}
