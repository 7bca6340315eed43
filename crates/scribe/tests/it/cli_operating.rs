//! What an operator looks at: the log, request ids, `top`, `diagnose`, completions and manual pages.

use std::fs;
use std::path::Path;
use std::process::Command;

use scribe_rig::Server;
use serde_json::Value;

use crate::processes::{command, get, ok, outcome};
use crate::support::{Connection, request};

const TRACE: &str = "5b8aa5a2d2c872e8321cf37308d69df2";

/// A node whose log is JSON, in the file `log`.
struct Logged {
    server: Server,
    url: String,
}

impl Logged {
    fn start(dir: &Path, flags: &[&str]) -> Logged {
        let mut serve =
            command(dir, &["serve", "--http-addr", "127.0.0.1:0", "--log-format", "json"]);
        let mut server = Server::new(dir.join("log"));
        server.start_as_typed(serve.args(flags)).unwrap();
        Logged { url: server.greeting("URL").unwrap(), server }
    }

    fn stop(&mut self) {
        assert!(self.server.stop().unwrap().success());
    }
}

#[tokio::test]
async fn json_log_names_a_failed_request_and_its_trace() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Logged::start(dir.path(), &[]);
    let mut connection = Connection::open(node.url["http://".len()..].parse().unwrap()).await;
    let parent = format!("00-{TRACE}-051581bf3cb55c13-01");
    let headers = [("traceparent", parent.as_str()), ("x-request-id", "mine")];
    connection.write(&request("GET", "/v1/archive", &headers, None)).await;
    assert_eq!(connection.reply(false).await.status, 501);
    node.stop();
    let log = fs::read_to_string(dir.path().join("log")).unwrap();
    let lines: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(lines.iter().all(|line| line["timestamp"].is_string() && line["message"].is_string()));
    let line = lines.iter().find(|line| line["request_id"] == "mine").unwrap();
    assert_eq!(
        [&line["level"], &line["trace_id"], &line["code"]],
        ["WARN", TRACE, "not_supported"]
    );
}

#[tokio::test]
async fn diagnosis_has_no_secret_and_no_entry() {
    let dir = tempfile::tempdir().unwrap();
    let scribe = |arguments: &[&str]| command(dir.path(), arguments);
    let flags = ["--log", "trace", "--archive-endpoint", "https://me:hunter2@store.example"];
    let mut node = Logged::start(dir.path(), &flags);
    ok(&mut scribe(&["put", "patient-7", "has-measles", "--server", &node.url]));
    assert_eq!(get(&node.url, "/v1/keys/patient-8").0, 404);
    let token = ok(&mut scribe(&["access", "add", "shop", "--write", "orders/"]));
    assert_eq!(get(&node.url, "/v1/diagnosis").0, 401);

    ok(&mut scribe(&["diagnose", "--out", "report"]));
    assert_eq!(outcome(&mut scribe(&["diagnose", "--out", "report"])).0, 1, "no file is replaced");
    let running = fs::read_to_string(dir.path().join("report")).unwrap();
    for part in ["flag --log-format", "leader", "\"INFO\"", "scribe_build_info", "process_open_fds"]
    {
        assert!(running.contains(part), "{part}: {running}");
    }
    let server = format!("unix:{}/scribe-keys/operator.sock", dir.path().display());
    let elsewhere =
        |arguments: &[&str]| ok(command(Path::new("/"), arguments).env("SCRIBE_SERVER", &server));
    assert!(elsewhere(&["diagnose", "--out", "-"]).contains("watermarks"));
    assert!(elsewhere(&["access", "list"]).contains("shop"));
    node.stop();
    let log = format!("INFO token={token}DEBUG entry:\n  has-measles\nerror: cannot listen\n");
    fs::write(dir.path().join("old.log"), log).unwrap();
    let stopped = ok(&mut scribe(&["diagnose", "--out", "-", "--log-file", "old.log"]));
    assert!(stopped.contains("cannot listen") && stopped.contains("ledger.key"), "{stopped}");

    let key = fs::read_to_string(dir.path().join("scribe-keys/ledger.key")).unwrap();
    for secret in ["patient", "measles", "hunter2", "DEBUG", token.trim(), key.trim()] {
        assert!(!running.contains(secret) && !stopped.contains(secret), "{secret}");
    }
}

#[tokio::test]
async fn top_shows_the_moments_and_the_members() {
    let dir = tempfile::tempdir().unwrap();
    let node = Logged::start(dir.path(), &[]);
    let scribe =
        |arguments: &[&str]| ok(command(dir.path(), arguments).args(["--server", &node.url]));
    scribe(&["put", "k", "v", "--wait", "published"]);
    let text = scribe(&["top", "--count", "1", "--interval", "100ms"]);
    assert!(text.starts_with("appended 4  >  published 4  >  no archive"), "{text}");
    assert!(text.contains("leader") && text.contains("MiB of memory"), "{text}");
}

#[test]
fn shells_complete_commands_and_each_has_a_manual_page() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("script"), ok(&mut command(dir.path(), &["completions", "bash"])))
        .unwrap();
    let typed = ". ./script; COMP_WORDS=(scribe cluster rot); COMP_CWORD=2; _scribe scribe rot cluster; echo $COMPREPLY";
    assert_eq!(ok(Command::new("bash").current_dir(&dir).args(["-c", typed])), "rotate-key\n");
    for shell in ["zsh", "fish", "elvish", "powershell"] {
        assert!(ok(&mut command(dir.path(), &["completions", shell])).contains("rotate-key"));
    }
    ok(&mut command(dir.path(), &["man", "pages"]));
    let page = fs::read_to_string(dir.path().join("pages/scribe-cluster-up.1")).unwrap();
    assert!(page.contains("nodes"), "{page}");
}
