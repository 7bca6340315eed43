//! The keys of the ledger and of its nodes, as system entries name them.
//!
//! A client trusts the keys in its policy, never these: an announced node key only helps to show and merge
//! cosignatures. Which ledger keys sign is decided by the entries alone, the same on every node.

use std::collections::BTreeMap;
use std::io;

use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::key::{KeyType, VerifierKey};
use scribe_proof::leaf::{SIGNERS_SUBTYPE, SystemKind};
use scribe_proof::rotation::{LedgerKeys, Rotation};
use scribe_proof::signer_list::SignerEntry;

use crate::consensus::NodeId;
use crate::ledger::system::{parse_ledger_key, parse_node_key};
use crate::store::system_entries::KeyEntryList;

/// The newest announced cosigning key of each node.
pub(crate) fn node_keys(
    entries: KeyEntryList,
    origin: &str,
) -> io::Result<BTreeMap<NodeId, VerifierKey>> {
    let announced = announcements(entries, origin)?;
    Ok(announced.into_iter().map(|(id, (key, _))| (id, key)).collect())
}

/// The newest announced cosigning key of each node, with the leaf index of the entry that announces it.
pub(crate) fn announcements(
    entries: KeyEntryList,
    origin: &str,
) -> io::Result<BTreeMap<NodeId, (VerifierKey, LeafIndex)>> {
    let mut keys = BTreeMap::new();
    entries.visit(|entry| {
        if entry.subtype == SystemKind::NodeKey as u16
            && let Some((node_id, public_key)) = parse_node_key(entry.body)
        {
            let name = format!("{origin}/node/{node_id}");
            if let Ok(key) = VerifierKey::new(&name, KeyType::Cosignature, &public_key) {
                keys.entry(node_id).or_insert((key, entry.index));
            }
        }
        false
    })?;
    Ok(keys)
}

/// The ledger's keys since it was begun, or restored under another key; `None` if no entry names one yet. Invalid
/// rotations are skipped.
pub(crate) fn ledger_keys(entries: KeyEntryList, origin: &str) -> io::Result<Option<LedgerKeys>> {
    let mut begin = None;
    let (mut rotations, mut lists) = (Vec::new(), Vec::new());
    entries.visit(|entry| {
        if entry.subtype == SIGNERS_SUBTYPE {
            lists.push((entry.timestamp_ms, entry.body.to_vec()));
        }
        if entry.subtype != SystemKind::LedgerKey as u16 {
            return false;
        }
        begin = parse_ledger_key(origin, entry.body);
        if begin.is_none() {
            rotations.push((entry.index, entry.timestamp_ms, entry.body.to_vec()));
        }
        begin.is_some()
    })?;
    let Some(begin) = begin else { return Ok(None) };
    let mut keys = LedgerKeys::begin(begin);
    for (index, timestamp_ms, body) in rotations.into_iter().rev() {
        let taken = String::from_utf8(body)
            .map_err(|error| error.to_string())
            .and_then(|note| Rotation::parse(&note).map_err(|error| error.to_string()))
            .and_then(|rotation| {
                keys.rotate(rotation, index, timestamp_ms).map_err(|error| error.to_string())
            });
        if let Err(reason) = taken {
            tracing::debug!(%index, reason, "invalid rotation of the ledger's key");
        }
    }
    // Without a rotation, each list names the only key.
    for (timestamp_ms, body) in lists.into_iter().rev() {
        if !keys.rotations().is_empty()
            && let Ok(entry) = SignerEntry::parse(&body)
        {
            keys.follow_list(&entry.signers().log, timestamp_ms);
        }
    }
    Ok(Some(keys))
}

/// The body of the newest signer list in a tree of this size. A restore under another key ends the earlier lists.
pub(super) fn signer_list_body(
    entries: KeyEntryList,
    origin: &str,
    size: TreeSize,
) -> io::Result<Option<Vec<u8>>> {
    let mut body = None;
    entries.visit(|entry| {
        if entry.subtype == SIGNERS_SUBTYPE && size.contains(entry.index) {
            body = Some(entry.body.to_vec());
        }
        let is_ledger_key = entry.subtype == SystemKind::LedgerKey as u16;
        body.is_some() || is_ledger_key && parse_ledger_key(origin, entry.body).is_some()
    })?;
    Ok(body)
}

/// The newest signer list since the ledger was begun, or restored under another key.
pub(crate) fn signer_list(entries: KeyEntryList, origin: &str) -> io::Result<Option<SignerEntry>> {
    let body = signer_list_body(entries, origin, TreeSize::new(u64::MAX))?;
    Ok(body.and_then(|body| SignerEntry::parse(&body).ok()))
}
