//! Builds the HTTP client for nodes and witnesses, and classifies its failures. Callers decide whether to retry.

use std::path::PathBuf;
use std::time::Duration;

use scribe_proof::hash::Hash;

use crate::address::{http_builder, proxy_note, trusting};
pub use crate::transport_error::{SetupError, TransportError};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Whom an HTTP client connects to, and why it trusts them.
#[derive(Clone, Debug, Default)]
pub struct Trust<'a> {
    /// Whether a server has an `https` URL.
    pub encrypted: bool,
    /// The CAs to trust instead of the system's.
    pub ca_pem: Option<&'a [u8]>,
    /// Fingerprints of CAs. If there are any, no other CA counts.
    pub pins: Vec<Hash>,
    /// A Unix socket to connect to instead of the URL's host.
    pub socket: Option<PathBuf>,
    /// Whether no proxy may be used, whatever the environment says.
    pub direct: bool,
}

/// An HTTP client that sends each request once, and follows no redirect.
///
/// # Errors
/// The certificates are malformed, or the client cannot be built.
pub fn http_client(trust: Trust<'_>) -> Result<reqwest::Client, SetupError> {
    let Trust { encrypted, ca_pem, pins, socket, direct } = trust;
    let mut builder = http_builder(encrypted, ca_pem)?
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        // Notices a dead node while a watch or a bulk upload waits for it.
        .tcp_keepalive(Duration::from_secs(15))
        // A redirect could take a write to a server that the user did not name.
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("scribe-client/", env!("CARGO_PKG_VERSION")));
    if direct {
        builder = builder.no_proxy();
    }
    // The fingerprint was given for this node, the file perhaps for all.
    if !pins.is_empty() {
        let config = trusting(pins);
        builder = builder.tls_backend_preconfigured(
            config.map_err(|error| TransportError::Connect(with_causes(&error)))?,
        );
    }
    if let Some(socket) = socket {
        builder = builder.unix_socket(socket);
    }
    let client = builder.build();
    Ok(client.map_err(|error| TransportError::Connect(with_causes(&error)))?)
}

/// Why a request got no response.
pub fn transport(error: &reqwest::Error) -> TransportError {
    if error.is_connect() || error.is_builder() {
        match crate::tls::RejectedCertificate::behind(error) {
            Some(rejected) => TransportError::Certificate(rejected.reason),
            None => TransportError::Connect(
                with_causes(error) + &error.url().and_then(proxy_note).unwrap_or_default(),
            ),
        }
    } else {
        TransportError::Broken(with_causes(error))
    }
}

/// The error for a response that did not arrive within `timeout`.
pub fn timed_out(timeout: Duration) -> TransportError {
    TransportError::TimedOut { timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX) }
}

/// An error and its causes in one line; reqwest's own text leaves the causes out.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let next = error.to_string();
        if !text.ends_with(&next) {
            text.push_str(": ");
            text.push_str(&next);
        }
        cause = error.source();
    }
    text
}
