//! An auditor comes back with last year's checkpoint. The ledger has a new key or a new witness, or was restored.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use scribe_node::node::Node;
use scribe_node::node::repair::new_keys;
use scribe_proof::rotation::ROTATION_OVERLAP_MS;
use scribe_proof::{SignedCheckpoint, SigningKey};
use scribe_store::world::{SystemEntropy, World};

use crate::audit::grow;
use crate::clocks::Later;
use crate::files::copy_dir;
use crate::processes::{command, outcome};
use crate::support::TestServer;
use crate::test_ledger::{TestLedger, options, policy, start_again};

/// Runs `scribe` against a server: its exit code, and all that it printed.
fn run(dir: &Path, server: &TestServer, line: &str) -> (i32, String) {
    let mut command = command(dir, &Vec::from_iter(line.split(' ')));
    let (code, stdout, stderr) =
        outcome(command.env("SCRIBE_SERVER", format!("http://{}", server.addr)));
    (code, stdout + &stderr)
}

#[track_caller]
fn expect((code, said): (i32, String), expected: i32, words: &str) {
    assert!(code == expected && said.contains(words), "exit {code}: {said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_goes_on_after_the_old_key_has_stopped_signing() {
    let (clock, directory) = (Arc::new(Later::default()), tempfile::tempdir().unwrap());
    let (dir, mut options) = (directory.path(), options(directory.path()));
    options.world = World::new(clock.clone(), Arc::new(SystemEntropy));
    let node = Node::start(options).await.unwrap();
    let (server, old) = (TestServer::over(&node).await, policy(&node).to_text());
    fs::write(dir.join("policy"), &old).unwrap();
    fs::write(dir.join("kept"), grow(&node, "first", 3).await.to_text()).unwrap();
    expect(run(dir, &server, "prove --prefix first/ --values --out evidence"), 0, "3 results");
    node.components().rotation.rotate_ledger_key().await.unwrap();
    clock.0.store(ROTATION_OVERLAP_MS + 60_000, Ordering::Relaxed);
    grow(&node, "second", 3).await;
    let run = |line: &str| run(dir, &server, line);

    expect(run("audit --policy policy --checkpoint kept"), 3, "run `scribe policy sign`");
    expect(run("policy sign --owner-key keys/ledger.key --yes"), 0, "now carry the list");
    expect(run("audit --policy policy --evidence evidence"), 0, "the evidence holds");
    let size = grow(&node, "third", 3).await.checkpoint().size;
    expect(run("policy update --policy policy --out policy --pin kept --yes"), 0, "+ log ");
    assert_eq!(fs::read_to_string(dir.join(format!("policy.before-{size}"))).unwrap(), old);
    expect(run("audit --policy policy --checkpoint kept"), 0, "grown from");
    expect(run("erase first/1 --yes"), 0, "1 value erased");
    expect(run("audit --policy policy --evidence evidence"), 3, "as --evidence-policy");
    let both =
        format!("audit --policy policy --evidence evidence --evidence-policy policy.before-{size}");
    expect(run(&both), 0, "the evidence holds");
    expect(run("export --tiles tiles --policy policy"), 0, "");
    expect(run("audit tiles --policy policy --checkpoint kept"), 0, "does not satisfy this policy");
    node.shutdown().await;
    // Nothing in a data directory vouches for the old key.
    expect(
        run("audit data --policy policy --checkpoint kept"),
        3,
        "that you had when you saved it",
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kept_checkpoint_needs_no_cosignature_but_a_key_of_the_ledger() {
    let ledger = TestLedger::start().await;
    let (dir, server) = (ledger.directory.path(), TestServer::over(&ledger.node).await);
    fs::write(dir.join("policy"), policy(&ledger.node).to_text()).unwrap();
    let kept = grow(&ledger.node, "first", 3).await;
    grow(&ledger.node, "second", 3).await;
    let text = kept.to_text();
    let lines = text.split_inclusive('\n').filter(|line| !line.contains("/node/"));
    fs::write(dir.join("bare"), String::from_iter(lines)).unwrap();
    let stranger = SigningKey::from_seed(&kept.checkpoint().origin, &[1; 32]).unwrap();
    let forged = SignedCheckpoint::sign(kept.checkpoint().clone(), &[&stranger]).unwrap();
    fs::write(dir.join("forged"), forged.to_text()).unwrap();

    expect(
        run(dir, &server, "audit --policy policy --checkpoint bare"),
        0,
        "does not satisfy this policy",
    );
    expect(
        run(dir, &server, "audit --policy policy --checkpoint forged"),
        3,
        "no key that the ledger announces",
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_names_a_restore_and_tells_whether_the_kept_entries_are_there() {
    let mut ledger = TestLedger::start().await;
    let copy = tempfile::tempdir().unwrap();
    let (dir, copied) = (copy.path(), options(copy.path()));
    fs::write(dir.join("before"), grow(&ledger.node, "first", 3).await.to_text()).unwrap();
    ledger.node.shutdown().await;
    copy_dir(&ledger.options.data_dir, &copied.data_dir);
    ledger.node = start_again(&ledger.options).await;
    fs::write(dir.join("after"), grow(&ledger.node, "lost", 9).await.to_text()).unwrap();
    new_keys(&copied).unwrap();
    let node = start_again(&copied).await;
    grow(&node, "second", 1).await;
    fs::write(dir.join("policy"), policy(&node).to_text()).unwrap();
    let server = TestServer::over(&node).await;
    let run = |line| run(dir, &server, line);

    expect(run("audit --policy policy --checkpoint after"), 3, "signed entries are missing");
    grow(&node, "third", 20).await;
    expect(run("audit --policy policy"), 0, "the ledger was restored from a copy at");
    expect(run("audit --policy policy --checkpoint before"), 0, "grown from");
    expect(
        run("audit --policy policy --checkpoint after"),
        3,
        "do not give the root hash of the checkpoint given",
    );
    node.shutdown().await;
    expect(run("audit data"), 0, "the ledger was restored from a copy at");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proofs_name_the_metadata_that_they_show() {
    let ledger = TestLedger::start().await;
    let (dir, server) = (ledger.directory.path(), TestServer::over(&ledger.node).await);
    fs::write(dir.join("policy"), policy(&ledger.node).to_text()).unwrap();
    fs::write(dir.join("value"), "100").unwrap();
    let run = |line| run(dir, &server, line);

    expect(run("put a 100 --meta user=ann --meta user=bob"), 1, "has two values");
    expect(run("put a 100 --meta user=ann --meta reason=fraud --wait published"), 0, "");
    for line in [
        "prove a --out receipt",
        "prove a --out-dir all",
        "prove a --history --values --out evidence",
    ] {
        expect(run(line), 0, "also shows metadata to its reader, such as: reason, user");
    }
    expect(
        run("verify receipt --policy policy --value value"),
        0,
        "meta   reason=fraud\nmeta   user=ann\n",
    );
    assert!(!run("verify receipt --policy policy").1.contains("fraud"), "only the value proves it");
    expect(
        run("verify evidence --policy policy --csv table --column author"),
        0,
        "two columns named author",
    );
}
