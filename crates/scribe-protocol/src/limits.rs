//! Limits that nodes enforce and senders must respect.

/// 1,048,576 bytes.
pub const MIB: usize = 1_024 * 1_024;
/// The maximum size of the keys, metadata and values in one transaction, in bytes.
pub const TRANSACTION_BYTES_MAX: usize = 16 * MIB;
/// The maximum number of entries, versions or keys in one page of a listing.
pub const PAGE_LIMIT_MAX: usize = 1_000;
/// How long a node remembers an idempotency key, in ledger time (24 hours).
pub const IDEMPOTENCY_WINDOW_MS: u64 = 24 * 60 * 60 * 1_000;

/// The hint for data in a format that is newer than this program.
pub const NEWER_HINT: &str = "install the version that the ledger's nodes run, or a later one";
