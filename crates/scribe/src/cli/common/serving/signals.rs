//! The signals that stop a server, or make it reload its certificates.

use std::future::Future;

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::cli::output::Failure;

/// Resolves at the next SIGINT or SIGTERM; both are caught from now on.
pub(crate) fn stop_signal() -> Result<impl Future<Output = ()>, Failure> {
    let mut interrupt = signal(SignalKind::interrupt()).map_err(unavailable)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(unavailable)?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

/// SIGHUP; it is caught from now on.
pub(crate) fn hangup_signal() -> Result<Signal, Failure> {
    signal(SignalKind::hangup()).map_err(unavailable)
}

fn unavailable(error: std::io::Error) -> Failure {
    Failure::unexpected(format!("cannot listen for signals: {error}"))
}
