//! Definitions that the ledger's own crates share. No release promises these names.

pub mod names;
pub mod schema;
pub mod witnessed;

use std::sync::Arc;

use bytes::Bytes;
use rustls::crypto::CryptoProvider;

use crate::wire::Principal;

/// 1,048,576 bytes.
pub const MIB: usize = 1_024 * 1_024;
/// The maximum size of the keys, metadata and values in one transaction, in bytes.
pub const TRANSACTION_BYTES_MAX: usize = 16 * MIB;
/// The maximum number of entries, versions or keys in one page of a listing.
pub const PAGE_LIMIT_MAX: usize = 1_000;
/// The hint for data in a format that is newer than this program.
pub const NEWER_HINT: &str = "install the version that the ledger's nodes run, or a later one";

/// Whether a name covers one key. A name that ends in `/` covers all keys below it, any other name only itself.
pub fn covers_key(name: &str, key: &[u8]) -> bool {
    match name.ends_with('/') {
        true => key.starts_with(name.as_bytes()),
        false => key == name.as_bytes(),
    }
}

/// Whether the principal may read this key.
pub fn may_read(principal: &Principal, key: &[u8]) -> bool {
    principal.read_all || principal.read.iter().any(|name| covers_key(name, key))
}

/// Whether the principal may write this key.
pub fn may_write(principal: &Principal, key: &[u8]) -> bool {
    principal.write_all || principal.write.iter().any(|name| covers_key(name, key))
}

/// The events of one request, in order.
#[derive(Debug)]
pub struct EventList {
    /// The request's body, unpacked.
    pub body: Bytes,
    /// Events that are not in the body as they are stored: OTLP records as JSON.
    pub made: Bytes,
    /// Start and end of each event. `made` counts as if it followed `body`.
    pub spans: Vec<(u32, u32)>,
}

impl EventList {
    /// The length of each event.
    pub fn lengths(&self) -> impl Iterator<Item = usize> {
        self.spans.iter().map(|(start, end)| (end - start) as usize)
    }

    /// Each event.
    pub fn iter(&self) -> impl Iterator<Item = Bytes> {
        self.spans.iter().map(|&(start, end)| {
            let (start, end, length) = (start as usize, end as usize, self.body.len());
            match start < length {
                true => self.body.slice(start..end),
                false => self.made.slice(start - length..end - length),
            }
        })
    }
}

/// The cryptography of every TLS configuration that we build. Decision 49 explains the choice.
#[allow(deprecated, reason = "only rustls 0.23.48 and later deprecate it, so `expect` would fail")]
pub fn tls_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Formats one metric for Prometheus. `labels` is empty or includes its braces; a name that ends in `_total` is a counter.
pub fn metric_text(name: &str, help: &str, labels: &str, value: impl std::fmt::Display) -> String {
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name}{labels} {value}\n")
}
