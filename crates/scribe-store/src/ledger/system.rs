//! Entries that the ledger writes about itself.

use scribe_proof::key::{KeyType, VerifierKey};

/// Identifies a node; never reused.
pub type NodeId = u64;

/// Body of a key announcement: `[u64 node id ‖] u8 key type ‖ 32-byte public key`.
pub fn key_body(node_id: Option<NodeId>, key_type: u8, public_key: &[u8; 32]) -> bytes::Bytes {
    let mut body = Vec::with_capacity(41);
    if let Some(node_id) = node_id {
        body.extend_from_slice(&node_id.to_be_bytes());
    }
    body.push(key_type);
    body.extend_from_slice(public_key);
    body.into()
}

/// Reads node id and public key from the announcement of a node's key.
pub fn parse_node_key(body: &[u8]) -> Option<(NodeId, [u8; 32])> {
    let (node_id, rest) = body.split_first_chunk::<8>()?;
    let (key_type, public_key) = rest.split_first()?;
    if *key_type != KeyType::Cosignature as u8 {
        return None;
    }
    Some((u64::from_be_bytes(*node_id), public_key.try_into().ok()?))
}

/// Reads the ledger's first key from its announcement: `u8 key type ‖ 32-byte public key`.
pub fn parse_ledger_key(origin: &str, body: &[u8]) -> Option<VerifierKey> {
    let (key_type, public_key) = body.split_first()?;
    if *key_type != KeyType::Ed25519 as u8 {
        return None;
    }
    VerifierKey::new(origin, KeyType::Ed25519, public_key.try_into().ok()?).ok()
}
