//! The monitor with healthy nodes, and with nodes that use stolen keys to sign a divergent history.

use std::fs;
use std::path::Path;
use std::time::Duration;

use scribe_audit::observers::monitor::{Event, Kind, Monitor, MonitorOptions, Severity};
use scribe_client::{Client, FilePin, RetryPolicy};
use scribe_node::node::Node;
use scribe_node::node::options::NodeOptions;
use scribe_proof::order::{MemoryRun, Record, State};
use scribe_proof::policy::Policy;
use scribe_proof::tile::{Tile, TilePath, push_entry};
use scribe_proof::tree::Frontier;
use scribe_proof::{
    Checkpoint, Leaf, LeafIndex, LeafKind, Receipt, SignedCheckpoint, SigningKey, TreeSize,
    VerifierKey, leaf_hash,
};
use scribe_scale::scaled;
use tempfile::TempDir;

use crate::cli_export_tiles::StaticServer;
use crate::files::copy_dir;
use crate::processes::{command, ok, outcome};
use crate::support::TestServer;
use crate::test_cluster::TestCluster;
use crate::test_ledger::{TestLedger, options, policy, start_again};

/// A client without retries.
fn client(url: &str) -> Client {
    let retry = RetryPolicy { deadline: Duration::ZERO, ..RetryPolicy::default() };
    Client::builder(url).retry(retry).build().unwrap()
}

fn url(server: &TestServer) -> String {
    format!("http://{}", server.addr)
}

/// A monitor with its state and its evidence in `directory`.
fn monitor(urls: &[String], policy: &Policy, directory: &Path, entries: bool) -> Monitor {
    let options = MonitorOptions {
        clients: urls.iter().map(|url| client(url)).collect(),
        policy: Some(policy.clone()),
        evidence_dir: directory.to_owned(),
        entries,
        stale_after: Duration::from_secs(3_600),
    };
    let pin = FilePin::new(directory.join("state"));
    Monitor::new(options, Box::new(pin)).unwrap()
}

async fn grow(node: &Node, name: &str, count: usize) -> u64 {
    let signed = crate::audit::grow(node, name, count).await;
    signed.checkpoint().size.get()
}

/// A node with the stolen keys of `victim` and its own history.
async fn forger(victim: &NodeOptions, directory: &Path) -> Node {
    let forged = options(directory);
    fs::create_dir_all(&forged.key_dir).unwrap();
    for entry in fs::read_dir(&victim.key_dir).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "key") {
            fs::copy(&path, forged.key_dir.join(path.file_name().unwrap())).unwrap();
        }
    }
    // The thief also forges `last-signed`: nothing was signed yet.
    let ledger_key = fs::read_to_string(forged.key_dir.join("ledger.key")).unwrap();
    let origin = SigningKey::parse(ledger_key.trim()).unwrap().name().to_owned();
    let record = format!(
        "scribe-ledger/last-signed/v1\n{origin}\n0\n{}\n",
        scribe_proof::empty_root().to_base64()
    );
    fs::write(forged.key_dir.join("last-signed"), record).unwrap();
    let mode = |bits| std::os::unix::fs::PermissionsExt::from_mode(bits);
    fs::set_permissions(forged.key_dir.join("last-signed"), mode(0o600)).unwrap();
    fs::set_permissions(&forged.key_dir, mode(0o700)).unwrap();
    Node::start(forged).await.unwrap()
}

fn kinds(events: &[Event]) -> Vec<Kind> {
    events.iter().map(|event| event.kind).collect()
}

fn evidence(directory: &Path) -> Vec<String> {
    let mut found: Vec<String> = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name.starts_with("fork-"))
        .collect();
    found.sort();
    found
}

struct Followed {
    ledger: TestLedger,
    server: TestServer,
    policy: Policy,
    state: TempDir,
}

impl Followed {
    async fn start() -> Followed {
        let ledger = TestLedger::start().await;
        let server = TestServer::over(&ledger.node).await;
        grow(&ledger.node, "first", 10).await;
        Followed {
            policy: policy(&ledger.node),
            server,
            ledger,
            state: tempfile::tempdir().unwrap(),
        }
    }

    fn monitor(&self, more: &[String]) -> Monitor {
        let urls = [&[url(&self.server)], more].concat();
        monitor(&urls, &self.policy, self.state.path(), false)
    }

    /// Exports tiles into a directory beside the ledger.
    fn export(&self, to: &str) {
        let url = url(&self.server);
        let export = ["export", "--tiles", to, "--server", &url];
        ok(&mut command(self.ledger.directory.path(), &export));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn healthy_cluster_raises_no_alert() {
    let cluster = TestCluster::new(3).await;
    let mut servers = Vec::new();
    for id in cluster.ids() {
        servers.push(TestServer::over(cluster.node(id)).await);
    }
    let urls: Vec<String> = servers.iter().map(url).collect();
    let leader = cluster.leader().await;
    grow(cluster.node(leader), "start", 5).await;
    let policy = policy(cluster.node(leader));
    let state = tempfile::tempdir().unwrap();
    let mut watching = monitor(&urls, &policy, state.path(), true);
    let mut accepted = 0;
    let rounds = scaled(4, 12);
    for round in 0..rounds {
        if round == rounds / 2 {
            watching = monitor(&urls, &policy, state.path(), true);
        }
        let size = grow(cluster.node(leader), &format!("round {round}"), 40).await;
        // Nodes may show different sizes now. All belong to one history.
        let events = watching.round().await.unwrap();
        let bad: Vec<&Event> =
            events.iter().filter(|event| event.severity == Severity::Alert).collect();
        assert!(bad.is_empty(), "{bad:?}");
        accepted += kinds(&events).iter().filter(|kind| **kind == Kind::Accepted).count();
        let largest = watching.accepted().unwrap().checkpoint().size;
        assert!(largest >= TreeSize::new(size), "{largest} {size}");
    }
    assert!(accepted >= rounds, "{accepted}");
    assert!(evidence(state.path()).is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rewritten_history_with_good_signatures_is_a_fork() {
    let followed = Followed::start().await;
    let accepted = grow(&followed.ledger.node, "second", 20).await;
    let mut before = followed.monitor(&[]);
    assert_eq!(kinds(&before.round().await.unwrap()), [Kind::Accepted]);
    drop(before);

    let stolen = tempfile::tempdir().unwrap();
    let forged = forger(&followed.ledger.options, stolen.path()).await;
    let lying = TestServer::over(&forged).await;
    // The policy accepts the forged checkpoints.
    let size = grow(&forged, "other", 3).await;
    let note = forged.checkpoint().unwrap().note.clone();
    followed.policy.evaluate(&SignedCheckpoint::parse(&note).unwrap()).unwrap();
    assert!(size < accepted);

    let only = [url(&lying)];
    let state = followed.state.path();
    // A smaller tree: no proof is possible, and there is no other node to ask.
    let events = monitor(&only, &followed.policy, state, false).round().await.unwrap();
    assert_eq!(kinds(&events), [Kind::Refused], "{events:?}");
    assert_eq!(events[0].severity, Severity::Alert);

    // An equal and a larger tree: both are proved to be a fork.
    let missing = (accepted - size) as usize;
    for (count, expected) in [(missing, accepted), (7, accepted + 7)] {
        assert_eq!(grow(&forged, "more", count).await, expected);
        let mut watching = monitor(&only, &followed.policy, state, false);
        let events = watching.round().await.unwrap();
        assert_eq!(kinds(&events), [Kind::Fork], "{events:?}");
        let path = events[0].evidence.clone().unwrap();
        assert_eq!(path, state.join(format!("fork-{expected}.txt")));
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.contains(&forged.checkpoint().unwrap().note), "{text}");
        assert!(text.contains(&fs::read_to_string(state.join("state")).unwrap()), "{text}");
        let kept = watching.accepted().unwrap().checkpoint().size;
        assert_eq!(kept, TreeSize::new(accepted));
        // The evidence of one fork is written once.
        watching.round().await.unwrap();
    }
    assert_eq!(evidence(state).len(), 2);
    forged.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_histories_are_a_fork_at_any_sizes() {
    for (honest, other) in [(5, 5), (3, 9), (9, 3)] {
        let followed = Followed::start().await;
        let stolen = tempfile::tempdir().unwrap();
        let forged = forger(&followed.ledger.options, stolen.path()).await;
        let lying = TestServer::over(&forged).await;
        grow(&forged, "first", 10).await;
        grow(&followed.ledger.node, "x", honest).await;
        grow(&forged, "y", other).await;
        let mut watching = followed.monitor(&[url(&lying)]);
        let events = watching.round().await.unwrap();
        // The monitor accepts the smaller checkpoint first. The other one contradicts it.
        assert_eq!(kinds(&events), [Kind::Accepted, Kind::Fork], "{events:?}");
        assert_eq!(evidence(followed.state.path()).len(), 1);
        forged.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn static_copy_is_followed_and_each_fault_has_its_kind() {
    let followed = Followed::start().await;
    let node = &followed.ledger.node;
    let home = followed.ledger.directory.path();
    followed.export("tiles");
    let first = fs::read_to_string(home.join("tiles/checkpoint")).unwrap();
    let copied = StaticServer::start(home.join("tiles"));
    let urls = [copied.url.clone()];
    let state = followed.state.path();
    let mut watching = monitor(&urls, &followed.policy, state, true);
    assert_eq!(kinds(&watching.round().await.unwrap()), [Kind::Accepted]);
    // The ledger grows over the edge of a tile. Proof and entries come from plain files.
    grow(node, "more", 600).await;
    followed.export("tiles");
    let events = watching.round().await.unwrap();
    assert_eq!(kinds(&events), [Kind::Accepted], "{events:?}");
    assert!(events[0].message.contains("600 new entries"), "{events:?}");
    assert!(watching.round().await.unwrap().is_empty(), "nothing new");

    // The first checkpoint again, from the same history.
    let checkpoint = home.join("tiles/checkpoint");
    let second = fs::read_to_string(&checkpoint).unwrap();
    fs::write(&checkpoint, &first).unwrap();
    let events = watching.round().await.unwrap();
    assert!(kinds(&events).contains(&Kind::WentBack), "{events:?}");
    assert!(!kinds(&events).contains(&Kind::Fork), "{events:?}");

    let (text, signatures) = second.split_once("\n\n").unwrap();
    let lines: Vec<&str> = signatures.lines().collect();
    let mut spoiled: Vec<char> = lines[0].chars().collect();
    let at = spoiled.len() - 10;
    spoiled[at] = if spoiled[at] == 'A' { 'B' } else { 'A' };
    let spoiled: String = spoiled.into_iter().collect();
    let stranger = SigningKey::from_seed("example.com/other", &[9; 32]).unwrap();
    let other = Checkpoint::new("example.com/other", TreeSize::EMPTY, scribe_proof::empty_root());
    let other = SignedCheckpoint::sign(other, &[&stranger]).unwrap().to_text();
    for (note, expected) in [
        (format!("{text}\n\n{spoiled}\n{}\n", lines[1]), Kind::Signature),
        (format!("{text}\n\n{}\n", lines[0]), Kind::Policy),
        (format!("{text}\n\n{}\n", lines[1]), Kind::Policy),
        (other, Kind::OtherLedger),
        ("no note\n".to_owned(), Kind::Signature),
    ] {
        fs::write(&checkpoint, &note).unwrap();
        let mut watching = monitor(&urls, &followed.policy, state, true);
        let events = watching.round().await.unwrap();
        assert_eq!(kinds(&events), [expected], "{note}: {events:?}");
    }
    fs::remove_file(&checkpoint).unwrap();
    let events = monitor(&urls, &followed.policy, state, true).round().await.unwrap();
    assert_eq!(kinds(&events), [Kind::Unreachable], "{events:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_that_do_not_match_the_signed_root_are_an_alert() {
    let followed = Followed::start().await;
    let home = followed.ledger.directory.path();
    followed.export("tiles");
    let copied = StaticServer::start(home.join("tiles"));
    let urls = [copied.url.clone()];
    let state = followed.state.path();
    let mut watching = monitor(&urls, &followed.policy, state, true);
    watching.round().await.unwrap();
    grow(&followed.ledger.node, "more", 30).await;
    followed.export("newer");
    copy_dir(&home.join("newer"), &home.join("tiles"));
    // A byte of the commitment in the newest leaf.
    let bundles = home.join("tiles/tile/entries/000.p");
    let newest = fs::read_dir(&bundles)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .max_by_key(|path| path.file_name().unwrap().to_str().unwrap().parse::<u16>().unwrap())
        .unwrap();
    let mut bytes = fs::read(&newest).unwrap();
    let at = bytes.len() - 20;
    bytes[at] ^= 1;
    fs::write(&newest, &bytes).unwrap();
    let events = watching.round().await.unwrap();
    assert_eq!(kinds(&events), [Kind::Entries], "{events:?}");
    // Without a check of entries, the monitor accepts the checkpoint.
    let mut trusting = monitor(&urls, &followed.policy, state, false);
    assert_eq!(kinds(&trusting.round().await.unwrap()), [Kind::Accepted]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_proof_is_a_warning_and_no_fork() {
    let followed = Followed::start().await;
    let home = followed.ledger.directory.path();
    followed.export("tiles");
    let copied = StaticServer::start(home.join("tiles"));
    let urls = [copied.url.clone()];
    let state = followed.state.path();
    let mut watching = monitor(&urls, &followed.policy, state, false);
    assert_eq!(kinds(&watching.round().await.unwrap()), [Kind::Accepted]);
    let size = grow(&followed.ledger.node, "more", 30).await;
    followed.export("tiles");
    // One bit of the newest leaf hash, which the proof needs.
    let tile = home.join(format!("tiles/tile/0/000.p/{size}"));
    let mut bytes = fs::read(&tile).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&tile, &bytes).unwrap();
    let events = watching.round().await.unwrap();
    assert_eq!(kinds(&events), [Kind::WrongProof], "{events:?}");
    assert_eq!(events[0].severity, Severity::Warning);
    assert!(evidence(state).is_empty());
    let both = [copied.url.clone(), url(&followed.server)];
    let mut watching = monitor(&both, &followed.policy, state, false);
    let events = watching.round().await.unwrap();
    assert_eq!(kinds(&events), [Kind::Accepted], "{events:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unpublished_entries_are_a_warning() {
    let mut ledger = TestLedger::start().await;
    grow(&ledger.node, "first", 3).await;
    ledger.node.shutdown().await;
    // The node no longer publishes by itself.
    ledger.options.publish_interval_ms = 3_600_000;
    ledger.node = start_again(&ledger.options).await;
    let size = ledger.node.base().applied_size();
    ledger.node.base().publish(size).await.unwrap();
    let server = TestServer::over(&ledger.node).await;
    let policy = policy(&ledger.node);
    let state = tempfile::tempdir().unwrap();
    let options = MonitorOptions {
        clients: vec![client(&url(&server))],
        policy: Some(policy),
        evidence_dir: state.path().to_owned(),
        entries: false,
        stale_after: Duration::ZERO,
    };
    let pin = FilePin::new(state.path().join("state"));
    let mut watching = Monitor::new(options, Box::new(pin)).unwrap();
    assert_eq!(kinds(&watching.round().await.unwrap()), [Kind::Accepted]);
    assert!(watching.round().await.unwrap().is_empty());
    ledger.put("waits", "for a checkpoint").await;
    let events = watching.round().await.unwrap();
    assert_eq!(kinds(&events), [Kind::Stale], "{events:?}");
    assert_eq!(events[0].severity, Severity::Warning);
    let size = ledger.node.base().applied_size();
    ledger.node.base().publish(size).await.unwrap();
    assert_eq!(kinds(&watching.round().await.unwrap()), [Kind::Accepted]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn monitor_command_exits_with_3_on_a_fork() {
    let followed = Followed::start().await;
    let state = followed.state.path();
    let vkey: VerifierKey = followed.policy.log_keys().next().unwrap().clone();
    fs::write(state.join("vkey"), vkey.to_text()).unwrap();
    let run = |url: &str, more: &[&str]| {
        let arguments = ["monitor", url, "--vkey", "vkey", "--state", "state", "--output", "json"];
        let (code, stdout, stderr) = outcome(&mut command(state, &[&arguments, more].concat()));
        let lines = stdout.lines().map(|line| serde_json::from_str(line).unwrap());
        (code, lines.collect::<Vec<serde_json::Value>>(), stderr)
    };
    let honest = url(&followed.server);
    let (code, lines, stderr) = run(&honest, &["--once"]);
    assert_eq!(code, 0, "{stderr}");
    assert_eq!(lines[0]["kind"], "accepted");

    let stolen = tempfile::tempdir().unwrap();
    let forged = forger(&followed.ledger.options, stolen.path()).await;
    let lying = TestServer::over(&forged).await;
    grow(&forged, "other", 25).await;
    let bell = ["--exec", "printf '%s' \"$SCRIBE_ALERT\" > bell"];
    // A fork also ends the command without `--once`.
    for once in [&["--once"][..], &[]] {
        let (code, lines, stderr) = run(&url(&lying), &[&bell, once].concat());
        assert_eq!(code, 3, "{stderr}");
        assert_eq!(lines[0]["kind"], "fork");
        assert_eq!(lines[0]["severity"], "alert");
        let path = lines[0]["evidence"].as_str().unwrap();
        assert!(state.join(path).is_file(), "{path}");
        let rung = fs::read_to_string(state.join("bell")).unwrap();
        assert!(rung.starts_with("ALERT: ") && rung.contains("FORK"), "{rung}");
        fs::remove_file(state.join("bell")).unwrap();
    }
    let (code, _, stderr) = run(&url(&lying), &["--once", "--exec", "false"]);
    assert_eq!(code, 3, "a failed command must not hide an alert: {stderr}");
    let (code, _, stderr) = run("http://127.0.0.1:1", &["--once", "--exec", "false"]);
    assert!(code == 2 && stderr.contains("--exec has failed"), "{stderr}");
    let (code, _, stderr) = run("http://127.0.0.1:1", &["--once"]);
    assert_eq!(code, 2, "{stderr}");
    // The state belongs to another ledger.
    fs::write(state.join("vkey"), TestLedger::start().await.node.ledger().verifier_keys[0].clone())
        .unwrap();
    let (code, _, stderr) = run(&honest, &["--once"]);
    assert_eq!(code, 1, "{stderr}");
    forged.shutdown().await;
}

/// Writes these leaves as tiles, under a checkpoint that `key` signs.
pub fn write_tiles(directory: &Path, leaves: &[Vec<u8>], key: &SigningKey) -> Checkpoint {
    let (mut tree, mut bundle, mut hashes) = (Frontier::new(), Vec::new(), Vec::new());
    for leaf in leaves {
        push_entry(&mut bundle, leaf).unwrap();
        hashes.extend_from_slice(&leaf_hash(leaf).0);
        tree.append(leaf_hash(leaf));
    }
    let tile = Tile::at(0, 0, tree.size()).unwrap();
    for (path, bytes) in [(TilePath::Entries(tile), bundle), (TilePath::Hashes(tile), hashes)] {
        let path = directory.join(path.to_string());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    let checkpoint = Checkpoint::new(key.name(), tree.size(), tree.root());
    let signed = SignedCheckpoint::sign(checkpoint.clone(), &[key]).unwrap();
    fs::write(directory.join("checkpoint"), signed.to_text()).unwrap();
    checkpoint
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn false_state_entry_is_kept_as_evidence() {
    let leaf = |kind, subtype, key: &[u8], body: &[u8]| {
        Leaf { kind, subtype, key, body, ..Leaf::PUT }.encode().unwrap()
    };
    let record = |key: &'static [u8], index| Record {
        subtype: 0,
        key,
        index: LeafIndex::new(index),
        kind: LeafKind::Put,
    };
    let key = SigningKey::from_seed("example.com/ledger", &[1; 32]).unwrap();
    let policy = Policy::from_key(key.verifier_key().clone()).unwrap();
    // The majority leaves out that `a` has a newer version, and says `b` instead.
    for (hidden, expected) in [(&b"a"[..], Kind::Accepted), (&b"b"[..], Kind::State)] {
        let home = tempfile::tempdir().unwrap();
        let mut leaves: Vec<_> = (0..3).map(|_| leaf(LeafKind::Put, 0, b"a", b"")).collect();
        write_tiles(home.path(), &leaves[..2], &key);
        let copy = StaticServer::start(home.path().to_owned());
        let state = tempfile::tempdir().unwrap();
        let mut watching = monitor(std::slice::from_ref(&copy.url), &policy, state.path(), true);
        assert_eq!(kinds(&watching.round().await.unwrap()), [Kind::Accepted]);

        let run = MemoryRun::of(vec![record(b"a", 0), record(b"a", 1), record(hidden, 2)]);
        let body = State { covered: TreeSize::new(3), roots: vec![run.root()] }.to_body();
        leaves.push(leaf(LeafKind::System, 4, b"", &body));
        leaves.push(leaf(LeafKind::Put, 0, b"c", b""));
        write_tiles(home.path(), &leaves, &key);
        let events = watching.round().await.unwrap();
        assert_eq!(kinds(&events), [expected], "{events:?}");
        if expected == Kind::State {
            let file = events[0].evidence.clone().unwrap();
            let text = fs::read_to_string(&file).unwrap();
            let receipt = text.split("----------------------------------------\n").nth(1).unwrap();
            let entry = Receipt::parse(receipt).unwrap().verify(&policy).unwrap();
            assert_eq!(entry.index(), LeafIndex::new(3));
            // It stays refused, with one file.
            assert_eq!(kinds(&watching.round().await.unwrap()), [Kind::State]);
            assert_eq!(fs::read_dir(file.parent().unwrap()).unwrap().count(), 2);
        }
    }
}
