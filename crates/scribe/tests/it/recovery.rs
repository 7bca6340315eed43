//! Every recovery path of docs/keys.md, by its commands, up to a new receipt.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use scribe_client::Client;
use tempfile::TempDir;

use crate::files::copy_dir;
use crate::processes::{
    NodeProcess, Processes, command, eventually_by_command, ok, outcome, patient, ready,
};
use crate::test_cluster::eventually;
use crate::test_witness::ForkingLog;

const DIRECTORIES: [&str; 4] = ["--data-dir", "data", "--key-dir", "keys"];

/// A lone node with its directories `data` and `keys`.
struct Lone {
    node: NodeProcess,
    _directory: TempDir,
}

impl Lone {
    fn new() -> Lone {
        let directory = tempfile::tempdir().unwrap();
        Lone { node: NodeProcess::new(directory.path().join("node")), _directory: directory }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.node.home.join(name)
    }

    fn run(&self, arguments: &[&str]) -> (i32, String, String) {
        outcome(command(&self.node.home, arguments).env("SCRIBE_SERVER", self.node.url()))
    }

    fn ok(&self, arguments: &[&str]) -> String {
        ok(command(&self.node.home, arguments).env("SCRIBE_SERVER", self.node.url()))
    }

    /// Runs a command on the directories of the stopped node.
    fn offline(&self, arguments: &[&str]) -> (i32, String, String) {
        self.run(&[arguments, &DIRECTORIES].concat())
    }

    fn refused(&self, arguments: &[&str], expected: &str) {
        let (code, _, stderr) = self.offline(arguments);
        assert!(code != 0 && stderr.contains(expected), "{arguments:?}: {code} {stderr}");
    }

    fn does_not_start(&self, expected: &str) {
        let (code, said) = self.node.refused(&[]);
        assert_eq!((code, said.contains(expected)), (1, true), "{said}");
    }

    /// Starts the node, writes an entry and checks its receipt. Returns the ledger's public key.
    async fn serve(&mut self, key: &str) -> String {
        if !self.node.is_running() {
            self.node.start(&[]);
        }
        write_and_prove(&self.node, key).await
    }

    async fn stop(&mut self) {
        assert!(self.node.terminate().await.success());
    }

    /// Checks that the node starts, serves reads, and reports why it is not ready.
    async fn waits(&mut self, expected: &str) {
        self.node.start(&[]);
        let client = Client::new(self.node.url()).unwrap();
        eventually("the node says why it is not ready", async || {
            let health = client.health().await;
            health.is_ok_and(|health| health.reason.is_some_and(|reason| reason.contains(expected)))
        })
        .await;
        self.stop().await;
    }
}

async fn write_and_prove(node: &NodeProcess, key: &str) -> String {
    ready(&node.url()).await;
    let client = Client::builder(node.url()).retry(patient()).build().unwrap();
    client.put(key, "value").send().await.unwrap();
    let ok =
        |arguments: &[&str]| ok(command(&node.home, arguments).env("SCRIBE_SERVER", node.url()));
    let vkey = ok(&["checkpoint", "--print", "vkey"]).trim().to_owned();
    ok(&["prove", key, "--out", "receipt"]);
    ok(&["verify", "receipt", "--entry-key", key, "--vkey", &vkey]);
    fs::write(node.home.join("newest"), ok(&["checkpoint"])).unwrap();
    vkey
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_data_is_imported_from_an_export_under_the_same_keys() {
    let mut ledger = Lone::new();
    let vkey = ledger.serve("a").await;
    ledger.ok(&["export", "--out", "monday"]);
    ledger.serve("b").await;
    ledger.ok(&["export", "--out", "tuesday"]);
    // The node runs. The refused import must not prevent its next start.
    ledger.refused(&["import", "tuesday"], "locked");
    ledger.stop().await;
    ledger.serve("c").await;
    ledger.ok(&["export", "--out", "wednesday"]);
    ledger.stop().await;

    fs::remove_dir_all(ledger.path("data")).unwrap();
    ledger.does_not_start("holds 0 leaves");
    // These keys signed more entries than Monday's export has. A newer export continues the import.
    ledger.refused(&["import", "monday"], "was signed with these keys");
    ledger.does_not_start("was signed with these keys");
    let (code, _, said) = ledger.offline(&["import", "wednesday"]);
    assert_eq!(code, 0, "{said}");
    assert_eq!(ledger.serve("d").await, vkey);
    ledger.stop().await;
    let mut other = Lone::new();
    other.serve("a").await;
    other.ok(&["export", "--out", "other"]);
    fs::copy(other.path("other"), ledger.path("other")).unwrap();
    ledger.refused(&["import", "other"], "holds another ledger");
    assert_eq!(ledger.serve("e").await, vkey);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_from_a_backup_sign_only_after_trust_checkpoint() {
    let mut ledger = Lone::new();
    let vkey = ledger.serve("a").await;
    ledger.ok(&["export", "--out", "export"]);
    ledger.stop().await;
    // docs/keys.md: a backup has the `.key` files, and not `last-signed`.
    fs::remove_file(ledger.path("keys/last-signed")).unwrap();
    fs::remove_dir_all(ledger.path("data")).unwrap();
    ledger.waits("--trust-checkpoint").await;
    fs::remove_dir_all(ledger.path("data")).unwrap();

    let (code, _, said) = ledger.offline(&["import", "export"]);
    assert_eq!((code, said.contains("--trust-checkpoint")), (0, true), "{said}");
    ledger.waits("--trust-checkpoint").await;
    ledger.refused(&["repair", "--trust-checkpoint", "none"], "for keys that never signed");
    ledger.refused(&["repair", "--new-keys"], "no record");
    let (code, _, said) = ledger.offline(&["repair", "--trust-checkpoint", "newest"]);
    assert_eq!(code, 0, "{said}");
    assert_eq!(ledger.serve("b").await, vkey);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_data_starts_under_new_keys_only_after_repair() {
    let mut ledger = Lone::new();
    let first = ledger.serve("a").await;
    ledger.stop().await;
    copy_dir(&ledger.path("data"), &ledger.path("old"));
    ledger.serve("b").await;
    ledger.stop().await;
    let restore = |ledger: &Lone| {
        fs::remove_dir_all(ledger.path("data")).unwrap();
        copy_dir(&ledger.path("old"), &ledger.path("data"));
    };

    // A key directory that is not mounted: the node creates nothing there.
    fs::rename(ledger.path("keys"), ledger.path("first-keys")).unwrap();
    ledger.does_not_start("no ledger.key");
    assert!(!ledger.path("keys").exists());
    let mut other = Lone::new();
    other.serve("a").await;
    other.stop().await;
    copy_dir(&other.path("keys"), &ledger.path("keys"));
    ledger.does_not_start("signed with another key");
    ledger.refused(&["cluster", "init"], "signed with another key");
    fs::remove_dir_all(ledger.path("keys")).unwrap();
    // The right keys, and data without some signed entries.
    fs::rename(ledger.path("first-keys"), ledger.path("keys")).unwrap();
    restore(&ledger);
    ledger.does_not_start("was signed with these keys");
    ledger.refused(&["repair", "--new-keys"], "was signed with these keys");

    fs::rename(ledger.path("keys"), ledger.path("first-keys")).unwrap();
    let (code, _, said) = ledger.offline(&["repair", "--new-keys"]);
    assert_eq!(code, 0, "{said}");
    let second = ledger.serve("c").await;
    assert_ne!(first, second);
    ledger.stop().await;
    assert_eq!(ledger.serve("d").await, second);
    ledger.stop().await;

    // The same old data, with a backup of the second keys.
    restore(&ledger);
    ledger.does_not_start("signed with another key");
    fs::remove_file(ledger.path("keys/last-signed")).unwrap();
    ledger.does_not_start("signed with another key");
    ledger.refused(&["repair", "--new-keys"], "no record");
    ledger.refused(&["repair", "--trust-checkpoint", "newest"], "entries are missing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ledger_can_return_to_its_first_keys() {
    let mut ledger = Lone::new();
    let first = ledger.serve("a").await;
    ledger.stop().await;
    fs::rename(ledger.path("keys"), ledger.path("first-keys")).unwrap();
    assert_eq!(ledger.offline(&["repair", "--new-keys"]).0, 0);
    assert_ne!(ledger.serve("b").await, first);
    ledger.stop().await;
    fs::remove_dir_all(ledger.path("keys")).unwrap();
    fs::rename(ledger.path("first-keys"), ledger.path("keys")).unwrap();
    ledger.does_not_start("signed with another key");
    assert_eq!(ledger.offline(&["repair", "--new-keys"]).0, 0);
    assert_eq!(ledger.serve("c").await, first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_made_by_keygen_signs_only_after_repair() {
    for started_before in [true, false] {
        let mut ledger = Lone::new();
        fs::create_dir(ledger.path("keys")).unwrap();
        ledger.ok(&["keygen", "--out", "my.key"]);
        // The copy keeps the mode of the key file.
        fs::copy(ledger.path("my.key"), ledger.path("keys/ledger.key")).unwrap();
        if started_before {
            ledger.waits("--trust-checkpoint").await;
        }
        let (code, _, said) = ledger.offline(&["repair", "--trust-checkpoint", "none"]);
        assert_eq!(code, 0, "{said}");
        ledger.serve("a").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_alone_starts_a_new_cluster() {
    let mut ledger = Lone::new();
    let old = ledger.serve("a").await;
    ledger.ok(&["export", "--out", "export"]);
    ledger.stop().await;
    for lost in ["data", "keys"] {
        fs::remove_dir_all(ledger.path(lost)).unwrap();
    }
    for step in [&["import", "export"][..], &["cluster", "init"]] {
        let (code, _, said) = ledger.offline(step);
        assert_eq!(code, 0, "{said}");
    }
    ledger.node.start(&["--member"]);
    assert_ne!(ledger.serve("b").await, old);
}

/// All disks are lost. The ledger's key was kept elsewhere.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_and_ledger_key_bring_back_the_same_ledger() {
    let mut ledger = Lone::new();
    let vkey = ledger.serve("a").await;
    ledger.ok(&["export", "--out", "export"]);
    ledger.stop().await;
    fs::remove_dir_all(ledger.path("data")).unwrap();
    fs::rename(ledger.path("keys"), ledger.path("vault")).unwrap();
    fs::create_dir(ledger.path("keys")).unwrap();
    fs::copy(ledger.path("vault/ledger.key"), ledger.path("keys/ledger.key")).unwrap();
    for step in [
        &["import", "export"][..],
        &["repair", "--trust-checkpoint", "newest"],
        &["cluster", "init"],
    ] {
        let (code, _, said) = ledger.offline(step);
        assert_eq!(code, 0, "{said}");
    }
    ledger.node.start(&["--member"]);
    assert_eq!(ledger.serve("b").await, vkey);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_without_last_signed_admits_no_node() {
    let mut cluster = Processes::start().await;
    let id = cluster.all_but(cluster.leader().await)[0];
    write_and_prove(cluster.node(id), "a").await;
    cluster.node_mut(id).terminate().await;
    fs::remove_file(cluster.node(id).key_dir().join("last-signed")).unwrap();
    cluster.node_mut(id).start(&["--member"]);
    let url = cluster.node(id).url();
    let token = ["cluster", "token", "--server", &url];
    eventually_by_command("the member says why it creates no token", async || {
        let (code, _, said) = cluster.run(&token);
        assert_ne!(code, 0);
        said.contains("--trust-checkpoint")
    })
    .await;

    cluster.node_mut(id).terminate().await;
    let repair = ["repair", "--trust-checkpoint", "newest"];
    ok(command(&cluster.node(id).home, &repair).args(DIRECTORIES));
    cluster.node_mut(id).start(&["--member"]);
    cluster.all_ready().await;
    let token = cluster.ok(&token);
    let mut joined = cluster.new_node("joined");
    joined.start(&["--join", token.trim()]);
    write_and_prove(&joined, "b").await;
    // The new node starts with the record of its member, and has signed more since.
    let size = |name: &str| {
        let text = fs::read_to_string(joined.key_dir().join(name)).unwrap();
        text.lines().nth(2).unwrap().parse::<u64>().unwrap()
    };
    assert!(size("joined-at") > 0);
    assert!(size("last-signed") > size("joined-at"));
}

#[test]
fn witness_with_only_its_key_does_not_start() {
    let ledger = Lone::new();
    let log = ForkingLog::new("example.com/log", 1).vkey();
    let keys = ledger.path("witness-keys");
    fs::create_dir(&keys).unwrap();
    let name = ["--cosigner", "--origin", "witness.example/w"];
    ledger.ok(&[&["keygen", "--out", "witness-keys/witness.key"], &name[..]].concat());
    fs::remove_file(keys.join("witnessed")).unwrap();
    let (code, _, said) = ledger.run(&["witness", "--http-addr", "127.0.0.1:0", "--log", &log]);
    assert_eq!((code, said.contains("--accept-lost-state")), (1, true), "{said}");
}

/// Sets the modes that Kubernetes sets for a pod with an `fsGroup`.
fn give_to_group(dir: &Path) {
    let mode = |path: &Path, bits| {
        let mode = fs::metadata(path).unwrap().permissions().mode();
        fs::set_permissions(path, Permissions::from_mode(mode | bits)).unwrap();
    };
    mode(dir, 0o2770);
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => give_to_group(&path),
            false => mode(&path, 0o660),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_access_to_keys_is_removed_at_start() {
    let mut ledger = Lone::new();
    let vkey = ledger.serve("a").await;
    ledger.stop().await;
    give_to_group(&ledger.path("data"));
    give_to_group(&ledger.path("keys"));
    assert_eq!(ledger.serve("b").await, vkey);
    for key in ["ledger.key", "node-1.key"] {
        let found = fs::metadata(ledger.path("keys").join(key)).unwrap();
        assert_eq!(found.permissions().mode() & 0o777, 0o600, "{key}");
    }
}
