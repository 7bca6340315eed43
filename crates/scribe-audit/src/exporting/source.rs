//! What an export reads from, and a running node as such a source. Nothing is verified here.

use bytes::Bytes;
use scribe_client::Client;
use scribe_client::wire::EntryView;
use scribe_proof::tile::TilePath;
use scribe_proof::tree::Frontier;
use scribe_proof::{Checkpoint, TreeSize};

use super::ExportError;
use crate::export::lines::entry_of_view;
use crate::ledger::level::FormatLevel;
use crate::ledger::opening::ImportedEntry;
use crate::observers::later;
use crate::observers::source::{self, SourceError, has_no_api};

/// An entry as a source returns it.
#[derive(Debug)]
pub struct SourceEntry {
    /// The leaf, and its opening if the source has it.
    pub entry: ImportedEntry,
    /// The index of the erasure that the source reports for it, if any.
    pub erased_by: Option<u64>,
}

/// A running node, a static copy or a stopped node.
pub trait ExportSource {
    /// The newest signed checkpoint.
    fn checkpoint_note(&self) -> impl Future<Output = Result<String, ExportError>>;

    /// The ledger's format level. Fails if this version does not know it.
    fn level(&self) -> impl Future<Output = Result<FormatLevel, ExportError>>;

    /// A tile of hashes or a bundle of leaves.
    fn read_tile(&self, path: TilePath) -> impl Future<Output = Result<Bytes, ExportError>>;

    /// Consecutive entries starting at index `from`, below `end`; at least one.
    fn read_entries(
        &self,
        from: u64,
        end: u64,
    ) -> impl Future<Output = Result<Vec<SourceEntry>, ExportError>>;

    /// The client of a server. `None` for a stopped node, whose ledger cannot change during the export.
    fn client(&self) -> Option<&Client>;
}

impl ExportSource for Client {
    async fn checkpoint_note(&self) -> Result<String, ExportError> {
        self.want_witnesses();
        Ok(self.checkpoint_text().await?)
    }

    async fn level(&self) -> Result<FormatLevel, ExportError> {
        served_level(self).await
    }

    async fn read_tile(&self, path: TilePath) -> Result<Bytes, ExportError> {
        Ok(self.tile(&path).await?)
    }

    async fn read_entries(&self, from: u64, end: u64) -> Result<Vec<SourceEntry>, ExportError> {
        // Published entries are applied: the node need not ask the leader.
        served_entries(self, from, end, true).await
    }

    fn client(&self) -> Option<&Client> {
        Some(self)
    }
}

/// As [`ExportSource::read_entries`], from a running node.
pub(super) async fn served_entries(
    client: &Client,
    from: u64,
    end: u64,
    stale: bool,
) -> Result<Vec<SourceEntry>, ExportError> {
    let views = source::entries(client, TreeSize::new(from), TreeSize::new(end), stale).await;
    let views = views.map_err(|error| match error {
        SourceError::Unanswered(error) => (*error).into(),
        SourceError::Wrong { reason, .. } => ExportError::Mismatch(reason),
        other => ExportError::Unexpected(other.to_string()),
    })?;
    let entry = |view: &EntryView| {
        entry_of_view(view)
            .map(|entry| SourceEntry { entry, erased_by: view.erased_by })
            .map_err(|error| ExportError::Mismatch(format!("entry {}: {error}", view.index)))
    };
    views.iter().map(entry).collect()
}

/// The format level that a server names. Refuses one that this program could not export faithfully.
pub(super) async fn served_level(client: &Client) -> Result<FormatLevel, ExportError> {
    let level = match client.ledger().await {
        Ok(ledger) => FormatLevel::new(ledger.format.level),
        // A static copy has no such route.
        Err(error) if has_no_api(&error) => FormatLevel::BASE,
        Err(error) => return Err(error.into()),
    };
    known_level(level)
}

pub(super) fn known_level(level: FormatLevel) -> Result<FormatLevel, ExportError> {
    level.known().map_err(ExportError::NewerLevel)
}

/// Returns the error of an export from a server, unless its cause is an entry of a later format.
pub(super) async fn or_newer(
    client: &Client,
    signed: &Checkpoint,
    error: ExportError,
) -> ExportError {
    if !is_mismatch(&error) {
        return error;
    }
    let later = later::ask(client, Frontier::new(), &[signed]).await;
    later.map(|later| ExportError::NewerFormat(later.after(&error))).unwrap_or(error)
}

fn is_mismatch(error: &ExportError) -> bool {
    match error {
        ExportError::Mismatch(_) => true,
        ExportError::DamagedEntries(cause) => is_mismatch(cause),
        _ => false,
    }
}
