//! Which keys a watch follows.

use scribe_proof::erasure::Keys;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WatchedKeys {
    All,
    /// Never empty.
    Prefix(Vec<u8>),
    One(Vec<u8>),
}

impl WatchedKeys {
    pub(crate) fn prefix(prefix: &[u8]) -> WatchedKeys {
        if prefix.is_empty() { WatchedKeys::All } else { WatchedKeys::Prefix(prefix.to_vec()) }
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        match self {
            WatchedKeys::All => true,
            WatchedKeys::Prefix(prefix) => key.starts_with(prefix),
            WatchedKeys::One(one) => key == one,
        }
    }

    pub(crate) fn range(&self) -> Keys {
        match self {
            WatchedKeys::All => Keys::prefix(b""),
            WatchedKeys::Prefix(prefix) => Keys::prefix(prefix),
            WatchedKeys::One(key) => Keys::one(key),
        }
    }
}
