//! Clusters with external witnesses: every node shows their cosignatures, their errors harm no checkpoint, and they
//! refuse a second history.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use prost::Message as _;
use scribe_client::witness::WitnessAddress;
use scribe_node::cluster::messages::{CheckpointMessage, kind};
use scribe_node::cluster::peer::{Lane, Wait};
use scribe_node::node::{Node, Published};
use scribe_proof::hash::leaf_hash;
use scribe_proof::note::Signature;
use scribe_proof::policy::Policy;
use scribe_proof::witness::AddCheckpoint;
use scribe_proof::{
    Checkpoint, SignedCheckpoint, SigningKey, TreeSize, VerifierKey, cosignature, sign_note,
};
use scribe_scale::scaled;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{self, publish, wait_until};
use crate::test_witness::TestWitness;

fn address(key: &SigningKey, url: &str) -> WitnessAddress {
    format!("{} {url}", key.verifier_key()).parse().unwrap()
}

fn cosigner(name: &str, seed: u8) -> SigningKey {
    SigningKey::cosigner_from_seed(name, &[seed; 32]).unwrap()
}

fn has(published: &Published, key: &VerifierKey) -> bool {
    let signed = SignedCheckpoint::parse(&published.note).unwrap();
    signed.note().verify(key).unwrap()
}

/// Names of the keys that signed what a node shows.
fn names(node: &Node) -> Vec<String> {
    let note = node.checkpoint().unwrap().note.clone();
    let signed = SignedCheckpoint::parse(&note).unwrap();
    let lines = signed.note().signatures.iter();
    lines.map(|line| line.name.clone()).collect()
}

/// Waits until a node shows a checkpoint of at least this size with a cosignature by this key.
async fn wait_for_cosignature(node: &Node, size: TreeSize, key: &VerifierKey) {
    wait_until(|| {
        let newest = node.checkpoint();
        newest.is_some_and(|newest| newest.size >= size && has(&newest, key))
    })
    .await;
}

/// The ledger's own policy, and a group of witnesses.
fn policy(node: &Node, threshold: &str, witnesses: &[&VerifierKey]) -> Policy {
    let own = node.ledger().policy;
    let (own, quorum) = own.trim_end().rsplit_once('\n').unwrap();
    let quorum = quorum.strip_prefix("quorum ").unwrap();
    let mut text = format!("{own}\n");
    let mut members = String::new();
    for (at, key) in witnesses.iter().enumerate() {
        text.push_str(&format!("witness outside-{at} {key}\n"));
        members.push_str(&format!(" outside-{at}"));
    }
    text.push_str(&format!(
        "group w {threshold}{members}\ngroup both all {quorum} w\nquorum both\n"
    ));
    Policy::parse(&text).unwrap()
}

/// Whether a new receipt for the newest entry satisfies a policy.
fn receipt_satisfies(node: &Node, size: TreeSize, policy: &Policy) -> bool {
    let index = size.last_index().unwrap();
    let entry = node.entry(index).unwrap().unwrap();
    let Some(published) = node.checkpoint_covering(size) else {
        return false;
    };
    node.components().reading.receipt(&entry, &published).unwrap().verify(policy).is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn checkpoint_gains_cosignatures_without_waiting_for_them() {
    let mut living = TestWitness::prepare("witness.example/living").await;
    let away = cosigner("witness.example/away", 9);
    let configured = [living.address.clone(), address(&away, "http://127.0.0.1:1")];
    let cluster = TestCluster::with(3, |options| options.witnesses = configured.to_vec()).await;
    let leader = cluster.leader().await;
    let node = cluster.node(leader);
    let vkey = node.ledger().verifier_keys[0].clone();

    // Neither witness answers yet. The ledger and its nodes sign without them.
    let published = publish(node, "before").await;
    let expected: BTreeSet<String> =
        [String::new(), "/node/1".into(), "/node/2".into(), "/node/3".into()]
            .map(|end| node.ledger().origin + &end)
            .into();
    let signed = SignedCheckpoint::parse(&published.note).unwrap();
    let own: BTreeSet<String> =
        signed.note().signatures.iter().map(|line| line.name.clone()).collect();
    assert!(own.is_subset(&expected) && own.len() >= 3, "{own:?}");

    living.start(std::slice::from_ref(&vkey)).await;
    let size = published.size;
    for id in cluster.ids() {
        let node = cluster.node(id);
        wait_for_cosignature(node, size, &living.address.key).await;
        assert!(!names(node).contains(&away.name().to_owned()));
    }
    // A user's policy may demand witnesses.
    let keys = [&living.address.key, away.verifier_key()];
    let size = publish(node, "after").await.size;
    for id in cluster.ids() {
        let node = cluster.node(id);
        wait_until(|| receipt_satisfies(node, size, &policy(node, "any", &keys))).await;
        assert!(receipt_satisfies(node, size, &policy(node, "1", &keys)));
        assert!(!receipt_satisfies(node, size, &policy(node, "all", &keys)));
        assert!(!receipt_satisfies(node, size, &policy(node, "2", &keys)));
    }
    let (origin, cosigned) = living.witness().sizes()[0].clone();
    assert_eq!(origin, node.ledger().origin);
    assert!(cosigned >= size, "{cosigned} of {size}");
    let value = |name: &str, witness: &str| {
        let metrics = scribe_node::node::metrics::scrape(node).into_text();
        let line =
            format!("scribe_outside_witness_{name}{{witness=\"witness.example/{witness}\"}} ");
        let found = metrics.lines().find_map(|found| found.strip_prefix(&line));
        found.map(|value| value.parse::<u64>().unwrap()).unwrap()
    };
    // The task of each witness updates its metrics last, and no receipt waits for them.
    wait_until(|| value("cosigned_size_leaves", "living") == living.witness().sizes()[0].1.get())
        .await;
    wait_until(|| value("failing", "away") == 1 && value("failures_total", "away") >= 1).await;
    assert_eq!(value("failing", "living"), 0);
    assert_eq!(value("cosigned_size_leaves", "away"), 0);
    assert_eq!(value("forks_total", "living") + value("forks_total", "away"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn stopped_or_silent_witness_delays_no_checkpoint() {
    let mut coming_and_going = TestWitness::prepare("witness.example/a").await;
    // This one accepts connections and never answers.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent_key = cosigner("witness.example/silent", 9);
    let silent_url = format!("http://{}", silent.local_addr().unwrap());
    let configured = [coming_and_going.address.clone(), address(&silent_key, &silent_url)];
    let cluster = TestCluster::with(3, |options| options.witnesses = configured.to_vec()).await;
    let node = cluster.node(cluster.leader().await);
    let vkey = node.ledger().verifier_keys[0].clone();
    let key = coming_and_going.address.key.clone();
    coming_and_going.start(std::slice::from_ref(&vkey)).await;
    publish(node, "first").await;
    wait_for_cosignature(node, TreeSize::EMPTY, &key).await;

    coming_and_going.stop().await;
    for at in 0..5 {
        let published = publish(node, &format!("meanwhile-{at}")).await;
        assert!(!has(&published, &key), "the witness is stopped");
    }
    let overtaken = node.checkpoint().unwrap().size;

    coming_and_going.start(&[vkey]).await;
    for id in cluster.ids() {
        wait_for_cosignature(cluster.node(id), overtaken, &key).await;
    }
    let stats = scribe_node::node::metrics::scrape(node).into_text();
    assert!(
        stats.contains("scribe_outside_witness_failing{witness=\"witness.example/a\"} 0"),
        "{stats}"
    );
    drop(silent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn next_leader_continues_with_the_same_witness() {
    let mut witness = TestWitness::prepare("witness.example/w").await;
    let configured = vec![witness.address.clone()];
    let cluster = TestCluster::with(3, |options| options.witnesses = configured.clone()).await;
    let key = witness.address.key.clone();
    let first = cluster.leader().await;
    witness.start(&[cluster.node(first).ledger().verifier_keys[0].clone()]).await;
    let mut leaders = BTreeSet::new();
    for round in 0..scaled(2, 3) {
        let leader = cluster.leader().await;
        leaders.insert(leader);
        let size = publish(cluster.node(leader), &format!("round-{round}")).await.size;
        for id in cluster.ids() {
            wait_for_cosignature(cluster.node(id), size, &key).await;
        }
        cluster.node(leader).hand_over().await;
        eventually("another node leads", async || cluster.leader().await != leader).await;
    }
    assert!(leaders.len() >= 2, "{leaders:?}");
    let stats = witness.witness().stats();
    assert_eq!(stats.forks.load(Ordering::Relaxed), 0);
}

/// The restarted node does not know the size that the witness has. The witness answers with it (409), and the node
/// repeats its request at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn restarted_node_learns_the_size_its_witness_knows() {
    let mut witness = TestWitness::prepare("witness.example/w").await;
    let configured = vec![witness.address.clone()];
    let mut cluster = TestCluster::with(1, |options| options.witnesses = configured.clone()).await;
    let key = witness.address.key.clone();
    let vkey = cluster.node(1).ledger().verifier_keys[0].clone();
    witness.start(&[vkey]).await;
    publish(cluster.node(1), "before").await;
    wait_for_cosignature(cluster.node(1), TreeSize::EMPTY, &key).await;
    cluster.stop(1).await;
    cluster.start(1).await;
    cluster.leader().await;
    let refused = || witness.witness().stats().refused.load(Ordering::Relaxed);
    let before = refused();
    let size = publish(cluster.node(1), "after").await.size;
    let node = cluster.node(1);
    wait_for_cosignature(node, size, &key).await;
    let (_, stats) = node.external_witnesses().next().unwrap();
    // A node shows a cosignature before it counts it.
    wait_until(|| stats.cosigned_size.load(Ordering::Relaxed) >= size.get()).await;
    assert_eq!(stats.failures.load(Ordering::Relaxed), 0);
    assert!(refused() <= before + 1, "asked wrongly {} times", refused());
}

/// A thief with the ledger's key signs a second history. The witness refuses it with any proof. If the witness saw
/// the second history first, the ledger notices.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn witness_refuses_a_second_history_and_the_ledger_notices() {
    let mut witness = TestWitness::prepare("witness.example/w").await;
    let configured = vec![witness.address.clone()];
    let cluster = TestCluster::with(3, |options| options.witnesses = configured.clone()).await;
    let leader = cluster.leader().await;
    let node = cluster.node(leader);
    let key = witness.address.key.clone();
    witness.start(&[node.ledger().verifier_keys[0].clone()]).await;
    publish(node, "true").await;
    wait_for_cosignature(node, TreeSize::EMPTY, &key).await;

    let stolen = std::fs::read_to_string(cluster.key_dir(leader).join("ledger.key")).unwrap();
    let stolen = SigningKey::parse(stolen.trim_end()).unwrap();
    let cosigned = witness.witness().sizes()[0].1;
    let forged = |old: TreeSize, size: TreeSize, proof: usize| {
        let checkpoint = Checkpoint::new(stolen.name(), size, leaf_hash(b"another history"));
        let request = AddCheckpoint {
            old,
            proof: vec![leaf_hash(b"a"); proof],
            checkpoint: SignedCheckpoint::sign(checkpoint, &[&stolen]).unwrap(),
        };
        request.to_text().unwrap()
    };
    // The same size with another root, a larger tree that does not extend it, and a start from nothing.
    let reply = witness.post(forged(cosigned, cosigned, 0).as_bytes()).await;
    assert_eq!(reply.status, 422);
    assert_ne!(reply.header("content-type"), Some("text/x.tlog.size"));
    let larger = cosigned.grown_by(5);
    for proof in 0..8 {
        assert_eq!(witness.post(forged(cosigned, larger, proof).as_bytes()).await.status, 422);
    }
    let reply = witness.post(forged(TreeSize::EMPTY, larger, 0).as_bytes()).await;
    assert_eq!((reply.status, reply.body), (409, format!("{cosigned}\n").into_bytes()));
    assert_eq!(witness.witness().sizes()[0].1, cosigned);
    witness.stop().await;

    // This witness has seen the divergent history first.
    std::fs::remove_dir_all(witness.state_dir()).unwrap();
    let mut options = witness.options(
        scribe_audit::observers::witness::parse_logs([node.ledger().verifier_keys[0].as_str()])
            .unwrap(),
    );
    options.accept_lost_state = true;
    let deceived = scribe_audit::observers::witness::Witness::open(options).unwrap();
    let ahead = TreeSize::new(3);
    let outcome = deceived.add_checkpoint(forged(TreeSize::EMPTY, ahead, 0).as_bytes()).await;
    assert!(
        matches!(outcome, scribe_audit::observers::witness::Outcome::Cosigned(_)),
        "{outcome:?}"
    );
    deceived.close().await.unwrap();
    drop(deceived);
    witness.start(&[node.ledger().verifier_keys[0].clone()]).await;
    publish(node, "still true").await;
    let forks = || {
        let mut stats =
            node.external_witnesses().map(|(_, stats)| stats.forks.load(Ordering::Relaxed));
        stats.next().unwrap()
    };
    wait_until(|| forks() > 0).await;
    // The ledger publishes without the cosignature.
    let published = publish(node, "as ever").await;
    assert!(!has(&published, &key));
}

/// Answers every request with these bytes, and counts the requests.
async fn scripted(
    answer: impl Fn(&AddCheckpoint) -> String + Send + Sync + 'static,
) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let asked = Arc::new(AtomicUsize::new(0));
    let (count, answer) = (Arc::clone(&asked), Arc::new(answer));
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let (count, answer) = (Arc::clone(&count), Arc::clone(&answer));
            tokio::spawn(async move {
                let mut bytes = Vec::new();
                let body = loop {
                    let mut piece = [0; 4096];
                    let read = stream.read(&mut piece).await.unwrap_or(0);
                    if read == 0 {
                        return;
                    }
                    bytes.extend_from_slice(&piece[..read]);
                    if let Some(at) = bytes.windows(4).position(|found| found == b"\r\n\r\n")
                        && let Ok(request) = AddCheckpoint::parse(&bytes[at + 4..])
                    {
                        break request;
                    }
                };
                count.fetch_add(1, Ordering::SeqCst);
                let reply = answer(&body);
                let _ = stream.write_all(reply.as_bytes()).await;
            });
        }
    });
    (url, asked)
}

fn http(status: u16, content_type: &str, body: &str) -> String {
    format!(
        "HTTP/1.1 {status} x\r\ncontent-type: {content_type}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        body.len()
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn leader_without_a_majority_calls_a_larger_tree_no_fork() {
    // 1: the witness names a larger tree. Each such response counts on.
    let stage = Arc::new(AtomicUsize::new(0));
    let seen = Arc::clone(&stage);
    let (url, _) = scripted(move |_| {
        match seen.try_update(Ordering::SeqCst, Ordering::SeqCst, |n| (n > 0).then_some(n + 1)) {
            Ok(_) => http(409, "text/x.tlog.size", "5000\n"),
            Err(_) => http(503, "text/plain", ""),
        }
    })
    .await;
    let witness = address(&cosigner("witness.example/ahead", 9), &url);
    let mut cluster =
        TestCluster::with(3, |options| options.witnesses = vec![witness.clone()]).await;
    let leader = cluster.leader().await;
    publish(cluster.node(leader), "a").await;
    for id in cluster.all_but(leader) {
        cluster.stop(id).await;
    }
    stage.store(1, Ordering::SeqCst);
    let patience = std::time::Duration::from_secs(150);
    crate::test_cluster::eventually_within(patience, "it asks again", async || {
        stage.load(Ordering::SeqCst) > 2
    })
    .await;
    let metrics = scribe_node::node::metrics::scrape(cluster.node(leader)).into_text();
    assert!(metrics.contains("forks_total{witness=\"witness.example/ahead\"} 0\n"), "{metrics}");
}

/// All wrong answers at once, on one node. None may change a checkpoint.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn invalid_answers_of_witnesses_change_no_checkpoint() {
    const PLAIN: &str = "text/plain";
    const SIZE: &str = "text/x.tlog.size";
    let plain = SigningKey::from_seed("witness.example/plain", &[21; 32]).unwrap();
    let namesake = cosigner("witness.example/garbage", 99);
    let honest_key = cosigner("witness.example/honest", 30);
    type Answer = Box<dyn Fn(&AddCheckpoint) -> String + Send + Sync>;
    let answers: Vec<(&str, u8, Answer)> = vec![
        ("garbage", 20, Box::new(|_| http(200, PLAIN, "<html>welcome</html>"))),
        // Like siglog's witness: it signs only the checkpoint, and omits the last newline.
        (
            "plain",
            21,
            Box::new(move |request| {
                let note = sign_note(&request.checkpoint.note().text, &[&plain]).unwrap();
                http(200, PLAIN, note.signatures[0].to_line().trim_end())
            }),
        ),
        (
            "other-key",
            22,
            Box::new(move |request| {
                let text = &request.checkpoint.note().text;
                let line = cosignature::sign(text, &namesake, 1_800_000_000).unwrap();
                http(200, PLAIN, &line.to_line())
            }),
        ),
        (
            "old",
            23,
            Box::new(|request| {
                let text = &request.checkpoint.note().text;
                let line =
                    cosignature::sign(text, &cosigner("witness.example/old", 23), 1).unwrap();
                http(200, PLAIN, &line.to_line())
            }),
        ),
        ("long", 24, Box::new(|_| http(200, PLAIN, &"x".repeat(1 << 20)))),
        (
            "never-content",
            25,
            Box::new(|request| http(409, SIZE, &format!("{}\n", request.old.get() + 1))),
        ),
        ("stubborn", 26, Box::new(|request| http(409, SIZE, &format!("{}\n", request.old)))),
        ("far-ahead", 27, Box::new(|_| http(409, SIZE, "1000000\n"))),
        ("no-size", 28, Box::new(|_| http(409, SIZE, "many\n"))),
        ("unwilling", 29, Box::new(|_| http(403, PLAIN, "who are you\n"))),
        (
            "honest",
            30,
            Box::new(move |request| {
                let now =
                    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
                let text = &request.checkpoint.note().text;
                let own = cosignature::sign(text, &honest_key, now.as_secs()).unwrap();
                // An extra line by another key.
                let other =
                    cosignature::sign(text, &cosigner("x.example/x", 1), now.as_secs()).unwrap();
                http(200, PLAIN, &format!("{}{}", other.to_line(), own.to_line()))
            }),
        ),
    ];
    let mut configured = Vec::new();
    let mut counts = Vec::new();
    for (name, seed, answer) in answers {
        let (url, asked) = scripted(answer).await;
        configured.push(address(&cosigner(&format!("witness.example/{name}"), seed), &url));
        counts.push((name, asked));
    }
    let cluster = TestCluster::with(1, |options| options.witnesses = configured.clone()).await;
    let node = cluster.node(1);
    publish(node, "k").await;
    let honest = cosigner("witness.example/honest", 30);
    wait_for_cosignature(node, TreeSize::EMPTY, honest.verifier_key()).await;
    let stats = |name: &str| {
        let full = format!("witness.example/{name}");
        node.external_witnesses().find(|(found, _)| found.name() == full).unwrap().1
    };
    for (name, asked) in &counts {
        wait_until(|| asked.load(Ordering::SeqCst) > 0).await;
        if *name != "honest" {
            wait_until(|| stats(name).failures.load(Ordering::Relaxed) > 0).await;
        }
    }
    assert_eq!(stats("honest").failures.load(Ordering::Relaxed), 0);
    // A witness that knows a larger tree has seen a divergent history: a fork.
    wait_until(|| stats("far-ahead").forks.load(Ordering::Relaxed) > 0).await;
    assert_eq!(stats("unwilling").forks.load(Ordering::Relaxed), 0);
    let published = publish(node, "again").await;
    wait_for_cosignature(node, published.size, honest.verifier_key()).await;
    let origin = node.ledger().origin;
    assert_eq!(names(node), [origin.clone(), format!("{origin}/node/1"), honest.name().to_owned()]);
}

/// A member sends the checkpoint with other signatures. Only signatures of known keys are kept.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn hostile_member_cannot_spoil_a_checkpoint() {
    let known = cosigner("witness.example/known", 9);
    let configured = vec![address(&known, "http://127.0.0.1:1")];
    let cluster = TestCluster::with(3, |options| options.witnesses = configured.clone()).await;
    let leader = cluster.leader().await;
    let published = publish(cluster.node(leader), "k").await;
    let others = cluster.all_but(leader);
    let (hostile, target) = (others[0], others[1]);
    let node = cluster.node(target);
    wait_until(|| node.checkpoint().is_some_and(|newest| newest.size >= published.size)).await;

    let pool = cluster.pool_of(hostile);
    let send = async |note: &SignedCheckpoint| {
        let message = CheckpointMessage { note: note.to_text() };
        let parts = vec![Bytes::from(message.encode_to_vec())];
        let wait = Wait::Deadline(std::time::Duration::from_secs(20));
        pool.call(target, node.raft_addr(), Lane::Control, kind::CHECKPOINT, parts, wait).await
    };
    let newest = node.checkpoint().unwrap();
    let good = SignedCheckpoint::parse(&newest.note).unwrap();
    let before: BTreeSet<String> = names(node).into_iter().collect();
    let text = good.note().text.clone();

    let mut stuffed = good.note().clone();
    stuffed.signatures.truncate(1);
    while stuffed.signatures.len() < 126 {
        let at = stuffed.signatures.len() as u32;
        stuffed.signatures.push(Signature {
            name: "hostile.example/x".to_owned(),
            key_id: at,
            bytes: vec![1; 72],
        });
    }
    // A known key over another text.
    let elsewhere = cosignature::sign("something else\n", &known, 1_800_000_000).unwrap();
    stuffed.signatures.push(elsewhere);
    send(&SignedCheckpoint::from_note(stuffed).unwrap()).await.unwrap();
    let after: BTreeSet<String> = names(node).into_iter().collect();
    assert_eq!(after, before);
    test_ledger::policy(node)
        .evaluate(&SignedCheckpoint::parse(&node.checkpoint().unwrap().note).unwrap())
        .unwrap();

    // A valid cosignature of a configured witness is added.
    let mut cosigned = good.note().clone();
    cosigned.signatures.truncate(1);
    let line = cosignature::sign(&text, &known, 1_800_000_000).unwrap();
    cosigned.signatures.push(line);
    send(&SignedCheckpoint::from_note(cosigned).unwrap()).await.unwrap();
    let after: BTreeSet<String> = names(node).into_iter().collect();
    if node.checkpoint().unwrap().size == newest.size {
        let expected: BTreeSet<String> =
            before.into_iter().chain([known.name().to_owned()]).collect();
        assert_eq!(after, expected);
    }
    // The receipt has it, even if a newer checkpoint is shown by now.
    let kept = node.checkpoint_covering(newest.size).unwrap();
    assert!(has(&kept, known.verifier_key()));
    // A note without the ledger's signature is refused.
    let mut unsigned = good.note().clone();
    unsigned.signatures.remove(0);
    assert!(send(&SignedCheckpoint::from_note(unsigned).unwrap()).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_that_missed_a_cosignature_gets_it_without_a_write() {
    let mut witness = TestWitness::prepare("witness.example/a").await;
    let cluster =
        TestCluster::with(3, |options| options.witnesses = vec![witness.address.clone()]).await;
    let (leader, id) = (cluster.node(cluster.leader().await), cluster.follower().await);
    let size = publish(cluster.node(id), "last").await.size;
    let link = |raft_addr: String| {
        let http_addr = "127.0.0.1:1".to_owned();
        leader
            .consensus()
            .register_peer(id, scribe_node::consensus::PeerAddress { raft_addr, http_addr });
        leader.consensus().close_peer(id);
    };
    link("127.0.0.1:1".to_owned());
    witness.start(&leader.ledger().verifier_keys[..1]).await;
    // The leader sends the note to both followers at once.
    for other in cluster.all_but(id) {
        wait_for_cosignature(cluster.node(other), size, &witness.address.key).await;
    }
    link(cluster.raft_addr(id));
    wait_for_cosignature(cluster.node(id), size, &witness.address.key).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_a_leader_does_not_call_the_witness_away() {
    let witness = address(&cosigner("witness.example/a", 9), "http://127.0.0.1:1");
    let mut cluster = TestCluster::with(3, |options| {
        crate::test_cluster::short_lease(options);
        options.witnesses = vec![witness.clone()];
    })
    .await;
    let id = cluster.follower().await;
    publish(cluster.node(id), "last").await;
    for other in cluster.all_but(id) {
        cluster.stop(other).await;
    }
    let server = crate::support::TestServer::over(cluster.node(id)).await;
    let response = server.send("GET", "/checkpoint", &[("Scribe-Witnessed", "1")], None).await;
    assert_eq!(response.json()["code"], "not_published");
    assert_eq!(server.get("/checkpoint").await.header("vary"), Some("Scribe-Witnessed"));
    let described = server.get("/openapi.json").await.json();
    for path in
        ["/checkpoint", "/v1/receipts", "/v1/keys/{key}/receipt", "/v1/erasures/{index}/receipt"]
    {
        assert!(described["paths"][path].to_string().contains("Scribe-Witnessed"), "{path}");
    }
}
