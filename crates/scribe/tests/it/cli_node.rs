//! Client commands against a served node, and a ledger moved to another directory.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use scribe_rig::Server;
use scribe_scale::scaled;

use crate::processes::{command, outcome};

/// `scribe serve` in a new directory on a free port. Killed when dropped.
pub struct Served {
    server: Server,
    dir: tempfile::TempDir,
    _log: tempfile::TempPath,
    pub url: String,
    pub vkey: String,
}

impl Served {
    pub fn start() -> Served {
        Served::start_in(tempfile::tempdir().unwrap())
    }

    fn start_in(dir: tempfile::TempDir) -> Served {
        Served::start_with(dir, ".", &["serve", "--http-addr", "127.0.0.1:0"])
    }

    /// Runs these arguments in the directory `below` of `dir`, and waits until the node serves.
    pub fn start_with(dir: tempfile::TempDir, below: &str, arguments: &[&str]) -> Served {
        let command = command(&dir.path().join(below), arguments);
        Served::start_command(dir, command)
    }

    /// As [`Served::start_with`], with a prepared command. The node owns `dir`.
    pub fn start_command(dir: tempfile::TempDir, mut command: Command) -> Served {
        // Not in `dir`: tests look at its files.
        let log = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        let mut server = Server::new(log.to_path_buf());
        server.start_as_typed(&mut command).unwrap();
        let [url, vkey] = ["URL", "public key"].map(|name| server.greeting(name).unwrap());
        Served { server, dir, _log: log, url, vkey }
    }

    pub fn log(&self) -> String {
        self.server.said_since_start()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Runs a client command against the node: exit code, stdout and stderr.
    pub fn run(&self, arguments: &[&str]) -> (i32, String, String) {
        outcome(command(self.dir.path(), arguments).env("SCRIBE_SERVER", &self.url))
    }

    pub fn ok(&self, arguments: &[&str]) -> String {
        let (code, stdout, stderr) = self.run(arguments);
        assert_eq!(code, 0, "{arguments:?}: {stdout}{stderr}");
        stdout
    }

    /// Appends the lines of a file as standard input, which needs no source.
    pub fn append_from(&self, key: &str, file: &str) {
        let mut append =
            command(self.dir.path(), &["append", "--lines", "--server", &self.url, "--", key]);
        let output = append.stdin(std::fs::File::open(self.path(file)).unwrap()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// As [`Served::ok`], for a command that prints one JSON object.
    pub fn json(&self, arguments: &[&str]) -> serde_json::Value {
        serde_json::from_str(&self.ok(&[arguments, &["--output", "json"]].concat())).unwrap()
    }

    /// Stops the node with SIGTERM. It must exit with 0.
    pub fn stop(mut self) -> tempfile::TempDir {
        assert_eq!(self.server.stop().unwrap().code(), Some(0));
        self.dir
    }
}

#[test]
fn commands_write_read_prove_and_verify() {
    let node = Served::start();
    let vkey = node.vkey.clone();
    let first = node.json(&["put", "greeting", "hello"])["index"].as_u64().unwrap();
    assert_eq!(node.ok(&["get", "greeting"]), "hello");
    node.ok(&["prove", "greeting", "--out", "greeting.tlog-proof"]);
    node.ok(&["get", "greeting", "--out", "greeting.txt"]);
    let verify = ["verify", "greeting.tlog-proof", "--value", "greeting.txt", "--vkey", &vkey];
    let said = node.ok(&verify);
    assert!(said.starts_with("valid\nkey    greeting\n"), "{said}");
    assert!(said.contains(&format!("index  {first}\nkind   put\n")), "{said}");

    let policy = node.ok(&["checkpoint", "--print", "policy"]);
    fs::write(node.path("policy"), policy).unwrap();
    let said = node.ok(&["verify", "greeting.tlog-proof", "--policy", "policy"]);
    assert!(said.contains("cosigned by"), "{said}");

    fs::write(node.path("greeting.txt"), "hellp").unwrap();
    let (code, _, stderr) = node.run(&verify);
    assert_eq!((code, stderr.contains("value does not match")), (3, true), "{stderr}");

    let index = first.to_string();
    node.ok(&["put", "greeting", "hello again", "--if-index", &index]);
    let (code, _, stderr) = node.run(&["put", "greeting", "late", "--if-index", &index]);
    assert_eq!((code, stderr.contains("condition_failed")), (1, true), "{stderr}");
    assert_eq!(node.ok(&["get", "greeting", "--index", &index]), "hello");
    node.ok(&["delete", "greeting"]);
    let (code, stdout, stderr) = node.run(&["get", "greeting"]);
    assert_eq!((code, stdout.as_str()), (1, ""));
    assert!(stderr.contains("was deleted at index"), "{stderr}");
    assert_eq!(node.ok(&["history", "greeting"]).lines().count(), 3);
    assert_eq!(node.ok(&["list", "--all"]), "");
    assert_eq!(node.ok(&["watch", "--from", &index, "--limit", "3"]).lines().count(), 3);

    let note = node.ok(&["checkpoint", "--vkey", &vkey]);
    assert!(note.lines().count() >= 5, "{note}");
    let (code, _, stderr) = node.run(&["checkpoint", "--vkey", "other.example+1e2a9d64+AeD3"]);
    assert_eq!(code, 1, "{stderr}");
}

#[test]
fn listed_keys_are_valid_arguments() {
    let node = Served::start();
    node.ok(&["put", "a/plain", "v"]);
    node.ok(&["put", r#""a/tab\u{9}""#, "v"]);
    node.ok(&["put", "a/hidden\u{200b}", "v"]);
    node.ok(&["put", "--base64", "YS//", "v"]);
    let listed = node.ok(&["list", "--prefix", "a/", "--all"]);
    let keys: Vec<&str> = listed.lines().map(|line| line.split_once('\t').unwrap().1).collect();
    assert_eq!(keys, [r#""a/hidden\u{200b}""#, "a/plain", r#""a/tab\u{9}""#, "base64:YS//"]);
    fs::write(node.path("keys"), keys.join("\n")).unwrap();
    node.ok(&["prove", "--keys-from", "keys", "--out-dir", "receipts"]);
    assert_eq!(fs::read_dir(node.path("receipts")).unwrap().count(), 4);
    for key in keys {
        assert_eq!(node.ok(&["get", key]), "v");
        node.ok(&["prove", key, "--out", "receipt"]);
        let verify = ["verify", "receipt", "--vkey", &node.vkey, "--entry-key", key];
        let said = node.ok(&verify);
        assert!(said.contains(&format!("key    {key}\n")), "{said}");
        node.ok(&["delete", key]);
        node.ok(&["prove", key, "--out", "receipt"]);
        assert!(node.ok(&verify).starts_with("valid: the key was DELETED"));
    }
    assert_eq!(node.ok(&["list", "--all"]), "");
}

#[test]
fn export_and_import_keep_the_root_hash() {
    let node = Served::start();
    // More keys than one page holds.
    let (entries, keys) = scaled((1_100, 1_050), (3_000, 2_500));
    let mut lines = String::new();
    for n in 0..entries {
        lines.push_str(&format!("{:064x}  /usr/file/{}\n", n, n % keys));
    }
    fs::write(node.path("sums"), lines).unwrap();
    let import = ["import", "sums", "--format", "lines", "--delimiter", "  ", "--key-field", "2"];
    assert_eq!(node.json(&import)["failed"], 0);
    node.ok(&["delete", "/usr/file/7"]);
    assert_eq!(node.ok(&["list", "--all"]).lines().count(), keys - 1);
    assert_eq!(node.ok(&["history", "/usr/file/3"]).lines().count(), 2);
    let exported = node.json(&["export", "--out", "ledger.ndjson"]);
    let text = fs::read_to_string(node.path("ledger.ndjson")).unwrap();
    assert!(!node.path("ledger.ndjson.partial").exists());

    // A changed file, and a truncated one.
    let changed = text.replacen("\"value\":\"00", "\"value\":\"01", 1);
    fs::write(node.path("changed.ndjson"), changed).unwrap();
    let (code, _, stderr) =
        node.run(&["import", "changed.ndjson", "--data-dir", "bad", "--key-dir", "badkeys"]);
    assert_eq!((code, stderr.contains("commitment")), (3, true), "{stderr}");
    let half: String = text.lines().take(entries / 2).map(|line| format!("{line}\n")).collect();
    fs::write(node.path("half.ndjson"), half).unwrap();
    let carry = |file: &str| {
        node.run(&[
            "import",
            file,
            "--data-dir",
            "copy",
            "--key-dir",
            "copykeys",
            "--output",
            "json",
        ])
    };
    let (code, _, stderr) = carry("half.ndjson");
    assert_eq!((code, stderr.contains("cut off")), (1, true), "{stderr}");

    // The first import continues where the last one stopped. The second changes nothing.
    for skipped in [entries as u64 / 2 - 1, exported["tree_size"].as_u64().unwrap()] {
        let (code, stdout, stderr) = carry("ledger.ndjson");
        assert_eq!(code, 0, "{stderr}");
        let imported: serde_json::Value = serde_json::from_str(&stdout).unwrap();
        assert_eq!(imported["root_hash"], exported["root_hash"]);
        assert_eq!(imported["skipped"], skipped);
        let key = fs::read_to_string(node.path("copykeys/ledger.key")).unwrap();
        let key = scribe_proof::SigningKey::parse(key.trim()).unwrap().verifier_key().to_text();
        assert!(stderr.contains(&format!("public key {key};")), "{key} is not in: {stderr}");
    }
    let copy = ["--data-dir", "copy", "--key-dir", "copykeys"];
    node.ok(&[&["export", "--out", "again.ndjson"], &copy[..]].concat());
    let again = fs::read_to_string(node.path("again.ndjson")).unwrap();
    // The first line names another origin.
    assert!(again.lines().skip(1).eq(text.lines().skip(1)));
    let checked = node.json(&[&["repair", "--check"], &copy[..]].concat());
    let root = exported["root_hash"].as_str().unwrap();
    assert!(checked["summary"].as_str().unwrap().contains(root), "{checked}");
    for action in ["--rebuild-index", "--accept-loss"] {
        let repaired = node.json(&["repair", action, "--data-dir", "copy"]);
        assert_eq!(repaired["healthy"], true, "{repaired}");
    }

    // The command neither overwrites another ledger nor touches a locked directory.
    let other =
        ["import", "ledger.ndjson", "--data-dir", "scribe-data", "--key-dir", "scribe-keys"];
    let (code, _, stderr) = node.run(&other);
    assert_eq!((code, stderr.contains("locked")), (2, true), "{stderr}");
    let (code, _, stderr) = node.run(&["repair", "--check", "--data-dir", "nowhere"]);
    assert_eq!((code, stderr.contains("no data directory")), (1, true), "{stderr}");
}

#[test]
fn prove_writes_many_receipts_at_once() {
    let node = Served::start();
    let lines: String = (0..1_203).map(|n| format!("k{n}\tvalue {n}\n")).collect();
    fs::write(node.path("lines"), &lines).unwrap();
    node.ok(&["import", "lines", "--format", "lines"]);
    let keys: String = (0..1_203).map(|n| format!("k{n}\n")).collect();
    fs::write(node.path("keys"), keys + "\n").unwrap();
    let prove = ["prove", "--keys-from", "keys", "--out-dir", "receipts", "--output", "json"];
    let proved = node.ok(&prove);
    assert_eq!(proved.lines().count(), 1_203);
    assert_eq!(fs::read_dir(node.path("receipts")).unwrap().count(), 1_203);
    for line in proved.lines().step_by(300) {
        let proved: serde_json::Value = serde_json::from_str(line).unwrap();
        let key = proved["key"].as_str().unwrap();
        let value = node.ok(&["get", key]);
        fs::write(node.path("value"), value).unwrap();
        let file = proved["file"].as_str().unwrap();
        assert_eq!(file, format!("receipts/{}.tlog-proof", proved["index"]));
        let verify = ["verify", file, "--value", "value", "--entry-key", key];
        node.ok(&[&verify[..], &["--vkey", &node.vkey]].concat());
    }
    // Receipts of existing keys are written. Missing keys are named.
    let some = ["prove", "k1", "never", "k2", "--out-dir", "some"];
    let (code, stdout, stderr) = node.run(&some);
    assert_eq!((code, stdout.lines().count()), (1, 2), "{stdout}{stderr}");
    assert!(
        stderr.contains("1 of 3 keys have no receipt") && stderr.contains("`never`"),
        "{stderr}"
    );
    for wrong in [
        &["prove", "k1", "k2", "--out", "x"][..],
        &["prove", "--out-dir", "x"],
        &["prove", "k1", "--out-dir", "x", "--index", "5"],
        &["prove", "k1", "--out-dir", "x", "--out", "y"],
    ] {
        assert_eq!(node.run(wrong).0, 1, "{wrong:?}");
    }
}

#[test]
fn restarted_node_keeps_its_key_and_entries() {
    let node = Served::start();
    let vkey = node.vkey.clone();
    node.ok(&["put", "kept", "value", "--wait", "published"]);
    node.ok(&["checkpoint"]);
    let dir = node.stop();
    let node = Served::start_in(dir);
    assert_eq!(node.vkey, vkey);
    assert_eq!(node.ok(&["get", "kept"]), "value");
}

#[test]
fn import_names_refused_lines_and_writes_the_others() {
    let node = Served::start();
    fs::write(node.path("bulk"), "{\"key\":\"a\",\"value\":\"1\"}\n\n{\"key\":\"\",\"value\":\"2\"}\n{\"key\":\"c\",\"value\":\"3\"}\n")
        .unwrap();
    let (code, _, stderr) = node.run(&["import", "bulk", "--format", "bulk"]);
    assert_eq!(code, 1, "{stderr}");
    assert!(
        stderr.contains("line 3: ") && stderr.contains("1 of 3 lines were refused"),
        "{stderr}"
    );
    assert_eq!(node.ok(&["list"]).lines().count(), 2);

    fs::write(node.path("lines"), "d\t4\nno tab here\ne\t5\n").unwrap();
    let (code, _, stderr) = node.run(&["import", "lines", "--format", "lines"]);
    assert_eq!(code, 1, "{stderr}");
    assert!(stderr.contains("line 2: "), "{stderr}");
    assert_eq!(node.ok(&["get", "d"]), "4");

    fs::write(node.path("once"), "f\t6\n").unwrap();
    for told in ["1 entries appended", "0 entries appended, 1 already imported"] {
        let again = ["import", "once", "--format", "lines"];
        let (code, _, stderr) = node.run(&[&again[..], &["--idempotency-key", "run"]].concat());
        assert!(code == 0 && stderr.contains(told), "{stderr}");
    }
    assert_eq!(node.ok(&["history", "f"]).lines().count(), 1);

    // A wrong URL must not look like a missing key.
    let wrong = format!("{}/v1", node.url);
    let (code, _, stderr) = node.run(&["get", "f", "--server", &wrong]);
    assert!(code != 0 && stderr.contains("is not a route"), "{stderr}");
}

#[test]
fn first_start_of_an_imported_member_prints_the_new_key() {
    let old = Served::start();
    old.ok(&["put", "a", "1", "--wait", "published"]);
    old.ok(&["export", "--out", "all"]);
    let copy = ["--data-dir", "copy", "--key-dir", "copykeys"];
    old.ok(&[&["import", "all"], &copy[..]].concat());
    old.ok(&[&["cluster", "init"], &copy[..]].concat());
    let key = fs::read_to_string(old.path("copykeys/ledger.key")).unwrap();
    let key = scribe_proof::SigningKey::parse(key.trim()).unwrap().verifier_key().to_text();
    let serve = ["serve", "--member", "--http-addr=127.0.0.1:0", "--raft-addr=127.0.0.1:0"];
    let new = Served::start_with(old.stop(), ".", &[&serve[..], &copy[..]].concat());
    assert_eq!(new.vkey, key);
}

#[test]
fn write_is_not_acknowledged_into_a_removed_log() {
    let node = Served::start();
    node.ok(&["put", "a", "1", "--wait", "published"]);
    fs::rename(node.path("scribe-data/log"), node.path("elsewhere")).unwrap();
    assert_ne!(node.run(&["put", "b", "2"]).0, 0);
}

#[test]
fn node_stops_when_its_data_directory_is_gone() {
    let mut node = Served::start();
    node.ok(&["put", "a", "1", "--wait", "published"]);
    fs::rename(node.path("scribe-data"), node.path("elsewhere")).unwrap();
    node.server.wait_for("the node stopped itself").unwrap();
}
