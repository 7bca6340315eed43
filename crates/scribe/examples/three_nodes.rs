//! Three nodes in one program. The leader stops, and the other two continue with all entries.
//!
//! `cargo run -p scribe-ledger --example three_nodes`

use std::net::TcpListener;

use scribe::{Node, NodeOptions, init_cluster};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    // Free ports of this machine, below those that it gives to clients. Nodes on three machines have fixed addresses.
    let addresses = (9_101..10_000).map(|port| format!("127.0.0.1:{port}"));
    let free = addresses.filter(|address| TcpListener::bind(address).is_ok());
    let mut options = Vec::new();
    for (name, raft_addr) in ["a", "b", "c"].into_iter().zip(free) {
        let home = directory.path().join(name);
        options.push(NodeOptions { raft_addr, ..NodeOptions::in_directory(home) });
    }
    init_cluster(&options)?;
    let mut nodes = Vec::new();
    for options in options {
        nodes.push(Node::start(options).await?);
    }

    // Any node takes a write, and waits for the first election if it must.
    let written = nodes[0].put("door", "locked").await?;
    println!("wrote entry {}", written.index);

    let leader = nodes.iter().position(|node| node.health().is_leader).unwrap_or(0);
    nodes.remove(leader).shutdown().await;
    nodes[0].put("window", "closed").await?;
    let entry = nodes[1].get("door").await?.ok_or("the entry is lost")?;
    let key = nodes[0].verifier_key().await?;
    let proved = nodes[1].prove(entry.index).await?.verify(&key)?;
    proved.check_key(b"door")?;
    proved.check_value(b"locked")?;
    println!("verified without the first leader: entry {}", proved.index());

    for node in nodes {
        node.shutdown().await;
    }
    Ok(())
}

#[test]
fn the_example_runs() {
    main().unwrap();
}
