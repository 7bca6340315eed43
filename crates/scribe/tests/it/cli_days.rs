//! An operator's ordinary day: commands as root, busy ports, proxies, silent nodes, and changes of access.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt as _, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use futures::StreamExt as _;
use scribe_client::wire::{Access, BulkLine};
use scribe_client::{Client, Error, RetryPolicy, TransportError, Wait};
use tempfile::TempDir;

use crate::namespaces::skipped;
use crate::processes::{NodeProcess, command, lasting_address, metrics, ok, outcome, ready};
use crate::test_cluster::eventually;

/// A user that is not root.
const OTHER: u32 = 65_534;
const DIRECTORIES: [&str; 4] = ["--data-dir", "data", "--key-dir", "keys"];

fn stopped() -> (TempDir, NodeProcess) {
    let dir = tempfile::tempdir().unwrap();
    let node = NodeProcess::new(dir.path().to_owned());
    (dir, node)
}

async fn started(flags: &[&str]) -> (TempDir, NodeProcess) {
    let (dir, mut node) = stopped();
    node.start(flags);
    ready(&node.url()).await;
    (dir, node)
}

fn words(node: &NodeProcess, line: &str) -> Command {
    command(&node.home, &line.split(' ').collect::<Vec<_>>())
}

fn access(node: &NodeProcess, line: &str) -> Command {
    words(node, &format!("access {line} --key-dir keys"))
}

fn rules(node: &NodeProcess) -> Access {
    serde_json::from_str(&ok(&mut access(node, "list --output json"))).unwrap()
}

/// All of root's below a directory, without following links.
fn of_root(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let metadata = entry.metadata().unwrap();
        found.extend((metadata.uid() == 0).then(|| entry.path()));
        if metadata.is_dir() {
            found.extend(of_root(&entry.path()));
        }
    }
    found
}

#[tokio::test]
async fn root_leaves_no_files_of_its_own_in_another_users_directories() {
    let (dir, mut node) = stopped();
    let home = dir.path();
    if home.metadata().unwrap().uid() != 0 {
        return skipped("commands as root", "the test needs root");
    }
    let names = ["data", "keys", "imported", "restored"];
    for name in names {
        fs::create_dir(home.join(name)).unwrap();
        chown(home.join(name), Some(OTHER), Some(OTHER)).unwrap();
    }
    let check = |after: &str| {
        let left: Vec<_> = names.iter().flat_map(|name| of_root(&home.join(name))).collect();
        assert!(left.is_empty(), "after {after}: {left:?}");
    };
    ok(&mut words(&node, "keygen --out keys/ledger.key"));
    check("keygen");
    let archive = format!("file://{}/archive", home.display());
    fs::create_dir(home.join("archive")).unwrap();
    node.start(&["--archive", &archive]);
    ready(&node.url()).await;
    ok(&mut words(&node, &format!("put a 1 --wait archived --server {}", node.url())));
    assert!(node.terminate().await.success());
    check("serve");
    let own = DIRECTORIES.join(" ");
    for line in [
        format!("repair --rebuild-index {own}"),
        format!("repair --accept-loss {own}"),
        format!("export --out backup {own}"),
        "import backup --data-dir imported --key-dir other-keys".to_owned(),
        format!("restore {archive} --data-dir restored --key-dir no-keys"),
        format!("cluster init {own}"),
        "cluster renew --key-dir keys".to_owned(),
    ] {
        ok(&mut words(&node, &line));
        check(&line);
    }

    // What was root's before stays so, and so does all that a link leads to.
    fs::write(home.join("data/notes"), "").unwrap();
    fs::write(home.join("data/replaced"), "").unwrap();
    fs::create_dir(home.join("outside")).unwrap();
    node.start(&[]);
    ready(&node.url()).await;
    crate::files::recreate(&home.join("data/replaced"));
    fs::write(home.join("outside/file"), "").unwrap();
    symlink(home.join("outside"), home.join("data/soft")).unwrap();
    fs::hard_link(home.join("outside/file"), home.join("data/hard")).unwrap();
    node.terminate().await;
    assert_eq!(home.join("data/replaced").metadata().unwrap().uid(), OTHER);
    for name in ["data/notes", "outside", "outside/file", "backup"] {
        assert_eq!(home.join(name).metadata().unwrap().uid(), 0, "{name}");
    }
}

#[tokio::test]
async fn status_waits_for_a_port_that_is_not_open_yet() {
    let (_dir, mut node) = stopped();
    let status = format!("cluster status --server {}", node.url());
    let (code, _, said) = outcome(&mut words(&node, &status));
    assert!(code == 2 && said.contains("no process listens"), "{said}");
    let mut waiting =
        words(&node, &format!("{status} --wait 2m")).stdout(Stdio::null()).spawn().unwrap();
    // Two commands later, the first one has asked.
    for _ in 0..2 {
        assert_eq!(outcome(&mut words(&node, &status)).0, 2);
    }
    node.start(&[]);
    assert!(waiting.wait().unwrap().success());
}

#[test]
fn busy_address_ends_a_start_with_the_code_after_which_systemd_tries_again() {
    let (_dir, node) = stopped();
    let refused = |mut command: Command, address: &str| {
        let _held = TcpListener::bind(address).unwrap();
        let (code, _, said) = outcome(&mut command);
        assert!(
            code == 2 && said.contains(&format!("cannot listen on {address}")),
            "{code}: {said}"
        );
    };
    refused(node.serve(&["--stop-with-stdin"]), &node.http_addr);
    let vkey = ok(&mut words(&node, "keygen --out log.key"));
    let witness = format!("witness --log {} --http-addr {}", vkey.trim(), node.http_addr);
    refused(words(&node, &witness), &node.http_addr);
    ok(words(&node, "cluster init").args(DIRECTORIES));
    refused(node.serve(&["--stop-with-stdin"]), &node.raft_addr);
    assert_eq!(node.refused(&["--http-tls-cert", "none", "--http-tls-key", "none"]).0, 1);
}

#[tokio::test]
async fn no_proxy_is_asked_for_this_machine() {
    let (_dir, node) = started(&[]).await;
    // No process listens there: a request through this proxy fails.
    let proxy = format!("http://{}", lasting_address());
    let through = |line: &str| {
        let mut command = words(&node, line);
        command.env_remove("no_proxy").env_remove("NO_PROXY");
        outcome(command.env("HTTP_PROXY", &proxy).env("http_proxy", &proxy))
    };
    for url in [node.url(), node.url().replace("127.0.0.1", "localhost")] {
        let (code, _, said) = through(&format!("put a 1 --server {url}"));
        assert_eq!(code, 0, "{said}");
    }
    let (code, said, _) = through("monitor http://ledger.invalid --once");
    assert!(code == 2 && said.contains("HTTP_PROXY names a proxy"), "{said}");
}

/// A server that takes one request, sends these bytes, and stays silent until the client goes.
fn silent_after(sent: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        stream.read_exact(&mut [0]).unwrap();
        stream.write_all(sent.as_bytes()).unwrap();
        let _ = stream.read_to_end(&mut Vec::new());
    });
    url
}

#[tokio::test]
async fn upload_gives_up_on_a_silent_node() {
    for sent in ["", "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n"] {
        let retry =
            RetryPolicy { attempt_timeout: Duration::from_millis(300), ..RetryPolicy::default() };
        let client = Client::builder(silent_after(sent)).retry(retry).build().unwrap();
        let line = BulkLine::read(br#"{"key":"a","value":"1"}"#).unwrap().into_owned();
        let mut replies = client.bulk(futures::stream::iter([line]), Wait::Appended).await.unwrap();
        let reply = tokio::time::timeout(Duration::from_secs(60), replies.next()).await.unwrap();
        let Some(Err(Error::OutcomeUnknown { last, .. })) = reply else { panic!("{reply:?}") };
        assert!(matches!(*last, Error::Transport(TransportError::TimedOut { .. })), "{last}");
    }
}

#[tokio::test]
async fn failed_import_names_its_lines_and_does_not_wait_for_its_input() {
    let (_dir, mut node) = started(&[]).await;
    let mut import =
        words(&node, &format!("import - --format lines --yes --server {}", node.url()));
    let mut import = import.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut input = import.stdin.take().unwrap();
    // Enough for the command to know the encoding.
    let first = format!("first\t{}\n", "v".repeat(200_000));
    input.write_all(first.as_bytes()).unwrap();
    let client = Client::new(node.url()).unwrap();
    eventually("the first line is in", async || {
        client.head("first").send().await.unwrap().is_some()
    })
    .await;
    node.kill();
    // In the node's place, a server that takes the next part and hangs up.
    let listener = TcpListener::bind(&node.http_addr).unwrap();
    std::thread::spawn(move || {
        BufReader::new(listener.accept().unwrap().0).read_line(&mut String::new())
    });
    let _ = input.write_all(b"second\t2\n");
    eventually("the import ends", async || import.try_wait().unwrap().is_some()).await;
    let output = import.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(2) && said.contains("unknown for lines"), "{said}");
}

#[tokio::test]
async fn leaked_token_is_revoked_by_its_own_text() {
    let (_dir, node) = started(&[]).await;
    ok(&mut access(&node, "add shop --status"));
    let (_, leaked, said) = outcome(&mut access(&node, "token shop"));
    let id = &said.split_once("the new token is shop/").unwrap().1[..8];
    let revoke = |text: &str| outcome(&mut access(&node, &format!("revoke {text}")));
    let (code, _, said) = revoke(leaked.trim());
    assert!(code == 0 && said.contains(&format!("shop/{id}")), "{said}");
    let left = ok(&mut access(&node, "list"));
    assert!(left.contains("never expires") && !left.contains(id), "{left}");
    let (code, _, said) = revoke(leaked.trim());
    assert!(code == 0 && said.contains("already revoked"), "{said}");
    let unknown = scribe_client::Token::from_random(&[1; 64]).unwrap();
    let (code, _, said) = revoke(unknown.reveal());
    assert!(code == 1 && !said.contains(unknown.reveal()), "{said}");
}

#[tokio::test]
async fn changes_of_access_at_the_same_time_all_succeed() {
    let (_dir, node) = started(&[]).await;
    for name in ["shop", "old"] {
        ok(&mut access(&node, &format!("add {name} --status")));
    }
    let adds = (0..6).map(|number| format!("add service-{number} --status"));
    let others =
        ["token shop", "token shop", "change shop --audit", "revoke old", "public proofs", "close"];
    let running: Vec<_> = adds
        .chain(others.map(str::to_owned))
        .map(|line| {
            access(&node, &line).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap()
        })
        .collect();
    for child in running {
        let output = child.wait_with_output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    let found = rules(&node);
    let shop = &found.principals[0].principal;
    assert_eq!((found.principals.len(), shop.tokens.len(), shop.audit), (7, 3, true), "{found:?}");
    assert_eq!(found.public, scribe_client::wire::Public::Proofs);
}

#[tokio::test]
async fn ended_tokens_free_capacity_and_a_metric_tells_the_last_end() {
    let (_dir, node) = started(&[]).await;
    let tokens = (1..8).map(|number| format!("{{ sha256 = \"{number:064}\", expires_ms = 1 }}"));
    ok(&mut access(&node, "add shop --status --expires 1d"));
    let valid = &rules(&node).principals[0].principal.tokens[0];
    let (sha256, end_ms) = (valid.sha256, valid.expires_ms.unwrap());
    let tokens = tokens.collect::<Vec<_>>().join(", ");
    let file = format!(
        "[principals.shop]\ntokens = [{tokens}, {{ sha256 = \"{sha256}\", expires_ms = {end_ms} }}]"
    );
    fs::write(node.home.join("access.toml"), file).unwrap();
    ok(&mut access(&node, "apply access.toml"));
    ok(&mut access(&node, "token shop --expires 1h"));
    let shop = rules(&node).principals.remove(0);
    assert_eq!((shop.principal.tokens.len(), shop.principal.tokens[0].sha256), (2, sha256));

    ok(&mut access(&node, "open --yes"));
    let name = format!("scribe_token_expires_timestamp_seconds{{principal=\"p{}\"}}", shop.id);
    assert_eq!(metrics(&node.http_addr)[&name] as u64, end_ms / 1_000);
    ok(&mut access(&node, "token shop"));
    assert!(!metrics(&node.http_addr).contains_key(&name), "one token never ends");
}

#[tokio::test]
async fn change_whose_result_cannot_be_printed_says_that_it_was_made() {
    let (_dir, node) = started(&[]).await;
    // Only Linux has a device that is always full.
    let full = || match cfg!(target_os = "linux") {
        true => Stdio::from(File::options().write(true).open("/dev/full").unwrap()),
        false => Stdio::from(std::io::pipe().unwrap().1),
    };
    let closed = Stdio::from(std::io::pipe().unwrap().1);
    for (mut command, stdout, says) in [
        (
            access(&node, "add shop --status"),
            full(),
            "`shop` is admitted and authentication is enabled",
        ),
        (access(&node, "token shop"), closed, "scribe access revoke shop/"),
        (words(&node, "cluster rotate-key --server unix:keys"), full(), "do not repeat"),
    ] {
        let (code, _, said) = outcome(command.stdout(stdout));
        assert!(code == 2 && said.contains(says), "{code}: {said}");
    }
}
