//! `ConsensusNode` without a `Node` around it: one node grows to three over TCP, and two continue without the first.
//!
//! `cargo run -p scribe-ledger --example consensus_alone`

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::time::Duration;

use scribe::consensus::{ConsensusOptions, PeerAddress, Proposal, ProposalResult};
use scribe::ledger::batch::BatchBuilder;
use scribe::ledger::{EntriesFrame, Leaf, commitment};
use scribe::{ConsensusNode, LeafIndex, NodeOptions, init_cluster};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(20);

fn address(node: &ConsensusNode) -> PeerAddress {
    PeerAddress { raft_addr: node.raft_addr().to_owned(), ..PeerAddress::default() }
}

/// Proposes one entry as the ledger's next.
async fn write(node: &ConsensusNode, key: &str) -> Result<ProposalResult> {
    // A real program draws a new salt for each value.
    let (salt, value) = ([1; 16], b"value");
    let commitment = commitment(&salt, b"", value);
    let leaf = Leaf { timestamp_ms: 1_000, commitment, key: key.as_bytes(), ..Leaf::PUT };
    let mut batch = BatchBuilder::new();
    batch.push(&leaf.encode()?, Some((&salt, b"", value)));
    let (public, private) = batch.finish();
    let sequencing_term = node.health_check().current_term;
    let first_leaf = node.applied_size().next_index();
    let frame = EntriesFrame { sequencing_term, first_leaf, count: 1, public, private };
    Ok(node.client_write(Proposal::Entries(frame)).await)
}

/// The keys of all committed entries.
async fn keys(node: &ConsensusNode) -> Result<Vec<String>> {
    // The barrier fails until this node has heard from a leader.
    let barrier = async {
        while node.read_barrier().await.is_err() {
            tokio::time::sleep(PAUSE).await;
        }
    };
    tokio::time::timeout(PATIENCE, barrier).await?;
    let mut keys = Vec::new();
    while let Some(entry) = node.entry(LeafIndex::new(keys.len() as u64)).await? {
        keys.push(entry.parsed()?.key.escape_ascii().to_string());
    }
    Ok(keys)
}

#[tokio::main]
async fn main() -> Result<()> {
    let directory = tempfile::tempdir()?;
    // Long enough that a busy machine holds no election of its own.
    let consensus = ConsensusOptions {
        election_timeout_min_ms: 2_000,
        election_timeout_max_ms: 4_000,
        ..ConsensusOptions::default()
    };
    // Free ports of this machine, below those that it gives to clients.
    let addresses = (10_101..11_000).map(|port| format!("127.0.0.1:{port}"));
    let free = addresses.filter(|address| TcpListener::bind(address).is_ok());
    let options = Vec::from_iter(["a", "b", "c"].into_iter().zip(free).map(|(name, raft_addr)| {
        NodeOptions {
            raft_addr,
            consensus,
            ..NodeOptions::in_directory(directory.path().join(name))
        }
    }));
    init_cluster(&options)?;
    let mut others = Vec::new();
    for options in options {
        others.push(ConsensusNode::start(options).await?);
    }
    let first = others.remove(0);

    first.initialize(BTreeMap::from([(1, address(&first))])).await?;
    first.wait_leading(PATIENCE).await?;
    assert!(matches!(write(&first, "alone").await?, ProposalResult::Applied(_)));

    for other in &others {
        other.register_peer(1, address(&first));
        assert_eq!(other.peer_address(1), Some(address(&first)));
        first.add_learner(other.node_id(), address(other)).await?;
        assert_eq!(keys(other).await?, ["alone"]);
        assert_eq!(other.health_check().state, "learner");
    }
    first.change_membership(BTreeSet::from([1, 2, 3]), true).await?;
    assert!(matches!(write(&first, "three").await?, ProposalResult::Applied(_)));
    assert!(first.is_leader());
    for other in &others {
        assert_eq!(keys(other).await?, ["alone", "three"]);
        assert!(other.metrics().membership_config.voter_ids().eq([1, 2, 3]));
        assert_eq!((other.is_leader(), other.current_leader().await), (false, Some(1)));
        assert_eq!(write(other, "follower").await?, ProposalResult::Refused { leader: Some(1) });
    }

    first.shutdown().await?;
    assert_eq!(first.health_check().state, "shutdown");
    let leader = tokio::select! {
        Ok(_) = others[0].wait_leading(PATIENCE) => &others[0],
        Ok(_) = others[1].wait_leading(PATIENCE) => &others[1],
        else => return Err("no node leads".into()),
    };
    assert!(matches!(write(leader, "two").await?, ProposalResult::Applied(_)));
    for other in &others {
        assert_eq!(keys(other).await?, ["alone", "three", "two"]);
    }
    println!("node {} leads, and two nodes have all three entries", leader.node_id());
    for other in others {
        other.shutdown().await?;
    }
    Ok(())
}

#[test]
fn the_example_runs() {
    main().unwrap();
}
