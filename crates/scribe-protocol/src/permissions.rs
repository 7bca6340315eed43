//! Which keys a principal's permissions cover.

use crate::wire::Principal;

/// Whether a name covers one key. A name that ends in `/` covers all keys under it, any other name only itself.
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
