//! `scribe archive status` and `scribe access` while the object store is unreachable.

use std::fs;

use serde_json::Value;

use crate::archive_support::url_of;
use crate::processes::{NodeProcess, Processes, command, metrics, ok, outcome, ready};
use crate::test_cluster::eventually;

fn status(node: &NodeProcess) -> (i32, String, String) {
    outcome(&mut command(&node.home, &["archive", "status", "--server", &node.url()]))
}

fn put(node: &NodeProcess, wait: &str) {
    ok(&mut command(&node.home, &["put", "key", "value", "--wait", wait, "--server", &node.url()]));
}

async fn wait_for_archive_ability(node: &NodeProcess, can: f64) {
    eventually("the node has noticed", async || {
        metrics(&node.http_addr).get("scribe_can{what=\"archive\"}") == Some(&can)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn archive_status_fails_on_every_node_that_cannot_archive() {
    let (mut cluster, home) = (Processes::start().await, tempfile::tempdir().unwrap());
    let (directory, moved) = (home.path().join("archive"), home.path().join("moved"));
    fs::create_dir(&directory).unwrap();
    for node in cluster.nodes.values_mut() {
        node.kill();
    }
    for node in cluster.nodes.values_mut() {
        node.start(&["--archive", &url_of(&directory), "--archive-interval", "1s"]);
    }
    cluster.all_ready().await;
    put(cluster.node(1), "archived");

    fs::rename(&directory, &moved).unwrap();
    // The leader may create the directory again before the file blocks its name.
    while fs::write(&directory, "").is_err() {
        let _ = fs::remove_dir_all(&directory);
    }
    put(cluster.node(1), "published");
    for node in cluster.nodes.values() {
        wait_for_archive_ability(node, 0.0).await;
        let (code, _, said) = status(node);
        assert!(code == 3 && said.contains("archiving is stalled"), "{code}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn archive_status_says_that_the_size_is_unknown_after_a_restart_during_an_outage() {
    let home = tempfile::tempdir().unwrap();
    let (directory, moved) = (home.path().join("archive"), home.path().join("moved"));
    let (mut node, url) = (NodeProcess::new(home.path().join("node")), url_of(&directory));
    fs::create_dir(&directory).unwrap();
    node.start(&["--archive", &url]);
    ready(&node.url()).await;
    put(&node, "archived");
    let (code, _, said) = status(&node);
    assert!(code == 0 && !said.contains("does not know"), "{code}: {said}");
    node.terminate().await;

    fs::rename(&directory, &moved).unwrap();
    fs::write(&directory, "").unwrap();
    node.start(&["--archive", &url]);
    ready(&node.url()).await;
    wait_for_archive_ability(&node, 0.0).await;
    let (code, shown, said) = status(&node);
    assert!(code == 3 && shown.contains("holds 0 of"), "{code}: {shown}");
    assert!(said.contains("does not know the archive's size yet"), "{said}");
}

fn run(node: &NodeProcess, line: &str) -> (i32, String, String) {
    outcome(&mut command(&node.home, &Vec::from_iter(line.split(' '))))
}

fn access(node: &NodeProcess, line: &str) -> (i32, String, String) {
    run(node, &format!("access {line} --key-dir keys"))
}

/// Runs the commands at the same time, so that their waits for the archive overlap.
fn access_at_once(node: &NodeProcess, lines: &[&str]) -> Vec<(i32, String, String)> {
    std::thread::scope(|scope| {
        let running = Vec::from_iter(lines.iter().map(|line| scope.spawn(|| access(node, line))));
        running.into_iter().map(|one| one.join().unwrap()).collect()
    })
}

/// The number of archived entries, and of all entries.
fn sizes(node: &NodeProcess) -> [u64; 2] {
    let (_, json, _) = run(node, "archive status --server unix:keys/operator.sock --output json");
    let status: Value = serde_json::from_str(&json).unwrap();
    ["size", "tree_size"].map(|name| status[name].as_u64().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn taking_access_away_succeeds_only_once_it_is_archived() {
    let home = tempfile::tempdir().unwrap();
    let (directory, moved) = (home.path().join("archive"), home.path().join("moved"));
    let (mut node, url) = (NodeProcess::new(home.path().join("node")), url_of(&directory));
    let flags = ["--archive", &url, "--archive-interval", "1h"];
    fs::create_dir(&directory).unwrap();
    node.start(&flags);
    ready(&node.url()).await;
    let leaked = access(&node, "add shop --read-all --erase orders/").1;
    // The last line changes only the erase permission, which is a different kind of entry.
    for line in ["add gone --audit", "change shop --read-all"] {
        let ([_, before], (code, _, said)) = (sizes(&node), access(&node, line));
        let [archived, all] = sizes(&node);
        assert!(code == 0 && all > before && archived == all, "{archived} of {all}: {said}");
    }

    fs::rename(&directory, &moved).unwrap();
    fs::write(&directory, "").unwrap();
    assert_eq!(run(&node, "put key value --server unix:keys/operator.sock").0, 0);
    assert_eq!(access(&node, "close").0, 0, "only other entries are missing");
    assert_eq!(access(&node, "revoke mistyped").0, 1);

    let revoke_token = format!("revoke {}", leaked.trim());
    let mut lines = vec!["revoke gone", &revoke_token, "change shop --audit", "public proofs"];
    let mut outcomes = access_at_once(&node, &[&lines[..], &["add new --audit"]].concat());
    let (code, token, said) = outcomes.pop().unwrap();
    assert!(code == 0 && token.starts_with("scribe_") && said.contains("would undo it"), "{said}");
    let file = "[principals.shop]\naudit = true\n[principals.new]\naudit = true";
    fs::write(node.home.join("access.toml"), file).unwrap();
    lines.extend(["close", "apply access.toml"]);
    let changes = access(&node, "log").1;
    outcomes.extend(access_at_once(&node, &lines));
    for (code, _, said) in &outcomes {
        assert!(*code == 2 && said.contains("is in force, but is not archived yet"), "{said}");
    }
    let hinted = outcomes[0].2.split('`').find_map(|part| part.strip_prefix("scribe ")).unwrap();
    assert!(run(&node, hinted).2.contains("archiving is stalled"), "{hinted}");

    fs::remove_file(&directory).unwrap();
    fs::rename(&moved, &directory).unwrap();
    // A restart ends the leader's pause after its failed uploads.
    node.kill();
    node.start(&flags);
    ready(&node.url()).await;
    for (code, _, said) in access_at_once(&node, &lines) {
        assert_eq!(code, 0, "{said}");
    }
    assert_eq!(access(&node, "log").1, changes, "a rerun changes nothing");
    node.kill();
    let (_, restored, said) =
        run(&node, &format!("restore {url} --data-dir restored --output json"));
    let restored: Value = serde_json::from_str(&restored).expect(&said);
    assert_eq!(restored["principals"], serde_json::json!(["shop", "new"]));
}
