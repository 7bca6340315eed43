//! What a node and a witness log about the requests that they reject.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use scribe_rig::Server;

use crate::processes::{NodeProcess, command, eventually_by_command, lasting_address, ok, ready};
use crate::test_cluster::eventually;
use crate::test_witness::ForkingLog;

/// Sends one request, with further header lines, and returns the status.
fn send(address: &str, method_and_path: &str, headers: &str, body: &str) -> u16 {
    let mut stream = TcpStream::connect(address).unwrap();
    let request = format!(
        "{method_and_path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\nx-forwarded-for: 192.0.2.7\r\n{headers}\
         content-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).unwrap();
    let mut start = [0; 12];
    stream.read_exact(&mut start).unwrap();
    str::from_utf8(&start[9..]).unwrap().parse().unwrap()
}

/// The events of a JSON log that have this status.
fn events(log: &str, status: u16) -> Vec<serde_json::Value> {
    let all = log.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
    all.filter(|event| event["status"] == status).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flood_of_401s_is_counted_and_hides_no_403_or_5xx() {
    const FLOOD: u64 = 300;
    let home = tempfile::tempdir().unwrap();
    let mut node = NodeProcess::new(home.path().to_owned());
    node.start(&[]);
    ready(&node.url()).await;
    let add = ["access", "add", "shop", "--write", "orders/", "--key-dir", "keys"];
    let token = ok(&mut command(home.path(), &add));
    let list = ["access", "list", "--output", "json", "--key-dir", "keys"];
    let rules: serde_json::Value =
        serde_json::from_str(&ok(&mut command(home.path(), &list))).unwrap();
    // Without this file, the node fails every write with status 503.
    node.terminate().await;
    std::fs::remove_file(node.key_dir().join("last-signed")).unwrap();
    node.start(&["--log-format", "json"]);
    let socket = ["access", "list", "--key-dir", "keys"];
    eventually_by_command("the node knows its rules", async || {
        command(home.path(), &socket).output().unwrap().status.success()
    })
    .await;

    let (address, shop) = (&node.http_addr, format!("authorization: Bearer {}\r\n", token.trim()));
    let wrong = "authorization: Bearer not-a-token\r\n";
    for _ in 0..FLOOD {
        assert_eq!(send(address, "GET /v1/keys/salary-of-alice", wrong, ""), 401);
    }
    for _ in 0..3 {
        assert_eq!(send(address, "GET /v1/keys/salary-of-alice", &shop, ""), 403);
    }
    assert_eq!(send(address, "POST /v1/streams/salary-of-alice", &shop, ""), 403);
    assert_eq!(send(address, "PUT /v1/keys/orders%2Falice", &shop, "paid"), 503);
    let logged = |status| events(&node.said_since_start(), status);
    eventually("every request is logged or counted", async || {
        let counts = logged(401).into_iter().map(|event| event["dropped"].as_u64().unwrap_or(1));
        counts.sum::<u64>() == FLOOD && logged(403).len() == 4 && logged(503).len() == 1
    })
    .await;

    let unknown = logged(401);
    assert!(unknown.iter().any(|event| event["dropped"].is_u64()), "{unknown:?}");
    let fields = |event: &serde_json::Value| {
        ["level", "address", "route", "code"].map(|name| event[name].as_str().unwrap().to_owned())
    };
    assert_eq!(fields(&unknown[0]), ["INFO", "127.0.0.1", "get", "unauthorized"]);
    let forbidden = logged(403);
    assert_eq!(fields(&forbidden[0]), ["INFO", "127.0.0.1", "get", "forbidden"]);
    assert_eq!(fields(&forbidden[3]), ["WARN", "127.0.0.1", "stream", "forbidden"]);
    assert_eq!(forbidden[0]["principal"], rules["principals"][0]["id"].as_u64().unwrap());
    let log = node.said();
    for secret in [token.trim(), "not-a-token", "alice", "192.0.2.7"] {
        assert!(!log.contains(secret), "{secret}: {log}");
    }
}

#[test]
fn witness_logs_a_checkpoint_that_no_trusted_key_has_signed() {
    let (home, address) = (tempfile::tempdir().unwrap(), lasting_address());
    let [followed, other] = [1, 2].map(|seed| ForkingLog::new("example.com/log", seed));
    let mut witness = Server::new(home.path().join("said"));
    let arguments = ["witness", "--http-addr", &address, "--log", &followed.vkey()];
    witness.start_as_typed(&mut command(home.path(), &arguments)).unwrap();
    while TcpStream::connect(&address).is_err() {
        assert!(witness.ended().is_none(), "{}", witness.said());
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
    assert_eq!(send(&address, "POST /add-checkpoint", "", &other.request(0, 5, 0)), 403);
    let said = witness.wait_for("status=403").unwrap();
    assert!(said.contains("address=127.0.0.1"), "{said}");
}
