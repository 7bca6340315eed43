//! A node whose process is suspended and resumed.

use std::time::Duration;

use crate::processes::{NodeProcess, ready, signal};
use crate::support::{Connection, request};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_was_paused_drops_the_writes_of_clients_that_are_gone() {
    let home = tempfile::tempdir().unwrap();
    let mut node = NodeProcess::new(home.path().to_owned());
    node.start(&[]);
    ready(&node.url()).await;
    let address = node.url().trim_start_matches("http://").parse().unwrap();
    let send = async |method, key: &str, value: Option<&[u8]>| {
        let mut connection = Connection::open(address).await;
        connection.write(&request(method, &format!("/v1/keys/{key}"), &[], value)).await;
        connection
    };
    signal(node.pid(), "STOP");
    // The length of the pause is what the node notices.
    tokio::time::sleep(Duration::from_secs(2)).await;
    drop(send("PUT", "gone", Some(b"pending")).await);
    let mut upload = Connection::open(address).await;
    upload
        .write(&request("POST", "/v1/entries", &[], Some(br#"{"key":"gone","value":"1"}"#)))
        .await;
    drop(upload);
    let mut patient = send("PUT", "waits", Some(b"paid")).await;
    signal(node.pid(), "CONT");
    assert_eq!(patient.reply(false).await.status, 201);
    assert_eq!(send("GET", "gone", None).await.reply(false).await.status, 404);
}
