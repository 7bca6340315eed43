//! The keys that a ledger announces in its entries.

use std::collections::BTreeMap;

use scribe_proof::key::{KeyType, VerifierKey};
use scribe_proof::leaf::{Leaf, LeafKind, SIGNERS_SUBTYPE, SystemKind};
use scribe_proof::signer_list::SignerEntry;
use scribe_proof::{LeafIndex, Rotation, SignedCheckpoint};

use crate::ledger::system::parse_node_key;

/// Keys that the ledger announces in its entries; those of nodes by node id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Announced {
    ledger: Vec<[u8; 32]>,
    nodes: BTreeMap<u64, Vec<[u8; 32]>>,
    /// When the ledger went on from a copy, with new keys.
    pub(crate) restores_ms: Vec<u64>,
    pub(crate) rotations: Vec<Rotation>,
    /// The time of each rotation's entry, by the leaf index that the rotation names.
    pub(crate) rotations_ms: BTreeMap<LeafIndex, u64>,
    /// Each signer list with its time; `None` for one whose signatures are invalid.
    pub(crate) lists: Vec<(u64, Option<SignerEntry>)>,
}

impl Announced {
    /// Keeps the key of a system entry, if the entry announces one.
    pub(crate) fn take(&mut self, leaf: &Leaf<'_>) {
        if leaf.kind != LeafKind::System {
            return;
        }
        if leaf.subtype == SystemKind::NodeKey as u16 {
            if let Some((node_id, key)) = parse_node_key(leaf.body) {
                self.nodes.entry(node_id).or_default().push(key);
            }
        } else if leaf.subtype == SystemKind::LedgerKey as u16 {
            if let Some(rotation) = rotation(leaf.body) {
                self.ledger.push(rotation.new_key().public_key());
                self.rotations_ms.insert(rotation.index(), leaf.timestamp_ms);
                self.rotations.push(rotation);
            } else {
                self.ledger.extend(first_key(leaf.body));
            }
        } else if leaf.subtype == SystemKind::Restore as u16 {
            self.restores_ms.push(leaf.timestamp_ms);
        } else if leaf.subtype == SIGNERS_SUBTYPE {
            self.lists.push((leaf.timestamp_ms, SignerEntry::parse(leaf.body).ok()));
        }
    }

    pub(crate) fn append(&mut self, later: Announced) {
        self.ledger.extend(later.ledger);
        self.restores_ms.extend(later.restores_ms);
        self.rotations.extend(later.rotations);
        self.lists.extend(later.lists);
        self.rotations_ms.extend(later.rotations_ms);
        for (node_id, keys) in later.nodes {
            self.nodes.entry(node_id).or_default().extend(keys);
        }
    }

    /// Whether one of the ledger's own keys has signed a checkpoint.
    pub(crate) fn has_signed(&self, signed: &SignedCheckpoint) -> bool {
        let origin = &signed.checkpoint().origin;
        let keys = self.ledger.iter().map(|key| VerifierKey::new(origin, KeyType::Ed25519, key));
        keys.flatten().any(|key| signed.verify(&key).is_ok())
    }

    pub(crate) fn keys(&self, origin: &str) -> Vec<VerifierKey> {
        let ledger = self.ledger.iter().map(|key| VerifierKey::new(origin, KeyType::Ed25519, key));
        let nodes = self.nodes.iter().flat_map(|(node_id, keys)| {
            let name = format!("{origin}/node/{node_id}");
            keys.iter().map(move |key| VerifierKey::new(&name, KeyType::Cosignature, key))
        });
        ledger.chain(nodes).filter_map(Result::ok).collect()
    }
}

fn rotation(body: &[u8]) -> Option<Rotation> {
    Rotation::parse(str::from_utf8(body).ok()?).ok()
}

/// The key in the body of an entry that is not a rotation.
fn first_key(body: &[u8]) -> Option<[u8; 32]> {
    match body {
        [key_type, key @ ..] if *key_type == KeyType::Ed25519 as u8 => key.try_into().ok(),
        _ => None,
    }
}
