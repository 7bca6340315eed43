//! An export into a pipe or a device goes through it, and leaves it in its place.

use std::os::unix::fs::FileTypeExt as _;

use crate::processes::{command, ok};
use crate::support::TestServer;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_does_not_replace_a_pipe_by_a_file() {
    let server = TestServer::start().await;
    server.must_put("key", b"value").await;
    let home = tempfile::tempdir().unwrap();
    let pipe = home.path().join("pipe");
    ok(std::process::Command::new("mkfifo").arg(&pipe));
    let read_from = pipe.clone();
    let reader = std::thread::spawn(move || std::fs::read_to_string(read_from).unwrap());

    let url = format!("http://{}", server.addr);
    ok(&mut command(home.path(), &["export", "--out", "pipe", "--server", &url]));
    assert!(pipe.metadata().unwrap().file_type().is_fifo());
    let export = reader.join().unwrap();
    assert!(export.lines().last().unwrap().starts_with(r#"{"end":true"#), "{export}");
}
