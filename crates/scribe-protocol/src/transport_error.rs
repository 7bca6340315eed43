//! Why an HTTP request cannot be prepared, or gets no response.

/// Why an address or an HTTP client cannot be used. Nothing was sent.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// The URL or the certificates are malformed.
    #[error("{0}")]
    Invalid(String),
    /// The HTTP client cannot be built.
    #[error("{0}")]
    Transport(#[from] TransportError),
}

/// Why no answer came.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransportError {
    /// No connection; nothing was sent.
    #[error("cannot reach the node: {0}")]
    Connect(String),
    /// The node's certificate is not trusted; nothing was sent.
    #[error("cannot reach the node: its certificate is not trusted: {0}")]
    Certificate(String),
    /// The connection broke after the request was begun.
    #[error("the connection to the node broke: {0}")]
    Broken(String),
    /// No answer in time.
    #[error("the node was reached, but did not respond within {timeout_ms} ms")]
    TimedOut {
        /// How long was waited.
        timeout_ms: u64,
    },
}

impl TransportError {
    /// Whether the node's certificate was rejected because it is that of a CA.
    #[doc(hidden)]
    #[must_use]
    pub fn is_ca_certificate(&self) -> bool {
        matches!(self, TransportError::Certificate(cause) if crate::tls::is_ca_used_as_server(cause))
    }
}
