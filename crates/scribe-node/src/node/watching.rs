//! Follows the puts and deletes of a ledger, for a program that embeds the node.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::LeafKind;

use super::{Entry, Node, ReadError};
use crate::consensus::Leadership;
use crate::world::blocking;

const PAGE_ENTRIES: usize = 256;
const PAGE_BYTES: usize = 64 * 1_024;
/// How often a watch without new entries checks that its node still runs and is connected.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The puts and deletes below a prefix, each once and in the order of the ledger. [`Node::watch`] makes one.
#[derive(Debug)]
pub struct Watch {
    node: Node,
    prefix: Bytes,
    /// The first entry that is not in `page`.
    next: LeafIndex,
    page: VecDeque<Entry>,
}

impl Node {
    /// Follows the keys that begin with `prefix`, from the entry `from` on. An empty prefix takes all keys.
    pub fn watch(&self, prefix: impl Into<Bytes>, from: LeafIndex) -> Watch {
        Watch { node: self.clone(), prefix: prefix.into(), next: from, page: VecDeque::new() }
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
            if *node.inner.leadership.borrow() == Leadership::Stopped {
                return Err(ReadError::Unavailable("the node has stopped".to_owned()));
            }
            match node.wait_size(from.tree_size(), CHECK_INTERVAL).await {
                Err(ReadError::BeyondTree { .. }) => {
                    node.connected().map_err(ReadError::Unavailable)?;
                }
                reached => break reached?,
            }
        }
        let read = move || node.inner.store.entries(from, PAGE_ENTRIES, PAGE_BYTES);
        let page = blocking::io(read).await?;
        let missing = || ReadError::Damaged(format!("the entry at index {from} cannot be read"));
        self.next = page.last().ok_or_else(missing)?.index.next();
        self.page = page.into();
        Ok(())
    }
}
