//! A node that is started from an older copy, and has only its archive or a witness to tell it so. Also what must not be
//! taken for such proof.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use scribe_node::node::options::NodeOptions;
use scribe_node::node::repair::new_keys;
use scribe_node::node::{Node, Operation, Transaction, Writer};
use scribe_store::keys::LastSigned;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::spawn_blocking;

use crate::archive_support::{archive, in_directory, url_of};
use crate::files::{copy_dir, files, restore_snapshot, take_snapshot};
use crate::processes::{Processes, command, eventually_by_command, ok, outcome};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, options, publish, put, start_again};
use crate::test_witness::{ForkingLog, TestWitness};

const OLDER_COPY: &str = "started from an older copy";

async fn archive_all(node: &Node) {
    if node.components().archiving.archived_size().is_some() {
        node.components().archiving.wait_archived(node.base().applied_size()).await.unwrap();
    }
}

async fn wait_for_cosignature(node: &Node, witness: &TestWitness) {
    let has_all = |(_, size)| size >= node.base().applied_size();
    eventually("the witness has cosigned", async || {
        witness.witness().sizes().into_iter().any(has_all)
    })
    .await;
}

/// Takes a snapshot, writes `paid` and lets every source have it, then stops the node and restores the snapshot.
async fn go_back(ledger: &mut TestLedger, witness: Option<&TestWitness>) {
    let options = ledger.options.clone();
    publish(&ledger.node, "before").await;
    archive_all(&ledger.node).await;
    ledger.node.shutdown().await;
    take_snapshot([&options.data_dir, &options.key_dir]);
    ledger.restart().await;
    for _ in 0..5 {
        publish(&ledger.node, "paid").await;
    }
    archive_all(&ledger.node).await;
    if let Some(witness) = witness {
        wait_for_cosignature(&ledger.node, witness).await;
    }
    ledger.node.shutdown().await;
    restore_snapshot([&options.data_dir, &options.key_dir]);
}

/// Starts the node and writes at once, as a client that has been retrying does.
async fn assert_is_halted(ledger: &mut TestLedger, words: &[&str]) {
    let signed = LastSigned::load(&ledger.options.key_dir).unwrap();
    ledger.restart().await;
    let size = ledger.node.base().applied_size();
    let refusal = ledger.node.append(put("other", "value")).await.unwrap_err().to_string();
    for said in [refusal, ledger.node.ready().unwrap_err()] {
        assert!(words.iter().chain([&OLDER_COPY]).all(|word| said.contains(word)), "{said}");
    }
    let read = ledger.node.get("before").await.unwrap_err().to_string();
    assert!(read.contains(OLDER_COPY), "{read}");
    assert!(ledger.value("before").is_some() && ledger.value("paid").is_none());
    assert_eq!(ledger.node.base().applied_size(), size);
    assert_eq!(LastSigned::load(&ledger.options.key_dir).unwrap(), signed);
}

/// The second write comes after the node has had time to check a source that disagrees.
async fn assert_takes_writes(node: &Node) {
    publish(node, "other").await;
    // No event marks a halt that does not happen.
    tokio::time::sleep(Duration::from_secs(2)).await;
    publish(node, "later").await;
    assert_eq!(node.ready(), Ok(()));
}

/// Returns a URL that reaches `target` only after a client has had time to write.
async fn delaying_proxy(target: SocketAddr) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(300)).await;
                let mut server = TcpStream::connect(target).await?;
                tokio::io::copy_bidirectional(&mut client, &mut server).await
            });
        }
    });
    url
}

async fn with_directory(directory: &Path) -> TestLedger {
    TestLedger::start_with(|options| options.archive = in_directory(directory, false)).await
}

async fn with_witness() -> (TestLedger, TestWitness) {
    let mut witness = TestWitness::prepare("witness.example/w").await;
    let ledger = TestLedger::start_with(|options| {
        options.witnesses = vec![witness.address.clone()];
        options.origin = Some("example.com/ledger".to_owned());
    })
    .await;
    witness.start(&ledger.node.ledger().verifier_keys[..1]).await;
    (ledger, witness)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_behind_its_archive_is_halted_until_the_archive_is_restored() {
    let home = tempfile::tempdir().unwrap();
    let (directory, away) = (home.path().join("archive"), home.path().join("away"));
    fs::create_dir(&directory).unwrap();
    let mut ledger = with_directory(&directory).await;
    go_back(&mut ledger, None).await;
    assert_is_halted(&mut ledger, &["the archive has", "`scribe restore`"]).await;

    // An outage lifts nothing, although the node tries again meanwhile.
    fs::rename(&directory, &away).unwrap();
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(ledger.node.append(put("other", "value")).await.is_err());
    ledger.node.shutdown().await;
    // A request that was under way at the rename has created the directory again.
    let _ = fs::remove_dir_all(&directory);
    fs::rename(&away, &directory).unwrap();

    let keys = ledger.options.key_dir.to_str().unwrap();
    let flags = ["--data-dir", "data", "--key-dir", keys, "--trust-checkpoint", "archive"];
    ok(command(home.path(), &["restore", &url_of(&directory)]).args(flags));
    ledger.options.data_dir = home.path().join("data");
    ledger.options.archive = in_directory(&directory, false);
    ledger.restart().await;
    assert_takes_writes(&ledger.node).await;
    assert!(ledger.value("paid").is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_that_seals_a_segment_during_an_outage_is_halted_when_its_archive_returns() {
    // The first copy still has fewer entries than the archive, and the second has signed more.
    for writes in [2, 40] {
        copy_goes_on_during_an_outage(writes).await;
    }
}

async fn copy_goes_on_during_an_outage(writes: usize) {
    let home = tempfile::tempdir().unwrap();
    let (directory, away) = (home.path().join("archive"), home.path().join("away"));
    fs::create_dir(&directory).unwrap();
    let mut ledger = with_directory(&directory).await;
    go_back(&mut ledger, None).await;
    ledger.options.archive = in_directory(&directory, false);
    fs::rename(&directory, &away).unwrap();
    ledger.restart().await;
    let large = "x".repeat(ledger.options.segment_bytes_max as usize);
    for _ in 0..writes {
        let size = ledger.node.append(put("large", &large)).await.unwrap().tree_size;
        ledger.node.base().publish(size).await.unwrap();
    }
    eventually("a segment is sealed", async || ledger.node.sealed_segments() > 0).await;
    let _ = fs::remove_dir_all(&directory);
    fs::rename(&away, &directory).unwrap();
    eventually("the copy is halted", async || {
        ledger.node.ready().is_err_and(|why| why.contains(OLDER_COPY))
    })
    .await;
    assert!(ledger.node.append(put("other", "value")).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_goes_back_deliberately_with_new_keys_and_an_empty_archive() {
    let (old, empty) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut ledger = with_directory(old.path()).await;
    go_back(&mut ledger, None).await;
    ledger.options.key_dir = ledger.directory.path().join("new-keys");
    new_keys(&ledger.options).unwrap();
    ledger.options.archive = in_directory(empty.path(), false);
    ledger.restart().await;
    assert_takes_writes(&ledger.node).await;
    archive_all(&ledger.node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_write_waits_for_a_slow_archive() {
    let slow = Arc::new(ThrottledStore::new(InMemory::new(), ThrottleConfig::default()));
    let store = Arc::clone(&slow) as _;
    let mut ledger = TestLedger::start_with(|options| options.archive = archive(&store)).await;
    go_back(&mut ledger, None).await;
    slow.config_mut(|config| config.wait_get_per_call = Duration::from_millis(200));
    ledger.options.archive = archive(&store);
    assert_is_halted(&mut ledger, &["the archive has"]).await;
}

/// The first start after a restore appends the announcement of its node key, before it has asked anybody.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_of_the_start_do_not_let_a_write_pass_a_slow_witness() {
    let (mut ledger, witness) = with_witness().await;
    go_back(&mut ledger, Some(&witness)).await;
    let signed = LastSigned::load(&ledger.options.key_dir).unwrap();
    fs::remove_file(ledger.options.key_dir.join("node-1.key")).unwrap();
    ledger.options.witnesses[0].url = delaying_proxy(witness.addr).await;
    ledger.restart().await;
    assert!(ledger.node.base().applied_size() > signed.as_ref().unwrap().size);
    let refusal = ledger.node.append(put("other", "value")).await.unwrap_err().to_string();
    assert!(refusal.contains(OLDER_COPY), "{refusal}");
    assert_eq!(LastSigned::load(&ledger.options.key_dir).unwrap(), signed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_of_a_copy_names_the_entries_that_only_its_witness_knows() {
    let (mut ledger, mut witness) = with_witness().await;
    go_back(&mut ledger, Some(&witness)).await;
    let (data, keys) = (ledger.options.data_dir.clone(), ledger.options.key_dir.clone());
    let export = async |setting: String, expected| {
        let mut export = command(data.parent().unwrap(), &["export", "--stale", "--out", "-"]);
        export.arg("--data-dir").arg(&data).arg("--key-dir").arg(&keys);
        export.env("SCRIBE_WITNESS", setting);
        let (code, _, said) = spawn_blocking(move || outcome(&mut export)).await.unwrap();
        assert_eq!(code, expected, "{said}");
        said
    };
    let said = export(witness.address.to_string(), 3).await;
    let (_, cosigned) = witness.witness().sizes()[0];
    let loss = format!("the witness `witness.example/w` has cosigned {cosigned}\n");
    assert!(said.contains("lacks acknowledged entries") && said.contains(&loss), "{said}");

    // The copy outgrows the witness with a history of its own.
    ledger.options.witnesses.clear();
    ledger.restart().await;
    while publish(&ledger.node, "forked").await.size <= cosigned {}
    ledger.node.shutdown().await;
    let said = export(witness.address.to_string(), 3).await;
    assert!(said.contains(&format!("has cosigned {cosigned}, which end differently")), "{said}");

    // Another witness has seen only this history.
    let mut other = TestWitness::prepare("witness.example/other").await;
    ledger.options.witnesses = vec![other.address.clone()];
    other.start(&ledger.node.ledger().verifier_keys[..1]).await;
    ledger.restart().await;
    wait_for_cosignature(&ledger.node, &other).await;
    ledger.node.shutdown().await;
    let said = export(other.address.to_string(), 0).await;
    assert!(said.contains("the log has all entries that the witness"), "{said}");

    witness.stop().await;
    let said = export(witness.address.to_string(), 0).await;
    assert!(said.contains("not compared with the witness `witness.example/w`"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_of_a_copy_fails_if_its_key_directory_has_signed_more() {
    let mut ledger = TestLedger::start().await;
    let home = ledger.directory.path().to_owned();
    ledger.node.shutdown().await;
    copy_dir(&home.join("data"), &home.join("older"));
    ledger.restart().await;
    publish(&ledger.node, "paid").await;
    ledger.node.shutdown().await;
    for (data, expected) in [("data", 0), ("older", 3)] {
        let export = ["export", "--stale", "--out", "-", "--key-dir", "keys", "--data-dir", data];
        let (code, lines, said) = outcome(&mut command(&home, &export));
        assert!(code == expected && !lines.is_empty(), "{said}");
        assert_eq!(said.contains("the key directory has signed"), code == 3, "{said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_object_is_no_proof() {
    let directory = tempfile::tempdir().unwrap();
    let mut ledger = with_directory(directory.path()).await;
    archive_all(&ledger.node).await;
    ledger.node.shutdown().await;
    let last = files(&directory.path().join("log")).pop().unwrap();
    let later = directory.path().join("log").join(format!("{}99999", &last[..last.len() - 5]));
    fs::write(later, [0x5a; 4_000]).unwrap();
    ledger.options.archive = in_directory(directory.path(), false);
    ledger.restart().await;
    assert_takes_writes(&ledger.node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_behind_its_witness_is_halted_until_that_source_is_replaced() {
    let (mut ledger, witness) = with_witness().await;
    go_back(&mut ledger, Some(&witness)).await;
    assert_is_halted(&mut ledger, &["the witness witness.example/w has", "--new-keys"]).await;
    ledger.options.witnesses.clear();
    ledger.restart().await;
    assert_takes_writes(&ledger.node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn checkpoint_under_former_keys_is_no_proof() {
    let (mut ledger, witness) = with_witness().await;
    go_back(&mut ledger, Some(&witness)).await;
    ledger.options.key_dir = ledger.directory.path().join("new-keys");
    new_keys(&ledger.options).unwrap();
    ledger.restart().await;
    assert_takes_writes(&ledger.node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn witness_that_only_claims_more_entries_stops_nothing() {
    let (mut ledger, _witness) = with_witness().await;
    let forged = ForkingLog::new("example.com/ledger", 1).signed(1_000, 0).to_text();
    let liar = TcpListener::bind("127.0.0.1:0").await.unwrap();
    ledger.options.witnesses[0].url = format!("http://{}", liar.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = liar.accept().await {
            let mut request = vec![0; 65_536];
            let length = stream.read(&mut request).await.unwrap_or_default();
            let (status, kind, body) = match request[..length].starts_with(b"GET") {
                true => ("200 OK", "text/plain", forged.as_str()),
                false => ("409 Conflict", "text/x.tlog.size", "1000\n"),
            };
            let head = format!("content-type: {kind}\r\ncontent-length: {}", body.len());
            let response =
                format!("HTTP/1.1 {status}\r\nconnection: close\r\n{head}\r\n\r\n{body}");
            drop(stream.write_all(response.as_bytes()).await);
        }
    });
    ledger.restart().await;
    assert_takes_writes(&ledger.node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_witness_stops_nothing() {
    let silent = TestWitness::prepare("witness.example/w").await;
    let ledger =
        TestLedger::start_with(|options| options.witnesses = vec![silent.address.clone()]).await;
    assert_takes_writes(&ledger.node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn source_that_has_agreed_stops_nothing_when_a_copy_runs_ahead() {
    let (mut ledger, witness) = with_witness().await;
    ledger.node.shutdown().await;
    let elsewhere = tempfile::tempdir().unwrap();
    let mut of_copy = options(elsewhere.path());
    of_copy.witnesses = ledger.options.witnesses.clone();
    copy_dir(&ledger.options.data_dir, &of_copy.data_dir);
    copy_dir(&ledger.options.key_dir, &of_copy.key_dir);
    ledger.restart().await;
    ledger.node.base().publish(ledger.node.base().applied_size()).await.unwrap();
    wait_for_cosignature(&ledger.node, &witness).await;

    let copy = start_again(&of_copy).await;
    for _ in 0..20 {
        publish(&copy, "forked").await;
    }
    wait_for_cosignature(&copy, &witness).await;
    copy.shutdown().await;
    assert_takes_writes(&ledger.node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_cluster_gets_no_traffic_and_its_exports_do_not_pass_for_complete() {
    let directory = tempfile::tempdir().unwrap();
    let archive = || in_directory(directory.path(), false);
    let mut cluster = TestCluster::with(3, |options| options.archive = archive()).await;
    let start_all = async |cluster: &mut TestCluster| {
        for id in 1..=3 {
            cluster.change(id, |options| options.archive = archive());
            cluster.start(id).await;
        }
        cluster.leader().await
    };
    for id in 1..=3 {
        cluster.take_snapshot(id).await;
    }
    let leader = start_all(&mut cluster).await;
    let newest = publish(cluster.node(leader), "paid").await;
    archive_all(cluster.node(leader)).await;
    let last_term = cluster.node(leader).health().current_term;
    for id in 1..=3 {
        cluster.restore_snapshot(id).await;
    }
    start_all(&mut cluster).await;
    // The copies' log then ends in a later term than the archive.
    while cluster.node(cluster.leader().await).health().current_term <= last_term {
        let leader = cluster.leader().await;
        cluster.stop(leader).await;
        cluster.leader().await;
        cluster.start(leader).await;
    }
    eventually("no node is ready, and each says why", async || {
        (1..=3).all(|id| cluster.node(id).ready().is_err_and(|why| why.contains(OLDER_COPY)))
    })
    .await;

    let leader = cluster.leader().await;
    cluster.stop_and_release(leader).await;
    let (data, url) = (cluster.data_dir(leader), url_of(directory.path()));
    let home = data.parent().unwrap();
    let export = ["export", "--stale", "--out", "-", "--data-dir", "data", "--key-dir", "keys"];
    let (code, _, said) = outcome(command(home, &export).env("SCRIBE_ARCHIVE", &url));
    assert!(code == 3 && said.contains("that this log lacks"), "{said}");
    let signed = LastSigned::load(&cluster.key_dir(leader)).unwrap().unwrap().size;
    assert!(said.contains(&format!("this node has signed {signed} entries")), "{said}");
    fs::write(cluster.key_dir(leader).join("last-signed"), "damaged").unwrap();
    let (code, lines, said) = outcome(&mut command(home, &export));
    assert!(code == 0 && !lines.is_empty() && said.contains("no readable record"), "{said}");

    // A checkpoint beyond the archive counts even before the keys are back.
    let beyond = newest.note.replacen(&format!("\n{}\n", newest.size), "\n1000\n", 1);
    fs::write(home.join("beyond"), beyond).unwrap();
    let flags = ["--data-dir", "new", "--key-dir", "none", "--trust-checkpoint", "beyond"];
    let (code, _, said) = outcome(command(home, &["restore", &url]).args(flags));
    assert!(code == 3 && said.contains("entries are lost"), "{said}");
}

/// The copy's log ends with writes that the ledger discarded, so it has more leaves than the archive.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uncommitted_writes_do_not_hide_that_a_copy_lacks_archived_entries() {
    let directory = tempfile::tempdir().unwrap();
    let archive = || in_directory(directory.path(), false);
    let set = |options: &mut NodeOptions, election_timeout_ms: u64| {
        options.archive = archive();
        options.consensus.election_timeout_min_ms = election_timeout_ms;
        options.consensus.election_timeout_max_ms = election_timeout_ms + 1_000;
    };
    let mut cluster = TestCluster::with(3, |options| set(options, 2_000)).await;
    let start = async |cluster: &mut TestCluster, ids: &[u64]| {
        for id in ids {
            cluster.change(*id, |options| set(options, 2_000));
            cluster.start(*id).await;
        }
        cluster.leader().await
    };
    // This leader's lease must outlast its followers, or it would put no more writes into its log.
    let deposed = cluster.follower().await;
    cluster.stop(deposed).await;
    cluster.change(deposed, |options| set(options, 600_000));
    cluster.start(deposed).await;
    cluster.make_leader(deposed).await;
    let others = cluster.all_but(deposed);
    let node = cluster.node(deposed).clone();
    let before = publish(&node, "before").await.size;
    archive_all(&node).await;
    cluster.same_everywhere().await;
    for id in &others {
        cluster.take_snapshot(*id).await;
    }
    let last_index = node.health().last_log_index;
    // A transaction is one frame.
    let operations =
        (0..10).map(|number| Operation::put(format!("discarded {number}"), "value")).collect();
    let writes = Transaction { operations, idempotency_key: None, writer: Writer::Anyone };
    tokio::select! {
        outcome = node.components().writing.append_transaction(writes) => panic!("without a majority: {outcome:?}"),
        () = eventually("the log has the writes", async || node.health().last_log_index > last_index) => {}
    }
    drop(node);
    cluster.take_snapshot(deposed).await;

    let leader = start(&mut cluster, &others).await;
    let archived = publish(cluster.node(leader), "paid").await.size;
    archive_all(cluster.node(leader)).await;
    for id in 1..=3 {
        cluster.restore_snapshot(id).await;
    }
    assert_eq!(start(&mut cluster, &[deposed, others[0]]).await, deposed);
    let node = cluster.node(deposed);
    let refusal = node.append(put("other", "value")).await.unwrap_err().to_string();
    let proof = format!("the archive has {archived}, which end differently");
    assert!(refusal.contains(OLDER_COPY) && refusal.contains(&proof), "{refusal}");
    assert!(node.base().applied_size() > archived);
    for id in [deposed, others[0]] {
        assert_eq!(LastSigned::load(&cluster.key_dir(id)).unwrap().unwrap().size, before);
    }
}

/// The commit watermark is not synced, so after a crash it can lag behind what the node has signed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_member_keeps_its_signed_entries_against_a_divergent_leader() {
    let mut cluster = Processes::start().await;
    let good = cluster.leader().await;
    let (copy, lagging) = (cluster.all_but(good)[0], cluster.all_but(good)[1]);
    let (data, keys) = (cluster.node(copy).data_dir(), cluster.node(copy).key_dir());
    let write = async |cluster: &Processes, id, key| {
        let put = ["put", key, "value", "--wait=published", "--server", &cluster.node(id).url()];
        eventually_by_command("a write is published", async || cluster.run(&put).0 == 0).await;
    };
    cluster.same_everywhere().await;
    cluster.node_mut(copy).terminate().await;
    cluster.node_mut(lagging).terminate().await;
    take_snapshot([&data, &keys]);
    cluster.node_mut(copy).start(&[]);
    let watermarks = cluster.node(good).data_dir().join("watermarks");
    let lagging_watermarks = fs::read(&watermarks).unwrap();
    write(&cluster, good, "payment").await;
    [good, copy].into_iter().for_each(|id| cluster.node_mut(id).kill());
    fs::write(&watermarks, lagging_watermarks).unwrap();
    cluster.node_mut(good).start(&[]);
    let url = format!("{}/v1/keys/payment?consistency=stale", cluster.node(good).url());
    eventually("the node knows without a leader that its signed entry is committed", async || {
        scribe_client::http_builder(false, None)
            .unwrap()
            .build()
            .unwrap()
            .get(&url)
            .send()
            .await
            .is_ok_and(|response| response.status() == 200)
    })
    .await;
    cluster.node_mut(good).kill();
    restore_snapshot([&data, &keys]);
    [copy, lagging].into_iter().for_each(|id| cluster.node_mut(id).start(&[]));
    write(&cluster, lagging, "second-history").await;
    let url = cluster.node(lagging).url();
    cluster.ok(&["cluster", "transfer", &lagging.to_string(), "--server", &url]);

    cluster.node_mut(good).start(&[]);
    let url = format!("{}/health/ready", cluster.node(good).url());
    eventually("the node says why it is not ready", async || {
        let Ok(response) = scribe_client::http_builder(false, None)
            .unwrap()
            .build()
            .unwrap()
            .get(&url)
            .send()
            .await
        else {
            return false;
        };
        response.text().await.is_ok_and(|text| text.contains("does not follow"))
    })
    .await;
    cluster.node_mut(good).terminate().await;
    let home = &cluster.node(good).home;
    let directories = ["--data-dir", "data", "--key-dir", "keys"];
    ok(command(home, &["export", "--stale", "--out", "export"]).args(directories));
    let export = fs::read_to_string(home.join("export")).unwrap();
    assert!(export.contains("\"payment\"") && !export.contains("second-history"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_does_not_start_with_the_join_token_of_another_cluster() {
    let (mut own, other) = (TestCluster::new(1).await, TestCluster::new(1).await);
    let token = other.node(1).components().members.join_token(Duration::from_secs(600)).unwrap();
    own.stop_and_release(1).await;
    let mut serve = command(own.data_dir(1).parent().unwrap(), &["serve", "--stop-with-stdin"]);
    serve.args(["--data-dir", "data", "--key-dir", "keys", "--http-addr", "127.0.0.1:0"]);
    serve.args(["--raft-addr", "127.0.0.1:0", "--join", &token.to_string()]);
    let (code, _, said) = outcome(serve.stdin(std::process::Stdio::null()));
    assert!(code == 1 && said.contains("from another cluster"), "{said}");
}
