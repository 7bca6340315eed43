//! The audit of the entries that a running node has after an earlier checkpoint. It reads no older entry, and needs no
//! temporary file. So it leaves out each check that needs the ledger's past, and its report names them.

use std::collections::hash_map::{Entry, HashMap};

use scribe_client::Client;
use scribe_proof::erasure::Erasure;
use scribe_proof::policy::Policy;
use scribe_proof::tree::Frontier;
use scribe_proof::{Checkpoint, LeafIndex, LeafKind, SignedCheckpoint};
use serde::Serialize;

use super::checkpoint::{Signatures, evaluate, signatures};
use super::entries::EntryRules;
use super::live::{CHECKPOINT, ENTRIES, Pages, later_erasure, wrong_entry};
use super::{AuditError, Expected, Finding, Progress};
use crate::observers::later;
use crate::observers::monitor::proof::TileReader;
use crate::observers::source::{Hashed, Page};
use crate::world::blocking;

const SINCE: &str = "the checkpoint of --since";

/// What only the audit of the whole ledger checks.
const OMITTED: [&str; 4] = [
    "that the older entries and their values are still there",
    "that each erasure obeyed the permissions, holds, guard and retention rules",
    "that a new entry names its key's previous version, and has no author that was removed earlier",
    "the state entries and index states, which `prove --latest` and `find` rely on",
];

/// What an audit of the newer entries has read and found right.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct SinceReport {
    /// Name of the ledger.
    pub origin: String,
    /// Tree size of the earlier checkpoint, which is the first index that was read.
    pub since_size: u64,
    /// Tree size of the newest checkpoint.
    pub tree_size: u64,
    /// Its root hash, hexadecimal. The earlier root hash and the new entries give it.
    pub root_hash: String,
    /// New values and deletes that match the commitments in their leaves.
    pub values: u64,
    /// New puts without a value. A signed erasure covers each.
    pub erased: u64,
    /// New system entries.
    pub system_entries: u64,
    /// Who signed the newest checkpoint.
    pub signatures: Signatures,
    /// The checks of a whole audit that were left out.
    pub not_checked: Vec<&'static str>,
}

/// Audits the entries after `since`, and returns the checkpoint that they end with. Progress is counted in entries.
///
/// # Errors
/// The first difference, or a node that does not answer.
pub async fn audit_since(
    client: &Client,
    policy: Option<&Policy>,
    since: &Checkpoint,
    progress: Progress<'_>,
) -> Result<(SinceReport, SignedCheckpoint), AuditError> {
    let signed = match policy {
        Some(policy) => client.checkpoint_for(policy).await?,
        None => client.checkpoint().await?,
    };
    evaluate(&signed, policy, CHECKPOINT)?;
    let newest = signed.checkpoint();
    let edge = edge_at(client, since, newest).await?;
    let mut new = NewEntries {
        client,
        policy,
        tree: edge.clone(),
        rules: EntryRules::default(),
        erasures: HashMap::new(),
        without_values: false,
    };
    match new.read(newest, progress).await {
        Ok(()) => {}
        Err(error @ AuditError::Finding(_)) => {
            let later = later::ask(client, edge, &[newest]).await;
            return Err(later.map(|later| later.after(&error).into()).unwrap_or(error));
        }
        Err(error) => return Err(error),
    }
    let mut not_checked = OMITTED.to_vec();
    if new.without_values {
        new.rules.values = 0;
        not_checked.insert(0, "the new values, because the token shows none");
    }
    let report = SinceReport {
        origin: newest.origin.clone(),
        since_size: since.size.get(),
        tree_size: newest.size.get(),
        root_hash: newest.root.to_hex(),
        values: new.rules.values,
        erased: new.rules.missing,
        system_entries: new.rules.system_entries,
        signatures: signatures(&signed, policy, &new.rules.announced, CHECKPOINT)?,
        not_checked,
    };
    Ok((report, signed))
}

/// The right edge of the tree at the earlier checkpoint. The node's tiles give it, and that checkpoint's root hash proves it.
async fn edge_at(
    client: &Client,
    since: &Checkpoint,
    newest: &Checkpoint,
) -> Result<Frontier, AuditError> {
    let hint = |usual: &str| {
        if since.origin == newest.origin {
            usual.to_owned()
        } else {
            format!("it is of {:?}, but this ledger is {:?}", since.origin, newest.origin)
        }
    };
    if newest.size < since.size {
        let reason = format!(
            "it has {} entries, and the ledger's newest checkpoint only {}",
            since.size, newest.size
        );
        let hint = hint("signed entries are missing: a restore, a node that lags, or a loss");
        return Err(Finding::new(SINCE, reason).hint(hint).into());
    }
    let (reader, size) = (TileReader::new(client, newest.size), since.size);
    let edge = blocking::io(move || Frontier::from_reader(&reader, size)).await;
    let edge = edge.map_err(|error| {
        AuditError::Unexpected(format!("cannot read the node's tiles: {error}"))
    })?;
    if edge.root() != since.root {
        let reason = format!(
            "at tree size {size} the node's tree has the root hash {}, it has {}",
            edge.root(),
            since.root
        );
        let hint = hint(
            "keep the file: if its signatures are good, the ledger was rewritten, or lost entries in a recovery",
        );
        return Err(Finding::new(SINCE, reason).hint(hint).into());
    }
    Ok(edge)
}

struct NewEntries<'a> {
    client: &'a Client,
    policy: Option<&'a Policy>,
    tree: Frontier,
    rules: EntryRules,
    /// By leaf index: the erasures that the node has named for missing values, from their receipts.
    erasures: HashMap<u64, Erasure>,
    without_values: bool,
}

impl NewEntries<'_> {
    async fn read(
        &mut self,
        newest: &Checkpoint,
        progress: Progress<'_>,
    ) -> Result<(), AuditError> {
        let (first, end) = (self.tree.size().get(), newest.size);
        let mut pages = Pages::new(self.client, first, end);
        while let Some(page) = pages.next().await? {
            self.without_values |= matches!(page, Page::Leaves(_));
            let hashed = blocking::run(move || Vec::from_iter(page.hashed())).await;
            for entry in hashed.map_err(|error| AuditError::Unexpected(error.to_string()))? {
                self.take(entry.map_err(wrong_entry)?).await?;
            }
            progress(self.tree.size().get() - first, end.get() - first);
        }
        let mut expected = Expected::default();
        expected.add(end, newest.root, "the node's checkpoint");
        expected.check(self.tree.size(), || self.tree.root(), CHECKPOINT)?;
        expected.finish(self.tree.size(), ENTRIES)?;
        self.rules
            .open_transaction()
            .map_or(Ok(()), |reason| Err(Finding::new(ENTRIES, reason).into()))
    }

    async fn take(&mut self, entry: Hashed) -> Result<(), AuditError> {
        let index: LeafIndex = self.tree.size().next_index();
        let wrong =
            |reason: String, key: &[u8]| Finding::new(ENTRIES, reason).entry(index.get()).key(key);
        let leaf =
            self.rules.leaf(&entry.leaf).map_err(|broken| wrong(broken.reason, &broken.key))?;
        if leaf.kind == LeafKind::System {
            self.rules.system_entries += 1;
        } else if entry.is_missing {
            let erasure = match entry.erased_by.map(|by| self.erasures.entry(by)) {
                Some(Entry::Occupied(known)) => Some(known.into_mut()),
                Some(Entry::Vacant(new)) => {
                    let later = later_erasure(self.client, self.policy, *new.key()).await?;
                    Some(new.insert(later.erasure))
                }
                None => None,
            };
            if !erasure.is_some_and(|erasure| erasure.covers(&leaf, index)) {
                let reason =
                    "salt, metadata and value are missing, and no erasure covers the entry";
                let hint = "this is loss, not erasure: audit another node";
                return Err(wrong(reason.to_owned(), leaf.key).hint(hint).into());
            }
            self.rules.missing += 1;
        } else {
            self.rules.values += 1;
        }
        self.tree.append(entry.hash);
        Ok(())
    }
}
