//! Released ledgers with signer lists, a recovery, and the files of their verifiers.

use std::fs;
use std::path::Path;

use scribe_proof::{Policy, SignedCheckpoint};

use super::from_level_4::{Opened, assert_keeps, run, stored};
use super::{
    compare_entries, expect_witness_state, magic, options, start_members, text, unpack,
    with_archive,
};
use crate::processes::{command, outcome};
use crate::support::TestServer;
use crate::test_cluster::eventually;

/// Both outputs of a command that must exit with this code.
fn says(home: &Path, expected: i32, line: &str) -> String {
    let (code, stdout, stderr) = outcome(command(home, &[]).args(line.split(' ')));
    assert_eq!(code, expected, "{line}: {stdout}{stderr}");
    stdout + &stderr
}

fn size_of(note: &str) -> u64 {
    SignedCheckpoint::parse(note).unwrap().checkpoint().size.get()
}

pub async fn files_with_lists(commit: &str) {
    let top = unpack(commit, &["owned"]);
    let home = &top.path().join("owned");
    assert_eq!(magic(&home.join("node-1")), "SCRMANI8");
    for name in ["policy", "rotated.policy", "recovered.policy"] {
        assert!(text(home, name).starts_with("# scribe-owner "), "{name}");
        Policy::parse(&text(home, name)).unwrap();
    }
    for (name, policies) in [
        ("first", &["policy"][..]),
        ("rotated", &["policy", "rotated.policy"]),
        ("recovered", &["recovered.policy"]),
    ] {
        assert!(text(home, &format!("{name}.checkpoint")).contains("/signers "), "{name}");
        let today = run(home, &format!("verify {name}.evidence --vkey vkey --output json"));
        let released = stored(home, &format!("{name}.verified"));
        assert_keeps(&released, &serde_json::from_str(&today).unwrap(), name);
        run(home, &format!("verify {name}.receipt --vkey vkey"));
        for policy in policies {
            run(home, &format!("verify {name}.receipt --policy {policy}"));
            run(home, &format!("verify {name}.evidence --policy {policy}"));
        }
    }
    run(home, "verify rotated.receipt --vkey second.vkey");
    says(home, 3, "verify first.receipt --vkey second.vkey");
    says(home, 3, "verify rotated.receipt --policy recovered.policy");
    assert!(says(home, 0, "verify recovered.evidence --vkey vkey").contains("last recovered on"));
    run(
        home,
        "audit node-1/data --key-dir node-1/keys --policy policy --checkpoint rotated.checkpoint",
    );
}

/// The pins and the monitor's state go on, and the release's owner key signs the next list.
pub async fn members_with_lists(commit: &str) {
    let top = unpack(commit, &["owned"]);
    let home = &top.path().join("owned");
    let nodes = start_members(home).await;
    for (node, _) in &nodes {
        compare_entries(node, home).await;
    }
    let server = TestServer::over(&nodes[0].0).await;
    let url = format!("http://{}", server.addr);
    let ask = |line: &str| run(home, &format!("{line} --server {url}"));
    ask("cluster rotate-key");
    ask("policy sign --owner-key owner.key --yes");
    for (trust, pin) in [
        ("--vkey vkey", "first.vkey-pin"),
        ("--vkey vkey", "rotated.vkey-pin.archived"),
        ("--policy policy", "first.policy-pin"),
        ("--policy rotated.policy", "rotated.policy-pin"),
    ] {
        let released = size_of(&text(home, pin));
        ask(&format!("put today 1 {trust} --pin {pin}"));
        assert!(size_of(&text(home, pin)) > released, "{pin}");
    }
    let released = size_of(&text(home, "monitor"));
    run(home, &format!("monitor {url} --vkey vkey --state monitor --once"));
    assert!(size_of(&text(home, "monitor")) > released);
    drop(server);
    for (node, _) in nodes {
        node.shutdown().await;
    }
}

pub async fn witness_with_list(commit: &str) {
    let top = unpack(commit, &["owned/witness", "owned/vkey", "owned/rotated.checkpoint"]);
    let home = &top.path().join("owned");
    let [vkey, older] = ["vkey", "rotated.checkpoint"].map(|name| text(home, name));
    expect_witness_state(&home.join("witness"), &vkey, &older).await;
}

pub async fn recovered_ledger(commit: &str) {
    let top = unpack(commit, &["owned"]);
    let user = &top.path().join("owned");
    let home = &user.join("recovered");
    for source in ["data --key-dir keys", "tiles"] {
        let audit = format!("audit {source} --vkey ../vkey --checkpoint ../first.checkpoint");
        assert!(says(home, 0, &audit).contains("after a recovery at"), "{source}");
    }
    run(home, "import export --data-dir imported/data --key-dir imported/keys");
    Opened::compared(home, &options(&home.join("imported")), 8).await.stop().await;

    // The list of `unstarted` is still a file of its key directory.
    let unstarted = &user.join("unstarted");
    assert!(unstarted.join("keys/signers").exists());
    let ledger = Opened::start(unstarted, &with_archive(unstarted)).await;
    ledger.run("put today 1 --vkey ../vkey --pin ../first.vkey-pin");
    ledger.stop().await;

    let ledger = Opened::compared(home, &with_archive(home), 8).await;
    ledger.run("put today 1 --vkey ../vkey --pin ../recovered.vkey-pin");
    ledger.run("put today 1 --policy ../recovered.policy --pin ../recovered.policy-pin");
    let url = format!("http://{}", ledger.server.addr);
    let lost = format!("put today 1 --vkey vkey --pin lost.pin --server {url}");
    assert!(says(user, 3, &lost).contains("was recovered at"));
    fs::copy(user.join("rotated.vkey-pin.archived"), user.join("lost.pin")).unwrap();
    run(user, &lost);
    assert!(user.join("monitor.archived").exists());
    run(user, &format!("monitor {url} --vkey vkey --state monitor --once"));
    ledger.stop().await;
}

/// The release has gone back to the time before a revocation. Today's node makes the first start.
pub async fn restored_revocation(commit: &str) {
    let top = unpack(commit, &["revoked"]);
    let home = &top.path().join("revoked");
    let file = home.join("data/RESTORED-ACCESS");
    assert!(file.exists());
    fs::create_dir(home.join("archive")).unwrap();
    let ledger = Opened::start(home, &with_archive(home)).await;
    eventually("the revocation is repeated", async || !file.exists()).await;
    for (name, status) in [("kept.token", 200), ("revoked.token", 401)] {
        let bearer = format!("Bearer {}", text(home, name));
        let reply =
            ledger.server.send("GET", "/v1/keys/a", &[("authorization", &bearer)], None).await;
        assert_eq!(reply.status, status, "{name}");
    }
    ledger.stop().await;
}
