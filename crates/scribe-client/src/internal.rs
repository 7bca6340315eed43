//! Definitions that the ledger's own crates share. No release promises these names.

use std::sync::Arc;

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

/// The cryptography of every TLS configuration that we build. Decision 49 explains the choice.
#[allow(deprecated, reason = "only rustls 0.23.48 and later deprecate it, so `expect` would fail")]
pub fn tls_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
