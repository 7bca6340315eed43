//! Three nodes in one program. The leader stops, and the other two continue with all entries.
//!
//! `cargo run -p scribe-ledger --example three_nodes`

use std::net::TcpListener;

use scribe::{Node, NodeOptions, init_cluster};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    // Free ports of this machine. Nodes on three machines have fixed addresses, such as 10.0.0.1:9001.
    let (mut options, mut ports) = (Vec::new(), Vec::new());
    for name in ["a", "b", "c"] {
        let port = TcpListener::bind("127.0.0.1:0")?;
        let raft_addr = port.local_addr()?.to_string();
        options.push(NodeOptions {
            raft_addr,
            ..NodeOptions::in_directory(directory.path().join(name))
        });
        ports.push(port);
    }
    init_cluster(&options)?;
    drop(ports);
    let mut nodes = Vec::new();
    for options in options {
        nodes.push(Node::start(options).await?);
    }

    // Any node takes a write, and waits for the first election if it must.
    let written = nodes[0].put("door", "locked").await?;
    println!("wrote entry {}", written.index);

    let leader = nodes.iter().position(|node| node.health().is_leader).ok_or("no node leads")?;
    nodes.remove(leader).shutdown().await;
    nodes[0].put("window", "closed").await?;
    let entry = nodes[1].get("door").await?.ok_or("the entry is lost")?;
    let proved = nodes[1].prove(entry.index).await?.verify(&nodes[0].verifier_key())?;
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
