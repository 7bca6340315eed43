//! Compares values within one process, without keeping them.

use std::hash::{BuildHasher as _, Hash, RandomState};
use std::sync::LazyLock;

/// A hash that only this process knows. It is never stored, and no writer of a log can aim at it.
pub(super) fn private_hash(value: impl Hash) -> u64 {
    static KEYS: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    KEYS.hash_one(value)
}
