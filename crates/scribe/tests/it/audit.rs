//! The audit of healthy ledgers, old copies, rewritten histories with good signatures, and nodes that show wrong
//! entries.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;

use scribe_audit::observers::audit::{
    AuditError, AuditOptions, AuditReport, Finding, directory, live, tiles,
};
use scribe_client::Client;
use scribe_client::wire::bytes::{from_base64, to_base64};
use scribe_node::node::{Condition, Node};
use scribe_proof::tree::MemoryTree;
use scribe_proof::{Leaf, LeafIndex, Prev, Question, SignedCheckpoint, TreeSize, leaf_hash};
use scribe_scale::scaled;

use crate::audit_support::Kept;
use crate::files::copy_dir;
use crate::processes::{command, ok, outcome};
use crate::support::TestServer;
use crate::test_cluster::TestCluster;
use crate::test_ledger::{
    TestLedger, append_all, delete, options, policy, put, start_again, wait_until,
};

/// Appends and publishes; the checkpoint.
pub async fn grow(node: &Node, name: &str, count: usize) -> SignedCheckpoint {
    let write = |n: usize| put(&format!("{name}/{n}"), &format!("value {n}"));
    append_all(node, (0..count).map(write)).await;
    let published = node.base().publish(node.base().applied_size()).await.unwrap();
    SignedCheckpoint::parse(&published.note).unwrap()
}

async fn audit_live(addr: SocketAddr, options: &AuditOptions) -> Result<AuditReport, AuditError> {
    let client = Client::new(format!("http://{addr}")).unwrap();
    live::audit(&client, options, &|_, _| ()).await
}

/// Audits a stopped node. Another test's child process may hold the lock between fork and exec.
pub fn audit_directory(path: &Path, options: &AuditOptions) -> Result<AuditReport, AuditError> {
    loop {
        match directory::audit(path, options, &|_, _| ()) {
            Err(AuditError::User { message, .. }) if message.contains("is open") => {
                std::thread::yield_now();
            }
            outcome => return outcome,
        }
    }
}

#[track_caller]
fn finding(outcome: Result<AuditReport, AuditError>) -> Finding {
    match outcome {
        Err(AuditError::Finding(finding)) => *finding,
        other => panic!("expected a finding, got {other:?}"),
    }
}

/// Forwards requests to the address that `route` names. `lie` replaces bytes of the answers.
fn proxy(
    route: impl Fn(&str) -> SocketAddr + Send + Sync + Clone + 'static,
    lie: Option<(&'static str, &'static str)>,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let (route, mut stream) = (route.clone(), stream.unwrap());
            std::thread::spawn(move || {
                let mut reader = BufReader::new(stream.try_clone().unwrap());
                let mut lines = Vec::new();
                loop {
                    let mut line = String::new();
                    if reader.read_line(&mut line).unwrap_or(0) == 0 {
                        return;
                    }
                    if line.trim().is_empty() {
                        break;
                    }
                    lines.push(line);
                }
                let target = lines[0].split(' ').nth(1).unwrap();
                let mut node = TcpStream::connect(route(target)).unwrap();
                let request = format!(
                    "GET {target} HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\r\n"
                );
                node.write_all(request.as_bytes()).unwrap();
                let mut answer = Vec::new();
                node.read_to_end(&mut answer).unwrap();
                if let Some((true_bytes, lie)) = lie {
                    assert_eq!(true_bytes.len(), lie.len());
                    let found = answer
                        .windows(lie.len())
                        .position(|window| window == true_bytes.as_bytes());
                    if let Some(at) = found {
                        answer[at..at + lie.len()].copy_from_slice(lie.as_bytes());
                    }
                }
                let _ = stream.write_all(&answer);
            });
        }
    });
    addr
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_node_passes_audit_during_writes() {
    let ledger = TestLedger::start().await;
    let server = TestServer::over(&ledger.node).await;
    let first = grow(&ledger.node, "first", 100).await;
    ledger.node.append(delete("first/3")).await.unwrap();
    let writing = ledger.node.clone();
    let writer = tokio::spawn(async move {
        for round in 0..scaled(8, 20) {
            grow(&writing, &format!("round {round}"), 150).await;
        }
    });
    let options = AuditOptions {
        policy: Some(policy(&ledger.node)),
        pinned: Some(first.clone()),
        ..AuditOptions::default()
    };
    let mut sizes = Vec::new();
    while !writer.is_finished() {
        let report = audit_live(server.addr, &options).await.unwrap();
        assert_eq!(report.checkpoint_size, Some(report.tree_size));
        assert_eq!(report.values + report.system_entries, report.tree_size);
        assert_eq!(report.pinned_size, Some(first.checkpoint().size.get()));
        // The ledger signed, and so did the node.
        assert_eq!(report.signatures.by_policy.len(), 2);
        sizes.push(report.tree_size);
    }
    writer.await.unwrap();
    let last = audit_live(server.addr, &options).await.unwrap();
    assert_eq!(last.tree_size, ledger.node.base().applied_size().get());
    assert!(sizes.is_sorted() && sizes.first() < Some(&last.tree_size), "{sizes:?}");
    let root = ledger.node.base().root_at(TreeSize::new(last.tree_size)).unwrap();
    assert_eq!(last.root_hash, root.to_hex());

    // Without a policy, the audit checks hashes and reports unknown signers.
    let report = audit_live(server.addr, &AuditOptions::default()).await.unwrap();
    assert!(!report.signatures.trusted && report.signatures.by_policy.is_empty());
    assert_eq!(report.signatures.by_announced.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_names_the_entry_with_a_changed_value() {
    let ledger = TestLedger::start().await;
    let server = TestServer::over(&ledger.node).await;
    grow(&ledger.node, "k", 1_200).await;
    let addr = server.addr;
    let lying = proxy(move |_| addr, Some(("\"value 1111\"", "\"value 1112\"")));
    let options = AuditOptions { policy: Some(policy(&ledger.node)), ..AuditOptions::default() };
    audit_live(proxy(move |_| addr, None), &options).await.unwrap();
    let found = finding(audit_live(lying, &options).await);
    assert_eq!(found.key.as_deref(), Some("k/1111"));
    let entry = ledger.node.latest(b"k/1111", ledger.node.base().applied_size());
    assert_eq!(found.index, Some(entry.unwrap().unwrap().index.get()));
    assert_eq!(found.place, "/v1/entries");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_narrows_down_entries_that_were_not_signed() {
    let mut ledger = TestLedger::start().await;
    grow(&ledger.node, "same", 1_500).await;
    ledger.node.shutdown().await;
    // A copy of data and keys continues with a divergent history.
    let other = tempfile::tempdir().unwrap();
    copy_dir(&ledger.options.data_dir, &other.path().join("data"));
    copy_dir(&ledger.options.key_dir, &other.path().join("keys"));
    ledger.node = start_again(&ledger.options).await;
    let forged = Node::start(options(other.path())).await.unwrap();
    grow(&ledger.node, "honest", 700).await;
    grow(&forged, "forged", 700).await;
    let (honest, lying) = (TestServer::over(&ledger.node).await, TestServer::over(&forged).await);
    let (honest_addr, lying_addr) = (honest.addr, lying.addr);
    let between = proxy(
        move |target| match target.starts_with("/v1/entries") {
            true => lying_addr,
            false => honest_addr,
        },
        None,
    );
    let options = AuditOptions { policy: Some(policy(&ledger.node)), ..AuditOptions::default() };
    // Each history is consistent. Only a comparison with the signed tree head shows the fork.
    audit_live(honest_addr, &options).await.unwrap();
    audit_live(lying_addr, &options).await.unwrap();
    let found = finding(audit_live(between, &options).await);
    assert!(found.reason.contains("one of 1000 to 1999"), "{found:?}");
    assert_eq!(found.index, Some(1_000));

    // A checkpoint of the divergent history shows the fork, too.
    let kept = grow(&ledger.node, "more", 1).await;
    let options = AuditOptions { pinned: Some(kept), ..options };
    let found = finding(audit_live(lying_addr, &options).await);
    assert!(
        found.reason.contains("ends at tree size") || found.reason.contains("no entries"),
        "{found:?}"
    );
    grow(&forged, "catches up", 3).await;
    let found = finding(audit_live(lying_addr, &options).await);
    assert!(found.reason.contains("the checkpoint given"), "{found:?}");
    drop(lying);
    forged.shutdown().await;
    let found = finding(audit_directory(&other.path().join("data"), &options));
    assert!(found.reason.contains("the checkpoint given"), "{found:?}");
    audit_directory(&other.path().join("data"), &AuditOptions::default()).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_refuses_a_copy_older_than_the_last_signature() {
    let mut ledger = TestLedger::start().await;
    grow(&ledger.node, "old", 400).await;
    ledger.node.shutdown().await;
    let older = ledger.directory.path().join("older");
    copy_dir(&ledger.options.data_dir, &older);
    ledger.node = start_again(&ledger.options).await;
    let newest = grow(&ledger.node, "new", 40).await;
    let policy = policy(&ledger.node);
    ledger.node.shutdown().await;
    let with_keys =
        AuditOptions { key_dir: Some(ledger.options.key_dir.clone()), ..AuditOptions::default() };
    let pinned = AuditOptions {
        policy: Some(policy),
        pinned: Some(newest.clone()),
        ..AuditOptions::default()
    };
    for options in [&with_keys, &pinned] {
        let report = audit_directory(&ledger.options.data_dir, options).unwrap();
        assert!(report.tree_size >= newest.checkpoint().size.get());
        assert!(report.agreed_heads > 0);
        let found = finding(audit_directory(&older, options));
        assert!(found.reason.contains("the ledger ends at tree size"), "{found:?}");
    }
    audit_directory(&older, &AuditOptions::default()).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_directory_of_every_member_passes_audit() {
    let mut cluster = TestCluster::with(3, |options| {
        options.segment_bytes_max = 64 * 1_024;
        options.segment_leaves_max = 300;
    })
    .await;
    let leader = cluster.leader().await;
    let published = grow(cluster.node(leader), "k", 1_000).await;
    let joined = cluster.join(leader).await;
    cluster.same_everywhere().await;
    let options = AuditOptions {
        policy: Some(policy(cluster.node(leader))),
        pinned: Some(published.clone()),
        ..AuditOptions::default()
    };
    let directories: Vec<_> = cluster.ids().iter().map(|id| cluster.data_dir(*id)).collect();
    assert!(cluster.ids().contains(&joined));
    for id in cluster.ids() {
        cluster.stop(id).await;
    }
    for directory in directories {
        let report = audit_directory(&directory, &options).unwrap();
        assert!(report.tree_size >= published.checkpoint().size.get());
        assert_eq!(report.pinned_size, Some(published.checkpoint().size.get()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_command_reports_what_it_checked() {
    let kept = Kept::make().await;
    let home = kept.ledger.directory.path();
    let vkey = kept.policy.log_keys().next().unwrap().to_text();
    fs::write(home.join("vkey"), &vkey).unwrap();
    fs::write(home.join("policy"), kept.policy.to_text()).unwrap();
    fs::write(home.join("early"), kept.checkpoints[0].to_text()).unwrap();
    let run = |arguments: &[&str]| {
        let arguments = [&["audit"], arguments].concat();
        outcome(&mut command(home, &arguments))
    };
    for what in ["data", "tiles"] {
        let (code, stdout, stderr) = run(&[what, "--policy", "policy", "--checkpoint", "early"]);
        assert_eq!(code, 0, "{stderr}");
        assert!(stdout.contains("valid: the audit found no fault"), "{stdout}");
        assert!(!stderr.contains("a key that you trust"), "{stderr}");
        let (code, stdout, stderr) = run(&[what]);
        assert_eq!(code, 0, "{stderr}");
        assert!(stdout.starts_with("the hashes match"), "{stdout}");
        assert!(
            stderr.contains("no signature was checked against a key that you trust"),
            "{stderr}"
        );
    }
    let (code, stdout, _) =
        run(&["data", "--key-dir", "keys", "--vkey", "vkey", "--output", "json"]);
    assert_eq!(code, 0);
    let json: serde_json::Value = serde_json::from_str(&stdout).unwrap();
    assert_eq!((&json["valid"], &json["source"]), (&true.into(), &"directory".into()));
    assert!(json["last_signed_size"].as_u64() > Some(0));

    let stranger = scribe_proof::SigningKey::from_seed(
        kept.policy.log_keys().next().unwrap().name(),
        &[9; 32],
    );
    fs::write(home.join("stranger"), stranger.unwrap().verifier_key().to_text()).unwrap();
    let report = home.join("report.json");
    let (code, _, stderr) = run(&["tiles", "--vkey", "stranger", "--report", "report.json"]);
    assert_eq!(code, 3, "{stderr}");
    let json: serde_json::Value = serde_json::from_slice(&fs::read(&report).unwrap()).unwrap();
    assert_eq!((&json["valid"], &json["finding"]["place"]), (&false.into(), &"checkpoint".into()));

    // Files that do not belong to a tree of this size.
    for extra in
        ["tile/0/099", "tile/9/000", "tile/entries/004.p/255", "tile/readme", "openings/x001/000"]
    {
        let path = home.join("tiles").join(extra);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, b"").unwrap();
        let found = finding(tiles::audit(&kept.tiles(), &kept.options(false), &|_, _| ()));
        assert_eq!(found.place, extra);
        fs::remove_file(&path).unwrap();
    }
    for (arguments, expected) in [
        (&["nowhere"][..], "there is no directory"),
        (&["keys"], "neither a data directory nor a tile directory"),
        (&["tiles", "--key-dir", "keys"], "--key-dir belongs to a data directory"),
        (&["data", "--checkpoint", "vkey"], "is no signed checkpoint"),
    ] {
        let (code, _, stderr) = run(arguments);
        assert_eq!(code, 1, "{arguments:?}: {stderr}");
        assert!(stderr.contains(expected), "{arguments:?}: {stderr}");
    }
    let node = Node::start(kept.ledger.options.clone()).await.unwrap();
    let (code, _, stderr) = run(&["data"]);
    assert_eq!(code, 1, "{stderr}");
    assert!(stderr.contains("by its URL"), "{stderr}");
    node.shutdown().await;
    kept.audit_data().unwrap();
}

/// Changes the leaf of entry `index`, and all hashes that follow from it.
pub fn with_other_leaf(export: &str, index: usize, change: impl Fn(Leaf<'_>) -> Vec<u8>) -> String {
    let mut lines: Vec<serde_json::Value> =
        export.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let mut tree = MemoryTree::new();
    let last = lines.len() - 1;
    for line in &mut lines[1..last] {
        let mut leaf = from_base64("leaf", line["leaf_base64"].as_str().unwrap()).unwrap();
        if line["index"] == index {
            leaf = change(Leaf::parse(&leaf).unwrap());
            line["leaf_base64"] = to_base64(&leaf).into();
        }
        tree.append(leaf_hash(&leaf));
    }
    lines[last]["root_hash"] = tree.root().to_hex().into();
    lines.iter().map(|line| format!("{line}\n")).collect()
}

/// All hashes are right, but a writer who relied on the claimed previous version was misled.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_finds_an_entry_with_a_false_previous_version() {
    let ledger = TestLedger::start().await;
    let version = |index| Prev::Version(LeafIndex::new(index));
    let append = async |key: &str, condition| {
        let mut write = put(key, "value");
        write.condition = condition;
        ledger.node.append(write).await.unwrap().index
    };
    let first = append("a", Condition::Absent).await;
    let second = append("a", Condition::Version(first)).await;
    grow(&ledger.node, "sealed", 600).await;
    wait_until(|| ledger.node.sealed_segments() > 0).await;
    let third = append("a", Condition::Version(second)).await;
    let fourth = append("a", Condition::Version(third)).await;
    ledger.node.shutdown().await;
    let place = ledger.directory.path();
    let export = ["export", "--out", "export", "--data-dir", "data", "--key-dir", "keys"];
    ok(&mut command(place, &export));
    let export = fs::read_to_string(place.join("export")).unwrap();

    for (at, (lie, prev)) in [
        (None, Prev::None),
        // First: both versions are sealed. Then: only the previous one is. Last: neither is.
        (Some(first), version(0)),
        (Some(second), Prev::None),
        (Some(third), version(first.get())),
        (Some(fourth), version(second.get())),
        (Some(fourth), Prev::None),
    ]
    .into_iter()
    .enumerate()
    .step_by(scaled(2, 1))
    {
        let index = lie.map_or(usize::MAX, |index| index.get() as usize);
        let change = |leaf: Leaf<'_>| Leaf { prev, ..leaf }.encode().unwrap();
        fs::write(place.join("forged"), with_other_leaf(&export, index, change)).unwrap();
        let forged = tempfile::tempdir_in(place).unwrap();
        let forged = options(forged.path());
        let data = forged.data_dir.to_str().unwrap();
        let keys = forged.key_dir.to_str().unwrap();
        let arguments = ["import", "forged", "--data-dir", data, "--key-dir", keys];
        ok(&mut command(place, &arguments));
        let mut outcomes = vec![audit_directory(&forged.data_dir, &AuditOptions::default())];
        let without_index = AuditOptions { skip_index: true, ..AuditOptions::default() };
        outcomes.push(audit_directory(&forged.data_dir, &without_index));
        let node = start_again(&forged).await;
        let server = TestServer::over(&node).await;
        grow(&node, "later", 10).await;
        outcomes.push(audit_live(server.addr, &AuditOptions::default()).await);
        let tiles = format!("tiles-{at}");
        let url = format!("http://{}", server.addr);
        ok(&mut command(place, &["export", "--tiles", &tiles, "--server", &url]));
        outcomes.push(tiles::audit(&place.join(&tiles), &AuditOptions::default(), &|_, _| ()));
        drop(server);
        node.shutdown().await;
        for outcome in outcomes {
            match lie {
                None => assert!(outcome.is_ok(), "{outcome:?}"),
                Some(index) => {
                    let found = finding(outcome);
                    assert_eq!(found.index, Some(index.get()), "{found}");
                    assert!(found.reason.starts_with("it says that"), "{found}");
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_of_a_data_directory_finds_a_false_state() {
    let ledger = TestLedger::start().await;
    let mut states = Vec::new();
    // One state in a sealed segment, and one in the open segment.
    for (name, count) in [("first", 10), ("second", 600)] {
        grow(&ledger.node, name, count).await;
        let size = ledger.node.base().applied_size();
        ledger.node.components().proofs.answer(Question::latest(b"k"), None, size).await.unwrap();
        states.push(ledger.node.base().applied_size().get() - 1);
    }
    ledger.node.shutdown().await;
    let place = ledger.directory.path();
    let export = ["export", "--out", "export", "--data-dir", "data", "--key-dir", "keys"];
    ok(&mut command(place, &export));
    let export = fs::read_to_string(place.join("export")).unwrap();
    for index in states {
        let forged = with_other_leaf(&export, index as usize, |leaf| {
            let mut body = leaf.body.to_vec();
            *body.last_mut().unwrap() ^= 1;
            Leaf { body: &body, ..leaf }.encode().unwrap()
        });
        fs::write(place.join("forged"), forged).unwrap();
        let (data, keys) = (format!("data-{index}"), format!("keys-{index}"));
        ok(&mut command(place, &["import", "forged", "--data-dir", &data, "--key-dir", &keys]));
        let found = finding(audit_directory(&place.join(data), &AuditOptions::default()));
        assert_eq!(found.index, Some(index), "{found}");
        assert!(found.place.starts_with("log/") && found.offset.is_some(), "{found}");
        assert!(found.reason.starts_with("the state entry says"), "{found}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_without_space_for_temporary_files_says_so() {
    let ledger = TestLedger::start().await;
    // Keys so long that the first 4,096 do not stay in memory.
    grow(&ledger.node, &"k".repeat(600), 4_200).await;
    let server = TestServer::over(&ledger.node).await;
    let (place, url) = (ledger.directory.path(), format!("http://{}", server.addr));
    ok(&mut command(place, &["export", "--tiles", "tiles", "--server", &url]));
    fs::create_dir(place.join("room")).unwrap();
    let audit = |what: &str, no_space: &str| {
        let (code, stdout, stderr) =
            outcome(command(place, &["audit", what]).env("TMPDIR", no_space));
        assert_eq!((code, stdout.as_str()), (2, ""), "{what}: {stderr}");
        assert!(stderr.contains("\nhint: set TMPDIR"), "{what}: {stderr}");
        ok(command(place, &["audit", what]).env("TMPDIR", place.join("room")));
        assert_eq!(fs::read_dir(place.join("room")).unwrap().count(), 0);
    };
    audit(&url, "missing");
    audit("tiles", "tiles/tile");
    drop(server);
    ledger.node.shutdown().await;
    copy_dir(&ledger.options.data_dir, &place.join("copy"));
    audit("copy", "missing");
}
