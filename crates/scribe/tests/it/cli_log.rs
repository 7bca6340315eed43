//! Tests that read a node's log through a pipe. A node whose log has no reader, or a stalled one, must run on.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, ChildStderr, Stdio};

use scribe_scale::scaled;

use crate::processes::{command, get, ok, signal};

/// Starts a node; its process, its URL and its stderr.
fn start(dir: &std::path::Path, log: &str) -> (Child, String, BufReader<ChildStderr>) {
    let mut child = command(dir, &["serve", "--http-addr", "127.0.0.1:0", "--log", log])
        .stderr(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let mut said = BufReader::new(child.stderr.take().unwrap());
    let (mut line, mut address) = (String::new(), String::new());
    while !line.contains("curl ") {
        line.clear();
        assert!(said.read_line(&mut line).unwrap() > 0, "it ended");
        if let Some((_, found)) = line.split_once("URL ") {
            found.trim().clone_into(&mut address);
        }
    }
    (child, address, said)
}

#[test]
fn node_runs_on_without_a_reader_of_its_log() {
    let dir = tempfile::tempdir().unwrap();
    let (mut child, address, said) = start(dir.path(), "trace");
    drop(said);
    for _ in 0..5 {
        assert_eq!(get(&address, "/v1/ledger").0, 200);
    }
    signal(child.id(), "TERM");
    assert_eq!(child.wait().unwrap().code(), Some(0));
}

#[test]
fn stalled_reader_of_the_log_does_not_block_the_node() {
    let dir = tempfile::tempdir().unwrap();
    let (mut child, address, mut said) = start(dir.path(), "trace");
    // A pipe holds 64 KiB, or about 500 of these lines. Without care, the next line would wait for the reader.
    for _ in 0..scaled(800, 2_000) {
        assert_eq!(get(&address, "/v1/ledger").0, 200);
    }
    signal(child.id(), "TERM");
    assert_eq!(child.wait().unwrap().code(), Some(0));
    let mut lines = Vec::new();
    said.read_to_end(&mut lines).unwrap();
    assert!(lines.len() >= 32 * 1_024, "{}", lines.len());
}

// Polling a log file would be too slow to notice a late socket.
#[test]
fn operator_socket_exists_when_the_node_announces_itself() {
    let dir = tempfile::tempdir().unwrap();
    let (mut child, _, _said) = start(dir.path(), "info");
    let has_socket = dir.path().join("scribe-keys/operator.sock").exists();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(has_socket);
}

#[test]
fn json_log_lines_of_a_duty_name_it_and_keep_their_fields() {
    let dir = tempfile::tempdir().unwrap();
    // The archive's place is a file, so each upload fails. Only a ledger that already exists starts with it.
    ok(&mut command(dir.path(), &["serve", "--http-addr", "127.0.0.1:0", "--stop-with-stdin"]));
    std::fs::write(dir.path().join("archive"), "").unwrap();
    let archive = format!("file://{}/archive", dir.path().display());
    let flags = ["serve", "--http-addr", "127.0.0.1:0", "--log", "warn", "--log-format", "json"];
    let mut serve = command(dir.path(), &flags);
    let mut child = serve.args(["--archive", &archive]).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let line = lines.find(|line| line.contains("the archive does not go on")).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();

    let event: serde_json::Value = serde_json::from_str(&line).unwrap();
    assert_eq!(event["span"]["duty"], "archive", "{line}");
    assert_eq!(event["level"], "ERROR", "{line}");
    assert_eq!(event["target"], "scribe::archive::progress", "{line}");
    assert!(event["timestamp"].is_string() && event["message"].is_string(), "{line}");
}
