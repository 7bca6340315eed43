//! The names in a key directory.

/// File with the last signed head.
pub const LAST_SIGNED_FILE: &str = "last-signed";
/// File with the ledger key.
pub const LEDGER_KEY_FILE: &str = "ledger.key";
/// File with the signer list with which the keys of a directory begin.
pub const SIGNERS_FILE: &str = "signers";
