//! Follows the puts and deletes of a ledger.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use scribe_proof::erasure::Keys;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;

use crate::consensus::Leadership;
use crate::node::{Entry, Node, ReadError};
use crate::store::view::selecting::backlog::Backlog;
use crate::world::blocking;

const PAGE_ENTRIES: u64 = 256;
/// What a client that does not read keeps in memory.
const PAGE_BYTES: usize = 64 * 1_024;
/// How often a watch without new entries checks that its node still runs and is connected.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Reads the pages of one watch.
#[derive(Debug, Clone)]
pub struct WatchPages(Option<Arc<Mutex<Backlog>>>);

impl WatchPages {
    /// For these keys; with `None`, for all entries.
    pub fn new(keys: Option<Keys>) -> Self {
        Self(keys.map(|keys| Arc::new(Mutex::new(Backlog::new(keys)))))
    }

    /// Some entries from `from` on among the first `size`. May leave out those that do not concern the keys. Blocks.
    ///
    /// # Errors
    /// An entry cannot be read.
    pub fn read(
        &self,
        node: &Node,
        from: LeafIndex,
        size: TreeSize,
    ) -> Result<Vec<Entry>, ReadError> {
        let mut limit = size.get().saturating_sub(from.get()).min(PAGE_ENTRIES) as usize;
        let found = self
            .0
            .as_ref()
            .map(|backlog| backlog.lock().page(&node.base().store, from, size, limit, PAGE_BYTES));
        if let Some(page) = found.transpose()?.flatten() {
            return Ok(page);
        }
        loop {
            match node.entries(from, limit, PAGE_BYTES) {
                // The entries before the damage are still delivered.
                Err(ReadError::Damaged(_)) if limit > 1 => limit /= 2,
                page => return page,
            }
        }
    }
}

/// The puts and deletes under a prefix, each once and in the order of the ledger. [`Node::watch`] makes one.
#[derive(Debug)]
pub struct Watch {
    node: Node,
    prefix: Bytes,
    /// The first entry that is not in `page`.
    next: LeafIndex,
    page: VecDeque<Entry>,
    pages: WatchPages,
}

impl Node {
    /// Follows the keys that begin with `prefix`, from the entry `from` on. An empty prefix takes all keys.
    pub fn watch(&self, prefix: impl Into<Bytes>, from: LeafIndex) -> Watch {
        let prefix: Bytes = prefix.into();
        let pages = WatchPages::new((!prefix.is_empty()).then(|| Keys::prefix(&prefix)));
        Watch { node: self.clone(), prefix, next: from, page: VecDeque::new(), pages }
    }
}

impl Watch {
    /// Waits for the next entry. A call that is cancelled or fails loses no entry.
    ///
    /// # Errors
    /// [`ReadError::Unavailable`] if the node has stopped, or is cut off from the others. Or an entry cannot be read.
    pub async fn next_entry(&mut self) -> Result<Entry, ReadError> {
        loop {
            let Some(entry) = self.page.front() else {
                self.read_page().await?;
                continue;
            };
            let leaf = entry.parsed()?;
            let is_wanted = leaf.kind != LeafKind::System && leaf.key.starts_with(&self.prefix);
            let wanted = is_wanted.then(|| entry.clone().with_value()).transpose()?;
            self.page.pop_front();
            if let Some(entry) = wanted {
                return Ok(entry);
            }
        }
    }

    async fn read_page(&mut self) -> Result<(), ReadError> {
        let (node, from) = (self.node.clone(), self.next);
        loop {
            if *node.base().leadership.borrow() == Leadership::Stopped {
                return Err(ReadError::Unavailable("the node has stopped".to_owned()));
            }
            match node.base().wait_size(from.tree_size(), CHECK_INTERVAL).await {
                Err(ReadError::BeyondTree { .. }) => {
                    node.connected().map_err(ReadError::Unavailable)?;
                }
                reached => break reached?,
            }
        }
        let pages = self.pages.clone();
        let page =
            blocking::io(move || Ok(pages.read(&node, from, node.base().applied_size()))).await??;
        let missing = || ReadError::Damaged(format!("the entry at index {from} cannot be read"));
        self.next = page.last().ok_or_else(missing)?.index.next();
        self.page = page.into();
        Ok(())
    }
}
