//! Sockets between nodes: the operating system's, or turmoil's in the simulated world (feature `simulation`).

#[cfg(not(feature = "simulation"))]
pub use tokio::net::{TcpListener, TcpStream, lookup_host};
#[cfg(feature = "simulation")]
pub use turmoil::net::{TcpListener, TcpStream, lookup_host};

/// Whether an address that cannot be bound now may be bound later: another process ends, or the network comes up.
pub fn bind_may_pass(error: &std::io::Error) -> bool {
    !matches!(error.kind(), std::io::ErrorKind::PermissionDenied | std::io::ErrorKind::InvalidInput)
}
