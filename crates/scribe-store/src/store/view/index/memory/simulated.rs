//! Key indexes that survive the restart of a simulated node.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;

use super::MemoryIndex;

static KEPT: RwLock<BTreeMap<std::path::PathBuf, MemoryIndex>> = RwLock::new(BTreeMap::new());

impl MemoryIndex {
    /// Gives a data directory an empty index that outlives its stores, as the database does. Without one, each start
    /// would read all evicted segments.
    pub fn keep_for(directory: &std::path::Path) {
        KEPT.write().insert(directory.to_owned(), Self::default());
    }

    pub(crate) fn kept_for(directory: &std::path::Path) -> Self {
        let state = KEPT.read().get(directory).map(|kept| Arc::clone(&kept.state));
        Self { state: state.unwrap_or_default() }
    }
}
