//! A node at its limit of file descriptors. The limit belongs to a process, so the test starts this binary again for
//! the node.

use std::io::{BufRead as _, BufReader, Read as _};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};

use rustix::process::{Resource, Rlimit, setrlimit};
use scribe_store::world::descriptors::Descriptors;

use crate::support::TestServer;
use crate::test_ledger::{options, put};

const LIMIT: u64 = 256;
const SEGMENTS: usize = 300;
const CLIENTS: usize = 300;
/// Set in the process of the node.
const INSIDE: &str = "SCRIBE_TEST_DESCRIPTORS";
const LISTENS: &str = "listens on ";

#[test]
fn node_serves_more_segments_and_clients_than_descriptors() {
    if std::env::var_os(INSIDE).is_some() {
        return run_node();
    }
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "--nocapture"])
        .arg("descriptors::node_serves_more_segments_and_clients_than_descriptors")
        .env(INSIDE, "1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let address: SocketAddr = lines
        .find_map(|line| Some(line.unwrap().split_once(LISTENS)?.1.parse().unwrap()))
        .expect("the node starts");
    let clients: Vec<TcpStream> =
        (0..CLIENTS).map(|_| TcpStream::connect(address).unwrap()).collect();
    // The end of its standard input tells the node to continue.
    drop(child.stdin.take());
    let rest: Vec<String> = lines.map(Result::unwrap).collect();
    assert!(child.wait().unwrap().success(), "{}", rest.join("\n"));
    drop(clients);
}

#[tokio::main]
async fn run_node() {
    let limit = Rlimit { current: Some(LIMIT), maximum: Some(LIMIT) };
    setrlimit(Resource::Nofile, limit).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let mut options = options(directory.path());
    options.segment_leaves_max = 1;
    options.descriptors = Descriptors::of_process();
    let node = scribe_node::node::Node::start(options).await.unwrap();
    let server = TestServer::over(&node).await;
    println!("{LISTENS}{}", server.addr);
    tokio::task::spawn_blocking(|| std::io::stdin().read_to_end(&mut Vec::new()).unwrap())
        .await
        .unwrap();
    for entry in 0..SEGMENTS {
        let appended = node.append(put(&format!("key-{entry}"), "value")).await;
        appended.unwrap_or_else(|error| panic!("entry {entry}: {error}"));
    }
    let size = node.base().applied_size();
    for entry in 0..SEGMENTS {
        let found = node.latest(format!("key-{entry}").as_bytes(), size);
        assert!(found.unwrap().is_some(), "entry {entry}");
    }
    node.shutdown().await;
}
