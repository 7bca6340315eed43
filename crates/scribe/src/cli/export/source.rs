//! The source of an export: a running node, or the directories of a stopped node. Checks nothing.

use std::sync::Arc;

use bytes::Bytes;
use scribe_audit::export::lines::entry_of_view;
use scribe_client::Client;
use scribe_client::wire::EntryView;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::tile::TilePath;
use scribe_proof::tree::Frontier;
use scribe_store::ledger::opening::ImportedEntry;

use super::super::output::{Exit, Failure};
use crate::limits;
use crate::node::{Entry, FormatLevel, Node, Published, ReadError};
use crate::observers::later;
use crate::observers::source::{self, SourceError, has_no_api};
use crate::world::blocking;

/// An entry, and the erasure that the source names for it.
pub(super) type Read = (ImportedEntry, Option<u64>);

#[derive(Debug, Clone)]
pub(super) enum Source {
    Server(Client),
    Directory(Node, Arc<Published>),
}

impl Source {
    /// A stopped node as the source. No checkpoint is kept on disk, so the node signs one over all its entries.
    pub(super) async fn of_directory(node: Node) -> Result<Source, Failure> {
        let size = node.base().applied_size();
        if size == TreeSize::EMPTY {
            return Err(Failure::user(
                "the ledger has no entries, so there is no checkpoint of it",
            ));
        }
        let published = node.base().publish(size).await.map_err(|error| {
            Failure::unexpected(format!("no checkpoint can be signed: {error}"))
                .hint("the ledger key and the node key are needed: --key-dir names their directory")
        })?;
        Ok(Source::Directory(node, published))
    }

    pub(super) async fn checkpoint(&self) -> Result<String, Failure> {
        match self {
            Source::Server(client) => {
                client.want_witnesses();
                Ok(client.checkpoint_text().await?)
            }
            Source::Directory(_, published) => Ok(published.note.clone()),
        }
    }

    pub(super) async fn level(&self) -> Result<FormatLevel, Failure> {
        match self {
            Source::Server(client) => served_level(client).await,
            Source::Directory(node, _) => Ok(node.base().format_level()),
        }
    }

    pub(super) async fn tile(&self, path: TilePath) -> Result<Bytes, Failure> {
        match self {
            Source::Server(client) => Ok(client.tile(&path).await?),
            Source::Directory(node, published) => {
                let (node, published) = (node.clone(), Arc::clone(published));
                let read = blocking::run(move || node.tile(&path, &published)).await;
                let tile = read.map_err(Failure::caused("reading stopped"))?.map_err(failed)?;
                Ok(tile.bytes)
            }
        }
    }

    /// Consecutive entries from index `from` on, below `end`; at least one.
    pub(super) async fn entries(&self, from: u64, end: u64) -> Result<Vec<Read>, Failure> {
        match self {
            // Published entries are applied: the node need not ask the leader.
            Source::Server(client) => served_entries(client, from, end, true).await,
            Source::Directory(node, _) => stored_entries(node, from, end).await,
        }
    }

    pub(super) async fn close(self) {
        if let Source::Directory(node, _) = self {
            node.shutdown().await;
        }
    }
}

/// As [`Source::entries`], from a running node.
pub(super) async fn served_entries(
    client: &Client,
    from: u64,
    end: u64,
    stale: bool,
) -> Result<Vec<Read>, Failure> {
    let views = source::entries(client, TreeSize::new(from), TreeSize::new(end), stale).await;
    let views = views.map_err(|error| match error {
        SourceError::Unanswered(error) => (*error).into(),
        SourceError::Wrong { reason, .. } => Failure::verification(reason),
        other => Failure::unexpected(other.to_string()),
    })?;
    let entry = |view: &EntryView| {
        entry_of_view(view)
            .map(|entry| (entry, view.erased_by))
            .map_err(|error| Failure::verification(format!("entry {}: {error}", view.index)))
    };
    views.iter().map(entry).collect()
}

/// As [`Source::entries`], from a stopped node.
pub(super) async fn stored_entries(node: &Node, from: u64, end: u64) -> Result<Vec<Read>, Failure> {
    let node = node.clone();
    entries_on_disk(from, end, move |from, limit, bytes| node.entries(from, limit, bytes)).await
}

/// As [`Source::entries`]. `read` blocks, and gets the most entries and bytes.
pub(super) async fn entries_on_disk(
    from: u64,
    end: u64,
    read: impl FnOnce(LeafIndex, usize, usize) -> Result<Vec<Entry>, ReadError> + Send + 'static,
) -> Result<Vec<Read>, Failure> {
    let limit = (end - from).min(limits::PAGE_LIMIT_MAX as u64) as usize;
    let entries = blocking::run(move || read(LeafIndex::new(from), limit, limits::PAGE_BYTES_MAX))
        .await
        .map_err(Failure::caused("reading stopped"))?
        .map_err(failed)?;
    if entries.is_empty() {
        return Err(Failure::unexpected(format!(
            "the ledger has no entries at or after index {from}"
        )));
    }
    let entries = entries.into_iter().map(|entry| {
        let erased_by = entry.erased_by.map(LeafIndex::get);
        (ImportedEntry { leaf: entry.leaf, private: entry.private }, erased_by)
    });
    Ok(entries.collect())
}

/// The receipts of the erase entries after the first `size` entries.
pub(super) async fn later_erasures(
    client: &Client,
    size: TreeSize,
) -> Result<Vec<String>, Failure> {
    let (mut receipts, mut next, mut length) = (Vec::new(), Some(size.get()), 0);
    while let Some(from) = next {
        let page = client.erasures(from).action("erase").send().await?;
        next = page.next.filter(|next| *next > from);
        for view in page.erasures.iter().filter(|view| ["in_force", "done"].contains(&&*view.state))
        {
            let text = client.erasure_receipt(view.index).await?.to_text();
            length += text.len();
            receipts.push(text);
            // They must fit into one line.
            if length > limits::BULK_LINE_LENGTH_MAX / 2 {
                return Err(Failure::unexpected(format!(
                    "more than {} erasures came during the export",
                    receipts.len()
                ))
                .hint("export again when they have ended"));
            }
        }
    }
    Ok(receipts)
}

/// The format level that a server names. Refuses one that this program could not export faithfully.
pub(super) async fn served_level(client: &Client) -> Result<FormatLevel, Failure> {
    let level = match client.ledger().await {
        Ok(ledger) => FormatLevel::new(ledger.format.level),
        // A static copy has no such route.
        Err(error) if has_no_api(&error) => FormatLevel::BASE,
        Err(error) => return Err(error.into()),
    };
    known_level(level)
}

pub(super) fn known_level(level: FormatLevel) -> Result<FormatLevel, Failure> {
    level.known().map_err(|newer| Failure::needs_newer(format!("the ledger {newer}")))
}

/// The failure of an export from a server, unless its cause is an entry of a later format.
pub(super) async fn or_newer(
    client: &Client,
    signed: &scribe_proof::Checkpoint,
    failure: Failure,
) -> Failure {
    if failure.exit != Exit::Verification {
        return failure;
    }
    let later = later::ask(client, Frontier::new(), &[signed]).await;
    later.map(|later| Failure::needs_newer(later.after(&failure.message))).unwrap_or(failure)
}

fn failed(error: crate::node::ReadError) -> Failure {
    match error {
        crate::node::ReadError::Damaged(_) => Failure::verification(error.to_string())
            .hint("`scribe repair` checks the directory of a stopped node"),
        other => Failure::unexpected(other.to_string()),
    }
}
