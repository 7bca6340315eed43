//! `scribe archive status` while the object store is unreachable.

use std::fs;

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
