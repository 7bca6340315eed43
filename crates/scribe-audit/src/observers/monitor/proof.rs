//! Gets a consistency proof from a node, or computes one from a static copy's tiles.

use std::io;

use crate::observers::source::has_no_api;
use crate::world::blocking;
use scribe_client::code::ErrorCode;
use scribe_client::{Client, Error};
use scribe_proof::tile::{Tile, TilePath};
use scribe_proof::tree::{HashReader, TILE_WIDTH, root_at};
use scribe_proof::{
    Checkpoint, Hash, ProofError, ProveError, SignedCheckpoint, TreeSize, consistency,
};
use tokio::runtime::Handle;

/// Whether two signed checkpoints belong to one growing ledger.
#[derive(Debug)]
pub enum Consistency {
    /// A valid proof was found.
    Proved,
    /// The newer tree does not begin with the older one.
    Refuted {
        /// What is wrong.
        reason: String,
        /// Leads from the newer tree's real beginning to its root; empty for equal sizes.
        proof: Vec<Hash>,
    },
    /// No node has a valid proof, and one sent a wrong one. Names the node.
    Wrong(String),
    /// No node has a valid proof, and one refused to give any. The reason.
    Refused(String),
    /// No node could be asked. The reason.
    Unknown(String),
}

/// Why a node gave no proof.
enum NoProof {
    Refused(String),
    Unanswered(String),
}

/// Asks `clients` in this order for a proof, until one is valid.
pub async fn consistent(
    clients: &[&Client],
    one: &SignedCheckpoint,
    other: &SignedCheckpoint,
) -> Consistency {
    let (mut old, mut new) = (one.checkpoint(), other.checkpoint());
    if old.size > new.size {
        (old, new) = (new, old);
    }
    if old.size == new.size || old.size.is_empty() {
        return match consistency::verify(old.size, &old.root, new.size, &new.root, &[]) {
            Ok(()) => Consistency::Proved,
            Err(error) => Consistency::Refuted { reason: error.to_string(), proof: Vec::new() },
        };
    }
    let (mut wrong, mut refused, mut unknown) = (None, None, None);
    for client in clients {
        match proof(client, old, new).await {
            // Sizes and roots come from the signed checkpoints, only the hashes from the proof.
            Ok(hashes) => {
                match consistency::verify(old.size, &old.root, new.size, &new.root, &hashes) {
                    Ok(()) => return Consistency::Proved,
                    Err(error) => match other_beginning(client, old, new, &hashes, &error).await {
                        Some(found) => {
                            return Consistency::Refuted {
                                reason: format!(
                                    "its first {} entries have the root hash {found}, signed was {}",
                                    old.size, old.root
                                ),
                                proof: hashes,
                            };
                        }
                        None => {
                            wrong = wrong
                                .or(Some(format!("{} sent a wrong proof: {error}", client.url())));
                        }
                    },
                }
            }
            Err(NoProof::Refused(error)) => {
                refused = refused.or(Some(format!("{} says: {error}", client.url())));
            }
            Err(NoProof::Unanswered(error)) => {
                unknown = unknown.or(Some(format!("{}: {error}", client.url())));
            }
        }
    }
    let what = format!("a proof from tree size {} to {}", old.size, new.size);
    match (wrong, refused, unknown) {
        (Some(wrong), ..) => Consistency::Wrong(format!("no node gives {what}: {wrong}")),
        (_, Some(refused), _) => Consistency::Refused(format!("no node gives {what}: {refused}")),
        (_, _, Some(unknown)) => {
            Consistency::Unknown(format!("no node could be asked for {what}: {unknown}"))
        }
        _ => Consistency::Unknown(format!("there is no node to ask for {what}")),
    }
}

/// The root hash that the newer tree has at the older size, if it differs from the older root. Only this proves a fork:
/// a proof that does not lead to the newer root may have been changed on its way.
async fn other_beginning(
    client: &Client,
    old: &Checkpoint,
    new: &Checkpoint,
    hashes: &[Hash],
    error: &ProofError,
) -> Option<Hash> {
    let found = match error {
        ProofError::OldRoot { computed, .. } => *computed,
        // If the older root is a node of the newer tree, the proof leaves it out. The tiles have it.
        _ => {
            let (reader, size) = (TileReader::new(client, new.size), old.size);
            let read = blocking::run(move || root_at(&reader, size)).await;
            read.ok()?.ok()?
        }
    };
    let leads = consistency::verify(old.size, &found, new.size, &new.root, hashes);
    (found != old.root && leads.is_ok()).then_some(found)
}

async fn proof(client: &Client, old: &Checkpoint, new: &Checkpoint) -> Result<Vec<Hash>, NoProof> {
    match client.consistency(old.size, new.size).await {
        Ok(proof) => Ok(proof.hashes.into_iter().map(Hash::from).collect()),
        Err(error) if has_no_api(&error) => {
            let reader = TileReader::new(client, new.size);
            let (old, new) = (old.size, new.size);
            let proved = blocking::run(move || consistency::prove(&reader, old, new));
            match proved.await {
                Ok(Ok(hashes)) => Ok(hashes),
                Ok(Err(ProveError::Read(error))) => Err(NoProof::Unanswered(error.to_string())),
                Ok(Err(error)) => Err(NoProof::Unanswered(error.to_string())),
                Err(error) => Err(NoProof::Unanswered(error.to_string())),
            }
        }
        // The node understood and refused. The refusal of a proxy says nothing about the node.
        Err(Error::Server(problem))
            if problem.is_from_node()
                && (400..500).contains(&problem.status)
                && problem.error_code() != Some(ErrorCode::NoSuchPath) =>
        {
            Err(NoProof::Refused(problem.detail))
        }
        Err(error) => Err(NoProof::Unanswered(error.to_string())),
    }
}

/// The tree in the tiles of a node or static copy. Blocks: not for async workers.
pub(crate) struct TileReader {
    client: Client,
    size: TreeSize,
    runtime: Handle,
}

impl TileReader {
    pub(crate) fn new(client: &Client, size: TreeSize) -> TileReader {
        TileReader { client: client.clone(), size, runtime: Handle::current() }
    }
}

impl HashReader for TileReader {
    type Error = io::Error;

    fn read(&self, level: u8, start: u64, count: usize, out: &mut Vec<Hash>) -> io::Result<()> {
        let wrong = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
        let tile = Tile::at(level, start / TILE_WIDTH as u64, self.size)
            .ok_or_else(|| wrong(format!("a tree of {} entries has no such tile", self.size)))?;
        let path = TilePath::Hashes(tile);
        let bytes = self
            .runtime
            .block_on(self.client.tile(&path))
            .map_err(|error| wrong(format!("{path}: {error}")))?;
        let (hashes, rest) = bytes.as_chunks::<{ Hash::LENGTH }>();
        let first = (start - tile.start()) as usize;
        let wanted = hashes
            .get(first..first + count)
            .filter(|_| rest.is_empty() && hashes.len() == usize::from(tile.width()))
            .ok_or_else(|| wrong(format!("{path} has {} bytes", bytes.len())))?;
        out.extend(wanted.iter().map(|hash| Hash(*hash)));
        Ok(())
    }
}
