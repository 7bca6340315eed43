//! Reads the entries of a remote ledger in order, from a node or a static copy. Audit, monitor and export use it.
//!
//! The source may lie. Each page is consecutive and not empty; the caller compares it with a signed root.

use scribe_client::verify::{check_entry, check_erased_entry};
use scribe_client::wire::bytes::from_base64;
use scribe_client::wire::{EntryView, Kind};
use scribe_client::{Client, Error, ErrorCode};
use scribe_proof::tile::{Tile, TilePath, parse_bundle};
use scribe_proof::tree::TILE_WIDTH;
use scribe_proof::{Hash, Metadata, TreeSize, leaf_hash};

use crate::ledger::batch::PrivateRecord;
use crate::limits;

/// Why a source gave no page.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SourceError {
    /// The server did not answer, or refused.
    #[error(transparent)]
    Unanswered(Box<Error>),
    /// The server lacks entries that it should have.
    #[error("the node sent no entries starting at index {from}, of {size}")]
    Empty {
        /// The first entry that was asked for.
        from: TreeSize,
        /// The end of the entries that were asked for.
        size: TreeSize,
    },
    /// The response breaks a rule at this entry.
    #[error("{reason}")]
    Wrong {
        /// The leaf index.
        index: u64,
        /// The rule, and what was found.
        reason: String,
    },
}

impl From<Error> for SourceError {
    fn from(error: Error) -> Self {
        Self::Unanswered(Box::new(error))
    }
}

/// Whether the token may not read values: then leaves are there all the same.
pub(crate) fn shows_no_values(error: &Error) -> bool {
    error.code() == Some(ErrorCode::Forbidden)
}

/// Whether the response comes from a server of plain files.
pub fn has_no_api(error: &Error) -> bool {
    match error {
        Error::UnexpectedAnswer(_) => true,
        Error::Server(problem) => problem.status == 404 && !problem.is_from_node(),
        _ => false,
    }
}

/// Whole entries from index `from` on, below `size`. With `stale`, the node does not wait for a read barrier.
///
/// # Errors
/// No response, no entry, or a gap.
pub async fn entries(
    client: &Client,
    from: TreeSize,
    size: TreeSize,
    stale: bool,
) -> Result<Vec<EntryView>, SourceError> {
    let limit = (size.get() - from.get()).min(limits::PAGE_LIMIT_MAX as u64);
    let request = client.entries(from.get()).limit(limit).raw();
    let request = if stale { request.stale() } else { request };
    let mut entries = request.send().await?.entries;
    entries.truncate(limit as usize);
    if let Some((index, view)) =
        (from.get()..).zip(&entries).find(|(index, view)| view.index != *index)
    {
        let reason = format!(
            "entries follow each other without gaps: found index {}, expected {index}",
            view.index
        );
        return Err(SourceError::Wrong { index, reason });
    }
    match entries.is_empty() {
        true => Err(SourceError::Empty { from, size }),
        false => Ok(entries),
    }
}

/// The leaves from index `from` to the end of their bundle, in the tree of `size` leaves.
pub(crate) async fn leaves(
    client: &Client,
    from: TreeSize,
    size: TreeSize,
) -> Result<Vec<Vec<u8>>, SourceError> {
    let wrong = |reason| SourceError::Wrong { index: from.get(), reason };
    let tile = Tile::at(0, from.get() / TILE_WIDTH as u64, size).filter(|_| from < size);
    let tile = tile.ok_or_else(|| wrong(format!("there is no entry {from}")))?;
    let path = TilePath::Entries(tile);
    let bytes = client.tile(&path).await?;
    let leaves =
        parse_bundle(&bytes, tile.width()).map_err(|error| wrong(format!("{path}: {error}")))?;
    let skip = (from.get() - tile.start()) as usize;
    Ok(leaves.into_iter().skip(skip).map(<[u8]>::to_vec).collect())
}

/// Consecutive entries, at least one.
#[derive(Debug)]
pub(crate) enum Page {
    Whole(Vec<EntryView>),
    /// Without values.
    Leaves(Vec<Vec<u8>>),
}

/// A leaf whose hash was computed, and whose value was checked if the page has it.
#[derive(Debug)]
pub(crate) struct Hashed {
    pub(crate) leaf: Vec<u8>,
    pub(crate) hash: Hash,
    pub(crate) value_length: u64,
    /// A put without its value. The caller must find an erasure that covers it.
    pub(crate) is_missing: bool,
    /// The word of the source.
    pub(crate) erased_by: Option<u64>,
}

/// An entry that differs from its leaf.
#[derive(Debug)]
pub(crate) struct WrongEntry {
    pub(crate) index: u64,
    pub(crate) key: Vec<u8>,
    pub(crate) reason: String,
}

impl Page {
    /// The next whole entries. After an error that `takes_leaves`, the next leaves.
    pub(crate) async fn read(
        client: &Client,
        from: TreeSize,
        size: TreeSize,
        takes_leaves: fn(&Error) -> bool,
    ) -> Result<Page, SourceError> {
        // The node has applied what its checkpoint covers: it need not ask the leader.
        match entries(client, from, size, true).await {
            Err(SourceError::Unanswered(error)) if takes_leaves(&error) => {
                leaves(client, from, size).await.map(Page::Leaves)
            }
            found => found.map(Page::Whole),
        }
    }

    pub(crate) fn length(&self) -> usize {
        match self {
            Page::Whole(entries) => entries.len(),
            Page::Leaves(leaves) => leaves.len(),
        }
    }

    /// Checks every field of each entry against its leaf, and the commitment against salt, metadata and value.
    pub(crate) fn hashed(self) -> impl Iterator<Item = Result<Hashed, WrongEntry>> {
        let (entries, leaves) = match self {
            Page::Whole(entries) => (entries, Vec::new()),
            Page::Leaves(leaves) => (Vec::new(), leaves),
        };
        let alone = |leaf: Vec<u8>| {
            let hash = leaf_hash(&leaf);
            Ok(Hashed { hash, leaf, value_length: 0, is_missing: false, erased_by: None })
        };
        entries.into_iter().map(|view| hashed(&view)).chain(leaves.into_iter().map(alone))
    }
}

fn hashed(view: &EntryView) -> Result<Hashed, WrongEntry> {
    let is_missing = view.kind == Kind::Put && view.salt_base64.is_none();
    let wrong = |reason: String| WrongEntry {
        index: view.index,
        key: view.key_bytes().unwrap_or_default(),
        reason,
    };
    let hash = if is_missing { check_erased_entry(view) } else { check_entry(view) };
    let hash = hash.map_err(|error| wrong(error.to_string()))?;
    let leaf = from_base64("leaf", view.leaf_base64.as_deref().unwrap_or_default());
    let leaf = leaf.map_err(|error| wrong(error.to_string()))?;
    let erased_by = view.erased_by.filter(|_| is_missing);
    Ok(Hashed { leaf, hash, value_length: view.value_length, is_missing, erased_by })
}

/// The leaf of an entry that holds, and what opens it if it is a put.
pub(crate) fn opened(view: &EntryView) -> Result<(Vec<u8>, Option<PrivateRecord>), WrongEntry> {
    let opening = || {
        let salt = from_base64("salt", view.salt_base64.as_deref()?).ok()?;
        let pairs = view.metadata.clone().into_iter().collect();
        let metadata = Metadata::new(view.content_type.clone().unwrap_or_default(), pairs).ok()?;
        Some(PrivateRecord {
            salt: salt.try_into().ok()?,
            metadata: metadata.encode().ok()?.into(),
            value: view.value_bytes().ok()?.into(),
        })
    };
    Ok((hashed(view)?.leaf, (view.kind == Kind::Put).then(opening).flatten()))
}
