//! The entries that the ledger writes about itself.

use std::io;

use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::Leaf;

use super::view::Store;
use crate::limits;

/// A system entry.
#[derive(Debug, Clone, Copy)]
pub struct SystemEntry<'a> {
    /// Its leaf index.
    pub index: LeafIndex,
    /// Its time, in milliseconds since 1970-01-01 UTC.
    pub timestamp_ms: u64,
    /// Its kind, a [`scribe_proof::leaf::SystemKind`].
    pub subtype: u16,
    /// Its body.
    pub body: &'a [u8],
}

/// Calls `visit` with every system entry from index `since` on, newest first, until it returns `true`. State entries are
/// left out. If an entry is damaged, the error is of kind `InvalidData`.
pub fn system_entries(
    store: &Store,
    since: LeafIndex,
    mut visit: impl FnMut(&SystemEntry<'_>) -> bool,
) -> io::Result<()> {
    let mut below = store.applied().tree_size;
    loop {
        let page = store.history_since(b"", since, below, limits::PAGE_LIMIT_DEFAULT)?;
        let Some(oldest) = page.last() else {
            return Ok(());
        };
        below = TreeSize::new(oldest.index.get());
        for version in &page {
            if version.index < since {
                return Ok(());
            }
            let entry = store.entry_of(version)?;
            let Ok(leaf) = Leaf::parse(&entry.leaf) else {
                continue;
            };
            let found = SystemEntry {
                index: version.index,
                timestamp_ms: leaf.timestamp_ms,
                subtype: leaf.subtype,
                body: leaf.body,
            };
            if visit(&found) {
                return Ok(());
            }
        }
    }
}
