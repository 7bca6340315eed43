//! The names in a key directory.

/// File with the last signed head.
pub const LAST_SIGNED_FILE: &str = "last-signed";
/// File with the ledger key.
pub const LEDGER_KEY_FILE: &str = "ledger.key";
