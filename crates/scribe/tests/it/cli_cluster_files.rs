//! Commands with the files of a cluster and of HTTPS: moved directories, wrong paths, certificates.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use scribe_rig::{Server, Signal};

use crate::cli_node::Served;
use crate::processes::{command, outcome, signal};
use crate::test_certificates::Certificates;
use crate::test_cluster::free_address;

fn run(dir: &Path, arguments: &[&str]) -> (i32, String, String) {
    outcome(&mut command(dir, arguments))
}

#[test]
fn printed_start_command_works_in_a_moved_directory() {
    let made = tempfile::tempdir().unwrap();
    let node = format!("1={},{}", free_address(), free_address());
    let init = ["cluster", "init", "--out", "made here", "--node", &node];
    let (code, stdout, stderr) = run(made.path(), &init);
    assert_eq!(code, 0, "{stderr}");
    assert!(stderr.contains("secret") && stderr.contains("signing key"), "{stderr}");
    let elsewhere = tempfile::tempdir().unwrap();
    std::fs::rename(made.path().join("made here/node-1"), elsewhere.path().join("node-1")).unwrap();

    let (directory, start) = stdout.trim().split_once(" && ").unwrap();
    let directory = directory.strip_prefix("cd ").unwrap();
    let words: Vec<&str> = start.split(' ').collect();
    assert_eq!(words[..3], ["scribe", "serve", "--member"]);
    let served = Served::start_with(elsewhere, directory, &words[1..]);
    assert!(served.path("node-1/data").is_dir());
    // Only a member of a cluster gives out tokens.
    let token = served.json(&["cluster", "token"]);
    assert!(token["token"].is_string(), "{token}");
    let vkey = served.json(&["vkey"]);
    assert!(stderr.contains(vkey["vkey"].as_str().unwrap()), "{vkey}: {stderr}");
    served.stop();
}

#[test]
fn first_member_of_a_new_ledger_prints_its_public_key() {
    let dir = tempfile::tempdir().unwrap();
    let (code, stdout, stderr) =
        run(dir.path(), &["cluster", "init", "--data-dir", "data", "--key-dir", "keys"]);
    let text = std::fs::read_to_string(dir.path().join("keys/ledger.key")).unwrap();
    let vkey = scribe_proof::SigningKey::parse(text.trim()).unwrap().verifier_key().to_text();
    assert!(code == 0 && stderr.contains(&vkey) && !stdout.contains(&vkey), "{stdout}{stderr}");
}

#[test]
fn member_with_a_wrong_key_path_starts_no_lone_ledger() {
    let dir = tempfile::tempdir().unwrap();
    let serve = ["serve", "--member", "--http-addr", "127.0.0.1:0", "--key-dir", "node-1/keys"];
    let (code, _, stderr) = run(dir.path(), &serve);
    assert_eq!(code, 1, "{stderr}");
    assert!(
        stderr.contains("`node-1/keys` is not a member's") && stderr.contains("hint: "),
        "{stderr}"
    );
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "nothing was made");
}

/// The command that systemd runs for a member: unit file, then drop-in. Absolute paths become paths below `root`.
fn command_of_the_unit(root: &Path) -> Command {
    let unit = include_str!("../../../../packaging/systemd/scribe.service");
    let drop_in = include_str!("../../../../packaging/systemd/scribe-member.conf");
    let (mut start, mut variables, mut directory) = ("", "", "");
    for line in unit.lines().chain(drop_in.lines()) {
        match line.split_once('=') {
            // An empty `ExecStart` deletes those before it.
            Some(("ExecStart", words)) => start = words,
            Some(("Environment", pairs)) => variables = pairs,
            Some(("WorkingDirectory", path)) => directory = path,
            _ => {}
        }
    }
    let below = |path: &str| root.join(path.strip_prefix('/').unwrap());
    let words: Vec<&str> = start.split(' ').collect();
    assert_eq!(words[0], "/usr/bin/scribe");
    std::fs::create_dir_all(below(directory)).unwrap();
    let mut command = command(&below(directory), &words[1..]);
    for pair in variables.split(' ') {
        let (name, path) = pair.split_once('=').unwrap();
        command.env(name, below(path));
    }
    command
}

#[test]
fn systemd_unit_of_a_member_starts_no_lone_ledger() {
    let root = tempfile::tempdir().unwrap();
    let (code, _, stderr) = outcome(&mut command_of_the_unit(root.path()));
    assert_eq!(code, 1, "{stderr}");
    assert!(stderr.contains("is not a member's"), "{stderr}");

    let raft = free_address();
    let node = format!("1={raft},{}", free_address());
    let init = ["cluster", "init", "--out", "made", "--node", &node];
    let (code, _, stderr) = run(root.path(), &init);
    assert_eq!(code, 0, "{stderr}");
    std::fs::create_dir_all(root.path().join("var/lib")).unwrap();
    std::fs::rename(root.path().join("made/node-1/keys"), root.path().join("var/lib/scribe-keys"))
        .unwrap();
    let settings = format!("raft_addr = \"{raft}\"\nhttp_addr = \"127.0.0.1:0\"\n");
    std::fs::write(root.path().join("etc/scribe/scribe.toml"), settings).unwrap();
    let command = command_of_the_unit(root.path());
    let served = Served::start_command(root, command);
    assert!(served.path("var/lib/scribe").is_dir());
    let token = served.json(&["cluster", "token"]);
    assert!(token["token"].is_string(), "{token}");
    served.stop();
}

#[test]
fn commands_use_https_and_name_certificate_errors() {
    let certificates = Certificates::generate();
    let (cert, key) = (certificates.certificate(), certificates.key());
    let (cert, key) = (cert.to_str().unwrap(), key.to_str().unwrap());
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("ca.pem"), &certificates.ca_pem).unwrap();
    let serve =
        ["serve", "--http-addr", "127.0.0.1:0", "--http-tls-cert", cert, "--http-tls-key", key];
    let served = Served::start_with(dir, ".", &serve);
    assert!(served.url.starts_with("https://"), "{}", served.url);
    served.ok(&["put", "greeting", "hello", "--cacert", "ca.pem"]);
    assert_eq!(served.ok(&["get", "greeting", "--cacert", "ca.pem"]), "hello");
    served.ok(&["cluster", "status", "--cacert", "ca.pem"]);
    let bench = ["bench", "--seconds", "1", "--warmup-seconds", "0", "--connections", "2"];
    let measured = served.json(&[&bench[..], &["--cacert", "ca.pem"]].concat());
    assert_eq!(measured["errors"], 0, "{measured}");
    assert!(measured["operations"].as_u64() > Some(0), "{measured}");
    let (code, _, stderr) = served.run(&bench);
    assert_eq!(code, 1, "{stderr}");
    assert!(stderr.contains("hint: --cacert FILE"), "{stderr}");

    let (code, _, stderr) = served.run(&["get", "greeting"]);
    assert_eq!(code, 2, "{stderr}");
    assert!(stderr.contains("hint: --cacert FILE"), "{stderr}");
    let (code, _, stderr) = served.run(&["get", "greeting", "--cacert", "missing.pem"]);
    assert_eq!(code, 1, "{stderr}");
    assert!(stderr.contains("missing.pem"), "{stderr}");
    let plain = served.url.replace("https://", "http://");
    let (code, _, stderr) = served.run(&["get", "greeting", "--server", &plain]);
    assert_eq!(code, 1, "{stderr}");
    assert!(stderr.contains("hint: use https://"), "{stderr}");
    served.stop();
}

#[test]
fn cluster_up_serves_https() {
    let certificates = Certificates::generate();
    let (cert, key) = (certificates.certificate(), certificates.key());
    let (cert, key) = (cert.to_str().unwrap(), key.to_str().unwrap());
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("ca.pem"), &certificates.ca_pem).unwrap();
    let settings = ["--", "--http-tls-cert", cert, "--http-tls-key", key];
    let up = ["cluster", "up", "--nodes", "1", "--any-port"];
    // Without the CA, the command cannot check the certificate. It fails at once and stops its nodes.
    let (code, _, stderr) = run(dir.path(), &[&up[..], &settings].concat());
    assert_eq!(code, 2, "{stderr}");
    assert!(stderr.contains("hint: --cacert FILE"), "{stderr}");

    let up = [&["cluster", "up", "--cacert", "ca.pem"][..], &settings].concat();
    let said = said_until_ready(dir.path(), &up);
    assert!(said.contains("  http https://127.0.0.1:"), "{said}");
    assert!(
        said.contains(
            "curl --cacert ca.pem -X PUT -H 'Content-Type: text/plain' -d hello https://"
        ),
        "{said}"
    );
}

/// Runs `cluster up` until it is ready, stops it, and returns its stdout.
fn said_until_ready(dir: &std::path::Path, up: &[&str]) -> String {
    let mut child = command(dir, up).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut said = String::new();
    for line in BufReader::new(child.stdout.take().unwrap()).lines() {
        let line = line.unwrap();
        said.push_str(&line);
        said.push('\n');
        if line == "cluster is ready" {
            break;
        }
    }
    signal(child.id(), "TERM");
    assert_eq!(child.wait().unwrap().code(), Some(0), "{said}");
    said
}

#[test]
fn cluster_up_starts_nodes_that_make_their_own_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let up = ["cluster", "up", "--nodes", "1", "--any-port", "--", "--http-tls-cert", "auto"];
    let said = said_until_ready(dir.path(), &up);
    let cacert = said.split(' ').skip_while(|word| *word != "--cacert").nth(1).unwrap();
    assert!(dir.path().join(cacert).exists() && said.contains("hello https://"), "{said}");
}

#[test]
fn cluster_up_checks_settings_before_it_starts_nodes() {
    let dir = tempfile::tempdir().unwrap();
    for settings in
        [&["--publish-interval", "never"][..], &["--no-such-setting"], &["--http-tls-cert", "x"]]
    {
        let up = [&["cluster", "up", "--any-port", "--"][..], settings].concat();
        let (code, stdout, stderr) = run(dir.path(), &up);
        assert_eq!((code, stdout.as_str()), (1, ""), "{stderr}");
        assert_eq!(stderr.matches("error: ").count(), 1, "{stderr}");
    }
}

#[test]
fn failed_certificate_reload_is_not_logged_as_done() {
    let certificates = Certificates::generate();
    let (cert, key) = (certificates.certificate(), certificates.key());
    let whole = std::fs::read(&cert).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let serve = ["serve", "--http-addr", "127.0.0.1:0", "--http-tls-cert"];
    let files = [cert.to_str().unwrap(), "--http-tls-key", key.to_str().unwrap()];
    let mut node = Server::new(dir.path().join("said"));
    node.start_as_typed(&mut command(dir.path(), &[&serve[..], &files].concat())).unwrap();
    node.wait_for("curl ").unwrap();
    std::fs::write(&cert, "nothing").unwrap();
    node.signal(Signal::HUP).unwrap();
    let refused = "towards clients the old certificate stays in use";
    node.wait_for(refused).unwrap();
    std::fs::write(&cert, whole).unwrap();
    node.signal(Signal::HUP).unwrap();
    node.wait_for("certificates were read again").unwrap();
    assert_eq!(node.stop().unwrap().code(), Some(0));
    let said = node.said();
    let after = said.lines().skip_while(|line| !line.contains(refused)).skip(1);
    assert_eq!(after.filter(|line| line.contains("read again")).count(), 1, "{said}");
}
