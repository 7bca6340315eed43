//! The idempotency keys that an import derives from its lines.
//!
//! A node recognizes these keys by their exact form, so that an erasure can remove them. The texts are frozen, because a
//! retry may come from another release.

use scribe_proof::Hash;

/// The key of an imported line with this hash, after `count` equal lines.
pub fn import_line(hash: &[u8; 32], count: u64) -> String {
    format!("import-{}-{count}", first_half(hash))
}

/// The key under which an imported line is appended again, to stay above the version at `index`.
pub fn import_line_after(key: &str, index: u64) -> String {
    format!("{key}-after-{index}")
}

/// The key that marks an import as begun. An erasure must remove it whole, so that the importer can set it again.
pub fn import_mark(name_hash: &[u8; 32]) -> String {
    format!("import-{}-begun", first_half(name_hash))
}

/// The first 16 bytes, in hexadecimal.
fn first_half(hash: &[u8; 32]) -> String {
    Hash(*hash).to_hex()[..32].to_owned()
}
