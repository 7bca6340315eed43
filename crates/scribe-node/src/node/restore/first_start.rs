//! The mark of a restored directory, and its first start.

use std::path::Path;

use crate::archive::bucket::Owner;
use crate::archive::upload::UploadError;
use crate::consensus::ConsensusNode;
use crate::keys::{Keys, parent_of, put_private};
use crate::ledger::level::FormatLevel;
use crate::limits;
use crate::node::archiving::upload::find_end;
use crate::node::base::RECOVERY_TIMEOUT;
use crate::node::options::{NodeOptions, StartError};
use crate::publisher::announced::node_keys;
use crate::store::Store;
use crate::store::error::IoContext as _;
use crate::store::segment::frame::{FrameKind, LogIndex};
use crate::store::system_entries::KeyEntryList;
use crate::world::disk::Disk as _;
use crate::world::disk::real::RealDisk;

/// File in a data directory that was made from an archive, until the first start has appended to the archive.
pub const RESTORED_FILE: &str = "RESTORED";
/// Its text while the restore is not finished.
pub(super) const UNFINISHED: &str = crate::archive::restored::RESTORE_UNFINISHED;
/// Its text while a stopped member is made the only one.
pub(super) const RECOVERING: &str = "recovering\n";
/// Its text in the directory of a node that follows an archive.
pub(super) const READ_REPLICA: &str = "follows\n";
/// Begins its text when the restore is finished. The log index of the new node's membership follows.
pub(super) const BEGINS: &str = "begins ";
/// The same, if the ledger was restored to a point: the archive goes on behind it.
pub(super) const CUT: &str = "cut, begins ";

pub(super) fn mark(data_dir: &Path, text: &str) -> Result<(), StartError> {
    Ok(put_private(&data_dir.join(RESTORED_FILE), text.as_bytes())?)
}

/// Refuses to start on half a restore, or as a member on the copy of a node that follows.
pub(in crate::node) fn refuse_unfinished(options: &NodeOptions) -> Result<(), StartError> {
    let data_dir = options.data_dir.display();
    let (rule, hint) = match std::fs::read_to_string(options.data_dir.join(RESTORED_FILE)) {
        Ok(text) if text == UNFINISHED => (
            format!("the restore into `{data_dir}` is not finished"),
            "run the same `scribe restore` again, it goes on where it stopped",
        ),
        Ok(text) if text == RECOVERING => (
            format!("the recovery of `{data_dir}` is not finished"),
            "run the same `scribe repair --new-keys` again",
        ),
        Ok(text) if text == READ_REPLICA && options.follow.is_none() => (
            format!("`{data_dir}` follows an archive"),
            "start it with --follow; `scribe restore` makes a ledger that takes writes",
        ),
        _ => return Ok(()),
    };
    Err(StartError::Identity { rule, hint: hint.to_owned() })
}

/// At the first start after a restore: appends this node's membership to the archive. From then on, no other copy of the
/// ledger can append there. A node that may not write leaves the archive alone: the ledger may be alive elsewhere.
///
/// # Errors
/// There is no `archive` setting, the store does not answer, or another node has written to the archive since.
pub(in crate::node) async fn take_over_archive(
    options: &NodeOptions,
    store: &Store,
    consensus: &ConsensusNode,
    keys: &Keys,
    owner: &Owner,
) -> Result<(), StartError> {
    let path = options.data_dir.join(RESTORED_FILE);
    let Ok(text) = std::fs::read_to_string(&path) else {
        return Ok(());
    };
    if options.importing || options.follow.is_some() {
        return Ok(());
    }
    let cut = text.starts_with(CUT);
    let begins = text
        .strip_prefix(if cut { CUT } else { BEGINS })
        .and_then(|index| index.trim().parse().ok());
    let begins = LogIndex(begins.unwrap_or(u64::MAX));
    if has_gone_on(store, consensus, keys, begins).await? {
        return unmark(&path);
    }
    let Some(archive) = &options.archive else {
        return Err(StartError::Identity {
            rule: format!(
                "`{}` was restored from an archive, and does not go on there: the setting `archive` is missing",
                options.data_dir.display()
            ),
            hint:
                "set `archive` to the place it was restored from; for a drill, to an empty folder"
                    .to_owned(),
        });
    };
    if keys.withheld().is_some() {
        return Ok(());
    }
    let url = archive.bucket.url();
    let failed = |error: UploadError| {
        let foreign = matches!(error, UploadError::Taken { .. } | UploadError::Ahead { .. });
        let (rule, hint) = match error {
            _ if foreign && cut => (
                format!("this ledger ends before the archive in {url} does"),
                "a ledger that was restored to a point has another history from there on: set \
                 `archive` to an empty folder",
            ),
            error if foreign => (
                format!("another node has written to {url} since the restore: {error}"),
                "a node of the old cluster is alive: use that one, or stop it permanently and run \
                 `scribe restore` again, which fetches the rest",
            ),
            UploadError::Bucket(error) => {
                return StartError::NotNow {
                    rule: format!("the first start after a restore needs the archive: {error}"),
                    hint: error.hint.unwrap_or("try again when the store answers").to_owned(),
                };
            }
            error => (
                format!("the first start after a restore needs the archive: {error}"),
                "docs/archive.md says what it checks",
            ),
        };
        StartError::Identity { rule, hint: hint.to_owned() }
    };
    let bucket = archive.bucket.clone();
    bucket.claim(owner, FormatLevel::BASE).await.map_err(|error| failed(error.into()))?;
    let mut uploader = find_end(store, bucket).await.map_err(failed)?;
    // An empty place has no other writer to keep out.
    while uploader.archived().last.is_some_and(|(last, _)| last.index < begins) {
        uploader.step(true).await.map_err(failed)?;
    }
    // Crash here: the file is still there, and the next start finds its own frames in the archive.
    unmark(&path)
}

/// Whether the restored node has written entries already. An earlier release left the mark in a member's directory.
async fn has_gone_on(
    store: &Store,
    consensus: &ConsensusNode,
    keys: &Keys,
    begins: LogIndex,
) -> Result<bool, StartError> {
    // After this call, the core has read the membership.
    consensus.is_initialized().await?;
    if consensus.voters().iter().any(|id| *id != consensus.node_id()) {
        return Ok(true);
    }
    consensus.wait_leading(RECOVERY_TIMEOUT).await?;
    let announced = node_keys(KeyEntryList::read(store), &keys.origin);
    // An imported ledger has the announcements of an earlier cluster, whose ids may come again.
    let is_announced = announced.is_ok_and(|announced| {
        announced.get(&consensus.node_id()) == Some(keys.node.verifier_key())
    });
    Ok(is_announced && has_entries_from(store, begins))
}

/// Whether the log has entries at or after this index. A node's first entries are short, so one page shows them.
fn has_entries_from(store: &Store, begins: LogIndex) -> bool {
    let log = store.log();
    if log.first().is_some_and(|first| first > begins) {
        return true;
    }
    let end = log.last().map_or(0, |last| last.index.0 + 1);
    log.read(begins.0.min(end)..end, limits::PAGE_BYTES_MAX).is_ok_and(|frames| {
        frames.iter().any(|frame| frame.kind == FrameKind::Entries && frame.count > 0)
    })
}

pub(super) fn unmark(path: &Path) -> Result<(), StartError> {
    let removed = RealDisk.remove(path).and_then(|()| RealDisk.sync_dir(parent_of(path)));
    Ok(removed.context("remove", path)?)
}

/// Whether a restored directory has not taken its archive over yet.
pub(in crate::node) fn is_pending(options: &NodeOptions) -> bool {
    options.data_dir.join(RESTORED_FILE).exists()
}
