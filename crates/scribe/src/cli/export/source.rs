//! The source of an export of tiles: a running node, or the directories of a stopped node. Checks nothing.

use std::sync::Arc;

use bytes::Bytes;
use scribe_client::Client;
use scribe_proof::index::TreeSize;
use scribe_proof::tile::TilePath;
use scribe_proof::tree::Frontier;

use super::super::output::{Exit, Failure};
use super::super::transfer::Carried;
use crate::limits;
use crate::node::{FormatLevel, Node, Published};
use crate::observers::later;
use crate::observers::monitor::proof::has_no_api;

#[derive(Debug, Clone)]
pub(super) enum Source {
    Server(Client),
    Directory(Node, Arc<Published>),
}

impl Source {
    /// A stopped node as the source. No checkpoint is kept on disk, so the node signs one over all its entries.
    pub(super) async fn of_directory(node: Node) -> Result<Source, Failure> {
        let size = node.applied_size();
        if size == TreeSize::EMPTY {
            return Err(Failure::user(
                "the ledger has no entries, so there is no checkpoint of it",
            ));
        }
        let published = node.publish(size).await.map_err(|error| {
            Failure::unexpected(format!("no checkpoint can be signed: {error}"))
                .hint("the ledger key and the node key are needed: --key-dir names their directory")
        })?;
        Ok(Source::Directory(node, published))
    }

    pub(super) async fn checkpoint(&self) -> Result<String, Failure> {
        match self {
            Source::Server(client) => Ok(client.checkpoint_text().await?),
            Source::Directory(_, published) => Ok(published.note.clone()),
        }
    }

    pub(super) async fn level(&self) -> Result<FormatLevel, Failure> {
        match self {
            Source::Server(client) => served_level(client).await,
            Source::Directory(node, _) => Ok(node.format_level()),
        }
    }

    pub(super) async fn tile(&self, path: TilePath) -> Result<Bytes, Failure> {
        match self {
            Source::Server(client) => Ok(client.tile(&path).await?),
            Source::Directory(node, published) => {
                let (node, published) = (node.clone(), Arc::clone(published));
                let read = tokio::task::spawn_blocking(move || node.tile(&path, &published)).await;
                let tile = read
                    .map_err(|error| Failure::unexpected(format!("reading stopped: {error}")))?
                    .map_err(failed)?;
                Ok(tile.bytes)
            }
        }
    }

    /// 1 to `limit` consecutive entries with their openings, from index `from` on.
    pub(super) async fn entries(
        &self,
        from: u64,
        limit: u64,
    ) -> Result<Vec<(u64, Carried)>, Failure> {
        let entries = match self {
            Source::Server(client) => {
                // Published entries are applied: the node need not ask the leader.
                let page = client.entries(from).limit(limit).raw().stale().send().await?;
                let carried = page.entries.iter().map(|view| {
                    let carried = Carried::from_view(view).map_err(|error| {
                        Failure::verification(format!("entry {}: {error}", view.index))
                    })?;
                    Ok((view.index, carried))
                });
                carried.collect::<Result<Vec<_>, Failure>>()?
            }
            Source::Directory(node, _) => {
                let (node, from) = (node.clone(), scribe_proof::LeafIndex::new(from));
                let limit = limit as usize;
                let read = tokio::task::spawn_blocking(move || {
                    node.entries(from, limit, limits::PAGE_BYTES_MAX)
                });
                let entries = read
                    .await
                    .map_err(|error| Failure::unexpected(format!("reading stopped: {error}")))?
                    .map_err(failed)?;
                entries
                    .into_iter()
                    .map(|entry| {
                        let carried = Carried { leaf: entry.leaf, private: entry.private };
                        (entry.index.get(), carried)
                    })
                    .collect()
            }
        };
        if entries.is_empty() {
            return Err(Failure::unexpected(format!(
                "the ledger has no entries from index {from} on"
            )));
        }
        Ok(entries)
    }

    pub(super) async fn close(self) {
        if let Source::Directory(node, _) = self {
            node.shutdown().await;
        }
    }
}

/// The format level that a server names. Refuses one that this program could not export faithfully.
pub(super) async fn served_level(client: &Client) -> Result<FormatLevel, Failure> {
    let level = match client.ledger_with_format().await {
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
