//! Events with a field index, and evidence files for searches among them.

use scribe_node::node::{EvidenceRequest, Node, Order};
use scribe_nodes::erasure_support::order;
use scribe_proof::erasure::{Ground, Keys};
use scribe_proof::evidence::{Asked, Proved, Verifier};
use scribe_proof::{LeafIndex, Policy, Search};
use serde_json::json;

use crate::sorting_support::when_sorted;

pub async fn add_index(node: &Node) {
    node.components().proofs.add_index("e/", "user.id", Some("at")).await.unwrap();
}

pub fn event(user: u64, day: u64) -> String {
    // The same moment in another zone.
    let (hour, zone) = [("00", "Z"), ("02", "+02:00")][(user + day) as usize % 2];
    json!({"user": {"id": user}, "at": format!("2026-03-{:02}T{hour}:00:00{zone}", day + 1), "day": day}).to_string()
}

pub fn of_user(user: u64) -> Search {
    Search::new("e/", "user.id", user.to_string())
}

/// Verifies a file whose parts come from these nodes in turn. Returns the results' leaf indexes, and the number of parts.
pub async fn evidence(nodes: &[&Node], asked: Asked, policy: &Policy) -> (Proved, Vec<u64>, usize) {
    let (mut verifier, mut indexes) = (Verifier::new(policy), Vec::new());
    let mut request = EvidenceRequest::new(asked, Default::default());
    for (count, node) in nodes.iter().cycle().enumerate() {
        request.size = node.base().barrier().await.unwrap();
        let part = when_sorted(|| node.components().proofs.evidence(&request)).await;
        for line in part.text.lines() {
            indexes.extend(
                verifier.line(line.as_bytes()).unwrap().iter().map(|hit| hit.version.index.get()),
            );
        }
        request.cursor = part.next;
        if request.cursor.is_none() {
            indexes.sort_unstable();
            return (verifier.finish().unwrap(), indexes, count + 1);
        }
    }
    unreachable!()
}

/// Erases these versions under a prefix. Returns the last erase entry.
pub async fn erase(node: &Node, prefix: &str, indexes: &[u64]) -> LeafIndex {
    let what = Order::Erase {
        keys: Keys::prefix(prefix.as_bytes()),
        indexes: Some(indexes.iter().copied().map(LeafIndex::new).collect()),
        ground: Ground::Request,
        below: None,
        tombstones: false,
    };
    *order(node, what).await.unwrap().entries.last().unwrap()
}
